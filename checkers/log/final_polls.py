"""Finds a log's final reads. A *pass* is an `assign` that seeks to the beginning after the last send, with its consumer's polls."""

from __future__ import annotations

from collections.abc import Hashable, Iterable, Mapping
from dataclasses import dataclass, field
from typing import NamedTuple

from splitbrain.checkers.log.logs import Logs
from splitbrain.checkers.log.ops import LogOp
from splitbrain.harness.history.history import History


@dataclass
class Pass:
    """One consumer's reading of some keys from their beginning, up to its first operation that is not a successful poll.

    assign, last_poll  the positions of their invocations
    end                the position of the last poll's completion
    is_complete        the last poll was empty, and no poll failed after it
    records            assigned key -> polled value -> its offset
    highest            key -> the highest of these offsets
    """

    node: str
    assign: int
    last_poll: int = -1
    end: int = -1
    is_complete: bool = False
    records: dict[Hashable, dict[Hashable, int | None]] = field(default_factory=dict)
    highest: dict[Hashable, int] = field(default_factory=dict)


class Record(NamedTuple):
    """An acknowledged value: the positions of its send, its offset if known, and the positions of the last poll that had it, or -1."""

    call: int
    ack: int
    offset: int | None
    polled_from: int
    polled_until: int


class FinalPolls(NamedTuple):
    """The passes with a poll, in order, and the records by key and value. The arrays leave out `sound` records that are in all passes."""

    passes: list[Pass]
    records: Mapping[Hashable, Mapping[Hashable, Record]]
    sound: int = 0


def read_final_polls(logs: Logs, history: History, start_ns: float) -> FinalPolls:
    """Return the passes that began at this time or later, and the values that were sent once and acknowledged."""
    last_send = max((op.ret if op.ok else op.call for op in logs.ops if op.sends), default=-1)
    passes = _find_passes((op for op in logs.ops if op.call > last_send and op.began >= start_ns), history)
    records: dict[Hashable, dict[Hashable, Record]] = {}
    for key_value, senders in logs.senders.items():
        if len(senders) > 1 or not senders[0].ok:
            continue
        offsets = logs.places.get(key_value)
        until, since = max([(op.ret, op.call) for op in logs.read.get(key_value, ())], default=(-1, -1))
        record = Record(senders[0].call, senders[0].ret, offsets[-1] if offsets else None, since, until)
        records.setdefault(key_value[0], {})[key_value[1]] = record
    return FinalPolls(passes, records)


def _find_passes(ops: Iterable[LogOp], history: History) -> list[Pass]:
    passes: list[Pass] = []
    running: dict[int, Pass] = {}  # by process
    for op in ops:
        if op.f == "assign" and op.ok and op.seeks:
            running[op.process] = Pass(history.ops[op.call].node or "", op.call, records={key: {} for key in op.keys})
            passes.append(running[op.process])
        elif op.f in ("assign", "subscribe", "crash"):
            running.pop(op.process, None)
        elif op.asks and op.process in running:
            if op.ok and not op.blind and not op.rebalanced:
                _add_poll(running[op.process], op)
            else:
                running.pop(op.process).is_complete = False
    for found in passes:
        for key, records in found.records.items():
            if offsets := [offset for offset in records.values() if offset is not None]:
                found.highest[key] = max(offsets)
    return [found for found in passes if found.last_poll >= 0]


def _add_poll(running: Pass, poll: LogOp) -> None:
    running.last_poll, running.end, running.is_complete = poll.call, poll.ret, not poll.polls
    for key, value, offset in poll.polls:
        if key in running.records:
            running.records[key][value] = offset
