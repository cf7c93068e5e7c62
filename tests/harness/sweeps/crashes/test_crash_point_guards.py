"""A node is crashed only at the point that the crash names, and a finding counts only once a run with that single crash repeats it."""

import asyncio
import tarfile
from types import SimpleNamespace
from unittest.mock import AsyncMock, MagicMock

import msgspec
import pytest

from splitbrain.harness.core.decisions.sweep import Case
from splitbrain.harness.core.errors import EXIT_INTERRUPTED, EXIT_USAGE, SetupError
from splitbrain.harness.core.op import Op
from splitbrain.harness.core.protocols.points import UNTRACED, Call
from splitbrain.harness.store.crashes import (
    FAULTS,
    LOG_FILE,
    Aim,
    Crash,
    LastCall,
    Scene,
    SweepSettings,
)
from splitbrain.harness.sweeps import runs
from splitbrain.harness.sweeps.crashes import loads, scene
from splitbrain.harness.sweeps.crashes import session as sessions
from splitbrain.harness.sweeps.crashes.checks import describe_effect
from splitbrain.harness.sweeps.crashes.coverage import describe_load
from splitbrain.harness.sweeps.crashes.outcome import CrashOutcome
from splitbrain.harness.sweeps.crashes.planning import Planner
from splitbrain.harness.sweeps.crashes.watch import CallWatch
from tests.harness.failed_sweep import CUT, FAILURE, SYNC, WRITE, sweep
from tests.harness.sweeps.crashes.recorded_calls import hit

__all__ = ["sweep"]  # a fixture


def call(name, path="log", time=1, thread=1, **fields):
    return Call(time, "n1", 0, 1, thread, name, path, **{"to": ""} | fields)


def watch_calls(*batches):
    """Return a watch whose tracer holds the node before the last call of each batch in turn, and then never again."""
    points, batches = AsyncMock(**{"release.return_value": ""}), list(batches)
    points.take_calls.side_effect = lambda: batches.pop(0) if batches else []

    async def wait(key):
        if not batches:
            points.activity.set_result(None)
            await asyncio.Future()
        return hit(batches[0][-1].call, batches[0][-1].path)

    points.wait = wait
    return CallWatch(points, "a1"), points


@pytest.mark.parametrize(
    ("batches", "seen", "released"),
    [
        ([[call("write", offset=0, size=9), call("fsync")]], None, []),
        ([[call("write", "other", offset=0, size=9), call("fsync")], [call("write", offset=0, size=9), call("fsync")]], None, ["crash-1"]),
        ([[call("write", "other", offset=0, size=9), call("fsync")]], "its calls came only in other circumstances", ["crash-1", "crash-2"]),
        ([], "it came only after the activity had ended", ["crash-1"]),
    ],
)
async def test_a_node_is_held_only_between_the_calls_of_the_point(batches, seen, released):
    (watch, points), crash = watch_calls(*batches), Crash(after=WRITE, before=SYNC, aim=Aim())
    points.activity = asyncio.Future()
    assert await watch.wait_for_hit(await watch.arm(crash, "n1"), crash, "n1", points.activity) == (seen or hit("fsync"))
    assert [each.args[0] for each in points.release.mock_calls] == released
    assert points.arm.call_args.args[1:] == (crash.point, ["n1"])


async def test_the_write_at_which_a_node_is_held_is_unsynced_only_if_it_is_begun():
    synced, done, held = (call("write", offset=offset, size=9) for offset in (0, 9, 18))
    watch, _ = watch_calls([synced, call("fsync"), done, call(UNTRACED, "mmap", to="db"), held, call("open", "other", thread=2)])
    await watch.update()
    assert watch.untraced == {("mmap", "db")}
    assert watch.list_unsynced("n1", hit("write"), midway=False) == [("log", done)]
    assert (
        watch.list_unsynced("n1", hit("write"), midway=True)
        == watch.list_unsynced("n1", None, midway=True)
        == [("log", done), ("log", held)]
    )


async def test_a_point_has_recurred_only_if_both_its_calls_have_come_since():
    watch, _ = watch_calls([call("create", time=5), call("fsync", time=6)])
    crash = Crash(after=WRITE, before=SYNC)
    assert [await watch.has_recurred(crash, "n1", since_ns) for since_ns in (5, 6)] == [True, False]
    assert watch.mark("add") == watch.beginnings[0] and watch.kinds == ["add"]
    await watch.forget()
    assert (await watch.list_calls("n1", 0), watch.beginnings, watch.kinds) == ([], [], [])


class Load:
    """A session in which every operation from the third on is a delete that succeeds."""

    def __init__(self, **options):
        self.invoked_at, self.acknowledged, self.kinds = [], 0, []
        self.workload = SimpleNamespace(context=SimpleNamespace(options=options))

    async def load(self, ops):
        self.invoked_at += [0] * ops
        self.acknowledged = max(0, len(self.invoked_at) - 2)
        self.kinds.append("delete" if self.acknowledged else "add")


@pytest.mark.parametrize(
    ("recurs", "max_ops", "is_stopped", "ops"), [([False, True], 99, False, 10), ([False] * 9, 15, False, 15), ([], 99, True, 0)]
)
async def test_the_load_goes_no_further_than_the_next_occurrence_of_the_point(recurs, max_ops, is_stopped, ops):
    session, watch = Load(), MagicMock(has_recurred=AsyncMock(side_effect=recurs))
    await loads.load_until_point(session, watch, Crash(max_ops=max_ops), "n1", SimpleNamespace(is_set=lambda: is_stopped))
    assert len(session.invoked_at) == ops


async def test_a_load_can_end_with_its_first_write_or_with_a_delete():
    loaded = Load(), Load(removes=0.2), Load()
    await loads.load_one_write(loaded[0])
    for session in loaded[1:]:
        await loads.load_until_delete(session, session)
    assert [len(session.invoked_at) for session in loaded] == [3, 3, 0]


def reveal(crash, outcome, faults=tuple(FAULTS), thorough=False):
    cases = []
    planner = Planner(SimpleNamespace(add=cases.extend), SweepSettings(faults, 1, thorough), CallWatch(None, "a1"), 1, False)
    for _ in range(1 if thorough else 2):  # a second time adds nothing
        planner.add_revealed(Case(crash.describe_point(), crash.fault, 0, crash), outcome)
    return cases


@pytest.mark.parametrize(
    ("fields", "went_on", "added"),
    [
        ({"fault": "eio", "max_ops": 15}, True, ["goes_on"]),
        ({"fault": "eio", "max_ops": 16}, True, ["goes_on", "retries"]),
        ({"fault": "enospc", "during": "maintenance"}, True, ["retries"]),
        ({"fault": "enospc", "during": "shutdown", "max_ops": 16}, True, []),
        ({"fault": "eio", "during": "maintenance"}, False, []),
        ({"fault": "eio", "during": "maintenance", "goes_on": True}, True, []),
    ],
)
def test_a_node_that_goes_on_after_an_error_is_also_crashed_later(fields, went_on, added):
    cases = reveal(Crash(before=SYNC, **fields), CrashOutcome(went_on=went_on))
    assert [(case.plan.goes_on, case.plan.retries, case.plan.then, case.optional) for case in cases] == [
        (name == "goes_on", name == "retries", "lost", False) for name in added
    ]


STATES = CrashOutcome(state={"parts": {"start:1": False, "without:2": True}})


@pytest.mark.parametrize("fault", ["journal", "metadata", "kept"])
def test_each_state_that_a_power_cut_reveals_becomes_a_case(fault):
    cases = reveal(Crash(fault=fault, before=SYNC), STATES)
    assert [(case.plan.fault, case.plan.part, case.optional, case.cost) for case in cases] == [
        ("torn", "start:1", False, 1),
        ("reordered", "without:2", True, 1),
    ]
    assert (cases[0].point, cases[0].fault) == ("before fsync of `log`", "power cut with a torn write [start:1]")
    assert [case.plan.fault for case in reveal(Crash(fault=fault, before=SYNC), STATES, ("torn",))] == ["torn"]
    assert [case.optional for case in reveal(Crash(fault=fault, before=SYNC), STATES, thorough=True)[2:]] == [True] * 4


@pytest.mark.parametrize(
    "crash", [Crash(fault="kill", before=SYNC), Crash(fault="journal"), Crash(fault="journal", before=SYNC, everywhere=True)]
)
def test_other_crashes_reveal_no_states(crash):
    assert reveal(crash, STATES) == []


def test_the_scene_says_what_became_of_each_write():
    writes = [call("write", offset=4096, size=1, mode="sync"), call("write", mode="direct"), call("write", offset=0, size=0)]
    outcomes = scene.list_write_outcomes(writes, {"writes": [(0, 0), (1, 1), (2, 0.5)]})
    assert scene.describe_calls([*writes, call("rename", to="old")], held := LastCall("fsync"), outcomes) == [
        LastCall("write of log, 1 byte at 4,096, synchronous", "lost"),
        LastCall("write of log, direct", "survived"),
        LastCall("write of log, 0 bytes at 0", "torn"),
        LastCall("rename of log to old"),
        held,
    ]
    assert [set(scene.list_write_outcomes(writes, state).values()) for state in ({"says": "all is lost"}, {})] == [{"unsynced"}, set()]


def test_the_archive_of_a_crashed_folder_follows_no_link_and_has_a_limit(tmp_path, monkeypatch):
    monkeypatch.setattr(scene, "MAX_ARCHIVED_MIB", 1)
    (data := tmp_path / "data").mkdir()
    (data / "link").symlink_to(tmp_path)
    (data / "a").write_bytes(bytes(1 << 20))
    scene.archive_folder(data, tmp_path / "a.tgz", whole := Scene())
    (data / "b").write_bytes(b"x")
    scene.archive_folder(data, tmp_path / "a.tgz", cut := Scene())
    scene.archive_folder(data, tmp_path / "none" / "a.tgz", failed := Scene())
    assert (whole.archive, cut.archive, cut.files) == ("complete", "without 1 file beyond 1 MiB", {"a": 1 << 20, "b": 1})
    assert failed.archive == "it could not be kept: No such file or directory"
    with tarfile.open(tmp_path / "a.tgz") as packed:
        assert packed.getnames() == ["a", "link"]


@pytest.mark.parametrize(
    ("worst", "lost", "effect"),
    [
        ("lost", 1, "1 acknowledged write lost"),
        ("stale", 0, "stale: a read"),
        ("not-recovered", 0, "it does not start again: a panic"),
        ("x", 0, "x"),
    ],
)
def test_the_effect_of_a_crash_is_its_worst_anomaly(worst, lost, effect):
    anomalies = [SimpleNamespace(type=type_, message="a read", witness={"says": "a panic"}) for type_ in ("not-recovered", "stale")]
    assert describe_effect(SimpleNamespace(broken=[worst], at_end=[SimpleNamespace(on_no_node=lost)], anomalies=anomalies)) == effect


def test_a_load_that_only_adds_is_named_as_a_limit():
    assert describe_load(None, {"add": 1000, "remove": 1}) == "1,000 add, 1 remove"
    assert describe_load(None, {"add": 1}).startswith("1 add; no element was changed or removed")


@pytest.mark.parametrize(
    ("repeats", "valid", "runs", "intermittent"),
    [
        (["lost", "lost"], False, 2, False),
        (["lost"], False, 7, True),
        (["valid", "lost", "valid", "lost", "lost"], False, 5, False),
        ([], "unknown", 6, False),
        (["stale"] * 6, "unknown", 6, False),
        (["elsewhere"] * 6, "unknown", 6, False),
        (["unknown"] * 6, "unknown", 6, False),
    ],
)
def test_a_finding_is_a_bug_only_if_a_run_with_that_crash_has_the_same_anomaly(sweep, repeats, valid, runs, intermittent):
    sweep.repeats = list(repeats)
    result = sweep.check()
    (finding,) = result.findings
    assert (result.valid, len(sweep.crashes), finding.intermittent, sweep.crashes[0]) == (valid, runs, intermittent, CUT)
    assert {reason.code for reason in result.reasons} == (set() if valid is False else {"not-confirmed"})
    assert any("6 of 6 confirming runs had no verdict: no read" in note for note in result.notes) == ("unknown" in repeats)


def test_a_finding_is_described_by_the_run_that_confirmed_it(sweep, tmp_path):
    sweep.repeats, sweep.log.points, sweep.log.notes = ["valid", "lost", "lost"], {"a point": ["lost"]}, ["another"]
    result = sweep.check()
    (finding,) = result.findings
    assert (finding.summary, finding.run) == (f"{CUT.describe()}: 2 acknowledged writes lost", str(tmp_path / "2"))
    assert (finding.state, finding.scene.archive) == ("ext4 allows that; then the log was lost", "2")
    assert finding.failures[0].history == str(sweep.folder / "histories/1.jsonl")
    assert (result.path, result.points, result.notes, result.coverage.cases) == (
        str(sweep.folder.parent),
        sweep.log.points,
        ["a note", "another"],
        1,
    )
    assert (sweep.report, sweep.code) == (runs.make_report.return_value, 0)


def test_a_finding_that_was_confirmed_during_the_sweep_is_not_run_again(sweep):
    sweep.repeats = ["lost", "lost"]
    for notes in ([], ["another"]):
        sweep.log.notes = notes
        (sweep.folder / LOG_FILE).write_bytes(msgspec.json.encode(sweep.log))
        sweep.run.confirm_new(sweep.folder)
    assert (sweep.check().valid, len(sweep.crashes)) == (False, 2)
    assert [line.partition(":")[0] for line in sweep.said] == ["confirming", "confirmed"]


@pytest.mark.parametrize(
    ("code", "repeats", "valid", "ended"),
    [
        (EXIT_INTERRUPTED, [], "unknown", EXIT_INTERRUPTED),
        (0, ["interrupted"], "unknown", EXIT_INTERRUPTED),
        (0, ["lost", "interrupted"], False, EXIT_INTERRUPTED),
        (0, [SetupError("no disk")], "unknown", 0),
    ],
)
def test_a_confirmation_that_is_cut_short_never_makes_a_sweep_valid(sweep, code, repeats, valid, ended):
    sweep.repeats = list(repeats)
    assert (sweep.check(code).valid, sweep.code, len(sweep.crashes)) == (valid, ended, len(repeats))


def test_a_sweep_without_an_anomaly_is_valid_only_if_its_run_has_finished(sweep):
    sweep.log.failures = []
    assert sweep.check().valid is True
    assert sweep.check(EXIT_USAGE).reason.startswith("the sweep was cut short: its run did not finish") and sweep.report
    (sweep.folder / LOG_FILE).unlink()
    sweep.log = None
    assert (sweep.check().valid, sweep.check(EXIT_USAGE).valid, sweep.report) == ("unknown", "unknown", None)


@pytest.mark.parametrize(("during", "groups"), [("shutdown", 1), ("first start", 2)])
def test_a_failure_of_the_first_start_is_another_finding_than_one_that_loses_data(during, groups):
    other = msgspec.structs.replace(FAILURE, crash=msgspec.structs.replace(CUT, during=during))
    assert len(runs.group_failures([FAILURE, other, msgspec.structs.replace(other, history="histories/2.jsonl")])) == groups


@pytest.mark.parametrize(
    ("type_", "error", "invoked", "acknowledged"),
    [("ok", None, 5, 5), ("fail", "empty", 5, 0), ("fail", "no-client: refused", 3, 0), ("info", "timeout", 3, 0)],
)
async def test_a_load_counts_its_writes_and_ends_early_only_if_the_node_does_not_answer(
    monkeypatch, tmp_path, type_, error, invoked, acknowledged
):
    def build_interpreter(workers, journal, observe, **options):
        async def run(portion, limit_s, tune_gc):
            while portion.op(None)[0]:
                observe(Op(0, 0, 0, "invoke", "add", None))
                observe(Op(0, 0, 0, type_, "add", None, error))

        return SimpleNamespace(run=run)

    generators = MagicMock()
    generators.lift.return_value.op.return_value = "an op", None
    generators.stagger.side_effect = lambda gap_s, inner, seed: inner
    replaced = {"Interpreter": build_interpreter, "gen": generators, "Journal": MagicMock(), "is_blocking": bool}
    for name, value in replaced.items():
        monkeypatch.setattr(sessions, name, value)
    setup = MagicMock(plan=SimpleNamespace(rate=50, seed=1, op_timeout=1))
    workload = MagicMock(context=SimpleNamespace(nodes=["n1"], concurrency=0), read_only={"read"})
    session = sessions.Session(setup, None, workload, tmp_path / "history.jsonl", int, lambda op: op.type)
    await session.load(5)
    assert (session.invoked_at, session.acknowledged, session.is_loading) == (["invoke"] * invoked, acknowledged, False)
    assert generators.stagger.call_args.args[0] == 0.02
