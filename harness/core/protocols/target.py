"""The target protocol: what the nodes of the system under test run, independent of the cluster.

The target defines *what* runs: command line, files, ports, what to install, when a node is ready, and its clients. The cluster decides
*where*. They share only three types: the target gives the cluster a `Recipe` (what to install) and a `Service` (what to start), and gets a
`Site` (addresses and paths). All paths in a `Service` must come from the `Site`, never from the local machine.
"""

from __future__ import annotations

import copy
from collections.abc import Callable, Mapping, Sequence
from typing import Any, ClassVar, Protocol

from splitbrain.harness.core.errors import Unsupported, UsageError
from splitbrain.harness.core.protocols.capabilities import Client
from splitbrain.harness.core.protocols.checker_spec import CheckerSpec
from splitbrain.harness.core.protocols.containers import Container, Instance, Survey
from splitbrain.harness.core.protocols.full_disk import FullDiskActions
from splitbrain.harness.core.protocols.log_recycling import Recycling
from splitbrain.harness.core.protocols.promise import TRANSACTIONS, Promise, select_promise
from splitbrain.harness.core.protocols.recipe import Recipe, Service
from splitbrain.harness.core.protocols.shards import Shard
from splitbrain.harness.core.protocols.site import Access, Node, Site
from splitbrain.harness.core.protocols.snapshots import SnapshotLogs
from splitbrain.harness.core.protocols.status import StatusInvariant
from splitbrain.harness.core.protocols.target_records import Limitations, PlannedLoad, RunFacts, SettingsReport
from splitbrain.harness.core.settings.durations import AssumedSeconds
from splitbrain.harness.core.settings.options import Option
from splitbrain.harness.core.settings.urls import Server, Url
from splitbrain.harness.core.verdicts.fixes import Risk

Leaders = Sequence[str] | Mapping[Any, str | Sequence[str] | None]  # what `Target.primaries` returns


def node_names(count: int) -> list[str]:
    """Return the default node names n1, n2, ..."""
    return [f"n{i + 1}" for i in range(count)]


class Membership(Protocol):
    """How nodes leave and join a target's cluster, for the fault `membership`. There is one change at a time.

    Every call is sent to one node (`access`). Raising `Definite` means that nothing changed. After any other error the outcome is unknown,
    and `view` decides.

    If a new node must itself be told to join, add `introduce(access, member)`. It is sent to that node once it has been started, with
    the `Node` of a member, and is repeated until it raises no error.
    """

    async def view(self, access: Access) -> Sequence[str] | None:
        """Return the names of the members that this node knows, including joining ones; None if it does not respond."""
        ...

    async def leave(self, access: Access, node: Node) -> None:
        """Remove `node` from the cluster, by asking another node."""
        ...

    async def join(self, access: Access, node: Node, runs: Target) -> Target:
        """Announce `node` to a member. The node is down, and its data will be removed. A repeated call must not add it twice.

        Return the target that the node will run: a copy of its previous one (`runs`) whose `service` joins the cluster.
        """
        ...


class Target:
    """The base class of all targets. Override what your system supports; the defaults declare the rest as unsupported.

    A minimal target has a `name`, a client (`client_class`) and `ready`. To start its own nodes it also needs `recipe` and `service`.
    Each `async` method may be written as a plain `def` that blocks; it then runs in a thread.

    name        the registered name
    title       one line for `splitbrain list`
    options     the options that users set with -o key=value, found in `self.opt`; every target also has `ready_timeout` and `T`
    workloads   the names of its workloads; the first is the default
    workload_options  workload -> the options (-w) that it gets by default, unless --consistency asks for a weaker model
    ports       name -> port that the service listens on; "client" is used to probe readiness and endpoints
    failover_s  T: how long the system needs for an election, with its default settings; if left out, episodes measure it
    elections   False for a system without leaders: faults are then not expected to provoke a failover
    settle_s    the minimum time between the heal and the final reads
    retry_s     the longest pause between a replica's attempts to reach its primary; it does not count as stuck before that has passed
    majority_outage_s  the longest outage that it promises while a majority of its nodes is unaffected; None if it promises none
    identical_replicas  True if it promises that its replicas end up identical, so that a lasting difference is an anomaly
    replicas_catch_up  True if each replica should get its primary's data, so that a row of an assessment fails if one is stuck
    passive_reads  True if a read repairs and changes nothing, so that the samples after a fault may read any key, or a whole set
    is_current_when_ready  True if `ready` succeeds only on a node that has caught up, so that waits can end early without `in_sync`
    routes_to_leaders  True if its clients must reach each node themselves, so that --via cannot work
    min_nodes   the smallest allowed number of nodes
    spread      a description of the nodes' roles, if they have any
    versions    the values of the option `version` for upgrades, oldest first; () if there is only one
    levels      its tunable consistency levels, for `splitbrain pacelc`: name -> the options that select it
    promises    the consistency models that it holds its system to, with their sources; the first row that applies counts
    url_schemes the schemes of the connection URLs that select it
    planned_load  set by the harness: the run's workload with its options and keys, for `set_up`
    run_facts   set by the harness: what else it knows about the run; for built-in targets
    shards      if its keys are divided among shards: a `Shard` for each, to be set in `set_up`
    reforms     True if its cluster needs an operator after faults: `form_cluster` is then called again after the final heal
    """

    name: ClassVar[str]
    title: ClassVar[str] = ""
    options: ClassVar[Mapping[str, Option]] = {}
    workloads: ClassVar[Sequence[str]] = ()
    workload_options: ClassVar[Mapping[str, Mapping[str, Any]]] = {}
    ports: ClassVar[Mapping[str, int]] = {}
    failover_s: ClassVar[float] = AssumedSeconds(1.0)
    elections: ClassVar[bool] = True
    settle_s: float = 0.0
    retry_s: float = 0.0
    majority_outage_s: float | None = None
    identical_replicas: bool = False
    replicas_catch_up: ClassVar[bool] = False
    passive_reads: bool = False
    is_current_when_ready: ClassVar[bool] = False
    routes_to_leaders: ClassVar[bool] = False
    min_nodes: ClassVar[int] = 1
    spread: ClassVar[str] = ""
    versions: ClassVar[Sequence[str]] = ()
    levels: ClassVar[Mapping[str, Mapping[str, Any]]] = {}
    promises: ClassVar[Sequence[Promise]] = ()
    url_schemes: ClassVar[Sequence[str]] = ()
    planned_load: PlannedLoad = PlannedLoad()
    run_facts: RunFacts = RunFacts()
    shards: Sequence[Shard] = ()
    reforms: bool = False

    def __init__(self, options: Mapping[str, Any]) -> None:
        self.opt = options

    def access(self, node: Node, site: Site, timeout_s: float = 2.0) -> Access:
        """Return the `Access` to one node, for methods that get only a site, such as `primaries` and `tidy`."""
        return Access(node, site, self.opt, timeout_s, workload_options=self.planned_load.options)

    def recipe(self) -> Recipe | None:
        """Return what its nodes need installed, or None if the target can only be attached to."""
        return None

    def node_names(self, count: int) -> list[str]:
        """Return the names for `count` nodes."""
        return node_names(count)

    def service(self, node: Node, site: Site) -> Service:
        """Return the process that `node` runs."""
        raise LookupError(f"{self.name} has no service of its own: attach to a running cluster")

    def role(self, index: int) -> str:
        """Return the role of a node in a cluster that the harness creates. n1 has index 0."""
        return "node"

    def serves(self, node: Node) -> bool:
        """Return whether clients talk to this node. Only such nodes get load and final reads, but faults can affect all."""
        return node.instance is None or node.instance.serves

    def holds_data(self, node: Node) -> bool | None:
        """Return False for a controller or a witness, which is neither compared as a replica nor taken for a follower.

        With None, that is every node that serves no clients, unless `holders` names such nodes.
        """
        return None

    @classmethod
    def recognise(cls, container: Container) -> Instance | None:
        """Return the instance of this system that runs in an existing container, or None if there is none.

        A target that implements this is detected by `splitbrain look`, and by `splitbrain run` without a target.
        """
        return None

    @classmethod
    def read_url(cls, url: Url, options: Mapping[str, Any]) -> Sequence[Server]:
        """Return the servers that a URL names, each with its login and TLS options. Raise UsageError for a part that is not supported.

        Look up here what the system's own client would look up, such as a password file, but connect to nothing. `options` are the user's,
        and those given explicitly override the returned ones.
        """
        url.check_parameters()
        if url.path:
            raise UsageError(f"{url.scheme}:// URLs have no path", way_out="remove the part after the host and port")
        login = {"user": url.user, "password": url.password}
        return [Server(host or "localhost", port or cls.ports.get("client", 0), login) for host, port in url.hosts]

    def list_writes(self, prefix: str) -> Sequence[str]:
        """Describe each thing that a run with this prefix creates. The user sees the list before a run by URL begins."""
        return [f"data with {prefix} in its name"]

    def list_statements(self, prefix: str) -> Sequence[str]:
        """Return the statements or requests by which a run with this prefix creates, changes and removes its objects, for `look`."""
        return ()

    async def find_runs(self, site: Site) -> Sequence[str]:
        """Return the ids of the runs whose data the system holds, for `splitbrain heal URL`; () if it cannot list them."""
        return ()

    async def keeps_idle_connection(self, access: Access, idle_s: float) -> bool:
        """Return whether a new connection still works after it was idle for this long. It is asked before a run by URL."""
        return True

    async def check_login(self, access: Access, port: str) -> None:
        """For built-in targets: try one of `Instance.logins` at the port of this name. Raise AccessError if a run cannot use it."""

    async def survey(self, site: Site) -> Survey:
        """Inspect the running system without changing it. This may raise its client's exceptions."""
        return Survey()

    async def preflight(self, site: Site) -> Sequence[str]:
        """Check an attached system once, before the run's first write, and return warnings to print.

        Raise UsageError if the run must not begin: the login is refused, or its writes would destroy existing data.
        """
        return ()

    async def form_cluster(self, site: Site) -> None:
        """Join the nodes that a run has just started into one system, before `ready` is polled. Never called for an attached system.

        If it raises, it is called again until `ready_timeout`, so it must be safe to repeat. A SplitbrainError ends the run at once.
        """

    async def set_up(self, site: Site) -> None:
        """Create what the run's clients need, such as a bucket or an index, once all nodes are ready. It is retried like `form_cluster`.

        Put `site.run_id` into each name, so that `tidy` finds it.
        """

    async def tidy(self, site: Site, prefix: str) -> int:
        """Remove everything with the run's prefix from an attached system, and return the number of things removed.

        The prefix is `site.run_id` and a hyphen, and the workload's keys begin with it. Use the argument: it may be that of a killed run.
        """
        return 0

    @classmethod
    def judges(cls, options: Mapping[str, Any]) -> list[CheckerSpec]:
        """Return the checkers that its runs need in addition to the workload's. `options` are as in the plan."""
        return []

    def client_class(self) -> type:
        """Return the class of its clients. Its capabilities are checked before any node exists."""
        raise LookupError(f"{self.name} has no client")

    def client(self, access: Access) -> Client:
        """Return a client for one process on one node. It is not open yet."""
        return self.client_class()(access)  # type: ignore[no-any-return]

    async def ready(self, access: Access) -> str | None:
        """Return None if this node serves requests, else what is wrong, as text. This is polled until `ready_timeout`.

        It is also called for nodes that serve no clients, such as controllers.
        """
        raise LookupError(f"{self.name} has no `ready` method")

    async def in_sync(self, access: Access) -> str | None:
        """Return None if this node has all acknowledged data, else what it still lacks, as text.

        This is polled before the final reads until every node returns None, for at most `--final-wait` seconds. If a target does not
        override it, dumps of its replicas are compared, or the final reads are repeated. Unless `--final-wait` is given, that ends once
        the dumps have made no progress for 2 s, or the reads for 5 s, which is too early for a replica that reconnects on a timer.
        """
        return None

    async def primaries(self, site: Site) -> Leaders:
        """Return the names of the nodes that claim to be primary now; () if the system has no primaries.

        If each partition or Raft group has its own, return a dict: group -> its leader, all that claim to be, or None.
        """
        return ()

    def snapshot_logs(self) -> SnapshotLogs | None:
        """Return what its nodes print about snapshots, so that a verdict can say if none was reached. None means that it is unknown."""
        return None

    async def node_status(self, access: Access) -> Mapping[str, Any] | None:
        """Return what a node reports about itself now, in up to 2 KB of JSON: {"boot": its pid, "term": 3}; None if it has none.

        This is called several times a second during the load, and may raise while the node is down. `access.session` lasts from call to
        call, so it can keep a connection; values in it that have a `close` method are closed at the end.
        """
        return None

    def status_invariants(self) -> Sequence[StatusInvariant]:
        """Return the rules that the samples of `node_status` must obey, such as `NeverDecreases("term")`."""
        return ()

    async def figures(self, access: Access) -> Mapping[str, Any]:
        """Return a node's metrics, which are read at the end of the run; {} if it has none.

        messages  how many messages it sent to other nodes
        files     which files of its program were loaded (that of a pattern that is switched off is not)
        warning   a sentence about data that the node dropped by design during the run (eviction); an invalid verdict repeats it
        explains  if set, the warning names a defect that explains violations: it heads an invalid verdict, and this is the next step
        trips     how long replicas took to store a write: [[seconds ago, "peer" or "own", milliseconds], ...]
        """
        return {}

    def holders(self, key: str, nodes: Sequence[Node]) -> Sequence[str] | None:
        """Return the nodes that should hold this key of `Replica.dump`, or None if that is unknown, so any node may lack it."""
        return None

    def at(self, version: str) -> Target:
        """Return a copy of this target that runs another version."""
        other = copy.copy(self)
        other.opt = {**self.opt, "version": version}
        return other

    async def version(self, access: Access) -> str:
        """Return the version that this node reports, or "" if it reports none."""
        return ""

    def membership(self) -> Membership | None:
        """Return how nodes join and leave, or None if the members cannot change."""
        return None

    def maintenance(self) -> Mapping[str, Callable[[Access], Any]]:
        """Return an operator's actions that must keep the data, such as a compaction or a transfer of leadership, by name.

        The default faults start one on all nodes at once, and interrupt it. A node that it does not apply to raises `Definite`.
        A sweep crashes them too, except each `UnsweptAction`.
        """
        return {}

    async def recycle_log(self, access: Access) -> Recycling:
        """Make this primary drop the log that it is writing now, as time and traffic would, and check whether it is gone.

        It is called while a replica is away, and never on a system that the run did not start. Change no setting, and do not exceed a
        retention that the owner has chosen and no replica could survive: return it in `held_by`. Raise `Unsupported` if there is no way.
        """
        raise Unsupported(get_limitations(self).no_recycling)

    def full_disk_actions(self) -> FullDiskActions:
        """Return how to make a server need disk space. Without that, only the load can make it meet a full disk."""
        return FullDiskActions()

    async def read_clock(self, access: Access) -> float | None:
        """Return the Unix time that this node's server reports, or None. It confirms that a clock step has reached the server."""
        return None

    def unpromised(self) -> Mapping[str, str]:
        """Return the effects of faults that the system does not promise to survive, such as "disk:power", each with the reason.

        Random mixes and sweeps leave such faults out, and a run that names one is refused.
        """
        return {}

    def limitations(self) -> Limitations:
        """Return what else the system cannot do with these settings. It is called before any node is contacted, and again later."""
        return Limitations()

    def settings(self) -> Mapping[str, Any]:
        """Return what the conditions of `promises` are matched against: its options. Override it to add facts, such as the product."""
        return self.opt

    async def read_settings(self, access: Access) -> None:
        """Read from a node the facts that `settings` adds to the options. Called once, when all nodes are ready and before the load."""

    async def read_server_risks(self, access: Access) -> Sequence[Risk]:
        """Return this node's settings that can lose writes or give stale reads. Called before the load; an error is only noted."""
        return ()

    async def read_client_risks(self, access: Access) -> Sequence[Risk]:
        """Return the risks in how clients use this node, such as a weak write concern. Called like `read_server_risks`."""
        return ()

    async def read_standing_risks(self, access: Access) -> Sequence[Risk]:
        """Return this node's settings that do harm in a way that no run provokes, such as eviction. They need no mechanisms.

        Called like `read_server_risks`, but also for the nodes that serve no clients. They never fail a verdict.
        """
        return ()

    def report_settings(self) -> SettingsReport:
        """Return how the run's settings differ from the owner's. Called after `set_up` and `read_settings`."""
        return SettingsReport()

    def promise(self, *subjects: str) -> Promise | None:
        """Return the first row of `promises` that covers one of these subjects and applies to its settings, or None."""
        return select_promise(self.promises, self.settings(), *subjects)

    def model(self) -> str:
        """Return the consistency model that its transactions promise, or "" for the workload's own. --consistency overrides it."""
        promise = self.promise(TRANSACTIONS)
        return promise.model if promise else ""


BASE_OPTIONS: Mapping[str, Option] = {
    "ready_timeout": Option(30.0, "timeout in seconds for the whole cluster to become ready"),
    "T": Option(None, "failover time in seconds (default: the target's own estimate)", kind=float),
}


def get_declared_options(target: type[Target]) -> dict[str, Option]:
    """Return a target's options, including those that every target has."""
    return {**BASE_OPTIONS, **target.options}


def get_failover_time(target: Target) -> float:
    """Return T in seconds: the option's value, or else the target's `failover_s`."""
    return float(target.opt.get("T") or target.failover_s)


def get_limitations(target: Target) -> Limitations:
    """Return the limitations that the target declares, and those that follow from its promises and its methods."""
    declared = target.limitations()
    lossy_promise = next((row.says for row in target.promises if row.loses_writes and row.applies(target.settings())), "")
    can_recycle = type(target).recycle_log is not Target.recycle_log
    return declared._replace(
        write_loss=declared.write_loss or lossy_promise,
        no_recycling=declared.no_recycling or ("" if can_recycle else "its target cannot make a primary recycle its log"),
    )


def list_secrets(target: Target) -> list[str]:
    """Return the values of the target's options that must never be printed, longest first."""
    declared = get_declared_options(type(target))
    secret = {name for name, option in declared.items() if option.secret} | set(target.run_facts.variables)
    return sorted({str(target.opt[name]) for name in secret if target.opt.get(name)}, key=len, reverse=True)
