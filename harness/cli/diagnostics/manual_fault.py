"""`splitbrain fault`: inject one fault into a running cluster, show its proof while it lasts, and heal it.

Users try a fault on their own system before they trust the tool with a run, and reproduce manually what a run has found. There is no
workload and no verdict, and nothing is written to the store, but the nemesis worker, fault backend, agent and proofs are those of a run.
Ctrl-C heals the fault early. If this process is killed, the agent heals it.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import os
import random
import signal
import tempfile
import time
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from random import Random
from typing import Any, ClassVar

import msgspec

from splitbrain.harness.cli.diagnostics.container_hazards import select_hazards, survey_containers
from splitbrain.harness.cli.diagnostics.view import FaultView
from splitbrain.harness.clusters.backends.damaged_files import damaged_by
from splitbrain.harness.clusters.survey.admission import confirm_dangerous_faults
from splitbrain.harness.core.decisions.aliases import Aliases, list_node_aliases, resolve_name, resolve_names
from splitbrain.harness.core.decisions.hazards import Hazards
from splitbrain.harness.core.errors import EXIT_UNKNOWN, EXIT_VALID, LostError, SetupError, SplitbrainError, UsageError
from splitbrain.harness.core.events.base import Event
from splitbrain.harness.core.events.cluster import AddressChanged, KubernetesReacted, LeftBehind, LeftBroken, RestartedUnasked
from splitbrain.harness.core.events.exits import DataDiscarded, ExitByOthers, JobFinished, StartFailed, UnexpectedExit
from splitbrain.harness.core.events.faults import AgentLost, FaultInterrupted
from splitbrain.harness.core.events.run import Warned
from splitbrain.harness.core.nemesis.fault import View
from splitbrain.harness.core.nemesis.schedule import ScheduleCluster, ScheduleRequest
from splitbrain.harness.core.op import INVOKE, OK, Op
from splitbrain.harness.core.protocols.cluster import Cluster, ClusterSpec, ExcludedContainer
from splitbrain.harness.core.protocols.recipe import Recipe, Service
from splitbrain.harness.core.protocols.site import Node, Site
from splitbrain.harness.core.protocols.target import Target, node_names
from splitbrain.harness.core.settings.registry import find
from splitbrain.harness.core.util.command_record import create_run_id, get_temporary_prefix
from splitbrain.harness.core.util.deadlines import Deadline, scale_limit
from splitbrain.harness.store.plan import Plan
from splitbrain.harness.store.resolve import load_cluster_class

ATTACH_TIMEOUT_S, DETACH_TIMEOUT_S, OP_TIMEOUT_S = 120.0, 90.0, 60.0
REFRESH_INTERVAL_S = 0.5
ASSUMED_FAILOVER_S = 1.0  # the failover time T is unknown here; durations given as multiples of T were rejected earlier


class UnknownTarget(Target):
    """A placeholder target for a system of which only the nodes are known."""

    name: ClassVar[str] = "by-hand"


class IdleTarget(UnknownTarget):
    """A placeholder target for ssh hosts. There every node must run a service, so this one sleeps."""

    def recipe(self) -> Recipe:
        return Recipe()

    def service(self, node: Node, site: Site) -> Service:
        return Service(["sleep", "86400"])


class FaultResult(msgspec.Struct):
    """The outcome of a manual fault, as `--json` prints it.

    in_place   the fault was injected, and verified to have taken effect; it neither lapsed nor was bypassed
    exercised  the fault affected the system, for example by dropping packets
    why        the reason why it could not be injected or healed
    """

    fault: str
    nodes: Mapping[str, str]  # node -> its container or host name
    left_out: Mapping[str, str] = {}  # container of the same project that faults cannot reach -> the reason
    in_place: bool = False
    exercised: bool = False
    healed: bool = False
    why: str = ""
    mechanism: str = ""
    lasted_s: float = 0.0
    struck: Any = None  # the affected nodes, or pairs of nodes
    evidence: Mapping[str, Any] = {}
    heal: Mapping[str, Any] = {}
    damaged: Mapping[str, Sequence[str]] = {}  # node -> damaged files, which no heal can restore
    moved: list[str] = []  # containers with a new address after their restart
    left_behind: list[str] = []  # one sentence for each change that remains after the heal
    still_down: list[str] = []  # nodes that did not recover after their restart
    restarted: list[str] = []  # containers that restarted although the fault had not stopped them

    @property
    def exit_code(self) -> int:
        """The command's exit code: 0 if the fault took effect and was healed, all nodes recovered, and nothing restarted unasked."""
        return EXIT_VALID if self.in_place and self.healed and not self.still_down and not self.restarted else EXIT_UNKNOWN


class ManualFault:
    """Injects one fault into an attached cluster and heals it. `line` describes the fault like a line of a schedule."""

    def __init__(self, plan: Plan, line: Mapping[str, Any], nodes: Sequence[str], lasts_s: float, view: FaultView) -> None:
        self.plan, self.line, self.requested_nodes, self.lasts_s, self.view = plan, dict(line), list(nodes), lasts_s, view
        self.seed = plan.seed or random.SystemRandom().randrange(1, 1 << 31)
        self.run_id = create_run_id()
        self.stop = asyncio.Event()
        self.result = FaultResult(str(line["fault"]), {})
        self.surveyed: Mapping[str, Hazards] = {}  # container -> what a fault could destroy there

    async def run(self) -> FaultResult:
        """Attach, inject, wait, heal and detach. Raise SplitbrainError if attaching fails; later problems are in the result."""
        loop = asyncio.get_running_loop()
        for number in (signal.SIGINT, signal.SIGTERM):
            loop.add_signal_handler(number, self._interrupt)
        with tempfile.TemporaryDirectory(prefix=get_temporary_prefix(), ignore_cleanup_errors=True) as scratch:
            logging.basicConfig(filename=Path(scratch) / "harness.log", level=logging.INFO)
            cluster = load_cluster_class(self.plan.cluster)(self._build_spec(Path(scratch)))
            try:
                await self._await_setup_step(ATTACH_TIMEOUT_S, cluster.up(), "could not attach to the cluster")
                self.result.nodes = self.view.names = {node.name: node.label or node.name for node in cluster.nodes}
                self.result.left_out = {each.name: each.why for each in cluster.left_out}
                await self._inject_and_heal(cluster)
            except LostError as error:
                self.result.why = error.seen
            finally:
                await self._detach(cluster)
        return self.result

    def _build_spec(self, scratch: Path) -> ClusterSpec:
        ssh = self.plan.ssh
        target = (IdleTarget if ssh else UnknownTarget)({"ready_timeout": 30.0, "T": None})
        return ClusterSpec(
            target=target,
            options=target.opt,
            nodes=[Node(name, i) for i, name in enumerate(node_names(self.plan.nodes))] if ssh else [],
            run_id=self.run_id,
            logs=scratch / "logs",
            work=scratch / "work",
            emit=self._handle_event,
            say=self.view.say,
            attach=self.plan.attach,
            offline=self.plan.offline,
            owner_pid=int(os.environ.get("SPLITBRAIN_OWNER_PID", os.getpid())),
            ssh=ssh,
            needs=frozenset() if ssh else frozenset({find("faults", self.result.fault).effect}),
        )

    def _handle_event(self, event: Event) -> None:
        match event:
            case AgentLost() | UnexpectedExit() | ExitByOthers() | JobFinished() | StartFailed():
                self.view.say(f"{event.tag}: {event.says}")
            case AddressChanged() if event.says not in self.result.moved:
                self.result.moved.append(event.says)
            case DataDiscarded() | FaultInterrupted():
                self.view.say(event.says)
            case KubernetesReacted() if event.reason != "Unhealthy":
                self.view.say(event.says)
            case RestartedUnasked():
                self.view.say(f"warning: {event.container} {event.problem}, so the fault ends now; check your data")
                self.result.restarted.append(event.container)
                self.stop.set()
            case Warned() | LeftBroken():
                self.view.say(f"warning: {event.says}")
            case LeftBehind() if event.what != "address":  # addresses are in `moved`
                self.result.left_behind.append(event.says)
                self.result.still_down += [event.node] if event.what == "down" else []

    def _interrupt(self) -> None:
        if not self.stop.is_set():
            self.view.say("healing now")
        self.stop.set()

    async def _inject_and_heal(self, cluster: Cluster) -> None:
        """Inject the fault through a schedule of one line, hold it for its duration, and heal it."""
        names = [node.name for node in cluster.nodes]
        aliases = [each._replace(name=self.result.nodes[each.key]) for each in list_node_aliases(cluster.nodes)]
        if self.requested_nodes:
            self.line["target"] = _resolve_node_names(self.requested_nodes, aliases, cluster.left_out)
        for pair in self.line.get("pairs") or ():  # their format has been checked before
            _resolve_node_names(pair, aliases, cluster.left_out)
        request = ScheduleRequest(ASSUMED_FAILOVER_S, time_limit_s=1e6, seed=self.seed, lines=[{**self.line, "at": 0}])
        candidates = self.line["target"] if self.requested_nodes else names
        hazards = select_hazards(self.surveyed, [self.result.nodes[node] for node in candidates])
        known = ScheduleCluster(names, await cluster.plane.mechanisms(), aliases, hazards=hazards)
        driver = find("schedules", "driver")(request, known)
        kind = self.result.fault
        if kind in driver.left_out:
            self.result.why = f"{kind} cannot be injected here: {driver.left_out[kind]}"
            self.result.healed = True
            self.view.show_injection(self.result)
            return
        confirm_dangerous_faults(driver.dangerous, self.plan.admission.confirmed)

        async def no_primaries() -> Sequence[str]:
            return ()

        roles = {node.name: node.role for node in cluster.nodes}
        view = View(names, roles, no_primaries, Random(self.seed), ASSUMED_FAILOVER_S).of(cluster)
        (worker,) = driver.workers(cluster.plane, view).values()
        # Call the nemesis worker directly, with the op that the schedule would generate. Its index, 0, is the id by which
        # the heal refers to it.
        planned = driver.lines[0].injection(0)
        value = {"line": 0, "target": planned.target, "params": dict(planned.params)}
        instant = driver.faults[kind].instant
        began = time.monotonic()
        injection = asyncio.ensure_future(worker.invoke(Op(0, 0, "nemesis:0", INVOKE, kind, value)))
        self._record_injection(await self._await_injection(injection))
        if self.result.in_place:
            await self._hold_fault(cluster, instant)
        self.result.lasted_s = round(time.monotonic() - began, 1)
        await self._heal(cluster, worker, instant)
        injection.cancel()
        await asyncio.wait({injection}, timeout=OP_TIMEOUT_S)

    async def _await_injection(self, injection: asyncio.Future[Op]) -> Op | None:
        """Return the injection's completion, or None after a timeout or an interrupt. A partial injection is healed later."""
        stopped = asyncio.ensure_future(self.stop.wait())
        await Deadline(OP_TIMEOUT_S).wait(injection, stopped)
        stopped.cancel()
        return injection.result() if injection.done() else None

    def _record_injection(self, completion: Op | None) -> None:
        value = completion.value if completion is not None else {}
        self.result.in_place = completion is not None and completion.type == OK
        self.result.evidence = value.get("evidence") or {}
        self.result.mechanism = str(value.get("mechanism", ""))
        self.result.struck = value.get("pairs") or value.get("nodes")
        timeout_reason = "it was interrupted" if self.stop.is_set() else f"it did not complete within {scale_limit(OP_TIMEOUT_S):g} s"
        self.result.why = str(completion.error or "") if completion is not None else timeout_reason
        self.view.show_injection(self.result)

    async def _hold_fault(self, cluster: Cluster, instant: bool) -> None:
        """Show the fault's effects until its time is over or the user interrupts."""
        if instant:
            return
        with self.view.live_display(self.result, self.lasts_s):
            end = time.monotonic() + self.lasts_s
            while not self.stop.is_set() and (remaining_s := end - time.monotonic()) > 0:
                self.view.show_effects(await cluster.plane.traces(), remaining_s)
                with contextlib.suppress(TimeoutError):
                    await asyncio.wait_for(self.stop.wait(), min(REFRESH_INTERVAL_S, remaining_s))

    async def _heal(self, cluster: Cluster, worker: Any, instant: bool) -> None:
        """Heal this fault to collect its evidence, then heal everything and check that nothing is left."""
        heal: Mapping[str, Any] = {}
        if self.result.in_place and not instant:
            completion = await _await_with_timeout(
                worker.invoke(Op(1, 0, "nemesis:0", INVOKE, "heal", {"of": 0})), "the heal did not complete"
            )
            heal = (completion.value.get("evidence") or {}) if completion is not None else {}
            self.result.why = (
                str(completion.error or "")
                if completion is not None
                else f"the heal did not complete within {scale_limit(OP_TIMEOUT_S):g} s"
            )
        final_heal = await _await_with_timeout(cluster.plane.heal(closing=True), "the final heal did not complete")
        self.result.healed = final_heal is not None and bool(final_heal["healed"])
        self.result.exercised = bool((self.result.evidence if instant else heal).get("exercised"))
        self.result.heal = heal
        if heal.get("unverified"):
            self.result.in_place, self.result.why = False, self.result.why or str(heal["unverified"])
        self.result.damaged = (final_heal or {}).get("damaged") or damaged_by(self.result.evidence)
        if final_heal is not None and final_heal["left"]:
            self.result.why = "; ".join(final_heal["left"])

    async def _await_setup_step(self, limit_s: float, step: Any, message: str) -> None:
        """Await a step. Raise KeyboardInterrupt if the user interrupts it, and SetupError if it times out."""
        task, deadline = asyncio.ensure_future(step), Deadline(limit_s)
        if await deadline.finish(task, self.stop):
            task.result()
            return
        if self.stop.is_set():
            raise KeyboardInterrupt
        raise SetupError(f"{message} within {deadline.limit_s:g} s", "no fault was injected", "splitbrain doctor")

    async def _detach(self, cluster: Cluster) -> None:
        try:
            await Deadline(DETACH_TIMEOUT_S).run(cluster.down())
        except (SplitbrainError, TimeoutError) as error:
            self.result.healed = False
            self.result.why = (
                str(error).partition("\n")[0]
                or f"the clean-up did not complete within {scale_limit(DETACH_TIMEOUT_S):g} s; run splitbrain heal {self.run_id}"
            )


async def _await_with_timeout(step: Any, message: str) -> Any:
    """Await a step and return its result. If it times out, log the message and return None."""
    try:
        return await Deadline(OP_TIMEOUT_S).run(step)
    except TimeoutError:
        logging.getLogger(__name__).warning("%s", message)
        return None


def _resolve_node_names(requested: Sequence[str], aliases: Sequence[Aliases], left_out: Sequence[ExcludedContainer]) -> list[str]:
    """Resolve node, container or host names to node names. Raise UsageError for a name that is unknown or is not a node."""
    resolved, missing = resolve_names(requested, aliases)
    if missing:
        excluded = resolve_name(missing[0], [Aliases(each.why, each.name, also=each.also) for each in left_out])
        message = f"{excluded[0].name} is not a node: {excluded[0].key}" if excluded else f"unknown node {missing[0]}"
        available = ", ".join(f"{each.key} ({each.name})" if each.name != each.key else each.key for each in aliases)
        raise UsageError(message, "no fault was injected", f"available: {available}")
    return list(dict.fromkeys(each.key for each in resolved))


def run_manual_fault(plan: Plan, line: Mapping[str, Any], nodes: Sequence[str], lasts_s: float, view: FaultView) -> FaultResult:
    """Attach to the cluster, inject the fault for the given time, and heal it.

    Raise SplitbrainError if attaching fails, and KeyboardInterrupt if the user interrupts before it is complete.
    """
    cluster = load_cluster_class(plan.cluster)
    cluster.prepare((IdleTarget if plan.ssh else UnknownTarget)({}), plan.offline, view.say, attach=True)
    results: list[FaultResult] = []
    fault = ManualFault(plan, line, nodes, lasts_s, view)
    if plan.attach:
        fault.surveyed = survey_containers(plan.attach)

    def main() -> int:
        results.append(asyncio.run(fault.run()))
        return 0

    _enclosed: Callable[[], int] = main
    cluster.enclose(_enclosed)
    return results[0]
