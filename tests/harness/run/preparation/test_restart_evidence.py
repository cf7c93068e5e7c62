"""No command chooses a fault for a running project without evidence that the project returns from it. The project is imitated."""

import json
from pathlib import Path
from unittest.mock import Mock

import pytest
from msgspec.structs import replace

from splitbrain import Container, Node, Survey
from splitbrain.harness.cli.commands import look_command
from splitbrain.harness.cli.main import main
from splitbrain.harness.core.decisions.restart_evidence import RestartEvidence
from splitbrain.harness.core.errors import SetupError
from splitbrain.harness.core.protocols.containers import DEFAULT_FAULTS
from splitbrain.harness.experiments.assessment.parts import list_row
from splitbrain.harness.experiments.assessment.services import list_services
from splitbrain.harness.experiments.assessment.wishes import list_failures
from splitbrain.harness.run.preparation import evidence, restart_trial
from splitbrain.harness.run.preparation.facts import open_system
from splitbrain.harness.run.preparation.request import Request
from splitbrain.harness.run.preparation.survey import ProjectReport
from splitbrain.harness.store.plan import Plan
from splitbrain.targets.etcd import Etcd
from tests.harness import gated_project as ways
from tests.harness.running_projects import make_project

WHOLE = RestartEvidence("")
STAYS_DOWN = RestartEvidence("shop_n2 exited with code 1")
APPLICATION_EXITS = RestartEvidence("shop_app exited", "shop_app exited")


@pytest.fixture(autouse=True)
def real_trial(monkeypatch):
    """Undo the imitation of tests/conftest.py, which would skip the code under test."""
    for module in ("facts", "preview"):
        monkeypatch.setattr(f"splitbrain.harness.run.preparation.{module}.gather_evidence", evidence.gather_evidence)


@pytest.fixture
def project(tmp_path, monkeypatch):
    """An empty system, so that no fault endangers its data. `trial` stands for the copy, and `running` for what the Engine has."""
    project = ways.imitate_project(tmp_path, monkeypatch)
    project.survey, project.running, project.trial = Survey(faults=DEFAULT_FAULTS), make_project(ways.NODES), Mock(return_value=WHOLE)
    monkeypatch.setattr(evidence, "read_surroundings", lambda nodes: project.running)
    monkeypatch.setattr(restart_trial, "_try_on_copy", project.trial)
    (tmp_path / "trials").mkdir()
    monkeypatch.setenv(restart_trial.RESULTS_VARIABLE, str(tmp_path / "trials"))
    return project


def list_chosen(project):
    project.run(nemesis=["default"], yes=True)
    return project.driver.clearance.permitted.keys() & {"kill", "stop", "partition", "pause", "truncate"}


@pytest.mark.parametrize("ask", [ways.by_mix, ways.by_episode, ways.by_fallback, ways.by_search])
@pytest.mark.parametrize(("shown", "is_injected"), [(WHOLE, True), (STAYS_DOWN, False), (SetupError("no copy starts"), False)])
@pytest.mark.promise(name="returns-whole")
def test_a_process_is_ended_only_after_a_copy_has_returned_whole(project, ask, shown, is_injected):
    project.trial.side_effect = [shown]  # a second trial would fail the test
    ask(project, "kill")
    assert ("kill" in project.injected) is is_injected


@pytest.mark.parametrize("again", [ways.replay, ways.shrink])
def test_a_replay_needs_evidence_of_its_own(project, again):
    ways.by_mix(project, "kill")
    folder, project.injected = project.store_run(), set()
    for file in Path("trials").iterdir():
        file.unlink()
    project.trial.return_value = STAYS_DOWN
    again(project, folder)
    assert "kill" not in project.injected and project.trial.call_count == 2


@pytest.mark.parametrize(("shown", "is_played"), [(WHOLE, True), (STAYS_DOWN, False)])
def test_the_rows_of_an_assessment_follow_the_evidence(project, shown, is_played):
    project.trial.return_value = shown
    request = Request(Plan("", "docker", compose="shop"))
    with open_system(request) as facts:
        (service,) = list_services(request, facts)
    rows = {failure.name: list_row(request, "etcd", failure, service.decide()) for failure in list_failures(request.plan)}
    assert rows["primary-isolation"].is_missing
    assert {rows[name].is_missing for name in ("replica-restart", "primary-stop", "primary-kill")} == {is_played}


@pytest.mark.parametrize("ask", [ways.by_nemesis, ways.by_line, ways.by_mix_that_names_it])
def test_a_named_fault_needs_no_trial(project, ask):
    ask(project, "kill")
    assert "kill" in project.injected and not project.trial.called


def test_a_line_that_kills_is_no_consent_to_a_mix_that_does(project):
    project.trial.return_value = STAYS_DOWN
    mix = {"quiet": 0, "lasts": "1s", "gap": "1s", "overlap": 0}
    project.run_schedule(line=[ways.line("kill")], mix=mix, kind=[{**ways.kind(fault), "weight": 1} for fault in ("kill", "pause")])
    assert [line.fault for line in project.driver.lines if not line.is_left_out].count("kill") == 1


@pytest.mark.parametrize(("shown", "chosen"), [(WHOLE, {"kill", "stop", "partition", "pause"}), (APPLICATION_EXITS, set())])
@pytest.mark.promise(name="others-stay-up")
def test_a_fault_that_would_end_another_container_is_omitted(project, shown, chosen):
    project.running, project.trial.return_value = make_project(ways.NODES, ["app"]), shown
    assert list_chosen(project) == chosen


@pytest.mark.parametrize(("others", "chosen"), [([], {"partition", "pause"}), (["app"], set())])
def test_without_a_copy_there_is_no_evidence(project, capsys, others, chosen):
    project.running = make_project(ways.NODES, others, file="/gone.yaml")
    assert list_chosen(project) == chosen and not project.trial.called
    assert "--nemesis default,kill" in capsys.readouterr().err


@pytest.mark.parametrize(("services", "is_doubted"), [(["db", "db"], False), (["db", "app"], True)])
def test_until_a_server_is_detected_any_other_service_may_be_an_application(project, services, is_doubted):
    containers = {f"n{index}": Container(name=f"shop_n{index}", service=service) for index, service in enumerate(services, 1)}
    found = evidence.gather_evidence(Plan("etcd", compose="shop"), ProjectReport([], {}, containers=containers), None, evidence.Trial.MADE)
    assert found.against_restart and bool(found.against_absence) is is_doubted


@pytest.mark.promise(name="returns-whole")
def test_pods_are_restarted_only_by_name():
    found = evidence.gather_evidence(Plan("etcd", context="lab", namespace="shop"), ProjectReport([], {}), None, evidence.Trial.MADE)
    assert found.against_restart and not found.against_absence


@pytest.mark.promise(name="returns-whole")
def test_a_host_port_that_docker_assigned_is_kept(project):
    project.seen["n1"] = replace(project.seen["n1"], on_restart=("a restart changes its host port",))
    assert list_chosen(project) == {"partition", "pause"}


def test_a_health_check_could_bring_about_the_restart_that_does_harm(project):
    project.seen["n2"], project.trial.return_value = replace(project.seen["n2"], health="healthy"), STAYS_DOWN
    assert not list_chosen(project)


def test_another_cluster_of_the_project_is_not_partitioned(project):
    for index, node in enumerate(("n4", "n5"), 3):
        project.seen[node] = Container(name=f"shop_{node}", processes=(("postgres",),), ports=(5432,))
        project.nodes.append(Node(node, index, label=f"shop_{node}"))
    assert list_chosen(project) == {"kill", "stop"}


@pytest.mark.parametrize(
    ("present", "is_killed"),
    [({"limit": "1"}, True), ({"limit": None}, True), ({"limit": "2"}, False), ({"limit": "1", "user": ""}, False), (OSError(), False)],
    ids=["same", "stored", "changed", "added", "unreadable"],
)
@pytest.mark.promise(name="returns-whole")
def test_a_setting_that_a_restart_would_undo_is_kept(project, monkeypatch, present, is_killed):
    settings = [{"limit": "1"}]

    async def read(self, access):
        if isinstance(settings[0], Exception):
            raise settings[0]
        return settings[0]

    monkeypatch.setattr(Etcd, "read_volatile_settings", read, raising=False)
    project.site.nodes = project.nodes
    project.trial.side_effect = lambda plan, system, running: RestartEvidence("", settings=system.settings)
    assert "kill" in list_chosen(project)
    settings[0] = present
    assert ("kill" in list_chosen(project)) is is_killed


def test_look_starts_no_copy_and_suggests_no_command_that_skips_the_trial(project, monkeypatch, capsys):
    monkeypatch.setattr(look_command, "probe_possible_faults", lambda *_: None)
    assert main(["look", "--compose", "shop", "--json"]) == 0
    (system,) = json.loads(capsys.readouterr().out)["systems"]
    assert system["evidence"] and system["faults"] == ["partition", "pause"] and not project.trial.called


@pytest.mark.parametrize("labels", [{}, {"com.docker.swarm.task.id": "1"}])
def test_the_hint_offers_to_name_a_kill_only_where_that_is_allowed(project, capsys, labels):
    for inspected in project.running.containers.values():
        inspected["Config"]["Labels"] |= labels
    project.trial.return_value = STAYS_DOWN
    list_chosen(project)
    printed = " ".join("".join(capsys.readouterr()).split())
    assert ("--nemesis default,kill" in printed, "Swarm" in printed) == (not labels, bool(labels))
