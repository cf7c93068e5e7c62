"""Tests where no thread may be held, and that held ones are released whatever becomes of the crash."""

import asyncio
import time
from random import Random
from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

import pytest
from msgspec.structs import replace

from splitbrain.harness.clusters.backends.stalls import explain_no_stalls, stall_nodes
from splitbrain.harness.clusters.ssh.cluster import SshCluster
from splitbrain.harness.core.nemesis.fault import View
from splitbrain.harness.run.planning.reach import COPY_STEP, describe_reach
from splitbrain.harness.run.planning.setup import set_up
from splitbrain.harness.store.plan import Plan
from splitbrain.nemeses.shared.stalls import crash_stalled


class HoldingAgent:
    def __init__(self):
        self.stalls = set()

    async def places(self, nodes):
        return {node: {"pids": [7]} for node in nodes}

    async def ask(self, do, token, **fields):
        if do == "stall":
            self.stalls.add(token)
        elif do == "undo":
            self.stalls.remove(token)
        return {"nodes": {"n1": {"held": [{"thread": 7}]}}}


@pytest.mark.parametrize("error", [OSError, asyncio.CancelledError])
async def test_threads_are_released_if_the_crash_fails(error):
    agent = HoldingAgent()
    with pytest.raises(error):
        async with stall_nodes(agent, "1", ["n1"], "thread", 0):
            raise error
    assert not agent.stalls


async def test_the_other_threads_run_on_for_the_given_time_before_the_crash():
    began = time.monotonic()
    async with stall_nodes(HoldingAgent(), "1", ["n1"], "syncs", 0.3):
        assert time.monotonic() - began >= 0.3


def test_no_thread_is_held_by_ssh():
    assert explain_no_stalls(SshCluster)


async def test_a_crash_at_a_point_does_not_stall_since_that_would_wait_for_its_own_thread():
    plane, view = SimpleNamespace(stalled=Mock()), View(["n1"], {}, None, Random(1), 1.0)._replace(hit=object())
    evidence = await crash_stalled(plane, "1", ["n1"], view, "thread", 0.3, AsyncMock(return_value={"in_place": True}))
    assert evidence["in_place"] and not plane.stalled.called


def test_a_verdict_on_a_running_project_suggests_these_crashes_only_for_a_copy():
    setup = set_up(Plan(target="etcd", nemesis=["default"]))
    steps = describe_reach(setup.target, replace(setup.plan, compose="shop"), 3, ()).steps
    assert {steps[code] for code in ("stop", "held-syncs", "stalled-thread")} == {COPY_STEP}
