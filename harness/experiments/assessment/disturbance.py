"""Decides whether a row that was played beside others may owe its verdict or its figures to their load. It is then played again, alone.

Which findings of the first try still count is for `check/row_verdict.py` to say.
"""

from __future__ import annotations

import math
from pathlib import Path

from msgspec.structs import replace

from splitbrain.harness.check.row_verdict import Try, judge_row
from splitbrain.harness.core.decisions.overload import is_wait_spoiled, measure_overload_s
from splitbrain.harness.core.events.collection import Events
from splitbrain.harness.core.events.exits import UnexpectedExit
from splitbrain.harness.core.events.recovery import NotRecovered
from splitbrain.harness.core.events.run import Stalled, Started
from splitbrain.harness.experiments.assessment.player import Attempt
from splitbrain.harness.store.assessed_rows import AssessedRow
from splitbrain.harness.store.assessment import AssessmentRecord, Part
from splitbrain.harness.store.events import read_events

MAX_STALL_NS = 1e9  # of the clients' process; the nodes may have stood still for as long, which can set off an election
OVERLOADED = "the machine was overloaded"
OVER_A_LIMIT = "the load of other rows may have pushed it over your limit"
NO_VERDICT = "its run had no verdict"


def explain_disturbance(attempt: Attempt, folder: Path, record: AssessmentRecord, company_since_ns: int = 0) -> str:
    """Return why the row must be played again, or "". `folder` is that of the assessment.

    Until the wall clock showed `company_since_ns`, the row was alone. An overload that was over by then would recur.
    """
    if attempt.failed_run is not None:  # it leaves no rulings, so a second try would hide that a node has exited in it
        events = read_events(attempt.failed_run.folder / "events.jsonl")
        return "" if events.has(UnexpectedExit) else NO_VERDICT
    if attempt.results is None:  # nothing was injected
        return ""
    played = Try(attempt.part, attempt.results, record.is_cache(attempt.part.service), record.accepted)
    row = judge_row(played).row
    why = OVERLOADED if _was_overloaded(folder / attempt.part.folder, row, company_since_ns) else OVER_A_LIMIT
    failing = _list_failing(row)
    is_any_excused = failing != _list_failing(judge_row(played._replace(part=mark_first_try(attempt.part, why))).row)
    if failing:  # without an excuse, a second try could be luckier, but would not undo what was seen
        return why if is_any_excused else ""
    return why if why == OVERLOADED else ""


def mark_first_try(part: Part, why: str) -> Part:
    """Return the record of a run whose row is played again for this reason."""
    return replace(part, not_played="", is_missing=False, set_aside=why, was_overloaded=why == OVERLOADED)


def _was_overloaded(run: Path, row: AssessedRow, since_wall_ns: int) -> bool:
    events = read_events(run / "events.jsonl")
    started = events.first(Started)
    start_ns, end_ns = since_wall_ns - started.wall_ns if started is not None and started.wall_ns else 0, math.inf
    if row.valid is True:  # its figures are complete once the system has recovered
        end_ns = events.phase_starts.get("settle", math.inf)
    stalls_ns = [stall.time - stall.since for stall in events.select(Stalled) if start_ns < stall.time and stall.since < end_ns]
    if max(stalls_ns, default=0) >= MAX_STALL_NS:
        return True
    if row.valid is False and (wait := _find_failed_wait(events)) is not None:
        return bool(measure_overload_s(events, start_ns, wait[0])) or is_wait_spoiled(events, *wait)
    return bool(measure_overload_s(events, start_ns, end_ns))


def _find_failed_wait(events: Events) -> tuple[int, int] | None:
    """Return the start and the end of the failed wait for recovery. Return None if there is none, or if a later wait failed too."""
    began, ended = map(events.phase_starts.get, ("recover", "settle"))
    given_up = [event.time for event in events.select(NotRecovered)]
    if began is None or ended is None or not given_up or not all(began <= time <= ended for time in given_up):
        return None
    return began, ended


def _list_failing(row: AssessedRow) -> list[str]:
    return [finding.name for finding in row.findings if finding.fails]
