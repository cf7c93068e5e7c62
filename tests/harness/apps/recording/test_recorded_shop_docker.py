"""`splitbrain run -- COMMAND` and `heal` as a user runs them: the data after every kind of end, the questions, and the refusals."""

import contextlib
import http.client
import json
import os
import secrets
import shlex
import signal
import socket
import subprocess
import sys
from pathlib import Path
from xml.etree import ElementTree

import psycopg
import pytest

from splitbrain.harness.apps.recording.state import journal
from testkit.harness.docker_clusters import docker_unavailable_reason
from testkit.harness.market import describe_state, list_containers, run_docker
from testkit.programs import needs_programs
from testkit.url_servers import wait_until
from tests.harness.apps.recorded_shop import PASSWORD, POSTGRES, PSQL, REDIS, WEB, Terminal, find_passwords, run_command, start
from tests.tools.action_runner import Runner

pytestmark = [
    pytest.mark.cluster,
    pytest.mark.docker,
    pytest.mark.timing,
    pytest.mark.slow,
    pytest.mark.skipif(bool(docker_unavailable_reason()), reason=docker_unavailable_reason() or "Docker"),
    needs_programs("curl"),
]
LOST_UPDATE = "race: wallets (balance changed less) in POST /deposit"
DIE = """import os
from splitbrain.harness.apps.recording.state import files_tree, postgres
command = os.getpid()
def die(*_):
    os.kill(command, 9)
    os.kill(os.getpid(), 9)
"""
DIE_WHILE_PAUSED = f"""{DIE}
write = files_tree.Tree.write
files_tree.Tree.write = lambda *arguments, is_lasting=False: die() if is_lasting else write(*arguments)
"""


@pytest.fixture(scope="module")
def running(tmp_path_factory):
    services = {"web": {**WEB, "volumes": ["uploads:/uploads"]}, "postgres": POSTGRES, "redis": REDIS}
    with start(tmp_path_factory.mktemp("shop"), services, volumes={"uploads": {}}) as project:
        project.execute("postgres", f"until {PSQL.format('psql')} -c 'INSERT INTO wallets (balance) VALUES (5)'; do sleep 0.2; done")
        project.execute("redis", "redis-cli set last nothing")
        project.execute("web", "until test -s /notes/notes.db; do sleep 0.1; done; echo old > /uploads/receipts")
        yield project


@pytest.fixture
def shop(running, tmp_path, monkeypatch):
    """Yield the project, and check that the test leaves its data and its containers as they were, and stores no password."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "state"))
    monkeypatch.delenv("GITHUB_ACTIONS", raising=False)
    before = running.dump(), describe_state(running.name)
    yield running
    assert (running.dump(), describe_state(running.name)) == before and not list(journal.list_journals())
    assert not (Path("store").exists() and any(Path("store").rglob("*.*")) and find_passwords("store"))


def assert_refused(project, problem, *options):
    prelude = "from splitbrain.harness.apps.recording.state import sql; sql.OUTSIDER_WAIT_S = 0.1"
    code, output = run_command(*project.run, "--yes", *options, "--", "touch", "started", prelude=prelude)
    assert code == 254 and problem in output and "hint: " in output and not Path("started").exists()


def test_clicks_are_recorded_after_the_question_and_what_is_too_much_passes(shop):
    with contextlib.closing(Terminal(*shop.run, "--record", "--details", "--junit", "junit.xml")) as terminal:
        terminal.wait_for("Overwrite it? [y/N]")
        for words in ("database market in postgres", "is ended after 5 s", "Redis keys in redis", "web:/uploads", "notes.db is SQLite"):
            assert words in terminal.text
        terminal.type("y\n")
        terminal.wait_for("press Enter")
        subprocess.run(shop.post("deposit", "note"), check=True)
        with contextlib.closing(http.client.HTTPConnection(shop.find_address("web"), 8000, timeout=60)) as connection:
            connection.request("POST", "/upload", bytes(20_000_000))
            assert connection.getresponse().read() == b"20000000"
        with socket.create_connection((shop.find_address("web"), 8000), 60) as stream, stream.makefile("rb") as reader:
            stream.sendall(b"GET /socket HTTP/1.1\r\nHost: shop\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n")
            assert b" 101 " in b"".join(iter(reader.readline, b"\r\n"))
            stream.sendall(b"hello\n")
            assert reader.readline() == b"hello\n"
        assert shop.query("SELECT balance FROM wallets") == "6"
        terminal.type("\n")
        assert terminal.wait() == 1
    assert "it is an upload of 20 MB" in terminal.text and "1 WebSocket were passed on" in terminal.text and PASSWORD not in terminal.text
    results = json.loads(Path("store/latest/results.json").read_text())
    assert [each["witness"]["names"] for each in results["anomalies"]] == [[LOST_UPDATE]] and not results["left_behind"]
    cases = {case.get("name"): case[0].tag for case in ElementTree.parse("junit.xml").iter("testcase")}
    assert (cases["POST /deposit"], cases["POST /upload"]) == ("failure", "skipped") and not find_passwords(".")


def test_no_at_the_question_starts_nothing(shop):
    with contextlib.closing(Terminal(*shop.run, "--", *shop.post("deposit"))) as terminal:
        terminal.wait_for("Overwrite it? [y/N]")
        terminal.type("\n")
        assert terminal.wait() == 254 and "not confirmed" in terminal.text and "\nrecording" not in terminal.text


def test_ctrl_c_puts_the_data_back(shop):
    with contextlib.closing(Terminal(*shop.run, "--yes", "--", *shop.post("deposit", "note"))) as terminal:
        terminal.wait_for("confirming")
        terminal.type("\x03")
        assert terminal.wait() == 130


def test_after_a_kill_in_a_restore_heal_shows_saves_and_asks(shop):
    before, prelude = shop.dump(), f"{DIE}postgres._build_insert = die"  # the restore has deleted its rows by then
    assert run_command(*shop.run, "--yes", "--", *shop.post("deposit"), prelude=prelude)[0] == -signal.SIGKILL
    wait_until(lambda: not describe_state(shop.name)["abandoned helpers"])
    assert (found := shop.dump()) != before
    assert_refused(shop, "has not put back the data")
    with contextlib.closing(Terminal("heal")) as terminal:
        terminal.wait_for("[y/N]")
        assert terminal.text.index("the table wallets in postgres/market") < terminal.text.index("saved the present state")
        assert len(list(Path("state").glob("*/overwritten/*/*/market.sql"))) == 1
        terminal.type("n\n")
        assert terminal.wait() == 1
    assert shop.dump() == found and not list(Path("state").glob("*/overwritten/*"))
    with contextlib.closing(Terminal("heal")) as terminal:
        terminal.wait_for("[y/N]")
        shop.query("UPDATE wallets SET balance = 77")
        terminal.type("y\n")
        assert terminal.wait() == 0
    assert shop.dump() == before
    [script] = Path("state").glob("*/overwritten/*/*/market.sql")
    shop.execute("postgres", f"echo {shlex.quote(script.read_text())} | {PSQL.format('psql -v ON_ERROR_STOP=1')}")
    assert shop.query("SELECT balance FROM wallets") == "77"
    shop.query("UPDATE wallets SET balance = 5")


def test_a_command_that_sends_nothing(shop):
    code, output = run_command(*shop.run, "--yes", "--", "true")
    assert code == 254 and "the command sent no HTTP request" in output


def test_what_is_outside_the_project_is_refused(shop, tmp_path):
    url = f"postgresql://market:market-password@{shop.find_address('postgres')}/market"
    with contextlib.closing(psycopg.connect(url, replication="database")):
        assert_refused(shop, "postgres has a replica or subscriber outside the project")
    connect = "import os, time, psycopg\nwith psycopg.connect(os.environ['DATABASE_URL']): time.sleep(999)"
    services = {"writer": {**WEB, "command": ["python3", "-c", connect], "environment": {"DATABASE_URL": url}}, "copy": REDIS}
    with start(tmp_path / "other", services, networks={"default": {"external": True, "name": f"{shop.name}_default"}}) as other:
        assert_refused(shop, "postgres has a client outside the project")
        assert_refused(other, f"writer uses a database at {shop.find_address('postgres')} (DATABASE_URL), which is outside the project")
        run_docker("kill", *list_containers(other.name, "writer"))
        other.execute("copy", f"redis-cli replicaof {shop.find_address('redis')} 6379")
        wait_until(lambda: "connected_slaves:1" in shop.execute("redis", "redis-cli info replication"))
        assert_refused(shop, "redis has a replica outside the project")


def test_a_database_on_foreign_storage_is_refused(tmp_path, monkeypatch, request):
    def describe_redis(source):
        command = ["redis-server", "--protected-mode", "no", "--dir", "/data"]
        return {**REDIS, "user": f"{os.getuid()}", "command": command, "volumes": [f"{source}:/data"]}

    monkeypatch.chdir(tmp_path)
    folder, volume = str(tmp_path / "data"), run_docker("volume", "create", f"outside-{secrets.token_hex(3)}")
    request.addfinalizer(lambda: run_docker("volume", "rm", volume))
    os.mkdir(folder)
    services = {"a": describe_redis(folder), "b": describe_redis(volume)}
    with start(tmp_path / "caches", services, volumes={volume: {"external": True}}) as project:
        assert_refused(project, f"a keeps its data on the bind mount {folder}")
        assert_refused(project, f"b keeps its data on the external volume {volume}", "--restore", "data")


def test_the_action_fails_on_a_finding(shop, tmp_path):
    arguments = shlex.join([*shop.run[1:], "--yes", "--trial", LOST_UPDATE, "--junit", "junit.xml", "--", *shop.post("deposit")])
    runner = Runner(tmp_path, arguments=arguments)
    code, log = runner.run("test")
    assert (code, runner.get_output("verdict")) == (1, "INVALID") and "::error" in log and PASSWORD not in log, log
    assert "lost an update" in " ".join((tmp_path / "summary").read_text().split()) and not find_passwords(tmp_path)
    assert [case.get("name") for case in ElementTree.parse("workspace/junit.xml").iter("testcase")] == ["POST /deposit"]


def test_the_fixture_passes_with_an_accepted_finding(shop):
    Path("accepted.toml").write_text(f'accept."{LOST_UPDATE}" = "known"')
    settings = {"compose": shop.name, "command": shop.post("deposit"), "yes": True, "accept": "accepted.toml", "trial": LOST_UPDATE}
    test = f"def test_it(splitbrain_run):\n    assert (verdict := splitbrain_run(**{settings}))\n    assert 'no new bug' in repr(verdict)"
    Path("test_it.py").write_text(test)
    subprocess.run([sys.executable, "-m", "pytest", "-q", "--splitbrain-store", "store", "test_it.py"], check=True, timeout=240)


def test_ctrl_c_while_a_container_is_crashed_puts_the_data_back(shop):
    faults = "missing-effect: wallets (crash at web) in POST /deposit"
    prelude = """import asyncio, os
from splitbrain.harness.apps.scenarios.containers import ContainerApplication
crash = ContainerApplication.crash
async def interrupt(application, name):
    evidence = await crash(application, name)
    os.kill(os.getppid(), 2)
    await asyncio.sleep(1)
    return evidence
ContainerApplication.crash = interrupt
"""
    assert run_command(*shop.run, "--yes", "--trial", faults, "--", *shop.post("deposit"), prelude=prelude)[0] == 130


def test_a_kill_leaves_no_container_paused(shop):
    def read_state():
        return shop.inspect("web", "{{.State.Status}} {{.State.Pid}}")

    before = read_state()
    assert run_command(*shop.run, "--yes", "--", *shop.post("note"), prelude=DIE_WHILE_PAUSED)[0] == -signal.SIGKILL
    wait_until(lambda: (state := read_state()).startswith("running") and state != before)
    assert run_command("heal", "--yes", prelude=DIE_WHILE_PAUSED)[0] == -signal.SIGKILL
    assert read_state().startswith("paused") and run_command("heal", "--yes")[0] == 0
