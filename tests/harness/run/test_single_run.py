"""The steps that all kinds of run share, after the process that executed the run has ended badly."""

import os
import signal
from types import SimpleNamespace

import pytest

from splitbrain.harness.check import checking
from splitbrain.harness.core.errors import EXIT_UNKNOWN
from splitbrain.harness.core.secrets.masking import clear_secrets, register_secrets
from splitbrain.harness.core.verdicts.verdict import SCHEMA_VERSION
from splitbrain.harness.experiments.single_run import HistoryRun, complete_run
from splitbrain.harness.report.kinds import HistoryReport, make_report
from splitbrain.harness.run.supervise import ProcessExit
from splitbrain.harness.store.plan import Plan
from splitbrain.harness.store.results import Results


def test_secrets_are_masked_after_the_child_was_killed(tmp_path):
    def execute(folder, run_id):
        (folder / "node.log").write_text("login with hunter2-hunter2\n")
        os.kill(os.getpid(), signal.SIGKILL)

    run = SimpleNamespace(
        quiet=True,
        prepare=lambda run_id: tmp_path,
        enclose=lambda main: main(),
        execute=execute,
        remove_leftovers=lambda run_id, say: None,
        check=lambda folder, process_exit: (None, EXIT_UNKNOWN),
    )
    register_secrets(["hunter2-hunter2"])
    try:
        assert "SIGKILL" in complete_run(run).error
    finally:
        clear_secrets()
    log = (tmp_path / "node.log").read_text()
    assert log.startswith("login with ") and "hunter2" not in log


@pytest.mark.parametrize(("code", "checked", "verdict"), [(0, True, True), (EXIT_UNKNOWN, True, "unknown"), (EXIT_UNKNOWN, False, False)])
def test_run_that_lost_its_cluster_is_never_valid(tmp_path, monkeypatch, code, checked, verdict):
    (tmp_path / "history.jsonl").write_text("{}\n")
    monkeypatch.setattr(checking, "read_and_check", lambda *_: (None, Results(SCHEMA_VERSION, str(tmp_path), checked, "")))
    report, _ = HistoryRun(SimpleNamespace(plan=Plan("etcd")), quiet=True).check(tmp_path, ProcessExit(code))
    assert report.results.valid == verdict and ("cut short" in report.results.reason) == (verdict == "unknown")


@pytest.mark.parametrize("name", ["scenarios", "crash-points"])
def test_a_users_checker_may_be_named_like_a_kind_of_run(name):
    results = Results(SCHEMA_VERSION, "run", True, "", checkers={name: {}, "stats": {}})
    assert isinstance(make_report(results), HistoryReport)
