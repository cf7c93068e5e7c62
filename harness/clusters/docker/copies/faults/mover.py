"""The `AddressMover` of a copy."""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections.abc import Sequence

from docker.errors import APIError

from splitbrain.harness.clusters.docker.attached.roster import ChangingCluster
from splitbrain.harness.clusters.docker.copies.faults.placeholders import Placeholder, take_address
from splitbrain.harness.clusters.docker.engine.engine import Engine, format_api_error, run_labels
from splitbrain.harness.clusters.docker.network.address_restore import NetworkAddresses
from splitbrain.harness.clusters.docker.nodes.nodes import NodeContainers
from splitbrain.harness.core.errors import SplitbrainError, Unsupported
from splitbrain.harness.core.events.faults import Mechanism
from splitbrain.harness.core.protocols.addresses import ADDRESS_EFFECT, ONLY_IN_COPY, Move


def describe_moving(engine: Engine, is_copy: bool) -> Mechanism:
    """Return how addresses are changed, or why they cannot be."""
    if not is_copy:
        return Mechanism(ADDRESS_EFFECT, works=False, why=ONLY_IN_COPY)
    if engine.is_podman:
        return Mechanism(ADDRESS_EFFECT, works=False, why="Podman does not give a placeholder the address that has just become free")
    return Mechanism(ADDRESS_EFFECT, "a placeholder container takes the old address")


class CopyMover:
    """`AddressMover` describes the methods."""

    def __init__(self, engine: Engine, cluster: ChangingCluster, containers: NodeContainers) -> None:
        self._engine, self._cluster, self._containers = engine, cluster, containers
        self._labels = run_labels(cluster.run_id, cluster.spec.owner_pid, "holds")
        self._placeholders: dict[str, list[Placeholder]] = {}  # by the node whose addresses they have

    def explain_unmovable(self, node: str) -> str:
        if self._list_dynamic(node):
            return ""
        return "its address is fixed" if self._containers.snapshots[node].came_from else "it has no address of its own"

    def _list_dynamic(self, node: str) -> list[NetworkAddresses]:
        return [home for home in self._containers.snapshots[node].came_from if home.is_movable]

    async def take_addresses(self, node: str) -> Sequence[str]:
        await asyncio.to_thread(self._replace_placeholders, node)
        await self._cluster.release_addresses([node])
        return [placeholder.former.addresses[0] for placeholder in self._placeholders[node]]

    def _replace_placeholders(self, node: str) -> None:
        """Those of an earlier move are removed, or a long run would fill the subnet."""
        with self._engine.translate_errors(f"occupying the address of {node}"):
            self._remove_placeholders(node)
            try:
                for home in self._list_dynamic(node):
                    placeholder = take_address(self._engine, self._labels, home)
                    self._placeholders.setdefault(node, []).append(placeholder)
            except APIError as error:  # such as a full subnet
                self._remove_placeholders(node)
                raise Unsupported(f"a placeholder did not start: {format_api_error(error)}") from error
            except Unsupported:
                self._remove_placeholders(node)
                raise

    def _remove_placeholders(self, node: str) -> None:
        for placeholder in self._placeholders.pop(node, ()):
            placeholder.remove()

    async def list_moves(self) -> Sequence[Move]:
        return [await asyncio.to_thread(self._read_move, node, placeholders) for node, placeholders in list(self._placeholders.items())]

    def _read_move(self, node: str, placeholders: Sequence[Placeholder]) -> Move:
        calls: dict[str, list[float]] = {}
        with self._engine.translate_errors(f"looking for callers of the old address of {node}"):
            for placeholder in placeholders:
                for container, ages_s in placeholder.read_calls().items():
                    caller = self._name_node(container)
                    calls[caller] = sorted([*calls.get(caller, ()), *ages_s], reverse=True)
        old = {placeholder.former.network: placeholder.former.addresses[0] for placeholder in placeholders}
        snapshot = self._containers.snapshots[node]
        new = [home.addresses[0] for home in snapshot.came_from if home.network in old]
        return Move(node, list(old.values()), new, calls, time.time() - self._engine.to_local_time(snapshot.started))

    def _name_node(self, container: str) -> str:
        return next((node.name for node in self._cluster.nodes if node.label == container), container)

    def close(self) -> None:
        """Remove the placeholders. This blocks."""
        with contextlib.suppress(SplitbrainError), self._engine.translate_errors("removing placeholders"):  # the run's end tries again
            for node in list(self._placeholders):
                self._remove_placeholders(node)
