"""Orchestrates a run in one process: starts the cluster, drives clients and faults, heals, reads the final state, and stops the cluster.

Phases, deadlines and interruptions are handled here, and each step is implemented elsewhere. Everything that must outlive this process is
written to the run folder immediately.

The `phase` events are cluster-up, target-up, healthy, fault, heal, settle, final, kept (only with --keep on a local cluster) and down. A
directed run, which replays the steps of a spec, has cluster-up, target-up, steps, final and down.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import pkgutil
import signal
import sys
from collections.abc import Awaitable, Collection, Iterator, Sequence
from functools import partial
from pathlib import Path
from typing import Any, TypeVar

from splitbrain.harness.check.rules.tracing_harm import find_refused_sudo
from splitbrain.harness.clusters.survey.logins import await_logins
from splitbrain.harness.core.decisions.aliases import format_exclusions
from splitbrain.harness.core.decisions.behind import list_application_nodes, qualify_options
from splitbrain.harness.core.decisions.node_roles import get_non_target_nodes, make_target_site
from splitbrain.harness.core.decisions.node_roles import list_serving_nodes as serving_nodes
from splitbrain.harness.core.decisions.readiness import (
    await_ready,
    await_recovery,
    find_still_down,
    retry_hook,
    run_while_majority_lives,
    scale_wait,
)
from splitbrain.harness.core.errors import EXIT_INTERRUPTED, EXIT_UNKNOWN, EXIT_USAGE, LostError, ProtectionError, SetupError, format_error
from splitbrain.harness.core.events.base import Event
from splitbrain.harness.core.events.cluster import HostLost, LeftBehind, NodesApart, NotRemoved
from splitbrain.harness.core.events.exits import MayExit
from splitbrain.harness.core.events.faults import Traced, TracedStartFailed
from splitbrain.harness.core.events.load import ClientsConfigured
from splitbrain.harness.core.events.recovery import NodeStuck, NotRecovered
from splitbrain.harness.core.events.run import Interrupted, RunLost, Warned
from splitbrain.harness.core.failures.proxies import PROXY_RESTART
from splitbrain.harness.core.nemesis.fault import Running
from splitbrain.harness.core.protocols.cluster import Caps, ClusterSpec
from splitbrain.harness.core.protocols.points import OPTIONAL_POINT_EFFECT
from splitbrain.harness.core.protocols.site import Access, Node
from splitbrain.harness.core.protocols.workload import Workload
from splitbrain.harness.core.util import clock
from splitbrain.harness.core.util.deadlines import MAX_SLOWDOWN, Deadline, measure_slowdown
from splitbrain.harness.core.util.formatting import escape_line
from splitbrain.harness.core.util.node_labels import label_nodes_in_error
from splitbrain.harness.core.util.user_code import call_hook
from splitbrain.harness.core.verdicts.service import get_recovery_allowance_s
from splitbrain.harness.run.applications.application import Application
from splitbrain.harness.run.clients.lasting_data import DATA, announce_lasting_data
from splitbrain.harness.run.planning.setup import Setup
from splitbrain.harness.run.planning.steps import read_steps
from splitbrain.harness.run.planning.tracing import check_traced_start
from splitbrain.harness.run.preflight.chores import CHORES_LIMIT_S, record_chores
from splitbrain.harness.run.preflight.entry_check import open_entry_routes
from splitbrain.harness.run.preflight.promised import update_promise
from splitbrain.harness.run.preflight.proxy_probe import ProxyProbe
from splitbrain.harness.run.preflight.risks import record_risks
from splitbrain.harness.run.preparation.decision import Decision
from splitbrain.harness.run.preparation.late_survey import decide_again
from splitbrain.harness.run.preparation.own_clients import list_client_needs
from splitbrain.harness.run.preparation.subject import record_subject
from splitbrain.harness.run.progress.live import LiveView
from splitbrain.harness.run.watchers.assertion_reader import collect_assertions
from splitbrain.harness.run.watchers.clock_offsets import watch_clocks
from splitbrain.harness.run.watchers.node_follower import describe_nodes
from splitbrain.harness.run.watchers.node_reports import record_metrics, record_versions
from splitbrain.harness.run.watchers.status_sampler import sample_statuses
from splitbrain.harness.store.events import EventLog
from splitbrain.harness.store.harness_log import start_log
from splitbrain.harness.store.kinds import CRASH_SWEEP
from splitbrain.harness.store.plan import Plan
from splitbrain.harness.store.resolve import check_fit
from splitbrain.harness.store.runs import choose_run_label

T = TypeVar("T")
UP_LIMIT_S, DOWN_LIMIT_S = 120.0, 90.0


def orchestrate_run(setup: Setup, folder: Path, run_id: str, quiet: bool, decision: Decision | None = None) -> int:
    """Run the plan in this process. Return 0 if the run completed, 130 if it was interrupted, and 2 if the cluster was lost."""
    import uvloop

    start_log(folder)
    return clock.run(_Orchestrator(setup, folder, run_id, quiet, decision).run(), uvloop.new_event_loop)


class _TracedStartFailed(Exception):
    """The run's caller is to make it again without tracing. If that was not the cause, the user gets the error then."""


class _Orchestrator:
    """The state of one run, from the start of its cluster to its removal.

    setup        is replaced whenever the running system corrects the plan
    stop         set by a signal; ends the load or the step in progress
    interrupted  a signal has arrived, so the next one exits at once
    holding      the run is over, and the cluster is only kept up for --keep
    came_up      the cluster was created, so an error must say what became of it
    tries_tracing  the nodes are being started under a tracer that the run could do without
    """

    def __init__(self, setup: Setup, folder: Path, run_id: str, quiet: bool, decision: Decision | None = None) -> None:
        self.setup, self.folder, self.run_id = setup, folder, run_id
        plan = setup.plan
        self.target, self.decision = setup.target, decision
        self.events = EventLog(folder / "events.jsonl")
        expected = plan.expected or setup.workload.model
        self.view = LiveView(plan, text_only=quiet or not sys.stdout.isatty(), silent=quiet, expected=expected)
        self.view.label, self.view.stale_reads.key_prefix = choose_run_label(plan, setup.target), f"{run_id}-"
        self.events.listeners.append(self.view.on_event)
        self.events.listeners.append(self._print_warning)
        self.events.listeners.append(self._retire_stuck_node)
        self.stop = asyncio.Event()
        self.not_recovered: list[str] | None = None  # None until the nodes were asked after the final heal
        self.interrupted = self.holding = self.came_up = False
        spec = ClusterSpec(
            target=self.target,
            options=self.target.opt,
            nodes=[Node(name, i, self.target.role(i)) for i, name in enumerate(setup.nodes)],
            run_id=run_id,
            logs=folder / "logs",
            work=folder / "work",
            emit=self.events.emit,
            say=self.view.say,
            attach=plan.attach,
            offline=plan.offline,
            owner_pid=int(os.environ.get("SPLITBRAIN_OWNER_PID", os.getpid())),
            ssh=plan.ssh,
            keep_data=plan.keep_data or plan.copy is not None,  # the data of a copy goes with it
            needs=_list_effects(setup) | list_client_needs(self.target, plan.attach),
            caps=Caps(plan.max_connections, plan.max_traffic, plan.admission.connections),
            via=plan.via,
            application=setup.application,
            last_run_ended=plan.admission.last_run_ended,
        )
        self.tries_tracing = OPTIONAL_POINT_EFFECT in spec.needs
        self.cluster = setup.cluster(spec)
        self.running = Running(self.target, self.cluster, self.access)

    @property
    def plan(self) -> Plan:
        """The plan as it stands now."""
        return self.setup.plan

    async def run(self) -> int:
        """Run all phases and return the exit code. The cluster is healed and taken down whatever happens."""
        loop = asyncio.get_running_loop()
        for signal_number in (signal.SIGINT, signal.SIGTERM):
            loop.add_signal_handler(signal_number, self._interrupt, signal_number)
        code = 0
        setup_error: SetupError | None = None
        try:
            async with self.view.display():
                with self._suspect_tracing():
                    await self._bring_cluster_up()
                    async with collect_assertions(self.cluster, self.events, self.folder):
                        await self._run_phases()
            if self.plan.keep and not self.interrupted and self.cluster.holds:
                await self._hold()
        except _TracedStartFailed as failure:
            self.events.emit(TracedStartFailed(f"the traced start failed: {failure}"))
            code = EXIT_USAGE
        except LostError as error:
            self.events.emit(RunLost(error.seen))
            print(format_error(str(label_nodes_in_error(error, self.view.names))), file=sys.stderr, flush=True)
            code = EXIT_UNKNOWN
        except SetupError as error:
            setup_error = label_nodes_in_error(error, self.view.names)
            raise
        finally:
            outcome = await self._tear_down()
            if setup_error is not None and self.came_up:  # the message must say what happened to the cluster, not what was planned
                setup_error.left = "; ".join(part for part in (setup_error.left, outcome) if part)
        return EXIT_INTERRUPTED if self.interrupted else code

    @contextlib.contextmanager
    def _suspect_tracing(self) -> Iterator[None]:
        try:
            yield
        except (SetupError, LostError) as error:
            if not self.tries_tracing:
                raise
            problem = SetupError(find_refused_sudo(self.folder / "logs", self.events.log) or error.seen)
            raise _TracedStartFailed(label_nodes_in_error(problem, self.view.names).seen) from error

    def _print_warning(self, event: Event) -> None:
        """Print a new warning immediately, even with --quiet: it may be a reason to interrupt the run."""
        if isinstance(event, Warned) and event.says not in self.plan.admission.warned:
            print(escape_line(f"warning: {event.says}"), file=sys.stderr, flush=True)

    async def _hold(self) -> None:
        """Keep the healed cluster up until Ctrl-C, for nodes that would exit with this process. That Ctrl-C is not an interruption."""
        self.events.phase("kept")
        self.holding = True
        self.events.emit(MayExit(token="kept", nodes=self.running.names, for_good=True))  # the user may stop them
        print(
            f"the cluster stays up, healed, until Ctrl-C; the verdict comes then.\n"
            f"Meanwhile, in another terminal: splitbrain diff {self.plan.target} --run {self.folder}; splitbrain check {self.folder}",
            file=sys.stderr,
            flush=True,
        )
        await self.stop.wait()

    def _interrupt(self, signal_number: int) -> None:
        if self.holding:
            self.stop.set()
            return
        if self.interrupted:  # second signal: stop at once; the agent heals as soon as its stdin closes
            self.view.restore()
            print(
                f"stopped immediately; the fault agent heals the faults; `splitbrain heal {self.run_id}` removes the rest", file=sys.stderr
            )
            print(f"to check the recorded history: splitbrain check {self.folder}", file=sys.stderr, flush=True)
            os._exit(EXIT_INTERRUPTED)
        self.interrupted = True
        self.events.emit(Interrupted(int(signal_number)))
        self.cluster.is_hurried = bool(self.plan.compose_files)
        steps = "healing" if self.cluster.is_hurried else "healing, final reads"
        self.view.say(f"interrupted: {steps}, then the verdict on what was recorded; interrupt again to stop immediately")
        self.stop.set()

    async def _bring_cluster_up(self) -> None:
        """Create the nodes, or attach to existing ones."""
        self.events.phase("cluster-up")
        if (slowdown := measure_slowdown()) >= 2:
            self.view.say(f"this machine is busy: start-up and helper timeouts are now {slowdown:g} times as long")
        await self._run_with_deadline(UP_LIMIT_S, self.cluster.up(), "the cluster did not come up")
        self.came_up = True

    async def _run_phases(self) -> None:
        from splitbrain.harness.run.load.assembly import LoadInputs, assemble_load
        from splitbrain.harness.run.load.driver import drive_load

        names, roles = self.running.names, self.running.roles
        serving = serving_nodes(self.target, self.cluster)
        if not serving:
            message = (
                f"no node has a role that clients of {self.target.name} connect to; roles found: {', '.join(sorted(set(roles.values())))}"
            )
            raise SetupError(
                message, "nothing was run", "list the role in the target's `serves`; an attached container's role is its service name"
            )
        # Record the topology. Checkers and reports know the cluster only from these events.
        self.events.emit(describe_nodes(self.running))
        if without_clients := get_non_target_nodes(self.cluster):
            self.events.emit(NodesApart(dict(without_clients)))
        application = Application(self.setup, self.running, self.events) if self.setup.application else None
        if application is not None:
            application.record()
        elif not self.plan.via:  # otherwise it is not known yet which proxies the load passes
            self._announce_unused_nodes()
        self.events.emit(self.cluster.describe())
        # Start the services, and wait until every node is ready. An attached system is already running.
        self.events.phase("target-up")
        await self._bring_target_up(names)
        if self.decision is not None:
            record_subject(self.decision, application.name if application is not None else "", self.events)
        loaded, load_nodes = self.running, serving
        if application is not None:
            loaded, load_nodes = application.running, application.nodes
            limit_s = UP_LIMIT_S + 2 * float(loaded.target.opt["ready_timeout"])
            await self._run_with_deadline(limit_s, application.bring_up(self.folder), f"{application.name} was not set up")
        # Versions and settings can only be read from running nodes. The settings may change which model the target promises.
        await record_versions(self.running, serving, self.events.emit)
        updating = update_promise(self.setup, loaded.access(load_nodes[0]), self.events.emit)
        self.setup = await self._run_with_deadline(UP_LIMIT_S, updating, "the settings were not read")
        routes = None
        if self.plan.via:
            opening = open_entry_routes(self.setup, self.running, serving, self.events.emit, self.view.say)
            limit_s = UP_LIMIT_S + float(self.target.opt["ready_timeout"])
            routes, self.setup = await self._run_with_deadline(limit_s, opening, f"--via {self.plan.via} did not answer")
            self._announce_unused_nodes(routes.entry.proxies)
        reading = record_risks(self.setup, self.access(serving[0]), self.events.emit)
        await self._run_with_deadline(UP_LIMIT_S, reading, "the settings were not read")
        if self.plan.admission.has_chores:
            working = record_chores(self.target, self.access(serving[0]).site, self.events)
            await self._run_with_deadline(UP_LIMIT_S + CHORES_LIMIT_S * len(serving), working, "the background work did not end")
        if self.tries_tracing:
            check_traced_start(self.folder / "logs", self.events.log)
            self.events.emit(Traced())
            self.tries_tracing = False
        plan, workload = self.plan, self.setup.make_workload(load_nodes, self.run_id)
        self.events.emit(ClientsConfigured(workload.context.concurrency, plan.rate, plan.op_timeout, plan.is_rate_given))
        # Either execute the plan's script of steps, or drive load and faults.
        if plan.steps:
            await self._run_until_host_is_lost(self._run_directed(serving, workload))
            return
        if plan.crash or self.setup.sweep:
            conduct_crashes = pkgutil.resolve_name(CRASH_SWEEP.conductor)
            await conduct_crashes(self.setup, self.running, self.events, self.folder, self.run_id, self.stop)
            return
        inputs = LoadInputs(
            self.setup, self.running, workload, self.events, self.view, self.folder, self.stop, self._await_recovery, routes, application
        )
        inputs = inputs._replace(proxies=await self._open_proxy_probe(serving))
        parts = assemble_load(inputs)
        clock_task = asyncio.create_task(watch_clocks(self.cluster.plane, names, self.events.emit))
        try:
            async with sample_statuses(self.running, plan, self.events, self.folder):
                await self._run_until_host_is_lost(drive_load(inputs, parts))
        finally:
            clock_task.cancel()
        if not self.interrupted:
            await record_metrics(self.running, self.events.emit)

    async def _open_proxy_probe(self, serving: Sequence[str]) -> ProxyProbe | None:
        """Return a probe that has seen all proxies serve, if the row restarts them."""
        proxies = self.plan.admission.proxies
        if self.plan.failure != PROXY_RESTART or not proxies:
            return None
        probe = ProxyProbe(self.running, serving, proxies)
        await self._run_with_deadline(UP_LIMIT_S + float(self.target.opt["ready_timeout"]), probe.learn(), "the proxies did not answer")
        return probe

    def _announce_unused_nodes(self, proxies: Collection[str] = ()) -> None:
        """Say which nodes get no load, and which faults they get. `proxies` are those that carry the load."""
        unused = [(node, why) for node, why in get_non_target_nodes(self.cluster).items() if node not in proxies]
        if not unused:
            return
        chosen = "they are partitioned too, but chosen only if a node connects to them, or a schedule or --service names them"
        if self.plan.service and self.plan.nemesis and not self.plan.schedule:
            chosen = "random process and network faults hit them too, because --service names them"
        self.view.say(f"no client talks to {format_exclusions(unused)}; {chosen}")

    async def _run_until_host_is_lost(self, step: Awaitable[None]) -> None:
        """Await a step. If a node's host is lost, cancel it and raise LostError: whatever followed would not be the system's doing."""
        task = asyncio.ensure_future(step)
        lost: list[HostLost] = []

        def cancel_if_lost(event: Event) -> None:
            if isinstance(event, HostLost) and not lost:
                lost.append(event)
                task.cancel()

        self.events.listeners.append(cancel_if_lost)
        for event in self.events.log.select(HostLost):
            cancel_if_lost(event)
        try:
            await task
        except asyncio.CancelledError:
            if not lost:
                raise
            raise LostError(lost[0].says, lost[0].left, lost[0].hint) from None

    async def _bring_target_up(self, names: Sequence[str]) -> None:
        """Start the services or check the attached system, wait until every node is ready, and let the target set up the run."""
        target, cluster, folder = self.target, self.cluster, self.folder
        ready_s = float(target.opt["ready_timeout"]) * MAX_SLOWDOWN + 10  # a backstop: each step has the real limit
        if not self.plan.attach:
            await self._run_with_deadline(UP_LIMIT_S, cluster.start(names), "the services did not start")
            await self._run_with_deadline(ready_s, retry_hook(target, "form_cluster", cluster, folder), "the nodes did not join")
        else:
            cluster.needs_tidying = False  # a clean-up is a write too, and there is nothing to remove yet
            choosing = await_logins(target, make_target_site(cluster), is_copy=not self.plan.is_borrowed)
            await self._run_with_deadline(ready_s, choosing, "the system did not answer")
            await self._preflight()
        await self._run_with_deadline(ready_s, await_ready(target, cluster, self.access, folder), "the nodes did not become ready")
        if self.plan.attach:
            if not self.plan.admission.inspected:
                surveying = decide_again(self.decision, self.setup, cluster, folder)
                self.decision, self.setup = await self._run_with_deadline(UP_LIMIT_S, surveying, "the system did not answer")
                self.view.plan = self.plan  # its progress bar shows the time limit
            # The survey may have shown that the system lacks a capability.
            check_fit(self.setup.load_target, self.setup.workload, self.setup.options)
            cluster.needs_tidying = not self.plan.keep_data
            announce_lasting_data(self.plan, self.running, self.events)
        await self._run_with_deadline(ready_s, retry_hook(target, "set_up", cluster, folder), "the run was not set up")

    async def _preflight(self) -> None:
        """Let the target refuse an attached system, or warn, before anything is written."""
        checking = call_hook(self.target.preflight, make_target_site(self.cluster))
        try:
            for warning in await self._run_with_deadline(UP_LIMIT_S, checking, "the system did not answer"):
                self.events.emit(Warned(qualify_options(warning) if self.setup.application else warning))
        except ProtectionError:
            if self.plan.is_borrowed:
                raise

    async def _run_directed(self, names: Sequence[str], workload: Workload) -> None:
        from splitbrain.harness.run.step_runner import StepRunner

        def open_client(node: str) -> Any:
            return self.setup.client(self.access(node))

        steps = read_steps(self.plan.steps, names)
        await StepRunner(steps, names, workload, open_client, self.events, self.folder, self.view.on_op).run(self.stop)

    async def _await_recovery(self) -> list[NotRecovered]:
        # If a fault excuses the exits, the verdict depends on the other nodes, which therefore get their full time.
        may_exit = any(event.for_good for event in self.events.log.select(MayExit))
        grace_s = get_recovery_allowance_s(self.setup.failover_s) if self.target.elections and not may_exit else None
        if self.target.reforms and not self.plan.attach:
            with contextlib.suppress(SetupError):  # the nodes that stay down are reported below
                await run_while_majority_lives(retry_hook(self.target, "form_cluster", self.cluster, self.folder), self.cluster, grace_s)
        # Only a run on a copy records overloads.
        scale = partial(scale_wait, self.events.log, self.events.now()) if self.plan.compose_files else None
        unrecovered = await await_recovery(self.target, self.cluster, self.access, self.events, self.folder / "logs", grace_s, scale)
        self.not_recovered = [entry.node for entry in unrecovered]
        self.cluster.retire(self.not_recovered)
        return unrecovered

    def _retire_stuck_node(self, event: Event) -> None:
        """Take note of a node for which the wait for recovery was ended early."""
        if isinstance(event, NodeStuck) and event.node not in (self.not_recovered or ()):
            self.not_recovered = [*(self.not_recovered or ()), event.node]
            self.cluster.retire(self.not_recovered)

    async def _record_serving_nodes(self) -> None:
        """Tell an attached cluster which nodes are serving now, so that it can report those that the run leaves down."""
        if self.plan.is_borrowed and self.not_recovered is not None:
            down = self.not_recovered
            with contextlib.suppress(Exception):  # the target's code may fail; then the earlier answer stands
                down = await find_still_down(self.target, self.cluster, self.access, down)
            self.cluster.serves = {node.name: node.name not in down for node in make_target_site(self.cluster).nodes}
            unrecovered = {event.node for event in self.events.log.select(NotRecovered)}
            self.cluster.serves |= dict.fromkeys(unrecovered.intersection(list_application_nodes(self.events.log)), False)

    def access(self, node: str) -> Access:
        """Return the `Access` that this run's clients get for a node."""
        node_info = next(n for n in (*self.cluster.nodes, *self.cluster.former_nodes) if n.name == node)
        return Access(node_info, make_target_site(self.cluster), self.target.opt, self.plan.op_timeout)

    async def _run_with_deadline(self, limit_s: float, step: Awaitable[T], message: str) -> T:
        """Await a step. On timeout raise SetupError, starting with `message`; on an interruption raise KeyboardInterrupt."""
        task, deadline = asyncio.ensure_future(step), Deadline(limit_s)
        if await deadline.finish(task, self.stop):
            return task.result()
        if self.interrupted:
            raise KeyboardInterrupt
        raise SetupError(
            f"{message} within {deadline.limit_s:g} s",
            f"nothing was run; logs are in {self.folder / 'logs'}",
            "read the logs, or run `splitbrain doctor`",
        )

    async def _tear_down(self) -> str:
        """Take the cluster down, and return a description of what happened to it."""
        self.events.phase("down")
        keep = self.plan.keep and not self.interrupted
        is_attached = bool(self.plan.attach)
        outcome = "the attached containers are left as they were" if is_attached else "the cluster is removed"
        if self.plan.copy is not None:
            outcome = ""  # the command that started the copy decides what becomes of it
        if self.plan.namespace:
            outcome = "the pods are left as they were"
        if self.plan.urls:
            outcome = "the run's data is kept" if self.plan.keep_data else "whatever the run wrote is removed"
        if keep and not is_attached and not self.cluster.holds:
            outcome = "the cluster stays up because of --keep"
        await self._record_serving_nodes()
        deadline = Deadline(DOWN_LIMIT_S)
        try:
            await deadline.run(self.cluster.down(keep))
        except TimeoutError:
            problem = "the run's helper resources were not removed" if is_attached else "the cluster was not removed"
            outcome = f"{problem} within {deadline.limit_s:g} s"
            self.events.emit(NotRemoved(outcome))
            self.events.emit(LeftBehind(says=f"{outcome}; run `splitbrain heal {self.run_id}`"))
            print(format_error(f"{outcome}.\nhint: splitbrain heal {self.run_id}"), file=sys.stderr, flush=True)
        except SetupError as error:
            outcome = "see above for what is left"
            self.events.emit(NotRemoved(str(error)))
            self.events.emit(LeftBehind(says=f"{error.seen}; run `splitbrain heal {self.run_id}`"))
            print(format_error(str(error)), file=sys.stderr, flush=True)
        self.events.phase("end")
        # What the cluster reported about single nodes is more precise than the general outcome.
        leftovers = [event.says for event in self.events.log.select(LeftBehind) if event.node or event.what == DATA or self.plan.urls]
        return "; ".join(leftovers) or outcome


def _list_effects(setup: Setup) -> frozenset[str]:
    """Return the effects of the plan's faults, which are the capabilities that they need from the cluster.

    For an attached run this includes the faults that a mix or episodes may choose, so that the cluster can warn about restarts.
    """
    if not setup.plan.attach or not (setup.plan.nemesis or setup.plan.schedule):
        return setup.effects
    return frozenset(effect for driver in setup.list_possible_schedules() for effect in driver.effects)
