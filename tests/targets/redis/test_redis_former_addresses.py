"""A node of a Redis Cluster is stuck, and not slow, once every other node has left the address at which it is known."""

import asyncio
from types import SimpleNamespace

import pytest

import splitbrain as sb
from splitbrain.harness.check.remedies.repairs import list_repairs
from splitbrain.harness.run.watchers.absent_node import AbsentNode
from splitbrain.targets.redis import topology
from splitbrain.targets.redis.former_addresses import LOST_PEERS, has_lost_peers

FIRST = ("10.0.0.2", "10.0.0.3", "10.0.0.4")
ROTATED = ("10.0.0.3", "10.0.0.4", "10.0.0.2")
OLD_N2 = "b 10.0.0.3:7102@17102 master,fail? - 1 1 2 disconnected 5461-10922"
OLD_N3 = "c 10.0.0.4:7103@17103,r3 slave a 1 1 1 disconnected"


def ask_first_node(monkeypatch, present, peers, ports):
    async def ask(access, *words):
        return "\n".join(["a 10.0.0.2:7101@17101 myself,master - 0 0 1 connected 0-5460", *peers])

    monkeypatch.setattr(topology, "ask", ask)
    instances = [sb.Instance("Redis", addresses=(first,), ports={"client": port}) for first, port in zip(FIRST, ports, strict=True)]
    nodes = [sb.Node(f"n{index + 1}", index, instance=instance) for index, instance in enumerate(instances)]
    site = SimpleNamespace(nodes=nodes, list_addresses=lambda node: [present[node.index]])
    return asyncio.run(has_lost_peers(sb.Access(nodes[0], site, {}, 1.0)))


@pytest.mark.parametrize(
    ("present", "peers", "is_lost"),
    [
        (ROTATED, [OLD_N2, OLD_N3], True),
        (ROTATED, [OLD_N2.replace("disconnected", "connected"), OLD_N3], True),  # its attempt to connect gets no answer
        (ROTATED, [OLD_N2, "c :0@0 slave,noaddr a 1 1 1 disconnected"], True),
        (ROTATED, [OLD_N2, "c 10.0.0.2:7103@17103 slave a 0 1 1 connected"], False),
        (ROTATED, ["b 192.0.2.1:7102@17102 master - 1 1 2 disconnected", OLD_N3], False),  # an announced address
        (("10.0.0.2", "10.0.0.4", "10.0.0.3"), [OLD_N2, OLD_N3], False),  # the others can still find this node
        (FIRST, [OLD_N2, OLD_N3], False),  # they are only down
    ],
)
def test_only_a_node_that_nothing_can_reunite_has_lost_its_peers(monkeypatch, present, peers, is_lost):
    assert ask_first_node(monkeypatch, present, peers, ports=(7101, 7102, 7103)) is is_lost


@pytest.mark.parametrize(("present", "is_lost"), [(ROTATED, False), (("10.0.0.5", "10.0.0.6", "10.0.0.7"), True)])
def test_nodes_with_one_port_that_swap_addresses_can_find_each_other(monkeypatch, present, is_lost):
    assert ask_first_node(monkeypatch, present, [OLD_N2, OLD_N3], ports=(6379,) * 3) is is_lost


def test_no_wait_cures_that_and_the_fix_is_known():
    node = AbsentNode(frozenset(), None)
    node.note(LOST_PEERS, [])
    error = node.find_repeated_error()
    assert error.is_lasting
    assert ["ipv4_address" in repair.action for repair in list_repairs() if repair.line.search(error.line)] == [True]
