"""A server that keeps exiting at a lasting error is stuck, although each start logs new numbers."""

import pytest

from splitbrain.harness.run.watchers.absent_node import AbsentNode

DAMAGE = "Bad file format reading the append only file"


@pytest.mark.parametrize(("error", "exits", "is_stuck"), [(DAMAGE, True, True), (DAMAGE, False, False), ("fatal: no peer", True, False)])
def test_new_numbers_are_no_progress_in_a_crash_loop(error, exits, is_stuck):
    node = AbsentNode(frozenset(), None)
    for start in range(5):
        node.exits += exits
        node.note("connection refused", [f"RDB age {start} seconds", error])
    assert (node.find_repeated_error() is not None) is is_stuck
