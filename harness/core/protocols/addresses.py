"""How a run gives nodes other addresses, and follows them there.

A cluster normally starts a node at its previous address. A fault that does otherwise lists `MOVING_ADDRESSES` in its `needs`, and calls
`Cluster.release_addresses` before the start. Because of that need, each `Site.endpoint` of the run follows its node.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import NamedTuple, Protocol

from splitbrain.harness.core.protocols.optional import SiteDefaults, with_defaults
from splitbrain.harness.core.protocols.site import Node, Site

MOVING_ADDRESSES = "moving-addresses"
ADDRESS_EFFECT = "address"  # a cluster with a `mover` has it
ONLY_IN_COPY = "only the containers of a copy get new addresses: --compose FILE"


class Move(NamedTuple):
    """A node that was given new addresses. `old` are those that it has lost, and `new` their replacements.

    `calls` maps each node that has sent something to an old address to how many seconds ago it did, the latest last.
    A container that is no node has its own name there. `age_s` is the time since the node's last start.
    """

    node: str
    old: Sequence[str]
    new: Sequence[str]
    calls: Mapping[str, Sequence[float]]
    age_s: float


class AddressMover(Protocol):
    """Gives the nodes of a disposable copy new addresses, and observes who fails to follow."""

    def explain_unmovable(self, node: str) -> str:
        """Return why a node cannot get another address, or ""."""
        ...

    async def take_addresses(self, node: str) -> Sequence[str]:
        """Occupy the addresses of a stopped node, so that it starts with others, and return them. Raise Unsupported if that fails."""
        ...

    async def list_moves(self) -> Sequence[Move]:
        """Return the last move of each node."""
        ...


def list_present_addresses(node: Node, site: Site) -> tuple[str, ...]:
    """Return the node's addresses on all networks. One that is down keeps its last ones, until another node gets them."""
    return tuple(with_defaults(site, SiteDefaults).list_addresses(node))
