"""Every SQL variant keeps the meaning of its micro-operation, on real servers and at every isolation level."""

import asyncio
import itertools

import pytest

from splitbrain.harness.core.errors import Definite
from splitbrain.targets.mariadb import Mariadb
from splitbrain.targets.mariadb import topology as mariadb_topology
from splitbrain.targets.postgres import Postgres
from splitbrain.targets.postgres import topology as postgres_topology
from splitbrain.targets.sql.client import ISOLATION_LEVELS
from splitbrain.targets.sql.variants import LOOKUPS, READS, WRITES
from testkit.lab import Lab, LoopbackSite
from testkit.servers import PROGRAMS

pytestmark = [pytest.mark.cluster, pytest.mark.slow]

KEYS = [f"k{number}" for number in range(8)]  # they fall into all four tables


async def open_clients(lab, count, workload="list-append", **options):
    target = type(lab.target)({**lab.target.opt, **options})
    target.opt = {**target.opt, "sql": target.draw_sql(0, workload).option}
    return [target.client(lab.access("n1", 30)._replace(options=target.opt)) for _ in range(count)]


async def check_one_client(client, name):
    """Lists and registers hold what was written, and nothing that was rolled back."""
    assert {client.varied.find_table(f"{name}{key}") for key in KEYS} == set(client.varied.tables)
    for key in (f"{name}{key}" for key in KEYS):
        done = await client.txn([["r", key, None], ["append", key, 1], ["append", key, 2], ["r", key, None]])
        assert [value for _, _, value in done.value] == [[], 1, 2, [1, 2]]
        done = await client.rw_txn([["r", f"w{key}", None], ["w", f"w{key}", 1], ["w", f"w{key}", 2], ["r", f"w{key}", None]])
        assert [value for _, _, value in done.value] == [None, 1, 2, 2]
    assert await client.dump(name) == {f"{name}{key}": [1, 2] for key in KEYS}


async def check_racing_appends(clients, name):
    """All clients create and extend the same lists at once. Each ends with exactly the appends that committed."""
    for key in (f"{name}{key}" for key in KEYS):
        appends = (client.txn([["r", key, None], ["append", key, element]]) for element, client in enumerate(clients))
        outcomes = await asyncio.gather(*appends, return_exceptions=True)
        errors = [outcome for outcome in outcomes if isinstance(outcome, Exception)]
        assert all(isinstance(error, Definite) and error.ext["sql"] for error in errors) and len(errors) < len(clients), errors
        committed = [element for element, outcome in enumerate(outcomes) if outcome not in errors]
        assert sorted((await clients[0].txn([["r", key, None]])).value[0][2]) == committed


async def check_other_workloads(lab, extras):
    (client,) = await open_clients(lab, 1, "bank", sql="all")
    await client.transfer("a0", "a1", 5)
    await client.transfer("a1", "a2", 2)
    assert (await client.balances(["a0", "a1", "a2", "a3"])).value == {"a0": -5, "a1": 3, "a2": 2}
    await client.close()
    assert await lab.target.tidy(lab.site, "test-") > 0
    (client,) = await open_clients(lab, 1, "predicate-g2", sql=f"secondary-index,no-index,{extras}")
    inserted = [(await client.insert_if_none(f"p{row // 2}", row % 2, row)).value for row in range(12)]
    assert inserted == [True, False] * 6
    await client.close()


async def restrict_to_one_schema(lab):
    """Make the run's user one who must put tables with a prefix beside an application's."""
    if isinstance(lab.target, Postgres):
        await postgres_topology.ask(lab.access("n1", 30), "create user app; create schema app authorization app")
    else:
        async with mariadb_topology.connect(lab.access("n1", 30)) as root:
            for statement in (
                "create database shop",
                "create user app",
                "grant create, drop, select, insert, update, delete on shop.* to app",
            ):
                await root.ask(statement)
    lab.target.opt = {**lab.target.opt, "user": "app", "database": "postgres" if isinstance(lab.target, Postgres) else "shop"}


@pytest.mark.parametrize(("extras", "restricted"), [("savepoints", False), ("partitioned", True)])
@pytest.mark.parametrize("cls", [Postgres, Mariadb])
async def test_variants_keep_their_meaning(tmp_path, cls, extras, restricted):
    if not PROGRAMS[cls.name]:
        pytest.skip(f"no {cls.name} server here")
    lab = Lab(cls, LoopbackSite(tmp_path, 1), **({"fsync": "false"} if cls is Postgres else {"flush": 0}))
    lab.start()
    try:
        await lab.ready(limit_s=90)
        if restricted:
            await restrict_to_one_schema(lab)
        writes = [write for write in WRITES if write != "merge" or cls is Postgres]
        for number, (write, level) in enumerate(itertools.product(writes, ISOLATION_LEVELS)):
            sql = ",".join([*LOOKUPS, READS[number % len(READS)], write, extras])
            clients = await open_clients(lab, 3, sql=sql, isolation=level)
            await check_one_client(clients[0], f"one{number}")
            await check_racing_appends(clients, f"race{number}")
            for client in clients:
                await client.close()
        assert await lab.target.tidy(lab.site, "test-") == len(LOOKUPS)
        await check_other_workloads(lab, extras)
        assert await lab.target.tidy(lab.site, "test-") > 0 == await lab.target.tidy(lab.site, "test-")
    finally:
        lab.kill()
