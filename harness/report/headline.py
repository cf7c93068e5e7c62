"""Lays out a verdict's reasons: the first one gives the headline. No sentence is parsed or cut, so a plain string is shown whole."""

from __future__ import annotations

from collections.abc import Sequence

from splitbrain.harness.core.verdicts.verdict import Reason

MAX_HEADLINE_CHARS = 120  # of two ways to write a headline, the longer one is used only if it fits
DETAIL_LABEL = "detail"
REST_LABEL = "also"


def arrange_reasons(reasons: Sequence[Reason]) -> tuple[str, list[tuple[str, list[str]]]]:
    """Return the headline, and (label, lines) pairs with all else but the hints. A short detail joins its headline."""
    if not reasons:
        return "no checker reached a verdict", []
    first = reasons[0]
    others = (REST_LABEL, [reason.describe() for reason in reasons[1:]])
    if len(first.describe()) <= MAX_HEADLINE_CHARS:
        return first.describe(), [others]
    return first.headline, [(DETAIL_LABEL, [first.detail]), others]


def list_hints(reasons: Sequence[Reason], general_advice: str) -> list[str]:
    """Return the next steps, each once. The general advice stands in if the headline's reason has no hint of its own."""
    hints = list(dict.fromkeys(reason.hint for reason in reasons if reason.hint))
    return hints if reasons and reasons[0].hint else [general_advice, *hints]
