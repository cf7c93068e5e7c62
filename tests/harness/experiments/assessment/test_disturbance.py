"""A row is played again if other rows may have disturbed it, unless that would hide a crash."""

import json

import pytest

from splitbrain.harness.experiments.assessment.disturbance import explain_disturbance
from splitbrain.harness.experiments.assessment.player import Attempt
from splitbrain.harness.experiments.single_run import RunEnd
from splitbrain.harness.store.assessment import AssessmentRecord, Part
from splitbrain.harness.store.results import Results
from testkit.harness.decisions import add_rulings

SECOND = 10**9


@pytest.mark.parametrize(("event", "is_played_again"), [("warning", True), ("unexpected-exit", False)])
def test_a_crash_before_the_load_gets_no_second_try(tmp_path, event, is_played_again):
    (tmp_path / "events.jsonl").write_text(json.dumps({"time": 1, "event": event, "node": "n1", "code": 139, "says": "n1 ended"}) + "\n")
    attempt = Attempt(Part("db", "primary-kill", "the primary is killed"), failed_run=RunEnd(tmp_path, None, 2))
    assert bool(explain_disturbance(attempt, tmp_path, AssessmentRecord([], []))) is is_played_again


@pytest.mark.parametrize("event", [{"event": "overloaded", "lacks": "CPU"}, {"event": "stalled"}])
@pytest.mark.parametrize(("company_since_s", "is_played_again"), [(90, True), (108, True), (110, False)])
def test_an_overload_counts_only_once_the_row_has_company(tmp_path, event, company_since_s, is_played_again):
    events = [{"time": 0, "event": "start", "wall_ns": 100 * SECOND}, {"time": 9 * SECOND, "since": 5 * SECOND, **event}]
    (tmp_path / "events.jsonl").write_text("".join(json.dumps(each) + "\n" for each in events))
    attempt = Attempt(Part("db", "power-cut", "the server loses power"), results=add_rulings(Results(1, str(tmp_path), True)))
    assert bool(explain_disturbance(attempt, tmp_path, AssessmentRecord([], []), company_since_s * SECOND)) is is_played_again
