"""Tests what a run gives to its episodes, and what it records of them."""

import pytest

from splitbrain.harness.core.op import INVOKE, OK, Op
from splitbrain.harness.core.settings.durations import AssumedSeconds
from splitbrain.harness.run.watchers.active_faults import ActiveFaults
from tests.checkers.coverage_runs import S, check_coverage, log_with_enough_ops
from tests.harness.run.failing_over import FailingOver, run_schedule


class WithoutFailoverTime(FailingOver):
    failover_s = AssumedSeconds(5.0)


def test_a_run_records_its_episodes_and_keeps_the_failover_time_of_the_option(tmp_path):
    schedule = '[[episode]]\nschedule = "isolate-primary"\n[[episode]]\nschedule = "pause-primary"\n'
    _, events = run_schedule(tmp_path, WithoutFailoverTime, schedule, time_limit=0.5)
    (summary,) = [event for event in events if event["event"] == "episodes"]
    assert summary["left_out"]["pause-primary"] == "needs pause" and "measured_failover_s" not in summary


def test_the_verdict_has_the_episodes_and_says_which_faults_they_did_not_reach():
    summary = {"played": ["isolate-primary"], "unplayed": ["pause-primary"], "left_out": {}, "needed_s": 20}
    log = log_with_enough_ops().fault("partition", 12 * S, 14 * S)
    faults = {kind: {"possible": True, "drawn": True} for kind in ("partition", "pause")}
    facts = check_coverage(log, faults=faults, events=[{"event": "episodes", **summary}]).facts
    assert facts["episodes"] == summary
    assert [each["why"] for each in facts["faults"].values()] == ["", "no episode got that far"]


@pytest.mark.parametrize(("fault", "stopped"), [("kill", {"n2"}), ("power", {"n2"}), ("pause", set()), ("clock", set())])
def test_only_a_node_without_a_process_counts_as_stopped(fault, stopped):
    active = ActiveFaults()
    active.observe(Op(0, 0, "nemesis:0", INVOKE, fault, {}))
    active.observe(Op(1, 1, "nemesis:0", OK, fault, {"nodes": ["n2"]}))
    assert active.list_stopped() == stopped
