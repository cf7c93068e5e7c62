"""What the user has asked for, before anything is known about the system."""

from __future__ import annotations

import msgspec

from splitbrain.harness.core.records.fronts import Fronts
from splitbrain.harness.core.settings import defaults
from splitbrain.harness.store.plan import Plan


class Request(msgspec.Struct, frozen=True):
    """One command's request.

    plan           the values of the command line or of a plan file; preparing a run never changes it
    explicit       the names of the options that the user has typed
    is_stored      the plan comes from a file, so it is complete
    is_series      it is for the many runs of `search` or `shrink`
    confirmed      the user has given --yes
    accepts_real_effects  the user has given --yes-outside
    allow_faults   the faults that Splitbrain may choose for a running system: those of --allow-faults, and those confirmed at a terminal
    named_rows     the failures that --nemesis names for an assessment, which allows their faults
    other_options  the words to append to each suggested command
    is_assessment  it is for the runs on one service of an assessment
    jobs           how many rows of an assessment to play at once; None lets the load decide
    known_absent   the members whose absence an assessment has recorded; its further copies do not wait for them
    known_fronts   what an assessment's first copy has shown about the proxies, so that its further copies need no trial
    only_rows      the service and the failure of each row to which an assessment is limited, besides `apply`; None for no limit
    """

    plan: Plan
    explicit: frozenset[str] = frozenset()
    is_stored: bool = False
    is_series: bool = False
    confirmed: bool = False
    other_options: tuple[str, ...] = ()
    is_assessment: bool = False
    jobs: int | None = None
    accepts_real_effects: bool = False
    known_absent: frozenset[str] = frozenset()
    known_fronts: Fronts | None = None
    only_rows: frozenset[tuple[str, str]] | None = None
    allow_faults: frozenset[str] = frozenset()
    named_rows: frozenset[str] = frozenset()

    def leaves_open(self, option: str) -> bool:
        """Return whether Splitbrain may choose this option's value."""
        return not self.is_stored and option not in self.explicit

    def follows_project(self, located: Plan) -> bool:
        """Return whether targets take options from the project, so that the load is no safer than its application."""
        return not self.is_stored and bool(located.compose or located.compose_files)

    @property
    def has_containers(self) -> bool:
        """Whether the system runs in containers or pods, which can be surveyed."""
        return bool(self.plan.attach) and not self.plan.urls

    @property
    def may_play_rows(self) -> bool:
        """Whether it may be for an assessment, or repeats one of its rows."""
        return defaults.ASSESS in self.plan.nemesis or self.implies_assessment or bool(self.plan.failure)

    @property
    def implies_assessment(self) -> bool:
        """Whether it leaves all about the faults on some Docker containers open. That means an assessment."""
        if self.is_series or not self.has_containers or self.plan.namespace:
            return False
        return all(map(self.leaves_open, ("nemesis", "schedule", "time_limit")))
