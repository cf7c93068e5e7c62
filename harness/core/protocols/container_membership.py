"""How the nodes of a copy join and leave their system. Only built-in targets know that."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Protocol, runtime_checkable

from splitbrain.harness.core.protocols.containers import Container, Launch
from splitbrain.harness.core.protocols.site import Access
from splitbrain.harness.core.protocols.target import Membership, Target


class ContainerMembership(Membership, Protocol):
    """The `Membership` of a copy, whose containers the user has configured. An instance serves one change."""

    async def identify(self, accesses: Sequence[Access]) -> None:
        """Learn which member each node is. This is called first, while all of them serve."""
        ...

    def check_launch(self, container: Container) -> None:
        """Raise Unsupported if `adapt_launch` could not make this container join."""
        ...

    def adapt_launch(self, launch: Launch) -> Launch:
        """Return how the node that `join` has announced must start."""
        ...


@runtime_checkable
class HasContainerMembership(Protocol):
    """A target that can tell its system when a container of a copy joins or leaves."""

    def container_membership(self) -> ContainerMembership | None:
        """Return how the nodes of a copy join and leave."""
        ...


def get_container_membership(target: Target) -> ContainerMembership | None:
    """Return how the nodes of a copy join and leave. With None, their containers are changed without telling the system."""
    return target.container_membership() if isinstance(target, HasContainerMembership) else None
