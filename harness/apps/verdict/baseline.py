"""The fault-free trials of a scenario, which are the references for the others, and what is masked in all of them.

A value is masked for its origin, never for its name. The tracker has masked the present time and the keys of new rows. Here, what
differs between two references of the same steps is taken to come from chance, a sequence or the clock, and background work is left out.
"""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Iterable, Sequence
from functools import cached_property
from itertools import combinations
from typing import NamedTuple

from splitbrain.harness.apps.verdict.facts import (
    ANY,
    DISTINCT,
    REFERENCE,
    TIME,
    Entry,
    Facts,
    Place,
    collect_facts,
    is_moved_time,
    list_different,
    measure,
    sum_numbers,
)
from splitbrain.harness.apps.verdict.shown import Variation
from splitbrain.harness.store.trials import Change, Observation, Outcome, Request, ScenarioRecord, TrialRecord

MAX_ORDERED_STEPS = 3  # more requests run in only one order, and must be identical


class Reference(NamedTuple):
    """A fault-free trial, with its requests by step and in their order, and its masked facts."""

    trial: TrialRecord
    observation: Observation
    requests: dict[str, Request]
    facts: Facts

    def has_only_successes(self) -> bool:
        """Return True if each of its requests succeeded."""
        return all(request.outcome == "ok" for request in self.requests.values())


class Baseline:
    """The references of one scenario."""

    def __init__(self, scenario: ScenarioRecord, trials: Sequence[TrialRecord], background: Iterable[Change]) -> None:
        self.scenario = scenario
        self.unmasked = list(_collect_references(trials))
        self.idle = set(collect_facts(background))
        self.idle.update(place for reference in self.unmasked if not reference.requests for place in reference.facts)
        self._caused = self._find_caused()
        self._masked: set[Place] = set()  # their values vary, so they are only counted
        self._dropped: set[Place] = set()  # even their number varies
        self._numbered: set[Place] = set()  # their values come from a sequence
        for one, other in combinations(self.unmasked, 2):
            if are_twins(one.trial, other.trial):
                self._learn_variation(one.facts, other.facts)
        self.references = [reference._replace(facts=self.mask(reference.facts)) for reference in self.unmasked]

    @cached_property
    def variation(self) -> Variation:
        """What varies in the answers of the references."""
        return Variation([(reference.trial, reference.observation) for reference in self.references])

    def mask(self, facts: Facts) -> Facts:
        """Return the facts that can be compared."""
        masked: Facts = {}
        for place, entries in facts.items():
            if not self._is_compared(place, entries):
                continue
            if place.is_job and not place.column:
                masked[place] = entries[:1]  # a job may be sent again, since its work is compared
            elif self.is_varying(place):
                masked[place] = [(row, ANY) for row, _ in entries]
            else:
                masked[place] = entries
            if place in self._numbered:  # the numbers of two invoices vary between trials, but must still differ from each other
                masked[place._replace(column=DISTINCT + place.column)] = [("", ANY)] * len(set(entries))
        return masked

    def is_varying(self, place: Place) -> bool:
        """Return True if the values at a place differ between equal trials, or between a recording and its replay."""
        return place in self._masked or f"{place.table}.{place.column}" in self.scenario.varying

    def accumulates(self, place: Place) -> bool:
        """Return True if two steps move a number further than any does alone, as they move an amount and not a state."""
        moved = [(len(reference.requests), abs(sum_numbers(reference.facts.get(place, ())))) for reference in self.references]
        alone = max((distance for steps, distance in moved if steps == 1), default=0)
        is_one_row = place.action == "update" or all(len(reference.facts.get(place, ())) <= 1 for reference in self.references)
        return is_one_row and any(distance > alone > 0 for _, distance in moved)

    def can_compare(self, trial: TrialRecord) -> bool:
        """Return True if the trial's requests have been run without faults in every order."""
        texts = {request.step: request.text for request in trial.requests}
        orders = {tuple(reference.requests) for reference in self.references if reference.requests.keys() == texts.keys()}
        if len(texts) > MAX_ORDERED_STEPS and len(set(texts.values())) == 1:
            return bool(orders)
        return len(orders) >= math.factorial(len(texts))

    def classify_outcomes(self, trial: TrialRecord) -> dict[str, Outcome]:
        """Return each step's outcome. A 2xx that it never got without a fault, such as a form with an error, promises nothing."""
        known = {(request.step, request.shape) for reference in self.references for request in reference.requests.values()}
        outcomes = {request.step: request.outcome for request in trial.requests}
        for request in trial.requests:
            if request.outcome == "ok" and (request.step, request.shape) not in known:
                outcomes[request.step] = "unsure"
        return outcomes

    def list_effects(self) -> set[Place]:
        """Return the places that a step changes when it runs alone."""
        idle = next((reference.facts for reference in self.references if not reference.requests), {})
        alone = (reference.facts for reference in self.references if len(reference.requests) == 1)
        return {place for facts in alone for place in facts if facts[place] != idle.get(place)}

    def list_unstable(self) -> list[Place]:
        """Return where rows or amounts cannot be compared: they vary, or both a request and background work change them."""
        unstable = self._find_varying_effects() | self._find_shared_with_background()
        whole_tables = {place for place in self._dropped | unstable if not place.column}
        listed = []
        for place in unstable:
            if place.column and place.rows in whole_tables:
                continue  # its table stands for it
            if not place.is_temporary and not place.matches(self.scenario.ignore):
                listed.append(place)
        return sorted(listed)

    def list_masked(self) -> list[Place]:
        """Return the columns whose values are only counted. A bug that also occurs without a fault would hide among them."""
        return sorted(place for place in self.list_effects() if self.is_varying(place) and not place.is_temporary)

    def _find_varying_effects(self) -> set[Place]:
        """Return the effects of requests in which a number of rows, or an amount, varies between equal trials."""
        amounts = {place for place in self._masked if any(measure(place, each.facts.get(place, ())) for each in self.unmasked)}
        return {place for place in self._dropped | amounts if place.is_linked or place in self._caused}

    def _find_shared_with_background(self) -> set[Place]:
        """Return the places that change without any request, in tables to which the requests write too."""
        messages = (message for reference in self.unmasked for message in reference.trial.messages)
        written = {table for message in messages if "background" not in message.traits for table in message.writes}
        changed = {place for reference in self.unmasked if reference.requests for place in reference.facts}
        # A change that is linked to its trial can be told from background work.
        return {place for place in self.idle & changed if not place.is_linked and place.table.lower() in written}

    def _find_caused(self) -> set[Place]:
        """A change that is not linked to its trial may be background work. It counts if requests repeat it, and idleness never does."""
        counts = Counter(place for reference in self.unmasked if reference.requests for place in reference.facts)
        return {place for place, count in counts.items() if count > 1 and self.idle.isdisjoint((place, place.rows))}

    def _learn_variation(self, earlier: Facts, later: Facts) -> None:
        for place in list_different(earlier, later):
            if not place.column or len(earlier.get(place, ())) != len(later.get(place, ())):
                self._dropped.add(place)
                continue
            self._masked.add(place)
            # A restore resets the sequences, so in a recording only chance or the clock makes a number grow.
            is_sequence = not self.scenario.routes and _has_grown(earlier[place], later[place])
            if place.action == "add" and (is_sequence or self._never_repeats(place)):
                self._numbered.add(place)

    def _never_repeats(self, place: Place) -> bool:
        """Return True if no two rows of the references have the same value in a column, as with the numbers of invoices."""
        usual = [reference.facts.get(place, []) for reference in self.unmasked]
        values = [value for entries in usual for _, value in entries]
        if any(str(value).startswith(TIME) for value in values):
            return False  # concurrent requests may read the same time
        return max(map(len, usual)) > 1 and len(set(values)) == len(values)

    def _is_compared(self, place: Place, entries: Sequence[Entry]) -> bool:
        if place in self._dropped or place.rows in self._dropped or place.matches(self.scenario.ignore):
            return False
        if self.is_varying(place) and is_moved_time(entries):
            return False  # it follows the clock, and within one second it would seem not to have moved
        if place.action == "send" and place.rows in self._caused:
            return True
        return place.is_linked or place in self._caused


def _collect_references(trials: Sequence[TrialRecord]) -> Iterable[Reference]:
    for trial in trials:
        observation = trial.deadline or trial.quiet  # while the run goes on, a trial may not have reached its deadline yet
        if not trial.injections and observation and observation.changes is not None:
            yield Reference(trial, observation, {request.step: request for request in trial.requests}, collect_facts(observation.changes))


def are_twins(one: TrialRecord, other: TrialRecord) -> bool:
    """Return True if two trials must have ended alike. A rate limit or a server error in one of them must not mask everything."""
    outcomes = [{request.step: request.outcome for request in trial.requests} for trial in (one, other)]
    return one.steps == other.steps and outcomes[0] == outcomes[1]


def _has_grown(earlier: Sequence[Entry], later: Sequence[Entry]) -> bool:
    """Return True if all values are whole numbers, and the later ones are higher."""
    texts = [str(value).removeprefix(REFERENCE) for _, value in (*earlier, *later)]
    if not all(text.isdecimal() for text in texts):
        return False
    numbers = list(map(int, texts))
    return max(numbers[: len(earlier)]) < min(numbers[len(earlier) :])
