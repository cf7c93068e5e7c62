"""Tests of graceful stops, and of processes that exit under a limit, on real processes through the fault backend."""

import asyncio
import os
import signal
import time
from random import Random

import pytest

from splitbrain.harness.clusters.backends.agent import AgentBackend
from splitbrain.harness.clusters.backends.undo import PendingUndo
from splitbrain.harness.core.events.exits import MayExitNoMore
from splitbrain.harness.core.nemesis.fault import View
from splitbrain.harness.core.protocols.cluster import Status
from splitbrain.nemeses.agent.processes.process import is_stopped
from splitbrain.nemeses.fds import Fds
from splitbrain.nemeses.memory import Memory
from splitbrain.nemeses.scheduling import Scheduling
from splitbrain.nemeses.slow_cpu import SlowCpu
from splitbrain.nemeses.stop import Stop
from testkit.harness.stored_events import to_pair
from testkit.nemeses.lab import Lab, needs_lab, until

pytestmark = [pytest.mark.cluster, pytest.mark.timing]

NODES = ["n1", "n2", "n3"]


@pytest.fixture(scope="module")
def lab():
    made = Lab()
    yield made
    made.close()


@pytest.fixture
async def plane(lab):
    events, up = [], {}

    def emit(event):
        kind, fields = to_pair(event)
        events.append((kind, fields))
        up[kind] = lab.services["n1"].poll() is None

    made = AgentBackend(lab, emit, lambda line: None)
    made.events, made.n1_was_up = events, up
    await made.open()
    yield made
    await made.heal(closing=True)
    await made.close()


async def no_primaries():
    return []


def view():
    return View(NODES, {}, no_primaries, Random(7), 1.0)


def pause_process(pid):
    os.kill(pid, signal.SIGSTOP)
    until(lambda: is_stopped(pid), 2)  # else SIGTERM, with the lower number, is delivered first


@pytest.mark.slow
@needs_lab
async def test_stop_ends_a_service_and_the_heal_starts_it(lab, plane):
    fault, before = Stop(), lab.services["n1"].pid
    outcome = await fault.inject(plane, "1", ["n1"], {"limit": 5.0}, view())
    assert outcome.result == "injected" and outcome.evidence["nodes"]["n1"]["graceful"], outcome
    assert lab.services["n1"].poll() == -signal.SIGTERM
    await asyncio.sleep(0.05)
    healed = await fault.heal(plane, "1")
    assert healed.result == "healed" and healed.evidence["exercised"]
    assert lab.services["n1"].poll() is None and lab.services["n1"].pid != before
    assert "skew" in lab.ask("n1")


@pytest.mark.slow
@needs_lab
async def test_service_that_does_not_stop_in_time_is_killed_and_reported(lab, plane):
    pause_process(lab.services["n2"].pid)  # SIGTERM waits until it goes on
    outcome = await Stop().inject(plane, "1", ["n1", "n2"], {"limit": 0.3}, view())
    assert outcome.result == "injected" and outcome.evidence["left_out"] == ["n2"], outcome
    assert "n2 did not exit within 0.3 s of SIGTERM, and was killed" in outcome.why
    assert lab.services["n2"].poll() == -signal.SIGKILL
    assert (await plane.undo("1"))["in_place"]
    pause_process(lab.services["n2"].pid)
    alone = await Stop().inject(plane, "2", ["n2"], {"limit": 0.2}, view())
    assert alone.result == "failed" and "n2 did not exit" in alone.why
    assert lab.services["n2"].poll() is None  # started again: nothing half-broken goes on


@needs_lab
async def test_stop_is_skipped_for_a_node_that_is_down(lab, plane):
    await plane.kill("0", ["n1"])
    assert (await Stop().inject(plane, "1", ["n1"], {"limit": 1.0}, view())).result == "skipped"
    assert (await plane.undo("0"))["in_place"] and (await plane.undo("1"))["in_place"]


@pytest.mark.slow
@needs_lab
@pytest.mark.parametrize(
    ("fault", "params"),
    [
        (SlowCpu(), {"percent": 10.0}),
        (Memory(), {"headroom": 64.0}),
        (Fds(), {"left": 0}),
        (Scheduling(), {"every": 0.1, "idle": 0.5}),
    ],
    ids=lambda value: getattr(value, "name", ""),
)
async def test_each_limit_is_injected_through_the_plane_and_healed(lab, plane, fault, params):
    mechanism = (await plane.mechanisms())[fault.effect]
    if not mechanism.works:
        pytest.skip(mechanism.why)
    outcome = await fault.inject(plane, "1", ["n1"], params, view())
    assert outcome.result == "injected" and outcome.evidence["mechanism"] == mechanism.name, outcome
    healed = await fault.heal(plane, "1")
    assert healed.result == "healed", healed
    assert (await fault.heal(plane, "1")).result == "healed"  # healing is idempotent
    assert await plane.traces() == []


@pytest.mark.slow
@needs_lab
async def test_exit_under_a_limit_counts_even_if_the_cluster_notices_late(lab, plane, monkeypatch):
    assert (await Memory().inject(plane, "1", ["n1"], {"headroom": 32.0}, view())).result == "injected"
    lab.services["n1"].kill()
    lab.services["n1"].wait()
    real, late = lab.status, [Status(running=True)] * 3  # as Docker on a busy machine: it runs, and has no process

    async def status(node):
        return late.pop() if node == "n1" and late else await real(node)

    monkeypatch.setattr(lab, "status", status)
    healed = await Memory().heal(plane, "1")
    assert healed.evidence["started_again"] == ["n1"] and healed.evidence["exercised"]


@needs_lab
async def test_exit_under_a_limit_is_expected_and_the_node_is_restarted(lab, plane):
    outcome = await Memory().inject(plane, "1", ["n1"], {"headroom": 32.0}, view())
    assert outcome.result == "injected", outcome
    assert ("may-exit", {"token": "1", "nodes": ["n1"], "why": "its memory is limited", "for_good": False}) in plane.events
    lab.services["n1"].kill()  # as the kernel does
    lab.services["n1"].wait()
    healed = await Memory().heal(plane, "1")
    assert healed.result == "healed" and healed.evidence["started_again"] == ["n1"] and healed.evidence["exercised"]
    assert lab.services["n1"].poll() is None
    assert ("may-exit-no-more", {"token": "1", "nodes": ["n1"], "running": []}) in plane.events
    assert plane.n1_was_up["may-exit-no-more"]  # it was already restarted, so a late report of its exit is not an anomaly


@needs_lab
async def test_final_heal_runs_pending_undo_actions_once(lab, plane):
    undo_calls = []

    async def undo():
        undo_calls.append(time.monotonic())
        return {"exercised": True, "in_place": True}

    plane.owe("7", undo)
    evidence = await plane.heal()
    assert evidence["healed"] and evidence["tokens"]["7"]["exercised"] and len(undo_calls) == 1
    await plane.heal()
    assert len(undo_calls) == 1


def test_only_a_survivor_of_a_limit_may_still_be_stopping():
    running = []
    pending = PendingUndo(lambda event: running.extend(event.running if isinstance(event, MayExitNoMore) else ()))
    pending.allow_exits_for("1", "limit:fds", ["n1", "n2"])
    pending.register("2", None, leaving=["n3"])
    pending.forget("1", down=["n2"])
    pending.forget("2")
    assert running == ["n1"]
