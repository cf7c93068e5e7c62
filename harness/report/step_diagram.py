"""Draws what happened during holds as a text sequence diagram: an arrow for each delivery of held messages, and a line for each fault.

Nothing is parsed, so an arrow says only how much was delivered, and how long it had waited.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from math import inf
from typing import NamedTuple

import msgspec

from splitbrain.harness.check.timeline.intervals import FaultInterval, get_affected_nodes, name_fault
from splitbrain.harness.core.records.steps import Step
from splitbrain.harness.core.util.formatting import escape_line, format_count
from splitbrain.harness.report.message_diagram import COLUMN_WIDTH, draw_arrow, draw_lifelines

MAX_HOLDS = 3  # one play of the episode `stepped-elections`
MAX_STEPS = 12  # of one release; its last ones decide an election


class _Row(NamedTuple):
    seconds: float
    text: str
    link: tuple[str, str] | None = None


def draw_steps(faults: Sequence[FaultInterval], names: Mapping[str, str], until_s: float = inf) -> list[str]:
    """Return the diagram of the last holds that began before that time, or [] if nothing was released during them."""
    verified = [fault for fault in faults if fault.in_place]
    holds = [fault for fault in verified if fault.kind == "hold" and fault.start / 1e9 <= until_s][-MAX_HOLDS:]
    shown = [fault for fault in verified if any(hold.start <= fault.start <= (hold.end or inf) for hold in holds)]
    nodes = sorted({node for fault in shown if fault.kind == "hold" for node in get_affected_nodes(fault.value)}, key=_order_node)
    rows = sorted((row for fault in shown for row in _list_rows(fault, len(nodes))), key=lambda row: row.seconds)
    if not any(row.link for row in rows):
        return []
    column = {node: COLUMN_WIDTH // 2 + position * COLUMN_WIDTH for position, node in enumerate(nodes)}
    lines = [f"{'':>10}  " + "".join(node.center(COLUMN_WIDTH) for node in nodes).rstrip()]
    for seconds, text, link in rows:
        drawing = draw_arrow(*link, column) if link and column.keys() >= set(link) else draw_lifelines(column)
        lines.append(f"{seconds:>8.3f} s  {drawing}  {escape_line(text)}")
    legend = ", ".join(f"{node} is {escape_line(names[node])}" for node in nodes if names.get(node, node) != node)
    return [*lines, legend] if legend else lines


def _order_node(name: str) -> tuple[int, str]:
    return len(name), name


def _list_rows(fault: FaultInterval, node_count: int) -> Iterator[_Row]:
    if fault.kind == "release":
        yield from _list_deliveries(fault)
        return
    yield _Row(fault.start / 1e9, name_fault(fault, node_count))
    if fault.end is not None and not fault.over:
        yield _Row(fault.end / 1e9, "all that waits is delivered" if fault.kind == "hold" else f"end of: {name_fault(fault, node_count)}")


def _list_deliveries(release: FaultInterval) -> Iterator[_Row]:
    steps = msgspec.convert(release.evidence.get("steps", []), list[Step])
    began_s, ended_s = release.start / 1e9, (release.end or release.start) / 1e9
    is_flow = release.value["params"]["mode"] == "flow"
    name = f"{release.value['name']}: " if release.value.get("name") else ""
    if not is_flow and len(steps) > MAX_STEPS:
        yield _Row(began_s + steps[0].after_s, f"{name}{format_count(len(steps) - MAX_STEPS, 'earlier step')}")
        steps = steps[-MAX_STEPS:]
    for step in steps:
        amount = f"{step.size:,} B" + (f" in {step.bursts} bursts" if step.bursts > 1 else "")
        timing = f"flowing until {ended_s:.3f} s" if is_flow else f"held for {step.waited_s * 1e3:,.0f} ms"
        yield _Row(began_s + step.after_s, f"{name}{amount}, {timing}", (step.src, step.dst))
    if elected := release.evidence.get("elected"):
        yield _Row(ended_s, f"{elected} claims to be primary")
