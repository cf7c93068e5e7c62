"""Tells how completely the rows of a schedule count a run's violations. The terminal's table and the page's both ask this."""

from __future__ import annotations

from splitbrain.harness.core.verdicts.fault_costs import FULLY_COUNTED_TYPES, MEASURED_TYPES, NONLINEARIZABLE
from splitbrain.harness.store.accepted_rows import LOST_WRITE
from splitbrain.harness.store.results import Results


def has_only_stale_reads(results: Results) -> bool:
    """Return whether all violations that were seen are stale reads of registers. Those are all counted and dated."""
    rows = results.availability
    return _list_anomaly_types(results) == [NONLINEARIZABLE] and all(row.stale_reads == sum(row.violations.values()) for row in rows)


def _list_anomaly_types(results: Results) -> list[str]:
    """Return the violated types that no other column shows."""
    shown = set(MEASURED_TYPES)
    if any(cost.lost for cost in results.availability):
        shown.add(LOST_WRITE)
    return [type_ for type_ in results.broken if type_ not in shown]


def list_unplaced_types(results: Results) -> list[str]:
    """Return the types of which some violations may be in no row, since their checker counts many as one, or has kept only examples."""
    return [
        type_
        for type_ in _list_anomaly_types(results)
        if type_ not in FULLY_COUNTED_TYPES
        or sum(cost.violations.get(type_, 0) for cost in results.availability) < results.counts.get(type_, 1)
    ]
