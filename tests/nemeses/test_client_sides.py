"""Tests which nodes the clients reach in each partition, and how schedules validate, record and replay that."""

import tomllib
from random import Random

import pytest

from splitbrain.harness.core.decisions.aliases import Aliases
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.nemesis.fault import View
from splitbrain.harness.core.op import INVOKE, OK, Op
from splitbrain.nemeses.clients import Clients
from splitbrain.nemeses.partition import Partition
from tests.nemeses.fake_plane import Plane
from tests.nemeses.schedule_drivers import driver

NODES = ["n1", "n2", "n3"]
ALL = "all clients"


async def no_primaries():
    return ()


async def blocked_pairs(fault, targets, **params):
    """Inject the fault and return the pairs that it blocks."""
    plane = Plane()
    outcome = await fault.inject(plane, "1", targets, {**fault.params, **params}, View(NODES, {}, no_primaries, Random(1), 1.0))
    assert outcome.result == "injected", outcome
    return plane.pairs


def reached(pairs, clients=ALL):
    """Return (the nodes that get the clients' requests, the nodes whose answers arrive)."""
    return [n for n in NODES if (clients, n) not in pairs], [n for n in NODES if (n, clients) not in pairs]


@pytest.mark.parametrize(
    ("params", "requests", "answers"),
    [
        ({}, "123", "123"),
        ({"clients_with": "target"}, "1", "1"),
        ({"clients_with": "others"}, "23", "23"),
        ({"clients_with": "target", "shape": "alone"}, "1", "1"),
        ({"clients_with": "target", "shape": "one-way"}, "1", "123"),  # what this side sends is lost
        ({"clients_with": "others", "shape": "one-way"}, "123", "23"),
        ({"clients_with": "target", "shape": "one-way", "direction": "in"}, "123", "1"),
    ],
)
async def test_clients_with_puts_clients_on_one_side(params, requests, answers):
    pairs = await blocked_pairs(Partition(), ["n1"], **params)
    assert ["".join(node[1] for node in found) for found in reached(pairs)] == [requests, answers]
    assert [pair for pair in pairs if ALL not in pair] == await blocked_pairs(Partition(), ["n1"], **{**params, "clients_with": "all"})


async def test_clients_can_stay_with_their_own_nodes_in_every_shape():
    for shape in ("split", "bridge", "majorities-ring"):
        pairs = await blocked_pairs(Partition(), ["n1"], shape=shape, clients_with="own")
        for home in NODES:
            whole = [node for node in NODES if (home, node) not in pairs], [node for node in NODES if (node, home) not in pairs]
            assert reached(pairs, f"clients of {home}") == whole


async def test_clients_fault_drops_requests_answers_or_both():
    assert reached(await blocked_pairs(Clients(), ["n1"])) == (["n2", "n3"], ["n2", "n3"])
    assert reached(await blocked_pairs(Clients(), ["n1"], lost="requests")) == (["n2", "n3"], NODES)
    assert reached(await blocked_pairs(Clients(), ["n1"], lost="answers")) == (NODES, ["n2", "n3"])
    assert await blocked_pairs(Clients(), [], pairs=[["clients of n2", "n1"]]) == [("clients of n2", "n1")]


@pytest.mark.parametrize(
    ("line", "says"),
    [
        ('fault = "partition"\nshape = "bridge"\nclients_with = "target"', "does not have two sides"),
        ('fault = "partition"\nclients_with = "me"', "clients_with = 'me' is not a valid value"),
        ('fault = "partition"\nshape = "custom"\npairs = [["n1", "n2"]]\nclients_with = "own"', "list clients in pairs"),
        ('fault = "partition"\nshape = "custom"\npairs = [["clients of n9", "n1"]]', "'clients of n9' is not a node"),
        ('fault = "partition"\nshape = "custom"\npairs = [["all clients", "clients of n1"]]', "no link to each other"),
        ('fault = "delay"\npairs = [["all clients", "n1"]]', "affects only links between nodes"),
        ('fault = "clients"\npairs = [["n1", "n2"]]', "are both nodes"),
        ('fault = "clients"\nlost = "nothing"', "lost = 'nothing' is not a valid value"),
    ],
)
def test_invalid_client_partition_is_refused_with_a_hint(tmp_path, line, says):
    with pytest.raises(UsageError) as refused:
        driver(tmp_path, f'[[line]]\nat = "1s"\n{line}')
    assert says in str(refused.value) and refused.value.way_out


def test_schedule_reports_whether_it_may_block_clients(tmp_path):
    line = '[[line]]\nat = "1s"\nfault = "partition"\n'
    assert not driver(tmp_path, line).cuts_clients and not driver(tmp_path, nemesis=["partition", "kill"]).cuts_clients
    assert driver(tmp_path, f'{line}clients_with = "all|others"').cuts_clients
    assert driver(tmp_path, f'{line}shape = "custom"\npairs = [["n1", "all clients"]]').cuts_clients
    assert driver(tmp_path, nemesis=["clients"]).cuts_clients


def test_client_pairs_accept_the_users_node_names(tmp_path):
    known = [Aliases("n1", "shop_redis_1", "redis"), Aliases("n2", "shop_web_1", "clients")]
    line = '[[line]]\nat = "1s"\nfault = "partition"\nshape = "custom"\npairs = [["clients of shop_redis_1", "clients"]]'
    assert driver(tmp_path, line, known=known).lines[0].params["pairs"] == [["clients of n1", "n2"]]


@pytest.mark.parametrize("fault", ["partition", "clients"])
def test_blocked_client_pairs_are_recorded_and_replayed(tmp_path, fault):
    made = driver(tmp_path, f'[[line]]\nat = "1s"\nfault = "{fault}"\ntarget = "n1"')
    pairs = [["all clients", "n1"], ["n1", "all clients"]]
    value = {"line": 0, "target": "n1", "params": dict(made.lines[0].params)}
    begun = Op(0, 10**9, "nemesis:0", INVOKE, fault, value)
    text = made.recorded([begun, Op(1, 2 * 10**9, "nemesis:0", OK, fault, {**value, "nodes": ["n1"], "pairs": pairs})], 0)
    assert tomllib.loads(text)["line"][0]["pairs"] == pairs
    again = driver(tmp_path, text)
    assert again.lines[0].params["pairs"] == pairs and again.cuts_clients


def test_early_timeouts_are_recorded_and_replayed(tmp_path):
    made = driver(tmp_path, '[[line]]\nat = "1s"\nfault = "partition"\ntarget = "n1"\nclient_timeout = "40ms"')
    value = {"line": 0, "target": "n1", "params": dict(made.lines[0].params)}
    done = Op(1, 2 * 10**9, "nemesis:0", OK, "partition", {**value, "nodes": ["n1"], "pairs": [["n1", "n2"], ["n2", "n1"]]})
    text = made.recorded([Op(0, 10**9, "nemesis:0", INVOKE, "partition", value), done], 0)
    assert driver(tmp_path, text).lines[0].params["client_timeout"] == 0.04
