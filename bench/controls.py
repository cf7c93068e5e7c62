"""Runs `--nemesis default` without tuning on systems whose verdict is known.

    ./dev bench controls [NAME]... [--seeds 10] [--jobs 3] [--commit REV]

Of the runs on correct systems, none may be INVALID and at most 5 % may lack a verdict. Every run on Redis with Sentinel must show lost
writes. Each system has one run at a time, and `--jobs` is the number of systems at once. The Compose projects are those of bench/projects;
one is started afresh after each run that was not VALID.
"""

from __future__ import annotations

import sys
from functools import partial
from pathlib import Path

from attached_systems import AttachedSystem
from evidence_blocks import Row
from power_pages import LOSING_SYSTEM, format_control_table, meets_control_requirements
from real_cases import SAFE_MONGODB
from untuned import VALID, Series, build_parser, select_names
from validation import TOP

sys.path.insert(0, str(TOP))

from testkit.consensus.catalog import TARGETS

STARTED = {**{name: str(path) for name, path in TARGETS.items()}, "etcd": "etcd", "zookeeper": "zookeeper"}
ATTACHED = (LOSING_SYSTEM, "mongodb", "consul")
DEFAULT_NEMESIS = ("--nemesis", "default")


def measure_attached(series: Series, system: AttachedSystem, seed: int, folder: Path) -> Row:
    """Make one run on a Compose project."""
    system.start()
    options = SAFE_MONGODB if system.project.folder.name == "mongodb" else ()
    figures = series.measure_run(["--compose", system.project.name, *options, *DEFAULT_NEMESIS], seed, folder)
    if figures["outcome"] != VALID:
        system.remove()
    return {"system": system.project.folder.name, "attached": True, **figures}


def measure_started(series: Series, name: str, seed: int, folder: Path) -> Row:
    """Make one run on the local cluster."""
    return {"system": name, "attached": False, **series.measure_run([STARTED[name], *DEFAULT_NEMESIS], seed, folder)}


def run_system(series: Series, name: str) -> None:
    """Run one system with each seed."""
    if name in STARTED:
        for seed in series.seeds:
            series.run_case(name, seed, partial(measure_started, series, name, seed))
        return
    system = AttachedSystem(name)
    try:
        for seed in series.seeds:
            series.run_case(name, seed, partial(measure_attached, series, system, seed))
    finally:
        system.remove()


def main() -> int:
    """Run the cases that have no row yet, and print the results of all."""
    options = build_parser(__doc__, "controls", seeds=10, jobs=3).parse_intermixed_args()
    names = select_names(options.names, [*ATTACHED, *STARTED])
    series = Series("controls", options)
    for name in set(names) & set(ATTACHED):
        AttachedSystem(name).build_images()
    series.run_in_parallel(partial(run_system, series, name) for name in names)
    print("", *format_control_table(series.rows), sep="\n")
    return 0 if meets_control_requirements(series.rows) else 1


if __name__ == "__main__":
    sys.exit(main())
