"""Tests of episodes: how they are read, and how they are played against a model of a system with elections, in virtual time."""

from itertools import pairwise
from random import Random

import msgspec
import pytest

from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.events.faults import Mechanism
from splitbrain.harness.core.nemesis.fault import View
from splitbrain.harness.core.nemesis.schedule import EpisodeStage
from splitbrain.harness.core.op import FAIL, OK, Op
from splitbrain.harness.report.episodes import describe_episodes
from splitbrain.nemeses.schedule.node_selectors import resolve_selector
from splitbrain.nemeses.schedule.tempo import WriteMeter
from testkit.harness.stored_events import to_pair
from tests.checkers.coverage_runs import check_coverage, log_with_enough_ops
from tests.nemeses.model_system import ModelSystem
from tests.nemeses.played_episodes import play
from tests.nemeses.schedule_drivers import S, default, driver

NODES = ["n1", "n2", "n3"]
ISOLATE = '[[episode]]\nschedule = "isolate-primary"\n'
PAUSE = '[[episode]]\nschedule = "pause-primary"\n'


def test_an_episode_ends_soon_after_the_failover_and_the_next_follows(tmp_path):
    made = driver(tmp_path, ISOLATE + PAUSE, failover_s=1.0, time_limit_s=7.0)
    faults, _, summary = play(tmp_path, made, ModelSystem(0.7))
    (cut_s, *cut), (healed_s, _, _), (paused_s, *pause) = faults[:3]
    assert cut == ["partition", "isolate-primary"] and pause == ["pause", "pause-primary"]
    assert 0.7 + 0.5 <= healed_s - cut_s <= 0.7 + 0.8 + 0.01  # the failover and the linger
    assert 0.3 <= paused_s - healed_s < 0.6
    assert summary["played"][:3] == ["isolate-primary", "pause-primary", "isolate-primary"] and not summary["unplayed"]


@pytest.mark.costly
@pytest.mark.parametrize("delayed", ["demotion_s", "sick_s"])
@pytest.mark.parametrize(("takes_s", "least_s", "most_s"), [(9.0, 9.0, 12.5), (100.0, 20.0, 23.1)])
def test_the_next_episode_waits_for_the_demotion_and_for_writes_but_not_for_ever(tmp_path, delayed, takes_s, least_s, most_s):
    made = driver(tmp_path, ISOLATE, failover_s=1.0, time_limit_s=26.0)
    faults, _, _ = play(tmp_path, made, ModelSystem(0.7, **{delayed: takes_s}))
    assert least_s <= faults[2][0] - faults[1][0] <= most_s


@pytest.mark.parametrize(("linger", "lasts_s"), [("1s", 1.5), ("9s", 3.0)])
def test_a_fault_lingers_but_not_beyond_its_duration(tmp_path, linger, lasts_s):
    line = f'[[line]]\nat = 0\nfault = "partition"\ntarget = "primary"\nfor = "3s"\nuntil = "primary-changed"\nlinger = "{linger}"\n'
    (tmp_path / "mine.toml").write_text(line)
    faults, _, _ = play(tmp_path, driver(tmp_path, '[[episode]]\nschedule = "mine.toml"\n', time_limit_s=4.0), ModelSystem(0.5))
    assert (faults[1][0] - faults[0][0], faults[1][1]) == (pytest.approx(lasts_s, abs=0.02), "heal")


@pytest.mark.parametrize("episode", ["chase-primaries", "stale-candidate"])
def test_a_slow_failover_does_not_prolong_the_wait_for_slow_links(tmp_path, episode):
    made = driver(tmp_path, f'[[episode]]\nschedule = "{episode}"\n', failover_s=20.0, time_limit_s=10.0)
    faults, _, _ = play(tmp_path, made, ModelSystem(20.0))
    (slowed_s, _, _), (cut_s, _, _) = faults[:2]
    assert cut_s - slowed_s == pytest.approx(2.0, abs=0.05)


def test_the_next_episode_waits_for_absent_nodes_but_not_for_ever(tmp_path):
    made = driver(tmp_path, ISOLATE, failover_s=1.0, time_limit_s=6.0)
    faults, _, _ = play(tmp_path, made, ModelSystem(0.7), has_absent_nodes=lambda: True)
    assert faults[2][0] - faults[1][0] == pytest.approx(3.0, abs=0.05)


def test_each_play_of_an_episode_has_new_random_values(tmp_path):
    faults, _, _ = play(tmp_path, driver(tmp_path, ISOLATE, failover_s=1.0, time_limit_s=8.0), ModelSystem(0.7))
    durations_s = [heal[0] - cut[0] for cut, heal in pairwise(faults) if heal[1] == "heal"]
    assert max(durations_s) - min(durations_s) > 0.05


def test_an_episode_forgets_the_nodes_of_its_last_play(tmp_path):
    made = driver(tmp_path, PAUSE, time_limit_s=1.0)
    worker = made.workers(None, View(NODES, {}, None, Random(1), 1.0))[made.threads()[1]]
    worker.nodes_by_line["frozen"] = ["n1"]
    play(tmp_path, made, ModelSystem(0.2))
    assert not worker.view.struck


def test_only_acknowledged_changes_count_as_writes():
    meter = WriteMeter({"read"}, 0)
    others = [(OK, "read", 1), (FAIL, "write", 1), (OK, "txn", [["r", "k", []]])]
    for type_, f, value in [*others, (OK, "write", 1), (OK, "txn", [["append", "k", 1]])]:
        meter.observe(Op(0, S, 0, type_, f, value))
    assert meter.count == 2


@pytest.mark.parametrize(("time_limit_s", "opening_s"), [(10.0, 1.0), (2.0, 0.4)])
def test_the_first_episode_waits_for_writes_but_only_for_a_fifth_of_the_time(tmp_path, time_limit_s, opening_s):
    faults, _, _ = play(tmp_path, driver(tmp_path, ISOLATE, failover_s=1.0, time_limit_s=time_limit_s), ModelSystem(0.7))
    assert faults[0][0] == pytest.approx(opening_s, abs=0.05)


@pytest.mark.costly
def test_the_calm_grows_if_too_few_writes_succeed(tmp_path):
    def measure_calm(failover_s):
        made = driver(tmp_path, ISOLATE, failover_s=2.0, time_limit_s=17.0)
        faults, _, _ = play(tmp_path, made, ModelSystem(failover_s))
        return faults[2][0] - faults[1][0]

    assert measure_calm(0.7) < 0.7
    assert 1.9 < measure_calm(100.0) < 2.2  # 12 s without writes need 3 s with them, of which the opening had one


@pytest.mark.costly
@pytest.mark.parametrize("failover_s", [0.3, 2.5, 10.0])
def test_an_unstated_failover_time_is_measured_and_used(tmp_path, failover_s):
    made = driver(tmp_path, ISOLATE + PAUSE, failover_s=1.0, time_limit_s=10.0 if failover_s < 5 else 30.0)
    _, events, summary = play(tmp_path, made, ModelSystem(failover_s), measures=True)
    assert summary["measured_failover_s"] == pytest.approx(failover_s, abs=0.02)
    assert next(event["T"] for event in events if event["name"] == "pause-primary") == pytest.approx(failover_s, abs=0.02)


def test_a_stated_failover_time_is_kept(tmp_path):
    _, events, summary = play(tmp_path, driver(tmp_path, ISOLATE, failover_s=1.0, time_limit_s=5.0), ModelSystem(0.3))
    assert {event["T"] for event in events} == {1.0} and len(events) > 1 and "measured_failover_s" not in summary


@pytest.mark.costly
def test_the_verdict_names_the_episodes_that_did_not_fit_and_its_time_limit_covers_them(tmp_path):
    made = default(failover_s=0.4, time_limit_s=5.0)
    _, _, short = play(tmp_path, made, ModelSystem(0.4))
    assert short["played"][0] == "isolate-primary" and sorted(short["played"] + short["unplayed"]) == sorted(made.episodes)
    assert f"no time for {', '.join(short['unplayed'])}: --time-limit {short['needed_s']} would cover all" in describe_episodes(short)
    _, _, long = play(tmp_path, default(failover_s=0.4, time_limit_s=float(short["needed_s"])), ModelSystem(0.4))
    assert not long["unplayed"] and describe_episodes(long) == f"{len(made.episodes)} of {len(made.episodes)} were played"


def test_a_stopped_run_does_not_blame_its_time_limit(tmp_path):
    made = driver(tmp_path, ISOLATE, time_limit_s=600.0)
    stage = EpisodeStage(0, 600 * S, lambda: S, None, None, (), False, None, None)
    assert (
        describe_episodes(to_pair(made.make_player(stage).summarize({}))[1])
        == "0 of 1 were played; the run was stopped before isolate-primary"
    )


def test_an_episode_without_any_injected_fault_does_not_count_as_played(tmp_path):
    made = driver(tmp_path, ISOLATE + PAUSE, failover_s=1.0, time_limit_s=4.0)
    _, _, summary = play(tmp_path, made, ModelSystem(0.5, refuses=["pause"]))
    assert describe_episodes(summary) == "1 of 2 were played; left out: pause-primary (no fault could be injected)"


def test_lines_run_beside_the_episodes(tmp_path):
    text = ISOLATE + '[[line]]\nat = "2s"\nfault = "delay"\nfor = "1s"\n'
    faults, _, _ = play(tmp_path, driver(tmp_path, text, failover_s=1.0, time_limit_s=5.0), ModelSystem(0.7))
    assert [(round(at_s), f, episode) for at_s, f, episode in faults[:2]] == [(1, "partition", "isolate-primary"), (2, "delay", None)]


@pytest.mark.costly
def test_seeds_change_the_order_within_a_group_only(tmp_path):
    orders = {
        tuple(play(tmp_path, default(failover_s=0.2, time_limit_s=7.0, seed=seed), ModelSystem(0.2))[2]["played"][:2]) for seed in range(6)
    }
    assert {first for first, _ in orders} == {"isolate-primary"} and len(orders) > 1


def test_a_system_without_elections_begins_with_a_blackout_and_gets_many_faults(tmp_path):
    faults, _, _ = play(tmp_path, default(elections=False, time_limit_s=20.0), ModelSystem(0.2))
    assert faults[0][1:] == ("power", "sudden-blackout") and sum(f != "heal" for _, f, _ in faults) >= 15


def test_if_no_episode_can_be_played_the_default_is_the_mix():
    made = default(allowed=["clock"])
    assert not made.episodes and made.asked == ["clock"]


@pytest.mark.costly
def test_a_slow_system_reaches_the_restarts_early(tmp_path):
    _, events, _ = play(tmp_path, default(failover_s=8.0, time_limit_s=110.0), ModelSystem(8.0))
    assert "repeated-restarts" in [event["name"] for event in events[:5]]


def test_an_unsupported_fault_gives_way_to_its_fallback():
    made = default(lacking={"disk:power", "shape:delay"})
    assert made.left_out_episodes == {"unfinished-syncs": ["power"], "unsynced-followers": ["power"]}  # a kill loses no unsynced data
    assert made.episodes == [name for name in default().episodes if name not in made.left_out_episodes]
    assert not {"power", "delay"} & set(made.asked)


@pytest.mark.parametrize("text", [ISOLATE, 'named = []\n[[line]]\nat = "0s"\nfault = "partition"\nfallback = "none"\n'])
@pytest.mark.parametrize("obstacle", [{"mechanisms": {}}, {"allowed": ["pause"]}])
def test_a_run_whose_faults_are_all_left_out_is_not_valid(tmp_path, text, obstacle):
    faults = msgspec.to_builtins(
        driver(tmp_path, text, **obstacle).possible(obstacle.get("mechanisms", {"links": Mechanism("links", "m")}))
    )
    verdict = check_coverage(log_with_enough_ops(), faults=faults)
    assert verdict.valid == "unknown" and "none of the requested faults (partition)" in verdict.reason


def test_episodes_are_named_even_if_all_are_left_out(tmp_path):
    faults, _, summary = play(tmp_path, driver(tmp_path, ISOLATE, allowed=["pause"], time_limit_s=1.0), ModelSystem(0.2))
    assert not faults and describe_episodes(summary) == "0 of 1 were played; left out: isolate-primary (needs partition)"


@pytest.mark.costly
def test_only_allowed_faults_are_injected(tmp_path):
    made = default(allowed=["partition", "pause"], failover_s=0.2, time_limit_s=20.0)
    faults, _, summary = play(tmp_path, made, ModelSystem(0.2))
    assert {f for _, f, _ in faults} == {"partition", "pause", "heal"} and not summary["unplayed"]
    assert summary["left_out"]["restarts-in-election"] == "needs kill"
    drawn = driver(tmp_path, 'drawn = true\n[[line]]\nat = "0s"\nfault = "kill"\nfor = "1s"\n' + ISOLATE, allowed=["partition"])
    assert drawn.lines[0].is_left_out and list(drawn.clearance.permitted) == ["partition"]


def test_a_forbidden_episode_is_left_out_although_an_allowed_one_has_its_name(tmp_path):
    (tmp_path / "isolate-primary.toml").write_text('[[line]]\nat = "0s"\nfault = "kill"\nfor = "1T"\n')
    made = driver(tmp_path, '[[episode]]\nschedule = "isolate-primary.toml"\n' + ISOLATE, allowed=["partition"])
    assert made.asked == ["partition"] and made.left_out_episodes == {"isolate-primary": ["kill"]}


def test_an_episode_may_be_a_file_beside_the_schedule(tmp_path):
    (tmp_path / "mine.toml").write_text('[[line]]\nat = "0s"\nfault = "kill"\nfor = "1T"\n')
    assert driver(tmp_path, '[[episode]]\nschedule = "mine.toml"\n').episodes == ["mine"]


@pytest.mark.parametrize(
    ("text", "says"),
    [
        ("episode = 3", "is not a list of"),
        ("[[episode]]", "does not name a schedule"),
        ('[[episode]]\nschedule = "nothing"', "neither a file nor a built-in schedule"),
        (ISOLATE + "requires = [{}]", "unknown feature"),
        (ISOLATE + 'requires = "single-node"', "lacks what each"),
        (ISOLATE + 'due = "soon"', "due"),
        (ISOLATE + "weight = 3", "unknown key 'weight'"),
        ('[[episode]]\nschedule = "default"', "an episode has only lines"),
        ('[[episode]]\nschedule = "schedule.toml"', "an episode has only lines"),
        ('[[episode]]\nschedule = "blackout"', "repeats until the run ends"),
        ('[[episode]]\nschedule = "kill-during-apply"', "wait for this crash point forever"),
        ('[[episode]]\nschedule = "endless.toml"', "has no `for`"),
        ('[[episode]]\nschedule = "repeating.toml"', "repeats until the run ends"),
        ('otherwise = "default"\n' + ISOLATE, "has episodes too"),
        ('otherwise = "mix"\n[[line]]\nat = "0s"\nfault = "kill"', "does not name a replacement for episodes"),
        ('[[line]]\nat = "0s"\nfault = "kill"\nlinger = "1s"', "`linger` requires a condition"),
        ('[[line]]\nat = "0s"\nfault = "kill"\nfallback = "fire"', "fallback: unknown fault 'fire'"),
    ],
)
def test_invalid_files_are_refused(tmp_path, text, says):
    (tmp_path / "endless.toml").write_text('[[line]]\nat = "0s"\nfault = "kill"\n')
    (tmp_path / "repeating.toml").write_text('[[line]]\nevery = "3s"\nfault = "kill"\nfor = "2s"\nuntil = "primary-changed"\n')
    with pytest.raises(UsageError, match=says):
        driver(tmp_path, text)


async def test_a_random_selector_avoids_stopped_nodes_if_enough_others_run():
    for seed in range(20):
        view = View(NODES, {}, None, Random(seed), 1.0, stopped=lambda: {"n1", "n3"})
        assert await resolve_selector("one", view) == ["n2"]
        assert len(await resolve_selector("majority", view)) == 2


@pytest.mark.costly
@pytest.mark.parametrize(("failover_s", "cuts"), [(1.0, 3), (10.0, 1)])
def test_held_syncs_are_repeated_only_where_that_takes_little_time(tmp_path, failover_s, cuts):
    schedule = '[[episode]]\nschedule = "unfinished-syncs"\n'
    faults, _, summary = play(tmp_path, driver(tmp_path, schedule, failover_s=failover_s, round_limit_s=300.0), ModelSystem(0.7))
    assert [fault for _, fault, _ in faults].count("power") == cuts
    assert summary["played"] == ["unfinished-syncs"]
