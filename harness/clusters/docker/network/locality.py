"""Decides, without sending a packet, whether a container's address leads to that container from here.

Docker gives out the same addresses and the same `docker0` on every machine, and a forwarded Unix socket looks like a local Engine's. So
two things must be shown:

1. The Engine's network namespace is ours. The container's process exists here, and the runtime that started it is in our namespace.
2. Linux would send packets for the address straight to the container's bridge, and not to a VPN or a router.

A container on the host's network has no bridge, and any program may have its port. Only the forwarder can tell.
"""

from __future__ import annotations

import contextlib
import ipaddress
import os
import socket
import struct
from pathlib import Path

from splitbrain.harness.clusters.docker.network.inspector import ContainerSnapshot
from splitbrain.harness.core.util.procfs import read_stat

NEW_ROUTE, GET_ROUTE, REQUEST = 24, 26, 1  # linux/rtnetlink.h, linux/netlink.h
DESTINATION, INTERFACE, GATEWAY = 1, 4, 5  # attributes of a route
HEADER, ROUTE, ATTRIBUTE = struct.Struct("=IHHII"), struct.Struct("=BB10x"), struct.Struct("=HH")


def is_started_here(snapshot: ContainerSnapshot) -> bool:
    """Return True if the container runs on this Linux kernel, under a runtime in our network namespace."""
    with contextlib.suppress(OSError):
        stat = read_stat(snapshot.pid)
        if stat is not None and snapshot.container in Path(f"/proc/{snapshot.pid}/cgroup").read_text():
            # Only root may look at another user's ns/net. But each namespace has its own inodes for the files in net/.
            return os.path.samefile(f"/proc/{stat.parent}/net/dev", "/proc/thread-self/net/dev")
    return False


def has_ended(snapshot: ContainerSnapshot) -> bool:
    """Return True if a container that was started here has lost its first process. The Engine frees its address only after that."""
    return not os.path.exists(f"/proc/{snapshot.pid}")


def is_routed_to_bridge(snapshot: ContainerSnapshot) -> bool:
    """Return True if packets for the address of a container that was started here go to its own network."""
    bridges = [snapshot.bridges.get(network) for network, address in snapshot.addresses if address == snapshot.address]
    return bool(bridges) and find_interface(snapshot.address) in bridges


def find_interface(address: str) -> str:
    """Return the interface on which Linux would deliver a packet to the address, or "" if it has no route or needs a gateway."""
    packed = ipaddress.ip_address(address).packed
    family = socket.AF_INET6 if ":" in address else socket.AF_INET
    request = ROUTE.pack(family, 8 * len(packed)) + ATTRIBUTE.pack(ATTRIBUTE.size + len(packed), DESTINATION) + packed
    with contextlib.suppress(OSError), socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, socket.NETLINK_ROUTE) as netlink:
        netlink.send(HEADER.pack(HEADER.size + len(request), GET_ROUTE, REQUEST, 0, 0) + request)
        route = _parse_route(netlink.recv(4096))
        if INTERFACE in route and GATEWAY not in route:
            return socket.if_indextoname(struct.unpack("=I", route[INTERFACE])[0])
    return ""


def _parse_route(answer: bytes) -> dict[int, bytes]:
    """Return the attributes of the route in a netlink message. An error has none."""
    length, kind, *_ = HEADER.unpack_from(answer)
    attributes, offset = {}, HEADER.size + ROUTE.size
    while kind == NEW_ROUTE and offset < length:
        size, name = ATTRIBUTE.unpack_from(answer, offset)
        attributes[name] = answer[offset + ATTRIBUTE.size : offset + size]
        offset += (size + 3) // 4 * 4  # attributes are aligned to four bytes
    return attributes
