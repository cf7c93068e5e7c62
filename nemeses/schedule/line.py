"""Parses and validates one line of a schedule: which fault affects which nodes, when, and for how long.

Files, mixes and `splitbrain fault` all produce lines. They are all checked here, so that every error message names the line and its key.
The parts are parsed by `parameters.py` (a fault's own keys), `conditions.py` (`when` and `until`), `node_selectors.py` (node selectors) and
`random_values.py` (random values).

Times count from the start of the fault phase. A line begins at a given time, at intervals, or on a condition. Without `for` and `until`,
its fault lasts until the end of the run.
"""

from __future__ import annotations

import math
from collections.abc import Mapping, Sequence
from random import Random
from typing import Any, NamedTuple

import msgspec

from splitbrain.harness.core.decisions.aliases import Aliases
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.nemesis.fault import Fault
from splitbrain.harness.core.nemesis.schedule import CAUGHT_UP, RECOVERED, SERVED
from splitbrain.harness.core.protocols.points import RareCall
from splitbrain.harness.core.settings.durations import CAP_SEPARATOR, LIMITS, is_deadline, parse_seconds
from splitbrain.harness.core.settings.options import get_options
from splitbrain.nemeses.schedule import node_selectors
from splitbrain.nemeses.schedule.conditions import Condition, PointCondition, ScheduleEvent, parse_condition
from splitbrain.nemeses.schedule.parameters import canonicalize_parameter, check_selection, parse_parameters
from splitbrain.nemeses.schedule.point_conditions import is_point, split_point
from splitbrain.nemeses.schedule.random_values import (
    OneOf,
    RandomTime,
    ValueRange,
    alternatives,
    list_extremes,
    parse_alternatives,
    parse_random_time,
    sample_value,
)

COMMON_KEYS = (
    "name",
    "at",
    "every",
    "when",
    "after",
    "from",
    "until",
    "linger",
    "times",
    "optional",
    "fault",
    "fallback",
    "target",
    "for",
    *LIMITS,
)
NO_FALLBACK = "none"  # as a fallback: the line is left out
MAX_REPEATS = 10_000
UNBOUNDED_WINDOW = (0.0, float("inf"))


class Line(msgspec.Struct, frozen=True):
    """One line of a schedule. Times are seconds from the start of the fault phase.

    at       its start times; empty if it waits for `when`
    target   the node selector
    lasts    the duration of its fault; None means until the end of the run, or until `until`
    name     the name by which other lines' conditions and selectors refer to it
    when     conditions, any of which starts it `after` seconds later, as often as that happens within `window`
    until    conditions, any of which ends its fault early
    linger   how long its fault stays after one of those came true
    after_evidence, linger_evidence  the fact that ends that wait early, or ""
    times    the maximum number of repetitions; 0 means no limit
    seed     determines, together with the repetition, the samples of its random values
    loose    true if a mix or a search generated it, so that the user did not ask for this particular line
    limits   what its fault may cost, as pairs such as ("max_outage", 10.0); each replaces the option of that name
    is_left_out  it never begins, because this run cannot or may not inject its fault
    is_endless   it repeats at intervals until the time limit, whatever that is
    is_optional  a run that misses its crash point may still be valid
    """

    fault: str
    at: tuple[float, ...] = ()
    target: Any = ""
    params: Mapping[str, Any] = {}
    lasts: RandomTime | None = None
    name: str = ""
    when: tuple[Condition, ...] = ()
    after: RandomTime = 0.0
    window: tuple[float, float] = UNBOUNDED_WINDOW
    until: tuple[Condition, ...] = ()
    times: int = 0
    seed: str = ""
    loose: bool = False
    limits: tuple[tuple[str, float], ...] = ()
    linger: RandomTime = 0.0
    is_left_out: bool = False
    after_evidence: str = ""
    linger_evidence: str = ""
    is_optional: bool = False
    is_endless: bool = False

    @property
    def point(self) -> PointCondition | None:
        """The crash point that it waits for, if any."""
        return next((each.means for each in self.when if isinstance(each.means, PointCondition)), None)

    @property
    def awaits_rare_call(self) -> bool:
        """Whether its crash point is any file operation that a node seldom makes."""
        return self.point is not None and isinstance(self.point.point, RareCall)

    def leave_out(self) -> Line:
        """Return a copy that never begins."""
        return msgspec.structs.replace(self, at=(), when=(), is_left_out=True)

    def injection(self, repetition: int) -> Injection:
        """Return the injection for the given repetition, with all random values sampled."""
        if not self.seed:
            after, linger = _fixed_value(self.after) or 0.0, _fixed_value(self.linger) or 0.0
            return Injection(self.target, self.params, _fixed_value(self.lasts), after, linger)
        rng = Random(f"{self.seed} {repetition}")
        params = {key: sample_value(value, rng) for key, value in self.params.items()}
        target, lasts, after, linger = (sample_value(value, rng) for value in (self.target, self.lasts, self.after, self.linger))
        return Injection(target, params, lasts, after, linger)


class Injection(NamedTuple):
    """One repetition of a line, with concrete values. Only the selector `target` remains to be resolved to nodes."""

    target: Any
    params: Mapping[str, Any]
    lasts: float | None
    after: float
    linger: float = 0.0


class ScheduleContext(NamedTuple):
    """The context in which lines are parsed and checked.

    `nodes` is empty if they are not known yet, and `known` holds the user's own names for them. `impossible` lists the faults that the
    gate has not permitted; no mix chooses them. `elections` says whether a fault can provoke a failover.

    `reserved` has the dangerous faults that only the lines which name them may use. They are `impossible` for everything else.
    """

    faults: Mapping[str, Fault]
    failover_s: float
    time_limit_s: float
    nodes: Sequence[str]
    seed: int = 0
    impossible: frozenset[str] = frozenset()
    known: Sequence[Aliases] = ()
    elections: bool = False
    reserved: frozenset[str] = frozenset()


def read_line(
    raw: Mapping[str, Any], location: str, line_index: int, line_indexes: Mapping[str, int], line_count: int, context: ScheduleContext
) -> Line:
    """Parse one line from its TOML table `raw`. Raise a UsageError that names `location` and the key if the line is invalid.

    `line_index` is its position among `line_count` lines. It may refer to other lines by the names in `line_indexes` (name -> index).
    """
    line = _parse_line(raw, location, line_index, line_indexes, line_count, context)
    if not (fallbacks := list_fallbacks(raw)):
        return line
    if fallbacks[0] == NO_FALLBACK:
        substitute = line.leave_out()
    else:
        # The parameters belong to the first fault, so the fallback gets its defaults.
        common = {key: value for key, value in raw.items() if key in COMMON_KEYS} | {"fault": fallbacks[0], "fallback": fallbacks[1:]}
        substitute = read_line(common, f"{location}: fallback", line_index, line_indexes, line_count, context)
    if substitute.fault in context.reserved:
        substitute = line.leave_out()
    return substitute if line.fault in context.impossible else line


def name_line(index: int, line: Line) -> str:
    """Return how messages refer to the line with this index: `line 2 (partition, cut)`."""
    return f"line {index + 1} ({line.fault}{f', {line.name}' if line.name else ''})"


def list_fallbacks(raw: Mapping[str, Any]) -> list[str]:
    """Return a line's fallbacks, in order of preference."""
    return [str(name) for name in _as_list(raw.get("fallback", []))]


def normalize_fault_name(requested: str, faults: Mapping[str, Fault]) -> str:
    """Return the name as it is registered: a schedule may write `slow-cpu` for `slow_cpu`."""
    return requested if requested in faults else requested.replace("-", "_")


def _find_fault_name(requested: str, location: str, context: ScheduleContext) -> str:
    name = normalize_fault_name(requested, context.faults)
    if name not in context.faults:
        raise UsageError(f"{location}: unknown fault {requested!r}", way_out=f"available: {', '.join(sorted(context.faults))}")
    return name


def _parse_line(
    raw: Mapping[str, Any], location: str, line_index: int, line_indexes: Mapping[str, int], line_count: int, context: ScheduleContext
) -> Line:
    spellings = {name.replace("_", "-"): name for name in LIMITS}  # as the options are spelled
    raw = {spellings.get(key, key): value for key, value in raw.items()}
    name = _find_fault_name(str(raw.get("fault", "")), location, context)
    fault = context.faults[name]
    options = get_options(fault)
    # Every key that is not common to all lines is a parameter of the fault.
    given_params = {key: canonicalize_parameter(key, value, context.known) for key, value in raw.items() if key not in COMMON_KEYS}
    if "every" in raw and "every" in options and {"at", "when"} & set(raw):  # here `every` is the fault's parameter, not timing
        given_params["every"], raw = raw["every"], {key: value for key, value in raw.items() if key != "every"}
    unknown = sorted(set(given_params) - set(options))
    if unknown:
        allowed = ", ".join((*COMMON_KEYS, *options))
        raise UsageError(f"{location}: {name} has no parameter {unknown[0]!r}", way_out=f"available keys for {name}: {allowed}")

    def canonical(spec: Any) -> Any:
        return _canonicalize(spec, line_indexes, context)

    # The selector defaults to "one", unless the pairs or the shape already say which nodes are affected.
    selected_by_shape = "pairs" in given_params or ("shape" in given_params and "pairs" in options)
    target = parse_alternatives(raw.get("target", "" if selected_by_shape else "one"))
    target = OneOf(tuple(canonical(each) for each in target.of)) if isinstance(target, OneOf) else canonical(target)
    for each in alternatives(target):
        node_selectors.check_selector(each, context.nodes, location, line_indexes, context.known)
        check_selection(fault, given_params, each, location)

    def parse(text: str, key: str) -> Condition:
        if not is_point(text):
            return parse_condition(text, f"{location}: {key}", line_indexes, line_count, context.nodes, context.known)
        if key != "when" or len(_as_list(raw[key])) > 1:
            raise UsageError(
                f"{location}: {key}: a point must be the only condition of `when`", way_out="give each point a line of its own"
            )
        return Condition(text.strip(), _parse_point(text, fault, f"{location}: when", line_indexes, line_count, context))

    raw, after_evidence = _split_evidence(raw, "after", location)
    raw, linger_evidence = _split_evidence(raw, "linger", location)
    window_end, until = _parse_until(raw, location, context)
    has_when = _has_when(raw, location)
    lasts = parse_random_time(raw["for"], context.failover_s, f"{location}: for") if "for" in raw else None
    times = raw.get("times", 0)
    if isinstance(times, bool) or not isinstance(times, int) or times < 0 or ("times" in raw and times == 0):
        raise UsageError(f"{location}: times = {times!r} is not a positive integer", way_out="times = 1")
    start = parse_seconds(raw.get("from", 0), context.failover_s, f"{location}: from")
    seed = f"{context.seed} {line_index}"
    when = tuple(parse(text, "when") for text in _as_list(raw["when"])) if has_when else ()
    return Line(
        fault=name,
        at=() if has_when else _start_times(raw, location, start, window_end, times, context, Random(f"{seed} at")),
        target=target,
        params=parse_parameters(fault, given_params, location, context.failover_s, context.nodes),
        lasts=lasts,
        name=str(raw.get("name", "")),
        when=when,
        after=parse_random_time(raw.get("after", 0), context.failover_s, f"{location}: after"),
        window=(start, window_end) if has_when else UNBOUNDED_WINDOW,
        until=tuple(parse(text, "until") for text in until),
        times=times,
        seed=seed if _has_random_values(raw) else "",
        limits=_parse_limits(raw, location, context),
        linger=_parse_linger(raw, until, location, context),
        after_evidence=after_evidence,
        linger_evidence=linger_evidence,
        is_optional=_parse_optional(raw, when, location),
        is_endless="every" in raw and not times and window_end >= context.time_limit_s,
    )


def _parse_optional(raw: Mapping[str, Any], when: Sequence[Condition], location: str) -> bool:
    """Return whether the line may miss its crash point. By default, only one that waits for a rare call may."""
    points = [each.means.point for each in when if isinstance(each.means, PointCondition)]
    if "optional" in raw and not points:
        raise UsageError(f"{location}: `optional` requires a crash point in `when`", way_out="remove it")
    is_optional = raw.get("optional", any(isinstance(point, RareCall) for point in points))
    if not isinstance(is_optional, bool):
        raise UsageError(f"{location}: optional = {is_optional!r} must be true or false", way_out="optional = true, or remove it")
    return is_optional


def _canonicalize(spec: Any, line_indexes: Mapping[str, int], context: ScheduleContext) -> Any:
    """Return a selector with the run's names of nodes, and with keywords for their synonyms."""
    spec = node_selectors.canonicalize_selector(spec, context.known, line_indexes)
    if not context.nodes:  # a service may yet turn out to be called `leader`
        return spec
    return node_selectors.replace_synonyms(spec, {*context.nodes, *line_indexes})


def _split_evidence(raw: Mapping[str, Any], key: str, location: str) -> tuple[Mapping[str, Any], str]:
    """Split a wait such as "1T or recovered". Return the line with only the time under that key, and the evidence or ""."""
    time, separator, evidence = " ".join(str(raw.get(key, "")).split()).partition(" or ")
    if not separator:
        return raw, ""
    if evidence not in (SERVED, RECOVERED) and (key, evidence) != ("after", CAUGHT_UP):
        raise UsageError(f"{location}: {key}: {evidence!r} cannot end a wait", way_out=f'write "1T or {SERVED}" or "1T or {RECOVERED}"')
    return {**raw, key: time}, evidence


def _parse_linger(raw: Mapping[str, Any], until: Sequence[str], location: str, context: ScheduleContext) -> RandomTime:
    if "linger" in raw and not until:
        raise UsageError(
            f"{location}: `linger` requires a condition in `until`", way_out='add until = "primary-changed", or use only `for`'
        )
    return parse_random_time(raw.get("linger", 0), context.failover_s, f"{location}: linger")


def _parse_limits(raw: Mapping[str, Any], location: str, context: ScheduleContext) -> tuple[tuple[str, float], ...]:
    return tuple((name, parse_seconds(raw[name], context.failover_s, f"{location}: {name}")) for name in LIMITS if name in raw)


def _parse_point(
    text: str, fault: Fault, location: str, line_indexes: Mapping[str, int], line_count: int, context: ScheduleContext
) -> PointCondition:
    """Parse the condition for a crash point, with the nodes, line and time that it names."""
    point, on, since, within = split_point(text, location)
    if (failing := fault.fails) and (
        isinstance(point, RareCall) or point.moment != "before" or not set(point.pattern.calls) <= set(failing)
    ):
        raise UsageError(f"{location}: {fault.name} needs a point before a write or a sync", way_out='when = "before sync"')
    condition = PointCondition(point, _canonicalize(on, line_indexes, context))
    node_selectors.check_selector(condition.on, context.nodes, location, line_indexes, context.known)
    if since:
        event = parse_condition(since, location, line_indexes, line_count, context.nodes).means
        if not isinstance(event, ScheduleEvent) or not isinstance(event.of, int):
            raise UsageError(f"{location}: a point cannot be armed by {since!r}", way_out="since NAME begins, heals, ends or done")
        condition = condition._replace(since=event)
    return condition._replace(within_s=parse_seconds(within, context.failover_s, f"{location}: within")) if within else condition


def _has_random_values(raw: Mapping[str, Any]) -> bool:
    """Return True if one of the line's values may be random."""
    return any(isinstance(value, str) and (".." in value or "|" in value) for value in raw.values())


def _has_when(raw: Mapping[str, Any], location: str) -> bool:
    """Return True if the line has `when`. Raise UsageError unless it has exactly one of `at`, `every` and `when`."""
    start_keys = [key for key in ("at", "every", "when") if key in raw]
    if len(start_keys) != 1:
        hint = 'use exactly one of at = "5s", every = "10s", when = "primary-changed"'
        raise UsageError(f"{location}: a line needs exactly one trigger, but has {' and '.join(start_keys) or 'none'}", way_out=hint)
    if start_keys != ["when"] and "after" in raw:
        raise UsageError(f"{location}: `after` requires `when`", way_out=f"add the delay to the time in `{start_keys[0]}`")
    if start_keys == ["at"] and {"from", "times"} & set(raw):
        raise UsageError(
            f"{location}: a line with `at` runs only once", way_out='to repeat it, use every = "10s" with from, until or times'
        )
    if start_keys == ["when"] and not (_as_list(raw["when"]) and all(isinstance(text, str) for text in _as_list(raw["when"]))):
        hint = 'use when = "primary-changed", or a list of which any one triggers the line: when = ["first ends", "next ends"]'
        raise UsageError(f"{location}: when = {raw['when']!r} is not a valid condition", way_out=hint)
    return start_keys == ["when"]


def _as_list(given: Any) -> list[Any]:
    return given if isinstance(given, list) else [given]


def _parse_until(raw: Mapping[str, Any], location: str, context: ScheduleContext) -> tuple[float, list[str]]:
    """Split `until` into (the time after which the line no longer begins, the conditions that end its fault)."""
    given = raw.get("until", [])
    parts = _as_list(given)
    times = [part for part in parts if is_deadline(part)]
    texts = [part for part in parts if not is_deadline(part)]
    if not all(isinstance(text, str) for text in texts) or len(times) > 1:
        hint = 'use until = "50s", until = "NAME begins", or both: until = ["50s", "NAME begins"]'
        raise UsageError(f"{location}: until = {given!r} is neither a time nor a condition", way_out=hint)
    if times and "at" in raw:
        raise UsageError(
            f"{location}: `until` with a time requires `every` or `when`", way_out='to end a fault, set its duration: for = "8s"'
        )
    if times and isinstance(times[0], str):
        times = times[0].split(CAP_SEPARATOR)
    ends = [parse_seconds(time, context.failover_s, f"{location}: until") for time in times]
    return min([context.time_limit_s, *ends]), texts


def _start_times(
    raw: Mapping[str, Any], location: str, start: float, until: float, times: int, context: ScheduleContext, rng: Random
) -> tuple[float, ...]:
    """Return the start times of a line with `at` or `every`.

    A repeating line starts from `start` on and before `until`, at most `times` times (0 means no limit).
    """
    if "at" in raw:
        return (float(sample_value(parse_random_time(raw["at"], context.failover_s, f"{location}: at"), rng)),)
    every = parse_random_time(raw["every"], context.failover_s, f"{location}: every")
    min_interval = min(list_extremes(every))
    if min_interval <= 0 or min(times or math.inf, (until - start) / min_interval) > MAX_REPEATS:
        raise UsageError(f"{location}: every = {raw['every']!r} is too short", way_out='write every = "1s" or more')
    start_times: list[float] = []
    at = start
    while at < until - 1e-9 and (not times or len(start_times) < times):
        start_times.append(at)
        # Multiply a fixed interval instead of adding it up, so that rounding errors do not accumulate.
        at = start + every * len(start_times) if isinstance(every, float) else at + sample_value(every, rng)
    return tuple(start_times)


def _fixed_value(value: RandomTime | None) -> float | None:
    assert not isinstance(value, ValueRange | OneOf), "a line with random values has a seed"
    return value
