"""`--stop-on-anomaly` ends the load for each kind of anomaly that can show during it. test_early_check.py has the stale register."""

from pathlib import Path

import pytest

from splitbrain.harness.store.events import read_events
from tests.harness.long_runs import LONG_RUNS, run_to_verdict
from tests.harness.runs import read_phases

pytestmark = LONG_RUNS

FORGETFUL_REDIS = "redis --nodes 1 -o topology=single -o persistence=none --nemesis kill --interval 3"
RUNS = {
    "lost-elements": f"{FORGETFUL_REDIS} --workload set -w reads=0.05",
    "duplicate-ids": f"{FORGETFUL_REDIS} --workload unique-ids",
    "two-lock-holders": "quorum_store --workload lock -o mode=paxos -o lease=0.5 --schedule bounded-skew",
    "cycle-of-transactions": "postgres --nodes 1 --consistency serializable",
}


@pytest.mark.parametrize("anomaly", RUNS)
def test_the_load_stops_and_the_final_reads_are_still_made(anomaly, tmp_path):
    results = run_to_verdict(f"{RUNS[anomaly]} --healthy 1 --time-limit 3600 --seed 1 --stop-on-anomaly", tmp_path, timeout=300)
    folder = Path(results["path"])
    assert results["valid"] is False
    assert any(event["event"] == "proved" for event in read_events(folder / "events.jsonl").for_users())
    assert "final" in read_phases(folder)
