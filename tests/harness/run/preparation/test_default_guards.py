"""The conditions under which a run ends a wait, moves a writer, holds writes, or plays an episode early."""

from itertools import count
from random import Random
from types import SimpleNamespace

import pytest

from splitbrain.harness.core.nemesis.fault import Running
from splitbrain.harness.core.op import FAIL, INVOKE, OK, Op
from splitbrain.harness.core.protocols.cluster import ClusterDefaults
from splitbrain.harness.core.protocols.optional import with_defaults
from splitbrain.harness.core.protocols.workload import WorkloadContext
from splitbrain.harness.run.clients.leader_routes import LeaderRoutes
from splitbrain.harness.run.clients.reads_first import WriteGate
from splitbrain.harness.run.recovery.final_wait import FinalAnswers
from splitbrain.harness.run.recovery.progress_watcher import REQUESTS_PER_NODE, SERVED_WRITES, ProgressWatcher
from splitbrain.harness.run.recovery.settling import PendingFailovers
from splitbrain.harness.run.watchers.active_faults import ActiveFault, ActiveFaults
from splitbrain.nemeses.schedule.episodes import Episode, iterate_round
from splitbrain.workloads.set import SetWorkload
from testkit import virtual_time
from tests.harness.lagging_database import NODES, PlainTarget

NAMES = [node.name for node in NODES]
SECOND = 10**9


class InSync(PlainTarget):
    async def ready(self, access):
        return None

    async def in_sync(self, access):
        return None


def send(observe, f, node, error=None, process=0, at_s=0):
    observe(Op(0, at_s * SECOND, process, INVOKE, f, None, None, node))
    observe(Op(0, at_s * SECOND, process, FAIL if error else OK, f, None, error, node))


def watch_progress(active):
    target, cluster = InSync({}), with_defaults(SimpleNamespace(nodes=NODES), ClusterDefaults)
    running = Running(target, cluster, lambda name: target.access(NODES[NAMES.index(name)], cluster))
    primaries = SimpleNamespace(claims=SimpleNamespace(get_ranks=lambda: {"n1": 0}))
    return ProgressWatcher(running, active, primaries, {"read"}, count(0, SECOND).__next__)


@pytest.mark.parametrize(("struck", "is_possible"), [(["n2"], False), (["n2", "n3"], True)])
def test_a_primary_that_lost_its_majority_may_yet_be_replaced(struck, is_possible):
    pending = PendingFailovers(1000)
    for node in struck:
        pending.note_lifted(ActiveFault(0, frozenset([node]), frozenset([node]), True))
    assert pending.is_possible(["n1"], NAMES) is is_possible


@pytest.mark.parametrize(("fault", "has_recovered"), [("delay", True), ("partition", False)])
def test_nodes_that_look_current_have_not_recovered_during_a_partition(fault, has_recovered):
    active = ActiveFaults()
    progress = watch_progress(active)
    for index, type_ in enumerate((INVOKE, OK)):
        for observer in (progress, active):
            observer.observe(Op(index, 0, "nemesis:0", type_, fault, {"nodes": ["n3"]}))
    assert virtual_time.run(lambda: progress.check_recovered(needs_writes=False)) is has_recovered


def test_served_needs_requests_to_every_node_after_the_first_write():
    progress = watch_progress(ActiveFaults())
    for f, node, times in [("read", "n2", REQUESTS_PER_NODE), ("add", "n1", SERVED_WRITES), ("read", "n2", REQUESTS_PER_NODE)]:
        assert not progress.has_served()
        for _ in range(times):
            send(progress.observe, f, node)
    assert progress.has_served()


@pytest.mark.parametrize(("model", "node"), [("linearizable", "n1"), ("sequential", "n2")])
def test_a_writer_visits_the_leader_only_briefly_and_only_without_sessions(model, node):
    clients = [SimpleNamespace(node=name, fastest_open_s=0) for name in 2 * NAMES]
    homes = SimpleNamespace(serving=NAMES, choose_node=lambda thread: NAMES[thread % 3])
    routes = LeaderRoutes(PlainTarget({}), SetWorkload(WorkloadContext(NAMES, 6, "", {}, model, 1)), homes, clients, None)
    send(routes.observe, "add", "n1")
    send(routes.observe, "add", "n2", "NotLeader", process=4)
    assert clients[4].node == node
    send(routes.observe, "add", node, process=4, at_s=1)
    assert clients[4].node == "n2"


@pytest.mark.parametrize(("error", "is_repeated"), [(None, False), ("timeout", True), ("NotLeader", True)])
def test_a_final_read_is_repeated_until_a_leader_answers(error, is_repeated):
    answers = FinalAnswers(frozenset({"read"}))
    send(answers.observe, "read", "n1", error)
    send(answers.observe, "read", "n2", "NotLeader")
    assert bool(answers.find_disagreements()) is is_repeated


@pytest.mark.parametrize(("earlier_error", "is_held"), [(None, False), ("Definite: no leader", True)])
def test_only_a_reader_that_was_interrupted_holds_the_writes(earlier_error, is_held):
    gate = WriteGate({"read"}, lambda *_: None)

    def observe(op):
        gate.observe(op.process, op)

    for second, error in enumerate(2 * [None, "Definite: no leader"]):
        send(observe, "add", "n1", error, at_s=second)
    for error in (earlier_error, None):
        send(observe, "read", "n2", error, process=1, at_s=4)
    assert gate.admits(0, Op(0, 0, 0, INVOKE, "add"), 4 * SECOND) is not is_held


@pytest.mark.parametrize(("each_s", "order"), [(1, [0, 1, 2]), (30, [0, 2, 1])])
def test_an_overdue_episode_goes_first(each_s, order):
    episodes = [Episode("a", None, []), Episode("b", None, []), Episode("c", None, [], due_s=45)]
    assert list(iterate_round(episodes, Random(1), count(0, each_s * SECOND).__next__)) == order


@pytest.mark.parametrize(("members", "is_possible"), [(2, True), (5, False)])
def test_the_replica_of_a_pair_is_a_minority_only_beside_other_members(members, is_possible):
    pending = PendingFailovers(1000)
    pending.note_lifted(ActiveFault(0, frozenset(["n2"]), frozenset(["n2"]), True))
    assert pending.is_possible(["n1"], ["n1", "n2"], members) is is_possible
