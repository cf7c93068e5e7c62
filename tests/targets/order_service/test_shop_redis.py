"""The example target shop_redis: loaded as a user's file, and run against a scripted server."""

import asyncio
from pathlib import Path

import pytest

from splitbrain.harness.core.errors import Definite, UsageError
from splitbrain.harness.core.protocols.capabilities import Set, missing
from splitbrain.harness.core.protocols.site import Access, Node
from splitbrain.harness.core.settings.registry import find
from splitbrain.harness.experiments.single_run import run_plan
from splitbrain.harness.store.plan import Plan
from splitbrain.harness.store.resolve import check_fit, load_workload_class, make_target

pytestmark = pytest.mark.cluster

FILE = str(Path(__file__).parents[3] / "examples" / "shop_redis.py")


def test_target_is_loaded_from_file_and_supports_set_workload():
    plan = Plan(target=FILE)
    target = make_target(plan)
    assert target.name == "shop_redis" and target.recipe() is None
    workload = load_workload_class(plan, target)
    check_fit(target, workload, {})
    assert workload is find("workloads", "set") and not missing(target.client_class(), Set)


def test_run_without_attached_cluster_is_refused_with_hint():
    with pytest.raises(UsageError) as refused:
        run_plan(Plan(target=FILE), quiet=True)
    assert "--compose" in refused.value.way_out


class Site:
    """A site whose nodes are the given endpoints."""

    run_id, options = "t", {}

    def __init__(self, **endpoints):
        self.endpoints = endpoints
        self.nodes = [Node(name, i) for i, name in enumerate(endpoints)]

    def endpoint(self, node, port):
        return self.endpoints[node.name]


async def test_adds_go_to_the_primary_and_reads_to_the_own_node():
    asked = {"n1": [], "n2": []}
    roles = {"n1": b"*3\r\n$6\r\nmaster\r\n:10\r\n*0\r\n", "n2": b"*5\r\n$5\r\nslave\r\n$1\r\np\r\n:6379\r\n$9\r\nconnected\r\n:10\r\n"}
    answers = {b"SADD": b":1\r\n", b"SMEMBERS": b"*2\r\n$1\r\n7\r\n$1\r\n8\r\n"}

    def serving(name):
        async def accept(reader, writer):
            while head := await reader.readline():
                words = []
                for _ in range(int(head[1:])):
                    size = int((await reader.readline())[1:])
                    words.append((await reader.readexactly(size + 2))[:-2])
                asked[name].append(words)
                writer.write(roles[name] if words == [b"ROLE"] else answers[words[0]])
            writer.close()

        return accept

    servers = [await asyncio.start_server(serving(name), "127.0.0.1", 0) for name in asked]
    site = Site(**{name: server.sockets[0].getsockname()[:2] for name, server in zip(asked, servers)})
    target = make_target(Plan(target=FILE))
    client = target.client(Access(site.nodes[1], site, {}, 1.0))
    await client.open()
    await client.add("t-set", 7)
    assert await client.elements("t-set") == [7, 8]
    assert [b"SADD", b"t-set", b"7"] in asked["n1"] and [b"SMEMBERS", b"t-set"] in asked["n2"]
    assert not any(words[0] == b"SADD" for words in asked["n2"])
    assert await target.primaries(site) == ["n1"]
    assert [await target.ready(Access(node, site, {}, 1.0)) for node in site.nodes] == [None, None]
    roles["n2"] = roles["n2"].replace(b"$9\r\nconnected", b"$4\r\nsync")
    assert await target.ready(Access(site.nodes[1], site, {}, 1.0)) == "the replica's link state is sync"
    answers[b"SADD"] = b"-READONLY You can't write against a read only replica.\r\n"
    with pytest.raises(Definite, match="READONLY"):
        await client.add("t-set", 8)
    await client.close()
    for server in servers:
        server.close()


async def test_a_replica_is_in_sync_when_it_has_all_that_its_primary_had():
    infos = {
        "n1": {"role": "master", "master_replid": "a", "master_repl_offset": "100"},
        "n2": {
            "role": "slave",
            "master_replid": "a",
            "master_link_status": "up",
            "master_sync_in_progress": "0",
            "slave_repl_offset": "100",
        },
    }

    def serving(name):
        async def accept(reader, writer):
            while head := await reader.readline():
                words = [(await reader.readline(), (await reader.readline())[:-2])[1] for _ in range(int(head[1:]))]
                info = "# Replication\r\n" + "".join(f"{field}:{value}\r\n" for field, value in infos[name].items())
                role = infos[name]["role"]
                writer.write(f"*1\r\n${len(role)}\r\n{role}\r\n".encode() if words == [b"ROLE"] else f"${len(info)}\r\n{info}\r\n".encode())
            writer.close()

        return accept

    servers = [await asyncio.start_server(serving(name), "127.0.0.1", 0) for name in infos]
    site = Site(**{name: server.sockets[0].getsockname()[:2] for name, server in zip(infos, servers)})
    target = make_target(Plan(target=FILE))

    async def asked():
        return [await target.in_sync(Access(node, site, {}, 1.0)) for node in site.nodes]

    assert await asked() == [None, None]
    infos["n1"]["master_repl_offset"] = "142"
    assert await asked() == [None, "42 bytes behind the primary"]
    infos["n1"]["master_replid"] = "b"  # it lost its memory, and begins another history; the replica has not noticed yet
    assert await asked() == [None, "it is not replicating from the primary yet"]
    infos["n2"].update(master_link_status="down", master_sync_in_progress="1")
    assert await asked() == [None, "its full resync is in progress"]
    infos["n2"]["role"] = "master"
    assert await asked() == ["2 nodes claim to be the primary"] * 2
