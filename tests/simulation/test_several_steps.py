"""A declared row may have several steps. It is valid only if all were played, and its figures cover all."""

import dataclasses

import pytest

from splitbrain.harness.core.failures import catalog
from splitbrain.harness.core.failures.steps import hit_primary, hit_replica
from testkit.simulation.running import assess
from testkit.simulation.stores import Store

NAME = "absence-then-failover"


@pytest.fixture
def declare(monkeypatch):
    """Return a function that makes a row with these steps the only one."""

    def declare_row(steps):
        rows = (dataclasses.replace(catalog.find_failure("primary-kill"), name=NAME, steps=steps),)
        monkeypatch.setattr(catalog, "FAILURES", rows)

    return declare_row


def list_absence_and_kill(layout):
    return [hit_replica(layout, 3.0, "stop"), hit_primary(layout, 1.0, "kill")]


def test_the_steps_follow_each_other(tmp_path, declare):
    declare(list_absence_and_kill)
    assessment = assess(tmp_path, Store(waits_for_replicas=False))
    row, part = assessment.rows[NAME], assessment.get_part(NAME)
    absence, kill = (cost for cost in part.results.availability if cost.ops)
    assert absence.from_s + 3.0 <= absence.to_s <= kill.from_s
    assert (row.valid, row.lost) == (False, len(part.truth.lost))
    assert row.new_primary == part.results.names[part.truth.terms[-1].node]


@pytest.mark.costly
def test_the_takeover_of_a_step_counts_even_if_another_has_the_longer_outage(tmp_path, declare):
    declare(lambda layout: [hit_primary(layout, 1.0, "kill"), {"fault": "pause", "target": "all", "for": 8.0}])
    assessment = assess(tmp_path, Store())
    assert assessment.rows[NAME].writes_down_s > 7
    assert assessment.rows[NAME].new_primary


def test_a_row_is_not_played_if_a_later_step_is_refused(tmp_path, declare):
    declare(list_absence_and_kill)
    assessment = assess(tmp_path, Store(), "--nemesis", "assess,-kill")
    assert (assessment.exit_code, [part.failure for part in assessment.results.assessed.not_played]) == (2, [NAME])


@pytest.mark.costly
@pytest.mark.parametrize("fault", [pytest.param("kill", marks=pytest.mark.costly), "stop"])
def test_a_row_is_not_valid_if_a_step_selects_no_node(tmp_path, declare, fault):
    declare(lambda layout: [hit_replica(layout, 1.0, "stop"), {"fault": fault, "target": "others of all", "for": 1.0}])
    assert assess(tmp_path, Store()).rows[NAME].valid == "unknown"
