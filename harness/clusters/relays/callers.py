"""Finds the process at the other end of a local TCP connection, and from it the node that connected to a relay.

Nodes that share one network cannot be told apart by source address. So inet_diag (as used by `ss`) gives the inode of the caller's socket,
/proc gives the process that has it open, and two environment variables of that process give the run and the node. Without inet_diag the
list of all sockets is read instead. That takes a tenth of a second for a few thousand sockets, which is slow, because isolated nodes
reconnect many times a second.
"""

from __future__ import annotations

import contextlib
import socket
import struct

from splitbrain.harness.core.util.procfs import all_pids, list_open_files, read_environment

RUN_ENV_VAR, NODE_ENV_VAR = "SPLITBRAIN_RUN", "SPLITBRAIN_NODE"  # in the environment of each node's processes
SOCK_DIAG, BY_FAMILY, REQUEST = 4, 20, 1  # linux/netlink.h, linux/sock_diag.h
HEADER_SIZE, INODE_OFFSET = 16, 84  # length of a message's header; position of the inode in an answer
ANY_STATE, NO_COOKIE = 0xFFFFFFFF, b"\xff" * 8
SocketAddress = tuple[str, int]


class CallerResolver:
    """Maps incoming connections to the nodes of one run."""

    def __init__(self, run: str) -> None:
        self.run = run
        self.known: dict[int, str] = {}  # pid -> node of earlier callers, which are tried first
        self.has_inet_diag = False  # once inet_diag has worked, its "no such socket" can be trusted

    def node(self, peer: SocketAddress, us: SocketAddress) -> str | None:
        """Return the node whose process owns the socket at `peer`, the remote end of one of this process's connections.

        Return "" if the owner is not a node of this run, and None if the socket is already closed, so that its owner is unknown.
        """
        inode = self._inode(peer, us)
        others = (pid for pid in all_pids() if pid not in self.known)
        for pid in [*self.known, *others] if inode else ():
            with contextlib.suppress(OSError):
                if (environ := read_environment(pid)).get(RUN_ENV_VAR) == self.run and f"socket:[{inode}]" in list_open_files(pid):
                    self.known[pid] = environ.get(NODE_ENV_VAR, "")
                    return self.known[pid]
        return "" if inode and self._inode(peer, us) else None  # closed during the search

    def _inode(self, peer: SocketAddress, local: SocketAddress) -> int:
        inode = inode_from_inet_diag(peer, local)
        self.has_inet_diag = self.has_inet_diag or bool(inode)
        return inode if self.has_inet_diag else inode_from_proc(peer, local)


def inode_from_inet_diag(peer: SocketAddress, local: SocketAddress) -> int:
    """Return a socket's inode from inet_diag, or 0 if there is no such socket or inet_diag is unsupported."""
    # struct inet_diag_sockid: the two ports, the two addresses (padded to 16 bytes), the interface, and the cookie.
    ends = struct.pack("!HH4s12x4s12x4x8s", peer[1], local[1], socket.inet_aton(peer[0]), socket.inet_aton(local[0]), NO_COOKIE)
    request = struct.pack("=BBxxI", socket.AF_INET, socket.IPPROTO_TCP, ANY_STATE) + ends
    with contextlib.suppress(OSError), socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, SOCK_DIAG) as netlink:
        netlink.send(struct.pack("=IHHII", HEADER_SIZE + len(request), BY_FAMILY, REQUEST, 0, 0) + request)
        answer = netlink.recv(4096)
        # The header's message type is at offset 4. Any other type is an error, such as "no such socket".
        if struct.unpack_from("=H", answer, 4)[0] == BY_FAMILY:
            return int(struct.unpack_from("=I", answer, INODE_OFFSET)[0])
    return 0


def inode_from_proc(peer: SocketAddress, local: SocketAddress) -> int:
    """Return a socket's inode from /proc/self/net/tcp, or 0 if it is not listed."""
    with open("/proc/self/net/tcp") as file:
        _, found, rest = file.read().partition(f" {_hex(peer)} {_hex(local)} ")
    # The inode is the seventh column after the two addresses.
    return int(rest.split(maxsplit=7)[6]) if found else 0


def _hex(address: SocketAddress) -> str:
    return f"{int.from_bytes(socket.inet_aton(address[0]), 'little'):08X}:{address[1]:04X}"
