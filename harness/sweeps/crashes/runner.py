"""Carries out crashes on a running cluster, one after the other.

A crash has five steps: bring the node to the activity, hold it at the point and inject the fault, start it again, read and check its data,
and look for damage that shows only later. The disks are then synced, so that what the next crash destroys is its own doing. A sweep and the
run that repeats one of its crashes both use this class, so that they do the same.

Damage can show later in three ways, so a crash that has passed its first check is followed up:

    writes     the node must take a few writes
    restart    it is then killed and read again, since a partial record can hide the later ones
    next task  if the crash interrupted a compaction or another rare task, the node does that task once more and is checked again;
               a torn or reordered write under load is followed by each maintenance action
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import time
from collections.abc import Collection, Iterable, Mapping, Sequence
from pathlib import Path
from random import Random
from typing import Any

import msgspec

from splitbrain.harness.core.decisions.followers import ask_ready
from splitbrain.harness.core.decisions.leader_groups import LeaderGroups
from splitbrain.harness.core.decisions.node_roles import list_serving_nodes, make_target_site
from splitbrain.harness.core.decisions.readiness import PROBE_TIMEOUT_S, await_ready, await_recovery, retry_hook
from splitbrain.harness.core.error_words import explain_error
from splitbrain.harness.core.errors import SetupError, SplitbrainError, Unsupported
from splitbrain.harness.core.events.exits import StartFailed
from splitbrain.harness.core.events.faults import FaultRequest, FaultsRequested, Mechanism
from splitbrain.harness.core.nemesis.fault import Fault, Outcome, Running, View
from splitbrain.harness.core.op import INVOKE, NEMESIS
from splitbrain.harness.core.protocols.maintenance import list_swept_actions
from splitbrain.harness.core.protocols.points import Hit, PointBackend
from splitbrain.harness.core.protocols.target import Target
from splitbrain.harness.core.settings.registry import find
from splitbrain.harness.core.util.deadlines import scale_limit
from splitbrain.harness.core.util.user_code import call_hook
from splitbrain.harness.core.verdicts.rulings import Doubt
from splitbrain.harness.core.verdicts.verdict import Reason
from splitbrain.harness.run.planning.crash_needs import get_effect
from splitbrain.harness.run.planning.setup import Setup
from splitbrain.harness.run.preflight.promised import update_promise
from splitbrain.harness.run.recovery.final_wait import wait_until_in_sync
from splitbrain.harness.store.crashes import FAULTS, NOT_INJECTED, Crash, LastCall, Scene
from splitbrain.harness.store.events import EventLog
from splitbrain.harness.store.results import Results
from splitbrain.harness.sweeps.crashes.checks import check_session
from splitbrain.harness.sweeps.crashes.coverage import classify_op
from splitbrain.harness.sweeps.crashes.edges import Padder
from splitbrain.harness.sweeps.crashes.loads import load_one_write, load_until_delete, load_until_point
from splitbrain.harness.sweeps.crashes.outcome import CrashOutcome, explain_miss, explain_other_state, explain_unreached, is_missed_as
from splitbrain.harness.sweeps.crashes.scene import archive_folder, describe_calls, describe_step, list_write_outcomes
from splitbrain.harness.sweeps.crashes.session import Session
from splitbrain.harness.sweeps.crashes.watch import CallWatch

log = logging.getLogger(__name__)
FEW_OPS = 5  # before and after each activity, so that there is something to lose
STOP_LIMIT_S = 10.0
ACTION_LIMIT_S = 60.0
WRITE_LIMIT_S = 3.0  # for the first write after a restart
WRITE_POLL_S = 0.2
QUICK_POLL_S = 0.01  # most stores are back long before the usual probe is repeated
QUICK_POLLS_FOR_S = 3.0
LINGER_S = 0.02  # for how long the other threads of a held node go on; one of them may acknowledge too early
MAX_KNOWN_WRITES = 1000
NOT_STARTED = "the node did not start"
LINE = f"{NEMESIS}:0"


class CrashRunner:
    """Crashes the nodes that serve clients. Call `open_session` first.

    stop            is set by an interruption
    node            the one that the current crash is about
    scene, archive  what led to the last crash; if `archive` is set, the folder that it left is packed into that file
    """

    session: Session

    def __init__(self, setup: Setup, running: Running, events: EventLog, folder: Path, run_id: str, stop: asyncio.Event) -> None:
        self.setup = setup
        self.running = running
        self.events = events
        self.folder = folder
        self.run_id = run_id
        self.stop = stop
        self.target, self.cluster, self.access = running
        self.plane: Any = self.cluster.plane
        self.points: PointBackend = self.plane.points
        self.serving = list_serving_nodes(self.target, self.cluster)
        self.node = self.serving[0]
        self.checking_s = 0.0  # spent on reading and checking this session
        self.watch = CallWatch(self.points, run_id)
        self.scene = Scene()
        self.archive: Path | None = None
        self._first_event = 0
        self._active: list[tuple[int, Fault]] = []  # the faults to heal, by the index of their injection
        self._maintained: set[str] = set()  # the actions that this session's data has been through
        self._stopped = ""  # the fault id under which the nodes were stopped for a start-up
        self._unexercised: Reason | None = None  # why a fault of the current crash turned out to have done nothing, when it was healed

    def open_session(self, path: Path) -> None:
        """Begin a history, for nodes that have no data of an earlier one."""
        workload = self.setup.make_workload(self.serving, self.run_id)
        self.session = Session(
            self.setup, self.running, workload, path, self.events.now, lambda op: self.watch.mark(classify_op(self.target, op))
        )
        self._first_event = len(self.events.log)
        self.checking_s = 0.0
        self._maintained = set()

    def make_padder(self) -> Padder:
        """Return a load with values of chosen sizes."""
        return Padder(self.session, self.watch, self.target, self.access(self.node), self.node)

    async def check_faults(self, faults: Iterable[str], required: Collection[str]) -> dict[str, Mechanism]:
        """Record the kinds of these keys of FAULTS, and return the mechanism of each. Raise SetupError if a required one does not work."""
        mechanisms = await self.plane.mechanisms()
        kinds = {}
        found = {}
        for name in faults:
            found[name] = mechanism = mechanisms.get(get_effect(name)) or Mechanism("", works=False, why="this cluster does not support it")
            if mechanism.works:
                kinds[FAULTS[name].kind] = FaultRequest(possible=True, why="", mechanism=mechanism.name, drawn=True)
            elif name in required:
                hint = "; or ".join(filter(None, (mechanism.mend, "sweep with --nemesis kill")))
                raise SetupError(f"{FAULTS[name].kind} cannot be injected here: {mechanism.why}", "nothing was tested", hint)
        self.events.emit(FaultsRequested(kinds))
        return found

    async def find_node(self, role: str) -> str:
        """Return a node that has this role now, or "" if there is none. The role "" is that of the first node."""
        if not role:
            return self.serving[0]
        deadline = time.monotonic() + scale_limit(2 * self.setup.failover_s)
        while True:
            with contextlib.suppress(Exception):  # the target's code may fail in any way during an election
                asking = call_hook(self.target.primaries, make_target_site(self.cluster))
                if leaders := LeaderGroups().select(await asyncio.wait_for(asking, scale_limit(PROBE_TIMEOUT_S))):
                    return next((node for node in reversed(self.serving) if (node in leaders) == (role == "leader")), "")
            if time.monotonic() > deadline:
                return ""
            await asyncio.sleep(WRITE_POLL_S)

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
        await self.watch.forget()

    async def try_crash(self, crash: Crash) -> CrashOutcome:
        """Carry out a crash and check the data. For a crash during the first start, the nodes must have been wiped."""
        outcome = CrashOutcome()
        self._unexercised = None
        missed = await self._provoke(crash, outcome)
        await self._keep_folder()
        await self._recover(crash, outcome, missed)
        outcome.beginnings = list(self.watch.beginnings)
        outcome.kinds = list(self.watch.kinds)
        # The first recovery may skip a partial record, which then hides what is written behind it from the second.
        if crash.fault and outcome.has_passed:
            await self.check_again(outcome)
        if crash.fault and crash.point is not None and not crash.everywhere and outcome.has_passed:
            await self._check_next_task(crash, outcome)
        await self.sync_disks()
        return outcome

    async def _recover(self, crash: Crash, outcome: CrashOutcome, missed: Reason | None) -> None:
        """Start the node again, check its data and that it takes writes, and record the calls of its recovery in the outcome."""
        is_first = crash.during == "first start"
        restarted_ns = self.watch.mark()
        is_up = await self._restart(is_first=is_first)
        outcome.missed = missed or self._unexercised  # only healing shows whether the fault did anything
        # The check needs an acknowledged write, and a queue may begin with several dequeues.
        if is_up and (is_first or not self.session.acknowledged):
            await self.session.load(4 * FEW_OPS)
        read_ns = time.monotonic_ns()
        first_read = len(self.session.ops)
        outcome.results = await self._read_and_check(is_up)
        if outcome.results.valid is not True or not crash.fault:
            return
        is_drained = any(op.is_client and op.f not in self.session.workload.read_only for op in self.session.ops[first_read:])
        outcome.loaded_ns = self.watch.mark()
        await self._check_writes(outcome)
        calls = await self.watch.list_calls(self.node, restarted_ns)
        # A store may recover in its first read, as it would in a write. But a queue that is drained does more than recover.
        if is_drained:
            calls = [call for call in calls if not read_ns <= call.time < outcome.loaded_ns]
        outcome.recovery_calls = calls

    async def _keep_folder(self) -> None:
        if self.archive is None or (await self.cluster.status(self.node)).running:
            return
        if self.cluster.name == "local":
            await asyncio.to_thread(archive_folder, Path((await self.plane.host.place(self.node)).data), self.archive, self.scene)
        else:
            self.scene.archive = "it is kept only with --cluster local"

    async def _check_writes(self, outcome: CrashOutcome) -> None:
        """Make the outcome unknown if no write succeeds any more, as with a stale lock file, or invalid if failed writes damaged data."""
        session = self.session
        earlier = self.session.acknowledged
        deadline = time.monotonic() + scale_limit(WRITE_LIMIT_S) + (2 * self.setup.failover_s if len(self.serving) > 1 else 0)
        while session.acknowledged == earlier and time.monotonic() < deadline and not self.stop.is_set():
            await session.load(FEW_OPS)
            await asyncio.sleep(WRITE_POLL_S if session.acknowledged == earlier else 0)
        if session.acknowledged > earlier or self.stop.is_set():
            return
        await self._doubt(outcome, f"no write succeeded after the restart{session.describe_last_error()}")

    async def _doubt(self, outcome: CrashOutcome, problem: str) -> None:
        """Check the data of a node that no longer works. If it is intact, the outcome is unknown."""
        outcome.results = await self._read_and_check(is_up=True)
        if outcome.results.valid is True:
            outcome.unwritable = problem
            outcome.results.add_doubt(Doubt("node-not-working", Reason("node-not-working", problem)))

    async def check_again(self, outcome: CrashOutcome) -> None:
        """Kill the idle node, check its data, and update the outcome."""
        missed = await self._crash_unless_down("kill", Crash())
        outcome.results = await self._read_and_check(await self._restart())
        outcome.missed = missed if outcome.results.valid is True else None

    async def _check_next_task(self, crash: Crash, outcome: CrashOutcome) -> None:
        """Let the node do the interrupted task once more, and check its data. A leftover file may spoil the next compaction.

        So may a torn record that the recovery has only skipped.
        """
        tasks = [each for each in (crash, crash.cause) if each is not None and each.during in ("maintenance", "shutdown")]
        if crash.during == "load" and not await self.watch.has_recurred(crash, self.node, outcome.loaded_ns):
            await load_until_point(self.session, self.watch, crash, self.node, self.stop)
            await self.check_again(outcome)
        if crash.during == "load" and crash.fault in ("torn", "reordered"):
            tasks = [Crash("maintenance", action=name) for name in list_swept_actions(self.target.maintenance())]
        for task in (each for each in tasks if outcome.has_passed):
            await self.session.load(FEW_OPS)
            if problem := await self._act(task, CrashOutcome()):
                await self._doubt(outcome, f"after the restart, {problem}")
            else:
                await self.check_again(outcome)

    async def _provoke(self, crash: Crash, outcome: CrashOutcome) -> Reason | None:
        """Bring the node to the crash's point and inject its fault. Return None, or why that did not happen."""
        if missed := await self._prepare(crash):
            return missed
        begun_ns = self.watch.mark()
        if crash.point is None or not crash.fault:
            missed = explain_unreached(await self._act(crash, outcome))
            if crash.fault:
                return missed or await self._inject(crash, None, outcome)
            outcome.calls = {node: await self.watch.list_calls(node, begun_ns) for node in self.serving}
            return missed
        key = await self.watch.arm(crash, self.node)
        activity = asyncio.create_task(self._act(crash, outcome))
        try:
            hit = await self.watch.wait_for_hit(key, crash, self.node, activity)
            missed = await self._inject_at_hit(crash, hit, activity, outcome) if isinstance(hit, Hit) else explain_unreached(hit)
            problem = "" if activity.cancelled() else await activity
        finally:
            activity.cancel()
            self.session.halted = False
        if not isinstance(hit, Hit):
            return explain_unreached(problem) or missed
        if crash.then and not is_missed_as(missed, NOT_INJECTED):
            missed = await self._follow_failed_call(crash, outcome) or missed
        return missed

    async def _prepare(self, crash: Crash) -> Reason | None:
        """Bring the node to where the activity begins. Return None, or why that failed."""
        if crash.cause is not None:
            missed = await self._provoke(crash.cause, CrashOutcome())
            return missed or explain_unreached("" if not crash.restarted or await self._restart() else NOT_STARTED)
        if not (node := await self.find_node(crash.role)):
            return explain_unreached(f"no node was the {crash.role}")
        self.node = node
        if crash.during == "maintenance" and crash.action not in self._maintained:  # the second one replaces what the first one wrote
            await self.session.load(max(FEW_OPS, crash.warm_up - FEW_OPS - len(self.session.invoked_at)))
            if problem := await self._maintain(crash.action):
                return explain_unreached(problem)
            self._maintained.add(crash.action)
            await self.session.load(FEW_OPS)
        if crash.during != "first start":
            await self.session.load(crash.warm_up - len(self.session.invoked_at))
        if crash.during not in ("first start", "load"):
            # If the load deletes keys, it does so just before each maintenance action, shutdown and start-up.
            await load_until_delete(self.session, self.watch)
        if crash.during == "start-up":
            await self._stop_nodes([self.node], graceful=True)
        return explain_unreached(await self._restart_twice()) if crash.restarted else None

    async def _restart_twice(self) -> str:
        """Restart, write once, and restart. If a start resets where the node writes, its next write overwrites the newest one."""
        for is_first in (True, False):
            await self._stop_nodes([self.node], graceful=True)
            if not await self._restart():
                return NOT_STARTED
            if is_first:
                await load_one_write(self.session)
        return ""

    async def _act(self, crash: Crash, outcome: CrashOutcome) -> str:
        """Make the node do the crash's activity. Return "", or what went wrong."""
        if crash.during == "load" and crash.point is not None and crash.aim is not None and crash.aim.edge:
            await self.make_padder().load_until_edge(crash)
            return ""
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
            problem = "" if await self._poll_quickly(float(self.target.opt["ready_timeout"])) else NOT_STARTED
            self.session.reconnect()
        outcome.loaded_ns = self.watch.mark()
        if not problem and (crash.during != "first start" or (crash.fault and crash.point is None)):
            if crash.during == "first start":
                await self._restart(is_first=True)
            await self.session.load(FEW_OPS)
        return problem

    async def _maintain(self, name: str) -> str:
        if (action := self.target.maintenance().get(name)) is None:
            return f"the target has no maintenance action {name}"
        try:
            limit_s = scale_limit(ACTION_LIMIT_S)
            await asyncio.wait_for(call_hook(action, self.access(self.node)._replace(timeout_s=limit_s)), limit_s)
        except Exception as error:  # the target's code may fail in any way, and does if its node is crashed
            return f"{name} failed: {explain_error(error)}"
        return ""

    async def _inject_at_hit(self, crash: Crash, hit: Hit, activity: asyncio.Task[str], outcome: CrashOutcome) -> Reason | None:
        """Inject the fault while the node is held, and end the activity."""
        if not crash.then and any(call.thread != hit.thread for call in self.watch.calls[self.node] if call.start == hit.start):
            await asyncio.sleep(LINGER_S)
        self.session.halted = True
        is_waiting_for_node = crash.during != "load" and not self.session.is_loading
        # A shutdown must not keep the node locked, and nothing else may start it or wait for it.
        if is_waiting_for_node and not crash.then:
            await _cancel(activity)
        try:
            if crash.midway and (why := await self.points.begin_write(hit.key)):
                return NOT_INJECTED.with_detail(why)
            missed = await self._inject(crash, hit, outcome)
            if crash.midway and is_missed_as(missed, NOT_INJECTED):  # the write must not run a second time
                await self._stop_nodes([self.node], graceful=False)
            return missed
        finally:
            await self.points.release(hit.key)

    async def _follow_failed_call(self, crash: Crash, outcome: CrashOutcome) -> Reason | None:
        """Crash the node before a later sync can make up for the one that failed. After a failed write, first write behind it.

        Return None, or why the node still runs.
        """
        is_write = crash.before is not None and crash.before.call == "write"
        if crash.during != "first start" and (await self.cluster.status(self.node)).running:
            outcome.went_on = await self._is_ready()
            if outcome.went_on and (is_write or crash.goes_on):
                await self.session.load(FEW_OPS)
            if outcome.went_on and crash.retries and crash.during == "maintenance":
                await self._maintain(crash.action)  # it may refuse after the error
            elif outcome.went_on and crash.retries:
                await load_until_point(self.session, self.watch, crash, self.node, self.stop)
        return await self._crash_unless_down(crash.then, crash)

    async def _crash_unless_down(self, name: str, crash: Crash) -> Reason | None:
        """Inject a fault that ends the node's processes. Return None, or why the node still runs."""
        if not (await self.cluster.status(self.node)).running:
            return None
        result = await self._record_injection(name, crash, None)
        # It may exit by itself at this very moment, as many do after an error. Undoing the fault that came too late has then started it.
        reports = result.evidence.get("nodes", {}).values()
        was_down = result.result == "skipped" and bool(reports) and not any(report.get("pids") for report in reports)
        return None if was_down or not (await self.cluster.status(self.node)).running else explain_miss(result)

    async def _inject(self, crash: Crash, hit: Hit | None, outcome: CrashOutcome) -> Reason | None:
        """Inject a crash's fault, and note its scene. Return None, or why it is not in effect, or did not leave the state that it names."""
        await self.watch.update()
        nodes = self.serving if crash.everywhere else [self.node]
        extra = {"part": crash.part, "focus": hit.path if hit else ""}
        writes = {node: self.watch.list_unsynced(node, hit, crash.midway)[-MAX_KNOWN_WRITES:] for node in nodes}
        places = {node: [[path, call.offset, call.size] for path, call in own] for node, own in writes.items()}
        result = await self._record_injection(crash.fault, crash, hit, nodes, {**extra, "writes": places})
        outcome.state = state = result.evidence.get("nodes", {}).get(self.node, {}).get("state", {})
        by_write = list_write_outcomes([call for _, call in writes[self.node]], state if FAULTS[crash.fault].kind == "power" else {})
        held = self.watch.find_held(hit) if hit is not None and hit.moment == "before" else None
        of_held = by_write.get(id(held)) or ("failed" if crash.then else "not run")
        last = LastCall(describe_step(held), of_held, has_run=False) if held is not None else None
        self.scene = Scene(describe_calls(self.watch.list_done(self.node, hit), last, by_write))
        return explain_miss(result) or explain_other_state(crash, state)

    async def _record_injection(
        self, name: str, crash: Crash, hit: Hit | None, nodes: Sequence[str] = (), extra: Mapping[str, Any] = {}
    ) -> Outcome:
        """Inject a fault on the nodes (default: the one of this crash), and add it to the history, without the `extra` parameters."""
        kind, given, _ = FAULTS[name]
        fault: Fault = find("faults", kind)()
        params = {**fault.params, **given}
        nodes = list(nodes or [self.node])
        value: dict[str, Any] = {"line": 0, "target": nodes, "params": params}
        index = self.session.record(LINE, INVOKE, kind, value)
        view = View(self.running.names, self.running.roles, _list_nothing, Random(crash.seed), 1.0, running=self.running, hit=hit)
        try:
            result = await fault.inject(self.plane, self._make_token(index), nodes, {**params, **extra}, view.of(self.cluster))
        except Unsupported as refusal:
            result = Outcome("skipped", str(refusal))
        self._active.append((index, fault))
        value = {**value, "nodes": nodes, "result": result.result, "evidence": result.evidence}
        if hit is not None:
            value["point"] = {**msgspec.to_builtins(hit), "says": hit.says}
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
        active = self._active
        self._active = []
        stopped = self._stopped
        self._stopped = ""
        for index, fault in active:
            self.session.record(LINE, INVOKE, "heal", {"of": index})
            result = await fault.heal(self.plane, self._make_token(index))
            value = {"of": index, "result": result.result, "evidence": result.evidence}
            self.session.record(LINE, result.op_type, "heal", value, result.why)
            if result.evidence.get("call_failed") is False:
                self._unexercised = NOT_INJECTED.with_detail("the node ended before its call could fail")
        if stopped:
            await self.plane.undo(stopped)

    async def _restart(self, is_first: bool = False) -> bool:
        """Heal everything, and return whether all nodes serve again. Raise SetupError if the harness is to blame that one does not."""
        first_event = len(self.events.log)
        await self._heal()
        if is_first or self.target.reforms:
            with contextlib.suppress(SetupError):  # the nodes that stay down are reported below
                await retry_hook(self.target, "form_cluster", self.cluster, self.folder)
        is_up = await self._poll_quickly() and len(self.serving) == 1
        if not is_up and await await_recovery(self.target, self.cluster, self.access, self.events, self.folder / "logs"):
            failed_starts = [event.says for event in self.events.log.copy(first_event).select(StartFailed)]
            if left := [*await self.plane.traces(), *failed_starts]:
                raise SetupError(f"a fault could not be undone: {'; '.join(left)}", way_out="splitbrain doctor")
            return False
        self.session.reconnect()
        if is_first:
            await self._set_up()
        return True

    async def _set_up(self) -> None:
        await retry_hook(self.target, "set_up", self.cluster, self.folder)
        self.setup = await update_promise(self.setup, self.access(self.node), self.events.emit)

    async def _poll_quickly(self, limit_s: float = QUICK_POLLS_FOR_S) -> bool:
        """Return True as soon as the node serves, and False if it exits or the time is up."""
        begun = time.monotonic()
        while (waited_s := time.monotonic() - begun) < scale_limit(limit_s):
            if await self._is_ready():
                return True
            if not (await self.cluster.status(self.node)).running:
                break
            await asyncio.sleep(max(QUICK_POLL_S, waited_s / 8))
        return False

    async def _is_ready(self) -> bool:
        with contextlib.suppress(Exception):  # the probe after a restart reports the error
            return await asyncio.wait_for(ask_ready(self.target, self.access(self.node)), scale_limit(PROBE_TIMEOUT_S)) is None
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
        results = check_session(self.setup, self.session, self.events.log.copy(self._first_event), begun_ns)
        self.checking_s += (self.events.now() - begun_ns) / 1e9
        return results


async def _list_nothing() -> list[str]:
    return []


async def _cancel(task: asyncio.Task[Any]) -> None:
    while task.cancel():  # before Python 3.12, asyncio.wait_for may swallow a cancellation
        await asyncio.wait({task}, timeout=QUICK_POLL_S)
