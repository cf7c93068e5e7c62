"""A sharded MongoDB: its detection, and a real cluster on loopback without a login."""

import asyncio
import contextlib
import copy
import subprocess
from types import SimpleNamespace

import msgspec
import pytest

from splitbrain.harness.clusters.install.recipes import local_programs
from splitbrain.harness.core.errors import Definite, Indefinite, UsageError
from splitbrain.harness.core.protocols.containers import Container, Instance
from splitbrain.targets.mongodb import Mongodb, collection, topology
from splitbrain.targets.mongodb.connection import MongoConnection
from testkit.lab import LoopbackSite
from tests.targets.loopback_nodes import needs_micromamba
from tests.targets.tls_servers import make_target


@pytest.mark.parametrize(
    ("command", "facts", "role"),
    [
        ("mongos --configdb c/config:27019", {}, "router"),
        ("mongod --configsvr --replSet c", {}, "config server"),
        ("mongod --config=/m.conf", {"env": {"MONGODB_SHARDING_MODE": "configsvr"}}, "config server"),
        ("mongod -f /m.conf", {"files": {"/m.conf": 'sharding:\n  clusterRole: "configsvr"'}}, "config server"),
        ("mongod -f /m.conf", {"files": {"/m.conf": "# clusterRole: configsvr"}}, ""),
        ("mongod --shardsvr --replSet a", {}, ""),
    ],
)
def test_only_the_members_of_shards_hold_data(command, facts, role):
    instance = Mongodb.recognise(Container(name="db", processes=(tuple(command.split()),), **facts))
    assert (instance.role, instance.serves) == (role, not role)


@pytest.mark.parametrize(("database", "others", "dropped"), [("", [], ["splitbrain_abc123"]), ("", ["theirs"], []), ("garden", [], [])])
async def test_only_the_runs_own_empty_database_is_dropped(database, others, dropped):
    sent = []

    async def ask(name, command):
        sent.append((name, command))

    async def fetch(name, command):
        return [{"name": each} for each in others]

    await collection.drop_from_shards(SimpleNamespace(options={"database": database}, ask=ask, fetch=fetch), "abc123-")
    assert sent == [(name, {"dropDatabase": 1}) for name in dropped]


@pytest.mark.parametrize(("is_router", "outcome"), [(False, Definite), (True, Indefinite)])
async def test_not_primary_from_a_router_does_not_rule_out_the_write(is_router, outcome):
    async def command(*arguments, **options):
        return {"ok": 1, "writeErrors": [{"code": 10107}]}

    connection = MongoConnection(("127.0.0.1", 0), {}, 1)
    connection._mongo, connection._is_router = {"db": SimpleNamespace(command=command)}, is_router
    with pytest.raises(outcome):
        await connection.ask("db", {"update": "things"})


async def test_a_killed_container_is_merely_down():
    with pytest.raises(Definite, match="no address"):
        await MongoConnection(("", 27017), {}, 1).open()


def start_process(argv, stack):
    process = stack.enter_context(subprocess.Popen(argv, stdout=subprocess.DEVNULL))
    stack.callback(process.kill)


async def insist(access, command, database="admin"):
    async with asyncio.timeout(120):
        while True:
            with contextlib.suppress(Definite, Indefinite):
                async with topology.connect(access) as connection:
                    return await connection.ask(database, command)
            await asyncio.sleep(0.3)


@contextlib.asynccontextmanager
async def start_cluster(folder, target):
    """Yield a site with the shards n1 and n2, the config server n3 and the router n4."""
    mongod = str(local_programs(target.recipe(), False, print)["mongod"])
    site = LoopbackSite(folder, 4)
    site.run_id = "abc123"
    roles = zip(site.nodes, ("", "", "config server", "router"), strict=True)
    site.nodes = [msgspec.structs.replace(node, instance=Instance("MongoDB", role, serves=not role)) for node, role in roles]
    *servers, router = site.nodes
    hosts = {node.name: f"{site.address(node)}:27017" for node in servers}
    commands = {router: [mongod.removesuffix("d") + "s", "--configdb", f"n3/{hosts['n3']}"]}
    for node in servers:
        (folder / node.name).mkdir(exist_ok=True)
        kind = "--shardsvr" if node.instance.serves else "--configsvr"
        commands[node] = [mongod, kind, "--replSet", node.name, "--dbpath", folder / node.name, "--wiredTigerCacheSizeGB", "0.25"]
    with contextlib.ExitStack() as stack:
        for node, command in commands.items():
            argv = [*command, "--bind_ip", site.address(node), "--port", "27017", "--nounixsocket"]
            start_process(argv, stack)
        for node in servers:
            config = {"_id": node.name, "members": [{"_id": 0, "host": hosts[node.name]}]}
            await insist(target.access(node, site, 30), {"replSetInitiate": config})
        for name in ("n1", "n2"):
            await insist(target.access(router, site, 30), {"addShard": f"{name}/{hosts[name]}"})
        yield site


async def check_keys_are_on_their_shards(target, site):
    for shard in target.shards:
        (node,) = [node for node in site.nodes if node.name in shard.nodes]
        access = target.access(node, site, 30)
        client = target.client(access)
        try:
            await client.add(shard.key, 1)
            assert await client.elements(shard.key) == [1]
            assert await client.dump() == {shard.key: [1]}
            assert await target.in_sync(access) is None
        finally:
            await client.close()


@pytest.mark.cluster
@pytest.mark.slow
@pytest.mark.timing
@needs_micromamba
async def test_a_run_uses_every_shard_and_leaves_the_catalog_as_it_was(tmp_path):
    target = make_target("mongodb")
    async with start_cluster(tmp_path, target) as site:
        router = target.access(site.nodes[-1], site, 30)
        await insist(router, {"insert": "plants", "documents": [{"_id": 1}]}, "garden")

        async def read_catalog():
            queries = [{"find": name, "filter": {"_id": {"$ne": "config.system.sessions"}}} for name in ("databases", "collections")]
            return [(await insist(router, query, "config"))["cursor"]["firstBatch"] for query in queries]

        before, survey = await read_catalog(), await target.survey(site)
        assert (survey.trouble, survey.unsafe, survey.risk, survey.holds) == ("", "", "", "the database garden")
        assert survey.roles == {"n1": "primary of n1", "n2": "primary of n2", "n3": "config server"}
        for each in (target, make_target("mongodb", database="garden", reads="any", read_concern="majority")):
            await each.set_up(site)
            assert sorted(shard.nodes for shard in each.shards) == [("n1",), ("n2",)]
            await check_keys_are_on_their_shards(each, site)
            assert await each.tidy(site, "abc123-") == 2
            assert await read_catalog() == before
        for nodes, problem in ((site.nodes[1:], "the shard n1 is not among"), (site.nodes[:3], "no router")):
            part = copy.copy(site)
            part.nodes = nodes
            with pytest.raises(UsageError, match=problem):
                await target.survey(part)
        await insist(router, {"setUserWriteBlockMode": 1, "global": True})
        assert "blocks user writes" in (await target.survey(site)).unsafe
