"""Explain log findings by their op numbers, values and processes, each with a witness that verifier.py can verify.

The messages depend on the order of a finding's ops and values, as rules.py gives them.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from splitbrain.checkers.log.cycles import Edges
from splitbrain.checkers.log.logs import Logs, rank_distance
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
from splitbrain.checkers.transactions.txns import format_value, to_json_value
from splitbrain.harness.core.verdicts.verdict import Anomaly


def explain_finding(finding: Finding, logs: Logs) -> Anomaly:
    """Return the anomaly for a finding."""
    message = f"{format_value(finding.key)}: {_EXPLAINERS[finding.type](finding, logs)}"
    witness: dict[str, Any] = {"key": to_json_value(finding.key), "values": [to_json_value(value) for value in finding.values]}
    witness |= {"offsets": list(finding.offsets), "ops": [op.call for op in finding.ops]}
    return Anomaly(
        finding.type, message, sorted({index for op in finding.ops for index in op.ops}), key=to_json_value(finding.key), witness=witness
    )


def _explain_inconsistent(finding: Finding, logs: Logs) -> str:
    parts = " and ".join(f"{format_value(value)} ({_format_op(op)})" for value, op in zip(finding.values, finding.ops, strict=True))
    return f"offset {finding.offsets[0]} has {parts}"


def _explain_duplicate(finding: Finding, logs: Logs) -> str:
    parts = " and ".join(f"at offset {offset} ({_format_op(op)})" for offset, op in zip(finding.offsets, finding.ops, strict=True))
    return f"{format_value(finding.values[0])}, which was sent at most once, is {parts}"


def _explain_aborted(finding: Finding, logs: Logs) -> str:
    return f"{_format_op(finding.ops[1])} polled {format_value(finding.values[0])}, but its send #{finding.ops[0].call} failed"


def _explain_garbage(finding: Finding, logs: Logs) -> str:
    return f"{_format_op(finding.ops[0])} polled {format_value(finding.values[0])}, though it was never sent"


def _explain_precommitted(finding: Finding, logs: Logs) -> str:
    return (
        f"{_format_op(finding.ops[0])} polled {format_value(finding.values[0])}, which it sent itself: that must not be visible before it "
        "has committed"
    )


def _explain_lost(finding: Finding, logs: Logs) -> str:
    writer, reader = finding.ops
    value, later = map(format_value, finding.values)
    commit_evidence = f"acknowledged at #{writer.ret}" if writer.ok else "committed, since another of its values was polled"
    where = "at the same position" if finding.values[0] != finding.values[1] and _value_distance(finding, logs) == 0 else "after it"
    return (
        f"{value} was sent (#{writer.call}, {commit_evidence}) and no successful operation polled it, "
        f"though #{reader.call} polled {later}, "
        f"which is {where}"
    )


def _value_distance(finding: Finding, logs: Logs) -> int:
    """Return how many ranks (see logs.py) the finding's second value lies after its first, or 1 if either has no unique offset."""
    before, after = (logs.places.get((finding.key, value), []) for value in finding.values)
    if len(before) != 1 or len(after) != 1:
        return 1
    return rank_distance(logs.rank[finding.key][before[0]], logs.rank[finding.key][after[0]])


def _describe_distance(finding: Finding, logs: Logs) -> str:
    skips = finding.type in (INT_POLL_SKIP, INT_SEND_SKIP, POLL_SKIP)
    if skips:
        distance = _value_distance(finding, logs)
        between = "1 other value is" if distance == 2 else f"{distance - 1} other values are" if distance > 1 else "others are"
        return f"though {between} between them"
    return "which does not come after it in the log"


def _within_op_explainer(verb: str) -> Callable[[Finding, Logs], str]:
    def explain(finding: Finding, logs: Logs) -> str:
        before, after = map(format_value, finding.values)
        return f"{_format_op(finding.ops[0])} {verb} {before} and next {after}, {_describe_distance(finding, logs)}"

    return explain


def _between_ops_explainer(verb: str) -> Callable[[Finding, Logs], str]:
    def explain(finding: Finding, logs: Logs) -> str:
        before, after = map(format_value, finding.values)
        last, op = finding.ops
        if not last.ok:
            return f"process {op.process} polled {before} first in #{last.call}, which aborted, but went on from {after} in #{op.call}"
        return (
            f"process {op.process} {verb} {before} last in #{last.call} and {after} first in #{op.call}, "
            f"{_describe_distance(finding, logs)}"
        )

    return explain


def _explain_unseen(finding: Finding, logs: Logs) -> str:
    writer = finding.ops[0]
    sent = (
        f"{format_value(finding.values[0])} was sent (#{writer.call}, acknowledged at #{writer.ret}) and no successful operation "
        "ever polled it"
    )
    if finding.ops[-1] is writer:
        return f"{sent}, though everything was polled at the end"
    return f"{sent}, though {_format_op(finding.ops[-1])}, whose consumer had not reached it yet, began later and returned nothing"


def _format_op(op: LogOp) -> str:
    outcome_note = "" if op.ok else f", {op.outcome}"
    return f"{op.f} #{op.call} of process {op.process}{outcome_note}"


def explain_cycle(cycle: Cycle, logs: Logs, edges: Edges) -> Anomaly:
    """Return the anomaly for a cycle, which names the ops and has a sentence for each edge."""
    names = {number: f"T{i + 1}" for i, (number, _, _) in enumerate(cycle.steps)}
    op_names = "; ".join(f"{name} = {_format_op(logs.ops[number])}" for number, name in names.items())
    parts, witness_edges = [], []
    for source, kind, target in cycle.steps:
        first, second, source_name, target_name = logs.ops[source], logs.ops[target], names[source], names[target]
        edge: dict[str, Any] = {"from": first.call, "to": second.call, "kind": KINDS[kind]}
        if kind in (WR, WW):
            dependency = edges[source, target]
            edge |= {
                "key": to_json_value(dependency.key),
                "value": to_json_value(dependency.value),
                "before": to_json_value(dependency.before),
            }
        if kind == WR:
            parts.append(
                f"{target_name} polled {format_value(dependency.value)} of {format_value(dependency.key)}, which {source_name} sent"
            )
        elif kind == WW:
            parts.append(
                f"{target_name}'s {format_value(dependency.value)} comes after {source_name}'s {format_value(dependency.before)} in "
                f"{format_value(dependency.key)}"
            )
        elif kind == PROCESS:
            parts.append(f"process {first.process} executed {source_name} before {target_name}")
        else:
            assert kind == REALTIME, "no other kind is possible here"
            parts.append(f"{source_name} had completed (#{first.ret}) before {target_name} began (#{second.call})")
        witness_edges.append(edge)
    ops = sorted({index for number in names for index in logs.ops[number].ops})
    return Anomaly(cycle.type, f"{op_names}. {'; '.join(parts)}: a contradiction", ops, witness={"edges": witness_edges})


_EXPLAINERS: dict[str, Callable[[Finding, Logs], str]] = {
    INCONSISTENT: _explain_inconsistent,
    DUPLICATE: _explain_duplicate,
    G1A: _explain_aborted,
    GARBAGE: _explain_garbage,
    PRECOMMITTED: _explain_precommitted,
    LOST: _explain_lost,
    UNSEEN: _explain_unseen,
    INT_POLL_SKIP: _within_op_explainer("polled"),
    INT_POLL_BACK: _within_op_explainer("polled"),
    INT_SEND_SKIP: _within_op_explainer("sent"),
    INT_SEND_BACK: _within_op_explainer("sent"),
    POLL_SKIP: _between_ops_explainer("polled"),
    POLL_BACK: _between_ops_explainer("polled"),
    SEND_BACK: _between_ops_explainer("sent"),
}
