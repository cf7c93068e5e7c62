"""Tests which calls count as rare, which of them is chosen, and which runs look for them."""

import re
from types import SimpleNamespace

import pytest
from msgspec.structs import replace

from splitbrain.harness.core.decisions.hazards import Hazards
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.op import FAIL, OK, Op
from splitbrain.harness.core.protocols.points import PLACE_CALLS, POINT_EFFECT, format_point, translate_glob
from splitbrain.harness.experiments.pinned_places import pin_places
from splitbrain.harness.experiments.reductions import ShrinkCase
from splitbrain.harness.experiments.relative_cases import read_source
from splitbrain.harness.experiments.search.corpus import Corpus, SearchRun
from splitbrain.harness.experiments.search.strategies import AT_PLACES, TURNS, ScheduleChooser
from splitbrain.harness.experiments.shrink_run import write_case_schedule
from splitbrain.harness.run.planning.setup import set_up
from splitbrain.harness.store.admission import Admission
from splitbrain.harness.store.plan import Plan, plan_from_mapping
from splitbrain.nemeses.agent.points.armed import RarePoint
from splitbrain.nemeses.agent.points.places import MAX_NAMES, MOMENTS, Places, Visit, make_glob
from splitbrain.nemeses.schedule.place_tries import PlaceTries
from splitbrain.nemeses.schedule.point_conditions import split_point
from tests.nemeses.schedule_drivers import driver

NODES = ["n1", "n2", "n3"]
SYNC = ("fsync", "wal", "")


def plan_default(**changes):
    return Plan("etcd", nemesis=["default"], **{"round_limit": 300.0, **changes})


def make_kill(place, killed="n1", outcome=OK):
    return Op(0, 0, "nemesis:0", outcome, "kill", {"nodes": [killed], "point": {"node": "n1", "place": place}})


def test_the_filter_has_the_calls_that_the_tracer_looks_for():
    assert set(PLACE_CALLS) == set(MOMENTS)


@pytest.mark.parametrize("path", ["log.5", "./", "v-2/", "to", "a b/'c'[1]?", "ü\n", "1/2/3", "/outside/x.1", "#1", "1f-00ab.snap"])
def test_a_place_is_a_condition_that_finds_its_call(path):
    place = Places(0, {}).observe("n1", 1, ("rename", path, path), 1).place
    point = split_point(place, "a test").point
    assert format_point(point) == place
    assert re.search(translate_glob(point.pattern.path), path) and re.search(translate_glob(point.pattern.to), path)


def test_only_numbers_and_random_parts_are_ignored():
    assert len(set(map(make_glob, ["log.5", "log.10000002f", "log.a"]))) == 1
    assert make_glob("tmpxkqwzr_p") == make_glob("tmp8hh2kslq") == make_glob("tmpAb3xYz")
    assert len(set(map(make_glob, ["db", "wal", "data1", "state1", "currentEpoch", "acceptedEpoch"]))) == 6


def test_a_folder_with_a_random_id_is_the_same_place_in_the_next_run():
    assert len({make_glob(f"S-R3F-{name}/tav.idx") for name in ("TqWNmHFo", "t1rXFAjL", "Do8zt89A", "oq3UrFaZ")}) == 1
    assert make_glob("indices/hT4wQmLr-x_0bN7sKdPe1A/0") == make_glob("indices/Zk3pQ_vYRu2cJ8oWgX5-aQ/0")
    assert len(set(map(make_glob, ["WiredTiger.wt", "WiredTigerHS.wt", "sizeStorer.wt", "MANIFEST.wt", "TqWNmHFo.wt"]))) == 5


def test_a_file_for_each_key_does_not_make_endless_places():
    places = Places(0, {})
    for length in range(1, 100):
        places.observe("n1", 1, ("create", "keys/" + "x" * length, ""), length)
    assert len(places.seen) == MAX_NAMES + 1


def test_a_lock_file_is_no_place():
    assert Places(0, {}).observe("n1", 1, ("create", "postmaster.pid", ""), 1) is None


def test_a_call_is_rare_after_a_pause_and_after_a_restart():
    places = Places(0, {"n1": 1})
    assert not places.observe("n1", 1, SYNC, 0.1).is_starting
    assert [places.observe("n1", 1, SYNC, now) for now in (1, 2, 3)] == [None] * 3
    assert places.observe("n1", 1, SYNC, 6).quiet_s == 3
    assert places.observe("n1", 2, SYNC, 6.2).is_starting
    assert not places.observe("n1", 2, SYNC, 9).is_starting


def test_each_step_of_a_sequence_is_tried_before_any_is_tried_again():
    tries, chosen = PlaceTries({"create": 1}), []
    for _ in range(5):
        point = RarePoint({"key": "p", "nodes": NODES, "while_starting": False, "ranks": tries.rank_places(is_for_peer=False)})
        assert not point.takes("n1", Visit("recovery", "after", True, 9))
        chosen.append(next(place for place in ["create", "unlink", "rename"] * 3 if point.takes("n1", Visit(place, "after", False, 9))))
        tries.observe(make_kill(chosen[-1]))
    assert chosen == ["unlink", "rename", "create", "unlink", "rename"]


def test_neither_a_skipped_kill_nor_that_of_a_peer_tries_a_place():
    tries = PlaceTries({})
    tries.observe(make_kill("a", outcome=FAIL))
    tries.observe(make_kill("b", killed="n2"))
    assert not tries.on_held_node and tries.rank_places(is_for_peer=True) == {"b": 1}


@pytest.mark.parametrize("nodes", [1, 3])
def test_the_default_waits_for_rare_calls_and_does_not_trace_writes(nodes):
    setup = set_up(plan_default(nodes=nodes))
    assert len(setup.schedule(setup.nodes).place_episodes) == 1
    assert "point:rename" in setup.effects and "point:write" not in setup.effects


@pytest.mark.costly
@pytest.mark.parametrize(
    "changes",
    [
        {"compose": "shop"},
        {"cluster": "docker", "keep": True},
        {"round_limit": 0.0},
        {"failure": "power-cut"},
        {"excluded_faults": ["places"]},
        {"excluded_faults": ["kill"]},
        {"admission": Admission(untraced="it did not start")},
        {"admission": Admission(unsuitable={"kill": "it cannot start again"})},
        {"crash_places": plan_from_mapping({"target": "etcd", "check_memory_mb": 1}, "an earlier release").crash_places},
    ],
)
def test_these_runs_of_the_default_are_not_traced(changes):
    setup = set_up(plan_default(cluster=changes.get("cluster", "local")))
    made = setup._replace(plan=replace(setup.plan, **changes)).schedule(NODES, hazards=Hazards())
    assert made.episodes and POINT_EFFECT not in made.effects


def test_a_schedule_of_places_is_refused_where_nothing_is_traced():
    with pytest.raises(UsageError, match="--keep"):
        set_up(Plan("etcd", schedule="rare-places", cluster="docker", keep=True))


@pytest.mark.parametrize(
    "keys",
    ['when = "rare"', 'when = "rare fsync"', 'when = "rare call #2"', 'when = "rare call"\noptional = 1', "at = 1\noptional = true"],
)
def test_a_mistake_in_a_line_is_refused(tmp_path, keys):
    with pytest.raises(UsageError):
        driver(tmp_path, f'[[line]]\nfault = "kill"\n{keys}')


def test_shrinking_begins_with_the_places_that_the_run_hit(tmp_path):
    points = [{"place": "after unlink ./log", "position": 1, "held_s": 0}, {"place": "after create ./x", "position": 2, "held_s": 0}]
    faults = [SimpleNamespace(in_place=True, invoked=each["position"], value={"episode": "rare-places", "point": each}) for each in points]
    episode = pin_places(read_source("default").episodes["rare-places"], faults)
    write_case_schedule(ShrinkCase(plan_default(), [], [episode], is_relative=True), tmp_path / "case.toml")
    lines = driver(tmp_path, (tmp_path / "case.toml").read_text()).lines
    assert [line.when[0].text for line in lines if line.point] == ["after unlink ./log", "after create ./x on cut since cut heals"]


@pytest.mark.costly
def test_a_search_has_runs_for_places_and_remembers_those_with_a_verdict(tmp_path):
    corpus = Corpus(tmp_path / "runs.jsonl")
    for valid in (True, False, "unknown"):
        corpus.add(SearchRun(1, 0, "", [], 0, [], 0, 0.0, valid, places={"tried": 1, "seen": 0}))
    assert dict(Corpus(corpus.path).count_place_tries()) == {"tried": 2, "seen": 0}
    chooser = ScheduleChooser(plan_default(round_limit=0.0), corpus, False, print)
    assert chooser.choose(TURNS.index(AT_PLACES) + 1).made.episodes == ["rare-places"]


@pytest.mark.costly
def test_a_search_stops_looking_for_places_if_a_run_for_them_saw_none(tmp_path):
    corpus = Corpus(tmp_path / "runs.jsonl")
    corpus.add(SearchRun(1, 0, AT_PLACES, [], 0, [], 0, 0.0, True))
    chooser = ScheduleChooser(plan_default(round_limit=0.0), corpus, False, print)
    assert "rare-places" not in chooser.choose(TURNS.index(AT_PLACES) + 1).made.episodes


def test_shrinking_ignores_a_place_at_which_the_kill_failed():
    value = {"episode": "rare-places", "point": {"place": "after unlink ./log", "position": 1, "held_s": 0}}
    episode = read_source("default").episodes["rare-places"]
    assert pin_places(episode, [SimpleNamespace(in_place=False, invoked=1, value=value)]) == episode


def test_several_starts_pass_a_tried_place_before_it_is_tried_again():
    point = RarePoint({"key": "p", "nodes": NODES, "while_starting": True, "ranks": {"recovery": 1}})
    assert [point.takes("n1", Visit("recovery", "after", True, 9)) for _ in range(4)] == [False, False, False, True]
