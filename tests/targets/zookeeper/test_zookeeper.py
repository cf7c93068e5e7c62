"""The zookeeper target on one real server on a loopback address: the client's operations, and which errors are definite."""

import asyncio
import importlib

import pytest

from splitbrain.harness.core.errors import Definite, Indefinite, UsageError
from splitbrain.harness.core.protocols.containers import Container
from splitbrain.harness.core.util.install import install_hint
from splitbrain.targets.zookeeper import Zookeeper, connection, topology
from splitbrain.targets.zookeeper.connection import Refused, classify_error
from testkit.lab import Lab, LoopbackSite
from testkit.programs import needs_programs
from tests.targets.judged_surveys import default_faults, withheld

pytestmark = [pytest.mark.cluster, pytest.mark.timing]

installed = needs_programs("java", "/usr/share/java/zookeeper.jar")


@pytest.fixture
async def lab(tmp_path):
    made = Lab(Zookeeper, LoopbackSite(tmp_path, 1), fsync="false")
    made.start()
    try:
        await made.ready()
        yield made
    finally:
        made.kill()


@pytest.mark.slow
@installed
async def test_all_capabilities_on_one_server(lab):
    async with asyncio.timeout(12):
        one, other = await lab.client("n1"), await lab.client("n1")
        await _check_registers_and_sets(one, other)
        await _check_reads_are_preceded_by_write(one)
        await _check_lagging_server_is_refused(lab, one)
        await _check_transactions(one, other)
        await _check_locks(one, other)
        await _check_watches(one, other)
        await _check_leases(one, other)
        await _check_dump_and_cleanup(lab, other)
        await _check_preflight(lab)
        await _check_acls(lab)
        await _check_unresponsive_server(lab, other)
        await other.close()


async def _check_registers_and_sets(one, other):
    assert await one.read("t-r") is None
    await one.write("t-r", {"a": [1, "x y"]})
    assert await other.read("t-r") == {"a": [1, "x y"]}
    assert await one.cas("t-c", None, 1) and await other.cas("t-c", 1, 2) and not await one.cas("t-c", 1, 3)
    for element in (1, 2, 2, "a/b"):
        await one.add("t-s", element)
    assert await other.remove("t-s", 1) and not await one.remove("t-s", 1)
    assert await one.contains("t-s", 2) and not await one.contains("t-s", 1)
    assert sorted(await one.elements("t-s"), key=str) == [2, "a/b"] and await one.elements("t-none") == []
    assert [await one.next_id(), await other.next_id(), await one.next_id()] == [0, 1, 2]


async def _check_reads_are_preceded_by_write(client):
    before = (await client.ask("exists", client._root)).version
    await client.read("t-r")
    await client.elements("t-s")
    assert (await client.ask("exists", client._root)).version == before + 2


async def _check_lagging_server_is_refused(lab, client):
    access = lab.access("n1")._replace(session={})
    process = lab.target.client(access)
    await process.open()
    assert 0 < access.session["zxid"] <= client._connection.last_zxid + 2  # two sessions have begun
    await process.close()
    access.session["zxid"] += 1000  # seen at another server, which is ahead
    later = lab.target.client(access._replace(timeout_s=0.2))
    with pytest.raises(Definite, match="no session within"):
        await later.open()
    await later.close()


async def _check_transactions(one, other):
    assert await one.txn([["append", "t-l", 1], ["r", "t-l", None], ["append", "t-l", 2]]) == [
        ["append", "t-l", 1],
        ["r", "t-l", [1]],
        ["append", "t-l", 2],
    ]
    assert await other.rw_txn([["w", "t-w", 4], ["r", "t-w", None], ["r", "t-v", None]]) == [
        ["w", "t-w", 4],
        ["r", "t-w", 4],
        ["r", "t-v", None],
    ]
    await one.transfer("t-a", "t-b", 5)
    assert await other.balances(["t-a", "t-b", "t-x"]) == {"t-a": -5, "t-b": 5, "t-x": 0}

    async def overtaken(txn):
        read = await txn.get("t-o")
        await other.write("t-o", 9)
        await txn.put("t-p", read)

    with pytest.raises(Refused, match="BadVersionError"):
        await one.transaction(overtaken)
    assert await one.read("t-p") is None and await one.read("t-o") == 9


async def _check_locks(one, other):
    first = await one.acquire("t-k")
    waiting = asyncio.ensure_future(other.acquire("t-k"))
    await one.release("t-k")
    assert (await waiting).ext["token"] > first.ext["token"]
    one.timeout_s = 0.1
    with pytest.raises(Definite, match="another client holds it"):
        await one.acquire("t-k")
    await other.release("t-k")
    await one.acquire("t-k")  # the attempt that was given up is in nobody's way
    await one.release("t-k")


async def _check_watches(one, other):
    first = (await one.put("t-w1", 1)).ext["revision"]
    assert (await one.delete("t-none")).ext["revision"] is None
    stream = other.watch("t-w", first)

    async def some(count):
        return [await anext(stream) for _ in range(count)]

    coming = asyncio.ensure_future(some(3))
    for key, value in (("t-w1", 2), ("t-x", 0), ("t-w2", 3)):
        await one.put(key, value)
    await one.delete("t-w1")
    events = await coming
    assert [(each["key"], each["kind"], each.get("value")) for each in events] == [
        ("t-w1", "put", 2),
        ("t-w2", "put", 3),
        ("t-w1", "delete", None),
    ]
    assert [each["revision"] - first for each in events] == [1, 3, 4]
    await stream.aclose()


async def _check_leases(one, other):
    await one.lease("t-e")
    assert [await one.use("t-e"), await one.use("t-e")] == [1, 2] and await one.holds("t-e") and not await other.holds("t-e")
    waiting = asyncio.ensure_future(other.lease("t-e"))
    held = one._held["t-e"]
    await one.close()  # its session ends, and the lock with it
    await waiting
    other._held["t-f"] = held  # as if it had not noticed
    assert not await other.holds("t-f")
    with pytest.raises(Refused, match="NoNodeError"):
        await other.use("t-f")
    for _ in range(2):
        with pytest.raises(Definite, match="not released"):
            await other.release("t-f")
    await other.release("t-e")


async def _check_dump_and_cleanup(lab, client):
    held = await client.dump("t-")
    assert held["t-o"] == "9" and held["t-s"] == ['"a/b"', "2"]
    await client.ask("create", "/menu", b"soup")
    lab.site.run_id = ""
    everything = await lab.client("n1")  # as `splitbrain diff` asks
    assert (await everything.dump())["/menu"] == "soup" and await everything.dump("/men") == {"/menu": "soup"}
    await everything.close()
    lab.site.run_id = "test"
    assert await lab.target.tidy(lab.site, "other-") == 0
    assert await lab.target.tidy(lab.site, "test-") > 10
    assert sorted(await topology.list_children(client._connection, "/")) == ["menu", "zookeeper"]


async def _check_preflight(lab):
    found = await lab.target.survey(lab.site)
    assert found.roles == {"n1": "primary"} and found.versions["n1"][:2] == "3." and found.holds == "1 znode" and found.trouble == ""
    assert default_faults(found) == ("partition", "pause", "kill") and "power" in withheld(found)
    async with topology.connect(lab.access("n1")) as connection:
        await connection.ask("create", "/waiter", ephemeral=True)
        found = await lab.target.survey(lab.site)
        assert default_faults(found) == () and "it has 1 ephemeral znode, and such a fault may expire" in withheld(found)["pause"]


async def _check_acls(lab):
    security = importlib.import_module("kazoo.security")
    async with topology.connect(lab.access("n1")) as connection:
        others = security.make_acl("world", "anyone", read=True)
        await connection.ask("set_acls", "/", [security.make_digest_acl("boss", "right", all=True), others])
    for user, password in (("", ""), ("boss", "wrong")):
        with pytest.raises(UsageError, match="this user may not create a znode under / on n1"):
            await Zookeeper({**lab.target.opt, "user": user, "password": password}).survey(lab.site)
    authorised = Zookeeper({**lab.target.opt, "user": "boss", "password": "right"})
    assert (await authorised.survey(lab.site)).trouble == ""
    client = authorised.client(lab.access("n1")._replace(options=authorised.opt))
    await client.open()
    await client.write("t-r", 1)
    await client.close()
    assert await authorised.tidy(lab.site, "test-") == 1


async def _check_unresponsive_server(lab, client):
    client._connection.timeout_s = 0.2
    lab.signal("n1")
    with pytest.raises(Indefinite, match=r"no answer within 0\.2 s"):
        await client.write("t-r", 1)
    lab.kill("n1")
    while client._connection.connected:
        await asyncio.sleep(0.01)
    with pytest.raises(Definite, match="not sent"):
        await client.write("t-r", 2)
    with pytest.raises(Definite, match="not sent"):
        await lab.client("n1")
    with pytest.raises(Definite):  # otherwise the run's znodes would be considered removed
        await lab.target.tidy(lab.site, "test-")


JAVA = (
    "/opt/java/bin/java",
    "-Dzookeeper.log.dir=/logs",
    "-cp",
    "/zookeeper/*",
    "org.apache.zookeeper.server.quorum.QuorumPeerMain",
    "/conf/zoo.cfg",
)


@pytest.mark.parametrize(
    ("processes", "ports", "env", "port"),
    [
        ([("/bin/sh", "start.sh"), JAVA], (2888, 3888, 8080, 2181), {}, 2181),
        ([JAVA], (3888, 8080, 2281), {}, 2281),
        ([JAVA], (3888, 12181), {"ZOOKEEPER_CLIENT_PORT": "12181"}, 12181),
        ([("java", "-jar", "shop.jar")], (2181,), {}, None),  # an application with the same port
        ([("java", "kafka.Kafka", "server.properties"), ("sh", "-c", " ".join(JAVA))], (9092,), {}, None),
    ],
)
def test_server_is_detected_by_main_class(processes, ports, env, port):
    found = Zookeeper.recognise(Container(name="a", processes=tuple(processes), ports=ports, env=env))
    assert (found and found.ports["client"]) == port


def test_disabled_fsync_is_detected_from_command_line():
    found = Zookeeper.recognise(Container(name="a", processes=((*JAVA[:1], "-Dzookeeper.forceSync=no", *JAVA[1:]),)))
    assert found.options == {"fsync": False}


def test_definite_errors_exist_in_library():
    errors = importlib.import_module("kazoo.exceptions")
    for name in connection.DEFINITE_ERRORS:
        assert issubclass(getattr(errors, name), errors.ZookeeperError)
    assert isinstance(classify_error(errors.BadVersionError()), Refused)
    for name in ("ConnectionLoss", "SessionExpiredError", "ConnectionClosedError", "OperationTimeoutError", "SystemZookeeperError"):
        assert isinstance(classify_error(getattr(errors, name)()), Indefinite)


def test_missing_library_error_names_install_command(monkeypatch):
    def missing(name):
        raise ImportError(name)

    monkeypatch.setattr(connection.importlib, "import_module", missing)
    with pytest.raises(UsageError) as refused:
        Zookeeper({})
    assert refused.value.way_out.endswith(install_hint("kazoo"))
