"""Degrades links without netem: the original frames are dropped, and a process of ours (`forwarder.py`) delivers copies.

Many kernels lack netem (cloud images, WSL2), but all have packet sockets and some way to drop packets. An Interceptor drops the original
frames after the packet socket has seen them. It uses an nft set whose elements expire by themselves if possible, and otherwise tc filters
that are recorded in the ledger.
"""

from __future__ import annotations

import contextlib
import os
import socket
from collections.abc import Collection, Iterable, Mapping
from typing import Any, NamedTuple, Protocol

from ..busy import scale_timeout
from ..json_lines import LineReader, encode_line
from ..network.nft import AddressPair
from ..network.ports import Port
from .forwarder import run_forwarder
from .quality import Quality

REPLY_TIMEOUT_S = 5.0


class DegradedLink(NamedTuple):
    """The quality of one directed address pair, and the bridge ports of its two nodes. `macs` are all those of the destination."""

    quality: Quality
    source: Port
    destination: Port
    macs: tuple[bytes, ...] = ()


def select_default_pairs(degraded: Mapping[AddressPair, DegradedLink]) -> dict[AddressPair, DegradedLink]:
    """Return one address pair for each two ports of a bridge. It also carries the frames between them that match no pair.

    Those are multicast, broadcast, packets with added addresses, and what is not IP. Ports of ssh hosts have no MAC address, and no such
    pair.
    """
    first = {(each.source, each.destination): pair for pair, each in sorted(degraded.items(), reverse=True) if each.source.mac}
    return {pair: degraded[pair] for pair in first.values()}


class Interceptor(Protocol):
    """Keeps the original frames of degraded pairs from reaching their destinations."""

    name: str
    by_mac: bool  # whether it knows the other frames of two ports by the sender's MAC address, and not by its port

    @property
    def sink(self) -> int:
        """The index of the interface on which the forwarder reads redirected frames, or 0 if it reads them on the sender's port."""
        ...

    @property
    def changes(self) -> list[tuple[str, str, Any]]:
        """The ledger records (kind, key, undo data) of what is currently installed."""
        ...

    def set_intercepted(self, pairs: Mapping[AddressPair, Port], ports: Collection[tuple[Port, Port]] = ()) -> None:
        """Replace what is intercepted, and renew the leases: pair -> the destination's port, and all other frames between `ports`."""
        ...


class UserspaceShaper:
    """The userspace mechanism for degrading links. It controls one forwarder process, which is forked on first use."""

    by_port = False
    queues_at_port = False

    def __init__(self, interceptor: Interceptor) -> None:
        self._interceptor = interceptor
        self.mechanism = f"userspace netem (packet sockets; originals held by {interceptor.name})"
        self._pipe: socket.socket | None = None
        self._pid = 0
        self._degraded: dict[AddressPair, DegradedLink] = {}
        self._blocked: set[AddressPair] = set()

    def set_degraded(self, degraded: dict[AddressPair, DegradedLink]) -> None:
        """Replace the set of degraded pairs. Frames may be lost for a few milliseconds. Raise OSError on failure."""
        if degraded and self._pipe is None:
            self._start()
        if self._pipe is None:
            return
        ending, previous = set(self._degraded) - set(degraded), self._degraded
        self._degraded = degraded
        if ending:  # deliver the queued frames before letting the originals through again
            self._send_config()
        try:
            self._intercept()
            if not ending:
                self._send_config()
        except BaseException:
            self._degraded = previous
            raise

    def set_blocked(self, pairs: Iterable[AddressPair]) -> None:
        """Replace the set of blocked pairs, whose packets must not be delivered."""
        self._blocked = set(pairs)
        if self._degraded:
            self._send_config()

    def tick(self) -> None:
        """Renew the leases. Raise OSError if the forwarder has exited."""
        if self._degraded:
            self.counts()
            self._intercept()

    def _intercept(self) -> None:
        ports = [(each.source, each.destination) for each in select_default_pairs(self._degraded).values()]
        self._interceptor.set_intercepted({pair: each.destination for pair, each in self._degraded.items()}, ports)

    @property
    def holds_addresses(self) -> bool:
        """Whether the originals of an address pair are also dropped on a port that we do not know yet."""
        return not self._interceptor.by_mac

    def counts(self) -> dict[AddressPair, dict[str, int]]:
        """Return the frame counters of each pair. If the forwarder has exited, let the originals through again and raise OSError."""
        if self._pipe is None or not self._degraded:
            return {}
        try:
            return {(source, destination): counts for source, destination, counts in self._request({"counts": 1})}
        except OSError:
            self._degraded = {}
            self._interceptor.set_intercepted({})
            raise

    def list_waiting(self) -> dict[AddressPair, list[tuple[int, float]]]:
        """Return the bursts that wait on each held pair, as (bytes, age). Raise OSError if the forwarder has exited."""
        if self._pipe is None:
            return {}
        return {(source, destination): bursts for source, destination, bursts in self._request({"waiting": 1})}

    def release(self, bursts: Mapping[AddressPair, int]) -> None:
        """Deliver this many of the oldest bursts of each held pair. Raise OSError if the forwarder has exited."""
        if self._pipe is not None:
            self._request({"release": [[*pair, count] for pair, count in bursts.items()]})

    def _send_config(self) -> None:
        sink, defaults = self._interceptor.sink, select_default_pairs(self._degraded)
        links = [
            {
                "source": source,
                "destination": destination,
                "from": sink or each.source.number,
                "to": each.destination.number,
                "quality": each.quality._asdict(),
                "default_for": [mac.hex() for mac in each.macs] if (source, destination) in defaults else None,
                "only_from": each.source.mac.hex() if self._interceptor.by_mac else "",
            }
            for (source, destination), each in self._degraded.items()
        ]
        # This includes pairs that are no longer degraded: their queued frames are about to be delivered, past the partition's rules.
        blocked = [list(pair) for pair in self._blocked]
        answer = self._request({"lines": links, "cut": blocked, "changes": self._interceptor.changes, "sink": sink})
        if "error" in answer:
            raise OSError(answer["error"])

    def _request(self, request: dict[str, Any]) -> Any:
        assert self._pipe is not None
        try:
            self._pipe.sendall(encode_line(request))
            return LineReader(self._pipe.recv).read_reply()
        except OSError as error:
            self._pipe.close()
            self._pipe = None
            with contextlib.suppress(ChildProcessError):
                os.waitpid(self._pid, os.WNOHANG)
            raise OSError(f"the process that degrades links has exited: {error}") from None

    def _start(self) -> None:
        parent_end, child_end = socket.socketpair()
        parent_end.settimeout(scale_timeout(REPLY_TIMEOUT_S))
        self._pid = os.fork()
        if self._pid == 0:
            try:
                _close_inherited_fds(child_end.fileno())
                run_forwarder(child_end)
            finally:
                os._exit(0)
        child_end.close()
        self._pipe = parent_end


def _close_inherited_fds(keep: int) -> None:
    """Close all inherited descriptors except `keep`, so that the agent's pipes close when the agent exits."""
    devnull = os.open("/dev/null", os.O_RDWR)
    for number in (0, 1, 2):
        os.dup2(devnull, number)
    os.closerange(3, keep)
    os.closerange(keep + 1, 65536)
