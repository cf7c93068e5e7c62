"""Adds up the row versions that appear in and vanish from SQL tables, and pairs what remains by primary key."""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import Callable, Hashable, Iterable, Sequence
from typing import Any

from splitbrain.harness.apps.scenarios.stores.changes import MAX_CHANGED_ROWS, Row, RowChange, Table

MAX_VALUE_BYTES = 1 << 18  # the server replaces a longer value by "<N bytes, digest D>"
LOGIN_REMEDY = "set them to a login that the server accepts from other hosts"
DROPPED = "it was dropped or renamed, and its rows could not be read any more"
REWRITTEN = "it was truncated or rebuilt, and its earlier rows could not be read any more"
TOO_MANY = f"more than {MAX_CHANGED_ROWS} of its rows changed at once"

Name = tuple[str, str]  # a database, and a table or partition in it
Version = tuple[tuple[Any, ...], Row]  # a row as the server sent it, which is compared exactly, and its converted values


class Images:
    """The same changes as exact images of whole rows, from which they can be undone. An image is the last part of a version's identity.

    changes  by how many copies of each image a table has grown
    missed   the tables whose changes are incomplete; all of them if `is_interrupted`
    """

    def __init__(self) -> None:
        self.changes: dict[Name, Counter[bytes]] = {}
        self.missed: set[Name] = set()
        self.is_interrupted = False

    def add(self, name: Name, removed: Iterable[Version], added: Iterable[Version]) -> None:
        """Record how a table differs between two snapshots."""
        counts = self.changes.setdefault(name, Counter())
        counts.subtract(identity[-1] for identity, _ in removed)
        counts.update(identity[-1] for identity, _ in added)


class Ledger:
    """The net changes that have not been taken yet. A version that is both added and removed cancels out."""

    def __init__(self, images: Images | None = None) -> None:
        self.images = images
        self.unseen: dict[str, str] = {}
        self.views: set[str] = set()
        self.tables: dict[str, Table] = {}
        self._counts: dict[str, dict[Hashable, tuple[int, Row]]] = {}  # in the order of their arrival
        self._incomplete: set[str] = set()
        self._interruptions = 0

    def add(self, table: str, removed: Sequence[Version], added: Sequence[Version], source: Name) -> None:
        """Record how a table, or its part `source`, differs between two snapshots."""
        if self.images:
            self.images.add(source, removed, added)
        counts = self._counts.setdefault(table, {})
        for step, versions in ((-1, removed), (1, added)):
            for identity, row in versions:
                if count := counts.pop(identity, (0, row))[0] + step:
                    counts[identity] = count, row
        if len(counts) > 2 * MAX_CHANGED_ROWS:
            self.miss(table, TOO_MANY)
            counts.clear()

    def miss(self, table: str, reason: str, source: Name | None = None) -> None:
        """Record that changes were missed. The next `take` leaves the table out, since a part of its changes would mislead."""
        self.unseen.setdefault(table, reason)
        self._incomplete.add(table)
        if source:
            self.doubt(source)

    def doubt(self, source: Name) -> None:
        """Record that the images of a table are incomplete, or have other columns than before."""
        if self.images:
            self.images.missed.add(source)

    def note_interruption(self) -> None:
        """Record that the snapshots were lost. The reason differs each time, so that a caller can tell."""
        self._interruptions += 1
        if self.images:
            self.images.is_interrupted = True
        times = f" {self._interruptions} times" if self._interruptions > 1 else ""
        self.unseen[""] = f"the connection was lost{times}, and with it the changes since the last look"

    def discard(self, unseen: dict[str, str]) -> None:
        """Forget the recorded changes, and what was missed since `unseen` was copied. The images stay."""
        self._counts = {}
        self._incomplete = set()
        for table in self.unseen.keys() - unseen.keys():
            del self.unseen[table]

    def take(self) -> list[RowChange]:
        """Return the recorded changes, and forget them."""
        changes = []
        for table, counts in self._counts.items():
            paired = _pair_versions(table, self.tables[table].key, counts.values())
            if len(paired) > MAX_CHANGED_ROWS:
                self.miss(table, TOO_MANY)
            if table not in self._incomplete:
                changes += paired
        self._counts = {}
        self._incomplete = set()
        return changes


def _pair_versions(table: str, key: tuple[str, ...], versions: Iterable[tuple[int, Row]]) -> list[RowChange]:
    changes: list[RowChange] = []
    by_key: dict[tuple[Any, ...], list[tuple[int, Row]]] = {}
    for count, row in versions:
        if key:
            by_key.setdefault(_freeze(map(row.get, key)), []).append((count, row))
        else:
            changes += [RowChange(table, _freeze(row.values()), row if count < 0 else None, row if count > 0 else None)] * abs(count)
    for values, found in by_key.items():
        # A key has more than two versions only if the table's columns changed in between.
        (first, before), (last, after) = sorted(found, key=lambda version: version[0]) if len(found) == 2 else (found[0], found[-1])
        changes.append(RowChange(table, values, before if first < 0 else None, after if last > 0 else None))
    return changes


def _freeze(values: Iterable[Any]) -> tuple[Any, ...]:
    return tuple(json.dumps(value, sort_keys=True) if isinstance(value, dict | list) else value for value in values)


def decode(convert: Callable[[bytes], Any], value: bytes | None) -> Any:
    """Convert a value as the server sent it. One that Python cannot hold, such as the date `infinity`, stays text."""
    if value is None:
        return None
    try:
        return convert(value)
    except Exception:  # each driver and type has its own error
        return value.decode(errors="replace")
