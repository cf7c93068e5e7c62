"""Tests quorum_store as three real processes: acknowledged writes survive kill -9, and mode abd stays linearizable where lww does not."""

import asyncio
import json
import random
import signal
import zlib

import pytest

from splitbrain.checkers.registers import LinearizableRegister
from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.core.errors import Definite, Indefinite, UsageError
from splitbrain.harness.core.protocols.capabilities import CasRegister, Counter, Register, RemovableSet, Replica, Set, missing
from splitbrain.harness.core.protocols.target import get_declared_options
from splitbrain.harness.core.settings.options import read_options
from splitbrain.targets.quorum_store import QuorumStore
from splitbrain.targets.quorum_store.client import PORT, QuorumClient
from splitbrain.workloads.register import RegisterWorkload
from testkit.lab import Lab, Links, LoopbackSite, LossySite, run_workload

pytestmark = [pytest.mark.cluster, pytest.mark.timing]


def options(**given):
    return read_options(get_declared_options(QuorumStore), given, "target quorum_store")


@pytest.fixture
async def lab(tmp_path, request):
    """Start a cluster whose links can be blocked. Set its options with @pytest.mark.parametrize("lab", [{...}], indirect=True)."""
    made = Lab(QuorumStore, LossySite(tmp_path), **getattr(request, "param", {}))
    made.links = Links(made.site, PORT)
    await made.links.open()
    made.start()
    await made.ready()
    yield made
    made.kill()
    made.links.close()


LWW = {"mode": "lww", "r": 1, "w": 1}
MANY = {"hints": True, "repair": 0.2, "counters": "crdt", "siblings": "vectors", "removable": True, "adds_win": True}


def check_linearizable(history):
    return LinearizableRegister().check(history, CheckContext(expected="linearizable"))


def count(history, type_, f):
    return sum(op.type == type_ and op.f == f for op in history.ops)


async def chaos_of_links_and_kills(lab, seconds, seed):
    """Every 0.3 s, change the partitions and message loss, and sometimes kill and restart a node."""
    rng, names = random.Random(seed), [node.name for node in lab.site.nodes]
    lab.links.loss = 0.05
    for _ in range(int(seconds / 0.3)):
        pairs = [(a, b) for a in names for b in names if a != b]
        lab.links.cut = set(rng.sample(pairs, rng.choice([0, 1, 2, 4])))
        if rng.random() < 0.3:
            name = rng.choice(names)
            lab.kill(name)
            await asyncio.sleep(0.1)
            lab.start(name)
        await asyncio.sleep(0.3)
    lab.links.cut, lab.links.loss = set(), 0.0


@pytest.mark.slow
@pytest.mark.parametrize("seed", [1, 2])
async def test_atomic_registers_hold_under_message_loss_partitions_and_kills(lab, tmp_path, seed):
    history = await run_workload(lab, RegisterWorkload, tmp_path, 4, chaos=lambda: chaos_of_links_and_kills(lab, 3.5, seed))
    verdict = check_linearizable(history)
    assert (
        lab.links.dropped > 20 and count(history, "ok", "write") > 5 and count(history, "ok", "read") > 5
    )  # a busy machine completes few operations
    assert verdict.valid is True, verdict.anomalies


@pytest.mark.slow
@pytest.mark.parametrize("lab", [LWW], indirect=True)
async def test_r1_w1_is_found_nonlinearizable_within_seconds(lab, tmp_path):
    async def cut():
        await asyncio.sleep(0.5)
        lab.links.isolate("n1")
        await asyncio.sleep(1.0)
        lab.links.cut = set()

    verdict = check_linearizable(await run_workload(lab, RegisterWorkload, tmp_path, 2, rate=200, chaos=cut))
    assert verdict.valid is False
    assert {anomaly.type for anomaly in verdict.anomalies} == {"nonlinearizable"}


@pytest.mark.slow
async def test_what_was_acknowledged_survives_kill_9_of_all(lab):
    # eight writers over all nodes until all three are killed at once; the values read afterwards are acknowledged ones, or later ones
    acked, sent = {}, {}

    async def writer(i):
        client = await lab.client(f"n{i % 3 + 1}")
        for value in range(1, 10_000):
            sent[f"k{i}"] = value
            await client.write(f"k{i}", value)
            await client.add("s", [i, value])
            acked[f"k{i}"] = value

    writers = [asyncio.ensure_future(writer(i)) for i in range(8)]
    for _ in range(3):
        await asyncio.sleep(0.3)
    lab.kill()
    assert all(isinstance(end, Exception) for end in await asyncio.gather(*writers, return_exceptions=True))
    lab.start()
    await lab.ready()
    client = await lab.client("n2")
    assert sum(acked.values()) > 10
    for key, value in acked.items():
        assert value <= await client.read(key) <= sent[key]
    held = {tuple(element) for element in await client.elements("s")}
    assert {(i, value) for i in range(8) for value in range(1, acked[f"k{i}"] + 1)} <= held
    assert "entries recovered, epoch 2" in lab.log("n1")


async def test_a_torn_tail_is_cut_off_and_damage_in_the_middle_is_refused(lab, tmp_path):
    client = await lab.client("n1")
    for value in range(5):
        await client.write("k", value)
    lab.kill("n1")
    log = tmp_path / "n1" / "data" / "log"
    whole = log.read_bytes()
    text = json.dumps([["put", "k", [99, "n9", 1, 1], "never acknowledged"]]).encode()
    log.write_bytes(whole + (b"%08x %s\n" % (zlib.crc32(text), text))[:-3])
    lab.start("n1")
    await lab.ready()
    assert "an incomplete tail of" in lab.log("n1")
    assert await (await lab.client("n1")).dump() == {"k": 4}
    lab.kill("n1")
    lines = log.read_bytes().splitlines(keepends=True)
    log.write_bytes(lines[0] + lines[1][:-5] + b"xxxx\n" + b"".join(lines[2:]))
    lab.start("n1")
    assert lab.processes["n1"].wait(10) == 1
    assert "is damaged, but intact lines follow" in lab.log("n1").splitlines()[-1]


@pytest.mark.slow
async def test_requests_fail_without_a_majority_and_say_if_that_is_definite(lab):
    client = await lab.client("n1")
    await client.write("k", 1)
    lab.links.isolate("n1")
    with pytest.raises(Definite, match="no majority, nothing was stored: only 1 of the 2"):
        await client.write("k", 2)
    with pytest.raises(Definite, match="no majority"):
        await client.read("k")
    assert await client.dump() == {"k": 1}
    # requests get through, answers do not: the second phase can never be known to have failed
    lab.links.cut = set()
    await client.write("k", 3)
    lab.signal("n2"), lab.signal("n3")
    with pytest.raises((Definite, Indefinite)):
        await client.write("k", 4)
    lab.signal("n2", signal.SIGCONT), lab.signal("n3", signal.SIGCONT)
    assert await (await lab.client("n2")).read("k") == 3


@pytest.mark.slow
@pytest.mark.parametrize("lab", [{"mode": "lww", "w": 2, "r": 1}], indirect=True)
async def test_write_without_enough_answers_is_indefinite_and_requests_can_set_quorums(lab):
    client = await lab.client("n1")
    lab.links.isolate("n1")
    with pytest.raises(Indefinite, match="it may still take effect: only 1 of the 2"):
        await client.write("k", 1)
    await client.write("k", 2, ext={"w": 1})
    assert await client.read("k") == 2
    with pytest.raises(Definite, match="timed out: only 1 of the 3"):
        await client.read("k", ext={"r": 3})
    with pytest.raises(Definite, match="n=3, r=4, w=2 with 3 nodes"):
        await client.read("k", ext={"r": 4})
    lab.links.cut = set()
    assert await (await lab.client("n3")).read("k", ext={"r": 3}) == 2


@pytest.mark.parametrize("lab", [{"mode": "lww"}], indirect=True)
async def test_a_later_write_is_lost_when_the_clock_of_an_earlier_one_was_ahead(lab):
    # stamps are set by hand here, as a coordinator whose clock is an hour ahead would set them; the majority of all three does not help
    reader, writer = await asyncio.open_connection(lab.site.listen(lab.site.nodes[0]), PORT)
    for node in lab.site.nodes:
        reader, writer = await asyncio.open_connection(lab.site.listen(node), PORT)
        ahead = [int((asyncio.get_running_loop().time() + 4e9) * 1e6), "n3", 1, 1]
        state = {"kind": "lww", "key": "k", "state": [ahead, "early", False]}
        writer.write(json.dumps({"op": "join", "id": 1, "cluster": "test", **state}).encode() + b"\n")
        assert json.loads(await reader.readline()) == {"id": 1}
        writer.close()
    client = await lab.client("n2")
    await client.write("k", "late")
    assert await client.read("k") == "early"


async def test_a_refused_connection_is_definite_and_a_silent_node_is_not(lab):
    client = await lab.client("n3", timeout_s=0.3)
    lab.signal("n3")
    with pytest.raises(TimeoutError):
        await client.write("k", 1)
    assert not issubclass(TimeoutError, QuorumClient.errors.definite)
    lab.kill("n3")
    with pytest.raises(QuorumClient.errors.definite):
        await lab.client("n3")


@pytest.mark.slow
async def test_connections_recover_soon_after_a_partition(lab):
    client = await lab.client("n1")
    lab.links.isolate("n1")
    with pytest.raises(Definite):
        await client.read("k")
    lab.links.cut = set()
    before = asyncio.get_running_loop().time()
    await client.read("k")
    assert asyncio.get_running_loop().time() - before < 0.9


async def test_reads_of_a_set_agree_whichever_node_answers(lab):
    clients = [await lab.client(f"n{i}") for i in (1, 2, 3)]
    for element in (1, True, 1.0, "1", None, [1]):
        await clients[0].add("s", element)
    for client in clients:
        assert sorted(map(json.dumps, await client.elements("s"))) == sorted(map(json.dumps, [1, True, 1.0, "1", None, [1]]))
    assert await clients[0].elements("other") == []


async def test_invalid_request_gets_an_error_and_a_log_line(lab):
    host = lab.site.listen(lab.site.nodes[0])
    for nonsense, says in (
        (b"hello\n", "this is not JSON"),
        (b"[1]\n", "not a request"),
        (b'{"op": 5}\n', "not a request"),
        (b"[" * 100_000 + b"\n", "this is not JSON"),
        (b'{"id": 1, "op": "write", "key": "k", "value": ' + b"[" * 200 + b"]" * 200 + b"}\n", "more than 100 nested levels"),
        (b'{"id": 1, "op": "write"}\n', "KeyError"),
        (b'{"id": 1, "op": "join", "cluster": "test", "kind": "lww", "key": [], "state": 7}\n', "not a valid state of kind lww"),
        (b'{"id": 1, "op": "join", "kind": "lww", "key": "k", "state": [[1, "n1", 1, 1], 7, false]}\n', "not of None"),
        (b'{"id": 1, "op": "write", "key": "k", "value": "' + b"x" * (1 << 20) + b'"}\n', "the limit is 1048576"),
        (b'{"id": 1, "op": "fly", "key": 1}\n', "unknown op 'fly'"),
        (b'{"id": 1, "op": "ping", "cluster": "other"}\n', "'ping' is for nodes of cluster test, not of 'other'"),
        (b'{"id": 1, "op": "read", "key": "k", "cluster": "other"}\n', "'read' is for nodes of cluster test, not of 'other'"),
        (b'{"id": 1, "op": "write", "key": "k", "value": NaN}\n', "this is not JSON"),
        (b'{"id": 1, "op": "round", "what": "sleep"}\n', "unknown round 'sleep'"),
    ):
        reader, writer = await asyncio.open_connection(host, PORT)
        writer.write(nonsense)
        writer.write_eof()
        answer = json.loads(await asyncio.wait_for(reader.read(), 5))
        assert says in answer["error"]
        assert says in lab.log("n1")
        writer.close()
    assert await (await lab.client("n1")).read("k") is None


EVENTS = {"mode": "lww", "events": "consensus", "snapshots": 1, "projections": "wait", "retries": "keyed", "hints": True, "repair": 0.2}
SETTINGS = {
    "abd": {},
    "paxos": {"mode": "paxos"},
    "many": {**LWW, **MANY},
    "leases": {"mode": "paxos", "lease": 1.0, "fencing": True, "skew_bound": 1.0, "skew_refuse": True, "compaction": "0.05"},
    "events": {**EVENTS, "compaction": "0.05"},
    "time": {**LWW, "uncertainty": 0.001, "sessions": "all", "removable": True, "grace": 0.1, "trips": True, "compaction": "0.05"},
}


@pytest.mark.slow
@pytest.mark.parametrize("lab", SETTINGS.values(), ids=SETTINGS, indirect=True)
async def test_malformed_messages_neither_stop_a_node_nor_damage_data(lab):
    rng, client = random.Random(7), await lab.client("n1")
    await client.write("kept", 1)
    reader, writer = await asyncio.open_connection(lab.site.listen(lab.site.nodes[0]), PORT)
    ops = (await client.status())["ops"]
    words = '[null,true,-1,1e30,1.5,"","k","lww","gset","paxos","hint","QUORUM","\\ud800",[],[1],{},{"k":1},[[1,"n1",1,1],1,false]]'
    values = [1 << 70, {"amount": 1}, {"amount": 1, "id": "k"}, *json.loads(words)]
    nearly = '[[[9,"n1",1,1]],[[9,"n1",1,1],7],[["a","n1",1,1],7,false],[[9,"n1",1,1],[9,"n1"],7],{"n1":[1]},{"n1":["a","b"]},[1,"a"]]'
    fields = ["key", "name", "value", "element", "old", "new", "ballot", "level", "r", "n", "path", "prefix", "to", "amount", "kind"]
    fields += ["state", "event", "expected", "after", "at_least", "token", "epoch", "change", "context"]
    for _ in range(40):
        for number in range(40):
            some = {name: rng.choice(values) for name in rng.sample(fields, rng.randint(0, len(fields)))}
            if (op := rng.choice(ops)) in ("join", "hint"):
                kind = rng.choice(["lww", "gset", "paxos", "counter", "hint", "event", "snapshot", "siblings"])
                some = {"kind": kind, "key": "kept", "state": rng.choice(json.loads(nearly)), "to": rng.choice(["n1", "n2", "n9"])}
            writer.write(json.dumps({"id": number, "op": op, "cluster": "test", "from": "n2", **some}).encode() + b"\n")
        for _ in range(40):
            assert "id" in json.loads(await asyncio.wait_for(reader.readline(), 10))
    assert await client.read("kept") == 1
    lab.kill("n1")
    lab.start("n1")
    await lab.ready("n1")
    assert await (await lab.client("n1")).read("kept") == 1
    assert "failed, restart the node" not in lab.log("n1") + lab.log("n2") + lab.log("n3")


@pytest.mark.slow
async def test_overlong_line_closes_the_connection_with_an_error(lab, monkeypatch):
    reader, writer = await asyncio.open_connection(lab.site.listen(lab.site.nodes[0]), PORT)
    writer.write(b"x" * ((1 << 26) + 100))
    assert "longer than" in json.loads(await asyncio.wait_for(reader.readline(), 20))["error"]
    writer.close()
    assert await (await lab.client("n1")).read("k") is None


@pytest.mark.parametrize(
    ("given", "nodes", "says"),
    [
        ({"mode": "abd", "r": 1}, 3, "mode abd always uses majorities"),
        ({"n": 4}, 3, "n=4, r=3, w=3 are invalid for 3 nodes"),
        ({"mode": "lww", "w": 4}, 3, "n=3, r=2, w=4 are invalid for 3 nodes"),
        ({"mode": "raft"}, 3, "lww|abd"),
    ],
)
def test_invalid_options_are_refused(tmp_path, given, nodes, says):
    site = LoopbackSite(tmp_path, nodes)

    def configured():
        site.target = QuorumStore(options(**given))
        return site.target.service(site.nodes[0], site)

    with pytest.raises(UsageError) as refused:
        configured()
    assert says in str(refused.value)


def test_client_capabilities_match_the_options():
    assert not missing(QuorumClient, Register) and not missing(QuorumClient, Set) and not missing(QuorumClient, Replica)
    of = {mode: QuorumStore(options(mode=mode)).client_class() for mode in ("lww", "abd", "paxos")}
    assert missing(of["abd"], CasRegister) == ["cas"]  # quorums of registers cannot agree on a cas
    assert not missing(of["paxos"], CasRegister) and not missing(of["lww"], CasRegister)
    assert missing(of["lww"], RemovableSet) == ["remove"]
    assert not missing(QuorumStore(options(mode="lww", removable=True)).client_class(), RemovableSet)
    counters = QuorumStore(options(mode="lww", counters="crdt")).client_class()
    assert not missing(counters, Counter) and missing(counters, Set)


def test_every_file_of_the_node_is_in_the_recipe():
    recipe = QuorumStore(options()).recipe()
    folders = recipe.files["start.py"].parent, recipe.files["abd.py"].parent
    names = [path.name for folder in folders for path in folder.glob("*.py") if path.name != "__init__.py"]
    assert sorted(names) == list(recipe.files)  # also: no name is in both folders
    assert recipe.python and all(path.is_file() for path in recipe.files.values())


async def test_a_second_process_leaves_the_first_ones_folder_alone(lab):
    first = lab.processes.pop("n1")
    try:
        await (await lab.client("n1")).write("k", 1)
        lab.start("n1")
        while "waiting until it exits" not in lab.log("n1"):
            assert lab.processes["n1"].poll() is None
            await asyncio.sleep(0.01)
        assert await (await lab.client("n1")).read("k") == 1
        assert "epoch 2" not in lab.log("n1")
    finally:
        first.kill()
        first.wait()
    await lab.ready("n1")
    assert "epoch 2" in lab.log("n1")
