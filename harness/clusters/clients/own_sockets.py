"""Tells the harness's own listeners from other servers on this machine."""

from __future__ import annotations

import contextlib
import os
import socket
import stat

from splitbrain.harness.clusters.clients.redirect import relay_addresses


def is_own_address(host: str, port: int) -> bool:
    """Return True if the client relay or a TCP socket of this process has this address."""
    if (host, port) in relay_addresses:
        return True
    for descriptor in map(int, os.listdir("/dev/fd")):
        with contextlib.suppress(OSError):  # closed meanwhile
            if not stat.S_ISSOCK(os.fstat(descriptor).st_mode):
                continue
            with socket.socket(fileno=os.dup(descriptor)) as duplicate:
                if duplicate.type == socket.SOCK_STREAM and duplicate.getsockname()[:2] == (host, port):
                    return True
    return False
