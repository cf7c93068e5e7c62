"""Tests the commands that a run executes on this machine: that they always end, are shown beforehand, and appear in reports."""

import asyncio
import os
import signal
import subprocess
import sys
import threading

import pytest

from splitbrain.harness.clusters.install.commands import run_cancellable, run_local_command
from splitbrain.harness.report.panels.commands import condense_commands, format_command_output, summarize_commands
from splitbrain.harness.report.summary import build_summary_parts
from splitbrain.harness.store.results import Results
from splitbrain.nemeses.agent.processes.process import identify_process
from tests.harness.runs import splitbrain, wait_until_false

HARNESS = """import os, threading
from splitbrain.harness.clusters.install.commands import run_local_command
run_local_command(["sh", "-c", "sleep 60 & echo $! >$PLACE.new; mv $PLACE.new $PLACE; wait"], {}, 60, threading.Event())"""


def shell(command, limit_s=20, **env):
    return run_local_command(["/bin/sh", "-c", command], env, limit_s, threading.Event())


def ended(pid):
    return wait_until_false(lambda: identify_process(int(pid)) is not None, 5)


def test_command_gets_its_environment_and_returns_output_and_exit_code():
    assert shell("cat; echo $NAME; echo e >&2; exit 3", NAME="a b") == (3, "a b\n", "e\n")
    assert [shell("kill -9 $$").code, shell("no-such-program").code] == [137, 127]
    assert len(shell("head -c 3000000 /dev/zero; echo end").stdout) == 1 << 20


def test_timed_out_command_is_killed_with_its_children_and_keeps_its_output():
    done = shell("sleep 60 & echo $!; wait", limit_s=0.3)
    assert (done.code, done.stderr) == (124, "timed out after 0.3 s")
    assert ended(done.stdout)


def test_background_process_is_neither_awaited_nor_killed():
    done = shell("sleep 60 & echo $!")
    assert done.code == 0
    os.kill(int(done.stdout), signal.SIGKILL)


async def test_cancelled_command_is_killed(tmp_path):
    place = tmp_path / "pid"
    script = f"sleep 60 & echo $! >{place}.new; mv {place}.new {place}; wait"
    running = asyncio.ensure_future(run_cancellable(lambda stop: run_local_command(["sh", "-c", script], {}, 60, stop)))
    while not place.exists():
        await asyncio.sleep(0.01)
    running.cancel()
    with pytest.raises(asyncio.CancelledError):
        await running
    assert ended(place.read_text())


@pytest.mark.costly
def test_command_dies_with_a_killed_harness(tmp_path):
    place = tmp_path / "pid"
    harness = subprocess.Popen([sys.executable, "-P", "-c", HARNESS], env={**os.environ, "PLACE": str(place)})
    assert wait_until_false(lambda: not place.exists(), 10)
    harness.kill()
    harness.wait()
    assert ended(place.read_text())


@pytest.mark.costly
def test_replay_shows_its_commands_and_runs_them_only_if_allowed(tmp_path):
    proof, run = tmp_path / "proof", tmp_path / "run"
    run.mkdir()
    line = f'[[line]]\nat = 1\nname = "go"\nfault = "command"\nwhere = "beside"\nrun = "touch {proof} \\u001b[2J"\nleaves = "a file"\n'
    (run / "schedule.toml").write_text(line)
    (run / "plan.toml").write_text('target = "quorum_store"\n')
    for asked in (["quorum_store"], [run / "plan.toml"]):
        done = splitbrain("run", *asked, "--schedule", run / "schedule.toml", "--store", tmp_path / "store")
        assert done.returncode == 254 and "--allow-commands" in done.stderr
        assert f"line 1 (go), on this machine, for one: touch {proof} \\x1b[2J\n    leaves: a file\n" in done.stderr
    assert not proof.exists() and not (tmp_path / "store").exists()


def test_command_output_is_escaped_in_reports():
    said = {"code": 0, "out": "n2 is up\n```\n\x1b[2J| *last*", "err": ""}
    command = {
        "line": 2,
        "name": "go",
        "at_s": 3.0,
        "run": "a\nb",
        "where": "node",
        "leaves": "",
        "ok": True,
        "why": "",
        "nodes": {"n2": said},
    }
    short = "the command go at 3 s, in n2: exit code 0; last output: \\x1b[2J| *last*"
    assert [*summarize_commands([command])] == [short]
    assert ("commands", short) in build_summary_parts(Results(1, "run", True, coverage={"commands": [command]}))
    repeats = [{**command, "at_s": at} for at in (3, 6, 9)]
    assert [*condense_commands(repeats)] == [short.replace("at 3 s, in n2", "3 times, from 3 to 9 s")]
    for odd in ({"n2": {**said, "code": 1}}, {"n2": {**said, "out": "ERR unknown command"}}, {}):
        assert len([*condense_commands([*repeats, {**command, "nodes": odd}])]) == 4
    assert [*format_command_output([command], {"n2": "db-1"})] == [
        "3.0 s  the command go",
        "    $ a",
        "    $ b",
        "    in db-1: exit code 0",
        "      out  n2 is up",
        "      out  ```",
        "      out  \\x1b[2J| *last*",
    ]
