"""PostgreSQL: one primary with asynchronous or synchronous standbys, and no automatic failover.

Runs       a server on each node: n1 is the primary, and the others are its standbys
Ready      a server answers a query; a standby is receiving the primary's log
Primary    each server that is not in recovery
Options    isolation, reads, appends, sql, unlogged; replication, commit, fsync (for servers that the run starts); user, password, database,
           tls, cert, key, ca
Promises   by isolation level: read-committed, snapshot-isolation (repeatable-read), or serializable (not with reads on standbys);
           --consistency asks for more
Log        stderr
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping, Sequence
from typing import Any, ClassVar

from splitbrain.harness.core.errors import Definite, UsageError
from splitbrain.harness.core.protocols.containers import Survey
from splitbrain.harness.core.protocols.full_disk import FullDiskActions
from splitbrain.harness.core.protocols.isolation import IsolationTable
from splitbrain.harness.core.protocols.promise import Promise
from splitbrain.harness.core.protocols.recipe import Recipe
from splitbrain.harness.core.protocols.site import Access, Site
from splitbrain.harness.core.protocols.snapshots import SnapshotLogs
from splitbrain.harness.core.settings.options import Option
from splitbrain.harness.core.settings.urls import Server, Url
from splitbrain.harness.core.util.deadlines import scale_limit
from splitbrain.harness.core.verdicts.fixes import Risk
from splitbrain.targets.database import (
    PASSWORD_OPTION,
    REQUEST_ERRORS,
    TIDY_TIMEOUT_S,
    answers_after_pause,
    build_snapshot_option,
    serving_nodes,
)
from splitbrain.targets.joint_search import search_jointly
from splitbrain.targets.postgres import (
    chores,
    detect,
    fixes,
    full_disk,
    original_settings,
    preflight,
    standing_risks,
    start,
    tables,
    topology,
)
from splitbrain.targets.postgres.client import NEXT_ID_SQL, PostgresClient
from splitbrain.targets.postgres.connection import PORT, load_library
from splitbrain.targets.postgres.dialect import DIALECT, FIRST_VERSIONS
from splitbrain.targets.postgres.isolation import PostgresAdapter
from splitbrain.targets.postgres.patroni_failover import Patroni, inspect_patroni
from splitbrain.targets.postgres.promises import PROMISES
from splitbrain.targets.postgres.streaming import is_primary_or_streaming
from splitbrain.targets.postgres.url import read_postgres_url
from splitbrain.targets.postgres.wal_recycling import recycle_wal
from splitbrain.targets.sql.client import APPENDS_OPTION, schema_name
from splitbrain.targets.sql.isolation.measure import measure_table
from splitbrain.targets.sql.statements import Statements
from splitbrain.targets.sql.target import ISOLATION_OPTION, SqlDatabase, list_probe_statements
from splitbrain.targets.sql.variants import SQL_OPTION
from splitbrain.targets.tls import TLS_OPTIONS

REPLAY_LAG_SQL = "select pg_wal_lsn_diff(%s, pg_last_wal_replay_lsn())::bigint"


class Postgres(SqlDatabase):
    """The target for PostgreSQL, either started by the run or already running."""

    name: ClassVar[str] = "postgres"
    title: ClassVar[str] = "PostgreSQL, with standbys: transactions, registers, sets, queues, accounts"
    options: ClassVar[Mapping[str, Option]] = {
        "isolation": ISOLATION_OPTION,
        "reads": Option(
            "primary",
            "where reads go. any: read-only operations go to the client's own node, which may be a lagging standby",
            ("primary", "any"),
        ),
        "appends": APPENDS_OPTION,
        "sql": SQL_OPTION,
        "unlogged": Option(False, "create unlogged tables, which reach no standby, publication or slot, and which a crash empties"),
        "replication": Option("asynchronous", "how the standbys replicate from n1", start.REPLICATION_MODES),
        "commit": Option("on", "synchronous_commit setting; mixed: clients alternate between on and off", start.COMMIT_MODES),
        "fsync": Option(True, "fsync setting; false: a power cut may lose all data"),
        "frequent_snapshots": build_snapshot_option("write a checkpoint every 30 s"),
        "user": Option("", "user name (default: postgres)"),
        "password": PASSWORD_OPTION,
        "database": Option("", "database in which the run creates its schema (default: same as the user name)"),
        **TLS_OPTIONS,
    }
    workloads: ClassVar[Sequence[str]] = ("list-append", "set", "register")
    # The manual does not promise current reads on a primary that has been replaced, so a set is judged by what it keeps.
    workload_options: ClassVar[Mapping[str, Mapping[str, Any]]] = {"set": {"readers": False}}
    promises: ClassVar[Sequence[Promise]] = PROMISES
    ports: ClassVar[Mapping[str, int]] = {"client": PORT}
    url_schemes: ClassVar[Sequence[str]] = ("postgresql", "postgres")
    failover_s: ClassVar[float] = 1.0  # there is no failover; this is how soon a server is back after a kill
    passive_reads: bool = True
    settle_s: float = 1.0

    usual_settings: ClassVar[Mapping[str, Any]] = {"isolation": "read-committed"}
    start_options: ClassVar[Sequence[str]] = ("replication", "commit", "fsync", "frequent_snapshots")
    _prefix_format = ""  # what the names of a run's tables begin with, with {} for the run's name; "" until `survey` has asked

    client_type = PostgresClient
    dialect = DIALECT
    load_library = staticmethod(load_library)
    detect_instance = staticmethod(detect.detect_postgres)
    check_login = staticmethod(preflight.check_login)
    build_service = staticmethod(start.build_service)
    inspect_system = staticmethod(preflight.inspect_postgres)
    read_live_settings = staticmethod(original_settings.read_live_settings)
    stored_settings = original_settings.STORED_SETTINGS
    find_primaries = staticmethod(topology.find_primaries)
    do_chores = staticmethod(chores.do_chores)
    recycle_log = staticmethod(recycle_wal)
    read_server_risks = staticmethod(fixes.read_server_risks)
    read_client_risks = staticmethod(fixes.read_client_risks)
    read_memory_budget = staticmethod(fixes.read_memory_budget)

    @classmethod
    def read_url(cls, url: Url, options: Mapping[str, Any]) -> Sequence[Server]:
        """Return the URL's servers, with the login and TLS settings that libpq would use."""
        return read_postgres_url(url, options)

    def list_writes(self, prefix: str) -> Sequence[str]:
        """Describe the run's schema or tables."""
        name, database = schema_name(prefix), self.opt["database"] or self.opt["user"] or "postgres"
        if self._prefix_format not in ("", "{}."):
            return [f"tables named {self._prefix_format.format(name)}* in the database {database}"]
        otherwise = "" if self._prefix_format else f" or, if the user may not create one, tables named {name}_*"
        return [f"the schema {name} in the database {database}{otherwise}"]

    def list_statements(self, prefix: str) -> Sequence[str]:
        """Return the statements by which a load and the isolation table create, change and remove their tables."""
        name, before = schema_name(prefix), self._get_table_prefix(prefix)
        (create_probe,) = tables.place_tables(name, "", [PostgresAdapter.CREATE_SQL], self.opt["unlogged"])
        return [
            *self.list_load(prefix, before),
            "-- the workload unique-ids:",
            NEXT_ID_SQL.format(before),
            *list_probe_statements(create_probe, before),
            "-- at the end, for each of these tables and sequences:",
            *tables.list_drops(name, [f"{before}NAME"], [f"{before}NAME"]),
        ]

    def list_schema(self, prefix: str, varied: Statements | None) -> list[str]:
        """Return the statements that create a load's tables."""
        return tables.list_schema(schema_name(prefix), self._get_table_prefix(prefix), varied, self.opt["unlogged"])

    def _get_table_prefix(self, prefix: str) -> str:
        return (self._prefix_format or "{}.").format(schema_name(prefix))

    async def survey(self, site: Site) -> Survey:
        """Inspect the servers, and remember where this user's runs create their tables."""
        survey = await super().survey(site)
        for node in (each for each in site.nodes if survey.roles.get(each.name) == "primary"):
            async with topology.connect(self.access(node, site, scale_limit(TIDY_TIMEOUT_S))) as connection:
                self._prefix_format = await tables.choose_prefix(connection, "{}")
        return survey

    async def read_standing_risks(self, access: Access) -> Sequence[Risk]:
        """Return the risks of an idle slot, of a server that is PID 1, and of the container's memory limit."""
        return [*await standing_risks.read_standing_risks(access), *await super().read_standing_risks(access)]

    async def inspect_failover_manager(self, site: Site) -> Patroni | None:
        """Return the cluster's Patroni, if it has one that answers."""
        return await inspect_patroni(site)

    def unpromised(self) -> Mapping[str, str]:
        """Return the faults that crash a server, if the tables are unlogged."""
        crashes = ("process", "delete", "limit:memory", "disk:power", "disk:eio", "disk:full", "disk:call")
        return dict.fromkeys(crashes, "a crash empties unlogged tables") if self.opt["unlogged"] else {}

    async def find_runs(self, site: Site) -> Sequence[str]:
        """Return the runs that have tables in the database."""
        async with topology.connect(self.access(serving_nodes(site)[0], site, scale_limit(TIDY_TIMEOUT_S))) as connection:
            return await tables.find_runs(connection)

    async def keeps_idle_connection(self, access: Access, idle_s: float) -> bool:
        """Return whether a connection still answers after a pause."""
        return await answers_after_pause(topology.connect(access), "select 1", idle_s)

    def recipe(self) -> Recipe:
        """Return the recipe with Debian's package."""
        return start.RECIPE

    async def read_settings(self, access: Access) -> None:
        """Settle the isolation level, and create the run's tables. Raise UsageError if the options do not work there."""
        if self.opt["unlogged"] and len(serving_nodes(access.site)) > 1:
            hint = "test the primary alone: give only its URL, or use --service or --nodes 1"
            raise UsageError("standbys cannot read unlogged tables", "nothing was written", hint)
        await self.adopt_settings(access)
        await PostgresClient.create_tables(access._replace(options=self.opt))

    async def read_session(self, access: Access) -> Mapping[str, Any]:
        """Return the isolation level that the server, the database, the role or the URL gives a session."""
        return {"isolation": (await topology.ask(access, "show default_transaction_isolation"))[0][0].replace(" ", "-")}

    async def find_unsupported_variants(self, access: Access) -> Sequence[str]:
        """Return the SQL variants that came after the server's version, or all that depend on the version if it does not answer."""
        try:
            major = int((await topology.ask(access, "show server_version_num"))[0][0]) // 10_000
        except REQUEST_ERRORS:
            major = 0
        unlogged = ["partitioned"] if self.opt["unlogged"] else []  # a partitioned table cannot be unlogged
        return [*unlogged, *(variant for variant, first in FIRST_VERSIONS.items() if major < first)]

    def snapshot_logs(self) -> SnapshotLogs:
        """Return the message for a checkpoint. A standby never fetches a base backup by itself."""
        return SnapshotLogs(
            taken="checkpoint complete: wrote",
            taken_hint="run for longer than checkpoint_timeout, with log_checkpoints on",
        )

    async def check_ready(self, access: Access) -> str | None:
        """Return None if the server answers a query and, if it is a standby, is receiving the primary's log.

        A primary that was replaced is not ready. A monitor or witness need only answer, since it does not know the run's user.
        """
        if not self.serves(access.node):
            return await topology.ping(access)
        try:
            is_ready = await is_primary_or_streaming(access)
        except Definite as error:
            if not str(error).startswith("42501"):  # it answers, but this user may not see more
                raise
            return None
        if not is_ready:
            return "the standby is not replicating from the primary"
        return await topology.explain_deposed(access)

    async def in_sync(self, access: Access) -> str | None:
        """Return None if the node has replayed everything that the primary has written so far, else its lag."""
        timelines = await search_jointly(topology.read_primary_timelines, access.site, self.opt)
        if not timelines:
            return "no node is the primary"
        if access.node in timelines:
            return None
        primary = max(timelines, key=lambda node: timelines[node])
        if timelines[primary] and (problem := await topology.explain_other_timeline(access, timelines[primary])):
            return problem
        ((position,),) = await topology.read_status(access._replace(node=primary), "select pg_current_wal_lsn()::text")
        ((behind,),) = await topology.read_status(access, REPLAY_LAG_SQL, position)
        return None if behind is not None and behind <= 0 else f"{behind} bytes behind the primary"

    def full_disk_actions(self) -> FullDiskActions:
        """Return large WAL records."""
        return FullDiskActions(full_disk.use_up_segment)

    async def read_clock(self, access: Access) -> float | None:
        """Return the server's time."""
        return float((await topology.ask(access, "select extract(epoch from clock_timestamp())"))[0][0])

    async def version(self, access: Access) -> str:
        """Return the version that the server reports."""
        return str((await topology.ask(access, "show server_version"))[0][0]).split()[0]

    def maintenance(self) -> Mapping[str, Callable[[Access], Any]]:
        """Return a checkpoint, which writes the tables' pages and recycles the log."""

        async def checkpoint(access: Access) -> None:
            await topology.ask(access, "checkpoint")

        return {"checkpoint": checkpoint}

    async def measure_isolation(self, site: Site, chosen: Collection[str], say: Callable[[str], None]) -> IsolationTable:
        """Measure the isolation table, at one level if the user chose one."""
        return await measure_table(PostgresAdapter(), self, site, chosen, say)

    async def tidy(self, site: Site, prefix: str) -> int:
        """Remove a run's data on every primary, also on a former one that `splitbrain heal` takes for a witness."""
        removed = await super().tidy(site, prefix)
        for node in await preflight.find_false_witnesses(site, self.opt):
            removed += await self.remove_run(self.access(node, site, scale_limit(TIDY_TIMEOUT_S)), prefix)
        return removed

    async def remove_run(self, access: Access, prefix: str) -> int:
        """Drop the run's tables, and return how many were not empty."""
        async with topology.connect(access) as connection:
            return await tables.drop_tables(connection, schema_name(prefix))
