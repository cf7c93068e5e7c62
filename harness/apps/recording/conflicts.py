"""Finds the messages of one recorded request that can see the rows which another one wrote.

A message sees a row if it reads that table, unless it fixes a column to values that the row has neither before nor after the write. An
UPDATE or DELETE reads its table too. In doubt a message sees the row, which only costs trials.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import dataclass
from functools import cached_property
from typing import Any

from splitbrain.harness.apps.recording.recorded import RecordedRequest
from splitbrain.harness.apps.scenarios.stores.changes import Row, RowChange, Table
from splitbrain.harness.apps.verdict.accesses import is_bare_lock, share_table
from splitbrain.harness.store.trials import Message, normalize_table

WORD = re.compile(r"[a-z0-9]+")  # as the relay splits values
# These may be spelled in one way in a statement, and in another in a row: dates, times, decimals, bytes, and what a collation folds.
UNSURE_TEXT = re.compile(r"\d[\d:.+ tz-]*|(?:[0-9a-f]{2})+|.*[^ -~].*", re.DOTALL)
UUID = re.compile(r"[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}")
MIN_RANDOM_CHARS = 16
MAX_MATCHED_ROWS = 200  # of one table; of more, every read is taken to see some


@dataclass(frozen=True, eq=False)
class WrittenRow:
    """A row that a request has changed. `new_id` is its key if that was made up for it, and so may be another one in each trial."""

    service: str
    change: RowChange
    schema: Table
    new_id: str | None

    @cached_property
    def table(self) -> str:
        """Its table, as messages spell it."""
        return normalize_table(self.change.table)

    @cached_property
    def versions(self) -> list[Row]:
        """Its values before and after the write, by the names of the columns in lower case."""
        rows = filter(None, (self.change.before, self.change.after))
        return [{column.lower(): value for column, value in row.items()} for row in rows]

    @cached_property
    def changed_columns(self) -> frozenset[str]:
        """The columns that an update has changed; none if the row was added or removed."""
        before, after = self.change.before, self.change.after
        if before is None or after is None:
            return frozenset()
        return frozenset(column for column in before | after if before.get(column) != after.get(column))


@dataclass
class Sighting:
    """The messages of one request that see rows of one table which another request wrote, and those rows."""

    messages: list[Message]
    rows: list[WrittenRow]


def describe_row(request: RecordedRequest, service: str, change: RowChange, schema: Table) -> WrittenRow:
    """Return one of a request's changed rows."""
    if change.before is not None or len(change.key) != 1 or schema.kind == "keys":
        return WrittenRow(service, change, schema, None)
    key = str(change.key[0])
    table = normalize_table(change.table)
    if len(key) >= MIN_RANDOM_CHARS:
        is_given = key in request.target or key.encode() in request.data
    else:  # a number from a sequence is not in the statement that adds the row
        adding = next((each for each in request.messages if table in map(normalize_table, each.writes)), None)
        is_given = adding is not None and _has_words(adding, key)
    return WrittenRow(service, change, schema, None if is_given else key)


def find_sightings(messages: Sequence[Message], rows: Sequence[WrittenRow]) -> dict[tuple[str, str], Sighting]:
    """Return, by service and table, which of these messages can see which of another request's rows."""
    # A request that asks for a made-up id has learned it from the other one. In a race, it would not be looking at the same rows.
    keyed = [message for message in messages if message.keys]
    learned = [row for row in rows if row.new_id is not None and any(_asks_for_id(message, row) for message in keyed)]
    by_table: dict[tuple[str, str], list[WrittenRow]] = {}
    for row in rows:
        by_table.setdefault((row.service, row.table), []).append(row)
    sightings = {}
    for (service, table), written in by_table.items():
        reading = [message for message in messages if message.point.receiver == service and _reads_table(message, table)]
        sighting = _match_rows(reading, written, learned)
        if sighting.messages:
            sightings[service, table] = sighting
    return sightings


def _match_rows(reading: list[Message], written: list[WrittenRow], learned: list[WrittenRow]) -> Sighting:
    """Return those reads of a table that can see a written row, and those rows that one of them can see."""
    if len(written) > MAX_MATCHED_ROWS:
        return Sighting(reading, written)  # too many to match one by one, so all count
    seeing = [message for message in reading if any(_can_see(message, row, learned) for row in written)]
    seen = [row for row in written if any(_can_see(message, row, learned) for message in seeing)]
    return Sighting(seeing, seen)


def _reads_table(message: Message, table: str) -> bool:
    if "*" in message.reads:
        return not is_bare_lock(message)
    return share_table([normalize_table(name) for name in message.reads], [table])


def _asks_for_id(message: Message, row: WrittenRow) -> bool:
    keys = (f"{row.table}.{column.lower()}" for column in row.schema.key)
    return any(key in message.keys for key in keys) and _has_words(message, str(row.new_id))


def _can_see(message: Message, row: WrittenRow, learned: Sequence[WrittenRow]) -> bool:
    if message.words is None or "*" in message.reads:
        return True
    if row.schema.kind == "keys":
        return _has_words(message, str(row.change.key[0]))
    fixed = [key.rpartition(".")[2] for key in message.keys if key.rpartition(".")[0] == row.table]
    if row.change.before is None and any(_holds_id(row, column, other) for column in fixed for other in learned):
        return False
    return any(all(column not in version or _may_equal(message, version[column]) for column in fixed) for version in row.versions)


def _holds_id(row: WrittenRow, column: str, other: WrittenRow) -> bool:
    """Return True if a column of a new row holds another one's id. In a small database, many tables have a row with the same number."""
    if str(row.versions[0].get(column)) != other.new_id:
        return False
    for name, target in row.schema.references.items():
        if name.lower() == column:
            return normalize_table(target) == other.table
    return True


def _may_equal(message: Message, value: Any) -> bool:
    """Return False only if a row's value is certainly none of a message's."""
    if value is None:
        return False
    is_number = isinstance(value, int) and not isinstance(value, bool)
    is_plain_text = isinstance(value, str) and not UNSURE_TEXT.fullmatch(value.lower())
    return _has_words(message, str(value)) if is_number or is_plain_text else True


def _has_words(message: Message, text: str) -> bool:
    if message.words is None:
        return False
    text = text.lower()
    if UUID.fullmatch(text) and text.replace("-", "") in message.words:  # as psycopg 3 spells it
        return True
    return all(word in message.words for word in WORD.findall(text))
