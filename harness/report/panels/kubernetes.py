"""The Kubernetes panel: what Kubernetes itself did to the pods during the run, such as failed probes, restarts, back-off and new pods."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable

from splitbrain.harness.core.events.cluster import KubernetesReacted
from splitbrain.harness.core.events.collection import Events
from splitbrain.harness.core.events.exits import DataDiscarded
from splitbrain.harness.core.events.faults import FaultInterrupted
from splitbrain.harness.core.util.formatting import escape_line
from splitbrain.harness.report.panel import Panel, RunData

MAX_LINES = 200


def list_reactions(events: Events) -> list[KubernetesReacted | DataDiscarded | FaultInterrupted]:
    """Return the events that record what Kubernetes did, and the consequences for the run."""
    return events.select(KubernetesReacted, DataDiscarded, FaultInterrupted)


def panel(run: RunData) -> Iterable[Panel]:
    """Yield the number of reactions of each kind, and a section that lists them."""
    if reactions := list_reactions(run.log):
        counts = Counter(escape_line(event.reason) for event in run.log.select(KubernetesReacted))
        lines = [f"{event.time / 1e9:6.1f} s  {escape_line(event.says)}" for event in reactions[:MAX_LINES]]
        if len(reactions) > MAX_LINES:
            lines.append(f"and {len(reactions) - MAX_LINES} more in events.jsonl")
        summary = ", ".join(f"{reason} {count}" for reason, count in counts.items())
        yield Panel("Kubernetes", [f"Kubernetes reacted: {summary}"] if counts else [], lines)
