"""Random schedules on random stores: the lost writes, the downtime, the primaries and the blamed faults are those of the truth."""

import pytest

from testkit.simulation.comparison import list_mismatches
from testkit.simulation.random_runs import play_random_run
from testkit.simulation.running import play
from testkit.simulation.stores import Store

# A takeover follows a chance series of failed requests in 322, and an outage that another shard ends in 106.
QUICK_SEEDS = (*range(5), 106, 322)
SLOW_SEEDS = [seed for seed in range(120) if seed not in QUICK_SEEDS]


@pytest.mark.costly_after(1)
@pytest.mark.parametrize("seed", [*QUICK_SEEDS, *(pytest.param(seed, marks=pytest.mark.slow) for seed in SLOW_SEEDS)])
def test_the_results_are_true(tmp_path, seed):
    assert list_mismatches(play_random_run(tmp_path, seed)) == []


@pytest.mark.costly
@pytest.mark.parametrize("seed", [1, 2, *(pytest.param(seed, marks=pytest.mark.slow) for seed in range(3, 16))])
def test_a_long_harmless_fault_joins_no_rows(tmp_path, seed):
    run = play_random_run(tmp_path, seed, is_skewed=True)
    assert list_mismatches(run) == []
    (skew,) = [row for row in run.results.availability if "skew" in row.names]
    assert skew.names == ["skew"] and not (skew.writes and skew.writes.down_s) and not skew.lost


@pytest.mark.costly
def test_a_seed_repeats_exactly(tmp_path):
    store, lines = Store(waits_for_replicas=False), [{"fault": "partition", "target": "primary", "at": "1s..2s", "for": "3s..4s"}]
    first, second = (play(tmp_path / name, store, lines, 6, "--healthy", "1") for name in ("first", "second"))
    assert first.truth == second.truth
    assert first.truth.lost
    assert first.results.availability == second.results.availability
