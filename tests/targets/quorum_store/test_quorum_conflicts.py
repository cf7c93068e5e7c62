"""Tests quorum_store's patterns for concurrent writes and causality: siblings, observed-remove sets and causal delivery."""

import asyncio
import json
import random

import pytest

from splitbrain.harness.core.errors import Definite
from splitbrain.targets.quorum_runtime.quorum import Failure
from splitbrain.targets.quorum_store import QuorumStore
from splitbrain.targets.quorum_store.client import PORT
from splitbrain.targets.quorum_store.node import kind_causal, kind_siblings
from testkit.lab import Lab, Links, LossySite
from tests.targets.nodes_in_memory import InMemoryNodes, call_node, make_lossy_cluster
from tests.targets.quorum_store.quorum_helpers import wait_for_local_value, with_options

pytestmark = [pytest.mark.cluster, pytest.mark.timing]


@pytest.fixture
async def lab(tmp_path, request):
    made = Lab(QuorumStore, LossySite(tmp_path), **request.param)
    made.links = Links(made.site, PORT)
    await made.links.open()
    made.start()
    await made.ready()
    yield made
    made.kill()
    made.links.close()


class ReferenceReplica:
    """A reference model of dotted version vectors: the writes that a replica knows, each with all that its writer had seen."""

    def __init__(self, writes=frozenset()):
        self.writes = writes  # {(value or None, frozenset of writes seen)}

    def values(self):
        seen = {write for _, before in self.writes for write in before}
        return sorted(value for value, _ in self.writes - seen if value is not None)


@pytest.mark.parametrize("seed", range(30))
def test_siblings_are_the_writes_that_no_other_write_had_seen(seed):
    """Runs 60 steps on three replicas. Of every six, one writes with the newest context, one with an old one, one removes, three merge."""
    rng = random.Random(seed)
    states, known = [kind_siblings.EMPTY] * 3, [ReferenceReplica()] * 3
    read = [({}, frozenset())]  # contexts that clients hold
    most = 0
    for value in range(60):
        here, there = rng.sample(range(3), 2)
        act = rng.choice(["fresh", "old", "join", "join", "join", "remove"])
        if act == "join":
            states[here] = kind_siblings.join(states[here], states[there])
            known[here] = ReferenceReplica(known[here].writes | known[there].writes)
        else:
            read.append((states[there]["seen"], known[there].writes))
            context, before = read[-1] if act == "fresh" else rng.choice(read)
            if act == "remove":
                states[here] = kind_siblings.join(states[here], kind_siblings.erase(context))
                known[here] = ReferenceReplica(known[here].writes | before | {(None, before)})
            else:
                states[here] = kind_siblings.write(states[here], f"n{here}", value, context)
                known[here] = ReferenceReplica(known[here].writes | before | {(value, before)})
        assert sorted(kind_siblings.show(states[here])) == known[here].values()
        most = max(most, len(states[here]["versions"]))
    assert most > 1, "no writes met"
    one, two, three = states
    join = kind_siblings.join
    assert join(one, join(two, three)) == join(join(three, one), two) == join(join(three, join(one, two)), one)


def test_causal_cell_keeps_the_last_value_and_both_clocks():
    one, two = [[5, "n1", 1, 1], "a", {"n1": 3}], [[5, "n2", 1, 1], "b", {"n2": 1, "n1": 1}]
    assert kind_causal.join(one, two) == kind_causal.join(two, one) == [two[0], "b", {"n1": 3, "n2": 1}]


INVALID_NUMBERS = (1.5, True, -1, "1")


async def test_invalid_clock_is_never_stored(tmp_path):
    node = InMemoryNodes(tmp_path, 3, {"mode": "lww", "siblings": "vectors", "causal": True}).servers["n1"].node
    wrong = [("siblings", {"seen": {"n1": number}, "versions": {}}) for number in INVALID_NUMBERS]
    wrong += [("causal", [[9, "n2", 1, 1], "a", {"n1": number}]) for number in INVALID_NUMBERS]
    wrong += [("siblings", {"seen": {"n1": 1}, "versions": {"n1 2": "a"}})]  # n1 would give this number again
    for kind, state in wrong:
        with pytest.raises(TypeError):
            await node.as_replica({"op": "join", "kind": kind, "key": "k", "state": state})
        assert not node.cells.states[kind]
    for number in INVALID_NUMBERS:
        with pytest.raises(TypeError):
            await node.as_replica({"op": "changes", "from": "n2", "seen": {"n1": number}, "states": {}})


async def test_context_of_another_key_is_refused(tmp_path):
    nodes = make_lossy_cluster(tmp_path, random.Random(1), loss=0.0, siblings="vectors", fsync="always")
    for value in range(3):
        await call_node(nodes["n1"], "replace", key="other", value=value)
    other = (await call_node(nodes["n1"], "siblings", key="other"))["context"]
    await call_node(nodes["n1"], "replace", key="k", value="a")
    with pytest.raises(Failure, match="which no read of 'k' returned") as refused:  # it would cover this write of n1, and its next two
        await call_node(nodes["n2"], "replace", key="k", value="b", context=other)
    assert refused.value.definite
    await call_node(nodes["n1"], "replace", key="k", value="c")
    assert (await call_node(nodes["n3"], "siblings", key="k", level="ALL"))["values"] == ["a", "c"]


async def answer_to(lab, request, node=0):
    reader, writer = await asyncio.open_connection(lab.site.listen(lab.site.nodes[node]), PORT)
    writer.write(json.dumps({"id": 1, **request}).encode() + b"\n")
    answer = json.loads(await asyncio.wait_for(reader.readline(), 10))
    writer.close()
    return answer


@with_options(siblings="vectors")
async def test_concurrent_carts_are_merged_and_a_write_replaces_what_it_had_read(lab):
    clients = [await lab.client(f"n{i % 3 + 1}") for i in range(9)]
    await asyncio.gather(*(client.add("cart", i) for i, client in enumerate(clients)))
    assert sorted(await clients[0].elements("cart", ext={"level": "ALL"})) == list(range(9))
    both = {"key": "k", "level": "ALL"}
    for value in ("a", "b"):  # neither had read anything
        assert "error" not in await answer_to(lab, {"op": "replace", "value": value, **both})
    found = (await answer_to(lab, {"op": "siblings", **both}, node=2))["value"]
    assert sorted(found["values"]) == ["a", "b"]
    await answer_to(lab, {"op": "replace", "value": "ab", "context": found["context"], **both}, node=1)
    assert (await answer_to(lab, {"op": "siblings", **both}))["value"]["values"] == ["ab"]


@with_options(siblings="vectors")
async def test_invalid_context_and_too_many_siblings_are_refused(lab):
    for seen in ([1], {"n9": 1}, {"n1": "x"}, {"n1": -1}, {"n1": True}):
        answer = await answer_to(lab, {"op": "replace", "key": "k", "value": 1, "context": {"key": "k", "seen": seen}})
        assert answer["definite"] and "which this cluster never returned" in answer["error"]
    for context in ([1], "k", {"n1": 1}, {"key": "l", "seen": {}}):
        answer = await answer_to(lab, {"op": "replace", "key": "k", "value": 1, "context": context})
        assert answer["definite"] and "which no read of 'k' returned" in answer["error"]
    assert "not a string" in (await answer_to(lab, {"op": "siblings", "key": 5}))["error"]
    answers = [await answer_to(lab, {"op": "replace", "key": "k", "value": i}) for i in range(25)]
    assert [("error" in answer) for answer in answers] == [False] * 20 + [True] * 5
    assert "20 siblings exist" in answers[-1]["error"] and "refused: 20 siblings exist" in lab.log("n1")
    assert "refused: seen is {'n9': 1}" in lab.log("n1")
    assert len((await answer_to(lab, {"op": "siblings", "key": "k"}))["value"]["values"]) == 20


@with_options(removable=True, adds_win=True, repair=0.2)
async def test_an_add_wins_over_a_remove_that_has_not_seen_it(lab):
    here, there = await lab.client("n1"), await lab.client("n3")
    for element in (1, 2):
        await here.add("s", element, ext={"level": "ALL"})
    lab.links.isolate("n3")
    await here.remove("s", 1)
    await here.remove("s", 2)
    await there.add("s", 2)
    lab.links.cut = set()
    for client, node in ((here, "n1"), (there, "n3")):
        assert await wait_for_local_value(lab, node, "s\x001", []) == []
        assert await wait_for_local_value(lab, node, "s\x002", [2]) == [2]
        assert await client.elements("s") == [2]


@pytest.mark.slow
@pytest.mark.parametrize("lab", [{"mode": "lww", "causal": True}], indirect=True)
async def test_write_is_never_visible_before_its_dependency(lab):
    sessions = {name: {} for name in ("asks", "answers", "reads")}

    async def at(node, who):
        client = await lab.client(node)
        client.access = client.access._replace(session=sessions[who])
        return client

    lab.links.cut = {("n1", "n3"), ("n3", "n1")}  # what n1 says reaches n3 by way of n2 alone
    await (await at("n1", "asks")).write("question", "why?")
    assert await wait_for_local_value(lab, "n2", "question", "why?") == "why?"
    answering = await at("n2", "answers")
    assert await answering.read("question") == "why?"
    lab.links.isolate("n3")
    await answering.write("answer", "because")
    with pytest.raises(Definite, match="not yet have everything that the session"):
        await (await at("n3", "answers")).read("question")
    assert await (await at("n3", "reads")).read("answer") is None
    lab.kill("n1")
    lab.start("n1")
    await lab.ready("n1")
    lab.links.cut = {("n1", "n3"), ("n3", "n1")}
    assert await wait_for_local_value(lab, "n3", "answer", "because") == "because"
    assert await (await at("n3", "reads")).read("question") == "why?"
    await (await at("n1", "answers")).write("answer", "because of n1")  # after a restart its writes still count on
    assert await wait_for_local_value(lab, "n3", "answer", "because of n1") == "because of n1"
    assert "this cluster never returned" in (await answer_to(lab, {"op": "read", "key": "k", "after": {"n1": 1.5}}))["error"]
    wrong = {"op": "changes", "cluster": "test", "from": "n2", "seen": {}, "states": {"question": [1, 2]}}
    assert "not a valid state of kind causal" in (await answer_to(lab, wrong))["error"]
    assert await (await at("n1", "reads")).read("question") == "why?"
