"""A race on SQLite is tried several times, and counts only if its requests overlapped in a try that could be judged."""

from types import SimpleNamespace

import pytest

from splitbrain.harness.apps.recording import unheld
from splitbrain.harness.apps.recording.replaying import ReplayRunner
from splitbrain.harness.apps.verdict.effects import RACE
from splitbrain.harness.store.trials import AT_ONCE, Message, Point

PLAN = SimpleNamespace(faults=[("race", Message(Point("api", "SQLite", AT_ONCE), 0.0))])


@pytest.mark.parametrize(
    ("overlapping", "failing", "wrong", "evidence"),
    [
        ({0, 1, 6}, (), (), "the requests overlapped in 3 of 7 tries"),
        ({0, 1}, (), {1}, "the requests overlapped in 2 of 2 tries"),
        ((), (), (), ""),
        ({0, 1}, {0, 1}, {0, 1}, ""),  # the application does not wait for our lock
        ({0, 1, 2}, {0, 1, 2}, {2}, "the requests overlapped in 1 of 3 tries"),
    ],
)
async def test_only_tries_that_were_judged_are_evidence(monkeypatch, overlapping, failing, wrong, evidence):
    async def run_try(_runner, _plan, number):
        requests = [SimpleNamespace(at_s=0, answered_s=2), SimpleNamespace(at_s=1 if number in overlapping else 3, answered_s=4)]
        record = SimpleNamespace(number=number, requests=requests, injections=[SimpleNamespace(evidence="")])
        return SimpleNamespace(record=record, latest=None)

    def list_broken(record, _latest):
        return [SimpleNamespace(check=RACE)] if record.number in wrong else []

    monkeypatch.setattr(ReplayRunner, "run", run_try)
    monkeypatch.setattr(ReplayRunner, "_make_judge", lambda *_: SimpleNamespace(list_broken=list_broken))
    monkeypatch.setattr(unheld, "has_failed", lambda record: record.number in failing)
    trial = await object.__new__(unheld.UnheldRunner).run(PLAN)
    assert trial.record.injections[0].evidence == evidence
