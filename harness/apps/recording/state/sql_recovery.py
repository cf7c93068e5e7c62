"""Brings a SQL server back to its state before a run. The end of a run and `heal` do that in the same way, from the files alone.

There are two copies. That of the rows (sql.py) is exact, and writes only what differs. The complete one (sql_dump.py) also has the schema.

1. A database whose definition or inventory has changed is loaded from the complete copy, unless that would destroy something.
2. New databases are dropped, unless a load has failed: a new one may be an old one under another name.
3. Every table is compared with the copy of its rows, corrected, and compared again.
4. A database in which that has failed is loaded too, and step 3 is repeated.
5. The databases that the loads have replaced are dropped. If rows are still missing, the old one returns instead, and gets step 3.
6. The accounts are put back.

Each step starts from what it finds, so an interrupted recovery can be run again. A folder without a complete copy gets only step 3.
"""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Collection, Mapping
from pathlib import Path
from typing import NamedTuple

from splitbrain.harness.apps.recording.state import sql_dump
from splitbrain.harness.apps.recording.state.restorable import INSTRUCTIONS, RestoreError, Site
from splitbrain.harness.apps.recording.state.sql import SqlState, refuse_outsiders
from splitbrain.harness.apps.recording.state.sql_dump import (
    CompleteCopy,
    Dumper,
    DumpError,
    IncompleteCopy,
    Load,
    name_some,
    read_definitions,
)
from splitbrain.harness.apps.recording.state.sql_rows_recovery import Loss, RowsRecovery
from splitbrain.harness.apps.recording.state.sql_server import SqlServer
from splitbrain.harness.steps.templates import StepError

MAX_NAMED_LOSSES = 10
OpenServer = Callable[[Site], SqlServer]


class Outcome(NamedTuple):
    """What a restore of the rows has left: losses, and clauses about harmless differences."""

    losses: list[Loss]
    remarks: list[str]

    def find_damaged(self) -> dict[str, set[str]]:
        """Return database -> its tables that have a loss."""
        damaged: dict[str, set[str]] = {}
        for loss in self.losses:
            damaged.setdefault(loss.database, set()).add(loss.table)
        return damaged


class RestorableSql(SqlState):
    """The `Store` and `Restorable` of a SQL server."""

    def __init__(self, site: Site, open_server: OpenServer, dumper: Dumper) -> None:
        super().__init__(site, open_server(site))
        self._open_server = open_server
        self._dumper = dumper
        self._no_copy: str | None = None
        self._is_closed = self._has_dump = self._has_accounts = False
        self.check_server()

    def explain_no_copy(self) -> str:
        """Dump all but the rows, to learn before the user is asked whether the server's programs work."""
        if self._no_copy is None:
            try:
                self._dumper.find_programs()
                self._has_accounts = self._dumper.dump_accounts() != sql_dump.NO_ACCOUNTS
                databases = self._dumper.list_databases()
                read_definitions(self._dumper, databases)
                gaps = [clause for database in databases for clause in self._dumper.explain_gaps(database)]
            except RestoreError as error:
                self._no_copy = f"{error.seen}, so only its rows are copied; a change of its schema is not undone, and may go unnoticed"
            else:
                self._has_dump = True
                if inexact := self._dumper.list_inexact():
                    gaps.append(f"the dump of {self.service} spoils the emoji that define {inexact[0]}, so its table must not be migrated")
                self._no_copy = "; ".join(gaps)
        return self._no_copy

    def describe(self) -> list[str]:
        phrases = super().describe()
        if self._can_dump():
            parts = "schemas and accounts" if self._has_accounts else "schemas, but not the accounts,"
            phrases.append(f"only at the end, the {parts} of {self.service}; databases that are new by then are dropped")
        return phrases

    def begin(self, folder: Path) -> None:
        self._folder = folder
        super().begin(folder)  # first, since it refuses a server that is too large
        if self._can_dump():
            sql_dump.write_complete_copy(self._dumper, folder, self.explain_no_copy())

    def finish(self) -> list[str]:
        """Close the observer, and recover."""
        if not self._is_closed:
            # Only a shortcut: the observer knows the changed rows, which the recovery would have to search for.
            with contextlib.suppress(RestoreError, OSError):
                self._site.check_paths(self._server.list_data_paths())
                self._catch_up()
                if self._schema == self._checkpoints[0].schema:
                    self.restore(0)
            self.close()
        return self._open_recovery().restore()

    def is_erased(self) -> bool:
        return self._open_recovery().is_erased()

    def close(self) -> None:
        self._is_closed = True
        super().close()

    def _can_dump(self) -> bool:
        self.explain_no_copy()
        return self._has_dump

    def _open_recovery(self) -> SqlRecovery:
        return SqlRecovery(self._site, self._open_server, self._dumper, self._folder)


class SqlRecovery:
    """The `Recovery` of a SQL server. It has no connection between calls."""

    def __init__(self, site: Site, open_server: OpenServer, dumper: Dumper, folder: Path) -> None:
        self._site = site
        self._open_server = open_server
        self._dumper = dumper
        self._folder = folder
        self._copy = CompleteCopy(folder) if (folder / sql_dump.FOLDER).exists() else None
        self._incomplete: dict[str, str] = {}  # a database that its script does not bring back -> why

    def describe_changes(self) -> list[str]:
        self._check_server()
        if self._copy is None or self._explain_no_programs():
            with self._open_rows() as rows:
                lines = rows.describe_changes() + rows.describe_schema_changes()
            return [*lines, f"the schemas of {self._site.service} cannot be compared"] if self._copy else lines
        lines = [f"{self._name(database)} is gone, or has another schema" for database in self._list_redefined(self._copy)]
        lines += [f"{self._name(database)} is new, and will be dropped" for database in self._list_new(self._copy)]
        for database, kept in self._dumper.list_kept(self._copy.folder).items():
            lines.append(f"the load of {self._name(database)} was interrupted, and the old one may still be named {kept}")
        if self._have_accounts_changed(self._copy):
            lines.append(f"the accounts of {self._site.service} have changed")
        try:
            with self._open_rows() as rows:
                return lines + rows.describe_changes()
        except RestoreError as error:
            return [*lines, f"the rows of {self._site.service} cannot be compared: {error.seen}"]

    def save_current(self, folder: Path) -> None:
        if self._copy is None or self._explain_no_programs():
            with self._open_rows() as rows:
                rows.save_current(folder)
            return
        sql_dump.write_scripts(self._dumper, folder / sql_dump.FOLDER, skips_broken_views=True)
        with contextlib.suppress(RestoreError), self._open_rows() as rows:  # the dump has these rows too
            rows.save_current(folder)

    def restore(self) -> list[str]:
        self._check_server()
        if self._site.is_application_halted():  # it would hold its locks for good
            self._dumper.end_sessions()
        if self._copy is None:
            outcome = self._restore_without_dump()
            hint = "correct that by hand"
        else:
            self._incomplete = {}
            for database in self._dumper.list_kept(self._copy.folder):
                self._dumper.undo_load(self._copy.folder, database)
            if problem := self._explain_no_programs():
                outcome = self._restore_without_dump()
                outcome.losses.append(Loss("", f"its schema cannot be verified, since {problem}"))
            else:
                outcome = self._restore_with_dump(self._copy)
            hint = f"remove the cause, or load the complete copy as {self._copy.folder / INSTRUCTIONS} says"
            if self._incomplete:
                hint = "undo those differences by hand, since the dump cannot"
        if outcome.losses:
            clauses = list(dict.fromkeys(loss.clause for loss in outcome.losses))
            if len(clauses) > MAX_NAMED_LOSSES:
                clauses[MAX_NAMED_LOSSES:] = [f"and {len(clauses) - MAX_NAMED_LOSSES} more"]
            raise RestoreError("; ".join(clauses), way_out=hint)
        return outcome.remarks

    def is_erased(self) -> bool:
        with self._open_rows() as rows:
            return rows.is_erased()

    def close(self) -> None:
        pass

    def _check_server(self) -> None:
        """Make sure that the server is still the project's alone. A recreated container may have other mounts."""
        self._site.check_paths(self._dumper.list_data_paths())
        refuse_outsiders(self._site.service, self._dumper.find_outsider)

    def _explain_no_programs(self) -> str:
        try:
            self._dumper.find_programs()
        except DumpError as error:
            return error.seen
        return ""

    def _restore_without_dump(self) -> Outcome:
        with self._open_rows() as rows:
            losses = rows.put_back()
            losses += [Loss("", clause) for clause in rows.describe_schema_changes()]
            kept = [f"{self._name(database)} was created, which is not undone" for database in rows.list_new_databases()]
            return Outcome(losses, [] if losses else rows.restore_details() + kept)

    def _restore_with_dump(self, copy: CompleteCopy) -> Outcome:
        redefined = self._list_redefined(copy)
        failed_loads = self._load(copy, dict.fromkeys(redefined, ()), "its schema had changed")
        if not failed_loads:
            failed_loads += self._drop_new(copy)

        outcome = self._restore_rows(copy)
        damaged = outcome.find_damaged()
        if damaged and not failed_loads:
            failed_loads += self._load(copy, damaged, "its rows could not be put back one by one")
            outcome = self._restore_rows(copy)

        if undone := self._dumper.settle_loads(copy.folder, outcome.find_damaged()):
            for database in undone:
                tables = sorted(table or "its tables" for table in outcome.find_damaged()[database])
                self._incomplete[database] = f"its dump does not bring back the rows of {name_some(tables)}"
                failed_loads.append(self._describe_kept(copy, database))
            outcome = self._restore_rows(copy)

        losses = failed_loads + outcome.losses
        for column in sorted(set(copy.index.inexact).difference(self._dumper.list_inexact())):
            losses.append(Loss("", f"{column} in {self._site.service} has `?` for the emoji in its definition; ALTER TABLE corrects that"))
        if not self._restore_accounts(copy):
            losses.append(Loss("", f"the accounts of {self._site.service} differ from {copy.folder / sql_dump.ACCOUNTS}"))
        return Outcome(losses, outcome.remarks)

    def _drop_new(self, copy: CompleteCopy) -> list[Loss]:
        """Drop the new databases, and return those that must stay."""
        losses = []
        for database in self._list_new(copy):
            if stranded := self._dumper.list_stranded(database, copy.index.files):
                self._incomplete[database] = f"only it has {name_some(stranded)}"
                problem = f"{self._name(database)} was set aside by an interrupted load, and {self._incomplete[database]}"
                losses.append(Loss(database, f"{problem}, so it must take the place of the loaded one"))
            else:
                self._dumper.drop(database)
                self._site.report(f"{self._name(database)} was created during the run, and has been dropped")
        return losses

    def _restore_rows(self, copy: CompleteCopy) -> Outcome:
        try:
            with self._open_rows() as rows:
                losses = rows.put_back()
                return Outcome(losses, [] if losses else rows.restore_details())
        except RestoreError as error:  # it is not known which databases are right
            return Outcome([Loss(database, error.seen) for database in copy.index.files], [])

    def _restore_accounts(self, copy: CompleteCopy) -> bool:
        """Return True if the accounts are as they were."""
        if not self._have_accounts_changed(copy):
            return True
        self._dumper.restore_accounts(copy.verify(copy.index.accounts).read_bytes())
        return not self._have_accounts_changed(copy)

    def _load(self, copy: CompleteCopy, databases: Mapping[str, Collection[str]], reason: str) -> list[Loss]:
        """Load databases, each with the `tables` of a `Load`, and return those whose schema has not come back."""
        if not databases:
            return []
        self._restore_accounts(copy)  # the scripts name owners
        errors = {database: self._try_load(copy, database, databases[database], is_retry=False) for database in databases}
        for database in databases:
            if errors[database] and database not in self._incomplete:  # it may have needed a database that was loaded after it
                errors[database] = self._try_load(copy, database, databases[database], is_retry=True)

        losses = []
        redefined = self._list_redefined(copy)
        for database in databases:
            if database in self._incomplete:
                losses.append(self._describe_kept(copy, database))
            elif errors[database] and database in redefined:
                path = copy.record_errors(errors[database])
                losses.append(Loss(database, f"{self._name(database)} could not be loaded from its complete copy (see {path})"))
            elif not errors[database]:
                self._site.report(f"{self._name(database)} was loaded from its complete copy, since {reason}")
                if database not in redefined:
                    continue
                if differences := self._compare_inventory(copy, database):
                    self._incomplete[database] = f"its dump does not bring back {name_some(differences)}"
                    losses.append(Loss(database, f"{self._name(database)} is not as it was, since {self._incomplete[database]}"))
                else:  # a server does not always print an expression as it was given
                    self._site.report(f"{self._site.service} now words some definitions in {database} differently, as after any dump")
        return losses

    def _try_load(self, copy: CompleteCopy, database: str, tables: Collection[str], is_retry: bool) -> str:
        try:
            script = copy.verify(copy.index.files[database])
            inventory = copy.index.inventories.get(database)
            return self._dumper.load(Load(database, script, copy.index.definitions[database], tables, is_retry, inventory))
        except RestoreError as error:
            if isinstance(error, IncompleteCopy):
                self._incomplete[database] = error.seen
            self._dumper.undo_load(copy.folder, database)  # an error here ends the recovery, which must not settle this load
            return error.seen

    def _describe_kept(self, copy: CompleteCopy, database: str) -> Loss:
        clause = f"{self._name(database)} keeps the schema that the run left, since {self._incomplete[database]}"
        if differences := self._compare_inventory(copy, database):
            clause += f"; it differs in {name_some(differences)}"
        return Loss(database, clause)

    def _compare_inventory(self, copy: CompleteCopy, database: str) -> list[str]:
        if not (earlier := copy.index.inventories.get(database)):
            return []
        return sql_dump.describe_differences(earlier, self._dumper.read_inventory(database))

    def _list_redefined(self, copy: CompleteCopy) -> list[str]:
        """Return the databases of the copy that are gone, or have another definition or inventory."""
        earlier = copy.index.definitions
        remaining = [database for database in self._dumper.list_databases() if database in earlier]
        present = read_definitions(self._dumper, remaining, may_fail=True)
        return [database for database in earlier if present.get(database) != earlier[database] or self._compare_inventory(copy, database)]

    def _list_new(self, copy: CompleteCopy) -> list[str]:
        known = {*copy.index.files, *self._dumper.list_kept(copy.folder).values()}
        return [database for database in self._dumper.list_databases() if database not in known]

    def _have_accounts_changed(self, copy: CompleteCopy) -> bool:
        earlier = copy.verify(copy.index.accounts).read_bytes()
        if earlier == sql_dump.NO_ACCOUNTS:  # `heal` may have a stronger login than the run had, and must not drop every account
            return False
        return sorted(self._dumper.dump_accounts().splitlines()) != sorted(earlier.splitlines())

    def _open_rows(self) -> contextlib.closing[RowsRecovery]:
        try:
            return contextlib.closing(RowsRecovery(self._site, self._open_server(self._site), self._folder))
        except StepError as error:  # the database of the login is gone
            raise RestoreError(f"Splitbrain {error}", way_out=error.hint) from error

    def _name(self, database: str) -> str:
        return f"the database {database} in {self._site.service}"
