"""The rules for the verdict of a whole assessment. Their rulings join those of all its parts, and `decide` does the rest.

To add one, store its fact in the assessment's record, write a function that reads it, and list that in ASSESSMENT_RULES.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import NamedTuple

from splitbrain.harness.check.assessment_gaps import judge_unplayable_rows, judge_untested
from splitbrain.harness.check.chores import judge_chores
from splitbrain.harness.check.row_verdict import NOT_PLAYED, NOT_TESTED
from splitbrain.harness.core.verdicts.rulings import Doubt, Ruling, Scope, Waiver
from splitbrain.harness.core.verdicts.verdict import CUT_SHORT, Reason
from splitbrain.harness.store.assessed_rows import AssessedChore, AssessedRow
from splitbrain.harness.store.assessment import EPISODES, AssessmentRecord, Part

EPISODES_UNDECIDED = "episodes-undecided"
# More time would have settled these reasons of the episodes. The last two are remarks, which an undecided checker may give too.
LACK_OF_TIME = (NOT_TESTED, "not-exercised", "idle-line", "too-few-operations", "allowed-anomalies", "loss-accepted")


class Played(NamedTuple):
    """What the rules see of an assessment.

    rows    those of the failures and the episodes, without first tries
    absent  the parts that have no row, each with the reason
    chores  the background work that was not seen to succeed
    """

    record: AssessmentRecord
    rows: Sequence[AssessedRow]
    absent: Sequence[Part]
    chores: Sequence[AssessedChore]


def rule_on_interruption(played: Played) -> Iterator[Ruling]:
    """An assessment that did not end by itself may have had more to play."""
    if played.record.interrupted:
        yield Doubt("interruption", Reason(CUT_SHORT, "the assessment was interrupted"))


def rule_on_missing_rows(played: Played) -> Iterator[Ruling]:
    """Each failure that applies, and that the user has not left out, needs a row."""
    yield from (Doubt("missing-rows", describe_absence(part)) for part in played.absent if part.is_missing)


def rule_on_nothing_played(played: Played) -> Iterator[Ruling]:
    """On a running project, the gate may withhold every row, and still leave faults for the episodes."""
    if all(lacks_only_time(row) for row in played.rows):
        yield Doubt("nothing-played", Reason(NOT_PLAYED, "no failure was played"))


def rule_on_short_episodes(played: Played) -> Iterator[Ruling]:
    """The episodes have a fixed time, and only add to the rows. So they need not reach a verdict in it."""
    for row in filter(lacks_only_time, played.rows):
        reason = Reason(EPISODES_UNDECIDED, f"the episodes found nothing in {row.service}, but were too short for a verdict")
        yield Waiver("short-episodes", reason, settles=tuple(Scope(code=code) for code in LACK_OF_TIME), part=row.part)


def rule_on_untested_services(played: Played) -> Iterator[Ruling]:
    """Each store needs rows, and each member must have joined its cluster, unless the user has left it out."""
    return judge_untested(played.record)


def rule_on_unplayable_rows(played: Played) -> Iterator[Ruling]:
    """A row that applies is not settled by a machine that cannot play it."""
    return judge_unplayable_rows(played.record)


def rule_on_chores(played: Played) -> Iterator[Ruling]:
    """Background work that the project has asked for must succeed."""
    return judge_chores(played.chores)


ASSESSMENT_RULES: list[Callable[[Played], Iterable[Ruling]]] = [
    rule_on_interruption,
    rule_on_untested_services,
    rule_on_unplayable_rows,
    rule_on_missing_rows,
    rule_on_nothing_played,
    rule_on_short_episodes,
    rule_on_chores,
]


def lacks_only_time(row: AssessedRow) -> bool:
    """Return whether these are episodes that found nothing, but were too short for a verdict of their own."""
    return row.failure == EPISODES and row.valid == "unknown" and all(reason.code in LACK_OF_TIME for reason in row.reasons)


def describe_absence(part: Part) -> Reason:
    """Return why a part has no row."""
    outcome = "was set aside and not played again" if part.awaits_replay else "was not tested"
    return Reason(NOT_PLAYED, f"{part.failure} in {part.service} {outcome}", part.not_played)
