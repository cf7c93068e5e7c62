"""Tests which links a fault affects when nodes share a network namespace or have none of their own. No cluster."""

from types import SimpleNamespace

import pytest

from splitbrain.harness.clusters.docker.bonds import Bonds, NodeBonds
from splitbrain.harness.errors import Unsupported
from splitbrain.harness.planes.linked import fall_with, linked, linked_nodes
from splitbrain.harness.target import Node

ON_HOST = "it uses the network of its host"


def places_of(networks=None, **nodes):
    """Return a function that locates fake nodes. `nodes` gives each one's neighbours, and `networks` its networks.

    n1 shares its namespace with a container that is not a node, and n9 is on its host's network.
    """

    async def find(wanted):
        found = {}
        for node in wanted:
            mates = nodes.get(node, ())
            on = [(network, f"10.0.0.{node[1:]}") for network in (networks or {}).get(node, ["net"])]
            besides = ["proxy"] if node == "n1" else []
            found[node] = {"not_its": ON_HOST if node == "n9" else "", "mates": mates, "besides": besides, "addresses": on}
        return found

    return find


def both_ways(side, rest):
    return [pair for a in side for b in rest for pair in ((a, b), (b, a))]


async def test_those_that_can_be_cut_are_and_the_other_is_named():
    found = await linked(both_ways(["n2"], ["n3", "n9"]), places_of())
    assert found.pairs == [("n2", "n3"), ("n3", "n2")] and set(found.places) == {"n2", "n3"}
    assert found.annotate({"in_place": True}) == {"in_place": True, "left_whole": {"n9": ON_HOST}}


async def test_where_none_can_be_cut_it_is_refused_with_the_reason():
    with pytest.raises(Unsupported, match=f"^n9: {ON_HOST}$"):
        await linked(both_ways(["n9"], ["n2", "n3"]), places_of())
    near = places_of(n2=["n3"], n3=["n2"])
    with pytest.raises(Unsupported, match="n2: it shares a network with n3"):
        await linked([("n2", "n3")], near)


async def test_who_shares_no_network_has_no_link_that_would_have_to_be_cut():
    """A proxy is in front, a database behind, and a server between them. n5 is down and has no address."""
    layers = places_of({"n1": ["front"], "n2": ["front", "back"], "n3": ["back"], "n5": []})
    found = await linked(both_ways(["n3"], ["n1", "n2", "n5"]), layers)
    assert found.pairs == sorted(both_ways(["n3"], ["n2", "n5"])) and not found.left_whole
    with pytest.raises(Unsupported, match=r"^n1 and n3 share no network, so there is no link between them$"):
        await linked(both_ways(["n3"], ["n1"]), layers)


async def test_neighbours_are_cut_together_and_not_from_each_other():
    near = places_of(n2=["n3"], n3=["n2"])
    found = await linked(both_ways(["n2"], ["n3", "n4"]), near)
    assert found.pairs == sorted(both_ways(["n2", "n3"], ["n4"]))
    assert found.along == {"n2": ["n3"]} and not found.left_whole
    assert (await linked([("n4", "n2")], near)).pairs == [("n4", "n2"), ("n4", "n3")]  # even though n3 was not requested


async def test_a_neighbour_that_is_no_node_is_named():
    found = await linked([("n1", "n2")], places_of())
    assert found.annotate({})["along"] == {"n1": ["proxy"]}


async def test_what_strikes_a_whole_network_strikes_all_in_it():
    found = await linked_nodes(["n2", "n9"], places_of(n2=["n3"], n3=["n2"]))
    assert set(found.places) == {"n2", "n3"} and found.annotate({}) == {"left_whole": {"n9": ON_HOST}, "along": {"n2": ["n3"]}}
    with pytest.raises(Unsupported, match=ON_HOST):
        await linked_nodes(["n9"], places_of())


def near():
    """Return web with a proxy in its network and a debugger in the proxy's pid namespace, and db with a non-node probe in its network."""
    bonds = Bonds(network={"proxy": "web", "probe": "db"}, processes={"debug": "proxy"})
    return NodeBonds([Node(f"n{i + 1}", i, label=name) for i, name in enumerate(("web", "proxy", "debug", "db"))], bonds)


def test_who_lives_together():
    found = near()
    assert found.groups == [["n3", "n2", "n1"]]
    assert found.neighbours("n1") == (["n2"], []) and found.neighbours("n4") == ([], ["probe"])
    made = NodeBonds([Node("n1", 0)], Bonds())  # containers of a run's own have no labels
    assert made.groups == [] and made.neighbours("n1") == ([], []) and made.fall_with(["n1"]) == ({}, {})


def test_who_ends_with_whom():
    host = SimpleNamespace(fall_with=near().dependents)
    whys = {"n2": "it shares the network of web", "n3": "it shares the process namespace of proxy"}
    assert fall_with(host, ["n1"]) == whys
    assert fall_with(host, ["n1", "n2"]) == {"n3": whys["n3"]} and fall_with(host, ["n3"]) == {}
    with pytest.raises(Unsupported, match="probe would end too: it shares the network of db, but it is not a node"):
        fall_with(host, ["n4"])
    assert fall_with(SimpleNamespace(), ["n1"]) == {}
