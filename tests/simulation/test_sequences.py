"""Rows that start from the state of a first failure: which step is blamed, and which copy they get."""

import pytest

from splitbrain.harness.check.remedies import rollbacks
from splitbrain.harness.experiments.assessment import player
from splitbrain.harness.experiments.assessment.stage import Stage
from testkit.simulation.comparison import list_mismatches
from testkit.simulation.running import run
from testkit.simulation.stores import Store

pytestmark = pytest.mark.costly
WHILE_AWAY, AFTER_FAILOVER = "restart-while-away", "restart-after-failover"


def play_rows(folder, store, *failures):
    return run(folder, store, "--nemesis", ",".join(["assess", *failures]))


def test_a_rollback_is_not_blamed_on_the_replication(tmp_path):
    part = play_rows(tmp_path, Store(remembers_primary=False, waits_for_replicas=False), AFTER_FAILOVER).get_part(AFTER_FAILOVER)
    assert {write.node for write in part.truth.lost} == {"n2"}
    assert [fix.mechanism for fix in part.results.fixes] == [rollbacks.MECHANISM]


@pytest.mark.costly
def test_the_loss_of_the_failover_is_not_blamed_on_the_restart(tmp_path):
    part = play_rows(tmp_path, Store(waits_for_replicas=False, hands_over=False), AFTER_FAILOVER).get_part(AFTER_FAILOVER)
    assert {write.node for write in part.truth.lost} == {"n1"}
    (fix,) = part.results.fixes
    assert fix.mechanism == "failover" and rollbacks.IN_THE_FAILOVER in fix.says


@pytest.mark.costly
def test_without_a_takeover_only_the_restart_while_away_is_played(tmp_path):
    assessment = play_rows(tmp_path, Store(controller=True, promotes=False, admits="refusal"), WHILE_AWAY, AFTER_FAILOVER)
    assert (assessment.exit_code, list(assessment.rows)) == (0, [WHILE_AWAY])


@pytest.mark.costly
def test_a_slow_takeover_is_awaited_if_the_manager_announces_it(tmp_path):
    assessment = play_rows(tmp_path, Store(controller=True, election_delay_s=45.0, remembers_primary=False), AFTER_FAILOVER)
    assert assessment.rows[AFTER_FAILOVER].valid is False


@pytest.mark.costly
def test_both_rows_take_the_copy_and_the_primary_that_an_earlier_row_has_left(tmp_path, monkeypatch):
    renewals = []
    monkeypatch.setattr(player, "list_fixed_primaries", lambda service: service.list_primaries())  # as if the nodes differed
    monkeypatch.setattr(Stage, "renew", lambda stage: renewals.append(stage))
    assessment = play_rows(tmp_path, Store(remembers_primary=False), "primary-stop", WHILE_AWAY, AFTER_FAILOVER)
    part = assessment.get_part(AFTER_FAILOVER)
    assert renewals == []
    assert [term.node for term in part.truth.terms] == ["n2", "n1"]
    assert assessment.rows[AFTER_FAILOVER].lost == len(part.truth.lost) > 0
    assert list_mismatches(part) == []


@pytest.mark.costly
def test_an_erasure_that_the_primary_repairs_at_once_is_only_a_warning(tmp_path):
    assessment = play_rows(tmp_path, Store(keeps_data=False), WHILE_AWAY)
    assert assessment.get_part(WHILE_AWAY).truth.emptied == []
    assert assessment.exit_code == 0
    assert [risk.mechanism for risk in assessment.results.standing_risks] == ["erases-data"]
