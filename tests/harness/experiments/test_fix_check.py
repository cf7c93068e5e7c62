"""The statistics and the verdicts of `run RUN --repeat N`."""

import itertools
import math

import pytest

from splitbrain.harness.core.verdicts.verdict import Anomaly
from splitbrain.harness.experiments.fix_check import Series, Symptom, append_series, decide_fixed, find_baseline, read_series
from splitbrain.harness.experiments.repeats import Rate, bound_unseen_rate, compute_chance_of_luck, count_needed_clean_runs
from splitbrain.harness.store.results import Results

LOST = Symptom("lost")
RATES = [step / 500 for step in range(1, 500)]


def chance_of_false_fix(rate, runs, count_needed):
    """The exact probability that a bug which was not fixed is first measured in `runs` runs, and then passes as fixed."""
    return sum(
        math.comb(runs, shown) * rate**shown * (1 - rate) ** (runs - shown) * (1 - rate) ** count_needed[shown]
        for shown in range(1, runs + 1)
    )


@pytest.mark.parametrize("runs", [1, 2, 3, 5, 10, 20, 50])
def test_a_bug_that_is_still_there_passes_as_fixed_at_most_one_time_in_twenty(runs):
    needed = {shown: count_needed_clean_runs(Rate(shown, runs)) for shown in range(1, runs + 1)}
    assert max(chance_of_false_fix(rate, runs, needed) for rate in RATES) <= 0.05


def test_taking_the_measured_rate_for_the_true_one_would_pass_too_many():
    needed = {shown: math.ceil(math.log(0.05) / math.log(max(1e-9, 1 - shown / 10))) for shown in range(1, 11)}
    assert max(chance_of_false_fix(rate, 10, needed) for rate in RATES) > 0.08


def test_repeating_until_the_anomaly_first_appears_keeps_the_error_rate():
    needed = {runs: count_needed_clean_runs(Rate(1, runs)) for runs in range(1, 800)}
    for rate in RATES[4::10]:
        assert sum((1 - rate) ** (runs - 1) * rate * (1 - rate) ** clean for runs, clean in needed.items()) <= 0.05


def test_the_chance_of_luck_is_the_share_of_orders_with_all_anomalies_first():
    orders = list(itertools.combinations(range(5 + 4), 2))
    assert compute_chance_of_luck(Rate(2, 5), 4) == pytest.approx(sum(max(order) < 5 for order in orders) / len(orders))


@pytest.mark.parametrize(("shown", "tried", "needed"), [(1, 1, 19), (3, 3, 3), (10, 10, 2), (3, 10, 16), (1, 11, 209)])
def test_needed_runs(shown, tried, needed):
    assert count_needed_clean_runs(Rate(shown, tried)) == needed


def test_the_bound_after_clean_runs_is_the_rate_that_gives_them_one_time_in_twenty():
    assert (1 - bound_unseen_rate(16)) ** 16 == pytest.approx(0.05)


def test_the_first_run_alone_is_no_baseline():
    verdict = decide_fixed(LOST, [], Series(["-o version=2"], clean=500))
    assert (verdict.valid, verdict.needed) == ("unknown", None)


@pytest.mark.parametrize(
    ("after", "valid"),
    [
        (Series(["-o version=2"], clean=16), True),
        (Series(clean=16), True),
        (Series(clean=15), "unknown"),
        (Series(clean=15, unknown=30), "unknown"),
        (Series(unknown=30), "unknown"),
        (Series(clean=50, other=1), False),
        (Series(clean=50, shown=1), False),
        (Series([], ["--time-limit 1.0"], clean=50), "unknown"),
    ],
)
def test_verdict_after_three_of_ten(after, valid):
    assert decide_fixed(LOST, [Series(shown=3, clean=7, unknown=5)], after).valid == valid


def test_the_baseline_keeps_unlucky_series_and_follows_a_partial_fix():
    assert find_baseline([Series(clean=10), Series(shown=1, clean=1), Series(clean=4)], []) == Rate(1, 12)
    assert find_baseline([Series(shown=10), Series(shown=1, clean=9)], []) == Rate(1, 10)
    assert find_baseline([Series(["-o version=2"], clean=9), Series(shown=3), Series(shown=2)], []) == Rate(2, 2)


def test_a_variant_that_has_shown_the_anomaly_is_held_to_its_own_rate():
    earlier = [Series(["-o version=2"], shown=1, clean=19), Series(shown=10)]
    assert decide_fixed(LOST, earlier, Series(["-o version=2"], clean=2)).valid == "unknown"
    assert decide_fixed(LOST, earlier, Series(["-o version=3"], clean=2)).valid is True


def test_only_the_same_type_and_kind_is_the_same_anomaly():
    def invalid(type_, kind):
        return Results(1, "", False, broken=[type_], anomalies=[Anomaly(type_, "", kind=kind)])

    symptom = Symptom.of(invalid("nonlinearizable", "stale-read"))
    assert symptom.appears_in(invalid("nonlinearizable", "stale-read"))
    assert not symptom.appears_in(invalid("nonlinearizable", "lost-write"))
    assert not symptom.appears_in(invalid("not-recovered", None))


def test_series_are_stored_and_a_damaged_record_is_ignored(tmp_path):
    append_series(tmp_path, Series(shown=1))
    append_series(tmp_path, Series(clean=2))
    assert read_series(tmp_path) == [Series(shown=1), Series(clean=2)]
    (tmp_path / "repeats.json").write_text('[{"shown": 99999999999999}]')
    assert read_series(tmp_path) == []
