"""Probe bursts between ssh hosts: one host's agent sends, another's checks what arrived, and the harness combines the results.

A burst is a series of numbered UDP probes that measures a link; the commands call it a "train". `measure.py` needs both ends of a path and
a single clock, but machines have separate agents and clocks. So each burst includes baseline probes with the mark `BYPASS_MARK`, which
bypass our degraded links. The fastest of them gives the clock difference plus the normal delay, and that is subtracted from the others.

Linux timestamps each arrival, so a busy agent does not distort the result. If a firewall drops our ports, that is reported.
"""

from __future__ import annotations

import contextlib
import socket
import struct
import time
from collections.abc import Sequence
from typing import Any, NamedTuple

from ..network.packet_sockets import BYPASS_MARK, SO_MARK
from .measure import (
    GRACE_S,
    PROBE_HEADER,
    PROBE_INTERVAL_S,
    Arrivals,
    Burst,
    burst_for,
    compute_longest_transit_s,
    describe_mismatch,
    describe_unhealthy,
    is_conclusive,
    open_probe_socket,
)
from .quality import Quality, parse_quality

TIMESTAMP = 35  # SO_TIMESTAMPNS
BASELINE_FLAG = 1 << 31  # set in the number of a baseline probe
INITIAL_BASELINES, BASELINE_INTERVAL = 4, 16  # the first 4 probes, and every 16th, are accompanied by a baseline probe
ABANDONED_AFTER_S = 30.0  # after this long, whoever requested the burst is assumed to be gone
SLACK_S = 0.005  # a probe may seem to arrive this much before it was sent, because the clock difference is estimated


class ReceivedProbe(NamedTuple):
    """A received probe. `sent_at` is on the sender's clock and `at`, its arrival, on ours. `whole` says that it is not corrupted."""

    number: int
    sent_at: float
    at: float
    whole: bool


class HostBursts:
    """This host's ends of the current bursts, by nonce. No call waits for arrivals, so the agent can do other work meanwhile."""

    def __init__(self) -> None:
        self._readers: dict[str, tuple[float, dict[str, socket.socket]]] = {}  # nonce -> (start time, address -> socket)
        self._received: dict[str, dict[int, list[ReceivedProbe]]] = {}  # nonce -> path index -> its probes
        self.commands = {
            "train-listen": lambda request: self.listen(request["nonce"], request["addresses"]),
            "train-send": lambda request: self.send(bytes.fromhex(request["nonce"]), request["paths"]),
            "train-heard": lambda request: self.collect(request["nonce"], request["paths"], request["whole"], request["last"]),
        }

    def listen(self, nonce: str, addresses: Sequence[str]) -> dict[str, Any]:
        """Bind a socket to each address until `collect` has a result. Return {"ports": {address: port}}, omitting those that fail."""
        for old in [old for old, (since, _) in self._readers.items() if time.monotonic() - since > ABANDONED_AFTER_S]:
            self._close(old)
        readers: dict[str, socket.socket] = {}
        self._readers[nonce], self._received[nonce] = (time.monotonic(), readers), {}
        for address in addresses:
            with contextlib.suppress(OSError):
                readers[address] = open_probe_socket("", address)
                readers[address].setsockopt(socket.SOL_SOCKET, TIMESTAMP, 1)
        return {"ports": {address: each.getsockname()[1] for address, each in readers.items()}}

    def _close(self, nonce: str) -> None:
        self._received.pop(nonce, None)
        for each in self._readers.pop(nonce, (0.0, {}))[1].values():
            each.close()

    def send(self, nonce: bytes, paths: Sequence[Sequence[Any]]) -> dict[str, Any]:
        """Send a burst on each path (index, own address, peer's address, port, quality).

        Return {"sent": [[index, count]], "within_s": the time after which missing probes count as lost}.
        """
        qualities = [parse_quality(path[4]) for path in paths]
        bursts: list[tuple[Any, ...]] = [(*path[:4], burst_for(quality)) for path, quality in zip(paths, qualities)]
        sent = {path[0]: 0 for path in paths}
        writers: dict[str, socket.socket] = {}
        try:
            for source in {path[1] for path in paths}:
                writers[source] = open_probe_socket("", source)
            for number in range(max((burst.number for *_, burst in bursts), default=0)):
                for index, source, destination, port, burst in bursts:
                    if number < burst.number:
                        sent[index] += _send_probe(writers[source], (destination, port), nonce, index, number, burst)
                time.sleep(PROBE_INTERVAL_S)
        finally:
            for each in writers.values():
                each.close()
        longest = max(compute_longest_transit_s(burst_for(quality), quality) for quality in qualities)
        return {"sent": [[index, number] for index, number in sent.items()], "within_s": longest + GRACE_S}

    def collect(self, nonce: str, paths: Sequence[Sequence[Any]], expect_healthy: bool, is_last_attempt: bool) -> dict[str, Any]:
        """Check the arrivals on each path (index, quality, count sent, description). Return {"paths": [[index, result of `check_burst`]]}.

        With `expect_healthy`, check that the links are healthy again instead of degraded. Unless this is the last attempt, return no paths
        while probes may still arrive.
        """
        received = self._received.get(nonce, {})
        for reader in self._readers.get(nonce, (0.0, {}))[1].values():
            _receive(reader, bytes.fromhex(nonce), received)
        requests = [(index, parse_quality(quality), sent, description) for index, quality, sent, description in paths]
        if not is_last_attempt and not all(_is_complete(received.get(index, ()), quality, sent) for index, quality, sent, _ in requests):
            return {"paths": []}
        self._close(nonce)
        return {
            "paths": [
                [index, check_burst(description, quality, sent, received.get(index, ()), expect_healthy)]
                for index, quality, sent, description in requests
            ]
        }


def _send_probe(sock: socket.socket, address: tuple[str, int], nonce: bytes, index: int, number: int, burst: Burst) -> bool:
    """Send one probe, sometimes preceded by a baseline probe. Return False if it could not be sent."""
    if number < INITIAL_BASELINES or not number % BASELINE_INTERVAL:
        sock.setsockopt(socket.SOL_SOCKET, SO_MARK, BYPASS_MARK)
        _send_datagram(sock, address, PROBE_HEADER.pack(nonce, index, number | BASELINE_FLAG, time.monotonic()))
        sock.setsockopt(socket.SOL_SOCKET, SO_MARK, 0)
    return _send_datagram(sock, address, PROBE_HEADER.pack(nonce, index, number, time.monotonic()).ljust(burst.size, b"\x55"))


def _send_datagram(sock: socket.socket, address: tuple[str, int], data: bytes) -> bool:
    try:
        sock.sendto(data, address)
    except OSError:  # the queue is full: it counts as not sent
        return False
    return True


def _receive(sock: socket.socket, nonce: bytes, received: dict[int, list[ReceivedProbe]]) -> None:
    while True:
        try:
            data, ancillary, _, _ = sock.recvmsg(2048, 64)
        except OSError:  # nothing more, or an ICMP error for an earlier datagram
            return
        timestamp = next((struct.unpack("=qq", value) for _, kind, value in ancillary if kind == TIMESTAMP), None)
        if timestamp is None or len(data) < PROBE_HEADER.size:
            continue
        probe_nonce, index, number, sent_at = PROBE_HEADER.unpack_from(data)
        if probe_nonce == nonce:
            received.setdefault(index, []).append(
                ReceivedProbe(number, sent_at, timestamp[0] + timestamp[1] / 1e9, not data[PROBE_HEADER.size :].strip(b"\x55"))
            )


def _is_complete(received: Sequence[ReceivedProbe], quality: Quality, sent: int) -> bool:
    """Return True if all probes have arrived, and neither duplicates nor corrupted ones are expected."""
    return not quality.duplicate and not quality.corrupt and len({each.number for each in received if each.number < BASELINE_FLAG}) >= sent


def check_burst(link_name: str, quality: Quality, sent: int, received: Sequence[ReceivedProbe], expect_healthy: bool) -> dict[str, Any]:
    """Check a burst against the quality. Return {"reached": baseline probes arrived, "why": the mismatch or "", "proof", "measured"}.

    Only the sender knows whether its queue overflowed. "why_if_overflowed" replaces "why" in that case.
    """
    baseline_delays = [each.at - each.sent_at for each in received if each.number >= BASELINE_FLAG]
    if not baseline_delays:
        return {"reached": False, "why": "", "proof": "rule"}
    burst: Burst = burst_for(quality)
    arrivals, baseline = Arrivals(burst), min(baseline_delays)  # the difference of the clocks, plus the delay without the fault
    arrivals.sent = sent
    for each in received:
        arrived_at = each.at - baseline  # the arrival on the sender's clock, less the normal delay
        if each.number >= BASELINE_FLAG:
            continue
        # An impossible number or send time means that the probe's header was corrupted.
        if not each.whole or each.number >= burst.number or not arrived_at - 60 < each.sent_at < arrived_at + SLACK_S:
            arrivals.broken += 1
        else:
            arrivals.add(each.number, each.sent_at, arrived_at)
    measurement = arrivals.measurement()
    why = describe_unhealthy(link_name, measurement) if expect_healthy else describe_mismatch(quality, burst, measurement)
    return {
        "reached": True,
        "why": why,
        "why_if_overflowed": describe_mismatch(quality, burst, measurement, overflowed=True),
        "proof": "probe" if is_conclusive(burst, quality) else "rule",
        "measured": measurement.summary(),
    }
