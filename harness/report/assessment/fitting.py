"""Fills a screen of a fixed height, in the order of importance.

A screen has slots, which begin empty. The caller makes offers, the most important first, and each gives one slot a longer text. An offer is
taken only if the whole screen, with the count of what it leaves out, still fits. So the bound holds for any number and length of texts.
"""

from __future__ import annotations

import textwrap
from collections import Counter
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from itertools import groupby

from splitbrain.harness.core.util.formatting import escape_line, format_count, join_with_and
from splitbrain.harness.report.brief import count_rows
from splitbrain.harness.report.outline import NUMBERED_LABELS
from splitbrain.harness.report.summary import LABEL_COLUMNS, wrap_paragraph

HIDDEN_LABEL, WARNING_LABEL = "not shown", "warning"
Text = Sequence[tuple[str, str]]  # (label, text) pairs, escaped


@dataclass(eq=False)
class Slot:
    """A place on the screen. Slots with the same `section` form a paragraph.

    noun   what it counts as while it is empty; "" if it need not be counted
    whole  its text if nothing is left out; by default, any text is whole
    """

    section: int
    noun: str = ""
    whole: Text = ()
    text: Text = ()


class Screen:
    """Some slots, followed by the count of what is left out, and by a `footer` that is always shown."""

    def __init__(self, width: int, height: int, footer: Text = ()) -> None:
        self.width = width
        self._height = height
        self._footer = footer
        self._slots: list[Slot] = []

    def add_slot(self, section: int, noun: str = "", whole: Text = ()) -> Slot:
        """Return a new slot at the end of its section. All slots must be added before the first offer."""
        self._slots.append(slot := Slot(section, noun, whole))
        self._slots.sort(key=lambda each: each.section)
        return slot

    def offer(self, slot: Slot, text: Text) -> None:
        """Give the slot this text, unless the screen would then be too long."""
        before, slot.text = slot.text, text
        if text != before and count_rows(self.format(), self.width) > self._height:
            slot.text = before

    def shorten(self, text: str, lines: int) -> str:
        """Return the text escaped, and cut between words if it takes more than about that many lines."""
        escaped, room = escape_line(text), lines * (self.width - LABEL_COLUMNS) - 4 * (lines - 1)
        return escaped if len(escaped) <= room else textwrap.shorten(escaped, room, placeholder=" …", break_on_hyphens=False)

    def list_parts(self) -> list[tuple[str, str]]:
        """Return all that is shown."""
        return [part for section in self._list_sections() for part in section]

    def format(self) -> list[str]:
        """Return the lines. A blank one comes before each section, and after each finding that has parts."""
        lines: list[str] = []
        for section in self._list_sections():
            lines += [""] if lines else []
            lines += self._format_section(section)
        return lines

    def _list_sections(self) -> list[list[tuple[str, str]]]:
        sections = [[part for slot in slots for part in slot.text] for _, slots in groupby(self._slots, key=lambda slot: slot.section)]
        sections[-1] += [*self._count_hidden(), *self._footer]
        return [section for section in sections if section]

    def _format_section(self, parts: Text) -> Iterable[str]:
        follows_finding = is_in_finding = False
        for label, alike in groupby(parts, key=lambda part: part[0]):
            is_numbered = label.startswith(NUMBERED_LABELS)
            if is_numbered and follows_finding:
                yield ""
            follows_finding, is_in_finding = is_in_finding and not is_numbered, is_in_finding or is_numbered
            texts = [text for _, text in alike]
            for text in texts if label == WARNING_LABEL else ["\n".join(texts)]:  # each warning has its own label
                yield from wrap_paragraph(label, text, self.width)

    def _count_hidden(self) -> Text:
        counted = [slot for slot in self._slots if slot.noun]
        hidden = Counter(slot.noun for slot in counted if not slot.text)
        shortened = Counter(slot.noun for slot in counted if slot.text and slot.whole and slot.text != slot.whole)
        phrases = [_join_counts(hidden)] if hidden else []
        if shortened:
            phrases.append(f"more about {_join_counts(shortened)}")
        return [(HIDDEN_LABEL, "; ".join(phrases))] if phrases else []


def _join_counts(counts: Counter[str]) -> str:
    return join_with_and(format_count(count, noun) for noun, count in counts.items())
