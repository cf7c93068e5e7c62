"""Which gaps between calls are points, which faults each gets, and where a recovery is crashed again."""

import pytest

from splitbrain.harness.store.crashes import Aim, Crash
from splitbrain.harness.sweeps.crashes.gaps import Gap, Planned
from splitbrain.harness.sweeps.crashes.learning import PointLearner, measure_wait
from splitbrain.harness.sweeps.crashes.names import Names
from splitbrain.harness.sweeps.crashes.recoveries import Recoveries, Window
from splitbrain.harness.sweeps.crashes.trail import Step, Trail, are_related
from tests.harness.sweeps.crashes.recorded_calls import APPEND, RUN_ID, make_call, make_pattern, record


def make_step(after="", before="", unsynced=(), has_new_names=False, written=(), writing=()):
    """`written` and `writing` are further fields of the calls on the two sides."""
    calls = [make_call(line, **dict(fields)) if line else None for line, fields in ((after, written), (before, writing))]
    return Step(*calls, (make_pattern(after), make_pattern(before)), 1, "", frozenset(unsynced), has_new_names)


def make_gap(*steps, **fields):
    return Gap(*steps[0].sides, list(steps), **fields)


LOG = ["./log"]


@pytest.mark.parametrize(
    ("step", "faults"),
    [
        *((make_step(f"{call} a", "create b", LOG), "kill lost metadata") for call in ("rename", "link", "symlink", "unlink")),
        *((make_step(f"{call} a", "create b", LOG), "kill lost metadata") for call in ("truncate", "open")),
        *((make_step(f"{call} a"), "lost") for call in ("fsync", "fdatasync", "msync", "syncfs", "writeback")),
        (make_step("rename a", "create b"), "kill lost"),
        (make_step("create a", "create b", LOG), "kill lost"),
        (make_step("write log", "", LOG), "kill lost journal"),
        (make_step("create a", "fdatasync b", LOG), "kill lost journal eio"),
        (make_step("create a", "fsync b"), "kill lost eio"),
        (make_step("", "msync b"), "kill lost journal eio"),
        (make_step("", "fsync mapped"), "kill lost journal eio"),
        (make_step("", "unlink mapped"), "kill lost"),
        (make_step("write a", has_new_names=True, written={"size": 1}), "kill lost data"),
        (make_step("write a", has_new_names=True, written={"size": 0}), "kill lost"),
        (make_step("write a", written={"size": 1}), "kill lost"),
        (make_step("", "write a", has_new_names=True, writing={"offset": 0, "size": 512, "mode": "sync"}), "kill lost enospc"),
        (make_step("", "write a", writing={"offset": 0, "size": 513}), "kill lost enospc"),
    ],
)
def test_a_fault_is_tried_only_where_it_can_leave_a_state_of_its_own(step, faults):
    aim = Aim(nth=1)
    assert list(make_gap(step, aim=aim).list_faults({"./mapped"})) == [Planned(fault, aim) for fault in faults.split()]


@pytest.mark.parametrize(("only", "faults"), [("kill", ["kill"]), ("power", ["lost", "journal"])])
def test_a_point_that_resembles_another_gets_only_the_faults_that_tell_them_apart(only, faults):
    assert [planned.fault for planned in make_gap(make_step(*APPEND, LOG), only=only).list_faults()] == faults


@pytest.mark.parametrize(
    ("before", "nth", "has_states"), [("write log", None, True), ("write log", 1, True), ("write log", 2, False), ("write b", 2, True)]
)
def test_the_middle_of_a_series_of_writes_has_no_states_of_its_own(before, nth, has_states):
    gap = make_gap(make_step("write log", before, LOG), aim=Aim(nth=nth))
    assert ("journal" in [planned.fault for planned in gap.list_faults()]) is has_states


@pytest.mark.parametrize(
    ("before", "nth", "sizes", "span"),
    [
        ("fsync log", 1, [512], 0),
        ("fsync log", 1, [513], 512),
        ("fsync log", 1, [4097, *[513] * 9], 4096),
        ("write log", None, [4097, *[513] * 9], 4096),
        ("write log", 1, [4097, *[513] * 4], 512),  # within a series, a fifth is too rare to wait for
        ("write log", 1, [4097, *[513] * 3], 4096),
    ],
)
def test_a_power_cut_aims_at_writes_that_cross_a_block_or_else_a_sector(before, nth, sizes, span):
    gap = make_gap(*(make_step("write log", before, LOG, written={"offset": 0, "size": size}) for size in sizes), aim=Aim(nth=nth))
    assert list(gap.list_faults())[2] == Planned("journal", Aim(nth=nth, span=span))
    assert gap.plan_drop(()) == Planned("dropped", Aim(nth=nth, span=span))


def test_a_sync_of_a_mapping_aims_at_the_write_before_it_and_a_synchronous_write_at_itself():
    large = {"offset": 0, "size": 4097}
    assert list(make_gap(make_step("write a", "msync b", written=large)).list_faults())[2] == Planned("journal", Aim(span=4096))
    steps = [make_step("write a", "write a", writing=large | {"size": size, "mode": "direct"}) for size in (4097, *[513] * 9)]
    assert list(make_gap(*steps, aim=Aim(nth=1)).list_faults())[2] == Planned("journal", Aim(nth=1, span=4096), midway=True)


def test_a_full_disk_aims_at_the_writes_that_it_would_refuse_or_cut_short():
    gap = make_gap(make_step("", "write a", writing={"grows": True}), make_step("", "write a", writing={"short": 1}))
    short = Aim(write="short")
    assert list(gap.list_faults())[2:] == [Planned("enospc", Aim(write="grows")), Planned("short", short), Planned("partial", short)]
    assert make_gap(make_step("write log", "fsync other", LOG)).plan_drop(()) is None
    assert make_gap(make_step("write log", "", LOG)).plan_drop(()) is None


@pytest.mark.parametrize(
    ("offset", "size", "aim", "fits"),
    [
        (511, 1, Aim(span=512), False),
        (511, 2, Aim(span=512), True),
        (512, 0, Aim(span=512), False),
        (512, 512, Aim(span=512), False),
        (4092, 5, Aim(edge=4), True),
        (4092, 4, Aim(edge=4), False),
        (4096, 4, Aim(edge=-4), False),
        (0, 1, Aim(nth=2), False),
        (0, 1, Aim(kind="delete"), False),
        (0, 1, Aim(unsynced=("./log", "./other")), False),
        (0, 1, Aim(nth=1, unsynced=("./log",)), True),
    ],
)
def test_an_occurrence_fits_an_aim_only_in_all_its_parts(offset, size, aim, fits):
    write = {"offset": offset, "size": size}
    assert make_step("write log", "", LOG, written=write).fits(aim) is fits
    assert make_step("", "write log", LOG, writing=write).fits(aim, midway=True) is fits


@pytest.mark.parametrize("aim", [Aim(span=512), Aim(edge=1), Aim(write="grows")])
def test_an_occurrence_without_a_write_fits_no_aim_at_a_write(aim):
    assert not make_step().fits(aim)


def follow(*lines, beginnings=(), kinds=()):
    trail = Trail(Names(RUN_ID), beginnings, kinds)
    return trail, [trail.add(call) for call in record(*lines)]


def test_a_step_is_numbered_within_its_operation_and_has_the_kind_of_its_first_call():
    trail, steps = follow(*["write log"] * 7, beginnings=[1, 4, 6], kinds=["insert", "delete"])
    assert [(step.nth, step.kind) for step in steps] == [
        (0, ""),
        (0, ""),
        (1, "insert"),
        (2, "insert"),
        (0, "insert"),
        (1, "delete"),
        (0, "delete"),
    ]
    assert [step.time for step in steps] == list(range(7))
    call = steps[5].before
    assert trail.look_behind(call) == Step(call, None, (make_pattern("write log"), None), 0, "delete", frozenset(LOG), False)
    assert (trail.look_behind(call).time, trail.look_behind(steps[6].before).kind) == (5, "")


@pytest.mark.parametrize(
    ("lines", "unsynced", "has_new_names"),
    [
        *(([f"{call} a"], [], True) for call in ("create", "mkdir", "link", "symlink", "rename", "unlink")),
        (["write a", "open a"], [], False),
        (["write a", "create a"], [], True),
        (["write a", "truncate a", "write b"], ["./a", "./b"], False),
        (["create a", "write a", "fsync a"], [], True),
        (["create a", "write a", "fsync ./"], ["./a"], False),
        (["create a", "write a", "syncfs ./"], [], False),
        (["write a", "link a b"], ["./b"], True),
        (["write a", "rename a b"], ["./b"], True),
        (["write a", "rename synced a"], [], True),
        (["write a", "write ab", "rename a c"], ["./ab", "./c"], True),
        ([("write a", {"mode": "sync"})], [], False),
    ],
)
def test_a_trail_knows_what_is_not_synced(lines, unsynced, has_new_names):
    step = follow(*lines, "ioctl other")[1][-1]
    assert (sorted(step.unsynced), step.has_new_names) == (unsynced, has_new_names)


def test_each_process_has_its_own_last_call_and_a_restart_forgets_all():
    _, steps = follow("create a", "write a", ("write b", {"pid": 8}), "fsync a", ("write c", {"start": 2}), ("fsync c", {"start": 2}))
    assert [step.after and step.after.time for step in steps] == [None, 0, None, 1, None, 4]
    assert (steps[4].unsynced, steps[4].has_new_names, steps[5].unsynced) == (frozenset(), False, {"./c"})


@pytest.mark.parametrize(("thread", "path", "is_related"), [(7, "b/1", True), (8, "a/2", True), (8, "b/1", False)])
def test_calls_are_related_by_their_thread_or_their_folder(thread, path, is_related):
    assert are_related(make_call("write a/1"), make_call(f"write {path}", thread=thread)) is is_related


@pytest.mark.parametrize(
    ("occurred_at", "invoked_at", "wait"),
    [([25, 35], [10, 20, 30], (2, 2, 15e-9)), ([11, 41], [10, 20, 30, 40], (1, 3, 30e-9)), ([5], [], (0, 0, 0))],
)
def test_the_wait_for_a_point_is_the_longest_since_the_first_operation(occurred_at, invoked_at, wait):
    assert measure_wait(occurred_at, invoked_at) == pytest.approx(wait, abs=1e-12)


def learn(operations, learner=None, sides=APPEND, **options):
    """Return the aim, whether it is optional, the restriction and the number of occurrences of each new point between two calls."""
    calls = record(*(line for operation in operations for line in operation))
    beginnings = [sum(map(len, operations[:number])) for number in range(len(operations))]
    gaps = (learner or PointLearner(Names(RUN_ID))).learn(calls, beginnings=beginnings, **options)
    wanted = tuple(map(make_pattern, sides))
    return [(gap.aim, gap.is_optional, gap.only, len(gap.steps)) for gap in gaps if (gap.after, gap.before) == wanted]


def test_the_first_three_occurrences_in_an_operation_and_the_last_of_a_typical_one_are_points():
    points = learn([APPEND * 5, APPEND * 6, APPEND * 9, APPEND * 7])
    assert points == [(Aim(nth=nth), False, "", count) for nth, count in ((1, 4), (2, 4), (3, 4), (6, 3))]


def test_a_known_gap_is_a_new_point_only_at_another_occurrence_or_in_another_kind():
    learner = PointLearner(Names(RUN_ID))
    assert learn([APPEND], learner, kinds=["insert"]) == [(Aim(), False, "", 1)]
    assert learn([APPEND * 2], learner, kinds=["insert"]) == [(Aim(nth=2), False, "", 1)]
    assert learn([APPEND], learner, kinds=["delete"]) == [(Aim(kind="delete"), False, "", 1)]
    assert learn([APPEND], learner, kinds=["delete"]) == []


def leave_unsynced(*names):
    return ["syncfs ./", *(f"write {name}" for name in names), *APPEND]


def test_up_to_three_sets_of_unsynced_files_are_points_the_largest_first():
    operations = [leave_unsynced(*names) for names in ("c", "ab", "a", "d", "e", "")]
    assert learn(operations) == [
        (Aim(unsynced=("./a", "./b")), False, "", 1),
        (Aim(unsynced=("./c",)), False, "power", 1),
        (Aim(unsynced=("./d",)), False, "power", 1),
    ]
    assert learn(operations, PointLearner(Names(RUN_ID), cuts_power=False)) == [(Aim(), False, "", 6)]


def test_a_set_that_is_part_of_a_known_one_does_not_hide_the_next():
    points = learn([leave_unsynced(*names) for names in ("ab", "a", "c")])
    assert [aim.unsynced for aim, *_ in points] == [("./a", "./b"), ("./c",)]


INTERLEAVED = ["syncfs ./", ("unlink other/a", {"thread": 8}), "syncfs ./"]


def test_where_threads_interleave_one_point_takes_any_occurrence_and_the_others_are_optional():
    learner = PointLearner(Names(RUN_ID))
    assert learn([INTERLEAVED, APPEND, APPEND]) == [(Aim(), False, "", 2)]
    assert learn([INTERLEAVED, APPEND * 2], learner) == [(Aim(), False, "", 2), (Aim(nth=1), True, "", 1), (Aim(nth=2), True, "", 1)]
    assert learn([INTERLEAVED, APPEND * 3], learner) == []
    assert learn([APPEND * 3], learner) == []  # the point that takes any occurrence stands for the third
    assert learn([leave_unsynced("a")], learner) == [(Aim(unsynced=("./a",)), False, "power", 1)]


@pytest.mark.parametrize(("operations", "is_regular"), [(1, True), (2, False)])
def test_another_process_interleaves_only_if_it_lasts_for_several_operations(operations, is_regular):
    helper = [("unlink other/a", {"pid": 8, "thread": 8})]
    assert len(learn([APPEND * 2, APPEND * 2, *[helper] * operations])) == (2 if is_regular else 3)


@pytest.mark.parametrize(("gaps", "is_optional"), [(30, False), (31, True)])
def test_with_more_than_thirty_gaps_the_kills_right_after_a_call_are_optional(gaps, is_optional):
    calls = [f"create {'X' * length}" for length in range(1, gaps)]
    assert learn([calls], sides=["create X", ""]) == [(Aim(), is_optional, "kill", 1)]
    assert learn([calls], sides=["create X", ""], phase="first start") == []


@pytest.mark.parametrize(("others", "thread", "is_chance"), [(4, 8, False), (5, 8, True), (5, 7, False)])
def test_a_pair_of_two_threads_is_chance_if_its_calls_meet_in_less_than_a_fifth_of_their_occurrences(others, thread, is_chance):
    apart = [*["write log", "unlink a"] * others, "write log", ("fsync log", {"thread": thread}), *["unlink a", "fsync log"] * others]
    assert learn([apart]) == [(Aim(), is_chance, "", 1)]


@pytest.mark.parametrize("cuts_power", [True, False])
def test_what_an_activity_leaves_unsynced_is_a_point_of_the_load_once(cuts_power):
    learner = PointLearner(Names(RUN_ID), cuts_power)
    learn([APPEND] * 2, learner)
    operations = [["write table"], APPEND, ["fsync table"], APPEND]
    points = [learn(operations, learner, phase="merge", loaded=("load", 1)) for _ in range(2)]
    assert points == [[(Aim(unsynced=("./table",)), False, "power", 1)] * cuts_power, []]


def test_a_repeated_sync_of_one_file_is_a_point_and_so_is_the_first_sync_after_a_change():
    assert learn([["fsync a", "fsync a"]], sides=["fsync a", "fsync a"]) == [(Aim(), False, "", 1)]
    assert learn([["write a", "fsync a", "fsync b"]], sides=["fsync a", "fsync b"]) == [(Aim(), False, "", 1)]
    assert learn([["write b", "fsync a", "fsync c", "fsync b"]], sides=["fsync c", "fsync b"]) == [(Aim(), False, "", 1)]


def make_recoveries():
    recoveries = Recoveries(Names(RUN_ID), "torn")
    recoveries.note_data_files(record("rename new undo"))
    return recoveries


def tear(kept_bytes=1, path="data"):
    return {"files": [{"path": path, "kept_bytes": kept_bytes, "unsynced_bytes": 2}]}


DATA = ("./data",)


@pytest.mark.parametrize(
    ("lines", "windows"),
    [
        *(([f"{call} undo", "write data"], [("kill", f"{call} undo", ())]) for call in ("unlink", "truncate", "open")),
        *((["write undo", later], [("kill", "write undo", ())]) for later in ("msync data", "rename a data", "link a b", "symlink a")),
        (["rename undo old", "unlink data"], [("kill", "rename undo old", ())]),
        (["unlink undo", "msync data"], [("kill", "unlink undo", ()), ("journal", "unlink undo", ())]),
        (["write data", "unlink undo"], [("journal", "unlink undo", DATA)]),
        (["write data", "write undo", "fsync undo"], [("lost", "fsync undo", DATA)]),
        (["write data", "fsync undo"], []),
        (["write undo", "fsync undo"], []),
        (["write undo", "truncate undo", "write undo"], []),
        (["write undo", "unlink data"], []),
        (["create undo", "unlink undo", "write data"], []),
        (["unlink other", "write data"], []),
    ],
)
def test_a_recovery_has_a_window_where_it_changes_a_file_of_the_load_before_it_is_done_with_another(lines, windows):
    found = list(make_recoveries().list_new_windows(Crash(), {}, record(*lines)))
    assert found == [(Window(fault, make_pattern(line), Aim(unsynced=unsynced)), False) for fault, line, unsynced in windows]


def test_first_crashes_that_tore_a_file_have_their_own_twelve_windows():
    recoveries, calls = make_recoveries(), record("unlink undo", "write data")
    states = [*(tear(path="X" * length) for length in range(1, 14)), {}]
    optional = [is_optional for state in states for _, is_optional in recoveries.list_new_windows(Crash(), state, calls)]
    assert optional == [*[False] * 12, True, False]


@pytest.mark.parametrize(
    ("fault", "state", "line", "is_repair"),
    [
        ("torn", tear(), "write data", True),
        ("torn", tear(), "rename new data", True),
        ("torn", tear(), "fsync data", False),
        ("torn", tear(), "write other", False),
        ("torn", tear(0), "write data", False),
        ("torn", tear(2), "write data", False),
        ("lost", tear(), "write data", False),
    ],
)
def test_a_repair_rewrites_a_file_that_was_torn_and_counts_once_for_each_file(fault, state, line, is_repair):
    recoveries, cause = make_recoveries(), Crash(fault=fault)
    assert recoveries.is_new_repair(cause, state, record(line)) is is_repair
    assert recoveries.is_new_repair(Crash(fault="torn"), tear(path="more"), record("write more"))
    assert not recoveries.is_new_repair(cause, state, record(line))


@pytest.mark.parametrize(("pairs", "is_long"), [(30, False), (31, True)])
def test_a_recovery_is_long_with_more_than_thirty_different_pairs_of_calls(pairs, is_long):
    assert make_recoveries().is_long(record(*(f"write {'X' * length}" for length in range(1, pairs + 2)))) is is_long
