"""What the runner of crashes asks of the node, the tracer and the target, how long it waits, and which follow-ups a crash gets."""

import asyncio
from pathlib import Path
from random import Random
from types import SimpleNamespace
from unittest.mock import ANY, AsyncMock, MagicMock, call

import pytest

from splitbrain.harness.core.errors import SetupError
from splitbrain.harness.core.events.collection import Events
from splitbrain.harness.core.events.faults import Mechanism
from splitbrain.harness.core.events.run import Warned
from splitbrain.harness.core.nemesis.fault import Outcome
from splitbrain.harness.core.op import Op
from splitbrain.harness.core.verdicts.verdict import Reason
from splitbrain.harness.run.planning.crash_needs import get_effect
from splitbrain.harness.store.crashes import Aim, Crash, LastCall
from splitbrain.harness.sweeps.crashes import runner as crashing
from splitbrain.harness.sweeps.crashes.outcome import CrashOutcome
from tests.harness.sweeps.crashes.fake_crash_node import (
    CHECKED,
    RESTART,
    SECOND_KILL,
    SYNC,
    WRITE,
    FakeSession,
    World,
    judge,
)
from tests.harness.sweeps.crashes.recorded_calls import make_call


class Access(SimpleNamespace):
    def _replace(self, **fields):
        return Access(**vars(self) | fields)


@pytest.fixture
def world(monkeypatch, tmp_path):
    world = World(monkeypatch, tmp_path)
    world.runner.access = lambda node: Access(node=node)
    monkeypatch.setattr(crashing, "scale_limit", float)
    monkeypatch.setattr(crashing, "WRITE_LIMIT_S", 3)
    monkeypatch.setattr(crashing, "make_target_site", lambda cluster: {"site of": cluster})
    return world


@pytest.fixture
def sleeps(world, monkeypatch):
    """The runner's pauses. They take no time, but advance its clock, which begins at 100 s."""
    sleeps, pause = [], asyncio.sleep

    async def sleep(seconds):
        sleeps.append(seconds)
        await pause(0)

    monkeypatch.setattr(crashing, "asyncio", SimpleNamespace(**vars(asyncio) | {"sleep": sleep}))
    monkeypatch.setattr(crashing, "time", SimpleNamespace(monotonic=lambda: 100 + sum(sleeps), monotonic_ns=world.watch.mark))
    monkeypatch.setattr(crashing, "WRITE_POLL_S", 1)
    return sleeps


def add_merge(world, *effects):
    world.maintenance = {"merge": AsyncMock(side_effect=list(effects) or (lambda access: world.steps.append("merge")))}


def test_a_runner_watches_the_first_serving_node_and_marks_each_operation_with_its_kind(world, monkeypatch):
    for name in ("Session", "CallWatch", "Padder"):
        monkeypatch.setattr(crashing, name, MagicMock())
    monkeypatch.setattr(crashing, "list_serving_nodes", MagicMock(return_value=["n2", "n3"]))
    monkeypatch.setattr(crashing, "classify_op", lambda target, op: (target, op))
    running = (world.target, world.cluster, world.runner.access)
    runner = crashing.CrashRunner(world.setup, running, world.events, Path("run"), "a1", asyncio.Event())
    assert (runner.node, runner.checking_s, runner.archive, runner.scene.calls) == ("n2", 0, None, [])
    crashing.list_serving_nodes.assert_called_once_with(world.target, world.cluster)
    crashing.CallWatch.assert_called_once_with(world.plane.points, "a1")
    runner.open_session(Path("1.jsonl"))
    world.setup.make_workload.assert_called_with(["n2", "n3"], "a1")
    *arguments, mark = crashing.Session.call_args.args
    assert arguments == [world.setup, running, world.setup.make_workload.return_value, Path("1.jsonl"), world.events.now]
    assert mark("an op") is runner.watch.mark.return_value
    runner.watch.mark.assert_called_once_with((world.target, "an op"))
    runner.make_padder()
    crashing.Padder.assert_called_once_with(runner.session, runner.watch, world.target, Access(node="n2"), "n2")


async def test_a_new_session_has_its_own_events_tokens_and_first_maintenance(world, monkeypatch, tmp_path):
    add_merge(world)
    for _ in range(2):
        await world.crash("maintenance", action="merge")
    assert world.steps.count("merge") == 3
    world.events.log = Events([Warned("old")] * 2)
    world.runner.open_session(tmp_path / "2.jsonl")
    world.events.log = Events([*world.events.log, Warned("new")])
    monkeypatch.setattr(crashing, "check_session", MagicMock(return_value=judge(False)))
    await world.crash("maintenance", "kill", action="merge")
    assert (world.steps.count("merge"), world.last_injection.token, world.runner.checking_s) == (5, "2-0", 1)
    assert list(crashing.check_session.call_args.args[2]) == [Warned("new")]


async def test_an_empty_system_is_formed_awaited_and_set_up(world, tmp_path):
    await world.runner.wipe()
    await world.runner.start_empty()
    world.cluster.become.assert_awaited_once_with("n1", world.target, wiped=True)
    world.plane.kill.assert_awaited_once_with("stop-0", ["n1"])
    assert crashing.retry_hook.await_args_list == [call(world.target, hook, world.cluster, tmp_path) for hook in ("form_cluster", "set_up")]
    crashing.await_ready.assert_awaited_once_with(world.target, world.cluster, world.runner.access, tmp_path)
    crashing.update_promise.assert_awaited_once_with(world.setup, Access(node="n1"), world.events.emit)


async def test_a_disk_that_cannot_be_synced_and_a_cluster_that_cannot_be_formed_again_are_no_errors(world, tmp_path):
    world.plane.settle_disks.side_effect = crashing.retry_hook.side_effect = SetupError("it failed")
    world.target.reforms = True
    assert (await world.crash(fault="kill")).has_passed and world.watch.forget.called
    assert crashing.retry_hook.await_args_list == [call(world.target, "form_cluster", world.cluster, tmp_path)] * 2


@pytest.mark.parametrize("nodes", [["n1"], ["n1", "n2"]])
async def test_only_several_nodes_are_awaited_at_length_after_a_restart(world, tmp_path, nodes):
    world.runner.serving, world.runner.read = nodes, AsyncMock()
    await world.crash()
    awaited = call(world.target, world.cluster, world.runner.access, world.events, tmp_path / "logs")
    assert crashing.await_recovery.await_args_list == [awaited] * (len(nodes) - 1)


async def test_a_node_is_probed_ever_more_rarely_until_its_time_is_up(world, sleeps):
    world.target.ready = AsyncMock(side_effect=OSError("refused"))
    await world.crash()
    assert sleeps[:9] == pytest.approx([0.01] * 9) and sleeps[-1] == pytest.approx(sum(sleeps[:-1]) / 8)
    assert sum(sleeps[:-1]) < 3 <= sum(sleeps) and crashing.await_recovery.called
    world.target.ready.assert_awaited_with(Access(node="n1"))


@pytest.mark.parametrize(("starts", "waited_s"), [(True, 1), (False, 0)])
async def test_a_start_is_awaited_for_the_targets_timeout_unless_the_node_exits(world, sleeps, starts, waited_s):
    world.starts, world.target.ready = starts, AsyncMock(return_value="it is loading")
    world.watch.list_calls.side_effect = lambda node, since_ns: sum(sleeps)
    outcome = await world.crash("start-up")
    assert (outcome.missed, outcome.calls["n1"]) == (Reason("not-reached", "the node did not start"), pytest.approx(waited_s, rel=1 / 8))


@pytest.mark.parametrize(("nodes", "attempts"), [(["n1"], 3), (["n1", "n2"], 11)])
async def test_the_first_write_after_a_restart_may_wait_for_two_failovers_in_a_cluster(world, sleeps, nodes, attempts):
    world.runner.serving, world.runner.read, world.setup.failover_s = nodes, AsyncMock(), 4
    world.runner.session.acknowledged, world.accepts_writes = 1, False
    await world.crash(fault="kill")
    assert (sleeps, world.steps.count("load 5"), world.runner.read.await_count) == ([1] * attempts, attempts, 2)


async def test_a_leader_is_awaited_for_two_failovers(world, sleeps):
    world.setup.failover_s, world.target.primaries = 3, AsyncMock(return_value=[])
    assert (await world.runner.find_node("leader"), sum(sleeps)) == ("", 7)
    world.target.primaries.assert_awaited_with({"site of": world.cluster})
    world.target.primaries.return_value = ["n1"]
    assert await world.runner.find_node("follower") == ""


async def test_replicas_are_awaited_with_the_plans_limit(world, monkeypatch):
    monkeypatch.setattr(crashing, "wait_until_in_sync", AsyncMock())
    world.runner.serving, world.runner.target = ["n1", "n2"], type("Store", (), {"in_sync": print})()
    await world.runner.read()
    accesses = [Access(node="n1"), Access(node="n2")]
    crashing.wait_until_in_sync.assert_awaited_once_with(world.runner.target, accesses, world.setup.plan.final_wait, crashing.log.info)


@pytest.mark.parametrize(("during", "acknowledged", "is_loaded"), [("shutdown", 0, True), ("shutdown", 1, False), ("first start", 1, True)])
async def test_a_node_without_data_gets_some_before_it_is_checked(world, during, acknowledged, is_loaded):
    world.runner.session.acknowledged = acknowledged
    await world.crash(during)
    before = ["stop n1", "start"] if during == "shutdown" else ["form_cluster", "set_up"]
    assert world.steps == [*before, *["load 20"] * is_loaded, *CHECKED]
    assert world.plane.stop.await_args_list == ([call("stop-0", ["n1"], 10)] if during == "shutdown" else [])


@pytest.mark.parametrize(
    ("final", "times"),
    [((0, "read"), [2, 3, 4]), (("nemesis", "heal"), [2, 3, 4]), ((0, "dequeue"), [2, 4])],
    ids=["read", "heal", "drain"],
)
async def test_the_calls_of_a_recovery_exclude_only_the_draining_of_a_queue(world, sleeps, monkeypatch, final, times):
    """The clock's ticks are the load, the restart, the first read and the first write."""

    async def read(session):
        session.ops.append(Op(0, 0, final[0], "ok", final[1], None))

    monkeypatch.setattr(FakeSession, "read", read)
    world.runner.session.workload.read_only, world.runner.session.ops = {"read"}, [Op(0, 0, 0, "ok", "enqueue", 1)]
    world.watch.list_calls.return_value = [make_call("write log", time) for time in (2, 3, 4)]
    outcome = await world.crash(fault="kill")
    assert ([each.time for each in outcome.recovery_calls], outcome.loaded_ns) == (times, 4)
    world.watch.list_calls.assert_awaited_once_with("n1", 2)


@pytest.mark.costly_after(1)
@pytest.mark.parametrize("is_hit", [True, False])
async def test_the_folder_of_a_local_node_is_kept_only_while_it_is_down(world, monkeypatch, is_hit):
    monkeypatch.setattr(crashing, "archive_folder", MagicMock())
    world.cluster.name, world.runner.archive, world.is_hit = "local", Path("kept.tgz"), is_hit
    world.plane.host.place.side_effect = lambda node: SimpleNamespace(data=f"data/{node}")
    await world.crash(fault="kill", before=SYNC)
    assert crashing.archive_folder.call_args_list == [call(Path("data/n1"), Path("kept.tgz"), world.runner.scene)] * is_hit


MERGE_AGAIN = ["load 5", "merge", *SECOND_KILL]
MERGE = Crash("maintenance", "kill", SYNC, action="merge")


@pytest.mark.parametrize(
    ("crash", "follow_up"),
    [
        (Crash("load", "lost", SYNC), []),
        (Crash("load", "torn", SYNC), MERGE_AGAIN),
        (Crash("load", "reordered", SYNC), MERGE_AGAIN),
        (Crash("load", "torn", SYNC, everywhere=True), []),
        (Crash("load", "torn"), []),
        (MERGE, MERGE_AGAIN),
        (Crash("recovery", "kill", SYNC, cause=MERGE), MERGE_AGAIN),
        (Crash("shutdown", "torn", SYNC), ["load 5", "stop n1", "start", *CHECKED]),
        (Crash("start-up", "torn", SYNC), []),
    ],
)
async def test_an_interrupted_task_and_the_maintenance_after_a_tear_are_done_once_more(world, crash, follow_up):
    add_merge(world)
    world.watch.has_recurred.return_value = crash.during == "load"
    assert (await world.runner.try_crash(crash)).has_passed
    second_check = [number for number, step in enumerate(world.steps) if step == "check"][1]
    assert world.steps[second_check + 1 :] == follow_up


async def test_no_further_task_follows_an_anomaly(world):
    add_merge(world)
    world.watch.has_recurred.return_value, world.verdicts, crash = False, [True, True, False], Crash("load", "torn", SYNC)
    outcome, runner = await world.runner.try_crash(crash), world.runner
    assert (outcome.results.valid, "merge" in world.steps) == (False, False)
    world.watch.has_recurred.assert_awaited_once_with(crash, "n1", outcome.loaded_ns)
    crashing.load_until_point.assert_awaited_once_with(runner.session, world.watch, crash, "n1", runner.stop)


@pytest.mark.parametrize(("valid", "missed"), [(True, "not-injected"), (False, None)])
async def test_a_second_kill_that_fails_withdraws_only_a_valid_outcome(world, valid, missed):
    world.injections, world.verdicts, outcome = [Outcome("skipped", "no signal")], [valid], CrashOutcome()
    await world.runner.check_again(outcome)
    assert (outcome.results.valid, outcome.missed and outcome.missed.code) == (valid, missed)


@pytest.mark.parametrize(("during", "deletes"), [("load", 0), ("first start", 0), ("shutdown", 1), ("start-up", 1)])
async def test_keys_are_deleted_just_before_an_activity_on_existing_data(world, during, deletes):
    await world.crash(during)
    assert crashing.load_until_delete.await_args_list == [call(world.runner.session, world.watch)] * deletes


async def test_the_warm_up_counts_the_operations_that_the_data_has_seen(world):
    add_merge(world)
    world.runner.session.invoked_at = [0] * 8
    outcome = await world.crash("maintenance", action="merge", warm_up=20)
    assert (world.steps[:5], outcome.loaded_ns) == (["load 7", "merge", "load 5", "merge", "load 5"], 2)
    world.maintenance["merge"].assert_awaited_with(Access(node="n1", timeout_s=60))
    world.watch.list_calls.assert_awaited_once_with("n1", 1)
    world.steps.clear()
    await world.crash(warm_up=28)
    assert world.steps[:2] == ["load 3", "load 9"]


@pytest.mark.parametrize(("crash", "is_padded"), [({"after": WRITE, "aim": Aim(edge=1)}, True), ({"aim": Aim(edge=1)}, False)])
async def test_only_a_point_at_the_edge_of_a_record_needs_padded_values(world, crash, is_padded):
    padder, crash = AsyncMock(), Crash(fault="kill", max_ops=9, max_s=2.0, **crash)
    world.runner.make_padder, world.runner.session.load, world.verdicts = lambda: padder, AsyncMock(), [False]
    await world.runner.try_crash(crash)
    assert padder.load_until_edge.await_args_list == [call(crash)] * is_padded
    assert (call(9, 2.0) in world.runner.session.load.await_args_list) is not is_padded


async def test_an_activity_that_fails_explains_why_its_point_did_not_come(world):
    add_merge(world, None, OSError("no space"))
    world.is_hit, crash = False, Crash("maintenance", "kill", SYNC, action="merge")
    assert (await world.runner.try_crash(crash)).missed == Reason("not-reached", "merge failed: no space")
    world.watch.arm.assert_awaited_once_with(crash, "n1")


@pytest.mark.costly
async def test_a_recovery_whose_first_crash_is_missed_or_not_survived_is_not_crashed(world):
    world.is_hit = False
    assert (await world.crash("recovery", "lost", cause=Crash("load", "kill", SYNC))).missed.text() == "it never came"
    world.starts = False
    assert (await world.crash("load", "lost", cause=Crash(fault="kill"), restarted=True)).missed.text() == "the node did not start"
    assert "inject power" not in world.steps


@pytest.mark.parametrize(
    ("other", "then", "lingers"),
    [({"thread": 2}, "", True), ({}, "", False), ({"thread": 2, "start": 9}, "", False), ({"thread": 2}, "kill", False)],
)
async def test_other_threads_of_a_held_node_go_on_for_a_moment_before_a_crash(world, sleeps, other, then, lingers):
    world.watch.calls["n1"] = [make_call("write log", **{"thread": 1, "start": 0} | other)]
    await world.crash("load", "eio" if then else "kill", before=SYNC, then=then)
    assert (crashing.LINGER_S in sleeps) is lingers


@pytest.mark.parametrize(("fault", "then", "is_cancelled"), [("kill", "", True), ("eio", "kill", False)])
async def test_a_task_that_waits_for_the_held_node_is_ended_unless_its_call_only_fails(world, fault, then, is_cancelled):
    held, released, ends = asyncio.Event(), asyncio.Event(), []

    async def merge(access):
        if world.watch.arm.called:
            held.set()
            await released.wait()
            ends.append(world.runner.session.halted)

    async def wait_for_hit(*arguments):
        await held.wait()
        return world.hit

    world.maintenance, world.watch.wait_for_hit, world.verdicts = {"merge": merge}, wait_for_hit, [False]
    world.plane.points.release.side_effect = lambda key: released.set()
    await world.crash("maintenance", fault, before=SYNC, then=then, action="merge")
    assert (ends, world.runner.session.halted) == ([] if is_cancelled else [True], False)


async def test_a_write_that_is_torn_midway_is_begun_first(world):
    await world.crash("load", "torn", before=WRITE, midway=True)
    world.plane.points.begin_write.assert_awaited_once_with("key")
    world.watch.list_unsynced.assert_called_once_with("n1", world.hit, True)
    assert world.steps == ["load 9", "inject power", *RESTART, *SECOND_KILL]


@pytest.mark.parametrize(
    ("fields", "is_ready", "went_on", "between"),
    [
        ({"during": "maintenance", "action": "merge", "retries": True}, True, True, ["merge"]),
        ({"during": "maintenance", "action": "merge"}, True, True, []),
        ({"during": "maintenance", "action": "merge", "retries": True, "goes_on": True}, False, False, []),
        ({"during": "first start", "goes_on": True}, True, False, []),
        ({"retries": True}, True, True, ["load to the point"]),
    ],
)
async def test_only_a_node_that_still_serves_after_an_error_repeats_its_task(world, sleeps, fields, is_ready, went_on, between):
    add_merge(world)
    world.target.ready, world.verdicts = AsyncMock(return_value=None if is_ready else "read-only"), [False]
    crash = Crash(fault="eio", before=SYNC, then="lost", **fields)
    outcome, runner = await world.runner.try_crash(crash), world.runner
    steps = world.steps[: world.steps.index("inject power")]
    assert outcome.went_on is went_on and steps[len(steps) - len(between) :] == between
    assert steps.count("merge") == (2 + len(between) if crash.action else 0)
    assert all(each == call(runner.session, world.watch, crash, "n1", runner.stop) for each in crashing.load_until_point.await_args_list)


async def test_a_failed_call_whose_crash_is_not_injected_does_not_count(world):
    world.injections = [Outcome("injected"), Outcome("failed", "no disk", {"nodes": {"n1": {}}})]
    assert (await world.crash("load", "eio", before=SYNC, then="lost")).missed.detail == "no disk"


@pytest.mark.parametrize(("fault", "fate"), [("torn", "lost"), ("kill", "")])
async def test_a_fault_gets_the_last_unsynced_writes_and_the_scene_has_their_fate(world, monkeypatch, fault, fate):
    monkeypatch.setattr(crashing, "MAX_KNOWN_WRITES", 2)
    writes = [make_call("write new", offset=offset, size=8) for offset in (0, 8, 16)]
    world.watch.list_unsynced.return_value = [("log", write) for write in writes]
    world.watch.list_done.return_value, world.watch.find_held.return_value = writes[1:2], writes[2]
    evidence = {"mechanism": "loop", "nodes": {"n1": {"state": {"writes": [(0, 0), (1, 0.5)]}}}}
    world.injections, world.verdicts = [Outcome("injected", evidence=evidence)], [False]
    await world.crash("load", fault, before=WRITE)
    assert (world.last_injection.params["writes"], world.runner.session.ops[1].value["mechanism"]) == (
        {"n1": [["log", 8, 8], ["log", 16, 8]]},
        "loop",
    )
    held = LastCall("write of new, 8 bytes at 16", "torn" if fate else "not run", has_run=False)
    assert world.runner.scene.calls == [LastCall("write of new, 8 bytes at 8", fate), held]
    world.watch.list_done.assert_called_once_with("n1", world.hit)
    world.watch.find_held.assert_called_once_with(world.hit)


@pytest.mark.parametrize(("everywhere", "nodes"), [(False, ["n2"]), (True, ["n1", "n2"])])
async def test_a_fault_hits_the_node_with_the_role_or_all_nodes(world, everywhere, nodes):
    world.runner.serving, world.runner.read, world.verdicts = ["n1", "n2"], AsyncMock(), [False]
    world.target.primaries = AsyncMock(return_value=["n2"])
    await world.crash(fault="kill", role="leader", everywhere=everywhere)
    assert world.last_injection.nodes == nodes
    assert world.last_injection.params == {"down": 1, "part": "", "focus": "", "writes": {node: [] for node in nodes}}


async def test_a_fault_draws_its_choices_from_the_seed_of_the_crash(world, monkeypatch):
    fault = AsyncMock(params={}, **{"inject.return_value": Outcome("injected"), "heal.return_value": Outcome("failed", "stuck")})
    monkeypatch.setattr(crashing, "find", lambda group, kind: {("faults", "power"): lambda: fault}[group, kind])
    world.verdicts = [False]
    await world.crash("load", "lost", before=SYNC, seed=5)
    crashing.View.assert_called_once_with(["n1"], {}, ANY, ANY, 1.0, running=world.runner.running, hit=world.hit)
    list_primaries, random = crashing.View.call_args.args[2:4]
    assert (await list_primaries(), random.random()) == ([], Random(5).random())
    crashing.View.return_value.of.assert_called_once_with(world.cluster)
    fault.inject.assert_awaited_once_with(world.plane, "0-0", ["n1"], ANY, crashing.View.return_value.of.return_value)
    fault.heal.assert_awaited_once_with(world.plane, "0-0")
    assert [(op.process, op.f, op.error) for op in world.runner.session.ops[1::2]] == [
        ("nemesis:0", "power", None),
        ("nemesis:0", "heal", "stuck"),
    ]


async def test_healing_is_finished_even_if_its_task_is_cancelled(world):
    begun, may_end = asyncio.Event(), asyncio.Event()

    async def undo(token):
        begun.set()
        await may_end.wait()
        world.steps.append("start")

    world.plane.undo.side_effect = undo
    await world.runner.wipe()
    starting = asyncio.create_task(world.runner.start_empty())
    await begun.wait()
    for _ in range(3):
        starting.cancel()
        await asyncio.sleep(0)
    assert not starting.done()
    may_end.set()
    with pytest.raises(asyncio.CancelledError):
        await starting
    assert world.steps == ["kill n1", "start"]


@pytest.mark.costly
async def test_a_required_fault_without_a_remedy_points_to_kills(world):
    world.plane.mechanisms.return_value = {get_effect("lost"): Mechanism("", works=False, why="no loop")}
    with pytest.raises(SetupError) as raised:
        await world.runner.check_faults(["lost"], ["lost"])
    assert (raised.value.left, raised.value.way_out) == ("nothing was tested", "sweep with --nemesis kill")
