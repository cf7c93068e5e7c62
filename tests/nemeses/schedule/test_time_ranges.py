"""A range of times may name its unit once."""

import pytest

from splitbrain.harness.core.errors import UsageError
from splitbrain.nemeses.schedule.random_values import ValueRange, parse_time_or_range


@pytest.mark.parametrize(
    ("text", "low", "high"),
    [
        ("-100..100ms", -0.1, 0.1),
        ("-100ms..100", -0.1, 0.1),
        ("100 .. 500 ms", 0.1, 0.5),
        ("1..2m", 60, 120),
        ("0.5..2T", 5, 20),
        ("3..6", 3, 6),
        ("500ms..2s", 0.5, 2),
        ("1m..90", 60, 90),
        ("30..2m", 30, 120),
        ("500ms..2", 0.5, 2),
    ],
)
def test_both_bounds_get_the_unit_unless_that_reverses_the_range(text, low, high):
    assert parse_time_or_range(text, 10.0, "offset", signed=True) == ValueRange(low, high)


@pytest.mark.parametrize("text", ["500..100ms", "..5s", "1..ms", "1..2d"])
def test_a_range_without_a_meaning_is_refused(text):
    with pytest.raises(UsageError):
        parse_time_or_range(text, 10.0, "for")
