"""Lists the rulings behind a verdict, and what became of each."""

from __future__ import annotations

import textwrap
from collections.abc import Iterable, Mapping, Sequence

from splitbrain.harness.core.util.formatting import escape_line
from splitbrain.harness.core.verdicts.rulings import Decision, Doubt, Finding, Ruling, Waiver, decide, is_voided_by, is_waived_by
from splitbrain.harness.report.summary import WIDTH, wrap_paragraph

LABEL = "rulings"
MAX_TEXT_CHARS = 160  # a finding's is the message of an anomaly


def format_rulings(rulings: Sequence[Ruling], part_names: Mapping[str, str] | None = None) -> list[str]:
    """Return a paragraph with an item for each ruling, if there are any. `part_names` has what to call a part instead of its folder."""
    if not rulings:
        return []
    decision = decide(rulings)
    waivers = [ruling for ruling in rulings if isinstance(ruling, Waiver)]
    items = [escape_line(f"{_describe_fate(ruling, decision, waivers)}: {_describe(ruling, part_names or {})}") for ruling in rulings]
    return ["", *wrap_paragraph(LABEL, "\n".join(items), WIDTH)]


def _describe_fate(ruling: Ruling, decision: Decision, waivers: Sequence[Waiver]) -> str:
    if isinstance(ruling, Waiver):
        return "waiver applies" if any(is_waived_by(each, ruling) for each in decision.waived) else "waiver covers nothing"
    noun = "finding" if isinstance(ruling, Finding) else "doubt"
    if ruling in decision.waived:
        return f"{noun} waived by {_name_rules(waiver for waiver in waivers if is_waived_by(ruling, waiver))}"
    if isinstance(ruling, Finding) and ruling in decision.voided:
        return f"{noun} voided by {_name_rules(doubt for doubt in decision.doubts if is_voided_by(ruling, doubt))}"
    return f"{noun} stands"


def _name_rules(rulings: Iterable[Doubt | Waiver]) -> str:
    """Name doubts by their codes and waivers by their rules, as their own items do."""
    return ", ".join(dict.fromkeys(ruling.reason.code if isinstance(ruling, Doubt) else ruling.rule for ruling in rulings))


def _describe(ruling: Ruling, part_names: Mapping[str, str]) -> str:
    """Return a text such as `lost-write ×12 (set, power-cut in db): ...`."""
    count = f" ×{ruling.count:,}" if isinstance(ruling, Finding) and ruling.count > 1 else ""
    sources = [ruling.rule if ruling.rule != ruling.reason.code else "", part_names.get(ruling.part, ruling.part)]
    source = f" ({', '.join(filter(None, sources))})" if any(sources) else ""
    text = ruling.reason.describe() if isinstance(ruling, Waiver) else ruling.reason.headline  # a waiver's detail says why
    return f"{ruling.reason.code}{count}{source}: {textwrap.shorten(text, MAX_TEXT_CHARS, placeholder=' …')}"
