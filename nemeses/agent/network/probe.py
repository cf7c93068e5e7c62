"""Checks whether packets get through, by sending UDP probes between the nodes' network namespaces.

A rule may read back correctly and still have no effect, for example on the wrong bridge. Only a packet that fails to arrive proves that a
link is blocked. The nodes' own traffic cannot prove it, since an idle pair may send nothing for a second. Delivery between namespaces of
one host takes far less than ABSENCE_WAIT_S, so a probe that has not arrived by then was dropped.
"""

from __future__ import annotations

import os
import socket
import time
from collections.abc import Container, Iterable
from typing import NamedTuple

from ..busy import scale_timeout
from ..descriptors import wait_readable
from .netns import in_netns

ARRIVAL_TIMEOUT_S = 0.15  # the first packet may wait for address resolution
ABSENCE_WAIT_S = 0.08
ROUNDS = 4  # probes per path, spread over the wait


class ProbePath(NamedTuple):
    """A directed path from an address in one network namespace to an address in another."""

    source: str
    destination: str
    source_netns: str
    destination_netns: str


class ProbeResult(NamedTuple):
    """The paths on which probes arrived, the number sent on each path, and why some paths could not be tried."""

    arrived: set[ProbePath]
    sent: dict[ProbePath, int]
    failed: dict[ProbePath, str]


def can_probe(address: str) -> bool:
    """Return False for link-local addresses, which are unusable without an interface. They are blocked but not probed."""
    return not address.lower().startswith("fe80")


def probe(paths: Iterable[ProbePath], expect_arrival: bool) -> ProbeResult:
    """Probe all paths at once. Wait up to ARRIVAL_TIMEOUT_S if the probes are expected to arrive, otherwise ABSENCE_WAIT_S."""
    unique_paths = list(dict.fromkeys(paths))
    result = ProbeResult(set(), {}, {})
    sockets: dict[tuple[str, str], socket.socket] = {}
    try:
        for path in unique_paths:
            try:
                _open(sockets, path.source_netns, path.source)
                _open(sockets, path.destination_netns, path.destination)
            except OSError as error:
                result.failed[path] = f"{path.source} to {path.destination}: {error.strerror or error}"
        _exchange([path for path in unique_paths if path not in result.failed], sockets, result, expect_arrival)
    finally:
        for each in sockets.values():
            each.close()
    return result


def refresh_neighbours(paths: Iterable[ProbePath], faulty: Container[tuple[str, str]]) -> None:
    """Have each path's destination contact its source, unless that direction is among the `faulty` address pairs.

    A restarted container may have a new MAC address. Until it contacts a peer, that peer can go on sending to the old one for half a
    minute, so its probes would be lost on a healthy link.
    """
    backwards = [ProbePath(path.destination, path.source, path.destination_netns, path.source_netns) for path in paths]
    probe([path for path in backwards if (path.source, path.destination) not in faulty], expect_arrival=True)


def _open(sockets: dict[tuple[str, str], socket.socket], netns: str, address: str) -> None:
    if (netns, address) in sockets:
        return
    with in_netns(netns):
        sock = socket.socket(socket.AF_INET6 if ":" in address else socket.AF_INET, socket.SOCK_DGRAM)
    try:
        sock.setblocking(False)
        sock.bind((address, 0))
    except OSError:
        sock.close()
        raise
    sockets[netns, address] = sock


def _exchange(paths: list[ProbePath], sockets: dict[tuple[str, str], socket.socket], result: ProbeResult, expect_arrival: bool) -> None:
    """Send the probes and collect them. Each carries its path's index, and a nonce that distinguishes it from earlier calls' probes."""
    nonce = os.urandom(8)
    wait_s = scale_timeout(ARRIVAL_TIMEOUT_S) if expect_arrival else ABSENCE_WAIT_S
    listening = {sockets[path.destination_netns, path.destination] for path in paths}
    start = time.monotonic()
    for round_index in range(ROUNDS):
        for index, path in enumerate(paths):
            if path in result.arrived:
                continue
            target = sockets[path.destination_netns, path.destination].getsockname()
            try:
                sockets[path.source_netns, path.source].sendto(nonce + index.to_bytes(4, "big"), target)
                result.sent[path] = result.sent.get(path, 0) + 1
            except OSError as error:
                result.failed.setdefault(path, f"{path.source} to {path.destination}: {error.strerror or error}")
        _listen(paths, listening, nonce, result, start + wait_s * (round_index + 1) / ROUNDS)
        if len(result.arrived) == len(paths):
            return


def _listen(paths: list[ProbePath], listening: set[socket.socket], nonce: bytes, result: ProbeResult, deadline: float) -> None:
    """Collect probes until the deadline. Read waiting ones even after it, because on a busy machine it may pass before the first read."""
    while len(result.arrived) < len(paths) and (readable := wait_readable(listening, max(0.0, deadline - time.monotonic()))):
        for ready in readable:
            try:
                data = ready.recv(64)
            except OSError:  # an ICMP error for an earlier send
                continue
            if data[:8] == nonce and len(data) == 12:
                result.arrived.add(paths[int.from_bytes(data[8:], "big")])
