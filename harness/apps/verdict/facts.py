"""Reduces a trial's changes to facts that equal trials have in common, whatever the order and the ids of their rows.

A fact is the sorted list of values at one place: a column of the rows that were added to a table, updated or removed, or the rows
themselves. Two deposits of 1 into the wallet that `given.wallet` created are one fact:

    Place("postgres", "wallets", "update", "balance", is_linked=True) -> [("wallet", 2)]
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterable, Sequence
from fnmatch import fnmatchcase
from typing import NamedTuple

from splitbrain.harness.apps.verdict import roles
from splitbrain.harness.core.util.formatting import format_count, format_times, shorten
from splitbrain.harness.store.trials import Action, Change, Value

Entry = tuple[str, Value]  # the `given` step that created the row, or "", and the value
ANY = "*"
REPEATED = "repeated with the same id"
DISTINCT = "different values of "
REFERENCE = "#"  # begins the key of an older row
TIME = "<time "  # begins a date
MOVED = "moved by "  # begins the change of a date
MAX_SHOWN_VALUES = 4
MAX_SHOWN_CHARS = 60
# What stands for users' data in names, and for long numbers (scenarios/stored_log.py). No number of a row is stored that is as large.
PSEUDONYM = re.compile(r"<data\d+>|<masked \w+>")
FIRST_STAND_IN = 10**20
STAND_IN_STEP = 10**12


class Place(NamedTuple):
    """Where a fact is. Without a `column`, it counts the rows or messages."""

    source: str
    table: str
    action: Action
    column: str = ""
    is_linked: bool = False
    is_temporary: bool = False
    is_history: bool = False

    @property
    def is_side(self) -> bool:
        """True if it is named like bookkeeping. That is only a guess, which weights.py asks last."""
        if self.action == "send":
            return self.is_temporary or self.column == REPEATED or roles.is_side_call(self.table)
        is_side_table = self.is_temporary or self.is_history or roles.is_side_table(self.table)
        return is_side_table or roles.is_side_column(self.column, self.action == "update")

    @property
    def is_queue(self) -> bool:
        """True if it is named like a queue."""
        return self.action != "send" and roles.is_queue_table(self.table)

    @property
    def rows(self) -> Place:
        """The place that counts its rows."""
        return self._replace(column="")

    @property
    def is_job(self) -> bool:
        """True for messages that a service of the project takes from a broker."""
        return self.is_temporary and self.action == "send"

    @property
    def is_expiring(self) -> bool:
        """True for keys or documents that the server removes by itself."""
        return self.is_temporary and self.action != "send"

    @property
    def base_column(self) -> str:
        """The column that statements name: `profile` for `profile.city`."""
        return self.column.removeprefix(DISTINCT).partition(".")[0]

    @property
    def pattern(self) -> str:
        """How `ignore` and `data` name it."""
        return self.table if self.action == "send" else str(self)

    def matches(self, patterns: Iterable[str]) -> bool:
        """Return True if one of the user's patterns, such as `products.score` or `tmp_*`, covers it."""
        names = self.table.lower(), f"{self.table}.{self.column.removeprefix(DISTINCT)}".lower()
        return any(fnmatchcase(name, pattern.lower()) for pattern in patterns for name in names)

    def __str__(self) -> str:
        if self.action == "send":
            return " ".join(filter(None, [f"{self.table} to {self.source}", self.column]))
        if self.column.startswith(DISTINCT):
            return f"{self.table}.{self.column.removeprefix(DISTINCT)}"
        return f"{self.table}.{self.column}" if self.column else self.table


Facts = dict[Place, list[Entry]]


def generalize_name(name: str) -> str:
    """Return a name with `*` for its pseudonyms, so that it is the same for all users and in every run."""
    return PSEUDONYM.sub(ANY, name)


def collect_facts(changes: Iterable[Change]) -> Facts:
    """Return the facts of a trial."""
    facts: Facts = {}
    delivered = set()
    for change in changes:
        place = Place(change.source, change.table, change.action, "", change.is_linked, change.is_temporary, change.is_history)
        if change.delivery_id and (place, change.delivery_id) in delivered:
            place = place._replace(column=REPEATED)
        delivered.add((place, change.delivery_id))
        if change.action != "update":
            facts.setdefault(place, []).append((change.row, ANY))
        for column, value in change.values.items():
            facts.setdefault(place._replace(column=column), []).append((change.row, value))
    return {place: sorted(entries, key=repr) for place, entries in facts.items()}


def list_different(facts: Facts, other: Facts) -> list[Place]:
    """Return the places at which two trials differ."""
    return sorted(place for place in facts.keys() | other.keys() if facts.get(place) != other.get(place))


def is_date_or_reference(value: Value) -> bool:
    """Return True for a date that is not the present, and for the key of an older row."""
    return isinstance(value, str) and value.startswith((REFERENCE, TIME, MOVED))


def is_moved_time(entries: Sequence[Entry]) -> bool:
    """Return True if a fact only says that dates have changed."""
    return bool(entries) and all(isinstance(value, str) and value.startswith(MOVED) for _, value in entries)


def sum_numbers(entries: Sequence[Entry]) -> float:
    """Return the sum of the numbers in a fact."""
    return sum(value for _, value in entries if not isinstance(value, str))


def measure(place: Place, entries: Sequence[Entry]) -> float:
    """Return how much happened at a place: the number of rows or messages, or the sum of the differences of a number. Otherwise 0."""
    if not place.column or place.action == "send":
        return len(entries)
    return sum(abs(value) for _, value in entries if not isinstance(value, str)) if place.action == "update" else 0


def format_fact(place: Place, entries: Sequence[Entry]) -> str:
    """Return a fact as it is shown beside its place: `+2`, `+1 row`, `sent 2 times`, `= paid`, `in 2 rows: paid, open`."""
    if place.column == REPEATED:
        return format_times(len(entries)) if entries else "never"
    if place.action == "send":
        return {0: "not sent", 1: "sent once"}.get(len(entries), f"sent {len(entries)} times")
    if not place.column:
        return _format_rows(place, len(entries))
    if not entries:
        return "unchanged" if place.action == "update" else "not set"
    if place.column.startswith(DISTINCT):
        return format_count(len(entries), "different value")
    if len(entries) == 1:
        return shorten(_format_value(place, entries[0][1]), MAX_SHOWN_CHARS)
    return f"in {len(entries)} rows: {_format_values(place, entries)}"


def format_both(place: Place, one: Sequence[Entry], other: Sequence[Entry]) -> tuple[str, str]:
    """Return two facts of one place. Of long lists that have values in common, only the others are shown, so that they are not cut off."""
    first, second = Counter(one), Counter(other)
    lists_values = place.column and place.action != "send" and not place.column.startswith(DISTINCT)
    is_long = lists_values and max(len(one), len(other)) > MAX_SHOWN_VALUES
    if is_long and first & second and first - second and second - first:
        only_one, only_other = (_format_values(place, list(each.elements())) for each in (first - second, second - first))
        return f"in {len(one)} rows: {only_one}, …", f"in {len(other)} rows: {only_other}, …"
    return format_fact(place, one), format_fact(place, other)


def _format_rows(place: Place, count: int) -> str:
    if place.action == "add":
        return "+" + format_count(count, "row") if count else "no row added"
    return "-" + format_count(count, "row") if count else "no row removed"


def _format_values(place: Place, entries: Sequence[Entry]) -> str:
    """Return a list with one item for each row."""
    has_several_names = len({row for row, _ in entries}) > 1
    texts = []
    for row, value in entries[:MAX_SHOWN_VALUES]:
        text = "some value" if value == ANY else _format_value(place, value).removeprefix("= ")
        texts.append(f"{text} ({row})" if row and has_several_names else text)
    if len(entries) > MAX_SHOWN_VALUES:
        texts.append("…")
    return shorten(", ".join(texts), MAX_SHOWN_CHARS)


def _format_value(place: Place, value: Value) -> str:
    if isinstance(value, int) and abs(value) > FIRST_STAND_IN:
        sign = "-" if value < 0 else "+" if place.action == "update" else "= "
        return f"{sign}<number {(abs(value) - FIRST_STAND_IN) // STAND_IN_STEP}>"
    if place.action == "update" and not isinstance(value, str):
        return f"{value:+}"
    if value == ANY:
        return "changed" if place.action == "update" else "set"
    return str(value) if str(value).startswith(MOVED) else f"= {value}"
