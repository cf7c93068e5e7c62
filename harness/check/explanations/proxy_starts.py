"""Explains why a proxy did not start again in the row `proxy-restart`, from the error that it logged."""

from __future__ import annotations

from splitbrain.harness.check.explanations.new_lines import SEVERITIES, rank_severity, select_new_lines
from splitbrain.harness.check.jobs.case import Case
from splitbrain.harness.check.remedies.crash_loops import suggest_repair
from splitbrain.harness.core.events.recovery import NotRecovered
from splitbrain.harness.core.failures.proxies import PROXY_RESTART
from splitbrain.harness.core.util.node_labels import LOGGED_MARKER
from splitbrain.harness.store.results import Results

WARNING_RANK = len(SEVERITIES) - 1


def add_proxy_start_fixes(case: Case, failure: str, results: Results) -> None:
    """Add a fix for each proxy that exited after its restart, and has logged an error that it had not logged before."""
    lines, events = case.context.service_lines, case.context.log
    if failure != PROXY_RESTART or results.valid is not False or lines is None or not case.timeline.faults:
        return
    since = min(fault.start for fault in case.timeline.faults)
    for node in (event.node for event in events.select(NotRecovered) if event.is_stuck):
        for worst in select_new_lines(lines, [node], [node], since, events.end)[:1]:
            if rank_severity(worst.text) < WARNING_RANK:
                cause = f"{node} started in a new container, but exits when that is restarted; it{LOGGED_MARKER}{worst.text}"
                results.fixes.append(suggest_repair(cause, worst.text))
