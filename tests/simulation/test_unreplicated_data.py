"""A cluster may keep the run's data on fewer nodes than it has. The rows must then hit those nodes, and name the cure of the outage."""

import pytest

import splitbrain as sb
from splitbrain.harness.core.protocols.target_records import SettingsReport
from splitbrain.harness.report.assessment.rows import format_row_verdict
from testkit.simulation.running import assess
from testkit.simulation.stores import Store
from testkit.simulation.target import SimulatedStore

FEW_REPLICAS = sb.Risk(("outage",), "the data has too few replicas", "Have clients ask for three")
# Nothing takes over, so its followers are of no use.
UNREPLICATED = Store(fails_over=False, waits_for_replicas=False, steps_down=False)


@pytest.fixture
def report(monkeypatch):
    """Return a function that adds fields to the target's survey."""
    survey = SimulatedStore.survey

    async def read_client_risks(self, access):
        return [FEW_REPLICAS]

    def add_fields(**fields):
        async def survey_with_fields(self, site):
            return (await survey(self, site))._replace(**fields)

        monkeypatch.setattr(SimulatedStore, "survey", survey_with_fields)

    monkeypatch.setattr(SimulatedStore, "read_client_risks", read_client_risks)
    return add_fields


@pytest.mark.costly
@pytest.mark.parametrize(
    "failure",
    [pytest.param("primary-stop", marks=pytest.mark.costly), pytest.param("primary-kill", marks=pytest.mark.costly), "primary-isolation"],
)
def test_an_outage_of_the_only_replica_is_a_cost_with_a_cure(tmp_path, report, failure):
    report(replicas=1)
    assessment = assess(tmp_path, UNREPLICATED, "--nemesis", f"assess,{failure}")
    row = assessment.rows[failure]
    assert format_row_verdict(row, assessment.results.parts[row.part]) == "warning"
    assert (row.valid, row.down_until_healed, row.lost) == (True, True, 0)
    assert [cure.action for cure in row.cures] == [FEW_REPLICAS.action]


def test_no_row_restarts_a_replica_that_the_data_lacks(tmp_path, report):
    report(replicas=1)
    assessment = assess(tmp_path, UNREPLICATED, "--nemesis", "assess,replica-restart,primary-freeze,primary-kill")
    assert list(assessment.rows) == ["primary-kill"]
    assert assessment.results.assessed.services[0].nodes == 3


@pytest.mark.costly
def test_a_limit_on_downtime_makes_the_cure_a_fix(tmp_path, report):
    report(replicas=1)
    results = assess(tmp_path, UNREPLICATED, "--nemesis", "assess,primary-isolation", "--max-outage", "2s").results
    assert results.valid is False
    assert FEW_REPLICAS.action in [fix.action for fix in results.fixes]


@pytest.mark.costly
@pytest.mark.parametrize(("spared", "replica"), [pytest.param("n2", "n3", marks=pytest.mark.costly), ("n3", "n2")])
def test_the_replica_that_restarts_has_the_data(tmp_path, report, spared, replica):
    report(replicas=2, without_replica=(spared,))
    assessment = assess(tmp_path, Store(), "--nemesis", "assess,replica-restart")
    [cost] = [cost for cost in assessment.get_part("replica-restart").results.availability if cost.ops]
    assert replica in cost.fault and spared not in cost.fault
    assert not assessment.rows["replica-restart"].cures  # writes went on


@pytest.mark.costly
def test_a_row_records_what_its_load_took_from_the_project_and_what_it_assumes(tmp_path, report, monkeypatch):
    set_up = SimulatedStore.set_up

    async def set_up_as_planned(self, site):
        self.opt = {**self.opt, "copies": self.planned_load.replicas}
        await set_up(self, site)

    monkeypatch.setattr(SimulatedStore, "options", {**SimulatedStore.options, "copies": sb.Option(3, "", follows_project=True)})
    monkeypatch.setattr(SimulatedStore, "set_up", set_up_as_planned)
    monkeypatch.setattr(SimulatedStore, "report_settings", lambda self: SettingsReport(assumptions=["acks=all"]))
    report(replicas=1)
    tested = assess(tmp_path, UNREPLICATED, "--nemesis", "assess,primary-kill").get_part("primary-kill").results.tested
    assert (tested["own"], tested["assumes"]) == (["copies=1"], ["acks=all"])
