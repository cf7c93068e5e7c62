"""A run that leaves a container of the user's own project broken does not pass, alone or in an assessment."""

import pytest

from splitbrain.harness.check.assessment import judge_assessment
from testkit.harness.assessments import END_S, SimulatedAssessment, simulate_failure


def play_breaking_app(assessment, failure, is_borrowed):
    broken = {"container": "shop-app-1", "problem": "exited with code 1", "says": "shop-app-1 exited with code 1"}
    assessment.play(failure, run=simulate_failure(failure).emit(END_S + 1, "left-broken", is_borrowed=is_borrowed, **broken))
    return assessment.parts[assessment.record.parts[-1].folder]


@pytest.mark.parametrize(("is_borrowed", "valid"), [(True, "unknown"), (False, True)], ids=["attached", "copy"])
@pytest.mark.promise(name="own-stops-only")
def test_a_run_that_breaks_a_borrowed_container_does_not_pass(tmp_path, is_borrowed, valid):
    assert play_breaking_app(SimulatedAssessment(tmp_path), "primary-kill", is_borrowed).valid == valid


@pytest.mark.promise(name="restarts-end-faults")
def test_a_run_in_which_a_container_restarts_unasked_does_not_pass(tmp_path):
    assessment = SimulatedAssessment(tmp_path)
    assessment.play("primary-kill", run=simulate_failure("primary-kill").emit(END_S, "restarted-unasked", container="shop-app-1", code=1))
    results = judge_assessment(assessment.folder, assessment.record, assessment.parts)
    assert results.valid == "unknown" and results.reasons[0].code == "restarted-unasked" and "shop-app-1" in results.reasons[0].headline
    assert list(results.broken_containers) == ["shop-app-1"]


@pytest.mark.costly
@pytest.mark.parametrize("not_played", ["", "its fault had no effect"], ids=["with a row", "without a row"])
def test_an_assessment_that_breaks_a_borrowed_container_does_not_pass(tmp_path, not_played):
    assessment = SimulatedAssessment(tmp_path).play("replica-restart")
    play_breaking_app(assessment, "primary-kill", is_borrowed=True)
    assessment.record.parts[-1].not_played = not_played
    results = judge_assessment(assessment.folder, assessment.record, assessment.parts)
    assert results.valid == "unknown" and [reason.code for reason in results.reasons].count("left-broken") == 1
    assert "shop-app-1" in results.reasons[0].headline
