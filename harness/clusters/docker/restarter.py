"""The `Restarter` of attached containers. It goes to the Engine, which knows nothing of Compose's order, conditions or hooks."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import Any, Protocol

from docker.errors import APIError, NotFound

from splitbrain.harness.clusters.backends.agent import AgentBackend
from splitbrain.harness.clusters.backends.agent_link import AgentError
from splitbrain.harness.clusters.docker.attached.restart_policies import read_host
from splitbrain.harness.clusters.docker.attached.roster import ChangingCluster
from splitbrain.harness.clusters.docker.copies.start.waiting import FIRST_RANDOM_PORT
from splitbrain.harness.clusters.docker.engine.engine import Engine, format_api_error, run_labels
from splitbrain.harness.clusters.docker.engine.images import helper_tag
from splitbrain.harness.clusters.docker.facts.facts import read_listening_ports
from splitbrain.harness.clusters.docker.facts.shared_namespaces import NodeSharedNamespaces
from splitbrain.harness.clusters.docker.network.address_restore import AddressRestorer, NetworkAddresses, read_addresses
from splitbrain.harness.clusters.docker.nodes.nodes import NodeContainers
from splitbrain.harness.clusters.docker.nodes.watch import read_last_line
from splitbrain.harness.clusters.docker.project_stop import stop_at_once
from splitbrain.harness.core.errors import SetupError
from splitbrain.harness.core.events.faults import Mechanism
from splitbrain.harness.core.events.projects import Booted
from splitbrain.harness.core.events.recovery import RestartedMeanwhile
from splitbrain.harness.core.protocols.restarts import HOST_RESTART_EFFECT, ONLY_ON_COPY, PROCESS_CRASH_EFFECT, Sighting
from splitbrain.harness.core.protocols.site import Node
from splitbrain.harness.core.records.absences import Restarts
from splitbrain.harness.core.records.restarts import Boot, Host, read_restart_policy
from splitbrain.harness.core.util.deadlines import finish_all

TRACED = "servers that are traced for crash points cannot be started by Docker alone"


class RestartableCluster(ChangingCluster, Protocol):
    """What the restarter needs of its cluster."""

    async def release_addresses(self, nodes: Sequence[str]) -> None: ...


class DockerRestarter:
    """`Restarter` describes the methods. A copy may have containers that are no nodes, since `--service` leaves them out."""

    def __init__(self, engine: Engine, cluster: RestartableCluster, containers: NodeContainers, backend: AgentBackend) -> None:
        self._engine, self._cluster, self._containers, self._backend = engine, cluster, containers, backend
        self._former_ports: dict[str, set[int]] = {}  # container -> those on which it listened before the shutdown
        self._former_addresses: dict[str, Sequence[NetworkAddresses]] = {}  # of the killed containers that are no nodes
        self._listening: set[tuple[str, str]] = set()  # (container, the time of a start)

    def list_mechanisms(self, shared: NodeSharedNamespaces, is_traced: bool) -> list[Mechanism]:
        """Return whether the host's restart and a crash can be played here."""
        obstacles = {HOST_RESTART_EFFECT: "", PROCESS_CRASH_EFFECT: self._explain_guests(shared)}
        if self._cluster.spec.attach.copy is None:
            obstacles[HOST_RESTART_EFFECT] = ONLY_ON_COPY
        if is_traced:
            obstacles = dict.fromkeys(obstacles, TRACED)
        names = {HOST_RESTART_EFFECT: "the Engine's stop and start", PROCESS_CRASH_EFFECT: "SIGKILL from the host's pid namespace"}
        return [Mechanism(effect, works=False, why=why) if why else Mechanism(effect, names[effect]) for effect, why in obstacles.items()]

    def _explain_guests(self, shared: NodeSharedNamespaces) -> str:
        members = [node.name for node in self._cluster.nodes if node.name not in self._cluster.apart]
        if any(any(shared.fall_with([member])) for member in members):
            return "other containers share a server's namespaces, and a restart policy would leave them broken"
        return ""

    async def describe_host(self) -> Host:
        return await asyncio.to_thread(read_host, self._engine, self._cluster, self._cluster.spec.attach.copy)

    async def note_ports(self, names: Sequence[str]) -> None:
        await asyncio.to_thread(self._note_ports, names)

    async def kill(self, token: str, names: Sequence[str]) -> None:
        await finish_all(asyncio.to_thread(self._kill, name) for name in names)

    async def read_last_words(self, name: str) -> str:
        with self._engine.translate_errors(f"reading the log of {name}"):
            inspection = (await asyncio.to_thread(self._inspect, [name])).get(name)
        return await asyncio.to_thread(read_last_line, self._engine, inspection) if inspection else ""

    async def shut_down(self, token: str, names: Sequence[str]) -> None:
        await asyncio.to_thread(stop_at_once, self._engine, self._containers, self._cluster.nodes, names)

    async def boot(self, token: str, names: Sequence[str]) -> Mapping[str, str]:
        # Also those that stay down: by the time that they are started, others may have their addresses.
        await self._cluster.release_addresses([node.name for node in self._cluster.nodes])
        refusals = await asyncio.to_thread(self._start_at_once, names)
        # One that joins another's namespace fails if it comes first. That is a race, so it gets the benefit of the doubt.
        return await asyncio.to_thread(self._start_at_once, list(refusals))

    async def start_by_hand(self, token: str, names: Sequence[str]) -> None:
        nodes = {node.label: node.name for node in self._cluster.nodes}
        await self._backend.start_again([nodes[name] for name in names if name in nodes])
        await asyncio.to_thread(self._start_at_former_addresses, [name for name in names if name not in nodes])

    async def observe(self, names: Sequence[str]) -> Mapping[str, Sighting]:
        return await asyncio.to_thread(self._observe, names)

    async def restart(self, token: str, names: Sequence[str]) -> None:
        await self.note_ports(names)
        await self.shut_down(token, names)
        await self.start_by_hand(token, names)

    def record_restarts(self, restarts: Restarts) -> None:
        self._cluster.spec.emit(RestartedMeanwhile(restarts))

    async def crash(self, token: str, name: str) -> str:
        node = self._find_node(name)
        assert node is not None, "only nodes are crashed"
        snapshot = await asyncio.to_thread(self._containers.inspect, node)
        if not snapshot.running or not snapshot.pid:
            return f"{node.name} has no running process"
        await asyncio.to_thread(self._containers.claim_stops, [node])
        self._containers.count_signals(node, snapshot, 1)
        try:
            await self._backend.ask("crash", pid=snapshot.pid)
        except AgentError as error:
            self._containers.count_signals(node, snapshot, -1)
            return str(error)
        return ""

    def record_boot(self, boot: Boot) -> None:
        self._cluster.spec.emit(Booted(boot))

    def _find_node(self, name: str) -> Node | None:
        return next((node for node in self._cluster.nodes if node.label == name), None)

    def _inspect(self, names: Sequence[str]) -> dict[str, Any]:
        """Return the inspections of those containers that still exist."""
        inspections = {}
        for name in names:
            with contextlib.suppress(NotFound):
                inspections[name] = self._engine.api.inspect_container(name)
        return inspections

    def _note_ports(self, names: Sequence[str]) -> None:
        with self._engine.translate_errors("reading the containers' ports"):
            listening = read_listening_ports(self._engine, self._inspect(names))
        self._former_ports |= {name: {port for port in ports if port < FIRST_RANDOM_PORT} for name, ports in listening.items()}

    def _kill(self, name: str) -> None:
        if (node := self._find_node(name)) is not None:
            self._containers.kill(node)
            return
        with self._engine.translate_errors(f"killing {name}"), contextlib.suppress(NotFound):
            self._former_addresses[name] = read_addresses(self._engine.api.inspect_container(name))
            with contextlib.suppress(APIError):  # it has just ended; the caller sees whether it is down
                self._engine.api.kill(name, "SIGKILL")

    def _start_at_former_addresses(self, names: Sequence[str]) -> None:
        labels = run_labels(self._cluster.run_id, self._cluster.spec.owner_pid, "holds")
        wanted = {name: self._former_addresses.pop(name, ()) for name in names}
        with self._engine.translate_errors("starting containers"):
            AddressRestorer(self._engine, labels, helper_tag()).start(wanted, self._engine.api.start)

    def _start_at_once(self, names: Sequence[str]) -> dict[str, str]:
        with ThreadPoolExecutor(len(names) or 1, "boot") as pool:
            return {name: why for name, why in zip(names, pool.map(self._start, names), strict=True) if why}

    def _start(self, name: str) -> str:
        """Return "", or why the container did not start."""
        if (node := self._find_node(name)) is not None:
            try:
                self._containers.start(node)
            except SetupError as error:
                return error.seen
            return ""
        with self._engine.translate_errors(f"starting {name}"):
            try:
                self._engine.api.start(name)
            except APIError as error:
                return format_api_error(error)
        return ""

    def _observe(self, names: Sequence[str]) -> dict[str, Sighting]:
        with self._engine.translate_errors("inspecting the containers"):
            inspections = self._inspect(names)
            silent = {name: each for name, each in inspections.items() if self._lacks_ports(name, each)}
            for name, ports in read_listening_ports(self._engine, silent).items() if silent else ():
                if not self._former_ports[name].isdisjoint(ports):  # some ports depend on a role, such as a leader's
                    self._listening.add((name, silent[name]["State"]["StartedAt"]))
        return {name: self._describe(name, inspections[name]) if name in inspections else Sighting(False) for name in names}

    def _lacks_ports(self, name: str, inspection: Mapping[str, Any]) -> bool:
        """Return whether a container used to listen, and has not been seen to do so since its last start."""
        return bool(self._former_ports.get(name)) and (name, inspection["State"]["StartedAt"]) not in self._listening

    def _describe(self, name: str, inspection: Mapping[str, Any]) -> Sighting:
        state = inspection["State"]
        is_restarting = bool(state.get("Restarting"))  # Docker then calls it running too
        is_running = bool(state["Running"]) and not is_restarting
        is_ready = is_running and not self._lacks_ports(name, inspection)
        networks = inspection["NetworkSettings"].get("Networks") or {}
        return Sighting(
            is_running,
            is_restarting,
            is_ready,
            state["StartedAt"],
            state["ExitCode"],
            read_restart_policy(inspection),
            has_listened=bool(self._former_ports.get(name)),
            addresses=tuple(sorted(network.get("IPAddress") or "" for network in networks.values())),
        )
