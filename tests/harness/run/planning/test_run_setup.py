"""`set_up` resolves a plan's names once, and refuses an impossible plan before anything is started."""

import msgspec
import pytest

from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.run.planning.setup import set_up
from splitbrain.harness.store.plan import Plan, read_plan, write_plan


def test_plan_is_resolved_to_nodes_workload_and_effects():
    setup = set_up(Plan("quorum_store", nodes=3, nemesis=["kill", "clock"], target_options={"T": "2.5"}))
    assert (setup.nodes, setup.failover_s, setup.effects) == (["n1", "n2", "n3"], 2.5, {"process", "clock"})
    assert setup.plan.workload == setup.workload.name == "register"
    assert setup.make_workload(["n1", "n2"], "ab12cd").context.concurrency == 4


@pytest.mark.parametrize(
    ("chosen", "then", "expected"),
    [
        ("", {}, "read-committed"),
        ("", {"target_options": {"isolation": "serializable"}}, "serializable"),
        ("", {"workload": "set"}, ""),
        ("causal", {"target_options": {"isolation": "serializable"}}, "causal"),
    ],
)
def test_promise_of_a_stored_plan_is_recomputed(tmp_path, chosen, then, expected):
    write_plan(set_up(Plan("postgres", workload="list-append", consistency=chosen)).plan, tmp_path / "plan.toml")
    again = set_up(msgspec.structs.replace(read_plan(tmp_path / "plan.toml"), **then))
    assert again.plan.expected == expected


def test_failover_time_learned_from_attached_containers_is_used(tmp_path):
    setup = set_up(Plan("redis", cluster="docker", containers=["web-1"], nemesis=["kill"]))
    assert (setup.nodes, setup.effects) == ([], frozenset())
    setup.target.opt = {**setup.target.opt, "T": 7.0}
    (tmp_path / "s.toml").write_text('[[line]]\nfault = "pause"\nat = "1s"\nfor = "2T"\n')
    setup.plan.schedule = str(tmp_path / "s.toml")
    lines = setup.schedule(["n1", "n2"]).lines
    assert setup.failover_s == 7.0 and lines[0].lasts == 14.0


@pytest.mark.parametrize(
    ("plan", "says"),
    [
        ({"nemesis": ["kil"]}, "unknown nemesis 'kil'"),
        ({"keep": True, "cluster": "ssh", "containers": ["web-1"]}, "--cluster ssh has no containers to attach to"),
        ({"target": "order_service", "nodes": 2}, "order_service needs 5 nodes, not 2"),
        ({"target": "etcd", "steps": [{"do": "final"}]}, "so it cannot replay steps"),
    ],
)
def test_impossible_plan_is_refused(plan, says):
    with pytest.raises(UsageError, match=says):
        set_up(Plan(**{"target": "quorum_store", **plan}))
