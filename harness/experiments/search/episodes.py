"""Composes schedules from the episodes of `--nemesis default`: short schedules that follow the primary.

Episodes that no run has played come first. The others are drawn by how much new behaviour they have caused (`credit.py`): at all, after
the previous episode, and with the run's *background*. That is a mild fault which lasts or recurs beside the episodes, such as slow links.
It changes the timing of their elections, and makes the pairs of faults that no single episode has.
"""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Collection, Mapping, Sequence
from itertools import pairwise
from random import Random
from typing import Any

from splitbrain.harness.core.events.collection import Events
from splitbrain.harness.core.events.faults import EpisodeBegan, EpisodesEnded
from splitbrain.harness.experiments.search.credit import Step, TraitScores
from splitbrain.harness.experiments.search.mutation import GeneratedSchedule, format_ms

EPISODE = "episode"  # in place of a step's fault
MIN_EPISODES = 8  # in a schedule; the run repeats them if there is time
REPEAT_WEIGHT = 0.3  # the factor for each time that an episode is in the schedule already
MEMBERSHIP_EPISODE = "replace-members"
NO_BACKGROUND = "no other faults"
# A slow failover comes from a long lease, not from patient requests. With delays in proportion, every request would time out.
MAX_FAILOVER_FOR_DELAYS_S = 2.5
# Pairs are ranges of failover times. Lines without `every` last for the whole run.
BACKGROUNDS: Mapping[str, Mapping[str, Any]] = {
    "slow links": {"fault": "delay", "target": "all", "delay": (0.04, 0.12), "jitter": (0.01, 0.04)},
    "brief power cuts": {"fault": "power", "target": "one", "every": (3.0, 6.0), "for": (0.05, 0.1)},
    "lost answers": {"fault": "clients", "target": "primary-or-one", "lost": "answers", "every": (3.0, 6.0), "for": (0.3, 1.0)},
    "short partitions": {"fault": "partition", "target": "one", "every": (2.0, 5.0), "for": (0.3, 1.5)},
    "lossy links": {"fault": "loss", "target": "all", "chance": "0.02..0.08"},
    "clock jumps": {"fault": "clock", "target": "one|primary-or-one", "offset": "-3s..3s", "every": (3.0, 6.0), "for": (1.5, 2.5)},
    "connection resets": {"fault": "reset", "target": "one|all", "every": (1.0, 3.0)},
    "short pauses": {"fault": "pause", "target": "one|primary-or-one", "every": (3.0, 6.0), "for": (0.3, 1.5)},
}


def choose_background(faults: Collection[str], scores: TraitScores, rng: Random) -> str:
    """Choose a background among those with these faults. One that is tried less than the others is much more likely."""
    names = [*(name for name, line in BACKGROUNDS.items() if line["fault"] in faults), NO_BACKGROUND]
    tries = {name: scores.tries[_name_trait(name)] for name in names}
    if untried := [name for name in names if not tries[name]]:
        return untried[0]
    return rng.choices(names, [scores.score(_name_trait(name)) / math.sqrt(tries[name]) for name in names])[0]


def compose_episodes(episodes: Sequence[str], background: str, failover_s: float, scores: TraitScores, rng: Random) -> GeneratedSchedule:
    """Compose a schedule of these episodes and a background."""
    if "every" in BACKGROUNDS.get(background, ()):  # a correct member may give up if a recurring fault interrupts its very first start
        episodes = [name for name in episodes if name != MEMBERSHIP_EPISODE] or episodes
    chosen = [name for name in episodes if not scores.tries[name]]
    rng.shuffle(chosen)  # parallel runs then begin with different ones
    uses = Counter(chosen)
    while len(chosen) < max(MIN_EPISODES, len(episodes)):
        previous = chosen[-1] if chosen else ""
        promises = [math.prod(map(scores.score, _list_traits(name, previous, background))) for name in episodes]
        weights = [promise * REPEAT_WEIGHT ** uses[name] for name, promise in zip(episodes, promises, strict=True)]
        chosen += rng.choices(episodes, weights)
        uses[chosen[-1]] += 1
    if background == NO_BACKGROUND:
        return GeneratedSchedule([], "episodes", chosen)
    return GeneratedSchedule([_make_background_line(background, failover_s)], f"episodes with {background}", chosen)


def observe_episodes(events: Events, background: str) -> list[Step]:
    """Return a step for each episode that a run has played to its end. Its calm is a part of it."""
    faults_begin = events.phase_starts.get("fault", 0)
    starts = [(episode.name, (episode.time - faults_begin) / 1e9) for episode in events.select(EpisodeBegan)]
    # If the time limit has cut the last one short, that keeps its turn.
    summary = events.first(EpisodesEnded)
    if starts and summary and len(summary.played) == len(starts):
        starts.append(("", (events.end - faults_begin) / 1e9))
    steps, previous = [], ""
    for (name, at_s), (_, next_s) in pairwise(starts):
        traits = [*_list_traits(name, previous, background), _name_trait(background)]
        steps.append(Step(EPISODE, traits, round(at_s, 3), round(next_s - at_s, 3), struck=True))
        previous = name
    return steps


def _name_trait(background: str) -> str:
    return f"with {background}"


def _list_traits(episode: str, previous: str, background: str) -> list[str]:
    return [episode, f"{episode} {_name_trait(background)}", *([f"{episode} after {previous}"] if previous else [])]


def scale_ranges(line: Mapping[str, Any], failover_s: float) -> dict[str, Any]:
    """Return a line whose pairs of failover times are ranges in the syntax of schedules."""
    return {
        key: "..".join(format_ms(factor * failover_s) for factor in value) if isinstance(value, tuple) else value
        for key, value in line.items()
    }


def _make_background_line(background: str, failover_s: float) -> dict[str, Any]:
    if BACKGROUNDS[background]["fault"] == "delay":
        failover_s = min(failover_s, MAX_FAILOVER_FOR_DELAYS_S)
    line = scale_ranges(BACKGROUNDS[background], failover_s)
    start = {"from": format_ms(failover_s)} if "every" in line else {"at": 0}
    return {**line, **start, "fallback": ["kill", "none"] if line["fault"] == "power" else "none"}
