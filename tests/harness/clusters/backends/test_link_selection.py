"""Tests which links a fault affects when nodes share a network namespace or have none of their own. No cluster."""

from types import SimpleNamespace

import pytest

from splitbrain.harness.clusters.backends.link_selection import dependent_nodes, select_links, select_networks
from splitbrain.harness.clusters.docker.facts.shared_namespaces import NodeSharedNamespaces, SharedNamespaces
from splitbrain.harness.core.errors import Unsupported
from splitbrain.harness.core.protocols.cluster import HostDefaults
from splitbrain.harness.core.protocols.optional import with_defaults
from splitbrain.harness.core.protocols.site import Node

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


async def test_node_on_the_host_network_is_skipped_and_reported():
    found = await select_links(both_ways(["n2"], ["n3", "n9"]), places_of())
    assert found.pairs == [("n2", "n3"), ("n3", "n2")] and set(found.places) == {"n2", "n3"}
    assert found.annotate({"in_place": True}) == {"in_place": True, "left_whole": {"n9": ON_HOST}}


async def test_fault_is_refused_if_no_link_can_be_affected():
    with pytest.raises(Unsupported, match=f"^n9: {ON_HOST}$"):
        await select_links(both_ways(["n9"], ["n2", "n3"]), places_of())
    near = places_of(n2=["n3"], n3=["n2"])
    with pytest.raises(Unsupported, match="n2: it shares a network namespace with n3"):
        await select_links([("n2", "n3")], near)


async def test_pairs_without_a_common_network_are_skipped():
    """A proxy is in front, a database behind, and a server between them. n5 is down and has no address."""
    layers = places_of({"n1": ["front"], "n2": ["front", "back"], "n3": ["back"], "n5": []})
    found = await select_links(both_ways(["n3"], ["n1", "n2", "n5"]), layers)
    assert found.pairs == sorted(both_ways(["n3"], ["n2", "n5"])) and not found.left_whole
    with pytest.raises(Unsupported, match=r"^n1 and n3 share no network, so there is no link between them$"):
        await select_links(both_ways(["n3"], ["n1"]), layers)


async def test_nodes_in_one_namespace_are_isolated_together():
    near = places_of(n2=["n3"], n3=["n2"])
    found = await select_links(both_ways(["n2"], ["n3", "n4"]), near)
    assert found.pairs == sorted(both_ways(["n2", "n3"], ["n4"]))
    assert found.along == {"n2": ["n3"]} and not found.left_whole
    assert (await select_links([("n4", "n2")], near)).pairs == [("n4", "n2"), ("n4", "n3")]  # even though n3 was not requested


async def test_non_node_in_the_same_namespace_is_reported():
    found = await select_links([("n1", "n2")], places_of())
    assert found.annotate({})["along"] == {"n1": ["proxy"]}


async def test_whole_network_fault_affects_all_nodes_in_the_namespace():
    found = await select_networks(["n2", "n9"], places_of(n2=["n3"], n3=["n2"]))
    assert set(found.places) == {"n2", "n3"} and found.annotate({}) == {"left_whole": {"n9": ON_HOST}, "along": {"n2": ["n3"]}}
    with pytest.raises(Unsupported, match=ON_HOST):
        await select_networks(["n9"], places_of())


def shared_namespaces():
    """Return web with a proxy in its network and a debugger in the proxy's pid namespace, and db with a non-node probe in its network."""
    bonds = SharedNamespaces(network={"proxy": "web", "probe": "db"}, processes={"debug": "proxy"})
    return NodeSharedNamespaces([Node(f"n{i + 1}", i, label=name) for i, name in enumerate(("web", "proxy", "debug", "db"))], bonds)


def test_namespace_groups_and_neighbours_are_found():
    found = shared_namespaces()
    assert found.groups == [["n3", "n2", "n1"]]
    assert found.neighbours("n1") == (["n2"], []) and found.neighbours("n4") == ([], ["probe"])
    made = NodeSharedNamespaces([Node("n1", 0)], SharedNamespaces())  # containers of a run's own have no labels
    assert made.groups == [] and made.neighbours("n1") == ([], []) and made.fall_with(["n1"]) == ({}, {})


def test_dependent_containers_are_found():
    host = SimpleNamespace(fall_with=shared_namespaces().fall_with)
    whys = {"n2": "it shares the network namespace of web", "n3": "it shares the process namespace of proxy"}
    assert dependent_nodes(host, ["n1"]) == whys
    assert dependent_nodes(host, ["n1", "n2"]) == {"n3": whys["n3"]} and dependent_nodes(host, ["n3"]) == {}
    with pytest.raises(Unsupported, match=r"probe would also be stopped \(it shares the network namespace of db\), but it is not a node"):
        dependent_nodes(host, ["n4"])
    assert dependent_nodes(with_defaults(SimpleNamespace(), HostDefaults), ["n1"]) == {}
