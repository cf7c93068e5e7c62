"""Draws a dependency cycle for Graphviz, as `splitbrain explain --dot FILE` writes it.

Each transaction is a node with a row per micro-operation, and each edge connects the micro-operations that cause the dependency. Only the
witness is needed, so an anomaly from results.json is enough. networkx is imported on use.
"""

from __future__ import annotations

import html
from collections.abc import Sequence
from typing import TYPE_CHECKING, Any, NamedTuple

import msgspec

from splitbrain.harness.core.verdicts.verdict import Anomaly

if TYPE_CHECKING:
    import networkx

OUTCOME_COLOURS = {"ok": "#0058ad", "info": "#ac6e00", "fail": "#a50053"}
EDGE_COLOURS = {"ww": "#c02700", "wr": "#c000a5", "rw": "#5b00c0", "process": "#00a0a0", "realtime": "#0050c0", "demand": "#6e6e00"}
DEFAULT_COLOUR = "#404040"


class Drawing(NamedTuple):
    """A cycle to draw: its title, and the edges of a witness."""

    title: str
    edges: list[dict[str, Any]]


def list_drawings(anomaly: Anomaly) -> list[Drawing]:
    """Return an anomaly's cycles. Return [] if it is not a cycle of transactions.

    A witness has a single cycle in `edges`, or several if the order of some writes is unknown. In that case each entry of `lines` is the
    cycle that follows from assuming one order of two writes, and `cycles` has further ones.
    """
    witness = anomaly.witness
    if not witness.get("txns"):
        return []
    if edges := witness.get("edges"):
        return [Drawing(anomaly.type, edges)]
    lines = witness.get("lines", ())
    cycles = witness.get("cycles", ())
    drawings = [
        Drawing(f"{anomaly.type}: if {cycle['first']} came before {cycle['second']} in {cycle['key']}", cycle["edges"]) for cycle in lines
    ]
    return drawings + [Drawing(f"{anomaly.type}: cycle {i} of {len(cycles)}", cycle["edges"]) for i, cycle in enumerate(cycles, 1)]


def build_cycle_graph(anomaly: Anomaly, drawing: Drawing) -> networkx.MultiDiGraph:
    """Build the graph of one cycle.

    Nodes have process, ops, outcome and value. Edges have kind, why, assumed and `ports`: the indices of the micro-operations at both ends,
    or None for the whole transaction.
    """
    import networkx

    graph = networkx.MultiDiGraph(title=drawing.title)
    on_cycle = {name for edge in drawing.edges for name in (edge["from"], edge["to"])}
    values = {}
    for txn in anomaly.witness["txns"]:
        if txn["name"] in on_cycle:
            graph.add_node(txn["name"], **{field: txn[field] for field in ("process", "ops", "outcome", "value")})
            values[txn["name"]] = txn["value"]
    for name in sorted(on_cycle - values.keys()):  # the initial state, which is on some cycles of weak isolation
        graph.add_node(name, process=None, ops=[], outcome="ok", value=values.setdefault(name, []))
    for edge in drawing.edges:
        # An rw edge starts at a read, and a wr edge ends at one. All other ends are writes.
        ports = (_find_port(values[edge["from"]], edge, edge["kind"] == "rw"), _find_port(values[edge["to"]], edge, edge["kind"] == "wr"))
        graph.add_edge(edge["from"], edge["to"], kind=edge["kind"], why=edge["why"], assumed=bool(edge.get("assumed")), ports=ports)
    return graph


def _find_port(mops: list[list[Any]], edge: dict[str, Any], is_read: bool) -> int | None:
    """Return the index of the micro-operation that an edge attaches to: the read or write of its key, preferring the one with its value."""
    if edge["kind"] not in ("ww", "wr", "rw"):
        return None
    same_key = [i for i, (f, key, _) in enumerate(mops) if _is_same_json(key, edge["key"]) and (f == "r") == is_read]
    edge_value = edge.get("before") if edge["kind"] == "rw" and is_read and "before" in edge else edge.get("value")
    same_value = [i for i in same_key if _is_same_json(mops[i][2], edge_value)]
    chosen = same_value or same_key
    return chosen[-1] if chosen else None


def _is_same_json(a: Any, b: Any) -> bool:
    return type(a) is type(b) and bool(msgspec.json.encode(a, order="deterministic") == msgspec.json.encode(b, order="deterministic"))


def format_dot(anomalies: Sequence[Anomaly]) -> str:
    """Return all cycles of these anomalies in Graphviz's DOT language, one graph each, or "" if there are none."""
    return "\n".join(_format_digraph(build_cycle_graph(anomaly, drawing)) for anomaly in anomalies for drawing in list_drawings(anomaly))


def _format_digraph(graph: networkx.MultiDiGraph) -> str:
    title = _quote(graph.graph["title"])
    lines = [f"digraph {title} {{", f"  label={title}; node [shape=plaintext, fontname=monospace]; edge [fontname=monospace];"]
    for name, attributes in graph.nodes(data=True):
        rows = "".join(
            f'<tr><td port="m{i}">{html.escape(_format_mop(mop, attributes["outcome"]))}</td></tr>'
            for i, mop in enumerate(attributes["value"])
        )
        head = f"{name}: process {attributes['process']}, {' '.join(f'#{op}' for op in attributes['ops'])}"
        head = head if attributes["ops"] else name
        colour = OUTCOME_COLOURS[attributes["outcome"]]
        table = f'<table border="1" cellborder="0" color="{colour}"><tr><td><b>{head}</b></td></tr>{rows}</table>'
        lines.append(f"  {_format_id(name)} [label=<{table}>];")
    for source, target, attributes in graph.edges(data=True):
        ends = (
            _format_id(name) + ("" if port is None else f":m{port}")
            for name, port in zip((source, target), attributes["ports"], strict=True)
        )
        colour = EDGE_COLOURS.get(attributes["kind"], DEFAULT_COLOUR)
        style = ", style=dashed" if attributes["assumed"] else ""
        tip = f", tooltip={_quote(attributes['why'])}"
        lines.append(f'  {" -> ".join(ends)} [label="{attributes["kind"]}", color="{colour}", fontcolor="{colour}"{tip}{style}];')
    return "\n".join([*lines, "}"]) + "\n"


def _format_id(name: str) -> str:
    return name if name.isidentifier() else _quote(name)


def _quote(text: str) -> str:
    return '"' + text.replace("\\", "\\\\").replace('"', '\\"') + '"'


def _format_mop(mop: list[Any], outcome: str) -> str:
    f, key, value = mop
    return f"{f} {key} {value if value is not None else 'null' if f == 'w' or outcome == 'ok' else '?'}"
