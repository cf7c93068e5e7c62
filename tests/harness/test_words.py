"""Formatting counts and percentages for messages."""

from splitbrain.harness.words import counted, share, times


def test_one_is_not_several():
    assert [counted(n, "read") for n in (0, 1, 2042)] == ["0 reads", "1 read", "2,042 reads"]
    assert [counted(n, "key differs", "keys differ") for n in (1, 2)] == ["1 key differs", "2 keys differ"]
    assert [times(n) for n in range(4)] == ["0 times", "once", "twice", "3 times"]


def test_a_share_is_all_or_none_only_of_all_or_none():
    pairs = [(0, 9), (9, 9), (9999, 10_000), (1, 100_000), (27, 100), (99, 1000)]
    assert [share(*pair) for pair in pairs] == ["0 %", "100 %", "99 %", "0.001 %", "27 %", "9.9 %"]
