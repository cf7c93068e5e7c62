"""The part of the Docker cluster that follows what happens to its nodes: they exit, appear and are removed."""

from __future__ import annotations

import asyncio
import contextlib
import threading
from collections.abc import Callable, Sequence
from functools import partial
from typing import cast

from splitbrain.harness.clusters.docker.attached.restart_watch import RestartWatch
from splitbrain.harness.clusters.docker.attached.roster import ChangingCluster, Roster
from splitbrain.harness.clusters.docker.cleanup.lasting_changes import Baseline
from splitbrain.harness.clusters.docker.cleanup.project_health import ProjectHealth
from splitbrain.harness.clusters.docker.copies.changes.applier import CopyApplier
from splitbrain.harness.clusters.docker.copies.faults.editor import CopyEditor
from splitbrain.harness.clusters.docker.copies.faults.mover import CopyMover
from splitbrain.harness.clusters.docker.copies.faults.recreator import CopyRecreator
from splitbrain.harness.clusters.docker.engine.engine import Engine, run_labels
from splitbrain.harness.clusters.docker.exits import OtherRuns, classify_exit, inspect_exit
from splitbrain.harness.clusters.docker.facts.shared_namespaces import NodeSharedNamespaces
from splitbrain.harness.clusters.docker.network.inspector import ContainerSnapshot
from splitbrain.harness.clusters.docker.nodes import record as docker_record
from splitbrain.harness.clusters.docker.nodes.exit_reports import ExitReports
from splitbrain.harness.clusters.docker.nodes.stop_claims import StopClaims
from splitbrain.harness.clusters.docker.site import DockerSite
from splitbrain.harness.core.errors import SplitbrainError
from splitbrain.harness.core.events.base import Event
from splitbrain.harness.core.events.cluster import Basis, LeftBroken
from splitbrain.harness.core.events.exits import ExitApart, ExitByOthers, JobFinished, NodeExit, UnexpectedExit
from splitbrain.harness.core.events.projects import RestartPolicies
from splitbrain.harness.core.events.run import Untested
from splitbrain.harness.core.protocols.cluster import (
    ClusterDefaults,
    HostDefaults,
)
from splitbrain.harness.core.protocols.site import Node


class FollowedNodes(DockerSite, ClusterDefaults, HostDefaults):
    """A base of `DockerCluster`, which sets these attributes when it comes up."""

    run_id: str
    nodes: Sequence[Node]
    _exit_reports: ExitReports
    _other_runs: OtherRuns
    _shared_namespaces: NodeSharedNamespaces
    _engine: Engine | None = None
    _loop: asyncio.AbstractEventLoop | None = None
    _baseline: Baseline | None = None  # only of borrowed containers
    _roster: Roster | None = None  # only of attached containers
    _health: ProjectHealth | None = None  # likewise
    _restart_watch: RestartWatch | None = None  # only of borrowed containers
    _copy_editor: CopyEditor | None = None
    _copy_recreator: CopyRecreator | None = None
    _copy_mover: CopyMover | None = None
    _admitted: Sequence[Node] = ()

    def _start_following(self, renew_faults: Callable[[str], None]) -> None:
        """Begin to follow attached containers. `renew_faults` tells the fault agent where a node is now."""
        engine, cluster = self._connected_engine, cast(ChangingCluster, self)
        self._roster = Roster(engine, cluster, self._containers, self._exit_reports)
        if self.spec.attach.is_borrowed:
            assert self._endpoints is not None
            self._containers.claims = StopClaims(engine, self.run_id, self.spec.owner_pid)
            self._containers.events.on_addresses_freed = partial(self._spare_successors, renew_faults)
            self._endpoints.guard_addresses()
        if self.spec.attach.copy is not None:
            self.editor = self._copy_editor = CopyEditor(engine, self.spec.attach.copy, cluster, self._containers, self._roster)
            self.mover = self._copy_mover = CopyMover(engine, cluster, self._containers)
            self.recreator = self._copy_recreator = CopyRecreator(
                engine, self.spec.attach.copy, cluster, self._containers, self._leave_down
            )
            if self.spec.attach.copy.change is not None:
                copy, exits = self.spec.attach.copy, self._exit_reports
                self.applier = CopyApplier(engine, copy, cluster, self._containers, self._roster, exits, self._leave_down)

    def _has_lost_address(self, snapshot: ContainerSnapshot) -> bool:
        """Return whether a borrowed container is down. Docker gives its addresses to the next container that starts."""
        return self.spec.attach.is_borrowed and not snapshot.netns

    def _spare_successors(self, renew_faults: Callable[[str], None]) -> None:
        """Lift the faults from the addresses of the nodes that are down. Called in the events thread.

        Once another container has such an address, it is too late: its first packets would be lost. So a partition does not hold from the
        first packet of a borrowed node's next start, but only once that start has been seen.
        """
        for node, snapshot in list(self._containers.snapshots.items()):
            if self._has_lost_address(snapshot):
                renew_faults(node)

    def _leave_down(self, node: str) -> None:
        self.finished |= {node}  # so that no heal starts it

    def explain_ban(self, effect: str) -> str:
        """Return why an orchestrator's containers rule out this effect, or ""."""
        return self._baseline.explain_ban(effect) if self._baseline is not None else ""

    async def allow_exits(self, token: str, nodes: Sequence[str]) -> None:
        """Record that a fault may end these nodes, and with them those that share their namespaces."""
        if (claims := self._containers.claims) is not None:
            dependents, _ = self._shared_namespaces.fall_with(nodes)
            await asyncio.to_thread(claims.allow_exits, token, [self._node(name).label for name in (*nodes, *dependents)])

    async def end_exits(self, token: str) -> None:
        """Record that later exits are no longer this fault's."""
        if self._nodes is not None and self._nodes.claims is not None:
            await asyncio.to_thread(self._nodes.claims.end_exits, token)

    def follow_changes(self, basis: Basis) -> contextlib.AbstractAsyncContextManager[None]:
        """Return a context at whose end the nodes are compared with the attached containers."""
        return self._roster.follow(basis) if self._roster is not None else contextlib.nullcontext()

    async def admit(self, node: Node, why_apart: str) -> None:
        """Make a node of a container that has appeared. `why_apart` is "" if it runs the target."""
        assert self._endpoints is not None
        self._admitted = [*self._admitted, node]  # it may exit before it is in `nodes`
        await asyncio.to_thread(self._take_on, node)
        if why_apart:
            self.apart = {**self.apart, node.name: why_apart}
        else:
            await self._endpoints.choose({node.name: self._containers.snapshots[node.name]}, node.own_ports(self.spec.target.ports))
        self.nodes = sorted([*self.nodes, node], key=lambda each: each.index)
        self.former_nodes = [each for each in self.former_nodes if each != node]
        self.finished -= {node.name}

    def dismiss(self, node: Node) -> None:
        """Give up a node whose container was removed."""
        self.former_nodes = [*self.former_nodes, node]
        self.nodes = [each for each in self.nodes if each != node]
        self.finished |= {node.name}  # so that no heal starts it

    def get_stop_grace_s(self, node: str) -> float | None:
        """Return the container's `stop_grace_period`, or None if it has none."""
        return self._containers.snapshots[node].stop_grace_s

    async def _record_policies(self) -> None:
        if self.restarter is not None:
            self.spec.emit(RestartPolicies(await self.restarter.describe_host()))

    async def _record_health(self) -> None:
        if not self.spec.attach:
            return
        engine = self._connected_engine
        self._health = await asyncio.to_thread(ProjectHealth, engine, [node.label for node in self.nodes])
        if self.spec.attach.is_borrowed:
            self._restart_watch = RestartWatch(engine, self.run_id, self._health.before, self._is_in_command, self._emit_threadsafe)
            await asyncio.to_thread(self._restart_watch.start, self.spec.last_run_ended)

    def _is_in_command(self) -> bool:
        return self._roster is not None and self._roster.is_in_command

    async def _report_broken_containers(self) -> None:
        """Emit an event for each container that was running or healthy before the run, and is not now."""
        if self._health is None:
            return
        ended = [node for node in self.nodes if node.name in self.finished or self._containers.is_stopped(node)]
        skipped = {node.label for node in (*ended, *self.former_nodes)}
        try:
            broken = await asyncio.to_thread(self._health.find_broken, skipped, lambda: self.is_hurried)
            if self._restart_watch is not None:
                await asyncio.to_thread(self._restart_watch.finish)
        except SplitbrainError as error:  # the clean-up must go on
            self.spec.emit(Untested(says=f"the containers' health after the run is unknown: {error.seen}"))
            return
        for container, problem in broken.items():
            self.spec.emit(LeftBroken(container, problem, f"{container} {problem}", self.spec.attach.is_borrowed))

    def _take_on(self, node: Node) -> None:
        engine = self._connected_engine
        self._containers.add(node)
        if self._baseline is not None:
            self._baseline.add(node)
            with engine.translate_errors(f"recording the state of {node.label}"):
                docker_record.write_record(engine, self.run_id, self.spec.owner_pid, [node.label], suffix=f"-{node.name}")

    @property
    def _connected_engine(self) -> Engine:
        assert self._engine is not None, "the cluster is not up"
        return self._engine

    def _node(self, name: str) -> Node:
        return next(node for node in (*self.nodes, *self.former_nodes, *self._admitted) if node.name == name)

    def _on_signal(self, node: str) -> None:
        """Take note of a signal from outside. During a command of the schedule, it is part of that fault. Called in the events thread."""
        self._other_runs.on_signal(node)
        if (claims := self._containers.claims) is not None and self._is_in_command():
            with contextlib.suppress(SplitbrainError):
                claims.claim_exit(self._node(node).label)

    def _on_stop(self, node: str) -> None:
        """Report a user's `docker stop`, which is not a finding and is not undone. Called in the events thread."""
        description = f"{self._node(node).label or node} was stopped with `docker stop`; it stays down"
        self._exit_reports.report(ExitByOthers(node, says=description))

    def _on_exit(self, node: str, code: int, last_output: str) -> None:
        """Classify and report an exit that the run did not request. Called in the events thread."""
        unused = set(self.apart)
        if self.spec.application is not None and self.entry_point is not None:  # the final heal would restart it, and hide its crash
            unused -= set(self.entry_point.nodes)
        is_service = self._baseline is not None and self._baseline.has_listened(node)
        exit_event = classify_exit(
            self._connected_engine, self._other_runs, self._node(node), code, last_output, unused, bool(self.spec.target.ports), is_service
        )
        self.finished |= {node} if isinstance(exit_event, JobFinished) else set()
        _, closed_s = self._containers.find_lifetime(node)
        exit_event = inspect_exit(self._connected_engine, self._containers.container(self._node(node)), closed_s, exit_event)
        why_early = self._containers.explain_early_exit(self._node(node))
        if not isinstance(exit_event, UnexpectedExit) or not why_early or not (exit_event.restarts or self._owes_start(node)):
            self._exit_reports.report(exit_event)
        elif not exit_event.restarts:
            self._start_again(self._node(node), why_early)

    def _owes_start(self, node: str) -> bool:
        """Return whether the run may start a server that has given up its start. A borrowed one must have been stopped by a fault."""
        claims = self._containers.claims
        with contextlib.suppress(SplitbrainError):
            return claims is None or claims.extend(self._node(node).label)
        return False

    def _start_again(self, node: Node, why: str) -> None:
        """Do what an operator or a restart policy would do for a server that gave up its start by design, and warn about it."""
        says = f"a server gave up its start because {why}, and the run started it again; without `restart: on-failure`, yours stays down"
        self._emit_threadsafe(Untested(node=node.name, says=says))
        labels = run_labels(self.run_id, self.spec.owner_pid, "holds")
        threading.Thread(target=self._containers.start_again, args=(node, labels), daemon=True).start()

    def _emit_exit(self, event: NodeExit) -> None:
        if isinstance(event, ExitApart) and event.code is not None and self._health is not None:  # no checker reports these
            self._health.note_exit(self._node(event.node).label, event.code)
        self._emit_threadsafe(event)

    def _emit_threadsafe(self, event: Event) -> None:
        """Emit an event from another thread."""
        with contextlib.suppress(RuntimeError):  # the loop is over
            if self._loop is not None:
                self._loop.call_soon_threadsafe(self.spec.emit, event)
