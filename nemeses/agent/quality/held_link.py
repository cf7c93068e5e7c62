"""The queue of a held link: it keeps what a node says to a peer until that is released, in order and in *bursts*.

A burst is the new payload of one link until it has been quiet for BURST_GAP_S. It stands for a message, without a parser.

TCP's own signals are not held, so connections can be opened, and released data is acknowledged. Held data is not, so its sender repeats it.
Such a repetition is no new message: it is dropped while the original waits, and passes if the original has been released.
"""

from __future__ import annotations

import socket
import struct
from collections import deque
from dataclasses import dataclass, field
from typing import NamedTuple

from ..network.frames import ETHERNET_HEADER_SIZE, VNET_HEADER_SIZE

BURST_GAP_S = 0.003
MAX_HELD_FRAMES = 20_000
PROBE_MARK = b"\x00sbq"  # begins the payload of our own probes
FIN, SYN, RST = 0x01, 0x02, 0x04
UDP_HEADER_SIZE, IP6_HEADER_SIZE = 8, 40
SEQUENCE_SPACE = 1 << 32


class _Packet(NamedTuple):
    """What a frame carries. `ports` is empty unless it is a TCP segment."""

    payload: bytes
    ports: bytes = b""
    sequence: int = 0
    flags: int = 0

    @property
    def end(self) -> int:
        """The sequence number after this segment."""
        return (self.sequence + len(self.payload) + (self.flags & FIN)) % SEQUENCE_SPACE


@dataclass
class _Stream:
    """One direction of a TCP connection: the sequence numbers up to which it was released and queued."""

    released: int
    queued: int


@dataclass
class _Burst:
    began: float
    ended: float
    size: int = 0
    frames: list[bytes] = field(default_factory=list)
    ends: list[tuple[_Stream, int]] = field(default_factory=list)


class HeldLink:
    """Holds the frames of one directed link. Each frame begins with a packet socket's header."""

    def __init__(self) -> None:
        self._bursts: deque[_Burst] = deque()
        self._streams: dict[bytes, _Stream] = {}  # by ports
        self._frame_count = 0

    def take(self, frame: bytes, now: float, counts: dict[str, int]) -> bool:
        """Keep or drop a frame and count that, or return False if it may pass."""
        packet = _parse(frame[VNET_HEADER_SIZE:])
        stream = self._find_stream(packet)
        if stream is not None and not _must_wait(packet, stream):
            return False
        if stream is not None and not packet.flags & RST and not _is_after(packet.end, stream.queued):
            return True  # the original is waiting
        if self._frame_count >= MAX_HELD_FRAMES:
            counts["overflowed"] += 1
            return True
        counts["held"] += 1
        if stream is not None or not packet.payload.startswith(PROBE_MARK):
            self._enqueue(frame, packet, stream, now)
        return True

    def _find_stream(self, packet: _Packet) -> _Stream | None:
        if not packet.ports:
            return None
        if packet.flags & SYN:  # a new connection may reuse the ports
            self._streams.pop(packet.ports, None)
        start = (packet.sequence + bool(packet.flags & SYN)) % SEQUENCE_SPACE
        if not packet.payload and not packet.flags & (SYN | FIN):  # the number of a keep-alive or a reset says nothing about the data
            return self._streams.get(packet.ports, _Stream(start, start))
        return self._streams.setdefault(packet.ports, _Stream(start, start))

    def _enqueue(self, frame: bytes, packet: _Packet, stream: _Stream | None, now: float) -> None:
        # A connection's end is no message, so it joins the burst before it.
        if not self._bursts or (packet.payload and now - self._bursts[-1].ended > BURST_GAP_S):
            self._bursts.append(_Burst(now, now))
        burst = self._bursts[-1]
        burst.ended = now
        burst.size += len(packet.payload)
        burst.frames.append(frame)
        self._frame_count += 1
        if stream is not None and not packet.flags & RST:
            stream.queued = packet.end
            burst.ends.append((stream, packet.end))

    def list_bursts(self, now: float) -> list[tuple[int, float]]:
        """Return the payload bytes and the age of each waiting burst, the oldest first."""
        return [(burst.size, now - burst.began) for burst in self._bursts]

    def release(self, count: int | None = None) -> list[bytes]:
        """Remove the oldest bursts, or all, and return their frames."""
        frames = []
        for _ in range(len(self._bursts) if count is None else min(count, len(self._bursts))):
            burst = self._bursts.popleft()
            frames += burst.frames
            for stream, end in burst.ends:
                stream.released = end
        self._frame_count -= len(frames)
        return frames


def _must_wait(segment: _Packet, stream: _Stream) -> bool:
    """Return whether a segment has data that was not released, or would end its connection before such data has arrived."""
    if segment.flags & SYN:
        return False
    if segment.payload:
        return _is_after(segment.end, stream.released)
    return bool(segment.flags & (FIN | RST)) and stream.queued != stream.released


def _is_after(one: int, other: int) -> bool:
    """Compare two sequence numbers, which wrap around."""
    return 0 < (one - other) % SEQUENCE_SPACE < SEQUENCE_SPACE // 2


def _parse(frame: bytes) -> _Packet:
    """Read an Ethernet frame. All of it counts as payload unless it is a whole TCP segment or UDP datagram."""
    ip = frame[ETHERNET_HEADER_SIZE:]
    if frame[12:14] == b"\x08\x00" and len(ip) >= 20 and not int.from_bytes(ip[6:8], "big") & 0x3FFF:  # not a fragment
        protocol, transport = ip[9], ip[(ip[0] & 0x0F) * 4 : int.from_bytes(ip[2:4], "big")]
    elif frame[12:14] == b"\x86\xdd" and len(ip) >= IP6_HEADER_SIZE:
        protocol, transport = ip[6], ip[IP6_HEADER_SIZE : IP6_HEADER_SIZE + int.from_bytes(ip[4:6], "big")]
    else:
        return _Packet(frame)
    if protocol == socket.IPPROTO_TCP and len(transport) >= 20:
        ports, sequence, offset, flags = struct.unpack_from("!4sI4xBB", transport)
        return _Packet(transport[(offset >> 4) * 4 :], ports, sequence, flags)
    return _Packet(transport[UDP_HEADER_SIZE:] if protocol == socket.IPPROTO_UDP else frame)
