"""Lists and destroys the TCP sockets of a pod through sock_diag(7), as `ss` and `ss -K` do, and probes Services with them.

Forged RSTs (`host_resets.py`) do not reach another pod, because kube-proxy drops packets that conntrack finds invalid. Destroying a socket
makes Linux itself send the RST.

A Service forwards only its own ports, so it is probed with connections to them. The receiver may see any source address and port. It
recognises our connections by their maximum segment size, which no translation changes.
"""

from __future__ import annotations

import contextlib
import errno
import socket
import struct
import time
from collections.abc import Sequence
from typing import Any, NamedTuple

from ..descriptors import wait_writable
from ..links.host_resets import HostResets
from ..links.resets import TcpConnection
from ..network.netlink import ACK, DUMP, SOCK_DIAG, exchange, open_netlink, parse_attributes
from ..network.packet_sockets import BYPASS_MARK, SO_MARK

SOCK_DIAG_BY_FAMILY, SOCK_DESTROY = 20, 21
ESTABLISHED_ONLY, INET_DIAG_INFO = 1 << 1, 2
SOCKET_ID_SIZE, MESSAGE_SIZE, SEND_MSS_OFFSET = 48, 72, 16  # struct inet_diag_sockid, struct inet_diag_msg, tcp_info.tcpi_snd_mss
IPV4_MAPPED = bytes(10) + b"\xff\xff"


class Socket(NamedTuple):
    """An established socket. `identity` is the Linux kernel's, and `mss` the largest segment that it sends."""

    connection: TcpConnection
    family: int
    identity: bytes
    mss: int


def _request(kind: int, flags: int, family: int, identity: bytes) -> list[bytes]:
    """Send a struct inet_diag_req_v2, and return the messages of the reply. Raise OSError if it is an error."""
    body = struct.pack("=BBBxI", family, socket.IPPROTO_TCP, 1 << (INET_DIAG_INFO - 1), ESTABLISHED_ONLY) + identity
    with open_netlink(SOCK_DIAG) as netlink:
        return exchange(netlink, kind, flags, body)


def _format_address(family: int, raw: bytes) -> str:
    if family == socket.AF_INET or raw.startswith(IPV4_MAPPED):
        return socket.inet_ntop(socket.AF_INET, raw[:4] if family == socket.AF_INET else raw[12:])
    return socket.inet_ntop(socket.AF_INET6, raw)


def list_sockets() -> list[Socket]:
    """Return the established TCP sockets of the current network namespace. Raise OSError on failure."""
    sockets = []
    for family in (socket.AF_INET, socket.AF_INET6):
        for message in _request(SOCK_DIAG_BY_FAMILY, DUMP, family, bytes(SOCKET_ID_SIZE)):
            own_port, peer_port, own, peer = struct.unpack_from("!HH16s16s", message, 4)
            connection = TcpConnection(_format_address(family, own), own_port, _format_address(family, peer), peer_port)
            info = parse_attributes(message[MESSAGE_SIZE:]).get(INET_DIAG_INFO, bytes(SEND_MSS_OFFSET + 4))
            sockets.append(Socket(connection, family, message[4 : 4 + SOCKET_ID_SIZE], struct.unpack_from("=I", info, SEND_MSS_OFFSET)[0]))
    return sockets


class PodSockets:
    """This pod's commands for resets and for probes through Services."""

    def __init__(self) -> None:
        self._probes: list[socket.socket] = []
        self.commands = {
            "reset-far": lambda request: self.reset([TcpConnection(*each) for each in request["connections"]]),
            "service-connect": lambda request: self.connect(request["to"], request["mss"], request["wait_s"]),
            "service-accepted": lambda request: {"mss": sorted({each.mss for each in list_sockets()})},
        }

    def reset(self, connections: Sequence[TcpConnection]) -> dict[str, Any]:
        """Destroy our ends of these connections. If the Linux kernel cannot (CONFIG_INET_DIAG_DESTROY), forge RSTs instead."""
        try:
            doomed = [each for each in list_sockets() if each.connection in connections]
            for each in doomed:
                with contextlib.suppress(FileNotFoundError):  # the other end's RST came first
                    _request(SOCK_DESTROY, ACK, each.family, each.identity)
        except OSError as error:
            if error.errno not in (errno.EOPNOTSUPP, errno.EPROTONOSUPPORT, errno.ENOENT):
                raise
            return HostResets(()).reset(connections)
        return {"told": len(doomed)}

    def connect(self, destinations: Sequence[Sequence[Any]], mss: int, wait_s: float) -> dict[str, Any]:
        """Connect to each (address, port), waiting up to `wait_s`. The connections carry no data, and stay open until the next call."""
        for each in self._probes:
            each.close()
        self._probes = []
        for address, port in destinations:
            with contextlib.suppress(OSError):
                probe = socket.socket(socket.AF_INET6 if ":" in address else socket.AF_INET, socket.SOCK_STREAM | socket.SOCK_NONBLOCK)
                self._probes.append(probe)
                probe.setsockopt(socket.SOL_SOCKET, SO_MARK, BYPASS_MARK)  # bypass degraded links
                probe.setsockopt(socket.IPPROTO_TCP, socket.TCP_MAXSEG, mss)
                probe.connect_ex((address, port))
        pending, deadline = set(self._probes), time.monotonic() + wait_s
        while pending and (remaining_s := deadline - time.monotonic()) > 0:
            pending -= set(wait_writable(pending, remaining_s))
        for each in pending:  # or it would be retransmitted, and counted as the pod's own packet
            each.close()
        return {}
