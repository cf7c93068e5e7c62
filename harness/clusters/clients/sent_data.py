"""Reads how much the run's own processes have sent on each of their TCP connections. Like `ss -ti`, this needs Linux, but no root."""

from __future__ import annotations

import contextlib
import os
import socket
import struct
from collections.abc import Iterator, Mapping
from typing import NamedTuple

from splitbrain.harness.clusters.relays.callers import BY_FAMILY, REQUEST, SOCK_DIAG
from splitbrain.harness.core.util.procfs import IPV4_MAPPED, SocketAddress, all_pids, descendants, list_open_files

DUMP, INFO, ONLY_ESTABLISHED = 0x300, 2, 1 << 1  # linux/netlink.h, linux/inet_diag.h
HEADER, ATTRIBUTE = struct.Struct("=IHHII"), struct.Struct("=HH")
MESSAGE = struct.Struct("=4x2s2s16s16s28xI")  # struct inet_diag_msg: both ports, both addresses, and the inode
DATA_SEGMENTS = struct.Struct("=156xI")  # tcpi_data_segs_out in struct tcp_info


class Connection(NamedTuple):
    """An established connection, and the number of segments with data that this end has sent."""

    inode: int
    own: SocketAddress
    peer: SocketAddress
    segments: int


def list_outgoing_connections() -> list[Connection]:
    """Return the connections of this process and its descendants, except those among them, as to a relay."""
    connections = _read_connections()
    ours = [each for pid in (os.getpid(), *descendants([os.getpid()])) for each in _list_held(pid, connections)]
    own_ends = {each.own for each in ours}
    return [each for each in ours if each.peer not in own_ends]


def list_onward_peers(server: SocketAddress) -> set[SocketAddress]:
    """Return the peers of the processes that serve an address of this machine, as far as this user may see them."""
    connections = _read_connections()
    by_process = (_list_held(pid, connections) for pid in all_pids())
    return {each.peer for held in by_process if any(each.own == server for each in held) for each in held}


def _list_held(pid: int, connections: Mapping[str, Connection]) -> list[Connection]:
    try:
        return [connections[file] for file in list_open_files(pid) if file in connections]
    except OSError:  # it has exited, or is another user's
        return []


def _read_connections() -> dict[str, Connection]:
    """Return this machine's connections, by the text of a descriptor's link to them."""
    return {f"socket:[{each.inode}]": each for family in (socket.AF_INET, socket.AF_INET6) for each in _dump(family)}


def _dump(family: int) -> Iterator[Connection]:
    """Yield all connections of one address family, or none if Linux was built without inet_diag."""
    request = struct.pack("=BBBxI48x", family, socket.IPPROTO_TCP, 1 << (INFO - 1), ONLY_ESTABLISHED)
    with contextlib.suppress(OSError), socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, SOCK_DIAG) as netlink:
        netlink.send(HEADER.pack(HEADER.size + len(request), BY_FAMILY, REQUEST | DUMP, 0, 0) + request)
        unread = b""
        while unread := unread or netlink.recv(1 << 16):
            length, kind, *_ = HEADER.unpack_from(unread)
            if kind != BY_FAMILY:  # the end, or an error
                return
            yield _parse_connection(family, unread[HEADER.size : length])
            unread = unread[length:]


def _parse_connection(family: int, message: bytes) -> Connection:
    own_port, peer_port, own_host, peer_host, inode = MESSAGE.unpack_from(message)
    segments, offset = 0, MESSAGE.size
    while offset < len(message):
        size, name = ATTRIBUTE.unpack_from(message, offset)
        if name == INFO and size >= ATTRIBUTE.size + DATA_SEGMENTS.size:
            (segments,) = DATA_SEGMENTS.unpack_from(message, offset + ATTRIBUTE.size)
        offset += (size + 3) // 4 * 4  # attributes are aligned to four bytes
    return Connection(inode, _parse_address(family, own_host, own_port), _parse_address(family, peer_host, peer_port), segments)


def _parse_address(family: int, host: bytes, port: bytes) -> SocketAddress:
    host = host[:4] if family == socket.AF_INET else host.removeprefix(IPV4_MAPPED)
    return socket.inet_ntop(socket.AF_INET if len(host) == 4 else socket.AF_INET6, host), int.from_bytes(port, "big")
