"""Finds the services that Docker would have left down in a run, so that no report calls them recovered without saying who started them.

A deliberate stop does not count: whoever stops a container also starts it. Nothing here changes a verdict.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence

from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.check.remedies.restart_policies import suggest_policy
from splitbrain.harness.check.timeline.intervals import FaultInterval, get_affected_nodes
from splitbrain.harness.check.timeline.timeline import Timeline
from splitbrain.harness.core.events.collection import Events
from splitbrain.harness.core.events.exits import UnexpectedExit
from splitbrain.harness.core.events.projects import RestartPolicies
from splitbrain.harness.core.records.restarts import KILLED_CODE, Host, RestartPolicy
from splitbrain.harness.store.results import Results

KILLING_FAULTS = ("kill", "restart")


def add_left_down(results: Results, context: CheckContext, timeline: Timeline) -> None:
    """Fill `left_down` and `cures` for the run's kills, power cuts and exits. A run without a record of the policies gets neither."""
    events = context.log
    recorded = events.first(RestartPolicies)
    if recorded is None:
        return
    host = recorded.host
    by_node = {host.containers[name].node: name for name in host.list_needed()}
    policies = {node: host.containers[name].policy for node, name in by_node.items() if node}
    nodes = {*_list_struck(host, policies, timeline.faults), *_list_exited(policies, events)}
    if nodes:
        note_left_down(results, host, [by_node[node] for node in nodes], context.servers)
        add_cure(results, host, events)


def note_left_down(results: Results, host: Host, names: Sequence[str], servers: Sequence[str]) -> None:
    """Add these containers to `left_down`, under the names that reports use. `servers` are the nodes that serve the data."""
    shown = {results.names.get(host.containers[name].node) or host.containers[name].service or name for name in names}
    results.left_down = sorted(shown.union(results.left_down))
    down = {host.containers[name].node for name in names}
    fronts = [container.node for container in host.containers.values() if container.is_front]
    results.stays_down |= any(layer and down.issuperset(layer) for layer in (servers, fronts))


def add_cure(results: Results, host: Host, events: Events) -> None:
    """Add the restart policy to `cures`, once."""
    cure = suggest_policy(host, events)
    if cure is not None and cure not in results.cures:
        results.cures.append(cure)


def _list_struck(host: Host, policies: Mapping[str, RestartPolicy], faults: Sequence[FaultInterval]) -> Iterator[str]:
    for fault in faults:
        code = _find_exit_code(host, fault)
        if code is None:
            continue
        for node in get_affected_nodes(fault.value).intersection(policies):
            if not policies[node].restarts_after(code):
                yield node


def _find_exit_code(host: Host, fault: FaultInterval) -> int | None:
    """Return the exit code that the Engine would record after a real failure of this kind, or None if the fault stands for no crash."""
    if not fault.in_place:
        return None
    if fault.impact.cuts_power:
        return host.power_cut_code
    return KILLED_CODE if fault.kind in KILLING_FAULTS else None


def _list_exited(policies: Mapping[str, RestartPolicy], events: Events) -> Iterator[str]:
    """Yield the nodes that exited by themselves, and that Docker did not start again."""
    for event in events.select(UnexpectedExit):
        if event.restarts is not False or event.node not in policies:
            continue
        policy = policies[event.node]
        # A traced server runs without its policy, so that it stayed down proves nothing unless the policy can give up.
        if policy.max_retries or not policy.restarts_after(event.code):
            yield event.node
