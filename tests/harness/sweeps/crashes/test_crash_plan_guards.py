"""The whole plan of a sweep: each case with its cost, whether it is required, and how long its point is awaited."""

from random import Random
from types import SimpleNamespace

import pytest
from msgspec.structs import replace

from splitbrain.harness.core.decisions.sweep import Case
from splitbrain.harness.core.verdicts.verdict import Verdict
from splitbrain.harness.store.crashes import FAULTS, Aim, Crash, SweepSettings
from splitbrain.harness.store.results import combine_verdicts
from splitbrain.harness.sweeps.crashes.names import Family
from splitbrain.harness.sweeps.crashes.outcome import CrashOutcome
from splitbrain.harness.sweeps.crashes.planning import Planner
from splitbrain.harness.sweeps.crashes.watch import CallWatch
from tests.harness.sweeps.crashes.recorded_calls import APPEND, RUN_ID, make_pattern, record

WRITE, SYNC, UNLINK = map(make_pattern, [*APPEND, "unlink old"])
GAP_NS = 111_000_000
SEED = 3
LOAD = Crash()
PASSED = CrashOutcome(results=combine_verdicts("run", {"set": Verdict(True)}, "", []))
STATES = CrashOutcome(state={"parts": {"cut": False}})
FAMILY = Family("tmp", 6, 6, "")


class Planning:
    """A planner. Each method returns the cases that its call has added."""

    def __init__(self, *faults, has_peers=False, **settings):
        self.cases, self.watch = [], CallWatch(None, RUN_ID)
        settings = SweepSettings(faults or tuple(FAULTS), 60, **settings)
        self.planner = Planner(SimpleNamespace(add=self.cases.extend), settings, self.watch, SEED, has_peers)

    def collect(self, method, *arguments):
        self.cases.clear()
        self.returned = method(*arguments)
        return list(self.cases)

    def learn(self, operations, activity=LOAD, kinds=(), loaded_ns=0):
        calls = record(*(line for operation in operations for line in operation), gap_ns=GAP_NS)
        begun = [GAP_NS * sum(map(len, operations[:number])) for number in range(len(operations))]
        outcome = CrashOutcome(beginnings=begun, kinds=list(kinds), loaded_ns=loaded_ns)
        return self.collect(self.planner.add_points, activity, calls, outcome, begun)

    def reveal(self, case, outcome=PASSED):
        return self.collect(self.planner.add_revealed, case, outcome)

    def recover(self, cause, lines, state=(), later=()):
        outcome = CrashOutcome(state=dict(state), recovery_calls=record(*lines, *later), loaded_ns=len(lines))
        return self.collect(self.planner.add_recovery, cause, outcome)


def summarize(cases):
    return [(case.plan.fault, case.cost, case.optional) for case in cases]


def select(cases, fault, after=WRITE, before=SYNC):
    return [case for case in cases if (case.plan.fault, case.plan.after, case.plan.before) == (fault, after, before)]


def make_case(crash, optional=False):
    return Case(crash.describe_point(), crash.fault, 0, crash, optional)


def test_the_plan_for_a_log_that_syncs_each_append():
    planning, seeds = Planning(), Random(SEED)

    def expect(fault, after, before, cost, then=""):
        # The point comes in each operation of 0.222 s, and is awaited three times as long.
        crash = Crash("load", fault, after, before, then=then, warm_up=40, max_ops=6, max_s=0.97, seed=seeds.randrange(1 << 31), aim=Aim())
        return Case(crash.describe_point(), FAULTS[fault].words, cost, crash)

    assert planning.learn([APPEND] * 20) == [
        *(expect(fault, WRITE, SYNC, 0) for fault in ("kill", "lost", "journal")),
        expect("eio", WRITE, SYNC, 50, then="lost"),
        *(expect(fault, SYNC, WRITE, 0) for fault in ("kill", "lost")),
        expect("enospc", SYNC, WRITE, 50, then="lost"),
        expect("kill", WRITE, None, 2),
    ]
    assert (planning.returned, planning.planner.needs_new_data, planning.planner.notes) == (True, set(), [])
    assert (planning.learn([APPEND] * 20), planning.returned) == ([], False)


@pytest.mark.parametrize(
    ("during", "cost"), [("maintenance", 10), ("recovery", 20), ("start-up", 30), ("shutdown", 30), ("first start", 40)]
)
def test_another_activity_costs_more_and_its_points_are_not_awaited_under_load(during, cost):
    planning, activity = Planning(), Crash(during, warm_up=7, max_ops=9, max_s=9.0)
    (kill,) = select(planning.learn([APPEND], activity), "kill")
    assert (kill.cost, kill.optional, kill.plan.warm_up, kill.plan.max_ops, kill.plan.max_s) == (cost, False, 7, 0, 0)
    idle = planning.collect(planning.planner.add_idle, activity)
    assert summarize(idle) == [("lost", cost - 1, False), ("journal", cost - 1, False)]
    assert replace(idle[0].plan, seed=0) == Crash(during, "lost", warm_up=7)


@pytest.mark.parametrize(
    ("allowed", "during", "faults"),
    [
        (tuple(FAULTS), "load", ["kill", "lost"]),
        (("kept",), "load", ["kept"]),
        (("torn",), "load", []),
        (("torn",), "maintenance", []),  # without a point there are no states to reveal
        (("journal",), "maintenance", ["journal"]),
    ],
)
def test_the_crashes_between_two_operations_follow_the_chosen_faults(allowed, during, faults):
    planning = Planning(*allowed)
    cases = planning.collect(planning.planner.add_idle, Crash(during), True)
    assert [(case.plan.fault, case.optional) for case in cases] == [(fault, True) for fault in faults]
    assert planning.collect(planning.planner.add_idle, Crash(during)) == []


@pytest.mark.parametrize(
    ("allowed", "faults"),
    [(("metadata", "journal"), ["metadata"]), (("journal", "torn"), ["journal"]), (("reordered",), ["kept"]), (("lost",), ["lost"])],
)
def test_another_power_cut_reveals_the_states_after_a_rename(allowed, faults):
    cases = Planning(*allowed).learn([["write new", "rename new data", "fsync ./"]], Crash("maintenance"))
    assert [case.plan.fault for case in cases if case.plan.after == make_pattern("rename new data")] == faults


@pytest.mark.parametrize(
    ("places", "total", "warm_up", "max_ops", "needs_new_data"),
    [
        ([5], 6, 0, 21, True),  # it came only once
        ([5, 10], 12, 0, 21, False),
        ([5, 10, 15], 37, 40, 21, False),
        ([5, 10, 15], 38, 7, 21, True),  # more operations have followed its last occurrence than it is awaited for
        ([49, 50, 51], 52, 51, 153, False),
    ],
)
def test_a_rare_point_is_awaited_from_a_later_occurrence_if_it_has_one(places, total, warm_up, max_ops, needs_new_data):
    planning = Planning("kill")
    cases = planning.learn([[*APPEND, "unlink old"] if number in places else APPEND for number in range(total)])
    (case,) = select(cases, "kill", SYNC, make_pattern("unlink old"))
    assert (case.plan.warm_up, case.plan.max_ops, case.point in planning.planner.needs_new_data) == (warm_up, max_ops, needs_new_data)


def test_each_action_and_each_role_under_load_has_its_own_points():
    planning = Planning("kill")
    activities = [Crash("maintenance", action="merge"), Crash("maintenance", action="flush"), Crash(role="leader"), Crash()]
    assert all(select(planning.learn([APPEND], activity), "kill") for activity in activities)
    assert planning.learn([APPEND], Crash("maintenance", action="merge", role="follower")) == []


def test_the_load_that_follows_an_activity_adds_none_of_its_known_points():
    planning = Planning("kill")
    planning.learn([APPEND] * 3)
    cases = planning.learn([["unlink old"], APPEND, APPEND], Crash("start-up"), loaded_ns=GAP_NS)
    assert {(case.plan.after, case.plan.before) for case in cases} == {(None, UNLINK), (UNLINK, WRITE), (UNLINK, None)}


@pytest.mark.parametrize(
    ("during", "points", "thorough", "optional", "is_noted"),
    [
        ("first start", 30, False, False, False),
        ("first start", 31, False, True, True),
        ("first start", 31, True, True, False),
        ("start-up", 31, False, False, False),
    ],
)
def test_a_first_start_with_many_points_is_optional(during, points, thorough, optional, is_noted):
    planning = Planning("lost", thorough=thorough)
    cases = planning.learn([[f"writeback {'X' * length}" for length in range(1, points)]], Crash(during))  # a point on each side of each
    assert [case.optional for case in cases] == [optional] * points
    note = "the 31 points of the first start, before any data exists, are tried only with --for"
    assert planning.planner.notes == [note] * is_noted


@pytest.mark.parametrize(("mechanism", "faults"), [("mmap", ["journal", "dropped", "dropped"]), ("io_uring", [])])
def test_a_sync_of_a_mapped_file_has_data_although_no_write_was_seen(mechanism, faults):
    planning = Planning("journal", "dropped", after_error="kill")
    planning.watch.untraced = {(mechanism, "log")}
    cases = planning.learn([["unlink old", "fsync log"]], Crash("maintenance"))
    assert summarize(cases) == [(fault, 10 if fault == "journal" else 60, False) for fault in faults]
    assert [(case.plan.then, case.plan.goes_on) for case in cases[1:]] == ([("kill", False), ("kill", True)] if faults else [])


def test_a_crash_carries_the_temporary_names_and_may_come_in_the_middle_of_a_write():
    planning = Planning("journal")
    planning.watch.names.families = (FAMILY,)
    (case,) = planning.learn([["unlink old", ("write log", {"offset": 0, "size": 5000, "mode": "sync"})]], Crash("maintenance"))
    assert (case.plan.midway, case.plan.aim) == (True, Aim(span=4096, temporary=(FAMILY,)))


@pytest.mark.parametrize("optional", [False, True])
def test_the_cases_after_a_survived_error_inherit_its_first_crash_and_whether_it_is_optional(optional):
    planning, cause = Planning(), Crash(fault="kill")
    (eio,) = select(planning.learn([APPEND], Crash("maintenance")), "eio")
    added = planning.reveal(make_case(replace(eio.plan, cause=cause), optional), CrashOutcome(went_on=True))
    assert summarize(added) == [(fault, 61, optional) for fault in ("dropped", "dropped", "eio", "eio")]
    assert [case.plan.cause for case in added] == [cause] * 4


@pytest.mark.parametrize("fields", [{"fault": "eio", "retries": True}, {"fault": "short"}])
def test_no_further_case_follows_a_repeated_task_or_a_short_write(fields):
    assert Planning().reveal(make_case(Crash("maintenance", before=SYNC, **fields)), CrashOutcome(went_on=True)) == []


@pytest.mark.parametrize(
    ("part", "fault"), [("start:1:2", "torn"), ("most:-1", "torn"), ("alone:0", "torn"), ("cut", "torn"), ("end:-1", "reordered")]
)
def test_a_revealed_state_is_a_tear_or_a_reordering(part, fault):
    case = make_case(Crash(fault="journal", before=SYNC), optional=True)
    assert summarize(Planning().reveal(case, CrashOutcome(state={"parts": {part: False}}))) == [(fault, 1, True)]


def test_random_states_come_last_and_only_where_there_are_states():
    planning, case = Planning(thorough=True), make_case(Crash(fault="journal", before=SYNC))
    assert planning.reveal(case, CrashOutcome()) == []
    random = [(fault, cost, True) for cost in (2, 3) for fault in ("torn", "reordered")]
    assert summarize(planning.reveal(case, STATES)) == [("torn", 1, False), *random]


@pytest.mark.parametrize(("kinds", "required"), [(["insert", "overwrite", "delete"], "overwrite"), (["insert", "delete"], "insert")])
def test_the_states_of_a_point_are_required_in_an_overwrite_or_else_in_the_first_kind(kinds, required):
    planning = Planning()
    cuts = select(planning.learn([APPEND] * len(kinds) * 3, kinds=kinds * 3), "journal")
    states = [state for cut in cuts for state in planning.reveal(cut, STATES)]
    assert {state.plan.aim.kind: state.optional for state in states} == {kind: kind != required for kind in kinds}


@pytest.mark.parametrize(("change", "optional"), [({}, True), ({"cause": None}, False), ({"before": SYNC}, False), ({"aim": Aim()}, False)])
def test_the_states_of_a_window_in_a_recovery_are_optional(change, optional):
    window = Crash("recovery", "journal", WRITE, cause=Crash(fault="kill"), aim=Aim(unsynced=("./data",)))
    assert summarize(Planning().reveal(make_case(replace(window, **change)), STATES)) == [("torn", 21, optional)]


@pytest.mark.parametrize("part", ["start:-1", "most:-1", "end:-1"])
@pytest.mark.parametrize(("optional", "has_peers"), [(False, False), (True, False), (False, True)])
def test_a_frequent_write_is_torn_again_in_any_first_operation(part, optional, has_peers):
    planning = Planning(has_peers=has_peers)
    cut = select(planning.learn([APPEND] * 20, kinds=["insert", "delete"] * 10), "journal")[0]
    tear = replace(cut.plan, fault="reordered", part=part)
    added = planning.reveal(make_case(tear, optional))
    assert summarize(added) == [("torn", 30, optional or has_peers), ("torn", 31, optional or has_peers)]
    first = replace(tear, fault="torn", part="start:-1", restarted=True, aim=Aim(), seed=0)
    assert [replace(case.plan, seed=0) for case in added] == [first, replace(first, cause=tear)]


@pytest.mark.parametrize(("mode", "sides"), [("", (WRITE, None)), ("sync", (None, WRITE))])
def test_of_a_point_across_two_operations_only_the_write_belongs_to_the_first_one(mode, sides):
    planning = Planning()
    (cut,) = select(planning.learn([[("write log", {"offset": 0, "size": 5000, "mode": mode})]] * 20), "journal", WRITE, WRITE)
    tear = replace(cut.plan, fault="torn", part="start:-1", aim=replace(cut.plan.aim, nth=1))
    first, _ = planning.reveal(make_case(tear))
    assert ((first.plan.after, first.plan.before), first.plan.aim) == (sides, Aim(span=4096))


@pytest.mark.parametrize(("faults", "change"), [(("journal", "reordered"), {}), ((), {"part": "cut"}), ((), {"aim": None})])
def test_other_tears_are_not_repeated_after_a_restart(faults, change):
    planning = Planning(*faults)
    (cut,) = select(planning.learn([APPEND] * 20), "journal")
    assert planning.reveal(make_case(replace(cut.plan, **{"fault": "torn", "part": "start:-1"} | change))) == []


@pytest.mark.parametrize(
    ("total", "fault", "optional", "added"),
    [
        (20, "kill", False, [("kill", 30, False)]),
        (20, "kill", True, [("kill", 30, True)]),
        (21, "kill", False, []),
        (20, "lost", False, []),
    ],
)
def test_a_kill_is_repeated_after_a_restart_if_a_fifth_of_the_operations_pass_its_point(total, fault, optional, added):
    planning = Planning()
    cases = planning.learn([APPEND] * (total - 4) + [["write slot", *APPEND]] * 4)
    (case,) = select(cases, fault, make_pattern("write slot"), WRITE)
    assert summarize(planning.reveal(make_case(case.plan, optional))) == added


def test_a_kill_between_two_operations_is_not_repeated_after_a_restart():
    planning = Planning()
    (kill,) = select(planning.learn([["write log"]] * 20), "kill", WRITE, WRITE)
    assert planning.reveal(kill) == []


@pytest.mark.parametrize(("activity", "hits_all"), [(Crash(), True), (Crash(role="follower"), False), (Crash("maintenance"), False)])
def test_in_a_cluster_kills_and_plain_power_cuts_before_a_call_also_hit_all_nodes(activity, hits_all):
    planning = Planning(has_peers=True)
    cases = planning.learn([APPEND], activity) + planning.collect(planning.planner.add_idle, activity, True)
    everywhere = [(case.plan.fault, case.plan.before, case.cost, case.optional) for case in cases if case.plan.everywhere]
    places = [(WRITE, 0, False), (SYNC, 0, False), (None, -1, True)]
    expected = [(fault, *place) for place in places for fault in ("kill", "lost")]
    assert everywhere == (expected if hits_all else [])
    assert all((case.point in planning.planner.needs_new_data) == bool(case.plan.before) for case in cases if case.plan.everywhere)


def make_edge_tear(name, edge=1):
    return Crash(fault="torn", after=make_pattern(f"write {name}"), part="start:-1", aim=Aim(edge=edge))


def test_each_edge_of_a_record_that_can_be_steered_is_torn():
    planning, tears = Planning(), [make_edge_tear("log", edge) for edge in (1, 4)]
    cases = planning.collect(planning.planner.add_edge_tears, "leader", [*tears, *tears], {"./log"})
    assert [replace(case.plan, seed=0) for case in cases] == [replace(tear, role="leader", warm_up=40, max_ops=100) for tear in tears]
    assert (summarize(cases), planning.planner.notes) == ([("torn", 2, False)] * 2, [])


@pytest.mark.parametrize(
    ("is_too_narrow", "advice"), [(False, ""), (True, "; give -o value_size a range that is at least 4,096 bytes wide")]
)
def test_one_note_names_the_first_three_files_whose_records_cannot_be_steered(is_too_narrow, advice):
    planning = Planning()
    for role in ("leader", "follower"):
        planning.planner.add_edge_tears(role, [make_edge_tear(name) for name in "dcba"], (), is_too_narrow)
    note = "a tear inside a header in `a` and `b` and `c` comes only by chance, since the sweep cannot choose the size of those records"
    assert (planning.cases, planning.planner.notes) == ([], [note + advice])


KILL = Crash(fault="kill", role="leader")
TEAR = Crash(fault="torn", after=WRITE)
TORN_LOG = {"files": [{"path": "log", "kept_bytes": 1, "unsynced_bytes": 2}]}


def test_a_new_recovery_gets_its_points_and_a_power_cut_soon_afterwards():
    planning = Planning("lost")
    cases = planning.recover(KILL, APPEND)
    assert summarize(cases) == [*[("lost", 20, False)] * 3, ("lost", 19, False)]
    recovery = Crash("recovery", "lost", cause=KILL, role="leader")
    points = [replace(recovery, after=after, before=before, aim=Aim()) for after, before in ((None, WRITE), (WRITE, SYNC), (SYNC, None))]
    assert [replace(case.plan, seed=0) for case in cases] == [*points, recovery]
    assert planning.recover(KILL, APPEND) == []
    assert summarize(planning.recover(KILL, ["unlink old", "create new"])) == summarize(cases)


@pytest.mark.parametrize("has_peers", [False, True])
@pytest.mark.parametrize(("tearing", "faults"), [("torn", ("torn", "reordered")), ("reordered", ("reordered",))])
def test_a_known_recovery_is_crashed_again_once_it_repairs_a_torn_file(tearing, faults, has_peers):
    planning, tear = Planning("kill", "lost", *faults, has_peers=has_peers), replace(TEAR, fault=tearing)
    planning.recover(KILL, APPEND)
    cases = planning.recover(tear, APPEND, TORN_LOG)
    at_points = ["kill", "lost", "kill", "lost", "kept", "lost"]  # before the write, before the sync, and after it
    assert summarize(cases) == [*((fault, 20, has_peers) for fault in at_points), ("lost", 19, has_peers)]
    assert {case.plan.cause for case in cases} == {tear}


def test_a_write_of_the_load_after_the_recovery_is_no_repair():
    planning = Planning("lost", "torn")
    planning.recover(Crash(fault="kill"), ["fsync ./"], later=APPEND)
    assert planning.recover(TEAR, ["fsync ./"], TORN_LOG, later=APPEND) == []


def test_a_new_recovery_that_is_also_a_repair_gets_each_case_once():
    cases = Planning("lost", "torn").recover(TEAR, APPEND, TORN_LOG)
    assert summarize(cases) == [*((fault, 20, False) for fault in ("lost", "lost", "kept", "lost")), ("lost", 19, False)]


@pytest.mark.parametrize(("during", "windows"), [("load", 1), ("maintenance", 1), ("start-up", 0)])
def test_a_window_of_a_recovery_is_required_after_twelve_first_crashes(during, windows):
    planning, recovery = Planning("kill"), ["unlink undo", "write log"]
    planning.learn([["write undo"]], Crash(during))
    planning.recover(KILL, recovery)
    added = [planning.recover(Crash(fault="kill", after=WRITE, aim=Aim(nth=nth)), recovery) for nth in range(1, 13)]
    assert [summarize(cases) for cases in added] == [[("kill", 20, False)] * windows] * 11 + [[("kill", 20, True)] * windows]
    assert all((case.plan.after, case.plan.before, case.plan.aim) == (make_pattern("unlink undo"), None, Aim()) for case in added[0])


@pytest.mark.parametrize(("during", "is_followed"), [("first start", False), ("start-up", True)])
def test_a_first_start_gets_no_kill_right_after_a_call_that_another_follows(during, is_followed):
    cases = Planning("kill").learn([["unlink old", *APPEND]], Crash(during))
    assert bool(select(cases, "kill", UNLINK, None)) is is_followed
