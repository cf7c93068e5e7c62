"""The redis target with topology=cluster, on six real servers."""

import shutil

import pytest

from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.protocols.containers import Container
from splitbrain.targets.redis import Redis
from splitbrain.targets.redis.topology import ask
from testkit.lab import Lab, LoopbackSite
from testkit.programs import needs_programs

pytestmark = [pytest.mark.cluster, pytest.mark.timing]

installed = needs_programs("redis-server")


@pytest.mark.slow
@installed
async def test_cluster_client_routes_by_slot_and_follows_moved(tmp_path):
    programs = {name: shutil.which(name) for name in ("redis-server", "redis-cli")}
    lab = Lab(Redis, LoopbackSite(tmp_path, 6, programs), topology="cluster")
    lab.start()
    try:
        await lab.ready()
        client = await lab.client("n1")
        for number in range(30):
            await client.write(f"t-{number}", number)
            await client.add("t-s", number)
        assert [await client.read(f"t-{number}") for number in range(30)] == [*range(30)]
        assert sorted(await client.elements("t-s")) == [*range(30)]
        assert await client.acquire("t-k") and await client.use("t-k") == 1
        await client.enqueue("t-q", 1)
        assert await client.drain("t-q") == [1]
        found = await lab.target.survey(lab.site)
        assert sorted(found.roles.values()) == ["primary"] * 3 + ["replica"] * 3 and found.schedule == "abandoned-primary"
        assert found.failover_s == 3.0 and not found.trouble and found.holds
        owner = client._slots[0][2]
        client._slots = [(0, 16383, owner)]  # an outdated slot map, so that reads get MOVED
        assert [await client.read(f"t-{number}") for number in range(30)] == [*range(30)]
        for node in lab.site.nodes:
            while await lab.target.in_sync(lab.access(node)) is not None:
                pass
        replica = next(node for node in lab.site.nodes if found.roles[node.name] == "replica")
        assert await (await lab.client(replica.name)).dump("t-")
        await lab.target.set_up(lab.site)
        assert sorted(node for shard in lab.target.shards for node in shard.nodes) == sorted(found.roles)
        for shard in lab.target.shards:
            await client.add(shard.key, 7)
            assert await client.elements(shard.key) == [7]
            (primary,) = [node for node in shard.nodes if found.roles[node] == "primary"]
            assert await ask(lab.access(primary), "DEL", f"splitbrain:{shard.key}") == 1
        assert await lab.target.tidy(lab.site, "t-") > 40
        assert sum([await ask(lab.access(node), "DBSIZE") for node in lab.site.nodes if found.roles[node.name] == "primary"]) == 0
    finally:
        lab.kill()


def test_cluster_is_detected_and_unsuitable_options_are_refused():
    seen = Container(name="a", processes=(("redis-server", "*:6379", "[cluster]"),), ports=(6379, 16379))
    found = Redis.recognise(seen)
    assert found.options["topology"] == "cluster" and found.ports == {"client": 6379}
    lab = Lab(Redis, LoopbackSite(None, 3), topology="cluster")
    with pytest.raises(UsageError, match="at least 6 nodes") as refused:
        lab.target.service(lab.site.nodes[0], lab.site)
    assert refused.value.way_out == "use --nodes 6"
    lab = Lab(Redis, LoopbackSite(None, 6), topology="cluster", reads="own")
    with pytest.raises(UsageError, match="only part of the data"):
        lab.target.service(lab.site.nodes[0], lab.site)
