"""The panels for checkers' statistics, from `checkers.NAME.facts` in results.json.

Only a checker knows what its statistics mean, so its module declares REPORT(facts, in_full), which returns lines of text.
"""

from __future__ import annotations

from collections.abc import Iterable

from splitbrain.harness.core.settings.registry import collect_declarations
from splitbrain.harness.report.failures import isolate_failure
from splitbrain.harness.report.panel import Panel, RunData


def panel(run: RunData) -> Iterable[Panel]:
    """Yield a panel for each checker that has statistics. The first checker is the one asked for by name, so its short form is complete."""
    checkers = run.results.checkers
    reports = collect_declarations("checkers", "REPORT")
    main_checker = next(iter(checkers), "")
    for name, entry in checkers.items():
        if lines := entry.get("report"):  # from a rule in a user's file
            yield Panel(name.rpartition("/")[2], lines, lines)
        elif name in reports and (facts := entry.get("facts")):
            with isolate_failure(f"the report of the checker {name}", run.results.path) as failed:
                full = list(reports[name](facts, True))
                short = full if name == main_checker else list(reports[name](facts, False))
            yield Panel(name.capitalize(), failed) if failed else Panel(name.capitalize(), short, full)
