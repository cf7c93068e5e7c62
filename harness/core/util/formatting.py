"""Formats text for messages: counts with their plurals, percentages, and escaped data of users.

"1 reads" and "1e+02 %" look like errors, and raw data could contain secrets or terminal commands.
"""

from __future__ import annotations

import re
import sys
from collections.abc import Iterable, Sequence
from itertools import groupby

from splitbrain.harness.core.secrets.masking import mask_distinctive

# Commands to CI servers in a job's output: `::error::` at the start of a line, `##[error]` and `##vso[…]` anywhere.
_LINE_COMMAND, _INLINE_COMMAND = re.compile(r"^(\s*):(?=:[A-Za-z])"), re.compile(r"#(?=#(?:vso|teamcity)?\[)")
MAX_NAMES_SHOWN = 8


def escape_line(text: str) -> str:
    """Mask secrets, and escape the text as one line, so that a user's data cannot control a terminal or a CI server."""
    text = mask_distinctive(text)
    if not text.isprintable():
        text = "".join(letter if letter.isprintable() else ascii(letter)[1:-1] for letter in text)
    if "::" not in text and "##" not in text:  # true of most lines of a large log, and much faster than the patterns
        return text
    return _INLINE_COMMAND.sub(r"\\x23", _LINE_COMMAND.sub(r"\1\\x3a", text))


def escape_lines(text: str) -> str:
    """Mask and escape each line of a text."""
    return "\n".join(map(escape_line, text.split("\n")))


def print_progress(line: str) -> None:
    """Print a line to stderr at once, masked and escaped."""
    print(escape_line(line), file=sys.stderr, flush=True)


def shorten(text: str, max_chars: int, tail_chars: int = 0) -> str:
    """Cut a text to `max_chars` characters, with an ellipsis before its last `tail_chars`."""
    return text if len(text) <= max_chars else f"{text[: max_chars - tail_chars - 1]}…{text[len(text) - tail_chars :]}"


def format_count(number: int, thing: str, things: str = "") -> str:
    """Format a count: `1 read`, `2,042 reads`. `things` is the plural, if it is irregular."""
    return f"{number:,} {thing if number == 1 else things or f'{thing}s'}"


def join_with_and(words: Iterable[str]) -> str:
    """Join words as in `n1, n2 and n3`."""
    items = list(words)
    return " and ".join([", ".join(items[:-1]), items[-1]] if len(items) > 1 else items)


def format_times(number: int) -> str:
    """Format a number of times: `once`, `twice`, `3 times`."""
    return {1: "once", 2: "twice"}.get(number, f"{number:,} times")


def merge_repeats(steps: Iterable[str]) -> list[str]:
    """Merge equal neighbours, as in `n1 killed (3 times)`."""
    counted = ((step, len(list(repeats))) for step, repeats in groupby(steps))
    return [step if count == 1 else f"{step} ({format_times(count)})" for step, count in counted]


def format_percent(part: int, whole: int) -> str:
    """Format a percentage: `27 %`, `9.9 %`. It is never rounded to 0 or 100."""
    if not part or part == whole:
        return "100 %" if part else "0 %"
    percent = 100 * part / whole
    return f"{min(99, round(percent))} %" if percent >= 10 else f"{percent:.2g} %"


def format_name_list(names: Sequence[str]) -> str:
    """Join names for a message, abbreviating a long list to "a, b and 3 more"."""
    hidden_count = len(names) - MAX_NAMES_SHOWN
    return ", ".join(names[:MAX_NAMES_SHOWN]) + (f" and {hidden_count} more" if hidden_count > 0 else "")
