"""Judges the restarts while a node was away. Each service must keep its data, and be back once the node is.

To wait or to loop until then is no finding, except for a proxy in front of a store that was taking writes.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterator
from typing import NamedTuple

from splitbrain.harness.check.jobs.case import Case
from splitbrain.harness.check.remedies.proxy_settings import HAPROXY_LOOKUP, NGINX_LOOKUP
from splitbrain.harness.check.remedies.restart_policies import suggest_policy
from splitbrain.harness.check.restarts.left_down import add_cure, note_left_down
from splitbrain.harness.check.restarts.stays_down import UNDECIDED_HINT
from splitbrain.harness.check.timeline.log_evidence import quote_text
from splitbrain.harness.check.timeline.sequences import Sequel, count_successes, list_sequels
from splitbrain.harness.core.decisions.overload import is_wait_spoiled
from splitbrain.harness.core.events.load import Behind, Via
from splitbrain.harness.core.events.projects import RestartPolicies
from splitbrain.harness.core.events.recovery import RestartedMeanwhile
from splitbrain.harness.core.records.absences import ERASES_DATA, Comeback, Restarts
from splitbrain.harness.core.records.restarts import STAYS_DOWN, Host
from splitbrain.harness.core.util.node_labels import LOGGED_MARKER
from splitbrain.harness.core.verdicts.fixes import Change, Fix
from splitbrain.harness.core.verdicts.verdict import Anomaly, Reason, Verdict
from splitbrain.harness.store.results import Results

WHILE_AWAY = "restarted-meanwhile"  # the verdict's name
MIN_STORE_WRITES = 10  # these show that the store served without the node
MIN_PROXY_WAIT_NS = 20_000_000_000
FAILED_LOOKUP = re.compile(r"resolv|not found|not known|unknown host|no such host|lookup|translate host", re.IGNORECASE)
KEEP_DATA = "Let the start script clone the primary only if the data folder is empty, and never delete that folder"
KEEP_DATA_COST = "a replica that has fallen too far behind must then be emptied by hand"
START_WITHOUT_NAME = f"Let the proxy start without a server's name, as with {HAPROXY_LOOKUP}, or {NGINX_LOOKUP}"
START_WITHOUT_NAME_COST = "a misspelled name then no longer keeps the proxy from starting"
NEEDS_OWN_FILE = Change(obstacle="it is a change to that service's own script or configuration")


class Restart(NamedTuple):
    """One container's restart, with the faults around it."""

    comeback: Comeback
    step: Restarts
    sequel: Sequel

    @property
    def occasion(self) -> str:
        """When it happened, as a clause."""
        return f"it was restarted while {' and '.join(self.step.away)} was away"


def check_restarts_meanwhile(case: Case) -> dict[str, Verdict]:
    """Return the verdict on such restarts under its name. A run without any has none."""
    restarts = _list_restarts(case)
    if not restarts:
        return {}
    anomalies = [anomaly for restart in restarts for anomaly in _list_anomalies(case, restart)]
    if anomalies:
        reasons = [Reason(anomaly.type, anomaly.message) for anomaly in anomalies]
        counts = dict(Counter(anomaly.type for anomaly in anomalies))
        return {WHILE_AWAY: Verdict(False, anomalies=anomalies, counts=counts, reasons=reasons)}
    doubts = [Reason("recovery-undecided", says, hint=UNDECIDED_HINT) for restart in restarts if (says := _describe_doubt(case, restart))]
    return {WHILE_AWAY: Verdict("unknown", reasons=doubts) if doubts else Verdict(True)}


def explain_restarts_meanwhile(case: Case, results: Results) -> None:
    """Add the fixes, and what fails nothing: an erasure that left no node empty for long, and a project without restart policies."""
    restarts = _list_restarts(case)
    for restart in restarts:
        if restart.comeback.erased:
            (results.fixes if _has_lost_its_data(case, restart) else results.standing_risks).append(_advise_on_erasure(restart))
        if _has_blocked_store(case, restart) and (line := _find_failed_lookup(case, restart)):
            node = restart.comeback.node
            says = f"{node} needs the name of each server, and a stopped container has none; {node}{LOGGED_MARKER}{quote_text(line)}"
            results.fixes.append(Fix(says, START_WITHOUT_NAME, "missing-name", cost=START_WITHOUT_NAME_COST, change=NEEDS_OWN_FILE))
    if down := [restart.comeback.container for restart in restarts if restart.comeback.afterwards == "down"]:
        host = _read_host(case)
        note_left_down(results, host, down, case.context.servers)
        if not host.has_policies:
            add_cure(results, host, case.context.log)
        elif fix := suggest_policy(host, case.context.log):
            results.fixes.append(fix)


def _list_restarts(case: Case) -> list[Restart]:
    steps = [event.restarts for event in case.context.log.select(RestartedMeanwhile)]
    sequels = {sequel.fault.invoked: sequel for sequel in list_sequels(case.timeline)} if steps else {}
    return [Restart(comeback, step, sequels[step.of]) for step in steps if step.of in sequels for comeback in step.comebacks]


def _read_host(case: Case) -> Host:
    recorded = case.context.log.first(RestartPolicies)
    return recorded.host if recorded is not None else Host()


def _list_anomalies(case: Case, restart: Restart) -> Iterator[Anomaly]:
    comeback, node = restart.comeback, restart.comeback.node
    witness = {"node": node}
    if _has_lost_its_data(case, restart):
        yield Anomaly(ERASES_DATA, f"{node} erased its data when {restart.occasion}", witness=witness)
    if _has_blocked_store(case, restart):
        yield Anomaly(STAYS_DOWN, f"{node} did not serve after {restart.occasion}, although the store did", witness=witness)
    elif comeback.afterwards == "down" and _read_host(case).has_policies:
        yield Anomaly(STAYS_DOWN, f"{node} exited when {restart.occasion}, and nothing started it again", witness=witness)
    elif comeback.afterwards == "looping" and node not in case.context.servers:  # the run's own wait judges the servers
        yield Anomaly(STAYS_DOWN, f"{node} kept exiting after {restart.occasion}, even once that was back", witness=witness)


def _has_lost_its_data(case: Case, restart: Restart) -> bool:
    """Where all nodes are equal, a sound one may empty its folder to fetch the state of a peer."""
    polls = case.timeline.polls
    has_followers = 0 < len(polls.usual) < len(case.context.servers)
    return restart.comeback.was_empty and has_followers


def _has_blocked_store(case: Case, restart: Restart) -> bool:
    """Return whether this is a proxy that exited, or passed nothing on for long, although the store had been taking writes."""
    if not _is_proxy_of_working_store(case, restart):
        return False
    if restart.comeback.meanwhile in ("down", "looping"):
        return True
    start, end = _find_proxy_wait(case, restart)
    is_long = end - start >= MIN_PROXY_WAIT_NS and not is_wait_spoiled(case.context.log, start, end)
    return is_long and _is_only_suspect(case, restart) and not count_successes(case.timeline, start, end)


def _is_proxy_of_working_store(case: Case, restart: Restart) -> bool:
    return restart.step.are_proxies and restart.sequel.count_writes_between(case.timeline, case.context.read_only) >= MIN_STORE_WRITES


def _find_proxy_wait(case: Case, restart: Restart) -> tuple[int, int]:
    start, end = restart.sequel.fault.certain
    return start, end or case.context.log.end


def _is_only_suspect(case: Case, restart: Restart) -> bool:
    """Return whether the load enters at this proxy, and nothing else explains its failure: no other proxy, and no application."""
    via = case.context.log.first(Via)
    are_others_up = all(other.meanwhile == "up" for other in restart.step.comebacks if other is not restart.comeback)
    return via is not None and restart.comeback.node in via.nodes and are_others_up and not case.context.log.has(Behind)


def _describe_doubt(case: Case, restart: Restart) -> str:
    comeback = restart.comeback
    if comeback.afterwards == "silent" and comeback.node not in case.context.servers:
        return f"{comeback.node} did not listen again after {restart.occasion}"
    if not _is_proxy_of_working_store(case, restart):
        return ""
    has_served = bool(count_successes(case.timeline, *_find_proxy_wait(case, restart)))
    is_proved = has_served if _is_only_suspect(case, restart) else comeback.meanwhile == "up"
    return "" if is_proved else f"{comeback.node} was not seen to serve after {restart.occasion}"


def _advise_on_erasure(restart: Restart) -> Fix:
    comeback = restart.comeback
    says = (
        f"{comeback.node} empties {' and '.join(comeback.erased)} when it starts, so it has no data until it has copied all of it again: "
        "a file that the run had put there was gone after a restart"
    )
    return Fix(says, KEEP_DATA, ERASES_DATA, cost=KEEP_DATA_COST, change=NEEDS_OWN_FILE)


def _find_failed_lookup(case: Case, restart: Restart) -> str:
    """Return the first line in which the container failed to look up a name, between its restart and the node's return."""
    lines = case.context.service_lines
    if lines is None:
        return ""
    logged = lines.read_node(restart.comeback.node, restart.sequel.fault.start, restart.sequel.stop.end or case.context.log.end)
    return next((line.text for line in logged if FAILED_LOOKUP.search(line.text)), "")
