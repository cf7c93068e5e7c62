"""The mariadb target on real servers on loopback addresses: a primary with a replica, and a Galera member."""

import asyncio
import signal

import pytest

from splitbrain.harness.core.errors import Definite, Indefinite, UsageError
from splitbrain.targets.mariadb import Mariadb
from splitbrain.targets.mariadb.topology import connect
from testkit.lab import Lab, LoopbackSite
from testkit.programs import needs_programs
from tests.targets.judged_surveys import default_faults, withheld
from tests.targets.sql_servers import check_all_capabilities, wait_until_caught_up

pytestmark = [pytest.mark.slow, pytest.mark.cluster, pytest.mark.timing]

installed = needs_programs("mariadbd")


@installed
async def test_client_preflight_and_cleanup_on_primary_with_replica(tmp_path):
    lab = Lab(Mariadb, LoopbackSite(tmp_path, 2), innodb_snapshot_isolation="on")
    lab.start()
    try:
        await lab.ready()
        await check_all_capabilities(lab, overtaken="1020")
        await _check_roles_and_preflight(lab)
        await _check_cleanup(lab)
    finally:
        lab.kill()


@installed
async def test_galera_member_recovers_state_after_restart(tmp_path):
    lab = Lab(Mariadb, LoopbackSite(tmp_path, 1), topology="galera", wsrep_sync_wait=15)
    lab.start()
    try:
        await lab.ready()
        await _add_and_read(lab, 1)
        await _check_refused_commit_is_rolled_back(lab)
        lab.kill("n1")
        lab.start("n1")
        await lab.ready()
        assert await _add_and_read(lab, 2) == [1, 2]
        lab.signal("n1", signal.SIGTERM)
        lab.processes["n1"].wait()
        lab.start("n1")
        await lab.ready()
        assert await _add_and_read(lab, 3) == [1, 2, 3] and await lab.target.in_sync(lab.access("n1")) is None
        found = await lab.target.survey(lab.site)
        assert found.roles == {"n1": "member"} and found.failover_s == 3.0 and "kill" not in default_faults(found)
        assert await lab.target.primaries(lab.site) == []
    finally:
        lab.kill()


@installed
async def test_queues_are_correct_at_read_committed(tmp_path):
    lab = Lab(Mariadb, LoopbackSite(tmp_path, 1), isolation="read-committed")
    lab.start()
    try:
        await lab.ready()
        await _check_drain_deletes_only_rows_read(lab)
        await _check_dequeue_sees_late_insert(lab)
    finally:
        lab.kill()


async def _check_drain_deletes_only_rows_read(lab):
    client, other = await lab.client("n1", 20), await lab.client("n1", 20)
    await client.enqueue("t-d", 1)
    ask_write = client.ask_write

    async def enqueue_before_the_delete(statement, *values):
        if statement.startswith("delete"):
            await other.enqueue("t-d", 2)
        return await ask_write(statement, *values)

    client.ask_write = enqueue_before_the_delete
    assert [await client.drain("t-d"), await other.drain("t-d")] == [[1], [2]]
    for each in (client, other):
        await each.close()


async def _check_dequeue_sees_late_insert(lab):
    """Row 50 got its id before row 60, but is inserted only while a consumer waits for row 60; row 70 is enqueued after that."""
    first, second = await lab.client("n1", 20), await lab.client("n1", 20)
    insert = "insert into splitbrain_test.queued values ({0}, 't-o', '{0}')"
    await _ask(lab, "n1", insert.format(60))

    async def take_slowly():
        await first.ask_write("delete from queued where id = 60")
        await first.ask_write("insert into locks values ('queue t-o', 0, false)")
        waiting = asyncio.ensure_future(second.dequeue("t-o"))
        while await _ask(lab, "n1", "show status like 'innodb_row_lock_current_waits'") == [("Innodb_row_lock_current_waits", "0")]:
            await asyncio.sleep(0.02)
        await _ask(lab, "n1", insert.format(50), insert.format(70))
        return [waiting]

    (waiting,) = await first.in_transaction(take_slowly)
    assert await waiting == 50
    for each in (first, second):
        await each.close()


async def _check_refused_commit_is_rolled_back(lab):
    client = await lab.client("n1")
    async with connect(lab.access("n1")) as admin:

        async def body(txn):
            await txn.append("t-refused", 5)
            await admin.ask("set global wsrep_reject_queries = ALL")

        with pytest.raises((Definite, Indefinite), match="1047"):
            await client.transaction(body)
        await admin.ask("set global wsrep_reject_queries = NONE")
    assert await client.txn([["r", "t-refused", None]]) == [["r", "t-refused", []]]
    await client.close()


async def _add_and_read(lab, element):
    client = await lab.client("n1")
    await client.add("t-s", element)
    held = await client.elements("t-s")
    await client.close()
    return sorted(held)


async def _ask(lab, node, *statements):
    async with connect(lab.access(node)) as connection:
        return [await connection.ask(statement) for statement in statements][-1]


async def _check_roles_and_preflight(lab):
    assert await lab.target.primaries(lab.site) == ["n1"] and await lab.target.version(lab.access("n2")) >= "10"
    await _ask(
        lab,
        "n1",
        "create database bakery",
        "create table bakery.bread as select 1 as id",
        "create user reader",
        "grant select on *.* to reader",
    )
    await wait_until_caught_up(lab)
    found = await lab.target.survey(lab.site)
    assert found.roles == {"n1": "primary", "n2": "replica"} and found.trouble == "" and found.holds.startswith("1 table")
    assert found.endangered_by == {} and found.workload == "" and "kill" in default_faults(found)
    await _ask(lab, "n1", "create table bakery.carts (id int) engine = memory")
    assert "kill" in withheld(await lab.target.survey(lab.site))
    await _ask(lab, "n1", "drop table bakery.carts")
    await _ask(lab, "n1", "set global innodb_flush_log_at_trx_commit = 0")
    found = await lab.target.survey(lab.site)
    assert found.workload == "set" and "kill" in withheld(found) and "kill" not in default_faults(found)
    with pytest.raises(UsageError, match="does not allow this user to create a database"):
        await Mariadb({**lab.target.opt, "user": "reader"}).survey(lab.site)
    with pytest.raises(UsageError, match="requires a password, and none was found: Access denied for user 'nobody'"):
        await Mariadb({**lab.target.opt, "user": "nobody"}).survey(lab.site)
    await _ask(lab, "n2", "stop slave")
    assert "n2 is not replicating" in (await lab.target.survey(lab.site)).trouble
    assert "replication has stopped" in await lab.target.ready(lab.access("n2"))
    await _ask(lab, "n2", "start slave")


async def _check_cleanup(lab):
    assert await lab.target.tidy(lab.site, "other-") == 0
    assert await lab.target.tidy(lab.site, "test-") == 6
    assert await _ask(lab, "n1", "show databases like 'splitbrain%'") == []
    lab.kill("n1")
    with pytest.raises(Definite, match="no node accepts writes"):  # otherwise the run's database would be considered dropped
        await lab.target.tidy(lab.site, "test-")
