"""What a sweep hands to its planner, on which data each crash is tried, and which states it counts."""

from types import SimpleNamespace
from unittest.mock import AsyncMock, MagicMock, call

import pytest
from msgspec.structs import replace

from splitbrain.harness.core.events.faults import Mechanism
from splitbrain.harness.core.events.run import SweepProgress
from splitbrain.harness.core.protocols.target import Target
from splitbrain.harness.core.verdicts.verdict import Reason
from splitbrain.harness.store.crashes import NOT_PRODUCED, Crash, SweepSettings
from splitbrain.harness.sweeps.crashes import campaign
from tests.harness.sweeps.crashes.fake_crash_runner import CUT, KILL, NOT_REACHED, POINT, SYNC, TEAR, end, runner
from tests.harness.sweeps.crashes.recorded_calls import make_call

__all__ = ["runner"]  # a fixture


def make_cluster(runner):
    runner.serving = ["n1", "n2"]
    runner.target = type("Store", (Target,), {"primaries": print})({})
    runner.find_node = AsyncMock(side_effect={"leader": "n2", "follower": "n1"}.get)


@pytest.mark.parametrize("has_peers", [False, True])
async def test_the_planner_gets_the_seed_and_knows_whether_there_are_peers(runner, monkeypatch, capsys, has_peers):
    monkeypatch.setattr(campaign, "Planner", MagicMock(return_value=runner.planner))
    if has_peers:
        make_cluster(runner)
    await campaign.Campaign(runner, settings := SweepSettings(("kill",), 60)).run()
    assert campaign.Planner.call_args.args[1:] == (settings, runner.watch, 1, has_peers)
    assert runner.events.emit.call_args == call(SweepProgress(done=0, total=0, says="finishing"))
    assert (capsys.readouterr().err, runner.read_log().notes) == ("learned 0 points; 0 crashes to try at first\n", ["a note"])


@pytest.mark.parametrize("can_tear", [False, True])
async def test_each_role_is_planned_with_the_calls_of_its_node(runner, monkeypatch, can_tear):
    make_cluster(runner)
    monkeypatch.setattr(campaign, "list_edge_tears", lambda *arguments: arguments)
    padder, outcome = AsyncMock(is_too_narrow="narrow", **{"list_steerable.return_value": {"./log"}}), end()
    runner.make_padder, runner.respond = lambda: padder, lambda crash: outcome
    await runner.sweep(faults=("kill", "torn")[: 1 + can_tear])
    expected, invoked_at = [], [0] * 10
    for role, calls in (("leader", []), ("follower", ["a call"])):
        load = Crash(max_ops=5, max_s=1.0, role=role)
        expected += [call.add_idle(load), call.add_points(load, calls, outcome, invoked_at)]
        expected += [call.add_edge_tears(role, [calls, runner.watch.names, invoked_at], {"./log"}, "narrow")] * can_tear
    expected.append(call.add_points(Crash("shutdown", role="leader"), ["a call"], outcome))
    assert (runner.planner.mock_calls[: len(expected)], padder.list_steerable.called) == (expected, can_tear)


async def test_a_single_node_does_each_action_also_after_a_restart_and_only_new_points_bring_an_idle_crash(runner, capsys):
    runner.target.maintenance = lambda: {"merge": print}
    runner.planner.add_points.side_effect = lambda activity, *others: activity.restarted
    await runner.sweep(KILL)
    merge = Crash("maintenance", action="merge", warm_up=50)
    assert runner.tried[2:4] == [merge, replace(merge, restarted=True)]
    assert runner.planner.add_idle.mock_calls[1:] == [call(replace(merge, restarted=True))]
    assert capsys.readouterr().err == "learned 1 point; 1 crash to try at first\n"


@pytest.mark.parametrize(
    ("first", "shutdowns", "is_planned"), [(end(), 2, True), (end(missed=NOT_REACHED), 1, False), (end(False), 1, False)]
)
async def test_an_activity_with_a_new_file_name_is_done_twice_if_it_went_well(runner, first, shutdowns, is_planned):
    answers = [first, second := end(calls={"n1": ["another call"]})]
    runner.watch.has_new_name, runner.respond = True, lambda crash: answers.pop(0) if crash.during == "shutdown" else end()
    await runner.sweep()
    assert [crash.during for crash in runner.tried].count("shutdown") == shutdowns
    planned = [each for each in runner.planner.add_points.call_args_list if each.args[0].during == "shutdown"]
    assert planned == [call(Crash("shutdown"), ["another call"], second)] * is_planned


@pytest.mark.parametrize(
    ("has_new_name", "line", "time", "crashes"),
    [(True, "create a", 1, 2), (True, "mkdir a/", 1, 2), (True, "create a", 2, 1), (True, "write a", 1, 1), (False, "create a", 1, 1)],
)
async def test_a_crash_is_repeated_only_for_a_new_name_that_its_recovery_has_created(runner, has_new_name, line, time, crashes):
    outcomes = [end(recovery_calls=[make_call(line, time)], loaded_ns=2), end(loaded_ns=3)]
    runner.watch.has_new_name, runner.outcomes, runner.planner.needs_new_data = has_new_name, list(outcomes), {POINT}
    await runner.sweep(KILL)
    assert (len(runner.crashes), len(set(runner.crashes))) == (crashes, crashes)  # each on new data
    runner.planner.add_recovery.assert_called_once_with(KILL, outcomes[crashes - 1])
    ((case, outcome),) = [each.args for each in runner.planner.add_revealed.call_args_list]
    assert (case.plan, outcome) == (KILL, outcomes[0])


@pytest.mark.parametrize(
    ("crashes", "states", "lossy"),
    [
        ([replace(TEAR, part="cut", seed=seed) for seed in (1, 2)], 1, 1),
        ([replace(TEAR, part=part) for part in ("cut", "alone")], 2, 2),
        ([replace(TEAR, fault="reordered", seed=seed) for seed in (1, 2)], 2, 2),
        ([replace(KILL, fault=fault, then="lost") for fault in ("eio", "dropped")], 2, 2),
        ([KILL, CUT], 1, 0),
        ([KILL, Crash(fault="kill")], 2, 0),
        ([Crash("recovery", "kill", SYNC, cause=cause) for cause in (KILL, CUT)], 2, 0),
    ],
)
async def test_states_differ_by_their_point_their_first_crash_and_what_was_lost(runner, crashes, states, lossy):
    covered = (await runner.sweep(*crashes)).covered
    assert (covered.states, covered.lossy) == (states, lossy)


async def test_the_file_system_is_named_with_the_option_that_a_fault_needs(runner):
    assert (await runner.sweep(faults=("metadata",))).covered.file_system == "ext4 with data=ordered and noauto_da_alloc"
    runner.lacking = {"lost": Mechanism("", works=False, why="no loop")}
    log = await runner.sweep(faults=("kill", "eio"))  # a failed call is followed by a power cut
    assert log.blind == [Reason("fault-not-tested", "power could not be tried", "no loop", "--nemesis kill asks for kills alone")]


@pytest.mark.parametrize(
    ("crash", "needs_new_data", "session", "warm_up"),
    [
        (KILL, False, 2, 35),
        (replace(KILL, warm_up=99), False, 2, 99),
        (replace(KILL, warm_up=2), True, 3, 2),
        (Crash("shutdown", "kill", SYNC), True, 3, 5),
    ],
)
@pytest.mark.parametrize("is_cause", [False, True])
async def test_a_crash_is_stored_with_as_many_operations_as_its_data_has_seen(runner, crash, needs_new_data, session, warm_up, is_cause):
    runner.planner.needs_new_data = {crash.describe_point()} if needs_new_data else set()
    await runner.sweep(Crash("recovery", "lost", cause=crash) if is_cause else crash)
    assert (runner.sessions[-1], runner.tried[-1].cause if is_cause else runner.tried[-1]) == (session, replace(crash, warm_up=warm_up))


@pytest.mark.parametrize(("checking_s", "session"), [(8.0, 3), (8.1, 4)])
async def test_data_is_wiped_once_its_checks_took_twice_as_long_as_new_data_does(runner, monkeypatch, checking_s, session):
    clock = SimpleNamespace(now=100, monotonic=lambda: clock.now)
    monkeypatch.setattr(campaign, "time", clock)

    def start_empty():
        clock.now += 3
        runner.checking_s = checking_s

    runner.start_empty.side_effect, runner.outcomes = start_empty, [end(False)]
    await runner.sweep(KILL, CUT, TEAR)
    assert runner.crashes == [("kill", 2), ("lost", 3), ("torn", session)]


@pytest.mark.parametrize(("limit_s", "tried"), [(2, 2), (2.1, 3)])
async def test_a_state_is_tried_again_only_within_the_time_limit(runner, monkeypatch, limit_s, tried):
    monkeypatch.setattr(campaign, "time", SimpleNamespace(monotonic=lambda: 100 + len(runner.crashes)))
    runner.respond = lambda crash: end(missed=NOT_PRODUCED if crash.fault else None)
    await runner.sweep(TEAR, limit_s=limit_s)
    assert len(runner.crashes) == tried + 1  # the case's second attempt is not refused


async def test_an_interrupted_sweep_does_not_wait_for_a_missed_point_again(runner):
    runner.respond = lambda crash: (runner.stop.set() or end(missed=NOT_REACHED)) if crash.fault else end()
    log = await runner.sweep(KILL)
    assert (len(runner.crashes), [case.why for case in log.coverage.not_reached]) == (1, ["it never came"])


async def test_a_point_is_given_up_only_after_three_misses_in_a_row_with_the_first_reason(runner):
    other = Reason("not-reached", "the node did not start")
    runner.outcomes = [end(missed=other), end(), end(missed=NOT_REACHED), end(missed=other), end(missed=other)]
    log = await runner.sweep(KILL, CUT, TEAR, recovery := replace(KILL, cause=CUT))
    assert [fault for fault, _ in runner.crashes] == ["kill", "kill", "lost", "lost", "torn", "kill"]
    assert ([case.why for case in log.coverage.not_reached], runner.tried[-1].cause.fault) == (["it never came"] * 2, recovery.cause.fault)


async def test_a_crash_that_was_missed_is_not_the_previous_one_of_a_failure(runner):
    runner.outcomes = [end(), end(missed=NOT_PRODUCED), end(False)]
    (failure,) = (await runner.sweep(KILL, TEAR)).failures
    assert failure.previous.fault == "kill"


async def test_a_check_without_a_verdict_is_the_reason_of_its_case(runner):
    runner.outcomes = [end("unknown")] * 2
    (case,) = (await runner.sweep(KILL)).coverage.not_reached
    assert (case.code, case.why) == ("inconclusive", "the check was inconclusive: no read succeeded")
