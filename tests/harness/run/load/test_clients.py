"""The clients of a load, and how they follow a change of the nodes."""

from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

import pytest

from splitbrain.harness.core.errors import Definite
from splitbrain.harness.core.events.cluster import Basis, Change, NodeChanged
from splitbrain.harness.core.protocols.workload import WorkloadContext
from splitbrain.harness.run.load.clients import Clients
from splitbrain.harness.run.load.node_changes import NodeChanges
from splitbrain.harness.run.workers.client_worker import BACK_OFF_MAX_S, LOAD_BACK_OFF_MAX_S
from splitbrain.workloads.set import SetWorkload
from tests.harness.fake_load import make_running
from tests.harness.lagging_database import NODES, PlainTarget


def make_world(consistency="linearizable", least_timeout_s=0.0):
    """Return four clients on n1 and n2. A client is just its `Access`."""
    running, plane, events = make_running(PlainTarget({}), list(NODES), None), Mock(), Mock()
    workload = SetWorkload(WorkloadContext(["n1", "n2"], 4, "", {}, consistency, 1))
    clients = Clients(workload, running, lambda access: access, plane, events, lambda: least_timeout_s)
    return SimpleNamespace(clients=clients, running=running, plane=plane, events=events)


def list_nodes(clients):
    return [worker.node for worker in clients.workers]


def test_a_forgotten_session_reaches_no_later_client():
    clients = make_world().clients
    worker = clients.workers[0]
    earlier = worker.open_client("n1").session
    earlier["zxid"] = 7
    clients.forget_sessions()
    assert (worker.open_client("n1").session, earlier) == ({}, {"zxid": 7})
    assert worker.open_client("n1").session is worker.open_client("n2").session


def test_each_thread_keeps_its_own_session_and_gets_the_longer_timeout():
    first, second, *_ = make_world(least_timeout_s=15.0).clients.workers
    assert first.open_client("n1").session is first.open_client("n2").session is not second.open_client("n1").session
    assert first.open_client("n1").timeout_s == 15.0


def test_nobody_connects_during_a_pause():
    clients = make_world().clients
    clients.pause(True)
    with pytest.raises(Definite):
        clients.workers[0].open_client("n1")
    assert clients.make_sampling_workers() == []
    clients.pause(False)
    assert clients.was_paused and [worker.node for worker in clients.make_sampling_workers()] == ["n1", "n2"]


async def test_the_relay_learns_whose_request_comes_next():
    world = make_world()
    world.plane.start_relay = AsyncMock()
    world.clients.workers[0].runs("n1")
    await world.clients.start_relay()
    world.clients.workers[0].runs("n2")
    assert [call.args[1] for call in world.plane.bind_client.mock_calls] == ["n2"]


def test_clients_retry_soon_only_under_load():
    clients = make_world().clients
    with clients.retry_soon():
        assert {worker.max_backoff_s for worker in clients.workers} == {LOAD_BACK_OFF_MAX_S}
    assert {worker.max_backoff_s for worker in clients.workers} == {BACK_OFF_MAX_S}


def test_clients_with_sessions_stay_with_their_nodes():
    world = make_world("sequential")
    world.clients.move_to(["n2", "n3"])
    assert list_nodes(world.clients) == ["n1", "n2", "n1", "n2"]
    assert world.events.emit.call_args.args[0].tag == "untested"


def test_faults_final_reads_and_clients_leave_a_node_that_was_removed():
    world, final, worker = make_world(), Mock(), Mock()
    view, changes = worker.view, NodeChanges(world.running, world.events, final, world.clients)
    changes.add_fault_workers([worker])
    del world.running.cluster.nodes[0]
    changes.follower.on_event(NodeChanged("n1", Change.REMOVED, Basis.API, took_s=0.0, says=""))
    assert list(view._replace.call_args.kwargs["nodes"]) == ["n2", "n3"]
    assert final.follow_nodes.called and list_nodes(world.clients) == ["n2", "n3", "n2", "n3"]
