"""Composed schedules try every move early, credit features to their steps, and favour the moves that find new behaviour."""

from collections import Counter
from random import Random

import pytest
import tomli_w

from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.settings.registry import find, list_registered
from splitbrain.harness.experiments.search.composition import compose_schedule, discover_moves
from splitbrain.harness.experiments.search.corpus import Corpus, SearchRun
from splitbrain.harness.experiments.search.credit import Step, TraitScores, credit_steps
from splitbrain.harness.experiments.search.loop import SearchLoop, SearchSettings
from splitbrain.harness.experiments.search.strategies import COMPOSED, TURNS
from splitbrain.harness.run.planning.setup import set_up
from splitbrain.harness.store.plan import Plan
from splitbrain.nemeses.schedule.line import COMMON_KEYS

NO_SCORES = TraitScores([], {})


def list_move_names(plan):
    return {move.name for move in discover_moves(plan).moves}


@pytest.mark.costly
def test_moves_match_the_plans_random_faults():
    assert list_move_names(Plan("etcd", nemesis=["kill"])) == {"kill of one", "kill of the primary", "kill of all"}
    assert list_move_names(Plan("quorum_store", nemesis=["pause"])) == {
        "pause of one",
        "pause of majority",
    }  # no primary, a minority is one
    alone = list_move_names(Plan("etcd", nodes=1, nemesis=["default"]))
    assert "power of one" in alone and not any("partition" in name or not name.endswith(" of one") for name in alone)


@pytest.mark.costly
@pytest.mark.parametrize(
    "plan",
    [
        Plan("quorum_store", nemesis=["default"], time_limit=8.0),
        Plan("etcd", nodes=5, nemesis=["default"], time_limit=0.5),
        Plan("etcd", nodes=2, nemesis=[name for name in list_registered("faults") if name != "command"], time_limit=40.0),
    ],
)
def test_every_composed_schedule_can_be_run(plan, tmp_path, sample):
    moves, rng, path = discover_moves(plan), Random(1), tmp_path / "schedule.toml"
    setup = set_up(plan)
    for _ in range(sample(10)):
        made, steps = compose_schedule(moves, NO_SCORES, {move.name for move in moves.moves}, rng)
        path.write_text(tomli_w.dumps({"drawn": True, "line": list(made.lines)}))
        driver = setup.revise(schedule=str(path), nemesis=[]).schedule(setup.nodes)
        assert 0 < len(driver.lines) == len(steps) and driver.loose == {step.fault for step in steps}
        assert [line.at for line in driver.lines] == [(step.at_s,) for step in steps] and steps[-1].at_s < plan.time_limit
        assert max(step.at_s + step.for_s for step in steps) > plan.time_limit - 2 * moves.failover_s


def test_fault_parameter_named_every_is_not_parsed_as_a_line_key(tmp_path):
    assert {(name, key) for name in list_registered("faults") for key in find("faults", name).params if key in COMMON_KEYS} == {
        ("scheduling", "every")
    }
    (tmp_path / "s.toml").write_text('[[line]]\nat = "1s"\nfault = "scheduling"\nevery = "140ms"\n')
    (line,) = set_up(Plan("etcd", schedule=str(tmp_path / "s.toml"))).schedule(["n1"]).lines
    assert (line.at, line.params["every"]) == ((1.0,), 0.14)


def test_drawn_must_be_a_boolean(tmp_path):
    (tmp_path / "s.toml").write_text('drawn = "yes"\n[[line]]\nat = 1\nfault = "kill"\n')
    with pytest.raises(UsageError, match="must be true or false"):
        set_up(Plan("etcd", schedule=str(tmp_path / "s.toml")))


@pytest.mark.slow
def test_every_move_is_used_before_any_repeats_even_with_unfinished_runs(tmp_path):
    plan = Plan("quorum_store", nemesis=["default"], time_limit=8.0)
    searching = SearchLoop(SearchSettings(plan, tmp_path, 8), lambda *_: None)
    composing = range(TURNS.index(COMPOSED) + 1, 12 * len(TURNS), len(TURNS))
    searching.chooser.no_points = "they are not needed"
    moves = [step.traits[0] for number in composing for step in searching.chooser.choose(number).steps]
    every = list_move_names(plan)
    assert set(moves[: len(every)]) == every and "power of all" in every
    assert SearchLoop(SearchSettings(plan, tmp_path, 8, random=True), lambda *_: None).chooser.choose(1).made is None


def test_feature_is_credited_to_the_faults_active_at_its_time():
    steps = [Step("kill", [], 1.0, 1.0), Step("dns", [], 4.0, 1.0), Step("pause", [], 5.0, 3.0), Step("clock", [], 6.0, 1.0)]
    lines = [{"fault": "kill", "at": "1.01s"}, {"fault": "pause", "at": "5s"}, {"fault": "clock", "at": "6002ms"}]
    done = credit_steps(steps, lines, [-1.0, 1.5, 2.9, 4.5, 6.5, 20.0, None], 1.0)
    assert [(step.struck, step.shown) for step in done] == [(True, [1, 2, 3, 6]), (False, []), (True, [4, 6]), (True, [4, 5, 6])]


def test_moves_that_find_new_features_are_chosen_more_often():
    """In this simulated system each power cut shows something new, all kills look alike, and no node can be paused."""
    moves, rng = discover_moves(Plan("quorum_store", nemesis=["kill", "power", "pause"], time_limit=8.0)), Random(1)
    runs, seen, tried, late = [], Counter(), set(), Counter()
    for run in range(60):
        _, steps = compose_schedule(moves, TraitScores(runs, seen), tried, rng)
        features = [f"{run} {at}" if step.fault == "power" else "down" for at, step in enumerate(steps)]
        runs.append(([Step(s.fault, s.traits, 0, 0, s.fault != "pause", [at]) for at, s in enumerate(steps)], features))
        seen.update(set(features))
        tried |= {step.traits[0] for step in steps}
        late.update(step.fault for step in steps if run >= 20)
    assert late["power"] > 2.5 * late["kill"] > 0 and late["pause"] <= 2


def test_mutation_share_grows_with_its_yield(tmp_path):
    book = Corpus(tmp_path / "runs.jsonl")
    assert book.estimate_mutation_share() == 0.5
    book.add(SearchRun(1, 0, "composed", [], 1, ["usual"], 1, 1.0, steps=[Step("kill", ["kill of one"], 0, 1, True, [0])]))
    book.add(SearchRun(2, 1, "kill again", [], 2, ["usual", "a", "b"], 2, 2.0))
    assert Corpus(book.path).estimate_mutation_share() == 0.75 and Corpus(book.path).score_traits().tries == {"kill of one": 1}
