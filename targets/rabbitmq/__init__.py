"""RabbitMQ: nodes that share queues. A queue lives on one node (classic), on all as mirrors (mirrored) or as a Raft log (quorum).

Runs       a server on each node; n1 starts first, and the others join it
Ready      a node serves clients, and is in the same cluster as the others
Primary    the node of the run's classic queues, if they follow a project and have no mirrors; other queues have leaders of their own
Options    queue; partitions (for servers that the run starts); user, password, vhost, management and TLS
Promises   see PROMISES
Log        stdout
"""

from __future__ import annotations

import asyncio
from collections.abc import Mapping, Sequence
from typing import Any, ClassVar

from splitbrain.harness.core.decisions.primary_support import NoPrimary
from splitbrain.harness.core.errors import Definite, Indefinite
from splitbrain.harness.core.protocols.containers import Survey
from splitbrain.harness.core.protocols.full_disk import FullDiskActions
from splitbrain.harness.core.protocols.promise import OBJECTS, Promise
from splitbrain.harness.core.protocols.recipe import Recipe
from splitbrain.harness.core.protocols.site import Access, Site
from splitbrain.harness.core.protocols.target import Leaders
from splitbrain.harness.core.protocols.target_records import Limitations, SettingsReport
from splitbrain.harness.core.settings.options import Option
from splitbrain.harness.core.settings.urls import Server, Url
from splitbrain.harness.core.util.deadlines import scale_limit
from splitbrain.harness.core.verdicts.fixes import Risk
from splitbrain.targets.database import PASSWORD_OPTION, TIDY_TIMEOUT_S, Database, build_snapshot_option, serving_nodes
from splitbrain.targets.rabbitmq import detect, fixes, full_disk, limits, preflight, project_queues, start, topology
from splitbrain.targets.rabbitmq.client import QUEUE_TYPES, Publisher, QueueRegistry, RabbitClient
from splitbrain.targets.rabbitmq.connection import DELIVERY_LIMIT, DOCS_URL, load_library
from splitbrain.targets.rabbitmq.preflight import read_memory_budget
from splitbrain.targets.rabbitmq.streams import StreamClient
from splitbrain.targets.rabbitmq.url import read_amqp_url
from splitbrain.targets.tls import TLS_OPTIONS

MAX_QUEUES_CHECKED = 10  # the most recent queues, which must be available before the final reads
DROPPED_MESSAGE = (
    "dropped some of the run's messages, as a policy with a TTL, a maximum length or a delivery limit does; use a virtual host without one"
)
UNCHECKED_MESSAGE = "did not say in time whether a policy has dropped any of the run's messages, nor did another node; run the test again"
DROP_CHECK_S = 1.5  # less than the harness waits for a node's figures
PROMISES = (
    Promise(
        ("set", "causal-reverse"),
        "eventual-consistency",
        f"{DOCS_URL}/confirms",
        "A read of the set takes all messages and returns them. They are requeued, but the manual does not say when, so a read may miss "
        "some. No confirmed message may be missing at the end.",
        {"queue": ("quorum", "classic", "mirrored")},
    ),
    Promise(
        "queue",
        "eventual-consistency",
        f"{DOCS_URL}/queues",
        "Classic queues are FIFO, but a failure may redeliver messages and change their order.",
        {"queue": ("classic", "mirrored")},
    ),
    Promise(
        OBJECTS,
        "linearizable",
        f"{DOCS_URL}/quorum-queues#data-safety",
        "A quorum queue is a FIFO queue on Raft. A confirmed message is kept while a majority of its nodes survives, and is delivered at "
        "least once.",
        {"queue": "quorum"},
    ),
    Promise(
        OBJECTS,
        "",
        f"{DOCS_URL}/confirms",
        "A confirmed message is delivered at least once. The manual allows mirrored queues to lose some in a partition, and streams in a "
        "power cut; a run still reports that as invalid.",
    ),
)


class RabbitMQ(Database):
    """The target for RabbitMQ, either started by the run or already running."""

    name: ClassVar[str] = "rabbitmq"
    title: ClassVar[str] = "RabbitMQ: queues with publisher confirms and acknowledged deliveries, streams, sets of messages"
    options: ClassVar[Mapping[str, Option]] = {
        "queue": Option(
            "quorum",
            "queue type. mirrored: classic queues mirrored to every node (before version 4); stream: for the log and set workloads. "
            "A Compose project gets the type of its queues, or its default type",
            start.QUEUE_KINDS,
            follows_project=True,
        ),
        "partitions": Option(
            "pause_minority",
            "cluster_partition_handling: how nodes react to a network partition; it has no effect from RabbitMQ 4.3",
            start.PARTITION_HANDLING_MODES,
        ),
        "frequent_snapshots": build_snapshot_option("move their Raft log into segments every 128 kB"),
        "user": Option("", "user name (default: guest)"),
        "password": PASSWORD_OPTION,
        "vhost": Option("", "virtual host of the run's queues (default: /)"),
        "management": Option("", "address of the management plugin, such as http://HOST:15672, for reading policies and limits"),
        **TLS_OPTIONS,
        "ready_timeout": Option(300.0, "timeout for the whole cluster to become ready, in seconds"),
    }
    workloads: ClassVar[Sequence[str]] = ("ack-queue", "set", "total-queue", "queue")
    # Each set is a queue or stream to declare, and the manual does not promise that a read of it is current.
    workload_options: ClassVar[Mapping[str, Mapping[str, Any]]] = {"set": {"readers": False}}
    ports: ClassVar[Mapping[str, int]] = {"client": topology.PORT}
    url_schemes: ClassVar[Sequence[str]] = ("amqp", "amqps")
    failover_s: ClassVar[float] = 5.0
    settle_s: float = 15.0  # a node may restart its server after a partition
    promises: ClassVar[Sequence[Promise]] = PROMISES

    fully_replicated = False
    load_library = staticmethod(load_library)
    detect_instance = staticmethod(detect.detect_rabbitmq)
    check_login = staticmethod(preflight.check_login)
    build_service = staticmethod(start.build_service)
    read_memory_budget = staticmethod(read_memory_budget)

    def __init__(self, options: Mapping[str, Any]) -> None:
        super().__init__(options)
        self.queues = QueueRegistry()
        self._may_drop = True  # until a survey has ruled out policies that drop messages
        self._has_delivery_limit = False
        self._project_queues: project_queues.ProjectQueues | None = None  # once a survey has filled in the option `queue`
        self._checked_run = ""  # the run for which `figures` has looked for dropped messages
        if options.get("management"):
            preflight.parse_management_url(options["management"])
        if self.opt["queue"] == "stream":
            self.workloads = ("log", "set")  # type: ignore[misc]

    @classmethod
    def read_url(cls, url: Url, options: Mapping[str, Any]) -> Sequence[Server]:
        """Return the URL's servers, with their login and TLS settings."""
        return read_amqp_url(url)

    def list_writes(self, prefix: str) -> Sequence[str]:
        """Describe the run's queues."""
        return [f"queues named {topology.QUEUE_PREFIX}{prefix}* in the virtual host {self.opt['vhost'] or '/'}"]

    def list_statements(self, prefix: str) -> Sequence[str]:
        """Return the AMQP methods that change something."""
        queue, kind = f"{topology.QUEUE_PREFIX}{prefix}NAME", QUEUE_TYPES[self.settings()["queue"]]
        names, dropped = topology.list_queue_name(prefix), topology.dead_letter_queue_name(prefix)
        routing = "" if kind == "stream" else f', x-dead-letter-exchange="", x-dead-letter-routing-key={dropped}'
        return [
            f"queue.declare {dropped} and {names} (durable; for dropped messages, and the names of the other queues)",
            f"queue.declare {queue} (durable, x-queue-type={kind}{routing})",
            'basic.publish to the exchange "", with these queues as routing keys (persistent, mandatory, confirmed)',
            "basic.get, basic.consume and basic.ack on these queues",
            "queue.delete for each of them",
        ]

    def limitations(self) -> Limitations:
        """Return which option gives up durability, if any."""
        loss = "with -o queue=stream, a power cut may lose confirmed messages"
        return Limitations(write_loss=loss if self.opt["queue"] == "stream" else "")

    def recipe(self) -> Recipe:
        """Return the recipe with Debian's package."""
        return start.RECIPE

    async def survey(self, site: Site) -> Survey:
        """Report versions, existing queues, and the faults that could lose their messages."""
        if not self.opt["queue"]:
            await self._follow_project(site)
        survey = await preflight.inspect_rabbitmq(site, self.opt, self.failover_s)
        self._may_drop = limits.may_drop_messages(survey)
        self._has_delivery_limit = any(not version.startswith("3.") for version in survey.versions.values())
        if self.queues.home is None or len(serving_nodes(site)) == 1:
            return survey
        return survey._replace(roles={self.queues.home.node.name: "primary"}, replicas=1, fails_over=False)

    async def _follow_project(self, site: Site) -> None:
        """Give the run's queues the type of the application's."""
        nodes = serving_nodes(site)
        found = await project_queues.inspect_queues(self.access(nodes[0], site, scale_limit(preflight.QUERY_TIMEOUT_S)))
        if self.planned_load.replicas == 1 and not found.home:  # its queues have changed since the run's faults were chosen
            found = project_queues.ProjectQueues("classic", nodes[0].name, (project_queues.QUEUES_CHANGED,))
        self._project_queues = found
        self.opt = {**self.opt, "queue": found.kind}
        self.queues.home = next((self.access(node, site) for node in nodes if node.name == found.home), None)

    def settings(self) -> Mapping[str, Any]:
        """Return the options. Until a project's type of queues is known, the usual one stands in for it."""
        return {**self.opt, "queue": self.opt["queue"] or "classic"}

    def explain_no_primary(self) -> NoPrimary | None:
        """Only the management plugin reveals the leader of a queue, unless the run has chosen its node."""
        return NoPrimary(f"the target {self.name} does not name one") if self.queues.home is None else None

    async def primaries(self, site: Site) -> Leaders:
        """Return the node of the run's queues. They never move, so it has that role even while it is down."""
        return [] if self.queues.home is None else [self.queues.home.node.name]

    async def read_client_risks(self, access: Access) -> Sequence[Risk]:
        """Return the risks in the type of the run's queues."""
        kind = self.opt["queue"]
        version = await self.version(access) if QUEUE_TYPES[kind] == "classic" else ""
        return fixes.list_risks(kind, version, len(serving_nodes(access.site)), is_unmirrored=self.queues.home is not None)

    def report_settings(self) -> SettingsReport:
        """Report which of the project's queues the run's do not stand for, and how the run's own are safer."""
        is_quorum, project_queues = self.opt["queue"] == "quorum", self._project_queues
        assumptions = ["publisher confirms", "persistent messages"]  # AMQP gives both only on request
        if is_quorum and project_queues is None:
            assumptions.append("quorum queues")
        return SettingsReport(
            caveats=() if project_queues is None else project_queues.caveats,
            assumptions=assumptions,
            # The limit replaces the default of RabbitMQ 4 and later.
            overrides=[f"x-delivery-limit={DELIVERY_LIMIT}"] if self._has_delivery_limit and is_quorum else [],
        )

    async def set_up(self, site: Site) -> None:
        """On an attached system, create the queue for the messages that a policy drops."""
        self.opt = self.settings()  # the servers that a run starts are not surveyed
        node = serving_nodes(site)[0]
        if node.instance is not None:
            async with topology.connect(self.access(node, site, scale_limit(TIDY_TIMEOUT_S))) as connection:
                await topology.create_dead_letter_queue(
                    connection, f"{site.run_id}-", "classic" if self.opt["queue"] == "classic" else "quorum"
                )

    async def figures(self, access: Access) -> Mapping[str, Any]:
        """Report once if a policy has dropped any of the run's messages. The manual promises nothing about those."""
        run_id = access.site.run_id
        if access.node.instance is None or not self._may_drop or self._checked_run == run_id or self.opt["queue"] == "stream":
            return {}
        try:
            async with asyncio.timeout(scale_limit(DROP_CHECK_S)), topology.connect(access) as connection:
                has_dropped = await topology.has_dropped_messages(connection, f"{run_id}-")
        except (Definite, Indefinite, OSError):  # the next node is asked, if there is one
            is_last = access.node.name == [node.name for node in access.site.nodes if node.instance is not None][-1]
            return {"warning": UNCHECKED_MESSAGE, "explains_loss": True} if is_last else {}
        self._checked_run = run_id
        return {"warning": DROPPED_MESSAGE, "explains_loss": True} if has_dropped else {}

    def client_class(self) -> type[Publisher]:
        """Return the client class for streams or for queues, as the option `queue` says."""
        return StreamClient if self.opt["queue"] == "stream" else RabbitClient

    def client(self, access: Access) -> Publisher:
        """Return a client that shares the run's registry of queues."""
        return self.client_class()(access, self.queues)

    async def ready(self, access: Access) -> str | None:
        """Return None if the node serves clients and is in the first node's cluster. A node that failed to join forms its own."""
        if access.node.instance is not None and self.opt["queue"] == "mirrored":
            return "the cluster's own policies decide which classic queues are mirrored: use -o queue=classic"
        try:
            async with topology.connect(access) as connection:
                joined = access.node.instance is not None or await connection.exists(topology.JOINED_EXCHANGE, exchange=True)
        except (Definite, Indefinite) as error:
            return str(error)
        return None if joined else f"it is not in the same cluster as {access.site.nodes[0].name}"

    async def in_sync(self, access: Access) -> str | None:
        """Return None if the most recent queues are available through this node, else the reason."""
        async with topology.connect(access) as connection:
            for queue in list(self.queues.known)[-MAX_QUEUES_CHECKED:]:
                if not await connection.exists(queue):
                    return f"{queue} cannot be used yet"
        return None

    def full_disk_actions(self) -> FullDiskActions:
        """Return the question for the disk alarm."""
        return FullDiskActions(full_disk.find_alarm)

    async def version(self, access: Access) -> str:
        """Return the version that the server reports."""
        async with topology.connect(access) as connection:
            return connection.server["version"]

    async def tidy(self, site: Site, prefix: str) -> int:
        """Delete the run's queues through any node."""
        return await self.tidy_on_any_server(site, prefix, "there is no node")

    async def remove_run(self, access: Access, prefix: str) -> int:
        """Delete the queues on the run's list of queues, and return how many there were."""
        async with topology.connect(access) as connection:
            return await topology.delete_run_queues(connection, prefix, self.queues.known)
