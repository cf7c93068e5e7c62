"""Tells which containers belong together, from their connections and the hosts that their settings name. None is contacted here."""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping

from splitbrain.harness.core.protocols.containers import Container

HOST_WITH_CONTEXT = re.compile(
    r"(?://|@|\bhosts?[\"']?\s*[:=]\s*[\"']?|(?:replica|slave)of\s+)([\w.-]+)(?![\w.-]|:\S*@)|([\w.-]+):\d{2,5}\b"
)
HOST_VARIABLE = re.compile(r"HOST|ADDR|JOIN|SEED|PEER|NODES|SERVERS|CLUSTER_WITH")


def shows_connections(container: Container) -> bool:
    """Return whether its `calls` are known. That takes Docker, a readable socket table, and a network of its own."""
    return bool(container.host_names and container.ports and any(container.networks.values()))


def names_host(container: Container, other: Container) -> bool:
    """Return whether the container's variables, arguments or files have the other one in the position of a host."""
    texts = [*container.env.values(), *container.files.values(), " ".join(container.words()), *map(" ".join, container.processes)]
    hosts = [match[1] or match[2] for text in texts for match in HOST_WITH_CONTEXT.finditer(text)]
    for name, value in container.env.items():
        if HOST_VARIABLE.search(name.upper()):
            hosts += re.findall(r"[\w.-]+", value)
    return any(has_name(other, host) for host in hosts)


def has_name(container: Container, host: str) -> bool:
    """Return whether this host name or address means the container."""
    names = (container.name, container.service, *container.host_names, *container.networks.values())
    return any(name.lower() in (host.lower(), host.lower().partition(".")[0]) for name in names if name)


def group_connected(nodes: Collection[str], containers: Mapping[str, Container]) -> list[list[str]]:
    """Return the groups of these nodes between which there is no connection. They are one group unless all show their connections."""
    if not all(shows_connections(containers[node]) for node in nodes):
        return [list(nodes)]
    groups: list[list[str]] = []
    remaining = list(nodes)
    while remaining:
        reached = remaining[:1]
        for node in reached:  # breadth first: the list grows
            reached += [other for other in remaining if other not in reached and _are_connected(containers[node], containers[other])]
        groups.append([node for node in remaining if node in reached])
        remaining = [node for node in remaining if node not in reached]
    return groups


def _are_connected(one: Container, other: Container) -> bool:
    return one.name in other.calls or other.name in one.calls


def select_used(users: Collection[str], candidates: Collection[str], containers: Mapping[str, Container]) -> list[str]:
    """Return the candidates that the users call or name, directly or through other containers, such as a proxy or a peer."""
    reached = list(users)
    for node in reached:  # breadth first: the list grows
        own = containers[node]
        for other, container in containers.items():
            is_peer = node in candidates and other in candidates and _are_connected(own, container)
            is_named = other in candidates and names_host(own, container)
            if other not in reached and (container.name in own.calls or is_peer or is_named):
                reached.append(other)
    return [node for node in candidates if node in reached]
