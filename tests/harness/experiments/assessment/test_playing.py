"""Which runs an assessment makes, on which copy, and what it concludes. The project and each run's outcome are imitated."""

import asyncio
import signal
import tomllib
from pathlib import Path
from random import Random
from unittest.mock import AsyncMock

import pytest
from msgspec.structs import replace

from splitbrain import Consequence, Container, Node, Survey, View
from splitbrain.harness.cli.commands import search_command
from splitbrain.harness.cli.main import main
from splitbrain.harness.core.decisions.aliases import list_node_aliases
from splitbrain.harness.core.errors import SetupError
from splitbrain.harness.core.failures import FAILURES
from splitbrain.harness.core.protocols.containers import SPLIT_TROUBLE
from splitbrain.harness.core.secrets.masking import register_secrets
from splitbrain.harness.core.settings import defaults
from splitbrain.harness.core.verdicts.verdict import Reason, join_reasons
from splitbrain.harness.experiments import single_run
from splitbrain.harness.experiments.assessment import playing, stage
from splitbrain.harness.run.planning.setup import Setup
from splitbrain.harness.run.preparation import facts
from splitbrain.harness.run.supervise import ProcessExit
from splitbrain.nemeses.schedule.node_selectors import resolve_selector
from splitbrain.targets.etcd import Etcd
from splitbrain.targets.program import Program
from splitbrain.targets.redis import Redis
from tests.harness.experiments.assessment import imitated_assessment
from tests.harness.experiments.assessment.imitated_assessment import (
    ALONE,
    BROKEN,
    COMPLETE_RUN,
    COPY,
    HEALTHY,
    LIST_POSSIBLE_SCHEDULES,
    LOSS,
    ROWS,
    RUNNING,
    SINGLE_SERVER_ROWS,
    list_copies,
    list_played,
    read_omissions,
    read_results,
)
from tests.harness.gated_project import IN_MEMORY, NODES

project = imitated_assessment.project


@pytest.fixture
def with_cache(project, monkeypatch):
    project.seen["n4"] = Container(name="shop_cache_1", service="cache", processes=(("redis-server",),), ports=(6379,))
    project.nodes.append(Node("n4", 3, label="shop_cache_1"))
    project.cache_survey = Survey(cache='save ""')
    monkeypatch.setattr(Redis, "survey", lambda *_: project.cache_survey)
    project.outcomes["redis", "primary-kill"] = LOSS


@pytest.mark.costly
@pytest.mark.parametrize(
    ("words", "played"),
    [
        (COPY, [*ROWS, "default"]),
        (RUNNING, [*ROWS[:-2], "default"]),
        ([*RUNNING, "--nemesis", "assess,primary-freeze"], ["primary-freeze"]),
        pytest.param([*COPY, "--nemesis", "power-cut,primary-kill"], ["primary-kill", "power-cut"], marks=pytest.mark.costly),
        ([*COPY, "--nemesis", "assess,default,power-cut"], ["power-cut", "default"]),
        pytest.param([*COPY, "--nemesis", "assess,-replica-restart"], ROWS[1:], marks=pytest.mark.costly),
        ([*COPY, "--nemesis", "-power-cut"], [*ROWS[:-1], "default"]),
        pytest.param([*COPY, *ALONE], ROWS, marks=pytest.mark.costly),
        pytest.param(["etcd", *COPY, "--nemesis", "assess,default"], [*ROWS, "default"], marks=pytest.mark.costly),
        (["etcd", "--cluster", "docker", *ALONE], ROWS),
        pytest.param([*COPY, "--nemesis", "assess,-stop"], ROWS[2:], marks=pytest.mark.costly),
        ([*COPY, "--nemesis", "default"], ["default"]),
        ([*COPY, "--time-limit", "30"], ["default"]),
        ([*COPY, "--schedule", "kill-all"], [""]),
        (["etcd", *COPY], [*ROWS, "default"]),
        (["etcd", *RUNNING], [*ROWS[:-2], "default"]),
        (["etcd", *COPY, "--nemesis", "none"], [""]),
        ([*COPY, "--nemesis", "none"], [""]),
        (["stored.toml"], ["default"]),
    ],
)
def test_what_each_command_plays(project, monkeypatch, words, played):
    monkeypatch.setattr(Setup, "list_possible_schedules", LIST_POSSIBLE_SCHEDULES)
    Path("stored.toml").write_text('target = "etcd"\ncompose = "shop"\nnemesis = ["default"]\nround_limit = 300')
    assert main(["run", *words]) == 0
    assert list_played(project) == played
    assert len([path for path in Path("store").iterdir() if path.is_dir() and not path.is_symlink()]) == 1


@pytest.mark.costly
@pytest.mark.parametrize(
    "words", [pytest.param(COPY, marks=pytest.mark.costly), RUNNING, [*COPY, "--nemesis", "assess,-stop"], [*COPY, "--stop-on-anomaly"]]
)
def test_each_declared_failure_is_either_played_or_listed(project, capsys, words):
    project.outcomes = {"primary-kill": LOSS}
    main(["run", *words, "--details"])
    parts = [*read_results()["assessment"], *read_results()["assessed"]["not_played"]]
    rows = [part for part in parts if part["failure"] != "episodes"]
    assert sorted(row["failure"] for row in rows) == sorted({failure.name for failure in FAILURES if not failure.needs_hosts} - {"apply"})
    printed = capsys.readouterr().out
    assert all(row["says"] in printed or row["failure"] in printed for row in rows)


def test_a_running_project_gets_only_the_plainest_failures_without_naming_them():
    unasked = [failure.name for failure in FAILURES if not failure.copy_only and not failure.must_be_named]
    assert unasked == ["replica-restart", "primary-stop", "primary-kill", "primary-isolation", "controller-kill"]


def test_each_row_has_one_fault_and_a_load_that_counts_losses(project):
    main(["run", *COPY, "--service", "etcd,web"])
    *rows, episodes = project.setups
    faults = [[line.fault for line in setup.schedule(NODES, services={"web": True}).lines] for setup in rows]
    assert faults == [["stop"], ["stop"], ["kill"], ["partition"], ["pause"], ["power"]]
    assert {(setup.plan.workload, setup.plan.load_style) for setup in rows} == {("set", "row")}
    assert (episodes.plan.workload, episodes.plan.load_style) == ("register", "extended")
    assert episodes.plan.round_limit == defaults.ROUND_LIMIT


@pytest.mark.costly
def test_only_the_episodes_are_traced_and_get_a_fresh_copy_if_that_fails(project, monkeypatch):
    traced = []

    def complete_run(run, imitated=single_run.complete_run):
        end = imitated(run)
        traced.append("point" in run.setup.schedule(NODES).effects)
        if not traced[-1]:
            return end
        (end.folder / "events.jsonl").write_text('{"time": 0, "event": "traced-start-failed", "says": "sudo failed"}\n')
        return single_run.RunEnd(end.folder, None, 254)

    monkeypatch.setattr(single_run, "complete_run", complete_run)
    assert main(["run", *COPY]) == 0
    assert traced == [*(False for _ in ROWS), True, False] and project.started == 2


def test_stop_on_anomaly_ends_after_the_row(project):
    project.outcomes = {"primary-stop": LOSS}
    assert main(["run", *COPY, "--stop-on-anomaly"]) == 1
    assert (list_played(project), list(read_omissions())) == (ROWS[:2], [*ROWS[2:], "episodes"])


def test_a_finding_of_the_episodes_fails_the_run(project):
    project.outcomes = {"": LOSS}
    assert main(["run", *COPY]) == 1


def test_rows_finish_without_time_for_episodes(project, monkeypatch):
    monkeypatch.setattr(defaults, "ROUND_LIMIT", 1.0)
    assert main(["run", *COPY]) == 0
    assert (list_played(project), list(read_omissions())) == (ROWS, ["episodes"])


def test_a_broken_node_gets_a_fresh_copy(project):
    project.outcomes = {"replica-restart": BROKEN, "power-cut": BROKEN}
    assert main(["run", *COPY]) == 1
    assert (list_copies(project), project.started) == ([1, 2, 2, 2, 2, 2], 2)


def test_a_broken_node_ends_the_run_on_a_running_project(project):
    project.outcomes = {"replica-restart": BROKEN}
    assert main(["run", *RUNNING]) == 1
    assert (list_played(project), list(read_omissions())) == (ROWS[:1], ROWS[1:])


@pytest.mark.costly
@pytest.mark.parametrize(("place", "played"), [(COPY, ROWS), (RUNNING, ROWS[:2])])
def test_a_row_that_leaves_the_system_unhealthy_is_not_valid(project, place, played):
    project.surveys_after = {"primary-stop": HEALTHY._replace(trouble="n1 has no leader")}
    assert main(["run", *place, *ALONE]) == 2
    assert list_played(project) == played
    row = read_results()["assessment"][1]
    assert (row["failure"], row["valid"], row["lost"]) == ("primary-stop", "unknown", 0)
    assert "n1 has no leader" in row["reasons"][0]["headline"]


@pytest.mark.costly
@pytest.mark.parametrize(("place", "broken", "waits"), [(COPY, "two-primaries", 0), (RUNNING, "two-primaries", 1), (COPY, "stale-read", 1)])
def test_a_copy_that_has_kept_two_primaries_gets_no_further_time(project, monkeypatch, place, broken, waits):
    pauses = []

    def recover(seconds):
        pauses.append(seconds)
        project.survey = HEALTHY

    monkeypatch.setattr(stage, "HEALTH_WAIT_S", 60.0)
    monkeypatch.setattr(stage.clock, "sleep", recover)
    project.outcomes = {"primary-stop": {"valid": False, "counts": {broken: 1}, "broken": [broken]}}
    project.surveys_after = {"primary-stop": HEALTHY._replace(trouble=f"n1 and n2 {SPLIT_TROUBLE}")}
    assert main(["run", *place, *ALONE]) == 1
    assert (len(pauses), project.started) == (waits, 2 - waits)


@pytest.mark.costly
def test_two_primaries_that_remain_can_be_accepted(project):
    project.outcomes = {"primary-stop": {"valid": False, "counts": {"two-primaries": 1}, "broken": ["two-primaries"]}}
    project.surveys_after = {"primary-stop": HEALTHY._replace(trouble=f"n1 and n2 {SPLIT_TROUBLE}")}
    assert main(["run", *COPY, *ALONE]) == 1
    Path("accept.toml").write_text(f'accept."{read_results()["assessment"][1]["findings"][0]["name"]}" = "known"')
    assert main(["run", *COPY, *ALONE, "--accept", "accept.toml"]) == 0


def test_who_accepts_a_loss_still_hears_that_the_system_stayed_unhealthy(project):
    project.outcomes = {"primary-stop": LOSS}
    project.surveys_after = {"primary-stop": HEALTHY._replace(trouble="n1 has no leader")}
    Path("accept.toml").write_text('accept."lost-write: primary-stop in shop_n" = "known"')
    assert main(["run", *COPY, *ALONE, "--accept", "accept.toml"]) == 2


def test_an_undecided_recovery_keeps_its_row_and_its_log_line(project, capsys):
    reasons = [Reason("recovery-undecided", "n3 did not recover in time", "LAST LINE")]
    project.outcomes = {"replica-restart": {"valid": "unknown", "reason": join_reasons(reasons), "reasons": reasons}}
    project.surveys_after = {"replica-restart": HEALTHY._replace(trouble="n3 is gone")}
    assert main(["run", *COPY, *ALONE]) == 2
    assert [reason["code"] for reason in read_results()["assessment"][0]["reasons"]] == ["recovery-undecided", "stayed-unhealthy"]
    assert "LAST LINE" in capsys.readouterr().out


def test_the_rows_so_far_survive_a_fresh_copy_that_fails(project):
    project.outcomes, project.max_starts = {"primary-stop": BROKEN}, 1
    assert main(["run", *COPY]) == 1
    assert "disk is full" in read_omissions()["power-cut"]


@pytest.mark.costly
@pytest.mark.parametrize(("command", "copies"), [("--name=n1", [1] * len(ROWS)), ("--first", [1, 1, 2, 2, 2, 2])])
def test_a_new_primary_with_other_settings_gets_a_fresh_copy(project, command, copies):
    for node in NODES:
        project.seen[node] = replace(project.seen[node], command=("etcd", command if node == "n1" else f"--name={node}"))
    project.surveys_after = {"primary-stop": Survey(roles={"n1": "replica", "n2": "primary", "n3": "replica"})}
    assert main(["run", *COPY, *ALONE]) == 0
    assert list_copies(project) == copies


@pytest.mark.parametrize("words", [[], ALONE])
def test_the_gate_holds_for_an_assessment(project, words):
    project.fresh_survey = IN_MEMORY
    main(["run", *RUNNING, *words])
    assert set(list_played(project)) - {"default"} == {"primary-isolation"}
    assert "only in memory" in read_omissions()["primary-kill"]


def test_naming_a_row_does_not_open_the_gate(project):
    project.fresh_survey = IN_MEMORY
    main(["run", *RUNNING, "--nemesis", "assess,primary-kill,primary-freeze"])
    assert list_played(project) == ["primary-freeze"]


def test_data_that_arrives_between_rows_is_protected(project):
    project.surveys_after = {"replica-restart": IN_MEMORY}
    main(["run", *RUNNING, *ALONE])
    assert list_played(project) == ["replica-restart", "primary-isolation"]


def test_a_risk_that_appears_between_rows_needs_consent(project):
    project.surveys_after = {"replica-restart": HEALTHY._replace(risk="a subscriber would stop")}
    assert main(["run", *RUNNING]) == 2
    assert list_played(project) == ROWS[:1]


def test_an_unhealthy_system_is_not_assessed(project):
    project.fresh_survey = HEALTHY._replace(trouble="n1 has no leader")
    assert main(["run", "etcd", *RUNNING, *ALONE]) == 254
    assert not project.setups


def test_an_interruption_keeps_the_finished_rows(project):
    project.codes = {"primary-kill": 130}
    assert main(["run", *COPY]) == 130
    assert list_played(project) == ROWS[:3]
    assert (read_results()["valid"], [row["failure"] for row in read_results()["assessment"]]) == ("unknown", ROWS[:2])


@pytest.mark.costly
@pytest.mark.parametrize(("failure", "code", "played"), [("replica-restart", 254, ROWS[:1]), ("primary-kill", 2, ROWS)])
def test_a_run_without_a_verdict(project, failure, code, played):
    project.outcomes = {failure: None}
    assert (main(["run", *COPY]), list_played(project)) == (code, played)


@pytest.mark.costly_after(1)
@pytest.mark.parametrize(("words", "is_lacking", "code"), [([], False, 0), (["--require-faults"], False, 2), ([], True, 2)])
def test_a_fault_that_proves_impossible_gives_no_row(project, words, is_lacking, code):
    lacking = {"faults": {"power": {"possible": False, "lacking": is_lacking, "why": "no loop device"}}}
    project.outcomes = {"power-cut": {"valid": "unknown", "coverage": lacking}}
    assert main(["run", *COPY, *ALONE, *words]) == code
    assert read_omissions() == {"power-cut": "no loop device"}


@pytest.mark.costly_after(1)
@pytest.mark.parametrize("words", [[], ["--require-faults"]])
def test_a_copy_without_disks_spends_no_run_on_a_power_cut(project, words):
    project.disks = {"works": False, "why": "no loop device", "mend": "load the module"}
    assert main(["run", *COPY, *ALONE, *words]) == 2
    assert (list_played(project), read_omissions()) == (ROWS[:-1], {"power-cut": "no loop device; load the module"})


@pytest.mark.costly
@pytest.mark.parametrize(("words", "code"), [([], 0), (["--max-loss", "1s"], 1), (["redis", *ALONE], 1), (["--service", "cache,etcd"], 1)])
def test_when_the_losses_of_a_cache_count(project, with_cache, words, code):
    assert main(["run", *COPY, *words]) == code
    assert [(row["service"], row["lost"]) for row in read_results()["assessment"] if row["lost"]] == [("cache", 7)]


@pytest.mark.costly
def test_a_store_with_default_persistence_is_no_cache(project, with_cache):
    project.cache_survey = Survey()
    assert main(["run", *COPY]) == 1


@pytest.mark.costly
def test_each_service_gets_its_rows_and_its_options(project, with_cache):
    main(["run", *COPY, "-o", "wait=1"])
    assert list_played(project) == [*ROWS, *SINGLE_SERVER_ROWS, "default"]
    assert {(setup.plan.target, "wait" in setup.plan.target_options) for setup in project.setups} == {("etcd", False), ("redis", True)}


def test_an_untestable_service_hides_no_other(project, with_cache):
    project.cache_survey = Survey(trouble="it is out of memory")
    assert main(["run", *COPY, *ALONE]) == 2
    assert list_played(project) == ROWS


def test_a_running_project_with_several_services_needs_a_choice(project, with_cache):
    assert (main(["run", *RUNNING]), project.setups) == (254, [])


@pytest.mark.costly
def test_an_accepted_finding_hides_no_new_one(project):
    project.outcomes = {"primary-kill": LOSS}
    main(["run", *COPY])
    Path("accept.toml").write_text(f'accept."{read_results()["assessment"][2]["findings"][0]["name"]}" = "known"')
    assert main(["run", *COPY, "--accept", "accept.toml"]) == 0
    project.outcomes["power-cut"] = LOSS
    assert main(["run", *COPY, "--accept", "accept.toml"]) == 1


@pytest.mark.parametrize(
    "words",
    [
        ["--nemesis", "default,-power-cut"],
        ["--nemesis", "power-cut,-power-cut"],
        ["--nemesis", "assess,-powercut"],
        ["--nemesis", "assess,kill"],
        [*ALONE, "--time-limit", "9"],
        ["--accept", "none.toml"],
        ["--accept", "a", "--nemesis", "kill"],
    ],
)
def test_a_mistake_is_refused_before_a_copy_starts(project, words):
    assert (main(["run", *COPY, *words]), project.started) == (254, 0)


def fail_second_copy(monkeypatch, project, error):
    def renew(self):
        raise error

    project.outcomes = {"primary-stop": BROKEN}
    monkeypatch.setattr(stage.Stage, "renew", renew)


def test_an_internal_error_costs_no_finding(project, monkeypatch):
    fail_second_copy(monkeypatch, project, RuntimeError("unforeseen"))
    assert main(["run", *COPY]) == 1
    assert "unforeseen" in read_omissions()["power-cut"]
    assert "Traceback" in Path("store/latest/crash.txt").read_text()


@pytest.mark.costly
@pytest.mark.parametrize("source", ["start", "survey"])
def test_no_secret_is_stored(project, monkeypatch, source):
    secret = "Spruce75xQ"
    register_secrets([secret])
    if source == "start":
        fail_second_copy(monkeypatch, project, SetupError(f"the set-up printed {secret}"))
    else:
        project.surveys_after = {"primary-stop": HEALTHY._replace(trouble=f"n1 printed {secret}")}
    main(["run", *COPY])
    stored = "".join(path.read_text() for path in Path("store/latest").glob("*.*"))
    assert "printed" in stored and secret not in stored


def test_an_interruption_counts_even_if_its_run_ends_with_an_error(project, monkeypatch):
    imitated = single_run.complete_run
    monkeypatch.setattr(single_run, "supervise", lambda *_: ProcessExit(254, interrupted=True))
    monkeypatch.setattr(single_run, "complete_run", lambda run: (COMPLETE_RUN if run.setup.plan.failure == ROWS[1] else imitated)(run))
    assert (main(["run", *COPY]), list_played(project), project.started) == (130, ROWS[:1], 1)


@pytest.mark.costly
def test_an_interruption_after_the_last_row_leaves_the_results(project, monkeypatch):
    def finish_folder(*arguments, original=playing.finish_folder):
        signal.raise_signal(signal.SIGINT)
        return original(*arguments)

    monkeypatch.setattr(playing, "finish_folder", finish_folder)
    main(["run", *COPY, *ALONE])
    assert len(read_results()["assessment"]) == len(ROWS)


def test_a_row_that_is_cut_short_ends_the_run_on_a_running_project(project):
    project.outcomes = {"replica-restart": {"valid": "unknown", "cut_short": "the server is nearly out of memory"}}
    assert (main(["run", *RUNNING]), list_played(project)) == (2, ROWS[:1])


def test_a_finding_in_the_last_row_does_not_hide_an_unhealthy_system(project, capsys):
    project.outcomes = {"primary-isolation": LOSS}
    project.surveys_after = {"primary-isolation": HEALTHY._replace(trouble="leaderless")}
    assert main(["run", *RUNNING]) == 1
    assert "leaderless" in capsys.readouterr().out


@pytest.mark.costly_after(1)
@pytest.mark.parametrize(("words", "outcome", "code"), [([], {}, 0), ([], LOSS, 1), ([], {"valid": "unknown"}, 2), (ALONE, {}, 2)])
def test_the_episodes_decide_if_the_gate_withholds_every_row(project, words, outcome, code):
    project.fresh_survey = HEALTHY._replace(holds="7 keys", endangered_by=dict.fromkeys(Consequence, "it would lose them"))
    project.outcomes = {"": outcome}
    assert main(["run", *RUNNING, *words]) == code
    assert not read_results().get("assessment")


@pytest.mark.costly
def test_a_finding_of_the_episodes_spares_the_other_services(project, with_cache):
    project.cache_survey, project.outcomes = Survey(), {"": LOSS}
    assert main(["run", *COPY]) == 1
    assert list_played(project).count("default") == 1
    assert "episodes" in read_omissions()


@pytest.mark.costly
def test_the_plan_at_the_top_is_that_of_the_history_beside_it(project, with_cache):
    main(["run", *COPY, "--max-loss", "0s"])
    plan = tomllib.loads(Path("store/latest/plan.toml").read_text())
    assert (plan["target"], plan["workload"], plan["failure"]) == ("redis", "set", "primary-kill")
    project.setups.clear()
    assert (main(["run", "store/latest/plan.toml"]), list_played(project)) == (1, ["primary-kill"])


def test_the_files_of_a_failed_first_run_are_at_the_top(project):
    project.outcomes = {"replica-restart": None}
    main(["run", *COPY])
    assert Path("store/latest/events.jsonl").is_file()


@pytest.mark.costly
def test_a_search_from_a_row_has_time_for_episodes(project, monkeypatch):
    def start_loop(search, *_):
        plans.append(search.plan)
        raise SetupError("enough")

    plans = []
    main(["run", *RUNNING, *ALONE])
    monkeypatch.setattr(search_command, "SearchLoop", start_loop)
    (row,) = Path("store/latest/parts").glob("*primary-kill*")
    main(["search", str(row), "--yes"])
    assert plans[0].time_limit >= 30 and not plans[0].failure


def test_a_server_that_answers_late_is_not_taken_for_three(project, monkeypatch):
    def refuse(*_):
        raise SetupError("it is loading")

    del project.seen["n2"], project.seen["n3"], project.nodes[1:]
    monkeypatch.setattr(Etcd, "survey", refuse)
    main(["run", "etcd", *COPY, *ALONE])
    assert (list_played(project), read_results()["assessed"]["services"][0]["nodes"]) == (SINGLE_SERVER_ROWS, 1)


@pytest.mark.costly
@pytest.mark.parametrize(("program", "code"), [("gunicorn", 1), ("clickhouse-server", 2)])
def test_only_a_database_makes_its_neighbour_a_cache(project, with_cache, monkeypatch, program, code):
    del project.seen["n2"], project.seen["n3"], project.nodes[1:3]
    project.seen["n1"] = Container(name="shop_n1", service="other", processes=((program,),), ports=(3000,), data_folders=("/data",))
    monkeypatch.setattr("splitbrain.harness.run.preparation.unknown_services._writes_to_own_volume", lambda *_: True)
    assert main(["run", *COPY]) == code


@pytest.mark.costly_after(1)
@pytest.mark.parametrize(
    ("words", "faults"),
    [([], ["stop", "kill", "clients", "power"]), (ALONE, ["stop", "kill", "clients", "power"]), (["--nemesis", "none"], [])],
)
def test_a_client_program_gets_rows_on_the_nodes_with_its_port(project, monkeypatch, words, faults):
    for node in NODES[1:]:
        project.seen[node] = Container(name=f"shop_{node}", processes=(("gunicorn",),), ports=(80,))
    client = type("Client", (Etcd({}).client_class(),), {"status_requests": (), "program": "client", "wants_set_up": False})
    monkeypatch.setattr(Program, "client_class", lambda self: client)
    monkeypatch.setattr(facts, "survey_database", lambda plan: None)
    Path("client").touch(0o755)
    assert main(["run", "--client", "client", "-o", "port=2379", "--workload", "set", *COPY, *words]) == 0
    assert [fault for setup in project.setups if setup.plan.failure for fault in setup.design_failure().faults] == faults


def test_a_broken_neighbour_ends_the_run_on_a_running_project(project):
    project.outcomes = {"replica-restart": {"broken_containers": {"shop_web_1": "it has exited"}}}
    assert (main(["run", *RUNNING]), list_played(project)) == (2, ROWS[:1])


def test_a_loss_that_may_include_the_set_up_gets_a_fresh_copy(project):
    project.outcomes = {"primary-kill": LOSS}
    main(["run", *COPY, "--set-up", "true"])
    assert list_copies(project) == [1, 1, 1, 2, 2, 2]


@pytest.mark.costly
def test_a_service_that_the_rows_of_another_have_harmed_gets_a_fresh_copy(project, with_cache, monkeypatch):
    def survey(*_):
        return Survey(trouble="it is stuck") if project.setups and project.started == 1 else project.cache_survey

    monkeypatch.setattr(Redis, "survey", survey)
    assert main(["run", *COPY, *ALONE]) == 0
    assert list_copies(project) == [1] * len(ROWS) + [2] * len(SINGLE_SERVER_ROWS)


@pytest.mark.costly
def test_the_services_share_the_time_for_episodes(project, with_cache):
    project.cache_survey, project.outcomes = Survey(), {}
    main(["run", *COPY, "--nemesis", "assess,default"])  # one of them is a single server
    first, _ = [setup.plan for setup in project.setups if not setup.plan.failure]
    assert first.round_limit <= defaults.ROUND_LIMIT / 2


def test_a_server_that_has_vanished_ends_the_run_on_a_running_project(project, monkeypatch):
    def complete_run(run, imitated=single_run.complete_run):
        project.seen["n3"] = Container(name="shop_n3", processes=(("sleep",),))
        return imitated(run)

    monkeypatch.setattr(single_run, "complete_run", complete_run)
    assert (main(["run", *RUNNING]), list_played(project)) == (2, ROWS[:1])


def test_a_violation_stands_even_if_its_fault_was_left_out(project):
    project.outcomes = {"power-cut": LOSS | {"coverage": {"faults": {"power": {"possible": False, "why": "no loop device"}}}}}
    assert main(["run", *COPY]) == 1


def test_a_node_that_stores_nothing_is_no_replica(project):
    project.fresh_survey = HEALTHY._replace(without_data=("n3",))
    main(["run", *COPY, *ALONE])
    (line,) = project.setups[0].schedule(NODES, known=list_node_aliases(project.nodes)).lines
    view = View(NODES, {}, AsyncMock(return_value=["n1"]), Random(1), 1.0)
    assert [asyncio.run(resolve_selector(line.target, view)) for _ in range(10)] == [["n2"]] * 10
    assert read_results()["assessed"]["services"][0]["nodes"] == 2


@pytest.mark.costly
@pytest.mark.parametrize(("other_reason", "code"), [("loss-accepted", 0), ("not-healed", 2)])
def test_only_real_doubts_about_short_episodes_count(project, capsys, other_reason, code):
    reasons = [Reason(other_reason, "OTHER"), Reason("fault-not-tested", "UNPLAYED")]
    project.outcomes = {"": {"valid": "unknown", "reason": join_reasons(reasons), "reasons": reasons}}
    assert main(["run", *COPY]) == code
    if code:
        printed = capsys.readouterr().out
        assert "OTHER" in printed
        assert "UNPLAYED" not in printed
