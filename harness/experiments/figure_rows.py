"""Figures of series of runs: one line of JSON for each run, in a file that grows.

Why it exists  a series takes hours; what was measured is not measured again after an interruption.
Relies on      a struct for each kind of series. A truncated line, of a run that was killed, is left out, so that run is repeated.
"""

from __future__ import annotations

import contextlib
from collections.abc import Sequence
from pathlib import Path
from typing import TypeVar

import msgspec

from splitbrain.harness.store.runs import written

T = TypeVar("T")


def read_rows(path: Path, kind: type[T]) -> list[T]:
    """All rows that are whole."""
    rows = []
    for line in path.read_bytes().splitlines() if path.is_file() else []:
        with contextlib.suppress(msgspec.DecodeError):
            rows.append(msgspec.json.decode(line, type=kind))
    return rows


def add_row(path: Path, row: msgspec.Struct) -> None:
    """Add one run. SetupError if the file cannot be written."""
    with written(path.parent, "the run itself is there"):
        path.parent.mkdir(parents=True, exist_ok=True)
        with path.open("a+b") as file:
            file.seek(max(0, file.tell() - 1))
            truncated = file.read(1) not in (b"", b"\n")  # this row must not become a part of that line
            file.write(b"\n" * truncated + msgspec.json.encode(row) + b"\n")


def replace_rows(path: Path, rows: Sequence[msgspec.Struct]) -> None:
    """Replace all. SetupError if the file cannot be written."""
    new = path.with_suffix(".new")
    with written(path.parent, "no run was begun"):
        new.parent.mkdir(parents=True, exist_ok=True)
        new.write_bytes(b"".join(msgspec.json.encode(row) + b"\n" for row in rows))
        new.replace(path)
