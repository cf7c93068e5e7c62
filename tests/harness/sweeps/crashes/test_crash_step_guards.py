"""A crash counts only if its fault was injected at its point, and passes only if the node then serves, writes and survives a restart."""

from unittest.mock import AsyncMock

import pytest

from splitbrain.harness.core.errors import SetupError, Unsupported
from splitbrain.harness.core.events.codec import encode_event
from splitbrain.harness.core.events.collection import Events
from splitbrain.harness.core.events.exits import StartFailed
from splitbrain.harness.core.events.faults import FaultRequest, FaultsRequested, Mechanism
from splitbrain.harness.core.events.recovery import NotRecovered
from splitbrain.harness.core.events.run import RunLost, Warned
from splitbrain.harness.core.nemesis.fault import Outcome
from splitbrain.harness.core.protocols.points import Call
from splitbrain.harness.core.protocols.target import Target
from splitbrain.harness.run.planning.crash_needs import get_effect
from splitbrain.harness.store.crashes import CRASHED_ARCHIVE, SCENE_FILE, Aim, Crash
from splitbrain.harness.sweeps.crashes import runner as crashing
from splitbrain.harness.sweeps.crashes import single
from tests.harness.sweeps.crashes.fake_crash_node import CHECKED, RESTART, SECOND_KILL, SYNC, WRITE, World


@pytest.fixture
def world(monkeypatch, tmp_path):
    return World(monkeypatch, tmp_path)


async def test_a_crash_passes_after_a_read_a_write_and_a_second_restart(world):
    outcome = await world.crash("load", "lost", before=SYNC, warm_up=3, part="cut")
    assert world.steps == ["load 3", "load 9", "inject power", *RESTART, *SECOND_KILL]
    assert outcome.has_passed and (outcome.beginnings, outcome.kinds, world.runner.checking_s) == ([1], ["add"], 2)
    world.plane.points.release.assert_awaited_once_with("key")
    assert world.plane.settle_disks.called and world.watch.forget.called and not world.runner.session.halted
    invoked, injected, healing, healed = world.runner.session.ops[:4]
    assert (invoked.type, invoked.f, invoked.value) == ("invoke", "power", {"line": 0, "target": ["n1"], "params": {"down": 1}})
    point = injected.value.pop("point")
    assert (point["call"], point["says"], injected.type) == ("fsync", world.hit.says, "ok")
    assert injected.value == invoked.value | {"nodes": ["n1"], "result": "injected", "evidence": {}, "mechanism": ""}
    assert [(op.process, op.type, op.f, op.value) for op in (healing, healed)] == [
        ("nemesis:0", "invoke", "heal", {"of": 0}),
        ("nemesis:0", "ok", "heal", {"of": 0, "result": "healed", "evidence": {}}),
    ]


async def test_the_fault_is_told_which_state_to_leave(world):
    world.verdicts = [False]
    world.injections = [Outcome("injected", evidence={"nodes": {"n1": {"state": {"loss": "a"}}}})]
    outcome = await world.crash("load", "torn", before=SYNC, part="cut")
    assert world.last_injection.params == {"down": 1, "unsynced": "torn", "part": "cut", "focus": "log", "writes": {"n1": []}}
    assert (world.last_injection.nodes, outcome.state) == (["n1"], {"loss": "a"})


@pytest.mark.parametrize(("verdicts", "checks"), [([False], 1), (["unknown"], 1), ([True, False], 2), ([True, "unknown"], 2)])
async def test_the_first_verdict_that_is_not_valid_stands(world, verdicts, checks):
    world.verdicts = list(verdicts)
    outcome = await world.crash("load", "kill", before=SYNC)
    assert (outcome.results.valid, outcome.missed, world.steps.count("check")) == (verdicts[-1], None, checks)


async def test_without_a_fault_the_calls_are_learned_and_nothing_is_injected(world):
    world.watch.list_calls.return_value = ["a call"]
    outcome = await world.crash()
    assert (world.steps, outcome.calls, outcome.has_passed) == (["load 9", *CHECKED], {"n1": ["a call"]}, True)


async def test_a_point_that_does_not_come_is_not_crashed(world):
    world.is_hit = False
    outcome = await world.crash("load", "kill", before=SYNC)
    assert (outcome.missed.code, outcome.missed.text(), world.steps.count("inject kill")) == ("not-reached", "it never came", 0)


@pytest.mark.parametrize("refusal", [Outcome("skipped", "no disk"), Unsupported("no disk")])
async def test_a_fault_that_was_not_injected_does_not_count(world, refusal):
    world.injections = [refusal]
    outcome = await world.crash("load", "eio", before=SYNC, then="lost")
    assert (outcome.missed.code, outcome.has_passed, world.steps.count("inject power")) == ("not-injected", False, 0)
    assert "no disk" in outcome.missed.text() and "no disk" in world.runner.session.ops[1].error


async def test_a_failed_call_that_never_failed_does_not_count(world):
    world.healings = [Outcome("healed", evidence={"call_failed": False})]
    assert (await world.crash("load", "eio", before=SYNC, then="lost")).missed.text().endswith("the node ended before its call could fail")
    world.healings = [Outcome("healed", evidence={"call_failed": True})]
    assert (await world.crash("load", "eio", before=SYNC, then="lost")).has_passed


@pytest.mark.parametrize(("pids", "has_passed"), [([], True), ([7], False)])
async def test_a_second_kill_that_misses_counts_only_if_the_node_was_already_down(world, pids, has_passed):
    world.injections = [Outcome("injected"), Outcome("skipped", "too late", {"nodes": {"n1": {"pids": pids}}})]
    assert (await world.crash("load", "kill")).has_passed == has_passed


@pytest.mark.parametrize(
    ("fields", "between"),
    [
        ({"before": SYNC}, []),
        ({"before": WRITE}, ["load 5"]),
        ({"before": SYNC, "goes_on": True}, ["load 5"]),
        ({"before": SYNC, "retries": True}, ["load to the point"]),
    ],
)
async def test_a_failed_call_is_followed_by_a_crash_before_a_later_sync_can_make_up_for_it(world, fields, between):
    outcome = await world.crash("load", "eio", then="lost", **fields)
    assert world.steps[1 : 4 + len(between)] == ["inject io_error", *between, "inject power", "heal"]
    assert outcome.went_on and outcome.has_passed


async def test_a_write_that_was_begun_is_never_run_a_second_time(world):
    world.injections = [Outcome("skipped", "no disk")]
    await world.crash("load", "torn", before=WRITE, midway=True)
    assert world.steps[1:3] == ["inject power", "kill n1"]
    world.steps, world.plane.points.begin_write.return_value = [], "it is too short"
    outcome = await world.crash("load", "torn", before=WRITE, midway=True)
    assert outcome.missed.text().endswith("it is too short") and "inject power" not in world.steps
    assert world.plane.points.release.await_count == 2


@pytest.mark.costly_after(1)
@pytest.mark.parametrize(("verdict", "valid"), [(True, "unknown"), (False, False)])
async def test_a_node_that_accepts_no_write_after_the_crash_does_not_pass(world, verdict, valid):
    world.runner.session.acknowledged, world.accepts_writes, world.verdicts = 1, False, [True, verdict]
    outcome = await world.crash("load", "kill")
    problem = "no write succeeded after the restart; the last error was: locked"
    assert (outcome.results.valid, outcome.unwritable) == (valid, problem if verdict else "")
    assert [(reason.code, reason.text()) for reason in outcome.results.reasons] == ([("node-not-working", problem)] if verdict else [])


async def test_an_interruption_is_not_taken_for_a_node_that_accepts_no_write(world):
    world.runner.session.acknowledged, world.accepts_writes = 1, False
    world.runner.stop.set()
    assert (await world.crash("load", "kill")).has_passed


async def test_a_node_that_stays_down_is_checked_without_reads(world):
    world.starts, world.verdicts = False, [False]
    await world.crash("load", "kill")
    assert world.steps == ["load 9", "inject kill", "heal", "check"]


async def test_a_node_that_stays_down_because_of_the_harness_is_no_finding(world):
    def fail_to_start(*arguments):
        world.events.log = Events([*world.events.log, StartFailed("n1", "no mount"), Warned("other")])
        return ["n1"]

    world.starts, world.plane.traces.return_value = False, ["a disk is detached"]
    world.events.log = Events([StartFailed("n1", "an earlier one")])
    crashing.await_recovery.side_effect = fail_to_start
    with pytest.raises(SetupError, match=r"a fault could not be undone: a disk is detached; no mount.\nhint: splitbrain doctor"):
        await world.crash("load", "kill")


async def test_an_interrupted_task_is_done_once_more(world):
    world.watch.has_recurred.return_value = False
    await world.crash("load", "kill", before=SYNC)
    assert world.steps[-5:] == ["load to the point", "inject kill", *RESTART]


@pytest.mark.parametrize(
    ("crash", "earlier"), [(Crash("load", "torn", before=SYNC), 0), (Crash("maintenance", "kill", SYNC, action="merge"), 2)]
)
async def test_a_task_that_fails_after_the_crash_leaves_the_verdict_open(world, crash, earlier):
    world.maintenance = {"merge": AsyncMock(side_effect=[None] * earlier + [OSError("a file exists")])}
    outcome = await world.runner.try_crash(crash)
    assert outcome.results.valid == "unknown"
    assert outcome.unwritable.startswith("after the restart, merge failed: ") and "a file exists" in outcome.unwritable


@pytest.mark.parametrize(
    ("fields", "steps"),
    [
        ({"during": "shutdown"}, ["stop n1", "inject kill"]),
        ({"during": "start-up", "warm_up": 2}, ["load 2", "stop n1", "start", "load 5", "inject kill"]),
        ({"during": "first start", "warm_up": 2}, ["form_cluster", "set_up", "load 5", "inject kill"]),
        ({"during": "maintenance", "action": "merge", "warm_up": 20}, ["load 15", "merge", "load 5", "merge", "load 5", "inject kill"]),
        ({"restarted": True}, ["stop n1", "start", "load 1", "stop n1", "start", "load 9", "inject kill"]),
        ({"during": "recovery", "cause": Crash("load", "lost", max_ops=2)}, ["load 2", "inject power", "heal", "load 5", "inject kill"]),
        ({"restarted": True, "cause": Crash("load", "lost", max_ops=2)}, ["load 2", "inject power", "heal", "load 9", "inject kill"]),
    ],
)
async def test_the_node_is_brought_to_each_activity(world, fields, steps):
    world.maintenance = {"merge": AsyncMock(side_effect=lambda access: world.steps.append("merge"))}
    assert (await world.crash(fault="kill", **fields)).has_passed
    assert world.steps[: len(steps)] == steps


@pytest.mark.parametrize(
    ("fields", "why"),
    [
        ({"during": "maintenance", "action": "merge"}, "the target has no maintenance action merge"),
        ({"during": "start-up"}, "the node did not start"),
        ({"restarted": True}, "the node did not start"),
        ({"role": "leader"}, "no node was the leader"),
    ],
)
async def test_an_activity_that_fails_is_not_crashed(world, monkeypatch, fields, why):
    monkeypatch.setattr(crashing, "make_target_site", id)
    world.starts, world.verdicts, world.target.primaries = False, [False], AsyncMock(return_value=[])
    assert (await world.crash(fault="kill", **fields)).missed.text() == why
    assert "inject kill" not in world.steps


async def test_a_torn_write_that_found_other_data_does_not_count(world):
    assert (await world.crash("load", "torn", before=SYNC, aim=Aim())).missed.code == "not-produced"


async def test_the_leader_and_a_follower_are_found(world, monkeypatch):
    monkeypatch.setattr(crashing, "make_target_site", id)
    world.runner.serving, world.setup.failover_s = ["n1", "n2", "n3"], 60
    world.target.primaries = AsyncMock(side_effect=[OSError("an election"), [], ["n3"], ["n3"]])
    assert [await world.runner.find_node(role) for role in ("", "leader", "follower")] == ["n1", "n3", "n2"]


async def test_several_nodes_are_read_only_after_they_have_caught_up(world, monkeypatch):
    monkeypatch.setattr(crashing, "wait_until_in_sync", AsyncMock(side_effect=lambda *arguments: world.steps.append("wait")))
    monkeypatch.setattr(crashing.asyncio, "sleep", AsyncMock(side_effect=world.steps.append))
    world.runner.serving, world.setup.failover_s = ["n1", "n2"], 4
    for in_sync, consistency in ((print, ""), (Target.in_sync, "eventual"), (Target.in_sync, "linearizable")):
        world.runner.target = type("Store", (), {"in_sync": in_sync, "settle_s": 1})()
        world.runner.session.workload.context.consistency = consistency
        await world.runner.read()
    assert world.steps == ["wait", "read", 8, "read", "read"]


@pytest.mark.costly
async def test_a_wipe_kills_before_it_deletes(world):
    world.cluster.become.side_effect = lambda name, target, wiped: world.steps.append(f"wipe {name}" if wiped else "")
    await world.runner.wipe()
    await world.runner.start_empty()
    assert world.steps == ["kill n1", "wipe n1", "start", "form_cluster", "set_up"]
    assert world.plane.undo.call_args.args == world.plane.kill.call_args.args[:1]


async def test_only_a_required_fault_must_work(world):
    world.plane.mechanisms.return_value = {
        get_effect("kill"): Mechanism("", "signal"),
        get_effect("lost"): Mechanism("", "", False, "no loop", "be root"),
    }
    found = await world.runner.check_faults(["kill", "lost", "eio"], ["kill"])
    assert [(each.works, each.why) for each in found.values()] == [
        (True, ""),
        (False, "no loop"),
        (False, "this cluster does not support it"),
    ]
    kill = {"possible": True, "why": "", "mechanism": "signal", "drawn": True}
    world.events.emit.assert_called_once_with(FaultsRequested({"kill": FaultRequest(**kill)}))
    with pytest.raises(
        SetupError, match=r"power cannot be injected here: no loop. Nothing was tested.\nhint: be root; or sweep with --nemesis kill"
    ):
        await world.runner.check_faults(["lost"], ["lost"])


@pytest.fixture
def repeat(world, tmp_path):
    """Return a function that does a run with one kill, and returns its `lost` events and the final heal."""
    world.setup.plan.crash = {"fault": "kill", "before": ["fsync", "./log"], "max_ops": 1}
    world.plane.mechanisms.return_value = {get_effect("kill"): Mechanism("", "signal")}
    (tmp_path / CRASHED_ARCHIVE).touch()

    async def repeat():
        await single.run_single_crash(world.runner)
        assert [each.args[0] for each in world.events.phase.mock_calls] == ["healthy", "fault", "heal", "final"]
        assert world.events.emit.mock_calls[0].args[0].declared.workload == []  # so the workload's conditions do not apply
        assert world.runner.session.close.called and (tmp_path / SCENE_FILE).exists()
        invoked, healed = world.runner.session.ops[-2:]
        assert (invoked.process, invoked.type, invoked.f, invoked.value, healed.f) == ("nemesis", "invoke", "heal", {"of": "all"}, "heal")
        return [each.args[0].says for each in world.events.emit.mock_calls if isinstance(each.args[0], RunLost)], healed

    return repeat


@pytest.mark.parametrize("valid", [True, False])
async def test_a_single_crash_has_one_more_restart_and_keeps_the_folder_only_of_an_anomaly(world, repeat, tmp_path, valid):
    world.verdicts = [True, True, valid]
    lost, healed = await repeat()
    assert (lost, healed.type, world.steps[-6:]) == ([], "ok", [*SECOND_KILL, "read"])
    assert healed.value == {"of": "all", "evidence": {"healed": True, "left": [], "ours": [], "tokens": {}}, "not_recovered": []}
    assert (tmp_path / CRASHED_ARCHIVE).exists() == (not valid)
    assert world.runner.scene.archive == "it is kept only with --cluster local"


async def test_a_single_crash_that_misses_its_point_or_is_not_healed_is_not_valid(world, repeat):
    world.is_hit, world.plane.traces.return_value = False, ["a", "b"]
    down = encode_event(NotRecovered("n1", waited_s=5.0, says="it is down"))
    world.events.log = Events([down])
    world.runner.open_session = lambda path: None
    lost, healed = await repeat()
    assert lost == ["kill before fsync of `log` was not tested: it never came"]
    assert (healed.type, healed.error, healed.value["evidence"]["healed"], healed.value["not_recovered"]) == ("fail", "a; b", False, [down])
    assert world.steps.count("read") == 1


async def test_a_single_crash_after_which_no_write_succeeds_is_not_valid(world, repeat):
    world.accepts_writes = False
    assert (await repeat())[0] == ["no write succeeded after the restart; the last error was: locked"]


@pytest.mark.parametrize(("fields", "fate"), [({"fault": "kill"}, "not run"), ({"fault": "eio", "then": "lost"}, "failed")])
async def test_the_scene_ends_with_the_call_at_which_the_node_was_held(world, fields, fate):
    world.watch.find_held.return_value = Call(1, "n1", 0, 1, 1, "fsync", "log", "")
    await world.crash(before=SYNC, **fields)
    assert [(call.says, call.outcome, call.has_run) for call in world.runner.scene.calls] == [("fsync of log", fate, False)]
