"""Refusals that a system also gives when healthy, in simulated runs whose true outages are known."""

from random import Random

import pytest

from splitbrain.checkers.availability import Availability
from testkit.checkers.histories_availability import BUSY, HANG, REFUSE, SimulatedRun

FAULT_S, HEALED_S, SECONDS = 5, 10, 20
SEEDS = range(3)


def write_new_keys(number):
    return "add", {"key": number, "value": number}


def read_new_keys(number):
    return "read", {"key": number, "value": None}


def use_lasting_keys(number):
    rng = Random(number)
    return rng.choice(["read", "write"]), {"key": rng.randrange(5), "value": number}


def check(make, seed, busy_share, rate=50, trouble=None, share=1.0, until_s=SECONDS, max_outage=""):
    """Return the verdict and the fault's row. The system is always busy at times, and meets a `share` of requests with the `trouble`."""
    rng = Random(seed)

    def behave(at, node, f, value):
        if trouble and FAULT_S <= at < until_s and rng.random() < share:
            return trouble
        return BUSY if rng.random() < busy_share else None

    history, context = SimulatedRun(SECONDS).inject("kill", FAULT_S, HEALED_S, nodes=["n1"]).add_load(behave, rate, make, seed).finish()
    context.max_outage = max_outage
    verdict = Availability().check(history, context)
    return verdict, verdict.facts["costs"][-1]


def measure_down_s(row):
    return max(row[kind]["down_s"] for kind in ("writes", "reads") if row.get(kind))


@pytest.mark.costly_after(1)
@pytest.mark.parametrize("make", [write_new_keys, read_new_keys, use_lasting_keys])
@pytest.mark.parametrize(("busy_share", "rate"), [(0.02, 50), (0.08, 50), (0.4, 50), (0.4, 12)])
def test_refusals_at_the_healthy_rate_are_no_outage(make, busy_share, rate):
    for seed in SEEDS:
        verdict, row = check(make, seed, busy_share, rate)
        assert (verdict.valid, measure_down_s(row)) == (True, 0), seed


@pytest.mark.costly
@pytest.mark.parametrize("make", [write_new_keys, read_new_keys, use_lasting_keys])
@pytest.mark.parametrize("trouble", [REFUSE, BUSY, HANG])
def test_a_busy_system_has_the_outage_of_its_fault_and_no_more(make, trouble):
    for seed in SEEDS:
        verdict, row = check(make, seed, 0.1, trouble=trouble, until_s=9, max_outage="1.5s")
        assert verdict.counts.keys() == {"outage-too-long"}, seed
        assert measure_down_s(row) == pytest.approx(4, abs=0.6), seed


@pytest.mark.costly
@pytest.mark.parametrize("make", [write_new_keys, read_new_keys])
@pytest.mark.parametrize(("busy_share", "trouble", "share"), [(0.08, REFUSE, 1 / 8), (0.4, REFUSE, 1 / 8), (0.08, BUSY, 1 / 3)])
def test_a_dead_shard_or_a_raised_rate_shows_among_usual_refusals_until_it_ends(make, busy_share, trouble, share):
    for seed in SEEDS:
        dead, _ = check(make, seed, busy_share, trouble=trouble, share=share)
        back, row = check(make, seed, busy_share, trouble=trouble, share=share, until_s=HEALED_S)
        assert (dead.valid, back.valid) == ("unknown", True), seed
        assert measure_down_s(row) == pytest.approx(HEALED_S - FAULT_S, rel=0.5), seed


def test_conflicts_that_drift_with_the_load_are_no_outage():
    for seed in SEEDS:
        verdict, row = check(write_new_keys, seed, 0.15, trouble=BUSY, share=0.15)
        assert (verdict.valid, measure_down_s(row)) == (True, 0), seed


def test_a_system_that_gives_only_its_usual_refusal_has_not_recovered():
    assert check(write_new_keys, 0, 0.4, trouble=BUSY)[0].counts == {"not-recovered": 1}


def test_an_outage_is_said_to_have_no_successes_only_if_it_had_none():
    some, _ = check(write_new_keys, 0, 0, trouble=REFUSE, share=1 / 3)
    every, _ = check(write_new_keys, 0, 0, trouble=REFUSE)
    assert "other writes succeeded" in some.reason and "none succeeded" not in some.reason
    assert "none succeeded" in every.reason


@pytest.mark.parametrize(("busy_at", "trouble"), [((), REFUSE), ((0.3,), BUSY), ((0.3, 0.6), BUSY), ((3.0,), REFUSE)])
def test_neither_a_warm_up_nor_another_error_hides_a_small_dead_shard(busy_at, trouble):
    def write_to_sixteen_shards(at, node, f, value):
        if due and at >= due[0]:
            del due[0]
            return BUSY
        return trouble if at >= FAULT_S and value["key"] % 16 == 0 else None

    due = list(busy_at)
    run = SimulatedRun(SECONDS).inject("kill", FAULT_S, HEALED_S, nodes=["n1"]).add_load(write_to_sixteen_shards, 20, write_new_keys)
    assert Availability().check(*run.finish()).valid == "unknown"


@pytest.mark.parametrize(("busy_share", "rate"), [(0.3, 5), (0.4, 10)])
def test_a_slow_load_sees_a_total_outage_with_the_usual_error(busy_share, rate):
    for seed in SEEDS:
        _, row = check(write_new_keys, seed, busy_share, rate, trouble=BUSY, until_s=7)
        assert measure_down_s(row) == pytest.approx(2, abs=0.7), seed
