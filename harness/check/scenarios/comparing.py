"""Compares the facts of two trials: where they differ, what is too much or lacking, and what only records a failure or waits in a queue."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Sequence

from splitbrain.harness.check.scenarios import roles
from splitbrain.harness.check.scenarios.facts import ANY, Facts, Place, measure


def list_different(facts: Facts, reference: Facts) -> list[Place]:
    """Return the places at which two trials differ."""
    return sorted(place for place in facts.keys() | reference.keys() if facts.get(place) != reference.get(place))


def list_own(facts: Facts, reference: Facts) -> list[Place]:
    """Return the places of the application's own data at which two trials differ."""
    return [place for place in list_different(facts, reference) if not place.is_side]


def subtract(place: Place, facts: Facts, other: Facts) -> Counter[object]:
    """Return what `facts` has at a place beyond `other`. The differences of a number are subtracted for each row."""
    totals: dict[object, float] = {}
    for sign, entries in ((1, facts.get(place, ())), (-1, other.get(place, ()))):
        for row, value in entries:
            key, amount = (row, value) if place.action == "update" and not isinstance(value, str) else ((row, value), 1)
            totals[key] = round(totals.get(key, 0) + sign * amount, 9)
    return Counter({(key, total): 1 for key, total in totals.items() if total > 0 or (total and isinstance(key, str))})


def is_queue(place: Place, *trials: Facts) -> bool:
    """Return True if a place is in a table that is named like a queue, unless its rows have titles or the like."""
    columns = (each.column for facts in trials for each in facts if each.table == place.table)
    return place.is_queue and not any(map(roles.TODO_COLUMN.fullmatch, columns))


def is_excess(place: Place, facts: Facts, references: Sequence[Facts]) -> bool:
    """Return True if more happened at a place than in any reference, although some had an effect there."""
    if is_queue(place, facts) or roles.has_name(roles.STATE_COLUMN, place.column):  # a state that is stored as a number is no amount
        return False
    if place.action == "add" and roles.has_name(roles.SUM_COLUMN, place.column):  # an upsert, whose second run has added to the new row
        sums = [sum(value for _, value in each.get(place, ()) if not isinstance(value, str)) for each in (facts, *references)]
        return 0 < 2 * max(sums[1:]) == sums[0] and len(facts[place]) <= max(len(each.get(place, ())) for each in references)
    most = max(measure(place, each.get(place, ())) for each in references)
    return 0 < most < measure(place, facts.get(place, ())) - _count_failed_rows(place, facts, references)


def _count_failed_rows(rows: Place, facts: Facts, references: Sequence[Facts]) -> int:
    """Return how many added rows may record an attempt that failed. What a state means that is stored as a number is unknown."""
    counts = [0]
    for place in (each for each in facts if each.rows == rows and each.column and each.action == "add"):
        new = _list_new_values(place, facts, references)
        is_state = roles.has_name(roles.STATE_COLUMN, place.column)
        has_failed = (bool(roles.FAILURE.search(each) or roles.RETRY.search(each)) if isinstance(each, str) else is_state for each in new)
        counts.append(len(new) if roles.has_name(roles.UNDONE_COLUMN, place.column) else sum(has_failed))
    return max(counts)


def _list_new_values(place: Place, facts: Facts, references: Sequence[Facts]) -> list[str | float]:
    usual = {value for each in references for _, value in each.get(place, ())}
    return [value for _, value in facts.get(place, ()) if value not in usual]


def records(words: re.Pattern[str], facts: Facts, reference: Facts) -> bool:
    """Return True if a trial has one of the words where the reference has not: as a value, or in the name of a table with new rows."""
    places = [place for place in list_own(facts, reference) if place.action != "send"]
    texts = [place.table for place in places if place.action == "add" and place.rows not in reference]
    texts += [str(value) for place in places for value in _list_new_values(place, facts, [reference])]
    return any(words.search(text) for text in texts if not text.startswith(("<masked", "the row of")))


def is_lacking(place: Place, facts: Facts, reference: Facts) -> bool:
    """Return True if something of the reference is not there. Of a job that is, only its end can be: a state, a flag or a time."""
    if place not in reference or roles.has_name(roles.VERSION_COLUMN, place.column):
        return False
    if place.column and is_queue(place, facts, reference) and not roles.has_name(roles.STATE_COLUMN, place.column):
        return any(each not in facts.get(place, ()) for each in reference[place] if each[1] in (ANY, "true", "false"))
    return bool(subtract(place, reference, facts))


def is_queued(facts: Facts, reference: Facts) -> bool:
    """Return True if a queue has all the jobs of the reference, and more or in another state."""
    places = (each.rows for each in list_different(facts, reference) if each.action == "add" and is_queue(each, facts, reference))
    return any(len(facts.get(rows, ())) >= max(1, len(reference.get(rows, ()))) for rows in places)
