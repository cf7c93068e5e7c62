"""Tests that selectors count co-located nodes as one, and choose ineligible nodes only if there are no others."""

from random import Random

import pytest

from splitbrain.harness.fault import View
from splitbrain.nemeses.schedule.targets import NoTarget, resolve

pytestmark = pytest.mark.cluster

NODES = ["n1", "n2", "n3", "n4", "n5", "n6"]


def view(seed=1, **more):
    async def no_primaries():
        return ()

    return View(NODES, dict.fromkeys(NODES, "db"), no_primaries, Random(seed), 1.0)._replace(**more)


PODS = {"together": [["n1", "n4"], ["n2", "n5"], ["n3", "n6"]]}  # each with its sidecar


@pytest.mark.parametrize("seed", range(5))
async def test_a_minority_of_nodes_with_sidecars_is_no_majority(seed):
    selected = await resolve("minority", view(seed, **PODS))
    assert len(selected) == 2 and selected in [["n1", "n4"], ["n2", "n5"], ["n3", "n6"]]
    assert len(await resolve("majority", view(seed, **PODS))) == 4
    assert len(await resolve("one of others of n1", view(seed, **PODS))) in (1, 2)
    assert await resolve("all", view(seed, **PODS)) == NODES and await resolve("n4", view(seed, **PODS)) == ["n4"]


@pytest.mark.parametrize("seed", range(5))
async def test_whose_links_are_not_its_own_is_drawn_last(seed):
    assert await resolve("halves", view(seed, linkless=frozenset(NODES[2:]))) in (["n1"], ["n2"])
    assert len(await resolve("halves", view(seed, linkless=frozenset(NODES[1:])))) == 3  # one eligible node has no half, so all nodes count


@pytest.mark.parametrize("seed", range(5))
async def test_who_stands_apart_is_struck_by_name_alone(seed):
    apart = view(seed, apart=frozenset(NODES[3:]))
    assert set(await resolve("minority", apart)) < {"n1", "n2", "n3"} and await resolve("n5", apart) == ["n5"]
    assert "n5" not in await resolve("all", apart)
    assert set(await resolve("one of n4 and n5", apart)) < {"n4", "n5"}
    with pytest.raises(NoTarget):
        await resolve("minority", view(seed, apart=frozenset(NODES[1:])))


@pytest.mark.parametrize("seed", range(20))
async def test_a_size_beside_other_nodes_is_drawn_from_the_rest(seed):
    async def first():
        return ["n1"]

    for spec, many in (("primary and one", 2), ("one and primary", 2), ("one and one", 2), ("n1, n2, one", 3), ("all and one", 6)):
        assert len(await resolve(spec, view(seed, primaries=first))) == many, spec
