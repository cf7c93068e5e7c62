"""What each step of a composed schedule brought, and what a step of that sort is likely to bring next time.

Why it exists  a run has several faults, and usually one of them caused what was new. By their times, one run teaches about each.
Relies on      features with the time at which they first showed. A step is described by traits: its fault and whom it strikes, its length,
               how it follows the step before. Each trait is judged by all steps that had it.
Source         what a choice has shown only once estimates what it has not shown yet: Bubeck, Ernst and Garivier, Optimal discovery with
               probabilistic expert advice, 2013.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterable, Mapping, Sequence
from typing import Any

import msgspec

from splitbrain.harness.experiments.smaller import seconds_of

FLOOR = 0.5  # a fault without visible effect is still tried: what a clock or a power cut breaks may show only in the verdict
LATE_S = 1.0  # a recorded fault is the planned one if it began within this time
GIVEN_UP, SELDOM = 2, 0.02  # a move that could not be made so often is tried that much less


class Step(msgspec.Struct):
    """One fault of a composed schedule, in seconds of the fault phase.

    traits  the first is its move; struck: it was in place; shown: the features that came with it, by their place among the run's
    """

    fault: str
    traits: list[str]
    at_s: float
    for_s: float
    struck: bool = False
    shown: list[int] = []


def credited(steps: Sequence[Step], lines: Sequence[Mapping[str, Any]], times: Sequence[float | None], echo_s: float) -> list[Step]:
    """The steps after their run. `lines`: the recorded faults; `times`: when each feature first showed, None: it is of the whole run.

    A feature belongs to the steps that were in place then, or at most `echo_s` before; if there are none, to the last one before it.
    """
    began = [(line["fault"], seconds_of(line["at"])) for line in lines]
    done = [
        msgspec.structs.replace(step, shown=[], struck=any(of == step.fault and abs(at - step.at_s) < LATE_S for of, at in began))
        for step in steps
    ]
    for place, time in enumerate(times):
        before = [step for step in done if step.struck and (time is None or step.at_s <= time)]
        for step in [step for step in before if time is None or time <= step.at_s + step.for_s + echo_s] or before[-1:]:
            step.shown.append(place)
    return done


class Prospects:
    """How promising each trait is, by the runs so far: (steps, features) of each. `seen`: feature -> runs that showed it."""

    def __init__(self, runs: Iterable[tuple[Sequence[Step], Sequence[str]]], seen: Mapping[str, int]) -> None:
        self.tries: Counter[str] = Counter()
        self.struck: Counter[str] = Counter()
        self.once: defaultdict[str, int] = defaultdict(int)
        all_once = all_steps = 0
        for steps, features in runs:
            for step in steps:
                once = sum(seen[features[place]] == 1 for place in step.shown)
                all_once, all_steps = all_once + once, all_steps + 1
                for trait in step.traits:
                    self.tries[trait] += 1
                    self.struck[trait] += step.struck
                    self.once[trait] += once
        self.usual = (all_once + 1) / (all_steps + 1)

    def of(self, trait: str) -> float:
        """1 for a trait that brings as much as the usual step, and for one that was never tried."""
        tries = self.tries.get(trait, 0)
        if tries >= GIVEN_UP and not self.struck[trait]:
            return SELDOM
        return (FLOOR + (self.once.get(trait, 0) / self.usual + 1) / (tries + 1)) / (FLOOR + 1)
