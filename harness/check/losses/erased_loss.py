"""Withholds the verdict of a run whose `down` and `up` were not played to their end."""

from __future__ import annotations

from splitbrain.harness.core.erasure import Events
from splitbrain.harness.core.protocols.recreation import RECREATION_DOUBT
from splitbrain.harness.core.verdict import Reason, Verdict


def doubt_unfinished_recreation(events: Events, verdicts: dict[str, Verdict]) -> dict[str, Verdict]:
    """Return the verdicts, with none invalid if the project was not formed again as its owner would have formed it."""
    if doubt := next((event for event in events if event["event"] == RECREATION_DOUBT), None):
        reason = Reason(RECREATION_DOUBT, "`down` and `up` could not be played to their end", doubt["says"])
        verdicts = {name: _withhold(verdict, reason) if verdict.valid is False else verdict for name, verdict in verdicts.items()}
        verdicts[RECREATION_DOUBT] = Verdict("unknown", reasons=[reason])
    return verdicts


def _withhold(verdict: Verdict, doubt: Reason) -> Verdict:
    return Verdict("unknown", reasons=[doubt], facts=verdict.facts, at_end=verdict.at_end)
