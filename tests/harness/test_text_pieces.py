"""Texts that are parsed in parallel pieces give the same operations as when they are read line by line."""

import random
from pathlib import Path

import pytest

from splitbrain.harness.history import pieces
from splitbrain.harness.history.formats import plume, text_objects


@pytest.fixture(autouse=True)
def small_pieces(monkeypatch):
    monkeypatch.setattr(pieces, "LEAST_PIECE", 5)
    monkeypatch.setattr(pieces, "cores", lambda: 4)


def test_sessions_in_order_or_not_with_aborts_and_with_any_end():
    dice = random.Random(1)
    for _ in range(600):
        txns = [(dice.randrange(3), dice.choice([-1, number, number, number, 0])) for number in range(dice.randrange(1, 8))]
        txns.sort(key=dice.choice([lambda txn: txn[0], lambda txn: 0]))
        lines = [f"{dice.choice('rw')}({dice.randrange(3)},{dice.randrange(3)},{session},{txn})" for session, txn in txns for _ in range(2)]
        data = ("\n".join(lines) + dice.choice(["", "\n"])).encode()
        large, plain = plume.read_large(Path(), data), plume.read_lines(Path(), data)
        assert (large.ops[:], large.header) == (plain.ops, plain.header), data


@pytest.mark.parametrize(("name", "methods"), [("queue", ["enq", "deq", "peek"]), ("set", ["insert", "contains_true", "contains_false"])])
def test_objects_with_equal_times(name, methods):
    dice = random.Random(2)
    for _ in range(200):
        starts = [dice.randrange(6) for _ in range(dice.randrange(1, 9))]
        lines = [f"{dice.choice(methods)} {dice.randrange(4)} {start} {start + dice.randrange(3)}\n" for start in starts]
        data = f"# {name}\n{''.join(lines)}".encode()
        assert text_objects.read_large(Path(), data).ops[:] == text_objects.read(Path(), data).ops, data


def test_a_shortened_room_keeps_its_beginning():
    array = pieces.room(100_000, "i8")
    array[:] = 7
    pieces.shorten(array, 1001)
    assert (array[:1001] == 7).all() and not array[20_000:].any()
