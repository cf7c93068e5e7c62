"""Tests that time limits are extended on a busy machine."""

import asyncio
import sys
from types import SimpleNamespace

import pytest

from splitbrain.harness.clusters.backends import agent_link
from splitbrain.harness.core.decisions import readiness
from splitbrain.harness.core.decisions.readiness import retry_hook, scale_wait
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.events.collection import Events
from splitbrain.harness.core.events.run import Overloaded
from splitbrain.harness.core.util import deadlines
from testkit import virtual_time

SLOW_AGENT = """
import json, sys, time
for line in sys.stdin:
    if "id" in (ask := json.loads(line)):
        time.sleep(ask["takes_s"])
        print(json.dumps({"id": ask["id"], "ok": {"done": ask["do"]}}), flush=True)
"""


@pytest.fixture
def load(monkeypatch):
    """Fake the load of a machine with two CPUs; tests set load[0]."""
    value = [0.0]
    monkeypatch.delenv(deadlines.SLOWDOWN_VARIABLE, raising=False)
    monkeypatch.setattr(deadlines, "measure_load", lambda: value[0])
    monkeypatch.setattr(deadlines, "measure_mean_load", lambda: 0.0)
    monkeypatch.setattr(deadlines.os, "cpu_count", lambda: 2)
    return value


@pytest.mark.parametrize(("runnable", "limit_s"), [(0.2, 20), (4, 20), (24, 120), (500, 200)])
def test_limits_grow_with_the_load_up_to_a_maximum(load, runnable, limit_s):
    load[0] = runnable
    assert deadlines.scale_limit(20) == limit_s


@pytest.mark.parametrize(
    ("mean", "overload_ended_s", "limit_s"),
    [(3, None, 30), (3, 9, 30), (3, 14, 30), (3, 20, 90), (8, None, 60)],
    ids=["a burst", "an earlier overload", "a short overload", "a long overload", "a busy disk"],
)
def test_a_long_wait_is_not_extended_by_a_mere_burst_at_its_end(load, monkeypatch, mean, overload_ended_s, limit_s):
    load[0] = 12
    monkeypatch.setattr(deadlines, "measure_mean_load", lambda: mean)
    events = Events([] if overload_ended_s is None else [Overloaded(since=0, lacks="CPU", time=overload_ended_s * 10**9)])
    assert scale_wait(events, 10 * 10**9, 30) == limit_s


def test_a_deadline_is_extended_by_load_that_begins_after_its_start(load):
    async def main():
        asyncio.get_running_loop().call_later(5, load.__setitem__, 0, 12)
        assert await deadlines.Deadline(10).run(asyncio.sleep(25, "done")) == "done"
        deadline, step = deadlines.Deadline(10), asyncio.ensure_future(asyncio.sleep(35))
        with pytest.raises(TimeoutError):
            await deadline.run(step)
        assert deadline.limit_s == 30 and step.cancelled()

    virtual_time.run(main)


@pytest.mark.parametrize(("mean", "burst_ends_s", "limit_s"), [(3, 91, 100), (3, 115, 120), (3, 999, 270), (12, 91, 270)])
def test_a_burst_extends_a_deadline_only_while_it_lasts(load, monkeypatch, mean, burst_ends_s, limit_s):
    async def main():
        asyncio.get_running_loop().call_later(burst_ends_s, load.__setitem__, 0, mean)
        deadline = deadlines.Deadline(90)
        await deadline.wait(asyncio.Future())
        assert deadline.limit_s == pytest.approx(limit_s)

    load[0] = 12
    monkeypatch.setattr(deadlines, "measure_mean_load", lambda: mean)
    virtual_time.run(main)


def test_a_slow_hook_is_not_restarted_while_its_deadline_is_extended(load, monkeypatch):
    calls = []

    class Slow:
        async def set_up(self, site):
            calls.append(site)
            await asyncio.sleep(55)

    load[0] = 12
    monkeypatch.setattr(readiness, "start_ready_timeout", lambda _: deadlines.Deadline(30))
    monkeypatch.setattr(readiness, "make_target_site", lambda cluster: cluster)
    virtual_time.run(lambda: retry_hook(Slow(), "set_up", SimpleNamespace(nodes=[]), None))
    assert len(calls) == 1


@pytest.mark.parametrize(("step_s", "stop_s", "ends_s", "finished"), [(3, 99, 3, True), (30, 99, 11, False), (30, 5, 6, False)])
def test_a_step_that_is_late_or_stopped_has_ended_when_finish_returns(monkeypatch, step_s, stop_s, ends_s, finished):
    async def step():
        try:
            await asyncio.sleep(step_s)
        except asyncio.CancelledError:
            await asyncio.sleep(1)
            raise

    async def main():
        loop, stop, task = asyncio.get_running_loop(), asyncio.Event(), asyncio.ensure_future(step())
        start = loop.time()
        loop.call_later(stop_s, stop.set)
        assert await deadlines.Deadline(10).finish(task, stop) is finished
        assert task.done() and loop.time() - start == pytest.approx(ends_s, abs=0.01)

    virtual_time.run(main)


@pytest.mark.parametrize("text", ["fast", "0", "11", "nan"])
def test_an_invalid_factor_is_refused(monkeypatch, text):
    monkeypatch.setenv(deadlines.SLOWDOWN_VARIABLE, text)
    with pytest.raises(UsageError, match="not a number from 1 to 10"):
        deadlines.scale_limit(1)


async def test_a_slow_agent_is_not_given_up_on_a_busy_machine(monkeypatch):
    monkeypatch.setenv("SPLITBRAIN_SLOWDOWN", "10")
    link = agent_link.AgentLink()
    await link.start([sys.executable, "-I", "-c", SLOW_AGENT])
    try:
        await link.call("open", takes_s=0)
        monkeypatch.setattr(agent_link, "COMMAND_LIMIT_S", 0.5)
        assert await link.call("cut", takes_s=0.7) == {"done": "cut"}
    finally:
        await link.close()
