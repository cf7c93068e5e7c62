"""A fault that ends by itself says that it is under way before its work is done. The cluster is imitated."""

import asyncio
from random import Random
from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

import pytest

from splitbrain.harness.core.nemesis.fault import Outcome, View
from splitbrain.harness.core.op import INVOKE, OK, Op
from splitbrain.nemeses import membership
from splitbrain.nemeses.schedule.conditions import BEGAN_FIELD, ScheduleEvent
from splitbrain.nemeses.schedule.place_tries import PlaceTries
from splitbrain.nemeses.schedule.point_triggers import PointTriggers
from tests.nemeses.schedule_drivers import driver

ROLL = '[[line]]\nname = "roll"\nat = 1\nfault = "rolling"\n[[line]]\nwhen = "before fsync since roll {}"\nfault = "kill"\nfor = 1\n'


@pytest.mark.parametrize(("how", "is_early"), [("add", True), ("remove", True), ("replace", False)])
async def test_a_change_of_members_that_needs_no_heal_begins_before_it_is_made(monkeypatch, how, is_early):
    view = Mock()
    change = AsyncMock(how=how, holders=[], find_obstacle=AsyncMock(return_value=""))
    change.make.side_effect = lambda: Outcome("injected", evidence={"was_under_way": view.report_under_way.called})
    monkeypatch.setattr(membership, "ContainerChange", lambda *_: change)
    outcome = await membership.Membership().inject(Mock(), "1", ["n1"], {"how": how}, view)
    assert outcome.evidence["was_under_way"] is is_early


@pytest.mark.parametrize("event", ["begins", "stops n1"])
async def test_a_point_is_armed_once_while_the_rolling_restart_is_under_way(tmp_path, event):
    armed = asyncio.Event()
    points = AsyncMock(arm=AsyncMock(side_effect=lambda *_: armed.set()), wait=lambda key: asyncio.Future())
    view = View(["n1"], {}, None, Random(1), 1.0)
    triggers = PointTriggers(driver(tmp_path, ROLL.format(event)).lines, SimpleNamespace(points=points), view, 1, PlaceTries({}))
    triggers.start(lambda: 1.0, Mock())
    triggers.observe(Op(4, 0, "nemesis:0", INVOKE, "rolling", {"line": 0}))
    triggers.announce(ScheduleEvent(event, 0))
    await asyncio.wait_for(armed.wait(), 60)
    triggers.observe(Op(5, 0, "nemesis:0", OK, "rolling", {"line": 0, "over": True, BEGAN_FIELD: 0.1}))
    await triggers.close()
    assert points.arm.await_count == 1
