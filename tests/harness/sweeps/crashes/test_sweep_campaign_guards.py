"""What a sweep writes into its log, from which its verdict follows: which crashes count, which failed, and what it could not see."""

from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from splitbrain.harness.core.errors import SetupError
from splitbrain.harness.core.events.faults import Mechanism
from splitbrain.harness.core.protocols.target import Target
from splitbrain.harness.core.protocols.target_records import Limitations
from splitbrain.harness.core.verdicts.verdict import Reason
from splitbrain.harness.store.crashes import NOT_INJECTED, NOT_PRODUCED, Crash
from tests.harness.failed_sweep import decide_verdict
from tests.harness.sweeps.crashes.fake_crash_runner import CUT, KILL, NOT_REACHED, POINT, SYNC, TEAR, end, runner

__all__ = ["runner"]  # a fixture


def list_doubts(log):
    return [reason.code for reason in decide_verdict(log, [])[1]]


async def test_a_sweep_without_an_anomaly_is_valid_and_says_what_it_covered(runner, capsys):
    runner.outcomes = [end(), end(), end(state={"loss": "a"}), end(state={"loss": "a"}), end()]
    log = await runner.sweep(KILL, CUT, CUT, CUT, TEAR, faults=("kill", "lost", "torn"))
    assert decide_verdict(log, []) == (True, [])
    assert (log.points, log.notes, log.coverage.cases_tried) == ({POINT: ["kill", "lost", "torn"]}, ["a note"], 5)
    covered = log.covered
    assert (covered.faults, covered.states, covered.lossy) == ({"kill": 1, "lost": 3, "torn": 1}, 3, 2)
    assert (covered.file_system, covered.load.partition(";")[0]) == ("ext4 with data=ordered", "9 add")
    assert [crash.during for crash in runner.tried[:4]] == ["load", "first start", "shutdown", "start-up"]
    assert [crash.warm_up for crash in runner.tried[:5]] == [5, 0, 15, 25, 35]
    assert (runner.sessions[:3], runner.start_empty.called, runner.list_histories()) == ([1, 2, 2], False, [])
    assert [each.args[0].during for each in runner.planner.add_idle.mock_calls] == ["load", "start-up", "first start"]
    assert runner.planner.add_revealed.call_count == runner.planner.add_recovery.call_count == 5
    assert capsys.readouterr().err == "learned 1 point; 5 crashes to try at first\n"


@pytest.mark.parametrize(
    ("untraced", "note", "blind"),
    [
        ([("io_uring", "")], None, ["the node uses io_uring, which cannot be traced, so no crash came between those writes"]),
        ([("mmap", f"./{name}") for name in "abc"], "`a`, `b`, `c` can be written through mmap", []),
        ([("mmap", f"./{name}") for name in "abcd"], "`a`, `b`, `c` and others can be written through mmap", []),
        ([("unknown call", "470"), ("unknown call", "471")], "are no points: number 470, 471", []),
    ],
)
async def test_untraced_writes_make_the_verdict_unknown_but_mapped_files_are_only_a_note(runner, untraced, note, blind):
    runner.watch.untraced = set(untraced)
    log = await runner.sweep(KILL)
    assert [(reason.code, reason.text()) for reason in decide_verdict(log, [])[1]] == [("untraced-writes", text) for text in blind]
    assert [note in text for text in log.notes[1:]] == ([True] if note else [])


async def test_a_fault_that_the_cluster_lacks_is_left_out_and_makes_the_verdict_unknown(runner):
    runner.lacking = dict.fromkeys(("lost", "eio"), Mechanism("", works=False, why="no loop device", mend="run as root"))
    log = await runner.sweep(KILL, faults=("kill", "lost", "eio"), named=("kept",))
    hint = "run as root; --nemesis kill asks for kills alone"
    assert decide_verdict(log, [])[1] == [Reason("fault-not-tested", "power and io_error could not be tried", "no loop device", hint)]
    assert (runner.faults, tuple(runner.required), log.covered.file_system) == (("kill",), ("kill", "kept"), "")


async def test_a_load_without_a_write_is_an_error_and_is_still_logged(runner):
    runner.acknowledged = 0
    with pytest.raises(SetupError, match=r"hint: read the logs in .*/logs"):
        await runner.sweep(KILL)
    assert (runner.read_log().cut_short, runner.crashes) == ("no write succeeded without any fault; the last error was: full", [])


async def test_a_load_without_any_call_makes_the_verdict_unknown(runner):
    runner.respond = lambda crash: end(calls={"n1": []})
    (reason,) = decide_verdict(await runner.sweep(KILL), [])[1]
    assert (reason.code, reason.headline) == ("nothing-observed", "the node made no call on a file in its data folder under load")


async def test_an_anomaly_without_a_fault_ends_the_sweep(runner):
    runner.respond = lambda crash: end(False)
    log = await runner.sweep(KILL)
    assert ([failure.description for failure in log.failures], len(runner.tried), log.cut_short) == (["no fault, during load"], 1, "")


async def test_an_activity_that_fails_without_a_fault_is_unchecked_and_has_no_points(runner):
    runner.respond = lambda crash: end(missed=NOT_REACHED if crash.during == "shutdown" else None)
    log = await runner.sweep(KILL)
    assert (log.unchecked, list_doubts(log)) == ({"no fault, during shutdown": "it never came"}, ["inconclusive"])
    assert [each.args[0].during for each in runner.planner.add_points.call_args_list] == ["load", "start-up", "first start"]


async def test_after_an_anomaly_the_history_is_kept_and_the_data_is_wiped(runner, capsys):
    runner.outcomes = [end(), end(False), end(False)]
    log = await runner.sweep(KILL, CUT, CUT, TEAR)
    first, second = log.failures
    effect = "2 acknowledged writes lost (also found: stale)"
    assert (first.description, first.anomaly, first.effect, first.history, first.has_data) == (
        CUT.describe(),
        "lost",
        effect,
        "histories/2.jsonl",
        True,
    )
    assert (first.crash.fault, first.previous.fault, second.previous) == ("lost", "kill", None)
    assert (runner.crashes, runner.list_histories()) == ([("kill", 2), ("lost", 2), ("lost", 3), ("torn", 4)], ["2.jsonl", "3.jsonl"])
    assert (runner.wipe.await_count, runner.start_empty.await_count, runner.planner.add_recovery.call_count) == (3, 2, 2)
    assert capsys.readouterr().err.count(f"{CUT.describe()}: {effect}\n") == 1


@pytest.mark.parametrize(
    ("crash", "missed", "blamed"),
    [
        (TEAR, NOT_PRODUCED, ("journal", "")),
        (Crash("load", "dropped", before=SYNC, then="lost"), NOT_PRODUCED, ("eio", "lost")),
        (Crash("load", "eio", before=SYNC, then="lost"), NOT_REACHED, ("", "")),
        (Crash("recovery", "torn", before=SYNC, cause=KILL), NOT_REACHED, ("torn", "")),
    ],
)
async def test_an_anomaly_is_blamed_on_the_fault_that_really_happened(runner, crash, missed, blamed):
    runner.outcomes = [end(False, missed)]
    (failure,) = (await runner.sweep(crash)).failures
    assert (failure.crash.fault, failure.crash.then) == blamed


@pytest.mark.parametrize(("unknowns", "tried"), [(1, 1), (2, 0)])
async def test_a_crash_without_a_verdict_is_tried_again_and_leaves_the_verdict_open(runner, unknowns, tried):
    runner.outcomes = [end("unknown")] * unknowns
    log = await runner.sweep(KILL)
    assert (log.coverage.cases_tried, runner.crashes, list_doubts(log)[0]) == (tried, [("kill", 2), ("kill", 3)], "inconclusive")
    assert list(log.unchecked) == [KILL.describe()] and "no read succeeded" in log.unchecked[KILL.describe()]
    assert len(runner.list_histories()) == unknowns


async def test_a_point_that_does_not_come_is_tried_on_new_data_and_then_given_up(runner):
    runner.outcomes = [end(missed=NOT_REACHED)] * 9
    log = await runner.sweep(KILL, CUT, TEAR)
    assert runner.crashes == [("kill", 2), ("kill", 3), ("lost", 3)]
    assert ([case.why for case in log.coverage.not_reached], log.points, list_doubts(log)) == (["it never came"] * 3, {}, ["not-reached"])


async def test_a_point_that_comes_only_on_new_data_gets_new_data_from_then_on(runner):
    runner.outcomes = [end(missed=NOT_REACHED)]
    log = await runner.sweep(KILL, CUT)
    assert (runner.crashes, list_doubts(log), runner.tried[-1].warm_up) == ([("kill", 2), ("kill", 3), ("lost", 4)], [], 0)


@pytest.mark.parametrize(("missed", "attempts", "doubt"), [(NOT_INJECTED, 2, "not-injected"), (NOT_PRODUCED, 6, "not-reached")])
async def test_a_fault_that_fails_does_not_count_and_does_not_cost_the_others_their_point(runner, missed, attempts, doubt):
    runner.respond = lambda crash: end(missed=missed if crash.fault == "torn" else None)
    log = await runner.sweep(TEAR, KILL)
    assert (runner.crashes, log.points, list_doubts(log)[0]) == ([("torn", 2)] * attempts + [("kill", 2)], {POINT: ["kill"]}, doubt)


async def test_a_sweep_that_ends_early_says_why(runner):
    assert [case.why for case in (await runner.sweep(KILL, limit_s=0)).coverage.not_tried] == ["the time was up"]
    runner.setup.plan.stop_on_anomaly, runner.outcomes = True, [end(False)]
    assert [case.why for case in (await runner.sweep(KILL, CUT)).coverage.not_tried] == ["an anomaly ended the sweep"]
    runner.respond, runner.tried = lambda crash: runner.stop.set() or end(), []
    log = await runner.sweep(KILL)
    assert (log.cut_short, len(runner.tried), decide_verdict(log, [])[0]) == ("it was interrupted", 1, "unknown")


@pytest.mark.parametrize("thorough", [False, True])
async def test_optional_crashes_are_tried_only_on_request(runner, thorough):
    assert (await runner.sweep(KILL, optional=True, thorough=thorough)).coverage.optional_tried == thorough


async def test_data_whose_checks_have_grown_slow_is_wiped(runner):
    runner.checking_s = 2.0
    await runner.sweep(KILL)
    assert runner.crashes == [("kill", 2)]
    runner.checking_s, runner.tried, runner.sessions = 60.0, [], []
    await runner.sweep(KILL)
    assert runner.sessions == [2, 3, 4, 5, 6]


@pytest.mark.parametrize("has_leader", [True, False])
async def test_a_cluster_is_crashed_in_each_role_or_the_log_says_that_it_was_not(runner, has_leader):
    members = {"primaries": print, "limitations": lambda self: Limitations("fsync is off"), "maintenance": lambda self: {"merge": print}}
    runner.serving, runner.target = ["n1", "n2"], type("Store", (Target,), members)({})
    runner.find_node = AsyncMock(side_effect={"leader": "n2", "follower": "n1"}.get if has_leader else ["", ""])
    log, roles = await runner.sweep(KILL), ["leader", "follower"] if has_leader else [""]
    assert [(crash.role, crash.action, crash.warm_up >= 50) for crash in runner.tried if crash.during == "maintenance"] == [
        (role, "merge", True) for role in roles
    ]
    note = "no node said that it is the leader, so the points are those of n1"
    assert (note in log.notes, "fsync is off" in log.notes[0]) == (not has_leader, True)


@pytest.mark.parametrize(("repeat", "is_learned"), [(end(), True), (end(False), False), (end(missed=NOT_REACHED), False)])
async def test_a_recovery_with_a_new_file_name_is_learned_only_from_a_repeat_that_has_passed(runner, repeat, is_learned):
    runner.watch.has_new_name = True
    runner.outcomes = [end(recovery_calls=[SimpleNamespace(call="create", time=1)], loaded_ns=2), repeat]
    await runner.sweep(KILL)
    assert (len(runner.crashes), runner.planner.add_recovery.called) == (2, is_learned)
