"""Doubts a run on a copy that is known to lack settings of its original."""

from __future__ import annotations

from collections.abc import Iterator

from splitbrain.harness.check.jobs.evidence import Evidence
from splitbrain.harness.core.events.projects import SettingsMissing
from splitbrain.harness.core.verdicts.rulings import Doubt
from splitbrain.harness.core.verdicts.verdict import Reason


def doubt_missing_settings(evidence: Evidence) -> Iterator[Doubt]:
    """Yield a doubt for each lack. Findings stand: the project's files do what was seen."""
    for event in evidence.events.select(SettingsMissing):
        missing = event.missing
        headline = f"the copy lacks settings of the original's {missing.service}"
        yield Doubt(event.tag, Reason(event.tag, headline, missing.says, missing.hint))
