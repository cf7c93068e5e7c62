"""Runs the bare `splitbrain run` on Compose projects, and compares its table with assessment.toml and with an independent probe.

    ./dev bench assessment --folder=FOLDER [--rows-only] [--limit=SECONDS] [--repeats=N] [--again] [NAME]...

FOLDER/NAME is a checkout of the project's repository at the listed commit; this repository's own cases are copied there.
The output is added to FOLDER/NAME.log. --rows-only adds `--nemesis assess`. A command is interrupted after --limit, by default 1200 s.
"""

from __future__ import annotations

import json
import os
import re
import shutil
import signal
import subprocess
import sys
import threading
import time
import tomllib
from collections.abc import Iterable, Iterator
from functools import partial
from pathlib import Path

from assessment_cases import NAME, Case, list_misses, read_cases
from assessment_probe import Probe, compare_figures
from evidence_blocks import Row
from validation import TOP, Validation, read_int_option, select_cases

from splitbrain.harness.core.events.cluster import Nodes
from splitbrain.harness.core.events.run import PhaseBegan
from splitbrain.harness.core.failures import list_failure_names
from splitbrain.harness.store.events import read_events

DEFAULT_FILES = ("compose.yaml", "compose.yml", "docker-compose.yaml", "docker-compose.yml")
ROW_FIELDS = ("service", "failure", "valid", "lost", "loss_s", "writes_down_s", "recovered_s")
LOAD_PHASES = ("healthy", "fault", "heal", "recover")
POLL_S, LIMIT_S = 0.1, 1200


class Observer:
    """Follows one command, and probes each of its rows. The run's folder tells the probe only when to begin and to end."""

    def __init__(self, case: Case, store: Path) -> None:
        self.began = time.monotonic()
        self.folder: Path | None = None
        self._store = store
        self._access = {label.target: label.probe for label in case.services}
        self._lines: list[tuple[float, str]] = []
        self._probes: dict[Path, Probe] = {}  # the running ones, by the folder of their row
        self._probed: dict[Path, Row] = {}

    def read_output(self, output: Iterable[str], log: Path) -> None:
        """Keep each line with its time, until the output ends."""
        with log.open("a", buffering=1) as file:
            for line in output:
                seconds = round(time.monotonic() - self.began, 1)
                file.write(f"{seconds:6.1f} {line}")
                self._lines.append((seconds, line))
                if match := re.search(r"\brun (\S+), seed \d+: each failure", line):
                    self.folder = self._store / match[1]

    def steer_probes(self) -> None:
        """Start a probe when a row's load begins, and finish it when the system has recovered, before the final reads."""
        if self.folder is None:
            return
        for part in self.folder.glob("parts/*"):
            if part in self._probed or not any(failure in part.name for failure in list_failure_names()):
                continue
            if _read_phase(part) in LOAD_PHASES:
                self._ensure_probe(part)
        for part in list(self._probes):
            phase = _read_phase(part)
            is_still_down = phase == "settle" and not self._probes[part].is_served()
            if phase not in LOAD_PHASES and not is_still_down:
                self._probed[part] = self._probes.pop(part).finish()

    def stop_probes(self) -> None:
        """Stop the probe of a row that the command has not ended."""
        for probe in self._probes.values():
            probe.finish()

    def _ensure_probe(self, part: Path) -> None:
        if part in self._probes:
            return
        target = _read_target(part)
        access = self._access.get(target)
        if access is not None and (project := _read_project(part)):
            self._probes[part] = Probe(project, target, access)
        else:
            self._probed[part] = {}

    def list_rows(self) -> Iterator[Row]:
        """Yield the table's rows, each with the time at which it was printed and with the probe's figures."""
        if self.folder is None or not (self.folder / "results.json").is_file():
            return
        results = json.loads((self.folder / "results.json").read_text())
        nodes = {service["name"]: service["nodes"] for service in results["assessed"]["services"]}
        unread = list(self._lines)
        for row in results["assessment"]:
            part = self.folder / row["part"]
            probed = self._probed.get(part, {})
            yield {
                **{field: row[field] for field in ROW_FIELDS},
                "target": _read_target(part),
                "nodes": nodes[row["service"]],
                "findings": [finding["type"] for finding in row["findings"]],
                "names_risk": bool(row["risks"]),
                "printed_s": _take_line(unread, f"{row['says']}: "),
                "probe": probed,
                "agrees": compare_figures(row, probed, nodes[row["service"]]),
            }


def _take_line(lines: list[tuple[float, str]], text: str) -> float | None:
    """Remove the first line with this text, and return its time. Rows are not played in the order of the table."""
    for index, (seconds, line) in enumerate(lines):
        if text in line:
            del lines[index]
            return seconds
    return None


def _read_phase(part: Path) -> str:
    latest = read_events(part / "events.jsonl").last(PhaseBegan)
    return latest.phase if latest else ""


def _read_project(part: Path) -> str:
    """Return the Compose project of a row's copy, with which the names of its containers begin."""
    nodes = read_events(part / "events.jsonl").first(Nodes) or Nodes([])
    match = re.match(r"sb-[0-9a-f]+", nodes.labels.get("n1", ""))
    return match[0] if match else ""


def _read_target(part: Path) -> str:
    return str(tomllib.loads((part / "plan.toml").read_text())["target"])


def _follow_command(process: subprocess.Popen[str], observer: Observer) -> Row:
    """Wait for the command's end, and interrupt it at the limit. Return how it ended, and the machine's load."""
    deadline = observer.began + read_int_option("limit", LIMIT_S)
    loads, interrupted = [os.getloadavg()[0]], False
    while process.poll() is None:
        observer.steer_probes()
        loads.append(os.getloadavg()[0])
        if time.monotonic() > deadline and not interrupted:
            process.send_signal(signal.SIGTERM)
            interrupted = True
        time.sleep(POLL_S)
    return {"exit": process.returncode, "interrupted": interrupted, "load": round(sum(loads) / len(loads), 1)}


def measure_case(case: Case, checkout: Path) -> Row:
    """Run the command in the folder of the case's Compose file, and return the case's figures."""
    file = checkout / case.path
    if not case.repository:
        shutil.copytree((TOP / case.path).parent, file.parent, dirs_exist_ok=True, ignore=shutil.ignore_patterns("store"))
    command = [sys.executable, "-P", "-m", "splitbrain", "run", "--jobs", "1"]  # the probe follows one copy at a time
    if file.name not in DEFAULT_FILES:
        command += ["--compose", file.name]
    if rows_only := "--rows-only" in sys.argv:
        command += ["--nemesis", "assess"]
    environment = {**os.environ, **case.environment, "PWD": str(file.parent)}  # as in a shell: Compose files use ${PWD}
    observer = Observer(case, file.parent / "store")
    with subprocess.Popen(
        command, cwd=file.parent, env=environment, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True
    ) as process:
        reader = threading.Thread(target=observer.read_output, args=(process.stdout, checkout.with_suffix(".log")))
        reader.start()
        try:
            ending = _follow_command(process, observer)
        finally:
            reader.join()  # after Ctrl-C, this lets the command remove its copy
            observer.stop_probes()
    return {**judge_table(case, list(observer.list_rows())), **ending, "rows_only": rows_only}


def judge_table(case: Case, rows: list[Row]) -> Row:
    """Return the rows, and all that speaks against them."""
    misses = list(list_misses(case.services, rows))
    for row in rows:
        disputed = [figure for figure, agrees in row["agrees"].items() if not agrees]
        misses += [f"{row['target']} {row['failure']}: the probe saw another {figure}" for figure in disputed]
    table_s = max((row["printed_s"] for row in rows if row["printed_s"] is not None), default=None)
    if case.limit_s and table_s is not None and table_s > case.limit_s:
        misses.append(f"slower than {case.limit_s:.0f} s")
    return {"passed": not misses, "misses": misses, "table_s": table_s, "rows": rows}


def main() -> int:
    """Measure the cases that the command line names, or all."""
    folder = next((word.removeprefix("--folder=") for word in sys.argv if word.startswith("--folder=")), "")
    if not folder:
        sys.exit(__doc__)
    cases = read_cases()
    checkouts = {name: Path(folder).expanduser().absolute() / name for name in select_cases(cases)}
    for name, checkout in checkouts.items():
        case = cases[name]
        if case.repository and not (checkout / case.path).is_file():
            sys.exit(f"{checkout} has no {case.path}; check out {case.repository} at {case.commit} there")
    validation = Validation(NAME)
    for name, checkout in checkouts.items():
        for number in range(1, read_int_option("repeats", cases[name].repeats) + 1):
            validation.run_case(f"{name} {number}", partial(measure_case, cases[name], checkout))
    return validation.finish()


if __name__ == "__main__":
    sys.exit(main())
