"""The details of a verdict point at the cause, and not at what merely happened nearby."""

import pytest

import splitbrain as sb
from splitbrain.harness.check.timeline.timeline import Timeline
from splitbrain.harness.core.verdicts.verdict import Anomaly, AtEnd
from splitbrain.harness.history.history import History
from splitbrain.harness.report.brief_history import build_brief_parts
from splitbrain.harness.report.summary import build_summary_parts
from splitbrain.harness.store.results import Results
from testkit.checkers.histories_availability import NODES, REFUSE, SimulatedRun

ASSERTION = (
    "redis-server: /home/builder/work/checkouts/raft-module/deps/raft/src/raft_log.c:187: log_append_entry: "
    "Assertion `index == last + 1' failed."
)


def check_crash(folder):
    run = SimulatedRun().emit(0, "start", wall_ns=0).inject("kill", 3, 4, nodes=["n1"]).add_load(lambda *_: None, rate=5)
    run.emit(7, "unexpected-exit", node="n1", code=-6, says="n1 exited")
    run.emit(29, "not-recovered", node="n1", waited_s=1, says='it has exited; its last log line: "Suspect RAM error?"')
    log = run.store(folder / "run") / "logs/n1/service.log"
    log.parent.mkdir(parents=True)
    log.write_text(f"00:00:07.000 {ASSERTION}\n00:00:07.000 Suspect RAM error?\n")
    return sb.check(folder / "run").results


def test_a_long_headline_drops_folders_first(tmp_path):
    assert "raft_log.c:187: log_append_entry: Assertion `index == last + 1'" in dict(build_brief_parts(check_crash(tmp_path)))["INVALID"]


def test_a_node_that_stays_down_is_quoted_with_the_reason_of_its_crash(tmp_path):
    (anomaly,) = [each for each in check_crash(tmp_path).anomalies if each.type == "not-recovered"]
    assert "raft_log.c:187" in anomaly.message and "RAM" not in anomaly.message


def test_refusals_of_followers_are_failures_only_while_no_leader_serves(tmp_path):
    run = SimulatedRun().inject("pause", 5, 15, nodes=["n1"])
    run.add_load(lambda at, node, *_: REFUSE if node != "n1" or 5 <= at < 10 else 0.03, rate=100)
    for op in run.ops:
        op.error = op.error and "NotLeader: ask another node"
    (row,) = sb.check(run.store(tmp_path / "run")).results.availability
    assert row.healthy_failed_share == 0 and row.failed_share == pytest.approx(0.5, abs=0.03)
    assert row.latency.healthy_median_s == 0.03


@pytest.mark.parametrize(("kind", "may_be_late"), [("same-state", False), ("one-leader", True)])
def test_data_is_not_called_late_if_nodes_differ_at_the_same_index(kind, may_be_late):
    witness = {"rule": {"kind": kind}, "headline": "n1 and n2 broke it", "nodes": ["n1", "n2"]}
    anomalies = [Anomaly("lost-write", "m"), Anomaly("broken-invariant", "m", witness=witness)]
    counts = {anomaly.type: 1 for anomaly in anomalies}
    at_end = [AtEnd("adds", 9, on_some_nodes=2, nodes=["n1", "n2"])]
    parts = dict(build_summary_parts(Results(1, "x", False, anomalies=anomalies, counts=counts, broken=list(counts), at_end=at_end)))
    assert ("--final-wait" in parts.get("replicas", "")) == may_be_late


def test_the_likeliest_cause_of_a_missing_write_hit_the_node_that_lacks_it(tmp_path):
    run = SimulatedRun().emit(1, "primary-changed", primaries=["n1"])
    run.inject("kill", 3, 4, rejoins={"n1": 11}, nodes=["n1"]).inject("kill", 15, 16, nodes=["n3"])
    run.inject("kill", 20, 21, nodes=["n1"])
    run.add_call(10, 10.1, 0, "add", 7, "n2")
    for number, node in enumerate(NODES):
        run.add_call(33.1, 33.2, 10 + number, "read", None, node, result=[] if node == "n3" else [7])
    faults = sb.check(run.store_as("set", tmp_path / "run")).results.example.happened.faults
    assert faults[0].startswith("kill of n3")


@pytest.mark.parametrize(("samples", "has_several"), [([["n1", "n2"], ["n1"]], False), ([["n1", "n2"]], True)])
def test_a_system_has_several_leaders_only_if_it_still_has_them_when_the_faults_begin(samples, has_several):
    events = [{"event": "primary-changed", "time": time, "primaries": primaries} for time, primaries in enumerate(samples)]
    events += [{"event": "phase", "time": 5, "phase": "fault"}, {"event": "primary-changed", "time": 6, "primaries": ["n3"]}]
    assert Timeline(History([]), events).may_hide_failovers == has_several
