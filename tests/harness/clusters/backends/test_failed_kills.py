"""Tests that a node which Splitbrain fails to kill or start is never blamed on the system."""

import asyncio
import getpass
from types import SimpleNamespace
from unittest.mock import AsyncMock, MagicMock

import pytest

from splitbrain.checkers.not_recovered import NotRecovered
from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.clusters.backends.agent import AgentBackend
from splitbrain.harness.clusters.docker.network.inspector import ContainerSnapshot
from splitbrain.harness.clusters.docker.nodes.nodes import NodeContainers
from splitbrain.harness.clusters.docker.nodes.watch import EventWatcher
from splitbrain.harness.clusters.ssh import supervisor
from splitbrain.harness.core.errors import SetupError
from splitbrain.harness.core.events.exits import StartFailed
from splitbrain.harness.core.events.faults import Mechanism
from splitbrain.harness.core.op import FAIL, NEMESIS, OK, Op
from splitbrain.harness.core.protocols.cluster import NodeLocation, Status
from splitbrain.harness.core.protocols.site import Node
from splitbrain.harness.history.history import History
from splitbrain.harness.store.events import EventLog
from splitbrain.harness.sweeps.crashes import runner
from splitbrain.nemeses.kill import Kill


class Host:
    """Two nodes. `failure` is how a kill of n1 fails: it "raises", "hangs" or "returns" with the node running; "" if it works."""

    run_id, links, nodes = "t", None, (Node("n1", 0), Node("n2", 1))

    def __init__(self, failure):
        self.failure, self.running, self.started = failure, {"n1", "n2"}, []

    async def kill(self, nodes):
        self.running -= {node for node in nodes if node != "n1" or not self.failure}
        if "n1" in nodes and self.failure == "hangs":
            self.failure = "raises"
            raise asyncio.CancelledError  # as when the operation times out
        if "n1" in nodes and self.failure == "raises":
            raise TimeoutError("processes [32] could not be killed")

    async def stop(self, nodes, limit_s):
        await self.kill(nodes)
        return nodes

    async def start(self, nodes):
        self.running.update(nodes)
        self.started += nodes

    async def status(self, node):
        return Status(node in self.running, [32] if node in self.running else [])

    async def place(self, node):
        return NodeLocation((await self.status(node)).pids, "", [])


def make_backend(host):
    async def call(do, nodes=(), **_):
        return {"in_place": True, "traces": [], "others": [], "nodes": {node: {"returned": 0, "in_place": True} for node in nodes}}

    backend = AgentBackend(host, lambda *_: None, print)
    backend._mechanisms = {effect: Mechanism(effect) for effect in ("process", "disk:power")}
    backend._link.call = call
    return backend


def check_recovery(evidence, *events):
    """Return the verdict on a run in which n1 does not serve after this final heal."""
    down = {"event": "not-recovered", "node": "n1", "waited_s": 9.0, "says": "refused", "time": 9}
    heal = Op(0, 0, NEMESIS, OK if evidence["healed"] else FAIL, "heal", {"of": "all", "evidence": evidence, "not_recovered": [down]})
    return NotRecovered().check(History([heal]), CheckContext(is_run=True, events=[{"event": "phase", "phase": "heal"}, *events, down]))


FAULTS = {
    "kill": lambda backend: backend.kill("1", ["n1", "n2"]),
    "stop": lambda backend: backend.stop("1", ["n1", "n2"], 1.0),
    "power": lambda backend: backend.disk("1", ["n1", "n2"], power={}),
}


@pytest.mark.parametrize("failure", ["raises", "hangs", "returns"])
@pytest.mark.parametrize("fault", FAULTS)
async def test_heal_fails_until_the_node_could_be_killed_and_started(fault, failure):
    host = Host(failure)
    backend = make_backend(host)
    await asyncio.gather(FAULTS[fault](backend), return_exceptions=True)
    evidence = await backend.heal()
    verdict = check_recovery(evidence)
    assert not evidence["healed"] and verdict.valid == "unknown" and "[32]" in verdict.reason
    host.failure = ""
    assert (await backend.heal())["healed"] and sorted(host.started) == ["n1", "n2"]


async def test_end_of_a_failed_kill_says_why_and_starts_the_other_nodes():
    host = Host("raises")
    backend = make_backend(host)
    with pytest.raises(TimeoutError):
        await backend.kill("1", ["n1", "n2"])
    outcome = await Kill().heal(backend, "1")
    assert (outcome.result, outcome.why) == ("failed", "Splitbrain failed to kill n1: processes [32] could not be killed")
    assert host.started == ["n2"]


async def test_node_is_not_blamed_if_the_cluster_failed_to_start_another():
    host = Host("")
    host.running, host.start = {"n1"}, AsyncMock()
    evidence = await make_backend(host).heal()
    assert check_recovery(evidence, {"event": "start-failed", "node": "n2", "says": "no space left"}).valid == "unknown"
    assert check_recovery(evidence).valid is False  # n2 was started, and exited


async def test_node_that_another_harness_keeps_down_is_not_blamed():
    host = Host("")
    host.running = {"n2"}
    backend = make_backend(host)
    backend._other_harnesses.sync_down_nodes = AsyncMock(return_value={"n1": "another harness"})
    verdict = check_recovery(await backend.heal())
    assert verdict.valid == "unknown" and "n1 waits for another harness" in verdict.reason


async def test_crash_sweep_does_not_blame_a_node_that_the_cluster_failed_to_start(monkeypatch, tmp_path):
    sweep = AsyncMock(events=EventLog(tmp_path / "events.jsonl"), target=SimpleNamespace(reforms=False), folder=tmp_path)
    sweep._heal.side_effect = lambda: sweep.events.emit(StartFailed("n1", "no space left"))
    sweep.plane.traces.return_value = []
    monkeypatch.setattr(runner, "await_recovery", AsyncMock(return_value=[{"node": "n1"}]))
    with pytest.raises(SetupError, match="no space left"):
        await runner.CrashRunner._restart(sweep)


def test_failed_start_on_a_host_is_not_reported_as_a_crash(monkeypatch, tmp_path):
    monkeypatch.setattr(supervisor, "LineWriter", MagicMock())
    host, sent = supervisor.Supervisor(str(tmp_path), getpass.getuser()), []
    host.send, host._kill_processes = sent.append, lambda: None
    host.service, host.exit_code, host.expected = MagicMock(returncode=-9, stdout=None), -9, True
    with pytest.raises(OSError):
        host.do_start({"argv": [str(tmp_path / "missing")], "env": {}, "user": "", "data": tmp_path, "conf": tmp_path, "files": {}})
    host._check_exit()
    assert sent == []


def report_exit(watcher):
    watcher._handle_event({"Action": "die", "Actor": {"Attributes": {"name": "db"}}})


def test_two_kills_of_one_container_do_not_hide_its_next_crash(tmp_path):
    node, expected = Node("n1", 0, label="db"), []
    containers = NodeContainers(MagicMock(), [node], None, None, tmp_path, None)
    containers.inspect = lambda _: MagicMock(started="once")
    containers._exits._on_exit = lambda node, code, was_expected: expected.append(was_expected)
    containers.kill(node)
    containers.kill(node)
    report_exit(containers._exits)
    report_exit(containers._exits)
    assert expected == [True, False]


def test_kill_that_came_too_late_does_not_make_the_next_one_a_crash():
    expected = []
    watcher = EventWatcher(None, {"db": "n1"}, None, lambda node, code, was_expected: expected.append(was_expected))
    watcher.expect_exit("n1")
    report_exit(watcher)
    watcher.expect_exit("n1", -1)
    watcher.expect_exit("n1")
    report_exit(watcher)
    assert expected == [True, True]


def test_a_node_that_is_stopped_from_outside_counts_as_down_before_the_stop_is_reported():
    calls = []
    watcher = EventWatcher(None, {"db": "n1"}, None, None, lambda node: calls.append("stop"), on_down=lambda node: calls.append("down"))
    for action in ("kill", "die", "stop"):
        watcher._handle_event({"Action": action, "Actor": {"Attributes": {"name": "db"}}})
    assert calls == ["down", "stop"]


@pytest.mark.parametrize("is_closing", [False, True])
@pytest.mark.parametrize("actions", [("die",), ("kill", "die", "stop")])
def test_every_exit_is_passed_on_to_the_routes(tmp_path, actions, is_closing):
    down, followed = ContainerSnapshot("id", False, False, 0, 137, "exited", False, (), {}, {}, False, ""), []
    callbacks = {"on_exit": lambda *_: None, "on_snapshot": lambda node, snapshot: followed.append((node, snapshot.running))}
    engine = MagicMock(clock_ahead_s=0.0)
    containers = NodeContainers(engine, [Node("n1", 0, label="db")], None, None, tmp_path, **callbacks)
    containers._inspector.inspect = lambda name: down
    if is_closing:  # the run's data is still to be removed
        containers.ignore_events()
    for action in actions:
        containers.events._handle_event({"Action": action, "Actor": {"Attributes": {"name": "db"}}})
    containers.close()
    assert followed == [("n1", False)]


@pytest.mark.parametrize("owner", ["id", "db"])
def test_an_exit_is_passed_on_for_the_nodes_that_share_its_network(tmp_path, owner):
    down, followed = ContainerSnapshot("id", False, False, 0, 137, "exited", False, (), {}, {}, False, ""), []
    snapshots = {"db": down, "guest": down._replace(container="other", running=True, guest_of=owner), "own": down._replace(container="own")}
    nodes = [Node(f"n{index + 1}", index, label=label) for index, label in enumerate(snapshots)]
    callbacks = {"on_exit": lambda *_: None, "on_snapshot": lambda node, snapshot: followed.append(node)}
    containers = NodeContainers(MagicMock(clock_ahead_s=0.0), nodes, None, None, tmp_path, **callbacks)
    containers._inspector.inspect = snapshots.get
    containers.snapshots = {node.name: snapshots[node.label] for node in nodes}
    report_exit(containers.events)
    containers.close()
    assert followed == ["n1", "n2"]


def test_kill_that_begins_while_a_crashed_node_is_inspected_does_not_hide_the_crash():
    expected = []
    callbacks = {"on_exit": lambda node, code, is_ours: expected.append(is_ours), "on_down": lambda node: watcher.expect_exit(node)}
    watcher = EventWatcher(None, {"db": "n1"}, None, **callbacks)
    report_exit(watcher)
    assert expected == [False]
