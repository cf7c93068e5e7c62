"""Names the restart policy that would bring back what Docker leaves down."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence

from splitbrain.harness.check.remedies.fixes import list_spreading_risks
from splitbrain.harness.core.events.collection import Events
from splitbrain.harness.core.events.node_names import get_nodes
from splitbrain.harness.core.records.restarts import ANY_EXIT, RESTART_PROGRAM, Host
from splitbrain.harness.core.verdicts.fixes import Change, Fix

MECHANISM = "restart-policy"
POLICY = "unless-stopped"
COST = "a server that keeps crashing is restarted again and again, so watch for that"


def suggest_policy(host: Host, events: Events, cause: str = "") -> Fix | None:
    """Return the fix for all needed containers that Docker may leave down, or None if there are none.

    Without a `cause` it describes their policies, so that all runs on a project give the same one.
    """
    weak = [name for name in host.list_needed() if not host.containers[name].policy.is_permanent]
    if not weak:
        return None
    says = cause or _describe_policies(host, weak)
    if not all(host.containers[name].service for name in weak):
        action = f"Run docker update --restart {POLICY} {' '.join(weak)}"
        return Fix(says, action, MECHANISM, cost=COST, change=Change(obstacle="not all of these containers belong to a Compose project"))
    containers = [host.containers[name] for name in weak]
    settings = tuple(sorted({f"{each.service}={ANY_EXIT if each.is_in_deploy else POLICY}" for each in containers}))
    cost = COST
    if list_spreading_risks(events):
        cost += "; and unless its writes are durable, a crash can then erase the replicas' data too"
    return Fix(says, _describe_action(host, weak), MECHANISM, cost=cost, change=Change(RESTART_PROGRAM, settings))


def explain_unsafe_policy(change: Change, runs: Iterable[Events], written: Collection[str]) -> str:
    """Return why an override that makes the actions `written` may not also set these restart policies, as a clause; "" if it may.

    With a policy, a primary that crashes returns before any failover, and its replicas copy what it has lost.
    """
    services = {setting.rpartition("=")[0] for setting in change.settings}
    for events in runs:
        roles = get_nodes(events).roles
        for risk in list_spreading_risks(events):
            is_restarted = any(roles.get(node) in services for node in risk.nodes)
            if is_restarted and risk.action not in written:
                return f"a crash could then erase the replicas' data too, so first make the writes durable: {risk.says}"
    return ""


def describe_missing_policy(services: Sequence[str]) -> str:
    """Say that these services have no policy."""
    return f"{', '.join(services)} {'has' if len(services) == 1 else 'have'} no restart policy"


def _describe_policies(host: Host, weak: Sequence[str]) -> str:
    without = host.name_services(name for name in weak if not host.containers[name].policy.is_set)
    limited = host.name_services(name for name in weak if host.containers[name].policy.is_after_any_exit)
    on_failure = [service for service in host.name_services(weak) if service not in (*without, *limited)]
    clauses = []
    if without:
        clauses.append(f"{describe_missing_policy(without)}, so a crash or a reboot leaves {'it' if len(without) == 1 else 'them'} down")
    if on_failure:
        clauses.append(f"on-failure leaves {', '.join(on_failure)} down after an exit with 0, as at a shutdown, or after its last retry")
    if limited:
        clauses.append(f"max_attempts leaves {', '.join(limited)} down after the last attempt")
    return "; ".join(clauses)


def _describe_action(host: Host, weak: Sequence[str]) -> str:
    plain = host.name_services(name for name in weak if not host.containers[name].is_in_deploy)
    in_deploy = host.name_services(name for name in weak if host.containers[name].is_in_deploy)
    changes = []
    if plain:
        changes.append(f"restart: {POLICY} on {', '.join(plain)}")
    if in_deploy:
        changes.append(f"deploy.restart_policy to condition: any, without max_attempts, on {', '.join(in_deploy)}")
    return f"Set {', and '.join(changes)}"
