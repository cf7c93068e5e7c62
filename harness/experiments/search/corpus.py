"""The corpus of a search: all its runs, how rare each feature is, and which schedule to mutate next.

A *feature* is one thing that the system did in a run (`behaviour.py`). Each finished run is one line on disk, so a search resumes where it
was stopped or killed.

Sources: the share of features seen only once estimates the chance of seeing a new one (Good, The population frequencies of species, 1953).
Schedules with rare features are mutated more often, as in AFLFast (Böhme et al., CCS 2016).
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from pathlib import Path
from random import Random
from typing import Any

import msgspec

from splitbrain.harness.core.verdicts.undecided import Undecided
from splitbrain.harness.experiments.result_rows import add_row, read_rows
from splitbrain.harness.experiments.search.behaviour import ASSERTION_PREFIX
from splitbrain.harness.experiments.search.credit import Step, TraitScores, count_as_singletons
from splitbrain.harness.experiments.search.election_lines import ElectionLine
from splitbrain.harness.report.crashes import CRASH

YIELD_WINDOW = 8  # runs over which the yield of mutating or composing is measured


class SearchRun(msgspec.Struct):
    """One run of a search.

    number      counts from 1
    parent      the number of the run whose schedule was mutated; 0 for a random or composed schedule
    how, lines  a description of how the schedule was made, and the faults as they were recorded
    features    what the system did (see `behaviour.py`); `new` counts those that no earlier run had shown
    at_s        seconds of searching until the run ended
    broken      the types of its violations
    nodes       node -> role; like `time_limit` (its seconds of faults), empty if it was not recorded
    steps       the steps of a composed schedule
    reason      why it has no verdict, if so; `valid` is then "unknown", or None if there were no results at all
    workload    its workload; "" means that of the search's plan
    strategy    how its schedule was made (`strategies.py`), if that was recorded
    left_out    the episodes whose faults its cluster lacked
    failover_s  the failover time that it measured; 0 if it did not
    unexercised     the system's `sometimes` and `reachable` assertions that never held in it
    election_lines  the log lines that accompanied its changes of primary
    crashes         name -> description of each different crash (`crash_names.py`)
    serving         the nodes that served its clients
    overloaded_s    for how long the machine was overloaded; measured only on copies
    impossible      the faults of its schedule that its cluster could not inject
    places          each rare file operation that it saw -> how often it crashed a node there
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
    first_s: float | None = None  # seconds of load until the first violation
    run: str = ""  # the name of its folder, if that was kept
    nodes: dict[str, str] = {}
    time_limit: float = 0.0
    steps: list[Step] = []
    reason: str = ""
    workload: str = ""
    strategy: str = ""
    left_out: list[str] = []
    failover_s: float = 0.0
    unexercised: list[str] = []
    election_lines: list[ElectionLine] = []
    crashes: dict[str, str] = {}
    serving: list[str] = []
    overloaded_s: float = 0.0
    impossible: list[str] = []
    places: dict[str, int] = {}

    @property
    def findings(self) -> list[str]:
        """The types of its violations, with the names of its crashes in the place of their common type."""
        if not self.crashes:
            return self.broken
        return [*(kind for kind in self.broken if kind != CRASH), *self.crashes]

    @property
    def has_fixed_times(self) -> bool:
        """Whether it has faults and none waited for a crash point, so that they can be moved."""
        return bool(self.lines) and all("at" in line for line in self.lines)

    @property
    def is_decided(self) -> bool:
        """Whether the run was valid or invalid."""
        return self.valid in (True, False)

    def roles(self, planned: int) -> dict[str, str]:
        """Return each node's role. If the run did not record them, assume `planned` nodes with the same role."""
        return self.nodes or {f"n{number}": "node" for number in range(1, planned + 1)}


class Corpus:
    """All runs of a search so far, backed by a file."""

    def __init__(self, path: Path) -> None:
        self.path = path
        self.runs: list[SearchRun] = []
        self.seen: Counter[str] = Counter()  # feature -> runs that showed it
        self.mutation_counts: Counter[int] = Counter()  # run -> how often its schedule was varied
        for run in read_rows(path, SearchRun):
            self._index(run)

    def _index(self, run: SearchRun) -> None:
        self.runs.append(run)
        self.seen.update(run.features)
        self.mutation_counts[run.parent] += 1

    def find_new(self, features: Sequence[str] | frozenset[str]) -> list[str]:
        """Return the features that no run has shown yet."""
        return sorted(feature for feature in features if feature not in self.seen)

    def add(self, run: SearchRun) -> None:
        """Store a finished run."""
        add_row(self.path, run)
        self._index(run)

    def choose_parent(self, rng: Random) -> SearchRun | None:
        """Choose a run whose schedule to mutate, favouring runs with rare features. Return None if no run has shown anything new."""
        candidates = [run for run in self.runs if run.new and run.has_fixed_times]
        if not candidates:
            return None
        # Each mutation of a run lowers its weight, so that others get a turn.
        weights = [sum(map(self._weigh_feature, run.features)) / (1 + self.mutation_counts[run.number]) for run in candidates]
        return rng.choices(candidates, weights)[0]

    def _weigh_feature(self, feature: str) -> float:
        """Return 1/n² of the worth of a new feature if n runs have shown it, so that rare ones dominate."""
        return count_as_singletons(feature, 1) / self.seen[feature] ** 2

    def count_place_tries(self) -> Counter[str]:
        """Return how often runs with a verdict have crashed a node at each place that they saw, which may be 0."""
        tries: Counter[str] = Counter()
        for run in self.runs:
            if run.is_decided:
                tries.update(run.places)
        return tries

    def list_unexercised(self) -> list[str]:
        """Return the `sometimes` and `reachable` assertions that have held in no run."""
        names = {name for run in self.runs for name in run.unexercised}
        return sorted(name for name in names if ASSERTION_PREFIX + name not in self.seen)

    def score_traits(self) -> TraitScores:
        """Return the score of each trait of a step, based on the runs so far."""
        return TraitScores(((run.steps, run.features) for run in self.runs), self.seen)

    def estimate_mutation_share(self) -> float:
        """Return how productive mutation has recently been compared with composition, from 0 to 1; 0.5 means equally.

        The yield of a strategy is the average number of features in its runs that no other run has shown.
        """

        def yield_per_run(runs: Sequence[SearchRun]) -> float:
            return (1 + sum(self.seen[feature] == 1 for run in runs for feature in run.features)) / (1 + len(runs))

        mutation_yield = yield_per_run([run for run in self.runs if run.parent][-YIELD_WINDOW:])
        return mutation_yield / (mutation_yield + yield_per_run([run for run in self.runs if run.steps][-YIELD_WINDOW:]))

    @property
    def novelty_rate(self) -> float:
        """The estimated probability that a feature of the next run is new (the Good-Turing estimate)."""
        singletons = sum(count == 1 for count in self.seen.values())
        return singletons / max(1, sum(self.seen.values()))

    def list_undecided(self, first: int = 0) -> list[Undecided]:
        """Return the runs without a verdict, from a position on. One whose folder was removed names a kept one with the same reason."""
        undecided = [Undecided(run.reason, run.run and str(self.path.parent / "runs" / run.run)) for run in self.runs if not run.is_decided]
        kept = {run.kind: run for run in undecided if run.folder}
        return [kept.get(run.kind, run) for run in undecided[sum(not run.is_decided for run in self.runs[:first]) :]]

    def group_by_anomaly(self) -> dict[str, list[SearchRun]]:
        """Return the runs that showed each type of violation, and each different crash."""
        runs_by_type: dict[str, list[SearchRun]] = {}
        for run in self.runs:
            for kind in run.findings:
                runs_by_type.setdefault(kind, []).append(run)
        return runs_by_type
