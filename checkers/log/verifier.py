"""Verify a log witness from the quoted ops and a naive reading of all others.

To stay independent of the checker, this uses only the parser (ops.py), and not logs.py, rules.py or cycles.py.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Hashable
from itertools import pairwise

from splitbrain.checkers.log.ops import LogOp, Polled, Sent, canonical_key, read_log_ops
from splitbrain.checkers.transactions.txns import to_hashable
from splitbrain.checkers.transactions.verifier import classify_cycle, is_simple_cycle
from splitbrain.harness.check.witnesses.parse_cache import cached_parser
from splitbrain.harness.core.verdicts.verdict import Anomaly
from splitbrain.harness.history.history import History


class _Log:
    """The ops in order of invocation, indexed by the values that they send or poll."""

    def __init__(self, ops: list[LogOp]) -> None:
        self.ops = ops
        self._having: dict[Hashable, dict[Hashable, list[LogOp]]] = {}
        self._occupied: dict[Hashable, list[int]] = {}
        for op in ops:
            for key, value, _ in (*op.sends, *op.polls):
                value_ops = self._having.setdefault(key, {}).setdefault(value, [])
                if not value_ops or value_ops[-1] is not op:
                    value_ops.append(op)

    def at(self, call: int) -> LogOp:
        """Return the op invoked at this position. Raise KeyError if there is none."""
        matches = self.between(call - 1, call + 1)
        if not matches:
            raise KeyError(call)
        return matches[0]

    def between(self, first: int, last: int) -> list[LogOp]:
        """Return the ops invoked strictly between two positions."""
        low, high = (bisect_left(self.ops, call, key=lambda op: op.call) for call in (first + 1, last))
        return self.ops[low:high]

    def having(self, key: Hashable, value: Hashable) -> list[LogOp]:
        """Return the ops that send or poll this value."""
        return self._having.get(key, {}).get(value, [])

    def occupied(self, key: Hashable) -> list[int]:
        """Return the offsets of a key that certainly hold a value."""
        if key not in self._occupied:
            ops = {op.call: op for value_ops in self._having.get(key, {}).values() for op in value_ops}.values()
            self._occupied[key] = sorted({e.offset for op in ops for e in _entries(op, self) if e.key == key and e.offset is not None})
        return self._occupied[key]


@cached_parser
def _read_log(history: History) -> _Log:
    return _Log(read_log_ops(history))


def verify_witness(history: History, anomaly: Anomaly) -> bool:
    """Return whether the quoted ops demonstrate the anomaly. This takes one pass over the history."""
    log, witness = _read_log(history), anomaly.witness
    if "edges" in witness:
        edges = witness["edges"]
        confirmed = all(_verify_edge(edge, log.at(edge["from"]), log.at(edge["to"]), log) for edge in edges)
        return confirmed and is_simple_cycle(edges) and classify_cycle(edges) == anomaly.type
    key, values = canonical_key(witness["key"]), [to_hashable(value) for value in witness["values"]]
    if witness.get("final"):
        return anomaly.type == "lost-write" and _verify_final_loss(key, values[0], [log.at(call) for call in witness["ops"]], log)
    return _verify_finding(anomaly.type, key, values, witness["offsets"], [log.at(call) for call in witness["ops"]], log)


def _verify_final_loss(key: Hashable, value: Hashable, quoted: list[LogOp], log: _Log) -> bool:
    """Return whether a consumer polled a key from its beginning, to its end or past an acknowledged value, and nobody got that since."""
    send, assign, last = quoted
    if not (send.ok and _did_send(send, key, value) and send.ret < assign.call):
        return False
    if not (assign.f == "assign" and assign.ok and assign.seeks and key in assign.keys):
        return False
    following = [op for op in log.between(assign.call, last.call + 1) if op.process == assign.process and not op.f.startswith("debug-")]
    if not following or following[-1] is not last or not all(op.ok and op.f in ("poll", "txn") and not op.blind for op in following):
        return False
    if any(op.ok and op.ret > assign.call and _did_poll(op, key, value) for op in log.having(key, value)):
        return False
    if last.asks and not last.polls:
        return True
    offsets = _offsets_of(key, value, log)
    reached = [entry.offset for op in following for entry in op.polls if entry.key == key and entry.offset is not None]
    return bool(offsets) and bool(reached) and max(offsets) <= max(reached)


def _verify_finding(type_: str, key: Hashable, values: list[Hashable], offsets: list[int], quoted: list[LogOp], log: _Log) -> bool:
    """Return whether the `quoted` ops show an anomaly of this type, other than a cycle, with these values and offsets."""
    first, last = quoted[0], quoted[-1]
    value, other = values[0], values[-1]
    ops = log.having(key, value)
    senders = [op for op in ops if op.outcome != "fail" and _did_send(op, key, value)]
    unread = not any(op.ok and _did_poll(op, key, value) for op in ops)
    if type_ in ("inconsistent-offsets", "duplicate"):
        pairs = [(v, o, op) for v, op in zip(values, quoted, strict=True) for o in offsets] if type_ == "inconsistent-offsets" else [
            (value, o, op) for o, op in zip(offsets, quoted, strict=True)
        ]  # fmt: skip
        all_present = all(any((e.key, e.value, e.offset) == (key, v, o) for e in _entries(op)) for v, o, op in pairs)
        distinct = len(set(values)) > 1 if type_ == "inconsistent-offsets" else len(set(offsets)) > 1 and len(senders) < 2
        return all_present and distinct
    if type_ == "G1a":
        return first.outcome == "fail" and _did_send(first, key, value) and last.ok and _did_poll(last, key, value) and not senders
    if type_ == "garbage-read":
        return _did_poll(first, key, value) and not any(_did_send(op, key, value) for op in ops)
    if type_ == "precommitted-read":
        others = [op for op in senders if op is not first]
        shared = {(e.key, e.value, e.offset) for e in first.polls} & {
            (e.key, e.value, e.offset) for e in first.sends if e.offset is not None
        }
        saw_own_copy = not others or any(entry[:2] == (key, value) for entry in shared)
        return saw_own_copy and _did_poll(first, key, value) and _did_send(first, key, value)
    if type_ == "unseen":
        empty = len(quoted) == 1 or (last.ok and not last.polls and last.asks and last.call > first.ret)
        return first.ok and senders == [first] and unread and empty
    if type_ == "lost-write":
        value_offsets, other_offsets = _offsets_of(key, value, log), _offsets_of(key, other, log)
        precedes_read = bool(value_offsets) and bool(other_offsets) and max(value_offsets) <= min(other_offsets)
        never_polled = not any(_did_poll(op, key, value) for op in ops)
        return (
            senders == [first] and _is_committed(first, log) and never_polled and last.ok and _did_poll(last, key, other) and precedes_read
        )
    return _verify_step(type_, key, (value, other), first, last, log)


def _verify_step(type_: str, key: Hashable, values: tuple[Hashable, Hashable], first: LogOp, last: LogOp, log: _Log) -> bool:
    """Return whether two successive values, in one op or in successive ops of a process, are the wrong distance apart."""
    if type_ == "poll-skip" and first.outcome == "fail":
        return _verify_skip_after_abort(key, values, first, last, log)
    is_poll = "poll" in type_
    key_entries = [[e for e in (op.polls if is_poll else op.sends) if e.key == key] for op in (first, last)]
    pairs: list[tuple[Polled | Sent, Polled | Sent]] = (
        list(pairwise(key_entries[0])) if first is last else [(key_entries[0][-1], key_entries[1][0])]
    )
    occupied = log.occupied(key)
    for before, after in pairs:
        if (before.value, after.value) != values:
            continue
        ranks = [_rank(e, key, occupied, log) for e in (before, after)]
        distance = 1 if ranks[0] is None or ranks[1] is None else ranks[1] - ranks[0]
        if distance > 1 if "skip" in type_ else distance < 1:
            is_explained = is_poll and _may_have_moved(key, ranks[1] if distance > 1 else None, first, last, log)
            return first is last or (_are_successive(key, is_poll, first, last, log) and first.ok and not is_explained)
    return False


def _verify_skip_after_abort(key: Hashable, values: tuple[Hashable, Hashable], aborted: LogOp, last: LogOp, log: _Log) -> bool:
    """Return whether the consumer's next ok poll began after the first value that an aborted transaction had polled."""
    entries = [next(e for e in op.polls if e.key == key) for op in (aborted, last)]
    before, after = (_rank(e, key, log.occupied(key), log) for e in entries)
    skips = tuple(e.value for e in entries) == values and before is not None and after is not None and after > before
    return skips and aborted.f == "txn" and _are_successive(key, True, aborted, last, log)


def _may_have_moved(key: Hashable, rank: int | None, first: LogOp, last: LogOp, log: _Log) -> bool:
    """Return whether a poll of the process in between, neither ok nor in an aborted transaction, may have moved it to this rank.

    A rank of None stands for a step back, which only a poll with unknown result explains.
    """
    for op in log.between(first.call, last.call):
        if op.process == last.process and not op.ok and (op.f, op.outcome) != ("txn", "fail"):
            ranks = [_rank(e, key, log.occupied(key), log) for e in op.polls if e.key == key]
            if op.blind or (rank is not None and any(polled is None or polled + 1 >= rank for polled in ranks)):
                return True
    return False


def _are_successive(key: Hashable, is_poll: bool, first: LogOp, last: LogOp, log: _Log) -> bool:
    """Return whether these are successive ops of one process on the key, and it kept its position in between."""
    between = [op for op in log.between(first.call, last.call) if op.process == last.process]
    moved = any(e.key == key for op in between if op.ok for e in (op.polls if is_poll else op.sends))
    dropped = is_poll and any(op.f in ("assign", "subscribe", "crash") and op.outcome != "fail" and key not in op.keys for op in between)
    return last.ok and first.process == last.process and not moved and not dropped


def _rank(entry: Polled | Sent, key: Hashable, occupied: list[int], log: _Log) -> int | None:
    """Return the index of the entry's offset among the `occupied` offsets, or None if its offset is unknown or ambiguous."""
    ops = log.having(key, entry.value)
    send_count = sum((e.key, e.value) == (key, entry.value) for op in ops if op.outcome != "fail" for e in op.sends)
    offsets = [entry.offset] if entry.offset is not None else _offsets_of(key, entry.value, log) if send_count < 2 else []
    return occupied.index(offsets[0]) if len(offsets) == 1 and offsets[0] in occupied else None


def _offsets_of(key: Hashable, value: Hashable, log: _Log) -> list[int]:
    ops = log.having(key, value)
    return sorted({e.offset for op in ops for e in _entries(op, log) if (e.key, e.value) == (key, value) and e.offset is not None})


def _entries(op: LogOp, log: _Log | None = None) -> list[Polled | Sent]:
    """Return an op's polls, and its sends unless it failed. If `log` is given, sends count only if the op certainly committed."""
    sends = op.outcome != "fail" and (log is None or _is_committed(op, log))
    return [*op.polls, *(op.sends if sends else [])]


def _is_committed(op: LogOp, log: _Log) -> bool:
    """Return whether the op is ok, or its outcome is unknown and an ok poll saw a value that only it sent, exactly once."""
    if op.ok or op.outcome == "fail":
        return op.ok
    return any(
        any(other.ok and _did_poll(other, key, value) for other in log.having(key, value))
        and not any(other is not op and other.outcome != "fail" and _did_send(other, key, value) for other in log.having(key, value))
        and sum((e.key, e.value) == (key, value) for e in op.sends) == 1
        for key, value, _ in op.sends
    )


def _did_send(op: LogOp, key: Hashable, value: Hashable) -> bool:
    return any((sent.key, sent.value) == (key, value) for sent in op.sends)


def _did_poll(op: LogOp, key: Hashable, value: Hashable) -> bool:
    return any((polled.key, polled.value) == (key, value) for polled in op.polls)


def _verify_edge(edge: dict[str, object], first: LogOp, second: LogOp, log: _Log) -> bool:
    """Return whether the history shows this edge from `first` to `second`.

    `edge` has a "kind". A wr or ww edge also has "key" and "value", and a ww edge has "before", the previous value in the log.
    """
    if edge["kind"] == "process":
        return first.process == second.process and first.ok and first.ret < second.call
    if edge["kind"] == "realtime":
        return first.ok and first.ret < second.call
    key, value = canonical_key(edge["key"]), to_hashable(edge["value"])
    if edge["kind"] == "wr":
        return first.outcome != "fail" and _did_send(first, key, value) and second.ok and _did_poll(second, key, value)
    before, after = _offsets_of(key, to_hashable(edge["before"]), log), _offsets_of(key, value, log)
    occupied = log.occupied(key)
    adjacent = any(occupied.index(b) + 1 == occupied.index(a) for b in before for a in after)
    return adjacent and _did_send(first, key, to_hashable(edge["before"])) and _did_send(second, key, value)
