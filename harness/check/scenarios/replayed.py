"""Compares the effects of recorded requests, which are sent again from a restored state.

Such trials have the same bytes and the same ids, so few fault-free ones are needed, and less is masked than in a scenario.

Nobody has named these requests, and one route can have several bugs in one table. So the tables of a violation say how they differ, as in
`basket_line (quantity changed less)`, or for other faults than a race which one hit whom, as in `payments (crash at api)`.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from splitbrain.harness.check.scenarios import roles
from splitbrain.harness.check.scenarios.comparing import list_own
from splitbrain.harness.check.scenarios.effects import HALF_DONE, OTHER, RACE, SIDE, STATUS, VIOLATIONS, Difference, Effects
from splitbrain.harness.check.scenarios.facts import ANY, Facts, Place, collect_facts, measure
from splitbrain.harness.store.trials import Change, Observation, ScenarioRecord, TrialRecord

SERVER_ERROR = "server-error"  # a warning
MEMORY_REASON = "the application may keep state in memory, which is not restored"
ROWS_WORDS = {"add": "rows", "update": "rows", "remove": "rows removed", "send": "sent"}


class ReplayedEffects(Effects):
    """The fault-free effects of a recorded request, or of a pair."""

    def __init__(self, scenario: ScenarioRecord, trials: Sequence[TrialRecord], background: Iterable[Change]) -> None:
        self._varying = set(scenario.varying)
        super().__init__(scenario, trials, background)

    def find_difference(self, trial: TrialRecord, observation: Observation) -> Difference | None:
        difference = self._classify(trial, observation)
        if not (difference and difference.kind in VIOLATIONS and trial.injections and observation.changes is not None):
            return difference
        if (first := trial.injections[0]).fault == "race":
            return self._describe_race(trial, observation.changes, difference)
        cause = f"{first.fault.partition('-')[0].replace('lost', 'loss')} at {first.point.sender}"
        return difference._replace(tables=tuple(f"{table} ({cause})" for table in difference.tables))

    def explain_uncompared(self) -> str:
        """Return why none of a request's effects on the application's own data is compared, or "" if one is."""
        varying = set(self.unstable)
        alone = [reference for reference in self._references if len(reference.requests) == 1]
        for place in (place for reference in alone for place in reference.facts if not place.is_side):
            if place not in self._masked and str(place) not in self._varying:
                return ""
            varying.add(str(place))
        if not varying:
            return "none of its effects could be compared: all are ignored, or taken for bookkeeping"
        return f"none of its effects could be compared: {', '.join(sorted(varying))} differed between equal replays; {MEMORY_REASON}"

    def _describe_race(self, trial: TrialRecord, changes: list[Change], difference: Difference) -> Difference:
        """Return the difference with how each of its tables differs from the nearest serial order."""
        facts = self._mask(collect_facts(changes))
        orders = (each.facts for each in self._references if each.requests.keys() == set(trial.steps))
        usual = min(orders, key=lambda each: len(list_own(facts, each)))
        places = list_own(facts, usual)
        places = [place for place in places if not place.column or place.rows not in places]
        tables = {
            f"{table} ({how})"
            for table in difference.tables
            for how in [_describe_place(each, facts, usual) for each in places if each.table == table] or ["other answers"]
        }
        # A row or a message that is missing is no lost update.
        is_counted = any(str(place) == row[0] and place.action != "update" for row in difference.rows[:1] for place in places)
        return difference._replace(
            tables=tuple(sorted(tables)), amount="" if is_counted and difference.amount == "less" else difference.amount
        )

    def _classify(self, trial: TrialRecord, observation: Observation) -> Difference | None:
        difference = super().find_difference(trial, observation)
        if not trial.injections or observation.changes is None or not self.can_compare(trial):
            return difference
        if difference and difference.kind in VIOLATIONS:
            return difference._replace(kind=OTHER) if self._may_differ_in_ids(trial, observation.changes) else difference
        if trial.injections[0].fault != "race":
            return difference
        if difference and difference.kind == HALF_DONE and (undone := self._list_undone(trial, observation.changes)):
            return difference._replace(kind=RACE, rows=sorted(difference.rows, key=lambda row: row[0] not in undone), amount="")
        if difference is None or difference.kind in (SIDE, STATUS):
            return self._find_server_error(trial) or difference
        return difference

    def _list_undone(self, trial: TrialRecord, changes: list[Change]) -> list[str]:
        """Return the places at which a success has left nothing, although it does in every order, and no request of the race failed."""
        succeeded = {step for step, outcome in self.classify_outcomes(trial).items() if outcome == "ok"}
        if not succeeded or any(not each.shape or each.shape.startswith("5") for each in trial.requests):
            return []
        facts, usual = self._mask(collect_facts(changes)), [each.facts for each in self._references if succeeded <= each.requests.keys()]
        places = (place for place in usual[0] if not (place.is_side or place.is_queue or place in facts))
        return [str(place) for place in places if all(place in each for each in usual)]

    def _may_differ_in_ids(self, trial: TrialRecord, changes: list[Change]) -> bool:
        """Return True if the only difference is in values of new rows that may be made from their ids.

        A rollback skips an id, and a race may swap two. A slug or an invoice's number then has a value that it has in no reference.
        """
        facts = self._mask(collect_facts(changes))
        whole = [each.facts for each in self._references if each.requests.keys() == set(trial.steps)]

        def is_new(place: Place, reference: Facts) -> bool:
            is_amount = any(roles.has_name(each, place.column) for each in (roles.AMOUNT_COLUMN, roles.SUM_COLUMN, roles.STATE_COLUMN))
            if place.action != "add" or not place.column or is_amount or len(facts.get(place, ())) != len(reference.get(place, ())):
                return False
            known = {entry for each in whole for entry in each.get(place, ())}
            return not known.issuperset(facts[place]) and len(set(facts[place])) >= len(set(reference[place]))

        return any((own := list_own(facts, each)) and all(is_new(place, each) for place in own) for each in whole)

    def _find_server_error(self, trial: TrialRecord) -> Difference | None:
        """Return the 5xx of a race that its request never gets in turn."""
        for request in (each for each in trial.requests if each.answer.startswith("5")):
            usual = [each.requests[request.step].answer for each in self._references if request.step in each.requests]
            if not any(answer.startswith("5") for answer in usual):
                return Difference(SERVER_ERROR, ("answers",), [(request.text, " or ".join(dict.fromkeys(usual)), request.answer)])
        return None

    def _mask(self, facts: Facts) -> Facts:
        return {
            place: [(row, ANY) for row, _ in entries] if f"{place.table}.{place.column}" in self._varying else entries
            for place, entries in super()._mask(facts).items()
        }


def remove_symptom(table: str) -> str:
    """Return a table of a difference without the words that say how it differs."""
    return table.rpartition(" (")[0] or table


def _describe_place(place: Place, facts: Facts, usual: Facts) -> str:
    actual, expected = (measure(place, each.get(place, ())) for each in (facts, usual))
    if not place.column:
        return f"{'other' if actual == expected else 'more' if actual > expected else 'fewer'} {ROWS_WORDS[place.action]}"
    if place.action == "update" and actual != expected:
        return f"{place.column} changed {'more' if actual > expected else 'less'}"
    return f"other {place.column}" + " added" * (place.action == "add")
