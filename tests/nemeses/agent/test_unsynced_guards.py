"""An unsynced block belongs to the last write that touched it, and to no write that only borders on it."""

import pytest

from splitbrain.nemeses.agent.disks.states import MAX_DISTANCE, Unit, split_into_writes

BLOCK = 4096


def list_owners(offsets, known):
    """Return the number of each write with the offsets of its blocks."""
    units = [Unit("log", offset, bytes(BLOCK)) for offset in offsets]
    return [(write.number, [unit.offset for unit in write.units]) for write in split_into_writes({"log": units}, known)]


@pytest.mark.parametrize(
    ("offset", "size", "first", "second"),
    [
        (BLOCK, BLOCK, [0, 2 * BLOCK], [BLOCK]),
        (BLOCK - 1, BLOCK + 1, [2 * BLOCK], [0, BLOCK]),
        (BLOCK, BLOCK + 1, [0], [BLOCK, 2 * BLOCK]),
    ],
)
def test_a_write_takes_its_neighbours_block_only_if_it_changes_a_byte_of_it(offset, size, first, second):
    assert list_owners([0, BLOCK, 2 * BLOCK], [("log", 0, 3 * BLOCK), ("log", offset, size)]) == [(0, first), (1, second)]


@pytest.mark.parametrize(("size", "owner"), [(0, 0), (1, 1)])
def test_an_empty_write_takes_no_block(size, owner):
    assert list_owners([0], [("log", 0, BLOCK), ("log", 10, size)]) == [(owner, [0])]


@pytest.mark.parametrize(("gap", "writes"), [(MAX_DISTANCE - 1, 1), (MAX_DISTANCE, 2)])
def test_blocks_of_no_known_write_are_one_write_if_they_are_close(gap, writes):
    assert len(list_owners([0, BLOCK + gap], [])) == writes
