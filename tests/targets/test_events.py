"""quorum_store's event log: on in-memory nodes with lossy links, and on three real nodes under kill -9."""

import asyncio
import random
import time
from types import SimpleNamespace

import pytest

from splitbrain.harness.core.errors import Definite, UsageError
from splitbrain.harness.core.protocols.target import get_declared_options
from splitbrain.harness.core.settings.options import read_options
from splitbrain.targets.quorum_runtime.quorum import Failure
from splitbrain.targets.quorum_store import QuorumStore
from splitbrain.targets.quorum_store.node import account, kind_snapshot, snapshots
from splitbrain.targets.quorum_store.patterns import pattern_config
from testkit.lab import Lab, LoopbackSite
from tests.targets.nodes_in_memory import NAMES, call_node, make_lossy_cluster, restart_all

pytestmark = [pytest.mark.cluster, pytest.mark.timing]


async def append_deposits(nodes, rng, writer, count=12):
    """Append events as one client, retrying each until it is acknowledged. Return [(id, version)]."""
    acknowledged, version = [], 0
    for number in range(count):
        event = {"amount": 1, "id": f"{writer}-{number}"}
        while True:
            try:
                answer = await call_node(nodes[rng.choice(NAMES)], "append", name="a", event=event, expected=version)
            except Failure:
                continue
            version = answer["version"]
            if answer["appended"]:
                acknowledged.append((event["id"], version))
                break
    return acknowledged


async def run_concurrent_deposits(folder, seed, **options):
    """Let four clients append concurrently. Return the acknowledged events, and the log as each node reports it."""
    rng = random.Random(seed)
    nodes = make_lossy_cluster(folder, rng, **options)
    by_writer = await asyncio.gather(*(append_deposits(nodes, rng, writer) for writer in range(4)))
    for node in nodes.values():
        for link in node.replicas.peers.values():
            link.loss = 0.0
    acknowledged = [one for of_writer in by_writer for one in of_writer]
    return acknowledged, [[event["id"] for event in await call_node(node, "events", name="a")] for node in nodes.values()]


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(3))
async def test_an_acknowledged_event_is_in_every_log_once_and_at_its_version(tmp_path, seed):
    acknowledged, logs = await run_concurrent_deposits(tmp_path, seed, events="consensus", retries="keyed", snapshots=3)
    assert len(acknowledged) == 48
    assert logs[0] == logs[1] == logs[2]
    assert sorted(logs[0]) == sorted(event for event, _ in acknowledged)
    assert all(logs[0][version - 1] == event for event, version in acknowledged)


@pytest.mark.parametrize(("retries", "left"), [("blind", ["x", "x"]), ("keyed", ["x"])])
async def test_retry_after_lost_answer_duplicates_event_unless_keyed(tmp_path, retries, left):
    nodes = make_lossy_cluster(tmp_path, random.Random(1), loss=0.0, events="consensus", retries=retries)
    first = nodes["n1"].ring.order("a")[0]
    node = next(node for name, node in nodes.items() if name != first)
    node.replicas.peers[first].answers_lost = 1
    event = {"name": "a", "event": {"amount": 1, "id": "x"}}
    with pytest.raises(Failure, match="may still take effect"):
        await call_node(node, "append", **event, expected=0)
    answer = await call_node(node, "append", **event, expected=0)
    assert answer == {"appended": retries == "keyed", "version": 1}
    if not answer["appended"]:  # the client only learns that the version has moved on
        assert (await call_node(node, "append", **event, expected=1))["appended"]
    assert [event["id"] for event in await call_node(node, "events", name="a")] == left


async def test_naive_read_then_write_loses_events(tmp_path):
    acknowledged, logs = await run_concurrent_deposits(tmp_path, 1, events="naive", retries="keyed")
    assert {event for event, _ in acknowledged} > set(logs[0])


def test_a_snapshot_never_changes_the_answer():
    rng = random.Random(1)
    for every in (1, 2, 5):
        held, node = {}, SimpleNamespace(events=SimpleNamespace(), count=lambda what: None)
        node.cells = SimpleNamespace(get=lambda kind, name, held=held: held.get(name, kind_snapshot.EMPTY))
        node.cells.join = lambda kind, name, state, held=held: held.update({name: kind_snapshot.join(held.get(name, [0, 0]), state)})
        node.replicas = SimpleNamespace(start=lambda work: None)
        snapshots.install(node, {"every": every})
        events = [{"amount": rng.randint(-9, 9)} for _ in range(40)]
        for _ in range(200):  # in any order: an older state may be asked for after a newer one
            upto = rng.randint(0, 40)
            assert node.events.fold("a", events[:upto]) == account.fold(events[:upto])
        assert held["a"][0] > 30


@pytest.mark.parametrize("flaw", ["none", "version"])
async def test_snapshot_with_late_version_lookup_omits_events(tmp_path, flaw):
    nodes = make_lossy_cluster(tmp_path, random.Random(1), loss=0.0, events="consensus", snapshots=1, snapshot_flaw=flaw)
    for version in range(10):  # each read keeps a snapshot, while the next event is appended
        assert (await call_node(nodes["n1"], "append", name="a", event={"amount": 1}, expected=version))["appended"]
        await call_node(nodes["n2"], "state", name="a")
    balance = (await call_node(nodes["n2"], "state", name="a"))["balance"]
    assert balance == 10 if flaw == "none" else balance < 10


async def test_projection_lags_and_read_with_minimum_version_waits(tmp_path):
    nodes = make_lossy_cluster(tmp_path, random.Random(1), loss=0.0, events="consensus", projections="wait")
    for amount in (5, 7):
        answer = await call_node(nodes["n1"], "append", name="a", event={"amount": amount}, expected=amount // 6)
    assert answer == {"appended": True, "version": 2}
    assert await call_node(nodes["n3"], "projection", name="a") == {"version": 0, "balance": 0}
    with pytest.raises(Failure, match="at version 0, not yet at 2") as refused:
        await call_node(nodes["n3"], "projection", name="a", at_least=2)
    assert refused.value.definite
    reading = asyncio.ensure_future(call_node(nodes["n3"], "projection", name="a", at_least=2))
    following = asyncio.ensure_future(nodes["n3"].projection.follow())
    assert await reading == {"version": 2, "balance": 12}
    following.cancel()


async def test_an_acknowledged_event_is_in_a_read_model_after_kill_9_of_all(tmp_path):
    nodes = make_lossy_cluster(tmp_path, random.Random(1), loss=0.0, events="consensus", projections="wait")
    assert (await call_node(nodes["n1"], "append", name="a", event={"amount": 5}, expected=0))["appended"]
    assert await call_node(restart_all(nodes)["n1"], "projection", name="a") == {"version": 1, "balance": 5}


@pytest.mark.parametrize(
    ("op", "fields", "says"),
    [
        ("append", {"name": "", "event": {"amount": 1}, "expected": 0}, "account's name"),
        ("append", {"name": "a\0b", "event": {"amount": 1}, "expected": 0}, "without NUL"),
        ("append", {"name": "a", "event": [1], "expected": 0}, "an event must be"),
        ("append", {"name": "a", "event": {"amount": 0.5}, "expected": 0}, "an event must be"),
        ("append", {"name": "a", "event": {"amount": 1, "id": 7}, "expected": 0}, "id must be a string"),
        ("append", {"name": "a", "event": {"amount": 1, "id": "x" * 5000}, "expected": 0}, "4096 bytes at most"),
        ("append", {"name": "a", "event": {"amount": 1}, "expected": -1}, "a version must be"),
        ("append", {"name": "a", "event": {"amount": 1, "id": "x"}, "expected": "1"}, "a version must be"),
        ("append", {}, "account's name"),
        ("events", {"name": "a", "after": None}, "a version must be"),
        ("state", {"name": 7}, "account's name"),
        ("projection", {"name": None}, "account's name"),
        ("projection", {"name": "a", "at_least": True}, "a version must be"),
    ],
)
async def test_invalid_request_is_refused_and_logged(tmp_path, capsys, op, fields, says):
    node = make_lossy_cluster(tmp_path, random.Random(1), events="consensus", projections="wait", retries="keyed")["n1"]
    with pytest.raises(Failure, match=says) as refused:
        await call_node(node, op, **fields)
    assert refused.value.definite
    assert says in capsys.readouterr().err


async def test_malformed_messages_do_not_stop_node(tmp_path):
    rng = random.Random(7)
    nodes = make_lossy_cluster(tmp_path, rng, loss=0.0, events="consensus", projections="wait", retries="keyed", snapshots=1)
    node = nodes["n1"]
    assert (await call_node(node, "append", name="a", event={"amount": 1}, expected=0))["appended"]
    ballot = [1 << 70, "n1", 1, 1]
    values = [
        None,
        True,
        -1,
        1 << 70,
        1.5,
        "",
        "b",
        "b\0001",
        "event",
        "snapshot",
        "paxos",
        [],
        [1],
        {},
        {"amount": 2},
        {"amount": "x"},
        ballot,
    ]
    values += [[3, "x"], [ballot, ballot, {"amount": []}], "write", {"amount": 2, "id": []}]
    fields = ["name", "event", "expected", "after", "at_least", "key", "kind", "state", "epoch", "ballot", "value", "change", "old", "new"]
    refused = 0
    for _ in range(3000):
        message = {
            "op": rng.choice([*node.client_ops, *node.peer_ops]),
            **{name: rng.choice(values) for name in fields if rng.random() < 0.8},
        }
        try:
            if message["op"] in node.peer_ops:
                await node.as_replica(message)
            else:
                await node.client_ops[message["op"]](message, time.monotonic() + 0.05)
        except Exception:  # as serve.py does: an error reply
            refused += 1
    assert 1000 < refused < 3000
    assert await call_node(node, "state", name="a") == {"version": 1, "balance": 1}
    assert (await call_node(node, "append", name="a", event={"amount": 1}, expected=1))["appended"]


async def test_append_at_future_version_is_rejected_and_unknown_account_is_empty(tmp_path):
    node = make_lossy_cluster(tmp_path, random.Random(1), loss=0.0, events="consensus")["n1"]
    assert await call_node(node, "append", name="a", event={"amount": 1}, expected=5) == {"appended": False, "version": 0}
    assert await call_node(node, "state", name="a") == {"version": 0, "balance": 0}


@pytest.mark.slow
async def test_accounts_survive_kill_9_of_all_with_segments(tmp_path):
    lab = Lab(QuorumStore, LoopbackSite(tmp_path), mode="lww", events="consensus", snapshots=2, retries="keyed", compaction="0.05")
    try:
        lab.start()
        await lab.ready()
        clients = [await lab.client(name, timeout_s=5) for name in NAMES]
        for _ in range(4):
            await asyncio.gather(*(client.add("a", 1) for client in clients))
        lab.kill()
        lab.start()
        await lab.ready()
        client = await lab.client("n2", timeout_s=5)
        assert await client.value("a") == 12
        await client.add("a", 1)
        assert await client.value("a") == 13
        with pytest.raises(Definite, match="an event must be"):
            await client.add("a", "much")
    finally:
        lab.kill()


@pytest.mark.parametrize(
    ("given", "says"),
    [
        ({"projections": "lag"}, "requires the event log, which is off"),
        ({"retries": "blind"}, "requires the event log, which is off"),
        ({"events": "naive", "projections": "lag"}, "may change an event that was already applied"),
        ({"mode": "abd", "events": "consensus"}, "events=consensus requires mode lww"),
        ({"events": "consensus", "snapshot_flaw": "version"}, "snapshot_flaw=version requires snapshots"),
        ({"compaction": "often"}, "compaction=often is unknown"),
        ({"compaction": "-1"}, "compaction=-1 is unknown"),
        ({"compaction": "off", "compaction_flaw": "order"}, "requires compaction"),
    ],
)
def test_incompatible_options_are_refused(given, says):
    with pytest.raises(UsageError, match=says):
        pattern_config(read_options(get_declared_options(QuorumStore), {"mode": "lww", **given}, "target quorum_store"))
