"""Measures how much of a run's wall time is spent on faults, in this checkout and an earlier one.

    ./dev bench waits --before CHECKOUT [etcd] [patroni] [drill]

CHECKOUT is a clone at the earlier commit, after `./dev setup`. Times are those of the whole command. Images are built beforehand.

etcd, patroni  Both play the episodes that the earlier default lists, in the same order, so that new and shorter ones do not count as a
               gain. They run side by side, since they mostly wait for the system's timers. Patroni runs on copies.
drill          The README's command, on a fresh project each, one after the other.
"""

from __future__ import annotations

import argparse
import json
import os
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from copies import Project
from evidence_blocks import Row, format_source, format_table, read_newest_rows
from validation import FIGURES, TOP, describe_commit

from splitbrain.harness.core.protocols.schedule import EPISODES_EVENT
from splitbrain.harness.store.events import read_events

PATRONI = TOP / "examples/patroni/compose.yaml"
EPISODE_CASES = {
    "etcd": ["etcd", "--time-limit", "60"],
    "patroni": ["--compose", str(PATRONI), "--rate", "40", "--time-limit", "300"],
}
DRILL = ["--via", "haproxy:5432", "--workload", "set", "--time-limit", "45", "--max-outage", "10s"]
CASES = (*EPISODE_CASES, "drill")
VERDICTS = {0: "VALID", 1: "INVALID", 2: "UNKNOWN"}


def run_in_checkout(checkout: Path, *arguments: str) -> int:
    """Run that checkout's command line, and return its exit code."""
    command = [str(checkout / ".venv/bin/python"), "-m", "splitbrain", *arguments]
    return subprocess.run(command, cwd=checkout, stdin=subprocess.DEVNULL, stdout=sys.stderr).returncode


def measure_run(case: str, checkout: Path, arguments: list[str]) -> None:
    """Make one run, and store its row."""
    with tempfile.TemporaryDirectory(prefix="splitbrain-bench-") as store:
        begun = time.monotonic()
        code = run_in_checkout(checkout, "run", *arguments, "--seed", "1", "--yes", "--store", store)
        wall_s = time.monotonic() - begun
        if code not in VERDICTS:
            sys.exit(f"{case}: the run ended with code {code}")
        events = read_events(next(Path(store).glob("2*/events.jsonl")))
    phases = {event["phase"]: event["time"] / 1e9 for event in events if event["event"] == "phase"}
    row = {
        "commit": describe_commit(checkout),
        "case": case,
        "verdict": VERDICTS[code],
        "wall_s": round(wall_s, 1),
        "settle_s": round(phases["final"] - phases["settle"], 1),
        "played": next((event["played"] for event in events if event["event"] == EPISODES_EVENT), None),
        "load": round(os.getloadavg()[0], 1),
    }
    print(json.dumps(row), flush=True)
    with (FIGURES / "waits.jsonl").open("a") as file:
        file.write(json.dumps(row) + "\n")


def measure_episodes(case: str, checkouts: Mapping[str, Path]) -> None:
    with tempfile.TemporaryDirectory(prefix="splitbrain-bench-") as folder, ThreadPoolExecutor() as pool:
        schedule = shutil.copy(checkouts["before"] / "nemeses/schedules/default.toml", f"{folder}/episodes.toml")
        arguments = [*EPISODE_CASES[case], "--schedule", schedule]
        list(pool.map(lambda side: measure_run(f"{case}, {side}", checkouts[side], arguments), checkouts))


def measure_case(case: str, checkouts: Mapping[str, Path]) -> None:
    if case == "etcd":
        for checkout in checkouts.values():
            run_in_checkout(checkout, "prepare", "etcd")
        measure_episodes(case, checkouts)
        return
    project = Project(PATRONI)
    with project.build():
        if case == "patroni":
            measure_episodes(case, checkouts)
            return
        arguments = ["--compose", project.name, *DRILL, "--schedule", str(PATRONI.with_name("drill.toml"))]
        for side, checkout in checkouts.items():
            with project.start():
                measure_run(f"{case}, {side}", checkout, arguments)


def _format_row(row: Row) -> tuple[object, ...]:
    episodes = ("-", "-") if row["played"] is None else (len(row["played"]), f"{60 * len(row['played']) / row['wall_s']:.2f}")
    return row["case"], f"{row['wall_s']:.0f} s", f"{row['settle_s']:.0f} s", *episodes, row["verdict"], row["load"]


def format_waits() -> Iterator[str]:
    """Yield the table of the newest runs."""
    rows = sorted(read_newest_rows("waits"), key=lambda row: row["case"], reverse=True)
    if not rows:
        yield "No run is recorded."
        return
    yield from format_table("run | wall time | settling | completed episodes | per minute | verdict | load average", map(_format_row, rows))
    yield from format_source("./dev bench waits --before CHECKOUT", "waits", rows)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--before", type=Path, required=True, metavar="CHECKOUT")
    parser.add_argument("cases", nargs="*", default=CASES)
    options = parser.parse_args()
    if not set(options.cases).issubset(CASES):
        parser.error(f"the cases are {', '.join(CASES)}")
    if not (options.before / ".venv").is_dir():
        parser.error(f"{options.before} has no .venv; run ./dev setup there")
    for case in options.cases:
        measure_case(case, {"before": options.before.absolute(), "after": TOP})
    return 0


if __name__ == "__main__":
    sys.exit(main())
