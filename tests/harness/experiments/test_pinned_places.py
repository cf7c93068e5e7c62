"""Shrinking replaces an episode's waits for any rare call by the places at which the run injected faults."""

import json

from splitbrain.harness.check.timeline.intervals import fault_intervals
from splitbrain.harness.core.verdicts.verdict import Episode, Example, Happened
from splitbrain.harness.experiments.pinned_places import pin_places
from splitbrain.harness.experiments.reductions import EpisodeCase
from splitbrain.harness.experiments.relative_cases import list_relative_cases, read_source
from splitbrain.harness.store.plan import Plan
from splitbrain.harness.store.results import Results
from tests.harness.fault_histories import S, make_fault_history

EPISODE = read_source("default").episodes["rare-places"]
SYNC, UNLINK = "before fsync ./wal", "after unlink ./log"


def make_kill(at_s, place, held_s=0, position=0):
    point = {"place": place, "position": position, "held_s": held_s}
    return "kill", ["n1"], at_s, at_s + 0.1, {"episode": EPISODE.name, "point": point}


def list_pinned(episode):
    return [line for line in episode.lines if line.get("when") in (SYNC, UNLINK)]


def pin(*kills, episode=EPISODE):
    return list_pinned(pin_places(episode, fault_intervals(make_fault_history(*kills))))


def test_each_hold_at_a_place_is_kept_once():
    lines = pin(make_kill(1, SYNC, held_s=0.3), make_kill(2, SYNC, position=1), make_kill(3, SYNC))
    assert sorted(line["after"] for line in lines) == ["0s", "300ms"]


def test_each_fault_at_a_place_is_kept():
    episode = EpisodeCase(EPISODE.name, [{"when": "rare call", "fault": fault} for fault in ("power", "kill")])
    lines = pin(make_kill(1, SYNC), make_kill(2, SYNC, position=1), episode=episode)
    assert [line["fault"] for line in lines] == ["power", "kill"]


def test_a_play_may_miss_a_pinned_place():
    assert pin(make_kill(1, UNLINK))[0]["optional"]


def test_the_places_of_the_suspected_play_come_first_and_then_also_the_earlier_ones(tmp_path, monkeypatch):
    events = [{"time": at_s * S, "event": "episode", "name": EPISODE.name} for at_s in (10, 20)]
    events += [{"time": 30 * S, "event": "phase", "phase": "heal"}, {"time": 31 * S, "event": "places", "seen": [], "tried": {}}]
    (tmp_path / "events.jsonl").write_text("".join(json.dumps(event) + "\n" for event in events))
    history = make_fault_history(make_kill(12, SYNC), make_kill(22, UNLINK))
    monkeypatch.setattr("splitbrain.harness.experiments.relative_cases.read_history", lambda _: history)
    happened = Happened(episodes=[Episode(EPISODE.name, 20.0, None, [])])
    results = Results(1, "", False, example=Example("stale-read", (23.0, 24.0), happened=happened))
    cases = list_relative_cases(Plan("etcd"), "", tmp_path, results, "stale-read")
    assert [[line["when"] for line in list_pinned(each.case.episodes[0])] for each in cases] == [[UNLINK], [SYNC, UNLINK]]
    assert cases[0].what != cases[1].what
