"""Tells the connections of a run's own processes from all others that reach a port on loopback.

Every user of this machine can connect to such a port, and so can a container on the host's network, even with our user id. A caller is
therefore admitted only if its socket is open in the run's process or in a descendant, such as a client program.
"""

from __future__ import annotations

import contextlib
import os
import subprocess

from splitbrain.harness.clusters.clients.unix_sockets import is_own_connection
from splitbrain.harness.clusters.relays.callers import SocketAddress, inode_from_inet_diag
from splitbrain.harness.core.util.platforms import is_linux
from splitbrain.harness.core.util.procfs import descendants, list_open_files, read_sockets, read_stat

QUERY_TIMEOUT_S = 10.0


class OwnCallers:
    """The process `root` and its descendants."""

    def __init__(self, root: int) -> None:
        self._root = root
        self._known: set[tuple[int, int]] = set()  # the descendants at the last search, with their start times, since pids are reused

    def include(self, peer: SocketAddress, listener: SocketAddress) -> bool:
        """Return whether one of them holds the socket that is connected from `peer` to `listener`; False if that cannot be told."""
        if not is_linux():
            return is_own_connection(peer, listener) or self._ask_lsof(peer, listener)
        inode = inode_from_inet_diag(peer, listener) or _search_inode(peer, listener)
        if not inode:
            return False
        if _holds(self._root, inode) or self._is_held_by_known(inode):
            return True
        self._known = {(pid, _read_start(pid)) for pid in descendants([self._root])}
        return self._is_held_by_known(inode)

    def _is_held_by_known(self, inode: int) -> bool:
        return any(_holds(pid, inode) and _read_start(pid) == started for pid, started in self._known)

    def _ask_lsof(self, peer: SocketAddress, listener: SocketAddress) -> bool:
        connection = "n{}:{}->{}:{}".format(*peer, *listener)
        # lsof prints a line "pPID" for each process, and then a line "nOWN->PEER" for each of its sockets.
        lines = _query("lsof", "-nPw", "-a", "-p", ",".join(self._list_with_ps()), f"-iTCP:{peer[1]}", "-Fn")
        return connection in lines

    def _list_with_ps(self) -> list[str]:
        rows = [line.split() for line in _query("ps", "-A", "-o", "pid=", "-o", "ppid=")]
        family = [str(self._root)]
        for member in family:  # breadth first: the list grows
            family += [pid for pid, parent in rows if parent == member]
        return family


def _search_inode(peer: SocketAddress, listener: SocketAddress) -> int:
    """Return the inode of the caller's socket, or 0. This is the slow way, for a Linux kernel without inet_diag."""
    return next((int(each.inode) for each in read_sockets(("tcp", "tcp6")) if (each.own, each.peer) == (peer, listener)), 0)


def _holds(pid: int, inode: int) -> bool:
    with contextlib.suppress(OSError):  # it has exited, or has become another user's
        return f"socket:[{inode}]" in list_open_files(pid)
    return False


def _read_start(pid: int) -> int:
    with contextlib.suppress(OSError):
        if stat := read_stat(pid):
            return stat.started
    return 0


def _query(*argv: str) -> list[str]:
    """Return the lines that a program prints, or none if it cannot be run."""
    env = {**os.environ, "PATH": f"{os.environ.get('PATH', os.defpath)}:/usr/sbin"}  # where macOS has lsof
    try:
        done = subprocess.run(argv, env=env, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=QUERY_TIMEOUT_S, check=False)
    except (OSError, subprocess.TimeoutExpired):
        return []
    return done.stdout.splitlines()
