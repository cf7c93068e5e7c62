"""A manager that promotes nobody fails a row only with evidence, and an outage without the coordinator is a cost with a cure."""

from unittest.mock import AsyncMock

import pytest
from msgspec.structs import replace

import splitbrain as sb
from splitbrain.harness.core.events.primaries import Diagnosis
from splitbrain.harness.core.failures.failover_waits import MAX_TAKEOVER_S, compute_usual_wait_s
from splitbrain.harness.store.assessment import read_assessment
from testkit.simulation import target
from testkit.simulation.manager import CAUSE, FAILSAFE, PROMOTE, Manager
from testkit.simulation.running import assess
from testkit.simulation.stores import FAILOVER_S, Store

MANAGED = Store(controller=True)
IDLE = replace(MANAGED, promotes=False)
DEPENDENT = replace(MANAGED, outlasts_controller=False)
USUAL_WAIT_S = compute_usual_wait_s(FAILOVER_S)


def play_row(folder, store, failure, *words):
    """Return the row, and the verdict's text without its line breaks."""
    assessment = assess(folder, store, "--nemesis", f"assess,{failure}", "--rate", "10", *words)  # these rows are long
    return assessment.rows[failure], " ".join(assessment.printed.split())


def list_types(row):
    return [finding.type for finding in row.findings]


@pytest.mark.parametrize(
    "failure",
    ["primary-stop", pytest.param("primary-kill", marks=pytest.mark.costly), pytest.param("primary-freeze", marks=pytest.mark.costly)],
)
def test_a_manager_that_promotes_nobody_fails_the_row(tmp_path, failure):
    row, printed = play_row(tmp_path, IDLE, failure)
    assert (row.valid, list_types(row)) == (False, ["no-failover"])
    assert row.fault_s == pytest.approx(USUAL_WAIT_S, abs=2)
    assert "does not fail over in 1 of 1 failure" in printed
    assert f"the controller promoted nobody: {CAUSE}" in printed
    assert PROMOTE.action in printed
    assert sb.check(tmp_path / "store" / "latest").results.broken == ["no-failover"]


@pytest.mark.costly
def test_the_finding_can_be_accepted(tmp_path):
    row, _ = play_row(tmp_path, IDLE, "primary-kill")
    accepted = tmp_path / "accepted.toml"
    accepted.write_text(f'accept."{row.findings[0].name}" = "we fail over by hand"')
    row, _ = play_row(tmp_path, IDLE, "primary-kill", "--accept", str(accepted))
    assert (row.valid, row.findings[0].accepted) == (True, "we fail over by hand")


@pytest.mark.costly
def test_an_isolated_primary_that_keeps_its_role_needs_no_successor(tmp_path):
    row, _ = play_row(tmp_path, IDLE, "primary-isolation")
    assert (row.valid, row.new_primary) == (True, "")


@pytest.mark.costly
@pytest.mark.parametrize(
    ("admits", "overloaded", "valid", "says"),
    [
        pytest.param("setting", True, False, CAUSE, marks=pytest.mark.costly),
        ("nothing", False, False, "promoted nobody in the"),
        ("nothing", True, "unknown", "but the machine was overloaded"),
        ("silence", False, "unknown", "but the controller could not be asked why"),
        ("refusal", False, True, "no replica may take over from its primary"),
    ],
)
def test_the_verdict_depends_on_the_evidence(tmp_path, admits, overloaded, valid, says):
    row, printed = play_row(tmp_path, replace(IDLE, admits=admits, overloaded=overloaded), "primary-kill")
    assert row.valid == valid
    assert says in printed
    assert row.cures == ([PROMOTE] if admits == "refusal" else [])


@pytest.mark.costly
def test_a_replica_that_answers_no_poll_may_have_been_promoted(tmp_path, monkeypatch):
    note_answer = target.note_role_answer
    monkeypatch.setattr(target, "note_role_answer", lambda node, has_answered: note_answer(node, has_answered and node != "n3"))
    row, printed = play_row(tmp_path, replace(IDLE, admits="nothing"), "primary-kill")
    assert row.valid == "unknown"
    assert "did not answer all polls" in printed


@pytest.mark.costly
def test_a_manager_that_the_copy_may_hinder_is_not_blamed(tmp_path, monkeypatch):
    doubt = "a member announces 192.0.2.7, which is outside the copy"
    monkeypatch.setattr(Manager, "explain_no_failover", AsyncMock(return_value=Diagnosis(cause=CAUSE, doubt=doubt)))
    row, printed = play_row(tmp_path, IDLE, "primary-kill")
    assert row.valid == "unknown"
    assert doubt in printed


@pytest.mark.costly
def test_a_slow_manager_gets_the_time_that_its_timers_need(tmp_path):
    row, _ = play_row(tmp_path, replace(MANAGED, election_delay_s=USUAL_WAIT_S), "primary-kill")
    assert row.valid is True
    assert row.new_primary
    assert row.writes_down_s > USUAL_WAIT_S


@pytest.mark.costly
def test_timers_that_outlast_the_longest_wait_leave_the_row_undecided(tmp_path):
    row, printed = play_row(tmp_path, replace(IDLE, admits="nothing", election_delay_s=2 * MAX_TAKEOVER_S), "primary-kill")
    assert row.valid == "unknown"
    assert "but the timers of the controller allow" in printed


@pytest.mark.costly
def test_a_project_without_a_manager_has_only_a_cost(tmp_path):
    row, printed = play_row(tmp_path, Store(fails_over=False), "primary-kill")
    assert row.valid is True
    assert "nothing takes over from its primary" in printed
    assert [cure.action for cure in row.cures] == ["For a failover, add a manager such as a controller"]


@pytest.mark.costly
def test_a_primary_that_outlasts_its_coordinator_costs_nothing(tmp_path):
    row, _ = play_row(tmp_path, MANAGED, "coordinator-down", "--max-outage", "10s")
    assert (row.valid, row.writes_down_s, row.cures) == (True, 0, [])
    assert row.fault_s > FAILOVER_S


def test_writes_that_stop_without_the_coordinator_are_a_cost(tmp_path):
    row, printed = play_row(tmp_path, DEPENDENT, "coordinator-down")
    assert (row.valid, row.down_until_healed, row.cures) == (True, True, [FAILSAFE])
    assert "while it lasts" in printed
    assert "writes stop while the coordinator is down" in printed
    assert FAILSAFE.action in read_assessment(tmp_path / "store" / "latest").override.unapplied


@pytest.mark.costly
def test_that_cost_exceeds_any_limit_on_the_outage(tmp_path):
    row, printed = play_row(tmp_path, DEPENDENT, "coordinator-down", "--max-outage", "20s")
    assert (row.valid, list_types(row)) == (False, ["outage-too-long"])
    assert FAILSAFE.action in printed
