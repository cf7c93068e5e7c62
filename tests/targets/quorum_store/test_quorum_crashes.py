"""All nodes of quorum_store crash at once, again and again, under load and with constant compaction."""

import pytest

from testkit.nemeses.disk_lab import needs_disks
from tests.harness.long_runs import LONG_RUNS, count_exercised, run_to_verdict

pytestmark = [*LONG_RUNS, needs_disks]

CYCLE_S = 2
LOADS = {"set": "--workload set -o mode=abd", "events": "--workload events -o mode=lww -o events=consensus -o snapshots=5"}


def run_with_crashes(folder, options, faults, crashes):
    """Crash all nodes with each of the faults in turn, and return the results."""
    with (folder / "crashes.toml").open("w") as schedule:
        for turn, fault in enumerate(faults):
            when = f'every = "{len(faults) * CYCLE_S}s"\nfrom = "{turn * CYCLE_S + 1}s"'
            schedule.write(f'[[line]]\n{when}\nfault = "{fault}"\ntarget = "all"\nfor = "300ms"\n')
    timing = f"--schedule {schedule.name} --seed 1 --healthy 1 --time-limit {crashes * CYCLE_S + 1}"
    return run_to_verdict(f"quorum_store {options} -o compaction=0.3 {timing}", folder / "store")


@pytest.mark.parametrize("load", LOADS)
def test_synced_writes_survive_kills_and_power_cuts(load, tmp_path):
    results = run_with_crashes(tmp_path, f"{LOADS[load]} -o fsync=always", ["kill", "power"], 10)
    assert results["valid"] is True, results["reason"]
    assert sum(count_exercised(results).values()) >= 10


def test_unsynced_writes_survive_kills(tmp_path):
    results = run_with_crashes(tmp_path, f"{LOADS['set']} -o fsync=never", ["kill"], 3)
    assert results["valid"] is True, results["reason"]
    assert count_exercised(results)["kill"] >= 3


def test_unsynced_writes_are_lost_in_power_cuts(tmp_path):
    results = run_with_crashes(tmp_path, f"{LOADS['set']} -o fsync=never", ["power"], 3)
    assert "lost-write" in results["broken"]
