"""The application under test: its containers, the relay between them, and the means to crash one and bring it back.

This is what Docker (containers.py) and Kubernetes (pods.py) have in common. A pod counts as one container, and a workload as a service.
"""

from __future__ import annotations

import asyncio
import itertools
import os
from abc import ABC, abstractmethod
from collections import Counter, defaultdict
from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import Any, ClassVar

from splitbrain.harness.clusters.attached.facts import describe_settings
from splitbrain.harness.clusters.backends.agent_link import AgentError, AgentGone, AgentLink
from splitbrain.harness.core.errors import LostError, SetupError
from splitbrain.harness.core.protocols.cluster import ExcludedContainer
from splitbrain.harness.core.protocols.containers import Container
from splitbrain.harness.core.protocols.copies import Copy
from splitbrain.harness.core.secrets.secret_search import register_settings
from splitbrain.harness.core.util.deadlines import Deadline
from splitbrain.harness.core.util.proxies import PLAIN_PROXIES
from splitbrain.harness.steps.templates import Lookup, QueryTemplate, StepError, suggest

START_TIMEOUT_S = 60.0
RECONNECT_TIMEOUT_S = 15.0
POLL_S = 0.05
MAX_STARTS = 3
FIRST_EPHEMERAL_PORT = 32768  # a server that listens above it will probably choose another port at its next start


class Application(ABC):
    """An attached project. `containers` maps a name to its facts, and `services` maps it to its service."""

    requirement: ClassVar[str]  # the hint if the relay does not start
    copy: Copy | None = None  # if the containers are those of a disposable copy
    clock_ahead_s = 0.0  # how far the containers' clock is known to be ahead of ours

    def __init__(self, containers: Mapping[str, Container], services: Mapping[str, str], left_out: Sequence[ExcludedContainer]) -> None:
        self.containers = containers
        self._services = services
        self.left_out = left_out
        register_settings(describe_settings(each) for main in containers.values() for each in (main, *main.sidecars))
        self._turns: dict[str, Iterator[int]] = defaultdict(itertools.count)
        self._states: dict[str, dict[str, Any]] = {}  # what the relay last reported for each running container
        self.limits = [f"{each.name} is not part of the test: {each.why}" for each in left_out]  # see `add_limit`
        self.notes = list(self.limits)
        self.left_behind: list[str] = []
        self.broken_containers: dict[str, str] = {}  # as in `Results`; filled by `close`
        self.sqlite_files: dict[str, list[str]] = {}  # container -> those that it had open for writing when the run began
        self.mysql_logins: dict[str, tuple[str, str]] = {}  # container -> the user and password that its server accepts
        self.embedded_stores: dict[str, set[str]] = {}  # an observed store that gets no messages -> the services that can reach it
        self.withholds_tls = False  # a login may then fail once, before its client gets TLS back

    @abstractmethod
    async def open(self, allow: Sequence[str]) -> None:
        """Block the connections to the outside, except to `allow`, and intercept those between the services."""

    @abstractmethod
    async def close(self) -> None:
        """Undo all that `open` and the faults did, and add to `left_behind` what could not be undone."""

    @abstractmethod
    async def call(self, do: str, /, **fields: Any) -> dict[str, Any]:
        """Send a command to the relay (nemeses/intercept/serve.py)."""

    @abstractmethod
    async def crash(self, name: str) -> str:
        """Kill a container with SIGKILL, and return the evidence that it died."""

    @abstractmethod
    def describe_logs(self, service: str) -> str:
        """Return the command that shows a service's logs, for a hint."""

    @abstractmethod
    def _describe_log(self, name: str) -> str:
        """Return the command that shows the end of one container's log."""

    @abstractmethod
    def _read_last_line(self, name: str) -> str:
        """Return the last line of a container's log, or ""."""

    @abstractmethod
    def _find_endpoint(self, name: str, port: int) -> tuple[str, int]:
        """Return where this machine reaches a container's port."""

    @abstractmethod
    def _explain_no_restart(self, name: str) -> str:
        """Return why a container would not come back after a kill, or ""."""

    @abstractmethod
    async def _note_exit(self, name: str) -> None:
        """Prepare the restart of a container that has exited by itself."""

    @abstractmethod
    async def _bring_back(self, name: str, ports: list[int]) -> None:
        """Get a dead container running and intercepted. It is going to listen on `ports`."""

    async def _call(self, link: AgentLink, do: str, /, **fields: Any) -> dict[str, Any]:
        try:
            return await link.call(do, **fields)
        except (AgentGone, AgentError) as error:
            if self._states:
                raise LostError(f"the relay between the services failed: {error}", way_out="splitbrain heal, then run again") from error
            raise SetupError(f"the services' connections cannot be intercepted: {error}", "nothing was sent", self.requirement) from error

    def add_limit(self, clause: str) -> None:
        """Note what cannot be tested. A recording says that before the user's tests run, and every verdict repeats it."""
        if clause not in self.limits:
            self.limits.append(clause)
            self.notes.append(clause)

    def count_services(self) -> dict[str, int]:
        """Return service -> the number of its containers."""
        return dict(Counter(self._services.values()))

    def get_service(self, name: str) -> str:
        """Return a container's service, which is the receiver of the messages to it."""
        return self._services[name]

    def has_host(self, host: str) -> bool:
        """Return True if a name or an address leads to one of the containers."""
        return any(host in (name, self._services[name], *each.networks.values()) for name, each in self.containers.items())

    def locate_container(self, name: str, port: int) -> tuple[str, int]:
        """Return the address of a container's port. Call this from another thread than the event loop's."""
        return self._find_endpoint(name, port)

    def locate(self, service: str, port: int) -> tuple[str, int]:
        """Return the address of one of a service's containers; they take turns. Call this from another thread than the event loop's."""
        name = self._choose_container(service)
        ports = self._states.get(name, {}).get("ports") or self.containers[name].ports
        if not port and len(ports) != 1:
            raise StepError(f"gives no port for {service}", f"write {service}:PORT; it listens on {', '.join(map(str, ports)) or 'none'}")
        return self._find_endpoint(name, port or ports[0])

    def query(self, template: QueryTemplate, lookup: Lookup) -> Any:
        """Read by SQL or a Redis command, with the login that the container was configured with."""
        from splitbrain.harness.apps.scenarios.queries import run_query

        container = self.containers[self._list_containers(template.service)[0]]
        return run_query(template, lookup, container, lambda port: self._find_endpoint(self._choose_container(template.service), port))

    def describe_ports(self, service: str) -> str:
        """Return the ports that a service listens on, for a hint."""
        return ", ".join(map(str, self.containers[self._list_containers(service)[0]].ports)) or "no port"

    def list_proxies(self) -> set[str]:
        """Return the services that only pass requests on."""
        return {service for name, service in self._services.items() if self._is_proxy(name)}

    def _is_proxy(self, name: str) -> bool:
        programs = {os.path.basename(argv[0]) for argv in self.containers[name].processes if argv}
        return len(programs) == 1 and programs.pop().rstrip(":") in PLAIN_PROXIES

    def explain_no_crash(self, service: str) -> str:
        """Return why a service's containers are not crashed, or "" if they may be."""
        for name in self._list_containers(service):
            if self._is_proxy(name):
                return "it is a proxy, whose crash is a lost request or a lost answer"
            if why := self._explain_no_restart(name):
                return why
        return ""

    async def restart(self, name: str) -> None:
        """Bring a dead container back, and wait until it listens and has connected as before."""
        for _ in range(MAX_STARTS):  # its restart policy may have started a process that an earlier fault is about to end
            if await self._try_restart(name):
                return
        last_line = self._read_last_line(name)
        problem = f"{name} did not come back after a restart" + (f'; its last log line: "{last_line}"' if last_line else "")
        raise LostError(problem, way_out=f"read `{self._describe_log(name)}`")

    async def _try_restart(self, name: str) -> bool:
        before = self._states[name]
        ports = {port for port in before["ports"] if port < FIRST_EPHEMERAL_PORT}
        await self._bring_back(name, sorted(ports))
        deadline = Deadline(START_TIMEOUT_S)
        reconnect = None
        while (state := (await self.call("refresh")).get(name)) and state["running"] and deadline.left():
            if ports <= set(state["ports"]):
                # A server connects when it gets a request. A worker has no port, and is back when it has connected to something.
                reconnect = reconnect or Deadline(RECONNECT_TIMEOUT_S)
                if ports or state["uses"] or not (before["uses"] or before["was_connected"]) or not reconnect.left():
                    return True
            await asyncio.sleep(POLL_S)
        if state and state["running"]:
            raise LostError(
                f"{name} did not listen again within {deadline.limit_s:g} s of a restart", way_out=f"read `{self._describe_log(name)}`"
            )
        return False

    async def restart_exited(self) -> list[str]:
        """Bring back the containers that have exited by themselves, and return their names."""
        states = await self.call("refresh")
        self._states |= {name: state for name, state in states.items() if state["running"]}
        exited = [name for name, state in states.items() if not state["running"]]
        for name in exited:
            await self._note_exit(name)
            await self.restart(name)
        return exited

    async def wait_for_workers(self) -> None:
        """Wait until the containers that serve no port, and whose connections the relay's start has reset, are connected again."""
        deadline = Deadline(RECONNECT_TIMEOUT_S / 2, fixed=True)  # one that connects only when it has work never will
        while deadline.left():
            await self.restart_exited()
            if all(state["uses"] or state["ports"] or not state["was_connected"] for state in self._states.values()):
                return
            await asyncio.sleep(2 * POLL_S)

    def has_volumes(self, service: str) -> bool:
        """Return True if a service has a volume or a mounted folder."""
        return bool(self.containers[self._list_containers(service)[0]].volumes)

    def is_among(self, service: str, names: Collection[str]) -> bool:
        """Return True if a step that names one of `names` may reach this service."""
        return service in names

    def _choose_container(self, service: str) -> str:
        names = self._list_containers(service)
        return names[next(self._turns[service]) % len(names)]

    def _list_containers(self, service: str) -> list[str]:
        if not (names := [name for name, each in self._services.items() if each == service]):
            if down := next((each for each in self.left_out if service in each.also), None):
                raise StepError(
                    f"needs the service {service}, which is not running ({down.why})", f"read `{self._describe_log(down.name)}`"
                )
            raise StepError(
                f"names the service {service}, which does not run in this project", suggest(service, list(self.count_services()))
            )
        return names
