"""An update goes on at a new task's first passed health check, and stops at a failed one. The copy is imitated."""

import asyncio
from unittest.mock import AsyncMock, Mock

import pytest

from splitbrain.harness.core.nemesis.fault import Outcome
from splitbrain.nemeses.membership import Membership
from splitbrain.nemeses.shared import task_change


@pytest.fixture
def update(monkeypatch):
    monkeypatch.setattr(task_change, "HEALTH_POLL_INTERVAL_S", 0)
    monkeypatch.setattr(task_change.Stop, "inject", AsyncMock(return_value=Outcome("injected")))

    async def play_two_turns(checks, await_health):
        """Return the second turn's outcome, and how many of the first one's checks were not waited for."""
        fault, plane, view, pending = Membership(), AsyncMock(owe=Mock()), Mock(), list(checks)
        view.running.cluster = AsyncMock(is_hurried=False)
        view.running.cluster.editor.judge_start.side_effect = lambda node: pending.pop(0)
        params = {"how": "stop-first", "data": "", "await_health": await_health}
        await fault.inject(plane, "1", ["db1"], params, view)
        assert (await plane.owe.call_args.args[1]())["in_place"]
        return await fault.inject(plane, "2", ["db2"], params, view), len(pending)

    return lambda checks, await_health=True: asyncio.run(play_two_turns(checks, await_health))


def test_the_next_turn_follows_the_first_passed_check(update):
    outcome, unawaited = update([None, None, "", "failed its health check"])
    assert (outcome.result, unawaited) == ("injected", 1)


def test_no_turn_follows_a_failed_check(update):
    outcome, _ = update([None, "failed its health check"])
    assert outcome.result == "skipped" and "db1" in outcome.why


def test_a_turn_waits_only_if_it_is_told_to(update):
    outcome, unawaited = update([None], await_health=False)
    assert (outcome.result, unawaited) == ("injected", 1)
