"""Puts back the rows and counters of a SQL server from the copy on disk, and verifies them by the server's own checksums.

Unlike a restore between trials, this is not all or nothing: a table that no longer fits, or a row that the server rejects, costs only
itself, and is saved as CSV.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterable
from pathlib import Path
from typing import NamedTuple
from urllib.parse import quote

import msgspec

from splitbrain.harness.apps.recording.state.journal import create_private
from splitbrain.harness.apps.recording.state.restorable import RestoreError, Site
from splitbrain.harness.apps.recording.state.sql import INDEX, ROWS, Index, SqlState
from splitbrain.harness.apps.recording.state.sql_server import Counters, Rejected, SqlServer
from splitbrain.harness.apps.recording.state.timeline import Difference, TableId, Timeline, list_images
from splitbrain.harness.core.util.formatting import format_count

MISSING_ROWS = "missing-rows"
MAX_ROUNDS = 3  # something that was not halted may write between the restore and its check
MAX_REJECTED_WRITES = 200  # for one table, in the search for the rows that the server rejects


class Loss(NamedTuple):
    """What is not as it was in a database, as a clause. `table` is "" if it may be any."""

    database: str
    clause: str
    table: str = ""


class RowsRecovery(SqlState):
    """The rows and counters of checkpoint 0 in a folder. The caller makes sure that the server may be overwritten."""

    def __init__(self, site: Site, server: SqlServer, folder: Path) -> None:
        super().__init__(site, server)
        self._folder = folder
        self._rejections: dict[TableId, str] = {}
        try:
            index = msgspec.msgpack.decode((folder / INDEX).read_bytes(), type=Index)
            server.use_folder(folder)
        except (msgspec.DecodeError, FileNotFoundError) as error:
            server.close()
            raise RestoreError(f"the copy in {folder} is damaged") from error
        self._first = self._checkpoints[0] = index.checkpoint
        self._timeline = Timeline(folder / ROWS, index.copies, server.digest)

    def describe_changes(self) -> list[str]:
        """Return a line for each table and counter that differs from checkpoint 0."""
        self._catch_up()
        lines = []
        for table, counts in sorted(self._find_fitting_surplus().items()):
            added, removed = (sum(max(sign * count, 0) for count in counts.values()) for sign in (1, -1))
            lines.append(f"{self._name_table(table[:2])}: {format_count(added, 'row')} new or changed, {removed} gone or changed")
        lines += [f"{self._name_table(table[:2])} is gone, or has other columns" for table in self._list_unfit(self._first.schema)]
        if moved := self._find_moved(self._first.counters, self._server.read_counters()):
            lines.append(f"{self.service}: {format_count(len(moved), 'counter')} of ids moved")
        return lines + self._server.list_repairs()

    def describe_schema_changes(self) -> list[str]:
        """Return a clause for each change that the catalog shows in the databases of checkpoint 0."""
        self._catch_up()
        databases = self._first.schema.databases
        present = self._schema._replace(
            databases=self._schema.databases & databases,
            tables=dict(self._list_tables(self._schema)),
            objects={name: digest for name, digest in self._schema.objects.items() if name[0] in databases},
        )
        return self._compare_schemas(self._first.schema, present)

    def list_new_databases(self) -> list[str]:
        """Return the databases that checkpoint 0 did not have."""
        return sorted(self._schema.databases - self._first.schema.databases)

    def save_current(self, folder: Path) -> None:
        """Write a script for each database that leads from checkpoint 0 to the present rows."""
        self._catch_up()
        surplus = self._find_fitting_surplus()
        present = self._server.read_counters()
        moved = {name: present[name] for name in self._find_moved(self._first.counters, present)}
        for database in {name[0] for name in (*surplus, *moved)}:
            lacking = {table: {image: -n for image, n in counts.items()} for table, counts in surplus.items() if table.database == database}
            counters = {name: value for name, value in moved.items() if name[0] == database}
            with create_private(folder / f"{quote(database, safe='')}.sql") as file:
                file.writelines(line + b"\n" for line in self._server.write_script(database, lacking, counters))

    def put_back(self) -> list[Loss]:
        """Put back all that fits, and return what is still not as it was."""
        self._catch_up()  # the first one compares every table with its copy
        for _ in range(MAX_ROUNDS):
            written = self._find_fitting_surplus().keys()
            self._write_what_fits()
            self._doubted |= {table[:2] for table in written}
            self._catch_up()
            if self._find_fitting_surplus().keys() <= self._rejections.keys():
                break
        return [*self._list_table_losses(), *self._list_counter_losses()]

    def restore_details(self) -> list[str]:
        """After `put_back`, restore what the images do not show, and return a clause for each harmless difference."""
        remarks = self._server.restore_details()
        for name in self._find_moved(self._first.counters, self._server.read_counters()):
            remarks.append(f"the counter of {self._name_table(name, '')} has advanced, which only leaves a gap in its ids")
        return remarks

    def is_erased(self) -> bool:
        """Return True if a table has fewer rows than at checkpoint 0, or none of them. A single row may just have been updated."""
        self._catch_up()
        for name, table in self._first.schema.tables.items():
            copied = self._timeline.count_copied(table)
            present = self._schema.tables.get(name)
            counts = self._timeline.pending.get(present, {}).values() if present else []
            if present != table:  # it has no copy, so all its rows are pending
                if sum(counts) < copied:
                    return True
            elif sum(counts) < 0 or 1 < copied == -sum(count for count in counts if count < 0):
                return True
        return False

    def _find_fitting_surplus(self) -> Difference:
        """Return the surplus of the tables that have their earlier columns. Emptying any other would destroy rows."""
        return {table: counts for table, counts in self._find_surplus().items() if self._first.schema.tables.get(table[:2]) == table}

    def _write_what_fits(self) -> None:
        try:
            self._write_patiently(self._find_fitting_surplus, self._first.counters)
        except Rejected:
            self._catch_up()
            for table in self._find_fitting_surplus().keys() - self._rejections.keys():
                self._write_table(table)
            with contextlib.suppress(Rejected):  # the check of the counters reports it
                self._write_patiently(dict, self._first.counters)

    def _write_table(self, table: TableId) -> None:
        """Write a table's rows in ever smaller groups, until only those remain that the server rejects."""
        counts = self._timeline.pending.get(table, {})
        groups = [sorted(counts, key=lambda image: -counts[image])]  # deletions come first, since they free keys
        rejected = 0
        while groups and rejected < MAX_REJECTED_WRITES:
            group = groups.pop()
            try:
                self._write_images(table, group)
            except Rejected as error:
                self._rejections[table] = error.seen
                rejected += 1
                if middle := len(group) // 2:
                    groups += [group[middle:], group[:middle]]

    def _write_images(self, table: TableId, images: list[bytes]) -> None:
        def select() -> Difference:
            pending = self._timeline.pending.get(table, {})
            return {table: {image: pending[image] for image in images if image in pending}}

        self._write_patiently(select, Counters())

    def _list_table_losses(self) -> Iterable[Loss]:
        for table in self._list_unfit(self._first.schema):
            saved = self._save_rows(table, self._timeline.read_copy(table))
            yield Loss(
                table.database, f"{self._name_table(table[:2])} is gone or has other columns; its earlier rows are in {saved}", table.name
            )
        for table, counts in self._find_fitting_surplus().items():
            saved = self._save_rows(table, list_images(counts, -1))
            reason = self._rejections.get(table, "something keeps writing to it")
            yield Loss(
                table.database, f"{self._name_table(table[:2])} has other rows ({reason}); those that it lacks are in {saved}", table.name
            )

    def _list_counter_losses(self) -> Iterable[Loss]:
        present = self._server.read_counters()
        for name, wanted in self._find_moved(self._first.counters, present).items():
            if not self._server.is_ahead(name, present[name], wanted):
                yield Loss(name[0], f"the counter of {self._name_table(name, '')} is behind {wanted[0]}, so it may repeat ids", name[1])

    def _save_rows(self, table: TableId, images: Iterable[bytes]) -> Path:
        """Write rows as CSV, and the table's columns to a file beside it. Return the first."""
        folder = self._folder / MISSING_ROWS
        folder.mkdir(mode=0o700, exist_ok=True)
        number = list(self._first.schema.tables).index(table[:2])
        name = f"{number}-{quote(self._server.name_table(table[:2]), safe='')[:100]}"
        with create_private(folder / f"{name}.columns.txt") as file:
            file.write(f"{table.definition}\n".encode())
        with create_private(folder / f"{name}.csv") as file:
            file.writelines(self._server.format_csv(image) + b"\n" for image in images)
        return folder / f"{name}.csv"
