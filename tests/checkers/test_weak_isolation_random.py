"""Compares the weak-isolation checker with its oracle (oracle_weak_isolation.py), and its fast path with its plain path."""

from collections import Counter
from pathlib import Path

import pytest

from splitbrain.checkers.weak_isolation import WeakIsolation, verify_witness
from splitbrain.checkers.weak_isolation import fast as fast_path
from splitbrain.checkers.weak_isolation.graph import Level
from splitbrain.harness.checker import CheckContext
from splitbrain.harness.history.formats import plume
from splitbrain.harness.history.session_columns import read_plume
from testkit.checkers.compare_weak_isolation import compare, difference_in, difference_of_roads, drawn, text_of


@pytest.mark.parametrize("seed", range(4))
def test_random_histories_are_judged_as_the_definitions_say(seed):
    pairs = [drawn(seed * 10**6 + i) for i in range(250)]
    compared = [compare(history, first) for history, first in pairs]
    for i, one in enumerate(compared):
        assert not one.differences, (seed, i, one.differences, [(op.process, op.type, op.value) for op in pairs[i][0].ops])
    count = len(compared)
    assert sum("read-committed" in one.broken for one in compared) >= 0.3 * count
    assert 0.3 * count <= sum("causal" in one.broken for one in compared) <= 0.7 * count
    assert sum(one.crashed for one in compared) >= 0.2 * count
    assert sum(one.txns for one in compared) >= 6 * count
    assert 0 < sum(one.unclear for one in compared) <= 0.1 * count
    types = {type_ for one in compared for type_ in one.types}
    assert types >= {"garbage-read", "G1b", "future-read", "internal", "G1c", "G1c-process", "causality-violation-process"}
    assert types >= {weak + suffix for weak in ("non-monotonic-read", "fractured-read") for suffix in ("", "-process")}


def test_a_value_that_the_reader_writes_too_has_one_explanation_on_both_roads():
    assert difference_in(b"r(2,1,0,0)\nw(1,1,0,0)\nr(1,1,1,1)\nw(1,1,1,1)\nw(2,1,1,1)\n") == ("", ["G1c"])


@pytest.mark.parametrize("clocks", [True, False])
def test_the_fast_road_says_what_the_exact_one_says(clocks, monkeypatch):
    if not clocks:
        monkeypatch.setattr(fast_path, "CLOCKS", 0)  # use bit sets instead of vector clocks
    seen = Counter()
    for seed in range(600):
        difference, types = difference_of_roads(seed)
        assert not difference
        seen.update(types)
    assert min(seen[type_] for type_ in ("True", "unknown", "G1c", "G1b", "causality-violation", "causality-violation-process")) > 0, seen


@pytest.mark.parametrize("level", ["read-committed", "read-atomic"])
def test_where_causes_cost_too_much_a_weak_level_is_decided_all_the_same(level, monkeypatch):
    monkeypatch.setattr(fast_path, "CLOCKS", 0)
    seen = Counter()
    for seed in range(150):
        data = text_of(drawn(seed)[0]) or b"r(1,0,1,1)\n"
        exact = plume.read_lines(Path("text"), data)
        fast = read_plume(data, lambda exact=exact: exact)
        one, other = (WeakIsolation(consistency=level).check(history, CheckContext()) for history in (exact, fast))
        assert one.valid == other.valid and all(verify_witness(exact, anomaly) for anomaly in other.anomalies), seed
        assert "causal" not in other.holds and set(other.holds) <= {*one.holds, "read-atomic"}, seed
        seen[str(one.valid), "was not checked" in other.reason] += 1
    assert min(seen["True", True], seen["False", False]) > 5, seen


@pytest.mark.parametrize("keys", [5, 50])
@pytest.mark.parametrize("level", [Level.READ_COMMITTED, Level.READ_ATOMIC])
def test_a_weak_level_alone_finds_half_of_a_transaction_of_few_or_many_writes(monkeypatch, keys, level):
    monkeypatch.setattr(fast_path, "MANY", 0)
    writes = [f"w({key},1,1,1)" for key in range(keys)] + [f"w({key},2,1,2)" for key in reversed(range(keys))]
    for key in range(1, keys):
        for seen, broken in ((2, False), (1, True)):
            history = read_plume("\n".join([*writes, "r(0,2,2,3)", f"r({key},{seen},2,3)"]).encode(), None)
            assert (fast_path.judge_columns(history.ops.columns, False, level).violated_level is not None) == broken
