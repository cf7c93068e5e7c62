"""Generates the lines of a `[mix]`: a quiet start, then single faults chosen by weight, then overlapping pairs.

Most people want every fault that finds bugs, scaled to their system's failover time T. The weights are data, in a file that can be copied
and edited. In a pair, a second fault of another class begins during the first, if possible when something changes: while the first is
being undone, or just after an election.

The weights of the built-in mix follow two studies. Of failures caused by partitions, 88 % need only one isolated node, 69 % a complete
partition and 2 % a one-way partition (Alquraan et al., OSDI 2018). Most failures need at most three events, whose order matters in 88 %
(Yuan et al., OSDI 2014).

The keys of `[mix]`:
    quiet      the time without faults at the start; at most a fifth of the time limit
    lasts      the range of durations (log-uniform)
    gap        the range of gaps between faults (uniform)
    overlap    the percentage of faults that get a second one, in the last two thirds of the time
    failover   optional: begin with a long fault on the primary

Each `[[kind]]` has weight, fault, target, the fault's parameters, and `class` (by default derived from the fault's effect). Faults that the
cluster does not support are left out. With one node, so are faults between nodes, and blocking the clients replaces partitions.
"""

from __future__ import annotations

import math
from collections.abc import Mapping, Sequence
from random import Random
from typing import Any, NamedTuple

import msgspec

from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.protocols.fault_backend import LINK_EFFECTS as BETWEEN_NODES
from splitbrain.harness.core.settings.durations import parse_seconds
from splitbrain.nemeses.schedule.line import Line, ScheduleContext, normalize_fault_name, read_line
from splitbrain.nemeses.schedule.opening import OPENING_SELECTOR, choose_opening, min_time_limit, opening_length
from splitbrain.nemeses.schedule.random_values import ValueRange, parse_time_or_range

MAX_QUIET_FRACTION = 0.2
SINGLE_FAULT_FRACTION = 1 / 3  # single faults first: a failure under one fault is easier to understand
MIN_DURATION_S = 1.0  # idle nodes' heartbeats are up to a second apart, so a shorter partition may drop nothing
OVERLAP_TRIGGERS = ("inside", "heals", "primary-changed")
LINKS = ("links", "shape", "reset", "dns")
REQUIRED_KEYS = ("quiet", "lasts", "gap", "overlap")


class _MixEntry(NamedTuple):
    """One `[[kind]]` of a mix: its weight, its class (two faults of one class are never paired), and its other keys (`raw`)."""

    weight: float
    of_class: str
    raw: Mapping[str, Any]


def generate_mix(data: Mapping[str, Any], location: str, context: ScheduleContext, first_index: int) -> list[Line]:
    """Return the mix's lines in order of time. The result is deterministic. Raise UsageError if the mix is invalid.

    `data` is the whole schedule file, and `first_index` is the index of the first generated line.
    """
    mix = data["mix"]
    if not isinstance(mix, dict) or set(mix) - {"failover"} != set(REQUIRED_KEYS):
        raise UsageError(f"{location}: [mix] must have {', '.join(REQUIRED_KEYS)}", way_out="see docs/guides/schedules.md")
    lasts, gap = (_parse_range(mix[key], context, f"{location}: {key}") for key in ("lasts", "gap"))
    quiet = min(parse_seconds(mix["quiet"], context.failover_s, f"{location}: quiet"), MAX_QUIET_FRACTION * context.time_limit_s)
    if isinstance(mix["overlap"], bool) or not isinstance(mix["overlap"], int | float) or not 0 <= mix["overlap"] <= 100:
        raise UsageError(f"{location}: overlap = {mix['overlap']!r} is not a percentage", way_out="overlap = 40")
    if not isinstance(mix.get("failover", False), bool):
        raise UsageError(f"{location}: failover = {mix['failover']!r} must be true or false", way_out="failover = true, or remove it")
    kinds = _parse_entries(data, location, context)
    rng = Random(f"{context.seed} mix")
    lines: list[Line] = []
    start_s, pairs_from = quiet, quiet + (context.time_limit_s - quiet) * SINGLE_FAULT_FRACTION
    opening = choose_opening(context.faults[kind.raw["fault"]] for kind in kinds) if mix.get("failover") and context.elections else None
    if opening is not None and context.time_limit_s >= min_time_limit(context.failover_s):
        length = opening_length(context.failover_s)
        lines.append(
            _make_line(
                {"fault": opening.name, "target": OPENING_SELECTOR, "at": round(start_s, 3), "for": length}, location, first_index, context
            )
        )
        start_s += length + gap.low
    # Lay out one fault after another, with a gap between them. From `pairs_from` on, some get a second fault that
    # overlaps them.
    while kinds and start_s + MIN_DURATION_S <= context.time_limit_s:
        kind = _choose_entry(kinds, rng)
        length = min(_sample_duration(lasts, rng), context.time_limit_s - start_s)
        lines.append(
            _make_line({**kind.raw, "at": round(start_s, 3), "for": round(length, 3)}, location, first_index + len(lines), context)
        )
        others = [each for each in kinds if each.of_class != kind.of_class]
        if others and start_s >= pairs_from and rng.uniform(0, 100) < mix["overlap"]:
            second = _choose_entry(others, rng)
            moment = _overlap_timing(rng, start_s, length, first_index + len(lines) - 1)
            second_length = min(_sample_duration(lasts, rng), context.time_limit_s - start_s)
            lines.append(_make_line({**second.raw, **moment, "for": round(second_length, 3)}, location, first_index + len(lines), context))
        start_s += length + rng.uniform(gap.low, gap.high)
    return lines


def _parse_entries(data: Mapping[str, Any], location: str, context: ScheduleContext) -> list[_MixEntry]:
    entries = data.get("kind")
    if not isinstance(entries, list) or not entries or not all(isinstance(entry, dict) for entry in entries):
        raise UsageError(
            f"{location} has a [mix] but no [[kind]]",
            way_out="add a [[kind]] table with weight, fault and target for each fault in the mix",
        )
    kinds = []
    for number, entry in enumerate(entries, 1):
        weight = entry.get("weight")
        if isinstance(weight, bool) or not isinstance(weight, int | float) or weight <= 0:
            raise UsageError(f"{location}, kind {number}: weight = {weight!r} is not a valid weight", way_out="weight = 10")
        raw = {key: value for key, value in entry.items() if key not in ("weight", "class")}
        raw["fault"] = normalize_fault_name(str(raw.get("fault", "")), context.faults)
        read_line({**raw, "at": 0}, f"{location}, kind {number}", 0, {}, 1, context)  # check every entry, even one that is never chosen
        effect = context.faults[raw["fault"]].effect.partition(":")[0]
        kinds.append(_MixEntry(float(weight), str(entry.get("class") or ("links" if effect in LINKS else effect)), raw))
    if len(context.nodes) == 1:
        kinds = _for_one_node(kinds, context)
    return [kind for kind in kinds if kind.raw["fault"] not in context.impossible]


def _for_one_node(kinds: Sequence[_MixEntry], context: ScheduleContext) -> list[_MixEntry]:
    """Return the entries that need no second node, plus a `clients` fault with the total weight of the partitions."""
    single_node = [kind for kind in kinds if context.faults[kind.raw["fault"]].effect.partition(":")[0] not in BETWEEN_NODES]
    weight = sum(kind.weight for kind in kinds if kind.raw["fault"] == "partition")
    return (
        [*single_node, _MixEntry(weight, "links", {"fault": "clients", "target": "one", "lost": "both|answers"})] if weight else single_node
    )


def _overlap_timing(rng: Random, start_s: float, length: float, line_index: int) -> dict[str, Any]:
    """Return the timing keys of a second fault: a random time during the first, or an event, which may never happen.

    The first fault begins at `start_s`, lasts for `length` seconds, and is the line with the index `line_index`.
    """
    moment = rng.choice(OVERLAP_TRIGGERS)
    if moment == "heals":
        return {"when": f"line {line_index + 1} heals", "times": 1}
    if moment == "primary-changed":
        return {"when": moment, "times": 1, "from": round(start_s, 3), "until": round(start_s + length, 3)}
    return {"at": round(start_s + rng.uniform(0.1, 0.8) * length, 3)}


def _make_line(raw: Mapping[str, Any], location: str, line_index: int, context: ScheduleContext) -> Line:
    return msgspec.structs.replace(read_line(raw, f"{location}, drawn", line_index, {}, line_index + 1, context), loose=True)


def _choose_entry(kinds: Sequence[_MixEntry], rng: Random) -> _MixEntry:
    return rng.choices(kinds, [kind.weight for kind in kinds])[0]


def _sample_duration(lasts: ValueRange, rng: Random) -> float:
    """Sample a duration log-uniformly, so that short and long faults are equally likely."""
    low, high = max(MIN_DURATION_S, lasts.low), max(MIN_DURATION_S, lasts.high)
    return math.exp(rng.uniform(math.log(low), math.log(high)))


def _parse_range(value: Any, context: ScheduleContext, location: str) -> ValueRange:
    parsed = parse_time_or_range(value, context.failover_s, location)
    return parsed if isinstance(parsed, ValueRange) else ValueRange(parsed, parsed)
