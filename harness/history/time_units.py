"""Recognises times that are probably dates in another unit than the one that they were read in.

Whole numbers are read as nanoseconds, and fractions as seconds. A spreadsheet's serial date counts days, and many loggers count seconds or
milliseconds since 1970. Those cannot be told from a clock that counts since the machine started. Their order is the same either way, but
their durations are far too short.
"""

from __future__ import annotations

from pathlib import Path
from typing import NamedTuple

from splitbrain.harness.core.errors import HistoryError
from splitbrain.harness.history.formats import HEAD_BYTES, OWN_HEADER
from splitbrain.harness.history.history import History
from splitbrain.harness.history.raw_ops import SECOND

SAMPLE_LINES = 20  # at each end of the history


class _Dates(NamedTuple):
    """A way to count dates. Both `times`, for the years 2010 to 2039, and the longest plausible `span` are as they were read."""

    name: str
    times: range
    span: int
    has_fraction: bool = False


_DATES = (
    _Dates("a spreadsheet's dates, which count days", range(40_179 * SECOND, 51_136 * SECOND), 366 * SECOND, has_fraction=True),
    _Dates("seconds since 1970", range(1_262_304_000, 2_208_988_800), SECOND // 100),
    _Dates("milliseconds since 1970", range(1_262_304_000 * 10**3, 2_208_988_800 * 10**3), SECOND),
    _Dates("microseconds since 1970", range(1_262_304_000 * 10**6, 2_208_988_800 * 10**6), 10 * SECOND),
)


def require_certain_unit(path: str, history: History, limit: str) -> None:
    """Raise HistoryError if the unit of a file's times is in doubt. `limit` names the option that bounds a duration."""
    times = [op.time for op in (*history.ops[:SAMPLE_LINES], *history.ops[-SAMPLE_LINES:]) if op.time]
    for dates in _DATES if times else ():
        is_alike = all(time in dates.times for time in times) and max(times) - min(times) < dates.span
        if is_alike and not (dates.has_fraction and _is_written_as_nanoseconds(Path(path), times[0])):
            message = f"{path}: its times may be {dates.name}, but {limit} needs their unit"
            hint = "write them like 2024-05-31 10:20:30.500, or as seconds since the start of the test, with a decimal point"
            raise HistoryError(message, way_out=hint)


def _is_written_as_nanoseconds(path: Path, first_time: int) -> bool:
    """Return whether the file's author wrote this time as a whole number. A file that Splitbrain converted has lost the notation."""
    if not path.is_file():
        return False
    with path.open("rb") as file:
        head = file.read(HEAD_BYTES)
    return str(first_time).encode() in head and not head.startswith(OWN_HEADER)
