"""Arranges the parts of the summary for the top of report.html: the headline, warnings, and cards such as "What happened"."""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from splitbrain.harness.core.util.formatting import escape_line
from splitbrain.harness.report.advice import describe_reference_test
from splitbrain.harness.report.summary import build_summary_parts
from splitbrain.harness.report.unreached import GAP_LABEL, name_label
from splitbrain.harness.store.results import Results

Parts = Sequence[tuple[str, str]]  # (label, text)

# Where the parts of the summary go, by label. Any other part goes to "What was found" or "What was tested".
SUBJECT = frozenset({"tested"})  # below the headline
WARNINGS = frozenset({"warning", "cut short", "left broken", "left behind", "your data", "meaning", "detail", "replicas"})  # shown first
CAUSES = frozenset({"likely cause", "timeline", "node logs", "two primaries", "commands"})
GAPS = frozenset({GAP_LABEL, "left out"})
EXAMPLE = frozenset({"example"})
ADVICE = frozenset({"fix", "accept with", "next step"})
RUN_LIMIT = "a test can show that a bug exists, but not that none does: another seed, other faults or a longer run may find one"
FILE_LIMIT = "the verdict covers only the operations in this history"


class Card(NamedTuple):
    """A titled box with labelled texts, or with labelled commands. A `wide` one has a row to itself."""

    title: str
    parts: Parts = ()
    commands: Parts = ()
    wide: bool = False


class Overview(NamedTuple):
    """The top of the page. `verdict` is valid, invalid or unknown, and `subject` names the system under test.

    `example` is the summary's example if it goes into the card of the first finding, which shows the same operations.
    """

    verdict: str
    headline: str
    subject: str
    alerts: Parts
    cards: list[Card]
    example: Parts = ()


def arrange_summary(results: Results, commands: Parts, failures: Sequence[str], has_lead: bool = False) -> Overview:
    """Sort every part of the summary into its place. `failures` are the parts of the page that could not be drawn."""
    (verdict, headline), *parts = [(name_label(label), text) for label, text in build_summary_parts(results)]

    def take(labels: frozenset[str]) -> Parts:
        taken = [part for part in parts if part[0] in labels]
        parts[:] = [part for part in parts if part[0] not in labels]
        return taken

    subject = "".join(text for _, text in take(SUBJECT))
    warnings = [*take(WARNINGS), *(("warning", failure) for failure in failures)]
    example = take(EXAMPLE) if has_lead else ()
    advice = list(take(ADVICE))
    if "try the fix" in dict(commands) and (note := describe_reference_test(results)):
        advice.append(("note", f"the command that tries the fix is {note}"))
    next_steps = Card("What to do next", advice, commands, wide=results.valid is not False)
    if results.valid is False:
        if results.coverage:
            cards = [Card("When and why", take(CAUSES)), next_steps, Card("What was found", parts, wide=True)]
        else:  # a history file says little about causes
            cards = [Card("What was found", parts, wide=True), next_steps]
    else:
        gaps = [*take(GAPS), *([("limit", RUN_LIMIT if results.coverage else FILE_LIMIT)] if results.valid is True else [])]
        cards = [Card("What was tested", [*parts, *_describe_operations(results)]), Card("What was not tested", gaps), next_steps]
    shown = [card for card in cards if card.parts or card.commands]
    if len(narrow := [card for card in shown if not card.wide]) == 1:
        shown[shown.index(narrow[0])] = narrow[0]._replace(wide=True)
    return Overview(verdict.lower(), headline, subject, warnings, shown, example)


def _describe_operations(results: Results) -> Parts:
    """Return a part that counts the operations by outcome, if there are any."""
    by_f = (results.checkers.get("stats", {}).get("facts") or {}).get("by_f") or {}
    ok, failed, unknown = (sum(counts[outcome] for counts in by_f.values()) for outcome in ("ok", "fail", "info"))
    return [("operations", escape_line(f"{ok:,} ok, {failed:,} failed, {unknown:,} indeterminate ({', '.join(by_f)})"))] if by_f else []
