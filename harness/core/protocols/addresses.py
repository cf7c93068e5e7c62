"""How a run follows nodes whose addresses change.

A cluster normally starts a node at its previous address. A fault that does otherwise lists `MOVING_ADDRESSES` in its `needs`, and calls
`Cluster.release_addresses` before the start. Because of that need, each `Site.endpoint` of the run follows its node.
"""

from __future__ import annotations

from splitbrain.harness.core.protocols.optional import SiteDefaults, with_defaults
from splitbrain.harness.core.protocols.target import Node, Site

MOVING_ADDRESSES = "moving-addresses"


def list_present_addresses(node: Node, site: Site) -> tuple[str, ...]:
    """Return the node's addresses on all networks. One that is down keeps its last ones, until another node gets them."""
    return tuple(with_defaults(site, SiteDefaults).list_addresses(node))
