"""Masks long numbers that are no amounts, such as those of cards, whatever their column is called.

A hash would weaken the verdict, which asks whether a number has changed more or less than without a fault. So a long number is replaced
by a stand-in with the same sign and the same rank in its column. Stand-ins do not add up as their numbers do; but a column whose numbers
are seen to add up holds amounts, and stays as it is.
"""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Iterable
from itertools import combinations_with_replacement
from typing import NamedTuple

from splitbrain.harness.apps.verdict.facts import FIRST_STAND_IN, STAND_IN_STEP
from splitbrain.harness.apps.verdict.roles import AMOUNT_COLUMN, SUM_COLUMN, has_name
from splitbrain.harness.store.trials import Change, Value

MIN_LONG = 100_000
LONG_NUMBER = re.compile(r"(?<![\w.])\d{6,}(?![\w>])")
MEASURE_COLUMN = re.compile(r"(^|_)(total|price|cents|count|length|size|bytes)$")
MAX_ADDENDS = 50  # of one row, since all their pairs are tried


class Column(NamedTuple):
    """A column of a table in a service."""

    source: str
    table: str
    name: str


class NumberMasker:
    """Masks the numbers of these changes, each of which is given with the name of its scenario."""

    def __init__(self, changes: Iterable[tuple[str, Change]]) -> None:
        sizes: dict[Column, set[float]] = defaultdict(set)
        steps: dict[tuple[Column, str, str], set[float]] = defaultdict(set)  # by which one row moves in one scenario
        for scenario, change in changes:
            for name, value in change.values.items():
                if isinstance(value, str) or not value:
                    continue
                column = Column(change.source, change.table, name)
                if abs(value) >= MIN_LONG:
                    sizes[column].add(abs(value))
                if change.action == "update":
                    steps[column, scenario, change.row].add(abs(value))
        summed = {column for (column, _, _), found in steps.items() if column in sizes and _has_sum(found)}
        self._ranks = {
            column: {size: rank for rank, size in enumerate(sorted(found), 1)}
            for column, found in sizes.items()
            if column not in summed and not _is_amount(column, found)
        }

    def mask_number(self, change: Change, name: str, value: float) -> Value:
        """Return the stand-in for a number of a change, or the number if it may be shown."""
        rank = self._ranks.get(Column(change.source, change.table, name), {}).get(abs(value))
        if rank is None:
            return value
        stand_in = FIRST_STAND_IN + rank * STAND_IN_STEP
        return stand_in if value > 0 else -stand_in


def _is_amount(column: Column, sizes: set[float]) -> bool:
    if has_name(AMOUNT_COLUMN, column.name) or has_name(MEASURE_COLUMN, column.name):
        return True
    # The second of two equal upserts has added to the new row.
    return has_name(SUM_COLUMN, column.name) and any(2 * size in sizes for size in sizes)


def _has_sum(steps: set[float]) -> bool:
    """Return True if one step is the sum of two others, or twice another."""
    addends = sorted(steps)[:MAX_ADDENDS]
    return any(round(one + other, 9) in steps for one, other in combinations_with_replacement(addends, 2))
