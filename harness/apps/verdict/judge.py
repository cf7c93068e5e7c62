"""Says what is wrong with one trial: its broken rules, and how it differs from the fault-free trials of its scenario."""

from __future__ import annotations

from typing import NamedTuple

from msgspec.structs import replace

from splitbrain.harness.apps.verdict import effects
from splitbrain.harness.apps.verdict.baseline import Baseline
from splitbrain.harness.apps.verdict.comparing import Comparison, Order
from splitbrain.harness.apps.verdict.effects import VIOLATIONS, Difference
from splitbrain.harness.apps.verdict.guesses import decide_with_guesses
from splitbrain.harness.apps.verdict.outcomes import Outcomes
from splitbrain.harness.apps.verdict.patterns import Pattern, recognize_pattern
from splitbrain.harness.apps.verdict.replayed import add_symptoms
from splitbrain.harness.apps.verdict.rules import decide
from splitbrain.harness.apps.verdict.weights import GUESS, Probed, Weights
from splitbrain.harness.store.trials import ALL_OR_NOTHING, SERIAL, Observation, ScenarioRecord, TrialLog, TrialRecord

CHECK_WORDS = {
    SERIAL: "concurrent requests end as some serial order of them does",
    ALL_OR_NOTHING: "a request that is hit by a fault ends as if it ran once or not at all",
}
SEEN = "see"  # in the place of a table
NARROW_REPEATS = 3


class Broken(NamedTuple):
    """A rule that is false, or a difference in the effects; then `rule` is the difference's name and `check` its kind.

    So many `repeats` in a row must show it again. One is too few if a random value of the application's could cause it.
    """

    rule: str
    check: str
    values: str
    difference: Difference | None = None
    repeats: int = 1

    def select_pattern(self, pattern: Pattern) -> str:
        """Return the name of a pattern if trials with different ones are different findings. Minor warnings are one for each kind."""
        is_minor = self.difference and self.check not in (*VIOLATIONS, effects.HALF_DONE)
        return "" if is_minor else pattern.name

    def covers(self, other: Broken) -> bool:
        """Return True if `other` adds nothing to this."""
        if not (self.difference and other.difference):
            return self.rule == other.rule
        return self.check == other.check and (self.check not in VIOLATIONS or set(other.difference.tables) <= set(self.difference.tables))

    def overlaps(self, other: Broken) -> bool:
        """Return True if a repeat with `other` confirms this."""
        if not (self.difference and other.difference):
            return self.rule == other.rule
        return self.check == other.check and not set(other.difference.tables).isdisjoint(self.difference.tables)


class Judge:
    """Judges the trials of one scenario by those of `log` that had no fault."""

    def __init__(self, log: TrialLog, scenario: ScenarioRecord) -> None:
        self.scenario = scenario
        self.trials = [each for each in log.trials if each.scenario == scenario.name]
        self.outcomes = Outcomes(self.trials)
        self.baseline = Baseline(scenario, self.trials, log.background)
        self.weights = Weights(self.baseline, log.uses, log.data)
        alone = {each.steps[0]: each.messages for each in self.trials if len(each.steps) == 1 and each.messages and not each.injections}
        # Only what a step causes every time can be missing. The rest is background work that happened to be in that trial.
        stable = {step: {replace(point, occurrence=1) for point in points} for step, points in scenario.points.items()}
        self._references = {
            step: [each for each in messages if step not in stable or replace(each.point, occurrence=1) in stable[step]]
            for step, messages in alone.items()
        }

    def recognize(self, trial: TrialRecord) -> Pattern:
        """Return the mistake that a trial's messages show."""
        return recognize_pattern(trial, self._references.get(trial.steps[0], []))

    def list_tables(self) -> set[str]:
        """Return the tables and messages that the steps change, and in which a difference could be more than a warning."""
        return {place.table for place in self.baseline.list_effects() if self.weights.weigh_effect(place).counts}

    def list_unstable(self) -> list[str]:
        """Return where a difference would count, but the rows or amounts cannot be compared."""
        return list(dict.fromkeys(str(place) for place in self.baseline.list_unstable() if self.weights.weigh_effect(place).counts))

    def list_masked(self) -> list[str]:
        """Return where a difference would count, but the values are only counted, because they vary."""
        masked = (str(place) for place in self.baseline.list_masked() if self.weights.weigh_effect(place).counts)
        return sorted(set(masked) - set(self.list_unstable()))

    def list_guessed(self) -> list[str]:
        """Return the tables and messages in which a difference is only a warning because of their names."""
        places = (place for place in self.baseline.list_effects() if place.rows.is_side)
        return sorted({place.table for place in places if self.weights.weigh_effect(place) is GUESS} - self.list_tables())

    def needs_probes(self, trial: TrialRecord, observation: Observation, silent: Probed, are_cheap: bool) -> bool:
        """Return True if probes are worth sending. `silent` is what they would vouch for if they showed nothing."""
        comparison = self._compare(trial, observation, silent)
        if comparison is None or comparison.counted or not comparison.fitting:
            return False  # the rows or the statuses decide
        # After an unknown outcome, probes could only add a warning to equal data.
        return (are_cheap and not comparison.has("unsure")) or comparison.may_show_more()

    def find_wanted_order(self, trial: TrialRecord, observation: Observation) -> Order | None:
        """Return the steps that must run without a fault once more, before a trial's answers and probes can be compared."""
        if (comparison := self._compare(trial, observation)) is None:
            return None
        decide(comparison)
        return next(iter(comparison.wanted), None)

    def list_broken(self, trial: TrialRecord, observation: Observation | None) -> list[Broken]:
        """Return what was wrong at one of a trial's observations."""
        if observation is None or not trial.steps:
            return []
        trial = replace(trial, deadline=observation)
        check = select_check(trial)
        seen = ""  # how the `see` steps differ from those of the fault-free trials
        if check and self.outcomes.can_compare(trial):
            seen = self.outcomes.find_difference(trial)
        broken = [Broken(rule, "", values) for rule, values in observation.broken.items()]
        if seen:
            broken += [Broken(words, check, seen) for words, rule in self.scenario.rules.items() if rule == check]
        if broken:  # a warning would only repeat what a broken rule says
            return broken
        difference = self._find_difference(trial, observation)
        if seen and (of_seen := self._prefer_seen(trial, check, seen, difference)):
            return [of_seen]
        return [self._describe(difference, check)] if difference else []

    def _prefer_seen(self, trial: TrialRecord, check: str, seen: str, difference: Difference | None) -> Broken | None:
        """Return the finding of the `see` steps, or None if the difference in the effects says more."""
        if difference and difference.kind in VIOLATIONS:
            return None
        if self.scenario.rules or not self.scenario.has_effects:
            return Broken(CHECK_WORDS[check], check, seen)
        of_seen = self._classify_seen(trial)
        if not of_seen:
            return None
        if difference and of_seen.kind not in VIOLATIONS:
            return None  # both are warnings
        if difference and difference.kind == effects.PENDING:
            return None  # what is still queued explains why the `see` steps differ; no other warning does
        return Broken(of_seen.name, of_seen.kind, seen, of_seen)

    def _describe(self, difference: Difference, check: str) -> Broken:
        usually = "in turn" if check == SERIAL else "without a fault"
        if difference.kind == effects.REFUSED:
            usually = "is expected of a refusal"
        values = "; ".join(_describe_row(*row, usually) for row in difference.rows[:2])
        may_be_chance = difference.is_narrow and difference.kind in VIOLATIONS and check and not self.scenario.rules
        return Broken(difference.name, difference.kind, values, difference, NARROW_REPEATS if may_be_chance else 1)

    def _compare(self, trial: TrialRecord, observation: Observation, probed: Probed | None = None) -> Comparison | None:
        if observation.changes is None or not self.baseline.can_compare(trial):
            return None
        if not trial.injections and all(request.outcome != "refused" for request in trial.requests):
            return None  # it is a serial order
        return Comparison(self.weights, trial, observation, probed)

    def _find_difference(self, trial: TrialRecord, observation: Observation) -> Difference | None:
        comparison = self._compare(trial, observation)
        if comparison is None or (difference := decide_with_guesses(comparison)) is None:
            return None
        if comparison.is_recorded and trial.injections and difference.kind in VIOLATIONS:
            return add_symptoms(comparison, difference)
        return difference

    def _classify_seen(self, trial: TrialRecord) -> Difference | None:
        """Classify a difference in what the `see` steps return, for a scenario without rules."""
        outcomes = self.baseline.classify_outcomes(trial)
        trial = replace(trial, requests=[replace(each, outcome=outcomes[each.step]) for each in trial.requests])
        if not self.outcomes.find_difference(trial):
            return None
        if "unsure" in outcomes.values():
            kind = effects.HALF_DONE
        elif select_check(trial) == SERIAL:
            kind = effects.STATUS if self.outcomes.is_known(trial) and not self.outcomes.has_candidates(trial) else effects.RACE
        else:
            kind = effects.REFUSED if "refused" in outcomes.values() else effects.MISSING
        return Difference(kind, (SEEN,), [], decided_by=SEEN)


def _describe_row(place: str, expected: str, actual: str, usually: str) -> str:
    return f"{place}: {actual}, " + (f"as {usually}" if actual == expected else f"but {expected} {usually}")


def select_check(trial: TrialRecord) -> str:
    """Return the built-in check that applies to a trial, or "" if it had no fault."""
    if not trial.injections:
        return ""
    return SERIAL if trial.injections[0].fault == "race" else ALL_OR_NOTHING
