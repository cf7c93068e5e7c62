"""Explains a violation in sentences that a person can check against the history.

"Not linearizable" explains nothing. A message must say which process read which value, and what had been acknowledged before. There is one
sentence for each rule of zones.py (`Conflict.rule`), and it names every operation that the rule needs. A *window* is the few operations
to which window.py has shrunk a violation.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from splitbrain.checkers.linearizable.operations import APPEND, CAS, FAILED_CAS, HELD, READ, WRITE, Operation, show, thaw
from splitbrain.checkers.linearizable.prepared import Stuck, step
from splitbrain.checkers.linearizable.zones import Conflict

MAX_OPS_IN_MESSAGE = 14  # maximum number of operations in a sentence; the witness has them all
MAX_VALUES_IN_CHAIN = 6


def _describe_repeat(value: Any) -> str:
    """Return a sentence if the value has an element several times, as a register that is stored as a list may. Otherwise return ""."""
    elements = thaw(value)
    if not isinstance(elements, list):
        return ""
    repeated = next((each for each in elements if elements.count(each) > 1), None)
    return "" if repeated is None else f" If the key is a list of appends, that of {show(repeated)} was applied twice or more."


def explain_conflict(conflict: Conflict, operations: Sequence[Operation]) -> tuple[str, str | None]:
    """Return the message and the kind of anomaly for a conflict between zones."""
    ops = conflict.ops
    if conflict.rule == "unwritten":
        never = f"{show(ops[0].a)} was never written (or only by a write that certainly failed)"
        return f"{ops[0].text()}, but {never}{_format_evidence(ops, 1)}.{_describe_repeat(ops[0].a)}", "unwritten-value"
    if conflict.rule == "early-read":
        return f"{ops[1].text()} before the write of that value was even invoked: {ops[0].text()}.", "future-read"
    if conflict.rule == "two-cas":
        return (
            f"{ops[1].text()} and {ops[2].text()}: both found {show(ops[1].a)}, which was written once, "
            f"so only one of them can have succeeded{_format_evidence(ops, 3)}.",
            "lost-update",
        )
    if conflict.rule == "cycle":
        return "each of these cas operations needs the value written by another, which forms a cycle: " + "; ".join(
            op.text() for op in ops
        ) + ".", None
    if conflict.rule == "order":
        descriptions = "; ".join(op.text() for op in ops if op.call >= 0)
        return (
            "an operation on a newer value completed before one on an older value began (the cas operations determine which value "
            f"is newer): {descriptions}.",
            _classify(ops),
        )
    return _explain_zones(conflict), _classify([op for op in ops if op.call >= 0])


def _format_evidence(ops: Sequence[Operation], start: int) -> str:
    """Return clauses that cite ops[start:], the operations that show that the crashed ones took effect."""
    return "".join(f"; {op.text()}, so that change took effect" for op in ops[start:])


def _explain_zones(conflict: Conflict) -> str:
    stale = _explain_stale_read(conflict)
    if stale is not None:
        return stale
    first, second = conflict.first, conflict.second
    chains = _list_chain(first[0], conflict.ops), _list_chain(second[0], conflict.ops)
    first_value, second_value = (show(chain[0]) if len(chain) == 1 else f"a value of the chain {_format_chain(chain)}" for chain in chains)
    chain_rule = " Each value of a chain was set by a cas from the one before, so no other write can come between them."
    note = chain_rule if len(chains[0]) + len(chains[1]) > 2 else ""
    if conflict.rule == "inside":
        inner = " and ".join(op.text() for op in dict.fromkeys([second[1], second[0]]))
        return (
            f"the register must have held {first_value} the whole time after {first[0].text()} and before {first[1].text()}, but within "
            f"that time {inner}.{note} No other operation writes {first_value}, "
            f"so the register cannot go back to it after {_format_value(second[0])}."
        )
    return (
        f"the register held two values at once: {first_value} the whole time after {first[0].text()} and before {first[1].text()}, "
        f"and {second_value} the whole time after {second[0].text()} and before {second[1].text()}. These intervals overlap.{note}"
    )


def _list_chain(op: Operation, ops: Sequence[Operation]) -> list[Any]:
    """Return the values of the chain that an operation is on, oldest first, as far as the cas among `ops` link them."""
    newer = {cas.a: cas.b for cas in ops if cas.f == CAS}
    older = {new: old for old, new in newer.items()}
    value = op.a
    while value in older:
        value = older.pop(value)
    chain = [value]
    while chain[-1] in newer:
        chain.append(newer.pop(chain[-1]))
    return chain


def _format_chain(chain: Sequence[Any]) -> str:
    values = list(map(show, chain))
    return " → ".join(values if len(values) <= MAX_VALUES_IN_CHAIN else [*values[:2], "…", *values[-2:]])


def _explain_stale_read(conflict: Conflict) -> str | None:
    """Return a short message for the most common case, or None: a read returned an old value after a newer one was seen or acknowledged."""
    reads = [op for op in conflict.ops if op.f == READ]
    writes: dict[Any, Operation] = {op.written: op for op in conflict.ops if op.f != READ}
    for read in sorted(reads, key=lambda op: op.call):
        old_write = writes.get(read.a)
        if old_write is None:
            continue
        # Look for an op on another value that returned before the read began, and whose write began after the old write had
        # returned. That value came strictly between the old write and the read.
        for newer in sorted(conflict.ops, key=lambda op: op.ret):
            value = newer.a if newer.f == READ else newer.written
            new_write = writes.get(value)
            if value == read.a or new_write is None or newer.ret >= read.call:
                continue
            if old_write.ret < new_write.call:
                old_value_clause = (
                    "was the initial value"
                    if old_write.call < 0
                    else f"had been acknowledged (#{old_write.done}) before the write of {show(value)} was invoked (#{new_write.index})"
                )
                stale = f"{read.text()}, but {show(read.a)} had already been overwritten"
                seen = f"{newer.text()} before that read began"
                return f"{stale}: {seen}, and {show(read.a)} {old_value_clause}."
    return None


def _classify(ops: Sequence[Operation]) -> str | None:
    """Return "stale-read" if a read returned a value that had certainly been replaced before it began, else None."""
    writes = {op.written: op for op in ops if op.f != READ}
    for read in ops:
        if read.f != READ:
            continue
        old_write = writes.get(read.a)
        for other in ops:
            value = other.a if other.f == READ else other.written
            new_write = writes.get(value)
            if (
                value != read.a
                and new_write is not None
                and other.ret < read.call
                and (old_write is None or old_write.ret < new_write.call)
            ):
                return "stale-read"
    return None


def _format_value(op: Operation) -> str:
    return show(op.a if op.f == READ else op.written)


def explain_stuck(
    stuck: Stuck, window: Sequence[Operation], operations: Sequence[Operation], initial: Any, whole: Stuck | None
) -> tuple[str, str | None]:
    """Return the message and the kind of anomaly for a search that got stuck on a window of a key's operations.

    The window lacks writes, so its states are not those of the history. These are in `whole`; if that is None, no state is named.
    """
    held = next((op for op in window if op.f == HELD), None)
    descriptions = [op.text() for op in window if op is not held]
    if len(descriptions) > MAX_OPS_IN_MESSAGE:
        descriptions = [*descriptions[:2], f"… {len(descriptions) - MAX_OPS_IN_MESSAGE} more", *descriptions[2 - MAX_OPS_IN_MESSAGE :]]
    begin = f"The register starts as {show(initial)}" if held is None else f"{held.text()}, so the register held {show(held.a)} then"
    if whole is not None:
        states = " or ".join(show(state) for state in whole.states)
        claim = f"every valid order of the earlier operations leaves the register at {states}, {_format_reason(whole)}"
    else:
        needed = f"another value than {show(stuck.op.a)}" if stuck.op.f == FAILED_CAS else show(stuck.op.a)
        claim = f"no valid order of the earlier operations leaves the register at {needed}"
    involved = f"Operations involved: {'; '.join(descriptions)}"
    return f"{stuck.op.text()}, but {claim}. {begin}. {involved}.", _classify_stuck(stuck, operations, initial)


def describe_next_ops(stuck: Stuck) -> list[dict[str, Any]]:
    """List, for the stuck operation and all other pending ones, the states in which each is legal, and why it is not in the others."""
    descriptions = []
    for op in [stuck.op, *stuck.pending]:
        possible = [f"is {show(state)}" for state in stuck.states if step(state, op)[0]]
        why = f"it was refused, so the register did not hold {show(op.a)}" if op.f == FAILED_CAS else f"it needs {show(op.a)}"
        impossible = [{"state": f"is {show(state)}", "why": why} for state in stuck.states if not step(state, op)[0]]
        descriptions.append({"call": op.call, "possible": possible, "impossible": impossible})
    return descriptions


def _format_reason(stuck: Stuck) -> str:
    """Return a clause on why neither the stuck operation nor any pending one can take effect."""
    blocked = [op for op in stuck.pending if op.f == CAS and not any(step(state, op)[0] for state in stuck.states)]
    blocked_cas = "".join(f", and {op.text()} needs {show(op.a)}" for op in blocked[:2])
    if stuck.op.f == FAILED_CAS:
        return f"which is the value that it expected{blocked_cas}"
    return f"not {show(stuck.op.a)}{blocked_cas}"


def _classify_stuck(stuck: Stuck, operations: Sequence[Operation], initial: Any) -> str | None:
    """Return the kind of anomaly of the read that no order explains; None if the operation is not a read or the kind is uncertain."""
    read = stuck.op
    if read.f != READ:
        return None
    if read.a == initial:
        return "stale-read"
    has_appends = any(op.f == APPEND for op in operations)
    same_value_ops = [op for op in operations if (op.f == READ and op.a == read.a) or (op.f in (WRITE, CAS) and op.written == read.a)]
    # The register had held the value before the read began, so the read returned an old value.
    if any(op.ret < read.call for op in same_value_ops):
        return "stale-read"
    if has_appends:
        return "stale-read" if all(isinstance(state, str) and state.startswith(read.a) for state in stuck.states) else None
    writes = [op for op in same_value_ops if op.f != READ]
    # A write of the value was in progress, so the read is neither clearly stale nor clearly too early.
    if any(op.call < read.ret for op in writes):
        return None
    return "future-read" if writes else "unwritten-value"
