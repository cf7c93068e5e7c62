"""The Kubernetes panel: what Kubernetes itself did to the pods during the run, such as failed probes, restarts, back-off and new pods."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from typing import Any

from splitbrain.harness.core.util.formatting import escape_line
from splitbrain.harness.report.panel import Panel, RunData

MAX_LINES = 200


def list_reactions(events: Sequence[Mapping[str, Any]]) -> list[Mapping[str, Any]]:
    """Return the events that record what Kubernetes did, and the consequences for the run."""
    return [event for event in events if event["event"] in ("kubernetes", "data-discarded", "fault-interrupted")]


def panel(run: RunData) -> Iterable[Panel]:
    """Yield the number of reactions of each kind, and a section that lists them."""
    if reactions := list_reactions(run.events):
        counts = Counter(escape_line(str(event["reason"])) for event in reactions if "reason" in event)
        lines = [f"{event['time'] / 1e9:6.1f} s  {escape_line(str(event.get('says', '')))}" for event in reactions[:MAX_LINES]]
        if len(reactions) > MAX_LINES:
            lines.append(f"and {len(reactions) - MAX_LINES} more in events.jsonl")
        summary = ", ".join(f"{reason} {count}" for reason, count in counts.items())
        yield Panel("Kubernetes", [f"Kubernetes reacted: {summary}"] if counts else [], lines)
