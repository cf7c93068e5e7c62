"""Tests of a held link's queue, on made-up frames."""

import struct
from collections import Counter

import pytest

from splitbrain.nemeses.agent.network.frames import EMPTY_HEADER
from splitbrain.nemeses.agent.quality import held_link
from splitbrain.nemeses.agent.quality.held_link import FIN, PROBE_MARK, RST, SYN, HeldLink

ACK = 0x10


def frame(protocol, transport, version=4):
    if version == 6:
        return EMPTY_HEADER + bytes(12) + b"\x86\xdd" + struct.pack("!IHBB32x", 6 << 28, len(transport), protocol, 64) + transport
    packet = struct.pack("!BxH4xBB10x", 0x45, 20 + len(transport), 64, protocol) + transport
    return EMPTY_HEADER + bytes(12) + b"\x08\x00" + packet.ljust(46, b"\0")  # Ethernet pads short frames


def tcp(sequence, payload=b"", flags=ACK, port=1000, version=4):
    return frame(6, struct.pack("!HHI4xBB6x", port, 7401, sequence % 2**32, 5 << 4, flags) + payload, version)


def udp(payload):
    return frame(17, bytes(8) + payload)


class Link(HeldLink):
    def __init__(self):
        super().__init__()
        self.counts = Counter()

    def holds(self, data, now=0.0):
        return self.take(data, now, self.counts)


@pytest.mark.parametrize("version", [4, 6])
def test_a_pause_ends_a_burst_and_bursts_leave_in_order(version):
    link, frames = Link(), [tcp(1, b"ab", version=version), tcp(3, b"c", version=version), tcp(4, b"defg", version=version)]
    assert all(link.holds(data, now) for data, now in zip(frames, (0.0, 0.002, 0.5), strict=True))
    assert link.list_bursts(1.0) == [(3, 1.0), (4, 0.5)]
    assert (link.release(0), link.release(1), link.release(5), link.release()) == ([], frames[:2], frames[2:], [])


def test_handshakes_and_bare_acknowledgements_pass_a_queue():
    link = Link()
    assert link.holds(tcp(1, b"vote"))
    assert not any(map(link.holds, [tcp(5), tcp(77, flags=SYN, port=2), tcp(78, port=2), tcp(9, flags=SYN | ACK, port=3)]))


@pytest.mark.parametrize("start", [1, 2**32 - 2])
def test_a_repetition_is_dropped_while_its_original_waits_and_passes_afterwards(start):
    link, vote = Link(), tcp(start, b"vote")
    assert link.holds(vote) and link.holds(vote, 0.2) and link.release() == [vote] and link.counts["held"] == 1
    assert not link.holds(vote, 0.6)
    assert link.holds(tcp(start, b"vote and more"), 0.7) and len(link.list_bursts(1.0)) == 1


@pytest.mark.parametrize("flag", [FIN, RST])
def test_the_end_of_a_connection_waits_only_behind_its_own_data(flag):
    link, vote, end = Link(), tcp(1, b"vote"), tcp(5, flags=flag | ACK)
    assert link.holds(vote) and link.holds(end, 0.1) and not link.holds(tcp(5, flags=flag | ACK, port=2))
    assert link.release(1) == [vote, end] and not link.holds(end, 0.3)


def test_a_new_connection_on_the_same_ports_is_held_from_its_first_byte():
    link = Link()
    assert link.holds(tcp(9000, b"old")) and link.release()
    assert not link.holds(tcp(10, flags=SYN)) and link.holds(tcp(11, b"new")) and link.list_bursts(0.0) == [(3, 0.0)]


def test_equal_datagrams_are_all_kept_but_probes_are_only_counted():
    link = Link()
    assert all(map(link.holds, [udp(b"ping"), udp(PROBE_MARK + b"1234"), udp(b"ping")]))
    assert link.release() == [udp(b"ping")] * 2 and link.counts["held"] == 3


def test_a_full_queue_counts_what_it_drops_and_takes_its_repetition_later(monkeypatch):
    monkeypatch.setattr(held_link, "MAX_HELD_FRAMES", 1)
    link, first, second = Link(), tcp(1, b"a"), tcp(2, b"b")
    assert link.holds(first) and link.holds(second) and link.counts["overflowed"] == 1 and link.release() == [first]
    assert link.holds(second) and link.release() == [second]
