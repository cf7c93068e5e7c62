"""`splitbrain run -- COMMAND`: its options, the consent, and that the data is put back at every end. The project is scripted."""

import asyncio
import contextlib
import json
import os
import signal
import time
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import AsyncMock, MagicMock

import msgspec
import pytest

import splitbrain
from splitbrain.harness.apps.recording import on_copy, runs
from splitbrain.harness.apps.recording.recorded import Recording
from splitbrain.harness.apps.recording.state.last_restore import Ending, restore_parts
from splitbrain.harness.apps.scenarios import runs as scenario_runs
from splitbrain.harness.apps.scenarios.observer import call_in_thread
from splitbrain.harness.apps.scenarios.stores.discovery import Opened
from splitbrain.harness.cli.commands import recording_command
from splitbrain.harness.cli.main import main
from splitbrain.harness.clusters.docker.copies.isolation.networks import Namesake
from splitbrain.harness.clusters.docker.copies.isolation.original import OriginalSurvey
from splitbrain.harness.core.errors import LostError, SetupError, UsageError
from splitbrain.harness.core.protocols.copies import Copy, PublishedPort
from splitbrain.harness.run.preparation.real_effects import Original
from splitbrain.harness.testing import calls

RUNNING = ("--compose", "shop", "--yes-outside", "--allow-faults=kill")
COPY_COMMAND = "`docker stop shop-api-1 && splitbrain run --compose shop.yaml -- COMMAND`"
TAKEN_PORT = 81


def note(event):
    with Path("events").open("a") as file:
        file.write(f"{event} ")


class State:
    def __init__(self, *_):
        self.opened, self.unrestored, self.notes = Opened([], {}), {}, []

    def describe(self):
        return ["the PostgreSQL database shop in db"]

    def begin(self):
        note("begin")

    def describe_ending(self):
        return ["No complete copy is possible: the container of db has no psql."]

    def describe_limits(self):
        return ["db requires TLS"]

    def list_lasting(self):
        return []

    def block_writes(self, store, seconds):
        pass

    def follow_containers(self):
        pass

    def close(self, _before_restart):
        note("close")
        return Ending([], [])


@pytest.fixture
def script(tmp_path, monkeypatch):
    """Return a function that runs the command, calls `during` while recording, and returns the exit code and what happened to the data."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.delenv("GITHUB_ACTIONS", raising=False)

    async def call(do="", **fields):
        if do == "publish":
            note(f"{fields['host_port']}>{fields['service']}:{fields['port']}")
            return {"problem": "Address already in use"} if fields["host_port"] == TAKEN_PORT else {}
        return {"blocked": []}

    @contextlib.asynccontextmanager
    async def open_application(*_):
        facts = {"count_services": lambda: {"api": 1}, "list_proxies": set, "notes": [], "left_behind": [], "clock_ahead_s": 0.0}
        yield SimpleNamespace(call=call, restart_exited=AsyncMock(return_value=[]), wait_for_workers=call, broken_containers={}, **facts)

    monkeypatch.setattr(scenario_runs, "open_application", open_application)
    monkeypatch.setattr(scenario_runs, "STORE_INTERVAL_S", 0.01)
    monkeypatch.setattr(scenario_runs, "load_cluster_class", lambda _: None)
    monkeypatch.setattr(runs, "ProjectState", State)
    monkeypatch.setattr(runs, "find_original", lambda _: Original(["shop-api-1"], ["--compose", "shop.yaml"]))

    def run(*words, during=call, where=RUNNING):
        async def record(_application, _state, _tracker, command, _say):
            note(json.dumps(command).replace(" ", ""))
            await during()
            return Recording()

        monkeypatch.setattr(runs, "record", record)
        Path("events").write_text("")
        return main(["run", *where, "--no-html", *words]), Path("events").read_text().split()

    return run


@pytest.mark.costly
def test_the_words_after_two_dashes_are_the_command_and_are_not_stored(script, capfd):
    assert script("--yes", "--", "true", "--store", "-u", "ann:hunter2") == (2, ["begin", '["true","--store","-u","ann:hunter2"]', "close"])
    assert "no recorded request changed data" in capfd.readouterr().out
    assert not any(b"hunter2" in path.read_bytes() for path in Path("store/latest").rglob("*.*"))
    assert script("--yes", "--record")[1] == ["begin", "null", "close"]


@pytest.mark.costly
def test_nothing_is_saved_or_recorded_without_consent(script, capfd):
    assert script("--", "true") == (254, ["close"])
    assert "the PostgreSQL database shop in db" in (said := capfd.readouterr().err) and "add --yes" in said
    assert said.index("No complete copy is possible") < said.index("db requires TLS") < said.index("add --yes")
    assert script("--yes", "--allow", "pay.example", "--", "true")[1][0] == "begin"


@pytest.mark.parametrize("options", [(), ("--allow", "pay.example")])
@pytest.mark.promise(name="no-real-mail")
def test_yes_is_no_consent_to_what_a_running_project_may_send(script, capfd, options):
    assert script("--yes", *options, "--", "true", "hunter2", where=["--compose", "shop"]) == (254, [])
    said = capfd.readouterr().err
    assert COPY_COMMAND in said and "add --yes-outside" in said and "hunter2" not in said
    assert ("pay.example" in said) == bool(options)


@pytest.mark.promise(name="restorable-only")
def test_a_running_project_with_data_that_is_not_restored_is_refused_despite_all_consent(script, capfd, monkeypatch):
    monkeypatch.setattr(State, "list_lasting", lambda _: ["what rabbitmq holds is not restored"])
    assert script("--yes", "--", "true") == (254, ["close"])
    assert "rabbitmq" in (said := capfd.readouterr().err) and COPY_COMMAND in said


@pytest.fixture
def copy(script, monkeypatch):
    """Script a copy of shop.yaml. Return its original's published ports, and the names of the containers that run."""
    Path("shop.yaml").write_text("services: {}")
    world = SimpleNamespace(ports=[PublishedPort(80, "api", 8000), PublishedPort(53, "dns", 53, "udp")], running=["other-api-1"])

    @contextlib.contextmanager
    def provide_copy(plan, is_application):
        note("started")
        yield msgspec.structs.replace(plan, copy=Copy("1", "sb-1", "compose.json", original_ports=tuple(world.ports)))
        note("removed")

    engine = MagicMock()
    engine.api.containers = lambda: [{"Names": [f"/{name}"]} for name in world.running]
    monkeypatch.setattr(on_copy, "Engine", lambda: engine)
    monkeypatch.setattr(on_copy, "Compose", MagicMock())
    monkeypatch.setattr(on_copy, "resolve_model", MagicMock())
    monkeypatch.setattr(on_copy, "survey_original", lambda *_: OriginalSurvey([Namesake("shop", "api", "1", "shop-api-1", {})]))
    monkeypatch.setattr(recording_command, "provide_copy", provide_copy)
    monkeypatch.setattr(State, "list_lasting", lambda _: ["what rabbitmq holds is not restored"])
    return world


def test_a_copy_takes_over_the_published_ports_and_needs_no_consent(script, copy):
    assert script("--", "true", where=["shop.yaml"]) == (2, ["started", "80>api:8000", "begin", '["true"]', "close", "removed"])


@pytest.mark.promise(name="nothing-leaves")
def test_no_request_is_recorded_for_a_copy_while_it_could_reach_something_else(script, copy, capfd):
    copy.ports.append(PublishedPort(TAKEN_PORT, "admin", 8000))
    code, events = script("--", "true", where=["shop.yaml"])
    assert code == 254 and "begin" not in events and f"port {TAKEN_PORT} of admin" in capfd.readouterr().err
    copy.running.append("shop-api-1")
    assert script("--", "true", where=["shop.yaml"]) == (254, [])
    assert "`docker stop shop-api-1`" in capfd.readouterr().err


def test_no_host_can_be_allowed_for_a_copy(script, copy):
    assert script("--allow", "pay.example", "--record", where=["shop.yaml"]) == (254, [])


def interrupt(number):
    def restore():
        os.kill(os.getppid(), number)
        time.sleep(0.2)
        note("restored")

    return lambda: call_in_thread(restore)


def fail(error):
    async def during():
        note("restored")
        raise error

    return during


@pytest.mark.costly
@pytest.mark.parametrize(
    ("during", "code"),
    [(interrupt(signal.SIGINT), 130), (interrupt(signal.SIGTERM), 130), (fail(LostError("gone")), 2), (fail(ValueError("oops")), 255)],
    ids=["Ctrl-C", "SIGTERM", "error", "bug"],
)
def test_the_data_is_put_back_at_every_end_but_not_during_another_restore(script, during, code):
    assert script("--yes", "--", "true", during=during) == (code, ["begin", '["true"]', "restored", "close"])
    assert not json.loads(Path("store/latest/trials.json").read_text())["left_behind"]


def test_a_killed_run_says_that_the_data_has_not_been_put_back(script, capfd):
    async def die():
        while b"put back" not in await asyncio.to_thread(Path("store/latest/trials.json").read_bytes):
            await asyncio.sleep(0.01)
        os.kill(os.getpid(), signal.SIGKILL)

    assert script("--yes", "--", "true", during=die) == (2, ["begin", '["true"]'])
    assert runs.NOT_RESTORED in (said := capfd.readouterr().out) and "your data was not put back: run `splitbrain heal " in said


@pytest.mark.costly
@pytest.mark.parametrize("error", [None, UsageError("the tests sent no request")])
def test_data_that_is_not_back_is_the_headline_also_after_an_error(script, capfd, monkeypatch, error):
    monkeypatch.setattr(State, "close", lambda *_: Ending(["the table orders is gone"], []))
    code, _ = script("--yes", "--", "true", **({"during": fail(error)} if error else {}))
    said, run_id = capfd.readouterr().out, Path("store/latest").resolve().name.rpartition("-")[2]
    assert code == 2 and f"UNKNOWN  your data was not put back: run `splitbrain heal {run_id}`\n" in said and "orders is gone" in said


def test_a_part_that_fails_does_not_cost_the_others():
    ending = restore_parts([("db", lambda: int("a secret")), ("cache", lambda: ["restored"])])
    assert ending.remarks == ["restored"] and "ValueError" in ending.losses[0] and "secret" not in ending.losses[0]


@pytest.mark.parametrize(
    ("words", "text", "problem"),
    [
        ("--", "", "no command follows"),
        ("--record -- true", "", "cannot be combined"),
        ("-- no-such-program x", "", "the command no-such-program does not exist"),
        ("redis -- true", "", "takes no target"),
        ("--nemesis kill --record", "", "--nemesis does not apply"),
        ("--namespace shop --record", "", "only in Docker"),
        ("--accept a.toml --nemesis kill", "", "--accept applies only to"),
        ("--accept b.toml --record", "", "b.toml cannot be read"),
        ("--accept a.toml --record", "[", "no file of accepted findings"),
        ("--accept a.toml --record", "acept = 1", "unknown field `acept`"),
        ("--accept a.toml --record", 'accept."race: orders" = "x"', "is not the name of a finding"),
        ("--accept a.toml --record", "within = nan", "within"),
        ("--scope fast --record", "", "there is no scope 'fast'"),
        ("--shard 3/2 --record", "", "--shard 3/2 is not"),
        ("--shard 0/2 --record", "", "--shard 0/2 is not"),
        ("--shard 2 --record", "", "--shard 2 is not"),
        ("--shard 1/2 --trial x --record", "", "--trial cannot be combined with --shard"),
        ("--scope races", "", "--scope applies only to recorded requests"),
        ("--allow a/b/c --record", "", "allow"),
    ],
)
def test_bad_input_gets_one_sentence_and_touches_nothing(script, capfd, words, text, problem):
    Path("a.toml").write_text(text)
    assert script("--yes", *words.split()) == (254, [])
    assert problem in (said := capfd.readouterr().err) and "hint: " in said


def test_the_python_call_puts_the_command_last(monkeypatch):
    monkeypatch.setattr(calls, "_run_process", lambda words, **_: (254, "", " ".join(words)))
    with pytest.raises(SetupError, match=r"run --json --compose shop --yes --scope races --shard 1/2 -- pytest tests/e2e"):
        splitbrain.run(command=["pytest", Path("tests/e2e")], compose="shop", yes=True, scope="races", shard="1/2")
    with pytest.raises(UsageError, match="list of words"):
        splitbrain.run(command="pytest tests/e2e", compose="shop")
