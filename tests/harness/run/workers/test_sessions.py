"""A client that gets to another server continues as a new process, unless the user asked for sessions that hop."""

import time
from collections import defaultdict
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from splitbrain.harness.core import generators as gen
from splitbrain.harness.core.errors import NotLeader
from splitbrain.harness.core.protocols.target_records import RunFacts
from splitbrain.harness.core.protocols.workload import WorkloadContext
from splitbrain.harness.run.clients.client_routes import ClientRoutes
from splitbrain.harness.run.clients.leader_routes import LeaderRoutes
from splitbrain.harness.run.workers.client_worker import ClientWorker
from splitbrain.harness.run.workers.interpreter import Interpreter
from splitbrain.harness.store.journal import Journal
from splitbrain.workloads.causal_chain import CausalChainWorkload
from splitbrain.workloads.mutex import MutexWorkload
from splitbrain.workloads.register import RegisterWorkload

NODES = ["n1", "n2", "n3"]
READ = {"f": "read", "value": {"key": "k", "value": None}}
WRITE = {"f": "write", "value": {"key": "k", "value": 1}}


class OwnWorkload(RegisterWorkload):
    """A user's workload."""


class Client:
    """It loses its connection when it reads the key `lost`. Only n1 serves writes."""

    def __init__(self, node, chooses_server=False):
        self.node, self.chooses_server = node, chooses_server

    def open(self): ...

    def close(self): ...

    def read(self, key, ext=None):
        if key == "lost":
            raise ConnectionResetError

    def write(self, key, value, ext=None):
        if self.node != "n1":
            raise NotLeader("ask n1")


def make_workload(kind=RegisterWorkload, **options):
    return kind(WorkloadContext(NODES, 6, "", options, "linearizable", 1))


async def play(folder, workers, load, observe=lambda op: None):
    """Return the invocations."""
    ops = []
    interpreter = Interpreter(dict(enumerate(workers)), Journal(folder / "history.jsonl", {}), clock=time.monotonic_ns, op_timeout_s=5)
    interpreter.observe = lambda op: (ops.append(op), observe(op))
    await interpreter.run(load, 20, tune_gc=False)
    await interpreter.close()
    return [op for op in ops if op.type == "invoke"]


async def test_a_writer_is_a_new_process_at_the_leader_and_again_at_its_own_node(tmp_path, monkeypatch):
    monkeypatch.setattr("splitbrain.harness.run.clients.leader_routes.MIN_STAY_S", 0)
    monkeypatch.setattr("splitbrain.harness.run.clients.leader_routes.STAY_PER_OPENING", 0)
    workload = make_workload()
    workers = [ClientWorker(workload, Client, node) for node in NODES * 2]
    routes = LeaderRoutes(SimpleNamespace(run_facts=RunFacts()), workload, ClientRoutes(Mock(), NODES), workers, Mock())
    nodes_of = defaultdict(set)
    for op in await play(tmp_path, workers, gen.each_thread([WRITE] * 6), routes.observe):
        nodes_of[op.process].add(op.node)
    assert all(len(nodes) == 1 for nodes in nodes_of.values())
    assert [nodes_of[4], nodes_of[10], nodes_of[16]] == [{"n2"}, {"n1"}, {"n2"}]
    assert [process for process in nodes_of if process % 6 == 1] == [1]  # the first client of a node stays there


@pytest.mark.parametrize(
    ("workload", "processes"),
    [
        (make_workload(), [0, 0, 1, 1, 2]),
        (make_workload(hop=True), [0] * 5),
        (make_workload(parts="wR"), [0] * 5),
        (make_workload(OwnWorkload), [0] * 5),
    ],
)
async def test_a_read_on_another_node_keeps_its_process_only_if_the_user_wants_that(tmp_path, workload, processes):
    reads = [{**READ, "node": node} for node in (None, "n1", "n2", "n2", None)]
    ops = await play(tmp_path, [ClientWorker(workload, Client, "n1")], reads)
    assert [op.process for op in ops] == processes


@pytest.mark.parametrize(
    ("chooses_server", "is_behind_proxy", "processes"), [(False, False, [0, 0, 0]), (True, False, [0, 0, 1]), (False, True, [0, 0, 1])]
)
async def test_a_lost_connection_ends_a_process_if_the_next_may_lead_elsewhere(tmp_path, chooses_server, is_behind_proxy, processes):
    worker = ClientWorker(make_workload(), lambda node: Client(node, chooses_server), "n1")
    worker.is_behind_proxy = is_behind_proxy
    ops = await play(tmp_path, [worker], [READ, {"f": "read", "value": {"key": "lost", "value": None}}, READ])
    assert [op.process for op in ops] == processes


async def test_a_client_that_must_look_for_the_primary_again_is_a_new_process(tmp_path):
    worker = ClientWorker(make_workload(), lambda node: Client(node, chooses_server=True), "n1")
    ops = await play(tmp_path, [worker], [READ, WRITE, READ], lambda op: (op.type, op.f) == ("ok", "write") and worker.reconnect())
    assert [op.process for op in ops] == [0, 0, 1]


async def test_the_holder_of_a_lock_goes_on_after_it_has_reconnected(tmp_path):
    client = Mock(chooses_server=True)
    worker = ClientWorker(make_workload(MutexWorkload), lambda node: client, "n1")
    lock = {"key": "k", "value": None}
    ops = await play(tmp_path, [worker], [{"f": f, "value": lock} for f in ("acquire", "release")], lambda op: worker.reconnect())
    assert [op.process for op in ops] == [0, 0]


class AnyNodeClient(Client):
    """Every node serves its writes."""

    def write(self, key, value, ext=None): ...


async def test_a_causal_chain_is_one_session_on_all_nodes(tmp_path):
    workload = make_workload(CausalChainWorkload)
    ops = await play(tmp_path, [ClientWorker(workload, AnyNodeClient, "n1")], gen.limit(5, workload.load()))
    assert ({op.process for op in ops}, {op.node for op in ops}) == ({0}, set(NODES))


@pytest.mark.parametrize("clients", [2, 3, 5])
@pytest.mark.parametrize("model", ["sequential", "causal", "monotonic-reads"])
async def test_few_readers_still_have_sessions_to_check(tmp_path, model, clients):
    workload = RegisterWorkload(WorkloadContext(NODES, clients, "", {}, model, 1))
    workers = [ClientWorker(workload, AnyNodeClient, node) for node in (NODES * 2)[:clients]]
    ops = await play(tmp_path, workers, gen.limit(40, workload.load()))
    assert {op.process for op in ops} == set(range(clients))
