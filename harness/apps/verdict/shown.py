"""Compares what clients are shown: the answers of a trial's steps, and those of the probes that were sent after it.

An answer has parts: the values at one path of its JSON or HTML, in any order (scenarios/parts.py). A part that differs between two
fault-free trials of the same steps comes from chance or the clock. Then only the number of its values is compared.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Sequence
from enum import Enum, auto
from typing import NamedTuple

from splitbrain.harness.store.trials import Change, Observation, Part, Shown, TrialRecord

ABSENT = Part(0, "nothing")


class Ids(Enum):
    """How the keys of a trial's new rows relate to those of a reference."""

    SAME = auto()
    SWAPPED = auto()  # possibly: two requests of a race have added rows to one table
    SKIPPED = auto()  # a rollback has used up a key, so that whatever is made from one differs too


class Mismatch(NamedTuple):
    """A part of an answer, without a fault and in the trial."""

    route: str
    path: str
    usual: str
    actual: str


class Variation:
    """Learns from fault-free trials which parts vary, and compares the others."""

    def __init__(self, references: Sequence[tuple[TrialRecord, Observation]]) -> None:
        self._masked: set[tuple[str, str]] = set()  # by route and path
        self._dropped: set[tuple[str, str]] = set()
        self._open_routes: set[str] = set()  # even their paths vary
        firsts: dict[tuple[object, ...], Shown] = {}
        for trial, observation in references:
            for label, shown in _label_answers(trial, observation):
                self._learn(firsts.setdefault((*trial.steps, label), shown), shown)

    def list_mismatches(self, actual: Shown, usual: Shown, ids: Ids) -> list[Mismatch]:
        """Return the parts in which two answers to one request differ."""
        if ids is Ids.SKIPPED and actual.is_page:
            return []  # a page has ids in too many forms
        paths = actual.parts.keys() | usual.parts.keys()
        if actual.route in self._open_routes:
            paths = actual.parts.keys() & usual.parts.keys()
        # A write may draw ids that the trial's rows do not show. A read of data lists swapped ids alike, and its 1 or 2 may be a count.
        may_hide_ids = not actual.is_read or ids is Ids.SKIPPED or (ids is Ids.SWAPPED and actual.is_page)
        mismatches = []
        for path in sorted(paths):
            one, other = actual.parts.get(path, ABSENT), usual.parts.get(path, ABSENT)
            if not self._is_same((actual.route, path), one, other, may_hide_ids):
                mismatches.append(Mismatch(actual.route, path, other.text, one.text))
        return mismatches

    def list_impossible(self, actual: Shown, candidates: Sequence[Shown], ids: Ids) -> list[Mismatch]:
        """Return the parts that an answer has in common with none of these. Interleaved requests may mix the parts of several orders."""
        mismatches = [self.list_mismatches(actual, usual, ids) for usual in candidates]
        paths = set.intersection(*({mismatch.path for mismatch in found} for found in mismatches))
        return [mismatch for mismatch in min(mismatches, key=len) if mismatch.path in paths]

    def _learn(self, one: Shown, other: Shown) -> None:
        if one is other:
            return
        if one.parts.keys() != other.parts.keys():
            self._open_routes.add(one.route)
        for path in one.parts.keys() | other.parts.keys():
            first, second = one.parts.get(path, ABSENT), other.parts.get(path, ABSENT)
            if first.count != second.count:
                self._dropped.add((one.route, path))
            elif first.text != second.text:
                self._masked.add((one.route, path))

    def _is_same(self, key: tuple[str, str], one: Part, other: Part, may_hide_ids: bool) -> bool:
        if one.text == other.text or key in self._dropped:
            return True
        if key in self._masked:
            return one.count == other.count
        return may_hide_ids and bool(one.without_ids) and one.without_ids == other.without_ids


def _label_answers(trial: TrialRecord, observation: Observation) -> Iterator[tuple[object, Shown]]:
    for request in trial.requests:
        if request.shown:
            yield request.step, request.shown
    for probe in observation.probes or ():
        yield probe.number, probe


def relate_ids(changes: Sequence[Change], usual: Sequence[Change], is_race: bool) -> Ids:
    """Return how the keys of the rows that a trial has added relate to those of a reference."""
    keys, usual_keys = _collect_keys(changes), _collect_keys(usual)
    if any(keys[table] - usual_keys[table] and usual_keys[table] - keys[table] for table in list(keys)):
        return Ids.SKIPPED
    if is_race and any(len(found) > 1 for found in keys.values()):
        return Ids.SWAPPED
    return Ids.SAME


def _collect_keys(changes: Sequence[Change]) -> defaultdict[tuple[str, str], set[str]]:
    keys = defaultdict(set)
    for change in changes:
        if change.key:
            keys[change.source, change.table].add(change.key)
    return keys


def list_comparable(probes: Sequence[Shown], ids: Ids) -> Iterator[Shown]:
    """Yield the probes that ask for the same thing as in a reference. `GET /orders/7` does not, if another order may have that id."""
    for probe in probes:
        if ids is Ids.SAME or not probe.names_new_id:
            yield probe
        elif not probe.is_read:
            return  # the later ones meet what it has written
