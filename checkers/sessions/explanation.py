"""Explains a violated guarantee: each edge of the cycle of versions, with the operations that show it.

"Reads are not monotonic" explains nothing. The reader needs to see which process read what after what.
"""

from __future__ import annotations

from typing import Any

from splitbrain.checkers.linearizable.operations import CAS, show, thaw
from splitbrain.checkers.models import load_model_table
from splitbrain.checkers.sequential.programs import Node, Program
from splitbrain.checkers.sessions.guarantee import Violation
from splitbrain.checkers.sessions.versions import FIRST, FOLLOWS, OWN, READS, REALTIME, SESSION, Edge
from splitbrain.harness.core.verdicts.verdict import Anomaly

HEADLINES = {
    "monotonic-reads": "a process read an older version after a newer one",
    "monotonic-writes": "a process saw another process's writes out of order",
    "read-your-writes": "a process read an older version than the one that it had written",
    "writes-follow-reads": "a write is older than what its process had read before",
}


def build_anomaly(program: Program, violation: Violation) -> Anomaly:
    """Build the anomaly for a violated guarantee."""
    steps = "; ".join(_describe_edge(program, edge) for edge in violation.circle)
    message = f"{HEADLINES[violation.guarantee]}: {steps}. So no order of the versions explains this"
    if violation.guarantee in ("monotonic-reads", "monotonic-writes") and any(edge.rule == SESSION for edge in violation.circle):
        message += (
            " (unless the writes took effect out of order, or the reader went back to an older version: the two cannot be told apart)"
        )
    nodes = [program.nodes[place] for edge in violation.circle for place in edge.ops]
    ops = sorted({index for node in nodes for index in (node.op.index, node.op.done) if index >= 0})
    ruled_out = sorted(model for model, implied in load_model_table().implies.items() if violation.guarantee in implied)
    quoted = [
        {
            "rule": edge.rule,
            "older": _quote_version(program, edge, older=True),
            "newer": _quote_version(program, edge, older=False),
            "ops": [program.nodes[place].op.index for place in edge.ops],
        }
        for edge in violation.circle
    ]
    witness: dict[str, Any] = {"circle": quoted, "process": violation.process}
    key = None if violation.key is None else thaw(violation.key)
    return Anomaly(violation.guarantee, message + ".", ops, key=key, rules_out=ruled_out, witness=witness)


def _quote_version(program: Program, edge: Edge, *, older: bool) -> Any:
    """Return one end of an edge as it appears in the witness: its value or, if revisions order the versions, its revision."""
    version = edge.older if older else edge.newer
    if isinstance(version, tuple):
        return {"revision": version[1]}
    return {"value": thaw(program.initial if version < 0 else program.nodes[version].op.written)}


def _describe_edge(program: Program, edge: Edge) -> str:
    nodes = [program.nodes[place] for place in edge.ops]
    first, last = nodes[0], nodes[-1]
    if edge.rule == FIRST:
        return f"{show(program.initial)} was the initial value, before {_describe_node(last)}"
    if edge.rule == SESSION:
        return f"{_describe_node(first)} and later {_describe_node(last)}"
    if edge.rule == READS:
        return f"{_describe_node(first)} and later {_describe_node(last)}"
    if edge.rule == OWN:
        return f"{_describe_node(first)} and later {_describe_node(last)}"
    if edge.rule == FOLLOWS:
        return _describe_node(first) if first is last else f"{_describe_node(first)} and later {_describe_node(last)}"
    if edge.rule == REALTIME:
        return f"{_describe_node(first)} was acknowledged before {_describe_node(last)} was invoked"
    return f"the target gives {_describe_node(first)} an older revision than {_describe_node(last)}"


def _describe_node(node: Node) -> str:
    return node.text() if node.op.f != CAS or not node.op.crashed else f"{node.text()} (its value was read)"
