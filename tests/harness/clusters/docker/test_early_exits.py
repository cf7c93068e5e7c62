"""A server that gives up its start by design is started again. Any other exit stays a finding, and no fault is undone."""

from types import SimpleNamespace
from unittest.mock import AsyncMock, MagicMock, Mock

import pytest

from splitbrain.harness.clusters.backends import agent
from splitbrain.harness.clusters.docker import followed_nodes
from splitbrain.harness.clusters.docker.nodes.nodes import NodeContainers
from splitbrain.harness.core.events.exits import UnexpectedExit
from splitbrain.harness.core.protocols.containers import Instance
from splitbrain.harness.core.protocols.site import Node

NODE = Node("n1", 0, label="broker", instance=Instance("Kafka", early_exits={"no quorum": "it was alone"}))
LIFETIME = 1000.0, 2000.0


@pytest.fixture
def cluster(tmp_path, monkeypatch):
    """A cluster whose only container has just exited."""
    monkeypatch.setattr(followed_nodes, "threading", Mock(Thread=lambda target, args, daemon: Mock(start=lambda: target(*args))))
    monkeypatch.setattr(followed_nodes, "inspect_exit", Mock(return_value=UnexpectedExit("n1", 1, restarts=False)))
    cluster = followed_nodes.FollowedNodes()
    cluster.run_id, cluster.nodes, cluster.spec = "abc123", [NODE], Mock(application=None, owner_pid=1)
    cluster._engine, cluster._exit_reports, cluster._emit_threadsafe = MagicMock(), Mock(), Mock()
    cluster._other_runs = Mock(may_have_killed=lambda node: False)
    containers = cluster._nodes = NodeContainers(cluster._engine, [NODE], None, Mock(), tmp_path, Mock())
    containers.inspect = lambda node: SimpleNamespace(running=False, came_from=())
    containers.find_lifetime = lambda name: LIFETIME
    containers.inspect_with_pids, containers.start = Mock(), Mock()
    return cluster


def exit_after(cluster, line, logged_s=1999.0):
    """Return whether the exit was reported, and whether the container was started."""
    cluster._nodes._logs["n1"].writer.write([line], logged_s)
    cluster._on_exit("n1", 1, "")
    return cluster._exit_reports.report.called, cluster._nodes.start.called


def test_it_is_started_again_with_a_warning(cluster):
    assert exit_after(cluster, b"ERROR no quorum") == (False, True)
    assert "it was alone" in cluster._emit_threadsafe.call_args.args[0].says


@pytest.mark.parametrize(("line", "logged_s"), [(b"panic", 1999.0), (b"no quorum", 1500.0)])
def test_another_exit_is_reported(cluster, line, logged_s):
    assert exit_after(cluster, line, logged_s) == (True, False)


def test_a_restart_policy_is_left_to_do_its_job(cluster):
    followed_nodes.inspect_exit.return_value = UnexpectedExit("n1", 1, restarts=True)
    assert exit_after(cluster, b"no quorum") == (False, False)


def test_a_node_that_a_fault_keeps_down_is_not_started_until_its_heal(cluster):
    cluster._nodes.kill(NODE)
    assert exit_after(cluster, b"no quorum") == (False, False)
    cluster._nodes.start_all([NODE], {})
    cluster._nodes.start.reset_mock()
    assert exit_after(cluster, b"no quorum") == (False, True)


@pytest.mark.parametrize(("node", "is_healed"), [(NODE, True), (Node("n1", 0), False)])
async def test_giving_up_during_a_heal_does_not_fail_it(monkeypatch, node, is_healed):
    monkeypatch.setattr(agent, "START_RETRY_DELAY_S", 0)
    backend = MagicMock(host=SimpleNamespace(nodes=[node], shared=False))
    backend._start_now = AsyncMock(side_effect=[{"n1": {"in_place": False}}, {"n1": {"in_place": True}}])
    evidence = await agent.AgentBackend._start(backend, ["n1"])
    assert evidence["in_place"] is is_healed
