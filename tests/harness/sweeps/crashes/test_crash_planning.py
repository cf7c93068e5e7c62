"""Which cases a sweep adds for its points and after a crash, and how it goes about trying one."""

import asyncio
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import AsyncMock, MagicMock

import pytest
from msgspec.structs import replace

from splitbrain.harness.core.decisions.sweep import Case, Sweep
from splitbrain.harness.core.protocols.points import Call, CallPattern
from splitbrain.harness.core.verdicts.verdict import Anomaly, Reason, Verdict
from splitbrain.harness.store.crashes import FAULTS, INCONCLUSIVE, NOT_INJECTED, NOT_PRODUCED, Aim, Crash, SweepSettings
from splitbrain.harness.store.results import combine_verdicts
from splitbrain.harness.sweeps.crashes.campaign import OCCURRENCES_FOR_A_STATE, Campaign
from splitbrain.harness.sweeps.crashes.edges import Padder
from splitbrain.harness.sweeps.crashes.learning import PointLearner
from splitbrain.harness.sweeps.crashes.names import Names
from splitbrain.harness.sweeps.crashes.outcome import CrashOutcome
from splitbrain.harness.sweeps.crashes.planning import PATIENCE, Planner
from splitbrain.harness.sweeps.crashes.trail import follow_calls
from splitbrain.harness.sweeps.crashes.watch import CallWatch

RUN_ID = "abcdef"
WRITE, SYNC = CallPattern("write", "./log"), CallPattern("fsync", "./log")
APPEND = ["write log", "fsync log"]
NOT_REACHED = Reason("not-reached", "it did not occur")


def record(*lines):
    """Turn lines such as "rename a b" into the calls of one process."""
    return [Call(time, "n1", 1, 7, 7, *[*line.split(), ""][:3]) for time, line in enumerate(lines)]


def make_outcome(valid=True, **fields):
    anomalies = [Anomaly("lost-write", "a write is gone")] if valid is False else []
    results = combine_verdicts("run", {"set": Verdict(valid, anomalies=anomalies)}, "", [])
    return CrashOutcome(results=replace(results, broken=[anomaly.type for anomaly in anomalies]), **fields)


class Plan:
    """The cases for an activity that does the same operation 20 times."""

    def __init__(self, faults=tuple(FAULTS), operation=APPEND, during="load", thorough=False):
        self.sweep = Sweep()
        self.planner = Planner(self.sweep, SweepSettings(faults, 60, thorough), CallWatch(None, RUN_ID), 1, has_peers=False)
        begun = list(range(0, 20 * len(operation), len(operation)))
        self.planner.add_points(Crash(during), record(*operation * 20), CrashOutcome(beginnings=begun), begun)

    def find(self, fault, after=WRITE, before=SYNC):
        return next(case for case in self.sweep._all if (case.plan.fault, case.plan.after, case.plan.before) == (fault, after, before))

    def reveal(self, case, outcome):
        """Return the cases that this outcome adds."""
        known = len(self.sweep._all)
        self.planner.add_revealed(case, outcome)
        return self.sweep._all[known:]


@pytest.mark.parametrize(
    ("allowed", "tried"),
    [
        (("kill", "lost", "journal", "eio"), {"kill", "lost", "journal", "eio"}),
        (("kept",), {"kept"}),  # in the place of a kill
        (("torn",), {"kept"}),  # to reveal the states
        (("dropped",), {"dropped"}),  # no plain EIO shows first whether the node goes on
        (("enospc",), set()),
    ],
)
def test_the_faults_between_a_write_and_its_sync_follow_the_chosen_ones(allowed, tried):
    assert {case.plan.fault for case in Plan(allowed).sweep._all if case.plan.before == SYNC} == tried


def test_each_revealed_state_is_tried_once_and_random_ones_only_with_time_to_spare():
    outcome = make_outcome(state={"parts": {"start:-1": False, "without:0": True}})
    plan = Plan()
    added = plan.reveal(plan.find("journal"), outcome)
    assert [(case.plan.fault, case.plan.part, case.optional) for case in added] == [
        ("torn", "start:-1", False),
        ("reordered", "without:0", True),
    ]
    assert plan.reveal(plan.find("journal"), outcome) == []
    assert plan.reveal(plan.find("lost"), make_outcome(state={"parts": {"most:-1": False}})) == []
    plan = Plan(thorough=True)
    random = [case for case in plan.reveal(plan.find("journal"), outcome) if not case.plan.part]
    assert [(case.plan.fault, case.optional) for case in random] == [("torn", True), ("reordered", True)] * 2


@pytest.mark.parametrize(("during", "retry"), [("load", []), ("maintenance", [("eio", False, True)])])
def test_only_a_node_that_survives_a_failed_sync_is_crashed_later_too(during, retry):
    plan = Plan(during=during)
    assert plan.reveal(plan.find("eio"), make_outcome(went_on=False)) == []
    added = plan.reveal(plan.find("eio"), make_outcome(went_on=True))
    assert [(case.plan.fault, case.plan.goes_on, case.plan.retries) for case in added] == [
        ("dropped", False, False),
        ("dropped", True, False),
        ("eio", True, False),
        *retry,
    ]
    assert plan.reveal(added[2], make_outcome(went_on=True)) == []


def test_a_frequent_write_is_also_torn_as_the_first_after_a_restart_and_after_a_tear():
    plan = Plan()
    (torn,) = plan.reveal(plan.find("journal"), make_outcome(state={"parts": {"most:-1": False}}))
    assert plan.reveal(torn, make_outcome(valid=False)) == []
    added = plan.reveal(torn, make_outcome())
    assert [(case.plan.restarted, case.plan.part, case.plan.cause) for case in added] == [
        (True, "start:-1", None),
        (True, "start:-1", torn.plan),
    ]


def test_only_a_kill_between_two_changes_is_repeated_after_a_restart():
    plan = Plan(operation=["write slot", *APPEND])
    assert plan.reveal(plan.find("kill"), make_outcome()) == []
    (again,) = plan.reveal(plan.find("kill", CallPattern("write", "./slot"), WRITE), make_outcome())
    assert again.plan.restarted and again.plan.fault == "kill"


@pytest.mark.parametrize(
    ("calls", "unsynced"),
    [
        (["write a", "write b", "fsync a"], ["b"]),
        (["write a", "write b", "syncfs ./"], []),
        (["write a", "fsync ./"], ["a"]),
        (["write a", "write b", "rename a b"], ["b"]),
        (["write d/a", "write b", "rename d/ e/"], ["e/a", "b"]),
        (["write a", "link a b", "unlink a"], ["b"]),
        (["write a", "unlink a"], []),
    ],
)
def test_unsynced_writes_follow_their_file(calls, unsynced):
    assert [path for path, _ in follow_calls(record(*calls), Names(RUN_ID)).list_writes()] == unsynced


def make_campaign(folder, *outcomes):
    """Return a campaign whose crashes have these outcomes, and its runner."""
    runner = MagicMock(folder=folder, checking_s=0.0, stop=asyncio.Event(), try_crash=AsyncMock(side_effect=outcomes))
    runner.setup.plan = SimpleNamespace(time_limit=2.0, stop_on_anomaly=False)
    runner.session = SimpleNamespace(invoked_at=[], acknowledged=1, path=Path("histories/1.jsonl"))
    runner.watch.has_new_name = False
    campaign = Campaign(runner, SweepSettings(tuple(FAULTS), 60))
    campaign._planner = MagicMock(needs_new_data=set())
    campaign._renew = AsyncMock()
    return campaign, runner


def make_case(fault="kill", **fields):
    crash = Crash(fault=fault, after=WRITE, before=SYNC, aim=Aim(), **fields)
    return Case(crash.describe_point(), fault, 0, crash)


async def test_a_point_that_is_never_reached_is_given_up_for_all_its_faults(tmp_path):
    campaign, runner = make_campaign(tmp_path, *(make_outcome(missed=NOT_REACHED) for _ in range(PATIENCE)))
    for fault in list(FAULTS)[: PATIENCE + 2]:
        assert await campaign._try_case(make_case(fault), 0) == NOT_REACHED
    assert runner.try_crash.call_count == PATIENCE and not campaign._log.points


async def test_a_missed_point_is_tried_again_on_new_data_and_keeps_needing_it(tmp_path):
    campaign, _ = make_campaign(tmp_path, make_outcome(missed=NOT_REACHED), make_outcome())
    case = make_case()
    await campaign._try_case(case, 0)
    assert not campaign._renew.called
    assert await campaign._try_case(case, 1) == ""
    assert campaign._renew.called and campaign._planner.needs_new_data == {case.point}


@pytest.mark.parametrize(("missed", "tries"), [(NOT_PRODUCED, OCCURRENCES_FOR_A_STATE), (NOT_INJECTED, 1)])
async def test_only_a_crash_that_left_another_state_is_repeated_at_once(tmp_path, missed, tries):
    campaign, runner = make_campaign(tmp_path, *(make_outcome(missed=missed) for _ in range(tries)))
    assert await campaign._try_case(make_case("torn"), 0) == missed
    assert runner.try_crash.call_count == tries


async def test_a_crash_without_a_verdict_does_not_count_and_the_next_gets_new_data(tmp_path):
    campaign, _ = make_campaign(tmp_path, make_outcome("unknown"), make_outcome())
    case = make_case()
    assert (await campaign._try_case(case, 0)).code == INCONCLUSIVE.code
    assert not campaign._log.points and campaign._log.unchecked
    assert await campaign._try_case(case, 1) == ""
    assert campaign._renew.call_count == 1 and campaign._log.points == {case.point: ["kill"]}


@pytest.mark.parametrize(
    ("case", "missed", "blamed"),
    [
        (make_case("torn", part="start:-1"), None, ("torn", "start:-1", "")),
        (make_case("torn", part="start:-1"), NOT_PRODUCED, ("journal", "", "")),
        (make_case("dropped", then="lost"), NOT_PRODUCED, ("eio", "", "lost")),
        (make_case("eio", then="lost"), NOT_REACHED, ("", "", "")),
        (make_case(during="recovery", cause=Crash(fault="lost")), NOT_REACHED, ("kill", "", "")),
    ],
)
async def test_an_anomaly_is_blamed_on_the_crash_that_took_place(tmp_path, case, missed, blamed):
    campaign, _ = make_campaign(tmp_path, make_outcome(False, missed=missed))
    await campaign._try(case.plan)
    (failure,) = campaign._log.failures
    assert (failure.crash.fault, failure.crash.part, failure.crash.then) == blamed


@pytest.mark.parametrize(
    ("case", "valid", "is_learned"),
    [
        (make_case(), True, True),
        (make_case(during="maintenance"), True, True),
        (make_case(), False, False),
        (make_case(during="shutdown"), True, False),
        (make_case("eio", then="lost"), True, False),
        (make_case(restarted=True), True, False),
    ],
)
async def test_which_recoveries_get_points(tmp_path, case, valid, is_learned):
    campaign, _ = make_campaign(tmp_path, make_outcome(valid))
    await campaign._try_case(case, 0)
    assert campaign._planner.add_recovery.called is is_learned


@pytest.mark.parametrize(("nodes", "restarts"), [(["n1"], [("maintenance", True)]), (["n1", "n2"], [])])
async def test_each_activity_is_learned_and_one_that_fails_is_logged(tmp_path, nodes, restarts):
    async def try_crash(crash):
        return make_outcome(calls={"n1": record(*APPEND)}, missed=NOT_REACHED if crash.during == "start-up" else None)

    campaign, runner = make_campaign(tmp_path)
    runner.configure_mock(serving=nodes, node="n1", sync_disks=AsyncMock(), try_crash=AsyncMock(side_effect=try_crash))
    runner.target.maintenance.return_value = {"compact": None}
    runner.make_padder.return_value.list_steerable = AsyncMock(return_value=set())
    campaign._find_roles = AsyncMock(return_value={"": "n1"})
    campaign._planner.notes = []
    assert await campaign._learn()
    tried = [(call.args[0].during, call.args[0].restarted) for call in runner.try_crash.call_args_list]
    assert tried == [("load", False), ("first start", False), ("maintenance", False), *restarts, ("shutdown", False), ("start-up", False)]
    assert list(campaign._log.unchecked) == ["no fault, during start-up"]
    assert {call.args[0].during for call in campaign._planner.add_idle.call_args_list} == {"load", "first start", "maintenance"}


class GrowingStore:
    """Appends each value to `log` as it is, and to `packed` at half its size."""

    def __init__(self, spare_bytes):
        self.spare_bytes = spare_bytes
        self.padding = 0

    def count_spare_bytes(self):
        return self.spare_bytes

    async def pad_next_write(self, access, count):
        self.padding = count

    async def list_calls(self, node, since_ns):
        log, packed = record("write log", "write packed")
        return [replace(log, offset=0, size=20 + self.padding), replace(packed, offset=0, size=20 + self.padding // 2)]


@pytest.mark.parametrize(("spare_bytes", "steerable"), [(4095, {"./log"}), (4094, set())])
async def test_only_records_that_grow_with_their_value_can_be_steered(spare_bytes, steerable):
    store = GrowingStore(spare_bytes)
    watch = SimpleNamespace(names=Names(RUN_ID), list_calls=store.list_calls)
    assert await Padder(AsyncMock(), watch, store, None, "n1").list_steerable() == steerable


def test_a_point_that_occurs_only_early_needs_new_data():
    sweep = Sweep()
    planner = Planner(sweep, SweepSettings(("kill",), 60), CallWatch(None, RUN_ID), 1, has_peers=False)
    begun = list(range(1, 41, 2))
    planner.add_points(Crash(), record("create log", *APPEND * 20), CrashOutcome(beginnings=begun), begun)
    early = {case.point for case in sweep._all if case.plan.after == CallPattern("create", "./log")}
    assert early and early <= planner.needs_new_data
    assert Crash(after=WRITE, before=SYNC).describe_point() not in planner.needs_new_data


@pytest.mark.parametrize(("grows", "is_tried"), [(False, True), (True, False)])
def test_only_an_overwrite_after_an_unsynced_rename_is_kept_without_the_rename(grows, is_tried):
    rename, write, sync = record("rename new data", *APPEND)
    gaps = PointLearner(Names(RUN_ID)).learn([rename, replace(write, offset=0, size=8, grows=grows), sync])
    assert ("data" in {planned.fault for gap in gaps for planned in gap.list_faults()}) is is_tried
