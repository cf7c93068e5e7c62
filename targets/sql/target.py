"""The base class of the SQL targets: which settings a run's sessions get, and which statements it sends.

An existing server is tested as it is configured. A session setting that bears on a promise, and that the user has not given, is therefore
read from a session of that server. From then on it counts as an option, so clients and promises need not know where it came from.
"""

from __future__ import annotations

import itertools
import re
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, ClassVar

from splitbrain.harness.core.decisions.readiness import has_default_timeout
from splitbrain.harness.core.decisions.retries import compute_retry_wait_s
from splitbrain.harness.core.errors import SetupError
from splitbrain.harness.core.events.subject import SqlCatalog
from splitbrain.harness.core.protocols.containers import Survey
from splitbrain.harness.core.protocols.site import Access, Site
from splitbrain.harness.core.protocols.target_records import SettingsReport
from splitbrain.harness.core.protocols.varied_sql import FIXED, SQL
from splitbrain.harness.core.settings.options import Option
from splitbrain.harness.core.settings.urls import is_by_url
from splitbrain.targets.database import REQUEST_ERRORS, Database, display_name
from splitbrain.targets.sql.balancing import happens_in_any_session, reads_on_replica, splits_transaction
from splitbrain.targets.sql.client import CREATE_TIMEOUT_S, ISOLATION_LEVELS, SqlClient, add_table_prefix
from splitbrain.targets.sql.isolation.adapter import TABLE
from splitbrain.targets.sql.isolation.anomalies import ANOMALIES
from splitbrain.targets.sql.isolation.measure import WRITES as PROBE_WRITES
from splitbrain.targets.sql.statements import PARAMETER, TABLE_NAMES, Statements, build_statements
from splitbrain.targets.sql.variants import LOOKUPS, WRITES, VariedSql

ISOLATION_OPTION = Option(
    "", "isolation level of all sessions (default: the server's own); a run is checked against its guarantees", ("", *ISOLATION_LEVELS)
)
WRITE_VERBS = ("insert", "update", "delete", "merge")


class SqlDatabase(VariedSql, Database):
    """A target for a SQL database.

    usual_settings  the session settings on servers that the run starts, unless options give others
    start_options   the options that only configure servers that the run starts
    """

    client_type: ClassVar[type[SqlClient]]
    usual_settings: ClassVar[Mapping[str, Any]]
    start_options: ClassVar[Sequence[str]]

    def __init__(self, options: Mapping[str, Any]) -> None:
        super().__init__(options)
        self._is_attached = is_by_url(options)
        self._has_split_transactions = False  # the entry point sends parts of one transaction to different servers
        self._server_settings: Mapping[str, Any] = {}

    async def read_session(self, access: Access) -> Mapping[str, Any]:
        """Return option -> its value in a new session of the server, for the options that apply there."""
        raise NotImplementedError

    def list_schema(self, prefix: str, varied: Statements | None) -> list[str]:
        """Return the statements that create a run's tables."""
        raise NotImplementedError

    async def survey(self, site: Site) -> Survey:
        """Inspect the servers. With reads=any, a client whose own node is the primary has two connections to it."""
        survey = await super().survey(site)
        self._allow_for_retries(survey.retry_s)
        return survey._replace(connections_per_client=2 if self.opt["reads"] == "any" else 1)

    def _allow_for_retries(self, retry_s: float) -> None:
        """Let every wait for recovery outlast the replicas' pause between two attempts, unless the user has limited those waits."""
        self.retry_s = retry_s
        if has_default_timeout(self) and (wait_s := compute_retry_wait_s(retry_s)) > self.opt["ready_timeout"]:
            self.opt = {**self.opt, "ready_timeout": self.opt["ready_timeout"] + wait_s}

    async def preflight(self, site: Site) -> Sequence[str]:
        """Check an attached system, and also warn about options that have no effect on it."""
        self._is_attached = True
        unused = [name for name in self.start_options if self.opt[name] not in (self.options[name].default, "mixed")]
        ignored = [f"-o {name} only configures servers that a run starts, so it has no effect here" for name in unused]
        return [*await super().preflight(site), *ignored]

    async def adopt_settings(self, access: Access) -> None:
        """Fill in the session settings that the user left open. Raise SetupError if they cannot be read."""
        if not self._server_settings:
            try:
                found = await self._read_own_settings(access) if self._is_attached else self.usual_settings
            except REQUEST_ERRORS as error:
                message = f"the session settings of {display_name(access.node)} cannot be read: {error}"
                raise SetupError(message, "nothing was written", "try again when the server answers") from error
            self.opt = {**self.opt, **{name: value for name, value in found.items() if self.opt[name] in ("", None)}}
            self._server_settings = found

    async def adapt_to_entry_point(self, access: Access) -> str:
        """Expect less if the entry point sends reads to replicas, since the manual promises less for those."""
        if not await happens_in_any_session(self.client_type, access, reads_on_replica):
            return ""
        self.opt = {**self.opt, "reads": "any"}
        if await happens_in_any_session(self.client_type, access, splits_transaction):
            self._has_split_transactions = True
            return (
                "sends reads to replicas even inside transactions that write, so the run allows stale reads and expects only "
                "read-committed, at any isolation level; --consistency asks for more"
            )
        return "sends reads to replicas, so the run expects only what is promised with -o reads=any; --consistency asks for more"

    def model(self) -> str:
        """Return the model that transactions promise. An isolation level holds only within one server."""
        promised = super().model()
        return "read-committed" if self._has_split_transactions and promised != "read-uncommitted" else promised

    def report_settings(self) -> SettingsReport:
        """Report the session settings that an option or the URL sets to another value than the server's own."""
        overrides = [f"{name}={self.opt[name]}" for name, own in self._server_settings.items() if self.opt[name] != own]
        return SettingsReport(overrides=overrides)

    async def _read_own_settings(self, access: Access) -> Mapping[str, Any]:
        """Ask the primary, since that is where an application's transactions run."""
        primaries = await self.find_primaries(access.site, self.opt)
        return await self.read_session(access._replace(node=[*primaries, access.node][0], timeout_s=CREATE_TIMEOUT_S))

    async def prepare_sql(self, access: Access) -> SqlCatalog | None:
        """Return the run's SQL, with the settings that its sessions get."""
        await self.adopt_settings(access)
        return await super().prepare_sql(access)

    def settings(self) -> Mapping[str, Any]:
        """Return the options. Until the server's own settings are read, the usual ones stand in for them."""
        return {**self.opt, **{name: value for name, value in self.usual_settings.items() if self.opt[name] == ""}}

    def list_load(self, prefix: str, table_prefix: str) -> list[str]:
        """Return the statements by which a load creates and changes its tables. `table_prefix` precedes the tables' names."""
        fixed = self.list_schema(prefix, None)
        writes = [add_table_prefix(text, table_prefix).replace("%s", "?") for text in self.client_type.list_writes()]
        lines = ["-- a load creates these tables, and its workload sends some of these writes:", *fixed, *writes]
        if self.opt[SQL] != FIXED:
            lines.append(f"-- with varied SQL, up to {len(TABLE_NAMES)} more tables, each in one of these forms:")
            varied = [self.list_schema(prefix, each)[len(fixed) :] for each in self._list_variants()]
            varied += [[add_table_prefix(text, table_prefix) for text in _list_writes(each)] for each in self._list_variants()]
            lines += [text.replace(TABLE_NAMES[0], "txnN") for text in itertools.chain(*varied)]
        return list(dict.fromkeys(" ".join(line.split()) for line in lines))

    def _list_variants(self) -> Iterator[Statements]:
        """Yield the SQL of each form that one table can have."""
        writes = tuple(variant for variant in WRITES if variant != "merge" or self.dialect.merge)
        for lookup, chosen, extras in itertools.product(LOOKUPS, (writes[:1], writes), ((), ("partitioned",))):
            yield build_statements(self.dialect, (lookup, *chosen, *extras))


def _list_writes(varied: Statements) -> list[str]:
    return [PARAMETER.sub("?", template.text) for template in varied.templates if template.text.startswith(WRITE_VERBS)]


def list_probe_statements(create_sql: str, table_prefix: str) -> list[str]:
    """Return the statements by which the isolation table creates and changes its table, with ? for each number."""
    steps = [*PROBE_WRITES, *(sql for anomaly in ANOMALIES for _, sql in anomaly.steps if sql.startswith(WRITE_VERBS))]
    texts = dict.fromkeys([create_sql, *(re.sub(r"-?\d+", "?", sql) for sql in steps)])
    return ["-- --isolation-table has one table instead:", *(text.replace("{t}", table_prefix + TABLE) for text in texts)]
