"""The postgres target on a real primary and standby on loopback addresses."""

import asyncio
from unittest import mock

import psycopg
import pytest

from splitbrain.harness.core.errors import Definite, UsageError
from splitbrain.targets.postgres import Postgres, preflight
from splitbrain.targets.postgres.topology import ask
from testkit.lab import Lab, LoopbackSite
from testkit.programs import needs_programs
from tests.targets.judged_surveys import default_faults, withheld
from tests.targets.sql_servers import check_all_capabilities, wait_until_caught_up

pytestmark = [pytest.mark.cluster, pytest.mark.timing]

installed = needs_programs("postgres")


@pytest.mark.slow
@installed
async def test_client_preflight_cleanup_and_failover_on_primary_with_standby(tmp_path):
    lab = Lab(Postgres, LoopbackSite(tmp_path, 2), fsync="false", isolation="serializable")
    lab.start()
    try:
        await lab.ready()
        await check_all_capabilities(lab, overtaken="40001")
        await _check_queue_order_after_rollback(lab)
        await _check_roles_and_preflight(lab)
        await _check_other_client_is_detected(lab)
        await _check_cleanup(lab)
        await _check_old_primary_rejoins(lab)
    finally:
        lab.kill()


@pytest.mark.slow
@installed
async def test_a_dequeue_that_waits_finds_newer_rows(tmp_path):
    lab = Lab(Postgres, LoopbackSite(tmp_path, 1), fsync="false")
    lab.start()
    try:
        await lab.ready()
        await _check_waiting_dequeue_sees_new_rows(lab)
    finally:
        lab.kill()


async def _check_waiting_dequeue_sees_new_rows(lab):
    """A consumer waits for another one, which takes the only element."""
    first, second, producer = [await lab.client("n1", 20) for _ in range(3)]
    await producer.enqueue("t-late", 1)

    async def take_slowly():
        assert await first.dequeue("t-late") == 1
        waiting = asyncio.ensure_future(second.dequeue("t-late"))
        while not await ask(lab.access("n1"), "select 1 from pg_locks where not granted"):
            await asyncio.sleep(0.02)
        await producer.enqueue("t-late", 2)
        return [waiting]

    (waiting,) = await first.in_transaction(take_slowly)
    assert await waiting == 2
    for each in (first, second, producer):
        await each.close()


async def _check_queue_order_after_rollback(lab):
    client, other = await lab.client("n1"), await lab.client("n1")
    for value in (1, 2):
        await client.enqueue("t-f", value)
    waiting = []

    async def gives_back():
        assert await client.dequeue("t-f") == 1
        waiting.append(asyncio.ensure_future(other.dequeue("t-f")))
        await asyncio.sleep(0.1)
        raise Definite("rolled back")

    with pytest.raises(Definite, match="rolled back"):
        await client.in_transaction(gives_back)
    assert [await waiting[0], await other.dequeue("t-f")] == [1, 2]
    for each in (client, other):
        await each.close()


async def _check_roles_and_preflight(lab):
    assert await lab.target.primaries(lab.site) == ["n1"]
    await ask(lab.access("n1"), "create table book as select 1 as id")
    await ask(lab.access("n1"), "create role reader login")
    await wait_until_caught_up(lab)
    found = await lab.target.survey(lab.site)
    assert found.roles == {"n1": "primary", "n2": "replica"} and found.trouble == "" and found.holds.startswith("1 table")
    assert "fsync" in withheld(found)["power"] and "kill" in default_faults(found)
    assert found.workload == ""
    await ask(lab.access("n1"), "create database sessions")
    await ask(lab.access("n1")._replace(options={**lab.target.opt, "database": "sessions"}), "create unlogged table carts (id int)")
    assert "sessions" in withheld(await lab.target.survey(lab.site))["kill"]
    await ask(lab.access("n1"), "drop database sessions")
    await ask(lab.access("n1"), "alter database postgres set synchronous_commit = off")
    found = await lab.target.survey(lab.site)
    assert found.workload == "set" and "kill" in withheld(found) and "kill" not in default_faults(found)
    with pytest.raises(UsageError, match="may not create a schema"):
        await Postgres({**lab.target.opt, "user": "reader", "database": "postgres"}).survey(lab.site)
    with pytest.raises(UsageError, match='rejects the login: role "nobody" does not exist'):
        await Postgres({**lab.target.opt, "user": "nobody"}).survey(lab.site)
    with pytest.raises(Definite, match="25006"):
        await ask(lab.access("n2"), "create table page ()")


async def _check_other_client_is_detected(lab):
    access = lab.access("n1")
    node, (host, port) = access.node, access.endpoint(access.node.port("client", 5432))
    assert not await preflight._has_other_writers(node, lab.site, lab.target.opt)
    async with await psycopg.AsyncConnection.connect(host=host, port=port, user="postgres", dbname="postgres", application_name="shop"):
        assert await preflight._has_other_writers(node, lab.site, lab.target.opt)
        with mock.patch.object(lab.site, "is_copy", True, create=True):
            assert not await preflight._has_other_writers(node, lab.site, lab.target.opt)


async def _check_cleanup(lab):
    assert await lab.target.tidy(lab.site, "other-") == 0
    assert await lab.target.tidy(lab.site, "test-") == 5
    assert await ask(lab.access("n1"), "select nspname from pg_namespace where starts_with(nspname, 'splitbrain')") == []
    lab.kill("n1")
    with pytest.raises(Definite, match="no node is the primary"):  # otherwise the run's schema would be considered dropped
        await lab.target.tidy(lab.site, "test-")


async def _check_old_primary_rejoins(lab):
    """Promote the standby, and check that the killed primary restarts as its standby."""
    assert await ask(lab.access("n2"), "select pg_promote()") == [(True,)]
    lab.start("n1")
    await lab.ready("n1")
    assert await lab.target.primaries(lab.site) == ["n2"]
    assert f"{lab.site.listen(lab.site.nodes[1])} was promoted meanwhile" in lab.log("n1")
