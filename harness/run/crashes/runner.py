"""Carries out crashes on a running cluster, one after the other.

A crash has four steps: bring the node to the activity, hold it at the point and inject the fault, start it again, and read and check its
data. The disks are then synced, so that what the next crash destroys is its own doing. A sweep and the run that repeats one of its crashes
both use this class, so that they do the same.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import time
from collections.abc import Iterable
from dataclasses import dataclass, field
from pathlib import Path
from random import Random
from typing import Any

import msgspec
from msgspec.structs import replace

from splitbrain.harness.core.errors import SetupError, SplitbrainError, Unsupported, summarize_error
from splitbrain.harness.core.node_roles import list_serving_nodes
from splitbrain.harness.core.op import INVOKE, NEMESIS
from splitbrain.harness.core.protocols.fault import Fault, Outcome, Running, View
from splitbrain.harness.core.protocols.fault_backend import Mechanism
from splitbrain.harness.core.protocols.points import Call, Hit, PointBackend
from splitbrain.harness.core.protocols.target import Target
from splitbrain.harness.core.readiness import PROBE_TIMEOUT_S, await_ready, await_recovery, retry_hook
from splitbrain.harness.core.registry import find
from splitbrain.harness.core.util.deadlines import scale_limit
from splitbrain.harness.core.util.user_code import call_hook
from splitbrain.harness.run.crashes.checks import check_session
from splitbrain.harness.run.crashes.names import belongs_to_glob
from splitbrain.harness.run.crashes.needs import get_effect
from splitbrain.harness.run.crashes.session import Session
from splitbrain.harness.run.final_wait import wait_until_in_sync
from splitbrain.harness.run.promised import update_promise
from splitbrain.harness.run.setup import Setup
from splitbrain.harness.store.crashes import FAULTS, NOT_INJECTED, Crash
from splitbrain.harness.store.events import EventLog
from splitbrain.harness.store.results import Results

log = logging.getLogger(__name__)
FEW_OPS = 5  # before and after each activity, so that there is something to lose
STOP_LIMIT_S, ACTION_LIMIT_S = 10.0, 60.0
WRITE_LIMIT_S, WRITE_POLL_S = 3.0, 0.2  # for the first write after a restart
QUICK_POLL_S, QUICK_POLLS_FOR_S = 0.01, 3.0  # most stores are back long before the usual probe is repeated
PLAIN_FAULTS = ("", "kill", "lost")  # they leave no partial write behind
LINE = f"{NEMESIS}:0"


@dataclass
class CrashOutcome:
    """What became of a crash.

    missed          why its fault was not injected, or ""
    results         the verdict after it
    unwritable      why that is unknown although the data is intact, or ""
    calls           the node's calls during the activity
    recovery_calls  those from its restart until its data had been read
    """

    missed: str = ""
    results: Results | None = None
    unwritable: str = ""
    calls: list[Call] = field(default_factory=list)
    recovery_calls: list[Call] = field(default_factory=list)


class CrashRunner:
    """Crashes the first node that serves clients. Call `open_session` first. `stop` is set by an interruption."""

    session: Session

    def __init__(self, setup: Setup, running: Running, events: EventLog, folder: Path, run_id: str, stop: asyncio.Event) -> None:
        self.setup, self.running, self.events, self.folder, self.run_id, self.stop = setup, running, events, folder, run_id, stop
        self.target, self.cluster, self.access = running
        self.plane: Any = self.cluster.plane
        self.points: PointBackend = self.plane.points
        self.serving = list_serving_nodes(self.target, self.cluster)
        self.node = self.serving[0]
        self.checking_s = 0.0  # spent on reading and checking this session
        self._first_event = self._keys = 0
        self._active: list[tuple[int, Fault]] = []  # the faults to heal, by the index of their injection
        self._maintained: set[str] = set()  # the actions that this session's data has been through
        self._stopped = ""  # the fault id under which the nodes were stopped for a start-up
        self._unexercised = ""  # why a fault of the current crash turned out to have done nothing, when it was healed

    def open_session(self, path: Path) -> None:
        """Begin a history, for nodes that have no data of an earlier one."""
        self.session = Session(self.setup, self.running, self.setup.make_workload(self.serving, self.run_id), path, self.events.now)
        self._first_event, self.checking_s, self._maintained = len(self.events.seen), 0.0, set()

    async def require_faults(self, faults: Iterable[str]) -> None:
        """Record the kinds of these keys of FAULTS. Raise SetupError if the cluster cannot inject one."""
        mechanisms, kinds = await self.plane.mechanisms(), {}
        for name in faults:
            mechanism = mechanisms.get(get_effect(name)) or Mechanism("", works=False, why="this cluster does not support it")
            if not mechanism.works:
                hint = "; or ".join(filter(None, (mechanism.mend, "sweep with --nemesis kill")))
                raise SetupError(f"{FAULTS[name].kind} cannot be injected here: {mechanism.why}", "nothing was tested", hint)
            kinds[FAULTS[name].kind] = {"possible": True, "why": "", "mechanism": mechanism.name, "drawn": True}
        self.events.emit("faults", {"faults": kinds})

    async def wipe(self) -> None:
        """Kill all nodes and delete their data. They stay down until `start_empty`, or a crash during the first start."""
        await self._stop_nodes(self.running.names, graceful=False)
        for name in self.running.names:
            await self.cluster.become(name, self.target, wiped=True)
        await self.sync_disks()

    async def start_empty(self) -> None:
        """Start the nodes after `wipe`, and set the system up. Raise SetupError if it does not become ready."""
        await self._heal()
        await retry_hook(self.target, "form_cluster", self.cluster, self.folder)
        await self._poll_quickly()
        await await_ready(self.target, self.cluster, self.access, self.folder)
        await self._set_up()

    async def sync_disks(self) -> None:
        """Make everything that was written so far durable."""
        with contextlib.suppress(SplitbrainError):  # nodes without a disk of their own
            await self.plane.settle_disks()

    async def try_crash(self, crash: Crash) -> CrashOutcome:
        """Carry out a crash and check the data. For a crash during the first start, the nodes must have been wiped."""
        outcome, self._unexercised = CrashOutcome(), ""
        missed = await self._provoke(crash, outcome)
        is_up = await self._restart(is_first=crash.during == "first start")
        outcome.missed = missed or self._unexercised
        if is_up and (crash.during == "first start" or not self.session.acknowledged):  # a queue may begin with several dequeues
            await self.session.load(4 * FEW_OPS)
        outcome.results = await self._read_and_check(is_up)
        outcome.recovery_calls = await self._take_calls()
        if outcome.results.valid is True and crash.fault:
            await self._check_writes(outcome)
        # A partial write may be skipped by the first recovery, and hide what is written behind it from the second.
        if outcome.results.valid is True and not outcome.missed and not set(crash.faults) <= set(PLAIN_FAULTS):
            await self.check_again(outcome)
        await self.sync_disks()
        return outcome

    async def _check_writes(self, outcome: CrashOutcome) -> None:
        """Make the outcome unknown if no write succeeds any more, as with a stale lock file, or invalid if failed writes damaged data."""
        session, earlier = self.session, self.session.acknowledged
        deadline = time.monotonic() + scale_limit(WRITE_LIMIT_S) + (2 * self.setup.failover_s if len(self.serving) > 1 else 0)
        while session.acknowledged == earlier and time.monotonic() < deadline and not self.stop.is_set():
            await session.load(FEW_OPS)
            await asyncio.sleep(WRITE_POLL_S if session.acknowledged == earlier else 0)
        if session.acknowledged > earlier or self.stop.is_set():
            return
        problem = f"no write succeeded after the restart{session.describe_last_error()}"
        outcome.results = await self._read_and_check(is_up=True)
        if outcome.results.valid is True:
            outcome.results, outcome.unwritable = replace(outcome.results, valid="unknown", reason=problem), problem

    async def check_again(self, outcome: CrashOutcome) -> None:
        """Write more, kill the idle node, check its data, and update the outcome."""
        await self.session.load(FEW_OPS)
        missed = await self._crash_unless_down("kill", Crash())
        outcome.results = await self._read_and_check(await self._restart())
        outcome.missed = missed if outcome.results.valid is True else ""

    async def _provoke(self, crash: Crash, outcome: CrashOutcome) -> str:
        """Bring the node to the crash's point and inject its fault. Return "", or why that did not happen."""
        if missed := await self._prepare(crash):
            return missed
        await self._take_calls()
        if crash.point is None or not crash.fault:
            missed = await self._act(crash)
            outcome.calls = await self._take_calls()
            return missed or (await self._inject(crash.fault, crash, None) if crash.fault else "")
        key = await self._arm(crash)
        activity = asyncio.create_task(self._act(crash))
        try:
            hit = await self._wait_for_hit(key, crash, activity)
            missed = await self._strike(crash, hit, activity) if isinstance(hit, Hit) else hit
            problem = "" if activity.cancelled() else await activity
        finally:
            activity.cancel()
            self.session.halted = False
        if not isinstance(hit, Hit):
            return problem or missed
        if crash.then and not missed:
            missed = await self._follow_failed_call(crash)
        await self._take_calls()
        return missed

    async def _prepare(self, crash: Crash) -> str:
        """Bring the node to where the activity begins. Return "", or why that failed."""
        if crash.cause is not None:
            return await self._provoke(crash.cause, CrashOutcome())
        if crash.during == "maintenance" and crash.action not in self._maintained:  # the second one replaces what the first one wrote
            await self.session.load(max(FEW_OPS, crash.warm_up - FEW_OPS - len(self.session.invoked_at)))
            if problem := await self._maintain(crash.action):
                return problem
            self._maintained.add(crash.action)
            await self.session.load(FEW_OPS)
        if crash.during != "first start":
            await self.session.load(crash.warm_up - len(self.session.invoked_at))
        if crash.during == "start-up":
            await self._stop_nodes([self.node], graceful=True)
        return ""

    async def _act(self, crash: Crash) -> str:
        """Make the node do the crash's activity. Return "", or what went wrong."""
        if crash.during == "load":
            await self.session.load(crash.max_ops, crash.max_s)
            return ""
        if crash.during == "shutdown":
            await self._stop_nodes([self.node], graceful=True)
            return ""
        if crash.during == "maintenance":
            problem = await self._maintain(crash.action)
        else:
            await self._heal()
            problem = "" if await self._poll_quickly(float(self.target.opt["ready_timeout"])) else "the node did not start"
            self.session.reconnect()
        if not problem and crash.during != "first start":
            await self.session.load(FEW_OPS)
        return problem

    async def _maintain(self, name: str) -> str:
        if (action := self.target.maintenance().get(name)) is None:
            return f"the target has no maintenance action {name}"
        try:
            limit_s = scale_limit(ACTION_LIMIT_S)
            await asyncio.wait_for(call_hook(action, self.access(self.node)._replace(timeout_s=limit_s)), limit_s)
        except Exception as error:  # the target's code may fail in any way, and does if its node is crashed
            return f"{name} failed: {summarize_error(error)}"
        return ""

    async def _arm(self, crash: Crash) -> str:
        assert crash.point is not None
        self._keys += 1
        await self.points.arm(key := f"crash-{self._keys}", crash.point, [self.node])
        return key

    async def _wait_for_hit(self, key: str, crash: Crash, activity: asyncio.Task[str]) -> Hit | str:
        """Return the call at which the node is held or, if the activity ends first, what was seen instead."""
        assert crash.point is not None
        while True:
            waiting = asyncio.create_task(self.points.wait(key))
            try:
                await asyncio.wait({waiting, activity}, return_when=asyncio.FIRST_COMPLETED)
            finally:
                is_held = not waiting.cancel()
            if is_held and belongs_to_glob((hit := waiting.result()).path, self.run_id, crash.point.pattern.path):
                return hit
            key, old_key = await self._arm(crash) if is_held else "", key
            instead = await self.points.release(old_key)
            if not key:
                return instead or "it came only after the activity had ended"

    async def _strike(self, crash: Crash, hit: Hit, activity: asyncio.Task[str]) -> str:
        """Inject the fault while the node is held, and end the activity."""
        self.session.halted = True
        is_waiting_for_node = crash.during != "load" and not self.session.is_loading
        # A shutdown must not keep the node locked, and nothing else may start it or wait for it.
        if is_waiting_for_node and not crash.then:
            await _cancel(activity)
        try:
            return await self._inject(crash.fault, crash, hit)
        finally:
            await self.points.release(hit.key)

    async def _follow_failed_call(self, crash: Crash) -> str:
        """Crash the node before a later sync can make up for the one that failed. After a failed write, first write behind it.

        Return "", or why the node still runs.
        """
        is_write = crash.before is not None and crash.before.call == "write"
        if is_write and crash.during != "first start" and (await self.cluster.status(self.node)).running:
            await self.session.load(FEW_OPS)
        return await self._crash_unless_down(crash.then, crash)

    async def _crash_unless_down(self, name: str, crash: Crash) -> str:
        """Inject a fault that ends the node's processes. Return "", or why the node still runs."""
        if not (await self.cluster.status(self.node)).running:
            return ""
        result = await self._record_injection(name, crash, None)
        # It may exit by itself at this very moment, as many do after an error. Undoing the fault that came too late has then started it.
        reports = result.evidence.get("nodes", {}).values()
        was_down = result.result == "skipped" and bool(reports) and not any(report.get("pids") for report in reports)
        return "" if was_down or not (await self.cluster.status(self.node)).running else _explain_miss(result)

    async def _inject(self, name: str, crash: Crash, hit: Hit | None) -> str:
        """Inject a fault on the node. Return "", or why it is not in effect."""
        return _explain_miss(await self._record_injection(name, crash, hit))

    async def _record_injection(self, name: str, crash: Crash, hit: Hit | None) -> Outcome:
        """Inject a fault on the node, and add it to the history."""
        kind, given, _ = FAULTS[name]
        fault: Fault = find("faults", kind)()
        params = {**fault.params, **given}
        value: dict[str, Any] = {"line": 0, "target": [self.node], "params": params}
        index = self.session.record(LINE, INVOKE, kind, value)
        view = View(self.running.names, self.running.roles, _list_nothing, Random(crash.seed), 1.0, running=self.running, hit=hit)
        try:
            result = await fault.inject(self.plane, self._make_token(index), [self.node], params, view.of(self.cluster))
        except Unsupported as refusal:
            result = Outcome("skipped", str(refusal))
        self._active.append((index, fault))
        value = {**value, "nodes": [self.node], "result": result.result, "evidence": result.evidence}
        value |= {"point": {**msgspec.to_builtins(hit), "says": hit.says}} if hit is not None else {}
        self.session.record(LINE, result.op_type, kind, {**value, "mechanism": result.evidence.get("mechanism", "")}, result.why)
        return result

    def _make_token(self, index: int) -> str:
        return f"{self._first_event}-{index}"  # each session counts its operations from 0

    async def _stop_nodes(self, nodes: list[str], graceful: bool) -> None:
        self.session.reconnect()  # a server may wait for its clients to leave, as PostgreSQL does
        self._stopped = self._stopped or f"stop-{self.events.now()}"
        await (self.plane.stop(self._stopped, nodes, scale_limit(STOP_LIMIT_S)) if graceful else self.plane.kill(self._stopped, nodes))

    async def _heal(self) -> None:
        """End all faults, which starts the nodes. Raise SetupError if a fault cannot be undone."""
        healing = asyncio.ensure_future(self._heal_all())
        try:
            await asyncio.shield(healing)
        except asyncio.CancelledError:  # the node was held as soon as it had started
            while not healing.done():
                with contextlib.suppress(asyncio.CancelledError):
                    await asyncio.shield(healing)
            raise

    async def _heal_all(self) -> None:
        active, self._active, stopped, self._stopped = self._active, [], self._stopped, ""
        for index, fault in active:
            self.session.record(LINE, INVOKE, "heal", {"of": index})
            result = await fault.heal(self.plane, self._make_token(index))
            value = {"of": index, "result": result.result, "evidence": result.evidence}
            self.session.record(LINE, result.op_type, "heal", value, result.why)
            if result.evidence.get("call_failed") is False:
                self._unexercised = f"{NOT_INJECTED}: the node ended before its call could fail"
        if stopped:
            await self.plane.undo(stopped)

    async def _restart(self, is_first: bool = False) -> bool:
        """Heal everything, and return whether all nodes serve again. Raise SetupError if the harness is to blame that one does not."""
        await self._heal()
        if is_first or self.target.reforms:
            with contextlib.suppress(SetupError):  # the nodes that stay down are reported below
                await retry_hook(self.target, "form_cluster", self.cluster, self.folder)
        is_up = await self._poll_quickly() and len(self.serving) == 1
        if not is_up and await await_recovery(self.target, self.cluster, self.access, self.events, self.folder / "logs"):
            if left := await self.plane.traces():
                raise SetupError(f"a fault could not be undone: {'; '.join(left)}", way_out="splitbrain doctor")
            return False
        self.session.reconnect()
        if is_first:
            await self._set_up()
        return True

    async def _set_up(self) -> None:
        await retry_hook(self.target, "set_up", self.cluster, self.folder)
        await update_promise(self.setup, self.access(self.node), self.events.emit)

    async def _poll_quickly(self, limit_s: float = QUICK_POLLS_FOR_S) -> bool:
        """Return True as soon as the node serves, and False if it exits or the time is up."""
        begun = time.monotonic()
        while (waited_s := time.monotonic() - begun) < scale_limit(limit_s):
            with contextlib.suppress(Exception):  # the probe that follows reports the error
                if await asyncio.wait_for(call_hook(self.target.ready, self.access(self.node)), scale_limit(PROBE_TIMEOUT_S)) is None:
                    return True
            if not (await self.cluster.status(self.node)).running:
                break
            await asyncio.sleep(max(QUICK_POLL_S, waited_s / 8))
        return False

    async def read(self) -> None:
        """Wait for replicas, and do the workload's final reads."""
        if len(self.serving) > 1 and type(self.target).in_sync is not Target.in_sync:
            await wait_until_in_sync(self.target, list(map(self.access, self.serving)), self.setup.plan.final_wait, log.info)
        elif len(self.serving) > 1 and self.session.workload.context.consistency != "linearizable":
            await asyncio.sleep(max(2 * self.setup.failover_s, self.target.settle_s))
        await self.session.read()

    async def _read_and_check(self, is_up: bool) -> Results:
        begun_ns = self.events.now()
        if is_up:
            await self.read()
        results = check_session(self.setup, self.session, self.events.seen[self._first_event :], begun_ns)
        self.checking_s += (self.events.now() - begun_ns) / 1e9
        return results

    async def _take_calls(self) -> list[Call]:
        return [call for call in await self.points.take_calls() if call.node == self.node]


def _explain_miss(result: Outcome) -> str:
    return "" if result.result == "injected" else f"{NOT_INJECTED}: {result.why}"


async def _list_nothing() -> list[str]:
    return []


async def _cancel(task: asyncio.Task[Any]) -> None:
    while task.cancel():  # before Python 3.12, asyncio.wait_for may swallow a cancellation
        await asyncio.wait({task}, timeout=QUICK_POLL_S)
