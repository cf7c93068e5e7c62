"""The kinds of run, and how a folder shows which one it holds.

Each kind is executed by a `Run` (experiments/single_run.py), checked by `check_run` (check/checking.py) and shown by a `RunReport`
(report/kinds.py). Commands use only those. A feature with a kind of its own lies above these layers, so its kind names the functions that
they call.
"""

from __future__ import annotations

import os
import re
from pathlib import Path
from typing import NamedTuple

from splitbrain.harness.store.assessment import ASSESSMENT_FILE, list_part_folders
from splitbrain.harness.store.files import is_regular_file

TRIALS_FILE, SWEEP_FILE = "trials.json", "sweep.json"
SWEEP_PREFIX = "sweep-"
SWEEP_NAME = re.compile(rf"{SWEEP_PREFIX}\d{{8}}T\d{{6}}-.*-[0-9a-f]{{4}}")  # until its end, a sweep has no file of its own


class RunKind(NamedTuple):
    """A kind of run. A history has checkers and faults of its own. The functions are named as `pkgutil.resolve_name` expects.

    checker    the only checker in its results
    faults     where it injects them
    check      the function (folder, a function that checks a run inside it) -> `Results`
    outline    the function (results) -> the `Outline` of its report
    conductor  the coroutine function that takes the place of the load once the cluster is up
    """

    title: str
    checker: str = ""
    faults: str = ""
    check: str = ""
    outline: str = ""
    conductor: str = ""


HISTORY_RUN = RunKind("a run with a history")
ASSESSMENT = RunKind("an assessment", faults="assess")
SCENARIO_RUN = RunKind(
    "a run of application scenarios",
    checker="scenarios",
    faults="at each message",
    check="splitbrain.harness.apps.verdict.verdict:check_stored_trials",
    outline="splitbrain.harness.apps.report.outline:outline_scenario_run",
)
CRASH_SWEEP = RunKind(
    "a sweep of crash points",
    checker="crash-points",
    faults="at each crash point",
    check="splitbrain.harness.sweeps.verdict:check_sweep",
    outline="splitbrain.harness.sweeps.report:outline_sweep",
    conductor="splitbrain.harness.sweeps.crashes.conductor:conduct_crashes",
)
FEATURE_KINDS = (SCENARIO_RUN, CRASH_SWEEP)


def identify_run(path: Path) -> RunKind:
    """Return the kind of run in a folder. Any other path is taken for a history."""
    if os.path.isfile(path / TRIALS_FILE):
        return SCENARIO_RUN
    if os.path.isfile(path / ASSESSMENT_FILE):
        return ASSESSMENT
    is_sweep = os.path.isfile(path / SWEEP_FILE) or (os.path.isdir(path) and SWEEP_NAME.fullmatch(path.resolve().name))
    return CRASH_SWEEP if is_sweep and not os.path.isfile(path / "plan.toml") else HISTORY_RUN


def is_stored_run(path: Path) -> bool:
    """Return whether the path is the folder of a run of any kind."""
    return os.path.isfile(path / "plan.toml") or identify_run(path) is CRASH_SWEEP


def list_recordings(folder: Path) -> list[Path]:
    """Return the folders with a run's plan and events, oldest first: its own, or those of the runs that it consists of."""
    if identify_run(folder) is ASSESSMENT:
        return list_part_folders(folder) or [folder]
    plans = folder.glob("*/plan.toml") if identify_run(folder) is CRASH_SWEEP else ()
    return sorted(plan.parent for plan in plans if is_regular_file(plan) and not plan.parent.is_symlink()) or [folder]


def find_plan(folder: Path) -> Path:
    """Return the path of a run's plan."""
    if identify_run(folder) is ASSESSMENT:
        return folder / "plan.toml"
    return list_recordings(folder)[0] / "plan.toml"
