"""Explain log findings by their op numbers, values and processes, each with a witness that witness.py can verify.

The messages depend on the order of a finding's ops and values, as rules.py gives them.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from splitbrain.checkers.log.cycles import Edges
from splitbrain.checkers.log.logs import Logs, step
from splitbrain.checkers.log.ops import LogOp
from splitbrain.checkers.log.rules import (  # fmt: skip
    DUPLICATE,
    G1A,
    GARBAGE,
    INCONSISTENT,
    INT_POLL_BACK,
    INT_POLL_SKIP,
    INT_SEND_BACK,
    INT_SEND_SKIP,
    LOST,
    POLL_BACK,
    POLL_SKIP,
    PRECOMMITTED,
    SEND_BACK,
    UNSEEN,
    Finding,
)
from splitbrain.checkers.transactions.cycles import Cycle
from splitbrain.checkers.transactions.edges import KINDS, PROCESS, REALTIME, WR, WW
from splitbrain.checkers.transactions.txns import plain, show
from splitbrain.harness.verdict import Anomaly


def tell(one: Finding, logs: Logs) -> Anomaly:
    """Return the anomaly for a finding."""
    message = f"{show(one.key)}: {_SAID[one.type](one, logs)}"
    witness: dict[str, Any] = {"key": plain(one.key), "values": [plain(value) for value in one.values]}
    witness |= {"offsets": list(one.offsets), "ops": [op.call for op in one.ops]}
    return Anomaly(one.type, message, sorted({index for op in one.ops for index in op.ops}), key=plain(one.key), witness=witness)


def _inconsistent(one: Finding, logs: Logs) -> str:
    parts = " and ".join(f"{show(value)} ({_who(op)})" for value, op in zip(one.values, one.ops, strict=True))
    return f"offset {one.offsets[0]} has {parts}"


def _duplicate(one: Finding, logs: Logs) -> str:
    parts = " and ".join(f"at offset {offset} ({_who(op)})" for offset, op in zip(one.offsets, one.ops, strict=True))
    return f"{show(one.values[0])}, which was sent at most once, is {parts}"


def _aborted(one: Finding, logs: Logs) -> str:
    return f"{_who(one.ops[1])} polled {show(one.values[0])}, but its send #{one.ops[0].call} failed"


def _garbage(one: Finding, logs: Logs) -> str:
    return f"{_who(one.ops[0])} polled {show(one.values[0])}, though it was never sent"


def _precommitted(one: Finding, logs: Logs) -> str:
    return f"{_who(one.ops[0])} polled {show(one.values[0])}, which it sent itself: that must not be visible before it has committed"


def _lost(one: Finding, logs: Logs) -> str:
    writer, reader = one.ops
    value, later = map(show, one.values)
    commit_evidence = f"acknowledged at #{writer.ret}" if writer.ok else "committed, since another of its values was polled"
    where = "at the same position" if one.values[0] != one.values[1] and _step(one, logs) == 0 else "after it"
    return f"{value} was sent (#{writer.call}, {commit_evidence}) and no ok op polled it, though #{reader.call} polled {later}, which is {where}"


def _step(one: Finding, logs: Logs) -> int:
    before, after = (logs.places.get((one.key, value), []) for value in one.values)
    if len(before) != 1 or len(after) != 1:
        return 1
    return step(logs.rank[one.key][before[0]], logs.rank[one.key][after[0]])


def _far(one: Finding, logs: Logs) -> str:
    skips = one.type in (INT_POLL_SKIP, INT_SEND_SKIP, POLL_SKIP)
    if skips:
        distance = _step(one, logs)
        between = "1 other value is" if distance == 2 else f"{distance - 1} other values are" if distance > 1 else "others are"
        return f"though {between} between them"
    return "which does not come after it in the log"


def _within(verb: str) -> Callable[[Finding, Logs], str]:
    def explain(one: Finding, logs: Logs) -> str:
        before, after = map(show, one.values)
        return f"{_who(one.ops[0])} {verb} {before} and next {after}, {_far(one, logs)}"

    return explain


def _between(verb: str) -> Callable[[Finding, Logs], str]:
    def explain(one: Finding, logs: Logs) -> str:
        before, after = map(show, one.values)
        last, op = one.ops
        return f"process {op.process} {verb} {before} last in #{last.call} and {after} first in #{op.call}, {_far(one, logs)}"

    return explain


def _unseen(one: Finding, logs: Logs) -> str:
    writer = one.ops[0]
    sent = f"{show(one.values[0])} was sent (#{writer.call}, acknowledged at #{writer.ret}) and no ok op ever polled it"
    if one.ops[-1] is writer:
        return f"{sent}, though everything was polled at the end"
    return f"{sent}, though {_who(one.ops[-1])}, whose consumer was before it, began later and returned nothing"


def _who(op: LogOp) -> str:
    outcome_note = "" if op.ok else f", {op.outcome}"
    return f"{op.f} #{op.call} of process {op.process}{outcome_note}"


def tell_cycle(cycle: Cycle, logs: Logs, edges: Edges) -> Anomaly:
    """Return the anomaly for a cycle, which names the ops and has a sentence for each edge."""
    names = {number: f"T{i + 1}" for i, (number, _, _) in enumerate(cycle.steps)}
    op_names = "; ".join(f"{name} = {_who(logs.ops[number])}" for number, name in names.items())
    parts, quoted = [], []
    for source, kind, target in cycle.steps:
        first, second, one, other = logs.ops[source], logs.ops[target], names[source], names[target]
        edge: dict[str, Any] = {"from": first.call, "to": second.call, "kind": KINDS[kind]}
        if kind in (WR, WW):
            why = edges[source, target]
            edge |= {"key": plain(why.key), "value": plain(why.value), "before": plain(why.before)}
        if kind == WR:
            parts.append(f"{other} polled {show(why.value)} of {show(why.key)}, which {one} sent")
        elif kind == WW:
            parts.append(f"{other}'s {show(why.value)} comes after {one}'s {show(why.before)} in {show(why.key)}")
        elif kind == PROCESS:
            parts.append(f"process {first.process} did {one} before {other}")
        else:
            assert kind == REALTIME, "no other kind is possible here"
            parts.append(f"{one} had ended (#{first.ret}) before {other} began (#{second.call})")
        quoted.append(edge)
    ops = sorted({index for number in names for index in logs.ops[number].ops})
    return Anomaly(cycle.type, f"{op_names}. {'; '.join(parts)}: a contradiction", ops, witness={"edges": quoted})


_SAID: dict[str, Callable[[Finding, Logs], str]] = {
    INCONSISTENT: _inconsistent,
    DUPLICATE: _duplicate,
    G1A: _aborted,
    GARBAGE: _garbage,
    PRECOMMITTED: _precommitted,
    LOST: _lost,
    UNSEEN: _unseen,
    INT_POLL_SKIP: _within("polled"),
    INT_POLL_BACK: _within("polled"),
    INT_SEND_SKIP: _within("sent"),
    INT_SEND_BACK: _within("sent"),
    POLL_SKIP: _between("polled"),
    POLL_BACK: _between("polled"),
    SEND_BACK: _between("sent"),
}
