"""The commands that `look` and refusals suggest lead to the assessment. The project is imitated."""

import contextlib
import re
import shlex
from pathlib import Path

import pytest
from msgspec.structs import replace

from splitbrain import Container, Node, Survey
from splitbrain.harness.cli.commands import look_command, run_command
from splitbrain.harness.cli.main import main
from splitbrain.harness.core.nemesis import fault_gate
from splitbrain.harness.core.protocols.copies import Copy
from splitbrain.harness.core.settings import registry
from splitbrain.harness.run.preparation import facts
from splitbrain.harness.run.preparation.run_commands import format_draft_command, format_look_command
from splitbrain.harness.store.plan import Plan
from splitbrain.targets.redis import Redis
from tests.harness.gated_project import IN_MEMORY, imitate_project

pytestmark = pytest.mark.usefixtures("every_fault_allowed")


@pytest.fixture
def project(tmp_path, monkeypatch):
    """Return the imitated project. `assessed` gets the services of each assessment, and `plans` the plan of each other run."""
    project = imitate_project(tmp_path, monkeypatch)
    project.survey, project.assessed, project.plans = Survey(), [], []
    Path("cluster.yaml").write_text('{"services": {}, "networks": {}}')

    def provide_copy(plan):
        return contextlib.nullcontext(replace(plan, copy=Copy("1", "sb-1", "cluster.yaml") if plan.compose_files else None))

    def assess(assessment, plan, *_):
        project.assessed.append([service.name for service in assessment._record.services])
        project.limits = plan.limits
        return 0

    monkeypatch.setattr(facts, "provide_copy", provide_copy)
    monkeypatch.setattr(fault_gate, "list_registered", registry.list_registered)
    monkeypatch.setattr(look_command, "probe_possible_faults", lambda *_: None)
    monkeypatch.setattr(run_command, "_assess_and_report", assess)
    monkeypatch.setattr(run_command, "run_and_report", lambda plan, *_: project.plans.append(plan))
    monkeypatch.setattr(Redis, "survey", lambda *_: Survey())
    return project


def add_redis(project):
    project.seen["n4"] = Container(name="jobs", service="jobs", processes=(("redis-server", "*:6379"),), ports=(6379,))
    project.nodes.append(Node("n4", 3, label="jobs"))


def run_suggested_commands(output):
    commands = re.findall(r"splitbrain (run [^;\n]*?)(?:;|\.?$)", output, re.MULTILINE)
    for command in commands:
        assert main(shlex.split(command)) == 0, command


@pytest.mark.costly
@pytest.mark.parametrize("words", ["--compose shop", "--compose cluster.yaml", "etcd --compose shop", "etcd --compose cluster.yaml"])
@pytest.mark.parametrize("survey", [Survey(), IN_MEMORY], ids=["empty", "with data"])
def test_the_only_command_is_an_assessment_with_the_users_limits(project, capsys, words, survey):
    project.survey = survey
    assert main(["look", *words.split(), "--max-outage", "9s"]) == 0
    run_suggested_commands(capsys.readouterr().out)
    assert (len(project.assessed), project.plans) == (1, [])
    assert project.limits["max_outage"] == "9s"


def test_a_time_limit_asks_for_an_ordinary_run(project, capsys):
    assert main(["look", "--compose", "shop", "--time-limit", "20"]) == 0
    run_suggested_commands(capsys.readouterr().out)
    assert (project.assessed, [plan.time_limit for plan in project.plans]) == ([], [20])


@pytest.mark.costly
@pytest.mark.parametrize(("command", "exit_code"), [("look", 0), ("run", 254)])
def test_each_system_of_a_running_project_gets_its_own_assessment(project, capsys, command, exit_code):
    add_redis(project)
    assert main([command, "--compose", "shop"]) == exit_code
    run_suggested_commands("".join(capsys.readouterr()))
    assert (project.assessed, project.plans) == ([["shop_n"], ["jobs"]], [])


@pytest.mark.costly
def test_the_last_command_for_a_copy_assesses_all_of_its_systems(project, capsys):
    add_redis(project)
    assert main(["look", "--compose", "cluster.yaml"]) == 0
    run_suggested_commands(capsys.readouterr().out)
    assert [len(services) for services in project.assessed] == [1, 1, 2]


@pytest.mark.costly
@pytest.mark.parametrize(("selection", "shown"), [("cluster.yaml", "jobs"), ("shop", "shop-jobs-1")])
def test_a_copys_nodes_are_named_as_in_the_file(project, capsys, selection, shown):
    project.seen["n4"] = Container(name="shop-jobs-1", service="jobs", processes=(("redis-server", "*:6379"),), ports=(6379,))
    project.nodes.append(Node("n4", 3, label="shop-jobs-1"))
    main(["look", "--compose", selection])
    assert re.search(rf"^{shown} +node", capsys.readouterr().out, re.MULTILINE)


def test_workloads_and_episodes_are_listed_only_on_request_but_dangers_always(project, capsys):
    project.survey = IN_MEMORY
    main(["look", "--compose", "shop"])
    brief = capsys.readouterr().out
    main(["look", "--compose", "shop", "--details"])
    detailed = capsys.readouterr().out
    for name in ("fenced-mutex", "isolate-primary"):
        assert name in detailed and name not in brief
    assert "its keys are only in memory" in brief


@pytest.mark.parametrize("format_command", [format_look_command, format_draft_command])
def test_look_accepts_the_command_that_a_rehearsal_suggests(project, monkeypatch, format_command):
    monkeypatch.setattr(look_command, "look_command", lambda plan, *_: project.plans.append(plan))
    rehearsal = Plan("etcd", compose_files=[str(Path("cluster.yaml").resolve())], apply="fix.yaml")
    main(shlex.split(format_command(rehearsal))[1:])
    assert [plan.compose_files for plan in project.plans] == [rehearsal.compose_files]
