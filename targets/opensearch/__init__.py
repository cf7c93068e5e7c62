"""OpenSearch: documents in an index whose primary shard replicates each write to the other copies before it is acknowledged.

Runs       a node of all roles on each node, without the security plug-in; a silent node is removed after about 6 s
Ready      a node knows the cluster manager and all other nodes, and the run's index has a primary shard
Primary    the node with the primary shard of the run's index
Options    reads, replicas, durability; version, image, heap_mb (for servers that the run starts); user, password and TLS
Promises   see PROMISES
Log        stdout
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, ClassVar

from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.protocols.maintenance import Action, UnsweptAction
from splitbrain.harness.core.protocols.promise import OBJECTS, Promise
from splitbrain.harness.core.protocols.recipe import Recipe
from splitbrain.harness.core.protocols.site import Access, Site
from splitbrain.harness.core.protocols.target_records import SettingsReport
from splitbrain.harness.core.settings.options import Option
from splitbrain.harness.core.settings.urls import Server, Url, is_by_url
from splitbrain.harness.core.util.deadlines import scale_limit
from splitbrain.targets.database import IMAGE_OPTION, PASSWORD_OPTION, Database, choose_recipe, find_run_ids, serving_nodes
from splitbrain.targets.opensearch import detect, fixes, index_settings, limits, preflight, start, topology
from splitbrain.targets.opensearch.client import OpensearchClient
from splitbrain.targets.opensearch.connection import PORT, TRANSPORT_PORT, Denied, load_library
from splitbrain.targets.tls import TLS_OPTIONS

ADMIN_TIMEOUT_S, MIN_HEAP_MB = 20.0, 128
DOCUMENTS_URL = "https://docs.opensearch.org/latest/api-reference/document-apis"
PROMISES = (
    Promise(
        ("set", "causal-reverse"),
        "eventual-consistency",
        f"{DOCUMENTS_URL}/index/#data-replication-model",
        '"Acknowledged writes are durable across multiple nodes", and "all shard copies contain the same data (except for in-flight '
        'operations)". A search is not promised to be current.',
    ),
    Promise(
        (OBJECTS, "sequential", "causal", "causal-chain"),
        "eventual-consistency",
        f"{DOCUMENTS_URL}/get-documents/#real-time-behavior",
        "A Compose project gets plain gets, which any copy of the shard answers, even one that is cut off.",
        {"reads": ""},
    ),
    Promise(
        OBJECTS,
        "linearizable",
        "https://docs.opensearch.org/latest/getting-started/concepts/#translog",
        "Writes are durable because the translog is synced before they are acknowledged, which durability async switches off. A run "
        "reports lost writes as invalid, to show what this option costs; -o durability=request prevents them.",
        {"durability": "async"},
        waived=True,
        loses_writes=True,
    ),
    Promise(
        OBJECTS,
        "linearizable",
        f"{DOCUMENTS_URL}/get-documents/#real-time-behavior",
        "Any copy of the shard answers a get, even one that is cut off; without realtime it answers from its last refresh. A run reports "
        "stale reads as invalid, to show what this option costs; -o reads=confirmed prevents them.",
        {"reads": ("realtime", "refreshed")},
        waived=True,
    ),
    Promise(
        OBJECTS,
        "linearizable",
        f"{DOCUMENTS_URL}/index/#optimistic-concurrency-control",
        'With if_seq_no and if_primary_term, "operations only succeed if the document has not changed since you retrieved it", and '
        '"acknowledged writes are durable across multiple nodes". This client makes every write conditional, and reads by a write.',
    ),
)


class Opensearch(Database):
    """The target for OpenSearch, either started by the run or already running."""

    name: ClassVar[str] = "opensearch"
    title: ClassVar[str] = "OpenSearch: acknowledged documents as sets; registers and counters with optimistic concurrency control"
    options: ClassVar[Mapping[str, Option]] = {
        "reads": Option(
            "confirmed",
            "how registers and counters are read. confirmed: by an update; realtime: by a get; refreshed: as a search would see them. "
            "A Compose project gets a get",
            ("confirmed", "realtime", "refreshed"),
            follows_project=True,
        ),
        "replicas": Option(
            topology.MAX_REPLICAS,
            "number_of_replicas of the run's index, as far as there are nodes. A Compose project gets its indexes' lowest",
            bounds=(0, topology.MAX_REPLICAS),
            follows_project=True,
        ),
        "durability": Option(
            "request",
            "translog.durability of the run's index. async: sync every 5 s. A Compose project gets async if an index or a template has it",
            ("request", "async"),
            follows_project=True,
        ),
        "version": Option(start.VERSIONS[-1], "OpenSearch version, from conda-forge", start.VERSIONS),
        "image": IMAGE_OPTION,
        "heap_mb": Option(512, "Java heap of each node that the run starts, in MB"),
        "user": Option("", "user name"),
        "password": PASSWORD_OPTION,
        **TLS_OPTIONS,
        "ready_timeout": Option(180.0, "timeout for the whole cluster to become ready, in seconds"),
    }
    workloads: ClassVar[Sequence[str]] = ("set", "register", "counter")
    workload_options: ClassVar[Mapping[str, Mapping[str, Any]]] = {"register": {"cas": True}}
    promises: ClassVar[Sequence[Promise]] = PROMISES
    ports: ClassVar[Mapping[str, int]] = {"client": PORT, "transport": TRANSPORT_PORT}
    url_schemes = ("opensearch", "opensearch+https")
    failover_s: ClassVar[float] = start.CHECK_RETRIES * (start.CHECK_TIMEOUT_S + 1) + 1
    settle_s: float = 2.0
    _overrides: Sequence[str] = ()
    _assumed_replicas = 0  # of the run's index, unless they are the project's

    client_type = OpensearchClient
    fully_replicated = False
    load_library = staticmethod(load_library)
    detect_instance = staticmethod(detect.detect_opensearch)
    check_login = staticmethod(preflight.check_login)
    build_service = staticmethod(start.build_service)
    inspect_system = staticmethod(preflight.inspect_opensearch)
    read_live_settings = staticmethod(index_settings.read_live_settings)
    find_primaries = staticmethod(topology.find_primaries)
    read_client_risks = staticmethod(fixes.read_client_risks)

    def __init__(self, options: Mapping[str, Any]) -> None:
        super().__init__(options)
        if options.get("heap_mb", MIN_HEAP_MB) < MIN_HEAP_MB:
            raise UsageError(f"option heap_mb={options['heap_mb']} is too small for OpenSearch", way_out=f"use at least {MIN_HEAP_MB}")
        if options.get("reads") == "":  # only the checker of linearizability takes a compare-and-set
            self.workload_options = {}  # type: ignore[misc]

    @classmethod
    def read_url(cls, url: Url, options: Mapping[str, Any]) -> list[Server]:
        """Return a server for each host. The parameters have the names of opensearch-py's arguments, and apply only to HTTPS."""
        has_tls = url.scheme.endswith("https")
        url.check_parameters(*(("verify_certs", "ca_certs", "client_cert", "client_key") if has_tls else ()))
        given = url.parameters
        if url.path:
            raise UsageError(f"{url.scheme}:// URLs have no path", way_out="remove the part after the host and port")
        found = {"user": url.user, "password": url.password}
        if has_tls:
            verify = "full" if Option(True, "").read("verify_certs", given.get("verify_certs", True)) else "none"
            files = {"ca": given.get("ca_certs", ""), "cert": given.get("client_cert", ""), "key": given.get("client_key", "")}
            return [
                Server(host or "localhost", port or PORT, {**found, **files, "tls": True, "verify": verify}) for host, port in url.hosts
            ]
        return [Server(host or "localhost", port or PORT, found) for host, port in url.hosts]

    def recipe(self) -> Recipe:
        """Return the recipe with conda-forge's package, which includes a JDK, or with the user's image."""
        return choose_recipe(self.opt, Recipe(conda=start.PACKAGES[self.opt["version"]], binaries=("opensearch",)))

    async def check_ready(self, access: Access) -> str | None:
        """Return None if the node is in a complete cluster, and the run's index has a primary shard if it exists."""
        async with topology.connect(access) as connection:
            health = await topology.read_health(connection)
            copies = await topology.list_copies(connection, topology.index_name(access.site.run_id))
        if not health.get("discovered_master", health.get("discovered_cluster_manager", True)):
            return "it knows of no cluster manager"
        if not is_by_url(self.opt) and health["number_of_nodes"] < len(serving_nodes(access.site)):
            return f"its cluster has only {health['number_of_nodes']} of the nodes"
        is_active = not copies or any(copy["primary"] and copy["state"] in ("STARTED", "RELOCATING") for copy in copies)
        return None if is_active else "the run's index has no primary shard"

    async def set_up(self, site: Site) -> None:
        """Create the run's index. On an attached cluster, also find out in which settings it differs from the owner's."""
        node, index = serving_nodes(site)[0], topology.index_name(site.run_id)
        async with topology.connect(self.access(node, site, scale_limit(ADMIN_TIMEOUT_S))) as connection:
            await topology.check_may_delete(connection)
            replicas, durability = await index_settings.choose_settings(connection)
            if node.instance is not None:
                self._overrides = await limits.list_overrides(connection, index, durability, await preflight.list_durabilities(connection))
            await topology.create_index(connection, index, replicas, durability)
        self._assumed_replicas = 0 if self.opt["replicas"] == "" else replicas
        self.opt = {**self.opt, "replicas": replicas, "durability": durability}

    def report_settings(self) -> SettingsReport:
        """Report the replicas of the run's index, how its clients read, and the overrides that `set_up` has found."""
        assumptions = []
        if self._assumed_replicas:
            default = "" if self._assumed_replicas == 1 else " (the default is 1)"
            assumptions.append(f"indexes with number_of_replicas={self._assumed_replicas}{default}")
        if self.planned_load.workload == "set":
            assumptions.append("a refresh before each search")
        elif self.opt["reads"] == "confirmed":
            assumptions.append("an update to confirm each read (a get may be stale)")
        return SettingsReport(assumptions=assumptions, overrides=self._overrides)

    async def in_sync(self, access: Access) -> str | None:
        """Return None if all copies of the run's shard have started: each then gets every write before it is acknowledged."""
        async with topology.connect(access) as connection:
            copies = await topology.list_copies(connection, topology.index_name(access.site.run_id))
        return next((f"a copy of the run's shard is {copy['state'].lower()}" for copy in copies if copy["state"] != "STARTED"), None)

    def maintenance(self) -> Mapping[str, Action]:
        """Return a flush, which trims the translog, and a merge of segments. Both concern only the run's index."""

        def make_action(verb: str) -> Action:
            async def send(access: Access) -> None:
                async with topology.connect(access) as connection:
                    await connection.ask("POST", f"/{topology.index_name(access.site.run_id)}/{verb}")

            return UnsweptAction(send)

        return {"flush": make_action("_flush"), "merge": make_action("_forcemerge")}

    async def version(self, access: Access) -> str:
        """Return the version that the node reports."""
        async with topology.connect(access) as connection:
            return str((await connection.ask("GET", "/"))["version"]["number"])

    def list_writes(self, prefix: str) -> list[str]:
        """Return what a run creates."""
        return [f"the hidden index {topology.index_name(prefix)}, with one shard and up to {topology.MAX_REPLICAS} replicas"]

    def list_statements(self, prefix: str) -> list[str]:
        """Return the requests that change something."""
        index = topology.index_name(prefix)
        return [
            f"DELETE /{topology.INDEX_PREFIX}check-RANDOM, which does not exist, to test the permission",
            f"PUT /{index} (hidden, without pipelines, translog.durability={self.opt['durability'] or 'as yours'})",
            f"POST /{index}/_doc/KEY, /{index}/_update/KEY and /{index}/_refresh",
            f"DELETE /{index}",
        ]

    async def find_runs(self, site: Site) -> list[str]:
        """Return the ids of the runs whose index exists."""
        async with topology.connect(self.access(serving_nodes(site)[0], site, scale_limit(ADMIN_TIMEOUT_S))) as connection:
            return find_run_ids(await preflight.list_indexes(connection, f"{topology.INDEX_PREFIX}*", "all"), topology.INDEX_PREFIX)

    async def tidy(self, site: Site, prefix: str) -> int:
        """Delete the run's index through any node."""
        return await self.tidy_on_any_server(site, prefix, "no node answers")

    async def remove_run(self, access: Access, prefix: str) -> int:
        """Delete the run's index."""
        async with topology.connect(access) as connection:
            index = topology.index_name(prefix)
            try:
                return await topology.delete_index(connection, index)
            except Denied:
                if await topology.list_copies(connection, index):
                    raise
                return 0  # `set_up` has noticed that too, and has created nothing
