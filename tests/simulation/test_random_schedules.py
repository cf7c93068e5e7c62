"""Random schedules on random stores: the lost writes, the downtime, the primaries and the blamed faults are those of the truth."""

import pytest

from testkit.simulation.comparison import list_mismatches
from testkit.simulation.random_runs import play_random_run

QUICK_SEEDS, SLOW_SEEDS = range(10), range(10, 130)


@pytest.mark.parametrize("seed", [*QUICK_SEEDS, *(pytest.param(seed, marks=pytest.mark.slow) for seed in SLOW_SEEDS)])
def test_the_results_are_true(tmp_path, seed):
    assert list_mismatches(play_random_run(tmp_path, seed)) == []


def test_a_seed_repeats_exactly(tmp_path):
    first, second = (play_random_run(tmp_path / name, seed=3) for name in ("first", "second"))
    assert first.truth == second.truth
    assert first.truth.lost
    assert first.results.availability == second.results.availability
