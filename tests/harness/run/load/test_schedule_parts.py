"""The parts of a load around its schedule: the faults, their record, the facts that they wait for, and the episodes."""

import asyncio
from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

import pytest

from splitbrain.harness.core.events.faults import IdleLine, Mechanism
from splitbrain.harness.core.nemesis.schedule import SERVED
from splitbrain.harness.core.op import INVOKE, NEMESIS, OK, Op
from splitbrain.harness.core.protocols.cluster import ClusterDefaults
from splitbrain.harness.core.settings.registry import find
from splitbrain.harness.run.load.episodes import Episodes
from splitbrain.harness.run.load.facts import FactWatchers
from splitbrain.harness.run.load.faults import STORE_EVERY_NS, Faults, ScheduleRecord
from splitbrain.harness.run.planning.setup import Setup
from splitbrain.harness.store.plan import Plan
from splitbrain.workloads.set import SetWorkload
from testkit import virtual_time
from tests.harness.fake_load import make_running
from tests.harness.lagging_database import NODES, PlainTarget


@pytest.mark.parametrize("works", [True, False])
def test_power_may_be_cut_only_if_the_cluster_can_do_it(works):
    running = make_running(PlainTarget({"T": 1.0}), NODES, None)
    setup = Setup(Plan("plain", nemesis=["default"]), running.target, SetWorkload, {}, ClusterDefaults, running.names)
    mechanisms = {find("faults", name).effect: Mechanism("", "fake", works=works or name == "kill") for name in ("power", "kill")}
    assert Faults(setup, running, mechanisms, Mock()).may_cut_power == works


def test_the_schedule_is_stored_after_a_completion_but_not_after_each(tmp_path):
    path, now_ns, stored = tmp_path / "schedule.toml", [STORE_EVERY_NS + 1], []
    record = ScheduleRecord(SimpleNamespace(recorded=lambda ops, start_ns: f"ops = {len(ops)}\n"), path, lambda: now_ns[0])
    for kind, later_ns in ((INVOKE, 0), (OK, 0), (OK, 1), (OK, STORE_EVERY_NS)):
        now_ns[0] += later_ns
        record.observe(Op(0, 0, NEMESIS, kind, "kill", {}))
        stored.append(path.read_text().split()[-1] if path.exists() else None)
    assert stored == [None, "2", "2", "4"]


def test_an_early_end_explains_an_idle_line_unless_it_has_another_reason(tmp_path):
    lines = [IdleLine(0), IdleLine(1, point=True), IdleLine(2, skipped=True)]
    record = ScheduleRecord(SimpleNamespace(idle=lambda ops: lines), tmp_path / "schedule.toml", lambda: 0)
    assert record.list_idle_lines(has_ended_early=False) == lines
    assert record.list_idle_lines(has_ended_early=True) == lines[1:]


@pytest.mark.parametrize(("may_probe", "is_single_url", "count"), [(True, False, 2), (False, False, 1), (False, True, 0)])
def test_nodes_are_polled_only_where_that_is_harmless(tmp_path, may_probe, is_single_url, count):
    watchers = FactWatchers(Mock(facts=lambda: {(SERVED, "")}), Mock(may_probe=may_probe), tmp_path, Mock(), Mock())
    assert len(watchers.list_watchers(is_single_url)) == count


def test_the_schedule_learns_once_that_a_node_is_ready_again(tmp_path):
    target, notify = PlainTarget({}), Mock()
    answers = iter([None, "it is down", "it is down"])

    async def ready(access):
        return next(answers, None)

    async def watch_for_a_second():
        target.ready = ready
        system = Mock(running=make_running(target, NODES, None), primaries=Mock(has_hook=False))
        (watch,) = FactWatchers(Mock(facts=lambda: {("ready", "n2")}), system, tmp_path, notify, Mock()).list_watchers(False)
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(watch(), 0.95)

    virtual_time.run(watch_for_a_second)
    notify.assert_called_once_with("ready", "n2")


def make_episodes(player):
    """Return the episodes, and a mock with all that they act on."""
    world, driver = Mock(), Mock(make_player=lambda stage: player, is_single_round=False)
    collaborators = {name: getattr(world, name) for name in ("deadline", "load_stop", "early_end", "events", "say")}
    return Episodes(driver, Plan("plain"), Mock(), None, phases=Mock(current="fault"), read_only=(), **collaborators), world


@pytest.mark.parametrize(("player", "calls"), [(None, ["say"]), (Mock(play=AsyncMock()), ["load_stop.end_faults", "events.emit"])])
async def test_a_broken_node_ends_episodes_but_no_other_schedule(player, calls):
    episodes, world = make_episodes(player)
    with episodes.play(0, 1, Mock()):
        await asyncio.sleep(0)
        episodes.report_broken_node("n1 is broken")
    assert [name for name, *_ in world.mock_calls] == calls
    assert player is None or world.events.emit.call_args.args == (player.summarize.return_value,)


async def test_episodes_that_broke_off_are_not_recorded_as_played():
    episodes, world = make_episodes(Mock(play=AsyncMock(side_effect=KeyError)))
    with pytest.raises(KeyError), episodes.play(0, 1, Mock()):
        await asyncio.sleep(0)
    assert not world.events.emit.called
