"""Says how a trial differs, once a rule has decided what that means: in rows, in the statuses of its answers, or in their values."""

from __future__ import annotations

from collections.abc import Sequence

from splitbrain.harness.apps.verdict.comparing import Comparison
from splitbrain.harness.apps.verdict.effects import ANSWERS, LATER_ANSWERS, RACE, REDELIVERY, REFUSED, Difference
from splitbrain.harness.apps.verdict.facts import DISTINCT, Facts, Place, format_both, format_fact, is_date_or_reference, measure
from splitbrain.harness.apps.verdict.shown import Mismatch
from splitbrain.harness.apps.verdict.signs import list_effects
from splitbrain.harness.core.util.formatting import format_count, format_times

MAX_ROWS = 8
MAX_PATH_ELEMENTS = 3
ORDER = ("update", "add", "remove", "send")  # a stock or a balance says most


def describe_rows(trial: Comparison, kind: str, usual: Facts, first: Sequence[Place] = ()) -> Difference:
    """Return a difference from a reference. `first` are the places that the rule has found."""
    facts = trial.facts
    places = _list_described(trial, kind, usual, first)
    if not places:
        return Difference(kind, (ANSWERS,), [], is_linked=False, is_narrow=True)
    named = select_named(places, facts, usual)
    sizes = {place: (measure(place, usual.get(place, ())), measure(place, facts.get(place, ()))) for place in places}

    def rank(place: Place) -> tuple[int, ...]:
        """Put first what the finding is named after, then what the rule has found, then what differs in size."""
        expected, actual = sizes[place]
        return place not in named, place not in first, expected == actual, ORDER.index(place.action)

    places.sort(key=rank)
    tables = tuple(sorted({place.table for place in named}))
    rows = [(str(place), *format_both(place, usual.get(place, ()), facts.get(place, ()))) for place in places]
    grounds = {place: trial.weigh(place, usual) for place in places}
    top = places[0]
    decisive = [place for place in places if place in named and place in first] or [top]
    return Difference(
        kind,
        tables,
        [*rows[:1], *_format_mismatches(trial.later_mismatches[:1]), *rows[1:]][:MAX_ROWS],
        amount=_compare_sizes(*sizes[top]),
        is_linked=any(place.is_linked for place in places),
        is_narrow=all(place.action != "send" and (place.column or len(tables) == 1) for place in named),
        lacks_rows=top.action != "send" and not top.column and not facts.get(top),
        grounds=tuple(dict.fromkeys(ground.name for ground in grounds.values())),
        rests_on=LATER_ANSWERS if trial.later_mismatches else "",
        excess=describe_excess(decisive, facts, usual) if kind == RACE else None,
    )


def describe_excess(places: Sequence[Place], facts: Facts, usual: Facts) -> tuple[str, str] | None:
    """Return (`added 2 rows to orders`, `add 1`) for a place at which a trial did more than usual. Counts come before columns."""
    for place in sorted(places, key=lambda place: bool(place.column)):
        actual, expected = facts.get(place, ()), usual.get(place, ())
        if measure(place, actual) <= measure(place, expected):
            continue
        if not place.column:
            return _describe_counts(place, len(actual), len(expected))
        if place.action == "update" and len(actual) == len(expected) == 1 and measure(place, expected):
            return f"changed {place} by {format_fact(place, actual)}", f"change it by {format_fact(place, expected)}"
    return None


def _describe_counts(place: Place, actual: int, expected: int) -> tuple[str, str]:
    if place.action == "send":
        return f"caused {place} {format_times(actual)}", f"cause it {format_times(expected)}" if expected else "do not"
    if place.action == "add":
        return f"added {format_count(actual, 'row')} to {place}", f"add {expected or 'none'}"
    return f"removed {format_count(actual, 'row')} from {place}", f"remove {expected or 'none'}"


def _list_described(trial: Comparison, kind: str, usual: Facts, first: Sequence[Place]) -> list[Place]:
    """Return the places that a difference shows: those that the rule has found, and for most kinds all others that differ."""
    places = list(first)
    if kind not in (REDELIVERY, REFUSED):
        different = trial.list_counted(usual) or trial.list_different(usual)
        places += [place for place in different if place not in first]
    return remove_implied(places)


def describe_statuses(trial: Comparison, kind: str, amount: str = "") -> Difference:
    """Return the difference of a race whose data is that of a serial order, but whose statuses are not."""
    rows = []
    for request in trial.trial.requests:
        usual = trial.list_serial()[0].requests[request.step]
        if usual.answer != request.answer:
            rows.append((request.step, usual.answer, request.answer))
        elif usual.shape != request.shape:
            rows.append((request.step, usual.shape, request.shape))
    effects = select_named(list_effects(trial), trial.facts, {})
    amounts = [place for place in effects if place.column and measure(place, trial.facts[place])]
    for place in (amounts or effects)[:1]:
        text = format_fact(place, trial.facts[place])
        rows.append((str(place), text, text))
    return Difference(kind, tuple(sorted({place.table for place in effects})) or (ANSWERS,), rows, amount)


def describe_mismatches(kind: str, whose: str, mismatches: Sequence[Mismatch]) -> Difference:
    """Return a difference in the values of answers. `whose` is ANSWERS or LATER_ANSWERS."""
    return Difference(kind, (whose,), _format_mismatches(mismatches[:MAX_ROWS]), is_narrow=True, rests_on=whose)


def remove_implied(places: Sequence[Place]) -> list[Place]:
    """If the number of rows differs, so does each of their columns, and the number of ids by which other tables refer to them."""
    rest = [place for place in places if not place.column or place.rows not in places]
    if all(place.column for place in rest):
        return rest
    return [place for place in rest if not place.column.startswith(DISTINCT) or not place.column.lower().endswith("id")]


def select_named(places: Sequence[Place], facts: Facts, usual: Facts) -> list[Place]:
    """Return the places that a finding is named after.

    Logs, dates and references are named only if nothing else differs. So a name, and with it a line of `accept`, does not depend on
    whether the tests happen to read a log.
    """

    def is_secondary(place: Place) -> bool:
        values = [value for _, value in (*facts.get(place, ()), *usual.get(place, ()))]
        return place.is_side or all(map(is_date_or_reference, values))

    return [place for place in places if not is_secondary(place)] or list(places)


def _compare_sizes(expected: float, actual: float) -> str:
    if actual == expected:
        return ""
    return "less" if actual < expected else "more"


def _format_mismatches(mismatches: Sequence[Mismatch]) -> list[tuple[str, str, str]]:
    rows = []
    for mismatch in mismatches:
        path = " > ".join(mismatch.path.split(" > ")[-MAX_PATH_ELEMENTS:])
        rows.append((f"{path} in the answer to {mismatch.route}", mismatch.usual, mismatch.actual))
    return rows
