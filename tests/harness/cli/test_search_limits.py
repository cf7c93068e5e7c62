"""The limits on what a fault may cost reach every run of a search, and of its shrinking."""

import json

import pytest

from splitbrain.harness.cli.main import main
from splitbrain.harness.run.planning.setup import set_up
from splitbrain.harness.store.plan import read_plan
from tests.harness.experiments.mock_runs import Runs

LIMITS = {"max_outage": "3s", "max_latency": "1s", "max_loss": "2s"}


def test_every_run_has_the_limits_and_a_workload_that_can_judge_them(tmp_path, monkeypatch):
    runs = Runs(monkeypatch, lambda number, _: number < 4)
    limits = [f"--{name.replace('_', '-')}={value}" for name, value in LIMITS.items()]
    assert main(["search", "quorum_store", "--nemesis=kill", "--stop-on-anomaly", f"--store={tmp_path}", *limits]) == 1
    assert any("shrink-" in plan.store for plan in runs.plans)
    for plan in [*runs.plans, read_plan(tmp_path / "search-quorum_store" / "lost-write-plan.toml")]:
        assert plan.limits == LIMITS
        plan.schedule = ""  # its file is gone
        set_up(plan).make_workload(["n1"], "abc123")


@pytest.mark.cluster
def test_a_search_finds_an_exceeded_limit(tmp_path):
    words = "search quorum_store -o mode=abd --workload register --nemesis delay --time-limit 6 --interval 2 --for 1s --no-shrink"
    assert main([*words.split(), "--max-latency=0.1ms", f"--store={tmp_path}"]) == 1
    results = next(tmp_path.glob("search-*/runs/*/results.json"))
    assert "latency-too-high" in json.loads(results.read_text())["broken"]
