"""A running project gets only the faults that the user has named, or has confirmed at a terminal. The project is imitated."""

import contextlib
import io
import shlex
from pathlib import Path

import pytest
import tomli_w

from splitbrain import Survey
from splitbrain.harness.cli.commands.assess_command import prepare_assessment_or_run
from splitbrain.harness.cli.commands.run_command import _make_request
from splitbrain.harness.cli.main import main
from splitbrain.harness.cli.unnamed_faults import format_refusal
from splitbrain.harness.clusters.survey import admission
from splitbrain.harness.core.errors import UnnamedFaultsError, UsageError
from splitbrain.harness.core.protocols.containers import DEFAULT_FAULTS
from splitbrain.harness.core.settings.sealing import SEAL, unseal
from splitbrain.harness.experiments import batch, single_run
from splitbrain.harness.experiments.assessment.parts import set_up_episodes, set_up_row
from splitbrain.harness.experiments.assessment.playing import Assessment
from splitbrain.harness.experiments.assessment.wishes import list_failures
from splitbrain.harness.run.preparation import consent, fault_consent
from splitbrain.harness.run.preparation.real_effects import Original
from splitbrain.harness.store.plan import Plan
from tests.harness import gated_project as ways
from tests.harness.prepared import open_series

pytestmark = pytest.mark.promise(name="faults-asked")
CHOOSING = [ways.by_mix, ways.by_episode, ways.by_bare_run]


@pytest.fixture
def project(tmp_path, monkeypatch):
    """An empty system, so that no fault endangers its data, and a user who has allowed nothing."""
    project = ways.imitate_project(tmp_path, monkeypatch)
    project.survey, project.allowed = Survey(faults=DEFAULT_FAULTS), []
    monkeypatch.setattr(fault_consent, "find_original", lambda plan: Original([], ["--compose", "./compose.yaml"]))
    return project


@pytest.fixture
def answer(monkeypatch):
    """Return a function that puts a user at the terminal, who types these lines."""

    def answer(*lines):
        for module in (admission, consent, fault_consent):
            monkeypatch.setattr(module, "can_ask", lambda: True)
        monkeypatch.setattr("sys.stdin", io.StringIO("".join(f"{line}\n" for line in lines)))

    return answer


def assess(**options):
    """Return the prepared assessment of the project, and the faults that each of its rows and its episodes may inject."""
    given = {"target": "", "compose": "shop", "allow_commands": True, **options}
    with contextlib.ExitStack() as resources:
        assessment = prepare_assessment_or_run(_make_request(given, set(given))[0], "", True, resources)
    assert isinstance(assessment, Assessment)
    (service,) = assessment._stage.services.values()
    due = {part.failure for part in assessment._record.parts if part.is_missing}
    setups = {each.name: set_up_row(service.decide(), each) for each in list_failures(assessment.request.plan) if each.name in due}
    setups["episodes"] = set_up_episodes(service.decide(), 60.0)
    drivers = {name: setup.schedule(ways.NODES, mechanisms=ways.MECHANISMS) for name, setup in setups.items()}
    return {name: {line.fault for line in driver.lines if not line.is_left_out} - {"clients"} for name, driver in drivers.items()}


@pytest.mark.parametrize("ask", CHOOSING)
@pytest.mark.parametrize("fault", ["kill", "pause", "partition"])
def test_a_script_that_names_no_fault_is_refused_before_its_run(project, ask, fault):
    with pytest.raises(UnnamedFaultsError) as refusal:
        ask(project, fault)
    assert list(refusal.value.faults) == [fault] and project.driver is None
    project.allowed = refusal.value.faults
    ask(project, fault)
    assert project.injected == {fault}


@pytest.mark.parametrize("target", ["", "etcd"])
@pytest.mark.parametrize("options", [{}, {"nemesis": ["default"]}, {"schedule": "mix"}])
def test_yes_is_no_consent_and_the_faults_of_the_refusal_give_the_whole_run(project, target, options):
    project.allowed = ways.FAULTS
    project.run(target, **options)
    whole, episodes = {line.fault for line in project.driver.lines}, project.driver.episodes
    project.allowed, project.driver = [], None
    with pytest.raises(UnnamedFaultsError) as refusal:
        project.run(target, yes=True, **options)
    assert project.driver is None
    project.allowed = refusal.value.faults
    project.run(target, **options)
    assert {line.fault for line in project.driver.lines} == whole and project.driver.episodes == episodes
    assert whole - {"clients"} <= set(refusal.value.faults) and not project.driver.left_out.keys() & project.driver.clearance.withheld


@pytest.mark.parametrize("options", [{"nemesis": ["default", "pause"]}, {"allow_faults": ["pause"]}])
def test_a_script_gets_only_the_faults_that_it_names(project, options):
    project.run(**options)
    assert project.injected - {"clients"} == {"pause"}


@pytest.mark.parametrize("yes", [False, True])
def test_a_user_at_a_terminal_confirms_the_printed_faults(project, answer, capsys, yes):
    answer("n", "y")
    with pytest.raises(UsageError, match="not confirmed"):
        project.run(yes=yes)
    assert project.driver is None
    project.run(yes=yes)
    printed = capsys.readouterr().err
    assert {"kill", "partition"} <= project.injected and all(fault in printed for fault in project.injected - {"clients"})


@pytest.mark.parametrize("ask", [ways.by_nemesis, ways.by_line, ways.by_mix_that_names_it, ways.by_hand])
def test_a_named_fault_needs_no_further_consent(project, ask):
    ask(project, "kill")
    assert project.injected == {"kill"}


def test_a_line_that_kills_is_no_consent_to_a_mix_that_does(project):
    mix = {"quiet": 0, "lasts": "1s", "gap": "1s", "overlap": 0}
    project.run_schedule(line=[ways.line("kill")], mix=mix, kind=[{**ways.kind(fault), "weight": 1} for fault in ("kill", "pause")])
    assert [line.fault for line in project.driver.lines if not line.is_left_out] == ["kill"]


def test_a_line_is_no_consent_to_its_fallback(project):
    ways.by_fallback(project, "kill")
    assert not project.injected


def test_cutting_off_the_runs_own_clients_needs_no_consent(project):
    ways.by_mix(project, "clients")
    assert project.injected == {"clients"}


@pytest.mark.promise(name="data-spared")
def test_an_allowed_fault_still_spares_the_data(project):
    project.survey, project.allowed = ways.IN_MEMORY, ["kill", "pause"]
    project.run()
    assert project.injected - {"clients"} == {"pause"}


def test_a_script_whose_faults_would_all_endanger_the_data_is_not_told_to_allow_them(project):
    project.survey = ways.IN_MEMORY
    with pytest.raises(UnnamedFaultsError, match="only in memory") as refusal:
        ways.by_mix(project, "kill")
    assert not refusal.value.faults


@pytest.mark.parametrize("again", [ways.replay, ways.replay_plan, ways.shrink])
def test_consent_is_not_stored_with_a_run(project, again):
    project.allowed = ["kill"]
    ways.by_mix(project, "kill")
    folder, project.injected, project.allowed = project.store_run(), set(), []
    with pytest.raises(UnnamedFaultsError):
        again(project, folder)
    assert not project.injected


def test_a_search_passes_the_consent_to_its_runs(project, answer, monkeypatch):
    searched = Plan("etcd", "docker", compose="shop", nemesis=["default"])
    with pytest.raises(UnnamedFaultsError) as refusal:
        open_series(searched, confirmed=True, allow_faults=())
    answer("y")
    plan, _ = open_series(searched, allow_faults=())
    monkeypatch.setattr(batch, "run_arguments", lambda arguments, *_, **__: arguments)
    arguments = batch.run_in_subprocess(plan)
    assert set(arguments[arguments.index("--allow-faults") + 1].split(",")) == set(refusal.value.faults) >= {"kill", "partition"}


def test_a_plan_that_no_command_has_prepared_injects_nothing(project):
    single_run.run_plan(Plan("etcd", "docker", compose="shop", nemesis=["default"]))
    assert project.injected <= {"clients"}


@pytest.mark.parametrize("target", ["", "etcd"])
def test_an_assessment_is_refused_or_confirmed_as_a_whole(project, answer, target):
    whole = assess(target=target, allow_faults=ways.FAULTS)
    assert {"primary-kill", "primary-isolation"} <= whole.keys()
    with pytest.raises(UnnamedFaultsError) as refusal:
        assess(target=target, yes=True)
    assert set(refusal.value.faults) == set().union(*whole.values())
    assert assess(target=target, allow_faults=refusal.value.faults) == whole
    answer("y")
    assert assess(target=target) == whole


def test_naming_a_row_allows_its_faults_only_in_that_row(project):
    assert assess(nemesis=["assess", "default", "primary-kill"]) == {"primary-kill": {"kill"}, "episodes": set()}


@pytest.mark.parametrize("selection", [["--compose", "shop"], ["--compose=project:shop", "--service", "db"], ["--containers", "a,b"]])
def test_the_refusal_shows_a_command_for_a_copy_and_one_that_works_here(project, capsys, selection):
    rest = ["--time-limit", "10", "--yes"]
    assert main(["run", *selection, *rest]) == 254
    copy, allowing = (shlex.split(line) for line in capsys.readouterr().err.splitlines() if line.startswith("  splitbrain "))
    assert copy == ["splitbrain", "run", *rest, "--compose", "./compose.yaml"] and project.driver is None
    main(allowing[1:])
    assert {"kill", "partition"} <= project.injected


@pytest.mark.parametrize(
    "client", [["--client", "python3 c.py -p MadeUp9"], ["--client=python3 c.py -p MadeUp9"], ["-o", "args=-p MadeUp9"]]
)
@pytest.mark.promise(name="masked")
def test_the_refusal_seals_the_arguments_of_a_client(client):
    text = format_refusal(UnnamedFaultsError("refused", "", ["kill"], ["--compose", "FILE"]), ["run", *client, "--", "test", "MadeUp9"])
    sealed = SEAL.findall(text)
    assert "MadeUp9" not in text and sealed and {unseal(match[0]) for match in SEAL.finditer(text)} >= {"MadeUp9"}


def test_an_unknown_fault_cannot_be_allowed(project):
    with pytest.raises(UsageError, match="'all'"):
        project.run(allow_faults=["all"])


def test_a_run_on_containers_is_without_faults_only_on_request(project):
    project.allowed = ways.FAULTS
    for nemesis in ([""], [","]):
        with pytest.raises(UsageError, match="--nemesis"):
            project.run(nemesis=nemesis)
    with pytest.raises(UsageError, match="--schedule"):
        project.run(schedule="")
    with pytest.raises(UsageError, match="has no fault"):
        project.run_schedule(line=[])
    project.run(nemesis=["none"])
    assert not project.injected
    ways.replay(project, project.store_run())
    assert not project.injected
    Path("silent.toml").write_text(tomli_w.dumps({"target": "etcd"}))
    project.run("silent.toml")
    assert "kill" in project.injected
