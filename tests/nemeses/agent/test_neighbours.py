"""Tests that selectors count co-located nodes as one, and choose ineligible nodes only if there are no others."""

from random import Random

import pytest

from splitbrain.harness.core.nemesis.fault import View
from splitbrain.nemeses.schedule.node_selectors import NoNodesSelected, resolve_selector

NODES = ["n1", "n2", "n3", "n4", "n5", "n6"]


def view(seed=1, **more):
    async def no_primaries():
        return ()

    return View(NODES, dict.fromkeys(NODES, "db"), no_primaries, Random(seed), 1.0)._replace(**more)


PODS = {"together": [["n1", "n4"], ["n2", "n5"], ["n3", "n6"]]}  # each with its sidecar


@pytest.mark.parametrize("seed", range(5))
async def test_a_minority_of_nodes_with_sidecars_is_no_majority(seed):
    selected = await resolve_selector("minority", view(seed, **PODS))
    assert len(selected) == 2 and selected in [["n1", "n4"], ["n2", "n5"], ["n3", "n6"]]
    assert len(await resolve_selector("majority", view(seed, **PODS))) == 4
    assert len(await resolve_selector("one of others of n1", view(seed, **PODS))) in (1, 2)
    assert await resolve_selector("all", view(seed, **PODS)) == NODES and await resolve_selector("n4", view(seed, **PODS)) == ["n4"]


@pytest.mark.parametrize("seed", range(5))
async def test_nodes_without_own_links_are_chosen_last(seed):
    assert await resolve_selector("halves", view(seed, linkless=frozenset(NODES[2:]))) in (["n1"], ["n2"])
    assert (
        len(await resolve_selector("halves", view(seed, linkless=frozenset(NODES[1:])))) == 3
    )  # one eligible node has no half, so all nodes count


@pytest.mark.parametrize("seed", range(5))
async def test_nodes_without_clients_are_selected_only_by_name(seed):
    apart = view(seed, apart=frozenset(NODES[3:]))
    assert set(await resolve_selector("minority", apart)) < {"n1", "n2", "n3"} and await resolve_selector("n5", apart) == ["n5"]
    assert "n5" not in await resolve_selector("all", apart)
    assert set(await resolve_selector("one of n4 and n5", apart)) < {"n4", "n5"}
    with pytest.raises(NoNodesSelected):
        await resolve_selector("minority", view(seed, apart=frozenset(NODES[1:])))


@pytest.mark.parametrize("seed", range(20))
async def test_size_in_a_union_is_sampled_from_the_remaining_nodes(seed):
    async def first():
        return ["n1"]

    for spec, many in (("primary and one", 2), ("one and primary", 2), ("one and one", 2), ("n1, n2, one", 3), ("all and one", 6)):
        assert len(await resolve_selector(spec, view(seed, primaries=first))) == many, spec
