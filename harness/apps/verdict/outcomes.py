"""The two checks that need no rule: a trial must end as some fault-free trial of the same scenario did.

    serial          concurrent requests end as some serial order of them does
    all_or_nothing  a request that was hit by a fault ends as if it had run once or not at all

Both are one comparison. A fault-free trial explains a trial if the same steps succeeded in it, where an unsure step may have or not, and
if its `see` steps returned the same. Generated values are masked first: values that look like UUIDs or times, whatever their
fields are called, and every field that differs between two fault-free trials of the same steps. The order of a list is ignored.
"""

from __future__ import annotations

import json
import math
import re
from collections.abc import Iterator, Sequence
from itertools import combinations
from typing import Any

from splitbrain.harness.apps.verdict.baseline import are_twins
from splitbrain.harness.core.util.formatting import shorten
from splitbrain.harness.store.trials import TrialRecord

GENERATED_VALUE = re.compile(r"(?i)[0-9a-f]{8}(-?[0-9a-f]{4}){3}-?[0-9a-f]{12}|\d{4}-\d\d-\d\d[T ]\d\d:\d\d[\d:.+Z-]*|\bsb[0-9a-f]{6}\d{4}")
UNIX_TIME = re.compile(r"(1[6-9]|2\d)\d{8}((\d{3}){0,3}|\.\d+)")  # from 2020 to 2065, in any usual unit
MASK = "*"
MAX_SHOWN = 80
Path = tuple[str, ...]  # the keys that lead to a value; lists add none


class Outcomes:
    """The fault-free outcomes of one scenario. `obstacle` says why they cannot be compared with, and is "" if they can."""

    def __init__(self, trials: Sequence[TrialRecord]) -> None:
        plain = [each for each in trials if not each.injections and (each.deadline or each.quiet)]
        self._references = [each for each in plain if _get_seen(each)]
        self._volatile: set[Path] = set()
        self.obstacle = "" if plain and len(self._references) == len(plain) else "its `see` steps are missing, failed or returned too much"
        self._learn_variation()
        if not self.obstacle and not self.shows_effect():
            self.obstacle = "its `see` steps show no effect of its `do` steps, once generated values are masked"

    def _learn_variation(self) -> None:
        leaves = [(trial, _collect_leaves(self._mask(_get_seen(trial)))) for trial in self._references]
        repeated: set[Path] = set()  # the fields that have had a value in two equal trials
        for (one, first), (other, second) in combinations(leaves, 2):
            if not are_twins(one, other):
                continue
            if _count_values(first) != _count_values(second):
                self.obstacle = "two fault-free trials of the same steps gave answers of different shapes"
            self._volatile |= {path for path in first if first[path] != second.get(path)}
            repeated |= {path for path, values in first.items() if set(values) != {"null"}}
        # A field that only a second step sets, such as the id of what it replaces, has no twin. Two orders must stand in for them.
        for (one, first), (other, second) in combinations(leaves, 2):
            if set(one.steps) == set(other.steps):
                self._volatile |= {path for path in (first.keys() & second.keys()) - repeated if first[path] != second[path]}

    def can_compare(self, trial: TrialRecord) -> bool:
        """Return True if the trial has an outcome, and its steps have been run without faults in every order."""
        orders = {tuple(each.steps) for each in self._references if set(each.steps) == set(trial.steps)}
        return not self.obstacle and bool(_get_seen(trial)) and len(orders) == math.factorial(len(trial.steps))

    def shows_effect(self) -> bool:
        """Return True if the `see` steps return something else after some `do` step than before."""
        return len({json.dumps(self._mask(_get_seen(each))) for each in self._references}) > 1

    def find_difference(self, trial: TrialRecord) -> str:
        """Return "" if a fault-free trial explains this one, or else how it ended and how it could have."""
        succeeded = _list_steps(trial, "ok")
        candidates = self._list_candidates(trial)
        ended = self._mask(_get_seen(trial))
        differences = [[*_list_differences(ended, self._mask(_get_seen(each)), "")] for each in candidates]
        if not differences:
            return f"{' and '.join(sorted(succeeded))} succeeded, which they never all did without a fault"
        # Of equally near outcomes, show the one in which most steps ran.
        nearest = min(zip(differences, candidates, strict=True), key=lambda each: (len(each[0]), -len(each[1].steps)))
        reference = f"after {', then '.join(nearest[1].steps)}" if nearest[1].steps else "before any request"
        return "; ".join(f"{path} is {got}, but {wanted} {reference} without a fault" for path, got, wanted in nearest[0][:2])

    def is_known(self, trial: TrialRecord) -> bool:
        """Return True if some fault-free trial ended with the same values, whatever its answers were."""
        return any(self._mask(_get_seen(each)) == self._mask(_get_seen(trial)) for each in self._references)

    def has_candidates(self, trial: TrialRecord) -> bool:
        """Return True if the same steps succeeded in some fault-free trial."""
        return bool(self._list_candidates(trial))

    def _list_candidates(self, trial: TrialRecord) -> list[TrialRecord]:
        succeeded = _list_steps(trial, "ok")
        unsure = _list_steps(trial, "unsure")
        return [
            each for each in self._references if set(each.steps) <= set(trial.steps) and succeeded <= _list_steps(each, "ok", "unsure")
            and _list_steps(each, "ok") <= succeeded | unsure
        ]  # fmt: skip

    def _mask(self, value: Any, path: Path = ()) -> Any:
        if isinstance(value, dict):
            return {
                GENERATED_VALUE.sub(MASK, key): self._mask(each, (*path, GENERATED_VALUE.sub(MASK, key)))
                for key, each in sorted(value.items())
            }
        if isinstance(value, list):
            return sorted((self._mask(each, path) for each in value), key=json.dumps)
        if value is not None and (path in self._volatile or UNIX_TIME.fullmatch(str(value))):
            return MASK
        return GENERATED_VALUE.sub(MASK, value) if isinstance(value, str) else value


def _get_seen(trial: TrialRecord) -> dict[str, Any]:
    observation = trial.deadline or trial.quiet  # while the run goes on, a fault-free trial may not have reached its deadline
    return (observation and observation.seen) or {}


def _list_steps(trial: TrialRecord, *outcomes: str) -> set[str]:
    return {request.step for request in trial.requests if request.outcome in outcomes}


def _collect_leaves(value: Any) -> dict[Path, list[str]]:
    """Return path -> the sorted scalars there."""

    def walk(value: Any, path: Path) -> Iterator[tuple[Path, str]]:
        if isinstance(value, dict | list):
            for key, each in value.items() if isinstance(value, dict) else ((None, each) for each in value):
                yield from walk(each, path if key is None else (*path, key))
        else:
            yield path, json.dumps(value)

    leaves: dict[Path, list[str]] = {}
    for path, text in sorted(walk(value, ())):
        leaves.setdefault(path, []).append(text)
    return leaves


def _count_values(leaves: dict[Path, list[str]]) -> dict[Path, int]:
    return {path: len(values) for path, values in leaves.items()}


def _list_differences(got: Any, wanted: Any, path: str) -> Iterator[tuple[str, str, str]]:
    """Yield (path, one value, the other) for each place where two masked values differ."""
    if isinstance(got, dict) and isinstance(wanted, dict) and got.keys() == wanted.keys():
        for key in got:
            yield from _list_differences(got[key], wanted[key], f"{path}.{key}" if path else key)
    elif isinstance(got, list) and isinstance(wanted, list) and len(got) != len(wanted):
        yield f"len({path})", str(len(got)), str(len(wanted))
    elif isinstance(got, list) and isinstance(wanted, list):
        for position, pair in enumerate(zip(got, wanted, strict=True)):
            yield from _list_differences(*pair, f"{path}[{position}]")
    elif got != wanted:
        yield path, _format_value(got), _format_value(wanted)


def _format_value(value: Any) -> str:
    return shorten(json.dumps(value, ensure_ascii=False), MAX_SHOWN)
