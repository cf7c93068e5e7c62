"""Probes between ssh hosts: one host's agent sends, another's receives, and the harness combines the two results.

`probe.py` needs both ends of a path in one process, which is impossible between machines. Each datagram carries a nonce, so that late ones
from an earlier probe do not count. If a host's firewall drops our port, nothing arrives even before a fault, and the installed rule is the
only proof.
"""

from __future__ import annotations

import socket
import time
from collections.abc import Sequence
from typing import Any

from ..descriptors import wait_readable
from ..network.nft import normalize_address
from ..network.packet_sockets import BYPASS_MARK, SO_MARK

ROUNDS, ROUND_INTERVAL_S = 3, 0.008  # the first packet may wait for address resolution


class HostProbes:
    """This host's probe sockets: one for each address, kept until the next call of `listen`."""

    def __init__(self) -> None:
        self._sockets: dict[str, socket.socket] = {}

    def listen(self, addresses: Sequence[str]) -> dict[str, Any]:
        """Bind a socket to each address. Return {"ports": {address: port}, "failed": {address: reason}}."""
        for each in self._sockets.values():
            each.close()
        self._sockets = {}
        failed = {}
        for address in addresses:
            sock = socket.socket(socket.AF_INET6 if ":" in address else socket.AF_INET, socket.SOCK_DGRAM)
            sock.setblocking(False)
            try:
                sock.setsockopt(
                    socket.SOL_SOCKET, SO_MARK, BYPASS_MARK
                )  # bypass degraded links, so that a missing probe means a blocked link
                sock.bind((address, 0))
                self._sockets[address] = sock
            except OSError as error:
                sock.close()
                failed[address] = error.strerror or str(error)
        return {"ports": {address: each.getsockname()[1] for address, each in self._sockets.items()}, "failed": failed}

    def send(self, nonce: str, paths: Sequence[Sequence[Any]]) -> dict[str, Any]:
        """Send a few datagrams on each path (own address, peer's address, port). Return {"sent": [[source, destination, count]]}."""
        sent = {(str(source), str(destination)): 0 for source, destination, _ in paths}
        for round_index in range(ROUNDS):
            if round_index:
                time.sleep(ROUND_INTERVAL_S)
            for source, destination, port in paths:
                try:
                    self._sockets[source].sendto(bytes.fromhex(nonce), (destination, port))
                    sent[source, destination] += 1
                except (KeyError, OSError):
                    continue  # not sent, so the path is not verified as open
        return {"sent": [[source, destination, count] for (source, destination), count in sent.items()]}

    def collect(self, nonce: str, paths: Sequence[tuple[str, str]], wait_s: float) -> dict[str, Any]:
        """Wait up to `wait_s` for a datagram on each path (peer's address, own address). Return {"arrived": [[source, destination]]}."""
        wanted = set(paths)
        arrived: set[tuple[str, str]] = set()
        deadline = time.monotonic() + wait_s
        sockets = list(self._sockets.values())  # read even after the deadline, which a busy machine may pass before the first read
        while arrived != wanted and (readable := wait_readable(sockets, max(0.0, deadline - time.monotonic()))):
            for ready in readable:
                try:
                    data, sender = ready.recvfrom(64)
                except OSError:  # an ICMP error for an earlier datagram
                    continue
                path = (normalize_address(sender[0]), normalize_address(ready.getsockname()[0]))
                if data == bytes.fromhex(nonce) and path in wanted:
                    arrived.add(path)
        return {"arrived": sorted(arrived)}
