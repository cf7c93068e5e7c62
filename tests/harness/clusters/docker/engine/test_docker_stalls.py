"""A pause does not block the Docker Engine, and an Engine that is blocked all the same is recorded."""

import asyncio
import contextlib
import gc
import os
import subprocess
import threading
import time
from types import SimpleNamespace

import pytest

from splitbrain.harness.clusters.docker.engine import engine as docker_engine
from splitbrain.harness.clusters.docker.engine.exec_command import exec_in_container
from splitbrain.harness.clusters.install import commands
from splitbrain.nemeses.agent.processes import pauses as pauses_module
from splitbrain.nemeses.agent.processes.process import is_stopped
from splitbrain.nemeses.agent.undo.ledger import Ledger


@contextlib.contextmanager
def run_shell_as(name, folder):
    """Yield a waiting process whose command line is `NAME init`."""
    (folder / "init").write_text("echo; read line")
    with subprocess.Popen([name, "init"], executable="/bin/sh", cwd=folder, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        try:
            process.stdout.readline()
            yield process
        finally:
            process.kill()


@pytest.fixture
def pauses(tmp_path):
    ledger = Ledger()
    ledger.record("run", f"stalls{os.getpid()}", 8.0, str(tmp_path / "record"))
    return pauses_module.Pauses(ledger)


def test_pause_leaves_runc_running_while_it_starts_a_command(pauses, tmp_path):
    with run_shell_as("server", tmp_path) as server, run_shell_as("/usr/sbin/runc", tmp_path) as runc:
        evidence = pauses.pause("1", {"n1": {"pids": [server.pid, runc.pid], "netns": ""}})
        assert evidence["in_place"] and evidence["nodes"]["n1"]["pids"] == [server.pid]
        assert is_stopped(server.pid) and not is_stopped(runc.pid)
        assert pauses.undo("1")["exercised"]


def test_pause_waits_for_a_server_that_runc_is_still_starting(pauses, tmp_path, monkeypatch):
    answers = iter([True, True])
    monkeypatch.setattr(pauses_module, "is_runtime_setup", lambda pid: next(answers, False))
    with run_shell_as("server", tmp_path) as server:
        assert pauses.pause("1", {"n1": {"pids": [server.pid], "netns": ""}})["in_place"] and is_stopped(server.pid)
        assert pauses.undo("1")["exercised"]


@pytest.mark.parametrize(("min_stall_s", "stall_count"), [(0.01, 1), (60, 0)])
def test_command_that_the_engine_keeps_waiting_is_a_stall(monkeypatch, min_stall_s, stall_count):
    def time_out(*arguments, **options):
        time.sleep(0.02)
        raise TimeoutError

    monkeypatch.setattr(docker_engine, "MIN_STALL_S", min_stall_s)
    engine, stalls = object.__new__(docker_engine.Engine), []
    engine.api, engine.on_stall = SimpleNamespace(exec_create=time_out), stalls.append
    with pytest.raises(TimeoutError):
        exec_in_container(engine, "db", ["true"], {}, 1, threading.Event())
    assert len(stalls) == stall_count and all(lasted_s >= 0.02 for lasted_s in stalls)


async def test_error_of_an_abandoned_command_is_not_logged():
    def fail_when_stopped(stop):
        stop.wait()
        raise OSError("the Engine did not answer")

    logged = []
    asyncio.get_running_loop().set_exception_handler(lambda loop, context: logged.append(context["message"]))
    running = asyncio.ensure_future(commands.run_cancellable(fail_when_stopped))
    await asyncio.sleep(0)
    running.cancel()
    await asyncio.wait({running})
    del running
    await asyncio.sleep(0)
    gc.collect()
    assert logged == []
