"""Chooses the read that caused a race's finding among those that were stale (scenarios/stale_reads.py), or none."""

from __future__ import annotations

import re
from collections.abc import Collection, Sequence
from typing import NamedTuple

from splitbrain.harness.apps.verdict.accesses import share_table
from splitbrain.harness.store.trials import Message, Staleness, TrialRecord, normalize_table

AGGREGATE = re.compile(r"SELECT\s+(COUNT|SUM|MAX|MIN|AVG)\s*\(", re.IGNORECASE)
ROLLBACK_ANSWERS = ("error 40001", "error 40P01", "error 1213")  # serialization failures and deadlocks, in PostgreSQL and MySQL


class StaleRead(NamedTuple):
    """A read, and the other request's write that made it stale."""

    read: Message
    write: Message
    staleness: Staleness

    def describe(self) -> str:
        """Return a clause such as `api acted on SELECT teams (0 rows, but 1 row in turn), which INSERT teams made stale`."""
        in_turn = self.staleness.answer_in_turn
        answers = f" ({self.read.answer}, but {in_turn} in turn)" if in_turn else ""
        writer = "the other request" if self.staleness.is_held else "the held request"
        return f"{self.read.point.sender} acted on {self.read.point.name}{answers}, which {writer}'s {self.write.point.name} made stale"

    def is_in(self, tables: Collection[str]) -> bool:
        """Return True if it is known to be about one of these tables, which are spelled as by `normalize_table`."""
        return "*" not in self.read.reads and share_table([normalize_table(table) for table in self.write.writes], tables)

    def list_statements(self) -> list[str]:
        """Return the texts of the read and of the write, without their values."""
        return [message.statement or message.point.name for message in (self.read, self.write)]


def list_stale_reads(trial: TrialRecord) -> list[StaleRead]:
    """Return the reads of a race that were, or may have been, stale."""
    messages = trial.messages
    return [
        StaleRead(read, messages[read.stale.write], read.stale) for read in messages if read.stale and 0 <= read.stale.write < len(messages)
    ]


def choose_stale_read(trial: TrialRecord, tables: Collection[str]) -> StaleRead | None:
    """Return the read to blame for wrong data in these tables. Return None if none was stale, or if it could be one of several tables."""
    wrong = [normalize_table(table) for table in tables]
    candidates = [each for each in list_stale_reads(trial) if _may_be_cause(each, trial) and not _was_retried(each.read, trial)]
    # A request that is refused in turn leaves its later reads without a comparison. The read that refuses it is the cause.
    candidates = [each for each in candidates if each.staleness.is_proved] or candidates
    if aggregate := _find_used_aggregate(candidates, trial, wrong):
        return aggregate
    of_wrong_tables = [each for each in candidates if each.is_in(wrong)]
    if not of_wrong_tables and len({tuple(each.write.writes) for each in candidates}) != 1:
        return None
    held_tables = [normalize_table(table) for message in trial.messages if message.fault == "race" for table in message.writes]

    def rank(candidate: StaleRead) -> tuple[bool, bool, bool, float]:
        is_check = bool(candidate.staleness.answer_in_turn)  # it misses a row, or finds one that is gone
        # Other tables may only follow from the held write. Of several reads of its table, the last is usually written back.
        return candidate.staleness.is_held, is_check, candidate.is_in(held_tables), candidate.read.at_s

    return max(of_wrong_tables or candidates, key=rank)


def _may_be_cause(candidate: StaleRead, trial: TrialRecord) -> bool:
    """Return False for a read that shows only that the other request came first, which is a valid order."""
    if candidate.staleness.is_held:
        return True
    has_missed_row = candidate.read.answer.startswith("0 ")  # as a worker does that was started before the commit
    return has_missed_row or not _has_writer_overtaken(trial)


def _was_retried(read: Message, trial: TrialRecord) -> bool:
    """Return True if the server rolled a transaction back after this read, and the read was then sent again."""
    later = [message for message in trial.messages if message.at_s > read.at_s and message.point.receiver == read.point.receiver]
    rollback = next((message for message in later if message.answer in ROLLBACK_ANSWERS), None)
    return rollback is not None and any(message.at_s > rollback.at_s and message.point.name == read.point.name for message in later)


def _has_writer_overtaken(trial: TrialRecord) -> bool:
    """Return True if the held request's rivals all write, and all ended during the hold."""
    released_s = trial.injections[0].released_s if trial.injections else None
    if released_s is None:
        return False
    rivals = [request for request in trial.requests if request.step != trial.steps[0]]
    # If a rival only reads, its answer is what went wrong. So its stale read is the cause.
    if any(request.shown is not None and request.shown.is_read for request in rivals):
        return False
    return all(request.answered_s <= released_s for request in rivals)


def _find_used_aggregate(candidates: Sequence[StaleRead], trial: TrialRecord, wrong: Collection[str]) -> StaleRead | None:
    """Return the held request's last stale read if it is a count or sum, which is computed only to be checked or stored."""
    own = [each for each in candidates if each.staleness.is_held]
    if not own or not AGGREGATE.match(own[-1].read.statement):
        return None
    last = own[-1]
    if last.is_in(wrong):
        return last
    # One of another table counts only if the held write comes next.
    following = next((message for message in trial.messages if message.at_s > last.read.at_s), None)
    return last if following is not None and following.fault == "race" else None
