"""`heal` finds all that a killed command has recorded, and claims only what it has checked. The commands are real; Docker is a mock."""

import json
import os
import signal
import subprocess
import sys
from pathlib import Path
from types import SimpleNamespace

import pytest

from splitbrain.harness.cli.commands import heal_command, heal_processes, heal_scope
from splitbrain.harness.cli.main import main
from splitbrain.harness.clusters.docker.cleanup import leftovers
from splitbrain.harness.clusters.docker.cleanup.project_runs import ProjectRuns
from splitbrain.harness.core.errors import SetupError
from splitbrain.harness.core.events.codec import encode_event
from splitbrain.harness.core.events.projects import CopyAttached
from splitbrain.harness.core.util import command_record
from splitbrain.harness.core.util.command_record import CommandRecord, list_command_records
from splitbrain.harness.store.plan import Plan
from splitbrain.harness.store.runs import create_run_folder

ENGINE = "unix:///nowhere/docker.sock"
COMMAND = f"""
import os, signal, sys, tempfile
from splitbrain.harness.core.util.command_record import *

def fork(work):
    if (pid := os.fork()) == 0:
        work()
        os._exit(0)
    return pid

with record_command():
    add_entry("engine", "{ENGINE}")
    add_entry("compose file", os.path.realpath(sys.argv[1]))
    tempfile.mkdtemp(prefix=get_temporary_prefix())
    print(create_run_id(), create_run_id(), eval(sys.argv[2]), flush=True)
    sys.stdin.read()
"""


@pytest.fixture
def world(monkeypatch, tmp_path):
    """`start` starts a command with a run and a copy, which then evaluates an expression. `healed` are the ids that Docker was given."""
    world = SimpleNamespace(healed=set(), result=(0, 0), abandoned=set(), temporary=tmp_path / "tmp")
    world.temporary.mkdir()
    started = []

    def start(then="0", file="compose.yaml"):
        argv = [sys.executable, "-c", COMMAND, file, then]
        started.append(process := subprocess.Popen(argv, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True))
        run, copy, value = process.stdout.readline().split()
        return SimpleNamespace(process=process, run=run, copy=copy, value=value, kill=lambda: (process.kill(), process.wait()))

    def heal_docker(everyone, say, only=()):
        if isinstance(world.result, Exception):
            raise world.result
        world.healed.update(only)
        return world.result

    world.start = start
    monkeypatch.chdir(tmp_path)
    for name, value in {"XDG_STATE_HOME": tmp_path, "TMPDIR": world.temporary, "DOCKER_HOST": ENGINE}.items():
        monkeypatch.setenv(name, str(value))
    monkeypatch.setattr(heal_command, "list_registered", lambda group: ["docker"])
    monkeypatch.setattr(leftovers, "heal_until_clean", heal_docker)
    monkeypatch.setattr(leftovers, "list_live_runs", list)
    monkeypatch.setattr(heal_scope, "read_project_runs", lambda: ProjectRuns({}))
    monkeypatch.setattr(heal_scope, "find_copies", lambda file, only_abandoned=False: world.abandoned)
    yield world
    for process in started:
        process.kill()
        process.communicate()


@pytest.mark.parametrize("arguments", ["{0.run}", "{0.copy}", "--compose ./compose.yaml"])
def test_any_of_its_ids_or_its_file_heals_the_whole_command_and_no_other(world, arguments):
    other = world.start(file="other.yaml")
    others_files = set(world.temporary.iterdir())
    command = world.start()
    other.kill(), command.kill()
    assert main(["heal", *arguments.format(command).split()]) == 0
    assert world.healed == {command.run, command.copy} and set(world.temporary.iterdir()) == others_files
    assert [record.read("id") for record in list_command_records()] == [{other.run, other.copy}]


def test_what_a_child_creates_after_the_kill_is_healed_too(world, monkeypatch):
    command = world.start("fork(lambda: (sys.stdin.read(), print(create_run_id(), flush=True)))")
    command.kill()
    monkeypatch.setattr(heal_processes, "time", SimpleNamespace(sleep=lambda _: command.process.stdin.close()))
    assert main(["heal", command.run]) == 0
    assert world.healed == {command.run, command.copy, command.process.stdout.readline().strip()}
    command.process.stdin = None


@pytest.mark.skipif(sys.platform != "linux", reason="needs /proc")
def test_a_child_that_does_not_end_is_killed_but_no_reader_of_the_record(world, monkeypatch):
    command = world.start("fork(signal.pause)")
    command.kill()
    monkeypatch.setattr(heal_processes, "CLEAN_UP_LIMIT_S", 0)
    (record,) = list_command_records()
    with (record.folder / command_record.ENTRIES_FILE).open():
        assert record.list_processes() == [int(command.value)]
        assert main(["heal", command.run]) == 0
    assert command.process.stdout.read() == ""  # the child had it open


def test_a_child_that_cannot_be_ended_is_a_failure(world, monkeypatch, capsys):
    command = world.start("fork(signal.pause)")
    command.kill()
    monkeypatch.setattr(heal_processes, "CLEAN_UP_LIMIT_S", 0)
    monkeypatch.setattr(heal_processes, "KILL_LIMIT_S", 0)
    try:
        assert main(["heal", command.run]) == 1 and "nothing is left" not in capsys.readouterr().out
        assert len(list_command_records()) == 1
    finally:
        os.kill(int(command.value), signal.SIGKILL)


def test_a_live_command_keeps_its_files_and_limits_the_summary_even_between_two_copies(world, capsys):
    command = world.start()
    assert main(["heal", command.run]) == 0
    assert capsys.readouterr().out.endswith("except what is in progress\n")
    assert len(list(world.temporary.iterdir())) == len(list_command_records()) == 1


@pytest.mark.parametrize("is_named", [True, False])
@pytest.mark.parametrize(("result", "engine"), [((0, 1), ENGINE), (SetupError("no Engine"), ENGINE), ((0, 0), "unix:///another.sock")])
def test_a_failed_removal_or_an_engine_that_was_not_asked_keeps_the_record(world, monkeypatch, capsys, is_named, result, engine):
    command = world.start()
    command.kill()
    world.result = result
    monkeypatch.setenv("DOCKER_HOST", engine)
    assert main(["heal", *[command.run] * is_named]) == 1 and "nothing is left" not in capsys.readouterr().out
    assert len(list_command_records()) == 1


def test_a_command_that_ends_removes_its_files_and_keeps_its_record_for_a_kept_copy(world):
    command = world.start()
    command.process.communicate()
    assert not list(world.temporary.iterdir())
    assert main(["heal", command.run]) == 0 and world.healed == {command.run, command.copy}


def test_a_record_is_not_kept_if_it_is_empty_or_incomplete(world, monkeypatch):
    with command_record.record_command():
        assert len(list_command_records()) == 1
    assert not list_command_records()
    with command_record.record_command():
        command_record.create_run_id()
        monkeypatch.setattr(command_record, "_append_once", lambda *_: Path("/dev/full").write_text("x"))
        command_record.create_run_id()
        assert not list_command_records()


def test_only_old_records_of_ended_commands_expire(world):
    live, old, recent = world.start(), world.start(), world.start()
    old.kill(), recent.kill()
    for record in list_command_records():
        if recent.run not in record.read("id"):
            os.utime(record.folder, (0, 0))
    with command_record.record_command():
        pass
    assert {run for record in list_command_records() for run in record.read("id")} == {live.run, live.copy, recent.run, recent.copy}


def test_a_damaged_line_hides_no_other(tmp_path):
    (tmp_path / command_record.ENTRIES_FILE).write_bytes(b'\n{"id": "aaaaaa"}\n{"id": "bb\xff\n[]\n{"id": "cccccc"}')
    assert CommandRecord(tmp_path).read("id") == {"aaaaaa", "cccccc"}


def test_a_run_without_a_record_is_healed_from_its_folder_and_a_doubtful_copy_is_named(world, capsys):
    Path("compose.yaml").write_text("services: {}")
    plan = Plan("redis", "docker", compose="compose.yaml", compose_files=[os.path.abspath("compose.yaml")])
    folder = create_run_folder(Path("store"), plan, "aaaaaa")
    for parent, run_id, copy_id in (("parts", "bbbbbb", "b0b0b0"), ("rehearsals/1/parts", "cccccc", "c0c0c0")):
        row = create_run_folder(folder / parent, plan, run_id)
        (row / "events.jsonl").write_text(json.dumps(encode_event(CopyAttached(copy_id))) + "\n")
    assert main(["heal", "aaaaaa"]) == 0 and world.healed == {"aaaaaa", "bbbbbb", "b0b0b0", "cccccc", "c0c0c0"}
    world.abandoned = {"c0c0c0", "dddddd", world.start().copy}
    assert main(["heal", "aaaaaa"]) == 1 and "dddddd" not in world.healed
    assert [line for line in capsys.readouterr().out.splitlines() if line.startswith("kept")] == [
        "kept the copy dddddd, which may be this run's; `splitbrain heal dddddd` removes it"
    ]
