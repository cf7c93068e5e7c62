"""A node counts as not recovered only if it does not serve when the time is up."""

import asyncio
import time
from types import SimpleNamespace

import pytest

from splitbrain.harness.core.decisions import readiness
from splitbrain.harness.core.errors import SetupError
from splitbrain.harness.core.events.recovery import NotRecovered
from splitbrain.harness.core.protocols.cluster import Status
from splitbrain.harness.core.protocols.site import Node
from testkit import virtual_time


@pytest.mark.parametrize(
    ("back_s", "slowdown", "timeout_s", "lost"),
    [(1, 1, 30, []), (28.8, 1, 30, []), (40, 1, 30, ["n1"]), (100, 5, 30, []), (170, 5, 30, ["n1"]), (100, 5, 31, ["n1"])],
    ids=["at once", "just in time", "late", "slow on a busy machine", "late even there", "the user's timeout is not extended"],
)
def test_stuck_probe_does_not_hide_recovery(back_s, slowdown, timeout_s, lost, monkeypatch):
    monkeypatch.setenv("SPLITBRAIN_SLOWDOWN", str(slowdown))
    node, reported = Node("n1", 0, "node"), []
    monkeypatch.setattr(readiness, "get_non_target_nodes", lambda cluster: {})

    async def heal():
        back = time.monotonic() + back_s

        async def ready(access):
            if time.monotonic() < back:
                await asyncio.Event().wait()  # this probe never returns

        target = SimpleNamespace(options={}, opt={"ready_timeout": timeout_s}, ready=ready)
        events = SimpleNamespace(emit=lambda event: isinstance(event, NotRecovered) and reported.append(event.node))
        await readiness.await_recovery(target, SimpleNamespace(nodes=[node]), lambda name: SimpleNamespace(node=node), events)

    virtual_time.run(heal)
    assert reported == lost


@pytest.mark.parametrize(
    ("answer", "status", "says"),
    [("refused", Status(False, [], 2), "n1 was never ready: its service exited with code 2"), (True, Status(True), "must return None")],
)
def test_a_longer_timeout_is_not_suggested_if_it_cannot_help(answer, status, says, monkeypatch, tmp_path):
    monkeypatch.setattr(readiness, "get_non_target_nodes", lambda cluster: {})
    node = Node("n1", 0, "node")

    async def ready(access):
        return answer

    async def get_status(name):
        return status

    target, cluster = SimpleNamespace(options={}, opt={"ready_timeout": 5}, ready=ready), SimpleNamespace(nodes=[node], status=get_status)
    with pytest.raises(SetupError, match=says) as refused:
        virtual_time.run(lambda: readiness.await_ready(target, cluster, lambda name: SimpleNamespace(node=node), tmp_path))
    assert "ready_timeout" not in str(refused.value)
