"""Patterns in the nodes' logs are anomalies, logs are read on demand, and stats are counted by phase."""

import pytest

from splitbrain.checkers.log_file_pattern import LogFilePattern, find_matching_lines, verify_witness
from splitbrain.checkers.stats import Stats
from splitbrain.harness.check.interface.protocol import CheckContext, Phase
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.op import Op
from splitbrain.harness.history.history import History
from splitbrain.harness.store.logs import RunLogs

LOGS = {
    "n1": {"db.log": ["all is well", "panic: nil pointer", "Assertion failed: x > 0"]},
    "n2": {"db.log": ["ok"], "gc.log": ["panic: no"]},
}


def check_logs(logs, **options):
    return LogFilePattern(**options).check(History([]), CheckContext(logs=logs, is_run=True))


def test_each_matching_line_is_reported_with_its_location():
    verdict = check_logs(LOGS, file="db.*")
    assert (verdict.valid, verdict.counts) == (False, {"log-pattern": 2})
    assert [anomaly.message for anomaly in verdict.anomalies] == [
        "n1, db.log, line 2: panic: nil pointer",
        "n1, db.log, line 3: Assertion failed: x > 0",
    ]
    assert verdict.facts == {"files": 2, "lines": 4}
    assert all(verify_witness(History([]), anomaly) for anomaly in verdict.anomalies)
    assert check_logs(LOGS).counts == {"log-pattern": 3}
    assert check_logs(LOGS, pattern="well$").counts == {"log-pattern": 1}


def test_no_match_is_valid_and_no_log_is_unknown():
    assert check_logs(LOGS, file="gc.log", pattern="never").valid is True
    assert check_logs(LOGS, file="x.log").reason == "there are no node logs matching x.log"
    assert check_logs({}).reason == "there are no node logs"
    with pytest.raises(UsageError, match="is not a regular expression"):
        LogFilePattern(pattern="(")


@pytest.mark.parametrize("line", [
    "panic: x", "thread 'main' panicked at src/x.rs", "assertion failed: `(left == right)`", "SIGSEGV: segmentation violation",
    "fatal error: concurrent map writes", "==1==ERROR: AddressSanitizer: heap-use-after-free",
])  # fmt: skip
def test_default_pattern_finds_common_crashes(line):
    assert list(find_matching_lines(["fine", line], LogFilePattern().pattern)) == [(2, line)]


def test_default_pattern_ignores_harmless_lines():
    assert list(find_matching_lines(["no panic", "assert_ok=1", "the assertion of a lease"], LogFilePattern().pattern)) == []


def test_run_logs_are_read_on_demand(tmp_path):
    (tmp_path / "n1" / "old").mkdir(parents=True)
    (tmp_path / "n1" / "db.log").write_bytes(b"one\npanic: \xff two\n")
    (tmp_path / "n1" / "old" / "db.log").write_text("three\n")
    logs = RunLogs(tmp_path)
    assert {node: dict(files) for node, files in logs.items()} == {"n1": {"db.log": ["one", "panic: \ufffd two"], "old/db.log": ["three"]}}
    assert check_logs(logs).counts == {"log-pattern": 1}
    assert len(RunLogs(tmp_path / "none")) == 0


def test_stats_count_ops_by_phase_and_success_fraction():
    ops = []
    for n, (time, outcome) in enumerate([(5, "ok"), (15, "fail"), (15, "info"), (25, "ok")]):
        ops += [Op(2 * n, time, n, "invoke", "read"), Op(2 * n + 1, time, n, outcome, "read")]
    phases = [Phase("healthy", 0, 10), Phase("fault", 10, 20), Phase("final", 20, 30)]
    facts = Stats().check(History(ops), CheckContext(phases=phases, is_run=True)).facts
    assert facts["ok_fraction"] == {"read": 0.5}
    assert facts["by_phase"] == {
        "healthy": {"read": {"ok": 1, "fail": 0, "info": 0}},
        "fault": {"read": {"ok": 0, "fail": 1, "info": 1}},
        "final": {"read": {"ok": 1, "fail": 0, "info": 0}},
    }
    assert "by_phase" not in Stats().check(History(ops), CheckContext()).facts
