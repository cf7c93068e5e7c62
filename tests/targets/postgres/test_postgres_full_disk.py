"""The messages with which PostgreSQL is made to need a new WAL segment."""

import pytest

from splitbrain.targets.postgres.full_disk import choose_message_bytes

MIB = 1024 * 1024
PAGE_BYTES = 8192


@pytest.mark.parametrize("rest", [1, 2000, 3 * MIB, 4 * MIB + 1, 16 * MIB])
def test_a_segment_is_soon_used_up_and_only_a_small_record_crosses_its_end(rest):
    sizes = []
    while rest > 0:
        sizes.append(choose_message_bytes(rest))
        rest -= int(sizes[-1] * 1.01)  # with the headers
    assert sizes[-1] < PAGE_BYTES
    assert len(sizes) <= 8
