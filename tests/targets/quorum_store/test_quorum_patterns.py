"""Tests each of quorum_store's patterns on three or five real processes: what it does when on, and that it is absent when off."""

import asyncio
import json

import pytest

from splitbrain.harness.core.errors import Definite, Indefinite, UsageError
from splitbrain.harness.core.protocols.target import get_declared_options
from splitbrain.harness.core.settings.options import read_options
from splitbrain.targets.quorum_runtime.ring import Ring
from splitbrain.targets.quorum_store import QuorumStore
from splitbrain.targets.quorum_store.client import PORT
from testkit.lab import Lab, Links, LossySite
from tests.targets.quorum_store.quorum_helpers import wait_for_local_value, with_options

pytestmark = [pytest.mark.cluster, pytest.mark.timing]


@pytest.fixture
async def lab(tmp_path, request):
    given = dict(getattr(request, "param", {}))
    made = Lab(QuorumStore, LossySite(tmp_path, given.pop("nodes", 3)), **given)
    made.links = Links(made.site, PORT)
    await made.links.open()
    made.start()
    await made.ready()
    yield made
    made.kill()
    made.links.close()


async def missed_by_n3(lab):
    """Make a write with w=1 that n3 misses because it is isolated."""
    lab.links.isolate("n3")
    await (await lab.client("n1")).write("k", 1)
    await asyncio.sleep(1.3)  # longer than a request's timeout, so nothing is in flight
    lab.links.cut = set()


@pytest.mark.slow
@with_options()
async def test_without_any_repair_a_replica_that_missed_a_write_stays_behind(lab):
    await missed_by_n3(lab)
    assert not {"hints", "kind_hint", "read_repair", "repair"} & set((await (await lab.client("n1")).status())["files"])
    assert await (await lab.client("n1")).read("k", ext={"level": "ALL"}) == 1
    assert await wait_for_local_value(lab, "n3", "k", 1, within_s=1.0) is None


@pytest.mark.slow
@with_options(hints=True)
async def test_hints_are_handed_over_when_the_replica_is_back(lab):
    assert {"hints", "kind_hint"} <= set((await (await lab.client("n1")).status())["files"])
    await missed_by_n3(lab)
    assert await wait_for_local_value(lab, "n3", "k", 1) == 1


@pytest.mark.slow
@with_options(hints=True)
async def test_hints_survive_a_crash_of_the_node_that_holds_them(lab):
    lab.links.isolate("n3")
    await (await lab.client("n1")).write("k", 1)
    await asyncio.sleep(1.3)
    lab.kill("n1")
    lab.start("n1")
    lab.links.cut = set()
    await lab.ready()
    assert await wait_for_local_value(lab, "n3", "k", 1) == 1


@pytest.mark.slow
@with_options(hints=True, hint_ttl=0.1)
async def test_expired_hints_are_forgotten(lab):
    await missed_by_n3(lab)
    assert await wait_for_local_value(lab, "n3", "k", 1, within_s=1.0) is None


@pytest.mark.slow
@with_options(read_repair="background")
async def test_background_read_repair_updates_a_stale_replica(lab):
    await missed_by_n3(lab)
    await (await lab.client("n1")).read("k")
    assert await wait_for_local_value(lab, "n3", "k", 1) == 1


@pytest.mark.slow
@pytest.mark.parametrize("lab", [{"mode": "lww", "r": 3, "w": 3, "read_repair": "blocking"}], indirect=True)
async def test_a_blocking_repair_is_done_before_the_answer(lab):
    await (await lab.client("n1")).write("other", 0)
    lab.links.isolate("n3")
    with pytest.raises(Exception, match="may still take effect"):
        await (await lab.client("n1")).write("k", 1)
    lab.links.cut = set()
    assert await (await lab.client("n1", timeout_s=5)).read("k") == 1
    assert (await (await lab.client("n3")).dump())["k"] == 1


REPAIRED = {"mode": "lww", "r": 2, "w": 2, "removable": True, "read_repair": "blocking"}


@pytest.mark.slow
@pytest.mark.parametrize("lab", [REPAIRED, {**REPAIRED, "adds_win": True}], indirect=True)
async def test_blocking_repair_makes_set_reads_monotonic(lab):
    lab.links.isolate("n1")
    with pytest.raises(Exception, match="may still take effect"):
        await (await lab.client("n1")).add("s", 1)
    await asyncio.sleep(1.3)  # longer than a request's timeout, so only n1 has it
    lab.links.cut = set()
    assert await (await lab.client("n1", timeout_s=5)).elements("s") == [1]
    lab.links.isolate("n1")
    assert await (await lab.client("n2")).elements("s") == [1]


@pytest.mark.slow
@with_options(removable=True, read_repair="background")
async def test_background_read_repair_updates_each_set_element(lab):
    client = await lab.client("n1")
    lab.links.isolate("n3")
    for element in range(3):
        await client.add("s", element)
    await asyncio.sleep(1.3)
    lab.links.cut = set()
    await client.elements("s")
    for element in range(3):
        assert await wait_for_local_value(lab, "n3", f"s\0{element}", element) == element


@with_options(nodes=3, n=2, r=2, w=2, hints=True, sloppy=True)
async def test_sloppy_quorum_writes_without_the_replicas_and_hands_over_later(lab):
    names = [node.name for node in lab.site.nodes]
    key = next(f"k{i}" for i in range(100) if "n1" not in Ring(names).order(f"k{i}")[:2])
    first, second = Ring(names).order(key)[:2]
    lab.links.isolate(second)
    await (await lab.client("n1")).write(key, "through a stand-in")
    assert key not in await (await lab.client(second)).dump()
    lab.links.cut = set()
    assert await wait_for_local_value(lab, first, key, "through a stand-in") == "through a stand-in"
    assert await wait_for_local_value(lab, second, key, "through a stand-in") == "through a stand-in"


@pytest.mark.parametrize("lab", [{"mode": "lww", "stamps": stamps} for stamps in ("lamport", "hlc")], indirect=True)
async def test_logical_timestamps_keep_causal_order_despite_clock_skew(lab):
    for node in lab.site.nodes:
        reader, writer = await asyncio.open_connection(lab.site.listen(node), PORT)
        state = [[1 << 70, "n3", 1, 1], "early", False]
        writer.write(json.dumps({"op": "join", "id": 1, "cluster": "test", "kind": "lww", "key": "k", "state": state}).encode() + b"\n")
        await reader.readline()
        writer.close()
    client = await lab.client("n2")
    await client.write("k", "late")
    assert await client.read("k") == "late"


@pytest.mark.slow
@with_options()
async def test_named_consistency_levels_work(lab):
    client = await lab.client("n1")
    await client.write("k", 1, ext={"level": "ALL"})
    lab.links.isolate("n1")
    for level, works in (("LOCAL", True), ("ONE", True), ("TWO", False), ("QUORUM", False), ("ALL", False)):
        if works:
            assert await client.read("k", ext={"level": level}) == 1
        else:
            with pytest.raises(Definite, match=f"timed out: only 1 of the {3 if level == 'ALL' else 2} required"):
                await client.read("k", ext={"level": level})
    with pytest.raises(Definite, match="levels are LOCAL, ONE"):
        await client.read("k", ext={"level": "SOME"})
    with pytest.raises(Definite, match="level 'THREE' with 2 replicas"):
        await client.read("k", ext={"level": "THREE", "n": 2})


@pytest.mark.slow
@pytest.mark.parametrize("lab", [{"mode": "paxos"}], indirect=True)
async def test_of_many_compare_and_sets_of_one_value_one_succeeds(lab):
    clients = [await lab.client(f"n{i % 3 + 1}", timeout_s=5) for i in range(9)]
    await clients[0].write("k", 0)
    for value in range(5):
        answers = await asyncio.gather(*(c.cas("k", value, value + 1) for c in clients), return_exceptions=True)
        assert answers.count(True) <= 1  # the change may also be one whose outcome nobody knows
        assert not any(isinstance(answer, Exception) and not isinstance(answer, Indefinite) for answer in answers)
        assert await clients[4].read("k") == value + 1
    assert await clients[1].cas("k", 5.0, 6) is False  # 5.0 is another value than 5
    lab.links.isolate("n3")
    with pytest.raises((Definite, Indefinite)):
        await clients[2].cas("k", 5, 6)
    assert await clients[0].read("k") == 5
    assert await clients[0].cas("k", 5, 6) is True


@pytest.mark.parametrize("lab", [{"mode": "paxos"}], indirect=True)
async def test_what_was_decided_survives_kill_9_of_all(lab):
    client = await lab.client("n1", timeout_s=5)
    for value in range(10):
        await client.write("k", value)
    lab.kill()
    lab.start()
    await lab.ready()
    assert await (await lab.client("n2", timeout_s=5)).read("k") == 9


@pytest.mark.parametrize("lab", [{"mode": "lww", "counters": "crdt"}], indirect=True)
async def test_counters_lose_nothing(lab):
    clients = [await lab.client(f"n{i % 3 + 1}", timeout_s=5) for i in range(6)]
    for amount in (5, -2):
        await asyncio.gather(*(client.add("c", amount) for client in clients))
    assert [await client.value("c") for client in clients[:3]] == [18, 18, 18]
    lab.kill("n1")
    lab.start("n1")
    await lab.ready()
    await (await lab.client("n1")).add("c", 1)  # goes on from what it had counted
    assert await clients[1].value("c") == 19


@pytest.mark.slow
@with_options(sessions="all", stamps="hlc")
async def test_session_reads_are_monotonic_across_nodes(lab):
    session = {}

    async def at(node):
        client = await lab.client(node)
        client.access = client.access._replace(session=session)
        return client

    await (await at("n1")).write("k", "old")
    assert await wait_for_local_value(lab, "n3", "k", "old") == "old"
    lab.links.isolate("n3")
    await (await at("n1")).write("k", "new")
    with pytest.raises(Definite, match="recent enough for this session"):
        await (await at("n3")).read("k")
    session_of_another: dict = {}
    other = await lab.client("n3")
    other.access = other.access._replace(session=session_of_another)
    assert await other.read("k") == "old"
    lab.links.cut = set()
    assert await (await at("n3")).read("k") == "new"


@pytest.mark.slow
@with_options(repair=0.3)
async def test_full_repair_fixes_keys_that_are_never_read(lab):
    await missed_by_n3(lab)
    assert await wait_for_local_value(lab, "n3", "k", 1) == 1


REMOVABLE = {"removable": True, "repair": 0.3}


async def removed_while_n3_was_away(lab):
    client = await lab.client("n1")
    await client.add("s", 1, ext={"level": "ALL"})
    lab.links.isolate("n3")
    await client.remove("s", 1, ext={"level": "TWO"})
    await asyncio.sleep(1.5)
    lab.links.cut = set()
    await asyncio.sleep(1.5)
    return await client.elements("s", ext={"level": "ALL"})


@pytest.mark.slow
@with_options(**REMOVABLE, grace=0.3)
async def test_a_tombstone_forgotten_too_early_brings_the_element_back(lab):
    assert await removed_while_n3_was_away(lab) == [1]


@pytest.mark.slow
@with_options(**REMOVABLE, grace=3600.0)
async def test_kept_tombstone_keeps_the_element_removed(lab):
    assert await removed_while_n3_was_away(lab) == []


@pytest.mark.slow
def test_the_ring_spreads_keys_evenly_and_a_new_node_takes_only_from_its_neighbours():
    names = [f"n{i}" for i in range(1, 6)]
    before, after = Ring(names), Ring([*names, "n6"])
    keys = [f"k{i}" for i in range(5000)]
    shares = [sum(before.order(key)[0] == name for key in keys) for name in names]
    assert min(shares) > 0.6 * 1000 and max(shares) < 1.4 * 1000
    assert all(sorted(before.order(key)) == names for key in keys[:50])
    moved = [key for key in keys if after.order(key)[0] != before.order(key)[0]]
    assert all(after.order(key)[0] == "n6" for key in moved) and len(moved) < 0.3 * len(keys)


@pytest.mark.parametrize(
    ("given", "says"),
    [
        ({"mode": "lww", "read_repair": "often"}, "read_repair=often is unknown"),
        ({"mode": "lww", "read_repair": "1.5"}, "read_repair=1.5 is unknown"),
        ({"mode": "lww", "sloppy": True}, "requires hints=true"),
        ({"mode": "abd", "removable": True}, "removable=True requires mode lww, not abd"),
        ({"mode": "abd", "counters": "naive"}, "counters=naive requires mode lww, not abd"),
        ({"mode": "paxos", "repair": 1.0}, "repair=1.0 requires mode lww, not paxos"),
        ({"mode": "lww", "adds_win": True}, "requires removable=true"),
        ({"mode": "lww", "siblings": "vectors", "fsync": "never"}, "fsync=never may lose them"),
        ({"mode": "lww", "counters": "crdt", "fsync": "never"}, "fsync=never may lose them"),
        ({"mode": "lww", "causal": True, "r": 2}, "cannot be combined with r:"),
        ({"mode": "abd", "causal": True}, "causal=True requires mode lww, not abd"),
    ],
)
def test_invalid_options_are_refused(tmp_path, given, says):
    site = LossySite(tmp_path)
    site.target = QuorumStore(read_options(get_declared_options(QuorumStore), given, "target quorum_store"))
    with pytest.raises(UsageError, match=says):
        site.target.service(site.nodes[0], site)
