"""Where a project's services run if it has several Docker hosts. A copy runs on one Engine, and only models those."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Literal

import msgspec

HOST_LABEL = "splitbrain.host"
STACK, COMPOSE = "stack", "compose"  # the values of --read-as
RESCHEDULE, STOP_FIRST, START_FIRST = "reschedule", "stop-first", "start-first"  # how Swarm replaces a task
WEAK_HOST_STEP = "weak-host"  # the name of the step that takes a `WeakHost` away
RESCHEDULE_S = 15.0  # about the least that Swarm needs to replace the task of a lost host
NO_HOSTS = f"nothing says which services share a host, as the label {HOST_LABEL} would"
NO_STACK = "it is no Swarm stack"
# What a task finds at a mount point. "local": the same files, but only on the same host. "shared": the same files on any host.
# "unknown": one of these two. "new": nothing, since each task gets a volume of its own.
Storage = Literal["local", "shared", "unknown", "new"]


class Update(msgspec.Struct, frozen=True, omit_defaults=True):
    """A service's `update_config`. A `parallelism` of 0 means all tasks. `is_exclusive` says that no host can run two of them."""

    order: str = STOP_FIRST
    parallelism: int = 1
    delay_s: float = 0.0
    is_exclusive: bool = False


class Placement(msgspec.Struct, frozen=True, omit_defaults=True):
    """What a project's file says about one service of its copy.

    service      its name in the file; the copy may have a service for each task
    host         the host to which it is tied, or ""
    is_by_label  that host is only known as one with a certain node label, which several may have
    constraints  as in the file
    mounts       mount point -> what a task finds there
    has_service_address  its name leads to a load balancer's address, and not to its tasks
    has_task_address     others may know its tasks' addresses all the same
    may_share_volume     it is one of several replicas, which use one volume if they meet on a host
    max_restarts         after so many since the service's last update, Swarm leaves a task down; 0 for no such limit
    """

    service: str
    host: str = ""
    is_by_label: bool = False
    constraints: tuple[str, ...] = ()
    mounts: dict[str, Storage] = {}
    has_service_address: bool = False
    has_task_address: bool = False
    may_share_volume: bool = False
    update: Update = Update()
    max_restarts: int = 0


class Hosting(msgspec.Struct, frozen=True, omit_defaults=True):
    """The placements of a copy's services, and the number of hosts if the user has given it. It is false if a file says nothing."""

    is_stack: bool = False
    count: int = 0
    placements: dict[str, Placement] = {}

    def __bool__(self) -> bool:
        return bool(self.placements)

    def expand(self, services: Iterable[str]) -> tuple[str, ...]:
        """Return the copy's services for these of the file. Any other name stays as it is."""
        tasks = {service: [name for name, each in self.placements.items() if each.service == service] for service in services}
        return tuple(name for service, names in tasks.items() for name in names or [service])


class SharedHost(msgspec.Struct, frozen=True, omit_defaults=True):
    """A host with all its `containers`. `servers` hold the tested system's data, and `nodes` are those that a fault can select."""

    name: str
    containers: tuple[str, ...]
    servers: tuple[str, ...]
    nodes: tuple[str, ...]

    @property
    def title(self) -> str:
        """Its name in a sentence. One that is known only by a node label or a role has a description already."""
        return self.name if self.name.startswith("the ") else f"the host {self.name}"


class WeakHost(msgspec.Struct, frozen=True):
    """A host without which no failover may be possible, since it has these `services`, out of a `total` of their kind.

    "coordinators" choose the primary, "members" do so themselves, and "servers" could replace it.
    """

    host: SharedHost
    kind: Literal["coordinators", "members", "servers"]
    services: tuple[str, ...]
    total: int


class Task(msgspec.Struct, frozen=True, omit_defaults=True):
    """A server of a stack. `storage` holds its data, and `points` has what it finds at each of its writable mount points."""

    container: str
    placement: Placement
    storage: Storage
    points: dict[str, Storage] = {}
    is_primary: bool = False
    has_health_check: bool = False

    @property
    def may_lose_volume(self) -> bool:
        """Whether Swarm may start it where its data certainly is not."""
        return not self.placement.host and self.storage in ("local", "new")


class HostLayout(msgspec.Struct, frozen=True, omit_defaults=True):
    """How one system lies on the hosts.

    count         the number of hosts, if the user has given it
    assumption    what is assumed about them, as a clause; "" if the project says nothing about hosts
    no_host       why no host can fail, or ""
    primary_host  that of a primary, if one is tied to a host
    is_spread     some of the system's containers are on other hosts than that
    no_task       why it has no `tasks`
    tasks         in a stack: the system's servers, with the primaries first
    behind_address  in a stack: the services that monitors know, or that know each other, by a service address
    origins       each service of the copy that stands for one task -> its service in the file
    """

    count: int = 0
    assumption: str = ""
    no_host: str = NO_HOSTS
    primary_host: SharedHost | None = None
    weak_host: WeakHost | None = None
    is_spread: bool = False
    no_task: str = NO_STACK
    tasks: tuple[Task, ...] = ()
    behind_address: tuple[str, ...] = ()
    origins: dict[str, str] = {}

    def is_address_kept(self) -> bool:
        """Return whether the primary is called only at a service address, which outlasts its tasks. Monitors learn a task's own."""
        placements = [task.placement for task in self.list_leading_tasks()]
        is_called_by_service = all(each.has_service_address and not each.has_task_address for each in placements)
        return bool(placements) and is_called_by_service and not self.behind_address

    def list_leading_tasks(self) -> list[Task]:
        """Return the primaries' tasks. Without a known primary, any server stands in."""
        return [task for task in self.tasks if task.is_primary] or list(self.tasks)

    def find_movable_task(self) -> Task | None:
        """Return the task that the row `reschedule` moves, if there is one."""
        return next((task for task in self.list_leading_tasks() if task.may_lose_volume), None)

    def list_updated_tasks(self) -> list[Task]:
        """Return those of the service that the row `update` replaces."""
        services = [task.placement.service for task in self.list_leading_tasks()][:1]
        return sorted((task for task in self.tasks if task.placement.service in services), key=lambda task: task.container)
