"""The cluster protocol: a cluster starts nodes, connects to them, injects faults through its fault backend, and cleans up.

Local namespaces, Docker and ssh hosts all have this interface, so targets, faults and runs do not depend on where nodes run. A cluster
builds and starts nodes from the target's `Recipe` and `Service`, and injects faults through the fault agent, a helper process next to the
nodes. The controller is the machine on which Splitbrain runs. An attached cluster consists of existing containers that Splitbrain did not
start. In relay mode, traffic between nodes passes through a relay of the cluster, which blocks and degrades links in place of the agent.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping, Sequence, Set
from contextlib import AbstractAsyncContextManager, AbstractContextManager, nullcontext
from pathlib import Path
from types import MappingProxyType
from typing import Any, ClassVar, Literal, NamedTuple, Protocol

import msgspec

from splitbrain.harness.core.errors import SetupError
from splitbrain.harness.core.events.base import Emit
from splitbrain.harness.core.events.cluster import Basis, ClusterDescribed
from splitbrain.harness.core.events.faults import Mechanism
from splitbrain.harness.core.protocols.addresses import AddressMover
from splitbrain.harness.core.protocols.applying import Applier
from splitbrain.harness.core.protocols.containers import Container
from splitbrain.harness.core.protocols.copies import Copy, CopySource
from splitbrain.harness.core.protocols.entry_point import EntryPoint
from splitbrain.harness.core.protocols.fault_backend import FaultPlane, Pair
from splitbrain.harness.core.protocols.node_changes import NodeEditor
from splitbrain.harness.core.protocols.optional import Defaults
from splitbrain.harness.core.protocols.recreation import Recreator
from splitbrain.harness.core.protocols.restarts import Restarter
from splitbrain.harness.core.protocols.site import Node
from splitbrain.harness.core.protocols.target import Target
from splitbrain.harness.core.settings import defaults

Say = Callable[[str], None]  # prints a line for the user
EMPTY_ENV: Mapping[str, str] = MappingProxyType({})


class Attach(msgspec.Struct, frozen=True):
    """Selects what to attach to: containers, by compose project (and services), labels (all must match) or name; or servers, by URL.

    With `context` and `namespace` it selects pods; `services` are then workloads or pods, and labels are selectors. `origin` is the API
    server's URL and the namespace's UID that a stored run was made on, each "" if any will do.

    With `source` it selects a disposable copy. While that is running, `copy` describes it and `compose` is its project.
    """

    compose: str = ""
    services: tuple[str, ...] = ()
    label: str | tuple[str, ...] = ""
    containers: tuple[str, ...] = ()
    urls: tuple[str, ...] = ()  # without credentials
    context: str = ""
    namespace: str = ""
    agent_image: str = ""
    agent_namespace: str = ""
    origin: tuple[str, str] = ("", "")
    source: CopySource = CopySource()
    copy: Copy | None = None

    @property
    def labels(self) -> tuple[str, ...]:
        """The labels, each key or key=value."""
        return (self.label,) if isinstance(self.label, str) else self.label

    @property
    def is_borrowed(self) -> bool:
        """Whether it selects a system that outlives the run, and so must be left as it was found."""
        return bool(self) and not self.source and self.copy is None

    def __bool__(self) -> bool:
        return bool(self.compose or self.source or self.label or self.containers or self.urls or self.namespace)


class ExcludedContainer(NamedTuple):
    """A container of an attached project that is not a node, so faults do not affect it.

    `name` is its owner's name for it, `why` the reason for the exclusion, and `also` its other names, beginning with its service.
    If it is down although it should run, `down_with` has its image with each path at which it mounts a named volume or a host folder.
    `state` is set for one that was selected, but does not run.
    """

    name: str
    why: str
    also: tuple[str, ...] = ()
    down_with: tuple[tuple[str, str], ...] = ()
    state: Literal["", "down", "finished"] = ""


class Ssh(msgspec.Struct, frozen=True):
    """The connection settings of an ssh cluster, from the options `--ssh-…`. `password` is `env:NAME`, never the password itself."""

    hosts: tuple[str, ...] = ()
    user: str = ""
    key: str = ""
    jump: str = ""
    password: str = ""
    accept_new: bool = False

    def __bool__(self) -> bool:
        return bool(self.hosts)


class Caps(NamedTuple):
    """The limits on the clients of a run by URL: open connections, megabytes sent and received, and connections to one server (0: any)."""

    connections: int = defaults.MAX_CONNECTIONS
    megabytes: float = defaults.MAX_TRAFFIC_MB
    per_server: int = 0


class ClusterSpec(NamedTuple):
    """Everything needed to create a cluster."""

    target: Target
    options: Mapping[str, Any]
    nodes: Sequence[Node]  # empty when attaching: the cluster finds them
    run_id: str  # short, [a-z0-9]; part of every name and label that the cluster creates
    logs: Path  # logs/<node>/service.log here, each line with the controller's arrival time
    work: Path  # temporary folder of this run on the controller
    emit: Emit
    say: Say
    attach: Attach = Attach()
    offline: bool = False
    owner_pid: int = 0  # the harness's pid, put in labels: `heal` skips runs whose owner is alive
    ssh: Ssh = Ssh()
    keep_data: bool = False  # keep the clients' data in an attached system
    needs: frozenset[str] = frozenset()  # effects that the plan's faults need, such as a separate disk for each node
    caps: Caps = Caps()
    via: str = ""  # SERVICE[:PORT] of the entry point for the load
    application: Target | None = None  # in front of `target`; it is then the entry point
    last_run_ended: float = 0.0  # as in `Admission`


class Status(NamedTuple):
    """The state of a node's service."""

    running: bool
    pids: Sequence[int] = ()  # in the fault agent's pid namespace
    exit_code: int | None = None
    detail: str = ""
    notes: Mapping[str, Any] = {}  # additional evidence that the service was started


class Completed(NamedTuple):
    """The exit code and output of a finished command."""

    code: int
    stdout: str
    stderr: str


class SdkOutput(NamedTuple):
    """A part of what a node's programs wrote through an Antithesis SDK.

    nodes       the node; several if they share the file
    piece       its bytes and their place, as in `sdk_output.py`
    is_earlier  it was written before the run began
    """

    nodes: tuple[str, ...]
    piece: Mapping[str, Any]
    is_earlier: bool = False


class Diagnosis(NamedTuple):
    """One line of `splitbrain doctor`: `what` was checked, whether it is `good`, an explanation (`says`) and a fix (`mend`)."""

    what: str
    good: bool
    says: str
    mend: str = ""


class CopyHost(Protocol):
    """Starts and inspects the copies of Compose projects in place of Docker, as the simulated cluster of the tests does."""

    def open_copy(self, source: CopySource) -> AbstractContextManager[Copy]:
        """Start a copy, which lasts as long as the block. Its `host` must name this cluster."""
        ...

    def open_project(self, copy: Copy) -> AbstractAsyncContextManager[Any]:
        """Open the copy for a survey. The result has the members `nodes`, `left_out`, `seen` and `site` of Docker's `Project`."""
        ...


class ClusterDefaults(Defaults, Protocol):
    """The optional members of a `Cluster`. The defaults describe one that starts its own nodes, each with a network of its own."""

    holds: ClassVar[bool] = False  # its nodes end with the command, so --keep must keep the command running
    traces_calls: ClassVar[bool] = False  # it supports crash points
    client_links: ClassVar[bool] = False  # faults on links affect those between clients and nodes
    copy_host: ClassVar[CopyHost | None] = None
    left_out: Sequence[ExcludedContainer] = ()
    apart: Mapping[str, str] = MappingProxyType({})  # nodes that are not members of the target -> the reason
    fragile: Collection[str] = ()  # services outside the target that random faults must not stop
    together: Sequence[Sequence[str]] = ()  # the groups of nodes that share a network or pid namespace
    linkless: Collection[str] = ()  # nodes without network links of their own, which therefore cannot be partitioned
    entry_point: EntryPoint | None = None  # what `ClusterSpec.via` names
    command_variables: Mapping[str, str] = EMPTY_ENV  # what a user's command on the controller needs to address this cluster
    former_nodes: Sequence[Node] = ()  # those that were removed during the run, and so are no longer in `nodes`
    recreator: Recreator | None = None  # only a disposable copy has one
    applier: Applier | None = None  # only a copy with a pending change has one
    editor: NodeEditor | None = None  # only a disposable copy has one
    mover: AddressMover | None = None  # likewise
    restarter: Restarter | None = None  # only containers that a run has attached to have restart policies
    is_hurried: bool = False  # set by an interrupted run on a copy: `down` then waits for nothing to recover
    needs_tidying: bool = True  # cleared by an attached run that ends before its first write
    needs_application_tidying: bool = False  # set before the first write through `ClusterSpec.application`
    serves: Mapping[str, bool] = MappingProxyType({})  # set by an attached run: whether each node was serving at the end

    @classmethod
    def heal_named_run(cls, run_id: str, even_if_live: bool, say: Say) -> tuple[int, int]:
        """Like `heal_leftovers`, for `splitbrain heal RUN`. Unlike in `heal_run`, the run may be alive, or not be this cluster's."""
        raise SetupError("this kind of cluster cannot heal a single run")

    @classmethod
    def heal_named_runs(cls, run_ids: Collection[str], even_if_live: bool, say: Say) -> tuple[int, int]:
        """Like `heal_named_run`, for all runs and copies of one command. Override it if their order matters, or a search is slow."""
        counts = [cls.heal_named_run(run_id, even_if_live, say) for run_id in sorted(run_ids)]
        return sum(removed for removed, _ in counts), sum(failed for _, failed in counts)

    @classmethod
    def heal_run(cls, run_id: str, say: Say) -> tuple[int, int]:
        """Like `heal_leftovers`, for one run whose process has crashed."""
        return 0, 0

    @classmethod
    def list_live_runs(cls) -> Sequence[str]:
        """Describe the runs that only `heal --all` ends, each as "run ID ...". It ends none in a cluster that names none."""
        return ()

    @classmethod
    def enclose(cls, main: Callable[[], int]) -> int:
        """Run `main` in this cluster's environment (for the local cluster: its namespaces) and return its exit code.

        This must be called before any event loop or thread is started.
        """
        return main()

    def container(self, node: str) -> str:
        """Return the name of the node's container, or "" if it has none."""
        return ""

    def get_stop_grace_s(self, node: str) -> float | None:
        """Return how long the node's own configuration lets it take to shut down: None if it does not say, negative for no limit."""
        return None

    async def read_containers(self) -> Mapping[str, Container]:
        """Return node -> the facts about its container, if the cluster has attached to containers or pods."""
        return {}

    async def backends(self) -> Sequence[str]:
        """Return the nodes in `apart` that the client-facing nodes connect to."""
        return ()

    async def trace_proxies(self) -> Mapping[str, str]:
        """Return node -> program for the entry point and the proxies to which it has connected."""
        return {}

    async def read_sdk_output(self) -> Sequence[SdkOutput]:
        """Return what the nodes have written through an Antithesis SDK since the last call, or its first part if it is much."""
        return ()

    def follow_changes(self, basis: Basis) -> AbstractAsyncContextManager[None]:
        """Return a context for a user's command. At its end, the cluster follows what the command has done to its nodes."""
        return nullcontext()

    async def allow_exits(self, token: str, nodes: Sequence[str]) -> None:
        """Take note that a fault may end these nodes. Borrowed ones are started again only after such an exit, or after a kill."""
        return

    async def release_addresses(self, nodes: Sequence[str]) -> None:
        """Let these nodes have any address at their next start, and keep that. `addresses.py` says what the calling fault must declare."""
        return

    def retire(self, nodes: Sequence[str]) -> None:
        """Take note of the nodes that do not serve after the final heal."""
        return


class Cluster(ClusterDefaults, Protocol):
    """The cluster of one run. It also serves as the target's `Site`, which documents `address` and the methods after it.

    `up` creates networks and folders and starts the fault agent; `start` starts services. A service that exits by itself is reported as the
    event "unexpected-exit" with the fields node, code and says.
    """

    name: ClassVar[str]
    keeps: ClassVar[bool]  # whether it can stay up after a run
    nodes: Sequence[Node]
    options: Mapping[str, Any]
    run_id: str
    plane: FaultPlane

    def __init__(self, spec: ClusterSpec) -> None: ...

    @classmethod
    def diagnose(cls) -> Sequence[Diagnosis]: ...

    @classmethod
    def prepare(cls, target: Target, offline: bool, say: Say, attach: bool = False) -> None:
        """Fetch and build whatever is missing; do nothing for attached nodes. Raise SetupError with a command that fixes it."""
        ...

    @classmethod
    def heal_leftovers(cls, everyone: bool, say: Say) -> tuple[int, int]:
        """Remove the leftovers of dead runs (with `everyone`: of all runs). Return the counts (removed, failed)."""
        ...

    async def up(self) -> None: ...

    async def start(self, nodes: Sequence[str]) -> None: ...

    async def kill(self, nodes: Sequence[str]) -> None:
        """SIGKILL every process of the nodes' services at once and wait until none is left. Their exits are expected."""
        ...

    async def status(self, node: str) -> Status: ...

    def runs(self, node: str) -> Target:
        """Return the target instance that this node runs."""
        ...

    async def become(self, node: str, target: Target, wiped: bool = False) -> None:
        """Make a stopped node run `target` from its next start on. It keeps its data unless `wiped`."""
        ...

    async def exec(self, node: str, argv: Sequence[str], timeout_s: float = 30.0, env: Mapping[str, str] = EMPTY_ENV) -> Completed:
        """Run a command on the node.

        The command and its children are killed at the time limit (exit code 124), when the task is cancelled, and when the harness exits.
        """
        ...

    async def put(self, node: str, path: str, content: bytes) -> None: ...

    async def get(self, node: str, path: str) -> bytes: ...

    def address(self, node: Node) -> str: ...

    def listen(self, node: Node) -> str: ...

    def endpoint(self, node: Node, port: int) -> tuple[str, int]: ...

    def data(self, node: Node) -> str: ...

    def conf(self, node: Node) -> str: ...

    def program(self, name: str) -> str: ...

    def file(self, name: str) -> str: ...

    def describe(self) -> ClusterDescribed:
        """Return what was created and how to reach it, for events and the report."""
        ...

    async def down(self, keep: bool = False) -> None:
        """Remove everything that `up` created; attached containers stay. With `keep`, leave the cluster up, healed. Idempotent."""
        ...


class NodeLocation(NamedTuple):
    """A node's processes, addresses and files as the fault agent sees them. It is looked up anew for each injection.

    pids       the node's processes; empty when its service is down
    netns      the path of its network namespace ("" in relay mode)
    addresses  (network id, address) of every interface, v4 and v6; a network id names the bridge that both ends share
    bridges    network id -> name of the bridge's interface in the agent's network namespace
    root       the node's root folder as the agent sees it ("/proc/PID/root" for a container; "" if they share it)
    data       the node's data folder as the node sees it; "" if unknown
    disk       the mount point of the node's separate file system as the node sees it; "" if it has none
    device     the block device of that file system, such as /dev/loop3
    mounts     True if the cluster mounts that file system at each start of the node (Docker)
    not_its    why its links are shared and must not be broken (it uses its host's network); "" if they are its own
    mates      nodes that share its network and addresses, so that faults on its links affect them too
    besides    other containers that share its network, by their owner's names
    published  (address, protocol, port) of the host that lead to it; the address is "" if the agent cannot know it (Docker Desktop)
    disks      in a Compose copy, instead of `disk` and `device`: mount point -> device for each disk that is the node's alone
    no_disk    mount point -> why that writable mount is not among `disks`
    lost_address  it is down, and a stranger may take its address, which no fault may affect
    """

    pids: Sequence[int]
    netns: str
    addresses: Sequence[tuple[str, str]]
    bridges: Mapping[str, str] = {}
    root: str = ""
    data: str = ""
    disk: str = ""
    device: str = ""
    mounts: bool = False
    not_its: str = ""
    mates: Sequence[str] = ()
    besides: Sequence[str] = ()
    published: Sequence[tuple[str, str, int]] = ()
    disks: Mapping[str, str] | None = None
    no_disk: Mapping[str, str] = {}
    lost_address: bool = False


class LinkDefaults(Defaults, Protocol):
    """The optional members of a `LinkController`."""

    lossy: ClassVar[bool] = False  # it can drop messages ("loss" in `worsen`)
    silent: bool = False  # it carries all traffic between nodes and they have sent none, so that every partition is complete

    async def find_bypasses(self, pairs: Sequence[Pair], pids: Mapping[str, Sequence[int]]) -> Mapping[Pair, str]:
        """Return pair -> how its traffic can avoid the controller at present, given the pids of the nodes' services."""
        return {}


class LinkController(LinkDefaults, Protocol):
    """A cluster's own way to block and degrade links, for when the fault agent cannot (relay mode)."""

    mechanism: str

    # Replaces the whole set of blocked links.
    async def set_cut(self, pairs: Sequence[tuple[str, str]]) -> None: ...

    async def dropped(self) -> Mapping[tuple[str, str], int]:
        """Return, for each ordered pair, the bytes or connections held back since its link was blocked."""
        ...

    async def probe(self, src: str, dst: str) -> bool:
        """Return whether a probe from src reaches dst."""
        ...

    async def measure(self, src: str, dst: str, size: int, limit_s: float) -> float | None:
        """Return the seconds that a probe of this size takes from src to dst, or None if it does not arrive within limit_s."""
        ...

    async def worsen(self, pairs: Mapping[tuple[str, str], Mapping[str, float]]) -> None:
        """Replace the set of degraded links. Each pair has the settings delay_ms, jitter_ms and rate_kbit."""
        ...

    async def worsened(self) -> Mapping[tuple[str, str], int]:
        """Return, for each ordered pair, the bytes that were delayed or throttled so far."""
        ...

    async def reset(self, pairs: Sequence[tuple[str, str]]) -> int:
        """Reset all open connections between these nodes and return how many there were."""
        ...


class HostDefaults(Defaults, Protocol):
    """The optional members of an `AgentHost`. The defaults describe nodes that belong to the run alone, with one agent for all."""

    traces_calls: ClassVar[bool] = False  # it supports crash points
    lacks: Mapping[str, str] = MappingProxyType({})  # effect -> why its nodes do not support it
    volumes: Mapping[str, Any] | None = None  # the result of creating the nodes' file systems, if any were needed; see volumes.py
    record: str | None = None  # the folder in which original values are recorded (shared_record.py), if not the machine's
    shared: bool = False  # other runs may use the same nodes
    finished: Set[str] = frozenset()  # completed jobs, which are not started again

    def agent_link(self) -> Any:
        """Return a new `AgentLink` if the cluster needs its own kind, such as one to an agent on each host."""
        return None

    def offers(self) -> Sequence[Mechanism]:
        """Return the mechanisms that the cluster implements itself, such as "version" and "membership"."""
        return ()

    def container(self, node: str) -> str:
        """Return the name by which all runs know this node, or "" if no other run can use it."""
        return ""

    def fall_with(self, nodes: Sequence[str]) -> tuple[Mapping[str, str], Mapping[str, str]]:
        """Return the other nodes, and the other containers, that stop with these nodes, each with the reason."""
        return {}, {}

    def explain_ban(self, effect: str) -> str:
        """Return why this effect must not be injected, whatever mechanism there is for it; "" if it may."""
        return ""

    async def allow_exits(self, token: str, nodes: Sequence[str]) -> None:
        """Take note that a fault may end these nodes, until `end_exits`."""
        return

    async def end_exits(self, token: str) -> None:
        """Take note that a fault is undone."""
        return

    async def whose(self, nodes: Sequence[str]) -> Mapping[str, Any]:
        """Return node -> its folders (ownership.py), if they may belong to someone else."""
        return {}

    async def note_damage(self, files: Mapping[str, Sequence[str]]) -> None:
        """Record node -> the files that a fault damaged, if they outlast the run."""
        return


class AgentHost(HostDefaults, Protocol):
    """What the agent-based fault backend needs from a cluster."""

    run_id: str
    nodes: Sequence[Node]
    links: LinkController | None

    def agent_argv(self) -> Sequence[str]:
        """Return the command that connects the controller to the agent through stdin and stdout (JSON lines)."""
        ...

    async def place(self, node: str) -> NodeLocation: ...

    async def kill(self, nodes: Sequence[str]) -> None: ...

    async def stop(self, nodes: Sequence[str], limit_s: float) -> Sequence[str]:
        """Send SIGTERM to the services, and return those that had to be killed after limit_s. These exits are expected."""
        ...

    async def start(self, nodes: Sequence[str]) -> None: ...

    async def status(self, node: str) -> Status: ...
