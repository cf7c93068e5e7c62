"""A sweep that has stored one failure, and whose confirming runs end as a test has said."""

import json
from types import SimpleNamespace
from unittest.mock import MagicMock

import msgspec
import pytest

from splitbrain.harness.core.decisions.sweep import Coverage
from splitbrain.harness.core.errors import EXIT_INTERRUPTED
from splitbrain.harness.core.op import Op
from splitbrain.harness.core.protocols.points import CallPattern
from splitbrain.harness.run.planning.setup import Setup
from splitbrain.harness.run.supervise import ProcessExit
from splitbrain.harness.store.crashes import (
    LOG_FILE,
    SCENE_FILE,
    Crash,
    Failure,
    SweepLog,
    SweepResult,
    SweepSettings,
)
from splitbrain.harness.store.kinds import SWEEP_FILE
from splitbrain.harness.store.plan import Plan
from splitbrain.harness.sweeps import runs
from splitbrain.harness.sweeps.rules import decide_sweep, rule_on_sweep

WRITE, SYNC = CallPattern("write", "./log"), CallPattern("fsync", "./log")
CUT = Crash(fault="lost", before=SYNC)
FAILURE = Failure(CUT.describe(), CUT, "lost", "1 acknowledged write lost", "histories/1.jsonl", has_data=True)


def decide_verdict(log, findings):
    return decide_sweep(rule_on_sweep(log, findings))


@pytest.fixture
def sweep(tmp_path, monkeypatch):
    """A sweep whose run has stored FAILURE. `repeats` says how its confirming runs end, and `check` returns sweep.json."""
    sweep = SimpleNamespace(
        repeats=[], crashes=[], said=[], folder=tmp_path / "sweep" / "run", log=SweepLog(Coverage(1, 1, 1, 1), failures=[FAILURE])
    )
    sweep.folder.mkdir(parents=True)

    def run_plan(plan, quiet):
        sweep.crashes.append(msgspec.convert(plan.crash, Crash))
        (folder := tmp_path / str(len(sweep.crashes))).mkdir()
        (folder / SCENE_FILE).write_text(json.dumps({"archive": folder.name}))
        if isinstance(ending := sweep.repeats.pop(0) if sweep.repeats else "valid", Exception):
            raise ending
        evidence = {"says": "ext4 allows that", "nodes": {"n1": {"state": {"says": "the log was lost"}}}}
        value = {"evidence": evidence} | ({} if ending == "elsewhere" else {"point": {}})
        sweep.ops = [Op(0, 0, "nemesis", type_, f, value) for type_, f in (("invoke", "power"), ("ok", "power"), ("ok", "heal"))]
        valid = {"valid": True, "unknown": "unknown"}.get(ending, False)
        results = SimpleNamespace(valid=valid, reason="no read", broken=["lost" if ending == "elsewhere" else ending])
        results.at_end = [SimpleNamespace(on_no_node=2)]
        return SimpleNamespace(exit_code=EXIT_INTERRUPTED if ending == "interrupted" else 0, results=results, folder=folder)

    def check(code=0):
        if sweep.log:
            (sweep.folder / LOG_FILE).write_bytes(msgspec.json.encode(sweep.log))
        sweep.report, sweep.code = sweep.run.check(sweep.folder, ProcessExit(code))
        return msgspec.json.decode((sweep.folder.parent / SWEEP_FILE).read_bytes(), type=SweepResult)

    monkeypatch.setattr(runs, "run_plan", run_plan)
    monkeypatch.setattr(runs, "read_history", lambda path: SimpleNamespace(of_nemesis=lambda: {"history.jsonl": sweep.ops}[path.name]))
    monkeypatch.setattr(runs, "set_up", lambda plan, settings: Setup(plan, None, None, {}, None, []))
    monkeypatch.setattr(runs.HistoryRun, "__init__", lambda self, setup, quiet: setattr(self, "setup", setup))
    for name in ("check_sweep", "make_report", "write_files"):
        monkeypatch.setattr(runs, name, MagicMock())
    plan = Plan(target="store", store=str(tmp_path))
    sweep.run, sweep.check = runs.SweepRun(plan, SweepSettings(("lost",), 1), "name", ["a note"], True, sweep.said.append), check
    return sweep
