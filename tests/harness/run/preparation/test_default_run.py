"""The one default: which faults it has, how long it lasts, and how it is repeated. No container is started."""

import asyncio
import json
import shlex

import pytest

import splitbrain as sb
from splitbrain.harness.cli.commands import look_command, run_command
from splitbrain.harness.cli.main import main
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.events.codec import decode_event
from splitbrain.harness.core.events.faults import EpisodeBegan
from splitbrain.harness.core.events.load import WritesSampled
from splitbrain.harness.core.events.run import EarlyViolation
from splitbrain.harness.core.nemesis import fault_gate
from splitbrain.harness.core.nemesis.schedule import ScheduleCluster, ScheduleRequest
from splitbrain.harness.core.protocols.containers import DEFAULT_FAULTS, Survey
from splitbrain.harness.core.records.write_samples import WriteSample
from splitbrain.harness.core.settings import defaults, registry
from splitbrain.harness.experiments import single_run
from splitbrain.harness.run.progress import early_end
from splitbrain.harness.run.progress.episode_round import shows_lost_write
from splitbrain.harness.run.progress.live import LiveView
from splitbrain.harness.store.plan import Plan
from splitbrain.nemeses.schedule import driver
from testkit import virtual_time
from testkit.checkers.histories_availability import SimulatedRun
from tests.harness.gated_project import IN_MEMORY, imitate_project
from tests.harness.lagging_database import PlainTarget
from tests.harness.run.failing_over import run_faults

pytestmark = pytest.mark.usefixtures("every_fault_allowed")

EPISODES = ["first", "second", "third"]


class WithoutPrimary(PlainTarget):
    steps_down_s = 0.0


@pytest.fixture
def project(tmp_path, monkeypatch):
    project = imitate_project(tmp_path, monkeypatch)
    project.survey = Survey(faults=DEFAULT_FAULTS, schedule="abandoned-primary")

    def run_plan(plan, *_):
        single_run.run_plan(plan)
        return 0

    monkeypatch.setattr(run_command, "run_and_report", run_plan)
    return project


def run(project, words):
    assert main(["run", *shlex.split(words)]) == 0
    return project.driver


def test_a_run_without_a_target_and_its_equivalent_command_play_the_episodes_of_the_default(project, capsys):
    bare = run(project, "--compose shop --nemesis default")
    equivalent = capsys.readouterr().err.partition("splitbrain run ")[2].splitlines()[0]
    assert bare.episodes[0] == "isolate-primary" and bare.is_single_round
    for words in (equivalent, "etcd --compose shop --nemesis default"):
        other = run(project, words)
        assert (other.episodes, other.time_limit_s) == (bare.episodes, defaults.ROUND_LIMIT)


@pytest.mark.costly_after(1)
@pytest.mark.parametrize(
    "words", ["--time-limit 30", "--nemesis kill", "--nemesis default,kill", "--schedule default", "etcd --nemesis none", "old.toml"]
)
def test_other_runs_keep_their_duration(project, words, tmp_path):
    (tmp_path / "old.toml").write_text('target = "etcd"\nnemesis = ["default"]')
    made = run(project, f"{words} --compose shop")
    assert (made.time_limit_s, made.is_single_round) == (30, False)
    assert bool(made.lines) is ("none" not in words)


@pytest.mark.costly
def test_a_replay_lasts_as_long_as_the_episodes_did(project):
    run(project, "--compose shop --nemesis default")
    folder = project.store_run()
    events = [
        {"time": 5 * 10**9, "event": "phase", "phase": "fault"},
        {"time": 6 * 10**9, "event": "episode", "name": "isolate-primary", "T": 1},
        {"time": 95 * 10**9, "event": "phase", "phase": "heal"},
    ]
    (folder / "events.jsonl").write_text("".join(json.dumps(event) + "\n" for event in events))
    assert run(project, str(folder)).time_limit_s == 90
    assert run(project, f"{folder}/plan.toml").is_single_round
    assert run(project, f"{folder}/plan.toml --time-limit 7").time_limit_s == 7
    (folder / "events.jsonl").write_text("".join(json.dumps(event) + "\n" for event in events[:-1]))  # the run was killed
    assert run(project, str(folder)).time_limit_s == defaults.ROUND_LIMIT


def test_a_running_system_is_not_killed_if_its_survey_omits_that(project):
    project.survey = Survey(faults=("partition", "pause"))
    run(project, "--compose shop --nemesis default")
    assert "partition" in project.injected and project.injected.isdisjoint({"kill", "stop", "restart", "rolling"})


def test_no_episode_waits_for_a_failover_that_nothing_would_make(project):
    project.survey = Survey(fails_over=False)
    assert "isolate-primary" not in run(project, "--compose shop --nemesis default").episodes
    assert project.injected


def test_look_offers_the_assessment_and_no_command_that_damages_existing_files(project, capsys, monkeypatch):
    monkeypatch.setattr(look_command, "probe_possible_faults", lambda *_: None)
    monkeypatch.setattr(fault_gate, "list_registered", registry.list_registered)  # without the imitation's own fault
    project.survey = IN_MEMORY
    assert main(["look", "--compose", "shop", "--details"]) == 0
    *risky, usual = [line for line in capsys.readouterr().out.splitlines() if "splitbrain run " in line]
    assert usual.split() == ["splitbrain", "run", "--compose", "shop"]
    assert "kill" in str(risky) and "bit_flip" not in str(risky)


def test_a_fault_can_be_taken_out_of_the_default(project, capsys):
    assert run(project, "--compose shop --nemesis default,-kill").is_single_round
    assert "pause" in project.injected and "kill" not in project.injected
    assert "--nemesis default,-kill" in capsys.readouterr().err


@pytest.mark.parametrize("nemesis", ["-kill", "default,-kil", "default,kill,-kill", "default,-"])
def test_an_exclusion_that_would_do_nothing_is_refused(project, nemesis):
    with pytest.raises(UsageError):
        project.run(nemesis=[nemesis])


def test_a_short_round_still_reaches_every_other_service():
    services = dict.fromkeys(("web", "cache", "proxy", "worker", "queue"), True)
    request = ScheduleRequest(1.0, 30, 10, 1, ["default"], round_limit_s=300)
    lines = [line for line in driver.ScheduleDriver(request, ScheduleCluster(["n1"], services=services)).lines if "role:" in line.target]
    assert len({line.target for line in lines if line.at[0] < 30}) == len(services)
    assert lines[-1].at[0] > 250


@pytest.fixture
def play_round(tmp_path, monkeypatch):
    """Return a function that plays three episodes of 2 s in virtual time, and returns the events, their summary and the seconds taken."""
    for name in EPISODES:
        (tmp_path / f"{name}.toml").write_text('[[line]]\nat = 0\nfault = "partition"\ntarget = "n3"\nfor = 2')
    (tmp_path / "default.toml").write_text("".join(f'[[episode]]\nschedule = "{name}.toml"\n' for name in EPISODES))
    monkeypatch.setattr(driver, "SHIPPED_FOLDER", tmp_path)

    def play(limit_s, violation_at_s=1e6):
        async def wait_for_violation(*_):
            await asyncio.sleep(violation_at_s)
            return EarlyViolation("lost-write")

        monkeypatch.setattr(early_end, "wait_for_violation", wait_for_violation)
        _, events = virtual_time.run(lambda: run_faults(tmp_path, WithoutPrimary, nemesis=["default"], time_limit=1, round_limit=limit_s))
        begins = {event["phase"]: event["time"] / 1e9 for event in events if event["event"] == "phase"}
        return events, next(event for event in events if event["event"] == "episodes"), begins["heal"] - begins["fault"]

    return play


def test_the_faults_end_when_each_episode_was_played_and_the_progress_is_shown(play_round, capsys):
    events, summary, seconds = play_round(300)
    assert summary["played"] == EPISODES and 6 < seconds < 10
    view = LiveView(Plan("plain"), text_only=True)
    for event in events:
        view.on_event(decode_event(event))
    assert "3 of 3" in capsys.readouterr().out


def test_the_faults_end_at_the_limit_of_the_round(play_round):
    _, summary, seconds = play_round(4)
    assert seconds == pytest.approx(4, abs=0.2)
    assert summary["unplayed"] == EPISODES[1:] and summary["needed_s"] > 4


def test_the_episode_in_which_a_violation_is_confirmed_is_completed_and_is_the_last(play_round):
    _, summary, seconds = play_round(300, violation_at_s=1)
    assert summary["played"] == EPISODES[:1] and seconds > 2
    assert "needed_s" not in summary


@pytest.mark.parametrize(("missing", "is_complete", "is_lost"), [([2], True, True), ([2], False, False), ([4], True, False)])
def test_a_sample_ends_the_round_only_if_lag_cannot_explain_it(missing, is_complete, is_lost):
    assert shows_lost_write(WritesSampled(WriteSample(0, 0, [1, 3], missing, is_complete))) is is_lost


@pytest.mark.slow
def test_a_valid_verdict_explains_a_round_that_ended_at_an_unconfirmed_loss(play_round, monkeypatch, tmp_path):
    monkeypatch.setattr(WithoutPrimary, "passive_reads", True)
    monkeypatch.setattr(early_end, "shows_lost_write", lambda event: isinstance(event, EpisodeBegan))
    _, summary, _ = play_round(300)
    assert summary["played"] == EPISODES[:1] and 10 <= summary["needed_s"] < 300
    stored = SimulatedRun().inject("pause", 5, 7, nodes=["n3"], episode="first").add_load(lambda *_: None)
    stored.events.append(summary)
    verdict = sb.check(stored.store(tmp_path / "stored"))
    text = " ".join(str(verdict).split())
    assert verdict.results.valid is True
    assert "stopped early" in text and summary["suspicion"] in text and f"--time-limit {summary['needed_s']}" in text
