"""The session guarantees against their definitions (oracle_sessions.py), on random small histories."""

import random

import pytest

from testkit.checkers import oracle_memory
from testkit.checkers.compare_sessions import KINDS, OPTION_SETS, compare


@pytest.mark.costly_after(1)
@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.parametrize("way", OPTION_SETS, ids=lambda way: "-".join(map(str, way.values())))
def test_random_histories_match_the_oracle(kind, way):
    histories = [oracle_memory.random_history(random.Random(f"sessions {kind} {i}"), kind) for i in range(150)]
    compared = [compare(history, kind, way) for history in histories]
    for i, one in enumerate(compared):
        assert not one.differences, (kind, i, one.differences, [(op.index, op.process, op.type, op.f, op.value) for op in histories[i].ops])
    assert sum(bool(one.invalid) for one in compared) >= 0.3 * len(compared)
    assert sum(one.crashed for one in compared) >= 0.2 * len(compared)
    assert sum(one.ops for one in compared) >= 6 * len(compared)
