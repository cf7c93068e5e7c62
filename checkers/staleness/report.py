"""Formats the results of the `staleness` checker as text and as a histogram.

"99 of 100 reads are at most 2 versions behind" is what a team needs for a decision. The quantiles themselves are in results.json. This
module uses only the checker's facts, and shows only what is certain: the least values.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import Any

from splitbrain.harness.core.util.formatting import format_count, format_percent

BAR_WIDTH = 40  # characters of the longest bar
QUANTILE_NAMES = (("0.5", "half"), ("0.95", "95 %"), ("0.99", "99 %"), ("1", "all"))

Facts = Mapping[str, Any]


def format_staleness(facts: Facts, in_full: bool) -> list[str]:
    """Return lines on all reads, each kind of fault and each node, and with `in_full` a histogram. Empty if nothing was measured."""
    if not facts.get("reads"):
        return []
    if not facts["behind"]:
        return [f"staleness: none of {format_count(facts['reads'], 'read')} was provably stale"]
    lines = [f"staleness: {_format_group(facts)}"]
    for name, group in sorted(facts.get("faults", {}).items()):
        lines.append(f"  {'with no fault' if name == 'no fault' else f'during {name}'}: {_format_group(group)}")
    lines += [f"  on {node}: {_format_group(group)}" for node, group in sorted(facts.get("nodes", {}).items())]
    if in_full:
        for unit, rows in facts.get("histogram", {}).items():
            lines += ["", f"{unit} behind, at least:", *_format_histogram(rows, whole=unit == "versions")]
    return lines


def _format_group(facts: Facts) -> str:
    """Describe how many reads of a group were behind, and within which bounds they stayed."""
    if not facts["behind"]:
        return f"none of {facts['reads']} reads behind"
    bounds = _format_bounds(facts["versions"]["least"], lambda count: f"{count} version{'s' * (count > 1)}")
    # separately: the oldest read need not miss the most versions
    bounds += _format_bounds(facts["seconds"]["least"], _format_duration) if "seconds" in facts else []
    behind = f"{facts['behind']} of {facts['reads']} reads behind ({format_percent(facts['behind'], facts['reads'])})"
    return "; ".join([behind, *bounds])


def _format_bounds(quantiles: Mapping[str, Any], format_bound: Callable[[Any], str]) -> list[str]:
    """Return a phrase that gives, for each bound, the largest share of reads within it."""
    # The quantiles are ascending, so if several have the same bound, the largest share overwrites the others.
    share_by_bound = {format_bound(quantiles[quantile]): name for quantile, name in QUANTILE_NAMES if quantiles[quantile]}
    return [", ".join(f"{name} within {bound}" for bound, name in share_by_bound.items())] if share_by_bound else []


def _format_duration(seconds: float) -> str:
    return f"{1000 * seconds:.3g} ms" if seconds < 1 else f"{seconds:.3g} s"


def _format_histogram(rows: Sequence[Sequence[Any]], whole: bool) -> list[str]:
    """Return the lines of a histogram. `whole` means that the values are integers, so a bucket of width one is a single value."""
    max_count = max(count for _, count in rows)
    lines, previous_bound = [], None
    for bound, count in rows:
        label = (
            f"> {previous_bound:g}"
            if bound is None
            else f"{bound:g}"
            if previous_bound is None or (whole and bound == previous_bound + 1)
            else f"≤ {bound:g}"
        )
        # The bar's length is rounded up, so that every non-empty bucket is visible.
        lines.append(f"  {label:>8}  {'█' * -(-BAR_WIDTH * count // max_count):<{BAR_WIDTH}}  {count}")
        previous_bound = bound
    return lines
