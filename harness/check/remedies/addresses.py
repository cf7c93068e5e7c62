"""Explains why a system did not get over a node's new address, from who was seen to use the old one."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator, Sequence
from ipaddress import ip_address, ip_network

from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.check.remedies.proxy_settings import HAPROXY_LOOKUP, NGINX_LOOKUP
from splitbrain.harness.check.timeline.log_evidence import quote_text
from splitbrain.harness.core.events.cluster import Caller, NodeMoved, RecordedMove
from splitbrain.harness.core.events.collection import Events
from splitbrain.harness.core.events.projects import HostsAssumed, SubnetsRenewed
from splitbrain.harness.core.protocols.server_programs import list_server_programs
from splitbrain.harness.core.util.node_labels import LOGGED_MARKER
from splitbrain.harness.core.verdicts.fixes import Change, Fix
from splitbrain.harness.store.results import Results

MECHANISM = "old-address"
EXPLAINED_TYPES = frozenset({"not-recovered", "two-primaries", "replicas-differ"})
FIX_ADDRESSES = "Give each server a fixed address, with ipv4_address on a network that has a subnet"
USE_NAMES = f"{FIX_ADDRESSES}; or let it store host names instead"
OCTET = r"(?:25[0-5]|2[0-4]\d|1\d\d|[1-9]?\d)"
IPV4_ADDRESS = re.compile(rf"(?<![\d.]){OCTET}(?:\.{OCTET}){{3}}(?!\.?\d)", re.ASCII)
PROXY_ACTION = (
    f"Let the proxy look the name up again, as with {HAPROXY_LOOKUP}, {NGINX_LOOKUP}, "
    "or `mysql-monitor_local_dns_cache_ttl=10000` in ProxySQL; or give each server an ipv4_address"
)
SERVICE_ACTION = "Let it look the name up for each new connection, or give each server an ipv4_address"
FIXED_ADDRESS_COST = (
    "you must keep track of the addresses, and a service with a fixed one cannot be scaled; "
    "adding a subnet stops all services on the network"
)
LOOKUP_COST = "new connections then depend on Docker's name server; with fixed addresses, you must keep track of those"
NEEDS_SUBNET = Change(obstacle="you must choose a subnet that is free on your host, and correct the addresses that the nodes have stored")
NEEDS_OWN_SETTINGS = Change(obstacle="it is a change to the configuration or code of that service")
STACK_ACTION = (
    "Swarm cannot fix a task's address, so let each caller use a name, and look it up for each new connection. "
    "One that uses a service address needs no change, which the copy cannot show"
)
STACK_COST = "new connections then depend on Docker's name server"


def add_address_fixes(events: Events, results: Results) -> None:
    """Add the fixes for a new address to those that the results already have."""
    results.fixes.extend(select_address_fixes(events, results.broken))


def add_subnet_fix(context: CheckContext, results: Results) -> None:
    """Name the new subnet as the cause of a broken system if a node goes on logging an address of the former one."""
    renewed, lines = context.log.first(SubnetsRenewed), context.service_lines
    is_explained = any(fix.change == NEEDS_SUBNET or fix.action.startswith(STACK_ACTION) for fix in results.fixes)
    if renewed is None or lines is None or is_explained or EXPLAINED_TYPES.isdisjoint(results.broken):
        return
    lost = [ip_network(subnet) for subnet in renewed.former if subnet not in renewed.present]
    # Many servers mention their stored addresses as they start, and then find the new ones.
    halfway = (renewed.time + context.log.end) // 2
    for line in lines.between(halfway, context.log.end):
        for address in IPV4_ADDRESS.findall(line.text):
            if any(ip_address(address) in subnet for subnet in lost):
                says = f"`down` and `up` brought another subnet, but {line.node} still uses the former address {address}"
                says += f"; it{LOGGED_MARKER}{quote_text(line.text)}"
                results.fixes.append(_fit(Fix(says, USE_NAMES, MECHANISM, cost=FIXED_ADDRESS_COST, change=NEEDS_SUBNET), context.log))
                return


def select_address_fixes(events: Events, broken: Collection[str]) -> list[Fix]:
    """Return the fixes for a run whose anomalies have the types `broken`; none if nobody was seen to use an old address."""
    if EXPLAINED_TYPES.isdisjoint(broken):
        return []
    return [_fit(fix, events) for event in events.select(NodeMoved) for fix in _explain_callers(event.move)]


def _fit(fix: Fix, events: Events) -> Fix:
    """Return the fix for this project. Swarm ignores `ipv4_address`."""
    is_stack = any(event.layout.tasks for event in events.select(HostsAssumed))
    if not is_stack:
        return fix
    _, _, advice = fix.action.partition(f"{FIX_ADDRESSES}. ")  # the settings of a known program
    return Fix(fix.says, ". ".join(filter(None, [STACK_ACTION, advice])), MECHANISM, cost=STACK_COST, change=NEEDS_OWN_SETTINGS)


def _explain_callers(move: RecordedMove) -> Iterator[Fix]:
    members, proxies, services = ([each for each in move.callers if each.kind == kind] for kind in ("member", "proxy", "service"))
    if members:
        roles = {member.role for member in members}
        advice = [text for program in list_server_programs() for role, text in program.address_advice.items() if role in roles]
        action = ". ".join([FIX_ADDRESSES, *advice])
        yield Fix(_describe_calls(move, members), action, MECHANISM, cost=FIXED_ADDRESS_COST, change=NEEDS_SUBNET)
    if proxies:
        yield Fix(_describe_calls(move, proxies), PROXY_ACTION, MECHANISM, cost=LOOKUP_COST, change=NEEDS_OWN_SETTINGS)
    if services:
        yield Fix(_describe_calls(move, services), SERVICE_ACTION, MECHANISM, cost=LOOKUP_COST, change=NEEDS_OWN_SETTINGS)


def _describe_move(move: RecordedMove) -> str:
    old = " and ".join(move.old)
    return f"{move.node} moved from {old} to {' and '.join(move.new)}" if move.new else f"{move.node} lost the address {old}"


def _describe_calls(move: RecordedMove, callers: Sequence[Caller]) -> str:
    verb = "connects" if len(callers) == 1 else "connect"
    return f"{_describe_move(move)}, but {', '.join(caller.node for caller in callers)} still {verb} to the old address"
