"""Parses and formats times in schedules: "500ms", "5s", "1m30s", "1h", "1.5T", or a plain number of seconds.

What breaks a system depends on its own timeouts, so times may be given in multiples of T, its failover time. T comes from the plan: it is
the target's default unless set with -o T=.
"""

from __future__ import annotations

import math
import re
import sys
from collections.abc import Mapping
from typing import Any

from splitbrain.harness.core.errors import UsageError

# The limits on what a fault may cost, by their names in plans, schedules and the Python API.
CAP_SEPARATOR = ", at most "
LIMITS = ("max_outage", "max_latency", "max_loss")
ANY_LOSS, ANY_LOSS_S = "any", 1e9  # the value of --max-loss that sets no bound, and its seconds; JSON has no infinity
BOUND_FACTOR, MIN_BOUND_S = 2, 2  # a suggested bound leaves room for the differences between runs
_NUMBER = r"\d++(?:\.\d++)?"
_UNIT = r"(?:ms|s|m|h|T)"
_TERM = re.compile(rf"({_NUMBER})\s*({_UNIT})?")
_TIME = re.compile(rf"\s*([-+]?)(?:{_NUMBER}\s*|(?:{_NUMBER}\s*{_UNIT}\s*)+)")  # a number alone is seconds, in quotes too
_UNITS = {"ms": 0.001, "s": 1.0, "m": 60.0, "h": 3600.0, "": 1.0}


class AssumedSeconds(float):
    """A failover time that nobody has stated. A run with episodes replaces it by the one that it measures."""


def parse_seconds(value: Any, failover_s: float, location: str, signed: bool = False) -> float:
    """Parse a time into seconds. Raise a UsageError that names `location` if it is invalid, or negative without `signed`."""
    seconds = None
    if isinstance(value, int | float) and not isinstance(value, bool):
        seconds = float(value) if abs(value) <= sys.float_info.max else None
    elif isinstance(value, str) and (match := _TIME.fullmatch(value)):
        units = _UNITS | {"T": failover_s}
        length = sum(float(number) * units[unit] for number, unit in _TERM.findall(value))
        seconds = -length if match[1] == "-" else length
    if seconds is None or not math.isfinite(seconds) or (seconds < 0 and not signed):
        raise UsageError(
            f"{location} = {value!r} is not a valid duration", way_out='write "500ms", "5s", "2m" or "1.5T" (T: the failover time)'
        )
    return seconds


def parse_plain_time(text: str) -> float | None:
    """Return the seconds of a time that is given where no failover time is known, or None if it is no such time."""
    try:
        return None if "T" in text else parse_seconds(text, 0.0, "")
    except UsageError:
        return None


def is_time(value: Any) -> bool:
    """Return True if the value has the form of a time."""
    return (isinstance(value, int | float) and not isinstance(value, bool)) or (isinstance(value, str) and bool(_TIME.fullmatch(value)))


def is_deadline(value: Any) -> bool:
    """Return True if a value of `until` is a time, which may have a cap, and not a condition."""
    return is_time(value.partition(CAP_SEPARATOR)[0] if isinstance(value, str) else value)


def format_time(value_s: float) -> str:
    """Format seconds for a schedule, to the millisecond."""
    return f"{round(value_s * 1000)}ms" if round(value_s * 1000) % 1000 else f"{round(value_s)}s"


def format_latency(seconds: float) -> str:
    """Format a latency: `5.6 ms`, `520 ms`, `1.25 s`."""
    if seconds >= 1:
        return f"{round(seconds, 2):g} s"
    return f"{round(seconds * 1000, 1 if seconds < 0.01 else 0):g} ms"


def format_upper_bound(seconds: float) -> str:
    """Format seconds with one decimal, rounded up to at least 0.1. A time that is over a limit then never looks equal to it."""
    return f"{max(1, math.ceil(round(seconds * 10, 3))) / 10:.1f}"


def widen_bound(seconds: float) -> int:
    """Return the seconds to suggest as a limit for a measured time."""
    return max(MIN_BOUND_S, math.ceil(BOUND_FACTOR * seconds))


def name_limit_option(name: str) -> str:
    """Return the option that sets one of the LIMITS."""
    return "--" + name.replace("_", "-")


def parse_limit(name: str, value: str, failover_s: float = 1.0) -> float | None:
    """Return the seconds of one of the LIMITS, or None if it was not given. Raise UsageError if it is no time."""
    if (name, value) == ("max_loss", ANY_LOSS):
        return ANY_LOSS_S
    try:
        return parse_seconds(value, failover_s, name_limit_option(name)) if value else None
    except UsageError as error:
        if name == "max_loss":
            error.way_out += f", or `{ANY_LOSS}` for no limit"
        raise


def check_limits(limits: Mapping[str, str]) -> None:
    """Raise UsageError if one of these LIMITS is no time."""
    for name, value in limits.items():
        parse_limit(name, value)


def parse_max_outage(value: str, failover_s: float = 1.0) -> float | None:
    """Return the seconds of --max-outage, or None if it was not given. Raise UsageError if it is no time."""
    return parse_limit("max_outage", value, failover_s)
