"""`splitbrain run URL --isolation-table` on real servers on loopback addresses."""

import asyncio
import json
import re
import sys
from urllib.parse import urlsplit

import psycopg
import pytest

from splitbrain.targets.mariadb import Mariadb
from splitbrain.targets.mariadb.isolation import InnodbAdapter
from splitbrain.targets.mariadb.topology import connect
from splitbrain.targets.postgres import Postgres
from splitbrain.targets.postgres.topology import ask
from splitbrain.targets.sql.isolation.anomalies import SERIAL_ORDER, SNAPSHOT_READS
from testkit import url_servers
from testkit.lab import Lab, LoopbackSite
from testkit.programs import needs_programs
from testkit.servers import PASSWORD, run_mariadb

pytestmark = [pytest.mark.cluster, pytest.mark.timing, pytest.mark.slow]
has_postgres = needs_programs("postgres")
has_mariadb = needs_programs("mariadbd")
EXAMPLE_LINE = re.compile(r"(?P<sql>[^;]+); +-- (?P<session>[AB])(?P<comment>.*)")


async def run_table(store, *arguments):
    command = [sys.executable, "-P", "-m", "splitbrain", "run", *arguments, "--isolation-table", "--yes", "--store", str(store)]
    process = await asyncio.create_subprocess_exec(*command, stdout=asyncio.subprocess.PIPE)
    output = (await process.communicate())[0].decode()
    (folder,) = store.glob("*-isolation-*")
    return process.returncode, output, folder, json.loads((folder / "isolation.json").read_text())["cells"]


@has_postgres
async def test_postgres_table_is_the_manuals_and_its_examples_run(tmp_path):
    lab = Lab(Postgres, LoopbackSite(tmp_path, 2), fsync="false")
    lab.start()
    try:
        await lab.ready()
        primary, urls = lab.access("n1"), [f"postgresql://postgres@{lab.site.address(node)}/postgres" for node in lab.site.nodes]
        await ask(lab.access("n2"), "alter system set recovery_min_apply_delay = '100ms'")
        await ask(lab.access("n2"), "select pg_reload_conf()")
        code, output, folder, cells = await run_table(tmp_path / "store", *urls)
        assert code == 0 and "-- lost update (P4) at READ COMMITTED" in output
        assert [cell["outcome"] for cell in cells if cell["anomaly"] == "stale-read"] == [*["occurred"] * 3, "not-applicable"]
        interleaved = [cell for cell in cells if cell["anomaly"] != "stale-read"]
        assert len(interleaved) == 60 and all(cell["outcome"] == ("prevented" if cell["ruled_out"] else "occurred") for cell in interleaved)
        assert await ask(primary, "select nspname from pg_namespace where nspname ~ 'splitbrain'") == []
        for cell in interleaved:
            await replay_example(folder / "examples" / f"{cell['anomaly']}.{cell['level']}.sql", urls[0])
    finally:
        lab.kill()


async def replay_example(path, url):
    """Enter an example's lines in two sessions, and assert that each does what its comment says."""
    a, b, observer = [await psycopg.AsyncConnection.connect(url, autocommit=True) for _ in range(3)]
    sessions, running = {"A": a, "B": b}, {}

    async def enter(line):
        try:
            cursor = await sessions[line["session"]].execute(line["sql"])
        except psycopg.Error as error:
            happened = f"fails with {error.sqlstate}"
        else:
            happened = f"returns {', '.join(str(value) for (value,) in await cursor.fetchall())}" if cursor.description else ""
        assert re.findall(r"fails with \w+|returns .*", line["comment"]) == [happened] * bool(happened), path

    for line in (EXAMPLE_LINE.fullmatch(text) for text in path.read_text().splitlines() if not text.startswith("--")):
        if line["session"] in running:
            await running.pop(line["session"])
        running[line["session"]] = task = asyncio.create_task(enter(line))
        if "waits" not in line["comment"]:
            await task
        while "waits" in line["comment"] and not await (await observer.execute("select from pg_locks where not granted")).fetchall():
            assert not task.done(), path
    for connection in (a, b, observer):
        await connection.close()


@has_mariadb
async def test_mariadb_table_and_a_storage_engine_without_isolation(tmp_path, monkeypatch):
    lab = Lab(Mariadb, LoopbackSite(tmp_path, 1), isolation="serializable", flush=2)
    lab.start()
    try:
        await lab.ready()
        url = f"mariadb://root@{lab.site.address(lab.site.nodes[0])}"
        code, _, _, cells = await run_table(tmp_path / "store", url, "-o", "isolation=repeatable-read")
        assert code == 0 and {cell["anomaly"] for cell in cells if cell["outcome"] == "prevented"} == set(SNAPSHOT_READS)
        assert cells[0]["detail"] == "B waited for a lock"
        async with connect(lab.access("n1")) as connection:
            assert await connection.ask("show databases like 'splitbrain%'") == []
        # The control: MyISAM ignores transactions, so every anomaly must be found, even at SERIALIZABLE.
        monkeypatch.setattr(InnodbAdapter, "CREATE_SQL", InnodbAdapter.CREATE_SQL.replace("InnoDB", "MyISAM"))
        table = await lab.target.measure_isolation(lab.site, ["isolation"], print)
        assert table.exit_code == 1 and {cell.anomaly for cell in table.cells if cell.breaks_promise} == set(SERIAL_ORDER)
    finally:
        lab.kill()


@has_postgres
@needs_programs("pgbouncer")
async def test_waits_are_detected_through_a_pooler_for_a_user_with_one_schema(tmp_path):
    with url_servers.make_certificates() as certificates, url_servers.open_postgres(certificates) as system:
        system.admin("alter user app set lock_timeout = '1ms'")
        before = system.snapshot()
        with url_servers.run_pgbouncer(urlsplit(system.url).port) as port:
            code, _, _, cells = await run_table(tmp_path, f"postgresql://app:{url_servers.LOGIN}@127.0.0.1:{port}/shop")
        assert code == 0 and system.snapshot() == before
        assert {cell["anomaly"] for cell in cells if any(each["waited"] for each in cell["statements"])} == {"dirty-write", "lost-update"}
        assert not any(url_servers.PASSWORD in path.read_text() for path in tmp_path.rglob("*.*"))


@has_mariadb
async def test_wait_that_cannot_be_resumed_is_not_called_prevention(tmp_path):
    with run_mariadb("--innodb-rollback-on-timeout") as port:
        url = f"mysql://app:{PASSWORD}@127.0.0.1:{port}/shop"
        code, output, _, cells = await run_table(tmp_path, url, "-o", "isolation=read-committed")
    assert code == 2 and "innodb_rollback_on_timeout" in output
    assert {cell["anomaly"] for cell in cells if cell["outcome"] == "unknown"} == {"dirty-write", "lost-update"}
