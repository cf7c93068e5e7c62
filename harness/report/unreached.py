"""Says what a valid run did not reach, and the step that would reach each."""

from __future__ import annotations

from splitbrain.harness.store.results import Results

GAP_LABEL = "not tested"
# The layout tells these parts apart, but all are shown as gaps.
UNREACHED_LABEL, UNEXERCISED_LABEL, IDLE_LINES_LABEL = "unreached", "not exercised", "never fired"


def name_label(label: str) -> str:
    """Return a part's label as the reader sees it, for whom all gaps have one name."""
    return GAP_LABEL if label in (UNREACHED_LABEL, UNEXERCISED_LABEL, IDLE_LINES_LABEL) else label


def describe_unreached(results: Results) -> list[str]:
    """Return a line for each subject that no other part of the verdict names, the most valuable first."""
    return [f"{each.says}: {each.step}" for each in results.unreached if not each.is_told]


def limit_unreached(parts: list[tuple[str, str]], most: int) -> list[tuple[str, str]]:
    """Return the parts of a verdict with only the first of those lines, and a count of the others."""
    return [(label, _keep_lines(text, most) if label == UNREACHED_LABEL else text) for label, text in parts]


def _keep_lines(text: str, most: int) -> str:
    lines = text.split("\n")
    if len(lines) <= most:
        return text
    return "\n".join(lines[:most]) + f" (and {len(lines) - most} more)"
