"""Names what a layout of hosts or a stack's settings have to do with a finding, and what the file alone shows to be a risk."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence

from splitbrain.harness.check.jobs.evidence import Evidence
from splitbrain.harness.check.losses.mechanisms import LOSS_RULES
from splitbrain.harness.check.remedies import restart_policies, returned_primaries
from splitbrain.harness.check.timeline.weak_hosts import LOST_HOST
from splitbrain.harness.core.events.projects import HostsAssumed
from splitbrain.harness.core.protocols.failover_managers import NO_FAILOVER
from splitbrain.harness.core.records.hosts import HOST_LABEL, RESCHEDULE, RESCHEDULE_S, START_FIRST, HostLayout, Task, WeakHost
from splitbrain.harness.core.util.formatting import format_name_list
from splitbrain.harness.core.verdicts.fixes import Change, Fix
from splitbrain.harness.store.results import Results

MECHANISM = "new-task"
OWN_HOST = Change(obstacle="only you know which host has the data")
IN_STACK = Change(obstacle="it changes how Swarm deploys the stack")
PINNING_COST = "it is down for as long as that host is, and the wrong host gives it an empty volume"
NOT_MODELLED = "Swarm's own network (service addresses, overlays, ingress) is not modelled"


def explain_hosts(evidence: Evidence, results: Results) -> None:
    """Add what the run assumes about the hosts, the risks of a stack, and the fix of a finding that is due to either."""
    event = evidence.events.first(HostsAssumed)
    if event is None:
        return
    layout = event.layout
    results.tested["hosts"] = _describe_scope(layout)
    if layout.tasks:
        results.standing_risks = list(map(_do_without_fixed_addresses, results.standing_risks))
    results.standing_risks += _list_risks(layout)
    if results.valid is not False:
        return
    verdict = evidence.verdicts.get(LOST_HOST)
    if layout.weak_host is not None and verdict is not None and verdict.valid is False:
        results.fixes.insert(0, _advise_spreading(layout.weak_host, layout))
    hows = {fault.value["params"].get("how") for fault in evidence.case.timeline.faults if fault.kind == "membership" and fault.in_place}
    if layout.tasks and hows and (fix := _explain_new_task(layout, hows, results)) is not None:
        coincidental = {*LOSS_RULES, returned_primaries.MECHANISM}  # whatever is lost also fits the settings about syncing
        results.fixes = [fix, *(other for other in results.fixes if other.mechanism not in coincidental)]


def _do_without_fixed_addresses(risk: Fix) -> Fix:
    """A target advises those against slow lookups, but Swarm ignores `ipv4_address`."""
    if "ipv4_address" not in risk.action:
        return risk
    action = "Give these services a name server that answers at once for an unknown name, with `dns`: Swarm has no fixed addresses"
    return Fix(risk.says, action, MECHANISM, cost="that name server must outlast the loss of a host", change=IN_STACK)


def _describe_scope(layout: HostLayout) -> str:
    if not layout.tasks:
        return f"the hosts are modelled on one Engine: {layout.assumption}"
    services = format_name_list(layout.behind_address)
    example = f", although its monitors depend on the service addresses of {services}" if services else ""
    return f"{NOT_MODELLED}{example}; it is assumed that {layout.assumption}"


def _explain_new_task(layout: HostLayout, hows: set[str | None], results: Results) -> Fix | None:
    """Return the cause in a run that has replaced a task. After a takeover, a loss of only the last writes has another."""
    is_replaced = any(cost.new_primary for cost in results.availability)
    has_lost_oldest = any(burst.is_initial for counts in results.at_end for loss in counts.lost for burst in loss.bursts)
    if is_replaced and not has_lost_oldest and (results.fixes or any(counts.on_no_node for counts in results.at_end)):
        return None
    if RESCHEDULE in hows:
        task = layout.find_movable_task()
        return _advise_volume(task) if task is not None and task.storage == "new" else _advise_constraint(layout)
    tasks = layout.list_updated_tasks()
    if START_FIRST in hows:
        return _advise_stop_first(layout)
    return _advise_volume(tasks[0]) if tasks[0].storage == "new" else None


def _list_risks(layout: HostLayout) -> Iterator[Fix]:
    if _name(layout, _is_unpinned):
        yield _advise_constraint(layout)
    if services := _name(layout, lambda task: not task.placement.host and task.storage == "unknown"):
        says = f"Swarm may start {services} on another host, where its data is only if its folder or external volume is shared storage"
        yield Fix(says, f"Unless it is, tie {services} to its host: node.hostname == HOST", MECHANISM, cost=PINNING_COST, change=OWN_HOST)
    if _name(layout, _starts_first):
        yield _advise_stop_first(layout)
    if services := _name(layout, lambda task: task.placement.may_share_volume):
        says = f"Swarm may put two replicas of {services} on one host, where they would use the same volume"
        action = f"Set deploy.placement.max_replicas_per_node: 1 on {services}, or put {{{{.Task.Slot}}}} into the volume's name"
        yield Fix(says, action, MECHANISM, cost="with that limit, each replica needs a host of its own", change=IN_STACK)
    if services := _name(layout, lambda task: task.placement.max_restarts > 0):
        says = f"max_attempts counts all restarts since the last update of {services}, however far apart; then Swarm leaves the task down"
        action = f"Remove deploy.restart_policy.max_attempts from {services}, or add a `window`"
        yield Fix(says, action, MECHANISM, cost=restart_policies.COST, change=IN_STACK)
    if layout.behind_address:
        services = format_name_list(layout.behind_address)
        says = f"{services} are behind service addresses, so a monitor may know a server by a load balancer's address, and never promote it"
        cost = "such a service can publish a port only with mode: host"
        yield Fix(says, f"Set deploy.endpoint_mode: dnsrr on {services}", MECHANISM, cost=cost, change=IN_STACK)


def _is_unpinned(task: Task) -> bool:
    return not task.placement.host and task.storage == "local"


def _starts_first(task: Task) -> bool:
    update = task.placement.update
    return update.order == START_FIRST and task.storage != "new" and (not update.is_exclusive or task.storage in ("shared", "unknown"))


def _name(layout: HostLayout, is_wanted: Callable[[Task], bool]) -> str:
    """Return the services that have such a task, or ""."""
    return format_name_list(sorted({task.placement.service for task in layout.tasks if is_wanted(task)}))


def _advise_constraint(layout: HostLayout) -> Fix:
    tasks, services = list(filter(_is_unpinned, layout.tasks)), _name(layout, _is_unpinned)
    says = (
        f"nothing ties {services} to a host, so Swarm may start a task on another, where its volume is empty "
        f"(5 s after a crash, or {RESCHEDULE_S:g} s or more after the loss of its host); this assumes that {layout.assumption}"
    )
    count = len({task.placement.service for task in tasks})
    which = f"each of {services}" if count > 1 else services
    action = f"Tie {which} to the host that has its data: deploy.placement.constraints: [node.hostname == HOST]"
    if count < len(tasks):
        action += ", with a service for each replica"
    if constraints := _list_constraints(tasks):
        says += f", and that several meet {' and '.join(constraints)}"
        action += f". If only one host meets its constraints, say so with the label {HOST_LABEL}: NAME"
    return Fix(says, action, MECHANISM, cost=PINNING_COST, change=OWN_HOST)


def _list_constraints(tasks: Sequence[Task]) -> list[str]:
    return sorted({f"`{constraint}`" for task in tasks for constraint in task.placement.constraints})


def _advise_volume(task: Task) -> Fix:
    service = task.placement.service
    says = f"no named volume holds the data of {service}, and Swarm gives each new task a new container, also after a crash"
    action = f"Save the data of {service}, mount a named volume at its data folder, and tie it to one host"
    return Fix(says, action, MECHANISM, cost="the server is down once, while its data is moved", change=IN_STACK)


def _advise_stop_first(layout: HostLayout) -> Fix:
    services = _name(layout, _starts_first)
    says = (
        f"an update starts the new task of {services} before it stops the old one, so two servers use one data folder; one host is enough"
    )
    action = f"Set deploy.update_config.order: stop-first on {services}, and the same in rollback_config"
    return Fix(says, action, MECHANISM, cost="the server is down for a moment in each update", change=IN_STACK)


def _advise_spreading(weak: WeakHost, layout: HostLayout) -> Fix:
    held, services = len(weak.services), format_name_list(weak.services)
    share = f"{held} of the {weak.total} {weak.kind}" if weak.total > 1 else "the only coordinator"
    lacking = "no server is left to take over" if weak.kind == "servers" else "no majority is left to choose a primary"
    says = f"{weak.host.title} has {share} ({services}), so without it {lacking}; this assumes that {layout.assumption}"
    if weak.kind == "servers":
        action, cost = "Put at least one replica on another host", "replication then crosses the network"
    else:
        action = f"Run at least three {weak.kind}, each on a host of its own; with two hosts, that takes a third host"
        cost = "a third host, which may be small if it holds no data"
    return Fix(says, action, NO_FAILOVER, cost=cost, change=Change(obstacle="it changes what runs on which host"))
