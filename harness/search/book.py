"""All runs of a search: what was new in each, which schedule to vary next, how much is still unseen.

Why it exists  time should go where new behaviour still appears; and a search goes on where it was ended or killed.
Relies on      one line on disk for each finished run.
Source         the share of things seen only once estimates how likely the next run shows something new: Good, The population frequencies of
               species, 1953. Schedules with rare features are varied more often, as in AFLFast (Böhme et al., CCS 2016).
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from pathlib import Path
from random import Random
from typing import Any

import msgspec

from splitbrain.harness.experiments.figure_rows import add_row, read_rows
from splitbrain.harness.search.steps import Prospects, Step

RECENT = 8  # runs by which a way to make schedules is judged


class Tried(msgspec.Struct):
    """One run of a search.

    number    from 1 on; parent: the number of the run whose schedule was varied, 0: drawn or composed anew
    features  what the system did (behaviour.py); new: how many of these no run before had shown
    at_s      seconds of searching until its end
    nodes     node -> role; time_limit: its seconds of faults. Both are empty where they were not recorded
    steps     of a schedule that was composed
    """

    number: int
    parent: int
    how: str
    lines: list[dict[str, Any]]
    seed: int
    features: list[str]
    new: int
    at_s: float
    valid: bool | str | None = None
    broken: list[str] = []
    first_s: float | None = None
    run: str = ""
    nodes: dict[str, str] = {}
    time_limit: float = 0.0
    steps: list[Step] = []

    def roles(self, planned: int) -> dict[str, str]:
        """Node -> role; `planned` nodes of one role if the run did not record them."""
        return self.nodes or {f"n{number}": "node" for number in range(1, planned + 1)}


class Book:
    """The runs so far."""

    def __init__(self, path: Path) -> None:
        self.path = path
        self.runs: list[Tried] = []
        self.seen: Counter[str] = Counter()  # feature -> runs that showed it
        self.varied: Counter[int] = Counter()  # run -> how often its schedule was varied
        for run in read_rows(path, Tried):
            self._take(run)

    def _take(self, run: Tried) -> None:
        self.runs.append(run)
        self.seen.update(run.features)
        self.varied[run.parent] += 1

    def new(self, features: Sequence[str] | frozenset[str]) -> list[str]:
        """Those that no run has shown."""
        return sorted(feature for feature in features if feature not in self.seen)

    def add(self, run: Tried) -> None:
        """Keep a finished run."""
        add_row(self.path, run)
        self._take(run)

    def choose(self, rng: Random) -> Tried | None:
        """A run whose schedule to vary, more likely one that showed what few others did; None while none showed anything new."""
        kept = [run for run in self.runs if run.new and run.lines]
        if not kept:
            return None
        weights = [sum(self.seen[feature] ** -2 for feature in run.features) / (1 + self.varied[run.number]) for run in kept]
        return rng.choices(kept, weights)[0]

    def prospects(self) -> Prospects:
        """What steps of each sort have brought."""
        return Prospects(((run.steps, run.features) for run in self.runs), self.seen)

    def varying_pays(self) -> float:
        """Of the features that recent varied and composed schedules alone have shown, the share of the varied ones."""

        def brought(runs: Sequence[Tried]) -> float:
            return (1 + sum(self.seen[feature] == 1 for run in runs for feature in run.features)) / (1 + len(runs))

        varied = brought([run for run in self.runs if run.parent][-RECENT:])
        return varied / (varied + brought([run for run in self.runs if run.steps][-RECENT:]))

    @property
    def unseen(self) -> float:
        """About how likely a feature of the next run is a new one."""
        once = sum(count == 1 for count in self.seen.values())
        return once / max(1, sum(self.seen.values()))

    def anomalies(self) -> dict[str, list[Tried]]:
        """Violation -> the runs that showed it."""
        found: dict[str, list[Tried]] = {}
        for run in self.runs:
            for kind in run.broken:
                found.setdefault(kind, []).append(run)
        return found
