"""Compares the rw-register checker with its brute-force oracle (oracle_rw_register.py) on small random histories."""

import random

import pytest

from testkit.checkers import oracle_rw_register as oracle
from testkit.checkers.compare_rw_register import compare
from tests.ci.sampling import list_seeds


@pytest.mark.costly_after(1)
@pytest.mark.parametrize("seed", list_seeds(range(4), quick=2))
def test_checker_agrees_with_oracle_on_random_histories(seed):
    compared = []
    for i in range(150):
        rng = random.Random(seed * 10**6 + i)
        history = oracle.random_history(rng)
        one = compare(history, rng)
        assert not one.differences, (seed, i, one.differences, [(op.process, op.type, op.value) for op in history.ops])
        compared.append(one)
    assert sum(one.invalid for one in compared) >= 0.3 * len(compared)
    assert sum(one.crashed for one in compared) >= 0.2 * len(compared)
    assert sum(one.txns for one in compared) >= 6 * len(compared)
    assert len({type_ for one in compared for type_ in one.types}) >= 12
