"""Stores the results of a series of runs in an append-only file, one JSON line per run.

A series takes hours, so finished runs are not repeated after an interruption. Each kind of series has its own struct for a row. A line that
was truncated by a kill is skipped, so that run is repeated.
"""

from __future__ import annotations

import sys
from collections.abc import Sequence
from pathlib import Path
from typing import TypeVar

import msgspec

from splitbrain.harness.core.util.atomic_file import write_atomically
from splitbrain.harness.core.util.formatting import format_count
from splitbrain.harness.core.util.private_folders import create_private_folder
from splitbrain.harness.store.runs import report_write_errors

T = TypeVar("T")


def read_rows(path: Path, kind: type[T]) -> list[T]:
    """Return all rows that can be decoded, and warn about the others."""
    rows, damaged = [], 0
    for line in path.read_bytes().splitlines() if path.is_file() else []:
        try:
            rows.append(msgspec.json.decode(line, type=kind))
        except msgspec.DecodeError:
            damaged += bool(line.strip())
    if damaged:
        print(f"warning: {format_count(damaged, 'damaged line')} of {path} cannot be read and will not count", file=sys.stderr)
    return rows


def add_row(path: Path, row: msgspec.Struct) -> None:
    """Append a row. Raise SetupError if the file cannot be written."""
    with report_write_errors(path.parent, "the run itself is stored"):
        create_private_folder(path.parent)
        with path.open("a+b") as file:
            file.seek(max(0, file.tell() - 1))
            truncated = file.read(1) not in (b"", b"\n")  # if so, end that line first
            file.write(b"\n" * truncated + msgspec.json.encode(row) + b"\n")


def replace_rows(path: Path, rows: Sequence[msgspec.Struct]) -> None:
    """Replace all rows atomically. Raise SetupError if the file cannot be written."""
    with report_write_errors(path.parent, "no run was started"):
        create_private_folder(path.parent)
        write_atomically(path, (msgspec.json.encode(row) + b"\n" for row in rows))


def find_stored_folder(store: str, name: str) -> str:
    """Return the path of the run that a row names, or "" if it is not in this store."""
    return str(Path(store) / name) if name and (Path(store) / name).is_dir() else ""
