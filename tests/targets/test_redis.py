"""The redis target on real servers on loopback addresses: the client's operations, and which errors are definite."""

import asyncio
import importlib
import shutil
from types import SimpleNamespace

import pytest

from splitbrain.harness.errors import Definite, Indefinite, UsageError
from splitbrain.harness.target import Node
from splitbrain.targets.redis import Redis, client, places, start, survey, wire
from splitbrain.targets.redis.places import ask, believers
from splitbrain.targets.redis.wire import told
from tests.targets.lab import Lab, LoopbackSite

pytestmark = [pytest.mark.cluster, pytest.mark.timing, pytest.mark.skipif(not shutil.which("redis-server"), reason="no redis-server here")]


class _Alone:
    """A site with only the first node."""

    def __init__(self, site):
        self.nodes, self.endpoint, self.address = site.nodes[:1], site.endpoint, site.address


@pytest.fixture
async def lab(tmp_path):
    programs = {name: shutil.which(name) for name in ("redis-server", "redis-cli")}
    made = Lab(Redis, LoopbackSite(tmp_path, 2, programs), topology="replicas")
    made.start()
    await made.ready()
    yield made
    made.kill()


async def test_it_serves_what_workloads_ask_for_and_tidies_up(lab):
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


async def test_it_serves_locks_accounts_and_other_objects(lab):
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


async def test_a_replica_is_asked_for_what_it_holds_and_a_runs_keys_go_alone(lab):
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


async def test_nobody_reads_at_a_replica_that_a_sentinel_takes_for_the_primary(lab, monkeypatch):
    async def behind(access):
        return lab.site.nodes[1]

    monkeypatch.setattr(client, "primary", behind)
    with pytest.raises(Definite, match="n2 was named as the primary, but answers: slave"):
        await lab.client("n1")


async def test_without_a_run_all_keys_of_a_node_are_compared(lab):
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


async def test_a_transaction_whose_reads_were_overtaken_writes_nothing(lab):
    one, other = await lab.client("n1"), await lab.client("n1")

    async def body(txn):
        read = await txn.get("t-a")
        await other.write("t-a", 9)
        await txn.put("t-b", read)

    with pytest.raises(Definite, match="was changed"):
        await one.transaction(body)
    assert await one.read("t-b") is None
    await one.close()
    await other.close()


def refusing(client, number):
    """Return a replacement for the client's `_ask` that refuses the nth command, like a primary that has become a replica."""
    original_ask, asked = client._ask, []

    async def ask(whom, *words):
        asked.append(words)
        if len(asked) == number:
            await client._disconnect(whom)
            raise Definite("READONLY")
        return await original_ask(whom, *words)

    return ask


async def test_a_drain_that_is_refused_has_taken_nothing(lab, monkeypatch):
    client = await lab.client("n1")
    await client.enqueue("t-q", 1)
    with monkeypatch.context() as patch:
        patch.setattr(client, "_ask", refusing(client, 2))
        with pytest.raises(Definite):
            await client.drain("t-q")
    assert await client.drain("t-q") == [1]
    await client.close()


async def test_a_lock_whose_release_was_refused_can_still_be_released(lab, monkeypatch):
    one, other = await lab.client("n1"), await lab.client("n2")
    assert await one.acquire("t-k")
    with monkeypatch.context() as patch:
        patch.setattr(one, "_ask", refusing(one, 1))
        with pytest.raises(Definite):
            await one.release("t-k")
    await one.release("t-k")
    assert await other.acquire("t-k")
    await one.close()
    await other.close()


async def test_a_survey_says_who_is_who_and_what_a_kill_would_cost(lab):
    await ask(lab.access("n1"), "SET", "product:1", "apples")
    found = await lab.target.survey(lab.site)
    assert found.roles == {"n1": "primary", "n2": "replica"} and found.holds == "1 key" and found.trouble == ""
    assert "kill" in found.faults and found.schedule == "" and found.losing == {}
    await ask(lab.access("n1"), "CONFIG", "SET", "appendonly", "no")
    found = await lab.target.survey(lab.site)
    assert "kill" not in found.faults and "append-only" in found.losing["kill"]
    await ask(lab.access("n1"), "ACL", "SETUSER", "reader", "on", ">pw", "~*", "+@read", "+info", "+multi", "+role")
    with pytest.raises(UsageError, match="accepts no writes"):
        await Redis({**lab.target.opt, "user": "reader", "password": "pw"}).survey(_Alone(lab.site))
    assert await ask(lab.access("n1"), "KEYS", "*") == ["product:1"]
    await ask(lab.access("n1"), "CONFIG", "SET", "min-replicas-to-write", 5)
    with pytest.raises(UsageError, match="NOREPLICAS") as refused:
        await lab.target.survey(lab.site)
    assert refused.value.way_out == "repair it first: docker logs n1"
    await ask(lab.access("n1"), "CONFIG", "SET", "requirepass", "right")
    for given, says in (("", "needs a password"), ("wrong", "refuses the password")):
        with pytest.raises(UsageError, match=says):
            await Redis({**lab.target.opt, "password": given}).survey(lab.site)


async def test_what_a_replica_refuses_is_certain_and_what_nobody_answers_is_not(lab):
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
    assert [node.name for node in await believers(lab.site, lab.target.opt)] == []
    with pytest.raises(Definite, match="no node is the primary"):  # otherwise the run's keys would be considered removed
        await lab.target.tidy(lab.site, "t-")


def test_each_error_of_the_table_is_one_that_the_library_has_or_a_code():
    errors = importlib.import_module("redis.exceptions")
    for name in wire.REFUSED:
        assert name.isupper() or issubclass(getattr(errors, name), errors.RedisError)
    assert isinstance(told(errors.BusyLoadingError("loading"), errors.ResponseError), Definite)  # a ConnectionError to the library
    assert isinstance(told(errors.ConnectionError("closed"), errors.ResponseError), Indefinite)


def test_without_its_library_the_command_that_installs_it_is_named(monkeypatch):
    def missing(name):
        raise ImportError(name)

    monkeypatch.setattr(wire.importlib, "import_module", missing)
    with pytest.raises(UsageError) as refused:
        Redis({})
    assert refused.value.way_out.endswith("pip install redis")


@pytest.mark.parametrize(
    ("clustered", "says"),
    [("0", "a, b are independent primaries"), ("1", "a knows 1 nodes of its Redis Cluster, and there are 2 servers")],
)
async def test_several_systems_are_refused(monkeypatch, clustered, says):
    async def info(node, site, options):
        return {"role": "master", "connected_slaves": "1", "cluster_enabled": clustered}  # each has its own replica

    async def asked(access, *words):
        return "cluster_state:ok\r\ncluster_known_nodes:1\r\n"

    monkeypatch.setattr(survey, "_info", info)
    monkeypatch.setattr(survey, "ask", asked)
    site = SimpleNamespace(nodes=[Node("n1", 0, label="a"), Node("n2", 1, label="b")])
    with pytest.raises(UsageError, match=says) as refused:
        await survey.survey(site, {"topology": "sentinel", "reads": "primary"})
    assert "--service" in refused.value.way_out


def test_single_is_one_server():
    with pytest.raises(UsageError, match="topology=single") as refused:
        start.service(None, SimpleNamespace(nodes=["n1", "n2"]), {"topology": "single"})
    assert "--nodes 1" in refused.value.way_out


async def test_a_password_that_the_server_does_not_have_is_left_out(lab):
    for user in ("", "default"):
        access = lab.access("n1")._replace(options={"user": user, "password": "of a variable that nobody reads"})
        assert await ask(access, "PING") == "PONG"


async def test_where_somebody_writes_now_a_failover_may_cost_him_something(lab):
    primary, n1 = lab.site.nodes[0], lab.access("n1")
    await ask(n1, "SET", "visits", 0)
    before = {"n1": places.fields(await ask(n1, "INFO"))}
    assert not await survey._others_write([primary], lab.site, lab.target.opt, before)
    asking = asyncio.ensure_future(survey._others_write([primary], lab.site, lab.target.opt, before))
    await ask(n1, "INCR", "visits")
    assert await asking
    losing = survey._losing(before, [primary], writing=True)
    assert {"partition", "pause", "kill"} <= set(losing) and survey._losing(before, [primary], writing=False) == {}


@pytest.mark.parametrize("changed", [False, True])
async def test_a_large_set_is_read_in_pages_unless_it_changes_meanwhile(lab, monkeypatch, changed):
    monkeypatch.setattr(client, "LARGE", 100)
    monkeypatch.setattr(client, "PAGE", 10)
    one, other, asked = await lab.client("n1"), await lab.client("n1"), []
    await one.ask_write("SADD", f"{places.OURS}t-s", *range(2000))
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
