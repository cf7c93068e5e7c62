"""The data of examples/market in Docker before and after a run: a normal end, Ctrl-C, and kill -9 in a restore followed by `heal`."""

import asyncio
import contextlib
import os
import secrets
import signal
import stat
import subprocess
import sys
import urllib.request
from collections import Counter

import psycopg
import pytest

from splitbrain.harness.apps.recording.state import journal, postgres, sql
from splitbrain.harness.apps.recording.state.project import ProjectState
from splitbrain.harness.apps.scenarios.attaching import open_application
from splitbrain.harness.core.errors import SetupError
from splitbrain.harness.core.protocols.cluster import Attach
from testkit.harness.docker_clusters import docker_unavailable_reason
from testkit.harness.market import FOLDER, describe_state, list_containers, run_docker, start_project

pytestmark = [
    pytest.mark.cluster,
    pytest.mark.docker,
    pytest.mark.slow,
    pytest.mark.skipif(bool(docker_unavailable_reason()), reason=docker_unavailable_reason() or "Docker"),
]


@pytest.fixture(scope="module")
def market():
    with start_project("none") as name:
        sell(name)
        yield name


def find_address(project, service):
    return run_docker("inspect", "-f", "{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}", list_containers(project, service)[0])


def sell(project):
    url, headers = f"http://{find_address(project, 'nginx')}/products", {"Content-Type": "application/json"}
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    opener.open(urllib.request.Request(url, b'{"price": 10, "stock": 1}', headers), timeout=30).close()


def dump(project):
    command = "PGPASSWORD=market-password pg_dump -h 127.0.0.1 -U market market | grep -v restrict"
    return Counter(run_docker("exec", list_containers(project, "postgres")[0], "sh", "-c", command).splitlines())


async def use_state(project, ending=""):
    """Write, restore and write again. `ending` is the signal that arrives after the rows of the last restore were deleted."""
    async with open_application(Attach(compose=project), run_id := secrets.token_hex(3), [], False, print) as application:
        await application.wait_for_workers()
        state = await asyncio.to_thread(ProjectState, application, run_id)
        try:
            assert any(each.startswith("the PostgreSQL database market in postgres (") for each in state.describe())
            await asyncio.to_thread(state.begin)
            sell(project)
            first, sold = state.save(), dump(project)
            await application.crash(database := list_containers(project, "postgres")[0])
            await application.restart(database)
            await asyncio.to_thread(state.restore, 0)
            assert dump(project) != sold
            if ending:
                build = postgres._build_insert
                postgres._build_insert = lambda *arguments: os.kill(os.getpid(), signal.Signals[ending]) or build(*arguments)
            state.restore(first)
            assert dump(project) == sold
            if ending == "SIGKILL":
                raise AssertionError("still alive")
            await asyncio.sleep(0)
        finally:
            assert state.close() == ([], [])


def run_python(*arguments):
    done = subprocess.run([sys.executable, *arguments], cwd=FOLDER.parents[1], stdin=subprocess.DEVNULL, capture_output=True, text=True)
    return done.returncode, done.stdout + done.stderr


def run_and_end(project, ending):
    handle = "signal.signal(signal.SIGINT, signal.default_int_handler)"  # a shell's background job starts with it ignored
    return run_python(
        "-c",
        f"from tests.harness.apps.recording.state.test_state_docker import *; {handle}; asyncio.run(use_state({project!r}, {ending!r}))",
    )


async def test_a_normal_end_and_a_client_outside(market, monkeypatch):
    before = dump(market), describe_state(market)
    await use_state(market)
    assert (dump(market), describe_state(market)) == before and not list(journal.list_journals())
    monkeypatch.setattr(sql, "OUTSIDER_WAIT_S", 0.1)
    async with open_application(Attach(compose=market), run_id := secrets.token_hex(3), [], False, print) as application:
        url = f"postgresql://market:market-password@{find_address(market, 'postgres')}/market"
        with contextlib.closing(psycopg.connect(url)), pytest.raises(SetupError, match="postgres has a client outside the project"):
            await asyncio.to_thread(ProjectState, application, run_id)


def test_ctrl_c(market):
    before = dump(market)
    code, output = run_and_end(market, "SIGINT")
    assert (code, dump(market), list(journal.list_journals())) == (-signal.SIGINT, before, []), output


def test_kill_and_heal(market):
    before = dump(market)
    code, output = run_and_end(market, "SIGKILL")
    assert code == -signal.SIGKILL, output
    [folder] = journal.list_journals()
    assert {stat.S_IMODE(path.stat().st_mode) for path in (folder, *folder.rglob("*"))} == {0o700, 0o600}
    command = "PGPASSWORD=market-password psql -h 127.0.0.1 -U market -c 'UPDATE products SET price = 11'"
    run_docker("exec", list_containers(market, "postgres")[0], "sh", "-c", command)
    found = dump(market)
    code, output = run_python("-m", "splitbrain", "heal")
    assert (code, dump(market)) == (1, found), output
    assert "the table products in postgres/market: 1 row new or changed, 1 gone or changed" in output
    assert f"heal {folder.name} --yes" in output
    code, output = run_python("-m", "splitbrain", "heal", "--yes")
    assert (code, dump(market), list(journal.list_journals())) == (0, before, []), output
    print(output)
    assert len(list(folder.parents[1].glob("overwritten/*/*postgres*/market.sql"))) == 1
