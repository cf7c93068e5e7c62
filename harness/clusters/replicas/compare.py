"""Compares live replicas, once or repeatedly until they are equal. It only reads.

Whether the replicas agree is the first question about any strange read. While a cluster takes writes, its replicas always differ briefly,
so a difference is reported only if two consecutive comparisons find it.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Any

import msgspec

from splitbrain.harness.clusters.replicas.differences import find_differences, format_missing_elements, format_short_json, snapshot_replicas
from splitbrain.harness.clusters.survey.client_site import ClientSite
from splitbrain.harness.core.errors import EXIT_INVALID, EXIT_UNKNOWN, EXIT_VALID
from splitbrain.harness.core.events.replicas import Difference
from splitbrain.harness.core.protocols.target import Target
from splitbrain.harness.core.util import clock

CONFIRM_DELAY_S, POLL_INTERVAL_S = 0.1, 0.5
DUMP_TIMEOUT_S = 10.0  # per node; dumping a large database is slow
MAX_ROWS = 40


class Comparison(msgspec.Struct):
    """The result, as `--json` prints it. `silent` maps unresponsive nodes to the reason; `took_s` is the time until equality or timeout."""

    nodes: dict[str, str]  # node -> its container or host name
    keys: int = 0
    equal: bool = False
    differences: list[Difference] = []
    silent: dict[str, str] = {}
    took_s: float = 0.0

    @property
    def exit_code(self) -> int:
        """0 if equal, 1 if different, 2 if a node did not answer."""
        return EXIT_VALID if self.equal else EXIT_INVALID if self.differences else EXIT_UNKNOWN


async def compare_replicas(target: Target, site: ClientSite, prefix: str, lasts_s: float, tell: Callable[[Comparison], None]) -> Comparison:
    """Compare until all nodes are equal or `lasts_s` has passed, calling `tell` with each result. Return the last result."""
    begun = clock.monotonic()
    while True:
        comparison = await _compare_twice(target, site, prefix)
        comparison.took_s = round(clock.monotonic() - begun, 2)
        tell(comparison)
        if comparison.equal or comparison.took_s >= lasts_s:
            return comparison
        await asyncio.sleep(min(POLL_INTERVAL_S, max(0.0, lasts_s - comparison.took_s)))


async def _compare_twice(target: Target, site: ClientSite, prefix: str) -> Comparison:
    """Compare the replicas. If they differ, compare again and keep only the differences that both comparisons found."""
    comparison = Comparison({node.name: node.label or node.name for node in site.nodes})
    first_entries = None
    while True:
        snapshot = await snapshot_replicas(target, site.accesses(DUMP_TIMEOUT_S), prefix, DUMP_TIMEOUT_S)
        differing = find_differences(snapshot.dumps, target, site.nodes)
        entries = {entry for each in differing for entry in each.entries}
        if first_entries is not None or not differing:
            comparison.keys, comparison.silent = len(set().union(*snapshot.dumps.values())), dict(snapshot.silent)
            comparison.differences = [
                confirmed for each in differing if (confirmed := each.restrict_to(first_entries or set())) is not None
            ]
            comparison.equal = not comparison.differences and not comparison.silent
            return comparison
        first_entries = entries
        await asyncio.sleep(CONFIRM_DELAY_S)


def build_difference_table(comparison: Comparison) -> Any:
    """Return the differences side by side, as a rich renderable."""
    from rich.table import Table
    from rich.text import Text

    rendered = Table(box=None, pad_edge=False, header_style="dim")
    answered = [node for node in comparison.nodes if node not in comparison.silent]
    for name in (
        "key",
        *(comparison.nodes[node] if comparison.nodes[node] == node else f"{node} {comparison.nodes[node]}" for node in answered),
    ):
        rendered.add_column(name, overflow="fold")
    for each in comparison.differences[:MAX_ROWS]:
        rendered.add_row(Text(each.key), *(Text(_format_cell(each, node)) for node in answered))
    return rendered


def _format_cell(difference: Difference, node: str) -> str:
    if node in difference.behind:
        return format_missing_elements(difference, node) if node in difference.lacks else "lacks nothing"
    return format_short_json(difference.values[node]) if node in difference.values else "-"


def summarize_comparison(comparison: Comparison) -> list[str]:
    """Return the result as lines of text."""
    count, total = len(comparison.differences), len(comparison.nodes)
    names = {node: node if label == node else f"{node} ({label})" for node, label in comparison.nodes.items()}
    lines = [f"{names[node]} did not answer: {why}" for node, why in comparison.silent.items()]
    answered = total - len(comparison.silent)
    if count > MAX_ROWS:
        lines.append(f"only {MAX_ROWS} of these are shown; --json lists all")
    same = f"hold the same {comparison.keys} keys" if comparison.keys > 1 else "hold the same key" if comparison.keys else "hold no keys"
    if count:
        lines.append(
            f"DIFFERENT  {count} of {comparison.keys} keys differ{'s' * (count == 1)} between {answered} nodes, after "
            f"{comparison.took_s:g} s"
        )
    elif comparison.equal:
        lines.append(f"EQUAL      {answered} nodes {same}, after {comparison.took_s:g} s")
    elif answered > 1:
        lines.append(f"UNKNOWN    {answered} of {total} nodes answered; those {same}")
    else:
        lines.append(f"UNKNOWN    {answered} of {total} nodes answered, too few to compare")
    return lines
