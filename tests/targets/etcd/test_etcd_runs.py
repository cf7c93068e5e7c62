"""etcd keeps its promises under faults, on both clusters. test_track_runs.py finds the stale reads that it does not rule out."""

import pytest

from tests.harness.long_runs import CLUSTERS, LONG_RUNS, count_exercised, run_to_verdict

pytestmark = LONG_RUNS


@pytest.mark.parametrize(
    ("workload", "faults", "seconds"), [("register", "partition,kill,pause,clock", 60), ("list-append", "partition,kill", 30)]
)
@pytest.mark.parametrize("cluster", CLUSTERS)
def test_a_run_is_valid_and_exercises_each_fault(cluster, workload, faults, seconds, tmp_path):
    results = run_to_verdict(f"etcd --cluster {cluster} --workload {workload} --nemesis {faults} --time-limit {seconds}", tmp_path)
    assert results["valid"] is True, results["reason"]
    exercised = count_exercised(results)
    assert all(exercised.get(fault) for fault in faults.split(",")), exercised
