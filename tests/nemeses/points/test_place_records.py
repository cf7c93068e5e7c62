"""Tests what a run records about places, for its verdict, its replay and `shrink`. The tracer is a mock."""

from random import Random
from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

import pytest

from splitbrain.harness.core.events.faults import Places
from splitbrain.harness.core.nemesis.fault import View
from splitbrain.harness.core.protocols.points import Hit
from splitbrain.harness.run.planning.tracing import count_places
from splitbrain.nemeses.schedule.place_tries import PlaceTries
from splitbrain.nemeses.schedule.point_triggers import PointTriggers
from tests.nemeses.schedule_drivers import driver

RARE_KILL = '[[line]]\nwhen = "rare call"\ntimes = 1\nfault = "kill"\nfor = "1s"\n'
FIRST_LINE, HIT_AT_S = 7, 20.0


def make_triggers(points):
    return PointTriggers([], SimpleNamespace(points=points), View(["n1"], {}, None, Random(1), 1.0), 1, PlaceTries({}))


async def record_hit(tmp_path, quiet_s):
    hit = Hit("7.0", "n1", 1, "after", "unlink", "log", "", 5, 5, -1, -1, 0, "", place="after unlink ./log", quiet_s=quiet_s)
    triggers = make_triggers(AsyncMock(wait=AsyncMock(return_value=hit)))
    triggers.start(lambda: HIT_AT_S, Mock())
    await triggers.arm_episode(driver(tmp_path, RARE_KILL).lines, FIRST_LINE, {})
    return triggers.arrivals[FIRST_LINE].record


async def test_a_replay_begins_to_wait_after_the_previous_visit_to_the_place(tmp_path):
    assert HIT_AT_S - 2 < (await record_hit(tmp_path, quiet_s=2))["armed_s"] < HIT_AT_S


async def test_a_hit_names_its_line_within_the_episode(tmp_path):
    assert (await record_hit(tmp_path, quiet_s=2))["position"] == 0


@pytest.mark.parametrize("tried", [{}, {"a": 2}])
async def test_a_place_that_was_only_seen_is_not_recorded_as_tried(tried):
    triggers, events = make_triggers(AsyncMock(list_places=AsyncMock(return_value=["a", "b"]))), Mock()
    async with count_places(SimpleNamespace(awaits_rare_calls=True, untraced="", triggers=triggers), events):
        triggers.tries.on_held_node.update(tried)
    events.emit.assert_called_once_with(Places(["a", "b"], tried))
