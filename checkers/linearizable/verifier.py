"""Verifies a witness by brute force on only the quoted operations.

This confirms a violation independently: the quoted operations are in the history, they have no legal order, and no omitted operation could
give them one. (An operation is *quoted* if the witness lists it.) It shares nothing with zones.py, search.py or window.py, only the
parsing in operations.py.

If a history has a legal order, it still has one after omitting any of these:

- Everything invoked after the last quoted return. A return may also be omitted, as if the operation were still pending.
- Reads and failed cas. If no failed cas is quoted, also writes and cas whose value no quoted operation reads or compares.
- For strings with appends, if no cas (successful or failed) is quoted: an append whose text is in no quoted read, and a write whose text no
  quoted read begins with. No quoted read can lie between it and the next write. If that omits all appends, the rest is a plain register.
- Everything that returned before one completed read was invoked, if that read is quoted as `held` and all other quoted reads and cas were
  invoked after it returned. At some moment during that read the register held its value, whoever wrote it.

A cas may be quoted as a write of its new value, which is a weaker condition.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

from splitbrain.checkers.linearizable.operations import (
    APPEND,
    CAS,
    FAILED_CAS,
    HELD,
    INFINITY,
    READ,
    WRITE,
    Operation,
    freeze,
    operations_by_key,
)
from splitbrain.harness.core.errors import TooManyOrders
from splitbrain.harness.core.verdicts.verdict import Anomaly
from splitbrain.harness.history.history import History

MAX_STATES = 500_000  # maximum number of (remaining ops, state) pairs


def verify_witness(history: History, anomaly: Anomaly) -> bool:
    """Return True if the quoted operations are in the history, have no legal order, and no omitted operation matters.

    Raises TooManyOrders if there are too many orders to try, which never happens with up to 14 operations.
    """
    witness = anomaly.witness
    keys = operations_by_key(history, witness["keyed"], witness["failed_cas"], witness["model"])
    recorded = {op.call: op for op in keys.get(freeze(anomaly.key), [])}
    quoted = [_match_quote(recorded, quote) for quote in witness["operations"]]
    ops = [op for op in quoted if op is not None]
    if len(ops) < len(quoted) or len({op.call for op in ops}) < len(ops):
        return False
    return _are_omissions_safe(list(recorded.values()), ops) and not _has_legal_order(ops, freeze(witness["initial"]))


def _match_quote(recorded: Mapping[int, Operation], quote: Mapping[str, Any]) -> Operation | None:
    """Return the operation as quoted, or None if the history has neither it nor a stronger form of it.

    `recorded` maps call positions to operations. `quote` has the keys f, a, b, call and ret, as in `Operation`; a ret of None means
    pending.
    """
    op = recorded.get(quote["call"])
    if op is None:
        return None
    same = (quote["f"], freeze(quote["a"]), freeze(quote["b"])) == (op.f, op.a, op.b)
    as_held = quote["f"] == HELD and op.f == READ and freeze(quote["a"]) == op.a
    as_write = quote["f"] == WRITE and op.f == CAS and freeze(quote["a"]) == op.b
    if not (same or as_held or as_write) or quote["ret"] not in (None, op.ret):
        return None
    ret = INFINITY if quote["ret"] is None else op.ret
    return op._replace(f=quote["f"], a=freeze(quote["a"]), b=freeze(quote["b"]), ret=ret)


def _are_omissions_safe(recorded: Sequence[Operation], quoted: Sequence[Operation]) -> bool:
    """Return whether the rules in the module's docstring allow every omission."""
    held = [op for op in quoted if op.f == HELD]
    begin = held[0].call if held else -1
    # A `held` read replaces the history before it, which is sound only if every quoted observation began after it returned.
    if len(held) > 1 or (held and any(op.f in (READ, CAS, FAILED_CAS) and op.call < held[0].ret for op in quoted)):
        return False
    end = max((op.ret for op in quoted if not op.crashed), default=-1)
    calls = {op.call for op in quoted}
    needed = {op.a for op in quoted if op.f in (READ, CAS)}
    read_values = [op.a for op in quoted if op.f == READ]
    quotes_append = any(op.f == APPEND for op in quoted)
    has_appends = any(op.f == APPEND and op.call <= end and op.ret >= begin for op in recorded)
    # A failed cas, or a cas on strings with appends, may depend on any change, so then no change may be omitted.
    keep_all_changes = any(op.f == FAILED_CAS or (has_appends and op.f == CAS) for op in quoted)
    # Reject the witness if it omits a change that overlaps the window and could have produced a value that a quoted op needs.
    for op in recorded:
        if op.call in calls or op.call > end or op.ret < begin or op.f in (READ, FAILED_CAS):
            continue
        if keep_all_changes or (op.f == APPEND and any(op.written in text for text in read_values)):
            return False
        if op.f != APPEND and (any(text.startswith(op.written) for text in read_values) if quotes_append else op.written in needed):
            return False
    return True


def _has_legal_order(ops: Sequence[Operation], initial: Any) -> bool:
    """Return whether some order of the operations is legal. Crashed ones need not take effect."""
    dead_ends: set[tuple[frozenset[int], Any]] = set()

    def can_complete(remaining: frozenset[int], state: Any) -> bool:
        # Only crashed ops may be left over, so the order is complete once no completed op remains.
        first_return = min((ops[i].ret for i in remaining if not ops[i].crashed), default=None)
        if first_return is None:
            return True
        if (remaining, state) in dead_ends:
            return False
        for i in remaining:
            if ops[i].call < first_return:  # no remaining op had returned before it was called
                legal, after = _step(state, ops[i])
                if legal and can_complete(remaining - {i}, after):
                    return True
        dead_ends.add((remaining, state))
        if len(dead_ends) > MAX_STATES:
            raise TooManyOrders(f"{len(ops)} operations have too many orders to try them all")
        return False

    return can_complete(frozenset(range(len(ops))), initial)


def _step(state: Any, op: Operation) -> tuple[bool, Any]:
    if op.f == READ:
        return state == op.a, state
    if op.f in (WRITE, HELD):
        return True, op.a
    if op.f == CAS:
        return state == op.a, op.b
    if op.f == APPEND:
        return True, state + op.a
    return state != op.a, state
