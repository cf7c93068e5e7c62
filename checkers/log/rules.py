"""The log rules that need no cycle search: on offsets and values, within one op, and between successive ops of a process.

Each finding quotes the ops and values that show it. A value's *rank* is its index in its key's log, ignoring unused offsets (logs.py).
Successive values should be one rank apart: more is a skip, and less is a step back. The prefix `int-` marks an anomaly that is internal to
one op. A poll is *blind* if its result is unknown.
"""

from __future__ import annotations

from collections.abc import Hashable, Iterator, Sequence
from itertools import pairwise
from math import inf
from typing import NamedTuple

from splitbrain.checkers.log.logs import Logs, rank_distance
from splitbrain.checkers.log.ops import LogOp, Polled, Sent, is_failed

INCONSISTENT, DUPLICATE, G1A, GARBAGE, PRECOMMITTED, LOST = (
    "inconsistent-offsets", "duplicate", "G1a", "garbage-read", "precommitted-read", "lost-write",
)  # fmt: skip
INT_POLL_SKIP, INT_POLL_BACK = "int-poll-skip", "int-nonmonotonic-poll"
INT_SEND_SKIP, INT_SEND_BACK = "int-send-skip", "int-nonmonotonic-send"
POLL_SKIP, POLL_BACK, SEND_BACK, UNSEEN = "poll-skip", "nonmonotonic-poll", "nonmonotonic-send", "unseen"


class Finding(NamedTuple):
    """A violated rule, with the ops that show it in the order of the message, the values, and the offsets if they matter.

    `allowed` marks a finding that is no violation, because the sends of transactions interleave or a subscriber's position may change.
    """

    type: str
    key: Hashable
    ops: tuple[LogOp, ...]
    values: tuple[Hashable, ...]
    offsets: tuple[int, ...] = ()
    allowed: bool = False


def find_violations(logs: Logs, rewinds: bool = True) -> Iterator[Finding]:
    """Yield all findings except unseen values and cycles. With `rewinds`, an aborted transaction must not move its consumer."""
    yield from _check_offsets(logs)
    yield from _check_values(logs)
    yield from _find_lost_writes(logs)
    for op in logs.ops:
        yield from _check_within_op(logs, op)
    yield from _check_between_ops(logs, rewinds)


def _check_offsets(logs: Logs) -> Iterator[Finding]:
    """Yield the offsets that hold several values, and the values that were sent at most once but have several offsets."""
    for key, offsets in logs.at.items():
        for offset, values in sorted(offsets.items()):
            if len(values) > 1:
                ops = tuple(_first_op_showing(logs, key, value, offset) for value in values)
                yield Finding(INCONSISTENT, key, ops, tuple(values), (offset,))
    for (key, value), value_offsets in logs.places.items():
        if len(value_offsets) > 1 and (key, value) not in logs.repeated:
            ops = tuple(_first_op_showing(logs, key, value, offset) for offset in value_offsets)
            yield Finding(DUPLICATE, key, ops, (value,), tuple(value_offsets))


def _first_op_showing(logs: Logs, key: Hashable, value: Hashable, offset: int) -> LogOp:
    """Return the first op that has the value at this offset."""
    candidates: list[LogOp] = [*logs.shown.get((key, value), ()), *logs.senders.get((key, value), ())]
    showing_ops = [op for op in candidates if _has_entry(logs, op, Polled(key, value, offset))]
    return min(showing_ops, key=lambda op: op.number)


def _has_entry(logs: Logs, op: LogOp, entry: Polled) -> bool:
    entries: list[tuple[object, ...]] = [*op.polls, *(op.sends if logs.committed[op.number] else ())]
    return entry in entries


def _check_values(logs: Logs) -> Iterator[Finding]:
    """Yield the polled values that must not be visible: from a failed send, never sent, or sent by the same transaction."""
    for key_value, ops in logs.shown.items():
        key, value = key_value
        if key_value not in logs.senders:
            failed_senders = logs.failed_senders.get(key_value, [])
            if not failed_senders:
                yield Finding(GARBAGE, key, (ops[0],), (value,))
            for op in ops if failed_senders else ():
                if op.ok:
                    yield Finding(G1A, key, (failed_senders[0], op), (value,))
    for op in logs.ops:
        sent_offsets = _offsets_of(op.sends)
        for key_value, offsets in _offsets_of(op.polls).items() if sent_offsets else ():
            is_only_sender = all(sender is op for sender in logs.senders.get(key_value, ()))
            # If another op sent the same value, the poll may have seen that copy. Only a matching offset then shows that it
            # saw its own.
            if key_value in sent_offsets and (is_only_sender or (sent_offsets[key_value] & offsets) - {None}):
                yield Finding(PRECOMMITTED, key_value[0], (op,), (key_value[1],))


def _offsets_of(entries: Sequence[Polled] | Sequence[Sent]) -> dict[tuple[Hashable, Hashable], set[int | None]]:
    """Map each (key, value) among the entries to its offsets. There may be several if it was sent twice."""
    offsets: dict[tuple[Hashable, Hashable], set[int | None]] = {}
    for entry in entries:
        offsets.setdefault((entry.key, entry.value), set()).add(entry.offset)
    return offsets


def _find_lost_writes(logs: Logs) -> Iterator[Finding]:
    """Yield the values that were certainly sent, appear in no poll (not even a failed one), and precede a value that was read."""
    skipped_ranges = _possibly_skipped_ranks(logs)
    highest_read: dict[Hashable, tuple[int, Hashable]] = {}  # key -> the highest rank that was read, and its value
    for key, value in logs.read:
        if (key, value) not in logs.repeated and (value_offsets := logs.places.get((key, value))):
            first = logs.rank[key][value_offsets[0]]
            if key not in highest_read or first > highest_read[key][0]:
                highest_read[key] = (first, value)
    for (key, value), value_offsets in logs.places.items():
        writer = logs.writer((key, value))
        if writer is None or key not in highest_read or (key, value) in logs.shown or not logs.committed[writer.number]:
            continue
        rank = logs.rank[key][value_offsets[-1]]
        # Consumers got past this value without seeing it. It is lost, unless a blind poll may have consumed it.
        if rank <= highest_read[key][0] and not any(low < rank < high for low, high in skipped_ranges.get(key, ())):
            later = highest_read[key][1]
            yield Finding(LOST, key, (writer, logs.read[key, later][0]), (value, later))


def _possibly_skipped_ranks(logs: Logs) -> dict[Hashable, list[tuple[int, int]]]:
    """Map each key to the rank intervals that a consumer may have passed in a poll with unknown result.

    An interval extends from the consumer's last known rank to its next known one.
    """
    skipped_ranges: dict[Hashable, list[tuple[int, int]]] = {}
    if not any(op.blind and not op.ok for op in logs.ops):
        return skipped_ranges
    last_ranks: dict[int, dict[Hashable, int]] = {}  # process -> key -> rank polled last
    ranks_before_blind: dict[int, dict[Hashable, int]] = {}  # the same, before the first poll with unknown result
    for op in logs.ops:
        ranks = last_ranks.setdefault(op.process, {})
        if op.f == "crash" or (op.seeks and not is_failed(op)):
            ranks.clear()
            ranks_before_blind.pop(op.process, None)
        elif op.blind and not op.ok:
            # A blind poll opens an interval on every key. An interval that is still open keeps its earlier start; a closed
            # one is marked by a rank beyond the end of the log.
            unsettled = {key: rank for key, rank in ranks_before_blind.get(op.process, {}).items() if rank < len(logs.rank[key])}
            ranks_before_blind[op.process] = {**ranks, **unsettled}
        elif op.ok:
            for key, key_entries in _group_by_key(op.polls).items():
                first_rank, rank = (
                    next((entry_rank for entry in key_entries if (entry_rank := logs.index(entry)) is not None), None),
                    logs.index(key_entries[-1]),
                )
                # This poll shows where the consumer is now, which closes the interval. A key that it had never polled starts at -1.
                if op.process in ranks_before_blind and first_rank is not None and ranks_before_blind[op.process].get(key, -1) < first_rank:
                    skipped_ranges.setdefault(key, []).append((ranks_before_blind[op.process].get(key, -1), first_rank))
                    ranks_before_blind[op.process][key] = len(logs.rank[key])  # from here on its position is known
                if rank is not None:
                    ranks[key] = rank
    return skipped_ranges


def _check_within_op(logs: Logs, op: LogOp) -> Iterator[Finding]:
    """Yield the skips and steps back between successive polled values, and successive sent values, of one op."""
    for entries, skip, back in ((op.polls, INT_POLL_SKIP, INT_POLL_BACK), (op.sends, INT_SEND_SKIP, INT_SEND_BACK)):
        if entries is op.sends and not logs.committed[op.number]:
            continue
        for key, key_entries in _group_by_key(entries).items():
            if entries is op.polls and key in op.rebalanced:
                continue
            for before, after in pairwise(key_entries):
                distance = rank_distance(logs.index(before), logs.index(after))
                if distance != 1:
                    type_ = skip if distance > 1 else back
                    yield Finding(type_, key, (op,), (before.value, after.value), allowed=type_ == INT_SEND_SKIP)


def _group_by_key(entries: Sequence[Polled] | Sequence[Sent]) -> dict[Hashable, list[Polled | Sent]]:
    entries_by_key: dict[Hashable, list[Polled | Sent]] = {}
    for entry in entries:
        entries_by_key.setdefault(entry.key, []).append(entry)
    return entries_by_key


class Consumer:
    """The position of a process: for each key, the op and the entry that it last polled and last sent.

    An op that is not ok leaves `polled` as it is, and is recorded in one of these:

    reach    key -> the highest rank to which such ops may have advanced the consumer since; infinite if that is unknown
    aborted  key -> the first entry that an aborted transaction polled, if there is no earlier position
    """

    def __init__(self) -> None:
        self.polled: dict[Hashable, tuple[LogOp, Polled | Sent]] = {}
        self.sent: dict[Hashable, tuple[LogOp, Polled | Sent]] = {}
        self.reach: dict[Hashable, float] = {}
        self.aborted: dict[Hashable, tuple[LogOp, Polled | Sent]] = {}
        self.subscribes = False

    def forget(self, op: LogOp) -> None:
        """Drop the positions that an assign, subscribe or crash invalidates."""
        kept_keys = () if op.seeks or op.f == "crash" else op.keys
        self.polled = {key: last for key, last in self.polled.items() if key in kept_keys}
        self.aborted = {key: first for key, first in self.aborted.items() if key in kept_keys}
        self.subscribes = op.f == "subscribe" if op.f != "crash" else self.subscribes

    def forget_advanced(self, op: LogOp) -> None:
        """Drop the positions that an op which is not ok has advanced: those of the keys it polled, or all if its result is unknown."""
        advanced = {polled.key for polled in op.polls}
        self.polled = {} if op.blind else {key: last for key, last in self.polled.items() if key not in advanced}

    def note_failure(self, logs: Logs, op: LogOp, rewinds: bool) -> None:
        """Record where an op that is not ok may have moved the consumer: up to what it polled, and nowhere if it is rewound."""
        polls = _group_by_key(op.polls)
        if rewinds and op.f == "txn" and is_failed(op):
            self.aborted = {key: (op, entries[0]) for key, entries in polls.items() if key not in self.polled} | self.aborted
        elif op.blind:  # it may have reconnected, and resumed anywhere
            self.polled, self.aborted = {}, {}
        else:
            for key, entries in polls.items():
                ranks = [logs.index(entry) for entry in entries]
                self.reach[key] = max(self.reach.get(key, -1), *(inf if rank is None else rank for rank in ranks))
                self.aborted.pop(key, None)
        for key in op.rebalanced:
            self.polled.pop(key, None)
            self.aborted.pop(key, None)


def _check_between_ops(logs: Logs, rewinds: bool) -> Iterator[Finding]:
    """Yield the skips and steps back between successive ok ops of each process."""
    consumers: dict[int, Consumer] = {}
    for op in logs.ops:  # the ops of a process are in sequence
        consumer = consumers.setdefault(op.process, Consumer())
        if op.f in ("assign", "subscribe", "crash"):
            if not is_failed(op):
                consumer.forget(op)
        elif op.ok:
            yield from _check_and_advance(logs, op, consumer)
        else:
            consumer.note_failure(logs, op, rewinds)


def _check_and_advance(logs: Logs, op: LogOp, consumer: Consumer) -> Iterator[Finding]:
    """Compare an ok op's first entry of each key with the consumer's previous one, then move the consumer to the op's last entry."""
    for key, key_entries in _group_by_key(op.polls).items():
        rank, reach, aborted = logs.index(key_entries[0]), consumer.reach.pop(key, -1), consumer.aborted.pop(key, None)
        if aborted is not None and key not in op.rebalanced:
            if rank is not None and (first_rank := logs.index(aborted[1])) is not None and rank > first_rank:
                yield Finding(POLL_SKIP, key, (aborted[0], op), (aborted[1].value, key_entries[0].value), allowed=consumer.subscribes)
        elif key in consumer.polled and key not in op.rebalanced:
            previous_op, previous_entry = consumer.polled[key]
            distance = rank_distance(logs.index(previous_entry), rank)
            if distance < 1 or (distance > 1 and rank is not None and rank > reach + 1):
                type_ = POLL_SKIP if distance > 1 else POLL_BACK
                yield Finding(type_, key, (previous_op, op), (previous_entry.value, key_entries[0].value), allowed=consumer.subscribes)
        consumer.polled[key] = (op, key_entries[-1])
    for key, key_entries in _group_by_key(op.sends).items():
        if key in consumer.sent:
            previous_op, previous_entry = consumer.sent[key]
            # Other producers' values may lie between two sends, so only a step back is an anomaly.
            if rank_distance(logs.index(previous_entry), logs.index(key_entries[0])) < 1:
                yield Finding(SEND_BACK, key, (previous_op, op), (previous_entry.value, key_entries[0].value))
        consumer.sent[key] = (op, key_entries[-1])
