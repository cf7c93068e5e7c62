"""What a run's collection reaches in an owner's MongoDB, and what its settings and privileges let a run do, on real servers."""

import asyncio
import contextlib
import os
import re
from datetime import datetime, timedelta

import pymongo
import pytest

from splitbrain.harness.core.errors import UsageError
from splitbrain.targets.mongodb import reach
from splitbrain.targets.mongodb.connection import MongoConnection
from splitbrain.targets.mongodb.topology import format_version
from testkit.servers import PASSWORD, make_folder, write_file
from testkit.url_servers import wait_until
from tests.targets.loopback_nodes import needs_micromamba
from tests.targets.store_servers import RUN_ID, initiate_replica_set, open_target, run_briefly, start_mongod, survey

pytestmark = [pytest.mark.cluster, pytest.mark.slow, needs_micromamba]
READS = {"isMaster", "serverStatus", "buildInfo", "aggregate", "connectionStatus", "count", "find", "collStats", "getDefaultRWConcern"}
READS |= {"listDatabases", "listCollections", "replSetGetConfig", "replSetGetStatus", "dbStats", "currentOp"}


@pytest.fixture(scope="module")
def secured():
    """A set of one member with logins. Yield root's connection, and a function that returns a user's URL of the database shop."""
    with make_folder() as folder:
        os.chmod(key := write_file(folder, "key", "replicasetkey"), 0o600)
        with start_mongod("--replSet=rs", f"--keyFile={key}", "--maxConns=60") as (anonymous, host):
            initiate_replica_set(anonymous, [{"host": host}])
            anonymous.admin.command("createUser", "root", pwd=PASSWORD, roles=["root"])
            with pymongo.MongoClient(f"mongodb://root:{PASSWORD}@{host}", directConnection=True) as root:
                no_drop = {"resource": {"db": "shop", "collection": ""}, "actions": ["find", "insert", "update", "createCollection"]}
                root.admin.command("createRole", "hoard", privileges=[no_drop], roles=[])
                read_write = {"role": "readWrite", "db": "shop"}
                for user, roles in {"app": [read_write], "monitor": [read_write, "clusterMonitor"], "hoarder": ["hoard"]}.items():
                    root.admin.command("createUser", user, pwd=PASSWORD, roles=roles)
                root.shop.orders.insert_one({})
                yield root, lambda user: f"mongodb://{user}:{PASSWORD}@{host}/shop?authSource=admin"


def test_what_privileges_hide_is_named_with_the_role_that_shows_it(secured):
    _, locate = secured
    limited, monitor = survey(locate("app")), survey(locate("monitor"))
    assert all(word in limited.hidden[0] for word in ("oplog", "change streams", "connection limit", "disk space", "clusterMonitor"))
    assert limited.free_connections is None and not (limited.unsafe or limited.risk)
    assert not monitor.hidden and 30 < monitor.free_connections < 60 and "the oplog (" in monitor.reaches[0]
    with pytest.raises(UsageError, match="may not create, write and drop"):
        survey(locate("hoarder"))


def test_only_streams_that_would_get_the_runs_documents_need_consent(secured):
    root, locate = secured
    with root.shop.orders.watch(), root.other.watch():
        assert not survey(locate("monitor")).risk
    with root.watch():
        assert "a change stream on all databases" in survey(locate("monitor")).risk
    with root.local["oplog.rs"].find(cursor_type=pymongo.CursorType.TAILABLE) as tail:
        next(tail)
        assert "a reader of the oplog" in survey(locate("monitor")).risk
    with pymongo.MongoClient(locate("app"), directConnection=True) as application, application.shop.watch():
        assert "a change stream on the database shop" in survey(locate("app")).risk


def test_a_write_block_is_refused_even_for_a_user_who_would_bypass_it(secured):
    root, locate = secured
    root.admin.command({"setUserWriteBlockMode": 1, "global": True})
    try:
        root.shop.orders.insert_one({})
        assert "blocks user writes" in survey(locate("root")).unsafe
    finally:
        root.admin.command({"setUserWriteBlockMode": 1, "global": False})
    assert not survey(locate("root")).unsafe


def test_a_server_that_is_locked_for_a_backup_is_refused(secured):
    root, locate = secured
    root.admin.command("fsync", lock=True)
    try:
        assert "fsyncLock" in survey(locate("app")).unsafe
    finally:
        root.admin.command("fsyncUnlock")


async def test_concerns_that_differ_from_the_servers_defaults_are_named(secured):
    root, locate = secured

    async def list_overrides(url):
        target, site = open_target(url)
        await target.read_settings(target.access(site.nodes[0], site))
        return target.report_settings().overrides

    assert await list_overrides(locate("monitor")) == ["read_concern=linearizable"]
    assert await list_overrides(locate("app")) == ["w=majority", "read_concern=linearizable"]
    root.admin.command("setDefaultRWConcern", defaultWriteConcern={"w": 1}, defaultReadConcern={"level": "majority"})
    assert await list_overrides(locate("monitor") + "&w=1&readConcernLevel=majority") == []
    target, site = open_target(locate("monitor"))
    assert "-o w=1 tests the default" in (await target.survey(site)).warnings[0]


async def test_the_listed_commands_are_those_that_are_sent(secured, monkeypatch):
    sent, ask = [], MongoConnection.ask

    async def record(self, database, command, *more):
        sent.append(next(iter(command.items())))
        return await ask(self, database, command, *more)

    async def fail(txn):
        await txn.put(f"{RUN_ID}-k", 1)
        await txn._ask({"find": "orders", "filter": {"$unknown": 1}})

    monkeypatch.setattr(MongoConnection, "ask", record)
    target, site = open_target(secured[1]("monitor"))
    await target.survey(site)
    assert {name for name, _ in sent} <= READS
    await target.set_up(site)
    client = target.client(target.access(site.nodes[0], site, 30.0)._replace(session={}))
    await client.open()
    await client.increment(f"{RUN_ID}-n")
    await client.txn([["append", f"{RUN_ID}-l", 1]])
    client.session["open_transaction"] = {"id": client._connections["primary"].session.session_id["id"]}
    with contextlib.suppress(Exception):
        await client.transaction(fail)
    await client.close()
    await target.tidy(site, f"{RUN_ID}-")
    listed = {word for line in target.list_statements(f"{RUN_ID}-") for word in re.findall(r"(\w+)(?=,| |$)", line.partition("  ")[0])}
    assert {name for name, _ in sent} - READS == listed - {f"splitbrain_{RUN_ID}"}
    assert {value for name, value in sent if name not in READS and isinstance(value, str)} == {f"splitbrain_{RUN_ID}"}


def test_a_delayed_member_is_not_tested_and_not_pushed_off_the_oplog():
    with start_mongod("--replSet=rs", "--oplogSize=50") as (primary, first), start_mongod("--replSet=rs") as (delayed, second):
        initiate_replica_set(primary, [{"host": first}, {"host": second, "hidden": True, "votes": 0, "secondaryDelaySecs": 3600}])
        assert f"{second} is delayed or behind" in survey(f"mongodb://{first}").unsafe
        primary.admin.command("replSetResizeOplog", size=990.0)
        found = survey(f"mongodb://{first}")
        assert not found.unsafe and f"{second}, which is 3600 s behind" in " ".join(found.reaches), found
        wait_until(lambda: delayed.admin.command("hello")["secondary"] and delayed.admin.command("hello").get("primary"), 120)
        assert "is a delayed member" in survey(f"mongodb://{first},{second}").unsafe
        assert "is not among the servers" in survey(f"mongodb://{second}/?directConnection=true").trouble


def test_a_member_started_standalone_is_refused_and_a_standalone_server_has_no_transactions(tmp_path):
    with make_folder() as folder:
        with start_mongod("--replSet=rs", folder=folder) as (member, host):
            initiate_replica_set(member, [{"host": host}])
            member.admin.command("fsync")
        with start_mongod(folder=folder) as (standalone, host):
            assert "replica set rs, started without --replSet" in survey(f"mongodb://{host}").unsafe
            standalone.drop_database("local")
            before = standalone.list_database_names()
            code, output = run_briefly(tmp_path, f"mongodb://{host}/shop", "--workload", "list-append")
            assert code == 254 and "for a standalone server has no" in output and "load without faults" not in output, output
            assert standalone.list_database_names() == before
            target, site = open_target(f"mongodb://{host}")
            asyncio.run(target.survey(site))
            assert "list-append" not in target.workloads and "Transaction" not in " ".join(target.list_statements("a-"))


@pytest.mark.parametrize(("behind_s", "is_refused"), [(10, False), (600, True)])
def test_a_majority_that_gets_no_writes_is_refused(behind_s, is_refused):
    now = datetime(2025, 1, 1)
    primary = reach.ServerFacts(
        "db", {"lastWrite": {"lastWriteDate": now, "majorityWriteDate": now - timedelta(seconds=behind_s)}}, {}, [], True
    )
    assert ("no majority" in reach._find_obstacle(primary, [primary], {}, None, True)[0]) == is_refused


def test_another_product_is_named():
    assert format_version({"version": "7.0.77", "ferretdb": {"version": "v2.1.0"}}) == "v2.1.0 (FerretDB)"
    assert format_version({"version": "8.3.7"}) == "8.3.7"
