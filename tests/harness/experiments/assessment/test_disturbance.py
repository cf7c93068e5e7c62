"""A row whose run had no verdict is played again, unless that would hide a crash."""

import json

import pytest

from splitbrain.harness.experiments.assessment.disturbance import explain_disturbance
from splitbrain.harness.experiments.assessment.player import Attempt
from splitbrain.harness.experiments.single_run import RunEnd
from splitbrain.harness.store.assessment import AssessmentRecord, Part


@pytest.mark.parametrize(("event", "is_played_again"), [("warning", True), ("unexpected-exit", False)])
def test_a_crash_before_the_load_gets_no_second_try(tmp_path, event, is_played_again):
    (tmp_path / "events.jsonl").write_text(json.dumps({"time": 1, "event": event, "node": "n1", "code": 139, "says": "n1 ended"}) + "\n")
    attempt = Attempt(Part("db", "primary-kill", "the primary is killed"), failed_run=RunEnd(tmp_path, None, 2))
    assert bool(explain_disturbance(attempt, tmp_path, AssessmentRecord([], []))) is is_played_again
