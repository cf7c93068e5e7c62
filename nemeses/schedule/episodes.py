"""Reads the `[[episode]]` tables of a schedule: short schedule files that are played one after the other.

An episode is an ordinary schedule file whose times count from its own start. Its lines are kept as text, because each time that it is
played they are parsed again, with the failover time known by then and with new random values. `episode_player.py` plays them.

The keys of an `[[episode]]`:
    schedule   the name of a built-in schedule, or a file, relative to the one that lists it
    group      optional: neighbouring episodes of the same group are played in random order
    requires   optional: the FEATURES without which the episode makes no sense; it is then omitted, and not reported as left out
    due        optional: a time from the start of the round at which it is moved to the front, so that a slow system reaches it too
"""

from __future__ import annotations

import math
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from itertools import groupby
from pathlib import Path
from random import Random
from typing import Any, NamedTuple

import msgspec

from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.nemesis.schedule import ScheduleCluster
from splitbrain.harness.core.records.reach import REINSTALL_STEP
from splitbrain.harness.core.settings import defaults
from splitbrain.harness.core.settings.durations import is_deadline, parse_seconds
from splitbrain.nemeses.schedule.line import Line, ScheduleContext
from splitbrain.nemeses.schedule.schedule_file import load_schedule, read_lines, schedule_path

EPISODE_KEYS = ("schedule", "group", "requires", "due")
FEATURES = (
    "peers",
    "single-node",
    "pair",
    "several-followers",
    "membership",
    "maintenance",
    "controllers",
    "snapshots",
    "long-run",
    "disposable",
    "places",
    "search",
    "steps",
    "no-steps",
)
STEPPING_FAULTS = ("hold", "release", "kill", "partition")  # a hold cuts the primary off, so a system must promise to survive the last
MIN_REPLACEABLE_MEMBERS = 3
EPISODE_HINT = 'write one [[episode]] for each, with schedule = "isolate-primary"'


class Episode(NamedTuple):
    """One episode of a schedule. `tables` are the `[[line]]` tables of the file `path`."""

    name: str
    path: Path
    tables: Sequence[Mapping[str, Any]]
    group: str = ""
    due_s: float = math.inf
    says: str = ""

    def parse_lines(self, context: ScheduleContext) -> list[Line]:
        """Return its lines. They are loose: a run may end before their turn, so it is not held to each of their faults."""
        return [msgspec.structs.replace(line, loose=True) for line in read_lines(self.tables, str(self.path), context)]

    def awaits_rare_calls(self, context: ScheduleContext) -> bool:
        """Return whether one of its lines waits for any file operation that a node seldom makes."""
        return any(line.awaits_rare_call for line in self.parse_lines(context))


def list_features(cluster: ScheduleCluster, limit_s: float = 0.0, faults: Collection[str] = ()) -> set[str]:
    """Return the FEATURES of a system, in a run of at most `limit_s` that may inject these faults.

    While its nodes are unknown, it is taken to have several.
    """
    members = cluster.members or len(cluster.nodes) or MIN_REPLACEABLE_MEMBERS
    features = {"peers" if members > 1 else "single-node", *cluster.hooks}
    if members < MIN_REPLACEABLE_MEMBERS:
        features.discard("membership")
    data_nodes = cluster.data_nodes or members
    if data_nodes > 2:
        features.add("several-followers")
    elif members > 1:
        features.add("pair")
    if cluster.has_controllers:
        features.add("controllers")
    if cluster.transfers_snapshots:
        features.add("snapshots")
    if not cluster.is_borrowed:
        features.add("disposable")
    if cluster.seeks_places and not cluster.untraced:
        features.add("places")
    if cluster.is_searched:
        features.add("search")
    if limit_s >= defaults.ROUND_LIMIT:
        features.add("long-run")
    # Controllers elect by leases and timers, which a hold cannot put in order. A search varies the times of its lines instead.
    can_step = {"several-followers", "disposable"} <= features and features.isdisjoint({"controllers", "search"})
    can_step &= members >= len(cluster.nodes)  # other nodes may be proxies or applications, and clients are never held
    features.add("steps" if can_step and all(fault in faults for fault in STEPPING_FAULTS) else "no-steps")
    return features


def read_episodes(
    data: Mapping[str, Any], path: Path, context: ScheduleContext, features: Collection[str] = FEATURES
) -> list[tuple[Episode, list[Line]]]:
    """Return the episodes that the schedule file `path` lists in its `data`, with their lines. Raise UsageError if one is invalid."""
    tables = data.get("episode", [])
    if not isinstance(tables, list) or not all(isinstance(table, dict) for table in tables):
        raise UsageError(f"{path}: episode = {tables!r} is not a list of [[episode]] tables", way_out=EPISODE_HINT)
    episodes = []
    for number, table in enumerate(tables, 1):
        location = f"{path}, episode {number}"
        if _read_requirements(table, location).issubset(features):
            episodes.append(_read_episode(table, location, path.parent, context))
    return episodes


def list_uninstalled_episodes(
    data: Mapping[str, Any], path: Path, features: set[str], uninstalled: Collection[str]
) -> dict[str, list[str]]:
    """Return name -> what it needs, for the episodes that suit the system but require a fault that is not installed."""
    needs = {}
    for table in data.get("episode", []):
        required = _read_requirements(table, str(path))
        if required <= features and (faults := sorted(required.intersection(uninstalled))):
            needs[Path(str(table.get("schedule"))).stem] = [f"{fault}: {REINSTALL_STEP}" for fault in faults]
    return needs


def _read_requirements(table: Mapping[str, Any], location: str) -> set[str]:
    given = table.get("requires", [])
    required = given if isinstance(given, list) else [given]
    if unknown := [each for each in required if each not in FEATURES]:
        raise UsageError(f"{location}: requires: unknown feature {unknown[0]!r}", way_out=f"available: {', '.join(FEATURES)}")
    return set(required)


def _read_episode(table: Mapping[str, Any], location: str, folder: Path, context: ScheduleContext) -> tuple[Episode, list[Line]]:
    if unknown := sorted(set(table) - set(EPISODE_KEYS)):
        raise UsageError(f"{location}: unknown key {unknown[0]!r}", way_out=f"available: {', '.join(EPISODE_KEYS)}")
    if not isinstance(table.get("schedule"), str):
        raise UsageError(f"{location} does not name a schedule", way_out=EPISODE_HINT)
    path = schedule_path(table["schedule"], folder)
    data = load_schedule(path)
    if nested := [key for key in ("episode", "mix", "record") if key in data]:
        raise UsageError(f"{location}: {path} has `{nested[0]}`, but an episode has only lines", way_out="run that file with --schedule")
    episode = Episode(path.stem, path, data["line"], str(table.get("group", "")), says=str(data.get("says", "")))
    if "due" in table:
        episode = episode._replace(due_s=parse_seconds(table["due"], context.failover_s, f"{location}: due"))
    lines = episode.parse_lines(context)
    for number, (raw, line) in enumerate(zip(episode.tables, lines, strict=True), 1):
        _check_line(raw, line, f"{path}, [[line]] {number}", context)
    return episode, lines


def _check_line(raw: Mapping[str, Any], line: Line, location: str, context: ScheduleContext) -> None:
    """Raise UsageError if the line cannot be part of an episode."""
    if line.lasts is None and not context.faults[line.fault].instant:
        raise UsageError(f"{location}: this fault has no `for`, so its episode might never end", way_out='add for = "3T"')
    repeats = "every" in raw and not {"at", "when"} & set(raw)
    until = raw.get("until", [])
    has_last_start = any(map(is_deadline, until if isinstance(until, list) else [until]))  # a condition ends only one repetition
    if line.point is not None and not has_last_start:
        raise UsageError(f"{location}: its episode might wait for this crash point forever", way_out='add until = "10s"')
    if repeats and "times" not in raw and not has_last_start:
        raise UsageError(f"{location}: this line repeats until the run ends, so its episode would too", way_out="add times = 3")


def list_missing_faults(lines: Sequence[Line], context: ScheduleContext) -> list[str]:
    """Return the faults that an episode's lines need, and that this run cannot or may not inject."""
    active = [line for line in lines if not line.is_left_out]
    return sorted({line.fault for line in active} & context.impossible)


def order_episodes(episodes: Sequence[Episode], rng: Random) -> list[int]:
    """Return the positions of the episodes in the order of one round."""
    order: list[int] = []
    for group, members in groupby(range(len(episodes)), lambda position: episodes[position].group):
        positions = list(members)
        if group:
            rng.shuffle(positions)
        order += positions
    return order


def iterate_round(episodes: Sequence[Episode], rng: Random, now: Callable[[], int]) -> Iterator[int]:
    """Yield the positions of one round, each when its turn has come. An overdue episode goes first. `now` returns nanoseconds."""
    waiting, began_ns = order_episodes(episodes, rng), now()
    while waiting:
        most_urgent = min(waiting, key=lambda position: episodes[position].due_s)
        is_overdue = episodes[most_urgent].due_s <= (now() - began_ns) / 1e9
        chosen = most_urgent if is_overdue else waiting[0]
        waiting.remove(chosen)
        yield chosen
