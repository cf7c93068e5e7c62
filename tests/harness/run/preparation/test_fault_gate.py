"""Crosses every fault with every way to request it, on an attached system whose data is only in memory.

The commands are real up to the nemesis workers. The containers are imitated, and an injection is only noted.
`test_fault_gate_docker.py` has real systems.
"""

import asyncio
import contextlib
import io
import sys
from pathlib import Path
from random import Random
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from splitbrain import Consequence, Survey, View
from splitbrain.harness.clusters.survey import admission
from splitbrain.harness.core.decisions.hazards import Hazards
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.nemesis import fault_gate
from splitbrain.harness.core.op import INVOKE, OK, Op
from splitbrain.harness.core.protocols.target import Target
from splitbrain.harness.run.planning.setup import set_up
from splitbrain.harness.run.preparation import survey
from splitbrain.harness.store.plan import Plan
from splitbrain.harness.testing import calls
from splitbrain.targets.etcd import Etcd
from tests.harness.gated_project import (
    FAULTS,
    HARMLESS,
    IN_MEMORY,
    MECHANISMS,
    NODES,
    SYSTEM_FILE,
    UNSUPPORTED,
    Novel,
    beside_the_default,
    by_bare_run,
    by_episode,
    by_fallback,
    by_hand,
    by_line,
    by_mix,
    by_mix_that_names_it,
    by_nemesis,
    by_plan_file,
    by_search,
    by_search_that_names_it,
    imitate_project,
    kind,
    line,
    replay,
    replay_copied_schedule,
    replay_earlier_release,
    replay_plan,
    shrink,
)


@pytest.fixture
def project(tmp_path, monkeypatch):
    return imitate_project(tmp_path, monkeypatch)


NAMED = [by_nemesis, beside_the_default, by_plan_file, by_line, by_hand, by_mix_that_names_it, by_search_that_names_it]
CHOSEN = [by_bare_run, by_mix, by_episode, by_fallback, by_search]
WAYS = [(request, None) for request in (*NAMED, *CHOSEN)]
WAYS += [(request, again) for request in (by_line, by_bare_run, by_mix) for again in (replay, shrink)]
WAYS += [(by_bare_run, replay_plan), (by_fallback, replay), (by_episode, replay_copied_schedule), (by_mix, replay_earlier_release)]


@pytest.mark.smoke  # it protects users' data
@pytest.mark.parametrize(("ask", "again"), WAYS)
@pytest.mark.parametrize("fault", FAULTS)
def test_every_fault_in_every_way(project, capsys, fault, ask, again):
    try:
        if again is None:
            ask(project, fault)
        else:
            folder = project.store_run_from_before_the_data(ask, fault)
            capsys.readouterr()
            again(project, folder)
    except UsageError:  # a command needs its text and is never shrunk, and a failing call needs a traced node
        assert fault in ("command", "io_error") and not project.injected
        return
    said = "".join(capsys.readouterr())
    assert project.injected <= HARMLESS | {fault}
    if fault in UNSUPPORTED or (fault == "maintenance" and ask not in NAMED):  # that must be named even if there is no data
        assert fault not in project.injected
        assert again or fault in said
    elif fault in HARMLESS:
        assert fault in project.injected and "warning" not in said
    elif ask in NAMED:
        assert fault in project.injected and f"warning: {fault} " in said
    else:
        assert fault not in project.injected and fault in said
        assert project.driver.possible(MECHANISMS)[fault].withheld


@pytest.mark.costly_after(1)
@pytest.mark.parametrize("options", [{"nemesis": ["default"]}, {"nemesis": ["all"]}, {"schedule": "default"}, {"schedule": "mix"}])
@pytest.mark.parametrize("survey", [IN_MEMORY, Survey(losing={"kill": "fsync is off"}), None], ids=["consequence", "name", "no survey"])
@pytest.mark.promise(name="data-spared")
def test_the_built_in_choices_spare_the_data_even_with_yes(project, monkeypatch, options, survey):
    project.survey = survey
    if survey is None:
        monkeypatch.setattr(Etcd, "survey", Target.survey)
    project.run(time_limit=600.0, yes=True, **options)
    assert {"partition", "pause"} <= project.injected <= HARMLESS and "kill" in project.driver.left_out


def test_an_empty_system_gets_every_fault_that_is_allowed(project, capsys):
    project.survey = Survey()
    supported = set(FAULTS) - UNSUPPORTED
    project.run_schedule(drawn=True, line=[line(fault) for fault in sorted(supported)])
    assert project.injected == supported - {"maintenance"} and "warning" not in capsys.readouterr().err


@pytest.mark.costly
@pytest.mark.parametrize("survey", ["not a survey", Survey(trouble="no leader"), Survey(endangered_by={"kill": "no consequence"})])
def test_a_survey_that_cannot_tell_permits_nothing_that_reaches_a_server(project, survey):
    project.survey = survey
    project.run(schedule="mix", time_limit=100.0)
    assert not project.injected and project.driver.asked


def test_a_plan_that_no_command_has_inspected_is_assumed_to_have_data():
    assert not set_up(Plan("etcd", "docker", compose="shop", schedule="mix")).schedule(NODES).lines


def test_the_replay_of_a_run_without_permitted_faults_is_not_one_without_faults(project):
    by_mix(project, "kill")
    replay(project, project.store_run())
    assert project.driver.asked == ["kill"] and not project.injected


def test_a_fault_that_is_named_for_a_replay_is_the_users(project):
    project.run(str(project.store_run_from_before_the_data(by_bare_run, "kill")), nemesis=["kill"])
    assert project.injected == {"kill"}


def test_a_system_file_gets_the_default_faults_of_look(project, monkeypatch):
    monkeypatch.setenv("DOCKER_HOST", "unix:///no/engine.sock")  # the containers are imitated
    monkeypatch.setattr("splitbrain.targets.system_file.described.DescribedSystem.preflight", AsyncMock(return_value=[]))
    monkeypatch.setattr("splitbrain.targets.system_file.described.DescribedSystem.primaries", AsyncMock(return_value=[]))
    Path("db.toml").write_text(SYSTEM_FILE)
    project.run("db.toml")
    (system,) = survey.inspect_project(project.plan.attach, {}, "db.toml").systems
    assert {"partition", "pause"} == set(system.faults) <= project.injected <= HARMLESS
    assert "kill" in project.driver.left_out


@pytest.mark.parametrize(("answer", "yes", "injected"), [("y\n", False, {"kill"}), ("\n", False, set()), ("n\n", True, {"kill"})])
def test_a_terminal_is_asked_about_a_dangerous_fault(project, monkeypatch, answer, yes, injected):
    monkeypatch.setattr(admission, "can_ask", lambda: True)
    monkeypatch.setattr(sys, "stdin", io.StringIO(answer))
    with contextlib.nullcontext() if injected else pytest.raises(UsageError):
        project.run(nemesis=["kill"], yes=yes)
    assert project.injected == injected


@pytest.mark.parametrize("unsupported", [{"fault": "rolling", "by": "delete"}, {"fault": "clock", "real": True}])
def test_a_parameter_that_the_cluster_lacks_disables_only_its_line(project, unsupported):
    project.run_schedule(line=[{"at": 1, **unsupported}, line(unsupported["fault"])])
    assert [each.is_left_out for each in project.driver.lines] == [True, False] and unsupported["fault"] in project.driver.left_out


def test_a_line_that_is_left_out_keeps_its_turn_for_those_that_wait_for_it(project):
    project.run_schedule(line=[{**line("power"), "name": "cut"}, {**kind("pause"), "when": "cut done"}])
    assert project.driver.lines[0].at == (1.0,) and project.ops[1].value["result"] == "skipped"


def test_a_users_fault_with_a_mechanism_of_its_own_is_injected(project, monkeypatch):
    monkeypatch.setattr(Novel, "effect", "my cloud's API")
    by_nemesis(project, "novel")
    assert project.injected == {"novel"}


@pytest.mark.parametrize("declared", ["ends-process", ("ends_process",), None])
def test_a_mistake_in_the_consequences_is_refused(project, monkeypatch, declared):
    monkeypatch.setattr(Novel, "consequences", declared, raising=False)
    with pytest.raises(UsageError, match="consequences"):
        by_mix(project, "novel")


def test_cutting_off_the_proxies_counts_as_an_isolation():
    hazards, faults = Hazards({Consequence.ISOLATES_NODE: "sessions expire"}), fault_gate.load_faults()
    assert "clients" in fault_gate.judge_faults(faults, hazards).permitted
    assert "clients" in fault_gate.judge_faults(faults, hazards.add_entry_point()).withheld


@pytest.mark.parametrize(("ask", "fault", "hit"), [(by_mix, "kill", NODES[:2]), (by_mix, "pause", NODES), (by_line, "kill", NODES)])
def test_a_chosen_kill_spares_another_database_behind_the_target(project, ask, fault, hit):
    project.survey = Survey()
    ask(project, fault)
    view = View(NODES, {"n1": "db", "n2": "db", "n3": "cache"}, AsyncMock(), Random(1), 1.0, apart=frozenset({"n3"}))
    view = view._replace(backends=lambda: ["n3"], cluster=SimpleNamespace(fragile={"cache"}, entry_point=None))
    worker = next(iter(project.driver.workers(None, view).values()))
    done = asyncio.run(worker.invoke(Op(0, 0, "nemesis", INVOKE, fault, {"line": 0, "target": "all", "params": {}})))
    assert done.type == OK and sorted(done.value["nodes"]) == hit


def test_the_python_api_passes_warnings_on(capsys):
    code, _, errors = calls._run_process(["sh", "-c", "echo progress >&2; echo warning: kill >&2; exit 3"])
    assert (code, errors, capsys.readouterr().err) == (3, "progress\nwarning: kill\n", "warning: kill\n")
