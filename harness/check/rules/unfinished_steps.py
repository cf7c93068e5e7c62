"""Voids the findings of a run in which the project was not formed again, or not changed, as its owner would have done it."""

from __future__ import annotations

from collections.abc import Iterator

from splitbrain.harness.check.jobs.evidence import Evidence
from splitbrain.harness.core.protocols.applying import CHANGE_DOUBT
from splitbrain.harness.core.protocols.recreation import RECREATION_DOUBT
from splitbrain.harness.core.rulings import Doubt
from splitbrain.harness.core.verdict import Reason


def doubt_unfinished_recreation(evidence: Evidence) -> Iterator[Doubt]:
    """Yield a doubt if `down` and `up` were not played to their end."""
    return _doubt_findings(evidence, RECREATION_DOUBT, "`down` and `up` could not be played to their end")


def doubt_unfinished_change(evidence: Evidence) -> Iterator[Doubt]:
    """Yield a doubt if the override of --apply could not be rehearsed."""
    return _doubt_findings(evidence, CHANGE_DOUBT, "the change could not be rehearsed")


def _doubt_findings(evidence: Evidence, name: str, headline: str) -> Iterator[Doubt]:
    if event := evidence.find_event(name):
        yield Doubt(name, Reason(name, headline, event["says"]), voids=evidence.cover_findings(*evidence.verdicts))
