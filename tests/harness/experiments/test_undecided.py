"""No command that repeats runs or checks succeeds without a verdict, and each counts the runs that had none."""

import json
from pathlib import Path
from types import SimpleNamespace

import pytest

from splitbrain.harness.cli.commands import (
    maelstrom_command,
    matrix_command,
    repeat_command,
    run_command,
    shrink_command,
    track_command,
)
from splitbrain.harness.cli.commands.maelstrom_explore import ExploreResult, _report_no_anomaly
from splitbrain.harness.cli.main import main
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.verdicts.undecided import Undecided, describe_undecided
from splitbrain.harness.experiments import matrix_results, single_run, spec_replay, specs, track
from splitbrain.harness.experiments.batch import ChildResult
from splitbrain.harness.experiments.matrix_table import format_matrix_conditions
from splitbrain.harness.experiments.pacelc import level
from splitbrain.harness.experiments.reductions import ShrinkCase
from splitbrain.harness.experiments.repeats import derive_seed
from splitbrain.harness.experiments.search.behaviour import describe_feature
from splitbrain.harness.store.crashes import SweepLog
from splitbrain.harness.store.plan import Plan, write_plan
from splitbrain.harness.store.results import Results
from splitbrain.harness.store.trials import ScenarioRecord, TrialRecord
from splitbrain.harness.testing.calls import Judged
from testkit.harness.stored_runs import write_stored_run
from tests.harness.counterexamples import STALE_READ, parse_actions
from tests.harness.experiments.mock_runs import KILL, Runs
from tests.harness.failed_sweep import decide_verdict

PAUSE = {"at": "5s", "fault": "pause", "target": ["n1"], "for": "1s"}


def test_commonest_reason_ignores_numbers_nodes_and_paths():
    runs = [Undecided("rare"), Undecided("n1 had 1,200 ops in a/b"), Undecided("n2 had 3 ops in c/d.\nhint: x", "kept")]
    runs[1] = Undecided(runs[1].reason + ".\nhint: x")
    assert describe_undecided(runs, 5) == "3 of 5 runs had no verdict, 2 of them because: n2 had 3 ops in c/d (see kept)"
    assert describe_undecided([], 5) == ""


def search(tmp_path, *words):
    return main(["search", "quorum_store", "--nemesis", "kill", "--for", "30s", "--store", str(tmp_path), *words])


@pytest.mark.parametrize(("valid", "reason", "kept"), [("unknown", "no add succeeded", 1), (None, "the run did not finish", 3)])
def test_search_without_a_verdict_exits_with_2_and_keeps_a_folder(tmp_path, monkeypatch, capsys, valid, reason, kept):
    Runs(monkeypatch, lambda *_: valid)
    assert search(tmp_path) == 2
    out, folders = capsys.readouterr().out, sorted((tmp_path / "search-quorum_store" / "runs").iterdir())
    assert f"3 of 3 runs had no verdict: {reason}" in out and "no anomaly was found" not in out and "expected to be new" not in out
    assert len(folders) == kept and any(f"(see {folder})" in out for folder in folders)


def test_search_counts_unknown_runs_and_does_not_live_on_earlier_verdicts(tmp_path, monkeypatch, capsys):
    Runs(monkeypatch, lambda number, _: True if number == 2 else "unknown")
    assert search(tmp_path) == 0
    out = capsys.readouterr().out
    assert "3 runs in 30 s" in out and "2 of 3 runs had no verdict" in out and "no anomaly was found in the 1 run with a verdict" in out
    assert search(tmp_path) == 2
    assert "since resuming, 3 of 3 runs had no verdict" in capsys.readouterr().out


def test_search_that_gives_up_still_shows_its_anomaly(tmp_path, monkeypatch, capsys):
    Runs(monkeypatch, lambda number, _: False if number == 1 else None)
    assert search(tmp_path, "--for", "1h", "--no-shrink") == 1
    out, err = capsys.readouterr()
    assert "lost-write in 1 of 11 runs" in out and "not shrunk" in out and "stopped early: 10 runs in a row" in err


def test_search_does_not_blame_timing_for_repeats_without_a_verdict(tmp_path, monkeypatch, capsys):
    Runs(monkeypatch, lambda number, _: False if number == 1 else "unknown")
    assert search(tmp_path, "--for", "1h", "--stop-on-anomaly") == 1
    out = capsys.readouterr().out
    assert "repeats 3 of 3 runs had no verdict: no add succeeded" in out and "timing" not in out


def test_searches_with_neighbouring_seeds_share_no_run(tmp_path, monkeypatch):
    runs = Runs(monkeypatch, lambda *_: True)
    for seed in "123":
        assert search(tmp_path / seed, "--random", "--seed", seed) == 0
    assert len({plan.seed for plan in runs.plans}) == 9
    assert derive_seed(7, 0) == 7 and 0 < derive_seed(2**62, 5) < 2**53


def test_search_with_the_seeds_of_an_earlier_release_resumes(tmp_path, monkeypatch, capsys):
    runs, folder = Runs(monkeypatch, lambda *_: True), tmp_path / "search-quorum_store"
    runs(Plan("quorum_store", seed=3, store=str(folder / "runs")))  # it outlived that search
    row = {"number": 1, "parent": 0, "how": "drawn", "lines": [], "seed": 2, "features": [], "new": 0, "at_s": 5.0, "valid": "unknown"}
    (folder / "runs.jsonl").write_text(json.dumps(row) + "\n{damaged\n")
    assert search(tmp_path) == 0
    out, err = capsys.readouterr()
    assert "resuming after 2 runs" in out and "run 5 (" in out and "1 of 5 runs had no verdict" in out and "1 damaged line" in err


def test_behaviours_are_printed_in_words():
    assert describe_feature("op add info refused: 64+ on 3") == 'add ending as info with "refused", 64 or more times on 3 nodes'
    assert describe_feature("log lost #: on one node") == 'the log line "lost #" on one node'
    assert describe_feature("service +++ ++- -++") == "2 of 3 nodes serving, then 1 came back, then 1 stopped"
    assert describe_feature("primaries 1 > 1+2 > 2") == "this order of primaries: 1, then 1 and 2, then 2"


@pytest.fixture
def invalid_run(tmp_path, monkeypatch):
    folder = write_stored_run(tmp_path / "invalid", 5)
    write_plan(Plan("quorum_store", seed=1), folder / "plan.toml")
    results = {"schema": 1, "path": str(folder), "valid": False, "broken": ["lost-write"], "counts": {"lost-write": 1}}
    (folder / "results.json").write_text(json.dumps(results))
    case = ShrinkCase(Plan("quorum_store", time_limit=15.0, seed=1), [KILL, PAUSE])
    monkeypatch.setattr(shrink_command, "_read_test_case", lambda *_: case)
    return folder


def shrink(folder, for_):
    return main(["shrink", str(folder), "--for", for_, "--store", str(folder.parent)])


@pytest.mark.parametrize("valid", ["unknown", None])
def test_shrink_without_a_verdict_exits_with_2_and_is_retried(invalid_run, monkeypatch, capsys, valid):
    runs = Runs(monkeypatch, lambda *_: valid)
    assert shrink(invalid_run, "1h") == 2
    out, kept = capsys.readouterr().out, invalid_run / "shrunk" / "no-verdict"
    assert "3 of 3 runs had no verdict" in out and f"(see {kept})" in out and "timing" not in out and (kept / "history.jsonl").is_file()
    runs.decide = lambda *_: True
    assert shrink(invalid_run, "1h") == 1


@pytest.mark.costly
def test_shrink_whose_runs_lose_their_verdicts_midway_exits_with_2(invalid_run, monkeypatch, capsys):
    runs = Runs(monkeypatch, lambda number, _: False if number <= 3 else None)
    assert shrink(invalid_run, "1h") == 2
    out = capsys.readouterr().out
    assert "no verdict (0 of 2)" in out and "not reproduced" not in out and "not confirmed" in out
    runs.decide = lambda _, faults: "kill" not in faults
    assert shrink(invalid_run, "1h") == 0
    assert "resuming after 3 runs" in capsys.readouterr().out


@pytest.mark.costly
@pytest.mark.parametrize("limit_s", [pytest.param(15, marks=pytest.mark.costly), 45, pytest.param(150, marks=pytest.mark.costly)])
def test_shrink_keeps_to_its_time_and_resumes_to_the_same_result(invalid_run, monkeypatch, capsys, limit_s):
    runs = Runs(monkeypatch, lambda _, faults: "kill" not in faults)
    assert shrink(invalid_run, "1h") == 0
    expected, needed = (invalid_run / "shrunk" / "schedule.toml").read_text(), len(runs.plans)
    for command in range(3 * needed):
        begun = runs.now
        capsys.readouterr()
        assert shrink(invalid_run, f"{limit_s}s") == 0 and runs.now - begun <= limit_s
        out = capsys.readouterr().out
        assert ("resuming after" in out) == (command > 0)
        if "the time was up" not in out:
            break
    assert command > 0 and "occurs  5 of 5 runs" in out and (invalid_run / "shrunk" / "schedule.toml").read_text() == expected
    assert not (invalid_run / "shrunk" / "attempts.json").exists()


def test_repeat_gives_the_commonest_reason(invalid_run, monkeypatch, capsys):
    reasons = iter(["rare", "only 1 add succeeded", "only 2 add succeeded"])
    end = lambda *_: single_run.RunEnd(invalid_run / "repeat", Results(1, "", "unknown", next(reasons)), 2)  # noqa: E731
    monkeypatch.setattr(repeat_command, "run_plan", end)
    assert main(["run", str(invalid_run), "--repeat", "3", "--json"]) == 2
    assert "3 of 3 runs had no verdict, 2 of them because: only 1 add succeeded" in json.loads(capsys.readouterr().out)["undecided"]


FINDING = '[lost]\nabout = "x"\nrisky = "run quorum_store -o r=1"\nsafe = "run quorum_store"\nfinds = ["lost-write"]\n'


@pytest.mark.parametrize("valid", ["unknown", None])
def test_track_matrix_and_pacelc_without_a_verdict(tmp_path, monkeypatch, capsys, valid):
    runs, store = Runs(monkeypatch, lambda *_: valid), ["--store", str(tmp_path / "store")]
    monkeypatch.setattr(track, "run_arguments", lambda *_: runs(Plan("quorum_store", store=store[1])))
    (tmp_path / "quorum_store.toml").write_text(FINDING)
    assert main(["track", "--findings", str(tmp_path), *store]) == 2
    assert "2 of 2 runs had no verdict: " in capsys.readouterr().out
    assert main(["matrix", "quorum_store", "--pattern", "read repair", "--sides", "off,on", "--jobs", "1", *store]) == 2
    assert "2 of 2 runs had no verdict: " in capsys.readouterr().out
    assert main(["pacelc", "quorum_store", "--levels", "abd", *store]) == 2
    assert "1 of 1 level had no verdict: " in capsys.readouterr().out


def test_track_needs_findings_and_their_controls(tmp_path, monkeypatch, capsys):
    words = ["track", "--findings", str(tmp_path), "--store", str(tmp_path / "store")]
    assert main(words) == 254 and "has no findings" in capsys.readouterr().err
    runs = Runs(monkeypatch, lambda number, _: False if number == 1 else None)
    monkeypatch.setattr(track, "run_arguments", lambda *_: runs(Plan("quorum_store", store=words[-1])))
    (tmp_path / "quorum_store.toml").write_text(FINDING)
    assert main(words) == 2
    assert track_command.track_command([], tmp_path, track_command.TrackOptions(0, "", 1, "", tmp_path / "store" / "track.jsonl")) == 2


def test_matrix_refuses_a_side_that_no_chosen_row_has(tmp_path, monkeypatch, capsys):
    row = matrix_command.Row("plain", "", "", {}, [])
    monkeypatch.setattr(matrix_command, "read_matrix_rows", lambda *_: [row])
    assert main(["matrix", "quorum_store", "--sides", "near", "--jobs", "1", "--store", str(tmp_path)]) == 254
    assert "has no side near" in capsys.readouterr().err


def test_pacelc_does_not_classify_a_run_that_was_cut_short(monkeypatch):
    results = {"path": "run", "valid": "unknown", "cut_short": "at 9 s: the cluster was lost"}
    monkeypatch.setattr(level, "run_in_subprocess", lambda plan: ChildResult(2, results, ""))
    measured = level.measure_level("abd", Plan("quorum_store"))
    assert not measured.known and "the cluster was lost" in measured.partition.why


def test_crash_sweep_gives_the_commonest_reason():
    log = SweepLog(unchecked={"kill after a": "rare", "kill after b": "only 1 add succeeded", "kill after c": "only 2 add succeeded"})
    valid, reasons = decide_verdict(log, [])
    reason = reasons[0].text()
    assert valid == "unknown" and "3 crashes, such as kill after b: only 1 add succeeded" in reason


@pytest.mark.parametrize(("undecided", "code", "errors"), [(10, 2, 1), (0, 0, 0)])
def test_exploration_without_an_anomaly_writes_its_junit_file(tmp_path, undecided, code, errors):
    exploration = ExploreResult(10, 100, 50, 1.0, undecided=undecided, reason="out of budget")
    assert _report_no_anomaly(exploration, Plan("maelstrom"), False, tmp_path / "junit.xml") == code
    assert f'tests="1" failures="0" errors="{errors}"' in (tmp_path / "junit.xml").read_text()


def test_maelstrom_says_which_tests_did_not_run_and_derives_their_seeds(monkeypatch, capsys):
    seeds = []
    monkeypatch.setattr(maelstrom_command, "run_and_report", lambda plan, *_: seeds.append(plan.seed) or 2 * (len(seeds) == 2))
    assert main(["maelstrom", "test", "-w", "echo", "--bin", "/bin/cat", "--test-count", "5", "--seed", "1"]) == 2
    assert "3 of the 5 tests did not run" in capsys.readouterr().err and seeds[0] == 1 and seeds[1] > 1000


def test_spec_check_counts_undecided_configurations_and_needs_one(tmp_path, monkeypatch, capsys):
    monkeypatch.setattr(specs, "find_tlc", lambda: ("java", Path()))
    monkeypatch.setattr(specs, "run_tlc", lambda *_: specs.TlcResult(False, [], 0, 1.0, "Error: [/x] out of memory"))
    assert main(["spec", "check"]) == 2
    assert "configurations had no verdict: Error: [/x] out of memory" in capsys.readouterr().out
    (tmp_path / "specs.toml").write_text('[[spec]]\nname = "A"\ninvariant = "I"\nconstants = {}\npositions = []\n')
    assert main(["spec", "check", "--specs", str(tmp_path)]) == 254


def test_check_of_several_files_counts_those_without_a_verdict(tmp_path, capsys):
    for name, outcome in (("good", "ok"), ("a", "info"), ("b", "info")):
        ops = [{"process": 0, "type": each, "f": f, "value": 1} for f in ("write", "read") for each in ("invoke", outcome)]
        ops[2]["value"], ops[2]["process"], ops[3]["process"] = None, 1, 1
        (tmp_path / f"{name}.jsonl").write_text("".join(json.dumps(op) + "\n" for op in ops))
    assert main(["check", *map(str, sorted(tmp_path.iterdir())), "--as", "register"]) == 2
    assert "2 of 3 paths had no verdict: " in capsys.readouterr().out


def test_a_verdict_is_true_only_if_it_is_valid():
    assert [bool(Judged(Results(1, "", valid))) for valid in (True, False, "unknown")] == [True, False, False]


def test_pytest_counts_unknown_runs_of_tests_that_passed():
    from splitbrain.harness.testing import pytest_plugin

    verdicts = [Judged(Results(1, "run", valid, "too few reads"), allow_unknown=True) for valid in (True, "unknown")]
    report, lines = SimpleNamespace(when="call", failed=False), []
    hook = pytest_plugin.pytest_runtest_makereport(SimpleNamespace(splitbrain_judged=verdicts), None)
    next(hook)
    with pytest.raises(StopIteration):
        hook.send(SimpleNamespace(excinfo=None, get_result=lambda: report))
    pytest_plugin.pytest_terminal_summary(SimpleNamespace(stats={"passed": [report]}, write_line=lines.append))
    assert lines == ["1 of 2 Splitbrain runs had no verdict: too few reads (see run)"]


@pytest.mark.parametrize(("last", "code"), [(ChildResult(130, {}, "interrupted"), 130), (ChildResult(2, {}, "it did not finish"), 2)])
@pytest.mark.parametrize("command", ["matrix", "track"])
def test_series_that_misses_one_run_does_not_succeed(tmp_path, monkeypatch, command, last, code):
    runs, store = Runs(monkeypatch, lambda number, _: command == "matrix" or number == 2), ["--store", str(tmp_path / "store")]

    def run(*_):
        return last if len(runs.plans) == 2 else runs(Plan("quorum_store", store=store[1]))

    monkeypatch.setattr(track, "run_arguments", run)
    monkeypatch.setattr(matrix_results, "run_in_subprocess", run)
    (tmp_path / "quorum_store.toml").write_text(FINDING)
    matrix = ["matrix", "quorum_store", "--pattern", "read repair", "--sides", "on", "--seeds", "3", "--jobs", "1"]
    assert main([*(matrix if command == "matrix" else ["track", "--findings", str(tmp_path), "--controls", "2"]), *store]) == code


def test_matrix_calls_the_median_lag_a_median():
    measurements = [matrix_results.Measurement("p", "on", 1, "local", 0, True, lag_ms=lag_ms) for lag_ms in (1.0, 2.0, 90.0)]
    assert format_matrix_conditions(measurements).endswith("lag was 2.0 ms in the median run.")


def test_repeats_that_are_refused_midway_keep_their_results(invalid_run, monkeypatch, capsys):
    results = Results(1, "", False, broken=["lost-write"], counts={"lost-write": 1})
    ends = [single_run.RunEnd(invalid_run / "repeat", results, 1)]

    def run_plan(*_):
        if not ends:
            raise UsageError("the clients need 7 connections")
        return ends.pop()

    monkeypatch.setattr(repeat_command, "run_plan", run_plan)
    assert main(["run", str(invalid_run), "--repeat", "5"]) == 1
    out, err = capsys.readouterr()
    assert "INVALID" in out and "need 7 connections" in err and "run 2 of 5 was refused" in err
    assert main(["run", str(invalid_run), "--repeat", "5"]) == 254


@pytest.mark.parametrize("verdicts", [(False, "unknown"), ("unknown", True), (None, None), ()])
def test_spec_replay_without_a_verdict_exits_with_2(tmp_path, monkeypatch, capsys, verdicts):
    [spec] = specs.read_specs("QuorumRegister")
    runs, error = Runs(monkeypatch, lambda number, _: verdicts[number - 1]), "" if verdicts else "out of memory"
    steps = parse_actions(spec, *STALE_READ, nodes=specs.split_elements(specs.resolve_constants(spec, spec.positions[0])["Nodes"]))
    monkeypatch.setattr(specs, "find_tlc", lambda: ("java", Path()))
    monkeypatch.setattr(spec_replay, "run_tlc", lambda *_: specs.TlcResult(True, steps, 0, 1.0, error))
    monkeypatch.setattr(spec_replay, "run_in_subprocess", runs)
    assert main(["spec", "replay", spec.name, "--position", spec.positions[0].name, "--store", str(tmp_path)]) == 2
    out = capsys.readouterr().out
    assert "1 of 1 replay had no verdict: " in out and "like the model" not in out


def test_scenario_run_without_a_verdict_exits_with_2(tmp_path, monkeypatch, capsys):
    async def run_campaign(run, *_):
        log = run._log
        log.scenarios = [ScenarioRecord("order", ["buy"], {}, 1.0)]
        log.trials = [TrialRecord(number, "order", f"order.{number}", ["buy"]) for number in (1, 2)]

    monkeypatch.setattr("splitbrain.harness.apps.scenarios.runs.ScenarioRun._run_campaign", run_campaign)
    monkeypatch.setattr(run_command, "find_suite", lambda *_: SimpleNamespace(source=""))
    assert (
        main(
            [
                "run",
                "shop.toml",
                "--compose",
                "shop",
                "--yes-outside",
                "--allow-faults=kill",
                "--no-html",
                "--json",
                "--store",
                str(tmp_path),
            ]
        )
        == 2
    )
    assert "2 of 2 trials had no verdict: it never reached its deadline" in json.loads(capsys.readouterr().out)["notes"]


@pytest.mark.parametrize(
    ("notation", "words"),
    [
        ("at most 0, at the end 0", "never seen to differ"),
        ("at most 16+, at the end 0", "differing in 16 or more entries at worst, and in none at the end"),
        ("at most 16+, at the end 4+", "differing in 16 or more entries at worst, and in 4 or more at the end"),
        ("after a heal 0, for 0", "already agreeing when a fault healed"),
        ("after a heal 0, for good", "not seen to agree after a heal"),
        ("after a heal 4+, for good", "differing in 4 or more entries when a fault healed, and not seen to agree afterwards"),
        ("after a heal 4+, for 0", "differing in 4 or more entries when a fault healed, and agreeing at once"),
        ("after a heal 1+, for 16+", "differing in 1 or more entries when a fault healed, and agreeing after about 4 s or more"),
    ],
)
def test_behaviour_of_replicas_is_told_in_entries_and_seconds(notation, words):
    assert describe_feature(f"replicas apart {notation}") == f"replicas {words}"


def test_shrink_counts_no_confirming_runs_that_it_did_not_make(invalid_run, monkeypatch, capsys):
    Runs(monkeypatch, lambda _, faults: "kill" not in faults)
    assert shrink(invalid_run, "15s") == 0
    reason = capsys.readouterr().out.split("not confirmed")[1].splitlines()[0]
    assert "time" in reason and not any(map(str.isdigit, reason))
