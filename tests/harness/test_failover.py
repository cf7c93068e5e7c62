"""The failover time T is computed from a history, saved per target, cluster and options, and added to later plans."""

import pytest

from splitbrain.harness.cli.run_command import _take_measured
from splitbrain.harness.experiments import failover
from splitbrain.harness.op import Op
from splitbrain.harness.store.plan import Plan

S = 10**9


def cut(index, at, nodes, outcome="ok"):
    value = {"line": 0, "nodes": nodes}
    return [Op(index, at - 5, "nemesis:0", "invoke", "partition", value), Op(index + 1, at, "nemesis:0", outcome, "partition", value)]


def call(process, f, begin, end, node, outcome="ok", value=1):
    return [Op(-1, begin, process, "invoke", f, value, None, node), Op(-1, end, process, outcome, f, value, None, node)]


def heal(at):
    return [Op(-1, at, "nemesis:0", "invoke", "heal", {"of": 0}), Op(-1, at + 1, "nemesis:0", "ok", "heal", {"of": 0})]


def test_a_failover_lasts_until_the_first_write_that_was_begun_after_the_cut_and_succeeded_elsewhere():
    before, after = call(1, "write", 9 * S, 11 * S, "n2")
    ops = [
        before,
        *cut(0, 10 * S, ["n1"]),
        after,  # begun before the cut: its acknowledgement was under way
        *call(2, "read", 10 * S, 12 * S, "n2"),
        *call(3, "write", 10 * S, 12 * S, "n1"),  # on the old primary's side
        *call(1, "write", 11 * S, 13 * S, "n3", outcome="info"),
        *call(4, "write", 12 * S, 13 * S + S // 2, "n3"),
        *call(4, "write", 14 * S, 15 * S, "n3"),
        *heal(16 * S),
        *cut(9, 20 * S, ["n3"], outcome="fail"),
        *call(4, "write", 20 * S, 21 * S, "n2"),
        *cut(12, 30 * S, ["n2"]),
        *call(5, "txn", 30 * S, 31 * S, "n1", value=[["r", "x", [1]]]),
        *call(5, "txn", 31 * S, 32 * S, "n1", value=[["append", "x", 2]]),
        *cut(20, 40 * S, ["n2"]),
        *heal(41 * S),
        *call(5, "write", 42 * S, 43 * S, "n1"),
    ]
    assert failover.failover_times(ops) == [3.5, 2.0]


def test_what_was_measured_is_taken_for_the_same_target_cluster_and_options_and_is_in_the_plan(monkeypatch, tmp_path, capsys):
    monkeypatch.setenv("SPLITBRAIN_CACHE", str(tmp_path))
    assert failover.remember("quorum_store", "local", {"mode": "abd"}, [2.43, 1.96, 1.91]) == pytest.approx(2.0)
    same = Plan("quorum_store", target_options={"mode": "abd"})
    _take_measured(same)
    assert same.target_options["T"] == 2.0 and "T = 2 s, as measured" in capsys.readouterr().err
    for plan, expected in (
        (Plan("quorum_store", target_options={"mode": "abd", "T": "5"}), "5"),
        (Plan("quorum_store", target_options={"mode": "paxos"}), None),
        (Plan("quorum_store", cluster="docker", target_options={"mode": "abd"}), None),
    ):
        _take_measured(plan)
        assert plan.target_options.get("T") == expected and capsys.readouterr().err == ""
    (tmp_path / "failover.json").write_text("torn {")
    assert failover.remembered("quorum_store", "local", {"mode": "abd"}) is None
