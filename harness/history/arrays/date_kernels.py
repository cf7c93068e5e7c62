"""A kernel that parses a date, as `parse_date` of raw_ops.py does with `datetime.fromisoformat`.

    date      2024-05-31T10:20, with T or a space; then optionally :30 and a fraction; then optionally a zone
    fraction  a point or a comma, and any number of digits. Those after the sixth are dropped, as Python drops them
    zone      Z, +02, +0200 or +02:00, or the same with a minus; without one, the date is in UTC

Invariant: Python accepts every date that is accepted here, and gives the same time. Other spellings, and years outside
FIRST_YEAR to LAST_YEAR, are left to Python. `buf` is the file's bytes and `pos` a position in them (see scan.py).
"""

from __future__ import annotations

import numpy as np

from splitbrain.harness.compiled.kernels import njit
from splitbrain.harness.history.arrays.scan import BLANK, COLON, COMMA, DOT, MINUS, NINE, PLUS, ZERO, byte_at

FIRST_YEAR, LAST_YEAR = 1970, 2200  # a float holds their microseconds since 1970 exactly, and an int64 their nanoseconds
MICROSECONDS_PER_SECOND = 1_000_000
LETTER_T, LETTER_Z = b"TZ"
# For each month since January of FIRST_YEAR, the days from 1970 to its first day. One more entry ends the last month.
_MONTH_STARTS = np.arange(f"{FIRST_YEAR}-01", f"{LAST_YEAR + 1}-02", dtype="datetime64[M]").astype("datetime64[D]").astype(np.int64)


@njit(cache=True, nogil=True, _nrt=False)
def _two_digits_at(buf, pos, largest):  # type: ignore[no-untyped-def]
    """Parse two digits that spell at most `largest`. Return (the position after them or -1, their value)."""
    if pos < 0 or pos + 2 > len(buf) or not (ZERO <= buf[pos] <= NINE and ZERO <= buf[pos + 1] <= NINE):
        return -1, 0
    number = 10 * (np.int64(buf[pos]) - ZERO) + (np.int64(buf[pos + 1]) - ZERO)
    return (pos + 2 if number <= largest else -1), number


@njit(cache=True, nogil=True, _nrt=False)
def _day_at(buf, pos):  # type: ignore[no-untyped-def]
    """Parse a day such as 2024-05-31. Return (the position after it or -1, the days since 1970)."""
    pos, century = _two_digits_at(buf, pos, 99)
    pos, year_of_century = _two_digits_at(buf, pos, 99)
    pos, month = _two_digits_at(buf, byte_at(buf, pos, MINUS), 12)
    pos, day = _two_digits_at(buf, byte_at(buf, pos, MINUS), 31)
    year = 100 * century + year_of_century
    if pos < 0 or not FIRST_YEAR <= year <= LAST_YEAR or month == 0 or day == 0:
        return -1, 0
    months = 12 * (year - FIRST_YEAR) + month - 1
    days = _MONTH_STARTS[months] + day - 1
    return (pos if days < _MONTH_STARTS[months + 1] else -1), days


@njit(cache=True, nogil=True, _nrt=False)
def _seconds_at(buf, pos):  # type: ignore[no-untyped-def]
    """Parse seconds such as :30.5, if there are any. Return (the position after them or -1, their microseconds)."""
    if byte_at(buf, pos, COLON) < 0:
        return pos, 0
    pos, seconds = _two_digits_at(buf, pos + 1, 59)
    microseconds = seconds * MICROSECONDS_PER_SECOND
    if byte_at(buf, pos, DOT) < 0 and byte_at(buf, pos, COMMA) < 0:
        return pos, microseconds
    end, digit_weight = pos + 1, MICROSECONDS_PER_SECOND // 10
    while end < len(buf) and ZERO <= buf[end] <= NINE:
        microseconds += digit_weight * (np.int64(buf[end]) - ZERO)
        end, digit_weight = end + 1, digit_weight // 10
    return (end if end > pos + 1 else -1), microseconds


@njit(cache=True, nogil=True, _nrt=False)
def _zone_at(buf, pos):  # type: ignore[no-untyped-def]
    """Parse a zone, if there is one. Return (the position after it or -1, the minutes by which it is ahead of UTC)."""
    if byte_at(buf, pos, LETTER_Z) >= 0:
        return pos + 1, 0
    if byte_at(buf, pos, PLUS) < 0 and byte_at(buf, pos, MINUS) < 0:
        return pos, 0
    sign = 1 if buf[pos] == PLUS else -1
    pos, hours = _two_digits_at(buf, pos + 1, 23)
    end, minutes = _two_digits_at(buf, max(pos, byte_at(buf, pos, COLON)), 59)
    return (pos, sign * 60 * hours) if end < 0 else (end, sign * (60 * hours + minutes))


@njit(cache=True, nogil=True, _nrt=False, inline="never")
def date_at(buf, pos):  # type: ignore[no-untyped-def]
    """Parse a date. Return (the position after it or -1, its microseconds since 1970). The caller must check that its text ends there."""
    pos, days = _day_at(buf, pos)
    pos, hour = _two_digits_at(buf, max(byte_at(buf, pos, LETTER_T), byte_at(buf, pos, BLANK)), 23)
    pos, minute = _two_digits_at(buf, byte_at(buf, pos, COLON), 59)
    pos, microseconds = _seconds_at(buf, pos)
    pos, minutes_ahead = _zone_at(buf, pos)
    minutes = (24 * days + hour) * 60 + minute - minutes_ahead
    return pos, minutes * 60 * MICROSECONDS_PER_SECOND + microseconds
