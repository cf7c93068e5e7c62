"""Watches for nodes that stay broken, and for a dead cluster, so that a run neither injects into them nor waits for them in vain.

After each fault or exit, all nodes are probed until each has served: a fault on a primary may break a replica that it never touched.

Nodes are *broken* if every node that does not serve is stuck (`absent_node.py`), and no fault has been active meanwhile. With a lasting
error that takes seconds. With any other it takes `ready_timeout`, which a busy machine then does not extend.
If a start script only repeats a line without an error, and has started no server, the node gets the whole wait before it counts as stuck.

The cluster is *dead* if no write succeeds, and at least half of its nodes have exited by themselves or repeat a lasting error.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from pathlib import Path
from types import MappingProxyType

from msgspec.structs import replace

from splitbrain.harness.core.decisions.node_roles import list_data_nodes, make_target_site
from splitbrain.harness.core.decisions.readiness import PROBE_TIMEOUT_S, has_default_timeout, start_ready_timeout
from splitbrain.harness.core.errors import SplitbrainError
from splitbrain.harness.core.events.base import Event, EventSink
from splitbrain.harness.core.events.exits import MayExit, MayExitNoMore, UnexpectedExit
from splitbrain.harness.core.events.recovery import NodeStuck, NotRecovered, Rejoined
from splitbrain.harness.core.nemesis.fault import Running
from splitbrain.harness.core.op import INVOKE, NEMESIS, OK, Op
from splitbrain.harness.core.util import clock
from splitbrain.harness.core.verdicts.service import is_read_only_txn
from splitbrain.harness.run.watchers.absent_node import AbsentNode, LogReader, RepeatedError, generalize_line
from splitbrain.harness.run.watchers.active_faults import ActiveFault, ActiveFaults
from splitbrain.harness.run.watchers.rejoin_watcher import probe_node
from splitbrain.harness.run.workers.attached_load import SERVER_FULL

POLL_S = 1.0
MIN_STUCK_S, STUCK_FAILOVERS = 10.0, 2  # a failover manager may still repair the node
DEAD_S = 5.0
NO_LOOPS: Mapping[str, RepeatedError] = MappingProxyType({})
MIN_LOOPING_SHARE = 0.5  # of the wait for recovery; what a script logs before it enters its loop counts as progress


class HealthWatcher:
    """Feed it with `observe`, `note_lifted` and `on_event`, and run `watch` beside the load."""

    def __init__(
        self, running: Running, events: EventSink, active: ActiveFaults, logs: Path, failover_s: float, read_only: Collection[str]
    ) -> None:
        self._running, self._events, self._active, self._logs = running, events, active, logs
        self._failover_s, self._read_only = failover_s, read_only
        self._readers: dict[str, LogReader] = {}
        self._usual_lines: dict[str, frozenset[str]] = {}
        self._absent: dict[str, AbsentNode] = {}
        self._unprobed: set[str] = set()  # since the last fault or exit
        self._exited: set[str] = set()  # by themselves, and they have not served since
        self._excused: dict[str, list[str]] = {}  # fault -> the nodes that may fail because of it
        self._changing: set[int | str] = set()  # the processes that are injecting or healing
        self._last_lifted: int | None = None
        self._changed_at = self._written_at = clock.monotonic()
        self.has_given_up = False  # the wait for recovery was ended because of broken nodes

    def _list_nodes(self) -> list[str]:
        return [node.name for node in make_target_site(self._running.cluster).nodes]

    def _get_ready_timeout_s(self) -> float:
        return float(self._running.target.opt["ready_timeout"])

    def _read_log(self, node: str) -> list[str]:
        return self._readers.setdefault(node, LogReader(self._logs / node / "service.log")).read()

    def observe(self, op: Op) -> None:
        """Note a recorded operation."""
        if op.is_client:
            if op.type == OK and op.f not in self._read_only and not is_read_only_txn(op.value):
                self._written_at = clock.monotonic()
        elif op.process == NEMESIS:  # the final heal changes nothing unless it lifts a fault
            self._unprobed.update(set(self._list_nodes()).difference(self._absent))
        elif op.type != INVOKE:
            self._changing.discard(op.process)
            self._changed_at = clock.monotonic()
        else:
            self._changing.add(op.process)
            if not self._usual_lines:
                self._usual_lines = {node: frozenset(map(generalize_line, self._read_log(node))) for node in self._list_nodes()}

    def note_lifted(self, fault: ActiveFault) -> None:
        """Note that a fault has just ended."""
        self._last_lifted, self._changed_at = fault.invoked, clock.monotonic()
        self._unprobed.update(self._list_nodes())

    def on_event(self, event: Event) -> None:
        """Note exits, the faults that excuse them, and nodes that were seen to serve."""
        match event:
            case UnexpectedExit(node=node) if node in self._list_nodes():
                self._exited.add(node)
                if node in self._absent:
                    self._absent[node].exits += 1
                self._unprobed.update(self._list_nodes())
            case MayExit():
                self._excused[f"{event.token} for good" if event.for_good else event.token] = event.nodes
            case MayExitNoMore():
                self._excused.pop(event.token, None)
            case Rejoined():
                self._absent.pop(event.node, None)
                self._exited.discard(event.node)

    async def watch(self, on_broken: Callable[[str], None], on_dead: Callable[[str], None]) -> None:
        """Poll until cancelled. The callbacks get a sentence, once for each broken node and once for a dead cluster."""
        reported: set[str] = set()
        is_dead = False
        while True:
            await asyncio.sleep(POLL_S)
            await self._poll()
            for node, error in self._find_broken().items():
                if node not in reported:
                    reported.add(node)
                    on_broken(f"{node} stays broken: {self._describe(node, error)}")
            if not is_dead and (gone := await self._find_dead_nodes()):
                is_dead = True
                on_dead(f"{', '.join(gone)} stayed down, and no write succeeded")

    async def _poll(self) -> None:
        nodes = self._list_nodes()
        self._absent = {node: absent for node, absent in self._absent.items() if node in nodes}  # some may have been removed
        self._unprobed.intersection_update(nodes)
        due = self._unprobed.union(self._absent) - self._active.down
        await asyncio.gather(*map(self._probe, sorted(due)))

    async def _probe(self, node: str) -> None:
        changed_at = self._changed_at
        reply = await probe_node(self._running, node, PROBE_TIMEOUT_S)
        if changed_at == self._changed_at:
            self._unprobed.discard(node)
        lines = self._read_log(node)
        if reply is None or SERVER_FULL.search(reply):
            self._absent.pop(node, None)
            self._exited.discard(node)
            return
        if node not in self._absent:
            self._absent[node] = AbsentNode(self._usual_lines.get(node, frozenset()), self._last_lifted)
        self._absent[node].note(reply, lines)

    def may_stay_away(self, node: str) -> bool:
        """Return whether nothing is gained by waiting for a node: a fault excuses it, or it has exited by itself."""
        return node in self._exited or any(node in nodes for nodes in self._excused.values())

    def _list_unexcused(self) -> list[str]:
        return sorted(set(self._absent).difference(*self._excused.values()))

    def _find_stuck(self, looping: Mapping[str, RepeatedError] = NO_LOOPS) -> dict[str, RepeatedError]:
        """Return the errors of all nodes that do not serve, if each is stuck. Otherwise they may be waiting for the one that is not."""
        if self._active.faults or self._changing or self._unprobed:
            return {}
        stuck = {}
        for node in self._list_unexcused():
            error = self._absent[node].find_repeated_error() or looping.get(node)
            if error is not None and clock.monotonic() - max(error.since, self._changed_at) >= MIN_STUCK_S:
                stuck[node] = error
        return stuck if len(stuck) == len(self._absent) else {}

    def _find_broken(self) -> dict[str, RepeatedError]:
        stuck, limit_s = self._find_stuck(), self._get_ready_timeout_s()
        if has_default_timeout(self._running.target) and all(error.is_lasting for error in stuck.values()):
            limit_s = min(limit_s, STUCK_FAILOVERS * self._failover_s)
        return stuck if all(self._measure_wait_s(node) >= limit_s for node in stuck) else {}

    def _measure_wait_s(self, node: str) -> float:
        return clock.monotonic() - max(self._changed_at, self._absent[node].since)

    def _describe(self, node: str, error: RepeatedError) -> str:
        return f'it keeps logging "{error.line}"' if error.is_logged else self._absent[node].reply

    def _is_half_of_cluster(self, nodes: Collection[str]) -> bool:
        data_nodes = set(list_data_nodes(self._running.cluster))
        return bool(nodes) and 2 * len(data_nodes.intersection(nodes)) >= len(data_nodes)

    async def _find_dead_nodes(self) -> list[str]:
        """Return the nodes that are gone, if the cluster is dead."""
        if clock.monotonic() - self._written_at < DEAD_S:
            return []
        gone = [node for node in self._list_unexcused() if await self._is_gone(node)]
        return gone if self._is_half_of_cluster(gone) else []

    async def _is_gone(self, node: str) -> bool:
        absent = self._absent.get(node)
        if absent is None or clock.monotonic() - absent.since < DEAD_S:
            return False
        if node in self._exited:
            with contextlib.suppress(SplitbrainError, OSError):
                if not (await self._running.cluster.status(node)).running:
                    return True
        error = absent.find_repeated_error()
        if error is None or not error.is_lasting:
            return False
        return clock.monotonic() - error.since >= max(MIN_STUCK_S, STUCK_FAILOVERS * self._failover_s)

    def _list_suspects(self) -> list[str]:
        """Return the nodes that may be broken. Another fault would hide whether they are, and which one broke them."""
        absent = self._list_unexcused()
        if self._is_half_of_cluster(absent) and clock.monotonic() - self._written_at >= POLL_S:
            return absent
        overdue_at = clock.monotonic() - self._get_ready_timeout_s()
        running = {node: self._absent[node] for node in absent if node not in self._exited}
        return [node for node, state in running.items() if state.has_lasting_error() or state.since < overdue_at]

    async def await_suspects(self) -> str:
        """Wait until no node seems broken. Return "", or what is still wrong after `ready_timeout`."""
        deadline = start_ready_timeout(self._running.target)
        while suspects := self._list_suspects():
            if not deadline.left():
                return f"{', '.join(suspects)} did not serve for {deadline.limit_s:.0f} s without any fault"
            await asyncio.sleep(POLL_S / 10)
        return ""

    async def await_recovery(self, recovery: Awaitable[list[NotRecovered]], may_give_up: bool) -> list[NotRecovered]:
        """Return the result of the run's wait for its nodes. End that wait if only broken nodes are left, and report them."""
        task = asyncio.ensure_future(recovery)
        try:
            while not task.done():
                if may_give_up and (broken := self._find_broken()):
                    self.has_given_up = True
                    return [self._give_up(node, error) for node, error in broken.items()]
                await asyncio.wait([task], timeout=POLL_S / 10)
        finally:
            task.cancel()
        stuck = self._find_stuck(await self._find_looping_scripts(task.result()))
        for node in (entry.node for entry in task.result() if entry.node in stuck):
            self._record_stuck(node, stuck[node])
        return task.result()

    async def _find_looping_scripts(self, unrecovered: Sequence[NotRecovered]) -> dict[str, RepeatedError]:
        """Return the line of each node that has repeated it for most of the wait, and in whose container no server is running."""
        looping = {}
        for entry in unrecovered:
            absent = self._absent.get(entry.node)
            remark = absent.find_repeated_remark() if absent is not None else None
            if remark is not None and clock.monotonic() - remark.since >= MIN_LOOPING_SHARE * entry.waited_s:
                looping[entry.node] = remark
        serverless = await self._list_serverless_nodes() if looping else []
        return {node: remark for node, remark in looping.items() if node in serverless}

    async def _list_serverless_nodes(self) -> list[str]:
        """Return the nodes in whose containers the target found its server before the load, and finds none now."""
        target, cluster = self._running.target, self._running.cluster
        try:
            containers = await cluster.read_containers()
        except (SplitbrainError, OSError):
            return []
        serverless = []
        for node in cluster.nodes:
            if node.instance is None or (container := containers.get(node.name)) is None:
                continue
            # A server may be running without listening yet, so a target that knows it only by its port cannot tell.
            ports = (*container.ports, *target.ports.values(), *node.instance.ports.values())
            if target.recognise(replace(container, ports=ports)) is None:
                serverless.append(node.name)
        return serverless

    def _record_stuck(self, node: str, error: RepeatedError) -> None:
        self._events.emit(NodeStuck(node, error.line, self._describe(node, error), of=self._absent[node].after))

    def _give_up(self, node: str, error: RepeatedError) -> NotRecovered:
        self._record_stuck(node, error)
        event = NotRecovered(node, round(self._measure_wait_s(node), 1), self._describe(node, error))
        self._events.emit(event)
        return event
