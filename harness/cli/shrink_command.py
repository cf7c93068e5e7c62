"""`splitbrain shrink RUN`: finds the shortest schedule and the lightest load that still reproduce a run's anomaly.

A minimal case is easier to report, understand and fix. `shrink_run.py` does the search. The result is a plan and a schedule in the run's
folder.
"""

from __future__ import annotations

import sys
import time
import tomllib
from pathlib import Path
from typing import Any, NamedTuple

from splitbrain.harness.cli.options import seconds
from splitbrain.harness.cli.replay import Replay
from splitbrain.harness.cli.stored_verdict import read_results
from splitbrain.harness.errors import EXIT_INTERRUPTED, UsageError
from splitbrain.harness.experiments.batch import ended_together
from splitbrain.harness.experiments.shrink_run import Shrinking, write_case
from splitbrain.harness.experiments.smaller import Small, roles_in, tidy, told, told_line
from splitbrain.harness.setup import make_target
from splitbrain.harness.store.events import read_events
from splitbrain.harness.store.runs import run_folder, written
from splitbrain.harness.store.toml_file import load_toml

FIRST = 3  # runs that measure how often the original reproduces the anomaly


class Asked(NamedTuple):
    """The options of `shrink`."""

    anomaly: str
    for_: str
    jobs: int
    store: str
    allow_code: bool = False


def shrink_command(run: str, asked: Asked) -> int:
    """Shrink the run and write the result into its folder. Return 0, or 1 if the anomaly could not be reproduced."""
    if asked.jobs < 1:
        raise UsageError(f"--jobs {asked.jobs} is not a number of runs", way_out="--jobs 1")
    limit_s = seconds(asked.for_, "--for")
    folder = run_folder(Path(asked.store), run)
    case, anomaly = _case(folder, asked.allow_code), _anomaly(folder, asked.anomaly)
    shrinking = Shrinking(anomaly, Path(asked.store), asked.jobs, time.monotonic() + limit_s, lambda line: print(f"  {line}", flush=True))
    print(f"{anomaly} in {folder.name}: {told(case)}", flush=True)
    small = case
    try:
        with ended_together():
            before = shrinking.measure_baseline(case, FIRST)
            print(f"  as it was: {before}", flush=True)
            if not before.rate.shown:
                print(f"\n{anomaly} did not show again. It may need luck: `splitbrain run {folder}/plan.toml` some more times.")
                return 1
            small, after = shrinking.confirm(shrinking.minimize(case, make_target(case.plan).min_nodes))
    except KeyboardInterrupt:
        print("interrupted; nothing is written", file=sys.stderr)
        return EXIT_INTERRUPTED
    out = _write(small, folder / "shrunk")
    print(f"\nbefore  {told(case)}\nafter   {told(small)}")
    if not small.lines and case.lines:
        print("        no fault is needed")
    for line in small.lines:
        print(f"        {told_line(line)}")
    print(f"shows   {after}; in at least {after.rate.lower_bound:.0%} of runs, with 95 % confidence")
    print(f"took    {shrinking.runs} runs{'; the time was up before everything was tried' if shrinking.is_out_of_time else ''}")
    print(f"again   splitbrain run {out}")
    return 0


def _case(folder: Path, allow_code: bool = False) -> Small:
    """Return the run's plan with the faults that were actually injected.

    Raise UsageError if the run replays a spec, runs commands, or has an invalid recorded schedule.
    """
    replay = Replay(folder / "plan.toml", of_run=True)
    plan = replay.plan
    if plan.steps:
        raise UsageError(f"{folder} follows the steps of a spec, which are as few as they can be", way_out="name a run with faults or load")
    lines = _read_lines(folder / "schedule.toml")
    if any(line["fault"] == "command" for line in lines):
        message = f"{folder} ran an operator's commands, and shrinking would run them again and again"
        raise UsageError(message, way_out=f"read {folder}/schedule.toml, and shorten it by hand")
    plan.schedule = ""  # the recorded lines replace it
    replay.confirm(allow_code)
    nodes = list(roles_in(read_events(folder / "events.jsonl")))
    return Small(plan, [tidy(line, nodes) for line in lines])


def _read_lines(path: Path) -> list[dict[str, Any]]:
    try:
        lines = load_toml(path).get("line", []) if path.is_file() else []
    except (OSError, tomllib.TOMLDecodeError) as error:
        raise UsageError(f"{path} cannot be read: {error}", way_out="name another run") from error
    if not isinstance(lines, list) or not all(isinstance(line, dict) and "fault" in line for line in lines):
        raise UsageError(f"{path} is not a recorded schedule", way_out="name another run")
    return lines


def _anomaly(folder: Path, named: str) -> str:
    """Return the requested anomaly type, or the run's worst. Raise UsageError if the run does not have it."""
    results = read_results(folder)
    if results is None or results.valid is not False:
        raise UsageError(f"{folder} is not an invalid run", way_out="`splitbrain list runs` shows each run's verdict")
    if named and named not in results.counts:
        raise UsageError(f"{folder} does not show {named}", way_out=f"--anomaly {' or '.join(results.broken)}")
    return named or results.broken[0]


def _write(small: Small, folder: Path) -> Path:
    with written(folder.parent, "the result is shown above"):
        if folder.is_symlink():  # it may lead out of the run's folder
            folder.unlink()
        folder.mkdir(exist_ok=True)
        write_case(small, folder / "plan.toml", folder / "schedule.toml")
    return folder / "plan.toml"
