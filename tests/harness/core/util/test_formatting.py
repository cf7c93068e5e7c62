"""Formatting counts and percentages for messages."""

from splitbrain.harness.core.util.formatting import format_count, format_percent, format_times, merge_repeats


def test_counts_use_singular_and_plural():
    assert [format_count(n, "read") for n in (0, 1, 2042)] == ["0 reads", "1 read", "2,042 reads"]
    assert [format_count(n, "key differs", "keys differ") for n in (1, 2)] == ["1 key differs", "2 keys differ"]
    assert [format_times(n) for n in range(4)] == ["0 times", "once", "twice", "3 times"]


def test_only_equal_neighbours_are_merged():
    assert merge_repeats(iter("aaabaa")) == ["a (3 times)", "b", "a (twice)"]


def test_percentage_is_never_rounded_to_0_or_100():
    pairs = [(0, 9), (9, 9), (9999, 10_000), (1, 100_000), (27, 100), (99, 1000)]
    assert [format_percent(*pair) for pair in pairs] == ["0 %", "100 %", "99 %", "0.001 %", "27 %", "9.9 %"]
