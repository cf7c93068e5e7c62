"""Composed schedules try every move early, credit features to their steps, and favour the moves that find new behaviour."""

from collections import Counter
from random import Random

import pytest
import tomli_w

from splitbrain.harness.errors import UsageError
from splitbrain.harness.registry import find, names
from splitbrain.harness.run.setup import set_up
from splitbrain.harness.search.book import Book, Tried
from splitbrain.harness.search.composition import composed, moves_of
from splitbrain.harness.search.searching import Search, Searching
from splitbrain.harness.search.steps import Prospects, Step, credited
from splitbrain.harness.store.plan import Plan
from splitbrain.nemeses.schedule.line import FRAME

NOTHING = Prospects([], {})


def names_of(plan):
    return {move.name for move in moves_of(plan).moves}


def test_moves_are_those_of_the_plans_random_faults():
    assert names_of(Plan("etcd", nemesis=["kill"])) == {"kill of one", "kill of the primary", "kill of all"}
    assert names_of(Plan("quorum_store", nemesis=["pause"])) == {"pause of one", "pause of majority"}  # no primary, a minority is one
    alone = names_of(Plan("etcd", nodes=1, nemesis=["default"]))
    assert "power of one" in alone and not any("partition" in name or not name.endswith(" of one") for name in alone)


@pytest.mark.parametrize(
    "plan",
    [
        Plan("quorum_store", nemesis=["default"], time_limit=8.0),
        Plan("etcd", nodes=5, nemesis=["default"], time_limit=0.5),
        Plan("etcd", nodes=2, nemesis=[name for name in names("faults") if name != "command"], time_limit=40.0),
    ],
)
def test_every_composed_schedule_can_be_run(plan, tmp_path):
    moves, rng, path = moves_of(plan), Random(1), tmp_path / "schedule.toml"
    setup = set_up(plan)
    for _ in range(10):
        made, steps = composed(moves, NOTHING, {move.name for move in moves.moves}, rng)
        path.write_text(tomli_w.dumps({"drawn": True, "line": list(made.lines)}))
        plan.schedule, plan.nemesis = str(path), []
        driver = setup.schedule(setup.nodes)
        assert 0 < len(driver.lines) == len(steps) and driver.loose == {step.fault for step in steps}
        assert [line.at for line in driver.lines] == [(step.at_s,) for step in steps] and steps[-1].at_s < plan.time_limit
        assert max(step.at_s + step.for_s for step in steps) > plan.time_limit - 2 * moves.failover_s


def test_a_recorded_parameter_is_not_taken_for_a_key_of_its_line(tmp_path):
    assert {(name, key) for name in names("faults") for key in find("faults", name).params if key in FRAME} == {("scheduling", "every")}
    (tmp_path / "s.toml").write_text('[[line]]\nat = "1s"\nfault = "scheduling"\nevery = "140ms"\n')
    (line,) = set_up(Plan("etcd", schedule=str(tmp_path / "s.toml"))).schedule(["n1"]).lines
    assert (line.at, line.params["every"]) == ((1.0,), 0.14)


def test_drawn_is_true_or_false(tmp_path):
    (tmp_path / "s.toml").write_text('drawn = "yes"\n[[line]]\nat = 1\nfault = "kill"\n')
    with pytest.raises(UsageError, match="neither true nor false"):
        set_up(Plan("etcd", schedule=str(tmp_path / "s.toml")))


def test_each_move_comes_before_any_comes_twice_also_with_runs_that_have_not_ended(tmp_path):
    plan = Plan("quorum_store", nemesis=["default"], time_limit=8.0)
    searching = Searching(Search(plan, tmp_path, 8), lambda *_: None)
    moves = [step.traits[0] for number in range(1, 13) for step in searching._choose_schedule(number).steps]
    every = names_of(plan)
    assert set(moves[: len(every)]) == every and "power of all" in every
    assert Searching(Search(plan, tmp_path, 8, random=True), lambda *_: None)._choose_schedule(1).made is None


def test_a_feature_belongs_to_the_faults_of_its_time():
    steps = [Step("kill", [], 1.0, 1.0), Step("dns", [], 4.0, 1.0), Step("pause", [], 5.0, 3.0), Step("clock", [], 6.0, 1.0)]
    lines = [{"fault": "kill", "at": "1.01s"}, {"fault": "pause", "at": "5s"}, {"fault": "clock", "at": "6002ms"}]
    done = credited(steps, lines, [-1.0, 1.5, 2.9, 4.5, 6.5, 20.0, None], 1.0)
    assert [(step.struck, step.shown) for step in done] == [(True, [1, 2, 3, 6]), (False, []), (True, [4, 6]), (True, [4, 5, 6])]


def test_time_goes_to_the_moves_that_still_bring_something_new():
    """In this simulated system each power cut shows something new, all kills look alike, and no node can be paused."""
    moves, rng = moves_of(Plan("quorum_store", nemesis=["kill", "power", "pause"], time_limit=8.0)), Random(1)
    runs, seen, tried, late = [], Counter(), set(), Counter()
    for run in range(60):
        _, steps = composed(moves, Prospects(runs, seen), tried, rng)
        features = [f"{run} {at}" if step.fault == "power" else "down" for at, step in enumerate(steps)]
        runs.append(([Step(s.fault, s.traits, 0, 0, s.fault != "pause", [at]) for at, s in enumerate(steps)], features))
        seen.update(set(features))
        tried |= {step.traits[0] for step in steps}
        late.update(step.fault for step in steps if run >= 20)
    assert late["power"] > 2.5 * late["kill"] > 0 and late["pause"] <= 2


def test_more_schedules_are_varied_if_that_has_brought_more(tmp_path):
    book = Book(tmp_path / "runs.jsonl")
    assert book.estimate_mutation_share() == 0.5
    book.add(Tried(1, 0, "composed", [], 1, ["usual"], 1, 1.0, steps=[Step("kill", ["kill of one"], 0, 1, True, [0])]))
    book.add(Tried(2, 1, "kill again", [], 2, ["usual", "a", "b"], 2, 2.0))
    assert Book(book.path).estimate_mutation_share() == 0.75 and Book(book.path).score_traits().tries == {"kill of one": 1}
