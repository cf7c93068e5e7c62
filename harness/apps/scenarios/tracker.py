"""Gives each change in the application's databases to the trial that caused it.

Trials overlap: a worker may finish one trial's job during the next. So a row belongs to the trial whose unique value it holds, that created
it, or that owns a row to which it refers; it is then *linked*. Any other change goes to the trial that is running, if there is one, and
the comparison (apps/verdict/baseline.py) decides whether it is background work.

A trial may also rewrite the rows of earlier ones, as an insert into a nested set or a ranked list does. Such a change is nobody's effect.
It comes together with the running trial's own write to that table, and is in a column that no trial has changed while it ran itself.
"""

from __future__ import annotations

import asyncio
import contextlib
import math
import re
import time
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Any

from splitbrain.harness.apps.scenarios.cells import ID_COLUMN, CellMasker, flatten, is_sensitive, is_status, is_time
from splitbrain.harness.apps.scenarios.observer import call_in_thread
from splitbrain.harness.apps.scenarios.origins import NameMasker
from splitbrain.harness.apps.scenarios.stores.changes import LockReporter, Row, RowChange, Store, Table
from splitbrain.harness.apps.scenarios.stores.discovery import Opened
from splitbrain.harness.apps.scenarios.table_uses import UseLearner
from splitbrain.harness.apps.verdict.facts import ANY, DISTINCT, collect_facts
from splitbrain.harness.apps.verdict.outcomes import GENERATED_VALUE
from splitbrain.harness.apps.verdict.roles import has_name, is_history_row, make_singular, split_words
from splitbrain.harness.store.trials import Change, TrialLog, Value

RowId = tuple[str, str, str]  # service, table, key
NewIds = dict[tuple[str, str, str], set[str]]  # (service, column, value) -> the tables whose new rows were found to refer to it
DISTINCTIVE = re.compile(r"(?i)sb[0-9a-f]{6}\d{4}|[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}|\b(?:[0-9a-f]{32}|[0-9a-f]{24}|\d{9,10})\b")
SHORT_KEY = re.compile(r"[a-z]id")  # `nid` is the key of Drupal's `node`, and refers to it elsewhere
REMOVED = ""  # in the place of a column
MAX_ATTEMPTS = 3
RETRY_S = 0.3
MAX_SEARCHED_CHARS = 20_000


@dataclass(eq=False)
class Ledger:
    """The net changes of one trial since its first `do` step.

    given      the `given` step that is running; None once they are over
    prepared   the rows that it created before that
    arrivals   the tables of the changes that have arrived since the list was last cleared
    linked_at  when the last linked change arrived
    kept       the values that its rows had before later trials rewrote them
    """

    given: str | None = ""
    prepared: set[RowId] = field(default_factory=set)
    rows: dict[RowId, RowChange] = field(default_factory=dict)
    linked: set[RowId] = field(default_factory=set)
    arrivals: set[str] = field(default_factory=set)
    linked_at: float = 0.0
    is_complete: bool = True
    kept: dict[RowId, Row] = field(default_factory=dict)


class ChangeTracker:
    """Observes the databases of one run, and adds to `log` what changes in the background and what was missed."""

    def __init__(self, log: TrialLog, clock_ahead_s: float = 0.0) -> None:
        self.stores: dict[str, Store] = {}  # by service
        self._log = log
        self.masker = CellMasker(clock_ahead_s)
        self.names = NameMasker()
        self.uses = UseLearner(log)
        self._owners: dict[RowId, tuple[Ledger, str]] = {}  # with the `given` step that created the row, or ""
        self._targets: dict[str, list[tuple[str, str]]] = {}  # `basket` -> the tables with owned rows to which `basket_id` may refer
        self._values: dict[str, Ledger] = {}
        self._usual: set[tuple[str, str, str]] = set()  # (service, table, column or REMOVED) of what running trials did to their own rows

    def watch(self, opened: Opened) -> None:
        """Observe these databases from now on."""
        self._log.unseen = [each.reason for each in opened.unseen.values()]
        self.stores.update({each.service: each for each in opened.stores})

    def claim(self, ledger: Ledger, values: Sequence[str]) -> None:
        """Note a trial's distinctive values. One that an earlier trial had too, such as the id of a shared user, marks neither."""
        for value in filter(DISTINCTIVE.fullmatch, values):
            self._values[value] = ledger if self._values.get(value, ledger) is ledger else SHARED

    def release(self, ledger: Ledger) -> None:
        """Give up a trial's rows. The first trial also creates rows that all later ones share, such as the counter of a day."""
        self._values |= {row[2]: SHARED for row, owner in self._owners.items() if owner[0] is ledger and row[2] in self._values}
        self._owners = {row: owner for row, owner in self._owners.items() if owner[0] is not ledger}

    async def learn_background(self, idle: Ledger) -> None:
        """Add the changes that no trial caused, during a time without requests, to the log's background."""
        await self.update(idle)
        known = set(collect_facts(self._log.background))
        for change in (_hide_values(each) for each in self.list_changes(idle) if not each.is_linked):
            if not known.issuperset(places := collect_facts([change])):
                known.update(places)
                self._log.background.append(change)

    async def update(self, current: Ledger | None) -> None:
        """Read what has changed since the last call, and give it to its trials."""
        for store in self.stores.values():
            for attempt in range(MAX_ATTEMPTS):
                with contextlib.suppress(OSError):
                    self._assign(store, await call_in_thread(store.take_changes), current)
                    break
                await asyncio.sleep(RETRY_S * (attempt + 1))
            else:
                self._log.missed.setdefault(store.service, "it did not answer")
                if current is not None:
                    current.is_complete = False
            self._log.missed |= {f"{store.service} {self.masker.mask_text(where)}".strip(): why for where, why in store.unseen.items()}

    async def has_lock_waiter(self) -> bool:
        """Return True if a database says that one of its sessions waits for a lock."""
        for store in self.stores.values():
            with contextlib.suppress(OSError):  # the hold then ends by the clock
                if isinstance(store, LockReporter) and await call_in_thread(store.has_lock_waiter):
                    return True
        return False

    def list_changes(self, ledger: Ledger) -> list[Change]:
        """Return a trial's changes, masked."""
        new_ids = list_new_ids(ledger)
        return [change for row_id in ledger.rows if (change := self._describe_change(row_id, ledger, new_ids))]

    def note_message(self, entry: Mapping[str, Any]) -> None:
        """Learn from an entry of the relay's log which words are data, and how tables are read."""
        self.names.note_message(entry)
        self.uses.note_message(entry)

    def _describe_change(self, row_id: RowId, ledger: Ledger, new_ids: NewIds, new_keys: Collection[int] = ()) -> Change | None:
        """Return the masked change of a row, or None if only the present time has changed in it."""
        store = self.stores[row_id[0]]
        row = ledger.rows[row_id]
        row = replace(row, after=row.after and {**row.after, **ledger.kept.get(row_id, {})})
        change = Change(store.service, self._name_table(row), "update", is_linked=row_id in ledger.linked, is_temporary=row.expires)
        if row.after is not None:
            self._add_values(change, row, ledger, new_ids, new_keys)
        if (row.before is None) != (row.after is None):
            change.action = "add" if row.before is None else "remove"
        elif not change.values:
            return None
        owner, label = self._owners.get(row_id, (None, ""))
        change.row = label if owner is ledger else ""
        change.is_history = is_history_row(row.table, tuple(row.after or row.before or ()))
        statuses = (str(value) for column, value in change.values.items() if is_status(column, value))
        self.names.note_quotable(change.table, *change.values, *statuses)
        return change

    def _name_table(self, row: RowChange) -> str:
        return self.masker.mask_text(GENERATED_VALUE.sub(ANY, row.table))

    def close(self) -> None:
        """Close the connections to the databases."""
        for store in self.stores.values():
            store.close()

    def _assign(self, store: Store, rows: list[RowChange], current: Ledger | None) -> None:
        for row in rows:
            table = store.describe_table(row.table)
            self.names.note_row(row, table)
            self.uses.note_row(store.service, self._name_table(row), row, table)
        rows = self._remove_rewrites(store, rows, current)
        # A row may refer to another one of the same batch, so go on until no more can be linked.
        while True:
            unlinked = [row for row in rows if not self._link(store, row, current)]
            if len(unlinked) == len(rows):
                break
            rows = unlinked
        if current is None:
            return
        for row in rows:
            is_given = current.given is not None and row.before is None
            self._record(store, row, current, is_linked=is_given)

    def _remove_rewrites(self, store: Store, rows: list[RowChange], current: Ledger | None) -> list[RowChange]:
        """Return a batch without what the running trial did to the rows of earlier ones."""
        if current is None:
            return rows
        owners = [next(self._find_trials(store, row, row.after or {}), None) for row in rows]
        written = set()  # the tables in which the running trial has changed its own rows, or added some that are not linked yet
        for row, owner in zip(rows, owners, strict=True):
            if owner is current or (owner is None and not row.before):
                written.add(row.table)
        rest = []
        for row, owner in zip(rows, owners, strict=True):
            if owner and owner is not current and row.before and row.table in written:
                # What steps usually change in their own rows is still the earlier trial's effect, even if it comes late.
                columns = [column for column in _list_changed(row) if (store.service, row.table, column) not in self._usual]
                if columns == [REMOVED]:
                    continue
                row_id = _identify(store, row)
                owner.kept[row_id] = {column: row.before.get(column) for column in columns} | owner.kept.get(row_id, {})
            rest.append(row)
        return rest

    def _link(self, store: Store, row: RowChange, current: Ledger | None) -> bool:
        """Record a row for the trial to which it belongs. Return False if there is none."""
        owner = self._choose_owner(store, row, current)
        if owner is None:
            return False
        if owner is current and owner.given is None:
            self._usual.update((store.service, row.table, column) for column in _list_changed(row))
        self._record(store, row, owner, is_linked=True)
        return True

    def _choose_owner(self, store: Store, row: RowChange, current: Ledger | None) -> Ledger | None:
        """Return the running trial if a row refers to it, or else the first other trial to which it refers."""
        owners = list(self._find_trials(store, row, row.after or row.before or {}))
        if row.before and row.after and current is not None and current not in owners:
            # A shared row goes on referring to an earlier trial, as with `last_order_id`. Only what has changed says whose update it is.
            changed = {column: value for column, value in row.after.items() if value != row.before.get(column)}
            owners = list(self._find_trials(store, row, changed))
        if current in owners:
            return current
        return owners[0] if owners else None

    def _find_trials(self, store: Store, row: RowChange, values: Row) -> Iterator[Ledger]:
        """Yield the owners of a row and of what its values refer to, without that of the data which all trials share."""
        return (owner for owner in self._find_owners(store, row, values) if owner is not SHARED)

    def _find_owners(self, store: Store, row: RowChange, values: Row) -> Iterator[Ledger]:
        if owner := self._owners.get(_identify(store, row)):
            yield owner[0]
        for column, value in values.items():
            if owner := self._find_referenced(store, row.table, column, value):
                yield owner[0]
        for found in DISTINCTIVE.findall(f"{row.key} {values}"[:MAX_SEARCHED_CHARS]):
            if found in self._values:
                yield self._values[found]

    def _find_referenced(self, store: Store, table: str, column: str, value: Any) -> tuple[Ledger, str] | None:
        """Return the owner of the row that a column refers to: by a foreign key, or else by its name, as `basket_id` to `shop_baskets`."""
        if not isinstance(value, int | str) or isinstance(value, bool):
            return None
        if target := store.describe_table(table).references.get(column):
            return self._owners.get((store.service, target, str(value)))
        if not has_name(ID_COLUMN, column) or not (stem := "".join(split_words(column)[:-1])):
            return None
        return next(filter(None, (self._owners.get((*each, str(value))) for each in self._targets.get(stem, ()))), None)

    def _note_target(self, store: Store, row: RowChange) -> None:
        """Note the names by which columns may refer to a table. If `project_users` has a `user_id` itself, that means another one."""
        words = split_words(row.table)
        key = store.describe_table(row.table).key
        columns = {"".join(split_words(column)) for column in row.after or () if column not in key}
        for stem in (make_singular("".join(words[start:])) for start in range(len(words))):
            targets = self._targets.setdefault(stem, [])
            if (store.service, row.table) not in targets and (f"{stem}id" not in columns or stem == make_singular("".join(words))):
                targets.append((store.service, row.table))

    def _record(self, store: Store, row: RowChange, ledger: Ledger, is_linked: bool) -> None:
        row_id = _identify(store, row)
        if is_linked and row.before is None:
            self._owners[row_id] = ledger, ledger.given or ""
            self._note_target(store, row)
            if len(row.key) == 1 and not is_time("", row.key[0]) and not str(row.key[0]).isdecimal():
                self.claim(ledger, [str(row.key[0])])
        if ledger.given is not None:
            if is_linked and row.before is None:
                ledger.prepared.add(row_id)
            return
        table = store.describe_table(row.table)
        if table.kind == "table" and not table.key:
            row_id = _find_place_of_copy(ledger, row_id, row)
            row = replace(row, has_key=False)
        ledger.rows[row_id] = replace(row, before=ledger.rows[row_id].before) if row_id in ledger.rows else row
        if is_linked:
            ledger.linked.add(row_id)
            ledger.linked_at = time.monotonic()
        ledger.arrivals.add(row.table)

    def _add_values(self, change: Change, row: RowChange, ledger: Ledger, new_ids: NewIds, new_keys: Collection[int]) -> None:
        """Add the masked values of a new row to its change, or what has changed in an updated one."""
        store = self.stores[change.source]
        before = dict(flatten(row.before or {}))
        after = dict(flatten(row.after or {}))
        table = store.describe_table(row.table)
        for column in sorted(before.keys() | after.keys()):
            old, new = before.get(column), after.get(column)
            if old == new:
                continue
            name = self.masker.mask_field(column)
            referrers = _find_referrers(store.service, table, column, new, ledger, new_ids)
            # A race may swap two ids, but the rows of two requests must not get the same one.
            is_new_reference = row.before is None and (column,) != table.key
            if is_new_reference and referrers is not None and row.table not in referrers:
                referrers.add(row.table)
                change.values[DISTINCT + name] = ANY
            if name in change.values:  # two fields may have the same pattern
                name = f"{name} #{len(change.values)}"
            key = self._describe_key(store, row, column, new, ledger, refers_to_new_row=referrers is not None)
            if key is not None:
                change.values[name] = key
            elif (value := self._describe_value(row, column, old, new)) != "":
                change.values[name] = value
                if value != ANY and not is_time(column, new) and (without_ids := self.masker.hide_keys(new, new_keys)):
                    change.without_ids[name] = without_ids

    def _describe_key(self, store: Store, row: RowChange, column: str, value: Any, ledger: Ledger, refers_to_new_row: bool) -> Value | None:
        """Return what stands for a value that identifies a row, and so may differ between trials. Return None for any other value."""
        if value is None:
            return None
        table = store.describe_table(row.table)
        owner, label = self._find_referenced(store, row.table, column, value) or (None, "")
        if owner is ledger:
            return f"the row of given.{label}" if label else ANY
        is_own_key = (column,) == table.key
        is_unique_to_trial = self._values.get(str(value)) is ledger
        if refers_to_new_row or is_own_key or is_unique_to_trial:
            return ANY
        if column in table.references:  # the row is older than the trial, so it matters which one it is
            return self.masker.mask_reference(column, value)
        return None

    def _describe_value(self, row: RowChange, column: str, old: Any, new: Any) -> Value:
        """Return a masked value, or for an update by how much a number or a date has changed. "" is no change."""
        if is_time(column, old) and is_time(column, new):
            return self.masker.mask_time_change(old, new)
        is_plain_key = column == "value" and is_sensitive(row.table)  # such as `otp:17` in Redis
        value = self.masker.mask_cell(row.table if is_plain_key else column, new)
        if isinstance(value, str) or not isinstance(old, int | float) or not math.isfinite(old) or is_time(column, old):
            return value
        return round(value - old, 9)


SHARED = Ledger()


def list_new_ids(ledger: Ledger) -> NewIds:
    """Return how rows may refer to those that a trial has added, as `courseid` or `course_id` to `mdl_course`."""
    new_ids: NewIds = {}
    for (service, table, key), row in (each for each in ledger.rows.items() if each[1].before is None):
        words = table.lower().rpartition(".")[2].removeprefix("tbl").split("_")
        names = [f"{make_singular(''.join(words[start:]))}id" for start in range(len(words))]
        values = row.after or {}
        names += [name for name in values if "id" not in values and SHORT_KEY.fullmatch(name) and str(values[name]) == key][:1]
        # If `project_users` has a `user_id` besides its own id, that name means another table.
        own = {column.lower().replace("_", "") for column in values}
        new_ids |= {(service, name, key): set() for name in names if name == names[0] or not {name, "id"} <= own}
    return new_ids


def list_new_keys(ledger: Ledger) -> set[int]:
    """Return the keys of the rows that a trial has added, if they are numbers."""
    keys = (row.key for row in ledger.rows.values() if row.before is None and row.has_key)
    return {key[0] for key in keys if len(key) == 1 and type(key[0]) is int}


def _find_referrers(service: str, table: Table, column: str, value: Any, ledger: Ledger, new_ids: NewIds) -> set[str] | None:
    """Return the tables that are known to refer to the new row whose key a column holds, or None if it holds none."""
    if target := table.references.get(column):
        row = ledger.rows.get((service, target, str(value)))
        return new_ids.setdefault((service, f"{target} by {column}", str(value)), set()) if row and row.before is None else None
    return new_ids.get((service, column.lower().replace("_", ""), str(value))) if isinstance(value, int) else None


def _hide_values(change: Change) -> Change:
    """Return a change with only the names of its columns."""
    hidden: dict[str, Value] = dict.fromkeys(change.values, ANY)
    return Change(change.source, change.table, change.action, hidden, is_temporary=change.is_temporary, is_history=change.is_history)


def _list_changed(row: RowChange) -> list[str]:
    """Return the columns that an update has changed, or REMOVED."""
    if row.after is None:
        return [REMOVED]
    if row.before is None:
        return []
    return [column for column in row.before | row.after if row.before.get(column) != row.after.get(column)]


def _find_place_of_copy(ledger: Ledger, row_id: RowId, row: RowChange) -> RowId:
    """Return where a row of a table without a key belongs. Equal rows are added or removed one by one, and each counts."""
    service, table, key = row_id
    number = 1
    while row_id in ledger.rows and (ledger.rows[row_id].after is None) == (row.after is None):
        number += 1
        row_id = service, table, f"{key} #{number}"
    return row_id


def _identify(store: Store, row: RowChange) -> RowId:
    return store.service, row.table, str(row.key[0]) if len(row.key) == 1 else str(row.key)
