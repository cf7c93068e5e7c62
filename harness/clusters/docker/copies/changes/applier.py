"""The `Applier` of a copy. It runs the steps of an override, and tells the run what they have done to the nodes."""

from __future__ import annotations

import asyncio
import contextlib
import json
import os
import threading
import time
from collections.abc import Callable, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor, wait
from functools import partial
from pathlib import Path
from typing import Any

from docker.errors import APIError

from splitbrain.harness.clusters.docker.attached.roster import ChangingCluster, Roster
from splitbrain.harness.clusters.docker.copies.changes.change_data import DataFolders, explain_emptying, list_kept_additions
from splitbrain.harness.clusters.docker.copies.changes.change_steps import Inspection, StepFailed, StepRunner, get_service, inspect_copy
from splitbrain.harness.clusters.docker.copies.changes.change_waiting import ChangeWait
from splitbrain.harness.clusters.docker.copies.faults.limited_calls import LimitedCalls
from splitbrain.harness.clusters.docker.copies.faults.recreator import GAVE_UP
from splitbrain.harness.clusters.docker.copies.isolation.networks import count_replicas
from splitbrain.harness.clusters.docker.copies.start.evidence import register_copy_secrets
from splitbrain.harness.clusters.docker.engine.engine import Engine
from splitbrain.harness.clusters.docker.facts.facts import inspect_containers
from splitbrain.harness.clusters.docker.nodes.exit_reports import ExitReports
from splitbrain.harness.clusters.docker.nodes.nodes import NodeContainers
from splitbrain.harness.clusters.survey.detection import detect_instances
from splitbrain.harness.core.decisions.readiness import has_default_timeout
from splitbrain.harness.core.decisions.target_loading import load_target_class
from splitbrain.harness.core.errors import SplitbrainError, Unsupported
from splitbrain.harness.core.events.cluster import Basis, Change
from splitbrain.harness.core.events.projects import AppliedChange, ChangeApplied, ChangeDoubt
from splitbrain.harness.core.events.recovery import NodeStuck, NotRecovered
from splitbrain.harness.core.events.run import Warned
from splitbrain.harness.core.protocols.applying import ChangeFollower
from splitbrain.harness.core.protocols.copies import Copy
from splitbrain.harness.core.protocols.fault_backend import Evidence, UndoEvidence
from splitbrain.harness.core.protocols.recreation import STEP_LIMIT_S
from splitbrain.harness.core.protocols.server_programs import StepLogin
from splitbrain.harness.core.protocols.site import Node
from splitbrain.harness.core.secrets.masking import register_secrets
from splitbrain.harness.core.verdicts.fix_steps import Step

MECHANISM = "Compose replaces the containers whose settings the override changes"
UP = Step("up", "Start the project")
COMPOSE_GRACE_S = 15.0  # after a service has failed, for `up` to deal with the others


class CopyApplier:
    """Applies the copy's pending change. `leave_down` is given each node that no heal may start afterwards."""

    def __init__(
        self,
        engine: Engine,
        copy: Copy,
        cluster: ChangingCluster,
        containers: NodeContainers,
        roster: Roster,
        exits: ExitReports,
        leave_down: Callable[[str], None],
    ) -> None:
        assert copy.change is not None
        self._engine, self._copy, self._change, self._cluster = engine, copy, copy.change, cluster
        self._containers, self._roster, self._exits, self._leave_down = containers, roster, exits, leave_down
        self._emit = cluster.spec.emit
        self._calls = LimitedCalls(engine, lambda: cluster.is_hurried)
        self._runner = StepRunner(engine, copy, cluster.spec.owner_pid, self._find_login)
        self._services = json.loads(Path(self._change.file).read_bytes())["services"]
        self._waiting = [*self._change.steps, UP] if all(step.kind != "up" for step in self._change.steps) else list(self._change.steps)
        self._done: list[Step] = []
        self._failure: StepFailed | None = None
        self._before: list[Inspection] = []
        self._data_before: dict[str, DataFolders] = {}
        self._began = 0.0
        self._lock = asyncio.Lock()  # the final heal may begin during the first steps
        self.follower: ChangeFollower | None = None

    async def begin(self, token: str) -> Evidence:
        """Look at the unchanged project, and run the steps before `up`."""
        async with self._lock:
            if self._before:
                raise Unsupported(f"{self._change.name} has been applied already")
            self._before = await self._calls.call("inspecting the copy", partial(inspect_copy, self._engine, self._copy))
            self._data_before = await self._calls.call("inspecting the copy", self._find_data)
            if self.follower is not None:
                await self.follower.prepare()
            # A server may exit until what it needs has started. To try again is the job of its policy.
            retrying = [node.name for node in self._cluster.nodes if self._services.get(node.role, {}).get("restart", "no") != "no"]
            self._cluster.plane.owe(token, self._finish, leaving=retrying)
            self._began = time.monotonic()
            self._exits.defer()
            self._runner.adopt_file(self._change)
            first_up = next(index for index, step in enumerate(self._waiting) if step.kind == "up")
            with self._doubt_errors():
                await self._calls.call_with_limit("running the steps", partial(self._prepare, first_up), STEP_LIMIT_S)
        return {"mechanism": MECHANISM, "in_place": True, "nodes": {node.name: {"in_place": True} for node in self._cluster.nodes}}

    async def _finish(self) -> UndoEvidence:
        """Run `up` and the later steps, and report the outcome. What they leave down stays down."""
        async with self._lock:
            target = self._cluster.spec.target
            limit_s = None if has_default_timeout(target) else float(target.opt["ready_timeout"])
            waiting = ChangeWait(self._engine, self._copy, self._before, limit_s)
            with self._doubt_errors():
                await self._bring_up(waiting)
            self._runner.close()
            await self._settle_nodes(waiting)
        return {"exercised": True, "in_place": True}

    async def _bring_up(self, waiting: ChangeWait) -> None:
        has_set_up = bool(self._cluster.spec.attach.source.set_up)  # a health check may ask for a cluster that has to be formed again
        if self._failure is None and not self._cluster.is_hurried:
            await self._calls.call_with_limit("applying the override", partial(self._start, waiting, not has_set_up), 2 * STEP_LIMIT_S)
        await self._calls.call("following the new containers", self._containers.events.catch_up)
        change = await self._calls.call("inspecting the copy", partial(self._describe_change, waiting))
        self._emit(ChangeApplied(change))
        if kept := await self._calls.call("inspecting the copy", self._describe_kept_addition):
            self._doubt(kept)
        if self._cluster.is_hurried:
            self._doubt("the run was interrupted")
            return
        if self._failure is not None and not self._failure.is_certain and not waiting.failed:
            self._doubt(self._describe_failure(self._failure))
        if self._runner.has_outwaited_compose and not waiting.failed:
            self._emit(Warned(GAVE_UP))
        if self._failure is not None or not self._list_tested_services().isdisjoint(change.down):
            return
        if self.follower is not None and not await self._calls.await_with_limit(self.follower.follow(change), STEP_LIMIT_S):
            self._doubt("the run did not finish preparing its clients for the changed project")
        if has_set_up and not waiting.failed:
            await self._calls.call_with_limit("waiting for the copy", partial(waiting.wait, lambda: False, True), STEP_LIMIT_S)

    def _prepare(self, count: int, cancel: threading.Event) -> None:
        """Try a plain `up` if the override has a lock, and then run this many of the steps."""
        try:
            if self._change.locked_file:
                self._runner.try_plain_up(self._change.locked_file, cancel)
        except StepFailed as failure:
            self._failure = failure
        else:
            self._run_steps(count, cancel)

    def _run_steps(self, count: int, cancel: threading.Event) -> None:
        """Run this many of the waiting steps. As in the printed command, none follows one that has failed."""
        try:
            for _ in range(count):
                if cancel.is_set():
                    raise StepFailed("the steps did not finish in time", is_certain=False)
                self._runner.run(self._waiting[0], cancel)
                self._done.append(self._waiting.pop(0))
        except StepFailed as failure:
            self._failure = failure

    def _start(self, waiting: ChangeWait, needs_health: bool, cancel: threading.Event) -> None:
        """Run the remaining steps in a thread, because `up` waits for dependencies silently and without a time limit."""
        stop = threading.Event()
        with ThreadPoolExecutor(1) as pool:
            steps = pool.submit(self._run_steps, len(self._waiting), stop)
            try:
                waiting.wait(lambda: not steps.done(), needs_health, cancel)
                wait([steps], 0 if cancel.is_set() else COMPOSE_GRACE_S)
            finally:
                stop.set()
        steps.result()
        register_copy_secrets(self._engine, self._copy)
        waiting.collect_failures()
        if self._failure is not None and not waiting.failed:
            waiting.blame_health_checks()

    def _describe_failure(self, failure: StepFailed) -> str:
        if self._change.locked_file and not self._runner.has_refused_up:
            return f"a plain `up` with {self._change.name} was not refused as it should be: {failure.why}"
        step = self._waiting[0]
        name = "`up`" if step is UP else f"step {len(self._done) + 1} of {self._change.name} ({step.says})"
        return f"{name} failed: {failure.why}"

    def _describe_change(self, waiting: ChangeWait) -> AppliedChange:
        old_ids = {container["Id"] for container in self._before}
        old_services = set(map(get_service, self._before))
        new = {get_service(container) for container in inspect_copy(self._engine, self._copy) if container["Id"] not in old_ids}
        change = AppliedChange(self._change.name, sorted(new & old_services), sorted(new - old_services))
        change.refused_up = self._runner.has_refused_up
        change.steps = sum(step is not UP for step in self._done)
        change.down = sorted({failed.service for failed in waiting.failed.values()})
        if self._failure is not None and self._failure.is_certain and not change.down:  # otherwise that explains it
            change.failed_step = self._describe_failure(self._failure)
        restored = {name for step in self._done if step.kind == "restore" for name in step.services}
        for name, now in self._find_data().items():
            service = get_service(now.container)
            if name not in self._data_before or service in restored or service not in change.recreated:
                continue
            if why := explain_emptying(self._data_before[name], now, self._copy.disks["backings"][service]):
                change.emptied[service] = why
        return change

    def _describe_kept_addition(self) -> str:
        """Return which data a new container of the tested system has, although the original's would not; or ""."""
        for new in inspect_copy(self._engine, self._copy):
            service = get_service(new)
            if service not in self._list_tested_services():
                continue
            added = self._copy.disks["added"].get(service, ())
            replaced = [old for old in self._before if get_service(old) == service and old["Id"] != new["Id"]]
            if kept := [point for old in replaced for point in list_kept_additions(old, new, added)]:
                return f"Compose handed on a volume that only the copy has, whereas the original would lose {kept[0]} in {service}"
        return ""

    def _list_members(self) -> list[Node]:
        return [node for node in self._cluster.nodes if node.name not in self._cluster.apart]

    def _list_tested_services(self) -> set[str]:
        return {node.role for node in self._list_members()}

    def _find_data(self) -> dict[str, DataFolders]:
        """Return node -> where it has its data, for the running nodes of the tested system that the override changes."""
        running = {
            each["Name"].lstrip("/"): each for each in inspect_copy(self._engine, self._copy) if each["State"]["Status"] == "running"
        }
        nodes = [node for node in self._list_members() if node.label in running and node.role in self._change.replaced]
        seen = inspect_containers(self._engine, nodes, with_data=True) if nodes else {}
        return {node.name: DataFolders(running[node.label], seen[node.name].data_folders) for node in nodes}

    def _find_login(self, wanted: StepLogin, container: Inspection) -> Mapping[str, Any]:
        """Return the login that the run's own clients use, else the exported one, else the likeliest that the container offers."""
        target, service = self._cluster.spec.target, get_service(container)
        if target.name == wanted.target and service in self._list_tested_services():
            return target.opt
        if exported := os.environ.get(wanted.password_variable):
            register_secrets([exported])  # a step may print it
            return {"user": os.environ.get(wanted.user_variable), "password": exported}
        seen = inspect_containers(self._engine, [Node(service, 0, service, container["Name"].lstrip("/"))])
        logins = [login for instance in detect_instances(load_target_class(wanted.target), seen).values() for login in instance.logins]
        return min(logins, key=lambda login: login.order).options if logins else {}

    async def _settle_nodes(self, waiting: ChangeWait) -> None:
        """Report the services that have not come back, and take the other nodes as they are now."""
        for failed in waiting.failed.values():
            if not failed.is_running:  # the run would wait for a restart loop all over again
                await self._calls.call("stopping a failed service", partial(self._end_restarts, failed.container))
        await self._calls.call("following the new containers", self._containers.events.catch_up)
        containers = await self._calls.call("inspecting the copy", partial(inspect_copy, self._engine, self._copy))
        by_name = {container["Name"].lstrip("/"): container for container in containers}
        old_ids = {container["Id"] for container in self._before}
        explained, node_names = [], {}
        for node in list(self._cluster.nodes):
            container = by_name.get(node.label)
            if container is None and self._is_scaled_down(node.role):
                await self._roster.announce(node, Change.REMOVED, Basis.OVERRIDE, self._began)
            elif container is None or not container["State"]["Running"]:
                self._leave_down(node.name)
            if container is not None:
                node_names[container["Id"]] = node.name
            if container is None or container["Id"] not in old_ids or container["Id"] in waiting.failed or self._was_stopped(node.role):
                explained.append(node.name)
        self._exits.release(explained)
        waited_s = round(time.monotonic() - self._began, 1)
        for failed in waiting.failed.values():
            name = node_names.get(failed.container, failed.service)
            if not failed.is_running:  # a slow machine is no excuse
                self._emit(NodeStuck(name, line=failed.says, says=f"it {failed.says}", of=None))
            self._emit(NotRecovered(name, waited_s, f"it {failed.says}"))

    def _is_scaled_down(self, service: str) -> bool:
        before = [container for container in self._before if get_service(container) == service]
        return service in self._services and count_replicas(self._services[service]) < len(before)

    def _was_stopped(self, service: str) -> bool:
        return any(step.kind == "stop" and service in step.services for step in self._done)

    def _end_restarts(self, container: str) -> None:
        with contextlib.suppress(APIError):  # Compose may have removed it
            self._engine.api.stop(container, timeout=0)

    def _doubt(self, says: str) -> None:
        self._emit(ChangeDoubt(says))

    @contextlib.contextmanager
    def _doubt_errors(self) -> Iterator[None]:
        """An error of the Engine or of the run says nothing about the override."""
        try:
            yield
        except SplitbrainError as error:
            self._failure = self._failure or StepFailed(error.seen, is_certain=False)
            self._doubt(error.seen)
