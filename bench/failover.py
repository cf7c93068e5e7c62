"""Runs failover drills on real clusters, and compares each reported write outage with that of an independent probe.

    ./dev bench failover [CASE]... [--store=FOLDER] [--project=NAME] [--again]
    ./dev bench failover --compare RUN...

The cases are in bench/failover/*/cases.py. One passes if its exit code is as expected, and each outage is within a second of the probe's.
`--project` uses a project that is already up, and leaves it up. The probe's log is stored in the run's folder, and `--compare` checks such
runs again and repeats the comparison.
"""

from __future__ import annotations

import contextlib
import json
import os
import runpy
import shlex
import signal
import sys
from collections.abc import Iterator, Mapping
from functools import partial
from pathlib import Path
from typing import Any

from failover_cases import Case, Project, Write, retry
from failover_probe import Attempt, measure_outage, run_probes
from validation import ALLOW_FAULTS, TOP, Validation, run_splitbrain, select_cases

from splitbrain.harness.core.events.run import PhaseBegan
from splitbrain.harness.store.events import read_events

sys.path.append(str(TOP))

from testkit.harness.sample_projects import build_base_image

PROBE_LOG = "probe.json"
TOLERANCE_S = 1.0
LEAD_S = 1.0  # an outage is dated by its last acknowledgement, which comes shortly before the fault


def load_cases() -> dict[str, Case]:
    """Return all cases by name."""
    files = sorted((TOP / "bench" / "failover").glob("*/cases.py"))
    return {case.name: case for file in files for case in runpy.run_path(str(file))["CASES"]}


def read_option(name: str, default: str = "") -> str:
    """Return the value of `--name=VALUE`."""
    return next((word.partition("=")[2] for word in sys.argv if word.startswith(f"--{name}=")), default)


@contextlib.contextmanager
def open_project(case: Case) -> Iterator[Project]:
    """Bring the case's project up for the block, unless the command line names one."""
    if case.conda:
        os.environ["BASE_IMAGE"] = build_base_image(case.folder.name, list(case.conda))
    if name := read_option("project"):
        yield Project(name, case.folder)
        return
    project = Project(f"failover{os.getpid()}", case.folder)
    try:
        project.compose("up", "--detach", "--build")
        yield project
    finally:
        project.compose("down", "--volumes", "--timeout", "1")


def open_working_probes(case: Case, project: Project) -> Mapping[str, Write]:
    """Return the case's probes, after one write with each."""
    probes = case.open_probes(project)
    for write in probes.values():
        write(0)
    return probes


def run_case(case: Case) -> dict[str, Any]:
    """Run the case beside its probes, and return its figures."""
    store = Path(read_option("store", str(TOP / "store"))).absolute()
    with open_project(case) as project:
        if case.configure is not None:
            retry(partial(case.configure, project))
        with run_probes(retry(partial(open_working_probes, case, project))) as attempts:
            arguments = ["run", "--compose", project.name, ALLOW_FAULTS, *shlex.split(case.arguments), "--store", str(store), "--json"]
            code, output, _ = run_splitbrain(*arguments)
    results = parse_results(output)
    if results is None:
        return {"passed": False, "exit": code, "output": output[-1500:]}
    folder = TOP / results["path"]
    (folder / PROBE_LOG).write_text(json.dumps({"case": case.name, "attempts": [each._asdict() for each in list(attempts)]}))
    return compare_run(case, folder)


def parse_results(output: str) -> dict[str, Any] | None:
    """Return the results that a command printed with --json, or None if it had none."""
    return next((json.loads(line) for line in output.splitlines() if line.startswith("{")), None)


def compare_run(case: Case, folder: Path) -> dict[str, Any]:
    """Check a stored run, print its verdict and its outages beside the probe's, and return the figures."""
    print(run_splitbrain("check", str(folder))[1])
    code, output, _ = run_splitbrain("check", str(folder), "--json")
    rows = (parse_results(output) or {}).get("availability") or []
    attempts = [Attempt(**each) for each in json.loads((folder / PROBE_LOG).read_text())["attempts"]]
    origin, load_end = read_times(folder)
    starts = [origin + row["from_s"] - LEAD_S for row in rows]
    outages = []
    for row, start, end in zip(rows, starts, [*starts[1:], load_end]):
        reported = (row.get("writes") or {}).get("down_s")
        probed = round(measure_outage(attempts, start, end, load_end), 2)
        agrees = reported is not None and abs(reported - probed) <= TOLERANCE_S
        print(f"    {row['fault']:30} writes down: {reported} s; probe: {probed} s{'' if agrees else '  DIFFERENT'}")
        outages.append({"fault": row["fault"], "down_s": reported, "probe_s": probed, "agrees": agrees})
    passed = code == case.exit_code and bool(outages) and all(each["agrees"] for each in outages)
    return {"passed": passed, "exit": code, "want": case.exit_code, "run": folder.name, "outages": outages}


def read_times(folder: Path) -> tuple[float, float]:
    """Return when the run began, and when the last operation of its load ended, as Unix times."""
    events = read_events(folder / "events.jsonl")
    origin_ns = events.wall_origin_ns
    assert origin_ns is not None
    final_ns = next(event.time for event in events.select(PhaseBegan) if event.phase in ("final", "down"))
    with (folder / "history.jsonl").open() as lines:
        times = [op["time"] for op in map(json.loads, lines) if isinstance(op.get("process"), int)]
    return origin_ns / 1e9, (origin_ns + max(time for time in times if time < final_ns)) / 1e9


def main() -> int:
    """Run or compare the cases that the command line names."""
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))  # so that the project is taken down
    validation, cases = Validation("failover"), load_cases()
    if "--compare" in sys.argv:
        validation.again = True
        for folder in (Path(word).resolve() for word in sys.argv[1:] if not word.startswith("-")):
            case = cases[json.loads((folder / PROBE_LOG).read_text())["case"]]
            validation.run_case(case.name, partial(compare_run, case, folder))
    else:
        for name in select_cases(cases):
            validation.run_case(name, partial(run_case, cases[name]))
    return validation.finish()


if __name__ == "__main__":
    sys.exit(main())
