"""Large files in fastlin's format give the same operations as the general reader, or no columns."""

import random
from pathlib import Path

import pytest

from splitbrain.harness.core.errors import HistoryError
from splitbrain.harness.history.formats.text_objects import METHODS, read_large, read_lines

HEADERS = {"queue": "queue", "stack": "stack", "priority-queue": "priorityqueue", "deque": "deque", "set-object": "set"}


def generate_text(rng, object_):
    lines = [f"# {HEADERS[object_]}"]
    for _ in range(rng.randint(1, 12)):
        start = rng.randrange(20)
        end = start + rng.choice([0, 1, 3, 8])
        lines.append(
            f"{rng.choice([*METHODS[object_]])} {rng.choice([-1, 0, 1, 2, 77]) if rng.random() < 0.3 else rng.randrange(9)} {start} {end}"
        )
    return "".join(line + "\n" for line in lines).encode()


def read_general(data):
    try:
        return read_lines(Path("h"), data)
    except (HistoryError, UnicodeDecodeError):
        return None


@pytest.mark.costly_after(1)
@pytest.mark.parametrize("object_", HEADERS)
def test_columns_match_general_reader(object_):
    taken = 0
    for seed in range(300):
        rng = random.Random(f"{object_} {seed}")
        data = generate_text(rng, object_)
        if seed % 3 == 0:
            at = rng.randrange(len(data))
            data = data[:at] + rng.choice([b"", b" ", b"-", b"0", b"\n", b"#", b"\r", b"x"]) + data[at + rng.randint(0, 1) :]
        found, read = read_large(Path("h"), data), read_general(data)
        if found is None:
            continue
        taken += 1
        assert read is not None and found.header == read.header, data
        assert [found.ops[at] for at in range(len(found))] == list(read.ops) == list(found.ops), data
    assert taken > 120


def test_semaphore_is_left_to_general_reader():
    data = b"# semaphore\nincr 1 0 1\n"
    assert read_large(Path("h"), data) is None
    assert [op.type for op in read_general(data).ops] == ["invoke", "ok"]
