"""Tests faults on services that do not run the target: they are hit when they are named, and never otherwise."""

from random import Random

import pytest

from splitbrain.harness.core.nemesis.fault import View
from splitbrain.nemeses.schedule.node_selectors import NoNodesSelected, resolve_selector
from tests.nemeses.schedule_drivers import make_driver

ROLES = {"n1": "api", "n2": "api", "n3": "db", "n4": "db", "n5": "worker"}


def make_lines(nemesis, services, schedule=""):
    times = {"interval_s": 10.0, "seed": 7, "failover_s": 2.0, "time_limit_s": 60.0}
    return make_driver(nemesis=nemesis, schedule=schedule, nodes=list(ROLES), members=2, services=services, **times).lines


def make_view(seed=0):
    async def primaries():
        return ["n3"]

    return View(list(ROLES), ROLES, primaries, Random(seed), 1.0, apart=frozenset({"n1", "n2", "n5"}))


def test_named_services_get_each_suitable_fault_and_the_target_keeps_its_own():
    nemesis = ["kill", "pause", "partition", "bit_flip", "clients"]
    before, after = make_lines(nemesis, {}), make_lines(nemesis, {"api": True, "cache": False})
    assert after[: len(before)] == before and not any("role:" in str(line.target) for line in before)
    added = after[len(before) :]
    assert {(line.target.removeprefix("one of role:"), line.fault) for line in added} == {
        *(("api", kind) for kind in ("kill", "pause", "partition")),
        *(("cache", kind) for kind in ("pause", "partition")),
    }
    ends = [line.at[0] + line.lasts for line in added]
    assert all(end < line.at[0] for end, line in zip(ends, added[1:])) and ends[-1] < 60


def test_the_default_mix_reaches_named_services_and_a_schedule_gets_no_extra_faults():
    assert "one of role:worker" in [line.target for line in make_lines(["default"], {"worker": True})]
    assert make_lines(["kill"], {"worker": True}, "abandoned-pair") == make_lines(["kill"], {}, "abandoned-pair")


@pytest.mark.parametrize("selector", ["one", "any", "all", "others of primary", "one of others of primary", "n3 and n4 and one"])
async def test_a_selector_that_names_no_service_spares_them(selector):
    assert {node for seed in range(30) for node in await resolve_selector(selector, make_view(seed))} <= {"n3", "n4"}


async def test_services_are_selected_by_name_and_never_as_the_only_others():
    assert await resolve_selector("n5", make_view()) == ["n5"]
    assert {node for seed in range(30) for node in await resolve_selector("one of role:api", make_view(seed))} == {"n1", "n2"}
    with pytest.raises(NoNodesSelected, match="there are no other nodes"):
        await resolve_selector("one of others of all", make_view())
