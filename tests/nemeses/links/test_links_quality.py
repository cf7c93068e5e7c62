"""Tests of the link model against its definition, in simulated time with a seeded RNG, and of segmentation and checksums."""

import struct
from random import Random

import pytest

from splitbrain.nemeses.agent.network import frames
from splitbrain.nemeses.agent.quality.quality import MAX_QUEUE_S, CorrelatedCoin, LinkModel, Quality, combine_qualities, parse_quality

FRAME = bytes(14) + bytes(range(100))


def deliveries(quality, count=2000, apart_s=0.001, seed=1):
    """Send frames through the model. Return it, and (number, delay, frame) for each delivery in order."""
    line = LinkModel(quality, Random(seed))
    found = []
    for number in range(count):
        sent = number * apart_s
        found += [(due, number, due - sent, frame) for due, frame in line.process(FRAME + struct.pack(">I", number), sent)]
    return line, [each[1:] for each in sorted(found, key=lambda each: each[0])]


def test_a_perfect_link_changes_nothing():
    line, delivered = deliveries(Quality())
    assert [number for number, late, frame in delivered] == list(range(2000))
    assert all(late == 0 and frame[:-4] == FRAME for _, late, frame in delivered)
    assert {name: count for name, count in line.counts.items() if count} == {"seen": 2000}


def test_delay_with_jitter_stays_within_its_bounds_and_keeps_the_order():
    line, delivered = deliveries(Quality(delay_ms=50, jitter_ms=10))
    assert [number for number, *_ in delivered] == list(range(2000))
    assert all(0.040 <= late <= 0.060 for _, late, _ in delivered)
    assert 0.048 < sum(late for _, late, _ in delivered) / 2000 < 0.060  # because order is kept, a late frame delays the next
    assert line.counts["delayed"] == 2000


@pytest.mark.costly
@pytest.mark.parametrize("correlation", [0.0, 0.75])
def test_loss_has_its_mean_whatever_the_correlation_and_comes_in_bursts_with_it(correlation):
    line, delivered = deliveries(Quality(loss=0.2, correlation=correlation), count=40_000)
    lost = 40_000 - len(delivered)
    assert line.counts["lost"] == lost
    assert abs(lost / 40_000 - 0.2) < 0.02  # five standard deviations of the correlated chain
    arrived = {number for number, *_ in delivered}
    bursts = sum(number not in arrived and number + 1 in arrived for number in range(39_999))
    assert abs(lost / bursts - 1 / (0.8 * (1 - correlation))) < 0.35  # the mean length of a burst of a two-state chain


def test_duplicates_are_the_same_frame_twice():
    line, delivered = deliveries(Quality(duplicate=0.5))
    assert abs(line.counts["duplicated"] - 1000) < 120
    assert len(delivered) == 2000 + line.counts["duplicated"]


def test_reordered_frames_overtake_and_the_others_wait():
    line, delivered = deliveries(Quality(delay_ms=20, reorder=0.25))
    late = {number: late for number, late, _ in delivered}
    assert {round(each, 6) for each in late.values()} == {0.0, 0.02}
    assert abs(line.counts["reordered"] - 500) < 100
    order = [number for number, *_ in delivered]
    assert order != sorted(order) and len(order) == 2000


def test_corruption_changes_one_bit_behind_the_addresses():
    line, delivered = deliveries(Quality(corrupt=1.0))
    for number, _, frame in delivered:
        was = FRAME + struct.pack(">I", number)
        wrong = [a ^ b for a, b in zip(was, frame, strict=True)]
        assert sum(each.bit_count() for each in wrong) == 1 and not any(wrong[:14])
    assert line.counts["corrupted"] == 2000


def test_rate_limit_spaces_frames_and_drops_overflow():
    size = len(FRAME) + 4
    line, delivered = deliveries(Quality(rate_kbit=100), apart_s=0.0)
    gap = size * 8 / 100_000
    assert [round(late / gap) for _, late, _ in delivered] == list(range(1, len(delivered) + 1))
    assert abs(delivered[-1][1] - MAX_QUEUE_S) <= 2 * gap
    assert line.counts["overflowed"] == 2000 - len(delivered)


def test_several_faults_on_one_link_combine():
    both = combine_qualities(
        [Quality(delay_ms=50, jitter_ms=5, loss=0.5, rate_kbit=1000), Quality(delay_ms=20, loss=0.2, correlation=0.75), Quality()]
    )
    assert both == Quality(delay_ms=70, jitter_ms=5, loss=0.6, correlation=0.75, rate_kbit=1000)
    assert combine_qualities([]) == Quality()


@pytest.mark.parametrize("given", [{"loss": 1.5}, {"delay_ms": -1}, {"correlation": -0.1}, {"rate_kbit": -5}])
def test_invalid_quality_is_refused(given):
    with pytest.raises(ValueError):
        parse_quality(given)


def test_probabilities_0_and_1_are_deterministic():
    assert not any(CorrelatedCoin(0.0, 0.75, Random(1))() for _ in range(100))
    assert all(CorrelatedCoin(1.0, 0.75, Random(1))() for _ in range(100))


# Frames. The oracle adds word by word, as RFC 1071 says.


def reference_sum(data):
    total = 0
    for at in range(0, len(data), 2):
        total += int.from_bytes(data[at : at + 2].ljust(2, b"\0"), "big")
        total = (total & 0xFFFF) + (total >> 16)
    return total


def is_valid_frame(frame):
    """Return True if both checksums and the length field of a frame are correct."""
    six = frame[12:14] == b"\x86\xdd"
    start = 54 if six else 34
    if six:
        assert int.from_bytes(frame[18:20], "big") == len(frame) - 54
        pseudo = frame[22:54] + struct.pack(">II", len(frame) - start, frame[20])
    else:
        assert int.from_bytes(frame[16:18], "big") == len(frame) - 14
        assert reference_sum(frame[14:34]) == 0xFFFF
        pseudo = frame[26:34] + struct.pack(">BBH", 0, frame[23], len(frame) - start)
    return reference_sum(pseudo + frame[start:]) == 0xFFFF


def make_packet(six, protocol, payload, rng):
    """Build a frame as a veth delivers it: the transport checksum covers only the pseudo-header."""
    ends = rng.randbytes(32 if six else 8)
    if protocol == 6:
        transport = struct.pack(">HHIIBBHHH", 1, 2, 0xFFFFFF00, 7, 5 << 4, 0x98, 500, 0, 0)  # FIN excepted: ACK, PSH, CWR
    else:
        transport = struct.pack(">HHHH", 1, 2, 8 + len(payload), 0)
    length = len(transport) + len(payload)
    if six:
        network = struct.pack(">IHBB", 6 << 28, length, protocol, 64) + ends
        pseudo = ends + struct.pack(">II", length, protocol)
    else:
        network = struct.pack(">BBHHHBBH", 0x45, 0, 20 + length, 0xFFFF, 0, 64, protocol, 0) + ends
        pseudo = ends + struct.pack(">BBH", 0, protocol, length)
        network = network[:10] + (0xFFFF - reference_sum(network)).to_bytes(2, "big") + network[12:]
    at = 16 if protocol == 6 else 6
    transport = transport[:at] + reference_sum(pseudo).to_bytes(2, "big") + transport[at + 2 :]
    return rng.randbytes(12) + (b"\x86\xdd" if six else b"\x08\x00") + network + transport + payload, 14 + len(network), at


@pytest.mark.parametrize("six", [False, True], ids=["v4", "v6"])
@pytest.mark.parametrize("protocol", [6, 17], ids=["tcp", "udp"])
@pytest.mark.parametrize("length", [0, 1, 7, 1000, 1448, 5000, 60_001])
def test_wire_frames_have_valid_checksums_and_the_same_payload(six, protocol, length):
    rng = Random(length)
    payload = rng.randbytes(length)
    frame, start, at = make_packet(six, protocol, payload, rng)
    kind = {(6, False): frames.TCP4, (6, True): frames.TCP6}.get((protocol, six), frames.UDP) if length > 1448 else 0
    head = struct.pack("=BBHHHH", frames.NEEDS_CHECKSUM, kind, 0, 1448 if kind else 0, start, at)
    parts = [part[frames.VNET_HEADER_SIZE :] for part in frames.to_wire_frames(head + frame)]
    assert all(is_valid_frame(part) for part in parts)
    carried = start + (20 if protocol == 6 else 8)
    assert b"".join(part[carried:] for part in parts) == payload
    assert len(parts) == max(1, -(-length // 1448)) if kind else len(parts) == 1
    if protocol == 6:
        begin = int.from_bytes(frame[start + 4 : start + 8], "big")
        places = [(int.from_bytes(part[start + 4 : start + 8], "big") - begin) % 2**32 for part in parts]
        assert places == [1448 * number for number in range(len(parts))]
        assert [bool(part[start + 13] & 0x08) for part in parts] == [False] * (len(parts) - 1) + [True]  # PSH on the last alone
        assert [bool(part[start + 13] & 0x80) for part in parts] == [True] + [False] * (len(parts) - 1)  # CWR on the first alone


def test_plain_and_unknown_frames_are_unchanged():
    frame = Random(3).randbytes(60)
    assert frames.to_wire_frames(frames.EMPTY_HEADER + frame) == [frames.EMPTY_HEADER + frame]
    unknown_kind = struct.pack("=BBHHHH", 1, 3, 0, 1000, 34, 6) + frame
    assert frames.to_wire_frames(unknown_kind) == [unknown_kind]
