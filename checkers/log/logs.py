"""Reconstruct the log of each key: its values by offset, with their senders and pollers and whether they certainly committed.

An *entry* is one sent or polled value. Offsets may have gaps, so entries are compared by *rank*: the index of an offset among the offsets
of its key that are known to hold a value. If a key has values at the offsets 0, 3 and 4, their ranks are 0, 1 and 2.

Each value should be sent to a key only once. If it was sent twice, its writer is unknown and only its offsets are checked.
"""

from __future__ import annotations

from collections.abc import Hashable, Iterable, Sequence

from splitbrain.checkers.log.ops import LogOp, Polled, Sent, is_failed

KeyValue = tuple[Hashable, Hashable]  # key and value


class Logs:
    """All logs of a history.

    senders         (key, value) -> the ops that may have sent it
    failed_senders  (key, value) -> the ops that failed to send it
    shown           (key, value) -> the ops whose polls returned it
    read            the same, but only the ok ops
    repeated        the entries of `senders` with more than one op
    committed       per op number: whether it certainly committed
    at              key -> offset -> the values seen there, in order of appearance
    rank            key -> offset -> its rank among the occupied offsets
    places          (key, value) -> its offsets, ascending
    """

    def __init__(self, ops: Sequence[LogOp]) -> None:
        self.ops = ops
        self.senders: dict[KeyValue, list[LogOp]] = {}
        self.failed_senders: dict[KeyValue, list[LogOp]] = {}
        self.shown: dict[KeyValue, list[LogOp]] = {}
        self.read: dict[KeyValue, list[LogOp]] = {}
        for op in ops:
            table = self.failed_senders if is_failed(op) else self.senders
            for sent in op.sends:
                table.setdefault((sent.key, sent.value), []).append(op)
            for key_value in dict.fromkeys((polled.key, polled.value) for polled in op.polls):
                self.shown.setdefault(key_value, []).append(op)
                if op.ok:
                    self.read.setdefault(key_value, []).append(op)
        self.repeated = {key_value: senders for key_value, senders in self.senders.items() if len(senders) > 1}
        # An op with unknown outcome has committed if an ok poll saw one of its values.
        self.committed = [op.ok or (not is_failed(op) and any(self._shows_commit(sent) for sent in op.sends)) for op in ops]
        self.at: dict[Hashable, dict[int, list[Hashable]]] = {}
        for op in ops:
            for entry in self._entries(op):
                if entry.offset is not None:
                    values = self.at.setdefault(entry.key, {}).setdefault(entry.offset, [])
                    if entry.value not in values:
                        values.append(entry.value)
        self.rank = {key: {offset: i for i, offset in enumerate(sorted(offsets))} for key, offsets in self.at.items()}
        self.places: dict[KeyValue, list[int]] = {}
        for key, offsets in self.at.items():
            for offset in sorted(offsets):
                for value in offsets[offset]:
                    self.places.setdefault((key, value), []).append(offset)

    def _shows_commit(self, sent: Sent) -> bool:
        """Return whether an ok poll saw this value and no other op can have sent it."""
        key_value = (sent.key, sent.value)
        return key_value in self.read and len(self.senders[key_value]) == 1

    def _entries(self, op: LogOp) -> Iterable[Sent | Polled]:
        """Yield the entries that are evidence of the log's content: all that the op polled, and its sends if it certainly committed."""
        yield from op.polls
        if self.committed[op.number]:
            yield from op.sends

    def index(self, entry: Sent | Polled) -> int | None:
        """Return the rank of an entry in its log, or None if its offset is unknown."""
        if entry.offset is not None:
            return self.rank.get(entry.key, {}).get(entry.offset)
        # The entry has no offset of its own, so use the one at which other ops saw its value, if that is unique.
        if (entry.key, entry.value) in self.repeated:
            return None  # one of the copies may be at an offset that was never polled
        offsets = self.places.get((entry.key, entry.value), ())
        return self.rank[entry.key][offsets[0]] if len(offsets) == 1 else None

    def writer(self, key_value: KeyValue) -> LogOp | None:
        """Return the op that sent this value if there is exactly one candidate, else None."""
        senders = self.senders.get(key_value, ())
        return senders[0] if len(senders) == 1 else None


def rank_distance(before: int | None, after: int | None) -> int:
    """Return the distance between two ranks, or 1 if either is unknown."""
    return 1 if before is None or after is None else after - before
