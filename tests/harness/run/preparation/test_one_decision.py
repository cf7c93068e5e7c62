"""One system gets the same faults, episodes and limits through every command, whether it answers early or late. The project is imitated."""

import contextlib
import json
import pickle
import shlex
import subprocess
import sys
from copy import deepcopy
from pathlib import Path
from types import SimpleNamespace

import msgspec
import pytest
from msgspec.structs import replace

from splitbrain import Consequence, Container, Node, Survey
from splitbrain.harness.cli.commands import look_command, search_command, shrink_command
from splitbrain.harness.cli.main import main
from splitbrain.harness.core.decisions.hazards import Hazards
from splitbrain.harness.core.decisions.target_loading import load_target_class
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.nemesis import fault_gate
from splitbrain.harness.core.protocols.copies import Copy
from splitbrain.harness.core.secrets.masking import register_secrets
from splitbrain.harness.core.settings import defaults, registry
from splitbrain.harness.experiments import single_run
from splitbrain.harness.experiments.attached_series import AttachedSeries, ClusterState
from splitbrain.harness.experiments.search.composition import discover_moves
from splitbrain.harness.run.planning.setup import set_up
from splitbrain.harness.run.preparation import database, facts
from splitbrain.harness.run.preparation.decision import decide
from splitbrain.harness.run.preparation.measured_failover import save_failover_time
from splitbrain.harness.run.preparation.request import Request
from splitbrain.harness.run.preparation.subject import record_subject
from splitbrain.harness.run.preparation.survey import ProjectReport, SystemReport
from splitbrain.harness.store.plan import Plan, read_plan
from splitbrain.harness.store.provenance import store_plan
from splitbrain.targets.etcd import Etcd
from testkit.harness.stored_events import collect_by_tag
from tests.harness.gated_project import IN_MEMORY, NODES, SYSTEM_FILE, imitate_project
from tests.harness.prepared import open_series

pytestmark = pytest.mark.usefixtures("every_fault_allowed")

LIMITS = ["--max-outage", "9s", "--max-latency", "2s", "--max-loss", "3s", "--workload", "set", "--time-limit", "60"]
SURVEYS = {
    "plain": Survey(),
    "no failover": Survey(fails_over=False),
    "needs an operator": Survey(unsuitable=dict.fromkeys(("kill", "power"), "it needs an operator")),
    "slow failover": Survey(failover_s=7.0),
    "few connections": Survey(free_connections=8),
    "data in memory": IN_MEMORY,
}
PLACES = {"running": ["--compose", "shop"], "copy": ["--compose", "cluster.yaml"]}


class DecidedError(Exception):
    """Ends a command where its first run would begin."""


def stop(value):
    raise DecidedError(value)


def reraise(error):
    raise error


@pytest.fixture
def project(tmp_path, monkeypatch):
    project = imitate_project(tmp_path, monkeypatch)
    project.is_silent = False
    Path("cluster.yaml").write_text('{"services": {}, "networks": {}}')

    @contextlib.contextmanager
    def provide_copy(plan):
        register_secrets(plan.copy_source.set_up.split()[1:])
        yield msgspec.structs.replace(plan, copy=Copy("1", "sb-1", "cluster.yaml") if plan.compose_files else None)

    def begin_run(run):
        assert run.setup.plan.admission.inspected != project.is_silent or not run.setup.plan.attach
        if project.is_silent:
            project.is_silent = False
            stop(project.survey_late(run.setup, pickle.loads(pickle.dumps(run.decision))))  # as a child gets it that is no fork
        stop(run.setup)

    monkeypatch.setenv("SPLITBRAIN_CACHE", str(tmp_path))
    monkeypatch.setattr(facts, "provide_copy", provide_copy)
    monkeypatch.setattr(Etcd, "survey", lambda *_: reraise(ConnectionResetError()) if project.is_silent else project.survey)
    monkeypatch.setattr(fault_gate, "list_registered", registry.list_registered)
    monkeypatch.setattr(look_command, "probe_possible_faults", lambda *_: None)
    monkeypatch.setattr(single_run, "complete_run", begin_run)
    monkeypatch.setattr(search_command, "SearchLoop", lambda search, *_: stop(set_up(search.plan)))
    monkeypatch.setattr(shrink_command, "_choose_anomaly", lambda *_: "lost-write")
    monkeypatch.setattr(shrink_command, "describe_case", lambda case: stop(case.plan))
    monkeypatch.setattr("splitbrain.harness.core.util.user_code.report_unexpected_error", reraise)
    return project


def prepare(*words):
    with pytest.raises(DecidedError) as decided:
        main(list(words))
    return decided.value.args[0]


def describe(setup):
    driver, plan = setup.schedule(NODES), setup.plan
    return {
        "faults": set(driver.clearance.permitted),
        "episodes": list(driver.episodes),
        "limit_s": driver.time_limit_s,
        "limits": plan.limits,
        "failover_s": setup.failover_s,
        "clients": plan.threads(len(NODES)),
    }


@pytest.mark.costly
@pytest.mark.parametrize(
    ("survey", "place"),
    [
        *((survey, "running") for survey in SURVEYS),
        ("needs an operator", "copy"),
        *(pytest.param(survey, "copy", marks=pytest.mark.costly) for survey in SURVEYS if survey != "needs an operator"),
    ],
)
def test_every_command_gets_the_same_decision(project, capsys, survey, place):
    project.survey, words = SURVEYS[survey], [*PLACES[place], *LIMITS]
    bare = prepare("run", *words)
    expected = describe(bare)
    is_killed = survey != "needs an operator" and (survey, place) != ("data in memory", "running")
    assert ("kill" in expected["faults"]) == is_killed
    assert ("isolate-primary" in expected["episodes"]) == (survey != "no failover")
    assert (expected["failover_s"] == 7) == (survey == "slow failover")
    assert expected["clients"] == (4 if survey == "few connections" else 6)
    assert expected["limits"] == {"max_outage": "9s", "max_latency": "2s", "max_loss": "3s"}

    project.plan, project.driver = bare.plan, bare.schedule(NODES)
    folder = project.store_run()
    for command in (["run", "etcd", "--nemesis", "default", *words], ["run", f"{folder}/plan.toml"]):
        for project.is_silent in (False, True):
            assert describe(prepare(*command)) == expected, command
    for target in ([], ["etcd"]):
        assert describe(prepare("search", *target, *words, "--jobs", "1")) == expected
    shrunk = prepare("shrink", str(folder), "--jobs", "1")
    shrunk.nemesis = ["default"]  # in place of the recorded lines
    assert describe(set_up(shrunk)) == expected

    capsys.readouterr()
    assert main(["look", *PLACES[place], "--time-limit", "60", "--json"]) == 0
    shown = json.loads(capsys.readouterr().out)["systems"][0]["decision"]
    for name in ("episodes", "limit_s", "failover_s", "clients"):
        assert shown[name] == expected[name]


def test_look_shows_the_single_round_of_a_run_without_a_time_limit(project, capsys):
    episodes = describe(prepare("run", "--compose", "shop", "--nemesis", "default"))["episodes"]
    main(["look", "--compose", "shop", "--json"])
    shown = json.loads(capsys.readouterr().out)["systems"][0]["decision"]
    assert (shown["episodes"], shown["limit_s"], shown["is_single_round"]) == (episodes, defaults.ROUND_LIMIT, True)


def test_a_late_decision_is_stored_for_checkers_and_replays(project):
    project.survey, project.is_silent = Survey(failover_s=40.0, free_connections=8), True
    prepare("run", "etcd", "--compose", "shop", "--schedule", "abandoned-primary")
    stored = read_plan(Path("plan.toml"))
    assert (stored.target_options["T"], stored.concurrency, stored.time_limit) == (40, "4", 60)


def test_a_late_survey_does_not_replace_the_users_values(project):
    project.survey, project.is_silent = Survey(failover_s=40.0), True
    setup = prepare("run", "etcd", "--compose", "shop", "--schedule", "abandoned-primary", "-o", "T=3")
    assert (setup.failover_s, setup.plan.time_limit) == (3, defaults.TIME_LIMIT)


@pytest.mark.costly
def test_a_search_composes_nothing_that_the_survey_rules_out(project):
    project.survey = SURVEYS["needs an operator"]._replace(fails_over=False)
    moves = discover_moves(prepare("search", *PLACES["copy"], "--jobs", "1").plan)
    assert "partition" in moves.faults and moves.faults.isdisjoint({"kill", "power", "stop", "restart", "rolling"})
    assert not moves.has_elections


@pytest.mark.costly
def test_a_search_on_one_running_node_has_the_episodes_of_one_node(project):
    del project.nodes[1:], project.seen["n2"], project.seen["n3"]
    project.survey = Survey()
    played = prepare("run", "--compose", "shop", "--time-limit", "60").schedule(["n1"], members=1, elections=False).episodes
    assert discover_moves(prepare("search", "--compose", "shop").plan).episodes == played


@pytest.mark.costly
def test_a_new_search_takes_the_measured_failover_time_and_an_earlier_one_resumes_without_it(project):
    declared_s = prepare("search", "etcd").failover_s
    save_failover_time("etcd", "local", {}, [9.0])
    assert prepare("search", "etcd", "--name", "new").failover_s == prepare("run", "etcd").failover_s == 9
    assert prepare("search", "etcd").failover_s == declared_s


def test_a_series_protects_the_route_through_an_application_as_its_runs_do():
    state = ClusterState(hazards=Hazards({Consequence.ISOLATES_NODE: "sessions expire"}))
    series = AttachedSeries(lambda: state, state, (), False, 0)
    assert "clients" in series.judge(Plan("api.toml", target_options={"database": "etcd"}), state).withheld
    assert "clients" in series.judge(Plan("etcd"), state).permitted


def test_deciding_changes_and_prints_nothing(project, capsys):
    project.survey = Survey(failover_s=7.0, free_connections=8)
    request = Request(Plan("", "docker", compose="shop"))
    with facts.open_system(request) as found:
        before = deepcopy(found)
    decision = decide(request, found)
    decision.make_plan().target_options.clear()
    assert decision.make_plan().target_options == {"T": 7}
    assert (request.plan, found) == (Plan("", "docker", compose="shop"), before)
    assert capsys.readouterr() == ("", "")


def test_a_late_survey_that_fails_keeps_the_limits_of_the_first(project, monkeypatch):
    project.survey = SURVEYS["needs an operator"]._replace(trouble="a node is behind", free_connections=8, fails_over=False)
    monkeypatch.setattr(single_run, "complete_run", stop)
    run = prepare("run", "etcd", *PLACES["copy"], "--nemesis", "default")
    expected, project.is_silent = describe(run.setup), True
    assert describe(project.survey_late(run.setup, run.decision)) == expected


@pytest.mark.costly_after(1)
@pytest.mark.parametrize("place", PLACES)
def test_a_search_on_containers_resumes_after_a_measurement(project, place):
    words = ["search", *PLACES[place], "--jobs", "1"]
    declared_s = prepare(*words).failover_s
    save_failover_time("etcd", "docker", {}, [9.0])
    assert prepare(*words).failover_s == declared_s
    project.survey = Survey(failover_s=7.0)  # the system itself has changed
    assert main(words) == 254


@pytest.mark.costly
def test_a_search_that_did_not_count_the_running_nodes_resumes(project):
    words = ["search", "--compose", "shop", "--nodes", "5", "--name", "earlier"]
    plan = prepare(*words).plan
    plan.nodes = 5
    store_plan(plan, Path("store/search-earlier/plan.toml"))
    prepare(*words)


def test_a_search_does_not_resume_with_other_clients_from_its_plan_file(project):
    Path("mine.toml").write_text('target = "etcd"\nconcurrency = "4"')
    prepare("search", "mine.toml")
    Path("mine.toml").write_text('target = "etcd"\nconcurrency = "9"')
    assert main(["search", "mine.toml"]) == 254


@pytest.mark.costly
def test_a_search_resumes_with_the_clients_that_fit_now(project):
    prepare("search", "--compose", "shop")
    project.survey = SURVEYS["few connections"]
    assert prepare("search", "--compose", "shop").plan.concurrency == "4"


def look(capsys, *words):
    capsys.readouterr()
    assert main(["look", *words, "--compose", "shop", "--json"]) == 0
    return json.loads(capsys.readouterr().out)["systems"][0]


def test_look_does_not_hold_another_systems_option_against_its_command(project, capsys):
    shown = look(capsys, "-o", "sslmode=require", "-o", "T=3")
    assert not shown["warnings"]
    assert shown["decision"]["failover_s"] == prepare(*shlex.split(shown["command"])[1:]).failover_s == 3


@pytest.mark.costly_after(1)
@pytest.mark.parametrize(("stated", "expected_s"), [("", 7), ("failover_s = 20\n", 20)])
def test_the_command_of_look_for_an_application_gets_the_decision_that_it_shows(project, capsys, monkeypatch, stated, expected_s):
    project.survey = Survey(failover_s=7.0)
    project.seen["n4"] = Container(name="api", service="api", processes=(("python3", "app.py"),), ports=(8000,), calls=("shop_n1",))
    project.nodes.append(Node("n4", 3, label="api"))
    monkeypatch.setattr(database, "open_project", lambda _: contextlib.nullcontext(project))
    Path("api.toml").write_text(stated + SYSTEM_FILE.replace("2379", "8000"))
    monkeypatch.setattr(load_target_class(str(Path("api.toml").absolute())).__base__, "survey", lambda *_: Survey())
    shown = look(capsys, "api.toml")
    assert shown["decision"]["failover_s"] == prepare(*shlex.split(shown["command"])[1:], "--yes-outside").failover_s == expected_s


def test_look_prints_no_variable_of_a_container(project, capsys):
    project.seen["n1"] = replace(project.seen["n1"], env={"TOKEN": "hunter2"})
    project.seen["n4"] = Container(name="metrics", processes=(("influxd",),), ports=(8086,), env={"TOKEN": "hunter2"})
    assert main(["look", "--compose", "shop", "--json"]) == 0
    assert "hunter2" not in capsys.readouterr().out


@pytest.mark.costly
def test_a_search_stores_its_set_up_without_the_passwords_that_its_copy_has_shown(project):
    prepare("search", *PLACES["copy"], "--jobs", "1", "--name", "mine", "--set-up", "./seed hunter2")
    stored = Path("store/search-mine/plan.toml")
    assert "hunter2" not in stored.read_text() and read_plan(stored).copy_source.set_up == "./seed hunter2"
    prepare("search", *PLACES["copy"], "--jobs", "1", "--name", "mine", "--set-up", "./seed hunter2")  # it is the same search


@pytest.mark.costly
def test_a_search_goes_on_whose_set_up_an_earlier_release_has_stored(project, monkeypatch):
    words = ["search", *PLACES["copy"], "--jobs", "1", "--name", "mine", "--set-up", "./seed hunter2"]
    with monkeypatch.context() as earlier:
        earlier.setattr("splitbrain.harness.store.provenance.seal_set_up", lambda _: "./seed ***masked***")
        prepare(*words)
    prepare(*words)
    assert read_plan(Path("store/search-mine/plan.toml")).set_up == "./seed ***masked***"


def test_a_search_on_copies_names_the_nodes_that_would_not_come_back(project, capsys):
    project.seen["n1"] = replace(project.seen["n1"], no_restart="its data is in a tmpfs")
    prepare("search", *PLACES["copy"], "--jobs", "1")
    assert "its data is in a tmpfs" in capsys.readouterr().err


def test_the_containers_of_an_undetected_target_are_protected():
    plan, container = Plan("etcd", compose="shop"), Container(name="db", no_restart="it is removed when it stops")
    decision = decide(Request(plan), facts.Facts(plan, ProjectReport([], {}, unknown=[container])))
    assert decision.make_plan().admission.hazards.no_restart == container.no_restart


def test_a_series_does_not_accept_a_risk_that_arose_after_its_decision(project, monkeypatch):
    surveys = iter([Survey(), Survey(risk="a subscriber would stop")])
    monkeypatch.setattr(Etcd, "survey", lambda *_: next(surveys))
    plan, series = open_series(Plan("etcd", "docker", compose="shop"))
    assert not series.confirmed
    with pytest.raises(UsageError, match="a subscriber"):
        series.admit_run(plan)


def test_a_plan_file_does_not_take_a_measured_failover_time(project):
    Path("mine.toml").write_text('target = "etcd"')
    save_failover_time("etcd", "local", {}, [9.0])
    assert "T" not in prepare("run", "mine.toml").plan.target_options


def test_a_run_records_the_members_that_it_does_not_test():
    plan, events = Plan("etcd", compose="shop"), {}
    system = SystemReport("etcd", "etcd", [], absent_members=["etcd4"])
    record_subject(decide(Request(plan), facts.Facts(plan, ProjectReport([system], {}))), "", SimpleNamespace(emit=collect_by_tag(events)))
    assert "etcd4" in events["warning"]["says"]


@pytest.mark.costly
def test_a_run_on_local_nodes_is_prepared_without_the_libraries_for_containers():
    program = "import sys, splitbrain.harness.cli.commands.run_command, splitbrain.harness.run.orchestrator; print(*sys.modules)"
    assert {"docker", "paramiko"}.isdisjoint(subprocess.check_output([sys.executable, "-P", "-c", program], text=True).split())


def test_a_mistake_in_a_schedule_is_refused_before_a_copy_starts(project, monkeypatch, capsys):
    monkeypatch.setattr(facts, "provide_copy", stop)
    Path("lossy.toml").write_text('[[line]]\nat = "1s"\nfault = "loss"\ntarget = "db"\nchance = 0\n')
    assert main(["run", *PLACES["copy"], "--schedule", "lossy.toml"]) == 254
    assert "chance" in capsys.readouterr().err
    Path("lossy.toml").write_text('[[line]]\nwhen = "node ready db"\nfault = "loss"\ntarget = "db"\nchance = 0.1\n')
    assert prepare("run", *PLACES["copy"], "--schedule", "lossy.toml").compose_files


@pytest.mark.parametrize(("free", "has_room"), [(None, True), (1000, True), (8, False)])
def test_a_row_gets_readers_only_if_the_connections_allow_that(project, free, has_room):
    project.survey = Survey(free_connections=free)
    request = Request(Plan("", "docker", compose="shop"))
    with facts.open_system(request) as found:
        assert decide(request, found).make_plan().admission.has_room_for_readers is has_room
