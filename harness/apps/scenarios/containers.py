"""An application in Docker containers.

The relay's changes end with its process, which ends with ours. A killed container is restarted by us, or, if we die, from the same undo
record as in any attached run (harness/clusters/docker/nodes/record.py).
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import time
from collections.abc import Iterator, Sequence
from typing import Any

from docker.errors import APIError, NotFound

from splitbrain.harness.apps.scenarios.application import FIRST_EPHEMERAL_PORT, MAX_STARTS, POLL_S, START_TIMEOUT_S, Application
from splitbrain.harness.clusters.attached.data_folders import add_data_risk
from splitbrain.harness.clusters.attached.restart_risks import assess_restart, describe_moved_ports, read_host_ports
from splitbrain.harness.clusters.backends.agent_link import AgentLink
from splitbrain.harness.clusters.docker.attached.attach import select_containers
from splitbrain.harness.clusters.docker.cleanup.leftovers import attached_by_other_runs
from splitbrain.harness.clusters.docker.cleanup.project_health import ProjectHealth
from splitbrain.harness.clusters.docker.engine.engine import Engine, run_labels
from splitbrain.harness.clusters.docker.engine.helper import agent_argv
from splitbrain.harness.clusters.docker.engine.images import RELAY, helper_tag
from splitbrain.harness.clusters.docker.facts.container_settings import register_container_secrets
from splitbrain.harness.clusters.docker.facts.facts import inspect_containers, read_listening_ports
from splitbrain.harness.clusters.docker.facts.orchestrators import explain_ban
from splitbrain.harness.clusters.docker.facts.shared_namespaces import find_shared_namespaces
from splitbrain.harness.clusters.docker.network.address_restore import AddressRestorer, describe_address_change
from splitbrain.harness.clusters.docker.network.endpoints import Endpoints
from splitbrain.harness.clusters.docker.network.inspector import ContainerSnapshot, Inspector
from splitbrain.harness.clusters.docker.nodes import record
from splitbrain.harness.clusters.docker.nodes.stop_claims import claim_any_exit
from splitbrain.harness.clusters.docker.nodes.watch import read_last_line
from splitbrain.harness.core.errors import LostError, SetupError, SplitbrainError
from splitbrain.harness.core.protocols.cluster import Attach
from splitbrain.harness.core.util.deadlines import Deadline

# How long a service may take to exit after the relay has reset its connections: usually, and if one has done so before.
LAST_LOOK_S = 1.0
LONG_LAST_LOOK_S = 6.0
ADDRESS_TTL_S = 0.25  # no container is replaced by another server in less time


class ContainerApplication(Application):
    """An attached compose project, or containers that were selected by label or name."""

    requirement = "scenarios need Linux 5.13 or newer with nftables on Docker's host; see splitbrain doctor"
    _health: ProjectHealth | None = None  # set by `open`

    def __init__(self, engine: Engine, attach: Attach, run_id: str) -> None:
        self._engine = engine
        self._run_id = run_id
        self.copy = attach.copy
        self._inspector = Inspector(engine)
        nodes, left_out = select_containers(engine, attach)
        register_container_secrets(engine, [node.label for node in nodes])
        facts = inspect_containers(engine, nodes, with_data=attach.copy is None)  # a copy has nothing to protect
        services = {node.label: node.label if node.role == "node" else node.role for node in nodes}
        super().__init__({node.label: add_data_risk(facts[node.name]) for node in nodes}, services, left_out)
        with engine.translate_errors("inspecting the containers"):
            self._snapshots = {name: self._inspector.inspect(name) for name in self.containers}
            self._host_ports = {name: read_host_ports(engine.api.inspect_container(name)) for name in self.containers}
            self._shared = find_shared_namespaces(engine)
            self.clock_ahead_s = engine.clock_ahead_s
        self._homes = {name: snapshot.homes for name, snapshot in self._snapshots.items()}
        self._ids = {name: snapshot.container for name, snapshot in self._snapshots.items()}
        self._located: dict[str, tuple[float, ContainerSnapshot]] = {}  # each with the time at which it expires
        self._link = AgentLink()
        self._endpoints = Endpoints(engine, run_id, os.getpid(), is_copy=attach.copy is not None)
        self._loop = asyncio.get_running_loop()
        self._last_look_s = LAST_LOOK_S

    async def call(self, do: str, /, **fields: Any) -> dict[str, Any]:
        return await self._call(self._link, do, **fields)

    def has_host(self, host: str) -> bool:
        with self._engine.translate_errors("inspecting the containers"):
            settings = [self._engine.api.inspect_container(name)["NetworkSettings"] for name in self.containers]
        networks = (network for each in settings for network in (each.get("Networks") or {}).values())
        return super().has_host(host) or any(host in (network.get("Aliases") or ()) for network in networks)

    def describe_logs(self, service: str) -> str:
        return f"docker compose logs {service}"

    def _describe_log(self, name: str) -> str:
        return f"docker logs --tail 30 {name}"

    def locate_container(self, name: str, port: int) -> tuple[str, int]:
        """Return the present address. Once a container was stopped or recreated, its old one may lead to somebody else's server."""
        if name not in self._located or time.monotonic() > self._located[name][0]:
            snapshot = None
            with self._engine.translate_errors(f"inspecting {name}"), contextlib.suppress(NotFound):
                snapshot = self._inspector.inspect(name)
            if not (snapshot and snapshot.running):
                raise ConnectionError(f"{name} is not running")
            self._located[name] = time.monotonic() + ADDRESS_TTL_S, snapshot
            self._endpoints.follow(name, snapshot)
        return self._find_endpoint(name, port)

    def _find_endpoint(self, name: str, port: int) -> tuple[str, int]:
        if (name, port) not in self._endpoints.routes:
            choosing = self._endpoints.choose({name: self._snapshots[name]}, [port], patient=False)
            asyncio.run_coroutine_threadsafe(choosing, self._loop).result()
        return self._endpoints.endpoint(name, port)

    def _explain_no_restart(self, name: str) -> str:
        dependents = self._shared.dependents(name)
        return self.containers[name].no_restart or (f"{min(dependents)} shares its namespaces" if dependents else "")

    async def crash(self, name: str) -> str:
        def kill() -> int:
            with self._engine.translate_errors(f"killing {name}"):
                with contextlib.suppress(APIError):  # it has just exited, which the exit code shows
                    self._engine.api.kill(name)
                return int(self._engine.api.wait(name, timeout=START_TIMEOUT_S)["StatusCode"])

        code = await asyncio.to_thread(kill)
        self._note_down(name)
        await self.call("detach", name=name, killed=True)
        return f"{name} was killed and exited with code {code}"

    def explain_no_reboot(self, name: str) -> str:
        """Return why `reboot` must not be used for a container, or "". It may have been recreated with other settings."""
        with self._engine.translate_errors(f"inspecting {name}"):
            return self._explain_no_restart(name) or assess_restart(name, self._engine.api.inspect_container(name)).breaks

    def is_running(self, name: str) -> bool:
        """Return True if a container exists and runs."""
        with self._engine.translate_errors(f"inspecting {name}"), contextlib.suppress(NotFound):
            return bool(self._engine.api.inspect_container(name)["State"]["Running"])
        return False

    def follow_recreated(self) -> None:
        """Take a container that somebody has recreated for the one whose name it has."""
        for name in filter(self.is_running, self.containers):
            with self._engine.translate_errors(f"inspecting {name}"):
                inspected = self._engine.api.inspect_container(name)
                if inspected["Id"] != self._ids[name]:
                    self._ids[name] = inspected["Id"]
                    self._refresh(name)
                    self._homes[name] = self._snapshots[name].homes
                    self._host_ports[name] = read_host_ports(inspected)

    async def end_relay(self) -> None:
        """Stop intercepting. That resets connections, so a service that is to begin afresh is started after this."""
        await self._link.close()

    def wait_until_listening(self, names: Sequence[str]) -> list[str]:
        """Wait until rebooted containers listen as before, and return a sentence for each that does not. This blocks."""
        deadline = Deadline(START_TIMEOUT_S)
        starts = dict.fromkeys(names, 1)
        while (waiting := [name for name in names if not self._is_listening(name)]) and deadline.left():
            if not any(map(self.is_running, waiting)):  # these may have needed a service that is up by now
                if not (retried := [name for name in waiting if starts[name] < MAX_STARTS]):
                    break
                for name in retried:
                    starts[name] += 1
                    self._start(name)
            time.sleep(4 * POLL_S)
        return [f"{name} did not come back after its restart; read `{self._describe_log(name)}`" for name in waiting]

    def _is_listening(self, name: str) -> bool:
        wanted = {port for port in self.containers[name].ports if port < FIRST_EPHEMERAL_PORT}
        with self._engine.translate_errors(f"inspecting {name}"):
            inspected = self._engine.api.inspect_container(name)
            if inspected["State"]["Status"] != "running":
                return False
            return wanted <= set(read_listening_ports(self._engine, {name: inspected})[name])

    @contextlib.contextmanager
    def reboot(self, name: str, keep_mounted: bool) -> Iterator[None]:
        """Kill a container for a block, and then start it without the relay, which suits only the end of a run. This blocks.

        With `keep_mounted`, it is paused during the block and killed afterwards, so that its own file system can be reached.
        """

        def kill() -> None:
            with self._engine.translate_errors(f"killing {name}"):
                with contextlib.suppress(APIError):  # it is down
                    self._engine.api.kill(name)
                self._engine.api.wait(name, timeout=START_TIMEOUT_S)

        try:
            with self._engine.translate_errors(f"halting {name}"):
                if keep_mounted:
                    self._engine.api.pause(name)
                else:
                    kill()
            yield
        finally:
            kill()
            self._start(name)

    def _read_last_line(self, name: str) -> str:
        with self._engine.translate_errors(f"inspecting {name}"):
            return read_last_line(self._engine, self._engine.api.inspect_container(name))

    async def _note_exit(self, name: str) -> None:
        self._last_look_s = LONG_LAST_LOOK_S
        self._note_down(name)
        await self.call("detach", name=name)

    def _note_down(self, name: str) -> None:
        """Send nothing more to a container's address, which another one may get."""
        self._endpoints.follow(name, self._snapshots[name]._replace(running=False))

    async def _bring_back(self, name: str, ports: list[int]) -> None:
        """Start a container at its old addresses."""
        await asyncio.to_thread(self._start, name)
        with contextlib.suppress(LostError):  # if it has exited again, the caller sees that; if the relay is gone, the next call does
            await self.call("attach", member=self._describe_member(name), ports=ports)

    def _describe_member(self, name: str) -> dict[str, Any]:
        snapshot = self._snapshots[name]
        return {"name": name, "service": self._services[name], "pid": snapshot.pid, "addresses": [each for _, each in snapshot.addresses]}

    def _start(self, name: str) -> None:
        engine = self._engine
        with engine.translate_errors(f"restarting {name}"):
            deadline = Deadline(START_TIMEOUT_S)
            # Docker may not have noticed the exit yet, or its restart policy may be about to start the container.
            while deadline.left():
                state = engine.api.inspect_container(name)["State"]
                if not state.get("Restarting") and not (state["Running"] and state["Pid"] == self._snapshots[name].pid):
                    break
                time.sleep(POLL_S)
            if not state["Running"]:
                if record.was_stopped_by_user(engine, name, state):
                    raise LostError(f"{name} was stopped by `docker stop` during the run", way_out=f"docker start {name}, then run again")
                restorer = AddressRestorer(engine, run_labels(self._run_id, 0, "holds"), helper_tag())
                for error in restorer.start({name: self._homes[name]}, engine.api.start).values():
                    raise error
            self._refresh(name)

    def _refresh(self, name: str) -> None:
        self._snapshots[name] = self._inspector.inspect(name)
        self._endpoints.follow(name, self._snapshots[name])

    async def open(self, allow: Sequence[str]) -> None:
        """Record the containers' state and start the relay."""
        if looping := next((each.name for each in self.left_out if "restart loop" in each.why), ""):
            problem = f"{looping} is in a restart loop, so its connections can be neither intercepted nor blocked"
            raise SetupError(problem, "nothing was touched", f"read `docker logs --tail 30 {looping}`; repair it, or docker stop {looping}")
        if on_host := [name for name, snapshot in self._snapshots.items() if snapshot.on_host]:
            if "*" not in allow:
                problem = f"{on_host[0]} uses the host's network, so its connections to the outside cannot be blocked"
                raise SetupError(problem, "nothing was touched", 'remove its `network_mode: host`, or accept that with allow = ["*"]')
            self.add_limit(f"the messages of {', '.join(on_host)} are not seen, because of `network_mode: host`")
        guests = [name for name, snapshot in self._snapshots.items() if snapshot.guest_of]
        self.notes += [f"{name} shares another container's network, and its messages count as that container's" for name in guests]
        with self._engine.translate_errors("recording the containers' state"):
            if why := explain_ban("process", map(self._engine.api.inspect_container, self.containers)):
                raise SetupError(f"a trial may end any container, but {why}", "nothing was touched")
            if busy := attached_by_other_runs(self._engine, self._run_id) & self.containers.keys():
                raise SetupError(f"another run is attached to {min(busy)}", "nothing was touched", "wait until it has finished")
            record.write_record(self._engine, self._run_id, os.getpid(), list(self.containers), claim_any_exit(self.containers))
        self._health = await asyncio.to_thread(ProjectHealth, self._engine, self.containers, startup_s=0)
        await asyncio.to_thread(self._health.wait_for_first_checks)  # their messages must not be taken for a request's
        labels = run_labels(self._run_id, os.getpid(), "helper")
        await self._link.start(agent_argv(self._run_id, labels, list(self.containers), program=RELAY))
        members = [self._describe_member(name) for name in self.containers if name not in (*on_host, *guests)]
        self._states = await self.call("open", run=self._run_id, members=members, allow=list(allow))
        if self.copy is not None:  # from now on, a step in Python can connect only to the copy
            for name, snapshot in self._snapshots.items():
                await asyncio.to_thread(self._endpoints.follow, name, snapshot)
        self._engine.error_class = LostError
        self._engine.leftovers_note = "a container may still be down"

    async def close(self) -> None:
        """End the relay, and start every container that is down."""
        await self._link.close()
        await asyncio.sleep(self._last_look_s if self._states else 0)
        self._endpoints.close()
        try:
            await asyncio.to_thread(self._restore)
            if self._health is not None:
                self.broken_containers.update(await asyncio.to_thread(self._health.find_broken))
        except SplitbrainError as error:
            self.left_behind.append(f"{error.seen}; run `splitbrain heal {self._run_id}`")

    def close_routes(self) -> None:
        """End what `locate_container` has started, for an application that was never opened."""
        self._endpoints.close()

    def _restore(self) -> None:
        engine = self._engine
        with engine.translate_errors("restoring the containers"):
            self.left_behind += record.restore_containers(engine, self._run_id, self.containers, helper_tag()).failed
            if not self.left_behind:  # otherwise `splitbrain heal` tries again
                record.remove_record(engine, self._run_id)
            for name in self.containers:
                moved = describe_moved_ports(name, self._host_ports[name], read_host_ports(engine.api.inspect_container(name)))
                changed = describe_address_change(self._homes[name], self._inspector.inspect(name).homes)
                self.left_behind += filter(None, [moved, changed and f"after a restart, {name} has {changed}"])
