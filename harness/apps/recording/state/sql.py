"""Saves and restores the rows of a SQL server between trials.

The observer supplies exact images of the rows that change, so a checkpoint costs what has changed. Where it has missed something (TRUNCATE,
very many rows, a restart), the table is compared with the copy of checkpoint 0. The end of a run, and `heal`, compare every table that way,
so the final state does not depend on the observer (sql_recovery.py).
"""

from __future__ import annotations

import contextlib
import time
from collections import Counter
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path
from typing import NamedTuple

import msgspec

from splitbrain.harness.apps.recording.state.journal import create_private
from splitbrain.harness.apps.recording.state.restorable import UNTOUCHED, RestoreError, Site
from splitbrain.harness.apps.recording.state.sql_server import Blocked, Conflict, Counters, Refusal, Rejected, Schema, SqlServer
from splitbrain.harness.apps.recording.state.timeline import Copy, Difference, TableId, Timeline, write_copy
from splitbrain.harness.apps.scenarios.stores.changes import LockReporter, RowChange, Table
from splitbrain.harness.apps.scenarios.stores.ledger import Name
from splitbrain.harness.core.errors import SetupError
from splitbrain.harness.core.util.deadlines import Deadline
from splitbrain.harness.core.util.formatting import format_count

MAX_COPIED_ROWS = 10_000_000  # of one server
MAX_COPIED_BYTES = 2 << 30  # of one server
TRANSACTION_WAIT_S = 5.0  # then the session is ended
OUTSIDER_WAIT_S = 6.0  # a probe disconnects, and a replica reconnects, within this time
POLL_S = 0.02
MAX_CONFLICTS = 5
ROWS = "rows"
INDEX = "index"


class Checkpoint(NamedTuple):
    """What a checkpoint holds beside rows."""

    schema: Schema
    counters: Counters


class Index(msgspec.Struct):
    """Checkpoint 0 on disk, beside the file of its rows."""

    checkpoint: Checkpoint
    copies: dict[TableId, Copy]


class SqlState:
    """The rows and counters of a SQL server at each checkpoint. It closes the server."""

    def __init__(self, site: Site, server: SqlServer) -> None:
        self.service = site.service
        self._site = site
        self._server = server
        self.unseen = server.store.unseen
        self.views = server.store.views
        self._checkpoints: dict[int, Checkpoint] = {}
        self._schema = Schema(frozenset(), {}, {})
        self._doubted: set[Name] = set()  # the tables that must be compared with the copy

    def check_server(self) -> None:
        """Raise SetupError, and close the server, if it must not or cannot be restored."""
        server = self._server
        try:
            with server.hold():
                if refusal := server.find_obstacle():
                    raise SetupError(f"{self.service} {refusal.problem}", UNTOUCHED, refusal.hint)
            self._site.check_paths(server.list_data_paths())
            self._refuse_outsiders()
        except RestoreError as error:
            server.close()
            raise SetupError(error.seen, UNTOUCHED, error.way_out) from error
        except BaseException:
            server.close()
            raise

    def take_changes(self) -> list[RowChange]:
        """Return the committed net changes since the previous call or the last restore."""
        self._server.follow()
        return self._server.store.take_changes()

    def has_lock_waiter(self) -> bool:
        """Return True if a session waits for a lock."""
        store = self._server.store
        return isinstance(store, LockReporter) and store.has_lock_waiter()

    def describe_table(self, table: str) -> Table:
        """Return the keys of a table that `take_changes` has named."""
        return self._server.store.describe_table(table)

    def close(self) -> None:
        """Close the connections."""
        self._server.close()

    def describe(self) -> list[str]:
        """Return a phrase for each database that has tables, or for the server if none has."""
        with self._server.hold() as schema:
            databases = sorted(database for database, _ in schema.tables)
        phrases = [
            f"the {self._server.product} database {name} in {self.service} ({format_count(databases.count(name), 'table')})"
            for name in dict.fromkeys(databases)
        ] or [f"{self._server.product} in {self.service} (no tables yet)"]
        return [*phrases[:-1], f"{phrases[-1]}; a session that blocks a restore of {self.service} is ended after {TRANSACTION_WAIT_S:g} s"]

    def begin(self, folder: Path) -> None:
        """Copy all tables in one snapshot."""
        server = self._server
        copies: dict[TableId, Copy] = {}
        copied = 0

        def check_size(rows: int, size: int) -> None:
            if copied + rows > MAX_COPIED_ROWS or size > MAX_COPIED_BYTES:
                limit = f"{MAX_COPIED_ROWS:,} rows" if size <= MAX_COPIED_BYTES else f"{MAX_COPIED_BYTES >> 20:,} MiB"
                raise RestoreError(f"{self.service} holds more than {limit}, which is too much to copy", way_out="test with less data")

        server.follow()
        self._refuse_outsiders()
        server.use_folder(folder)
        with server.hold() as schema, create_private(folder / ROWS) as file:
            self._take_images()
            for table in schema.tables.values():
                with contextlib.closing(server.read_rows(table)) as images:
                    copies[table] = write_copy(file, images, server.digest, check_size)
                copied += copies[table].rows
        self._schema = schema
        self._doubted = set()
        self._checkpoints = {0: Checkpoint(schema, server.read_counters())}
        self._timeline = Timeline(folder / ROWS, copies, server.digest)
        with create_private(folder / INDEX) as file:
            file.write(msgspec.msgpack.encode(Index(self._checkpoints[0], copies)))
        server.save_details()

    def save(self, checkpoint: int) -> None:
        """Save the present state. The counters are read after the rows, so that none is behind them."""
        self._catch_up()
        self._checkpoints[checkpoint] = Checkpoint(self._schema, self._server.read_counters())
        self._timeline.save(checkpoint)

    def restore(self, checkpoint: int = 0) -> list[str]:
        """Put back a checkpoint's rows and counters. Return a clause for each difference that remains in the schema."""
        if checkpoint not in self._checkpoints:
            raise RestoreError(f"this state of {self.service} could not be saved")
        self._catch_up()
        self._refuse_outsiders()
        self._timeline.move(checkpoint)
        wanted = self._checkpoints[checkpoint]
        unseen = dict(self.unseen)
        self._write_patiently(partial(self._find_whole_surplus, wanted.schema), wanted.counters)
        self._catch_up(unseen)
        return self._compare_schemas(self._checkpoints[checkpoint].schema, self._schema)

    def explain_unrestorable(self, first: int, last: int) -> str:
        """Return how the schema differs between two checkpoints, or ""."""
        if first not in self._checkpoints or last not in self._checkpoints:
            return f"this state of {self.service} could not be saved"
        return next(iter(self._compare_schemas(self._checkpoints[first].schema, self._checkpoints[last].schema)), "")

    def _write_patiently(self, find_surplus: Callable[[], Difference], counters: Counters) -> None:
        """Undo a surplus and set the counters, as soon as no transaction is in the way. The surplus is found anew for each attempt."""
        started = time.monotonic()
        conflicts = 0
        while True:
            try:
                with self._server.exclude_writers(self._checkpoints[0].schema.databases):
                    self._catch_up()
                    present = self._server.read_counters()
                    self._server.write(find_surplus(), self._find_moved(counters, present), present)
                return
            except Conflict as conflict:
                self._doubted.add(conflict.table[:2])
                if (conflicts := conflicts + 1) == MAX_CONFLICTS:
                    raise Rejected(f"{self._name_table(conflict.table[:2])} keeps changing while it is restored") from None
            except Blocked:
                if (waited_s := time.monotonic() - started) > 3 * TRANSACTION_WAIT_S:
                    problem = f"open transactions have kept {self.service} from being restored for {waited_s:.0f} s"
                    raise RestoreError(problem, way_out="stop the services that use it, and end its prepared transactions") from None
                if waited_s > TRANSACTION_WAIT_S:
                    self._server.end_transactions(TRANSACTION_WAIT_S)
                time.sleep(POLL_S)

    def _find_whole_surplus(self, schema: Schema) -> Difference:
        """Return the surplus. Raise RestoreError if a table of the schema cannot take its rows, since a trial needs them all."""
        for table in self._list_unfit(schema):
            verb = "has other columns now" if table[:2] in self._schema.tables else "was dropped or renamed"
            problem = f"{self._name_table(table[:2])} {verb}, and no change of a schema is undone between trials"
            raise RestoreError(problem, way_out="let the tests apply their migrations before their first request")
        return self._find_surplus()

    def _list_unfit(self, schema: Schema) -> list[TableId]:
        """Return the tables of a schema that are gone, or have other columns now."""
        return [table for name, table in self._list_tables(schema) if self._schema.tables.get(name) != table]

    def _list_tables(self, schema: Schema) -> Iterator[tuple[Name, TableId]]:
        """Yield the tables that may be overwritten. The user was not asked about a database that is younger than the run."""
        return ((name, table) for name, table in schema.tables.items() if table.database in self._checkpoints[0].schema.databases)

    def _find_surplus(self) -> Difference:
        return {table: counts for _, table in self._list_tables(self._schema) if (counts := self._timeline.pending.get(table))}

    def _find_moved(self, wanted: Counters, present: Counters) -> Counters:
        databases = self._checkpoints[0].schema.databases
        return {name: value for name, value in wanted.items() if present.get(name, value) != value and name[0] in databases}

    def _catch_up(self, unseen: dict[str, str] | None = None) -> None:
        """Bring the timeline up to now. With `unseen`, the observer forgets what it has not reported."""
        server = self._server
        server.follow()
        with server.hold() as schema:
            changes = self._take_images()
            self._doubted |= {name for name, table in schema.tables.items() if self._schema.tables.get(name) != table}
            self._schema = schema
            for name, table in self._list_tables(schema):
                if name in changes and name not in self._doubted:
                    self._timeline.add(table, changes[name])
            for name, table in self._list_tables(schema):
                if name in self._doubted:
                    self._timeline.reconcile(table, server.sum_rows(table), partial(server.read_rows, table))
                    self._doubted.remove(name)
            if unseen is not None:
                server.ledger.discard(unseen)

    def _take_images(self) -> dict[Name, Counter[bytes]]:
        images = self._server.images
        self._doubted |= self._schema.tables.keys() if images.is_interrupted else images.missed
        changes = images.changes
        images.changes = {}
        images.missed = set()
        images.is_interrupted = False
        return changes

    def _refuse_outsiders(self) -> None:
        refuse_outsiders(self.service, self._server.find_outsider)

    def _compare_schemas(self, old: Schema, new: Schema) -> list[str]:
        """Return a clause for each database and table that differs, and then for each other object."""
        if old is new:
            return []

        def tell(subject: str, was_there: bool, is_there: bool) -> str:
            return f"{subject} was {'changed' if was_there and is_there else 'dropped' if was_there else 'created'}, which is not undone"

        databases = sorted(old.databases ^ new.databases)
        others: list[str] = []
        clauses = [tell(f"the database {name} in {self.service}", name in old.databases, name in new.databases) for name in databases]
        for name in sorted(old.tables.keys() | new.tables.keys()):
            if name[0] not in databases and old.tables.get(name) != new.tables.get(name):
                clauses.append(tell(self._name_table(name), name in old.tables, name in new.tables))
        for name in sorted(old.objects.keys() | new.objects.keys()):
            if name[0] not in databases and old.objects.get(name) != new.objects.get(name):
                others.append(tell(f"{name[1]} in {self.service}/{name[0]}", name in old.objects, name in new.objects))
        return clauses + others

    def _name_table(self, name: Name, kind: str = "the table ") -> str:
        return f"{kind}{self._server.name_table(name)} in {self.service}/{name[0]}"


def refuse_outsiders(service: str, find_outsider: Callable[[], Refusal | None]) -> None:
    """Raise RestoreError if something outside the project stays connected to a server."""
    deadline = Deadline(OUTSIDER_WAIT_S, fixed=True)
    while refusal := find_outsider():
        if not deadline.left():
            raise RestoreError(f"{service} {refusal.problem}", way_out=refusal.hint)
        time.sleep(5 * POLL_S)
