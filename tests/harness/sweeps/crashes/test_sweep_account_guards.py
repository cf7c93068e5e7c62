"""A sweep accounts for each case and each run without a verdict, and its stored result is checked again by its findings' runs."""

from types import SimpleNamespace

import msgspec
import pytest

from splitbrain.harness.core.decisions import sweep as sweeping
from splitbrain.harness.core.decisions.sweep import Case, Coverage, Missed, Sweep
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.verdicts.undecided import Undecided, describe_undecided, select_commonest
from splitbrain.harness.core.verdicts.verdict import SCHEMA_VERSION, Anomaly, Reason
from splitbrain.harness.store.crashes import Finding, SweepResult
from splitbrain.harness.store.kinds import CRASH_SWEEP, SWEEP_FILE
from splitbrain.harness.store.results import Results
from splitbrain.harness.sweeps import verdict
from splitbrain.harness.sweeps.verdict import check_sweep, convert_sweep
from testkit.harness.stored_events import to_pair


async def inject(case, earlier):
    return ""


def make_cases(*faults, optional=False):
    return [Case(f"point {cost}", fault, cost, None, optional) for cost, fault in enumerate(faults)]


async def test_progress_counts_an_optional_case_only_once_it_is_begun():
    events = []
    sweep = Sweep(lambda event: events.append(to_pair(event)))
    sweep.add([*make_cases("kill", "cut"), *make_cases("tear", optional=True)])
    await sweep.run(inject, lambda case: True)
    steps = [(0, 0, "learning the points"), (0, 2, "kill: point 0"), (1, 2, "cut: point 1"), (2, 3, "tear: point 0"), (3, 3, "finishing")]
    assert events == [("progress", {"done": done, "total": total, "says": says}) for done, total, says in steps]


@pytest.mark.parametrize(
    ("faults", "seconds", "progress"),
    [
        (["kill"] * 4, [9, 10, 80, 0], ["1 of 4", "2 of 4", "3 of 4, about 10 s left", "4 of 4"]),
        (["kill"] * 4, [99] * 4, ["1 of 4", "2 of 4", "3 of 4, about 99 s left", "4 of 4"]),
        (["kill"] * 4, [100] * 4, ["1 of 4", "2 of 4", "3 of 4, about 2 min left", "4 of 4"]),
        (["kill"] * 4, [6000] * 4, ["1 of 4", "2 of 4", "3 of 4, about 100 min left", "4 of 4"]),
        (["kill", "cut", "kill", "cut"], [2, 30, 2, 0], ["1 of 4", "2 of 4", "3 of 4, about 30 s left", "4 of 4"]),
        (["kill", "cut", "kill", "tear"], [2, 30, 2, 0], ["1 of 4", "2 of 4", "3 of 4, perhaps 2 s left", "4 of 4"]),
    ],
)
async def test_the_time_left_is_estimated_from_the_third_case_on_by_the_mean_of_each_fault(monkeypatch, faults, seconds, progress):
    clock, sweep, said = SimpleNamespace(now=5, monotonic=lambda: clock.now), Sweep(), []
    monkeypatch.setattr(sweeping, "time", clock)

    async def attempt(case, earlier):
        said.append(sweep.describe_progress())
        clock.now += seconds[case.cost]
        return ""

    sweep.add([*make_cases(*faults), *make_cases("kill", optional=True)])
    await sweep.run(attempt, lambda case: True)
    assert said == [*progress, "4 of 4"]


async def test_a_required_case_gets_two_attempts_and_an_optional_one_a_single():
    sweep, attempts = Sweep(), []

    async def miss(case, earlier):
        attempts.append((case.fault, earlier))
        return Reason("not-injected", "it failed", f"attempt {earlier}")

    sweep.add([*make_cases("kill"), *make_cases("tear", optional=True)])
    await sweep.run(miss, lambda case: True)
    assert attempts == [("kill", 0), ("kill", 1), ("tear", 0)]
    assert sweep.measure_coverage("") == Coverage(1, 0, 1, 0, [Missed("point 0", "kill", "it failed: attempt 1", "not-injected")], [], 1, 0)


async def test_cases_that_are_left_out_count_as_redundant_or_as_equivalent():
    sweep = Sweep()
    sweep.add(make_cases("known", "same", "kill", "known", "same", "alike", "cut", "known again"))
    sweep.equivalent += 10
    sweep.drop(lambda case: case.fault == "known")
    sweep.skip_equivalent(lambda case: case.fault in ("same", "known"))
    sweep.skip_equivalent(lambda case: case.fault == "alike")
    sweep.drop(lambda case: case.fault == "known again")
    await sweep.run(inject, lambda case: case.fault == "kill")
    sweep.drop(lambda case: case.fault == "kill")  # it no longer waits
    assert sweep.measure_coverage("no time") == Coverage(2, 1, 2, 1, [], [Missed("point 6", "cut", "no time")], equivalent=13, redundant=3)


def test_reasons_that_differ_only_in_numbers_nodes_and_paths_are_one_kind():
    alike = [Undecided("n1 took 1.5 s, see a/b"), Undecided("n2 took 1,200 s, see /c", "kept")]
    assert select_commonest([Undecided("no read"), *alike]) == alike[::-1]
    assert select_commonest([Undecided("no read"), Undecided("no write")]) == [Undecided("no read")]
    assert select_commonest([]) == []


@pytest.mark.parametrize(
    ("undecided", "line"),
    [
        ([], ""),
        ([Undecided("")], "1 of 5 runs had no verdict: no reason was recorded"),
        ([Undecided("Traceback\nin main\nno port X.\nhint: a\nhint: b", "f")], "1 of 5 runs had no verdict: no port X (see f)"),
        ([Undecided("a"), Undecided("b"), Undecided("b")], "3 of 5 runs had no verdict, 2 of them because: b"),
    ],
)
def test_runs_without_a_verdict_are_described_by_their_commonest_reason(undecided, line):
    assert describe_undecided(undecided, 5) == line


def store_sweep(folder, *findings, valid=False):
    (folder / SWEEP_FILE).write_bytes(msgspec.json.encode(SweepResult("moved", valid, "", 2.5, Coverage(), list(findings), {}, [])))


def make_bug(run="moved/first", anomaly="lost", **fields):
    return Finding(f"kill: {anomaly}", anomaly, [], **{"confirmed": True, "run": run} | fields)


def make_run(folder):
    folder.mkdir()
    (folder / "history.jsonl").touch()
    (folder / "plan.toml").touch()
    return folder


def test_the_bugs_of_a_sweep_are_its_anomalies(tmp_path):
    findings = [make_bug(), make_bug("moved/second"), make_bug(anomaly="stale", confirmed=False), make_bug(unpromised="no fsync")]
    sweep = SweepResult("moved", False, "a reason", 2.5, Coverage(), findings, {}, ["a note"], reasons=[Reason("other", "a reason")])
    expected = Results(SCHEMA_VERSION, str(tmp_path), False, "a reason", notes=["a note"], reasons=sweep.reasons)
    expected.anomalies = [Anomaly("lost", "kill: lost", witness={"run": run}) for run in ("first", "second")]
    expected.counts, expected.broken = {"lost": 2}, ["lost"]
    expected.checkers = {CRASH_SWEEP.checker: {"valid": False, "counts": {"lost": 2}, "facts": msgspec.to_builtins(sweep)}}
    assert convert_sweep(sweep, tmp_path) == expected


def test_the_settings_of_a_sweep_come_from_the_plan_of_its_run(tmp_path, monkeypatch):
    monkeypatch.setattr(verdict, "find_plan", lambda folder: folder / "plan.toml")
    monkeypatch.setattr(verdict, "read_plan", lambda path, of_run: SimpleNamespace(seed=7, path=path, of_run=of_run))
    monkeypatch.setattr(verdict, "summarize_settings", lambda plan: {"path": plan.path, "of_run": plan.of_run, "seconds": 60})
    store_sweep(tmp_path)
    results = check_sweep(tmp_path)
    assert (results.seed, results.tested) == (7, {"path": tmp_path / "plan.toml", "of_run": True, "seconds": 2.5})


def test_a_sweep_without_a_result_was_killed_or_still_goes_on(tmp_path):
    reason = Reason("cut-short", "the sweep was killed, or is still going on")
    empty = SweepResult(str(tmp_path), "unknown", reason.text(), 0.0, Coverage(), [], {}, [], reasons=[reason])
    assert check_sweep(tmp_path) == convert_sweep(empty, tmp_path)


def test_a_damaged_result_is_a_usage_error(tmp_path):
    (tmp_path / SWEEP_FILE).write_text("[]")
    with pytest.raises(UsageError, match=r"sweep.json cannot be read: Expected `object`.*\nhint: give the folder of a complete sweep\.$"):
        check_sweep(tmp_path)


@pytest.mark.parametrize(
    ("again", "valid", "notes"),
    [
        ({"valid": False}, False, []),
        ({"valid": True}, "unknown", ["first had confirmed lost, but is valid when checked again"]),
        ({"valid": "unknown", "error": "", "reason": "no read"}, False, ["lost was not checked again: no read"]),
        ({"valid": "unknown", "error": "damaged\nmore\nhint", "reason": "other"}, False, ["lost was not checked again: damaged"]),
    ],
)
def test_a_note_says_what_became_of_a_bug_whose_run_is_checked_again(tmp_path, again, valid, notes):
    store_sweep(tmp_path, make_bug(), make_bug("moved/other", unpromised="no fsync"))
    results = check_sweep(tmp_path, {make_run(tmp_path / "first"): SimpleNamespace(**again)}.get)
    withdrawn = "1 anomaly did not appear again in a run with only that crash"
    assert (results.valid, results.notes) == (valid, notes)
    assert (results.reason, results.reasons) == ((withdrawn, [Reason("not-confirmed", withdrawn)]) if valid else ("", []))


@pytest.mark.parametrize("damage", ["a link", "no history"])
def test_a_bug_whose_run_is_gone_stands(tmp_path, damage):
    store_sweep(tmp_path, make_bug())
    if damage == "a link":
        (tmp_path / "first").symlink_to(make_run(tmp_path / "elsewhere"))
    else:
        (make_run(tmp_path / "first") / "history.jsonl").unlink()
    results = check_sweep(tmp_path, lambda run: SimpleNamespace(valid=True))
    assert (results.valid, results.notes) == (False, ["lost was not checked again, because its run first is gone"])


def test_a_valid_sweep_stays_valid_when_it_is_checked_again(tmp_path):
    store_sweep(tmp_path, valid=True)
    assert check_sweep(tmp_path, pytest.fail).valid is True
