"""Formats the page on replication patterns from the rows of `splitbrain matrix`."""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path

from splitbrain.harness.experiments.matrix import Row, read_matrix_rows
from tools.reference_markdown import escape, format_table

TOP = Path(__file__).parents[1]
TARGETS = ("quorum_store", "order_service")


def format_patterns() -> Iterator[str]:
    """Yield the blocks of the page on patterns."""
    yield "# Replication patterns"
    yield (
        '`splitbrain matrix TARGET --pattern "NAME"` [runs a pattern off and on](../guides/patterns.md). The tables have the options '
        "that differ. Each name leads to the pattern's file, with the whole plan, its source, and its costs and limits."
    )
    for target in TARGETS:
        folder = TOP / "targets" / target / "matrix"
        rows = zip(sorted(folder.glob("*.toml")), read_matrix_rows(folder), strict=True)
        yield f"## {target}"
        yield format_table(("pattern", "why", "off", "on"), (_format_row(path, row) for path, row in rows))


def _format_row(path: Path, row: Row) -> tuple[str, str, str, str]:
    link = f"[{row.pattern}](../../{path.relative_to(TOP).as_posix()})"
    off, on = _list_options(row, "off"), _list_options(row, "on")
    return link, escape(row.why), _format_difference(off, on), _format_difference(on, off)


def _list_options(row: Row, side: str) -> list[str]:
    """Return a side's target options as they are written after -o."""
    options = {**row.plan.get("target_options", {}), **getattr(row, side).get("target_options", {})}
    return [f"{name}={value if isinstance(value, str) else json.dumps(value)}" for name, value in options.items()]


def _format_difference(options: list[str], others: list[str]) -> str:
    return ", ".join(f"`{option}`" for option in options if option not in others) or "the default"
