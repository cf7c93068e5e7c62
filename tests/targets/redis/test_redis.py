"""The redis target on real servers on loopback addresses: the client's operations, and which errors are definite."""

import asyncio
import importlib
import shutil
from types import SimpleNamespace

import pytest

from splitbrain.harness.core.errors import Definite, Indefinite, UsageError
from splitbrain.harness.core.protocols.consequences import FAILOVER_CAUSES
from splitbrain.harness.core.protocols.site import Node
from splitbrain.targets.redis import Redis, client, connection, preflight, start, topology
from splitbrain.targets.redis.connection import classify_error
from splitbrain.targets.redis.topology import ask, find_primaries
from testkit.lab import Lab, LoopbackSite
from testkit.programs import needs_programs
from tests.targets.judged_surveys import default_faults, withheld

pytestmark = [pytest.mark.cluster, pytest.mark.timing, needs_programs("redis-server")]


class _FirstNodeSite:
    """A site with only the first node."""

    def __init__(self, site):
        self.nodes, self.endpoint, self.address = site.nodes[:1], site.endpoint, site.address
        self.run_id = "t"


@pytest.fixture
async def lab(tmp_path):
    programs = {name: shutil.which(name) for name in ("redis-server", "redis-cli")}
    made = Lab(Redis, LoopbackSite(tmp_path, 2, programs), topology="replicas")
    made.start()
    try:
        await made.ready()
        async with asyncio.timeout(20):  # the replica reports the end of its first resync before the primary does
            while "state=online" not in await ask(made.access("n1"), "INFO", "replication"):
                await asyncio.sleep(0.01)
        yield made
    finally:
        made.kill()


@pytest.mark.slow
async def test_registers_sets_queues_and_transactions(lab):
    client = await lab.client("n2")  # a replica's: its writes go to the primary
    assert await client.read("t-r") is None
    await client.write("t-r", {"a": [1, "x y"]})
    assert await client.read("t-r") == {"a": [1, "x y"]}
    assert await client.cas("t-c", None, 1) and await client.cas("t-c", 1, 2) and not await client.cas("t-c", 1, 3)
    for element in (1, 2, 2):
        await client.add("t-s", element)
    await client.remove("t-s", 1)
    assert await client.elements("t-s") == [2]
    for value in (1, 2, 3):
        await client.enqueue("t-q", value)
    assert await client.dequeue("t-q") == 1 and await client.drain("t-q") == [2, 3] and await client.dequeue("t-q") is None
    await client.increase("t-n", 5)
    assert await client.value("t-n") == 5 and await client.next_id() + 1 == await client.next_id()
    assert await client.txn([["append", "t-l", 1], ["r", "t-l", None], ["append", "t-l", 2]]) == [
        ["append", "t-l", 1],
        ["r", "t-l", [1]],
        ["append", "t-l", 2],
    ]
    assert await client.rw_txn([["w", "t-w", 4], ["r", "t-w", None]]) == [["w", "t-w", 4], ["r", "t-w", 4]]
    await client.close()


async def test_locks_accounts_and_other_objects(lab):
    one, other = await lab.client("n1"), await lab.client("n2")
    assert await one.acquire("t-k") and not await other.acquire("t-k") and await one.holds("t-k") and not await other.holds("t-k")
    assert [await one.use("t-k"), await one.use("t-k")] == [1, 2]
    with pytest.raises(Definite, match="not released"):
        await other.release("t-k")
    assert await one.holds("t-k")
    await one.release("t-k")
    assert await other.acquire("t-k")
    await ask(lab.access("n1"), "DEL", "splitbrain:t-k")  # as if it had expired
    with pytest.raises(Definite, match="not released"):
        await other.release("t-k")
    assert await other.acquire("t-k")
    with pytest.raises(Definite):
        await one.use("t-k")
    await one.transfer("t-a", "t-b", 5)
    assert await other.balances(["t-a", "t-b", "t-c"]) == {"t-a": -5, "t-b": 5, "t-c": 0}
    for value in (3, 11, 7):
        await one.insert("t-p", value)
        await one.push("t-s", value)
    assert [await other.take_largest("t-p"), await other.pop("t-s")] == [11, 7]
    assert await one.increment("t-i") == 1 == await other.current("t-i")
    await one.add("t-e", 1)
    assert await other.contains("t-e", 1) and await other.remove("t-e", 1) and not await other.remove("t-e", 1)
    await one.close()
    await other.close()


@pytest.mark.slow
async def test_replica_dump_and_cleanup_cover_only_run_keys(lab):
    client = await lab.client("n1")
    await client.add("t-s", 2)
    await client.txn([["append", "t-l", 2], ["append", "t-l", 1]])
    await ask(lab.access("n1"), "SET", "product:1", "apples")
    replica = await lab.client("n2")
    while await lab.target.in_sync(lab.access("n2")) is not None:
        await asyncio.sleep(0.01)
    assert await replica.dump("t-") == {"t-s": ["2"], "t-l": ["2", "1"]}
    assert await lab.target.tidy(lab.site, "t-") == 2
    assert await ask(lab.access("n1"), "KEYS", "*") == ["product:1"]
    await client.close()
    await replica.close()


async def test_replica_wrongly_named_as_primary_is_refused(lab, monkeypatch):
    async def behind(access):
        return lab.site.nodes[1]

    monkeypatch.setattr(client, "locate_primary", behind)
    with pytest.raises(Definite, match="n2 was reported as the primary, but its role is: slave"):
        await lab.client("n1")


async def test_dump_outside_a_run_returns_all_keys(lab):
    lab.site.run_id = ""
    for words in (("SET", "a*", 1), ("HSET", "ab", "color", "red"), ("ZADD", "z", 2, "x"), ("XADD", "s", "1-1", "color", "red")):
        await ask(lab.access("n1"), *words)
    client = await lab.client("n1")
    assert await client.dump() == {"a*": "1", "ab": {"color": "red"}, "z": {"x": "2"}, "s": [["1-1", ["color", "red"]]]}
    assert await client.dump("a*") == {"a*": "1"}  # a prefix, no pattern
    await client.close()
    while await lab.target.in_sync(lab.access("n2")) is not None:
        await asyncio.sleep(0.01)
    lab.kill("n1")
    client = await lab.client("n2")
    assert "ab" in await client.dump()
    await client.close()


@pytest.mark.slow
async def test_transaction_with_outdated_reads_writes_nothing(lab):
    one, other = await lab.client("n1"), await lab.client("n1")

    async def body(txn):
        read = await txn.get("t-a")
        await other.write("t-a", 9)
        await txn.put("t-b", read)

    with pytest.raises(Definite, match="watched key was modified"):
        await one.transaction(body)
    assert await one.read("t-b") is None
    await one.close()
    await other.close()


def refuse_nth_command(client, number):
    """Return a replacement for the client's `_ask` that refuses the nth command, like a primary that has become a replica."""
    original_ask, asked = client._ask, []

    async def ask(whom, *words):
        asked.append(words)
        if len(asked) == number:
            await client._disconnect(whom)
            raise Definite("READONLY")
        return await original_ask(whom, *words)

    return ask


async def test_transaction_whose_body_swallows_a_failed_read_writes_nothing(lab, monkeypatch):
    client = await lab.client("n1")

    async def fail(*words):
        raise Indefinite("no answer")

    async def body(txn):
        await txn.get("a")
        monkeypatch.setattr(client, "ask_primary", fail)
        with pytest.raises(Indefinite):
            await txn.get("b")
        monkeypatch.undo()
        await txn.put("a", 1)

    with pytest.raises(Definite, match="no answer"):
        await client.transaction(body)
    assert await client.read("a") is None
    await client.close()


async def test_refused_drain_removes_nothing(lab, monkeypatch):
    client = await lab.client("n1")
    await client.enqueue("t-q", 1)
    with monkeypatch.context() as patch:
        patch.setattr(client, "_ask", refuse_nth_command(client, 2))
        with pytest.raises(Definite):
            await client.drain("t-q")
    assert await client.drain("t-q") == [1]
    await client.close()


@pytest.mark.slow
async def test_a_lock_whose_release_was_refused_can_still_be_released(lab, monkeypatch):
    one, other = await lab.client("n1"), await lab.client("n2")
    assert await one.acquire("t-k")
    with monkeypatch.context() as patch:
        patch.setattr(one, "_ask", refuse_nth_command(one, 1))
        with pytest.raises(Definite):
            await one.release("t-k")
    await one.release("t-k")
    assert await other.acquire("t-k")
    await one.close()
    await other.close()


@pytest.mark.slow
async def test_preflight_reports_roles_destructive_faults_and_refusals(lab):
    await ask(lab.access("n1"), "SET", "product:1", "apples")
    found = await lab.target.survey(lab.site)
    assert found.roles == {"n1": "primary", "n2": "replica"} and found.holds == "1 key" and found.trouble == ""
    assert "kill" in default_faults(found) and found.schedule == "" and found.endangered_by == {}
    await ask(lab.access("n1"), "CONFIG", "SET", "appendonly", "no")
    found = await lab.target.survey(lab.site)
    assert "kill" not in default_faults(found) and "append-only" in withheld(found)["kill"]
    await ask(lab.access("n1"), "CONFIG", "SET", "appendonly", "yes")
    assert "CONFIG SET" in withheld(await lab.target.survey(lab.site))["kill"]
    await ask(lab.access("n1"), "ACL", "SETUSER", "reader", "on", ">pw", "~*", "+@read", "+info", "+multi", "+role")
    with pytest.raises(UsageError, match="accepts no writes"):
        await Redis({**lab.target.opt, "user": "reader", "password": "pw"}).preflight(_FirstNodeSite(lab.site))
    assert await ask(lab.access("n1"), "KEYS", "*") == ["product:1"]
    await ask(lab.access("n1"), "CONFIG", "SET", "min-replicas-to-write", 5)
    assert "NOREPLICAS" in (await lab.target.survey(lab.site)).trouble
    await ask(lab.access("n1"), "CONFIG", "SET", "requirepass", "right")
    for given, says in (("", "requires a password"), ("wrong", "rejects the password")):
        with pytest.raises(UsageError, match=says):
            await Redis({**lab.target.opt, "password": given}).survey(lab.site)


@pytest.mark.slow
async def test_refusal_is_definite_and_timeout_is_indefinite(lab):
    with pytest.raises(Definite, match="read only"):
        await ask(lab.access("n2"), "SET", "a", 1)
    client = await lab.client("n1", timeout_s=0.3)
    lab.signal("n1")
    with pytest.raises(Indefinite):
        await client.add("t-s", 1)
    await client.close()
    lab.kill("n1")
    with pytest.raises(Definite, match="not sent"):
        await client.add("t-s", 2)
    assert [node.name for node in await find_primaries(lab.site, lab.target.opt)] == []
    with pytest.raises(Definite, match="no node is the primary"):  # otherwise the run's keys would be considered removed
        await lab.target.tidy(lab.site, "t-")


def test_definite_errors_exist_in_library():
    errors = importlib.import_module("redis.exceptions")
    for name in connection.DEFINITE_ERRORS:
        assert name.isupper() or issubclass(getattr(errors, name), errors.RedisError)
    assert isinstance(
        classify_error(errors.BusyLoadingError("loading"), errors.ResponseError), Definite
    )  # a ConnectionError to the library
    assert isinstance(classify_error(errors.ConnectionError("closed"), errors.ResponseError), Indefinite)


def test_missing_library_error_names_install_command(monkeypatch):
    def missing(name):
        raise ImportError(name)

    monkeypatch.setattr(connection.importlib, "import_module", missing)
    with pytest.raises(UsageError) as refused:
        Redis({})
    assert "pip install " in refused.value.way_out and refused.value.way_out.endswith(" redis")  # uv names the interpreter in between


@pytest.mark.parametrize(
    ("clustered", "says"),
    [("0", "a, b are independent primaries"), ("1", "a knows 1 nodes of its Redis Cluster, but 2 servers were found")],
)
async def test_several_systems_are_refused(monkeypatch, clustered, says):
    async def info(node, site, options):
        return {"role": "master", "connected_slaves": "1", "cluster_enabled": clustered}  # each has its own replica

    async def asked(access, *words):
        return "cluster_state:ok\r\ncluster_known_nodes:1\r\n"

    monkeypatch.setattr(preflight, "_inspect_server", info)
    monkeypatch.setattr(preflight, "ask", asked)
    site = SimpleNamespace(nodes=[Node("n1", 0, label="a"), Node("n2", 1, label="b")])
    with pytest.raises(UsageError, match=says) as refused:
        await preflight.inspect_redis(site, {"topology": "sentinel", "reads": "primary"})
    assert "--service" in refused.value.way_out


def test_single_topology_is_refused_on_several_nodes():
    with pytest.raises(UsageError, match="topology=single") as refused:
        start.build_service(None, SimpleNamespace(nodes=["n1", "n2"]), {"topology": "single"})
    assert "--nodes 1" in refused.value.way_out


async def test_password_is_omitted_if_server_has_none(lab):
    for user in ("", "default"):
        access = lab.access("n1")._replace(options={"user": user, "password": "of a variable that nobody reads"})
        assert await ask(access, "PING") == "PONG"


@pytest.mark.slow
async def test_other_writers_make_failover_faults_destructive(lab):
    primary, n1 = lab.site.nodes[0], lab.access("n1")
    await ask(n1, "SET", "visits", 0)
    before = {"n1": topology.parse_info(await ask(n1, "INFO"))}
    assert not await preflight._has_other_writers([primary], lab.site, lab.target.opt, before)
    asking = asyncio.ensure_future(preflight._has_other_writers([primary], lab.site, lab.target.opt, before))
    await ask(n1, "INCR", "visits")
    assert await asking
    losing = preflight._find_destructive_faults(before, [primary], writing=True)
    assert set(losing) == set(FAILOVER_CAUSES) and preflight._find_destructive_faults(before, [primary], writing=False) == {}


@pytest.mark.parametrize("changed", [False, True])
async def test_a_large_set_is_read_in_pages_unless_it_changes_meanwhile(lab, monkeypatch, changed):
    monkeypatch.setattr(client, "MAX_SMEMBERS_SIZE", 100)
    monkeypatch.setattr(client, "SCAN_PAGE_SIZE", 10)
    one, other, asked = await lab.client("n1"), await lab.client("n1"), []
    await one.ask_write("SADD", f"{topology.KEY_PREFIX}t-s", *range(2000))
    original_ask = one._ask

    async def recording_ask(whom, command, *words):
        asked.append(command)
        if changed and asked.count("SSCAN") == 5:
            await other.add("t-s", 2000)
        return await original_ask(whom, command, *words)

    one._ask = recording_ask
    assert sorted(await one.elements("t-s")) == list(range(2000 + changed))
    assert ("SMEMBERS" in asked) == changed
    await one.close()
    await other.close()
