"""Reads and writes tests/durations.tsv: the time of each slow test function, with all its cases and fixtures. Unlisted tests are quick."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path

FILE = Path(__file__).resolve().parents[1] / "durations.tsv"
SLOW_S = 1.0  # a test that takes this long is listed, and left out of a quick run


def read_durations(file: Path = FILE) -> dict[str, float]:
    """Return the stored seconds of each test function."""
    return {name: float(seconds) for seconds, name in (line.split("\t") for line in file.read_text().splitlines())}


def store_durations(measured: Mapping[str, float], file: Path = FILE) -> None:
    """Replace the stored times of the measured tests, and keep those of the others."""
    merged = {**read_durations(file), **measured}
    file.write_text("".join(f"{seconds:.1f}\t{name}\n" for name, seconds in sorted(merged.items()) if seconds >= SLOW_S))
