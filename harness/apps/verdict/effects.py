"""The kinds of difference between a trial and the fault-free ones, and the names under which they are accepted.

    race            concurrent requests ended as no serial order of them does
    double-effect   one request did more than it ever does without a fault
    missing-effect  a request succeeded, and one of its effects is missing
    refused-write   a request was refused, and had part of the effect of a success

The other kinds are warnings, since a correct application can end so.
"""

from __future__ import annotations

from typing import NamedTuple

from splitbrain.harness.apps.verdict.facts import generalize_name

RACE = "race"
DOUBLE = "double-effect"
MISSING = "missing-effect"
REFUSED = "refused-write"
VIOLATIONS = (RACE, DOUBLE, MISSING, REFUSED)
PENDING = "pending"
HALF_DONE = "half-done"
REDELIVERY = "redelivery"
SIDE = "bookkeeping"
STATUS = "status"
OTHER = "other-data"
SERVER_ERROR = "server-error"
# These stand in the place of a table.
ANSWERS = "answers"  # of the steps
LATER_ANSWERS = "later answers"  # of probes
MAX_SYMPTOMS = 3


class Difference(NamedTuple):
    """How a trial differs from the nearest fault-free one.

    tables      where it differs, in the application's names
    rows        (place, without a fault, in this trial), the most telling first
    amount      "more" or "less" if the first row counts something
    is_linked   some of it is the trial's for certain, and cannot be background work
    is_narrow   it is in one table, or only in values, so that an application that draws a random value could differ so without a fault
    lacks_rows  the first row counts added or removed rows, and the trial has none
    decided_by  the rule that found it (rules.py)
    grounds     why its places count, or do not (weights.py)
    guessed     the places at which only a name makes it a warning
    rests_on    ANSWERS or LATER_ANSWERS if the rows alone would not have shown it
    excess      (what racing requests did, what they do in sequence) where they did more, if one number says it
    """

    kind: str
    tables: tuple[str, ...]
    rows: list[tuple[str, str, str]]
    amount: str = ""
    is_linked: bool = True
    is_narrow: bool = False
    lacks_rows: bool = False
    decided_by: str = ""
    grounds: tuple[str, ...] = ()
    guessed: tuple[str, ...] = ()
    rests_on: str = ""
    excess: tuple[str, str] | None = None

    @property
    def name(self) -> str:
        """The name that `accept` takes. If it would be long, it leaves out which columns have other values."""
        tables = list(dict.fromkeys(map(generalize_name, self.tables)))
        if tuple(tables) != self.tables:  # the order of pseudonyms differs between runs
            tables.sort()
        if len(tables) > MAX_SYMPTOMS:
            tables = sorted(set(map(_remove_column, tables)))
        return f"{self.kind}: {', '.join(tables)}"

    def is_covered_by(self, name: str) -> bool:
        """Return True if the name of an accepted finding has all these tables. A bare table stands for other values in any column."""
        kind, _, tables = name.partition(": ")
        accepted = set(tables.split(", "))
        return kind == self.kind and all(_list_spellings(table) & accepted for table in self.tables)


def _list_spellings(table: str) -> set[str]:
    """Return how the name of an accepted finding may have a table: with or without its column, and for one user or for all."""
    spellings = {table, _remove_column(table)}
    return spellings | set(map(generalize_name, spellings))


def _remove_column(table: str) -> str:
    return table.partition(" (other ")[0]
