"""Erases a log's lost records from a history, so that a second check shows what an accepted loss does not explain.

A lost send becomes a failed one, so a transaction that survived in part shows as an aborted read. A consumer that had polled lost records
stood beyond the end of the log, and may go on from anywhere.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Hashable, Iterator, Sequence
from typing import Any

from msgspec.structs import replace

from splitbrain.checkers.log.final_polls import Pass
from splitbrain.checkers.log.logs import KeyValue, Logs
from splitbrain.checkers.log.ops import LogOp, canonical_key
from splitbrain.checkers.transactions.txns import to_hashable
from splitbrain.harness.core.op import FAIL, INFO, Op
from splitbrain.harness.history.history import History


def find_vanished(history: History, logs: Logs, passes: Sequence[Pass], may_vanish: Callable[[Op], bool]) -> set[KeyValue]:
    """Return the records of unknown outcome that were polled, that the final passes lack, and that a fault may have taken."""
    read_keys = {key for each in passes if each.is_complete for key in each.records}
    kept = {(key, value) for each in passes for key, values in each.records.items() for value in values}
    sends = (sent for op in logs.ops if op.outcome == INFO and may_vanish(history.ops[op.call]) for sent in op.sends)
    return {(key, value) for key, value, _ in sends if key in read_keys and (key, value) in logs.shown} - kept


def erase_records(history: History, logs: Logs, lost: Collection[KeyValue]) -> Iterator[Op]:
    """Yield the changed ops. A record that was doubled before it was lost stays."""
    erased = {record for record in lost if len(logs.places.get(record, ())) < 2}
    displaced: dict[int, set[Hashable]] = {}  # process -> the keys on which its position is void
    for op in logs.ops:
        if op.done is None:
            continue
        done, polled_keys = history.ops[op.done], {polled.key for polled in op.polls}
        if any((key, value) in erased for key, value, _ in op.sends):
            yield _free_positions(replace(done, type=FAIL, value=history.ops[op.call].value), op, polled_keys)
            continue
        void = displaced.setdefault(op.process, set())
        if op.seeks:
            void.clear()
        with_erased = {key for key, value, _ in op.polls if (key, value) in erased}
        if freed := with_erased | (void & polled_keys):
            yield _free_positions(replace(done, value=[_drop_records(step, erased) for step in done.value]), op, freed)
        displaced[op.process] = (void - polled_keys) | with_erased


def _free_positions(done: Op, op: LogOp, keys: Collection[Hashable]) -> Op:
    ext = done.ext if isinstance(done.ext, dict) else {}
    return replace(done, ext=ext | {"rebalanced": [*op.rebalanced, *keys]})


def _drop_records(step: list[Any], erased: Collection[KeyValue]) -> list[Any]:
    if step[0] != "poll" or len(step) < 2 or not step[1]:
        return step
    kept = {
        key: [pair for pair in pairs or () if (canonical_key(key), to_hashable(pair[1])) not in erased] for key, pairs in step[1].items()
    }
    return ["poll", kept]
