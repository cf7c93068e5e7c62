"""Decides whether a difference at one place counts, or is only a warning. The first ground in GROUNDS that applies decides.

What the application is seen to do with a value comes first. A name is asked last, and only through `Weights.believes_name`: about a
value that nothing reads and that the user has not declared. guesses.py finds out whether that has changed the result.
"""

from __future__ import annotations

import copy
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

from splitbrain.harness.apps.verdict import roles
from splitbrain.harness.apps.verdict.baseline import Baseline
from splitbrain.harness.apps.verdict.facts import REPEATED, Facts, Place, measure, sum_numbers
from splitbrain.harness.store.trials import TableUse, normalize_table


@dataclass
class Probed:
    """What a trial's probes have shown. The tables are those that the compared ones query, as (service, table)."""

    differs: bool = False
    queried: set[tuple[str, str]] = field(default_factory=set)
    displayed: set[tuple[str, str]] = field(default_factory=set)  # by probes that only read


class Case(NamedTuple):
    """A place at which a trial is compared with a reference, and what is known about it."""

    place: Place
    facts: Facts
    usual: Facts
    is_race: bool
    use: TableUse
    probed: Probed
    weights: Weights

    @property
    def table(self) -> tuple[str, str]:
        """Its table, as `Probed` spells it."""
        return self.place.source, normalize_table(self.place.table)

    def is_surplus(self) -> bool:
        """Return True for a column that only this trial has set, or in which it has a higher number: the marks that a retry leaves."""
        if not self.place.column or self.place not in self.facts:
            return False
        if self.place not in self.usual:
            return True
        return 0 <= sum_numbers(self.usual[self.place]) < sum_numbers(self.facts[self.place])


class Ground(NamedTuple):
    """A reason why a difference counts, or does not."""

    name: str
    counts: bool
    applies: Callable[[Case], bool]


def is_declared(case: Case) -> bool:
    """The user's file lists it under `data`."""
    return case.place.matches(case.weights.declared)


def is_expiring(case: Case) -> bool:
    """A key that expires may be there or not, so only answers and probes can tell."""
    return case.place.is_expiring


def is_repeatable(case: Case) -> bool:
    """A job is judged by its work, and the receiver of a message with the same id can drop it."""
    return case.place.is_job or case.place.column == REPEATED


def is_shown(case: Case) -> bool:
    """A probe got another answer than after any serial order."""
    return case.probed.differs


def is_cached(case: Case) -> bool:
    """Readers show the same, although an entry that they fill in is there or not, or a key that they ask for is missing."""
    place = case.place
    if place.column or case.table not in case.probed.displayed:
        return False
    is_miss = case.use.holds_keys and place.action == "add" and place not in case.facts
    return case.use.is_cache or is_miss


def is_queried(case: Case) -> bool:
    """A statement filters or aggregates on the column, or searches for such rows."""
    if not case.place.column:
        return case.use.is_searched
    return case.place.base_column in case.use.filtered


def is_version(case: Case) -> bool:
    """The column only guards the writes of other columns: each compares it with the value read, and adds one."""
    place = case.place
    if place.base_column not in case.use.swapped:
        return False
    if place.action == "add":
        return sum_numbers(case.facts.get(place, ())) != sum_numbers(case.usual.get(place, ()))
    alone = (each.facts for each in case.weights.baseline.references if len(each.requests) == 1 and place in each.facts)
    for facts in alone:
        has_other_column = any(other != place and other.rows == place.rows for other in facts)
        if has_other_column and all(step == 1 for _, step in facts[place]):
            return True
    return False


def is_never_read(case: Case) -> bool:
    """Probes query the table and show nothing, and no statement reads this surplus."""
    use = case.use
    is_read = use.is_fetched_whole or case.place.base_column in (*use.selected, *use.computed, *use.swapped)
    return case.table in case.probed.queried and case.is_surplus() and not is_read


def is_not_displayed(case: Case) -> bool:
    """Probes that only read query the table, and do not show this surplus. One in an older row's usual effect may be an amount."""
    is_usual_update = case.place.action == "update" and case.place in case.usual
    return case.table in case.probed.displayed and case.is_surplus() and not is_usual_update


def is_read(case: Case) -> bool:
    """A query singles it out. One that fetches whole rows says nothing about a column, unless a race has lost a change of it."""
    place = case.place
    if case.weights.is_singled_out(place):
        return True
    return case.is_race and case.use.is_fetched_whole and _has_lost_change(case)


def _has_lost_change(case: Case) -> bool:
    """Return True if a number has moved no further than usual, or is lower in a new row: a counter that both requests began at zero."""
    place = case.place
    usual = case.usual.get(case.place, ())
    actual = case.facts.get(case.place, ())
    if not place.column:
        return False
    if place.action == "add":
        return len(actual) == len(usual) and sum_numbers(actual) < sum_numbers(usual)
    return 0 < measure(place, usual) >= measure(place, actual)


def is_named_like_bookkeeping(case: Case) -> bool:
    """Nothing reads it, and its name is that of a session, a log, a statistic or a call that only asks. This is a guess."""
    return case.weights.believes_name(case.place, case.place.is_side)


EXPIRES = Ground("expires", False, is_expiring)
SHOWN = Ground("shown", True, is_shown)
READ = Ground("read", True, is_read)
GUESS = Ground("name", False, is_named_like_bookkeeping)
UNREAD = Ground("rows", True, lambda _: True)  # no probe could show it, so the rows decide
GROUNDS = (
    Ground("declared", True, is_declared),
    EXPIRES,
    Ground("repeatable", False, is_repeatable),
    SHOWN,
    Ground("cached", False, is_cached),
    Ground("queried", True, is_queried),
    Ground("version", False, is_version),
    Ground("never-read", False, is_never_read),
    Ground("not-displayed", False, is_not_displayed),
    READ,
    GUESS,
    UNREAD,
)


class Weights:
    """Weighs the places of one scenario.

    declared       the user's patterns of tables and columns that are data
    ignored_names  None, unless it ignores names; then it collects the places whose names it would have believed
    """

    def __init__(self, baseline: Baseline, uses: Sequence[TableUse], declared: Sequence[str]) -> None:
        self.baseline = baseline
        self.declared = declared
        self.ignored_names: set[Place] | None = None
        self._uses = {(use.source, use.table): use for use in uses}

    def copy_without_names(self) -> Weights:
        """Return weights that judge as if no name meant anything."""
        nameless = copy.copy(self)
        nameless.ignored_names = set()
        return nameless

    def get_use(self, place: Place) -> TableUse:
        """Return how the application reads a place's table."""
        return self._uses.get((place.source, place.table)) or TableUse(place.source, place.table)

    def weigh(self, place: Place, facts: Facts, usual: Facts, is_race: bool, probed: Probed) -> Ground:
        """Return the ground for a difference between a trial's facts and a reference's."""
        if place.column and place.action == "add" and not place.matches(self.declared):
            # The columns of a row that is there or not differ with it, and weigh no more than it does.
            is_same_count = len(facts.get(place.rows, ())) == len(usual.get(place.rows, ()))
            if not is_same_count and not (of_rows := self.weigh(place.rows, facts, usual, is_race, probed)).counts:
                return of_rows
        case = Case(place, facts, usual, is_race, self.get_use(place), probed, self)
        return next(ground for ground in GROUNDS if ground.applies(case))

    def weigh_effect(self, place: Place) -> Ground:
        """Return the ground that would apply if a place were missing in a race, and no probe showed that."""
        usual = next((reference.facts for reference in self.baseline.unmasked if place in reference.facts), {})
        return self.weigh(place, {}, usual, True, Probed())

    def is_singled_out(self, place: Place) -> bool:
        """Return True if a statement names the column, or a request looks for such rows. Fetching a whole row names none of its columns."""
        use = self.get_use(place)
        if use.holds_keys:  # no command has columns, and a key is one value
            return use.is_displayed
        if place.column:
            return place.base_column in (*use.selected, *use.filtered)
        # Only SQL shows that it just looks up a row by its key.
        return use.is_searched or (use.is_displayed and not use.filtered)

    def is_unread(self, place: Place) -> bool:
        """Return True if nothing singles a place out, and the user has not declared it."""
        return not place.matches(self.declared) and not self.is_singled_out(place)

    def believes_name(self, place: Place, is_suggestive: bool) -> bool:
        """Return True if a place has a name or a word that suggests something, and that may lower a difference there."""
        if not is_suggestive or not self.is_unread(place):
            return False
        if self.ignored_names is None:
            return True
        self.ignored_names.add(place)
        return False

    def may_be_state(self, place: Place) -> bool:
        """Return True if a number may stand for a state, since nothing adds to it: statements filter on it, or it is named so."""
        use = self.get_use(place)
        if place.matches(self.declared) or place.base_column in use.computed or self.baseline.accumulates(place):
            return False
        return place.base_column in use.filtered or self.believes_name(place, roles.has_name(roles.STATE_COLUMN, place.column))

    def is_queue(self, place: Place, *trials: Facts) -> bool:
        """Return True if a table holds jobs, which are judged by their work: only workers read it, or it is named so and not searched."""
        if place.matches(self.declared):
            return False
        if self.get_use(place).is_polled:
            return True
        return self.believes_name(place.rows, _is_named_like_queue(place, *trials))


def _is_named_like_queue(place: Place, *trials: Facts) -> bool:
    """Return True if a place is in a table that is named like a queue, unless its rows have titles or the like."""
    columns = (other.column for facts in trials for other in facts if other.table == place.table)
    return place.is_queue and not any(map(roles.TODO_COLUMN.fullmatch, columns))
