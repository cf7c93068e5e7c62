"""Facts about a container as seen from outside, and about the system that a target detects in it.

Users name a project, not a system, so each target detects its own programs. Detection goes by running processes, because an image can have
any name. These types are plain data, so that detection can be tested with recorded containers.
"""

from __future__ import annotations

import os.path
from collections.abc import Mapping, Sequence
from datetime import datetime
from enum import IntEnum
from typing import Any, NamedTuple

import msgspec

from splitbrain.harness.core.records.coordination import Coordination
from splitbrain.harness.core.util.emulators import strip_emulator
from splitbrain.harness.core.util.shell_words import SHELL_SCRIPT_FLAG, expand_variables, split_script

DEFAULT_FAULTS = ("partition", "pause", "kill")  # what a survey usually suggests
SPLIT_TROUBLE = "each claim to be the primary of the same cluster"  # how a survey's `trouble` ends if nothing else is wrong
RECENT_START_S = 300.0  # a server that has been silent for longer since its start is not waited for


class Launch(NamedTuple):
    """How a container starts: its entry point and arguments as one list, and its environment."""

    command: tuple[str, ...]
    env: Mapping[str, str]


class Container(msgspec.Struct, frozen=True, kw_only=True):
    """A container, inspected without changing it.

    name       the name by which its owner knows it; `service` is its service in a compose project
    command    entry point and arguments, as one list
    processes  the argv of each process in it, or the title of a process that sets its own; without the words of an emulator
    ports      TCP ports that its processes listen on
    files      path -> content of the small configuration files that its processes' arguments name
    networks   network name -> its address there
    volumes    the paths at which volumes and host folders are mounted
    state      running, exited, ...; `health` is the result of its health check, "" without one
    has_restart_policy  Docker starts it again after a crash
    no_restart why it would not come back after a kill; "" if its settings give no such reason
    on_restart one sentence for each thing that a restart changes for its owner
    sidecars   the other containers of its pod
    logs       the command that shows its log, if that is not `docker logs NAME`
    started    when it was last started, as Unix time; 0 if that is unknown
    calls      the names of the containers to which it had a connection; only Docker tells this
    host_names its host name and its aliases in networks; only Docker tells these
    data_folders  the folders in which its processes are seen to write data, whatever program they run
    open_data_files  those of their files that are open for writing; only Docker tells these
    database_files  those of its open or changed files that are an embedded database, such as SQLite's; only Docker tells these
    generated_host_name  its host name, if Docker has made that up; a new container then gets another
    names_data_by_host  the path of one of its `open_data_files` has that name
    hides_files  its files could not be listed, so `data_folders` may lack some
    mounts     mount point -> "" if a restart keeps its files, or else what it is: "a tmpfs, which a restart empties"
    mount_sources  each of `volumes` -> the volume's name, or the path on the host; only Docker tells these
    host_places  the point of each writable volume or bind mount -> a path that is equal for all mounts of the same folder on the host
    uninspected_sharers  such a point -> other running containers of its image that write to the same source, each with its own point
    health_watcher  what may restart it once it seems unhealthy, such as "a liveness probe"; "" if nothing was found
    memory_limit  the bytes of memory that it may use; 0 if it has no limit. Only Docker tells this
    secrets    path -> content of its Compose secrets, and of the files that its command reads with `$(cat …)`
    has_fixed_address  its configuration sets its address on every network; only Docker tells this
    first_process  the argv of its PID 1, unless it shares another's processes; only Docker tells this
    health_command  the command of its health check, with the shell that runs it; only Docker tells this
    called_ports  another container's name -> those of its own `ports` to which that is connected; only Docker tells this
    """

    name: str
    service: str = ""
    image: str = ""
    command: tuple[str, ...] = ()
    processes: tuple[tuple[str, ...], ...] = ()
    ports: tuple[int, ...] = ()
    env: Mapping[str, str] = {}
    files: Mapping[str, str] = {}
    networks: Mapping[str, str] = {}
    volumes: tuple[str, ...] = ()
    state: str = "running"
    health: str = ""
    has_restart_policy: bool = False
    no_restart: str = ""
    on_restart: tuple[str, ...] = ()
    sidecars: tuple[Container, ...] = ()
    logs: str = ""
    started: float = 0.0
    calls: tuple[str, ...] = ()
    host_names: tuple[str, ...] = ()
    data_folders: tuple[str, ...] = ()
    hides_files: bool = False
    names_data_by_host: bool = False
    mounts: Mapping[str, str] = {}
    mount_sources: Mapping[str, str] = {}
    health_watcher: str = ""
    memory_limit: int = 0
    has_fixed_address: bool = False
    secrets: Mapping[str, str] = {}
    open_data_files: tuple[str, ...] = ()
    generated_host_name: str = ""
    host_places: Mapping[str, str] = {}
    uninspected_sharers: Mapping[str, Mapping[str, str]] = {}
    database_files: tuple[str, ...] = ()
    first_process: tuple[str, ...] = ()
    health_command: tuple[str, ...] = ()
    called_ports: Mapping[str, tuple[int, ...]] = {}

    def __post_init__(self) -> None:
        msgspec.structs.force_setattr(self, "processes", tuple(map(strip_emulator, self.processes)))

    def process(self, *programs: str) -> tuple[str, ...] | None:
        """Return the argv of the first process that runs one of these programs, or None."""
        return next((argv for argv in self.processes if argv and os.path.basename(argv[0]) in programs), None)

    def words(self) -> list[str]:
        """Return the words of its command. A script passed to `sh -c` is split too, with environment variables expanded."""
        words: list[str] = []
        for previous, word in zip(["", *self.command], self.command, strict=False):
            words += self.split(word) if SHELL_SCRIPT_FLAG.fullmatch(previous) else [word]
        return words

    def filled(self, text: str) -> str:
        """Expand $NAME and ${NAME:-default} in a text, using the container's environment."""
        return expand_variables(text, self.env)

    def split(self, text: str) -> list[str]:
        """Split a shell command into words, with environment variables and `$(cat FILE)` expanded."""
        return split_script(text, self.env, self.secrets)


class LoginRank(IntEnum):
    """How good a choice a login is. Those of all containers of a system are tried in this order."""

    PREFERRED = 0  # what the server is set up with, for its main account
    POSSIBLE = 1  # one with fewer rights, or one that may be meant for a client in the container
    LAST_RESORT = 2


class OfferedLogin(NamedTuple):
    """A login that was found in a container.

    options  the target's options that make it up, such as user, password and the database to which it is limited
    port     the name of the port at which it is valid
    nodes    those that offer it; filled in by the harness
    """

    options: Mapping[str, str]
    rank: LoginRank = LoginRank.PREFERRED
    port: str = "client"
    nodes: tuple[str, ...] = ()

    @staticmethod
    def is_account(option: str) -> bool:
        """Return whether this option of a login names the user."""
        return option.endswith("user")

    @staticmethod
    def is_secret(option: str) -> bool:
        """Return whether this option of a login is its secret."""
        return option.endswith(("password", "token"))

    @property
    def account(self) -> str:
        """The user's name, or "" for the default."""
        return next((value for name, value in self.options.items() if self.is_account(name)), "")

    @property
    def has_secret(self) -> bool:
        """Whether it has a password or a token."""
        return any(value for name, value in self.options.items() if self.is_secret(name))

    @property
    def order(self) -> tuple[LoginRank, bool]:
        """The key for sorting. A login without a secret comes later, since only some servers of a system may accept it."""
        return self.rank, not self.has_secret


class Instance(msgspec.Struct, frozen=True):
    """The part of a target's system that runs in one container.

    system     the product's usual name: Redis, Valkey
    role       primary, replica, sentinel, arbiter, proxy, ...; "" if only the system itself knows (see Survey)
    serves     clients connect to it; instances that do not serve are still nodes, and faults can hit them
    version    "" if it is not visible from outside
    ports      port name (`Target.ports`) -> the port in this container, if it differs
    options    the target's options found in the container, such as user and password; removed before it is stored in a Node
    addresses  the container's addresses on all networks, since a system may refer to a node by any of them; filled in by the caller
    helpers    targets that this system uses internally and that are not tested on their own: Patroni keeps its state in etcd
    logs       the container's `logs`; filled in by the caller
    failover_s the failover time that follows from the container's configuration files, for `survey`; None if they do not tell
    host_names the container's `host_names`, if the system refers to nodes by them
    keeps_connections  the members of one cluster are always connected, so those that are not belong to another
    syncs      whether its command line and files make it sync each write, if the server cannot be asked; None if they do not tell
    member_id  the id by which the system refers to this node, such as a Kafka broker's; "" if its configuration does not tell
    settings   what else the target has read in the container and needs later; it must have no secrets
    is_shared  it is a server of one of the `helpers`, and is a node only if this system uses it, as Kafka may use a ZooKeeper
    early_exits  what it logs before it gives up a start by design -> why it does, as a clause; in Docker, a run then starts it again
    memory_limit  the container's `memory_limit`; filled in by the caller
    logins     for built-in targets: the logins that the container offers, the likeliest first; removed like `options`
    """

    system: str
    role: str = ""
    serves: bool = True
    version: str = ""
    ports: Mapping[str, int] = {}
    options: Mapping[str, Any] = {}
    addresses: tuple[str, ...] = ()
    helpers: tuple[str, ...] = ()
    logs: str = ""
    failover_s: float | None = None
    host_names: tuple[str, ...] = ()
    keeps_connections: bool = False
    syncs: bool | None = None
    member_id: str = ""
    settings: Mapping[str, str] = {}
    is_shared: bool = False
    early_exits: Mapping[str, str] = {}
    memory_limit: int = 0
    logins: tuple[OfferedLogin, ...] = ()

    def __hash__(self) -> int:
        """Hash without the mappings, so that a node with an instance can be a dictionary key."""
        return hash((self.system, self.role, self.serves, self.addresses))


class Survey(NamedTuple):
    """The result of a preflight check: what a running system reports before a run, through queries that change nothing.

    roles       node -> its current role: primary, replica, ...
    versions    node -> the version that it runs
    failover_s  the failover time T derived from the system's settings; None: use the target's default
    holds       a description of the existing data, such as "1204 keys"; "" if there is none
    losing      like `endangered_by`, but by the name of a fault; it also covers the faults that have all of that one's consequences
    trouble     why the system is already broken before any fault; "" if it works
    workload    the workload that suits its configuration; "" for the target's first
    faults      suitable kinds of faults; if it omits partition, pause or kill, so does the default on a running system
    schedule    the most effective schedule of such faults, which `look --details` suggests as a short test; "" if there is none
    warnings    one sentence for each limit that a run may reach (memory, quotas)
    unsafe      why a run's own writes would harm existing data or its replication; if set, no run begins
    way_out     the hint for `unsafe` or `trouble`; "" for the general one
    reaches     one sentence for each other thing that a run's writes reach without harm, such as a replica or a change stream
    hidden      one sentence for each such question that the user's privileges leave open, with the privilege that would answer it
    risk        a lasting harm that could not be ruled out; if set, a run needs the user's consent, in a script too
    free_connections  how many more connections this user may open on the fullest server; None if there is no known limit
    connections_per_client  how many connections one client, or one status query, keeps to one server
    endangered_by  `Consequence` of a fault -> the data that it might destroy; such faults must be requested by name. If there is data,
                damaged files, replaced nodes and skewed clocks count without being listed; "" rules a consequence out
    safe_on_copy  `unsafe` only protects others, and the run itself would work; a disposable copy is then tested all the same
    unsuitable  "kill" or "power" -> why the default must leave that fault out; it can still be named, and a copy's rows play it
    fails_over  False if nothing would replace a failed primary; the default then plays no episodes that wait for that
    may_be_starting  a cause in `unsafe` can end once the whole system has started, so containers that are new are waited for
    retry_s     the longest time that one of its replicas waits between two attempts to reach the primary; 0 if unknown
    is_retrying  the `trouble` is only that replicas have not reached the primary, so they get `retry_s` for their next attempt
    manager     the program that fails over, such as Patroni or Sentinel; "" if there is none, or the servers do that themselves
    absent_members  the hosts, by name or address, that the servers list as members but that are not among the nodes
    data_folders  node -> the folders in which its server says that it keeps data; a node that does not tell is left out
    data_paths  for servers that can share those folders: node -> each file, or folder with a final slash, that it needs for itself ->
                "", or the NAME=VALUE with which it would begin to write that
    stored_hosts  the host names by which the data refers to its own servers, so that a server with another name is no member
    cache       the settings, of all servers, that only a cache has, such as persistence that is switched off; "" if there are none
    without_data  the nodes that look like its servers but store nothing, such as arbiters
    replicas    how many nodes will hold the run's data; 0 if all do. With 1, the rows await no takeover
    without_replica  the nodes that hold data, but are known to get none of the run's; no row takes one of them for a replica
    controller  the node that now chooses the primaries, if it is none itself; an assessment then kills it too
    coordination  for built-in targets: all nodes that choose the primary; the containers of `Instance.helpers` count without being named
    """

    roles: Mapping[str, str] = {}
    versions: Mapping[str, str] = {}
    failover_s: float | None = None
    holds: str = ""
    losing: Mapping[str, str] = {}
    trouble: str = ""
    workload: str = ""
    faults: tuple[str, ...] = ()
    schedule: str = ""
    warnings: tuple[str, ...] = ()
    unsafe: str = ""
    way_out: str = ""
    reaches: tuple[str, ...] = ()
    hidden: tuple[str, ...] = ()
    risk: str = ""
    free_connections: int | None = None
    connections_per_client: int = 1
    endangered_by: Mapping[str, str] = {}
    safe_on_copy: bool = False
    unsuitable: Mapping[str, str] = {}
    fails_over: bool = True
    may_be_starting: bool = False
    manager: str = ""
    absent_members: tuple[str, ...] = ()
    data_folders: Mapping[str, tuple[str, ...]] = {}
    cache: str = ""
    without_data: tuple[str, ...] = ()
    controller: str = ""
    coordination: Coordination = Coordination()
    replicas: int = 0
    without_replica: tuple[str, ...] = ()
    data_paths: Mapping[str, Mapping[str, str]] = {}
    stored_hosts: tuple[str, ...] = ()
    retry_s: float = 0.0
    is_retrying: bool = False


def parse_start_time(text: object) -> float:
    """Return a time as Docker and Kubernetes write it as Unix time, or 0 if there is none."""
    try:
        return max(0.0, datetime.fromisoformat(str(text)).timestamp())
    except (ValueError, OverflowError):
        return 0.0


def find_option_value(words: Sequence[str], *names: str) -> str:
    """Return the value of the last `--name value`, `--name=value` or `-n value` among a command's words, or ""."""
    last_value = ""
    for word, following in zip(words, [*words[1:], ""]):
        name, equals, value = word.partition("=")
        if name in names:
            last_value = value if equals else following
    return last_value
