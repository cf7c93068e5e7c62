"""A set load with removes keeps its readers and hides no lost add. The default removes only where that cannot be a false alarm."""

import tomllib

import pytest

from splitbrain.checkers.set_full import SetFull
from splitbrain.checkers.set_full.keyed import find_sound_sets
from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.core.op import OK
from splitbrain.harness.core.protocols.workload import WorkloadContext
from splitbrain.harness.history.history import History
from splitbrain.harness.run.planning.default_load import may_add_removes
from splitbrain.harness.run.planning.setup import set_up
from splitbrain.harness.store.plan import Plan, format_plan, plan_from_mapping
from splitbrain.workloads.set import SetWorkload
from testkit.checkers.compare_set_full import compare
from testkit.checkers.tables import with_table
from testkit.twins.planted import MS, FailingOver, Store, run_planted
from testkit.twins.play import check_history

NODES = ("n1", "n2", "n3")


def make_workload(seed=1, removes=0.5):
    return SetWorkload(WorkloadContext(NODES, 6, "run-", {"removes": removes}, "linearizable", seed, is_promised=True))


def count_at_end(workload, store, seconds):
    history, phases = run_planted(workload, store, seconds, rate=100)
    [at_end] = SetFull().check(history, CheckContext("linearizable", list(NODES), phases, is_run=True)).at_end
    return at_end.on_no_node, at_end.on_some_nodes


def list_removed(history):
    return [op.value["value"] for op in history.ops if (op.type, op.f) == (OK, "remove")]


class Lagging(Store):
    """n2 does not show the newest element of a set during the first second."""

    def elements(self, name, ext=None):
        return self.sets[name][:-1] if self.node == "n2" and self.now < 1000 * MS else super().elements(name)


class Forgetting(Store):
    """After a second, the first ten elements are missing on these nodes."""

    lacking = NODES

    def elements(self, name, ext=None):
        has_forgotten = self.node in self.lacking and self.now > 1000 * MS
        return [element for element in self.sets[name] if element >= 10 or not has_forgotten]


class ForgettingOnOneNode(Forgetting):
    lacking = ("n3",)


class IgnoringRemoves(Store):
    def remove(self, name, element, ext=None):
        pass


class Resurrecting(Store):
    def remove(self, name, element, ext=None):
        if element != 0:
            super().remove(name, element)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("store", "anomalies"), [(Store, set()), (Lagging, {"stale-read"}), (Forgetting, {"lost-write"}), (Resurrecting, {"resurrected"})]
)
def test_readers_and_removes_work_together_and_agree_with_brute_force(store, anomalies):
    workload = make_workload()
    history, phases = run_planted(workload, store(), 5, rate=20)
    verdict = check_history(workload, history, phases)
    assert list_removed(history) and {anomaly.type for anomaly in verdict.anomalies} == anomalies
    first_set = [op for op in history.ops if op.value["key"] == "run-set"]
    for index, op in enumerate(first_set):
        op.index, op.value = index, op.value["value"]
    assert compare(History(first_set), CheckContext()).differences == []


@pytest.mark.costly
@pytest.mark.parametrize(("store", "counts"), [(Forgetting, (10, 0)), (ForgettingOnOneNode, (0, 10))])
def test_lost_adds_are_counted_as_without_removes(store, counts):
    for removes in (0, 0.5):
        assert count_at_end(make_workload(removes=removes), store(), 5) == counts


@pytest.mark.costly
@pytest.mark.parametrize("seed", range(3))
def test_the_one_add_that_a_failover_loses_is_never_removed(seed):
    assert count_at_end(make_workload(seed), FailingOver(seed, 0.5, loses=True), 7) == (1, 0)


@pytest.mark.costly
@pytest.mark.parametrize(("store", "valid"), [(Store, True), (IgnoringRemoves, False)])
def test_the_arrays_leave_sets_with_removes_to_the_rules(store, valid):
    history, phases = run_planted(make_workload(removes=0.1), store(), 7)
    context = CheckContext("linearizable", list(NODES), phases, is_run=True)
    verdict = SetFull().check(with_table(history), context)
    assert verdict.valid is valid and verdict == SetFull().check(history, context)
    assert find_sound_sets(with_table(history), context).totals["elements"]


def plays_removes(plan):
    return bool(list_removed(run_planted(set_up(plan).make_workload(NODES, "run"), Store(), 5, rate=60)[0]))


@pytest.mark.costly
@pytest.mark.parametrize(
    ("settings", "removes"),
    [
        ({}, True),
        ({"nemesis": ["kill"]}, False),
        ({"workload_options": {"removes": 0}}, False),
        ({"consistency": "eventual-consistency", "workload_options": {"readers": True}}, False),
        ({"target": "quorum_store", "workload_options": {"readers": True}}, False),  # its client has no `remove`
        ({"target": "quorum_store", "target_options": {"mode": "lww", "removable": True}}, False),
    ],
)
def test_only_the_default_faults_add_removes_and_only_if_they_must_last(settings, removes):
    plan = Plan(**{"target": "etcd", "cluster": "docker", "workload": "set", "nemesis": ["default"], **settings})
    assert plays_removes(plan) is removes


def test_a_running_system_gets_no_removes_unasked():
    setup = set_up(Plan("etcd", "docker", workload="set", nemesis=["default"], compose="shop"))
    assert not may_add_removes(setup.plan, setup.target)


@pytest.mark.parametrize(("replaced", "removes"), [((), True), (("add", "elements"), False), (("add", "elements", "remove"), True)])
def test_an_inherited_remove_is_not_used_on_a_set_that_is_stored_differently(monkeypatch, replaced, removes):
    setup = set_up(Plan("etcd", "docker", workload="set", nemesis=["default"]))
    client = type("Own", (setup.target.client_class(),), {name: getattr(Store, name) for name in replaced})
    monkeypatch.setattr(setup.target, "client_class", lambda: client)
    assert may_add_removes(setup.plan, setup.target) is removes


def test_a_resurrection_cites_the_request_of_its_remove():
    workload = make_workload()
    history, phases = run_planted(workload, Resurrecting(), 5, rate=20)
    [anomaly] = check_history(workload, history, phases).anomalies
    assert [history.ops[index].type for index in anomaly.ops if history.ops[index].f == "remove"] == ["invoke", OK]


def test_a_stored_plan_keeps_its_load():
    stored = tomllib.loads(format_plan(set_up(Plan("etcd", "docker", workload="set", nemesis=["default"])).plan))
    assert plays_removes(plan_from_mapping(stored | {"nemesis": [], "schedule": "isolate-primary"}, "replay"))
    del stored["load_style"]
    assert not plays_removes(plan_from_mapping(stored, "earlier release"))
    with_removes = plan_from_mapping(stored | {"workload_options": {"removes": "0.2"}}, "earlier release")
    assert not set_up(with_removes).make_workload(NODES, "run").has_readers
