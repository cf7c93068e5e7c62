"""The track record: reading findings, what counts as found, reuse of stored results, and the table."""

import json

import msgspec
import pytest

from splitbrain.harness.check.known.findings import SIDES, read_findings
from splitbrain.harness.check.known.key_facts import locate_anomaly
from splitbrain.harness.cli.commands import track_command
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.protocols.workload import WorkloadContext
from splitbrain.harness.core.settings.registry import find
from splitbrain.harness.experiments.batch import ChildResult
from splitbrain.harness.experiments.result_rows import add_row
from splitbrain.harness.experiments.track import build_track_result, describe_missed_fact, read_track_results
from splitbrain.harness.experiments.track_table import format_track_row, format_track_table
from splitbrain.harness.store.results import Results
from splitbrain.targets import FINDINGS
from tests.harness.runs import splitbrain

ROWS = """
[stale]
about = "reads | of one replica are stale"
risky = "run quorum_store --workload register -o r=1 --cluster local --nemesis partition"
safe = "run quorum_store --workload register --cluster local --nemesis partition"
finds = ["nonlinearizable"]
stop = true
"""


@pytest.fixture
def rows(tmp_path):
    (tmp_path / "quorum_store.toml").write_text(ROWS)
    return tmp_path


def make_result(valid, **counts):
    results = {"schema": 1, "path": "x/run", "valid": valid, "counts": counts, "versions": {"n1": "7.0", "n2": "7.0"}}
    results["checkers"] = {"coverage": {"valid": True}}
    return ChildResult({True: 0, False: 1}.get(valid, 2), results, "")


def test_finding_needs_its_anomaly_and_a_valid_control(rows):
    (finding,) = read_findings(rows)

    def right(side, *ended_):
        return build_track_result(finding, side, 1, "local", make_result(*ended_[:1], **(ended_[1] if ended_[1:] else {})), 1.0).right

    assert right("risky", False, {"nonlinearizable": 1})
    assert not right("risky", False, {"lost-write": 1}) and not right("risky", True) and not right("risky", "unknown")
    assert right("safe", True) and not right("safe", True, {"nonlinearizable": 1})
    assert not right("safe", "unknown") and not right("safe", False, {"lost-write": 1})


def test_results_of_a_changed_finding_are_not_used(rows):
    (finding,) = read_findings(rows)
    add_row(rows / "track.jsonl", build_track_result(finding, "risky", 1, "local", make_result(False, nonlinearizable=2), 1.0))
    assert [row.seed for row in read_track_results(rows / "track.jsonl", [finding])] == [1]
    finding.risky += " --nodes 5"
    assert read_track_results(rows / "track.jsonl", [finding]) == []


def test_table_shows_rates_and_escapes_its_cells(rows):
    (finding,) = read_findings(rows)
    runs = [build_track_result(finding, "risky", seed, "local", make_result(seed < 3 and False, nonlinearizable=2), 1.0) for seed in (1, 2)]
    runs += [build_track_result(finding, "safe", 1, "local", make_result(False, nonlinearizable=1), 1.0)]
    text = format_track_row(finding, runs)
    assert (text["found"], text["control"], text["system"]) == ("2 of 2", "1 run, 1 alarm", "quorum_store 7.0")
    assert text["setting, fault"] == "r=1; partition"
    lines = list(format_track_table([finding], runs))
    assert lines[2].replace("\\|", "").count("|") == lines[0].count("|") and "1 gave a false alarm" in lines[-1]


@pytest.mark.costly
def test_invalid_arguments_are_usage_errors(rows):
    for words, said in (
        (["nope"], "unknown finding 'nope'"),
        (["--repeat", "-1"], "--repeat -1 is not a number of runs"),
        (["--findings", rows / "none"], "is not a folder of findings"),
    ):
        done = splitbrain("track", *words, "--store", rows, *([] if "--findings" in words else ["--findings", rows]))
        assert done.returncode == 254 and said in done.stderr and "hint:" in done.stderr
    (rows / "quorum_store.toml").write_text(ROWS.replace("about", "abuot"))
    with pytest.raises(UsageError, match="a finding needs the keys about"):
        read_findings(rows)


def test_builtin_findings_have_unique_names():
    every = read_findings(find("findings", "shipped"))
    assert len({finding.name for finding in every}) == len(every)


REPORTED = {  # checker -> the anomalies that it counts, as docs/reference/result-fields.md names them
    "watch": {"watch-duplicate", "watch-resume", "watch-bookmark", "revision-order"},
    "linearizable-register": {"nonlinearizable"},
    "linearizable": {"nonlinearizable"},
    "set-full": {"lost-write", "stale-read", "duplicate-element"},
    "events": {"duplicate-element", "lost-write"},
    "list-append": {"G-single-item", "G2-item", "lost-update", "internal"},
    "long-fork": {"long-fork"},
}


@pytest.mark.parametrize("finding", read_findings(FINDINGS), ids=lambda finding: finding.name)
def test_a_shipped_finding_names_anomalies_that_its_checker_reports(finding):
    for side in SIDES:
        words = finding.words(side)
        name = words[words.index("--workload") + 1] if "--workload" in words else find("targets", words[0]).workloads[0]
        context = WorkloadContext(("n1", "n2", "n3"), 6, "", {}, "", 1)
        checkers = {spec.name for spec in find("workloads", name)(context).judges()}
        assert set(finding.finds) <= set().union(*(REPORTED.get(checker, ()) for checker in checkers)), checkers


def test_controls_may_be_run_more_often(rows, monkeypatch):
    def run(finding, side, seed, cluster, store):
        return build_track_result(
            finding, side, seed, "local", make_result(True) if side == "safe" else make_result(False, nonlinearizable=1), 1.0
        )

    monkeypatch.setattr(track_command, "run_side", run)
    assert track_command.track_command([], rows, track_command.TrackOptions(1, "", 1, "", rows / "track.jsonl", controls=3)) == 0
    assert [row.side for row in read_track_results(rows / "track.jsonl", read_findings(rows))] == ["risky", "safe", "safe", "safe"]


def test_steady_options_apply_to_both_sides_and_are_not_shown_as_settings(rows):
    (finding,) = read_findings(rows)
    before, finding.steady = finding.mark("safe"), "-o T=9"
    assert all("T=9" in finding.words(side) for side in SIDES) and finding.mark("safe") != before
    assert format_track_row(finding, [])["setting, fault"] == "r=1; partition"


def make_result_with_loss(lost, of=100):
    done = make_result(False, nonlinearizable=1)
    done.results["at_end"] = [{"of": "adds", "acknowledged": of, "on_no_node": lost}]
    return done


def test_an_anomaly_of_another_size_is_not_the_finding(rows, monkeypatch, capsys):
    (rows / "quorum_store.toml").write_text(ROWS + "facts = { lost = [0.4, 0.9] }")
    (finding,) = read_findings(rows)
    assert [build_track_result(finding, "risky", 1, "local", make_result_with_loss(lost), 1.0).right for lost in (3, 50, 95)] == [
        False,
        True,
        False,
    ]

    def run(finding, side, seed, cluster, store):
        return build_track_result(finding, side, seed, "local", make_result(True) if side == "safe" else make_result_with_loss(3), 1.0)

    monkeypatch.setattr(track_command, "run_side", run)
    assert track_command.track_command([], rows, track_command.TrackOptions(1, "", 1, "", rows / "track.jsonl")) == 1
    assert "but 3 of 100 were lost; expected 40 to 90 %" in capsys.readouterr().out
    finding.facts.lost = (0.01, 0.1)
    assert [row.right for row in read_track_results(rows / "track.jsonl", [finding])] == [True, True], "facts count as they are now"


def test_run_without_a_recorded_location_does_not_count_if_the_finding_needs_one(rows):
    (finding,) = read_findings(rows)
    row = build_track_result(finding, "risky", 1, "local", make_result(False, nonlinearizable=1), 1.0)
    for seed, where in enumerate((None, ["replica"], ["struck"])):
        add_row(rows / "track.jsonl", msgspec.structs.replace(row, seed=seed, where=where))
    assert len(read_track_results(rows / "track.jsonl", [finding])) == 3
    finding.facts.node = "struck"
    runs = read_track_results(rows / "track.jsonl", [finding])
    assert [(row.seed, row.right) for row in runs] == [(1, False), (2, True)]
    assert describe_missed_fact(finding, runs[0]) == "it did not appear on a node affected by a fault"


def test_location_of_a_wrong_read_and_of_a_loss(tmp_path):
    ops = [("invoke", "write", 1, "n1"), ("ok", "write", 1, "n1"), ("invoke", "read", None, "n2"), ("ok", "read", None, "n2")]
    ops += [("invoke", "read", None, "n1"), ("ok", "read", 1, "n1")]
    lines = [dict(zip(("type", "f", "value", "node"), op, strict=True), index=at, time=10 + at, process=0) for at, op in enumerate(ops)]
    (tmp_path / "history.jsonl").write_text("".join(json.dumps(line) + "\n" for line in lines))
    (tmp_path / "events.jsonl").write_text('{"time":5,"event":"primary-changed","primaries":["n1"]}\n')
    (tmp_path / "schedule.toml").write_text('[[line]]\nat = "1s"\nfault = "kill"\ntarget = ["n3"]\n')

    def place(ops, **end):
        told = {"schema": 1, "path": "", "valid": False, "anomalies": [{"type": "x", "message": "", "ops": ops}]}
        return locate_anomaly(tmp_path, msgspec.convert({**told, "at_end": [{"of": "adds", **end}]}, Results), ["x"])

    assert place([1, 3, 5]) == ("n2", ["replica"]) and place([1, 5]) == ("", [])
    assert place([1], on_some_nodes=2, not_on={"n1": 1, "n3": 2}) == ("n3", ["some", "struck"])
    shrank = [{"between_s": [1, 2], "nodes": {"n1": [9, 8], "n3": [9, 2]}}]
    lost = [{"count": 7, "acknowledged_s": [0, 1], "between_s": [1, 2], "shrank": shrank}]
    assert place([1], on_no_node=7, lost=lost) == ("n3", ["all", "struck"])
    replaced = {"count": 7, "acknowledged_s": [0, 1], "between_s": [1, 2]}  # no node shrank
    assert place([1], on_no_node=7, lost=[replaced | {"by": {"n1": 2, "n3": 5}}]) == ("n3", ["all", "struck"])
    assert place([1], on_no_node=7, lost=[replaced | {"by": {"n1": 5, "n3": 2}}]) == ("n1", ["all"])
    assert place([1], on_no_node=7, lost=[replaced | {"by": {"n1": 2}}, replaced | {"by": {"n3": 5}}]) == ("n3", ["all", "struck"])
    assert place([1], on_no_node=7, lost=[lost[0] | {"by": {"n1": 7}}]) == ("n3", ["all", "struck"])


def test_runs_under_a_schedule_that_changed_are_not_used(rows):
    schedule = rows / "faults" / "cut.toml"
    schedule.parent.mkdir()
    schedule.write_text('[[line]]\nat = "1s"\nfault = "kill"\ntarget = "one"\n')
    (rows / "quorum_store.toml").write_text(ROWS.replace("--nemesis partition", f"--schedule {schedule}"))
    (finding,) = read_findings(rows)
    add_row(rows / "track.jsonl", build_track_result(finding, "safe", 1, "local", make_result(True), 1.0))
    schedule.write_text('says = "other words" # and a remark\n' + schedule.read_text())
    assert len(read_track_results(rows / "track.jsonl", [finding])) == 1
    schedule.write_text(schedule.read_text().replace("one", "all"))
    assert read_track_results(rows / "track.jsonl", [finding]) == []


def test_control_whose_fault_was_not_exercised_is_named(rows):
    (finding,) = read_findings(rows)
    idle = make_result(True)
    idle.results["coverage"] = {"faults": {"power": {"possible": False, "exercised": 0, "drawn": False}}}
    runs = [
        build_track_result(finding, "safe", 1, "local", make_result(True), 1.0),
        build_track_result(finding, "safe", 2, "local", idle, 1.0),
    ]
    assert format_track_row(finding, runs)["control"] == "2 runs, 0 alarms, 1 without coverage"
    assert "coverage passed in 1." in list(format_track_table([finding], runs))[-1]


def test_a_run_without_a_verdict_shows_in_the_exit_code(rows, monkeypatch):
    def run(finding, side, seed, cluster, store):
        done = (
            ChildResult(2, {}, "it hung") if seed == 2 else make_result(True) if side == "safe" else make_result(False, nonlinearizable=1)
        )
        return build_track_result(finding, side, seed, "local", done, 1.0)

    monkeypatch.setattr(track_command, "run_side", run)
    assert track_command.track_command([], rows, track_command.TrackOptions(1, "", 1, "", rows / "track.jsonl", controls=2)) == 2


def test_row_after_a_truncated_row_is_kept(rows):
    (finding,) = read_findings(rows)
    (rows / "track.jsonl").write_text('{"finding": "quor')
    add_row(rows / "track.jsonl", build_track_result(finding, "safe", 1, "local", make_result(True), 1.0))
    assert len(read_track_results(rows / "track.jsonl", [finding])) == 1


@pytest.mark.parametrize(
    "wrong",
    [
        ROWS + "facts = { lost = [0.9, 0.1] }",
        ROWS + 'facts = { node = "n9" }',
        ROWS + """steady = "-o 'x" """,
        ROWS.replace('safe = "run quorum_store', 'safe = "quorum_store'),
        'x = { about = "", risky = "", safe = "run a", finds = [] }',
    ],
)
def test_malformed_finding_is_refused(rows, wrong):
    (rows / "quorum_store.toml").write_text(wrong)
    with pytest.raises(UsageError, match=r"quorum_store\.toml"):
        read_findings(rows)
