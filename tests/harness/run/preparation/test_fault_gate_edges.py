"""Checks what leads to the gate and what follows from it: the hazards that each command finds, the warnings, and the verdict."""

import contextlib
from pathlib import Path
from types import SimpleNamespace

import msgspec
import pytest
import tomli_w

from splitbrain import Consequence, Survey
from splitbrain.harness.cli.commands import repeat_command, search_command
from splitbrain.harness.cli.commands.run_command import prepare_run
from splitbrain.harness.cli.diagnostics.container_hazards import select_hazards, survey_containers
from splitbrain.harness.core.decisions.hazards import Hazards, assess_survey
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.events.faults import Mechanism
from splitbrain.harness.core.nemesis.fault_gate import judge_faults, load_faults
from splitbrain.harness.experiments import single_run
from splitbrain.harness.report.summary import collect_parts
from splitbrain.harness.run.planning.setup import set_up
from splitbrain.harness.run.preflight.fault_notices import announce_decisions
from splitbrain.harness.store.admission import Admission
from splitbrain.harness.store.plan import Plan
from splitbrain.harness.store.results import SCHEMA_VERSION, Results
from splitbrain.harness.store.toml_file import load_toml
from splitbrain.targets.etcd import Etcd
from testkit.harness.stored_events import collect_by_tag
from tests.checkers.coverage_runs import S, check_coverage, log_with_enough_ops
from tests.harness.gated_project import MECHANISMS, NODES, by_bare_run, by_line, by_mix, imitate_project, line, replay, replay_plan

pytestmark = pytest.mark.usefixtures("every_fault_allowed")

LOST_IN_RESTART = {Consequence.ENDS_PROCESS: "its keys are only in memory"}
LOST_IN_ISOLATION = {Consequence.ISOLATES_NODE: "sessions expire"}


@pytest.fixture
def project(tmp_path, monkeypatch):
    return imitate_project(tmp_path, monkeypatch)


def list_withheld(hazards):
    return set(judge_faults(load_faults(), hazards).withheld)


def set_up_attached(hazards):
    return set_up(Plan("etcd", "docker", compose="shop", admission=Admission(hazards=hazards)))


def check_last_run(project, **context):
    """Return the coverage of the project's last run, as if each injected fault had affected the system."""
    log = log_with_enough_ops()
    for fault in project.injected:
        log.fault(fault, 16 * S, 18 * S)
    return check_coverage(log, faults=msgspec.to_builtins(project.driver.possible(MECHANISMS)), **context)


def summarize(coverage):
    return dict(collect_parts(Results(SCHEMA_VERSION, "run", coverage.valid, coverage=coverage.facts), ()))


@pytest.mark.parametrize("survey", [Survey(holds="7 keys"), Survey(endangered_by={Consequence.DROPS_UNSYNCED: "fsync is off"})])
def test_data_on_disk_survives_a_kill_but_not_damage_or_replacement(survey):
    withheld = list_withheld(assess_survey(Etcd, survey))
    assert {"bit_flip", "chunks", "truncate", "disk_full", "delete", "membership", "upgrade", "clock", "command"} <= withheld
    assert withheld.isdisjoint({"kill", "stop", "partition"})


def test_a_survey_may_suggest_a_fault_that_resembles_one_that_it_forbids():
    withheld = list_withheld(assess_survey(Etcd, Survey(losing={"kill": "it saves only when it shuts down"}, faults=("stop",))))
    assert {"kill", "rolling"} <= withheld and "stop" not in withheld


@pytest.mark.parametrize("hazards", [Hazards(LOST_IN_RESTART), Hazards(by_fault={"kill": "no log"}), Hazards(no_restart="it has --rm")])
@pytest.mark.parametrize("names", [["cache", "empty"], ["empty", "cache"]])
def test_a_fault_by_hand_is_dangerous_if_it_is_for_any_of_its_containers(hazards, names):
    assert "kill" in list_withheld(select_hazards({"cache": hazards, "empty": Hazards()}, names))


def test_a_fault_by_hand_uses_the_survey_of_its_container_or_assumes_data(project):
    project.survey = Survey(endangered_by=LOST_IN_ISOLATION)
    surveyed = survey_containers(Plan("by-hand", compose="shop").attach)
    assert list_withheld(select_hazards(surveyed, ["shop_n1"])) & {"kill", "partition"} == {"partition"}
    assert list_withheld(select_hazards(surveyed, ["shop_web"])) & {"kill", "partition"} == {"kill"}


def test_a_run_through_a_proxy_does_not_cut_it_off_where_an_isolation_loses_data():
    setup = set_up_attached(Hazards(LOST_IN_ISOLATION))
    assert "clients" in setup.schedule(NODES).clearance.permitted
    setup.plan.via = "proxy:2379"
    assert "clients" in setup.schedule(NODES).clearance.withheld


def test_a_second_survey_that_fails_protects_the_data_even_with_yes(project):
    project.survey = "not a survey"
    setup = set_up(Plan("etcd", "docker", compose="shop", admission=Admission(confirmed=True)))
    setup = project.survey_late(setup)
    assert {"kill", "partition"} <= list_withheld(setup.hazards)


def test_the_faults_of_a_suggested_schedule_are_not_the_users(project):
    project.survey = Survey()
    Path("earlier.toml").write_text(tomli_w.dumps({"target": "etcd", "schedule": "kill-all", "chosen_faults": ["kill"]}))
    project.run("earlier.toml")
    assert project.injected == {"kill"}
    project.survey, project.injected = Survey(endangered_by=LOST_IN_RESTART), set()
    replay_plan(project, project.store_run())
    assert not project.injected


@pytest.mark.parametrize("faults", [{"nemesis": ["kill"]}, {"schedule": "kill-all"}])
def test_a_plan_that_does_not_show_who_chose_its_faults_names_none(project, faults):
    project.survey = Survey()
    Path("mine.toml").write_text(tomli_w.dumps({"target": "etcd", **faults}))
    project.run("mine.toml")
    folder = project.store_run()
    for file, key in (("plan.toml", "chosen_faults"), ("schedule.toml", "named")):  # as the first releases stored them
        (folder / file).write_text(tomli_w.dumps({name: each for name, each in load_toml(folder / file).items() if name != key}))
    project.survey, project.injected = Survey(endangered_by=LOST_IN_RESTART), set()
    replay_plan(project, folder)
    replay(project, folder)
    assert not project.injected
    project.run(str(folder / "plan.toml"), nemesis="kill", yes=True)
    assert project.injected == {"kill"}


def test_a_search_warns_of_a_dangerous_fault_before_its_first_run(project, capsys):
    Path("mine.toml").write_text(tomli_w.dumps({"target": "etcd", "compose": "shop", "nemesis": ["kill"]}))
    options = search_command.SearchOptions("1m", 1, "", random=False, shrink=False)
    search_command._prepare_search({"target": "mine.toml", "seed": 1, "store": "store"}, options)
    assert "warning: kill " in capsys.readouterr().err


def test_an_earlier_releases_search_resumes_although_it_stored_the_harmless_faults_for_default(tmp_path):
    harmless = ["partition", "pause"]
    search_command._store_search_plan(Plan("etcd", nemesis=harmless, allowed_faults=harmless), tmp_path / "replaced")
    search_command._store_search_plan(Plan("etcd", nemesis=harmless), tmp_path / "named")
    search_command._store_search_plan(Plan("etcd", nemesis=["default"]), tmp_path / "replaced")
    with pytest.raises(UsageError, match="nemesis"):
        search_command._store_search_plan(Plan("etcd", nemesis=["default"]), tmp_path / "named")


def test_a_run_whose_faults_were_all_withheld_is_unknown_and_says_how_to_name_one(project):
    by_mix(project, "kill")
    coverage = check_last_run(project)
    assert coverage.valid == "unknown" and "--nemesis kill" in str(coverage)


def test_a_withheld_fault_is_in_the_verdict_but_is_not_required(project):
    project.run_schedule(drawn=True, line=[line("kill"), line("pause")])
    coverage = check_last_run(project, require_faults=True)
    assert coverage.valid is True and "kill" in summarize(coverage)["left out"]


def test_a_dangerous_fault_that_was_injected_is_in_the_events_and_the_verdict(project):
    by_line(project, "kill")
    events = {}
    announce_decisions(project.driver, SimpleNamespace(emit=collect_by_tag(events)))
    assert "kill" in events["warning"]["says"]
    assert "kill" in summarize(check_last_run(project))["your data"]


MIX = {"quiet": 0, "lasts": "2s", "gap": "2s", "overlap": 0}


def test_each_later_repeat_inspects_the_system_again(project, monkeypatch):
    folder = project.store_run_from_before_the_data(by_mix, "kill")
    options = {"target": str(folder), "yes": False, "allow_commands": True, "allow_code": True}
    *_, repeat = repeat_command._prepare(folder, None, options, set(options), prepare_run, contextlib.ExitStack())
    monkeypatch.setattr(repeat_command, "run_plan", lambda plan, *_: plan.admission.inspected)
    assert [repeat(1, "store"), repeat(2, "store")] == [True, False]


@pytest.mark.parametrize(("skipped_lines", "clean"), [(1, 0), (0, 1)])
def test_a_repeat_without_a_fault_of_the_original_shows_no_fix(skipped_lines, clean):
    results = Results(SCHEMA_VERSION, "", True, coverage={"faults": {"kill": {"withheld": True, "asked": skipped_lines}}})
    series = repeat_command.Series()
    repeat_command._count(single_run.RunEnd(Path(), results, 0), SimpleNamespace(appears_in=lambda _: False), series, [])
    assert (series.clean, series.unknown) == (clean, 1 - clean)


@pytest.mark.parametrize(("ask", "again"), [(by_mix, replay), (by_bare_run, replay_plan)])
def test_a_run_without_permitted_faults_is_not_valid_on_an_empty_copy_either(project, ask, again):
    ask(project, "kill")
    project.survey = Survey()
    again(project, project.store_run())
    assert check_last_run(project).valid == "unknown"


@pytest.mark.parametrize(("by", "has_pods", "injected"), [("delete", True, set()), ("delete", False, set()), ("stop", True, {"rolling"})])
def test_a_parameter_cannot_bring_in_a_refused_effect(project, monkeypatch, by, has_pods, injected):
    monkeypatch.setitem(MECHANISMS, "delete", Mechanism("delete", works=has_pods))
    project.survey = Survey(holds="7 keys")
    project.run_schedule(mix=MIX, kind=[{"fault": "rolling", "by": by, "weight": 1}])
    assert project.injected == injected


def test_a_line_names_its_fault_only_for_itself(project):
    Path("episode.toml").write_text(tomli_w.dumps({"line": [line("kill")]}))
    lines = [{**line("kill"), "target": "n3", "fallback": "none"}, {**line("power"), "fallback": "kill"}]
    project.run_schedule(line=lines, mix=MIX, kind=[{"fault": "kill", "weight": 1}], episode=[{"schedule": "episode.toml"}])
    assert [each.target for each in project.driver.lines if each.at] == ["n3"]


def test_the_stored_case_of_a_search_names_only_what_the_search_did(project):
    Path("plan.toml").write_text('target = "etcd"\nnemesis = ["default", "stop"]')
    Path("runs.jsonl").touch()
    Path("given-plan.toml").touch()
    project.run_schedule(line=[line("kill"), line("stop")])
    assert project.injected == {"stop"}


@pytest.mark.parametrize(
    "survey",
    [
        Survey(trouble="no leader", endangered_by={Consequence.ENDS_PROCESS: ""}),
        Survey(endangered_by=(Consequence.ENDS_PROCESS,)),
        Survey(losing={"kill": ""}),
    ],
)
def test_an_unclear_survey_permits_no_restart(project, survey):
    project.survey = survey
    by_mix(project, "rolling")
    assert not project.injected
