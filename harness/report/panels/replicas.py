"""The replicas panel: whether the replicas converged after each heal, from `convergence` in results.json.

Quorum reads may be correct while the replicas differ, and users want to know both.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from splitbrain.harness.core.events.replicas import IdenticalReplicasPromised
from splitbrain.harness.report.panel import Panel, RunData


def panel(run: RunData) -> Iterable[Panel]:
    """Yield the convergence summary and plots, unless the nodes could not dump their data."""
    if run.results.convergence:
        from splitbrain.harness.clusters.replicas.convergence import (
            format_convergence,  # imports asyncio, which a file's verdict does not need
        )

        convergence = run.results.convergence  # older runs lack the time series
        entries_by_node = {node: _to_points(samples) for node, samples in (convergence.get("held") or {}).items()}
        if any(entries for line in entries_by_node.values() for _, entries in line):
            yield Panel("Data on each node", plot=entries_by_node, unit="entries")
        samples = _to_points(convergence.get("course") or ())
        if any(entries for _, entries in samples):
            yield Panel("Differences between replicas", plot={"entries that differ": samples}, unit="entries")
        is_promised = run.log.has(IdenticalReplicasPromised)
        yield Panel("Replicas", format_convergence(convergence, is_promised or "replica-divergence" in run.results.counts))


def _to_points(points: Iterable[Sequence[float]]) -> list[tuple[float, float]]:
    return [(at_s, entries) for at_s, entries in points]
