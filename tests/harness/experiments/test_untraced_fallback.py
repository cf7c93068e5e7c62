"""Tests how runs and assessments go on when their nodes do not start under the tracer. No node is started."""

import json
from types import SimpleNamespace

import pytest

from splitbrain.harness.core.protocols.points import POINT_EFFECT
from splitbrain.harness.experiments import single_run
from splitbrain.harness.experiments.assessment.parts import set_up_episodes
from splitbrain.harness.store.plan import Plan


def make_plan():
    return Plan("etcd", nemesis=["default"], round_limit=300.0)


@pytest.mark.parametrize(
    ("event", "is_interrupted", "expected"),
    [("traced-start-failed", False, [True, False]), ("traced-start-failed", True, [True]), ("note", False, [True])],
)
def test_a_run_starts_again_untraced_only_if_tracing_ended_it(tmp_path, monkeypatch, event, is_interrupted, expected):
    traced, folder = [], tmp_path / "run"

    def fail_to_start(setup):
        traced.append(POINT_EFFECT in setup.effects)
        folder.mkdir()
        (folder / "events.jsonl").write_text(json.dumps({"time": 0, "event": event, "says": "n1 did not start"}) + "\n")
        return single_run.RunEnd(folder, None, single_run.EXIT_USAGE, is_interrupted)

    monkeypatch.setattr(single_run, "HistoryRun", lambda setup, *_: setup)
    monkeypatch.setattr(single_run, "complete_run", fail_to_start)
    assert single_run.run_plan(make_plan()).folder.is_dir()
    assert traced == expected


def test_the_episodes_of_an_assessment_are_traced_until_a_start_has_failed():
    decision = SimpleNamespace(make_plan=make_plan)
    assert POINT_EFFECT in set_up_episodes(decision, 300.0).effects
    assert POINT_EFFECT not in set_up_episodes(decision, 300.0, "n1 did not start").effects
