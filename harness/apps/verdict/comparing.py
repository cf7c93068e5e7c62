"""Puts one trial beside the references of its scenario: which of them could explain it, and where it differs from them."""

from __future__ import annotations

from collections.abc import Sequence
from functools import cached_property

from msgspec.structs import replace

from splitbrain.harness.apps.verdict.baseline import Reference
from splitbrain.harness.apps.verdict.facts import ANY, DISTINCT, Facts, Place, collect_facts, list_different, measure
from splitbrain.harness.apps.verdict.shown import Ids, Mismatch, list_comparable, relate_ids
from splitbrain.harness.apps.verdict.weights import EXPIRES, READ, Ground, Probed, Weights
from splitbrain.harness.store.trials import Change, Observation, Outcome, Request, Shown, TrialRecord

Order = tuple[str, ...]


class Comparison:
    """A trial whose changes were observed, and whose requests have run in every order.

    possible  the references that have no other steps than the trial
    fitting   those among them whose answers the trial's allow: a request that was refused or failed may count as not sent
    closest   the fitting ones whose rows differ least from the trial's; only their answers and probes are compared
    wanted    the orders that must run once more without a fault before answers or probes can be compared
    """

    def __init__(self, weights: Weights, trial: TrialRecord, observation: Observation, probed: Probed | None = None) -> None:
        self.weights, self.baseline, self.trial, self.observation = weights, weights.baseline, trial, observation
        self.changes = observation.changes or []
        self.is_recorded = bool(self.baseline.scenario.routes)
        self.is_race = bool(trial.injections) and trial.injections[0].fault == "race"
        self.outcomes = self.baseline.classify_outcomes(trial)
        self.unmasked = collect_facts(self.changes)
        self.facts = self.baseline.mask(self.unmasked)
        self.possible = [reference for reference in self.baseline.references if reference.requests.keys() <= self.outcomes.keys()]
        self._hide_moved_ids()
        self.fitting = [reference for reference in self.possible if self._fits(reference)]
        self.closest = self._find_closest()
        self.wanted: list[Order] = []
        self.probed = probed or Probed()
        self.later_mismatches = self._compare_probes()

    @cached_property
    def nearest(self) -> Reference:
        """The reference that best explains the trial. Of equally near ones, that in which most steps ran."""

        def rank(reference: Reference) -> tuple[int, bool, int]:
            return len(self.list_counted(reference.facts)), bool(self.list_different(reference.facts)), -len(reference.requests)

        return min(self.fitting or self.possible, key=rank)

    @cached_property
    def whole(self) -> Reference:
        """The nearest reference in which all steps ran."""
        return min(self.list_serial(), key=lambda reference: len(self.list_counted(reference.facts)))

    @cached_property
    def counted(self) -> list[Place]:
        """Where the trial differs from the nearest reference in a way that counts."""
        return self.list_counted(self.nearest.facts)

    def may_show_more(self) -> bool:
        """Return True if anything that is stored may differ from every closest reference, even a key that expires."""
        if any(place.is_expiring and self.baseline.is_varying(place) for place in self.facts):
            return True
        return all(self.facts != reference.facts for reference in self.closest)

    def list_serial(self) -> list[Reference]:
        """Return the references in which all steps ran."""
        return [reference for reference in self.possible if reference.requests.keys() == self.outcomes.keys()]

    def list_different(self, usual: Facts) -> list[Place]:
        """Return where the trial differs from a reference, except in keys that expire."""
        return [place for place in list_different(self.facts, usual) if not place.is_expiring or self.weigh(place, usual) is not EXPIRES]

    def list_counted(self, usual: Facts) -> list[Place]:
        """Return where the trial differs from a reference in a way that counts."""
        return [place for place in list_different(self.facts, usual) if self.weigh(place, usual).counts]

    def weigh(self, place: Place, usual: Facts) -> Ground:
        """Return why a difference from a reference counts, or does not."""
        return self.weights.weigh(place, self.facts, usual, self.is_race, self.probed)

    def is_in_queue(self, place: Place) -> bool:
        """Return True if a place is in a queue, whose jobs are judged by their work. A number that is read in an older row is no job."""
        usual = self.nearest.facts
        if place.action == "update" and measure(place, usual.get(place, ())) and self.weigh(place, usual) is READ:
            return False
        return self.weights.is_queue(place, self.facts, usual)

    def has(self, outcome: Outcome) -> bool:
        """Return True if a step ended so."""
        return outcome in self.outcomes.values()

    def relate_ids(self, reference: Reference) -> Ids:
        """Return how the keys of the trial's new rows relate to those of a reference."""
        return relate_ids(self.changes, reference.observation.changes or (), self.is_race)

    @cached_property
    def answer_mismatches(self) -> list[Mismatch]:
        """How the answers of a race differ from those of the serial order that is most like it."""
        if not self.is_race or not self.closest or any(request.outcome == "unsure" for request in self.trial.requests):
            return []
        answered = [reference for reference in self.closest if all(request.shown for request in reference.requests.values())]
        best = min(answered, key=lambda reference: len(self._compare_answers(reference)), default=None)
        if best is None or not (mismatches := self._compare_answers(best)):
            return []
        if not self._shows_variation([reference for reference in answered if reference.trial.steps == best.trial.steps]):
            self.wanted.append(tuple(best.trial.steps))
            return []
        return mismatches

    def list_compared_answers(self) -> list[tuple[Request, Shown]]:
        """Return the steps whose answers promise something: a success, and whatever a read finds or does not find."""
        compared = []
        for request in self.trial.requests:
            if request.shown is None:
                continue
            has_looked = request.shown.is_read and (request.outcome == "ok" or request.answer.startswith("404"))
            if has_looked or self.outcomes[request.step] == "ok":
                compared.append((request, request.shown))
        return compared

    def _compare_answers(self, reference: Reference) -> list[Mismatch]:
        mismatches = []
        for request, shown in self.list_compared_answers():
            # A read that counts as not sent has still been answered, as it is in one of the orders.
            orders = [reference] if request.step in reference.requests else self.list_serial()
            usual = filter(None, (order.requests[request.step].shown for order in orders))
            found = [self.baseline.variation.list_mismatches(shown, each, self.relate_ids(reference)) for each in usual]
            if found:
                fewest = min(found, key=len)
                mismatches += fewest
        return mismatches

    def _compare_probes(self) -> list[Mismatch]:
        """Return what the probes show that they show after none of the closest references, and note which tables they vouch for."""
        if not self.observation.probes or not self.closest:
            return []
        closest = sorted(self.closest, key=lambda reference: -len(reference.requests))
        probed = [reference for reference in closest if reference.observation.probes is not None]
        if not probed:
            self.wanted.append(tuple(closest[0].trial.steps))
            return []
        ids = self.relate_ids(probed[0])
        compared, mismatches = [], []
        for probe in list_comparable(self.observation.probes, ids):
            if usual := _list_same_probes(probe, probed):
                compared.append(probe)
                mismatches += self.baseline.variation.list_impossible(probe, usual, ids)
        if mismatches and (order := self._find_excusing_order(closest, probed)) is not None:
            self.wanted.append(order)
            return []
        if ids is Ids.SKIPPED:  # the ids in a page cannot be told from its other numbers
            compared = [probe for probe in compared if not probe.is_page]
        self.probed = summarize_probes(compared, bool(mismatches))
        return mismatches

    def _find_excusing_order(self, closest: Sequence[Reference], probed: Sequence[Reference]) -> Order | None:
        """Return an order that must run with probes before a mismatch counts, or None."""
        probed_orders = [reference.trial.steps for reference in probed]
        for reference in closest:
            if reference.trial.steps not in probed_orders:  # it may show the same as the trial
                return tuple(reference.trial.steps)
        twins = [reference for reference in probed if reference.trial.steps == probed_orders[0]]
        if not self._shows_variation(twins):  # the value may vary without any fault
            return tuple(probed_orders[0])
        return None

    def _shows_variation(self, twins: Sequence[Reference]) -> bool:
        """Return True if references of one order would show what varies. One must follow the trial, since a page may show the minute."""
        return len(twins) > 1 and any(reference.trial.number > self.trial.number for reference in twins)

    def _fits(self, reference: Reference) -> bool:
        for request in self.trial.requests:
            outcome, usual = self.outcomes[request.step], reference.requests.get(request.step)
            if outcome == "unsure":
                continue
            if outcome == "refused" and usual is None and not self._is_writing_refusal(request):
                continue
            if usual is None or usual.outcome != outcome:
                return False
            if outcome == "ok" and usual.shape != request.shape:
                return False
        return True

    def _is_writing_refusal(self, request: Request) -> bool:
        """Return True for a refusal in a race that has an effect even when it is sent alone, as a wrong PIN has. It counts as sent."""
        alone = [reference for reference in self.possible if list(reference.requests) == [request.step]]
        if not self.is_race or not alone:
            return False
        return all(reference.facts and reference.requests[request.step].shape == request.shape for reference in alone)

    def _find_closest(self) -> list[Reference]:
        def count_differences(reference: Reference) -> int:
            return sum(not place.is_temporary for place in list_different(self.facts, reference.facts))

        fewest = min(map(count_differences, self.fitting), default=0)
        return [reference for reference in self.fitting if count_differences(reference) == fewest]

    def _hide_moved_ids(self) -> None:
        """Mask the values that hold the key of a new row, if those keys may have moved. A 1 counts as one only if it is in every trial."""
        relations = {self.relate_ids(reference) for reference in self.list_serial()}
        if relations <= {Ids.SAME}:
            return
        own = _collect_without_ids(self.changes)
        others = [_collect_without_ids(reference.observation.changes or ()) for reference in self.possible]
        places = {place for place in own if place in self.facts and not self.baseline.is_varying(place)}
        if Ids.SKIPPED not in relations:  # an older row that ends with 1 instead of 2 has more likely lost an update
            places = {place for place in places if place.action == "add"}
        for reference, without_ids in zip(self.possible, others, strict=True):
            if reference.requests.keys() == self.outcomes.keys():
                places -= reference.facts.keys() - without_ids.keys()
        if Ids.SKIPPED in relations:
            places -= self._find_chance_matches()
        self.facts = _replace_ids(self.facts, own, places)
        pairs = zip(self.possible, others, strict=True)
        self.possible = [reference._replace(facts=_replace_ids(reference.facts, without_ids, places)) for reference, without_ids in pairs]

    def _find_chance_matches(self) -> set[Place]:
        """Return the columns that equal new keys only by chance, since they did not skip with them: 1 and 2 beside the ids 1 and 3."""
        own = _collect_ids(self.changes)
        orders = [_collect_ids(order.observation.changes or ()) for order in self.list_serial()]
        return {place for place, ids in own.items() if all(len(ids) < len(usual.get(place, ())) for usual in orders)}


def summarize_probes(probes: Sequence[Shown], differs: bool) -> Probed:
    """Return which tables these probes query."""
    queried = {table for probe in probes for table in probe.tables}
    displayed = {table for probe in probes if probe.is_read for table in probe.tables}
    return Probed(differs, queried, displayed)


def _list_same_probes(probe: Shown, references: Sequence[Reference]) -> list[Shown]:
    """Return what the same probe showed after each of these references."""
    return [each for reference in references for each in reference.observation.probes or () if each.number == probe.number]


def _collect_ids(changes: Sequence[Change]) -> Facts:
    """Return only the values that hold a new key, without it."""
    return collect_facts(replace(change, values=change.without_ids) for change in changes if change.without_ids)


def _collect_without_ids(changes: Sequence[Change]) -> Facts:
    """Return the facts of the places that hold a new key, without it."""
    places = _collect_ids(changes)
    facts = collect_facts(replace(change, values=change.values | change.without_ids) for change in changes)
    return {place: facts[place] for place in places if place.column}


def _replace_ids(facts: Facts, without_ids: Facts, places: set[Place]) -> Facts:
    """A race may swap two ids, but the rows of two requests must not get the same one. So the number of different values is kept."""
    replaced = dict(facts)
    for place in places & facts.keys() & without_ids.keys():
        replaced[place] = without_ids[place]
        replaced[place._replace(column=DISTINCT + place.column)] = [("", ANY)] * len(set(facts[place]))
    return replaced
