"""Decides at which addresses each container is started again (`ContainerSnapshot.came_from`)."""

from __future__ import annotations

from splitbrain.harness.clusters.docker.network.address_restore import NetworkAddresses
from splitbrain.harness.clusters.docker.network.inspector import ContainerSnapshot


class HomeAddresses:
    """A container keeps the addresses with which it was first seen running, unless they are released."""

    def __init__(self) -> None:
        self._released: dict[str, str] = {}  # node -> the time of its last start before the release

    def release(self, node: str, snapshot: ContainerSnapshot) -> None:
        """Let the Engine choose the node's addresses at its next start. From then on, it keeps those that it had last."""
        self._released[node] = snapshot.started

    def choose(self, node: str, before: ContainerSnapshot | None, now: ContainerSnapshot) -> tuple[NetworkAddresses, ...]:
        """Return the addresses for the node's next start, given its previous snapshot and a new one. Without any, the Engine chooses."""
        is_same_container = before is not None and before.container == now.container
        earlier = before.came_from if before is not None and is_same_container else ()
        if node not in self._released:
            return earlier or now.homes
        if now.started == self._released[node]:
            return ()
        return now.homes or earlier  # its restart policy may start it several times
