"""Tests of the fault `release` and the episode `stepped-elections`, on the simulated consensus stores."""

import asyncio
import time
from functools import cache

import pytest

from splitbrain.harness.check.timeline.intervals import fault_intervals
from splitbrain.harness.core.protocols.fault_backend import Burst
from splitbrain.harness.experiments.held_parts import remove_held_parts
from splitbrain.harness.experiments.reductions import ShrinkCase
from splitbrain.harness.experiments.relative_cases import read_source, remove_relative_lines
from splitbrain.harness.experiments.shrink_run import write_case_schedule
from splitbrain.harness.history.read import read_history
from splitbrain.harness.report.step_diagram import draw_steps
from splitbrain.harness.store.plan import Plan
from splitbrain.nemeses.shared.stepping import MAX_ANSWER_S, STABLE_TURNS, Claims, Stepper
from testkit import virtual_time
from testkit.consensus.raft.node import Raft
from testkit.consensus.simulated.running import run
from testkit.consensus.simulated.targets import SimulatedRaft
from tests.nemeses.schedule_drivers import default, driver

NODES = ["n1", "n2", "n3"]
REPLACED = {"chase-primaries", "restarts-in-election"}


def make_case():
    return ShrinkCase(Plan("etcd"), [], [read_source("default").episodes["stepped-elections"]], is_relative=True)


@pytest.fixture(scope="module")
def play(tmp_path_factory):
    """Return a function that plays the episode once on a simulated server."""

    @cache
    def play(server="raft", bug="none", seed=1, options=""):
        words = f"--schedule stepped-elections --healthy 1 --time-limit 10 -o T=0.7 {options}".split()
        return run(tmp_path_factory.mktemp("steps"), server, bug, *words, seed=seed)

    return play


def list_faults(finished):
    return fault_intervals(read_history(finished.folder / "history.jsonl"))


def list_releases(finished):
    return {fault.value["name"]: fault.value for fault in list_faults(finished) if fault.kind == "release" and fault.in_place}


def test_the_episode_takes_the_place_of_two_others():
    stepped, plain = set(default().episodes), set(default(lacking={"shape:hold"}).episodes)
    assert (stepped - plain, plain - stepped) == ({"stepped-elections"}, REPLACED)


@pytest.mark.parametrize("obstacle", [{"excluded": ["partition"]}, {"unpromised": {"links": "it has no quorum"}}])
def test_a_system_that_gets_no_partition_gets_no_hold(obstacle):
    assert "stepped-elections" not in default(**obstacle).episodes


@pytest.mark.parametrize(
    "obstacle",
    [
        {"lacking": {"shape:hold"}},
        {"excluded": ["hold"]},
        {"nodes": NODES[:2]},
        {"nodes": [*NODES, "n4"], "members": 3},
        {"is_borrowed": True},
        {"has_controllers": True},
        {"is_searched": True},
    ],
)
def test_where_it_cannot_be_played_the_others_are(obstacle):
    made = default(**obstacle)
    assert set(made.episodes) >= REPLACED and "stepped-elections" not in [*made.episodes, *made.left_out_episodes]


def test_steps_end_before_the_winner_is_heard(play):
    successor = list_releases(play())["successor"]
    winner = successor["evidence"]["elected"]
    (voter,) = set(successor["nodes"]) - {winner}
    assert [(step["src"], step["dst"]) for step in successor["evidence"]["steps"]] == [(winner, voter), (voter, winner)]


def test_almost_stops_one_turn_before_an_election_and_names_the_candidate(play):
    releases = list_releases(play())
    (request,) = releases["candidate"]["evidence"]["steps"]
    assert not releases["candidate"]["evidence"]["elected"] and releases["late-votes"]["nodes"] == [request["src"]]


class PreVote(Raft):
    def start_election(self):
        self.reset_election_timer()
        for peer in self.peers:
            self.send(peer, "may_stand")

    def handle_may_stand(self, peer, message):
        self.send(peer, "go_ahead")

    def handle_go_ahead(self, peer, message):
        if self.role != "leader":
            super().start_election()


@pytest.mark.costly
def test_almost_learns_that_an_election_has_a_pre_vote(play, monkeypatch):
    monkeypatch.setattr(SimulatedRaft, "core", PreVote)
    candidate = list_releases(play.__wrapped__())["candidate"]["evidence"]
    assert len(candidate["steps"]) == 3 and not candidate["elected"]


@pytest.mark.parametrize(("primary", "is_cut_short"), [("n2", True), ("n3", False)])
def test_steps_end_early_only_if_they_serve_a_primary(primary, is_cut_short):
    class Chatter:
        async def list_held(self):
            return {("n1", "n2"): [Burst(10, 0.0)]}

        async def release(self, bursts):
            pass

    async def poll():
        return [primary]

    async def work():
        stepper = Stepper(Chatter(), [("n1", "n2")], limit_s=1.0)
        assert await stepper.step(Claims(poll, [])) == ""
        return len(stepper.steps)

    turns = virtual_time.run(work)
    assert turns == STABLE_TURNS if is_cut_short else turns > STABLE_TURNS


def test_a_slow_poll_is_not_awaited_but_used_when_it_is_answered():
    async def poll():
        await asyncio.sleep(1.0)
        return ["n2"]

    async def work():
        claims, began = Claims(poll, ["n1"]), time.monotonic()
        assert [await claims.ask(), await claims.ask()] == [{"n1"}] * 2 and time.monotonic() - began == pytest.approx(MAX_ANSWER_S)
        await asyncio.sleep(1.0)
        return await claims.ask()

    assert virtual_time.run(work) == {"n2"}


@pytest.mark.costly
def test_a_release_without_a_hold_tests_nothing(tmp_path):
    finished = run(tmp_path, "raft", "none", "--nemesis", "release", "--healthy", "1", "--time-limit", "4", "--interval", "1")
    assert finished.results.valid == "unknown" and "a `hold` must be in effect" in list_faults(finished)[-1].why


@pytest.mark.costly
@pytest.mark.parametrize("bug", ["stale-vote-counted", "term-not-saved"])
def test_late_and_unsaved_votes_are_found(play, bug):
    assert any(play(bug=bug, seed=seed).results.valid is False for seed in range(1, 6))


@pytest.mark.slow
@pytest.mark.parametrize("nodes", [3, 5])
@pytest.mark.parametrize("server", ["raft", "backup"])
def test_correct_stores_pass(play, server, nodes):
    assert [play(server, seed=seed, options=f"--nodes {nodes}").results.valid for seed in range(1, 4)] == [True] * 3


def test_the_diagram_has_an_arrow_for_each_step_and_the_crash(play):
    faults, successor = list_faults(play()), list_releases(play())["successor"]["evidence"]
    lines = draw_steps(faults, {})
    request, vote, claim = lines[next(index for index, line in enumerate(lines) if "successor: " in line) :][:3]
    is_rightwards = successor["steps"][0]["src"] < successor["steps"][0]["dst"]
    assert (">" in request, ">" in vote) == (is_rightwards, not is_rightwards) and f"{successor['steps'][1]['size']} B, held for" in vote
    assert claim.endswith(f"{successor['elected']} claims to be primary")
    assert lines[0].split() == NODES and any(line.endswith("powered off") for line in lines)
    assert "\n".join(lines) in (play().folder / "report.md").read_text()


def test_the_diagram_ends_at_the_violation_and_gives_the_users_names(play):
    faults = list_faults(play())
    first_s = faults[0].start / 1e9
    lines = draw_steps(faults, {"n1": "db-a"}, first_s + 0.1)
    assert lines[-1] == "n1 is db-a" and not any("candidate: " in line for line in lines) and not draw_steps(faults, {}, first_s - 0.1)


def test_the_recorded_steps_are_a_schedule(play, tmp_path):
    lines = driver(tmp_path, (play().folder / "schedule.toml").read_text(), nodes=NODES).lines
    assert [line.target for line in lines if line.fault == "release"] == [value["nodes"] for value in list_releases(play()).values()]


def test_shrinking_drops_whole_holds_and_then_single_steps(tmp_path):
    case = make_case()
    for name in ("third-hold", "first-hold"):
        (case,) = (variant.case for variant in remove_held_parts(case) if f"({name})" in variant.what)
    lines = case.episodes[0].lines
    assert [line["name"] for line in lines] == ["second-hold", "candidate", "winner", "writes", "late-votes"] and lines[0]["at"] == "0s"
    assert not list(remove_held_parts(case))
    for variant in [*remove_relative_lines(case), *remove_relative_lines(make_case()), *remove_held_parts(make_case())]:
        write_case_schedule(variant.case, tmp_path / "case.toml")
        assert driver(tmp_path, (tmp_path / "case.toml").read_text(), nodes=NODES).episodes == ["stepped-elections"], variant.what
