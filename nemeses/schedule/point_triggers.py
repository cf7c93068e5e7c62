"""Arms the points of a schedule's lines, and tells the generator when one is hit.

The generator is pure, so it only waits for the fact ("point", line). This module follows the recorded operations, and does the rest:

    armed -(hit)-> fact -> the worker injects -(completion recorded)-> released -(the line's turn is done)-> armed again

An operation is observed before its worker starts, and commands reach the tracer in order. So a point with `since crash heals` is armed
before that heal restarts the node, and one with `since x begins` before the thread of line x is released.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable, Coroutine, Sequence
from random import Random
from typing import Any, NamedTuple

import msgspec

from splitbrain.harness.core.errors import LostError, Unsupported
from splitbrain.harness.core.nemesis.fault import View
from splitbrain.harness.core.op import FAIL, INVOKE, NEMESIS, Op
from splitbrain.harness.core.protocols.fault_backend import FaultPlane
from splitbrain.harness.core.protocols.points import Hit, RareCall, describe_place, format_point
from splitbrain.nemeses.schedule.conditions import BEGAN_FIELD, UNDER_WAY, PointCondition, ScheduleEvent
from splitbrain.nemeses.schedule.line import Line
from splitbrain.nemeses.schedule.node_selectors import NoNodesSelected, resolve_selector
from splitbrain.nemeses.schedule.place_tries import PlaceTries

SELECT_AGAIN_S = 0.1  # how often a selector that matches no node, such as "primary" during an election, is tried
MAX_REPLAY_LEAD_S = 3.0  # a replay waits for a rare call from up to this much earlier, since its timing differs


class Arrival(NamedTuple):
    """How the wait for a point ended.

    hit      None if the point was missed; `why` then gives the reason
    targets  the nodes that get the fault; [] if the line's selector is still to be resolved
    record   what the history stores about the hit
    """

    hit: Hit | None
    why: str = ""
    targets: Sequence[str] = ()
    record: dict[str, Any] = {}  # noqa: RUF012 (never changed)


class PointTriggers:
    """The points of one run's schedule. `arrivals` is for the workers; `misses` says, by line, why its last wait was in vain.

    Each play of an episode has triggers of its own, whose lines are numbered from `first_line`.
    """

    def __init__(self, lines: Sequence[Line], plane: FaultPlane, view: View, seed: int, tries: PlaceTries, first_line: int = 0) -> None:
        self._lines, self._plane, self._view, self._seed = dict(enumerate(lines, first_line)), plane, view, seed
        self._points = {index: line.point for index, line in self._lines.items() if line.point is not None}
        self.tries, self._first_line = tries, first_line
        self._episode: PointTriggers | None = None
        self._began_s = 0.0  # in the fault phase
        self.arrivals: dict[int, Arrival] = {}
        self.misses: dict[int, str] = {}
        self._turns = dict.fromkeys(self._points, 0)
        self._busy: set[int] = set()  # lines that are armed or have a fault
        self._injections: dict[int, int] = {}  # line -> the history index of its last injection
        self._tasks: set[asyncio.Task[None]] = set()
        self._elapsed_s: Callable[[], float] = float
        self._notify: Callable[[str, Any], None] = lambda fact, value: None

    def start(self, elapsed_s: Callable[[], float], notify: Callable[[str, Any], None]) -> None:
        """Begin to wait. `elapsed_s` returns the time in the fault phase, and `notify` passes a fact to the generator."""
        self._elapsed_s, self._notify = elapsed_s, notify
        for index, condition in self._points.items():
            if condition.since is None:
                self._begin_turn(index, None)

    async def arm_episode(self, lines: Sequence[Line], first_line: int, nodes_by_line: dict[str, list[str]]) -> None:
        """Wait for the points of an episode that begins now. Return when none can be hit any more."""
        view, began_s = self._view._replace(struck=nodes_by_line), self._elapsed_s()
        episode = self._episode = PointTriggers(lines, self._plane, view, self._seed, self.tries, first_line)
        episode.arrivals, episode._began_s = self.arrivals, began_s
        episode.start(lambda: self._elapsed_s() - began_s, self._notify)
        while episode._tasks or any(map(episode._has_turn_left, episode._points)):
            await asyncio.sleep(SELECT_AGAIN_S)

    async def list_places(self) -> list[str]:
        """Return the places of the nodes' rare calls since this was first called; [] without a tracer."""
        try:
            return await self._plane.points.list_places()
        except (LostError, Unsupported):
            return []

    async def close(self) -> None:
        """Stop waiting."""
        if self._episode is not None:
            await self._episode.close()
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)

    def observe(self, op: Op) -> None:
        """Handle a nemesis operation that has just been recorded."""
        if self._episode is not None:
            self._episode.observe(op)
        if not self._points or not str(op.process).startswith(f"{NEMESIS}:"):
            return
        index = int(str(op.process).partition(":")[2])
        if index not in self._lines:
            return
        self.tries.observe(op)
        if op.type == INVOKE and op.f != "heal":
            self._injections[index] = op.index
        events = _list_events(op)
        if "done" in events:
            self._busy.discard(index)
        arrival = self.arrivals.pop(index, None) if op.type != INVOKE else None
        self._arm_after(index, events)
        if arrival is not None and arrival.hit is not None:
            self._spawn(self._plane.points.release(arrival.hit.key))

    def announce(self, event: ScheduleEvent) -> None:
        """Handle an event of an injection that has not completed, and pass it to the generator."""
        for triggers in (self, self._episode):
            if triggers is not None and event.of in triggers._injections:
                triggers._arm_after(int(event.of), (event.what,))
        self._notify(UNDER_WAY, event)

    def _arm_after(self, index: int, events: Sequence[str]) -> None:
        """Arm the points that wait for one of these events of a line."""
        for waiting, condition in self._points.items():
            awaited = condition.since or ScheduleEvent("done", waiting - self._first_line)
            in_time = condition.since is None or self._elapsed_s() >= self._lines[waiting].window[0]
            if awaited.of == index - self._first_line and awaited.what in events and in_time:
                self._begin_turn(waiting, {"of": self._injections[index], "event": awaited.what})

    def _has_turn_left(self, index: int) -> bool:
        line = self._lines[index]
        return (not line.times or self._turns[index] < line.times) and self._elapsed_s() < line.window[1]

    def _begin_turn(self, index: int, cause: dict[str, Any] | None) -> None:
        if index not in self._busy and self._has_turn_left(index):
            self._busy.add(index)
            self._spawn(self._wait(index, cause))

    def _spawn(self, work: Coroutine[Any, Any, Any]) -> None:
        async def run() -> None:
            with contextlib.suppress(LostError):  # the backend has reported it
                await work

        task = asyncio.create_task(run())
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    async def _wait(self, index: int, cause: dict[str, Any] | None) -> None:
        """Wait for the line's point once, and notify the generator unless the line's window closes first."""
        line, condition = self._lines[index], self._points[index]
        if (early_s := line.window[0] - self._elapsed_s()) > 0:
            await asyncio.sleep(early_s)
        turn = self._turns[index]
        target = line.injection(turn).target
        watched = await self._select_watched(index, condition.on or ("all" if target in ("one", "") else target))
        if not watched:
            return
        key, armed_s = f"{index}.{turn}", self._elapsed_s()
        try:
            await self._arm(key, condition, watched, is_for_peer=bool(condition.on) and target not in ("one", condition.on))
            hit = await self._await_hit(key, min(condition.within_s, line.window[1] - armed_s))
        except Unsupported as refusal:
            self.misses[index] = str(refusal)
            return
        if hit is None:
            why = self.misses[index] = await self._plane.points.release(key) or "it was reached too late"
            if armed_s + condition.within_s >= line.window[1]:
                return
            self.arrivals[index] = Arrival(None, f"{format_point(condition.point)} did not happen within {condition.within_s:g} s: {why}")
        else:
            self.misses[index] = "it was reached too late"  # unless the fault follows
            targets = [hit.node] if target == "one" else [] if condition.on or not target else watched
            self.arrivals[index] = Arrival(hit, "", targets, self._record_hit(index, hit, armed_s, cause))
        self._turns[index] += 1
        self._notify("point", str(index))

    def _record_hit(self, index: int, hit: Hit, armed_s: float, cause: dict[str, Any] | None) -> dict[str, Any]:
        """Return what the history stores about a hit, with all that a replay needs."""
        line, when = self._lines[index], hit.place or format_point(self._points[index].point)
        if hit.place:  # the node may have passed this place while the point was armed, so a replay must begin to wait after that
            armed_s, cause = self._elapsed_s() - min(hit.quiet_s / 2, MAX_REPLAY_LEAD_S), None
        fields = {name: value for name, value in msgspec.structs.asdict(hit).items() if name not in ("key", "place", "quiet_s")}
        record = {"when": when, "says": hit.says, **fields, "since": cause, "held_s": line.injection(self._turns[index]).after}
        record["armed_s"] = round(max(0.0, self._began_s + armed_s), 3)
        if hit.place or line.is_optional:
            record |= {"place": when, "says": describe_place(hit), "position": index - self._first_line}
        return record

    async def _select_watched(self, index: int, selector: Any) -> list[str]:
        """Return the nodes to watch, or [] if the selector matches none until the line's window closes."""
        view = self._view._replace(rng=Random(f"{self._seed} {index} {self._turns[index]} point"))
        while self._elapsed_s() < self._lines[index].window[1]:
            try:
                return await resolve_selector(selector, view)
            except NoNodesSelected as refusal:
                self.misses[index] = str(refusal)
                await asyncio.sleep(SELECT_AGAIN_S)
        return []

    async def _arm(self, key: str, condition: PointCondition, nodes: Sequence[str], is_for_peer: bool) -> None:
        if isinstance(condition.point, RareCall):
            await self._plane.points.arm_rare(key, condition.point, nodes, self.tries.rank_places(is_for_peer))
        else:
            await self._plane.points.arm(key, condition.point, nodes)

    async def _await_hit(self, key: str, limit_s: float) -> Hit | None:
        try:
            return await asyncio.wait_for(self._plane.points.wait(key), limit_s)
        except TimeoutError:
            return None


def _list_events(op: Op) -> tuple[str, ...]:
    """Return the events of its line that a nemesis operation stands for."""
    if op.f == "heal":
        return ("heals",) if op.type == INVOKE else ("ends", "done")
    if op.type == INVOKE:
        return ()
    if op.type == FAIL:
        return ("done",)
    onset = () if BEGAN_FIELD in op.value else ("begins",)
    return (*onset, "ends", "done") if op.value.get("over") else onset
