"""Compares the weak-isolation checker with its oracle (oracle_weak_isolation.py), and its fast path with its plain path."""

from collections import Counter
from pathlib import Path

import pytest

from splitbrain.checkers.weak_isolation import WeakIsolation, verify_witness
from splitbrain.checkers.weak_isolation import fast as fast_path
from splitbrain.checkers.weak_isolation.graph import Level
from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.history.arrays.session_columns import read_plume
from splitbrain.harness.history.formats import plume
from testkit.checkers.compare_weak_isolation import compare, diff_paths_on_file, diff_paths_on_seed, sample_history, to_plume_text


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(4))
def test_checker_agrees_with_oracle_on_random_histories(seed):
    pairs = [sample_history(seed * 10**6 + i) for i in range(250)]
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


def test_reader_is_not_its_own_writer_on_either_path():
    assert diff_paths_on_file(b"r(2,1,0,0)\nw(1,1,0,0)\nr(1,1,1,1)\nw(1,1,1,1)\nw(2,1,1,1)\n") == ("", ["G1c"])


@pytest.mark.slow
@pytest.mark.parametrize("clocks", [True, False])
def test_fast_path_agrees_with_plain_path(clocks, monkeypatch):
    if not clocks:
        monkeypatch.setattr(fast_path, "MAX_CLOCK_ENTRIES", 0)  # use bit sets instead of vector clocks
    seen = Counter()
    for seed in range(600):
        difference, types = diff_paths_on_seed(seed)
        assert not difference
        seen.update(types)
    assert min(seen[type_] for type_ in ("True", "unknown", "G1c", "G1b", "causality-violation", "causality-violation-process")) > 0, seen


@pytest.mark.slow
@pytest.mark.parametrize("level", ["read-committed", "read-atomic"])
def test_weak_level_is_decided_when_causes_cost_too_much(level, monkeypatch):
    monkeypatch.setattr(fast_path, "MAX_CLOCK_ENTRIES", 0)
    seen = Counter()
    for seed in range(150):
        data = to_plume_text(sample_history(seed)[0]) or b"r(1,0,1,1)\n"
        exact = plume.read_lines(Path("text"), data)
        fast = read_plume(data, lambda exact=exact: exact)
        one, other = (WeakIsolation(consistency=level).check(history, CheckContext()) for history in (exact, fast))
        assert one.valid == other.valid and all(verify_witness(exact, anomaly) for anomaly in other.anomalies), seed
        assert "causal" not in other.holds and set(other.holds) <= {*one.holds, "read-atomic"}, seed
        seen[str(one.valid), "was not checked" in other.reason] += 1
    assert min(seen["True", True], seen["False", False]) > 5, seen


@pytest.mark.costly_after(1)
@pytest.mark.parametrize("keys", [5, 50])
@pytest.mark.parametrize("level", [Level.READ_COMMITTED, Level.READ_ATOMIC])
def test_weak_level_finds_partial_reads_of_small_and_large_transactions(monkeypatch, keys, level):
    monkeypatch.setattr(fast_path, "MAX_TXNS_FOR_ALL_LEVELS", 0)
    writes = [f"w({key},1,1,1)" for key in range(keys)] + [f"w({key},2,1,2)" for key in reversed(range(keys))]
    for key in range(1, keys):
        for seen, broken in ((2, False), (1, True)):
            history = read_plume("\n".join([*writes, "r(0,2,2,3)", f"r({key},{seen},2,3)"]).encode(), None)
            assert (fast_path.check_session_columns(history.ops.columns, False, level).violated_level is not None) == broken
