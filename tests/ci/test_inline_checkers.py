"""A check gives the same results in the test's own process as in the product's children."""

import os

import pytest

from splitbrain.harness.check.checking import check_path
from splitbrain.harness.check.jobs.budget import Job, run_jobs
from splitbrain.harness.check.jobs.case import CheckRequest
from splitbrain.harness.core.verdicts.verdict import Verdict
from testkit.simulation.running import play
from testkit.simulation.stores import Store
from tests.ci.inline_checkers import check_inline


def is_inline(is_builtin):
    job = Job("checker", lambda: Verdict(True, facts={"pid": os.getpid()}), is_builtin)
    return run_jobs([job], 60, 1000)["checker"].facts["pid"] == os.getpid()


def test_only_a_builtin_checker_runs_inline():
    assert is_inline(is_builtin=True) and not is_inline(is_builtin=False)


@pytest.mark.forks
def test_a_marked_test_forks():
    assert not is_inline(is_builtin=True)


def test_a_checker_that_raises_gives_unknown():
    verdict = run_jobs([Job("checker", lambda: 1 / 0, pure=True)], 60, 1000)["checker"]
    assert verdict.valid == "unknown" and "ZeroDivisionError" in verdict.reason


@pytest.mark.costly
@pytest.mark.forks
def test_a_run_has_the_same_results_with_both_runners(tmp_path, monkeypatch):
    run = play(tmp_path, Store(fences=False), [{"fault": "pause", "target": "primary", "at": 1, "for": 4}], seconds=6)
    forked = check_path(run.folder, CheckRequest())
    check_inline(monkeypatch)
    assert check_path(run.folder, CheckRequest()).to_json() == forked.to_json()
    assert forked.valid is False
