"""What a load waits for after the final heal, and the evidence that ends its settling."""

import asyncio
from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

import pytest

from splitbrain.harness.core.decisions.load_way import has_looping_proxy
from splitbrain.harness.core.events.collection import Events
from splitbrain.harness.core.events.recovery import NotRecovered
from splitbrain.harness.core.protocols.cluster import ClusterDefaults
from splitbrain.harness.core.protocols.workload import WorkloadContext
from splitbrain.harness.run.load import recovery as recovery_module
from splitbrain.harness.run.load.phases import Phases
from splitbrain.harness.run.load.recovery import Recovery
from splitbrain.harness.run.load.settled import SettleEvidence, choose_settle_s
from splitbrain.harness.run.load.system_state import SystemState
from splitbrain.harness.run.planning.setup import Setup
from splitbrain.harness.run.recovery.moved_nodes import MovedNodes
from splitbrain.harness.run.recovery.settling import MIN_SETTLE_S
from splitbrain.harness.run.watchers.active_faults import ActiveFault
from splitbrain.harness.store.events import EventLog
from splitbrain.harness.store.plan import Plan
from splitbrain.workloads.set import SetWorkload
from tests.harness.fake_load import make_running
from tests.harness.lagging_database import NODES, PlainTarget

TARGET_OPTIONS = {"ready_timeout": 1.0, "T": 10.0}


@pytest.fixture
def world(tmp_path):
    """A loaded system that shows progress, in the phase `settle`."""
    events = EventLog(tmp_path / "events.jsonl")
    system = SystemState(make_running(PlainTarget(TARGET_OPTIONS), NODES, None), events, tmp_path, 10.0, (), 1, may_probe=True)
    system.progress.check_recovered = AsyncMock(return_value=True)
    phases = Phases(events)
    phases.enter("settle")
    phases.is_loading = True
    client_recovery = SimpleNamespace(wait=AsyncMock(), has_given_up=False, list_awaited=lambda since: [])
    deadline = SimpleNamespace(is_missed=lambda: False)
    return SimpleNamespace(system=system, deadline=deadline, phases=phases, client_recovery=client_recovery, unrecovered=frozenset())


def make_recovery(world, down, events=(), proxies=None):
    return Recovery(
        Plan("plain"),
        world.system,
        Mock(),
        world.client_recovery,
        None,
        world.phases,
        plane=None,
        await_nodes=AsyncMock(return_value=down),
        moved=MovedNodes(SimpleNamespace(mover=None), False, Mock(), print, asyncio.Event()),
        is_way_broken=lambda: has_looping_proxy(Events(events)),
        deadline=world.deadline,
        proxies=proxies,
        context=WorkloadContext(["n1"], 1, "", {}, "", 1),
        say=print,
        stop_load=asyncio.Event(),
        interrupted=asyncio.Event(),
    )


@pytest.mark.parametrize(
    ("down", "is_loading", "awaits_clients"),
    [([], True, True), ([], False, False), ([NotRecovered("n1", waited_s=5.0, says="")], True, False)],
)
async def test_clients_are_awaited_only_if_they_can_recover(world, down, is_loading, awaits_clients):
    world.phases.is_loading = is_loading
    assert await make_recovery(world, down).wait() == down
    assert world.client_recovery.wait.called == awaits_clients


@pytest.mark.parametrize(("node", "fate", "awaits_clients"), [("n4", "loops", False), ("n4", "not-started", True), ("n5", "loops", True)])
async def test_clients_are_not_awaited_behind_a_proxy_that_keeps_exiting(world, node, fate, awaits_clients):
    via = {"time": 0, "event": "via", "nodes": ["n4"], "proxies": ["n4"]}
    boot = {"time": 5, "event": "boot", "host": {"containers": {"c": {"service": "c", "node": node}}}, "absent": {"c": {"fate": fate}}}
    await make_recovery(world, [], [via, boot]).wait()
    assert world.client_recovery.wait.called == awaits_clients


async def test_a_proxy_that_does_not_serve_again_ends_the_wait(world):
    down = [NotRecovered("n4", waited_s=5.0, says="")]
    assert await make_recovery(world, [], proxies=SimpleNamespace(wait=AsyncMock(return_value=down))).wait() == down
    assert not world.client_recovery.wait.called


def test_a_failover_may_follow_a_fault_until_the_clients_have_given_up(world):
    recovery = make_recovery(world, [])
    assert not recovery.may_still_fail_over()
    world.system.active_faults.last_injection_ns = 0
    assert recovery.may_still_fail_over()
    world.client_recovery.has_given_up = True
    assert not recovery.may_still_fail_over()


@pytest.mark.parametrize(("is_missed", "is_awaited"), [(False, True), (True, False)])
async def test_a_route_is_not_awaited_among_primaries_whose_time_is_up(world, monkeypatch, is_missed, is_awaited):
    probe = AsyncMock(side_effect=["2 nodes claim to be the primary", ""])
    monkeypatch.setattr(recovery_module, "probe_route", probe)
    world.system.active_faults.last_injection_ns, world.deadline.is_missed = 0, lambda: is_missed
    await make_recovery(world, []).wait()
    assert probe.called == is_awaited


def check_settled(world, application_nodes=()):
    return SettleEvidence(
        world.system, world.deadline, world.client_recovery, world.phases, lambda: world.unrecovered, application_nodes, lambda: 0
    ).check()


DOUBTS = {
    "a node is down": lambda world: setattr(world, "unrecovered", frozenset({"n1"})),
    "no probes": lambda world: setattr(world.system, "may_probe", False),
    "other groups": lambda world: setattr(world.system.primaries, "has_groups", True),
    "failing clients": lambda world: setattr(world.client_recovery, "list_awaited", lambda since: ["n1"]),
    "a recent fault": lambda world: world.system.pending_failovers.note_lifted(ActiveFault(0, frozenset(), frozenset(), True)),
}


@pytest.mark.parametrize("doubt", DOUBTS)
async def test_progress_ends_settling_unless_something_is_in_doubt(world, doubt):
    assert await check_settled(world)
    DOUBTS[doubt](world)
    assert not await check_settled(world)


async def test_settling_does_not_wait_for_an_application_that_stayed_down(world):
    world.unrecovered = frozenset({"n4"})
    assert await check_settled(world, application_nodes=["n4"])


async def test_beside_broken_nodes_only_a_deposed_primary_that_serves_prolongs_settling(world):
    world.system.health.has_given_up, world.unrecovered = True, frozenset({"n1"})
    for deposed, is_settled in (("n1", True), ("n2", False)):
        world.system.primaries.claims.is_deposed = deposed.__eq__
        assert await check_settled(world) == is_settled


@pytest.mark.parametrize(("nemesis", "expected_s"), [([], MIN_SETTLE_S), (["kill"], 20.0)])
def test_only_a_run_with_faults_leaves_time_for_failovers(nemesis, expected_s):
    setup = Setup(Plan("plain", nemesis=nemesis), PlainTarget(TARGET_OPTIONS), SetWorkload, {}, ClusterDefaults, [])
    assert choose_settle_s(setup) == expected_s
