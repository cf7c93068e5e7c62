"""Tests of held syncs and stalled threads, on small programs that also run under the tracer of crash points."""

import asyncio
import contextlib
import os
import signal
from random import Random

import pytest

from splitbrain.harness.core.nemesis.fault import View
from splitbrain.nemeses.agent.processes.process import is_stopped, read_thread_states
from splitbrain.nemeses.kill import Kill
from testkit.nemeses.traced_lab import traced_lab, wait_until

pytestmark = pytest.mark.cluster

# Each thread appends to a file of its own after each step, so the sizes show which of them run.
PROGRAM = """
import hashlib, threading
log = os.open("log", os.O_RDWR | os.O_CREAT)
os.write(log, b"x")
synchronous = os.open("log", os.O_WRONLY | os.O_DSYNC)
def in_thread():
    thread = threading.Thread(target=os.fsync, args=[log])
    thread.start()
    thread.join()
def in_child():
    if os.fork() == 0:
        os.fsync(log)
        os._exit(0)
    os.wait()
def repeat(name, step):
    with open(name, "ab", buffering=0) as progress:
        while True:
            step()
            progress.write(b".")
            time.sleep(0.005)
threading.Thread(target=repeat, args=["worker", lambda: {work}]).start()
repeat("other", lambda: None)
"""
SYNC, COMPUTE = "os.fdatasync(log)", "hashlib.pbkdf2_hmac('sha1', b'', b'', 100_000)"


@pytest.fixture(autouse=True)
def patient_stalls(monkeypatch):
    monkeypatch.setattr("splitbrain.harness.clusters.backends.stalls.CATCH_TIMEOUT_S", 30.0)


def count_steps(lab, name):
    return (lab.data / name).stat().st_size if (lab.data / name).exists() else 0


async def await_steps(lab, name):
    before = count_steps(lab, name)
    await wait_until(lambda: count_steps(lab, name) > before + 2)


@contextlib.asynccontextmanager
async def running(folder, work):
    async with traced_lab(folder) as lab:
        await lab.plane.open()
        await lab.run(PROGRAM.format(work=work))
        await await_steps(lab, "worker")
        yield lab


async def kill_stalled(lab):
    outcome = await Kill().inject(lab.plane, "1", ["n1"], {"stall": 0.05}, View(["n1"], {}, None, Random(1), 1.0))
    assert outcome.result == "injected" and lab.process.exit_code == -signal.SIGKILL
    assert await lab.plane.traces() == ["n1 is killed"]
    return outcome.evidence["stalls"]["n1"]


@pytest.mark.parametrize(
    ("work", "call"),
    [(SYNC, "fdatasync"), ("in_thread()", "fsync"), ("in_child()", "fsync"), ("os.write(synchronous, b'x')", "write")],
)
async def test_a_sync_is_held_and_named_and_the_node_is_frozen_for_the_cut(tmp_path, work, call):
    async with running(tmp_path, work) as lab:
        async with lab.plane.stalled("1", ["n1"], "syncs", 0.05) as stalls:
            assert [(held["call"], held["path"]) for held in stalls["n1"]["held"]] == [(call, "log")]
            await wait_until(lambda: is_stopped(lab.process.pid))
        await await_steps(lab, "worker")


async def test_other_threads_run_on_while_a_sync_is_held(tmp_path):
    async with running(tmp_path, SYNC) as lab:
        await lab.plane.ask("stall", token="1", what="syncs", nodes=await lab.plane.places(["n1"]))
        async with asyncio.timeout(30):
            while not (await lab.plane.ask("stall_poll", token="1"))["nodes"]["n1"]["held"]:
                await asyncio.sleep(0.01)
        synced = count_steps(lab, "worker")
        await await_steps(lab, "other")
        assert count_steps(lab, "worker") == synced
        assert (await lab.plane.heal())["healed"]
        await await_steps(lab, "worker")


async def test_a_paused_node_stays_paused(tmp_path, monkeypatch):
    monkeypatch.setattr("splitbrain.harness.clusters.backends.stalls.CATCH_TIMEOUT_S", 0.2)
    async with running(tmp_path, SYNC) as lab:
        await lab.plane.pause("0", ["n1"])
        await wait_until(lambda: is_stopped(lab.process.pid))
        steps = count_steps(lab, "other")
        async with lab.plane.stalled("1", ["n1"], "syncs", 0.05) as stalls:
            assert not stalls["n1"]["held"] and stalls["n1"]["why"]
        await wait_until(lambda: set(read_thread_states(lab.process.pid).values()) == {"T"})
        assert count_steps(lab, "other") == steps


async def test_exactly_one_busy_thread_is_held_and_can_be_killed(tmp_path):
    async with running(tmp_path, COMPUTE) as lab:
        async with lab.plane.stalled("0", ["n1"], "thread", 0.05) as stalls:
            stopped = [tid for tid, state in read_thread_states(lab.process.pid).items() if state == "t"]
            assert stopped == [stalls["n1"]["held"][0]["thread"]]
        assert len((await kill_stalled(lab))["held"]) == 1


async def test_no_thread_of_a_running_project_is_held(tmp_path):
    async with running(tmp_path, COMPUTE) as lab:
        lab.shared = True
        async with lab.plane.stalled("1", ["n1"], "thread", 0.05) as stalls:
            assert not stalls["n1"]["held"] and "t" not in read_thread_states(lab.process.pid).values()


@pytest.mark.parametrize(("what", "work"), [("syncs", SYNC), ("thread", COMPUTE)])
async def test_nothing_stays_held_when_the_agent_and_its_watchdog_are_killed(tmp_path, what, work):
    async with running(tmp_path, work) as lab, lab.plane.stalled("1", ["n1"], what, 0.05) as stalls:
        assert stalls["n1"]["held"]
        lab.plane.closing = True  # no new agent may clean up
        agent, watchdog = lab.plane.agent_pids
        os.kill(watchdog, signal.SIGSTOP)
        os.kill(agent, signal.SIGKILL)
        os.kill(watchdog, signal.SIGKILL)
        await await_steps(lab, "worker")
        await await_steps(lab, "other")
