"""Measures how long nodes take to serve again after each fault, in the background.

The event `rejoining` names the nodes that are polled once a fault is lifted, and `rejoined` each that is ready. In both, `of` is the index
of the injection's invocation. A node has one probe at a time, however many faults wait for it.

A slow failover may depose a primary only after its fault was lifted. If it then stops serving, both events are emitted for it again, and
the later ones count.
"""

from __future__ import annotations

import asyncio

from splitbrain.harness.core.decisions.followers import ask_ready
from splitbrain.harness.core.decisions.node_roles import make_target_site
from splitbrain.harness.core.decisions.readiness import PROBE_TIMEOUT_S
from splitbrain.harness.core.error_words import explain_error, reword_op_error
from splitbrain.harness.core.events.base import Event, EventSink
from splitbrain.harness.core.events.cluster import Change, NodeChanged
from splitbrain.harness.core.events.primaries import TermEnded
from splitbrain.harness.core.events.recovery import Rejoined, Rejoining
from splitbrain.harness.core.nemesis.fault import Running
from splitbrain.harness.core.util import clock
from splitbrain.harness.core.util.deadlines import scale_limit
from splitbrain.harness.run.watchers.active_faults import ActiveFault, ActiveFaults
from splitbrain.harness.run.watchers.primary_claims import MAX_MISSED_POLLS
from splitbrain.harness.run.watchers.primary_watcher import PrimaryWatcher
from splitbrain.harness.run.workers.attached_load import SERVER_FULL

PROBE_EVERY_S = 0.25
PAUSE_SHARE, MAX_PAUSE_S = 0.01, 2.0  # in a long wait, the pause between two probes grows to this share of it


async def probe_node(running: Running, node: str, limit_s: float) -> str | None:
    """Ask the target once whether the node serves. Return None if so, else why not."""
    try:
        reply = await asyncio.wait_for(ask_ready(running.target, running.access(node)), scale_limit(limit_s))
    except Exception as error:  # the target's code may fail while its nodes are broken
        return explain_error(error)
    return None if reply is None else reword_op_error(str(reply))


class RejoinWatcher:
    """Polls the nodes of each lifted fault until they have rejoined."""

    def __init__(self, running: Running, events: EventSink, active: ActiveFaults, primaries: PrimaryWatcher) -> None:
        self._running, self._events, self._active, self._primaries = running, events, active, primaries
        self._awaited: dict[str, list[int]] = {}  # node -> the injections after which it has not rejoined yet
        self._tasks: dict[str, asyncio.Task[None]] = {}
        self._last_lifted: ActiveFault | None = None
        self._last_injection_ns: int | None = None  # as of that moment

    def begin(self, fault: ActiveFault) -> None:
        """Start polling the nodes of a fault that has just been lifted."""
        nodes = [node.name for node in make_target_site(self._running.cluster).nodes if node.name in fault.affected]
        self._last_lifted, self._last_injection_ns = fault, self._active.last_injection_ns
        if nodes:
            self._events.emit(Rejoining(nodes, of=fault.invoked))
        for node in nodes:
            self._awaited.setdefault(node, []).append(fault.invoked)
            if node in self._tasks:  # its probe was sent during this fault, and may hang
                self._tasks[node].cancel()
            self._tasks[node] = asyncio.create_task(self._watch(node))

    def is_waiting(self) -> bool:
        """Return whether a node has not rejoined yet."""
        return bool(self._awaited)

    def is_awaited(self, node: str) -> bool:
        """Return whether this node has not rejoined yet."""
        return node in self._awaited

    def on_event(self, event: Event) -> None:
        """Look again at a node that had rejoined as the primary, and has now lost that role. Give up one that was removed."""
        if isinstance(event, NodeChanged) and event.change == Change.REMOVED and event.node in self._tasks:
            self._tasks.pop(event.node).cancel()
            self._awaited.pop(event.node, None)
        if not isinstance(event, TermEnded) or self._last_lifted is None:
            return
        node = event.node
        has_other_cause = bool(self._active.faults) or self._active.last_injection_ns != self._last_injection_ns
        has_rejoined = node in self._tasks and self._tasks[node].done()
        if has_rejoined and node in self._last_lifted.struck and not has_other_cause:
            self._tasks[node] = asyncio.create_task(self._watch_again(node, self._last_lifted))

    async def _watch_again(self, node: str, fault: ActiveFault) -> None:
        if not await self._has_rejoined(node):
            self._events.emit(Rejoining(nodes=[node], of=fault.invoked))
            self._awaited[node] = [fault.invoked]
            await self._watch(node)

    async def probe_last_time(self) -> None:
        """Probe the nodes that are still awaited. A run ends once its replicas are in sync, which may be just after their last probe."""
        # A deposed primary may just have stepped down. Unless the target reports denials, its claim ends only after several polls.
        for _ in range(MAX_MISSED_POLLS):
            if not any(self._primaries.claims.is_deposed(node) for node in self._awaited):
                break
            await self._primaries.poll()
            if self._primaries.problem:  # failed polls in quick succession would end a claim that still stands
                break
        await asyncio.gather(*(self._record_if_rejoined(node) for node in self._awaited))

    def close(self) -> None:
        """Stop polling."""
        self._last_lifted = None
        for task in self._tasks.values():
            task.cancel()

    async def _watch(self, node: str) -> None:
        begun = clock.monotonic()
        while not await self._record_if_rejoined(node):
            pause_s = max(PROBE_EVERY_S, PAUSE_SHARE * (clock.monotonic() - begun))
            await asyncio.sleep(min(pause_s, MAX_PAUSE_S))

    async def _record_if_rejoined(self, node: str) -> bool:
        if not await self._has_rejoined(node):
            return False
        self._active.returning.discard(node)
        for index in self._awaited.pop(node, ()):
            self._events.emit(Rejoined(node, of=index))
        return True

    async def _has_rejoined(self, node: str) -> bool:
        if self._is_out(node):
            return False
        reply = await probe_node(self._running, node, PROBE_TIMEOUT_S)
        # A server whose connections are all in use is serving, and further probes would compete with its clients.
        if reply is not None and not SERVER_FULL.search(reply):
            return False
        if self._primaries.has_hook and node in self._active.returning:  # no poll has seen yet which role it came back in
            await self._primaries.poll()
        return not self._is_out(node)

    def _is_out(self, node: str) -> bool:
        return node in self._active.down or self._primaries.claims.is_deposed(node)
