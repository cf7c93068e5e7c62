"""Shrinking a run whose faults follow the primary: by episodes first, and then by their lines."""

import json
import math
from itertools import combinations
from pathlib import Path

import pytest
import tomli_w

from splitbrain.harness.core.verdicts.verdict import Episode, Example, Happened
from splitbrain.harness.experiments.batch import ChildResult
from splitbrain.harness.experiments.reductions import EpisodeCase, ShrinkCase, list_case_faults
from splitbrain.harness.experiments.relative_cases import SOURCE_FILE, list_relative_cases, read_source, read_written_case
from splitbrain.harness.experiments.relative_lines import name_numbered_lines, remove_lines
from splitbrain.harness.experiments.shrink_run import Attempt, RunShrinker, write_case_schedule
from splitbrain.harness.run.planning.setup import set_up
from splitbrain.harness.store.plan import Plan
from splitbrain.harness.store.results import Results
from tests.harness.fault_histories import make_fault_history

S = 1_000_000_000
LAG = {"name": "lag", "at": "0s", "fault": "partition", "target": "one of others of primary", "for": "4T", "until": "crash begins"}
OLD = {"name": "old", "when": "lag begins", "after": "1T", "fault": "pause", "target": "primary of others of lag", "for": "3T"}
CRASH = {"name": "crash", "when": "old begins", "fault": "kill", "target": "others of lag and old", "for": "0.1T"}
EPISODES = {"first": [LAG | {"until": []}], "second": [LAG, OLD, CRASH], "third": [OLD | {"when": "primary-changed", "target": "one"}]}


def write_run(folder, *suspects, measured=None):
    """Store a run that played three episodes for 3 s each. Return its schedule, and results that suspect some of them."""
    for name, lines in EPISODES.items():
        (folder / f"{name}.toml").write_text(tomli_w.dumps({"line": lines}))
    (folder / "all.toml").write_text(tomli_w.dumps({"episode": [{"schedule": f"{name}.toml"} for name in EPISODES]}))
    starts = {name: 3.0 * number for number, name in enumerate(EPISODES, 1)}
    events = [{"time": int(start * S), "event": "episode", "name": name} for name, start in starts.items()]
    events += [{"time": 12 * S, "event": "phase", "phase": "heal"}]
    events += [{"time": 13 * S, "event": "episodes", "measured_failover_s": measured}] if measured else []
    (folder / "events.jsonl").write_text("".join(json.dumps(event) + "\n" for event in events))
    happened = Happened(episodes=[Episode(name, starts[name], None, []) for name in suspects])
    return str(folder / "all.toml"), folder, Results(1, "", False, example=Example("stale-read", (7.0, 8.0), happened=happened))


def list_names(case):
    return [episode.name for episode in case.episodes]


def test_the_suspected_episode_comes_first_with_the_measured_failover_time(tmp_path):
    cases = [each.case for each in list_relative_cases(Plan("etcd"), *write_run(tmp_path, "second", measured=0.4), "stale-read")]
    assert list(map(list_names, cases)) == [["second"], ["first", "second"], ["first", "second", "third"]]
    assert [case.plan.time_limit for case in cases] == [12, 24, 30] and cases[0].plan.target_options == {"T": 0.4}


@pytest.mark.parametrize("text", ["", "line = 3", "[[episode]]", '[[line]]\nfault = "command"', "[mix]"])
def test_a_schedule_that_cannot_be_followed_gives_no_relative_case(tmp_path, text):
    schedule, folder, results = write_run(tmp_path, "second")
    Path(schedule).write_text(text) if text else Path(schedule).unlink()
    assert list_relative_cases(Plan("etcd"), schedule, folder, results, "stale-read") == []


def test_the_lines_of_a_search_around_the_violation_come_first(tmp_path, monkeypatch):
    early = {"name": "early", "at": "0s", "fault": "kill", "target": "primary", "for": "1s"}
    late = {"when": "early done", "after": "5s", "fault": "pause", "target": "primary", "for": "2s"}
    (tmp_path / SOURCE_FILE).write_text(tomli_w.dumps({"drawn": True, "line": [early, late]}))
    history = make_fault_history(("kill", ["n1"], 0, 1, {"line": 0}), ("pause", ["n2"], 6, 8, {"line": 1}))
    monkeypatch.setattr("splitbrain.harness.experiments.relative_cases.read_history", lambda _: history)
    results = Results(1, "", False, example=Example("stale-read", (7.0, 8.0)))
    nearby, whole = list_relative_cases(Plan("etcd"), "gone.toml", tmp_path, results, "stale-read")
    assert nearby.case.lines == [{"at": "0s", "fault": "pause", "target": "primary", "for": "2s"}] and whole.case.lines == [early, late]


def test_a_line_takes_the_place_of_the_one_that_it_waited_for():
    old, crash = remove_lines([LAG, OLD, CRASH], [0])
    assert old == {"name": "old", "at": "0s", "fault": "pause", "target": "primary", "for": "3T"} and crash["target"] == "others of old"
    lag, crash = remove_lines([LAG, OLD, CRASH], [1])
    assert (lag, crash["when"], crash["after"], crash["target"]) == (LAG, "lag begins", "1T", "others of lag and primary")
    assert "until" not in remove_lines([LAG, OLD, CRASH], [2])[0]


def test_a_deadline_goes_with_its_trigger():
    once = {"name": "first", "at": "0s", "fault": "kill"}
    recurring = {"name": "first", "every": "2s", "until": "8s", "fault": "kill"}
    second = {"when": "first ends", "until": ["10s", "primary-changed"], "fault": "pause"}
    assert remove_lines([once, second], [0]) == [{"at": "0s", "until": "primary-changed", "fault": "pause"}]
    assert remove_lines([recurring, second], [0]) == [{"every": "2s", "until": ["8s", "primary-changed"], "fault": "pause"}]


def test_a_point_goes_with_the_fault_that_arms_it_but_a_log_line_is_only_text():
    armed = {"name": "hit", "when": "after log 'elected' since lag begins within 2s", "fault": "kill"}
    quoting = {"when": "after log 'lag begins on lag'", "fault": "kill"}
    assert remove_lines([LAG, armed, quoting], [0]) == [quoting]


def test_numbered_references_survive_a_removal():
    lines = name_numbered_lines([{"at": 0, "fault": "kill"}, {"at": 1, "fault": "pause"}, {"when": "line 2 ends", "fault": "kill"}])
    assert remove_lines(lines, [0]) == [{"at": 1, "fault": "pause", "name": "line-2"}, {"when": "line-2 ends", "fault": "kill"}]


@pytest.mark.slow
@pytest.mark.parametrize("episode", read_source("default").episodes.values(), ids=lambda episode: episode.name)
def test_every_part_of_a_shipped_episode_is_a_valid_episode(tmp_path, episode):
    count, path = len(episode.lines), tmp_path / "schedule.toml"
    parts = [remove_lines(episode.lines, gone) for size in range(count) for gone in combinations(range(count), size)]
    episodes = [EpisodeCase(f"part{number}", lines) for number, lines in enumerate(parts) if lines]
    write_case_schedule(ShrinkCase(Plan("etcd"), [], episodes, True), path)
    assert set_up(Plan("etcd", schedule=str(path))).schedule(["n1", "n2", "n3"]).episodes == [each.name for each in episodes]


@pytest.mark.parametrize(("suspect", "most_runs"), [("second", 14), ("third", 21)])
def test_a_run_is_reduced_to_the_faults_that_matter(tmp_path, suspect, most_runs):
    shrinker, runs = RunShrinker("stale-read", tmp_path, 1, math.inf, print), []

    def run_attempts(case, count, before):
        runs.append(case)
        return [Attempt({"pause", "kill"} <= {line["fault"] for each in case.episodes if each.name == "second" for line in each.lines}, 1)]

    shrinker.run_attempts = run_attempts
    start = shrinker.find_relative_case(list_relative_cases(Plan("etcd"), *write_run(tmp_path, suspect), "stale-read"))
    shrunk, confirmed = shrinker.confirm(shrinker.minimize(start, 3))
    assert list_case_faults(shrunk) == [
        "again and again, from the episode second:",
        "  pause of primary (old), at 0s, for 3T",
        "  kill of others of old (crash), when old begins, for 0.1T",
    ]
    assert confirmed.rate == (5, 5) and len(runs) <= most_runs


def test_episodes_are_not_written_through_a_link(tmp_path):
    (tmp_path / "mine").mkdir()
    (tmp_path / "schedule-episodes").symlink_to(tmp_path / "mine")
    write_case_schedule(ShrinkCase(Plan("etcd"), [], [EpisodeCase("a", [LAG])], True), tmp_path / "schedule.toml")
    assert not list((tmp_path / "mine").iterdir()) and (tmp_path / "schedule-episodes" / "a.toml").is_file()


@pytest.mark.parametrize("episodes", [[], [EpisodeCase("second", [LAG, OLD, CRASH])]])
def test_a_written_case_is_read_back_so_that_a_search_can_resume(tmp_path, episodes):
    case = ShrinkCase(Plan("etcd"), [{"every": "2T", "fault": "reset", "target": "one"}], episodes, True)
    write_case_schedule(case, tmp_path / "lost-write.toml")
    assert read_written_case(case.plan, tmp_path / "lost-write.toml") == case


def test_no_neighbour_stands_in_for_a_suspect_that_the_schedule_no_longer_has(tmp_path):
    schedule, folder, results = write_run(tmp_path, "second")
    Path(schedule).write_text(tomli_w.dumps({"episode": [{"schedule": "first.toml"}, {"schedule": "third.toml"}]}))
    (only,) = list_relative_cases(Plan("etcd"), schedule, folder, results, "stale-read")
    assert list_names(only.case) == ["first", "third"]


def test_a_finding_inside_the_nodes_does_not_cut_short_the_runs_that_look_for_another_anomaly(tmp_path, monkeypatch):
    plans = []

    def run(plan, html, confirmed):
        plans.append(plan)
        counts = {"failed-assertion": 1} if plan.stop_on_anomaly else {"failed-assertion": 2, "stale-read": 1}
        return ChildResult(1, {"valid": False, "counts": counts}, "")

    monkeypatch.setattr("splitbrain.harness.experiments.shrink_run.run_in_subprocess", run)
    for anomaly, stops in (("stale-read", [True, False, False]), ("failed-assertion", [True, True])):
        plans.clear()
        shrinker = RunShrinker(anomaly, tmp_path, 1, math.inf, print)
        assert shrinker.measure_baseline(ShrinkCase(Plan("etcd"), [LAG]), 2).rate == (2, 2)
        assert [plan.stop_on_anomaly for plan in plans] == stops


@pytest.mark.parametrize(("outcomes", "misses"), [([True], 2), ([False, True], 4)])
def test_an_anomaly_that_was_missed_before_needs_more_misses_to_reject_a_variant(tmp_path, outcomes, misses):
    shrinker, shows, said = RunShrinker("stale-read", tmp_path, 1, math.inf, print), iter(outcomes), []
    shrinker.say, shrinker.run_attempts = said.append, lambda case, count, before: [Attempt(next(shows, False), 1)]
    assert shrinker.reproduces(ShrinkCase(Plan("etcd"), [LAG, OLD], is_relative=True), "both")
    assert not shrinker.reproduces(ShrinkCase(Plan("etcd"), [LAG], is_relative=True), "no pause")
    assert said[-1] == f"not reproduced (0 of {misses}): no pause"
