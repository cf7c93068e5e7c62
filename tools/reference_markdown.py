"""Converts docstrings and help texts to Markdown that GitHub and MkDocs render alike."""

from __future__ import annotations

import inspect
import re
import textwrap
from collections.abc import Iterable, Sequence
from pathlib import Path

INTRODUCTIONS = Path(__file__).with_name("introductions")
CODE_SPAN = re.compile(r"(`[^`]+`)")
LABELLED_LINE = re.compile(r" {0,4}(\S+(?: \S+){0,2}) {2,}(\S.*)")  # "Undone by     heal"
MIN_CONTINUATION_INDENT = 5


def read_introduction(page: str) -> str:
    """Return the written part of a generated page, which no single declaration owns. Its links are relative to that page."""
    return (INTRODUCTIONS / page).read_text().strip()


def escape(text: str) -> str:
    """Return plain text on one line, with Markdown's special characters escaped outside code spans."""
    parts = CODE_SPAN.split(" ".join(text.split()))
    parts[::2] = [re.sub(r"([\\*\[\]]|(?<!\w)_|^#)", r"\\\1", part).replace("<", "&lt;") for part in parts[::2]]
    return "".join(parts)


def format_table(columns: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    """Return a table of Markdown cells, or "" if there are no rows."""
    lines = ["| " + " | ".join(map(_escape_pipes, row)) + " |" for row in rows]
    return "\n".join(["| " + " | ".join(columns) + " |", "|" + "---|" * len(columns), *lines]) if lines else ""


def _escape_pipes(cell: str) -> str:
    """Escape `|` as an entity. GitHub and MkDocs disagree about backslashes in a table's code spans, so those become HTML."""
    parts = CODE_SPAN.split(cell)
    parts[1::2] = [f"<code>{escape(span[1:-1])}</code>" if "|" in span else span for span in parts[1::2]]
    return "".join(parts).replace("|", "&#124;")


def format_code(text: str, language: str = "text") -> str:
    """Return a fenced code block."""
    return f"```{language}\n{textwrap.dedent(text).strip(chr(10))}\n```"


def format_docstring(docstring: str | None) -> str:
    """Return a docstring as Markdown: prose is reflowed, labelled lines become a list, and other layouts stay as written."""
    return "\n\n".join(_format_paragraph(paragraph) for paragraph in inspect.cleandoc(docstring or "").split("\n\n") if paragraph.strip())


def _format_paragraph(paragraph: str) -> str:
    items: list[list[str]] = []
    for line in paragraph.splitlines():
        if match := LABELLED_LINE.fullmatch(line):
            items.append([match[1], match[2]])
        elif items and line.startswith(" " * MIN_CONTINUATION_INDENT):
            items[-1][1] += line
        else:
            return format_code(paragraph) if re.search(r"  |^(-|\d\.) ", paragraph, re.MULTILINE) else escape(paragraph)
    return "\n".join(f"- **{escape(label)}**: {escape(text)}" for label, text in items)
