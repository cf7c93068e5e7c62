"""The longer conditions of the rules: what is too much or lacking, and what only records a failure or waits in a queue."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Sequence
from itertools import combinations

from splitbrain.harness.apps.verdict import roles
from splitbrain.harness.apps.verdict.comparing import Comparison
from splitbrain.harness.apps.verdict.facts import ANY, Entry, Facts, Place, is_date_or_reference, list_different, measure, sum_numbers
from splitbrain.harness.apps.verdict.patterns import count_deliveries
from splitbrain.harness.store.trials import Message, Value, normalize_table

MAX_SKIPPED_IDS = 33  # by a rollback, or by PostgreSQL's recovery
MIN_RANKED = 100_000  # of such a number only the rank is stored (scenarios/long_numbers.py)


def subtract(place: Place, facts: Facts, other: Facts) -> Counter[object]:
    """Return what `facts` has at a place beyond `other`. The differences of a number are subtracted for each row."""
    totals: dict[object, float] = {}
    for sign, entries in ((1, facts.get(place, ())), (-1, other.get(place, ()))):
        for row, value in entries:
            if place.action == "update" and not isinstance(value, str):
                totals[row] = round(totals.get(row, 0) + sign * value, 9)
            else:
                totals[row, value] = totals.get((row, value), 0) + sign
    return Counter({(key, total): 1 for key, total in totals.items() if total > 0 or (total and isinstance(key, str))})


def is_excess(trial: Comparison, place: Place) -> bool:
    """Return True if more happened at a place than in any reference. A state is no amount, even as a number."""
    return goes_further(trial, place) and not (place.column and trial.weights.may_be_state(place))


def goes_further(trial: Comparison, place: Place) -> bool:
    """Return True if a place has more rows or messages, or its number has moved further, than in any reference that had an effect there."""
    if place.action == "add" and place.column:
        is_more = _is_added_twice(trial, place)
    else:
        most = max(measure(place, reference.facts.get(place, ())) for reference in trial.possible)
        actual = measure(place, trial.facts.get(place, ()))
        is_more = 0 < most < actual and most < actual - count_failed_rows(trial, place)
    return is_more and not trial.is_in_queue(place)


def _is_added_twice(trial: Comparison, place: Place) -> bool:
    """Return True for an upsert whose second run has added to the new row."""
    entries = trial.facts.get(place, [])
    possible = [reference.facts.get(place, []) for reference in trial.possible]
    has_more_rows = len(entries) > max(map(len, possible))
    return 0 < 2 * max(map(sum_numbers, possible)) == sum_numbers(entries) and not has_more_rows


def count_failed_rows(trial: Comparison, rows: Place) -> int:
    """Return how many added rows may record an attempt that failed, since one of their columns has a value that no success has."""
    columns = (place for place in trial.facts if place.rows == rows and place.column and place.action == "add")
    return max((_count_failure_marks(trial, place) for place in columns), default=0)


def _count_failure_marks(trial: Comparison, place: Place) -> int:
    new = list_new_values(place, trial.facts, [reference.facts for reference in trial.possible])
    if not new:
        return 0
    may_have_failed = not trial.is_race or set(trial.outcomes.values()) != {"ok"}
    if may_have_failed and _marks_successes(trial, place):
        return len(new)
    if place.matches(trial.weights.declared):
        return 0
    if not trial.is_race and trial.weights.is_singled_out(place):
        return _count_before_success(trial, place, new)
    suggestive = [value for value in new if _suggests_failure(place, value)]
    return len(suggestive) if trial.weights.believes_name(place, bool(suggestive)) else 0


def _marks_successes(trial: Comparison, place: Place) -> bool:
    """Return True if all successes agree in a column: several have the same text, or statements filter on it and they leave it alike."""
    usual = [reference.facts.get(place, []) for reference in trial.baseline.references]
    values = {value for entries in usual for _, value in entries}
    is_filtered = place.base_column in trial.weights.get_use(place).filtered
    if not values:
        return is_filtered  # as on the time at which a row was deleted
    is_constant = max(map(len, usual)) > 1 and len(values) == 1
    return is_constant and (is_filtered or isinstance(values.pop(), str))


def _count_before_success(trial: Comparison, place: Place, new: Sequence[Value]) -> int:
    """A failed attempt comes before the row with the usual value. A copy, whose number or slug must differ, comes after it."""
    rows = (change for change in trial.changes if (change.source, change.table, change.action) == (place.source, place.table, "add"))
    values = [change.values.get(place.column) for change in rows]
    return next((position for position, value in enumerate(values) if value not in new), 0)


def _suggests_failure(place: Place, value: Value) -> bool:
    if roles.has_name(roles.UNDONE_COLUMN, place.column):
        return True
    if isinstance(value, str):
        return roles.says(roles.FAILURE, value) or roles.says(roles.RETRY, value)
    return roles.has_name(roles.STATE_COLUMN, place.column)  # what such a number means is unknown


def list_new_values(place: Place, facts: Facts, references: Sequence[Facts]) -> list[Value]:
    """Return the values at a place that no reference has there."""
    usual = {value for reference in references for _, value in reference.get(place, ())}
    return [value for _, value in facts.get(place, ()) if value not in usual]


def list_places_with(words: re.Pattern[str], trial: Comparison) -> list[Place]:
    """Return where the trial has one of the words unread, and its nearest reference has not: as a value, or as a new row's table."""
    usual = trial.nearest.facts
    found = []
    for place in (place for place in trial.counted if place.action != "send"):
        texts = [str(value) for value in list_new_values(place, trial.facts, [usual])]
        if place.action == "add" and not place.column and place not in usual:
            texts.append(place.table)
        has_word = any(roles.says(words, text) for text in texts if not text.startswith(("<masked", "the row of")))
        if trial.weights.believes_name(place, has_word):
            found.append(place)
    return found


def is_lacking(trial: Comparison, place: Place) -> bool:
    """Return True if something of the nearest reference is not there. Of a job that is, only its end can be: a state, a flag or a time."""
    facts = trial.facts
    usual = trial.nearest.facts
    if place not in usual:
        return False
    if trial.weights.believes_name(place, roles.has_name(roles.VERSION_COLUMN, place.column)):
        return False
    if place.column and trial.is_in_queue(place) and not _is_state_of_job(trial, place):
        return any(entry not in facts.get(place, ()) for entry in usual[place] if entry[1] in (ANY, "true", "false"))
    return bool(subtract(place, usual, facts))


def _is_state_of_job(trial: Comparison, place: Place) -> bool:
    """A worker finds its jobs by a text. Here a name can only make the verdict wait for a job, and never accuses or excuses."""
    is_text = all(isinstance(value, str) and not is_date_or_reference(value) for _, value in trial.nearest.facts[place])
    is_filtered = place.base_column in trial.weights.get_use(place).filtered
    return (is_text and is_filtered) or roles.has_name(roles.STATE_COLUMN, place.column)


def is_still_queued(trial: Comparison) -> bool:
    """Return True if a queue has all the jobs of the nearest reference, and more or in another state."""
    facts = trial.facts
    usual = trial.nearest.facts
    for place in trial.list_different(usual):
        has_all_rows = len(facts.get(place.rows, ())) >= max(1, len(usual.get(place.rows, ())))
        if place.action == "add" and has_all_rows and trial.weights.is_queue(place, facts, usual):
            return True
    # Most jobs hold only a short id, which does not link them to their trial, and are deleted when they are done.
    for place, rows in trial.unmasked.items():
        if place.column or place.is_temporary or place in trial.baseline.idle or roles.says(roles.FAILURE, place.table):
            continue
        has_more_rows = all(len(reference.facts.get(place, ())) < len(rows) for reference in trial.baseline.unmasked)
        if place.action == "add" and has_more_rows and trial.weights.is_queue(place, trial.unmasked):
            return True
    return False


def has_other_outcome(trial: Comparison, place: Place) -> bool:
    """Return True if the application has written a state of its own choice after the fault, in the place of the usual one.

    A row that is merely stuck in an earlier state also has an unusual one, but its table was written less often than without a fault.
    """
    hit = next((message for message in trial.trial.messages if message.fault), None)
    usual_count = _count_usual_writes(trial, place)
    if place not in trial.nearest.facts or hit is None or usual_count is None:
        return False
    writes = _list_writes(trial.trial.messages, place)
    if len(writes) < usual_count or all(message.at_s <= hit.at_s for message in writes):
        return False
    new = list_new_values(place, trial.facts, [reference.facts for reference in trial.baseline.references])
    if any(isinstance(value, str) for value in new):
        return any(isinstance(value, str) and not is_date_or_reference(value) for value in new)
    # A number may instead be an amount, to which a repeated write has added again.
    was_repeated = len(writes) > usual_count or _writes_to(hit, place)
    return bool(new) and not was_repeated and trial.weights.may_be_state(place)


def _count_usual_writes(trial: Comparison, place: Place) -> int | None:
    """Return how often a serial order writes to a table at least, or None if no messages were kept."""
    traces = (order.trial.messages for order in trial.list_serial() if order.trial.messages)
    return min((len(_list_writes(trace, place)) for trace in traces), default=None)


def _list_writes(messages: Sequence[Message], place: Place) -> list[Message]:
    return [message for message in messages if count_deliveries(message) and _writes_to(message, place)]


def _writes_to(message: Message, place: Place) -> bool:
    return normalize_table(place.table) in map(normalize_table, message.writes)


def list_refused_writes(trial: Comparison, without: Facts) -> list[Place]:
    """Return what a refused step wrote, if its success writes the same. A row that records the refusal has other values."""
    extra = {place: subtract(place, trial.facts, without) for place in trial.list_counted(without)}
    for success in trial.baseline.references:
        if [trial.outcomes.get(step) for step in success.requests] != ["refused"] or not success.has_only_successes():
            continue
        wanted = {place: subtract(place, success.facts, {}) for place in extra}
        other_rows = {place.rows for place in extra if extra[place] != wanted[place] and place.action != "update"}
        if same := [place for place in extra if extra[place] and extra[place] == wanted[place] and place.rows not in other_rows]:
            return same
    return []


def list_effects(trial: Comparison) -> list[Place]:
    """Return the places of the trial's changes at which a loss would count."""
    return [place for place in trial.facts if trial.weigh(place, trial.facts).counts]


def list_amounts(trial: Comparison) -> list[Place]:
    """Return the numbers that a trial has moved, if it has only updated rows."""
    effects = list_effects(trial)
    if any(place.action != "update" for place in effects):
        return []
    return [place for place in effects if measure(place, trial.facts[place])]


def is_flag(trial: Comparison, place: Place) -> bool:
    """Return True if a number is named like a state or a flag, and nothing speaks against that guess."""
    return trial.weights.believes_name(place, roles.is_state_change(place.column, (step for _, step in trial.facts[place])))


def have_different_effects(trial: Comparison) -> bool:
    """Return True if two of the steps write different rows when each runs alone."""
    alone = {step: reference.facts for reference in trial.possible if len(reference.requests) == 1 for step in reference.requests}
    pairs = combinations(alone.values(), 2)
    return any(place.action != "send" for one, other in pairs for place in _list_counted_between(trial, one, other))


def is_as_after_successes(trial: Comparison) -> bool:
    """Return True if the data is that of an order in which the later requests succeeded and had their effect, as with an upsert."""
    alone = {step: reference.facts for reference in trial.possible if len(reference.requests) == 1 for step in reference.requests}
    orders = (order for order in trial.list_serial() if order.has_only_successes() and not trial.list_counted(order.facts))
    return any(trial.list_counted(alone.get(order.trial.steps[0], trial.facts)) for order in orders)


def _list_counted_between(trial: Comparison, one: Facts, other: Facts) -> list[Place]:
    return [place for place in list_different(one, other) if trial.weights.weigh(place, one, other, False, trial.probed).counts]


def may_be_made_from_ids(trial: Comparison, place: Place, usual: Facts) -> bool:
    """Return True if new rows have values that no serial order has, and no fewer different ones: a slug, or an invoice's number."""
    entries = trial.facts.get(place, [])
    if place.action != "add" or not place.column or len(entries) != len(usual.get(place, ())):
        return False
    known = {entry for order in trial.list_serial() for entry in order.facts.get(place, ())}
    if known.issuperset(entries) or len(set(entries)) < len(set(usual[place])):
        return False
    usual_count = _count_usual_writes(trial, place)
    if usual_count and trial.trial.messages and len(_list_writes(trial.trial.messages, place)) < usual_count:
        return False  # the row is stuck in an earlier state
    numbers, usual_numbers = _list_numbers(entries), _list_numbers(usual[place])
    if len(numbers) != len(usual_numbers) or _is_added_twice(trial, place):
        return False
    return all(map(_may_have_skipped, usual_numbers, numbers))


def _list_numbers(entries: Sequence[Entry]) -> list[float]:
    return sorted(value for _, value in entries if not isinstance(value, str))


def _may_have_skipped(usual: float, actual: float) -> bool:
    """Return True if a sequence may have given the second number in the place of the first. An amount need not be a little higher."""
    if not isinstance(actual, int) or actual < usual:
        return False
    return actual - usual <= MAX_SKIPPED_IDS or usual >= MIN_RANKED
