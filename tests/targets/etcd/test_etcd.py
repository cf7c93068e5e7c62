"""The etcd target on real members on loopback addresses: the client's operations, and which failures are definite."""

import asyncio
import contextlib
import signal
import time
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest
import pytest_asyncio

from splitbrain.harness.clusters.install.recipes import local_programs
from splitbrain.harness.core.errors import Compacted, Definite, Indefinite, SetupError, UsageError
from splitbrain.harness.core.protocols.capabilities import CasRegister, Register, Replica, Set, Transactions, missing
from splitbrain.harness.core.protocols.site import Node
from splitbrain.harness.core.protocols.target import get_declared_options
from splitbrain.harness.core.settings.options import read_options
from splitbrain.targets.etcd import RECIPES, Etcd
from splitbrain.targets.etcd.client import DEFINITE_ERRORS, PAGE_SIZE, EtcdClient
from testkit.lab import Lab, LoopbackSite
from tests.targets.judged_surveys import default_faults

pytestmark = [pytest.mark.cluster, pytest.mark.timing]


def fetch_programs(version):
    try:
        return local_programs(RECIPES[version], offline=False, say=print)
    except SetupError as error:
        pytest.skip(f"etcd {version} cannot be had here: {error.seen}")


@contextlib.asynccontextmanager
async def cluster(folder, version, **options):
    lab = Lab(Etcd, LoopbackSite(folder, 3, fetch_programs(version)), version=version, **options)
    try:
        lab.start()
        await lab.ready()
        yield lab
    finally:
        for process in lab.processes.values():
            process.send_signal(signal.SIGCONT)
        lab.kill()


@pytest_asyncio.fixture(params=Etcd.versions)  # the others need the image of another Debian
async def lab(tmp_path, request):
    async with cluster(tmp_path, request.param) as lab:
        yield lab


async def wait_until(ask, limit_s=10.0):
    end = time.monotonic() + limit_s
    while not (answer := await ask()):
        assert time.monotonic() < end, "it never came true"
        await asyncio.sleep(0.02)
    return answer


@pytest.mark.slow
async def test_registers_sets_and_transactions(lab):
    clients = [await lab.client(name) for name in ("n1", "n2", "n3")]
    one, two, three = clients
    assert await one.read("k") is None
    for i, value in enumerate([1, "1", True, 1.0, None, [1, {"a": "ü"}], ""]):
        await clients[i % 3].write("k", value)
        read = await clients[(i + 1) % 3].read("k")
        assert read == value and type(read) is type(value)

    assert await one.cas("c", None, 1) and not await two.cas("c", None, 2)
    assert await two.cas("c", 1, 2) and not await three.cas("c", 1, 3) and not await one.cas("c", "2", 3)
    assert await three.read("c") == 2
    wins = await asyncio.gather(*(client.cas("c", 2, 10 + i) for i, client in enumerate(clients)))
    assert sorted(wins) == [False, False, True]

    assert await one.elements("s") == []
    await asyncio.gather(*(add_elements(client, range(i, 60, 3)) for i, client in enumerate(clients)))
    await one.add("s2", 7)  # a set whose name begins alike
    for client in clients:
        assert sorted(await client.elements("s")) == list(range(60))

    done = await one.txn([["r", "l", None], ["append", "l", 1], ["r", "l", None], ["append", "l", 2], ["append", "m", 3], ["w", "w", 9]])
    assert done == [["r", "l", None], ["append", "l", 1], ["r", "l", [1]], ["append", "l", 2], ["append", "m", 3], ["w", "w", 9]]
    assert await two.txn([["r", "l", None], ["r", "m", None], ["r", "w", None], ["r", "none", None]]) == [
        ["r", "l", [1, 2]],
        ["r", "m", [3]],
        ["r", "w", 9],
        ["r", "none", None],
    ]

    async def arrived():  # a member's local state may lag the quorum's acknowledgement
        return await three.dump("l") == {"l": [1, 2]}

    await wait_until(arrived)
    assert len(await lab.target.primaries(lab.site)) == 1


async def add_elements(client, numbers):
    for n in numbers:
        await client.add("s", n)


@pytest.mark.slow
async def test_concurrent_appends_from_all_nodes_appear_exactly_once(lab):
    clients = [await lab.client(name) for name in ("n1", "n2", "n3")]
    kept = []

    async def append(client, numbers):
        for n in numbers:
            with contextlib.suppress(Definite):  # the key changed under it, thrice: certainly not appended
                await client.txn([["append", "hot", n], ["append", f"cold{n}", n]])
                kept.append(n)

    await asyncio.gather(*(append(client, range(i, 90, 3)) for i, client in enumerate(clients)))
    [[_, _, found]] = await clients[0].txn([["r", "hot", None]])
    assert sorted(found) == sorted(kept) and len(kept) > 10


@pytest.mark.slow
async def test_set_larger_than_a_page_is_read_completely(tmp_path, monkeypatch):
    monkeypatch.setattr("splitbrain.targets.etcd.client.PAGE_SIZE", 7)
    async with cluster(tmp_path, "3.5.1", unsafe_no_fsync=True) as lab:
        client = await lab.client("n2")
        for n in range(22):
            await client.add("s", n)
        assert sorted(await client.elements("s")) == list(range(22)) and len(await client.dump()) == 22
    assert PAGE_SIZE > 1000


@pytest.mark.slow
async def test_acknowledged_writes_survive_leader_kill(lab):
    [leader] = await lab.target.primaries(lab.site)
    others = [node.name for node in lab.site.nodes if node.name != leader]
    client, other = await lab.client(leader), await lab.client(others[0])
    await client.write("k", 1)
    lab.kill(leader)
    with pytest.raises((Indefinite, ConnectionRefusedError)):
        await client.write("k", 2)
    with pytest.raises(ConnectionRefusedError):  # Definite by the client's table
        await client.write("k", 2)
    with pytest.raises(ConnectionRefusedError):
        await lab.client(leader)

    async def elected():
        return [name for name in await lab.target.primaries(lab.site) if name != leader]

    assert (await wait_until(elected))[0] in others
    await lab.ready(*others)
    assert await other.read("k") == 1
    await other.write("k", 3)
    lab.start(leader)
    await lab.ready(leader)
    assert await client.read("k") == 3  # the same client: it connects anew


@pytest.mark.slow
async def test_paused_member_and_lost_quorum_give_indefinite_errors(lab):
    for name in ("n1", "n2", "n3"):
        await (await lab.client(name)).write("k", 1)
        assert await (await lab.client(name)).read("k") == 1  # now this member has it too
    [leader] = await lab.target.primaries(lab.site)
    follower = next(node.name for node in lab.site.nodes if node.name != leader)
    for name in (follower, leader):
        client = await lab.client(name, timeout_s=0.3)
        lab.signal(name)
        with pytest.raises(Indefinite, match="timed out waiting for a response"):
            await client.write("k", 2)
        assert "timed out waiting for a response" in await lab.target.ready(lab.access(name, 0.2))
    left = next(node.name for node in lab.site.nodes if node.name not in (leader, follower))
    lonely = await lab.client(left, timeout_s=0.4)
    with pytest.raises(Indefinite):
        await lonely.cas("k", 1, 3)
    assert (await lonely.dump("k"))["k"] in (1, 2)  # reading its local state needs no quorum
    assert leader not in await lab.target.primaries(lab.site)


async def test_serializable_reads_are_stale_where_linearizable_ones_fail(tmp_path):
    async with cluster(tmp_path, "3.4.23", reads="serializable", unsafe_no_fsync=True) as lab:
        await (await lab.client("n1")).write("k", 1)
        [leader] = await lab.target.primaries(lab.site)
        left = next(node.name for node in lab.site.nodes if node.name != leader)
        client = await lab.client(left, timeout_s=0.5)

        async def arrived():
            return await client.read("k") == 1

        await wait_until(arrived)
        lab.kill(*(node.name for node in lab.site.nodes if node.name != left))
        assert await client.read("k") == 1 and await client.txn([["r", "k", None]]) == [["r", "k", 1]]
        assert await lab.target.ready(lab.access(left, 0.3)) is not None  # ready means linearizable


INDEFINITE_MESSAGES = (
    "etcdserver: request timed out",
    "etcdserver: request timed out, possibly due to previous leader failure",
    "etcdserver: leader changed",
    "etcdserver: server stopped",
    "etcdserver: mvcc: database space exceeded",
    "context deadline exceeded",
    "something new",
)
ERROR_CLASSES = dict.fromkeys(DEFINITE_ERRORS, Definite) | dict.fromkeys(INDEFINITE_MESSAGES, Indefinite)


@pytest.mark.parametrize("said", sorted(ERROR_CLASSES))
async def test_errors_are_classified_as_definite_or_indefinite(said):
    access = SimpleNamespace(node=Node("n1", 0), options={"reads": "linearizable"}, endpoint=lambda port: ("", port), timeout_s=1.0)
    client = EtcdClient(access)

    async def post(path, body):
        return 503, {"error": said, "code": 14}

    client.http = SimpleNamespace(post=post)
    with pytest.raises(ERROR_CLASSES[said], match=said.split(" (")[0]):
        await client.write("k", 1)


@pytest.mark.parametrize(("said", "error"), [("mvcc: required revision has been compacted", Definite), ("request timed out", Indefinite)])
async def test_a_compaction_that_comes_too_late_is_refused_and_not_interrupted(said, error, monkeypatch):
    access = SimpleNamespace(node=Node("n1", 0), options={"reads": "linearizable"}, endpoint=lambda port: ("", port), timeout_s=1.0)
    answers = [(200, {"header": {"revision": "5"}}), (400, {"error": f"etcdserver: {said}"})]
    monkeypatch.setattr(EtcdClient, "open", AsyncMock())
    monkeypatch.setattr(type(EtcdClient(access).http), "post", AsyncMock(side_effect=answers))
    with pytest.raises(error, match=said):
        await Etcd({}).maintenance()["compaction"](access)


def test_capabilities_and_options(tmp_path):
    for capability in (Register, CasRegister, Transactions, Set, Replica):
        assert not missing(EtcdClient, capability)
    with pytest.raises(UsageError, match=r"3\.4\.23\|3\.5\.1"):
        read_options(get_declared_options(Etcd), {"version": "9"}, "target etcd")
    for fsync in (True, False):
        target = Etcd(read_options(get_declared_options(Etcd), {"unsafe_no_fsync": str(fsync)}, "target etcd"))
        site = LoopbackSite(tmp_path, 3, {"etcd": "etcd"})
        assert ("--unsafe-no-fsync=true" in target.service(site.nodes[0], site).argv) is fsync


@pytest.mark.slow
async def test_attached_cluster_is_inspected_authenticated_and_cleaned_up(tmp_path):
    async with cluster(tmp_path, "3.4.23") as lab:
        client = await lab.client("n1")
        await client.write("theirs", 1)
        await client.write("ab12cd-r1", 1)
        await client.add("ab12cd-s", 2)

        async def asked(**options):
            target = Etcd({**lab.target.opt, **options})
            return target, await target.survey(lab.site)

        _, survey = await asked()
        assert sorted(survey.roles.values()) == ["primary", "replica", "replica"] and set(survey.versions.values()) == {"3.4.23"}
        assert survey.holds == "3 keys" and not survey.trouble
        lease = {"ID": (await client.call("lease/grant", {"TTL": 60}))["ID"]}
        assert default_faults((await asked())[1]) == ("partition", "pause", "kill")
        await client.call("kv/put", {"key": "bG9jaw==", "lease": lease["ID"]})
        assert default_faults((await asked())[1]) == ()
        await client.call("lease/revoke", lease)
        for path, body in (
            ("user/add", {"name": "root", "password": "s3cret"}),
            ("role/add", {"name": "root"}),
            ("user/grant", {"user": "root", "role": "root"}),
            ("user/add", {"name": "reader", "password": "r"}),
            ("role/add", {"name": "reader"}),
            ("role/grant", {"name": "reader", "perm": {"permType": "READ", "key": "AA==", "range_end": "AA=="}}),
            ("user/grant", {"user": "reader", "role": "reader"}),
            ("enable", {}),
        ):
            await client.call(f"auth/{path}", body)
        with pytest.raises(UsageError, match="rejects the login"):
            await asked()
        with pytest.raises(UsageError, match="rejects the login"):
            await asked(user="root", password="guessed")
        with pytest.raises(UsageError, match="this user may not write on"):
            await asked(user="reader", password="r")
        client.login = {"name": "root", "password": "s3cret"}
        await client.write(lab.site.run_id, 1)  # the key that the permission check names
        revision = (await client.status())["header"]["revision"]
        target, survey = await asked(user="root", password="s3cret")
        assert (await client.status())["header"]["revision"] == revision and await client.remove_prefix(lab.site.run_id) == 1
        assert (await target.survey(lab.site)).holds == "3 keys"
        assert await target.tidy(lab.site, "ab12cd-") == 2 and (await target.survey(lab.site)).holds == "1 key"


@pytest.mark.slow
async def test_a_lock_has_one_holder_and_rising_tokens(lab):
    one, two = await lab.client("n1"), await lab.client("n2")
    first = await one.acquire("m")
    assert first.value and await two.acquire("m") is False
    with pytest.raises(Definite, match="not held"):
        await two.release("m")
    await one.release("m")
    assert (await two.acquire("m")).ext["token"] > first.ext["token"]


@pytest.mark.slow
@pytest.mark.parametrize("fencing", [True, False])
async def test_only_fencing_stops_a_holder_whose_lease_ends_between_its_read_and_its_write(tmp_path, fencing):
    async with cluster(tmp_path, "3.5.1", fencing=fencing) as lab:
        one, two = await lab.client("n1"), await lab.client("n2")

        async def slow_read(key):
            await wait_until(lambda: two.lease("l"))
            assert [await two.use("l"), await two.use("l")] == [1, 2]

        one.read = slow_read
        assert await one.lease("l")
        with pytest.raises(Definite, match="not held") if fencing else contextlib.nullcontext():
            await one.use("l")
        assert await two.read("l/number") == (2 if fencing else 1) and not await one.holds("l")


@pytest.mark.slow
async def test_watch_delivers_changes_under_prefix_after_revision(lab):
    one, two = await lab.client("n1"), await lab.client("n2")
    first = (await one.put("w/a", 1)).ext["revision"]
    await one.put("w/a", "ü" * 9000)
    await one.put("x", 0)
    assert [(await one.delete("w/a")).ext["revision"] for _ in range(2)] == [first + 3, None]
    await one.put("w/b", None)
    events = []
    async with contextlib.aclosing(two.watch("w/", first)) as watch:
        while len(events) < 3:
            events += await anext(watch)
    assert events == [
        {"revision": first + 1, "key": "w/a", "kind": "put", "value": "ü" * 9000, "create": False, "prev": 1},
        {"revision": first + 3, "key": "w/a", "kind": "delete", "value": None, "create": False, "prev": "ü" * 9000},
        {"revision": first + 4, "key": "w/b", "kind": "put", "value": None, "create": True},
    ]
    assert await two.read("x") == 0


@pytest.mark.slow
async def test_watch_of_compacted_revision_reports_where_to_resume(lab):
    one = await lab.client("n1")
    revisions = [(await one.put("c/a", value)).ext["revision"] for value in range(3)]
    await one.call("kv/compaction", {"revision": revisions[2], "physical": True})
    with pytest.raises(Compacted) as caught:
        await anext(one.watch("c/", revisions[0]))
    async with contextlib.aclosing(one.watch("c/", caught.value.after)) as watch:
        assert [(event["revision"], event["value"]) for event in await anext(watch)] == [(revisions[2], 2)]


@pytest.mark.slow
@pytest.mark.parametrize("progress", ["periodic", "requested"])
async def test_multiplexed_watch_gets_only_its_own_events_and_progress(tmp_path, progress):
    async with cluster(tmp_path, "3.4.23", progress=progress, multiplexed=300) as lab:
        one, events = await lab.client("n1"), []
        revision = (await one.put("m/a", 1)).ext["revision"]
        async with contextlib.aclosing(one.watch("m/", revision - 1)) as watch, asyncio.timeout(20):
            while {type(each) for each in events} != {list, dict}:
                events.append(await anext(watch))
    assert [event["revision"] for each in events if isinstance(each, list) for event in each] == [revision]
    assert [each for each in events if isinstance(each, dict)] == [{"progress": revision}]
