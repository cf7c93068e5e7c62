"""What the faults `host_restart` and `process_crash` need of a cluster whose containers have restart policies."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import NamedTuple, Protocol

from splitbrain.harness.core.records.absences import Restarts
from splitbrain.harness.core.records.restarts import Boot, Host, HostedContainer, RestartPolicy

HOST_RESTART_EFFECT, PROCESS_CRASH_EFFECT = "host-restart", "process-crash"
ONLY_ON_COPY = "it stops the whole project, so it needs a copy: --compose FILE"
NO_POLICIES = "only the containers of a Compose project have restart policies"
MAX_GRACE_S = 90.0  # for a container to exit at a shutdown; by default, systemd waits no longer for the Engine


class Sighting(NamedTuple):
    """The present state of a container. If it neither runs nor `is_restarting`, nothing will start it.

    is_ready  it runs, and listens on one of its former ports if it had any
    started   identifies its last start
    code      that of its last exit
    has_listened  it had a port before the shutdown
    """

    is_running: bool
    is_restarting: bool = False
    is_ready: bool = False
    started: str = ""
    code: int = 0
    policy: RestartPolicy = RestartPolicy()
    has_listened: bool = False
    addresses: tuple[str, ...] = ()

    @property
    def is_down(self) -> bool:
        """Whether it stays down unless somebody starts it."""
        return not self.is_running and not self.is_restarting

    @property
    def is_left_to_swarm(self) -> bool:
        """Whether it is down only in the copy: it has exited with 0, and Swarm would try again."""
        return self.is_down and self.code == 0 and self.policy.is_after_any_exit and self.policy.restarts_after(0)

    def is_finished_job(self, container: HostedContainer) -> bool:
        """Return whether it has ended as a job does that was still running before: without an error, and without ever having a port."""
        return self.is_down and self.code == 0 and not self.has_listened and not container.is_tested


class Restarter(Protocol):
    """Ends and starts containers as their host would. Containers are given by their names, and `token` is the fault's id."""

    async def describe_host(self) -> Host:
        """Return the containers that are running now. On a running project, these are only the tested ones."""
        ...

    async def note_ports(self, names: Sequence[str]) -> None:
        """Remember on which ports these listen, to tell later whether they are ready."""
        ...

    async def kill(self, token: str, names: Sequence[str]) -> None:
        """Send SIGKILL to these containers at once. They stay down."""
        ...

    async def read_last_words(self, name: str) -> str:
        """Return the line with which a container has ended, with secrets masked; "" if there is none."""
        ...

    async def shut_down(self, token: str, names: Sequence[str]) -> None:
        """Stop these containers at once, each with its own signal and grace period, and without Compose's hooks."""
        ...

    async def boot(self, token: str, names: Sequence[str]) -> Mapping[str, str]:
        """Start these at once, at whichever addresses they get. Return name -> why the Engine refused to start it."""
        ...

    async def start_by_hand(self, token: str, names: Sequence[str]) -> None:
        """Start these as their owner would. After `kill`, they get their former addresses."""
        ...

    async def observe(self, names: Sequence[str]) -> Mapping[str, Sighting]:
        """Return the state of each."""
        ...

    async def restart(self, token: str, names: Sequence[str]) -> None:
        """Stop these at once, and start them again, as `docker restart` does."""
        ...

    def record_restarts(self, restarts: Restarts) -> None:
        """Emit the event `restarted-meanwhile`."""
        ...

    async def crash(self, token: str, name: str) -> str:
        """Kill a node's first process behind the Engine's back, so that its policy acts. Return "", or why that failed."""
        ...

    def record_boot(self, boot: Boot) -> None:
        """Emit the event `boot`."""
        ...
