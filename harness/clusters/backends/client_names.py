"""Names for groups of clients in the (source, destination) pairs of a partition: all clients, or the clients of one node.

Schedules, evidence and the relay all use these names. They contain a space, so they cannot clash with the name of a node or container.
"""

from __future__ import annotations

from collections.abc import Iterable

EFFECT = "clients"  # the effect required by a fault that isolates only clients
ALL_CLIENTS = "all clients"
_CLIENTS_PREFIX = "clients of "


def clients_of(node: str) -> str:
    """Return the name of the group of clients that belong to this node."""
    return _CLIENTS_PREFIX + node


def is_client_group(name: str) -> bool:
    """Return True if the name refers to a group of clients rather than a node."""
    return name == ALL_CLIENTS or name.startswith(_CLIENTS_PREFIX)


def node_of_clients(name: str) -> str:
    """Return the node whose clients the name refers to, or "" for all clients."""
    return "" if name == ALL_CLIENTS else name.removeprefix(_CLIENTS_PREFIX)


def involves_clients(pairs: Iterable[Iterable[str]]) -> bool:
    """Return True if any of the pairs names a group of clients."""
    return any(is_client_group(end) for pair in pairs for end in pair)
