"""Proposes and reduces relative cases: repeats of a run whose faults follow the primary instead of naming nodes and times.

A recorded schedule says "isolate n2 at 12.4 s". When it is replayed, another node may have won the election, and the bug stays hidden. So a
run whose schedule followed the primary is repeated from that schedule. First comes only the part around the violation: one episode, played
again and again, or the lines that were active then. The whole schedule comes last.
"""

from __future__ import annotations

import math
import tomllib
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import NamedTuple

from splitbrain.harness.check.timeline.intervals import FaultInterval, fault_intervals
from splitbrain.harness.core.errors import SplitbrainError
from splitbrain.harness.core.events.collection import Events
from splitbrain.harness.core.events.faults import EpisodeBegan, EpisodesEnded, Places
from splitbrain.harness.core.settings.registry import find
from splitbrain.harness.core.util.formatting import format_count
from splitbrain.harness.core.verdicts.verdict import Episode
from splitbrain.harness.experiments.pinned_places import pin_places
from splitbrain.harness.experiments.reductions import EpisodeCase, ShrinkCase, Variant
from splitbrain.harness.experiments.relative_lines import Line, follows_primary, name_line, name_numbered_lines, remove_lines
from splitbrain.harness.history.read import read_history
from splitbrain.harness.store.events import read_events
from splitbrain.harness.store.plan import Plan
from splitbrain.harness.store.results import Results
from splitbrain.harness.store.toml_file import load_toml

SOURCE_FILE = "searched.toml"  # in the folder of a search's run: the schedule that it was given
PLAYS_PER_RUN = 4  # starting and checking a run takes as long as a few episodes
MAX_SUSPECTS = 3  # episodes that are tried alone
MAX_HEALTHY_S = 2.0
LEAD_S = 3.0  # a line that ended this long before a violation may have prepared it
FEWEST_NODES = 3
LOSS_ANOMALIES = ("lost", "nonlinearizable")  # prefixes of the types as which lost data is reported


class Source(NamedTuple):
    """The schedule that a run was given: its own lines, and its episodes by name."""

    lines: Sequence[Line]
    episodes: Mapping[str, EpisodeCase]


class _Play(NamedTuple):
    """An episode that began in a run, and when the next one did, or else the fault phase ended."""

    name: str
    from_s: float
    to_s: float


def list_relative_cases(plan: Plan, schedule: str, folder: Path, results: Results, anomaly: str) -> list[Variant]:
    """Return the relative cases that may reproduce an anomaly of the run in `folder`, the likeliest and smallest first.

    `schedule` is the one that the run was given, if any. The list is empty if that is gone, or did not follow the primary.
    """
    events = read_events(folder / "events.jsonl")
    plays = _list_plays(events)
    if (folder / SOURCE_FILE).is_file():
        schedule = str(folder / SOURCE_FILE)
    if not schedule and not plays:  # a random mix
        return []
    source = read_source(schedule or "default")
    if source is None:
        return []
    base = ShrinkCase(plan, source.lines, is_relative=True)
    if plays := [play for play in plays if play.name in source.episodes]:
        base = _fix_failover_time(base, events).with_changes(healthy=min(plan.healthy, MAX_HEALTHY_S))
        faults = fault_intervals(read_history(folder / "history.jsonl")) if events.has(Places) else []
        return _list_episode_cases(base, source, plays, _list_suspects(results, anomaly), faults)
    if not follows_primary(source.lines):
        return []
    nearby = _select_nearby_lines(source.lines, fault_intervals(read_history(folder / "history.jsonl")), results)
    cases = [Variant("the lines around the violation", base.with_changes(nearby))] if 0 < len(nearby) < len(source.lines) else []
    return [*cases, Variant("the run's own schedule", base)]


def read_source(schedule: str) -> Source | None:
    """Read a schedule with its episodes. Return None if it is gone or damaged, has a mix, or runs commands."""
    try:
        path: Path = find("schedules", "named")(schedule)
        data = load_toml(path)
        tables = list(data.get("episode", ()))
        if "otherwise" in data:
            tables += load_toml(find("schedules", "named")(data["otherwise"], path.parent)).get("episode", ())
        files = [find("schedules", "named")(table["schedule"], path.parent) for table in tables]
        episodes = {file.stem: EpisodeCase(file.stem, name_numbered_lines(load_toml(file)["line"])) for file in files}
        lines = name_numbered_lines(data.get("line", ()))
        faults = {line["fault"] for each in (lines, *(episode.lines for episode in episodes.values())) for line in each}
    except (SplitbrainError, OSError, tomllib.TOMLDecodeError, KeyError, TypeError, ValueError):  # it was changed after the run
        return None
    return None if "mix" in data or "command" in faults else Source(lines, episodes)


def read_written_case(plan: Plan, schedule: Path) -> ShrinkCase:
    """Return the case whose schedule `write_case` has written to this file."""
    data = load_toml(schedule)
    source = read_source(str(schedule)) if data.get("drawn") else None
    if source is None:
        return ShrinkCase(plan, data.get("line", []), is_relative=bool(data.get("drawn")))
    return ShrinkCase(plan, source.lines, list(source.episodes.values()), is_relative=True)


def _list_plays(events: Events) -> list[_Play]:
    begun = events.select(EpisodeBegan)
    if not begun:
        return []
    ends = [*(episode.time for episode in begun[1:]), events.phase_starts.get("heal", events.end)]
    return [_Play(episode.name, episode.time / 1e9, end / 1e9) for episode, end in zip(begun, ends, strict=True)]


def _fix_failover_time(case: ShrinkCase, events: Events) -> ShrinkCase:
    """Give a case the failover time that its run has measured. An episode that is played alone may never show it."""
    summary = events.first(EpisodesEnded)
    if summary is None or summary.measured_failover_s is None:
        return case
    return case.with_changes(target_options={**case.plan.target_options, "T": summary.measured_failover_s})


def _list_suspects(results: Results, anomaly: str) -> list[Episode]:
    """Return the episodes that the verdict's likely cause names for an anomaly, the likeliest first."""
    losses = [loss for at_end in results.at_end for loss in at_end.lost]
    occasions = sorted((occasion for loss in losses for occasion in loss.occasions), key=lambda occasion: -occasion.count)
    of_losses = [*(occasion.happened for occasion in occasions), *(loss.happened for loss in losses if not loss.occasions)]
    of_example = [results.example.happened] if results.example is not None else []
    moments = [*of_losses, *of_example] if anomaly.startswith(LOSS_ANOMALIES) else [*of_example, *of_losses]
    return [episode for happened in moments for episode in happened.episodes]


def _list_episode_cases(
    base: ShrinkCase, source: Source, plays: Sequence[_Play], suspects: Sequence[Episode], faults: Sequence[FaultInterval]
) -> list[Variant]:
    """Return cases with the likeliest episode, with it and its predecessor, with each other suspect, and with all that were played."""
    positions = [position for suspect in suspects if (position := _locate_play(plays, suspect)) is not None]
    groups = [[plays[position]] for position in list(dict.fromkeys(positions))[:MAX_SUSPECTS]]
    if positions and positions[0] > 0:  # a bug may show only in the episode after the one that triggered it
        groups.insert(1, list(plays[positions[0] - 1 : positions[0] + 1]))
    cases: list[Variant] = []
    for group in [*groups, list(plays)]:
        names = tuple(dict.fromkeys(play.name for play in group))
        needed_s = math.ceil(PLAYS_PER_RUN * sum(play.to_s - play.from_s for play in group))
        case = base.with_changes(time_limit=min(base.plan.time_limit, max(float(needed_s), base.plan.time_limit / 3)))
        played = [fault for fault in faults if group[0].from_s <= fault.start / 1e9 <= group[-1].to_s]
        case = case._replace(episodes=[pin_places(source.episodes[name], played) for name in names])
        if any(each.case.episodes == case.episodes for each in cases):
            continue
        what = _describe_episodes(names)
        if any(each.what == what for each in cases):  # other plays of the same episode have hit other places
            what += f", with the places from {group[0].from_s:.0f} to {group[-1].to_s:.0f} s"
        cases.append(Variant(what, case))
    return cases


def _locate_play(plays: Sequence[_Play], suspect: Episode) -> int | None:
    """Return the position of a suspect among the plays, or None if the schedule no longer has that episode."""
    positions = [position for position, play in enumerate(plays) if play.name == suspect.name]
    return min(positions, key=lambda position: abs(plays[position].from_s - suspect.from_s), default=None)


def _describe_episodes(names: Sequence[str]) -> str:
    if len(names) > 2:
        return f"the {len(names)} episodes from {names[0]} to {names[-1]}"
    return f"only the episode{'s' if len(names) > 1 else ''} {' and '.join(names)}"


def _select_nearby_lines(lines: Sequence[Line], faults: Sequence[FaultInterval], results: Results) -> list[Line]:
    """Return the lines that were active at the violation or shortly before it; [] if it is not known when that was."""
    occasions = [occasion for at_end in results.at_end for loss in at_end.lost for occasion in loss.occasions]
    if occasions:
        begin_s, end_s = occasions[0].acknowledged_s[1], occasions[0].acknowledged_s[1] + LEAD_S
    elif results.example is not None:
        begin_s, end_s = results.example.between_s[0] or results.example.between_s[1], results.example.between_s[1]
    else:
        return []
    begun = [fault for fault in faults if fault.in_place and fault.start <= end_s * 1e9]
    active = {fault.value.get("line") for fault in begun if fault.end is None or fault.end >= (begin_s - LEAD_S) * 1e9}
    return remove_lines(lines, set(range(len(lines))) - active)


def remove_episodes(case: ShrinkCase) -> Iterator[Variant]:
    """Yield variants with each half of the episodes, then without one of them, and then without all lines beside them."""
    episodes, count = list(case.episodes), len(case.episodes)
    if count > 3:
        for half in (episodes[count // 2 :], episodes[: count // 2]):
            yield Variant(_describe_episodes([episode.name for episode in half]), case._replace(episodes=half))
    for i in range(count if count > 1 else 0):
        yield Variant(f"no episode {episodes[i].name}", case._replace(episodes=[*episodes[:i], *episodes[i + 1 :]]))
    if episodes and len(case.lines) > 1:
        yield Variant("no faults beside the episodes", case.with_changes([]))


def remove_relative_lines(case: ShrinkCase) -> Iterator[Variant]:
    """Yield variants without some of the schedule's own lines, and then without one line of an episode."""
    lines, count = case.lines, len(case.lines)
    if count > 5:
        for half in (range(count // 2, count), range(count // 2)):
            what = f"no faults from {name_line(lines[half[0]])} to {name_line(lines[half[-1]])}"
            yield Variant(what, case.with_changes(remove_lines(lines, half)))
    for i in reversed(range(count)):
        yield Variant(f"no {_identify(lines, i)}", case.with_changes(remove_lines(lines, [i])))
    for position, episode in enumerate(case.episodes):
        for i in reversed(range(len(episode.lines))):
            rest = remove_lines(episode.lines, [i])
            episodes = [*case.episodes[:position], *([episode._replace(lines=rest)] if rest else []), *case.episodes[position + 1 :]]
            yield Variant(f"no {_identify(episode.lines, i)} in {episode.name}", case._replace(episodes=episodes))


def _identify(lines: Sequence[Line], position: int) -> str:
    """Name a line so that the name stays the same when others are removed, since a rejected variant is recognized by it."""
    line = lines[position]
    if "name" in line:
        return f"{line['fault']} ({line['name']})"
    twins = [other for other in lines[:position] if name_line(other) == name_line(line)]
    return f"{name_line(line)}, number {len(twins) + 1}" if twins else name_line(line)


def use_fewest_nodes(case: ShrinkCase, min_nodes: int) -> Iterator[Variant]:
    """Yield a variant with the smallest cluster that can elect a primary without one of its nodes."""
    count = max(FEWEST_NODES, min_nodes)
    if not case.plan.attach and count < case.plan.nodes:
        yield Variant(f"{format_count(count, 'node')} instead of {case.plan.nodes}", case.with_changes(nodes=count))
