"""Finds containers that share another container's network or pid namespace, so that a fault on one also affects the other.

A container that joined a namespace, such as a sidecar, is called a guest here, and the container that it joined is its host. A guest has
its host's addresses and is partitioned with it. It loses its network when the host restarts, and it dies with the first process of a pid
namespace that it joined. A fault's record must therefore name both containers. All running containers are inspected, because Docker's list
shows only shared networks. They are identified by name, which survives recreation by compose.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import Any, NamedTuple

from docker.errors import NotFound

from splitbrain.harness.clusters.docker.engine.engine import ROLE, Engine
from splitbrain.harness.core.protocols.site import Node

THREADS = 16


class SharedNamespaces(NamedTuple):
    """The namespaces that running containers share.

    `network` and `processes` map a container to the one whose network or pid namespace it joined.
    """

    network: Mapping[str, str] = {}
    processes: Mapping[str, str] = {}

    def neighbours(self, name: str) -> list[str]:
        """Return the other containers in this container's network namespace."""
        owner = self.network.get(name, name)
        return sorted(({owner} | {guest for guest, host in self.network.items() if host == owner}) - {name})

    def dependents(self, name: str) -> dict[str, str]:
        """Return the containers that stop working when this one exits, each with the reason."""
        network_guests = {guest: f"it shares the network namespace of {name}" for guest, host in self.network.items() if host == name}
        return network_guests | {
            guest: f"it shares the process namespace of {name}" for guest, host in self.processes.items() if host == name
        }

    def groups(self, names: Collection[str]) -> list[list[str]]:
        """Group the named containers by the namespaces that they share, directly or indirectly. Omit groups of one."""
        merged_groups: list[set[str]] = []
        # Connected components: each (guest, host) pair merges all groups that contain either of them.
        for pair in [*self.network.items(), *self.processes.items()]:
            touched = [group for group in merged_groups if group & set(pair)]
            merged_groups = [group for group in merged_groups if group not in touched] + [set(pair).union(*touched)]
        return [sorted(group & set(names)) for group in merged_groups if len(group & set(names)) > 1]


class NodeSharedNamespaces:
    """`SharedNamespaces` in terms of a run's node names (n1, ...). Containers that are not nodes keep their own names."""

    def __init__(self, nodes: Sequence[Node], shared: SharedNamespaces) -> None:
        self._shared = shared
        self._labels = {node.name: node.label for node in nodes if node.label}
        self._names = {label: name for name, label in self._labels.items()}

    @property
    def groups(self) -> list[list[str]]:
        """The groups of nodes that share a network or pid namespace."""
        return [[self._names[name] for name in group] for group in self._shared.groups(self._names)]

    def neighbours(self, node: str) -> tuple[list[str], list[str]]:
        """Return the other nodes, and the other containers, in this node's network namespace."""
        containers = self._shared.neighbours(self._labels.get(node, node))
        return [self._names[name] for name in containers if name in self._names], [name for name in containers if name not in self._names]

    def fall_with(self, nodes: Sequence[str]) -> tuple[dict[str, str], dict[str, str]]:
        """Return the nodes and the other containers that stop working when these nodes exit, each with the reason."""
        reasons: dict[str, str] = {}
        pending = [self._labels.get(node, node) for node in nodes]
        while pending:
            for name, why in self._shared.dependents(pending.pop()).items():
                if name not in reasons and self._names.get(name) not in nodes:
                    reasons[name] = why
                    pending.append(name)
        dependent_nodes = {self._names[name]: why for name, why in reasons.items() if name in self._names}
        return dependent_nodes, {name: why for name, why in reasons.items() if name not in self._names}


def find_shared_namespaces(engine: Engine) -> SharedNamespaces:
    """Inspect all running containers and return the namespaces that they share. Docker's exceptions propagate."""
    listed = [each["Id"] for each in engine.api.containers() if (each.get("Labels") or {}).get(ROLE) in (None, "node")]
    with ThreadPoolExecutor(THREADS) as pool:
        inspections = [each for each in pool.map(lambda container_id: _inspect(engine, container_id), listed) if each]
    names = {each["Id"]: each["Name"].lstrip("/") for each in inspections}
    return SharedNamespaces(_namespace_owners(inspections, names, "NetworkMode"), _namespace_owners(inspections, names, "PidMode"))


def _inspect(engine: Engine, container_id: str) -> dict[str, Any]:
    try:
        return dict(engine.api.inspect_container(container_id))
    except NotFound:  # removed meanwhile
        return {}


def _namespace_owners(inspections: list[dict[str, Any]], names: Mapping[str, str], mode: str) -> dict[str, str]:
    """Map each container to the one whose namespace it joined, by name. `mode` is "NetworkMode" or "PidMode"."""
    hosts = {each["Id"]: str(each["HostConfig"].get(mode) or "").partition("container:")[2] for each in inspections}
    name_by_id_or_name = {**{name: name for name in names.values()}, **names}
    return {names[guest]: name_by_id_or_name[host] for guest, host in hosts.items() if host in name_by_id_or_name}
