"""A line of the merged log: `   12.345 n1:57        text`.

The source is a node with the line's number in its service.log, or else a word in brackets. It has no spaces, and only a node's ends with a
number. So neither a node's name nor its output can pass for one of Splitbrain's own lines. page/log.js reads this format.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import NamedTuple

from splitbrain.harness.core.util.formatting import escape_line, shorten

NS_PER_MS = 1_000_000
NO_TIME = 1 << 62  # sorts after every real time
MAX_TEXT_CHARS = 4000
SOURCE_WIDTH = 12


class Entry(NamedTuple):
    """`time` is in ns since the start of the run, or NO_TIME. The text is printable and masked."""

    time: int
    source: str
    text: str

    @property
    def is_from_node(self) -> bool:
        """Whether a node wrote it."""
        return not self.source.endswith("]")


def make_own_entry(time: int, kind: str, text: str) -> Entry:
    """Return a line of Splitbrain's own. Its text may quote anything."""
    return Entry(time, f"[{kind}]", shorten(escape_line(text), MAX_TEXT_CHARS))


def format_entries(entries: Iterable[Entry]) -> bytes:
    """Return the entries as lines of UTF-8."""
    lines = []
    for time, source, text in entries:
        seconds = "?" if time == NO_TIME else f"{time / 1e9:.3f}"
        lines.append(f"{seconds.rjust(9)} {source.ljust(SOURCE_WIDTH)} {text}\n")
    return "".join(lines).encode()
