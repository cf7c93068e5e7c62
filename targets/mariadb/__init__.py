"""MariaDB: one server, a primary with replicas, or a Galera cluster, whose members all accept writes. Also a running MySQL.

Runs       a server on each node; with topology=replica n1 is the primary, and there is no automatic failover
Ready      a server answers a query; a replica is replicating from the primary; a cluster member is synced
Primary    each server that is not a replica; none in a Galera cluster or a multi-primary MySQL group
Options    topology, flush (for servers that the run starts); isolation, innodb_snapshot_isolation, wsrep_sync_wait,
           group_replication_consistency, reads, appends, sql (for its sessions); user, password, database, tls, cert, key, ca
Promises   depend on product, isolation level and cluster (promises.py); --consistency asks for more
Log        stderr
"""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Collection, Mapping, Sequence
from typing import Any, ClassVar

from splitbrain.harness.core.errors import Definite, UsageError
from splitbrain.harness.core.protocols.containers import Survey
from splitbrain.harness.core.protocols.full_disk import FullDiskActions
from splitbrain.harness.core.protocols.isolation import IsolationTable
from splitbrain.harness.core.protocols.promise import TRANSACTIONS, Promise, select_promise
from splitbrain.harness.core.protocols.recipe import Recipe
from splitbrain.harness.core.protocols.site import Access, Site
from splitbrain.harness.core.protocols.target import Leaders
from splitbrain.harness.core.protocols.target_records import Limitations
from splitbrain.harness.core.settings.options import Option
from splitbrain.harness.core.settings.urls import Server, Url
from splitbrain.harness.core.util.deadlines import scale_limit
from splitbrain.harness.core.verdicts.fixes import Risk
from splitbrain.targets.database import PASSWORD_OPTION, REQUEST_ERRORS, TIDY_TIMEOUT_S, answers_after_pause
from splitbrain.targets.joint_search import search_jointly
from splitbrain.targets.mariadb import detect, fixes, full_disk, original_settings, preflight, standing_risks, start, tables, topology
from splitbrain.targets.mariadb.client import DEFAULT_GROUP_CONSISTENCY, DEFAULT_SYNC_WAIT, MariadbClient
from splitbrain.targets.mariadb.connection import PORT, load_library
from splitbrain.targets.mariadb.dialect import DIALECT
from splitbrain.targets.mariadb.group import read_member
from splitbrain.targets.mariadb.isolation import SESSION_SETTINGS, InnodbAdapter
from splitbrain.targets.mariadb.promises import PROMISES
from splitbrain.targets.mariadb.replication_lag import find_lag
from splitbrain.targets.mariadb.url import read_mysql_url
from splitbrain.targets.mariadb.variables import is_on, read_session_variables
from splitbrain.targets.sql.client import APPENDS_OPTION, schema_name
from splitbrain.targets.sql.isolation.measure import measure_table
from splitbrain.targets.sql.statements import Statements
from splitbrain.targets.sql.target import ISOLATION_OPTION, SqlDatabase, list_probe_statements
from splitbrain.targets.sql.variants import SQL_OPTION
from splitbrain.targets.tls import TLS_OPTIONS

GROUP_CONSISTENCY_LEVELS = ("before", "before_and_after", "after", "before_on_primary_failover", "eventual")


class Mariadb(SqlDatabase):
    """The target for MariaDB started by the run, and for MariaDB or MySQL that is already running."""

    name: ClassVar[str] = "mariadb"
    title: ClassVar[str] = (
        "MariaDB as a single server, with replicas or as a Galera cluster: transactions, registers, sets, queues, accounts"
    )
    options: ClassVar[Mapping[str, Option]] = {
        "topology": Option(
            "replica", "topology to start: a single server (--nodes 1), replicas of n1, or a Galera cluster", start.TOPOLOGIES
        ),
        "isolation": ISOLATION_OPTION,
        "innodb_snapshot_isolation": Option(
            "", "MariaDB only. on: a transaction may not modify rows that changed after its snapshot", ("", "on", "off")
        ),
        "wsrep_sync_wait": Option(
            None,
            "Galera only: bit mask of the statements that wait until the member has caught up (default: an existing server's own, else 7)",
            kind=int,
        ),
        "group_replication_consistency": Option(
            "",
            "MySQL Group Replication only: what a transaction waits for (default: an existing server's own, else before)",
            ("", *GROUP_CONSISTENCY_LEVELS),
        ),
        "flush": Option(1, "innodb_flush_log_at_trx_commit; 0 loses writes when a server is killed, 2 in a power cut", (0, 1, 2)),
        "reads": Option(
            "primary",
            "where reads go. any: read-only operations go to the client's own node, which may be a lagging replica",
            ("primary", "any"),
        ),
        "appends": APPENDS_OPTION,
        "sql": SQL_OPTION,
        "user": Option("", "user name (default: root)"),
        "password": PASSWORD_OPTION,
        "database": Option("", "an existing database for the run's tables (default: the run creates one)"),
        **TLS_OPTIONS,
        "ready_timeout": Option(90.0, "timeout for the whole cluster to become ready, in seconds; Galera members join one at a time"),
    }
    workloads: ClassVar[Sequence[str]] = ("list-append", "set", "register")
    # The manual does not promise current reads on a primary that has been replaced, so a set is judged by what it keeps.
    workload_options: ClassVar[Mapping[str, Mapping[str, Any]]] = {"set": {"readers": False}}
    promises: ClassVar[Sequence[Promise]] = PROMISES
    ports: ClassVar[Mapping[str, int]] = {"client": PORT}
    url_schemes: ClassVar[Sequence[str]] = ("mariadb", "mysql")
    failover_s: ClassVar[float] = 3.0  # until the other members of a Galera cluster continue; a single server is back sooner
    passive_reads: bool = True
    settle_s: float = 2.0

    usual_settings: ClassVar[Mapping[str, Any]] = {
        "isolation": "repeatable-read",
        "group_replication_consistency": DEFAULT_GROUP_CONSISTENCY,
    }
    start_options: ClassVar[Sequence[str]] = ("flush",)

    client_type = MariadbClient
    dialect = DIALECT
    load_library = staticmethod(load_library)
    detect_instance = staticmethod(detect.detect_mariadb)
    check_login = staticmethod(preflight.check_login)
    build_service = staticmethod(start.build_service)
    inspect_system = staticmethod(preflight.inspect_mariadb)
    read_live_settings = staticmethod(original_settings.read_live_settings)
    stored_settings = (original_settings.STORED_SETTINGS,)
    find_primaries = staticmethod(topology.find_primaries)
    read_server_risks = staticmethod(fixes.read_server_risks)
    read_client_risks = staticmethod(fixes.read_client_risks)
    read_memory_budget = staticmethod(fixes.read_memory_budget)

    def __init__(self, options: Mapping[str, Any]) -> None:
        super().__init__(options)
        self._facts: Mapping[str, Any] = {}

    @classmethod
    def read_url(cls, url: Url, options: Mapping[str, Any]) -> Sequence[Server]:
        """Return the URL's servers, with their login and TLS settings."""
        return read_mysql_url(url)

    async def survey(self, site: Site) -> Survey:
        """Inspect the servers, for the database that the run will use."""
        await self._choose_database(site)
        return await super().survey(site)

    async def _choose_database(self, site: Site) -> None:
        """On a copy, use the application's database if only that is replicated."""
        if self.run_facts.is_on_copy and not self.opt["database"]:
            self.opt = {**self.opt, "database": await preflight.choose_database(site, self.opt)}

    async def read_standing_risks(self, access: Access) -> Sequence[Risk]:
        """Return the risks of a binary log that nothing purges, and of the container's memory limit."""
        own = await standing_risks.read_standing_risks(access) if self.serves(access.node) else []
        return [*own, *await super().read_standing_risks(access)]

    def list_writes(self, prefix: str) -> Sequence[str]:
        """Describe the run's database or tables."""
        name, database = schema_name(prefix), self.opt["database"]
        return [f"tables named {name}_* in the database {database}" if database else f"the database {name}"]

    def list_statements(self, prefix: str) -> Sequence[str]:
        """Return the statements by which a load and the isolation table create, change and remove their tables."""
        name, database = schema_name(prefix), self.opt["database"]
        before = tables.locate(name, database)[1]
        return [
            *self.list_load(prefix, before),
            *list_probe_statements(InnodbAdapter.CREATE_SQL, before or f"{name}."),
            "-- at the end, for each of these tables:" if database else "-- at the end:",
            *tables.list_drops(name, database, [f"{before}NAME"]),
        ]

    def list_schema(self, prefix: str, varied: Statements | None) -> list[str]:
        """Return the statements that create a load's tables."""
        return tables.list_schema(schema_name(prefix), self.opt["database"], tables.define_tables(varied))

    async def find_runs(self, site: Site) -> Sequence[str]:
        """Return the runs that have a database or tables."""
        async with topology.connect(self.access(site.nodes[0], site, scale_limit(TIDY_TIMEOUT_S))) as connection:
            return await tables.find_runs(connection, self.opt["database"])

    async def keeps_idle_connection(self, access: Access, idle_s: float) -> bool:
        """Return whether a connection still answers after a pause."""
        return await answers_after_pause(topology.connect(access), "select 1", idle_s)

    def recipe(self) -> Recipe:
        """Return the recipe with Debian's packages."""
        return start.RECIPE

    def limitations(self) -> Limitations:
        """Return why Galera may need an operator, and why a primary keeps its log."""
        is_galera = self.opt["topology"] == "galera"
        return Limitations(
            # Galera restarts by itself only if all members have saved the same view, and a clean shutdown deletes that.
            manual_restart="a Galera cluster whose members have all left may need an operator" if is_galera else "",
            # Load does not hasten the expiry of a binary log, and PURGE BINARY LOGS would drop what the owner's setting keeps.
            no_recycling="its binary log is kept for as long as binlog_expire_logs_seconds says, which no load shortens",
        )

    async def find_unsupported_variants(self, access: Access) -> Sequence[str]:
        """Leave out savepoints on Galera, or if that cannot be ruled out: a rollback to one has made a member leave its cluster."""
        with contextlib.suppress(*REQUEST_ERRORS):
            async with topology.connect(access) as connection:
                if not await topology.read_galera_status(connection):
                    return []
        return ["savepoints"]

    async def read_settings(self, access: Access) -> None:
        """Read the servers' product and cluster type, and create the run's tables. Raise UsageError if the options do not work there."""
        await self._choose_database(access.site)
        await self.adopt_settings(access)
        if self.opt["isolation"] == "read-uncommitted":
            message = "this server's own isolation level is READ UNCOMMITTED, which promises nothing that a load could check"
            raise UsageError(message, "nothing was written", "add -o isolation=read-committed, or test that level with --isolation-table")
        self._facts = await preflight.read_facts(access.site, self.opt)
        await MariadbClient.create_tables(access._replace(options=self.opt))

    async def read_session(self, access: Access) -> Mapping[str, Any]:
        """Return a new session's isolation level and, in a cluster, what its statements wait for."""
        async with topology.connect(access) as connection:
            found = await read_session_variables(connection, "transaction_isolation", "tx_isolation", "wsrep_on", *SESSION_SETTINGS)
            member = await read_member(connection)
        own: dict[str, Any] = {"isolation": (found.get("transaction_isolation") or found["tx_isolation"]).lower()}
        if is_on(found.get("wsrep_on")):
            own["wsrep_sync_wait"] = int(found["wsrep_sync_wait"] or 0)
        if member is not None and member.can_wait:
            own["group_replication_consistency"] = found["group_replication_consistency"].lower()
        return own

    def settings(self) -> Mapping[str, Any]:
        """Return the options plus the facts read from the servers. Until those are read, they are inferred from the options."""
        cluster = "galera" if self.opt["topology"] == "galera" else "none"
        merged = {**super().settings(), "product": "mariadb", "cluster": cluster, **self._facts}
        # Reads are fresh only if a member catches up first: in Galera with all bits of the default mask, in a MySQL group
        # at the levels "before" and "before_and_after".
        if merged["cluster"] == "galera":
            reads_wait = merged["wsrep_sync_wait"] is None or merged["wsrep_sync_wait"] & DEFAULT_SYNC_WAIT == DEFAULT_SYNC_WAIT
        else:
            reads_wait = merged["group_replication_consistency"] in GROUP_CONSISTENCY_LEVELS[:2]
        txn_promise = select_promise(PROMISES, merged, TRANSACTIONS)
        return {**merged, "stale_reads": not reads_wait, "lost_updates": txn_promise is not None and txn_promise.model == "read-committed"}

    async def check_ready(self, access: Access) -> str | None:
        """Return None if the server answers and is synced or replicating, else the reason."""
        async with topology.connect(access) as connection:
            if galera_status := await topology.read_galera_status(connection):
                synced = galera_status["wsrep_ready"] == "ON" and galera_status["wsrep_local_state_comment"] == "Synced"
                return (
                    None
                    if synced
                    else f"its Galera state is {galera_status['wsrep_local_state_comment']}, {galera_status['wsrep_cluster_status']}"
                )
            if (group_member := await read_member(connection)) is not None:
                return f"it {group_member.problem}" if group_member.problem else None
            replica_status = await topology.read_replica_status(connection) or {}
        return topology.explain_not_replicating(replica_status)

    async def in_sync(self, access: Access) -> str | None:
        """Return None if the node has everything that the writable nodes had when they were queried, else what it lacks."""
        primaries = await search_jointly(topology.find_primaries, access.site, self.opt)
        return await find_lag(access, primaries) if primaries else "no node accepts writes"

    async def primaries(self, site: Site) -> Leaders:
        """Return the nodes that accept writes, or none in a cluster where all do."""
        if self.settings()["cluster"] in ("galera", "multi-primary"):
            return []
        return await super().primaries(site)

    def full_disk_actions(self) -> FullDiskActions:
        """Return large inserts, and the wait for the binary log."""
        return FullDiskActions(full_disk.write_ballast, full_disk.await_commit)

    async def read_clock(self, access: Access) -> float | None:
        """Return the server's time."""
        async with topology.connect(access) as connection:
            return float((await connection.ask("select @@timestamp"))[0][0])

    async def version(self, access: Access) -> str:
        """Return the server's version. The other product is marked as such, since reports put the target's name before the version."""
        async with topology.connect(access) as connection:
            version, product = str((await connection.ask("select version()"))[0][0]), "MariaDB" if connection.is_mariadb else "MySQL"
        return version.split("-")[0] + ("" if product.lower() == self.name else f" ({product})")

    async def measure_isolation(self, site: Site, chosen: Collection[str], say: Callable[[str], None]) -> IsolationTable:
        """Measure the isolation table with the server's default settings, except those that the user chose."""
        settings = {name: self.opt[name] for name in SESSION_SETTINGS if name in chosen and self.opt[name] != ""}
        return await measure_table(InnodbAdapter(settings), self, site, chosen, say)

    async def tidy(self, site: Site, prefix: str) -> int:
        """Drop the run's tables on one writable node; the others follow. Raise Definite if there is none: then nothing was removed."""
        primaries = await topology.find_primaries(site, self.opt)
        if not primaries:
            raise Definite("no node accepts writes")
        async with topology.connect(Access(primaries[0], site, self.opt, scale_limit(TIDY_TIMEOUT_S))) as connection:
            return await tables.drop_tables(connection, schema_name(prefix), self.opt["database"])
