"""Fills the isolation table: plays each anomaly's interleaving at each level, and reads from the replicas right after commits.

A cell is `prevented` only if its interleaving was played to the end and the server aborted a transaction because of the other, or the
values show no anomaly. Any other error, and a statement that neither returns nor is reported as blocked, make it `unknown`.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from functools import partial

from splitbrain.harness.core.errors import Definite, Indefinite, SetupError
from splitbrain.harness.core.protocols.isolation import Cell, IsolationTable, Statement
from splitbrain.harness.core.protocols.site import Access, Site
from splitbrain.targets.database import REQUEST_ERRORS, Database, display_name, serving_nodes
from splitbrain.targets.sql.client import Connection
from splitbrain.targets.sql.isolation.adapter import TABLE, Adapter, Profile, Session
from splitbrain.targets.sql.isolation.anomalies import (
    ANOMALIES,
    BEGIN,
    COMMIT,
    INITIAL_ROWS,
    ROLLBACK,
    STALE_READ,
    Anomaly,
    Observed,
    Step,
    read_row,
)
from splitbrain.targets.sql.isolation.interleave import POLL_INTERVAL_S, Interleaving

TABLE_LIMIT_S, CELL_LIMIT_S = 95.0, 15.0  # with the preflight check and the clean-up, the command ends within two minutes
STALE_READ_ATTEMPTS, STALE_READ_LIMIT_S = 10, 3.0  # for each level
FILLER_ROWS = range(3, 1001)  # a replica needs longer for a write of many rows than the client needs for its read
REPLICA_LIMIT_S = 5.0
STUCK_REASON = f"the sessions did not finish within {CELL_LIMIT_S:g} s (a pooler must serve three connections at once)"
OUT_OF_TIME_REASON = f"the {TABLE_LIMIT_S:g} s for the whole table were used up; test one level at a time with -o isolation=LEVEL"
INSERT_SQL = f"insert into {{t}} (id, value) values {', '.join(map(str, INITIAL_ROWS.items()))}"
DELETE_SQL, UPDATE_ALL_SQL = "delete from {t}", "update {t} set value = 0"
WRITES = (DELETE_SQL, INSERT_SQL, UPDATE_ALL_SQL)  # beside those of the anomalies, and with other numbers or more rows
EXAMPLE_TABLE = "splitbrain_example"  # the table's name in the recorded statements


async def measure_table(
    adapter: Adapter, target: Database, site: Site, chosen: Collection[str], say: Callable[[str], None]
) -> IsolationTable:
    """Measure the table on the first primary, at all levels unless the user chose one. Raise SetupError if the test cannot be set up."""
    primaries = await target.find_primaries(site, target.opt)
    if not primaries:
        raise SetupError("no node is the primary", "nothing was written", "name the primary, or repair the system first")
    probe, cells = _Probe(adapter, target.access(primaries[0], site, 2 * CELL_LIMIT_S)), []
    try:
        profile = await probe.prepare()
        wanted = target.opt["isolation"] if "isolation" in chosen else ""
        levels = [level for level in profile.levels if wanted in ("", level.name)]
        for level in levels:
            say(f"testing {level.name.replace('-', ' ').upper()}")
            for cell in await probe.test_level(level.name):
                cell.ruled_out = cell.anomaly in level.rules_out
                cells.append(cell)
    finally:
        await probe.disconnect()
    set_up = [each.format(t=EXAMPLE_TABLE) for each in (adapter.CREATE_SQL, INSERT_SQL)]
    rows = [*(anomaly.row for anomaly in ANOMALIES), STALE_READ]
    notes = [*profile.notes, *([f"Both sessions ran on {display_name(primaries[0])}."] if len(serving_nodes(site)) > 1 else [])]
    return IsolationTable(profile.system, profile.default, levels, rows, cells, set_up, [f"drop table {EXAMPLE_TABLE}"], notes)


class _Probe:
    """Tests cells on one table, with the sessions A and B and an observer. They reconnect after a failure, which ends open transactions."""

    def __init__(self, adapter: Adapter, access: Access) -> None:
        self.adapter, self.access, self.table = adapter, access, TABLE
        self.deadline = time.monotonic() + TABLE_LIMIT_S
        self.last_value = 100  # of the writes that replicas must show; unique, so that an old value cannot pass for a new one
        self._observer: Connection | None = None
        self._sessions: dict[str, Session] = {}

    async def prepare(self) -> Profile:
        """Describe the server, and create the table."""
        try:
            observer, _ = await self._connect()
            profile = await self.adapter.read_profile(observer)
            self.table = await self.adapter.create_table(observer, self.access)
        except REQUEST_ERRORS as error:
            message = f"the test cannot be set up on {display_name(self.access.node)}: {error}"
            hint = "use a login that may open four connections and create a table, and only -o settings that this server has"
            raise SetupError(message, "nothing was tested", getattr(error, "way_out", hint)) from error
        await self.disconnect()  # new sessions can select the run's database
        return profile

    async def test_level(self, level: str) -> list[Cell]:
        """Return a level's column."""
        tests = {anomaly.row.name: partial(self._test_anomaly, anomaly) for anomaly in ANOMALIES} | {STALE_READ.name: self._test_replicas}
        offered = await self._fill(Cell("", level, "unknown"), self._test_transactions)
        if offered.detail:
            return [Cell(name, level, offered.outcome, detail=offered.detail) for name in tests]
        return [await self._fill(Cell(name, level, "unknown"), test) for name, test in tests.items()]

    async def _fill(self, cell: Cell, test: Callable[[Cell], Awaitable[None]]) -> Cell:
        """Let a test fill in the cell within the time limits. If it fails, record why."""
        limit_s = min(CELL_LIMIT_S, self.deadline - time.monotonic())
        try:
            async with asyncio.timeout(limit_s):
                await asyncio.sleep(0)  # if the time is already used up, this ends before anything is sent
                await test(cell)
        except REQUEST_ERRORS as error:  # includes TimeoutError
            cell.outcome = "not-applicable" if str(error).startswith(self.adapter.UNSUPPORTED) else "unknown"
            cell.detail = str(error) or (STUCK_REASON if limit_s == CELL_LIMIT_S else OUT_OF_TIME_REASON)
            await self.disconnect()
        for statement in cell.statements:
            statement.sql = statement.sql.replace(self.table, EXAMPLE_TABLE)
        return cell

    async def _test_transactions(self, cell: Cell) -> None:
        """Check that the server offers the level, and that both sessions and the observer are served at the same time."""
        observer, sessions = await self._connect()
        await Interleaving(sessions, observer, ()).play(self._expand([("A", BEGIN), ("B", BEGIN)], cell.level))
        await observer.ask("select 1")
        for session in sessions.values():
            await session.ask(ROLLBACK)

    async def _test_anomaly(self, anomaly: Anomaly, cell: Cell) -> None:
        observer, sessions = await self._connect()
        await self._reset_rows(observer)
        interleaving = Interleaving(sessions, observer, self.adapter.CONFLICTS)
        cell.statements = statements = interleaving.statements
        await interleaving.play(self._expand(anomaly.steps, cell.level))
        if aborted := next((each for each in statements if each.error), None):
            cell.outcome, cell.detail = "prevented", f"the server aborted {aborted.session}"
            return
        final: dict[int, int] = dict(await observer.ask(f"select id, value from {self.table} order by id"))
        if any(each.result == [] for each in statements) or 1 not in final:
            raise Indefinite("rows of the test's table are missing")
        a, b = ([value for each in statements if each.session == name for value in each.result or ()] for name in "AB")
        if anomaly.occurred(Observed(a, b, final)):
            cell.outcome = "occurred"
        else:
            waited = next((each.session for each in statements if each.waited), "")
            cell.outcome, cell.detail = "prevented", f"{waited} waited for a lock" if waited else "the other's changes were not visible"
        statements.append(Statement("A", f"select value from {self.table} order by id", list(final.values())))

    async def _test_replicas(self, cell: Cell) -> None:
        """Read from each replica right after commits. Lag cannot be forced, so without a stale read the outcome is only `not-seen`."""
        replicas = [node for node in serving_nodes(self.access.site) if node != self.access.node]
        cell.outcome, cell.detail, reads = "not-applicable", "no replica is known", 0
        for node in replicas:
            observer, sessions = await self._connect()
            await self._reset_rows(observer)
            await observer.ask(f"insert into {self.table} (id, value) values {', '.join(f'({row}, 0)' for row in FILLER_ROWS)}")
            reader = await self.adapter.open_session(self.access._replace(node=node), "B")
            try:
                await self._wait_for_table(reader)
                last_read, end = reads + STALE_READ_ATTEMPTS, time.monotonic() + STALE_READ_LIMIT_S / len(replicas)
                while reads < last_read and time.monotonic() < end:
                    reads += 1
                    if await self._read_after_write(Interleaving({**sessions, "B": reader}, observer, self.adapter.CONFLICTS), cell):
                        cell.outcome, cell.detail = "occurred", f"on {display_name(node)}, at attempt {reads}"
                        return
            finally:
                await reader.close()
            cell.outcome, cell.detail = "not-seen", f"no stale read in {reads} attempts"

    async def _read_after_write(self, interleaving: Interleaving, cell: Cell) -> bool:
        """Commit a new value in A, and return whether B then reads an older one."""
        self.last_value += 1
        write_all = UPDATE_ALL_SQL.replace("0", str(self.last_value))
        steps = [("A", BEGIN), ("A", write_all), ("A", COMMIT), ("B", BEGIN), ("B", read_row(1)), ("B", COMMIT)]
        cell.statements = interleaving.statements
        await interleaving.play(self._expand(steps, cell.level))
        if any(each.error for each in cell.statements if each.session == "A"):
            raise Indefinite("the server aborted a write that had no competitor")
        return any(each.result not in (None, [self.last_value]) for each in cell.statements)

    async def _wait_for_table(self, replica: Connection) -> None:
        """Wait until the replica has the table and its rows. That shows that it replicates from this primary."""
        end = time.monotonic() + REPLICA_LIMIT_S
        while time.monotonic() < end:
            try:
                if await replica.ask(self._name_table(read_row(1))):
                    return
            except Definite as error:
                if not str(error).startswith(self.adapter.NO_TABLE):
                    raise
            await asyncio.sleep(5 * POLL_INTERVAL_S)
        raise Indefinite(f"a replica did not receive the test's table within {REPLICA_LIMIT_S:g} s")

    async def _reset_rows(self, connection: Connection) -> None:
        for statement in (BEGIN, DELETE_SQL, INSERT_SQL, COMMIT):
            await connection.ask(self._name_table(statement))

    def _name_table(self, sql: str) -> str:
        return sql.replace("{t}", self.table)

    def _expand(self, steps: Sequence[Step], level: str) -> list[Step]:
        """Fill in the table's name, and the database's statements for BEGIN."""
        begin = self.adapter.format_begin(level.replace("-", " "))
        return [(name, each) for name, sql in steps for each in (begin if sql == BEGIN else [self._name_table(sql)])]

    async def _connect(self) -> tuple[Connection, Mapping[str, Session]]:
        """Return the observer's connection and the two sessions on the primary, opening them if necessary."""
        if self._observer is None:
            self._observer = await self.adapter.connect(self.access)
            for name in "AB":
                self._sessions[name] = await self.adapter.open_session(self.access, name)
        return self._observer, self._sessions

    async def disconnect(self) -> None:
        """Close all connections."""
        connections, self._observer, self._sessions = [self._observer, *self._sessions.values()], None, {}
        for connection in filter(None, connections):
            await connection.close()
