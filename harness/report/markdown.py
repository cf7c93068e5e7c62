"""The frame of report.md, and the escaping of untrusted text for Markdown.

Keys, errors and logs can contain anything, and a page that shows a report must not execute it or load images from it. Text is literal
inside a code fence that has more backticks than the text does.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Mapping
from pathlib import Path

from splitbrain.harness.core.util.formatting import escape_line
from splitbrain.harness.report.failures import isolate_failure

# Text that cannot be markup: letters, digits, harmless punctuation, a colon before a space, an underscore inside a
# word.
PLAIN_TEXT = re.compile(r"(?:[^\W_]|[ .,;()→%-]|:(?= )|(?<=[^\W_])_(?=[^\W_]))*")


def format_markdown_page(
    path: str, summary: Iterable[str], details: Iterable[str], sections: Mapping[str, Callable[[], Iterable[str]]]
) -> str:
    """Return the report.md of any kind of run. A section that fails is replaced by a line that says so."""
    lines = [f"# {format_markdown_cell(Path(path).name)}", "", *format_code_block(summary)]
    lines += ["", "## Details", "", *format_code_block(details)]
    for name, build in sections.items():
        with isolate_failure(f"the section on {name} in report.md", path) as failed:
            lines += list(build())
        if failed:
            lines += ["", *format_code_block(failed)]
    return "\n".join(lines) + "\n"


def format_code_block(lines: Iterable[str]) -> list[str]:
    """Return the lines as a fenced code block."""
    text = [escape_line(line) for line in lines]
    fence = "`" * (max([2, *(len(run) for line in text for run in re.findall("`+", line))]) + 1)
    return [fence, *text, fence]


def format_markdown_cell(text: str) -> str:
    """Return text for a table cell or a line, as inline code if any of it could be markup."""
    if PLAIN_TEXT.fullmatch(text):
        return text
    text = " ".join(escape_line(text).split()).replace("\\|", "\\x7c").replace("|", "\\|")  # a bar after a backslash would end the cell
    fence = "`" * (max([0, *(len(run) for run in re.findall("`+", text))]) + 1)
    pad = " " if text.startswith("`") or text.endswith("`") else ""
    return f"{fence}{pad}{text}{pad}{fence}"
