"""What the command line makes of `--nemesis default`: the faults to do without, and the length of the run."""

from __future__ import annotations

import math
from collections.abc import Sequence
from pathlib import Path

from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.events.faults import EpisodeBegan
from splitbrain.harness.core.failures import list_failure_names
from splitbrain.harness.core.protocols.points import PLACES
from splitbrain.harness.core.settings import defaults
from splitbrain.harness.core.settings.registry import is_registered, list_registered
from splitbrain.harness.store.events import read_events
from splitbrain.harness.store.plan import Plan


def separate_exclusions(plan: Plan) -> None:
    """Move each `-NAME` of --nemesis to the plan's excluded faults. Raise UsageError if that would not exclude anything.

    A name is that of a fault, or of a failure of the assessment.
    """
    _imply_assessment(plan)
    excluded = [name.removeprefix("-") for name in plan.nemesis if name.startswith("-")]
    if not excluded:
        return
    wanted = [name for name in plan.nemesis if not name.startswith("-")]
    for name in excluded:
        if name in list_failure_names():
            _check_excluded_failure(name, wanted)
        elif name not in (*list_registered("faults"), PLACES):
            available = f"faults: {', '.join(list_registered('faults'))}; failures of an assessment: {', '.join(list_failure_names())}"
            raise UsageError(f"--nemesis leaves out the unknown fault {name!r}", way_out=available)
        if name in wanted:
            raise UsageError(f"--nemesis both asks for {name} and leaves it out", way_out="remove one of them")
    if not set(wanted) & {defaults.ASSESS, *defaults.NEMESIS_NAMES}:
        raise UsageError("a fault can be left out only of the default", way_out=f"--nemesis default,{','.join(plan.nemesis)}")
    plan.nemesis, plan.excluded_faults = wanted, excluded


def _imply_assessment(plan: Plan) -> None:
    """Complete a --nemesis that has nothing but the names of an assessment's failures."""
    if not plan.nemesis or not all(name.removeprefix("-") in list_failure_names() for name in plan.nemesis):
        return
    selected = [name for name in plan.nemesis if not name.startswith("-")]
    if not selected:  # as a run without --nemesis, less these
        plan.nemesis = [defaults.ASSESS, "default", *plan.nemesis]
    elif not all(is_registered("faults", name) for name in selected):  # alone, disk-full is a spelling of the fault disk_full
        plan.nemesis = [defaults.ASSESS, *plan.nemesis]


def _check_excluded_failure(name: str, wanted: Sequence[str]) -> None:
    if defaults.ASSESS not in wanted:
        raise UsageError(f"{name} can be left out only of an assessment", way_out=f"--nemesis {defaults.ASSESS},-{name}")


def adopt_round_length(plan: Plan, folder: Path) -> None:
    """If the run in this folder ended with its faults, set the time limit to what they took, so that its recorded faults fit."""
    if not plan.is_measured_in_episodes and not plan.may_end_with_schedule:
        return
    events = read_events(folder / "events.jsonl")
    begins = events.phase_starts
    if "fault" not in begins or not (plan.schedule or events.has(EpisodeBegan)):
        return
    if "heal" in begins:
        plan.time_limit = float(max(1, math.ceil((begins["heal"] - begins["fault"]) / 1e9)))
    else:  # the run was killed
        plan.time_limit = plan.round_limit
