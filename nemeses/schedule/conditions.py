"""Parses the conditions that start a schedule line (`when`) or end its fault early (`until`).

Bugs appear when something changes: just after an election, during a heal, or after a number of writes. Fixed times cannot express that.
Conditions use only what the generator sees: the schedule's own operations, the clients' completions, and facts that the run polls (which
node is primary, which nodes serve). So whole schedules can be tested in simulated time.

    primary-changed               a different node claims to be primary
    NAME begins | heals | ends    the fault of that line (or of "line 2") is in effect, starts being undone, or has been undone
    NAME done                     that line's turn is over: its fault has been undone, was skipped or has failed
    NAME stops n2                 that line's rolling restart or upgrade has taken n2 down
    heal                          the fault of any line starts being undone
    node ready n2                 n2 serves again
    snapshot-taken                a node logs a text that the target's `snapshot_logs` names
    row-decided                   only in an assessment's own steps: the run has seen what the row waits for
    writes acknowledged > 100     more than 100 "write" operations ended as ok ("failed": fail, "unknown": info; "ops": any f),
                                  counted from the start of the fault phase (`when`) or of the fault (`until`)
    ... since NAME begins         counted from that event instead, each time it happens
    before fsync wal/*            a node reaches this crash point (`point_conditions.py`); only alone, and only in `when`
"""

from __future__ import annotations

import math
import re
from collections.abc import Mapping, Sequence
from typing import NamedTuple

from splitbrain.harness.core.decisions.aliases import Aliases, resolve_name
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.nemesis.schedule import SNAPSHOT_TAKEN
from splitbrain.harness.core.op import FAIL, INFO, OK, Op
from splitbrain.harness.core.protocols.points import Point, RareCall
from splitbrain.harness.core.records.coordination import ROW_DECIDED

OUTCOMES = {"acknowledged": OK, "failed": FAIL, "unknown": INFO}
ANY_OPERATION = "ops"
FACTS = ("ready", "primary-changed", SNAPSHOT_TAKEN, ROW_DECIDED)  # the events that the run has to poll the cluster for
_COUNT = re.compile(r"([\w-]+) (acknowledged|failed|unknown) (>=?) (\d{1,9})(?: since (.+))?")
_LINE = re.compile(r"(?:line (\d{1,5})|([A-Za-z][\w-]*)) (begins|heals|ends|done|stops \S+)")
_READY = re.compile(r"node ready (\S+)")
_NAMED_NODE = re.compile(r"(?:node ready| stops) (\S+)$")
STOPS = "stops "  # with a node's name, the type of an event
UNDER_WAY = "under-way"  # the fact that an injection has taken effect, though it has not completed; its value is a ScheduleEvent
BEGAN_FIELD = "began_after_s"  # in the completion of such an injection: when it first did
CONDITION_HINT = (
    'write "primary-changed", "NAME begins", "NAME heals", "NAME ends" (of a line with name = "NAME"), "line 2 ends", "heal", '
    '"NAME stops n2", "node ready n2", "snapshot-taken", "writes acknowledged > 100", "writes acknowledged > 20 since NAME begins", '
    '"before fsync wal/*"'
)


class ScheduleEvent(NamedTuple):
    """Something that a line of the schedule can wait for.

    `what` is the type of event, and `of` its subject: a line's index for "begins", "heals", "ends", "done" and "stops n2"; that
    index as text for "point"; a node for "ready"; and "" for the others.
    """

    what: str
    of: int | str = ""

    @property
    def is_onset(self) -> bool:
        """Whether a line's fault is in effect from this event on."""
        return self.what == "begins" or self.what.startswith(STOPS)


def name_stop(node: str) -> str:
    """Return the type of the event that a node's turn has begun."""
    return STOPS + node


class CountCondition(NamedTuple):
    """The condition that at least `least` client operations have completed with `outcome`, counted from the event `since`.

    `f` is the operation's name as written, possibly in the plural ("writes").
    """

    f: str
    outcome: str
    least: int
    since: ScheduleEvent | None = None

    def matches(self, op: Op) -> bool:
        """Return True if this completion counts."""
        return op.type == self.outcome and (self.f == ANY_OPERATION or self.f in (op.f, op.f + "s"))


class PointCondition(NamedTuple):
    """The condition that one of the nodes selected by `on` reaches a point, at most `within_s` after the event `since` has armed it."""

    point: Point | RareCall
    on: str = ""
    since: ScheduleEvent | None = None
    within_s: float = math.inf


class Condition(NamedTuple):
    """A condition's text and its parsed form (`means`)."""

    text: str
    means: ScheduleEvent | CountCondition | PointCondition


def parse_condition(
    text: str, location: str, line_indexes: Mapping[str, int], line_count: int, nodes: Sequence[str], node_aliases: Sequence[Aliases] = ()
) -> Condition:
    """Parse a condition, or raise a UsageError that names `location` and lists the valid forms.

    `line_indexes` maps line names to indexes. `nodes` is empty if they are not known yet, and `node_aliases` holds the user's own names for
    them.
    """
    normalized = " ".join(text.split())
    # Replace the user's name for a node by its canonical one (n1, n2, ...), also after "since".
    if (match := _NAMED_NODE.search(normalized)) and len(named := resolve_name(match[1], node_aliases)) == 1:
        normalized = f"{normalized[: match.start(1)]}{named[0].key}{normalized[match.end(1) :]}"
    if match := _COUNT.fullmatch(normalized):
        f, outcome, relation, number, since = match.groups()
        since_event = _parse_event(since, location, line_indexes, line_count, nodes) if since else None
        # "> n" means at least n + 1.
        return Condition(normalized, CountCondition(f, OUTCOMES[outcome], int(number) + (relation == ">"), since_event))
    return Condition(normalized, _parse_event(normalized, location, line_indexes, line_count, nodes))


def _parse_event(normalized: str, location: str, line_indexes: Mapping[str, int], line_count: int, nodes: Sequence[str]) -> ScheduleEvent:
    if normalized in ("primary-changed", "primary changed"):
        return ScheduleEvent("primary-changed")
    if normalized in ("heal", SNAPSHOT_TAKEN, ROW_DECIDED):
        return ScheduleEvent(normalized)
    if nodes and (match := _NAMED_NODE.search(normalized)) and match[1] not in nodes:
        raise UsageError(f"{location}: {match[1]!r} is not a node", way_out=f"available nodes: {', '.join(nodes)}")
    if match := _READY.fullmatch(normalized):
        return ScheduleEvent("ready", match[1])
    if match := _LINE.fullmatch(normalized):
        number, name, event_type = match.groups()
        if number is not None and 1 <= int(number) <= line_count:
            return ScheduleEvent(event_type, int(number) - 1)
        if name in line_indexes:
            return ScheduleEvent(event_type, line_indexes[name])
        available = ", ".join([*line_indexes, f"line 1 to line {line_count}"])
        raise UsageError(
            f"{location}: no line is named {name or f'line {number}'!r}", way_out=f'name a line with name = "..."; available: {available}'
        )
    raise UsageError(f"{location}: {normalized!r} is not a valid condition", way_out=CONDITION_HINT)


def required_facts(conditions: Sequence[Condition]) -> set[ScheduleEvent]:
    """Return the facts that a run must poll for these conditions."""
    facts = set()
    for each in conditions:
        event = each.means.since if isinstance(each.means, CountCondition) else each.means
        if isinstance(event, ScheduleEvent) and event.what in FACTS:
            facts.add(event)
    return facts
