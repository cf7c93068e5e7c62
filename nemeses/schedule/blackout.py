"""The blackout with which random faults begin on a Compose copy: all nodes lose power at once, or else are killed.

Only that shows whether an acknowledged write is on some disk, so it is not left to chance. It comes first because it needs fresh writes:
Docker unmounts the disk of a container that another fault has killed, and so syncs it.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence

import msgspec

from splitbrain.nemeses.schedule.episodes import Episode
from splitbrain.nemeses.schedule.line import Line, ScheduleContext, read_line
from splitbrain.nemeses.schedule.opening import ELECTIONS

BLACKOUT_FAULTS = ("power", "kill")  # in order of preference
BLACKOUT_EPISODE = "uneven-blackout"
BLACKOUT_EPISODES = (BLACKOUT_EPISODE, "sudden-blackout")  # a system gets one of them
AT_S = DOWN_S = 1.0
RESTART_S = 5.0
CRASH_SPACING = 2  # of the interval; with both kills and power cuts at the usual one, containers would hardly ever serve
FIRST_EPISODE_T = 3.0  # a failover and the recovery from it
MAX_SHARE = 0.25  # of the time limit, with the recovery


def make_blackout(names: Collection[str], context: ScheduleContext) -> Line | None:
    """Return the line of the blackout, or None if none of these faults can cause one."""
    fault = next((name for name in BLACKOUT_FAULTS if name in names and name not in context.impossible), None)
    if fault is None:
        return None
    third_s = compute_blackout_time(context) / 3
    table = {"fault": fault, "target": "all", "at": min(AT_S, third_s), "for": min(DOWN_S, third_s)}
    return read_line(table, "the blackout", 0, {}, 1, context)


def estimate_blackout_time(failover_s: float) -> float:
    """Return the seconds until a system serves again: its nodes must start, and elect a primary."""
    return AT_S + DOWN_S + RESTART_S + ELECTIONS * failover_s


def compute_blackout_time(context: ScheduleContext) -> float:
    """Return the seconds at the start of the fault phase that other faults leave to the blackout."""
    return min(estimate_blackout_time(context.failover_s), MAX_SHARE * context.time_limit_s)


def postpone_lines(lines: Sequence[Line], delay_s: float) -> list[Line]:
    """Return generated lines, each of which has one time, for that much later."""
    return [msgspec.structs.replace(line, at=(round(line.at[0] + delay_s, 3),)) for line in lines]


def advance_blackout(episodes: Sequence[Episode], failover_s: float, time_limit_s: float) -> list[Episode]:
    """Return the default episodes with their blackout second, after the one that measures the failover time, or first if time is short."""
    if episodes[0].name in BLACKOUT_EPISODES:
        return list(episodes)
    blackouts = [episode._replace(group="") for episode in episodes if episode.name in BLACKOUT_EPISODES]
    others = [episode for episode in episodes if episode.name not in BLACKOUT_EPISODES]
    position = 1 if time_limit_s >= FIRST_EPISODE_T * failover_s else 0
    return [*others[:position], *blackouts, *others[position:]]
