"""Redis and Valkey: a primary with asynchronous replicas, and Sentinels that promote one of them if the primary fails; or a Redis Cluster.

Runs       redis-server on each node; with topology=sentinel (the default) also a Sentinel; with topology=cluster three or more
           primaries, each with a replica
Ready      the primary answers, a replica is connected to it, a Sentinel knows all Sentinels and replicas, a cluster serves all slots
Primary    every node that claims to be: an isolated primary does so until the partition ends and Sentinels reconfigure it
Options    program, topology, persistence, reads, wait, min_replicas, down_after; logins, TLS, evict (for an attached system)
Promises   see PROMISES
Log        stdout
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Mapping, Sequence
from typing import Any, ClassVar

from splitbrain.harness.core.protocols.full_disk import FullDiskActions
from splitbrain.harness.core.protocols.log_recycling import Recycling
from splitbrain.harness.core.protocols.maintenance import Action, UnsweptAction
from splitbrain.harness.core.protocols.promise import OBJECTS, TRANSACTIONS, Promise
from splitbrain.harness.core.protocols.recipe import Recipe
from splitbrain.harness.core.protocols.shards import Shard
from splitbrain.harness.core.protocols.site import Access, Node, Site
from splitbrain.harness.core.protocols.snapshots import SnapshotLogs
from splitbrain.harness.core.protocols.target_records import Limitations
from splitbrain.harness.core.settings.options import Option
from splitbrain.harness.core.settings.urls import Server, Url, is_by_url
from splitbrain.harness.core.util.deadlines import scale_limit
from splitbrain.harness.core.util.formatting import format_count
from splitbrain.harness.core.verdicts.fixes import Risk
from splitbrain.targets.database import (
    PASSWORD_OPTION,
    TIDY_TIMEOUT_S,
    Database,
    answers_after_pause,
    build_snapshot_option,
    find_run_ids,
    serving_nodes,
)
from splitbrain.targets.joint_search import search_jointly
from splitbrain.targets.redis import chores, detect, fixes, full_disk, original_settings, standing_risks, start, topology
from splitbrain.targets.redis.backlog import overrun_backlog
from splitbrain.targets.redis.client import SCAN_PAGE_SIZE, RedisClient
from splitbrain.targets.redis.connection import DOCS_URL, RedisConnection, load_library
from splitbrain.targets.redis.forgotten import FORGOTTEN, find_forgotten_primaries
from splitbrain.targets.redis.former_addresses import LOST_PEERS, has_lost_peers
from splitbrain.targets.redis.maintenance import rewrite_data_file
from splitbrain.targets.redis.preflight import check_login, check_permissions, inspect_redis
from splitbrain.targets.redis.sentinels import Sentinels, inspect_sentinels
from splitbrain.targets.redis.slots import ClusterClient, find_primary_of, find_shards
from splitbrain.targets.redis.url import read_redis_url
from splitbrain.targets.tls import TLS_OPTIONS

REPLICATION_URL = f"{DOCS_URL}/operate/oss_and_stack/management/replication/"
TRANSACTIONS_URL = f"{DOCS_URL}/develop/using-commands/transactions/"
READS_OWN_NODE = {"reads": "own"}
STALE_READS_NOTE = (
    "The manual documents that replicas lag. A run reports their stale reads as invalid, to show what this option costs; "
    "-o reads=primary prevents them."
)
PROMISES = (
    Promise(TRANSACTIONS, "strict-serializable", REPLICATION_URL, STALE_READS_NOTE, READS_OWN_NODE, waived=True),
    Promise(OBJECTS, "linearizable", REPLICATION_URL, STALE_READS_NOTE, READS_OWN_NODE, waived=True),
    Promise(
        TRANSACTIONS,
        "strict-serializable",
        TRANSACTIONS_URL,
        "One server executes each transaction as a single isolated operation. Failovers and restarts: as for single objects.",
    ),
    Promise(
        OBJECTS,
        "linearizable",
        REPLICATION_URL,
        "One server executes one command at a time. The manual does not promise this across a failover, even with WAIT, nor across a "
        "restart without appendfsync always: acknowledged writes may be lost. A run still reports that as invalid, because it shows "
        "what this configuration loses.",
        ends_at_failover=True,
    ),
)


class Redis(Database):
    """The target for Redis or Valkey, either started by the run or already running."""

    name: ClassVar[str] = "redis"
    title: ClassVar[str] = "Redis or Valkey, with replicas and Sentinels: sets, registers, queues, transactions of lists"
    options: ClassVar[Mapping[str, Option]] = {
        "program": Option("redis", "server program; valkey is installed from Debian 13", tuple(start.RECIPES)),
        "topology": Option(
            "sentinel",
            "topology to start: a single server, replicas of n1, replicas with Sentinels, or a six-node Redis Cluster",
            start.TOPOLOGIES,
        ),
        "persistence": Option("aof", "persistence mode, which decides what data survives a restart", start.PERSISTENCE_MODES),
        "reads": Option(
            "primary", "where reads go. own: each client reads from its own node, which may be a lagging replica", ("primary", "own")
        ),
        "wait": Option(0, "number of replicas that must have a write before it is acknowledged (WAIT)"),
        "min_replicas": Option(0, "minimum number of replicas for the primary to accept writes (min-replicas-to-write)"),
        "down_after": Option(1.0, "seconds without a reply before Sentinels or the cluster consider a primary down"),
        "frequent_snapshots": build_snapshot_option("rewrite their append-only file from 16 kB on"),
        "user": Option("", "user name"),
        "password": PASSWORD_OPTION,
        "sentinel_user": Option("", "user name for the Sentinels"),
        "sentinel_password": Option("", "password for the Sentinels, as env:NAME (read from the environment variable NAME)", secret=True),
        "evict": Option(False, "write even near maxmemory, where the server evicts existing keys or refuses other clients' writes"),
        **TLS_OPTIONS,
    }
    workloads: ClassVar[Sequence[str]] = ("set", "register", "list-append")
    # The manual does not promise current reads on a primary that has been replaced, so a set is judged by what it keeps.
    workload_options: ClassVar[Mapping[str, Mapping[str, Any]]] = {"set": {"readers": False}}
    ports: ClassVar[Mapping[str, int]] = {"client": topology.PORT, "sentinel": topology.SENTINEL_PORT}
    url_schemes: ClassVar[Sequence[str]] = ("redis", "rediss", "valkey", "valkeys")
    failover_s: ClassVar[float] = 3.0
    passive_reads: bool = True
    settle_s: float = 5.0
    promises: ClassVar[Sequence[Promise]] = PROMISES

    load_library = staticmethod(load_library)
    detect_instance = staticmethod(detect.detect_redis)
    check_login = staticmethod(check_login)
    build_service = staticmethod(start.build_service)
    inspect_system = staticmethod(inspect_redis)
    read_live_settings = staticmethod(original_settings.read_live_settings)
    stored_settings = (original_settings.STORED_SETTINGS,)
    find_primaries = staticmethod(topology.find_primaries)
    read_server_risks = staticmethod(fixes.read_server_risks)
    read_client_risks = staticmethod(fixes.read_client_risks)
    do_chores = staticmethod(chores.do_chores)
    read_memory_budget = staticmethod(standing_risks.read_memory_budget)

    def __init__(self, options: Mapping[str, Any]) -> None:
        super().__init__(options)
        self.shards: Sequence[Shard] = ()
        self._stats_before: dict[str, Mapping[str, str]] = {}  # node -> its INFO before the run
        self._used_keys: set[str] = set()  # in a run by URL: the keys that its clients have named
        if is_by_url(options):  # a set is read only at the end, which suits failovers; without them, reads under load show more
            self.workloads = ("register", "set", "list-append")  # type: ignore[misc]

    @classmethod
    def read_url(cls, url: Url, options: Mapping[str, Any]) -> Sequence[Server]:
        """Return the URL's servers, with their login and TLS settings."""
        return read_redis_url(url, options["password"])

    def list_writes(self, prefix: str) -> Sequence[str]:
        """Describe the run's keys."""
        return [f"keys named {topology.KEY_PREFIX}{prefix}* in database {self.opt.get('database') or 0}"]

    def list_statements(self, prefix: str) -> Sequence[str]:
        """Return the commands of a run that change something."""
        key = f"{topology.KEY_PREFIX}{prefix}…"
        return [
            f"MULTI, writes of {topology.KEY_PREFIX}{prefix}check, DISCARD  (checks the permissions, and executes nothing)",
            f"SET {key}  (registers, locks)",
            f"SADD, SREM {key}  (sets)",
            f"RPUSH, LPOP, RPOP, DEL {key}  (lists, queues, stacks)",
            f"ZADD, ZPOPMAX {key}  (priority queues)",
            f"INCR, INCRBY {key}  (counters, ids)",
            f"EVAL script {key}  (compare-and-set, transfers, releasing locks; the script stays in the server's script cache)",
            f"UNLINK {key}  (the clean-up)",
        ]

    async def find_runs(self, site: Site) -> Sequence[str]:
        """Return the runs that have keys."""
        async with topology.connect(self.access(site.nodes[0], site, scale_limit(TIDY_TIMEOUT_S))) as connection:
            return find_run_ids([key async for keys in _scan_keys(connection, topology.KEY_PREFIX) for key in keys], topology.KEY_PREFIX)

    async def keeps_idle_connection(self, access: Access, idle_s: float) -> bool:
        """Return whether a connection still answers after a pause."""
        return await answers_after_pause(topology.connect(access), "ROLE", idle_s)

    def client(self, access: Access) -> RedisClient:
        """Return a client. By URL it records its keys, so that the clean-up need not scan a large production database."""
        client: RedisClient = self.client_class()(access)
        client.used_keys = self._used_keys if is_by_url(self.opt) else None
        return client

    def limitations(self) -> Limitations:
        """Return which option gives up durability, if any."""
        if self.opt["persistence"] != "aof-always":
            return Limitations(write_loss="without -o persistence=aof-always, a restart may lose acknowledged writes")
        if self.opt["topology"] in ("sentinel", "cluster"):
            return Limitations(write_loss="a failover may lose acknowledged writes; -o topology=single has none")
        return Limitations()

    def recipe(self) -> Recipe:
        """Return the recipe with Debian's packages."""
        return start.RECIPES[self.opt["program"]]

    async def preflight(self, site: Site) -> Sequence[str]:
        """Run the preflight check, try the permissions, and record the eviction counters for `figures`."""
        warnings = [*await super().preflight(site), *await check_permissions(site, self.opt)]
        answers = await topology.ask_all(serving_nodes(site), site, self.opt, "INFO")
        self._stats_before = {node: topology.parse_info(text) for node, text in answers.items()}
        return warnings

    async def read_standing_risks(self, access: Access) -> Sequence[Risk]:
        """Return the risks of eviction, of slow name lookups, and of the container's memory limit."""
        return [*await standing_risks.read_standing_risks(access), *await super().read_standing_risks(access)]

    async def inspect_failover_manager(self, site: Site) -> Sentinels | None:
        """Return the Sentinels, if there are any."""
        return await inspect_sentinels(site, self.opt)

    async def set_up(self, site: Site) -> None:
        """Find the shards of a Redis Cluster."""
        if self.opt["topology"] == "cluster":
            self.shards = await find_shards(self.access(serving_nodes(site)[0], site))

    async def figures(self, access: Access) -> Mapping[str, Any]:
        """Return a warning if the server evicted keys during the run."""
        if not self.serves(access.node):
            return {}
        info_now, info_before = topology.parse_info(await topology.ask(access, "INFO")), self._stats_before.get(access.node.name, {})
        evicted = int(info_now.get("evicted_keys", 0))
        if info_before.get("run_id") == info_now.get("run_id"):  # a restart resets the counter
            evicted -= int(info_before.get("evicted_keys", 0))
        if evicted <= 0:
            return {}
        when = "during the run" if info_before else "since its start"
        policy = info_now.get("maxmemory_policy")
        warning = f"evicted {format_count(evicted, 'key')} {when} (maxmemory-policy {policy}): eviction can explain missing data"
        return {"warning": warning, "explains_loss": True}

    def client_class(self) -> type:
        """Return the client class for a Redis Cluster or for a single primary."""
        return ClusterClient if self.opt.get("topology") == "cluster" else RedisClient

    def snapshot_logs(self) -> SnapshotLogs:
        """Return the messages for a dump or a rewritten append-only file, and for a replica's full resync."""
        return SnapshotLogs(
            taken=("DB saved on disk", "Background AOF rewrite finished successfully", "Background RDB transfer terminated with success"),
            installed="sync: Finished with success",
            taken_hint="lower auto-aof-rewrite-min-size, or the limits of `save`",
            installed_hint="restart a replica, with --nemesis kill",
        )

    async def check_ready(self, access: Access) -> str | None:
        """Return None if the node's server and Sentinel have taken up their roles, else the reason."""
        if access.node in topology.sentinel_nodes(access.site, self.opt) and (problem := await self._check_sentinel(access)):
            return problem
        if access.node not in serving_nodes(access.site):
            return None
        if self.opt["topology"] == "cluster" and (problem := await self._check_cluster(access)):
            return problem
        reply = await topology.ask(access, "ROLE")
        # ROLE answers ["master", ...] or ["slave", host, port, state of the link, offset].
        if reply[0] == "master":
            # It answers ROLE while it reads its files, at which it may still fail.
            if (await topology.read_info(access, "persistence")).get("loading") == "1":
                return "it is loading its data"
            return FORGOTTEN if access.node in await find_forgotten_primaries(access.site, self.opt) else None
        return None if reply[3] == "connected" else f"the replica's link state is {reply[3]}"

    async def _check_sentinel(self, access: Access) -> str:
        """Return "" if the Sentinel knows all other Sentinels and replicas, else the reason. It can only promote known replicas."""
        watched = await topology.read_monitored_primary(access.site, self.opt, access.node)
        if watched is None:
            return "its Sentinel monitors no primary"
        others = len(topology.sentinel_nodes(access.site, self.opt)) - 1
        replicas = len(serving_nodes(access.site)) - 1
        if int(watched["num-slaves"]) < replicas:
            replicas -= len(await find_forgotten_primaries(access.site, self.opt))  # those report it themselves
        if int(watched["num-other-sentinels"]) < others or int(watched["num-slaves"]) < replicas:
            return f"its Sentinel knows {watched['num-slaves']} replicas and {watched['num-other-sentinels']} other Sentinels"
        return ""

    async def _check_cluster(self, access: Access) -> str:
        """Return "" if the node knows all other nodes and every slot has a primary, else the reason."""
        if await has_lost_peers(access):  # its state may be ok until the node timeout has passed
            return LOST_PEERS
        reply = topology.parse_info(await topology.ask(access, "CLUSTER", "INFO"))
        if reply["cluster_state"] != "ok":
            return f"the cluster's state is {reply['cluster_state']}"
        return (
            "" if int(reply["cluster_known_nodes"]) >= len(serving_nodes(access.site)) else f"it knows {reply['cluster_known_nodes']} nodes"
        )

    async def in_sync(self, access: Access) -> str | None:
        """Return None if the node has all of its primary's data, else the reason."""
        primaries = await search_jointly(topology.find_primaries, access.site, self.opt)
        clustered = self.opt["topology"] == "cluster"
        if len(primaries) != 1 and self.opt["topology"] != "single" and not clustered:
            return f"{len(primaries)} nodes claim to be the primary"
        if access.node in primaries:
            return None
        if clustered:
            primaries = [find_primary_of(await topology.read_info(access, "replication"), access)]
        # Read the primary's offset first, because the node's own offset only grows.
        primary_info = await topology.read_info(access._replace(node=primaries[0]), "replication")
        own_info = await topology.read_info(access, "replication")
        if (
            own_info["role"] == "master"
            or own_info["master_link_status"] != "up"
            or own_info["master_replid"] != primary_info["master_replid"]
        ):
            return (
                "its full resync is in progress"
                if own_info.get("master_sync_in_progress") == "1"
                else "it is not replicating from the primary yet"
            )
        behind = int(primary_info["master_repl_offset"]) - int(own_info["slave_repl_offset"])
        return f"{behind} bytes behind the primary" if behind > 0 else None

    async def recycle_log(self, access: Access) -> Recycling:
        """Write until the primary's replication backlog has lost what it holds now."""
        shard_key = next((shard.key for shard in self.shards if access.node.name in shard.nodes), access.site.run_id)
        return await overrun_backlog(access, shard_key)

    def maintenance(self) -> Mapping[str, Action]:
        """Return the rewrite of the append-only file or the snapshot."""
        return {"rewrite": UnsweptAction(rewrite_data_file)}

    def full_disk_actions(self) -> FullDiskActions:
        """Return snapshots, for a server without an append-only file."""
        return FullDiskActions(full_disk.write_to_disk, full_disk.repeat_snapshot, full_disk.rewrite_log, full_disk.save_unlogged_data)

    async def read_clock(self, access: Access) -> float | None:
        """Return the server's time."""
        seconds, microseconds = await topology.ask(access, "TIME")
        return int(seconds) + int(microseconds) / 1e6

    async def version(self, access: Access) -> str:
        """Return the version from INFO."""
        return topology.format_version(await topology.read_info(access, "server"))

    async def tidy(self, site: Site, prefix: str) -> int:
        """Remove a run's keys on the primaries, and then on writable replicas: a former primary keeps what it accepted as a replica."""
        removed = await super().tidy(site, prefix)
        infos = await topology.ask_all(serving_nodes(site), site, self.opt, "INFO", "replication")
        for node in serving_nodes(site):
            if self.opt["topology"] != "cluster" and topology.parse_info(infos.get(node.name)).get("slave_read_only") == "0":
                await self.remove_run(self.access(node, site, scale_limit(TIDY_TIMEOUT_S)), prefix)
        return removed

    async def remove_run(self, access: Access, prefix: str) -> int:
        """Delete the run's keys on one primary, and return how many there were."""
        removed, prefix = 0, topology.KEY_PREFIX + prefix
        async with topology.connect(access) as connection:
            if known := [key for key in self._used_keys if key.startswith(prefix)]:
                batches = (known[at : at + SCAN_PAGE_SIZE] for at in range(0, len(known), SCAN_PAGE_SIZE))
                return sum([int(await connection.ask("UNLINK", *batch)) for batch in batches])
            async for keys in _scan_keys(connection, prefix):
                # A cluster refuses a command whose keys are in different slots.
                for batch in [[key] for key in keys] if self.opt["topology"] == "cluster" else [keys] if keys else []:
                    removed += int(await connection.ask("UNLINK", *batch))
        return removed

    def holders(self, key: str, nodes: Sequence[Node]) -> Sequence[str] | None:
        """Return all servers, or None for a Redis Cluster, which shards its keys."""
        return None if self.opt["topology"] == "cluster" else super().holders(key, nodes)


async def _scan_keys(connection: RedisConnection, prefix: str) -> AsyncIterator[list[str]]:
    """Yield the keys with this prefix, page by page."""
    cursor = ""
    while str(cursor) != "0":
        cursor, keys = await connection.ask("SCAN", cursor or "0", "MATCH", topology.prefix_pattern(prefix), "COUNT", SCAN_PAGE_SIZE)
        yield keys
