"""Reads the stored rows of bench/figures/, and writes generated blocks between their markers in the evidence and the README."""

from __future__ import annotations

import json
import re
import textwrap
from collections.abc import Iterable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any

from validation import FIGURES, TOP

BLOCK = re.compile(r"(<!-- figures: (\w+) -->\n).*?(<!-- end of figures -->)", re.DOTALL)
PAGES = (TOP / "docs/evidence/index.md", TOP / "bench/RESULTS.md")  # the main figures, and the others
TOP_LINK = "](../../"  # how a generated link begins, if it leads from the manual's page to a file of the repository
LINE_WIDTH = 160
Row = dict[str, Any]


def read_judged_rows(name: str) -> list[Row]:
    """Return the runs of applications that have a verdict."""
    return [row for row in read_rows(name) if "verdict" in row]


def read_rows(name: str) -> list[Row]:
    """Return the rows of bench/figures/NAME.jsonl, oldest first, or none if the file does not exist."""
    path = FIGURES / f"{name}.jsonl"
    return [json.loads(line) for line in path.read_text().splitlines()] if path.is_file() else []


def read_newest_rows(name: str) -> list[Row]:
    """Return the newest row of each case in bench/figures/NAME.jsonl."""
    return list({row["case"]: row for row in read_rows(name)}.values())


def add_up(rows: Iterable[Row], key: str) -> int:
    """Return the sum of a count over the rows that have it."""
    return sum(row.get(key, 0) for row in rows)


def format_table(columns: str, lines: Iterable[Sequence[object]]) -> Iterator[str]:
    """Yield the lines of a Markdown table."""
    yield f"| {columns} |"
    yield "|---" * (columns.count("|") + 1) + "|"
    yield from ("| " + " | ".join(map(str, line)) + " |" for line in lines)


def format_range(values: Iterable[float | None], unit: str = "", digits: int = 0) -> str:
    """Return "LEAST to MOST", one number if the two are equal, or "-" without values."""
    known = sorted(each for each in values if each is not None)
    return " to ".join(dict.fromkeys(f"{each:,.{digits}f}" for each in (known[0], known[-1]))) + unit if known else "-"


def format_names(names: Iterable[str]) -> str:
    """Return the names as a list of code spans, or "none"."""
    return ", ".join(f"`{name}`" for name in names) or "none"


def format_source(command: str, name: str, rows: Iterable[Row]) -> tuple[str, str]:
    """Return the paragraph that ends a block: its command, its data file NAME.jsonl, and the commit of the rows that it shows."""
    commits = {row.get("commit") for row in rows}
    if not all(commits):
        origin = "unrecorded commits"
    elif len(commits) == 1:
        origin = f"commit {format_names(commits)}"
    else:
        origin = f"{len(commits)} commits"
    return "", f"Command: `{command}`. [Data](../../bench/figures/{name}.jsonl) from {origin}."


def wrap_paragraphs(lines: Iterable[str]) -> Iterator[str]:
    """Yield the lines, with long ones wrapped unless they belong to a table."""
    for line in lines:
        is_kept = not line or line.startswith("|")
        yield from [line] if is_kept else textwrap.wrap(line, LINE_WIDTH, break_long_words=False, break_on_hyphens=False)


def fill_blocks(blocks: Mapping[str, Iterable[str]]) -> dict[Path, str]:
    """Return the text of each page with the named blocks replaced. Raise LookupError if no page has the markers of one."""
    texts = {name: "\n".join(lines) for name, lines in blocks.items()}
    pages = {path: path.read_text() for path in (TOP / "README.md", *PAGES)}
    if missing := texts.keys() - {name for page in pages.values() for _, name, _ in BLOCK.findall(page)}:
        raise LookupError(f"no page of the evidence has the markers for: {', '.join(sorted(missing))}")
    return {path: _fill_page(page, texts, depth=len(path.relative_to(TOP).parents) - 1) for path, page in pages.items()}


def _fill_page(page: str, texts: Mapping[str, str], depth: int) -> str:
    """Return a page that is `depth` folders below the top with its blocks replaced."""

    def fill(match: re.Match[str]) -> str:
        text = texts[match[2]].replace(TOP_LINK, "](" + "../" * depth)
        return f"{match[1]}\n{text}\n\n{match[3]}"

    return BLOCK.sub(lambda match: fill(match) if match[2] in texts else match[0], page)
