"""Runs a schedule as an operation generator. Each line (one entry of the schedule) has its own nemesis thread, so that faults can overlap.

As a generator, the schedule sees faults, client operations and conditions as one sequence, in simulated as well as real time
(docs/development/design.md). Each line is a state machine:

    WAITING -(due)-> INJECTING -(completed)-> HOLDING -(due)-> HEALING -(completed)-> WAITING for the next repetition, or done

A failed or instant injection skips HOLDING and HEALING. A line *begins* when its injection completes, unless its fault has said earlier
that it is under way. A condition (`conditions.py`) never emits an operation itself; it only changes when a line is due.

`op` emits the operation of the line that is due first. For example, take a line with when = "primary-changed", after = "1s" and for = "3s".
It waits with the due time NEVER. The primary changes at 10 s, so the injection is due at 11 s. Once that has been invoked, the heal is due
at 14 s.

`update` must receive the schedule's own invocations (a heal refers to its injection by index), the clients' completions (which conditions
count), and the facts that the run polls, such as a change of primary. A line has one fault at a time, so its `when` events are ignored
while that fault lasts.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from typing import NamedTuple

from splitbrain.harness.core.generators.core import PENDING, Answer, Context, Generator
from splitbrain.harness.core.nemesis.schedule import BEHIND, CAUGHT_UP, RECOVERED, SERVED
from splitbrain.harness.core.op import FACT, FAIL, INVOKE, NEMESIS, Op
from splitbrain.nemeses.schedule.conditions import UNDER_WAY, Condition, CountCondition, ScheduleEvent, required_facts
from splitbrain.nemeses.schedule.line import Line

WAITING, INJECTING, HOLDING, HEALING = range(4)
NEVER = 1 << 62  # the due time of a line that waits for a condition
BEHIND_NS = 250_000_000  # how long the fact BEHIND holds


def thread_name(line_index: int) -> str:
    """Return the name of the thread (and process) for the line with this index."""
    return f"{NEMESIS}:{line_index}"


class _LineState(NamedTuple):
    """The state of one line.

    due     when its next operation is due; NEVER while it waits for a condition
    mode    WAITING, INJECTING, HOLDING or HEALING
    turn    the current repetition, counted from 0
    of      the history index of its current injection
    seen    completions counted so far for its current condition; -1 if it is not counting
    ended   whether its `until` has come true, which may happen while it is still being injected
    begun   whether its fault has taken effect before the completion of its injection, as a rolling restart does
    """

    due: int
    mode: int = WAITING
    turn: int = 0
    of: int = -1
    seen: int = -1
    ended: bool = False
    begun: bool = False


class _Part(NamedTuple):
    """The index of a generator's first line among all lines of the schedule, and the name of their episode, if they are one."""

    first_line: int
    episode: str


class ScheduleGenerator(Generator):
    """An immutable generator for all lines of a schedule.

    `states` has the state of each line, or None for a finished one. `start` and `end` bound the fault phase, in nanoseconds. `instant`
    names the faults that need no heal. `part` says which lines of the schedule these are.
    """

    __slots__ = ("answer", "changing", "counting", "end", "head", "instant", "lines", "part", "start", "states")

    def __init__(
        self, lines: Sequence[Line], instant: frozenset[str], start: int, end: int, states: tuple[_LineState | None, ...], part: _Part
    ) -> None:
        self.lines, self.instant, self.start, self.end, self.states, self.part = lines, instant, start, end, states, part
        due_times = [
            (state.due, line_index) for line_index, state in enumerate(states) if state is not None and state.mode in (WAITING, HOLDING)
        ]
        self.head = min(due_times, default=None)  # (due time, line index) of the next operation
        # the lines that are counting client completions
        self.counting = [line_index for line_index, state in enumerate(states) if state is not None and state.seen >= 0]
        self.changing: bool | None = None  # cached result of `_may_change`, which is needed for every client operation
        self.answer: Answer | None = None  # cached until it is due, because `op` is called for every client operation

    def op(self, ctx: Context) -> Answer:
        """Return the operation of the line that is due first, PENDING if none can be given yet, or None when the schedule is over."""
        # Without a due time, each line is either finished or has an operation in flight.
        if self.head is None:
            return (PENDING, self) if any(state is not None for state in self.states) else (None, None)
        due, line_index = self.head
        if self.answer is not None and ctx.time <= due:
            return self.answer
        time = max(due, ctx.time)
        if time >= self.end:  # the final heal ends any faults that are still active
            return (PENDING, self) if ctx.time < self.end and self._may_change() else (None, None)
        if self._get_thread(line_index) not in ctx.free:  # the final heal may be using the thread
            return PENDING, self
        self.answer = self._next_op(line_index, time)
        return self.answer

    def is_active(self) -> bool:
        """Return whether a fault is in effect, on its way, or due at a known time."""
        return any(state is not None and (state.mode != WAITING or state.due != NEVER) for state in self.states)

    def has_next_step(self) -> bool:
        """Return whether an injection or a heal is under way or due at a known time. An injection after the end does not count."""
        alive = [(line, state) for line, state in zip(self.lines, self.states, strict=True) if state is not None]
        is_timed = any(state.mode == HOLDING and line.lasts is not None for line, state in alive)
        return is_timed or any(state.mode in (INJECTING, HEALING) or state.due < self.end for _, state in alive)

    def find_last_opening(self) -> int:
        """Return the latest time from which a waiting line heeds its condition."""
        waiting = (line for line, state in zip(self.lines, self.states, strict=True) if state is not None and state.due == NEVER)
        return self.start + round(max((line.window[0] for line in waiting), default=0.0) * 1e9)

    def is_open(self, time: int) -> bool:
        """Return whether a fault is in effect, or a line waits for something that can happen without a step of another line."""
        for line, state in zip(self.lines, self.states, strict=True):
            if state is None:
                continue
            if state.mode != WAITING:
                return True
            if self._can_begin(line, state, time):
                return True
        return False

    def awaits_condition(self, time: int, last_step: int) -> bool:
        """Return whether a line must still begin or end, on a condition that can come true without a step of another line."""
        for line, state in zip(self.lines, self.states, strict=True):
            if state is None:
                continue
            if state.mode == HOLDING and (state.seen >= 0 or required_facts(line.until)):
                return True
            is_expired = line.point is not None and time - last_step > line.point.within_s * 1e9  # only a step can arm a point
            if state.mode == WAITING and self._can_begin(line, state, time) and not line.is_optional and not is_expired:
                return True
        return False

    def _can_begin(self, line: Line, state: _LineState, time: int) -> bool:
        """Return whether the condition of a waiting line can come true without a step of another line."""
        is_heeded = state.due == NEVER and time - self.start <= line.window[1] * 1e9
        return is_heeded and bool(state.seen >= 0 or line.point or required_facts(line.when))

    def _get_thread(self, line_index: int) -> str:
        return thread_name(self.part.first_line + line_index)

    def _may_change(self) -> bool:
        """Return True if something may still become due before the end, because a line is busy or waits for a condition."""
        if self.changing is None:
            alive = [(line, state) for line, state in zip(self.lines, self.states, strict=True) if state is not None]
            busy = any(state.mode in (INJECTING, HEALING) for _, state in alive)
            self.changing = busy or any(line.until if state.mode == HOLDING else state.due == NEVER for line, state in alive)
        return self.changing

    def _next_op(self, line_index: int, time: int) -> Answer:
        """Return a line's next invocation (its heal if it is holding, otherwise its injection) and the generator that follows it."""
        state, line = self.states[line_index], self.lines[line_index]
        assert state is not None
        if state.mode == HOLDING:
            op = Op(-1, time, self._get_thread(line_index), INVOKE, "heal", {"of": state.of})
            return op, self._with_state(line_index, state._replace(mode=HEALING, seen=-1))
        injection = line.injection(state.turn)
        value = {
            "line": self.part.first_line + line_index,
            "target": injection.target,
            "params": dict(injection.params),
            **({"name": line.name} if line.name else {}),
        }
        if self.part.episode:
            value["episode"] = self.part.episode
        for name, limit_s in line.limits:
            value[f"{name}_s"] = limit_s
        return Op(-1, time, self._get_thread(line_index), INVOKE, line.fault, value), self._with_state(
            line_index, state._replace(mode=INJECTING, seen=-1)
        )

    def update(self, ctx: Context, event: Op) -> ScheduleGenerator:
        """Return the generator after an event: a client's operation, a polled fact, or one of the schedule's own operations."""
        if isinstance(event.process, int):
            return self._on_client_completion(event) if self.counting and event.type != INVOKE else self
        if event.process == FACT and event.f in (SERVED, RECOVERED):
            return self._on_evidence(event.f, event.time)
        if event.process == FACT and event.f == BEHIND:
            return self._postpone(event.time + BEHIND_NS)
        if event.process == FACT and event.f == UNDER_WAY:
            return self._on_under_way(event.value, event.time)
        if event.process == FACT:
            return self._on_events([ScheduleEvent(event.f, event.value or "")], event.time)
        if not event.process.startswith(NEMESIS + ":"):
            return self
        line_index = int(event.process.partition(":")[2]) - self.part.first_line
        if not 0 <= line_index < len(self.states) or (state := self.states[line_index]) is None:
            return self
        if event.type == INVOKE:
            return self._on_invoke(line_index, state, event)
        # Advance this line first, and then tell all lines that its fault has begun or ended.
        advanced = self._on_completion(line_index, state, event)
        return advanced._on_events(self._events_of(line_index, state, event), event.time)

    def _on_under_way(self, event: ScheduleEvent, time: int) -> ScheduleGenerator:
        """Handle an event of an injection that has not completed. Its line is counted among all lines of the schedule."""
        line_index = int(event.of) - self.part.first_line
        if not 0 <= line_index < len(self.states) or (state := self.states[line_index]) is None or state.mode != INJECTING:
            return self
        return self._with_state(line_index, state._replace(begun=True))._on_events([event._replace(of=line_index)], time)

    def _on_invoke(self, line_index: int, state: _LineState, event: Op) -> ScheduleGenerator:
        """Handle the invocation of a line's operation. A heal triggers events, and an injection fixes when its heal is due."""
        if state.mode == HEALING:
            return self._on_events([ScheduleEvent("heals", line_index), ScheduleEvent("heal")], event.time)
        if state.mode != INJECTING:
            return self
        line = self.lines[line_index]
        lasts = line.injection(state.turn).lasts
        # The duration counts from the invocation. A fault without one is due at the end, and so is left to the final heal.
        due = self.end if lasts is None else event.time + round(lasts * 1e9)
        return self._with_state(line_index, state._replace(of=event.index, due=due, seen=_initial_count(line.until)))

    def _on_completion(self, line_index: int, state: _LineState, event: Op) -> ScheduleGenerator:
        """Return the generator after a line's injection or heal has completed: the line is holding, waiting again, or done."""
        line = self.lines[line_index]
        # The fault is in effect, or may be (info), so it needs a heal.
        if state.mode == INJECTING and event.type != FAIL and not self._is_over(line, event):
            return self._with_state(line_index, state._replace(mode=HOLDING, due=max(event.time, state.due)))
        # This repetition is over. Wait for the condition again or for the next start time, if any repetition is left.
        turn = state.turn + 1
        if line.when:
            return self._with_state(line_index, _LineState(NEVER, turn=turn) if not line.times or turn < line.times else None)
        next_state = _LineState(self.start + round(line.at[turn] * 1e9), WAITING, turn) if turn < len(line.at) else None
        return self._with_state(line_index, next_state)

    def _events_of(self, line_index: int, state: _LineState, event: Op) -> list[ScheduleEvent]:
        """Return the events that the completion of a line's operation triggers."""
        begins, ends, done = (ScheduleEvent(what, line_index) for what in ("begins", "ends", "done"))
        if state.mode == HEALING:
            return [ends, done]
        if state.mode != INJECTING:
            return []
        if event.type == FAIL:
            return [done]
        onset = [] if state.begun else [begins]
        return [*onset, ends, done] if self._is_over(self.lines[line_index], event) else onset

    def _is_over(self, line: Line, completion: Op) -> bool:
        """Return whether an injection needs no heal."""
        return line.fault in self.instant or (isinstance(completion.value, dict) and bool(completion.value.get("over")))

    def _on_events(self, events: Collection[ScheduleEvent], time: int) -> ScheduleGenerator:
        """Advance the lines that wait for one of these events."""
        generator = self
        for line_index, state in enumerate(self.states):
            if state is None or not events:
                continue
            line = self.lines[line_index]
            is_waiting = state.mode == WAITING
            # A waiting line listens to `when`, unless its start is already scheduled. A line with a fault listens to `until`,
            # unless that has come true or it is already healing.
            ignores_events = state.due != NEVER if is_waiting else state.ended or state.mode == HEALING
            conditions = () if ignores_events else line.when if is_waiting else line.until
            own_point = ScheduleEvent("point", str(self.part.first_line + line_index))
            if is_waiting and own_point in events:  # `point_triggers.py` has checked its window
                generator = generator._with_state(line_index, state._replace(due=time + round(line.injection(state.turn).after * 1e9)))
            elif any(each.means in events for each in conditions):
                generator = generator._start_line(line_index, state, time) if is_waiting else generator._end_line(line_index, state, time)
            elif any(isinstance(each.means, CountCondition) and each.means.since in events for each in conditions):
                # This event is the "since" of a count, so count from zero.
                generator = generator._with_state(line_index, state._replace(seen=0))
        return generator

    def _on_evidence(self, evidence: str, time: int) -> ScheduleGenerator:
        """End the first of the waits that accept this evidence. The others need new evidence after that step, so they keep their order."""
        waits = []
        for line_index, (line, state) in enumerate(zip(self.lines, self.states, strict=True)):
            if state is None or state.due == NEVER:
                continue
            accepted = RECOVERED if line.after_evidence == CAUGHT_UP else line.after_evidence
            is_delayed = state.mode == WAITING and accepted == evidence
            is_lingering = state.mode == HOLDING and state.ended and line.linger_evidence == evidence
            if is_delayed or is_lingering:
                waits.append((state.due, line_index, state))
        if not waits:
            return self
        due, line_index, state = min(waits)
        window_start = self.start + round(self.lines[line_index].window[0] * 1e9)
        return self._with_state(line_index, state._replace(due=min(due, max(time, window_start))))

    def _postpone(self, time: int) -> ScheduleGenerator:
        """Let no line that waits for the followers to catch up begin before this time."""
        generator = self
        for line_index, (line, state) in enumerate(zip(self.lines, self.states, strict=True)):
            if state is not None and state.mode == WAITING and line.after_evidence == CAUGHT_UP and state.due < time:
                generator = generator._with_state(line_index, state._replace(due=time))
        return generator

    def _on_client_completion(self, event: Op) -> ScheduleGenerator:
        """Count a client's completion for the lines that wait for a number of completions."""
        generator = self
        for line_index in self.counting if event.time >= self.start else ():
            line, state = self.lines[line_index], self.states[line_index]
            assert state is not None
            is_waiting = state.mode == WAITING
            counts = [each.means for each in (line.when if is_waiting else line.until) if isinstance(each.means, CountCondition)]
            is_repeat = is_waiting and state.turn > 0  # a count from the start of the fault phase comes true only once
            counts = [count for count in counts if count.matches(event) and not (is_repeat and count.since is None)]
            if not counts:
                continue
            # A line has a single counter, which all its count conditions share.
            seen = state.seen + 1
            if all(seen < count.least for count in counts):
                generator = generator._with_count(line_index, state._replace(seen=seen))
            elif is_waiting:
                generator = generator._start_line(line_index, state, event.time)
            else:
                generator = generator._end_line(line_index, state, event.time)
        return generator

    def _start_line(self, line_index: int, state: _LineState, time: int) -> ScheduleGenerator:
        """Schedule a line whose `when` came true. It begins after its `after` delay, if that is within its window."""
        line = self.lines[line_index]
        due = time + round(line.injection(state.turn).after * 1e9)
        # The window may be infinite, so cap it before converting to nanoseconds.
        window_start, window_end = (self.start + round(min(limit, 1e6) * 1e9) for limit in line.window)
        if state.seen >= 0:  # a count that was reached before the window still holds
            due = max(due, window_start)
        elif time < window_start:
            due = NEVER  # an event before the window is ignored
        return self._with_state(line_index, state._replace(due=due if due <= window_end else NEVER, seen=-1))

    def _end_line(self, line_index: int, state: _LineState, time: int) -> ScheduleGenerator:
        """End the fault of a line whose `until` came true, after its `linger`."""
        due = time + round(self.lines[line_index].injection(state.turn).linger * 1e9)
        return self._with_state(line_index, state._replace(due=min(state.due, due), seen=-1, ended=True))

    def _with_count(self, line_index: int, state: _LineState) -> ScheduleGenerator:
        """Return a copy with one line's count updated. That makes nothing due, so the constructor's work is skipped."""
        updated: ScheduleGenerator = object.__new__(ScheduleGenerator)
        updated.lines, updated.instant, updated.start, updated.end, updated.part = self.lines, self.instant, self.start, self.end, self.part
        updated.states = (*self.states[:line_index], state, *self.states[line_index + 1 :])
        updated.head, updated.counting, updated.changing, updated.answer = self.head, self.counting, self.changing, None
        return updated

    def _with_state(self, line_index: int, state: _LineState | None) -> ScheduleGenerator:
        states = (*self.states[:line_index], state, *self.states[line_index + 1 :])
        return ScheduleGenerator(self.lines, self.instant, self.start, self.end, states, self.part)


def schedule_generator(
    lines: Sequence[Line], instant: frozenset[str], start_ns: int, end_ns: int, first_line: int = 0, episode: str = ""
) -> ScheduleGenerator:
    """Return the generator of a schedule: injections from `start_ns` on, each followed by its heal. Nothing begins after `end_ns`.

    `instant` names the faults that need no heal. If the lines are an `episode`, their threads are numbered from `first_line`.
    """
    states = tuple(_initial_state(line, start_ns) for line in lines)
    return ScheduleGenerator(tuple(lines), instant, start_ns, end_ns, states, _Part(first_line, episode))


def _initial_state(line: Line, start_ns: int) -> _LineState | None:
    if line.when:
        return _LineState(NEVER, seen=_initial_count(line.when))
    return _LineState(start_ns + round(line.at[0] * 1e9)) if line.at else None


def _initial_count(conditions: Sequence[Condition]) -> int:
    """Return a line's initial count: 0 if one of the conditions counts from the start, otherwise -1 (not counting yet)."""
    return 0 if any(isinstance(each.means, CountCondition) and each.means.since is None for each in conditions) else -1
