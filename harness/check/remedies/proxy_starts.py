"""Explains why a proxy did not start again in the row `proxy-restart`, if its log says that its earlier start is in the way."""

from __future__ import annotations

import re

from splitbrain.harness.check.jobs.case import Case
from splitbrain.harness.check.timeline.log_evidence import quote_text
from splitbrain.harness.core.events.recovery import NotRecovered
from splitbrain.harness.core.util.node_labels import LOGGED_MARKER
from splitbrain.harness.core.verdicts.fixes import Change, Fix
from splitbrain.harness.store.results import Results

MECHANISM = "leftover-file"
LEFTOVER = re.compile(r"\b(?:file|socket|pid ?file|lock)\b.*\bexists\b|\balready running\b|\banother instance\b", re.IGNORECASE)
ACTION = "Keep that file on a tmpfs, do without it, or let the start script remove it first"
COST = "none, unless two containers share that file"
NEEDS_OWN_SETTINGS = Change(obstacle="it is a change to the configuration or start script of that service")


def add_proxy_start_fixes(case: Case, results: Results) -> None:
    """Add a fix for each proxy that has logged such a line since its stop, and did not serve again."""
    lines, events = case.context.service_lines, case.context.log
    if results.valid is not False or lines is None or not case.timeline.faults:
        return
    since = min(fault.start for fault in case.timeline.faults)
    for node in dict.fromkeys(event.node for event in events.select(NotRecovered) if event.node not in case.context.servers):
        if line := next((each.text for each in lines.read_node(node, since, events.end) if LEFTOVER.search(each.text)), ""):
            says = f"a restart keeps a container's files, and {node} does not start with one that it has left"
            results.fixes.append(
                Fix(f"{says}; {node}{LOGGED_MARKER}{quote_text(line)}", ACTION, MECHANISM, cost=COST, change=NEEDS_OWN_SETTINGS)
            )
