"""Finds out from a copy's containers whether its primary can get another address, and whether another container would notice."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence

from splitbrain.harness.clusters.survey.connections import names_host
from splitbrain.harness.clusters.survey.detection import find_proxy_program
from splitbrain.harness.core.protocols.containers import Container
from splitbrain.harness.core.records.addressing import Addressing
from splitbrain.harness.run.preparation.survey import SystemReport


def survey_addressing(system: SystemReport | None, containers: Mapping[str, Container]) -> Addressing:
    """Return the addressing of a system. If no survey has found one, any container may be its server."""
    if system is None:
        return _describe_servers(list(containers.values()), has_callers=len(containers) > 1) if containers else Addressing()
    rows = [row for row in system.list_data_nodes() if row.node in containers]
    primaries = [row for row in rows if "primary" in row.role.split()]
    servers = [containers[row.node] for row in primaries or rows]
    if not servers:
        return Addressing()
    return _describe_servers(servers, has_callers=len(system.nodes) > 1 or _has_proxy(servers[0], containers.values()))


def _describe_servers(servers: Sequence[Container], has_callers: bool) -> Addressing:
    movable = [server.name for server in servers if any(server.networks.values()) and not server.has_fixed_address]
    if movable:
        return Addressing(only_movable=movable[0] if len(movable) < len(servers) else "", has_callers=has_callers)
    if servers[0].has_fixed_address:
        return Addressing("its address is fixed")
    return Addressing("it has no address of its own")


def _has_proxy(server: Container, containers: Collection[Container]) -> bool:
    """A proxy without an address of its own is a sidecar, which reaches the server on loopback or not at all."""
    proxies = [other for other in containers if other.name != server.name and find_proxy_program(other) and any(other.networks.values())]
    return any(server.name in proxy.calls or names_host(proxy, server) for proxy in proxies)
