"""The set load with readers in simulated time: when it applies, what it shows, what a read costs, and clients with only one set."""

import pytest

from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.op import FAIL, OK
from splitbrain.harness.core.protocols.workload import WorkloadContext
from splitbrain.harness.run.planning.setup import set_up
from splitbrain.harness.store.plan import Plan
from splitbrain.workloads.set import SetWorkload
from splitbrain.workloads.set_series import IGNORES_NAME, SET_SIZE
from testkit.twins.planted import FailingOver, Store, check_planted, run_planted
from testkit.twins.play import check_history

NODES = ("n1", "n2", "n3")


def make_workload(seed=1, threads=6, nodes=NODES, shard_keys=(), is_promised=True, model="linearizable", cls=SetWorkload, **options):
    return cls(WorkloadContext(nodes, threads, "run-", options, model, seed, shard_keys, is_promised))


def list_reads(history, before):
    return [op for op in history.ops if op.type == OK and op.f == "read" and op.time < before]


class OneSet(Store):
    def add(self, name, element, ext=None):
        super().add("", element)

    def elements(self, name, ext=None):
        return super().elements("")


class PreparedSet(Store):
    def begin(self, op):
        return super().begin(op) if op.value["key"] == "run-set" else None


class ListedByPrefix(Store):
    def elements(self, name, ext=None):
        return [element for other, elements in self.sets.items() if other.startswith(name) for element in elements]


class Miscounting(Store):
    """One add, chosen by the seed, takes effect `times` times."""

    def __init__(self, seed, times):
        super().__init__(seed)
        self.victim, self.times = self.rng.randrange(350), times

    def add(self, name, element, ext=None):
        self.sets[name] += [element] * (self.times if element == self.victim else 1)


@pytest.mark.slow
@pytest.mark.parametrize(("times", "anomaly"), [(0, "lost-write"), (2, "duplicate-element")])
def test_every_single_lost_or_repeated_add_shows(times, anomaly):
    for seed in range(6):
        verdict = check_planted(make_workload(seed), Miscounting(seed, times), 4)
        assert verdict.valid is False and {each.type for each in verdict.anomalies} == {anomaly}


@pytest.mark.slow
@pytest.mark.parametrize(("bug", "valid"), [({"loses": True}, False), ({"lease_s": 0.9}, False), ({"lease_s": 0.5}, True)])
def test_one_failover_shows_one_lost_add_and_a_lease_that_outlasts_the_election(bug, valid):
    for seed in range(6):
        assert check_planted(make_workload(seed), FailingOver(seed, 1.2 + 0.21 * seed, **bug), 5).valid is valid


@pytest.mark.costly
def test_reads_stay_small_and_every_set_is_read_on_every_node_at_the_end():
    workload, store = make_workload(), ListedByPrefix()
    history, phases = run_planted(workload, store, 16)
    reads = list_reads(history, phases[-1].start)
    assert max(len(op.value["value"]) for op in reads) == SET_SIZE
    assert {(op.process, op.node) for op in reads} == set(enumerate(NODES))
    final = {(op.value["key"], op.node) for op in history.ops if op.time >= phases[-1].start}
    assert len(store.sets) > 11 and final == {(name, node) for name in store.sets for node in NODES}
    assert check_history(workload, history, phases).valid is True


@pytest.mark.costly
@pytest.mark.parametrize("store", [OneSet, PreparedSet])
def test_a_client_with_only_one_set_keeps_it_and_is_read_less_often_as_it_grows(store):
    workload = make_workload()
    history, phases = run_planted(workload, store(), 16)
    assert list(workload.used) == ["run-set"] and check_history(workload, history, phases).valid is True
    assert sum(op.error == IGNORES_NAME for op in history.ops) == (store is OneSet)
    assert sum(len(op.value["value"]) for op in list_reads(history, phases[-1].start)) < 16 * 3 * 10_000


def test_a_set_that_one_node_did_not_return_at_the_end_leaves_the_verdict_unknown():
    workload = make_workload()
    history, phases = run_planted(workload, Store(), 4)
    read = next(op for op in history.ops if op.time >= phases[-1].start and op.type == OK and op.value["key"] == "run-s000001")
    read.type = FAIL
    verdict = check_history(workload, type(history)(history.ops), phases)
    assert verdict.valid == "unknown" and f"run-s000001 succeeded on {read.node}" in verdict.reason.replace('"', "")


def test_two_clients_of_a_single_node_both_add_and_both_read():
    workload = make_workload(threads=2, nodes=("n1",))
    history, phases = run_planted(workload, Store(), 3)
    assert {(op.process, op.f) for op in history.ops if op.time < phases[-1].start} == {(0, "add"), (0, "read"), (1, "add"), (1, "read")}
    verdict = check_history(workload, history, phases)
    assert verdict.valid is True and not verdict.facts["not_exercised"]


class Extended(SetWorkload):
    name = "extended"


@pytest.mark.parametrize("settings", [{"is_promised": False}, {"model": "eventual-consistency"}, {"model": "sequential"}])
def test_without_a_promise_of_current_reads_there_are_readers_only_on_request(settings):
    assert not make_workload(**settings).has_readers
    assert make_workload(**settings, readers=True).has_readers


@pytest.mark.parametrize(
    "obstacle", [{"threads": 3}, {"reads": 0.1}, {"removes": 0.1, "even": True}, {"shard_keys": ("a", "b")}, {"cls": Extended}]
)
def test_readers_that_are_impossible_are_left_out_or_refused(obstacle):
    assert not make_workload(**obstacle).has_readers
    with pytest.raises(UsageError, match="cannot have readers"):
        make_workload(**obstacle, readers=True)


@pytest.mark.parametrize(
    ("target", "has_readers"),
    [
        *((name, True) for name in ("etcd", "zookeeper", "consul", "mongodb")),
        *((name, False) for name in ("redis", "postgres", "mariadb", "mysql", "nats", "rabbitmq", "opensearch", "s3", "quorum_store")),
    ],
)
def test_only_systems_that_promise_current_reads_during_a_failover_have_readers(target, has_readers):
    setup = set_up(Plan(target, workload="set", cluster="docker"))
    assert setup.make_workload(NODES, "run").has_readers is has_readers
