"""The other default workloads in simulated time: one failover shows a lost write, and a deposed primary's stale reads."""

import pytest

from splitbrain.harness.core.generators.simulate import perfect, simulate
from splitbrain.harness.core.op import INVOKE
from splitbrain.harness.core.protocols.workload import WorkloadContext
from splitbrain.harness.core.settings.options import read_options
from splitbrain.harness.core.settings.registry import find
from splitbrain.harness.report.advice import advise_on_valid_run
from splitbrain.harness.store.plan import Plan
from splitbrain.harness.store.resolve import list_other_workloads, make_target
from splitbrain.harness.store.results import Results
from testkit.twins.planted import FailingOver, Store, check_planted, is_read, run_planted

NODES = ("n1", "n2", "n3")


def make_workload(name, seed=1, consistency="", **options):
    cls = find("workloads", name)
    return cls(WorkloadContext(NODES, 6, "run-", read_options(cls.options, options, name), consistency or cls.model, seed))


@pytest.mark.slow
@pytest.mark.parametrize("name", ["list-append", "write-once"])
@pytest.mark.parametrize(("bug", "valid"), [({"loses": True}, False), ({"lease_s": 0.9}, False), ({"lease_s": 0.5}, True)])
def test_one_failover_shows_one_lost_write_and_a_lease_that_outlasts_the_election(name, bug, valid):
    for seed in range(3):
        assert check_planted(make_workload(name, seed), FailingOver(seed, 1.2 + 0.21 * seed, **bug), 4).valid is valid


def test_without_readers_all_threads_wait_in_writes_and_miss_the_stale_reads():
    assert check_planted(make_workload("list-append", readers=False), FailingOver(1, 1.2, lease_s=0.9), 4).valid is True


@pytest.mark.parametrize(("consistency", "writers"), [("strict-serializable", {3, 4, 5}), ("serializable", set(range(6)))])
def test_all_threads_contend_if_stale_reads_are_allowed(consistency, writers):
    history, _ = run_planted(make_workload("list-append", consistency=consistency), Store(), 1)
    assert {op.process for op in history.ops if not is_read(op)} == writers


def test_every_list_of_a_long_run_is_read_at_the_end():
    workload = make_workload("list-append")
    workload.used = dict.fromkeys(f"run-l{number}" for number in range(5000))
    reads = [op for op in simulate(workload.final(), perfect, 6) if op.type == INVOKE and op.node == "n3"]
    assert [key for op in reads for _, key, _ in op.value] == list(workload.used)


def test_a_valid_run_names_the_workloads_that_it_did_not_run():
    others = list_other_workloads(make_target(Plan("etcd")), "register")
    results = Results(1, "", True, tested={"other_workloads": others}, coverage={"faults": {"kill": {"exercised": 1}}})
    assert advise_on_valid_run(results).endswith("the workloads that were not run: --workload set or list-append")


def test_a_valid_run_with_failovers_suggests_episodes_unless_it_had_them():
    coverage = {"faults": {"kill": {"exercised": 1}}, "power": {"primary_changes": 2}}
    assert "--nemesis default" in advise_on_valid_run(Results(1, "", True, coverage=coverage))
    assert "--nemesis default" not in advise_on_valid_run(Results(1, "", True, coverage={**coverage, "episodes": {}}))
