"""Texts that are parsed in parallel pieces give the same operations as when they are read line by line."""

import random
from pathlib import Path

import pytest

from splitbrain.harness.history.arrays import pieces
from splitbrain.harness.history.formats import plume, text_objects


@pytest.fixture(autouse=True)
def small_pieces(monkeypatch):
    monkeypatch.setattr(pieces, "MIN_PIECE_BYTES", 5)
    monkeypatch.setattr(pieces, "count_cores", lambda: 4)


@pytest.mark.costly
def test_plume_pieces_match_general_reader(sample):
    rng = random.Random(1)
    for _ in range(sample(600, quick=120)):
        txns = [(rng.randrange(3), rng.choice([-1, number, number, number, 0])) for number in range(rng.randrange(1, 8))]
        txns.sort(key=rng.choice([lambda txn: txn[0], lambda txn: 0]))
        lines = [f"{rng.choice('rw')}({rng.randrange(3)},{rng.randrange(3)},{session},{txn})" for session, txn in txns for _ in range(2)]
        data = ("\n".join(lines) + rng.choice(["", "\n"])).encode()
        large, plain = plume.read_large(Path(), data), plume.read_lines(Path(), data)
        assert (large.ops[:], large.header) == (plain.ops, plain.header), data


@pytest.mark.slow
@pytest.mark.parametrize(("name", "methods"), [("queue", ["enq", "deq", "peek"]), ("set", ["insert", "contains_true", "contains_false"])])
def test_fastlin_pieces_order_equal_times_like_general_reader(name, methods):
    rng = random.Random(2)
    for _ in range(200):
        starts = [rng.randrange(6) for _ in range(rng.randrange(1, 9))]
        lines = [f"{rng.choice(methods)} {rng.randrange(4)} {start} {start + rng.randrange(3)}\n" for start in starts]
        data = f"# {name}\n{''.join(lines)}".encode()
        assert text_objects.read_large(Path(), data).ops[:] == text_objects.read(Path(), data).ops, data


def test_releasing_tail_of_array_keeps_its_beginning():
    array = pieces.reserve_array(100_000, "i8")
    array[:] = 7
    pieces.release_tail(array, 1001)
    assert (array[:1001] == 7).all() and not array[20_000:].any()
