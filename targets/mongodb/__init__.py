"""MongoDB: a replica set that elects its primary, a standalone server, or an attached sharded cluster.

Runs       mongod on each node, with an election timeout of 3 s
Ready      a member is primary, secondary or arbiter, and knows the primary
Primary    each member that claims to be, in each shard; an isolated one does until it steps down
Options    w, journal, read_concern, reads, causal; topology, version, image (for servers that the run starts); user, password,
           auth_database, database and TLS
Promises   linearizable documents and snapshot isolation with the default options; see promises.py for the others
Log        stdout
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from datetime import UTC, datetime
from typing import Any, ClassVar

from splitbrain.harness.core.errors import Definite, UsageError
from splitbrain.harness.core.protocols.containers import Survey
from splitbrain.harness.core.protocols.full_disk import FullDiskActions
from splitbrain.harness.core.protocols.maintenance import Action, UnsweptAction
from splitbrain.harness.core.protocols.promise import Promise
from splitbrain.harness.core.protocols.recipe import Recipe
from splitbrain.harness.core.protocols.shards import Shard
from splitbrain.harness.core.protocols.site import Access, Node, Site
from splitbrain.harness.core.protocols.target_records import Limitations, SettingsReport
from splitbrain.harness.core.settings.options import Option
from splitbrain.harness.core.settings.urls import Server, Url
from splitbrain.harness.core.util.deadlines import scale_limit
from splitbrain.targets.database import (
    IMAGE_OPTION,
    PASSWORD_OPTION,
    Database,
    build_snapshot_option,
    choose_recipe,
    find_run_ids,
    require_primaries,
)
from splitbrain.targets.mongodb import (
    collection,
    concerns,
    detect,
    fixes,
    full_disk,
    original_settings,
    preflight,
    sharded_preflight,
    sharding,
    start,
    topology,
)
from splitbrain.targets.mongodb.client import DocumentClient, MongoClient, RouterOnlyClient
from splitbrain.targets.mongodb.connection import PORT, ask_if_allowed, load_library
from splitbrain.targets.mongodb.promises import PROMISES
from splitbrain.targets.mongodb.url import read_servers
from splitbrain.targets.tls import TLS_OPTIONS

ADMIN_TIMEOUT_S = 15.0
DATABASE_NAME = re.compile(r'[^/\\. "$\0]{0,63}')


class Mongodb(Database):
    """The target for MongoDB, either started by the run or already running."""

    name: ClassVar[str] = "mongodb"
    title: ClassVar[str] = "MongoDB, a replica set, sharded or standalone: registers, sets, counters, transactions, causal sessions"
    options: ClassVar[Mapping[str, Option]] = {
        "w": Option(
            "majority",
            "write concern. 1: the primary alone acknowledges a write. A Compose project gets its servers' default",
            ("majority", "1"),
            follows_project=True,
        ),
        "journal": Option(False, "add j: true to the write concern; majority implies it by default"),
        "read_concern": Option(
            "linearizable",
            "read concern. linearizable: transactions use snapshot. A Compose project gets its servers' default",
            ("linearizable", "majority", "local"),
            follows_project=True,
        ),
        "reads": Option(
            "primary", "where reads outside transactions go. any: to the client's own node, which may be a secondary", ("primary", "any")
        ),
        "causal": Option(False, "run each client's reads and writes outside transactions in a causally consistent session"),
        "topology": Option("replica-set", "standalone: one server, without transactions", ("replica-set", "standalone")),
        "version": Option(start.VERSIONS[-1], f"any MongoDB version that conda-forge has, such as {start.VERSIONS[0]}"),
        "image": IMAGE_OPTION,
        "frequent_snapshots": build_snapshot_option("write a checkpoint every 5 s"),
        "user": Option("", "user name"),
        "password": PASSWORD_OPTION,
        "auth_database": Option("admin", "database in which the user is defined (authSource)"),
        "database": Option("", "database in which the run creates its collection (default: a new one)"),
        **TLS_OPTIONS,
        "ready_timeout": Option(60.0, "timeout for the whole cluster to become ready, in seconds"),
    }
    workloads: ClassVar[Sequence[str]] = ("register", "set", "list-append", "causal")
    promises: ClassVar[Sequence[Promise]] = PROMISES
    ports: ClassVar[Mapping[str, int]] = {"client": PORT}
    url_schemes = ("mongodb", "mongodb+srv")
    failover_s: ClassVar[float] = start.ELECTION_TIMEOUT_MS / 1000 + 1
    passive_reads: bool = True
    settle_s: float = 2.0

    load_library = staticmethod(load_library)
    detect_instance = staticmethod(detect.detect_mongodb)
    check_login = staticmethod(preflight.check_login)
    build_service = staticmethod(start.build_service)
    inspect_system = staticmethod(preflight.inspect_mongodb)
    read_live_settings = staticmethod(original_settings.read_live_settings)
    find_primaries = staticmethod(topology.find_primaries)
    read_server_risks = staticmethod(fixes.read_server_risks)
    read_client_risks = staticmethod(fixes.read_client_risks)
    read_memory_budget = staticmethod(fixes.read_memory_budget)

    def __init__(self, options: Mapping[str, Any]) -> None:
        super().__init__(options)
        self._is_standalone = options.get("topology") == "standalone"  # corrected when the server has answered
        self._is_sharded = self._shards_refuse_login = False
        self.shards: Sequence[Shard] = ()
        self._defaults = concerns.DefaultConcerns(is_confirmed=False)
        self._followed = [name for name in ("w", "read_concern") if options.get(name) == ""]
        if options.get("read_concern") == "linearizable" and (options["reads"] == "any" or options["causal"]):
            message = "read concern linearizable works only on the primary and outside causal sessions"
            raise UsageError(message, way_out="add -o read_concern=majority")
        if not DATABASE_NAME.fullmatch(options.get("database", "")):
            message = f"{options['database']!r} is not a valid name for a MongoDB database"
            raise UsageError(message, way_out='use at most 63 characters, without spaces and without / \\ . " $')
        if options.get("database", "").lower() in preflight.SYSTEM_DATABASES:  # local is not even replicated
            raise UsageError(f"MongoDB reserves the database {options['database']} for itself", way_out="name another database, or none")

    @classmethod
    def read_url(cls, url: Url, options: Mapping[str, Any]) -> list[Server]:
        """Return the servers that a connection string lists."""
        return read_servers(url)

    def client_class(self) -> type:
        """Return the client's class, which has no transactions for a standalone server."""
        if self._shards_refuse_login:
            return RouterOnlyClient
        return DocumentClient if self._is_standalone else MongoClient

    async def survey(self, site: Site) -> Survey:
        """Inspect the system, and note whether it has transactions."""
        self._is_sharded = bool(topology.list_routers(site))
        if self._is_sharded:
            survey = await sharded_preflight.inspect_cluster(site, self.opt)
            self._shards_refuse_login = sharded_preflight.NO_SHARD_LOGIN in survey.hidden
            return survey
        survey = await super().survey(site)
        self._is_standalone |= "standalone" in survey.roles.values()
        if self._is_standalone:
            self.workloads = tuple(name for name in self.workloads if name != "list-append")  # type: ignore[misc]
        return survey

    async def read_settings(self, access: Access) -> None:
        """Read the default read and write concerns, and fill in the options that follow the project."""
        if topology.list_routers(access.site) or self._followed:  # an arbiter knows no defaults
            access = await self._access_primary(access.site)
        async with topology.connect(access._replace(timeout_s=scale_limit(ADMIN_TIMEOUT_S))) as connection:
            self._defaults = await concerns.read_defaults(connection)
        self.opt = {**self.opt, **{name: getattr(self._defaults, name) for name in self._followed}}
        if "w" in self._followed and self._defaults.journal:
            self.opt = {**self.opt, "journal": True}

    def settings(self) -> Mapping[str, Any]:
        """Return the options, with the topology that was found. Until a project's concerns are read, the usual ones stand in for them."""
        usual = {"w": self.opt["w"] or "majority", "read_concern": self.opt["read_concern"] or "local"}
        return {**self.opt, **usual, "topology": "standalone" if self._is_standalone else "replica-set"}

    def report_settings(self) -> SettingsReport:
        """Report the run's write and read concerns."""
        return SettingsReport(assumptions=self._list_assumptions(), overrides=self._list_overrides())

    def _list_overrides(self) -> list[str]:
        """Return the concerns that the run sends, unless they are known to be the server's defaults."""
        chosen = [name for name in ("w", "read_concern") if name not in self._followed and not self._is_default(name)]
        overrides = [f"{name}={self.opt[name]}" for name in chosen]
        if self.opt["journal"] and not self._is_default("journal"):
            overrides.append("journal=true")
        return overrides

    def _list_assumptions(self) -> list[str]:
        """Return the safe parts of the write concern that an application is not known to get by default."""
        assumed = []
        if self.opt["w"] == "majority" and not self._is_default("w"):
            assumed.append('w: "majority"')
        if self.opt["journal"] and not self._is_default("journal"):
            assumed.append("j: true")
        return assumed

    def _is_default(self, option: str) -> bool:
        return self._defaults.is_confirmed and getattr(self._defaults, option) == self.opt[option]

    def recipe(self) -> Recipe:
        """Return the recipe with conda-forge's package, or with the user's image."""
        start.parse_release(self.opt["version"])
        return choose_recipe(self.opt, Recipe(conda=(f"mongodb={self.opt['version']}",), binaries=("mongod",)))

    async def form_cluster(self, site: Site) -> None:
        """Initiate the replica set through the first node."""
        await start.initiate_replica_set(self.access(site.nodes[0], site, scale_limit(ADMIN_TIMEOUT_S)))

    async def check_ready(self, access: Access) -> str | None:
        """Return None if the node is standalone, or a working member that knows the primary."""
        return topology.explain_not_ready(await topology.describe_server(access))

    async def set_up(self, site: Site) -> None:
        """Create the run's collection, in a sharded cluster on every shard."""
        if topology.list_routers(site):
            self.shards = await sharding.spread_collection(await self._access_primary(site))
            return
        async with topology.connect(await self._access_primary(site)) as connection:
            await collection.create(connection)

    async def in_sync(self, access: Access) -> str | None:
        """Return None if the node has applied everything that the primary has written so far, else what it lacks."""
        return await topology.find_lag(access)

    def limitations(self) -> Limitations:
        """Filling the oplog would only exceed the size that the owner has chosen, which no secondary survives."""
        return Limitations(no_recycling="the oplog keeps as much as oplogSizeMB says, and a secondary that misses more must be resynced")

    def maintenance(self) -> Mapping[str, Action]:
        """Return a checkpoint, and a step-down, which only a primary with a current secondary accepts."""

        def make_action(command: Mapping[str, Any]) -> Action:
            async def send(access: Access) -> None:
                async with topology.connect(access) as connection:
                    if not await ask_if_allowed(connection, command):
                        raise Definite(f"the server refused {next(iter(command))}")

            return UnsweptAction(send)

        return {"checkpoint": make_action({"fsync": 1}), "step-down": make_action({"replSetStepDown": 2, "secondaryCatchUpPeriodSecs": 1})}

    def full_disk_actions(self) -> FullDiskActions:
        """Return large inserts with checkpoints."""
        return FullDiskActions(full_disk.write_ballast)

    async def read_clock(self, access: Access) -> float | None:
        """Return the server's time."""
        async with topology.connect(topology.omit_login(access)) as connection:
            shown: datetime = (await connection.ask("admin", {"isMaster": 1}))["localTime"]
        return shown.replace(tzinfo=UTC).timestamp()

    async def version(self, access: Access) -> str:
        """Return the version that the server reports, or its router's if the server refuses the login."""
        if self._shards_refuse_login:
            async with topology.connect(await self._access_primary(access.site)) as router:
                return f"{topology.format_version(await router.ask('admin', {'buildInfo': 1}))} (mongos)"
        async with topology.connect(access) as connection:
            return topology.format_version(await connection.ask("admin", {"buildInfo": 1}))

    def list_writes(self, prefix: str) -> list[str]:
        """Return what a run creates."""
        database, name = collection.locate(self.opt, prefix)
        return [f"the collection {name} in the {'database' if self.opt['database'] else 'new database'} {database}"]

    def list_statements(self, prefix: str) -> list[str]:
        """Return the commands of a run that change something."""
        database, name = collection.locate(self.opt, prefix)
        place, concern = f"{database}.{name}", f"write concern w={self.opt['w'] or 'DEFAULT'}{', j=true' * self.opt['journal']}"
        transactions = [
            f"commitTransaction, abortTransaction  (of transactions on {place} only)",
            "killSessions  (only the run's own, if a lost connection left a transaction open)",
        ]
        create, drop = [f"create {place}"], [f"drop {place}"]
        if self._is_sharded:
            create = [f"shardCollection {place}  (by the hash of _id, which places it on every shard)"]
        if self._is_sharded and not self.opt["database"]:
            create.insert(0, f"enableSharding {database}")
            drop.append(f"dropDatabase {database}")
        return [
            *create,
            f"update, findAndModify {place}  (one document at a time, by _id; {concern})",
            *([] if self._is_standalone else transactions),
            *drop,
        ]

    async def find_runs(self, site: Site) -> list[str]:
        """Return the ids of the runs whose collection or database exists."""
        async with topology.connect(await self._access_primary(site)) as connection:
            database = self.opt["database"]
            names = await (collection.list_collections(connection, database) if database else collection.list_databases(connection))
        return find_run_ids(names, collection.NAME_PREFIX)

    def holders(self, key: str, nodes: Sequence[Node]) -> Sequence[str] | None:
        """Return all servers or, in a sharded cluster, those of the key's shard; None if that is unknown."""
        if not self.shards:
            return super().holders(key, nodes)
        return next((shard.nodes for shard in self.shards if shard.key == key), None)

    async def tidy(self, site: Site, prefix: str) -> int:
        """Remove a run's data: in a sharded cluster through a router, because the config servers must forget it too."""
        if not topology.list_routers(site):
            return await super().tidy(site, prefix)
        async with topology.connect(await self._access_primary(site)) as router:
            return await collection.drop_from_shards(router, prefix)

    async def remove_run(self, access: Access, prefix: str) -> int:
        """Drop the run's collection, and return the number of its documents."""
        async with topology.connect(access) as connection:
            return await collection.drop(connection, prefix)

    async def _access_primary(self, site: Site) -> Access:
        """Return the access to the primary, or to a router of a sharded cluster. Raise Definite if there is none."""
        if topology.list_routers(site):
            return await topology.find_router(site, self.opt, scale_limit(ADMIN_TIMEOUT_S))
        primaries = await require_primaries(topology.find_primaries(site, self.opt))
        return self.access(primaries[0], site, scale_limit(ADMIN_TIMEOUT_S))
