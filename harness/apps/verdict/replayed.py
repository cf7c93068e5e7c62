"""What differs for recorded requests, which are sent again from a restored state.

Nobody has named these requests, and one route can have several bugs in one table. So the tables of a violation say how they differ, as in
`basket_line (quantity changed less)`, or for other faults than a race which one hit whom, as in `payments (crash at api)`.
"""

from __future__ import annotations

from splitbrain.harness.apps.verdict.comparing import Comparison
from splitbrain.harness.apps.verdict.describing import select_named
from splitbrain.harness.apps.verdict.effects import ANSWERS, LATER_ANSWERS, SERVER_ERROR, Difference
from splitbrain.harness.apps.verdict.facts import Facts, Place, measure
from splitbrain.harness.apps.verdict.weights import Weights

__all__ = ["MEMORY_REASON", "SERVER_ERROR", "add_symptoms", "explain_uncompared", "remove_symptom"]
MEMORY_REASON = "the application may keep state in memory, which is not restored"
ROWS_WORDS = {"add": "rows", "update": "rows", "remove": "rows removed", "send": "sent"}


def add_symptoms(trial: Comparison, difference: Difference) -> Difference:
    """Return a violation with how each of its tables differs."""
    if trial.is_race:
        return _describe_race(trial, difference)
    first = trial.trial.injections[0]
    cause = f"{first.fault.partition('-')[0].replace('lost', 'loss')} at {first.point.sender}"
    return difference._replace(tables=tuple(f"{table} ({cause})" for table in difference.tables))


def remove_symptom(table: str) -> str:
    """Return a table of a difference without the words that say how it differs."""
    return table.rpartition(" (")[0] or table


def explain_uncompared(weights: Weights) -> str:
    """Return why none of a request's effects is compared, or "" if one is."""
    baseline = weights.baseline
    if any(request.shown and request.shown.is_read for reference in baseline.references for request in reference.requests.values()):
        return ""  # a read is judged by its answer, whatever it does to its session
    for place in (place for place in baseline.list_effects() if not place.is_job):  # a job is judged by its work
        if place.is_expiring and not place.matches(weights.declared):
            if weights.get_use(place).is_fetched_whole:
                return ""  # through the answers of those who read it
        elif not baseline.is_varying(place):
            return ""
    if varying := sorted({str(place) for place in (*baseline.list_unstable(), *baseline.list_masked())}):
        return f"none of its effects could be compared: {', '.join(varying)} differed between equal replays; {MEMORY_REASON}"
    return "none of its effects could be compared: all are ignored, follow the clock, expire unread, or are jobs without visible work"


def _describe_race(trial: Comparison, difference: Difference) -> Difference:
    if difference.rests_on and difference.tables in ((ANSWERS,), (LATER_ANSWERS,)):
        return difference
    facts = trial.facts
    usual = trial.whole.facts
    counted = trial.list_counted(usual)
    places = select_named([place for place in counted if not place.column or place.rows not in counted], facts, usual)
    tables = set()
    for table in difference.tables:
        symptoms = [_describe_place(place, facts, usual) for place in places if place.table == table]
        tables |= {f"{table} ({symptom})" for symptom in symptoms or ["other answers"]}
    # A row or a message that is missing is no lost update.
    counts_rows = any(str(place) == row[0] and place.action != "update" for row in difference.rows[:1] for place in places)
    amount = "" if counts_rows and difference.amount == "less" else difference.amount
    return difference._replace(tables=tuple(sorted(tables)), amount=amount)


def _describe_place(place: Place, facts: Facts, usual: Facts) -> str:
    actual, expected = measure(place, facts.get(place, ())), measure(place, usual.get(place, ()))
    if not place.column and actual == expected:
        return f"other {ROWS_WORDS[place.action]}"
    if not place.column:
        return f"{'more' if actual > expected else 'fewer'} {ROWS_WORDS[place.action]}"
    if place.action == "update" and actual != expected:
        return f"{place.column} changed {'more' if actual > expected else 'less'}"
    return f"other {place.column} added" if place.action == "add" else f"other {place.column}"
