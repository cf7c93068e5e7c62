"""Tests edge cases of quorum_store's nodes in memory, message by message: value equality, invalid requests, repairs and tombstones."""

import asyncio
import random
import re
import time
from itertools import pairwise
from pathlib import Path

import pytest

from splitbrain.targets.quorum_runtime import kind_gset
from splitbrain.targets.quorum_runtime.quorum import Failure
from splitbrain.targets.quorum_store.node import kind_lww
from testkit import virtual_time
from tests.targets.nodes_in_memory import call_node, make_lossy_cluster

SEED = random.Random(1)
VALUES = [1, True, 1.0, "1", [1], [True], [1.0], {"a": 1}, {"a": True}, None]


@pytest.mark.parametrize("options", [{"mode": "paxos", "lease": 1.0, "fencing": True}, {"mode": "lww"}], ids=["paxos", "lww"])
async def test_values_that_python_considers_equal_are_distinct(tmp_path, options):
    node = make_lossy_cluster(tmp_path, SEED, loss=0.0, **options)["n1"]
    for old in VALUES:
        for new in VALUES:
            await call_node(node, "write", key="k", value=old)
            assert await call_node(node, "cas", key="k", old=new, new="changed") is (old is new)


async def test_fenced_register_keeps_its_earlier_value_and_accepts_repeated_writes(tmp_path):
    node = make_lossy_cluster(tmp_path, SEED, loss=0.0, mode="paxos", lease=1.0, fencing=True)["n1"]
    await call_node(node, "write", key="k", value={"value": 7})
    assert await call_node(node, "read", key="k", token=1) == {"value": 7}
    for value in VALUES:
        await call_node(node, "write", key="k", value=value, token=1)
        assert repr(await call_node(node, "read", key="k", token=1)) == repr(value)


async def test_unencodable_entry_fails_without_affecting_its_batch(tmp_path):
    # The sum of two has too many digits for Python to encode. An increment that never ended would block all others.
    node = make_lossy_cluster(tmp_path, SEED, loss=0.0, counters="crdt", fsync="always")["n1"]
    amounts = [1, 9 * 10**4299, 9 * 10**4299, 1]
    ends = await asyncio.wait_for(
        asyncio.gather(*(call_node(node, "count", name="c", amount=n) for n in amounts), return_exceptions=True), 5
    )
    assert [type(end) for end in ends] == [type(None), type(None), ValueError, type(None)]


async def test_refused_increment_has_no_effect(tmp_path):
    node = make_lossy_cluster(tmp_path, SEED, loss=0.0, counters="crdt", fsync="always")["n1"]
    for wrong in ({"amount": 5, "n": 99}, {"amount": 1.5}, {"amount": True}, {"amount": "1"}):
        with pytest.raises(Failure) as refused:
            await call_node(node, "count", name="c", **wrong)
        assert refused.value.definite
    await call_node(node, "count", name="c", amount=1)
    assert await call_node(node, "value", name="c") == 1


async def test_read_repair_sends_all_missing_cells_in_one_message(tmp_path):
    nodes = make_lossy_cluster(tmp_path, SEED, loss=0.0, removable=True, r=3, w=3, read_repair="blocking")
    elements = [f'"{number}"' for number in range(200)]
    for name in ("n1", "n2"):
        for element in elements:
            await nodes[name].cells.join("lww", f"s\0{element}", kind_lww.write([1, "n1", 1, 1], element))
    took, told = nodes["n3"].as_replica, []

    async def counted(message):
        told.append(message["op"])
        return await took(message)

    nodes["n3"].as_replica = counted
    assert sorted(await call_node(nodes["n1"], "elements", name="s")) == sorted(elements)
    assert len(nodes["n3"].cells.keys("lww", "s\0")) == len(elements)
    assert told == ["scan", "join all"]


@pytest.mark.parametrize("wrong", [{"n": 0}, {"n": 9}, {"r": 4}, {"w": "2"}, {"level": "MOST"}])
async def test_unknown_level_is_refused_and_logged(tmp_path, capsys, wrong):
    node = make_lossy_cluster(tmp_path, SEED)["n1"]
    with pytest.raises(Failure) as refused:
        await call_node(node, "write", key="k", value=1, **wrong)
    assert refused.value.definite
    assert f"n1: refused: {refused.value}" in capsys.readouterr().err


async def test_repair_round_can_be_requested(tmp_path):
    nodes = make_lossy_cluster(tmp_path, SEED, loss=0.0, repair=3600.0)
    await nodes["n2"].cells.join("lww", "k", kind_lww.write([1, "n2", 1, 1], "missed"))
    done = await call_node(nodes["n1"], "round", what="repair")
    assert done["cells repaired"] in (1, 2)  # n3 lacks it, too, and is compared before n2 or after it
    assert nodes["n1"].cells.get("lww", "k")[1] == "missed"


def test_every_client_operation_is_documented(tmp_path):
    page = (Path(__file__).parents[3] / "targets/quorum_store/README.md").read_text()
    protocol = page.partition("## The protocol of quorum_store")[2].partition("\n## ")[0]
    described = {op for line in protocol.splitlines() if line.startswith("| `") for op in re.findall(r"`(\w+) {", line.split(" | ")[0])}
    every = (
        {"removable": True, "skew_bound": 1.0},
        {"counters": "crdt", "fsync": "always"},
        {"siblings": "vectors", "fsync": "always"},
        {"events": "consensus", "projections": "wait"},
        {"mode": "paxos", "lease": 1.0},
    )
    nodes = [make_lossy_cluster(tmp_path / str(number), SEED, **options)["n1"] for number, options in enumerate(every)]
    assert described == {op for node in nodes for op in node.client_ops}


async def test_probabilistic_read_repair_repairs_only_some_reads(tmp_path, monkeypatch):
    nodes = make_lossy_cluster(tmp_path, SEED, loss=0.0, r=2, read_repair="0.3")
    drawn = [number / 100 for number in range(100)]
    monkeypatch.setattr("splitbrain.targets.quorum_runtime.read_repair.random.random", lambda: drawn[number])
    for number in range(len(drawn)):
        for name in ("n1", "n2"):
            await nodes[name].cells.join("lww", f"k{number}", kind_lww.write([1, "n1", 1, 1], number))
        assert await call_node(nodes["n1"], "read", key=f"k{number}") == number
    await until(lambda: len(nodes["n3"].cells.keys("lww", "k")) >= 30)
    await asyncio.sleep(0.05)  # no other hint is in flight
    assert sorted(nodes["n3"].cells.keys("lww", "k")) == sorted(f"k{number}" for number in range(30))


@pytest.mark.slow
async def test_concurrent_reads_of_an_atomic_set_are_ordered_by_inclusion(tmp_path):
    nodes = make_lossy_cluster(tmp_path, random.Random(3), loss=0.2, mode="abd")
    for number in range(300):
        name = f"s{number}"
        for node, element in (("n1", "here"), ("n3", "there")):  # adds of two clients that died midway
            await nodes[node].cells.join("gset", name, kind_gset.write(element))
        answers = await asyncio.gather(*(call_node(nodes[node], "elements", name=name) for node in nodes), return_exceptions=True)
        seen = sorted((set(answer) for answer in answers if not isinstance(answer, Failure)), key=len)
        assert all(one <= other for one, other in pairwise(seen)), (name, answers)


async def until(true):
    """Wait until the condition holds."""
    end = time.monotonic() + 10
    while not true():
        assert time.monotonic() < end, "it did not come true"
        await asyncio.sleep(0.01)


async def test_hint_is_delivered_and_then_deleted(tmp_path):
    nodes = make_lossy_cluster(tmp_path, SEED, loss=0.0, hints=True)
    node, state = nodes["n1"], [[1, "n1", 1, 1], "missed", False]
    for wrong in (
        {"op": "hint", "to": "n9", "kind": "lww", "key": "k", "state": state},
        {"op": "hint", "to": "n1", "kind": "lww", "key": "k", "state": state},
        {"op": "join", "kind": "hint", "key": "no hint", "state": {"since": 1.0}},
    ):
        with pytest.raises((LookupError, TypeError)):
            await node.as_replica(wrong)
    await node.as_replica({"op": "hint", "to": "n3", "kind": "lww", "key": "k", "state": state})
    assert len(node.cells.keys("hint")) == 1
    handing = asyncio.ensure_future(node.repeat_round("hints"))
    await until(lambda: not node.cells.keys("hint") and node.status["hints"]() == 0)
    assert nodes["n3"].cells.get("lww", "k") == state
    handing.cancel()


@pytest.mark.costly
async def test_tombstone_grace_starts_at_the_last_delete(tmp_path):
    node, grace = make_lossy_cluster(tmp_path, SEED, loss=0.0, grace=0.3)["n1"], 0.3
    forgetting = asyncio.ensure_future(node.repeat_round("tombstones"))
    end = time.monotonic() + grace
    while (last := time.monotonic()) < end:
        await call_node(node, "delete", key="k")
        await call_node(node, "write", key="k", value=1)
    await call_node(node, "delete", key="k")
    await until(lambda: not node.cells.keys("lww"))
    assert time.monotonic() - last >= grace
    forgetting.cancel()


@pytest.mark.parametrize("stamps", ["lamport", "hlc"])
async def test_remove_after_a_read_gets_a_greater_timestamp(tmp_path, stamps):
    nodes = make_lossy_cluster(tmp_path, SEED, loss=0.0, removable=True, stamps=stamps)
    nodes["n2"].wall = lambda: time.time() + 60
    for _ in range(3):
        await call_node(nodes["n2"], "add", name="s", element=1, level="LOCAL")
    assert await call_node(nodes["n1"], "elements", name="s", level="ALL") == [1]
    await call_node(nodes["n1"], "remove", name="s", element=1, level="ALL")
    assert await call_node(nodes["n1"], "elements", name="s", level="ALL") == []


def test_nodes_do_not_exchange_tombstones_forever(tmp_path):
    """Each node deletes a tombstone a little later than the others, which must not get it back for another grace period."""

    async def forgotten():
        nodes = make_lossy_cluster(tmp_path, SEED, loss=0.0, removable=True, grace=1.0, repair=0.2, read_repair="background")
        for node in nodes.values():
            await asyncio.sleep(0.07)
            for name in node.rounds:
                node.replicas.start(node.repeat_round(name))
        await call_node(nodes["n1"], "remove", name="s", element=1, level="ALL")
        assert all(node.cells.keys("lww") for node in nodes.values())
        for _ in range(40):
            await asyncio.sleep(0.1)
            await call_node(nodes["n2"], "elements", name="s")
        return [node.cells.keys("lww") for node in nodes.values()]

    assert virtual_time.run(forgotten) == [[], [], []]
