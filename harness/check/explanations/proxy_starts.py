"""Explains why a proxy did not start again, from the error that it logged."""

from __future__ import annotations

from msgspec.structs import replace

from splitbrain.harness.check.explanations.new_lines import SEVERITIES, rank_severity, select_new_lines
from splitbrain.harness.check.jobs.case import Case
from splitbrain.harness.check.remedies import crash_loops
from splitbrain.harness.core.events.exits import ExitApart
from splitbrain.harness.core.events.load import Via
from splitbrain.harness.core.events.recovery import NotRecovered
from splitbrain.harness.core.failures.proxies import PROXY_RESTART
from splitbrain.harness.core.protocols.repairs import RESTART
from splitbrain.harness.core.util.node_labels import LOGGED_MARKER
from splitbrain.harness.store.results import Results

WARNING_RANK = len(SEVERITIES) - 1
LOOP_EXITS = 2  # after the heal; the first may still be due to the servers' absence


def add_proxy_start_fixes(case: Case, failure: str, results: Results) -> None:
    """In the row `proxy-restart`, add a fix for each proxy that exited after its restart, and has logged a new error."""
    events = case.context.log
    if failure != PROXY_RESTART or results.valid is not False:
        return
    for node in (event.node for event in events.select(NotRecovered) if event.is_stuck):
        if line := _find_new_error(case, node):
            cause = f"{node} started in a new container, but exits when that is restarted; it{LOGGED_MARKER}{line}"
            results.fixes.append(crash_loops.suggest_repair(cause, line))


def add_route_loop_fixes(case: Case, results: Results) -> None:
    """If requests never recovered, add a fix for each proxy on their way that kept exiting after the heal. A loop is named only once."""
    events = case.context.log
    via, healed = events.first(Via), events.phase_starts.get("heal")
    is_named = any(fix.mechanism == crash_loops.MECHANISM for fix in results.fixes)
    if via is None or healed is None or is_named or "not-recovered" not in results.broken:
        return
    if any(event.node not in via.proxies for event in events.select(NotRecovered)):  # the proxy may only lack that server
        return
    for node in via.proxies:
        exits = [event for event in events.select(ExitApart) if event.node == node and event.code and event.time > healed]
        if len(exits) >= LOOP_EXITS and (line := _find_new_error(case, node)):
            cause = f"{node} is on the way to the servers, and exits at each start; it{LOGGED_MARKER}{line}"
            results.fixes.append(replace(crash_loops.suggest_repair(cause, line), mechanism=RESTART))


def _find_new_error(case: Case, node: str) -> str:
    """Return the worst line that a node has logged only since the first fault; "" unless that is an error."""
    lines, events = case.context.service_lines, case.context.log
    if lines is None or not case.timeline.faults:
        return ""
    worst = select_new_lines(lines, [node], [node], min(fault.start for fault in case.timeline.faults), events.end)
    return worst[0].text if worst and rank_severity(worst[0].text) < WARNING_RANK else ""
