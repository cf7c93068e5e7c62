"""The `PointBackend` of clusters that start their own nodes. It controls the tracer (`nemeses/agent/points/`), a process beside the nodes.

The cluster calls `open` before it starts any node, starts each service through the `launcher`, and then passes its pid to `adopt`. The
services' filters cannot be removed, so the tracer must live as long as they do. If it dies, their calls fail for a reason that is not
theirs: the nodes are killed, and the event `tracer-lost` makes the verdict unknown, whatever the history shows.
"""

from __future__ import annotations

import asyncio
import base64
import contextlib
import time
from collections import Counter
from collections.abc import AsyncIterator, Collection, Mapping, Sequence
from typing import Any, NamedTuple

from splitbrain.harness.clusters.backends.agent_link import AgentError, AgentGone, AgentLink
from splitbrain.harness.core.errors import LostError, SetupError, SplitbrainError, Unsupported
from splitbrain.harness.core.events.base import Emit
from splitbrain.harness.core.events.faults import Mechanism, TracerLost
from splitbrain.harness.core.protocols.cluster import AgentHost
from splitbrain.harness.core.protocols.points import (
    CALLS,
    DETAILS,
    FAILED_CALL_EFFECT,
    OPTIONAL_POINT_EFFECT,
    POINT_EFFECT,
    RECORD_EFFECT,
    UNTRACED,
    Call,
    CallPattern,
    Hit,
    Point,
    RareCall,
    describe_call,
    translate_glob,
)
from splitbrain.harness.core.util.deadlines import Deadline, measure_slowdown
from splitbrain.harness.core.util.formatting import format_times

NOT_TRACED = "system calls are traced only on nodes that the run starts locally or in Docker, and only if its schedule asks for that"
REFUSAL_HINT = 'run on Linux 5.19 or newer, as root, outside any tracer or sandbox; or place the faults by time: at = "5s"'
ADOPT_TIMEOUT_S, POLL_INTERVAL_S = 10.0, 0.002
MAX_LISTED_CALLS = 6


class _Armed(NamedTuple):
    point: Point | RareCall
    nodes: Sequence[str]
    hit: asyncio.Future[Hit | None]  # None: the tracer is lost


class TracedNodes:
    """The crash points of one run. `launcher` is the program through which services must start, or empty if the run is not traced."""

    def __init__(self, host: AgentHost, emit: Emit) -> None:
        self._host, self._emit = host, emit
        self.launcher = b""
        self._link = AgentLink()
        self._calls: list[str] = []
        self._armed: dict[str, _Armed] = {}
        self._starts: Counter[str] = Counter()
        self._pids: dict[str, int] = {}  # of each node's last start
        self._suspension = asyncio.Lock()
        self._poller: asyncio.Task[None] | None = None
        self._is_lost = self._is_finished = self._is_optional = False

    async def open(self, argv: Sequence[str], effects: Collection[str]) -> None:
        """Start the tracer with this command, if the run's effects need it. Raise SetupError if it does not start."""
        if POINT_EFFECT not in effects:
            return
        self._is_optional = OPTIONAL_POINT_EFFECT in effects
        self._calls = [call for call in (*CALLS, UNTRACED, DETAILS) if f"{POINT_EFFECT}:{call}" in effects]
        try:
            await self._link.start(argv)
            answer = await self._link.call("open", calls=self._calls, slowdown=measure_slowdown())
        except (OSError, AgentGone, AgentError) as error:
            raise SetupError(f"system calls cannot be traced: {error}", "nothing was run", REFUSAL_HINT) from error
        self.launcher = base64.b64decode(answer["launcher"])
        self._poller = asyncio.create_task(self._receive_hits())
        await self.record(RECORD_EFFECT in effects)

    async def close(self) -> None:
        """End the tracer, which kills the services that still run. This may be called twice."""
        if self._poller is not None:
            self._poller.cancel()
        await self._link.close()

    async def adopt(self, node: str, pid: int, data: str) -> None:
        """Trace the service that the launcher with this pid is about to start. `data` is the data folder, as the service sees it."""
        if self._pids.get(node) == pid:  # it was running already
            return
        self._pids[node] = pid
        self._starts[node] += 1
        deadline = Deadline(ADOPT_TIMEOUT_S)
        try:
            while not (await self._call("adopt", node=node, start=self._starts[node], pid=pid, data=data))["done"]:
                if not (await self._host.status(node)).running:
                    return
                if not deadline.left():
                    raise AgentError(f"its launcher was not ready within {deadline.limit_s:g} s")
                await asyncio.sleep(POLL_INTERVAL_S)
        except AgentError as error:
            message = f"the system calls of {node} cannot be traced: {error}"
            if self._starts[node] == 1:
                raise SetupError(message, "nothing was run", REFUSAL_HINT) from error
            raise await self._give_up(message) from error

    async def record(self, on: bool) -> None:
        """Start or stop recording the calls that the run's effects name."""
        await self._call("record", calls=[call for call in self._calls if call != "log"] if on else [])

    async def take_calls(self) -> list[Call]:
        """Return the calls that were recorded since the last time, in order. Their times are on this machine's monotonic clock."""
        calls: list[Call] = []
        while True:
            asked_ns, answer, answered_ns = time.monotonic_ns(), await self._call("take"), time.monotonic_ns()
            offset = 0 if asked_ns <= answer["now"] <= answered_ns else answered_ns - answer["now"]  # Docker may run on another machine
            calls += [Call(at + offset, *fields) for at, *fields in answer["records"]]
            if not answer["left"]:
                return calls

    async def arm(self, key: str, point: Point, nodes: Sequence[str]) -> None:
        """Hold the first thread of these nodes that reaches the point. A node may be down; calls are counted from now."""
        self._armed[key] = _Armed(point, nodes, asyncio.get_running_loop().create_future())
        patterns = {"pattern": _encode_pattern(point.pattern), "following": point.following and _encode_pattern(point.following)}
        text = point.pattern.path if point.pattern.call == "log" else ""
        await self._call("arm", key=key, nodes=list(nodes), moment=point.moment, nth=point.nth, text=text, **patterns)

    async def list_places(self) -> list[str]:
        """Return the places of the rare calls since this was first called. No call is rare before that."""
        return list((await self._call("places"))["places"])

    async def arm_rare(self, key: str, point: RareCall, nodes: Sequence[str], ranks: Mapping[str, int]) -> None:
        """Hold the first thread of these nodes that makes a rare call. A node may first pass each place as often as `ranks` says."""
        self._armed[key] = _Armed(point, nodes, asyncio.get_running_loop().create_future())
        await self._call("arm", key=key, nodes=list(nodes), while_starting=point.while_starting, ranks=dict(ranks))

    async def is_held(self, key: str) -> bool:
        """Return whether the thread that hit the point is still there."""
        return bool((await self._call("held", key=key))["held"])

    async def wait(self, key: str) -> Hit:
        """Wait until a thread is held at the point. It stays held until `release`, while the other threads run."""
        if (hit := await asyncio.shield(self._armed[key].hit)) is None:
            raise _make_lost_error("the tracer of system calls died")
        return hit

    async def release(self, key: str) -> str:
        """Disarm the point, or let its thread continue. Return "" if it was hit, and otherwise what was seen instead."""
        if (armed := self._armed.pop(key, None)) is None:
            return "it was not armed"
        summary = await self._call("release", key=key)
        return "" if armed.hit.done() else _explain_miss(armed, summary)

    async def finish(self) -> None:
        """Let all held threads continue, and hold no more, because the final heal has begun."""
        self._is_finished = True
        with contextlib.suppress(LostError, Unsupported):
            await self._call("finish")

    async def begin_write(self, key: str) -> str:
        """Put the data of a held write into the page cache, for a power cut in its middle. Return "", or why that failed."""
        return str((await self._call("begin", key=key))["why"])

    async def fail(self, key: str, errno: int, effect: str = "nothing") -> bool:
        """Make the call before which a thread is held fail when it is released (see `io_error`). Return False if none is held."""
        return bool((await self._call("fail", key=key, errno=errno, effect=effect))["held"])

    async def has_failed(self, key: str) -> bool:
        """Return True if the point's call has returned its error. If it has not, it no longer will."""
        return bool((await self._call("failed", key=key))["failed"])

    @contextlib.asynccontextmanager
    async def suspended(self) -> AsyncIterator[None]:
        """Wait until no thread is held, and hold none during the block. A thread has one tracer, and changing a clock needs ptrace too."""
        if not self.launcher or self._is_lost:
            yield
            return
        async with self._suspension:
            try:
                while (await self._call("suspend", on=True))["held"]:
                    await asyncio.sleep(POLL_INTERVAL_S)
                yield
            finally:
                await self._call("suspend", on=self._is_finished)

    async def _call(self, do: str, **fields: Any) -> dict[str, Any]:
        if not self.launcher:
            raise Unsupported(NOT_TRACED)
        try:
            answer = await self._link.call(do, **fields)
        except AgentGone as error:
            last_words = "; ".join(list(self._link.stderr_lines)[-2:])
            raise await self._give_up("the tracer of system calls died" + (f" ({last_words})" if last_words else "")) from error
        if answer.get("unseen") and not self._is_optional:  # an optional point may be missed
            raise await self._give_up(answer["unseen"])
        return answer

    async def _receive_hits(self) -> None:
        with contextlib.suppress(LostError):
            while True:
                for fields in (await self._call("poll"))["hits"]:
                    if (armed := self._armed.get(fields["key"])) is not None and not armed.hit.done():
                        path = armed.point.pattern.path if isinstance(armed.point, Point) and fields["call"] == "log" else fields["path"]
                        previous = describe_call(*fields["previous"]) if fields["previous"] else ""
                        armed.hit.set_result(Hit(**{**fields, "path": path, "previous": previous}))

    async def _give_up(self, message: str) -> LostError:
        """Record, once, that the nodes can no longer be traced, and kill them. Return the error to raise."""
        if not self._is_lost:
            self._is_lost = True
            self._emit(TracerLost(message))
            for armed in self._armed.values():
                if not armed.hit.done():
                    armed.hit.set_result(None)
            with contextlib.suppress(SplitbrainError, OSError, TimeoutError):
                await self._host.kill([node.name for node in self._host.nodes])
        return _make_lost_error(message)


def restrict_call_failures(mechanisms: Mapping[str, Mechanism], traces_calls: bool) -> dict[str, Mechanism]:
    """Return what overrides the agent's mechanism for failing calls: it needs a cluster that traces, and disks that the run created."""
    if not traces_calls:
        return {FAILED_CALL_EFFECT: Mechanism(FAILED_CALL_EFFECT, works=False, why=NOT_TRACED)}
    if not (own_disks := mechanisms["disk:eio"]).works:
        return {FAILED_CALL_EFFECT: Mechanism(FAILED_CALL_EFFECT, works=False, why=own_disks.why, mend=own_disks.mend)}
    return {}


def _make_lost_error(message: str) -> LostError:
    return LostError(message, "the nodes are killed, since they cannot work without it", "run again")


def _encode_pattern(pattern: CallPattern) -> dict[str, Any]:
    return {"calls": pattern.calls, "path": "" if pattern.call == "log" else translate_glob(pattern.path), "to": translate_glob(pattern.to)}


def _explain_miss(armed: _Armed, summary: Mapping[str, Any]) -> str:
    """Say why a point was not hit, from what the tracer saw while it was armed."""
    point, nodes = armed.point, ", ".join(armed.nodes)
    if not summary:
        return "it was disarmed early, because the run was ending or had stalled"
    if summary["refused"]:
        return f"a process reached it, but could not be held: {summary['refused']}"
    if isinstance(point, RareCall):
        return f"{nodes} made no such call at an untried place"
    if summary["matches"] >= point.nth:
        return "it was reached, but no thread was held in time"
    if summary["matches"]:
        return f"it matched only {format_times(summary['matches'])} on one node"
    if point.pattern.call == "log":
        count = sum(count for call, _, _, count in summary["seen"] if call == "log")
        return f"none of the {count} writes of {nodes} to stdout and stderr had that text" if count else f"{nodes} printed nothing"
    # Calls of the awaited kind come first. The sort is stable, so the most frequent ones lead within each group.
    seen = sorted((each for each in summary["seen"] if each[1]), key=lambda each: each[0] not in point.pattern.calls)
    listed = ", ".join(f"{describe_call(*each[:3])} ({each[3]})" for each in seen[:MAX_LISTED_CALLS])
    more = f" and {len(seen) - MAX_LISTED_CALLS} others" if len(seen) > MAX_LISTED_CALLS else ""
    if not seen:
        return f"{nodes} made no matching call, and no other watched call in the data folder (writes through mmap or io_uring are not seen)"
    return f"the calls seen on {nodes} were {listed}{more}"
