"""How the nodes of a run are replaced, added and removed, and how a cluster reports that.

A cluster emits the event `node-changed` for each change, whether a fault or a user's command made it. Its fields are `node`, `change` (a
`Change`), `basis` (a `Basis`), `took_s` (how long ago the change may have begun) and `says`.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping, Sequence
from typing import NamedTuple, Protocol

from splitbrain.harness.core.events.cluster import Basis
from splitbrain.harness.core.protocols.containers import Container, Launch

CONTAINER_REMOVED = "was removed"  # a `problem` in the event `left-broken`
IMAGE_NEED = "image:"  # a fault that needs an image lists this and the image's name in its `needs`


class Replacement(NamedTuple):
    """How a node's new container differs from its old one. `emptied` has the mounts to empty, and is None if the node keeps its data."""

    image: str = ""
    emptied: Sequence[str] | None = None
    launch: Launch | None = None
    launcher: bytes = b""  # the tracer's, to be put before the entry point
    keeps_restart_policy: bool = False  # with a launcher


class NodeEditor(Protocol):
    """Changes the containers of a disposable copy. Each method may raise Unsupported, with the reason, before it has changed anything.

    A fault awaits `after_emptying` once it has started nodes that Swarm would have emptied, and says whether no other has the data.
    """

    after_emptying: Callable[[bool], Awaitable[None]] | None

    async def inspect(self, node: str) -> Container:
        """Return the facts about a node's container. Refuse if it cannot be replaced."""
        ...

    async def runs_image(self, node: str, image: str) -> bool:
        """Return whether the node's container was made from this image."""
        ...

    async def find_data(self, node: str, named: Sequence[str]) -> Sequence[str]:
        """Return the paths of the mounts that have the node's data. If the user has `named` some, only check those."""
        ...

    async def replace(self, node: str, replacement: Replacement, basis: Basis) -> None:
        """Give a stopped node a new container, which is not started."""
        ...

    async def judge_start(self, node: str) -> str | None:
        """Return "" if a node's new container is healthy or has no check, None until it is, or else what it did, as a predicate."""
        ...

    async def start_successor(self, node: str, limit_s: float) -> None:
        """Start an equal container beside a running node, on the same volumes. Refuse if it exits, or does not become healthy in time."""
        ...

    async def adopt_successor(self, node: str, basis: Basis) -> None:
        """Let that container take the place of the node's own, which must have been stopped."""
        ...

    async def remove_successors(self) -> None:
        """Remove all such containers that have not been adopted."""
        ...

    async def add(self, like: str, data: Sequence[str], basis: Basis) -> str:
        """Start another container of this node's service, with empty volumes at the paths `data`. Return the new node's name."""
        ...

    async def remove(self, node: str, basis: Basis) -> None:
        """Remove a stopped node for good."""
        ...

    async def report_failure(self, node: str, basis: Basis) -> None:
        """Record that the node's new container did not begin to serve, which its image or settings may explain."""
        ...


def choose_basis(params: Mapping[str, object]) -> Basis:
    """Return the basis of a change that a schedule's line makes without the system's membership API."""
    return Basis.PROMISED if params.get("promised") else Basis.NONE
