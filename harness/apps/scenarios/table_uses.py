"""Learns from the application's statements how it reads the tables that change. The verdict asks this before it asks a name."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Mapping
from typing import Any, NamedTuple

from splitbrain.harness.apps.scenarios.stores.changes import RowChange, Table
from splitbrain.harness.store.trials import TableUse, TrialLog, normalize_table

TableId = tuple[str, str]  # a service, and a table as `normalize_table` spells it


class Access(NamedTuple):
    """A kind of message that reads a table. `columns` are the fetched, filtered and swapped ones of a SQL statement."""

    sender: str
    tables: tuple[str, ...]
    is_query: bool
    is_background: bool
    columns: tuple[str, ...] | None


class Schema(NamedTuple):
    """A table as its changes are stored. `columns` maps the names in lower case to their own spelling."""

    name: str
    table: Table
    columns: dict[str, str]


class UseLearner:
    """Keeps `log.uses` up to date."""

    def __init__(self, log: TrialLog) -> None:
        self._log = log
        self._uses: dict[tuple[TableId, str], TableUse] = {}
        self._schemas: dict[TableId, dict[str, Schema]] = defaultdict(dict)  # tenants may each have a table of one name
        self._accesses: dict[TableId, set[Access]] = defaultdict(set)
        self._writers: dict[TableId, set[str]] = defaultdict(set)
        self._displayed: set[TableId] = set()
        self._filled_by_readers: set[TableId] = set()

    def note_row(self, service: str, name: str, row: RowChange, table: Table) -> None:
        """Learn a table's columns. `name` is what its changes call it."""
        table_id = service, normalize_table(row.table)
        schema = self._schemas[table_id].get(name)
        columns = {column.lower(): column for column in row.after or row.before or {}} if table.kind == "table" else {}
        if schema is None or not columns.keys() <= schema.columns.keys():
            self._schemas[table_id][name] = Schema(name, table, columns if schema is None else schema.columns | columns)
            self._update(table_id)

    def note_message(self, entry: Mapping[str, Any]) -> None:
        """Learn from an entry of the relay's log."""
        sender = entry["sender"]
        columns = entry.get("columns")
        tables = tuple(map(normalize_table, entry["reads"]))
        is_query = "read" in entry["meanings"]
        access = Access(sender, tables, is_query, entry["background"], tuple(columns) if columns else None)
        for table_id in ((entry["receiver"], table) for table in tables):
            if access not in self._accesses[table_id]:
                self._accesses[table_id].add(access)
                self._update(table_id)
        for table_id in ((entry["receiver"], normalize_table(table)) for table in entry["writes"]):
            if sender not in self._writers[table_id]:
                self._writers[table_id].add(sender)
                self._update(table_id)

    def note_readers(self, displayed: Iterable[TableId], filled: Iterable[TableId]) -> None:
        """Learn which tables the requests that only ask have read, and to which tables no other request has added a row."""
        self._displayed = set(displayed)
        self._filled_by_readers = set(filled)
        for table_id in list(self._schemas):
            self._update(table_id)

    def _update(self, table_id: TableId) -> None:
        if schemas := self._schemas.get(table_id):
            self._uses |= {(table_id, name): self._describe(table_id, schema) for name, schema in schemas.items()}
            self._log.uses = list(self._uses.values())

    def _describe(self, table_id: TableId, schema: Schema) -> TableUse:
        use = TableUse(table_id[0], schema.name)
        accesses = self._accesses[table_id]
        for access in accesses:
            _add_access(use, access, table_id[1], schema)
        pollers = {access.sender for access in accesses if access.is_background}
        has_other_reader = any(access.is_query and access.sender not in pollers for access in accesses)
        use.is_polled = bool(pollers) and not has_other_reader and not self._writers[table_id] <= pollers
        use.is_displayed = table_id in self._displayed
        use.is_cache = table_id in self._filled_by_readers
        use.holds_keys = schema.table.kind == "keys"
        return use


def _add_access(use: TableUse, access: Access, table: str, schema: Schema) -> None:
    if access.columns is None:  # a key or a document is taken to be read whole
        use.is_fetched_whole = True
        return
    fetched, filtered, swapped = (_resolve(names, table, access, schema) for names in access.columns)
    use.filtered = sorted({*use.filtered, *(filtered - swapped)})
    use.swapped = sorted({*use.swapped, *swapped})
    if fetched >= set(schema.columns.values()):
        use.is_fetched_whole = True
    elif access.is_query:
        use.selected = sorted({*use.selected, *fetched})
    else:
        use.computed = sorted({*use.computed, *fetched})
    # A row that is only looked up by its key cannot be found by those who were never told the key.
    is_by_key = len(schema.table.key) == 1 and schema.table.key[0] in filtered
    if access.is_query and not access.is_background and not is_by_key:
        use.is_searched = True


def _resolve(names: str, table: str, access: Access, schema: Schema) -> set[str]:
    """Return the columns of a table that these names may mean. An alias may stand for any table of its statement."""
    found: set[str] = set()
    for name in names.split():
        qualifier, _, column = name.rpartition(".")
        if qualifier != table and qualifier in access.tables:
            continue
        if column == "*":
            found.update(schema.columns.values())
        elif column in schema.columns:
            found.add(schema.columns[column])
    return found
