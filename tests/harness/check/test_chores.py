"""Background work that fails makes an assessment invalid only if its cause is local, and the original has it too."""

import msgspec
import pytest

from splitbrain.harness.check.assessment import judge_assessment
from splitbrain.harness.report.kinds import make_report
from splitbrain.harness.store.accepted_rows import load_accepted_rows
from splitbrain.harness.store.results import Results
from testkit.harness.assessments import SimulatedAssessment, simulate_failure

DENIED = "cp: cannot create regular file '/archive/000000010000000000000001': Permission denied"
SERVER_LINE = "2027-01-05 00:00:00.500 UTC [57] LOG:  archive command failed with exit code 1"


def assess(store, state, line, name="archive", differences=None, logged="00:00:00.500"):
    run = simulate_failure("primary-kill").emit(0, "start", wall_ns=0).emit(0, "copy", id="abc123", differences=differences or {})
    run.emit(0.9, "chore", node="n1", began=100_000_000, outcome={"name": name, "state": state, "why": "it took too long"})
    assessment = SimulatedAssessment(store).play("primary-kill", run=run)
    log = assessment.folder / assessment.record.parts[0].folder / "logs/n1/service.log"
    log.write_text(f"{logged} {SERVER_LINE}\n{logged} {line}\n")
    return assessment


def judge(assessment):
    results = judge_assessment(assessment.folder, assessment.record, assessment.parts)
    return msgspec.json.decode(results.to_json(), type=Results)


@pytest.mark.costly_after(1)
@pytest.mark.parametrize(
    ("name", "line"),
    [
        ("archive", DENIED),
        ("archive", "cp: can't create '/archive/000000010000000000000001': No such file or directory"),
        ("archive", "sh: 1: cannot create /archive/000000010000000000000001.gz: Directory nonexistent"),
        ("snapshot", "1:M # Failed opening the temp RDB file temp-1.rdb (in server root dir /data) for saving: Permission denied"),
    ],
)
def test_a_local_cause_is_a_finding_that_its_line_accepts(tmp_path, name, line):
    assessment = assess(tmp_path, "failed", line, name)
    results = judge(assessment)
    report = make_report(results)
    shown = dict(report.list_parts())
    assert (results.valid, results.broken, [row.valid for row in results.assessment]) == (False, ["chore-failed"], [True])
    assert line in shown["why"] and "finding 1" in shown and "cannot" in shown["INVALID"] and results.reason
    assert [case.outcome for case in report.list_cases()].count("failure") == 1

    (tmp_path / "accept.toml").write_text(shown["to accept"])
    assessment.record.accepted = load_accepted_rows(str(tmp_path / "accept.toml"))
    results = judge(assessment)
    assert (results.valid, results.broken, results.assessed.unused) == (True, [], [])
    assert "YOUR REASON" in dict(make_report(results).list_parts())["accepted"]


def test_a_local_error_beside_a_network_error_is_a_warning(tmp_path):
    results = judge(assess(tmp_path, "failed", f"curl: (6) Could not resolve host: vault\n00:00:00.500 {DENIED}"))
    assert results.valid is True and "warning 1" in dict(make_report(results).list_parts())


@pytest.mark.parametrize(("before", "is_warned"), [("", True), ("curl: (6) Could not resolve host: vault\n00:00:00.500 ", False)])
def test_any_other_missing_path_is_a_warning_unless_the_network_failed_too(tmp_path, before, is_warned):
    line = "envdir: fatal: unable to switch to directory /etc/wal-e.d/env: file does not exist"
    results = judge(assess(tmp_path, "failed", before + line))
    assert (results.valid, line in dict(make_report(results).list_parts()).get("why", "")) == (True, is_warned)


def test_a_local_cause_that_the_copy_may_have_brought_is_a_warning(tmp_path):
    differences = dict.fromkeys(["db", "node"], "the copy has replaced a bind mount")
    results = judge(assess(tmp_path, "failed", DENIED, differences=differences))
    shown = dict(make_report(results).list_parts())
    assert results.valid is True and "warning 1" in shown and DENIED in shown["why"] and "bind mount" in shown["what happened"]


@pytest.mark.costly
@pytest.mark.parametrize(
    "line",
    [
        'Could not connect to the endpoint URL: "https://s3.example.com/wal"',
        "backup@vault: Permission denied (publickey).",
        "scp: cannot create /archive/000000010000000000000001: Permission denied",
        "sh: 1: wal-g: not found",  # its download may have failed
        "cp: cannot stat 'pg_wal/000000010000000000000001': No such file or directory",
    ],
)
def test_a_failure_that_isolation_may_explain_is_only_not_checked(tmp_path, line):
    results = judge(assess(tmp_path, "failed", line))
    shown = dict(make_report(results).list_parts())
    assert results.valid is True and line in shown["not tested"] and "warning 1" not in shown


@pytest.mark.parametrize(("state", "logged"), [("unknown", "00:00:00.500"), ("failed", "00:00:00.050"), ("failed", "00:00:05.000")])
def test_a_line_counts_only_for_a_failure_at_its_time(tmp_path, state, logged):
    results = judge(assess(tmp_path, state, DENIED, logged=logged))
    assert results.valid is True and DENIED not in dict(make_report(results).list_parts())["not tested"]


def test_a_chore_that_succeeds_is_not_mentioned(tmp_path):
    results = judge(assess(tmp_path, "done", DENIED))
    assert (results.valid, results.assessed.chores) == (True, [])
