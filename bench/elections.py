"""Compares the default faults of several commits on the seeded bugs of testkit/consensus, in virtual time and on the same seeds.

    ./dev bench elections [NAME]... --default LABEL --commit REV [--seeds 3]

A NAME is a group or SERVER/BUG. These are the groups:

earlier    the first batch of bugs
later      those of the second batch that the default of `before` found in the screening
set-aside  those that it missed
correct    the servers without a bug

The LABEL says what the commit is: `before` both changes, with the `catch-up` of followers and the appends, or with the `steps` too. The
runs that chose the bugs to set aside are the `screening`. `only-slow-elections` and `only-stepped-elections` play no whole default, but
80 s of the episodes in which the last two differ.
The servers and the simulation are those of the working tree. The same command resumes an interrupted measurement.
"""

from __future__ import annotations

import json
import os
import shutil
import sys
import tempfile
from functools import partial
from pathlib import Path

from elections_page import DEFAULTS, EPISODES, SCREENING, list_groups
from evidence_blocks import Row
from untuned import Series, build_parser, select_names
from validation import TOP

RATE = 50  # a quarter of the usual one, which halves the CPU time of a run
EPISODES_OPTIONS = ("--time-limit", "80", "--healthy", "1", "--stop-on-anomaly", "-o", "T=0.7")


def measure(series: Series, default: str, bug: str, seed: int, folder: Path) -> Row:
    """Make one run, and return its figures. `faults_s` is the length of its fault phase."""
    faults = ["--schedule", f"bench/schedules/{default}.toml", *EPISODES_OPTIONS] if default in EPISODES else ["--nemesis", "default"]
    figures = series.measure_run([*bug.split("/"), *faults, "--rate", str(RATE)], seed, folder)
    if "run" in figures:
        events = map(json.loads, (Path(figures["run"]) / "events.jsonl").read_text().splitlines())
        phases = {event["phase"]: event["time"] / 1e9 for event in events if event["event"] == "phase"}
        figures |= {"faults_s": round(phases["heal"] - phases["fault"], 1), "episodes": len(figures["episodes"])}
    return {"default": default, "bug": bug, **figures}


def main() -> int:
    """Run the cases that have no row yet."""
    parser = build_parser(__doc__, "elections", seeds=1, jobs=1)
    parser.add_argument("--default", choices=(SCREENING, *DEFAULTS, *EPISODES), required=True, help="the label of the rows")
    options = parser.parse_intermixed_args()
    groups = list_groups()
    names = select_names(options.names, dict.fromkeys([*groups.values(), *groups]))
    bugs = [bug for bug, group in groups.items() if bug in names or group in names]
    series = Series("elections", options)
    series.build.module = "testkit.consensus.simulated"
    with tempfile.TemporaryDirectory(prefix="splitbrain-servers-") as scratch:
        shutil.copytree(TOP / "testkit", Path(scratch) / "testkit")  # the checkout itself would hide the commit's package
        os.environ["PYTHONPATH"] = scratch
        series.run_in_parallel(
            partial(series.run_case, f"{options.default}, {bug}", seed, partial(measure, series, options.default, bug, seed))
            for seed in series.seeds
            for bug in bugs
        )
    return series.validation.finish()


if __name__ == "__main__":
    sys.exit(main())
