"""Measures a link by sending a burst of probes, and checks that the result matches the requested quality.

Reading parameters back proves only what was written, whereas a measured delay, a missing packet or a corrupted byte is the effect itself.
Probes are sent from the nodes' namespaces, so they take the same path as the nodes' own packets. A burst is long enough that an effect is
missed by chance only once in a million times. Where that would need too many packets, the evidence says so.
"""

from __future__ import annotations

import contextlib
import math
import os
import socket
import struct
import time
from typing import NamedTuple

from ..descriptors import wait_readable
from ..network.netns import in_netns
from ..network.packet_sockets import enlarge_receive_buffer
from ..network.probe import ProbePath
from .held_link import PROBE_MARK
from .quality import MAX_QUEUE_S, Quality

MISS_PROBABILITY = 1e-6
MIN_BURST_PACKETS, MAX_BURST_PACKETS = 8, 400
MAX_BURST_S = 1.0  # how long a burst may take on a rate-limited link
SMALL_PROBE_BYTES, LARGE_PROBE_BYTES = 64, 1400
PROBE_INTERVAL_S = 0.0005
GRACE_S = 0.15
MAX_HEALTHY_DELAY_MS = 20.0  # on a healthy link the fastest probe takes less, even on a busy machine
SLACK_MS = 1.0
NO_CHECK = 11  # SO_NO_CHECK: corrupted packets are received too (v4)
PROBE_HEADER = struct.Struct("=8sIId")  # nonce, path index, probe number, send time
BUFFER_BYTES = 4 << 20


class Burst(NamedTuple):
    """The number of packets in a probe burst, and their size in bytes."""

    number: int
    size: int


class Measurement(NamedTuple):
    """The result of a burst.

    It counts the probes that were sent, the distinct ones that arrived, duplicates (`copies`), corrupted ones (`broken`), and those that
    arrived after a later one (`overtaken`). `span_s` is the time from the first arrival to the last.
    """

    sent: int
    arrived: int
    copies: int
    broken: int
    overtaken: int
    delays_ms: tuple[float, ...]
    span_s: float

    def summary(self) -> dict[str, object]:
        """Return the measurements for the evidence, with the median delay."""
        median = sorted(self.delays_ms)[len(self.delays_ms) // 2] if self.delays_ms else None
        counts = {"sent": self.sent, "arrived": self.arrived, "copies": self.copies, "broken": self.broken, "overtaken": self.overtaken}
        return {**counts, "delay_ms": None if median is None else round(median, 2), "span_ms": round(self.span_s * 1e3, 1)}


def burst_for(quality: Quality) -> Burst:
    """Return a burst that is long enough to show each random effect, yet short enough for a rate-limited link."""
    count = MIN_BURST_PACKETS
    for name in ("loss", "duplicate", "reorder", "corrupt"):
        chance = getattr(quality, name)
        if 0 < chance < 1:
            # n probes all escape an effect with probability (1 - p)^n. Solve for the n at which that is MISS_PROBABILITY.
            # Correlation lowers p, because a probe may just repeat the previous decision.
            effective_chance = chance * (1 - quality.correlation)
            count = max(count, math.ceil(math.log(MISS_PROBABILITY) / math.log(1 - effective_chance)) if effective_chance < 1 else 1)
    count = min(count, MAX_BURST_PACKETS)
    if not quality.rate_kbit:
        return Burst(count, SMALL_PROBE_BYTES)
    # To show a rate limit, send at least 40 large probes, or as many as fit into MAX_BURST_S if that is fewer.
    bits = quality.rate_kbit * 1e3 * MAX_BURST_S
    return Burst(max(2, min(max(count, 40), int(bits / 8 / (LARGE_PROBE_BYTES + 42)))), LARGE_PROBE_BYTES)


def transmission_time_s(burst: Burst, quality: Quality) -> float:
    """Return the seconds that a link with this rate needs for the burst. Each packet has 42 bytes of Ethernet, IP and UDP headers."""
    return burst.number * (burst.size + 42) * 8 / (quality.rate_kbit * 1e3) if quality.rate_kbit else 0.0


def compute_longest_transit_s(burst: Burst, quality: Quality) -> float:
    """Return the longest time that a probe can take. On a rate-limited link, it may find the queue filled by the nodes' own packets."""
    delay_s = (quality.delay_ms + quality.jitter_ms) / 1e3
    if not quality.rate_kbit:
        return delay_s
    return delay_s + MAX_QUEUE_S + transmission_time_s(burst._replace(number=1), quality)


def is_conclusive(burst: Burst, quality: Quality) -> bool:
    """Return True if the burst would miss an effect by chance at most once in a million times."""
    if quality.hold and quality != Quality(hold=quality.hold):  # no probe gets as far as the other effects
        return False
    unlimited_count = burst_for(quality._replace(rate_kbit=0.0)).number
    return burst.number >= unlimited_count and unlimited_count < MAX_BURST_PACKETS


def describe_mismatch(quality: Quality, burst: Burst, measurement: Measurement, overflowed: bool = False) -> str:
    """Return why the measurement does not match this quality, or "" if it does.

    `overflowed` says that the rate limit's queue dropped packets meanwhile. That explains missing probes, but not early ones.
    """
    missing = measurement.sent - measurement.arrived
    if quality.hold:
        return f"{measurement.arrived} of {measurement.sent} probes arrived over a held link" if measurement.arrived else ""
    if quality.loss >= 1:
        return f"{measurement.arrived} of {measurement.sent} probes arrived over a link with 100 % loss" if measurement.arrived else ""
    if not measurement.arrived:
        return "" if overflowed else f"none of {measurement.sent} probes arrived"
    ordered = sorted(measurement.delays_ms)
    # Compare the median delay. With reordering, many probes skip the delay, so use the longest.
    delay_ms = ordered[-1] if quality.reorder else ordered[len(ordered) // 2]
    if delay_ms < quality.delay_ms - quality.jitter_ms - SLACK_MS:
        return f"probes took {delay_ms:.1f} ms, but the requested delay is {quality.delay_ms:g} ms"
    if quality.rate_kbit and quality.loss < 0.5 and measurement.arrived > 1:
        # A rate limit spreads the arrivals out. From the first to the last, all probes but one must have been transmitted.
        needed_s = transmission_time_s(burst, quality) * (measurement.arrived - 1) / burst.number
        if needed_s > 0.02 and measurement.span_s < 0.6 * needed_s:
            return (
                f"{measurement.arrived} probes arrived within {measurement.span_s * 1000.0:.0f} ms, but at "
                f"{quality.rate_kbit:g} kbit/s they need {needed_s * 1000.0:.0f} ms"
            )
    if overflowed or not is_conclusive(burst, quality):
        return ""
    # Each random effect must have shown at least once. A corrupted probe may be discarded on the way, so a missing one
    # counts too. Reordering cannot be seen with a very short delay.
    effects = {
        "loss": missing,
        "duplicate": measurement.copies,
        "corrupt": measurement.broken + missing,
        "reorder": measurement.overtaken if quality.delay_ms > 2 else 1,
    }
    for name, number in effects.items():
        if getattr(quality, name) and not number:
            return f"{measurement.sent} probes showed no {name} at a probability of {getattr(quality, name):g}"
    return ""


def describe_unhealthy(link_name: str, measurement: Measurement) -> str:
    """Return why a link that should be healthy again is not, or "" if it is. `link_name` names the link."""
    if measurement.arrived < measurement.sent:
        return f"{link_name}: {measurement.sent - measurement.arrived} of {measurement.sent} probes are still missing"
    if measurement.delays_ms and min(measurement.delays_ms) > MAX_HEALTHY_DELAY_MS:
        return f"{link_name}: probes still take {min(measurement.delays_ms):.1f} ms"
    return f"{link_name}: probes still arrive corrupted or duplicated" if measurement.copies or measurement.broken else ""


def open_probe_socket(netns: str, address: str) -> socket.socket:
    """Open a probe socket on this address, which also receives corrupted IPv4 datagrams."""
    with in_netns(netns):
        sock = socket.socket(socket.AF_INET6 if ":" in address else socket.AF_INET, socket.SOCK_DGRAM)
    try:
        sock.setblocking(False)
        if ":" not in address:
            sock.setsockopt(socket.SOL_SOCKET, NO_CHECK, 1)
        enlarge_receive_buffer(sock, BUFFER_BYTES)
        sock.bind((address, 0))
    except OSError:
        sock.close()
        raise
    return sock


class Arrivals:
    """Accumulates the probes that arrive on one path."""

    def __init__(self, burst: Burst) -> None:
        self.burst = burst
        self.times: dict[int, float] = {}  # probe number -> its first arrival
        self.delays: list[float] = []
        self.sent = self.copies = self.broken = self.overtaken = 0
        self.highest = -1  # the highest probe number so far

    def add(self, number: int, sent_at: float, now: float) -> None:
        """Record an intact probe that arrived at `now`."""
        if number in self.times:
            self.copies += 1
            return
        self.times[number] = now
        self.delays.append((now - sent_at) * 1e3)
        self.overtaken += number < self.highest
        self.highest = max(self.highest, number)

    def measurement(self) -> Measurement:
        """Return the totals so far."""
        span = max(self.times.values()) - min(self.times.values()) if self.times else 0.0
        return Measurement(self.sent, len(self.times), self.copies, self.broken, self.overtaken, tuple(self.delays), span)


def measure(qualities: dict[ProbePath, Quality]) -> tuple[dict[ProbePath, Measurement], dict[ProbePath, str]]:
    """Send a burst on all paths at once. Return (the measurements, why some paths could not be tried)."""
    bursts = {path: burst_for(quality) for path, quality in qualities.items()}
    failed: dict[ProbePath, str] = {}
    sockets: dict[tuple[str, str], socket.socket] = {}
    try:
        for path in qualities:
            try:
                for key in ((path.source_netns, path.source), (path.destination_netns, path.destination)):
                    if key not in sockets:
                        sockets[key] = open_probe_socket(*key)
            except OSError as error:
                failed[path] = f"{path.source} to {path.destination}: {error.strerror or error}"
        paths = [path for path in qualities if path not in failed]
        arrivals = {path: Arrivals(bursts[path]) for path in paths}
        _exchange(paths, sockets, arrivals, qualities)
    finally:
        for each in sockets.values():
            each.close()
    return {path: each.measurement() for path, each in arrivals.items()}, failed


def _exchange(
    paths: list[ProbePath],
    sockets: dict[tuple[str, str], socket.socket],
    arrivals: dict[ProbePath, Arrivals],
    qualities: dict[ProbePath, Quality],
) -> None:
    """Send the bursts, one probe per path in each round, and collect the probes until none can still arrive."""
    if not paths:
        return
    nonce = PROBE_MARK + os.urandom(4)
    listening = {sockets[path.destination_netns, path.destination] for path in paths}

    def listen(deadline: float) -> None:
        while True:
            remaining_s = deadline - time.monotonic()
            for sock in wait_readable(listening, max(0.0, remaining_s)):
                _receive(sock, nonce, paths, arrivals)
            if remaining_s <= 0:
                return

    latest_arrival = 0.0
    for number in range(max(each.burst.number for each in arrivals.values())):
        for index, path in enumerate(paths):
            burst = arrivals[path].burst
            if number >= burst.number:
                continue
            now = time.monotonic()
            data = PROBE_HEADER.pack(nonce, index, number, now).ljust(burst.size, b"\x55")
            target = sockets[path.destination_netns, path.destination].getsockname()
            with contextlib.suppress(OSError):  # the queue is full: it counts as not sent
                sockets[path.source_netns, path.source].sendto(data, target)
                arrivals[path].sent += 1
            latest_arrival = max(latest_arrival, now + compute_longest_transit_s(burst, qualities[path]))
        listen(time.monotonic() + PROBE_INTERVAL_S)
    end = latest_arrival + GRACE_S
    while time.monotonic() < end and not _is_complete(arrivals, qualities):
        listen(min(end, time.monotonic() + 0.01))


def _is_complete(arrivals: dict[ProbePath, Arrivals], qualities: dict[ProbePath, Quality]) -> bool:
    """Return True if all probes have arrived, and neither duplicates nor corrupted ones are expected."""
    return all(
        len(each.times) == each.sent and not qualities[path].duplicate and not qualities[path].corrupt for path, each in arrivals.items()
    )


def _receive(sock: socket.socket, nonce: bytes, paths: list[ProbePath], arrivals: dict[ProbePath, Arrivals]) -> None:
    """Read the waiting probes from a socket, and add each to the arrivals of its path."""
    while True:
        try:
            data = sock.recv(2048)
        except OSError:  # nothing more, or an ICMP error for an earlier send
            return
        now = time.monotonic()
        if len(data) < PROBE_HEADER.size:
            continue
        probe_nonce, index, number, sent_at = PROBE_HEADER.unpack_from(data)
        if probe_nonce != nonce or index >= len(paths):
            continue
        path_arrivals = arrivals[paths[index]]
        # A probe is corrupted if its padding has changed, or if its number or send time is impossible.
        if data[PROBE_HEADER.size :].strip(b"\x55") or number >= path_arrivals.burst.number or not now - 60 < sent_at <= now:
            path_arrivals.broken += 1
        else:
            path_arrivals.add(number, sent_at, now)
