"""The verdict survives a client library that kills the run's process, and an internal error late in a run."""

import asyncio
import json
import os
import signal
import socket
import subprocess
import sys
from types import SimpleNamespace

import docker
import pytest
import uvloop

from splitbrain.harness.clusters.docker.cluster import DockerCluster
from splitbrain.harness.core.op import Op
from splitbrain.harness.run.workers.client_worker import ClientWorker
from testkit.harness.docker_clusters import docker_unavailable_reason, leftovers_of
from tests.harness.runs import build_command, find_marked_pids, find_only_run, splitbrain, start_command, wait_for_phase, wait_until_false

# quorum_store with a client that dies once a fault is in place; with LIES, it first reads a value that nobody wrote.
TARGET = """
import ctypes, glob, os
from splitbrain.targets.quorum_store import QuorumStore

def injected():
    (history,) = glob.glob(os.environ["STORE"] + "/2*/history.jsonl")
    return sum('"nemesis' in line for line in open(history)) >= 2

class Dying(QuorumStore):
    name = "dying"

    def client(self, access):
        client = super().client(access)
        read = client.read

        async def dying_read(key, ext=None):
            if injected():
                {dies}
            return 987654 if os.environ.get("LIES") else await read(key, ext)

        client.read = dying_read
        return client
"""
SEGV, ABORT, EXIT = "ctypes.string_at(0)", "os.abort()", "os._exit(0)"
FAST = ["--healthy", "1", "--time-limit", "20", "--interval", "1", "--rate", "50", "--no-html"]


def run_dying(tmp_path, dies, *words, **env):
    (tmp_path / "dying.py").write_text(TARGET.format(dies=dies))
    store = tmp_path / "store"
    done = splitbrain("run", tmp_path / "dying.py", *FAST, "--store", store, *words, env={"STORE": str(store), **env}, timeout=300)
    return done, " ".join(done.stdout.split()), find_only_run(store)


@pytest.mark.cluster
@pytest.mark.slow
def test_a_violation_that_was_recorded_before_a_segmentation_fault_is_reported(tmp_path):
    done, output, folder = run_dying(tmp_path, SEGV, "--nemesis", "partition", LIES="1")
    assert done.returncode == 1 and "INVALID" in output, done.stderr
    assert "killed by SIGSEGV" in output and "crash.txt" in done.stderr
    assert "in dying_read" in (folder / "crash.txt").read_text()
    assert not (folder / "work").exists()
    again = splitbrain("check", folder, "--json")
    assert again.returncode == 1 and any("SIGSEGV" in note for note in json.loads(again.stdout)["notes"])


@pytest.mark.cluster
@pytest.mark.slow
def test_library_calling_exit_0_gives_unknown_and_leaves_no_nodes_in_relay_mode(tmp_path):
    done, output, folder = run_dying(tmp_path, EXIT, "--nemesis", "pause", SPLITBRAIN_LOCAL="relay")
    assert done.returncode == 2 and "UNKNOWN" in output and "exited with code 0" in output, done.stderr
    assert wait_until_false(lambda: find_marked_pids(f"STORE={folder.parent}"), 20)


@pytest.mark.cluster
@pytest.mark.slow
def test_an_internal_error_late_in_a_run_keeps_its_verdict(tmp_path):
    broken = "from splitbrain.harness.run.load.driver import LoadDriver\nLoadDriver._run_final_reads = None\n"
    (tmp_path / "sitecustomize.py").write_text(broken)
    done, output, folder = run_dying(tmp_path, "pass", "--time-limit", "1", LIES="1", PYTHONPATH=str(tmp_path))
    assert done.returncode == 1 and "INVALID" in output and "Splitbrain itself failed: TypeError" in output, done.stderr
    assert "load/driver.py" in (folder / "crash.txt").read_text()


@pytest.mark.cluster
@pytest.mark.slow
@pytest.mark.docker
@pytest.mark.timing
@pytest.mark.skipif(bool(docker_unavailable_reason()), reason=docker_unavailable_reason() or "Docker")
def test_an_abort_leaves_no_container_and_no_fault_and_does_not_touch_a_kept_cluster(tmp_path):
    client = docker.from_env()
    words = ["--cluster", "docker", "--keep", "--healthy", "1", "--time-limit", "1", "--no-html", "--store", tmp_path / "kept"]
    splitbrain("run", "quorum_store", *words, timeout=300)
    kept = find_only_run(tmp_path / "kept").name.rpartition("-")[2]
    try:
        nodes = client.containers.list(filters={"label": [f"splitbrain.run={kept}", "splitbrain.role=node"]})
        assert len(nodes) == 3
        for place, where in (("made", ["--cluster", "docker"]), ("attached", ["--containers", ",".join(node.name for node in nodes)])):
            (tmp_path / place).mkdir()
            done, output, folder = run_dying(tmp_path / place, ABORT, "--nemesis", "kill", *where)
            assert done.returncode == 2 and "UNKNOWN" in output and "killed by SIGABRT" in output, done.stdout + done.stderr
            assert leftovers_of(client, folder.name.rpartition("-")[2]) == [], done.stderr
            assert [client.containers.get(node.id).status for node in nodes] == ["running"] * 3
    finally:
        DockerCluster.heal_run(kept, print)


@pytest.mark.cluster
@pytest.mark.slow
def test_run_process_exits_when_the_command_is_killed(tmp_path):
    mark = f"MARK={tmp_path}"
    env = {"MARK": str(tmp_path), "SPLITBRAIN_LOCAL": "relay"}
    with start_command("run", "quorum_store", "--time-limit", "100", "--store", tmp_path / "store", env=env) as process:
        try:
            wait_for_phase(tmp_path / "store", "healthy")
        finally:
            process.kill()
    assert wait_until_false(lambda: find_marked_pids(mark), 20)


@pytest.mark.costly
def test_a_closed_pipe_does_not_change_the_exit_code(tmp_path):
    (tmp_path / "h.jsonl").write_text('{"process":0,"type":"invoke","f":"read"}\n{"process":0,"type":"ok","f":"read","value":5}\n')
    reading, writing = os.pipe()
    os.close(reading)
    with os.fdopen(writing, "w") as closed:
        assert (
            subprocess.run(build_command("check", tmp_path / "h.jsonl", "--as", "register"), stdout=closed, stderr=closed).returncode == 1
        )


SIGNALLED = """
import os, signal, sys, time
from splitbrain.harness.run.supervise import supervise

def main():
    got = []
    signal.signal(signal.SIGINT, lambda *_: got.append(1))
    signal.signal(signal.SIGTERM, lambda *_: got.append(0))
    print("ready", flush=True)
    while not got:
        time.sleep(0.01)
    print("interrupted", flush=True)
    while 0 not in got:
        time.sleep(0.01)
    return sum(got)

print(supervise(lambda inner: inner(), main).code)
"""


def test_ctrl_c_reaches_the_run_process_once():
    with subprocess.Popen([sys.executable, "-P", "-c", SIGNALLED], stdout=subprocess.PIPE, text=True, start_new_session=True) as process:
        assert process.stdout.readline() == "ready\n"
        os.killpg(process.pid, signal.SIGINT)
        assert process.stdout.readline() == "interrupted\n"
        process.terminate()
        assert process.stdout.read() == "1\n"


class ShieldingClient:
    """A client whose call waits behind a shield, and waits again after a cancellation, as psycopg does."""

    def __init__(self):
        self.near, self.far = socket.socketpair()
        self.near.setblocking(False)
        self.waiting, self.closed = asyncio.Event(), asyncio.get_running_loop().create_future()

    async def open(self):
        self.background = asyncio.create_task(asyncio.Event().wait())

    async def wait(self):
        self.waiting.set()
        try:
            await asyncio.get_running_loop().sock_recv(self.near, 1)
        except asyncio.CancelledError:
            await asyncio.sleep(2)

    async def add(self):
        self.call = asyncio.ensure_future(self.wait())
        await asyncio.shield(self.call)

    async def close(self):
        self.closed.set_result((self.call.done(), self.background.done()))


@pytest.mark.parametrize("loop", [uvloop.new_event_loop, asyncio.new_event_loop])
def test_a_client_is_closed_only_after_the_tasks_of_its_abandoned_call_have_ended(loop):
    async def abandon():
        client = ShieldingClient()
        worker = ClientWorker(SimpleNamespace(read_only=frozenset(), apply=lambda client, op: client.add()), lambda node: client, "n1")
        call = asyncio.ensure_future(worker.invoke(Op(-1, 0, 0, "invoke", "add", 1)))
        await client.waiting.wait()
        call.cancel()
        worker.retire()
        with client.near, client.far:
            return await client.closed

    with asyncio.Runner(loop_factory=loop) as runner:
        assert runner.run(abandon()) == (True, False)
