"""Voids the findings of a run in which the project was not formed again, or not changed, as its owner would have done it."""

from __future__ import annotations

from collections.abc import Iterator

from splitbrain.harness.check.jobs.evidence import Evidence
from splitbrain.harness.core.events.projects import ChangeDoubt, RecreationDoubt
from splitbrain.harness.core.verdicts.rulings import Doubt
from splitbrain.harness.core.verdicts.verdict import Reason


def doubt_unfinished_recreation(evidence: Evidence) -> Iterator[Doubt]:
    """Yield a doubt if `down` and `up` were not played to their end."""
    if event := evidence.events.first(RecreationDoubt):
        yield _doubt_findings(evidence, event, "`down` and `up` could not be played to their end")


def doubt_unfinished_change(evidence: Evidence) -> Iterator[Doubt]:
    """Yield a doubt if the override of --apply could not be rehearsed."""
    if event := evidence.events.first(ChangeDoubt):
        yield _doubt_findings(evidence, event, "the change could not be rehearsed")


def _doubt_findings(evidence: Evidence, event: RecreationDoubt | ChangeDoubt, headline: str) -> Doubt:
    return Doubt(event.tag, Reason(event.tag, headline, event.says), voids=evidence.cover_findings(*evidence.verdicts))
