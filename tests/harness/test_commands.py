"""Tests the commands that a run executes on this machine: that they always end, are shown beforehand, and appear in reports."""

import asyncio
import os
import signal
import subprocess
import sys
import threading

import pytest

from splitbrain.harness.clusters.commands import run_here, until_cancelled
from splitbrain.harness.report.panels.commands import in_full, in_short_lines
from splitbrain.harness.report.summary import labels
from splitbrain.harness.store.results import Results
from splitbrain.nemeses.agent.processes.process import identify
from tests.harness.runs import gone, splitbrain

HARNESS = """import os, threading
from splitbrain.harness.clusters.commands import run_here
run_here(["sh", "-c", "sleep 60 & echo $! >$PLACE.new; mv $PLACE.new $PLACE; wait"], {}, 60, threading.Event())"""


def shell(command, limit_s=20, **env):
    return run_here(["/bin/sh", "-c", command], env, limit_s, threading.Event())


def ended(pid):
    return gone(lambda: identify(int(pid)) is not None, 5)


def test_output_exit_code_and_environment():
    assert shell("cat; echo $NAME; echo e >&2; exit 3", NAME="a b") == (3, "a b\n", "e\n")
    assert [shell("kill -9 $$").code, shell("no-such-program").code] == [137, 127]
    assert len(shell("head -c 3000000 /dev/zero; echo end").stdout) == 1 << 20


def test_a_late_command_ends_with_its_children_and_what_it_said_is_kept():
    done = shell("sleep 60 & echo $!; wait", limit_s=0.3)
    assert (done.code, done.stderr) == (124, "no end within 0.3 s")
    assert ended(done.stdout)


def test_what_a_command_leaves_in_the_background_is_neither_waited_for_nor_ended():
    done = shell("sleep 60 & echo $!")
    assert done.code == 0
    os.kill(int(done.stdout), signal.SIGKILL)


async def test_a_cancelled_command_has_ended(tmp_path):
    place = tmp_path / "pid"
    script = f"sleep 60 & echo $! >{place}.new; mv {place}.new {place}; wait"
    running = asyncio.ensure_future(until_cancelled(lambda stop: run_here(["sh", "-c", script], {}, 60, stop)))
    while not place.exists():
        await asyncio.sleep(0.01)
    running.cancel()
    with pytest.raises(asyncio.CancelledError):
        await running
    assert ended(place.read_text())


def test_a_command_ends_with_a_killed_harness(tmp_path):
    place = tmp_path / "pid"
    harness = subprocess.Popen([sys.executable, "-P", "-c", HARNESS], env={**os.environ, "PLACE": str(place)})
    assert gone(lambda: not place.exists(), 10)
    harness.kill()
    harness.wait()
    assert ended(place.read_text())


def test_a_replay_shows_its_commands_and_runs_none_unless_that_is_allowed(tmp_path):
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


def test_what_a_command_said_stays_text():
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
    short = "the command go at 3 s, in n2: exit code 0; it said last: \\x1b[2J| *last*"
    assert [*in_short_lines([command])] == [short]
    assert ("ran", short) in labels(Results(1, "run", True, coverage={"commands": [command]}))
    assert [*in_full([command], {"n2": "db-1"})] == [
        "3.0 s  the command go",
        "    $ a",
        "    $ b",
        "    in db-1: exit code 0",
        "      out  n2 is up",
        "      out  ```",
        "      out  \\x1b[2J| *last*",
    ]
