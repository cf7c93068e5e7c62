"""The operations panel: counts by operation and outcome, from the checker `stats`. A valid verdict on ten operations means little."""

from __future__ import annotations

from collections.abc import Iterable

from splitbrain.harness.report.panel import Panel, RunData


def panel(run: RunData) -> Iterable[Panel]:
    """Yield a panel with one line of counts."""
    facts = run.results.checkers.get("stats", {}).get("facts") or {}
    if by_f := facts.get("by_f"):
        counts_text = "; ".join(f"{f} {counts['ok']} ok, {counts['fail']} fail, {counts['info']} info" for f, counts in by_f.items())
        refused = f"; of the failures, {facts['refused']} are refusals by followers" if "refused" in facts else ""
        yield Panel("Operations", [f"{facts['ops']} ops: {counts_text}{refused}"])
