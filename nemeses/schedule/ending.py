"""Ends the fault phase when a user's schedule is done, so that nobody has to guess a time limit.

A *step* is an injection or a heal. A schedule is done when no step is under way or due, and no line waits for something that can still
happen. A condition is awaited until its line's `until`, or else to the longest that the fault phase may take. The load then goes on until
it has the successes that a verdict needs. What the schedule does not demand is awaited for only so long after the last step: those
successes, an optional crash point, or the effects of a fault that has no end.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Sequence

from splitbrain.harness.core.generators.core import PENDING, Answer, Context, Generator
from splitbrain.harness.core.op import NEMESIS, OK, Op
from splitbrain.harness.core.protocols.checker_spec import Require
from splitbrain.nemeses.schedule.conditions import Condition, CountCondition, ScheduleEvent
from splitbrain.nemeses.schedule.generator import ScheduleGenerator
from splitbrain.nemeses.schedule.line import Line


def is_finite(lines: Sequence[Line], limit_s: float) -> bool:
    """Return whether each line begins only a limited number of times. `limit_s` is the time limit with which they were parsed."""
    finite: set[int] = set()
    while more := {index for index, line in enumerate(lines) if index not in finite and _is_limited(line, finite, limit_s)}:
        finite |= more
    return len(finite) == len(lines)


def _is_limited(line: Line, finite: set[int], limit_s: float) -> bool:
    if line.loose or line.is_endless:
        return False
    return bool(line.times) or line.window[1] < limit_s or all(_is_rare(condition, finite) for condition in line.when)


def _is_rare(condition: Condition, finite: set[int]) -> bool:
    """Return whether a condition comes true at most once, or once for each turn of one of these lines."""
    event = condition.means.since if isinstance(condition.means, CountCondition) else condition.means
    return event is None or (isinstance(event, ScheduleEvent) and event.of in finite)


class ScheduleEnd:
    """Follows a schedule's generator. `patience_ns` is how long after the last step it waits for what is not demanded."""

    def __init__(self, schedule: ScheduleGenerator, requires: Iterable[Require], patience_ns: int) -> None:
        self._schedule, self._patience_ns = schedule, patience_ns
        self._needed = Counter({require.f: require.min_ok for require in requires if require.where != "final"})
        self._last_step_ns = schedule.start
        self._successes = Counter[str]()  # since the last step
        self.length_s: float | None = None  # of the fault phase, once it is over

    def follow(self) -> Generator:
        """Return the generator to run in place of the schedule's own."""
        return _Followed(self._schedule, self)

    def note(self, schedule: ScheduleGenerator, event: Op) -> None:
        """Note an event, and the generator that has resulted from it."""
        self._schedule = schedule
        if event.is_client:
            self._successes[event.f] += event.type == OK
        elif str(event.process).startswith(f"{NEMESIS}:"):
            self._last_step_ns, self._successes = event.time, Counter()

    def is_reached(self, now_ns: int) -> bool:
        """Return whether the fault phase is over. Once it is, it stays so."""
        if not self.was_reached() and (now_ns >= self._schedule.end or self._is_done(now_ns)):
            self.length_s = round((now_ns - self._schedule.start) / 1e9, 1)
        return self.was_reached()

    def was_reached(self) -> bool:
        """Return the last answer of `is_reached`. This is cheap enough to ask before every operation."""
        return self.length_s is not None

    def _is_done(self, now_ns: int) -> bool:
        if self._schedule.has_next_step() or self._schedule.awaits_condition(now_ns, self._last_step_ns):
            return False
        if now_ns >= max(self._last_step_ns, self._schedule.find_last_opening()) + self._patience_ns:
            return True
        return now_ns > self._last_step_ns and not self._schedule.is_open(now_ns) and self._successes >= self._needed


class _Followed(Generator):
    """Yields a schedule's ops, and reports each event. It outlasts the schedule, since the events after that count too."""

    __slots__ = ("end", "schedule")

    def __init__(self, schedule: ScheduleGenerator, end: ScheduleEnd) -> None:
        self.schedule, self.end = schedule, end

    def op(self, ctx: Context) -> Answer:
        op, successor = self.schedule.op(ctx)
        if not isinstance(successor, ScheduleGenerator):
            return PENDING, self
        return op, self if successor is self.schedule else _Followed(successor, self.end)

    def update(self, ctx: Context, event: Op) -> Generator:
        updated = self.schedule.update(ctx, event)
        self.end.note(updated, event)
        return self if updated is self.schedule else _Followed(updated, self.end)
