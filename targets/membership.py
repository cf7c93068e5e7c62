"""Compares the members that servers list with the nodes under test. No name is resolved: it means something only inside the project."""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence

from splitbrain.harness.core.protocols.site import Node

ADDRESS = re.compile(r"(?:\w+://)?(?:[^@/]*@)?(?:\[(?P<six>[^\]]*)\]|(?P<host>[^:/]*))(?::\d+)*(?:/.*)?")


def parse_host(member: str) -> str:
    """Return the host in `host`, `host:port`, `name@host` or a URL."""
    match = ADDRESS.fullmatch(member)
    if match is None:  # an IPv6 address without brackets
        return member
    return match["six"] or match["host"] or ""


def is_address_of(member: str, node: Node) -> bool:
    """Return whether a member's address has one of the node's names or addresses."""
    names = [node.label, node.role, *node.also]
    if node.instance is not None:
        names += [*node.instance.addresses, *node.instance.host_names]
    host = parse_host(member).lower()
    return any(name.lower() in (host, host.partition(".")[0]) for name in names if name)


def list_absent_members(members: Iterable[str], nodes: Sequence[Node]) -> tuple[str, ...]:
    """Return the hosts of the members that are none of these nodes. `members` has one address for each, those of the nodes included.

    A node may announce an address that is not its container's, such as a published port. So members count as absent only if there are more
    unknown addresses than nodes that they could stand for. The names of servers that are given by URL are unknown, so none is absent there.
    """
    if any(node.instance is None for node in nodes):
        return ()
    addresses = set(filter(parse_host, members))
    unknown = [each for each in addresses if not any(is_address_of(each, node) for node in nodes)]
    unlisted = [node for node in nodes if not any(is_address_of(each, node) for each in addresses)]
    if len(unknown) <= len(unlisted):
        return ()
    return tuple(sorted(set(map(parse_host, unknown))))
