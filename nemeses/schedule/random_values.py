"""Random values in schedules: "3s..6s" is a time in that range, "0.5..2" a number, and "split|one-way" one of the alternatives.

They let handwritten schedules vary as generated ones do. Each sample depends only on the seed, the line and the repetition, so the same
seed gives the same values whatever happens during the run. Ranges are written as strings, because a list already means several nodes or
pairs.
"""

from __future__ import annotations

from random import Random
from typing import Any

import msgspec

from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.settings.durations import CAP_SEPARATOR, parse_seconds

RANGE_SEPARATOR = ".."
NUMBER_CHARS = "+-.0123456789"


class ValueRange(msgspec.Struct, frozen=True):
    """An inclusive range of numbers or seconds. If `whole` is true, only integers are sampled."""

    low: float
    high: float
    whole: bool = False


class OneOf(msgspec.Struct, frozen=True):
    """A random choice among the values in `of`."""

    of: tuple[Any, ...]


RandomTime = float | ValueRange | OneOf


def sample_value(value: Any, rng: Random) -> Any:
    """Sample a ValueRange (to three decimal places) or a OneOf. Return any other value unchanged."""
    if isinstance(value, ValueRange):
        return rng.randint(round(value.low), round(value.high)) if value.whole else round(rng.uniform(value.low, value.high), 3)
    return sample_value(rng.choice(value.of), rng) if isinstance(value, OneOf) else value


def parse_time_or_range(value: Any, failover_s: float, location: str, signed: bool = False) -> float | ValueRange:
    """Parse a time or a range of times into seconds. Raise a UsageError that names `location` if it is invalid."""
    if isinstance(value, ValueRange):
        return value
    if isinstance(value, str) and CAP_SEPARATOR in value:
        uncapped, _, cap = value.partition(CAP_SEPARATOR)
        return _cap_time(parse_time_or_range(uncapped, failover_s, location, signed), parse_seconds(cap, failover_s, location))
    if not (isinstance(value, str) and RANGE_SEPARATOR in value):
        return parse_seconds(value, failover_s, location, signed)
    bounds = _split_range(value, location)
    as_written = [parse_seconds(bound, failover_s, location, signed) for bound in bounds]
    low, high = (parse_seconds(bound, failover_s, location, signed) for bound in _share_unit(*bounds))
    if low > high:  # in "30..2m", the plain number can only be seconds
        low, high = as_written
    return _make_range(low, high, value, location)


def parse_random_time(value: Any, failover_s: float, location: str, signed: bool = False) -> RandomTime:
    """Parse a time, a range of times, or alternatives of those such as "3s|5s..6s"."""
    choices = tuple(parse_time_or_range(each, failover_s, location, signed) for each in alternatives(parse_alternatives(value)))
    return choices[0] if len(choices) == 1 else OneOf(choices)


def parse_number_or_range(value: Any, location: str, whole: bool) -> Any:
    """Parse a range of numbers such as "0.5..2". Return any other value unchanged, to be checked later."""
    if not (isinstance(value, str) and RANGE_SEPARATOR in value):
        return value
    try:
        low, high = (float(part) for part in _split_range(value, location))
    except ValueError as error:
        raise UsageError(f"{location} = {value!r} is not a range of numbers", way_out=f'{location} = "0.5..2"') from error
    return _make_range(low, high, value, location, whole and low.is_integer() and high.is_integer())


def parse_alternatives(value: Any) -> Any:
    """Parse alternatives such as "a|b". Return any other value unchanged."""
    if isinstance(value, str) and "|" in value:
        return OneOf(tuple(part.strip() for part in value.split("|")))
    return value


def alternatives(value: Any) -> tuple[Any, ...]:
    """Return all alternatives of a OneOf, or a tuple with just the value itself."""
    return value.of if isinstance(value, OneOf) else (value,)


def list_extremes(value: Any) -> list[Any]:
    """Return each alternative of a value, with both ends in the place of a range."""
    return [end for each in alternatives(value) for end in ((each.low, each.high) if isinstance(each, ValueRange) else (each,))]


def _cap_time(time: float | ValueRange, cap_s: float) -> float | ValueRange:
    if isinstance(time, ValueRange):
        return ValueRange(min(time.low, cap_s), min(time.high, cap_s))
    return min(time, cap_s)


def _split_range(value: str, location: str) -> tuple[str, str]:
    parts = value.split(RANGE_SEPARATOR)
    if len(parts) != 2:
        raise UsageError(f"{location} = {value!r} is not a range", way_out='write both bounds: "3s..6s", "0.5..2"')
    return parts[0].strip(), parts[1].strip()


def _share_unit(low: str, high: str) -> tuple[str, str]:
    """Give a bound without a unit that of the other one: "-100..100ms" begins at -100 ms."""
    low_unit, high_unit = low.lstrip(NUMBER_CHARS), high.lstrip(NUMBER_CHARS)
    if not low_unit and high_unit.strip().isalpha():  # "1m30s" has no single unit to share
        return low + high_unit, high
    if not high_unit and low_unit.strip() == "ms":  # a larger unit would stretch "1m..90" from 90 s to 90 minutes
        return low, high + low_unit
    return low, high


def _make_range(low: float, high: float, value: str, location: str, whole: bool = False) -> ValueRange:
    if not low <= high:
        raise UsageError(f"{location} = {value!r}: the lower bound is greater than the upper bound", way_out="write the lower bound first")
    return ValueRange(low, high, whole)
