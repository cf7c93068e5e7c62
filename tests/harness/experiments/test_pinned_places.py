"""Shrinking replaces an episode's waits for any rare call by the places at which the run injected faults."""

from splitbrain.harness.check.intervals import fault_intervals
from splitbrain.harness.experiments.pinned_places import pin_places
from splitbrain.harness.experiments.reductions import EpisodeCase
from splitbrain.harness.experiments.relative_cases import read_source
from tests.harness.fault_histories import make_fault_history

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
