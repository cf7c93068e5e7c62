"""Adds facts from a run's events to its results: an early end, several primaries at once, warnings, and leftovers.

`run`, `check` and `show` must report the same facts, even for a run whose results.json is older than these fields. So they are derived from
the events alone. Nothing here changes a verdict.
"""

from __future__ import annotations

from collections.abc import Iterable
from pathlib import Path
from typing import Protocol

from splitbrain.harness.check.explanations.copies import describe_data_without_volume
from splitbrain.harness.check.explanations.load_rate import describe_missed_rate
from splitbrain.harness.check.interface.inside import collect_inside_facts
from splitbrain.harness.check.timeline.primary_polls import Polls
from splitbrain.harness.core.decisions.overload import describe_overload
from splitbrain.harness.core.events.cluster import Figures, LeftBehind, LeftBroken, NotRemoved, RestartedUnasked
from splitbrain.harness.core.events.collection import Events
from splitbrain.harness.core.events.exits import DataDiscarded, ExitByOthers, UnexpectedExit
from splitbrain.harness.core.events.faults import FaultInterrupted
from splitbrain.harness.core.events.primaries import GroupFailover
from splitbrain.harness.core.events.projects import CopyAttached
from splitbrain.harness.core.events.recovery import Retired
from splitbrain.harness.core.events.run import Capped, EngineStalled, HookFailed, Interrupted, PhaseBegan, RunCrashed, RunLost, Untested
from splitbrain.harness.core.events.subject import SettingsOverridden, Waived
from splitbrain.harness.store.results import Results

INTERRUPTED_AT = "interrupted at"
ERROR_FILE, MAX_ERROR_BYTES = "error.txt", 400  # holds the error that ended a run; how much of it is quoted


class _Message(Protocol):
    """An event with a sentence for the user."""

    @property
    def says(self) -> str: ...


def add_run_facts(results: Results, events: Events, folder: Path, polls: Polls | None = None) -> None:
    """Fill `cut_short`, `several_primaries`, `warnings` and `left_behind`, and note a defect by which the target explains violations.

    `polls` are those of the run's timeline. `show` has none, since it does not read the history.
    """
    polls = polls or Polls(events)
    results.cut_short = describe_early_end(events, folder)
    results.several_primaries = polls.list_overlaps()
    results.left_behind = _collect_messages(events.select(LeftBehind)) or _collect_messages(events.select(NotRemoved))
    results.broken_containers = {event.container: event.problem for event in events.select(RestartedUnasked, LeftBroken)}
    failures = _collect_messages(event for event in events.select(RunCrashed, HookFailed) if not event.cut_short)
    figures = [event for event in events.select(Figures) if event.figures.get("warning")]
    results.warnings = [*failures, *(f"{event.node} {event.figures['warning']}" for event in figures)]
    results.warnings += _collect_messages(events.select(Capped, Retired, DataDiscarded, FaultInterrupted, Untested))
    results.warnings += _describe_engine_stalls(events)
    results.warnings += [note for event in events.select(CopyAttached) for note in event.notes]
    results.warnings += describe_data_without_volume(events)
    results.warnings += describe_overload(events)
    if results.rate is not None and results.rate.is_missed:
        results.warnings.append(describe_missed_rate(results.rate))
    results.warnings += results.tested.get("doubts", [])
    results.warnings += collect_inside_facts(results, "warnings")
    if results.valid is False:  # the user chose options for which the manual documents weaker reads
        is_undisturbed = _is_undisturbed(results, events, polls)  # then a warning about durability would excuse another defect
        results.warnings += _collect_messages(event for event in events.select(Waived) if not (event.loses_writes and is_undisturbed))
        for event in (event for event in figures if event.figures.get("explains")):
            results.tested["defect"] = {"says": f"{event.node} {event.figures['warning']}", "hint": event.figures["explains"]}
            results.warnings.remove(results.tested["defect"]["says"])


def _describe_engine_stalls(events: Events) -> list[str]:
    """Return one warning for all the commands that the Docker Engine kept waiting, if there were any."""
    stalls = events.select(EngineStalled)
    if not stalls:
        return []
    first_s = min(stall.time / 1e9 - stall.lasted_s for stall in stalls)
    last_s = max(stall.time / 1e9 for stall in stalls)
    longest_s = max(stall.lasted_s for stall in stalls)
    observed = f"the Docker Engine kept commands waiting for up to {longest_s:.1f} s, between {first_s:.1f} s and {last_s:.1f} s"
    return [f"{observed}: these waits do not count as an outage, and faults may have lasted longer than planned"]


def _is_undisturbed(results: Results, events: Events, polls: Polls) -> bool:
    """Return whether no fault, exit of a node or failover can explain the violations."""
    if results.coverage.get("faults") != {} or results.tested.get("urls"):
        return False
    if results.example is not None and results.example.before < results.example.of:  # a script's faults are not in the coverage
        return False
    # Only attached systems have their settings overridden. Like servers reached by URL, they may have restarted unseen.
    has_disturbance = events.has(UnexpectedExit, ExitByOthers, SettingsOverridden, GroupFailover)
    return not has_disturbance and not any(poll.before for poll in polls.seen)


def _collect_messages(events: Iterable[_Message]) -> list[str]:
    return list(dict.fromkeys(" ".join(event.says.split()) for event in events))


def describe_early_end(events: Events, folder: Path) -> str:
    """Return why and when the run ended early, or "" if it ran to its end."""
    phases = [event.phase for event in events.select(PhaseBegan)]
    reasons = []
    for event in events.select(Interrupted, RunLost, RunCrashed):
        when = f"{event.time / 1e9:.1f} s"
        match event:
            case Interrupted():
                reasons.append(f"{INTERRUPTED_AT} {when}")
            case RunLost() | RunCrashed(cut_short=True):
                reasons.append(f"at {when}: {event.says}")
    if phases and "final" not in phases:
        last_phase = next((phase for phase in reversed(phases) if phase not in ("down", "end")), phases[-1])
        why = "" if reasons else _read_error(folder)
        reasons.append(f"the recording stops in phase `{last_phase}`, before the final reads" + (f": {why}" if why else ""))
    elif phases and "end" not in phases and not reasons:
        reasons.append(f"the recording stops in phase `{phases[-1]}`")
    elif not reasons and (why := _read_error(folder)):
        reasons.append(why)
    return "; ".join(reasons)


def _read_error(folder: Path) -> str:
    """Return the first line of the error that ended the run, if it could be stored."""
    path = folder / ERROR_FILE
    if path.is_symlink() or not path.is_file():
        return ""
    try:
        with path.open("rb") as file:
            return file.readline(MAX_ERROR_BYTES).decode(errors="replace").strip().rstrip(".")
    except OSError:
        return ""
