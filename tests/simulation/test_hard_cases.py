"""Schedules whose results are easy to get wrong."""

import pytest

from testkit.simulation.comparison import list_mismatches
from testkit.simulation.running import play
from testkit.simulation.stores import Store

SPLITTING = Store(waits_for_replicas=False, steps_down=False)


def hit_primary(fault, at_s, for_s):
    return {"fault": fault, "target": "primary", "at": at_s, "for": for_s}


@pytest.mark.parametrize("names_shards", [pytest.param(True, marks=pytest.mark.costly), False])
def test_a_shard_that_misses_the_first_poll_is_no_second_primary(tmp_path, names_shards):
    store = Store(shards=2, names_shards=names_shards, misses_first_poll=True)
    run = play(tmp_path, store, [{"fault": "stop", "target": "one-replica", "at": 1, "for": 1}], 3, "--healthy", "2")
    assert run.results.several_primaries == []
    assert list_mismatches(run) == []


@pytest.fixture(scope="module")
def two_isolations(tmp_path_factory):
    """n1 and then n2 go on as deposed primaries, so writes are lost without a pause. A read misses the first ones meanwhile."""
    lines = [hit_primary("partition", 1, 4), hit_primary("partition", 5.5, 4)]
    return play(tmp_path_factory.mktemp("run"), SPLITTING, lines, 11, "--healthy", "2", "-w", "reads=0.1")


@pytest.mark.costly
def test_no_write_is_said_to_be_missing_before_it_was_acknowledged(two_isolations):
    losses = two_isolations.results.at_end[0].lost
    assert losses and all(loss.acknowledged_s[1] <= loss.between_s[1] for loss in losses)
    assert list_mismatches(two_isolations) == []


def test_a_primary_that_has_only_just_stepped_down_can_take_over_again(two_isolations):
    assert [term.node for term in two_isolations.truth.terms] == ["n1", "n2", "n1"]
    assert [cost.new_primary for cost in two_isolations.results.availability if cost.ops] == ["n2", "n1"]


def test_another_shard_does_not_hide_a_short_outage(tmp_path):
    run = play(tmp_path, Store(shards=2), [hit_primary("pause", 1.47, 0.43)], 3, "--healthy", "2", "--max-outage", "0.3s", seed=19)
    (outage,) = run.truth.outages
    assert outage.to_s - outage.from_s > 0.3
    assert run.results.valid is not True
    assert list_mismatches(run) == []


def test_a_new_primary_has_not_served_when_the_old_one_ended_the_outage(tmp_path):
    lines = [{"fault": "pause", "target": "all", "at": 1, "for": 0.9}, {"fault": "partition", "target": "n1", "at": 1.8, "for": 3}]
    run = play(tmp_path, SPLITTING, lines, 6, "--healthy", "2")
    (cost,) = run.results.availability
    assert cost.new_primary == "n2"
    assert cost.from_s + cost.new_primary_s >= run.truth.terms[1].from_s
    assert list_mismatches(run) == []


@pytest.mark.costly
def test_a_later_power_cut_does_not_make_syncing_the_fix_for_a_failover(tmp_path):
    lines = [
        {"fault": "kill", "target": "n1", "at": 0.5, "for": 0.8},
        {"fault": "stop", "target": "all", "at": 1, "for": 2},
        {"fault": "power", "target": "n1", "at": 5, "for": 3},
    ]
    run = play(tmp_path, Store(waits_for_replicas=False, syncs=False), lines, 9, "--healthy", "2")
    assert run.truth.lost and not any(write.was_unsynced for write in run.truth.lost)
    assert [fix.action for fix in run.results.fixes] == ["Set waits_for_replicas"]


@pytest.mark.costly
def test_the_precision_covers_a_shard_that_failed_before_all_did(tmp_path):
    lines = [{"fault": "partition", "target": "n1", "at": 1.4, "for": 1.5}, {"fault": "kill", "target": "all", "at": 2.2, "for": 4.9}]
    run = play(tmp_path, Store(shards=2, fails_over=False), lines, 8, "--healthy", "2")
    isolation, _ = run.results.availability
    assert isolation.writes.down_s + isolation.writes.precision_s >= max(outage.to_s - outage.from_s for outage in run.truth.outages)
    assert list_mismatches(run) == []
