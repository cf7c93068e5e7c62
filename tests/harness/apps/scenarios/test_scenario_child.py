"""The verdict of a scenario run survives the end of its process, and is never valid then. The application and its trials are scripted."""

import asyncio
import contextlib
import json
import os
import pickle
import shutil
import signal
from pathlib import Path
from types import SimpleNamespace

import pytest

from splitbrain.harness.apps.scenarios import runs
from splitbrain.harness.apps.scenarios.campaign import Settings
from splitbrain.harness.apps.scenarios.file import load_suite
from splitbrain.harness.apps.scenarios.origins import NameMasker, Origin
from splitbrain.harness.core.errors import SetupError
from splitbrain.harness.core.events.run import SweepProgress
from splitbrain.harness.store.kinds import HISTORY_RUN, identify_run
from splitbrain.harness.store.plan import Plan
from splitbrain.harness.store.trials import TrialRecord
from testkit.harness.trial_logs import make_buggy_log, make_valid_log
from tests.harness.scripted_runs import run_cli

FILE = 'service = "api"\n[checkout]\ndo.ann = "POST /orders"\nrule.any = "ok >= 0"\n'


def fail(error):
    raise error


ENDINGS = {
    "Ctrl-C": (lambda: os.kill(os.getppid(), signal.SIGINT), "it was interrupted"),
    "SIGTERM": (lambda: os.kill(os.getppid(), signal.SIGTERM), "it was interrupted"),
    "SIGKILL": (lambda: os.kill(os.getpid(), signal.SIGKILL), "killed by SIGKILL"),
    "exit": (lambda: os._exit(0), "exited with code 0 before the run was over"),
    "bug": (lambda: fail(ValueError("oops")), "it failed; see"),
}


@pytest.fixture
def script(tmp_path, monkeypatch):
    """Return a function that scripts the campaign: it makes the trials of a log, waits until they are stored, and calls `end`."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.delenv("GITHUB_ACTIONS", raising=False)
    Path("market.toml").write_text(FILE)
    healed = []

    @contextlib.asynccontextmanager
    async def open_application(*_):
        yield SimpleNamespace(count_services=lambda: {"api": 1}, notes=[], left_behind=[], broken_containers={})

    monkeypatch.setattr(runs, "open_application", open_application)
    monkeypatch.setattr(runs, "STORE_INTERVAL_S", 0.01)
    monkeypatch.setattr(runs, "load_cluster_class", lambda _: SimpleNamespace(heal_run=lambda run_id, say: healed.append(run_id)))

    def set_campaign(made, end, names=None):
        async def run(log, emit):
            for note in made.notes:
                log.notes.append(note)
                emit(SweepProgress(done=0, total=1, says=note))
            log.scenarios, log.trials, log.coverage = made.scenarios, made.trials, made.coverage
            while not json.loads(Path("store/latest/trials.json").read_text())["scenarios"]:
                await asyncio.sleep(0.01)
            if end is not None:
                end()
                await asyncio.sleep(60)

        def build_campaign(suite, application, settings, log, say, emit):
            return SimpleNamespace(run=lambda: run(log, emit), names=names or NameMasker())

        monkeypatch.setattr(runs, "Campaign", build_campaign)
        return healed

    return set_campaign


def join_reasons(out):
    return out.replace("\n  also          ", "; ")


def run_file(capsys):
    return run_cli(capsys, "run", "market.toml", "--compose", "market", "--yes-outside", "--allow-faults=kill", "--junit", "junit.xml")


@pytest.mark.costly
def test_run_that_ends_is_valid_but_was_not_while_it_went_on(script, capsys):
    script(make_valid_log(), None)
    code, out, _ = run_file(capsys)
    assert code == 0 and out.startswith("VALID") and Path("store/latest/scenarios.toml").read_text() == FILE
    assert all(Path("store/latest", name).is_file() for name in ("results.json", "report.md", "report.html"))
    script(make_valid_log(), lambda: (shutil.copytree("store/latest", "killed"), os._exit(0)))
    run_file(capsys)
    code, out, _ = run_cli(capsys, "show", "killed")
    assert code == 2 and "it was killed, or is still going on" in out


@pytest.mark.slow
@pytest.mark.parametrize("ending", ENDINGS)
@pytest.mark.parametrize(("make_log", "label", "verdict_code"), [(make_valid_log, "UNKNOWN", 2), (make_buggy_log, "INVALID", 1)])
def test_verdict_survives(script, capsys, ending, make_log, label, verdict_code):
    end, reason = ENDINGS[ending]
    healed = script(make_log(), end)
    code, out, _ = run_file(capsys)
    assert code == (130 if "interrupted" in reason else verdict_code) and out.startswith(label) and reason in join_reasons(out)
    assert len(healed) == (ending in ("SIGKILL", "exit")) and label in Path("junit.xml").read_text()
    for command in ("show", "check"):
        code, out, _ = run_cli(capsys, command, "latest")
        assert code == verdict_code and reason in join_reasons(out)


def test_error_before_the_first_fault_gives_no_verdict(script, capsys):
    log = make_valid_log()
    log.trials = [trial for trial in log.trials if not trial.injections]
    script(log, lambda: fail(SetupError("api is not ready")))
    assert run_file(capsys)[:2] == (254, "") and "api is not ready" in Path("junit.xml").read_text()
    code, out, _ = run_cli(capsys, "show", "latest")
    assert code == 2 and "api is not ready" in out


def test_crash_before_a_fault_is_stored_gives_unknown(script, capsys):
    log = make_valid_log()
    log.trials = [TrialRecord(1, "checkout", "checkout.1", ["ann"])]
    script(log, ENDINGS["SIGKILL"][0])
    code, out, _ = run_file(capsys)
    assert code == 2 and out.startswith("UNKNOWN") and "killed by SIGKILL" in out


def test_run_can_be_sent_to_a_child_that_is_no_fork(script):
    run = runs.ScenarioRun(load_suite(Path("market.toml")), Plan("market.toml", "docker", compose="market"), Settings(), quiet=True)
    script(make_valid_log(), None)
    assert pickle.loads(pickle.dumps(run.execute))(folder := run.prepare("abc123"), "abc123") == 0
    assert json.loads((folder / "trials.json").read_text())["cut_short"] == ""


@pytest.mark.costly
def test_run_that_cannot_attach_leaves_latest_alone(script, capsys, monkeypatch):
    script(make_buggy_log(), None)
    run_file(capsys)
    monkeypatch.setattr(runs, "open_application", lambda *_: fail(SetupError("no such project")))
    assert run_file(capsys)[0] == 254 and run_cli(capsys, "show", "latest")[0] == 1


def test_a_file_named_like_the_result_of_a_sweep_does_not_make_a_run_one(tmp_path):
    for name in ("plan.toml", "sweep.json"):
        (tmp_path / name).touch()
    assert identify_run(tmp_path) is HISTORY_RUN


def test_no_file_of_the_run_has_a_users_name(script, capsys):
    log, names = make_valid_log(), NameMasker()
    log.notes = ["races at SET score:zebulonia may be missed"]
    names.note_quotable("SET score:zebulonia")
    names.note_value("zebulonia", Origin.USER)
    script(log, None, names)
    assert run_file(capsys)[0] == 0
    stored = {path.name: path.read_text() for path in Path("store/latest").glob("*.*")}
    assert "score:*" in stored["events.jsonl"] and "score:*" in stored["trials.json"]
    assert [name for name, text in stored.items() if "zebulonia" in text] == []
