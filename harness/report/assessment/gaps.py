"""Words the gaps of an assessment, which are the doubts and waivers of `check/assessment_gaps.py`. Nothing here is escaped."""

from __future__ import annotations

import json

from splitbrain.harness.check.assessment_gaps import CANNOT_PLAY, GAP_ACCEPTED
from splitbrain.harness.core.events.subject import GAP_CODES
from splitbrain.harness.core.verdicts.rule_lists import RULE_FAILED
from splitbrain.harness.core.verdicts.rulings import Doubt, Waiver, decide
from splitbrain.harness.store.results import Results

GAP_REASONS = (*GAP_CODES.values(), CANNOT_PLAY, RULE_FAILED)  # a rule that has failed may have missed a gap


def list_gaps(results: Results) -> list[Doubt]:
    """Return those that the user has not accepted. Only a row can have the gaps of its own copy, and it then says so itself."""
    return [doubt for doubt in decide(results.rulings).doubts if not doubt.part and doubt.reason.code in GAP_REASONS]


def list_gap_lines(results: Results) -> list[str]:
    """Return the line of --accept for each store or member among them."""
    names = [doubt.rule for doubt in list_gaps(results) if doubt.reason.code in GAP_CODES.values()]
    return [f'accept.{json.dumps(name, ensure_ascii=False)} = "YOUR REASON"' for name in names]


def describe_accepted_gaps(results: Results) -> list[str]:
    """Return a sentence for each gap that a line of --accept has settled."""
    reasons = [ruling.reason for ruling in results.rulings if isinstance(ruling, Waiver) and ruling.reason.code == GAP_ACCEPTED]
    return [f"{reason.headline} ({reason.detail})" for reason in reasons]
