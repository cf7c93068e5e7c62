"""Finds out whether a name has lowered a trial's result, by judging the trial once more as if no name meant anything."""

from __future__ import annotations

from splitbrain.harness.apps.verdict.comparing import Comparison
from splitbrain.harness.apps.verdict.describing import remove_implied
from splitbrain.harness.apps.verdict.effects import PENDING, SIDE, VIOLATIONS, Difference
from splitbrain.harness.apps.verdict.facts import Place
from splitbrain.harness.apps.verdict.rules import decide


def decide_with_guesses(trial: Comparison) -> Difference | None:
    """Return what the rules decide. If it would be worse without names, `guessed` has the patterns with which `data` overrules them."""
    difference = decide(trial)
    if difference and difference.kind in VIOLATIONS:
        return difference
    if difference is None and trial.trial.injections:
        return None  # nothing differs, under any name
    weights = trial.weights.copy_without_names()
    nameless = Comparison(weights, trial.trial, trial.observation)
    worse = decide(nameless)
    if worse is None or _rank(worse) <= _rank(difference):
        return difference
    guessed = _select_decisive(nameless, sorted(weights.ignored_names or ()))
    lowered = difference or worse._replace(kind=SIDE)  # a name never removes a difference
    return lowered._replace(guessed=tuple(dict.fromkeys(place.pattern for place in guessed)))


def _rank(difference: Difference | None) -> int:
    """Return 2 for what makes the verdict INVALID, 1 for UNKNOWN, and otherwise 0."""
    if difference is None:
        return 0
    if difference.kind in VIOLATIONS:
        return 2
    return 1 if difference.kind == PENDING else 0


def _select_decisive(trial: Comparison, places: list[Place]) -> list[Place]:
    """Leave out the places in which the trial is as usual: their names were only asked to compare it with other references."""
    unusual = {*trial.list_different(trial.nearest.facts), *trial.list_different(trial.whole.facts)}
    unusual |= trial.unmasked.keys() - trial.facts.keys()  # such as a job that nothing links to the trial
    return remove_implied([place for place in places if place in unusual] or places)
