"""Whole runs on the simulated cluster, in which a store's safeguards decide the verdict. Real runs prove the faults' mechanisms."""

import json

import pytest

from testkit.simulation.running import run
from testkit.simulation.series import call
from testkit.simulation.stores import Store

pytestmark = pytest.mark.slow


def read_results(finished):
    return json.loads((finished.folder / "results.json").read_text())


@pytest.mark.smoke
@pytest.mark.parametrize("is_safe", [False, True], ids=["risky", "safe"])
def test_a_partition_gives_the_right_verdict(is_safe, tmp_path):
    store = Store(waits_for_replicas=is_safe, steps_down=is_safe)
    finished = run(tmp_path, store, "--nemesis", "partition", "--healthy", "1", "--time-limit", "20")
    results = read_results(finished)
    assert results["valid"] is is_safe, results["reason"]
    assert bool(finished.truth.lost) is not is_safe
    assert results["coverage"]["faults"]["partition"]["exercised"] >= 1


@pytest.mark.parametrize("syncs", [False, True])
@pytest.mark.parametrize("nodes", [1, 3])
def test_a_power_cut_loses_writes_unless_they_are_synced(nodes, syncs, tmp_path):
    finished = run(tmp_path, Store(nodes=nodes, syncs=syncs), "--schedule", "blackout", "--healthy", "2", "--time-limit", "20")
    results = read_results(finished)
    assert results["valid"] is syncs, results["reason"]
    assert bool(finished.truth.lost) is not syncs
    assert results["coverage"]["faults"]["power"]["exercised"]
    if not syncs:
        assert results["broken"] == ["lost-write"]
        assert "Set syncs" in " ".join(fix["action"] for fix in results["fixes"])


def test_a_stored_plan_and_schedule_replay_all_faults(tmp_path):
    first = run(tmp_path, Store(), "--nemesis", "partition,kill,pause", "--healthy", "1", "--time-limit", "30")
    replay = ["run", first.folder / "plan.toml", "--schedule", first.folder / "schedule.toml"]
    again = call(*replay, "--store", tmp_path / "again", "--no-html", "--json")
    assert (first.exit_code, again.exit_code) == (0, 0), again
    for results in (read_results(first), json.loads(again.stdout)):
        faults = results["coverage"]["faults"]
        assert set(faults) == {"partition", "kill", "pause"}
        assert all(facts["exercised"] for facts in faults.values())
