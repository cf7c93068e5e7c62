"""Tests every partition shape against its definition, for all clusters of up to seven nodes."""

from itertools import combinations, permutations
from random import Random

import pytest

from splitbrain.harness.core.nemesis.fault import View
from splitbrain.nemeses.partition import SHAPES, Partition
from splitbrain.nemeses.schedule.node_selectors import NoNodesSelected
from splitbrain.nemeses.shared import partition_shapes
from splitbrain.nemeses.shared.link_quality import affected_pairs
from tests.nemeses.fake_plane import Plane

CLUSTERS = [[f"n{i}" for i in range(1, n + 1)] for n in range(1, 8)]


def heard(pairs, nodes):
    """Return, for each node, the nodes whose packets it receives, including itself."""
    return {node: {source for source in nodes if (source, node) not in set(pairs)} for node in nodes}


@pytest.mark.parametrize("nodes", CLUSTERS, ids=len)
def test_split_leaves_each_side_whole_and_nothing_between(nodes):
    for size in range(len(nodes) + 1):
        for side in combinations(nodes, size):
            hears = heard(partition_shapes.split(side, nodes), nodes)
            for node in nodes:
                assert hears[node] == {other for other in nodes if (other in side) == (node in side)}


@pytest.mark.parametrize("nodes", CLUSTERS, ids=len)
def test_alone_leaves_each_chosen_node_to_itself(nodes):
    for chosen in combinations(nodes, min(2, len(nodes))):
        hears = heard(partition_shapes.isolate_each(chosen, nodes), nodes)
        assert all(hears[node] == ({node} if node in chosen else set(nodes) - set(chosen)) for node in nodes)


@pytest.mark.parametrize("nodes", CLUSTERS, ids=len)
def test_one_way_silences_the_sources_for_the_destinations_only(nodes):
    hears = heard(partition_shapes.one_way(nodes[:1], nodes[1:]), nodes)
    assert hears[nodes[0]] == set(nodes)
    assert all(hears[node] == set(nodes) - {nodes[0]} for node in nodes[1:])


@pytest.mark.parametrize("nodes", CLUSTERS, ids=len)
def test_bridge_has_one_node_that_everybody_hears(nodes):
    hears = heard(partition_shapes.bridge(nodes), nodes)
    half = set(nodes[1:][: (len(nodes) - 1) // 2])
    assert hears[nodes[0]] == set(nodes)
    for node in nodes[1:]:
        mine = half if node in half else set(nodes[1:]) - half
        assert hears[node] == mine | {nodes[0]}


@pytest.mark.parametrize("nodes", CLUSTERS, ids=len)
def test_in_a_majorities_ring_every_node_hears_a_majority(nodes):
    for seed in range(20):
        order = Random(seed).sample(nodes, len(nodes))
        hears = heard(partition_shapes.majorities_ring(order), nodes)
        size = partition_shapes.majority(len(nodes))
        assert all(node in hears[node] and len(hears[node]) >= size for node in nodes)
        if 3 <= len(nodes) <= 5:  # exact: windows of a ring, all different
            assert all(len(hears[node]) == size for node in nodes)
            assert len({frozenset(seen) for seen in hears.values()}) == len(nodes)


def test_a_ring_of_five_cuts_both_ways_and_of_three_one_way():
    five = set(partition_shapes.majorities_ring(CLUSTERS[4]))
    assert five == {(b, a) for a, b in five}
    three = set(partition_shapes.majorities_ring(CLUSTERS[2]))
    assert len(three) == 3 and not three & {(b, a) for a, b in three}


def test_any_two_majorities_overlap():
    for nodes in CLUSTERS:
        size = partition_shapes.majority(len(nodes))
        assert all(set(a) & set(b) for a in combinations(nodes, size) for b in combinations(nodes, size))
        assert len(nodes) < 2 or any(not set(p[: size - 1]) & set(p[size - 1 : 2 * size - 2]) for p in permutations(nodes, len(nodes)))


async def partitioned(shape, n, targets=(), **params):
    """Inject a Partition with n1 as primary. Return, for each node, the nodes whose packets it receives."""

    async def primaries():
        return ["n1"]

    nodes, plane = CLUSTERS[n - 1], Plane()
    view = View(nodes, {}, primaries, Random(3), 1.0)
    outcome = await Partition().inject(plane, "1", list(targets), {**Partition.params, "shape": shape, **params}, view)
    assert outcome.result == "injected", outcome
    return heard(plane.pairs, nodes)


# (shape, nodes) -> how many nodes each node hears, itself included, in ascending order
HEARD = {
    ("split", 3): [1, 2, 2],
    ("split", 5): [1, 4, 4, 4, 4],
    ("one", 3): [1, 2, 2],
    ("one", 5): [1, 4, 4, 4, 4],
    ("halves", 3): [1, 2, 2],
    ("halves", 5): [2, 2, 3, 3, 3],
    ("majority", 3): [1, 2, 2],
    ("majority", 5): [2, 2, 3, 3, 3],
    ("minority", 3): [1, 2, 2],
    ("minority", 5): [2, 2, 3, 3, 3],
    ("minority-third", 5): [1, 4, 4, 4, 4],
    ("primary", 3): [1, 2, 2],
    ("primary", 5): [1, 4, 4, 4, 4],
    ("alone", 3): [1, 2, 2],
    ("alone", 5): [1, 4, 4, 4, 4],
    ("majorities-ring", 3): [2, 2, 2],
    ("majorities-ring", 5): [3, 3, 3, 3, 3],
    ("bridge", 3): [2, 2, 3],
    ("bridge", 5): [3, 3, 3, 3, 5],
    ("one-way", 3): [2, 2, 3],
    ("one-way", 5): [4, 4, 4, 4, 5],
}


@pytest.mark.parametrize(("shape", "n"), HEARD)
async def test_every_shape_for_three_and_five_nodes(shape, n):
    hears = await partitioned(shape, n)
    assert sorted(len(seen) for seen in hears.values()) == HEARD[shape, n]
    assert all(node in seen for node, seen in hears.items())
    if shape == "primary":
        assert hears["n1"] == {"n1"}


def test_no_shape_is_left_out():
    assert {shape for shape, _ in HEARD} | {"custom"} == set(SHAPES)


async def test_minority_third_of_three_nodes_is_refused():
    with pytest.raises(NoNodesSelected, match="minority-third of 3 nodes"):
        await partitioned("minority-third", 3)


async def test_explicit_nodes_and_pairs_override_random_choice():
    others = {"n3", "n4", "n5"}
    assert await partitioned("alone", 5, ["n1", "n2"]) == {"n1": {"n1"}, "n2": {"n2"}, **dict.fromkeys(others, others)}
    assert await partitioned("one-way", 3, ["n2"], direction="in") == {"n1": {"n1", "n2", "n3"}, "n2": {"n2"}, "n3": {"n1", "n2", "n3"}}
    assert await partitioned("bridge", 3, ["n2"]) == {"n1": {"n1", "n2"}, "n2": {"n1", "n2", "n3"}, "n3": {"n2", "n3"}}
    assert await partitioned("custom", 3, pairs=[["n1", "n3"], ["n1", "gone"]]) == {
        "n1": {"n1", "n2", "n3"},
        "n2": {"n1", "n2", "n3"},
        "n3": {"n2", "n3"},
    }


def test_degraded_pairs_follow_direction_and_explicit_pairs():
    params = {"pairs": [], "direction": "both"}
    assert affected_pairs(["n1"], params, CLUSTERS[2]) == [("n1", "n2"), ("n1", "n3"), ("n2", "n1"), ("n3", "n1")]
    assert affected_pairs(["n1"], {**params, "direction": "out"}, CLUSTERS[2]) == [("n1", "n2"), ("n1", "n3")]
    assert affected_pairs(["n1"], {**params, "direction": "in"}, CLUSTERS[2]) == [("n2", "n1"), ("n3", "n1")]
    assert len(affected_pairs([], params, CLUSTERS[2])) == 6  # nobody named: all links
    assert affected_pairs(["n1"], {**params, "pairs": [["n3", "n2"], ["n3", "n9"]]}, CLUSTERS[2]) == [("n3", "n2")]
