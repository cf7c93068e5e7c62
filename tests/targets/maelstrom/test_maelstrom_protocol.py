"""Behaviour of Maelstrom that nodes may rely on: message envelopes, null for empty lists, timing, and log options."""

import asyncio
import json

import pytest

from splitbrain.harness.core.errors import Indefinite
from splitbrain.harness.core.protocols.site import Access, Node
from splitbrain.harness.history.read import read_history
from splitbrain.targets.maelstrom import client
from tests.harness.runs import find_only_run, splitbrain
from tests.targets.maelstrom.maelstrom_runs import NODES, run


class ScriptedNetwork:
    """A network whose node answers every request with these fields."""

    def __init__(self, fields):
        self.fields, self.problems, self.clients = fields, [], {}

    def new_client(self, on_answer):
        self.clients["c1"] = on_answer
        return "c1"

    def new_answer(self):
        return asyncio.get_running_loop().create_future()

    def send(self, src, dest, line, body):
        asked = json.loads(body)
        self.clients[src](json.dumps({"type": f"{asked['type']}_ok", "in_reply_to": asked["msg_id"], **self.fields}).encode())

    def problem(self, node, kind, says):
        self.problems.append(kind)


def call_client(kind, call, network):
    async def call_once():
        one = kind(Access(Node("n1", 0), None, {}, 1.0), network)
        await one.open()
        return await call(one)

    return asyncio.run(call_once())


@pytest.mark.parametrize(
    ("kind", "call", "fields", "result"),
    [
        (client.Broadcast, lambda one: one.elements("s"), {"messages": None}, []),
        (client.GSet, lambda one: one.elements("s"), {"value": None}, []),
        (client.Kafka, lambda one: one.poll(), {"msgs": None}, {}),
        (client.Kafka, lambda one: one.poll(), {"msgs": {"1": None, "2": [[0, 7]]}}, {"2": [(0, 7)]}),
        (client.Kafka, lambda one: one.assign(["log1"]), {"offsets": None}, None),
        (client.Txn, lambda one: one.txn([["r", "l1", None]]), {"txn": [["r", 1, None]]}, [["r", "l1", None]]),
    ],
)
def test_null_is_an_empty_list_or_object(kind, call, fields, result):
    network = ScriptedNetwork(fields)
    assert (call_client(kind, call, network), network.problems) == (result, [])


@pytest.mark.parametrize(
    ("kind", "call", "fields"),
    [
        (client.Broadcast, lambda one: one.elements("s"), {}),
        (client.Counter, lambda one: one.value("s"), {"value": None}),
        (client.Txn, lambda one: one.txn([["r", "l1", None]]), {"txn": None}),
    ],
)
def test_other_missing_answers_still_break_the_protocol(kind, call, fields):
    network = ScriptedNetwork(fields)
    with pytest.raises(Indefinite):
        call_client(kind, call, network)
    assert network.problems == ["wrong-answer"]


@pytest.mark.cluster
@pytest.mark.slow
def test_strictly_typed_node_is_valid_and_its_logs_are_shown(tmp_path):
    line = ["-w", "broadcast", "--bin", NODES / "strict.py", "--nodes", "solo", "--time-limit", 2, "--rate", 8, "--settle", 1]
    done = splitbrain("maelstrom", "test", *line, "--test-count", 2, "--seed", 3, "--log-stderr", "--log-net-recv", "--store", tmp_path)
    assert (done.returncode, done.stdout.count("VALID")) == (0, 2), done.stdout + done.stderr[-500:]
    lines = done.stderr.splitlines()
    assert sum(line.startswith("solo ") and line.endswith("got init") for line in lines) == 2
    assert any(line.startswith('net-recv {"id":') for line in lines) and "net-send" not in done.stderr


@pytest.mark.slow
@pytest.mark.cluster
def test_explored_messages_have_ids(tmp_path):
    line = ["-w", "broadcast", "--bin", NODES / "strict.py", "--node-count", 1, "--explore", 2, "--loss", 0, "--seed", 1]
    done = splitbrain("maelstrom", "test", *line, "--store", tmp_path)
    assert done.returncode == 0, done.stdout + done.stderr


@pytest.mark.cluster
@pytest.mark.slow
def test_rate_zero_sends_no_request_and_gives_unknown(tmp_path):
    code, results, _ = run(tmp_path, "lin-kv", NODES / "strict.py", "--node-count", 1, "--time-limit", 1, "--rate", 0)
    assert (code, results["valid"]) == (2, "unknown") and "--healthy" not in results["reason"]
    assert not any(op.is_client for op in read_history(find_only_run(tmp_path)).ops)


@pytest.mark.cluster
@pytest.mark.slow
def test_a_counter_that_trusts_one_read_of_seq_kv_is_caught(tmp_path):
    # The bug cannot show if every node reads after the last add, which is unlikely with this many nodes.
    code, results, _ = run(tmp_path, "g-counter", NODES / "counter.py", "--node-count", 10, "--time-limit", 2, "--rate", 100, "stale")
    assert code == 1 and "counter-out-of-bounds" in results["counts"]


@pytest.mark.cluster
@pytest.mark.slow
def test_node_that_lost_last_request_is_not_reported_as_hung(tmp_path):
    code, results, _ = run(tmp_path, "broadcast", NODES / "strict.py", "--node-count", 1, "--time-limit", 4, "--rate", 100, "drops")
    assert code == 0, results["anomalies"]
