"""Keeps the nodes' recent calls, and holds a node at the occurrence of a point that a crash aims at.

The tracer knows only patterns of calls. So each hit is judged here, by all that the node has done, and released if it is not the point.
"""

from __future__ import annotations

import asyncio
import time
from collections import defaultdict
from typing import Any

from splitbrain.harness.core.protocols.points import UNTRACED, Call, Hit, PointBackend
from splitbrain.harness.store.crashes import Crash
from splitbrain.harness.sweeps.crashes.names import Names, belongs_to_glob
from splitbrain.harness.sweeps.crashes.trail import Trail, follow_calls


class CallWatch:
    """The calls of a run's nodes.

    calls       node -> its calls since the disks were last synced
    beginnings  when each operation and other activity began since then, on the monotonic clock in ns; `kinds` has their kinds
    untraced    (mechanism, file or "") for each way in which a node has changed files unseen
    names       learns temporary names from all calls; `has_new_name` says that one needs a second example
    """

    def __init__(self, points: PointBackend, run_id: str) -> None:
        self._points = points
        self.run_id = run_id
        self._keys = 0
        self.calls: defaultdict[str, list[Call]] = defaultdict(list)
        self.beginnings: list[int] = []
        self.kinds: list[str] = []
        self.untraced: set[tuple[str, str]] = set()
        self.names = Names(run_id)
        self.has_new_name = False

    async def update(self) -> None:
        """Fetch the calls that were made meanwhile."""
        for call in await self._points.take_calls():
            if call.call == UNTRACED:
                self.untraced.add((call.path, call.to))
            else:
                self.calls[call.node].append(call)

    def mark(self, kind: str = "") -> int:
        """Note that an operation or other activity begins, and return the time."""
        self.beginnings.append(time.monotonic_ns())
        self.kinds.append(kind)
        return self.beginnings[-1]

    async def list_calls(self, node: str, since_ns: int) -> list[Call]:
        """Return a node's calls from this time on."""
        await self.update()
        return [call for call in self.calls[node] if call.time >= since_ns]

    async def has_recurred(self, crash: Crash, node: str, since_ns: int) -> bool:
        """Return whether the node has made the calls on both sides of a crash's point since then."""

        def simplify(call: str) -> str:
            return "write" if call in ("create", "open") else call  # a file that the crash has left is not created again

        names = Names(self.run_id, crash.aim.temporary if crash.aim else ())
        made = {(simplify(call.call), names.generalize(call.path)) for call in await self.list_calls(node, since_ns)}
        return all((simplify(side.call), side.path) in made for side in (crash.after, crash.before) if side is not None)

    async def forget(self) -> None:
        """Learn from the calls so far, and drop them, because the disks have been synced."""
        await self.update()
        self.has_new_name = self.names.observe([call for own in self.calls.values() for call in own])
        self.calls = defaultdict(list)
        self.beginnings = []
        self.kinds = []

    def list_done(self, node: str, hit: Hit | None) -> list[Call]:
        """Return a node's calls without the one before which it is held."""
        held = self.find_held(hit) if hit is not None and hit.moment == "before" else None
        return [call for call in self.calls[node] if call is not held]

    def find_held(self, hit: Hit) -> Call | None:
        """Return the record of the call at which a thread is held."""
        return next((call for call in reversed(self.calls[hit.node]) if call.thread == hit.thread), None)

    def list_unsynced(self, node: str, hit: Hit | None, midway: bool) -> list[tuple[str, Call]]:
        """Return a node's unsynced writes, oldest first, each with the present path of its file."""
        writes = follow_calls(self.list_done(node, hit), self.names).list_writes()
        held = self.find_held(hit) if midway and hit is not None and hit.node == node else None
        return writes if held is None else [*writes, (held.path, held)]

    async def arm(self, crash: Crash, node: str) -> str:
        """Arm a crash's point, and return its key."""
        assert crash.point is not None
        self._keys += 1
        await self._points.arm(key := f"crash-{self._keys}", crash.point, [node])
        return key

    async def wait_for_hit(self, key: str, crash: Crash, node: str, activity: asyncio.Task[Any]) -> Hit | str:
        """Return the call at which the node is held or, if the activity ends first, what was seen instead."""
        trail = Trail(Names(self.run_id, crash.aim.temporary if crash.aim else ()), self.beginnings, self.kinds)
        judged = 0
        others = 0
        while True:
            waiting = asyncio.create_task(self._points.wait(key))
            try:
                await asyncio.wait({waiting, activity}, return_when=asyncio.FIRST_COMPLETED)
            finally:
                is_held = not waiting.cancel()
            if is_held:
                await self.update()
                calls = self.calls[node][judged:]
                judged = len(self.calls[node])
                others += 1
                if self._is_point(crash, hit := waiting.result(), trail, calls):
                    return hit
            old_key = key
            key = await self.arm(crash, node) if is_held else ""
            instead = await self._points.release(old_key)
            if not key:
                return "its calls came only in other circumstances" if others else instead or "it came only after the activity had ended"

    def _is_point(self, crash: Crash, hit: Hit, trail: Trail, calls: list[Call]) -> bool:
        """Add the calls to the trail, and return whether the held one is at the crash's point."""
        assert crash.point is not None
        if crash.aim is None:
            return belongs_to_glob(hit.path, self.run_id, crash.point.pattern.path)
        held = self.find_held(hit)
        is_point = False
        for call in calls:
            step = trail.add(call)
            if call is held:
                step = step if hit.moment == "before" else trail.look_behind(call)
                has_sides = all(wanted in (None, found) for wanted, found in zip((crash.after, crash.before), step.sides, strict=True))
                is_point = has_sides and step.fits(crash.aim, crash.midway)
        return is_point
