"""Tests that the list-append fast path gives exactly the plain rules' verdict, on random histories and on planted anomalies."""

import random

import msgspec
import pytest

from splitbrain.checkers.list_append import ListAppend, checker, edge_kernels, kernels
from splitbrain.checkers.list_append import fast as arrays
from splitbrain.checkers.list_append.arrays import build_list_arrays
from splitbrain.checkers.list_append.checker import check_list_txns
from splitbrain.checkers.list_append.fast_verdict import check_list_arrays
from splitbrain.checkers.stats import Stats
from splitbrain.checkers.transactions import graph_kernels
from splitbrain.checkers.transactions.array_graph import is_acyclic
from splitbrain.checkers.transactions.txns import read_list_txns
from splitbrain.harness.check.checking import CheckRequest, check_path
from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.compiled.kernels import is_cold
from splitbrain.harness.compiled.policy import Policy, apply_policy
from splitbrain.harness.core.errors import HistoryError
from splitbrain.harness.core.op import Op
from splitbrain.harness.history.arrays import txn_columns
from splitbrain.harness.history.formats import jsonl
from splitbrain.harness.history.history import History
from testkit.checkers.compare_list_append import STRICT, corrupt_history, diff_paths, with_file_columns
from testkit.checkers.histories_list_append import valid_history
from testkit.checkers.oracle_list_append import random_history
from tests.checkers.list_append_examples import ONE_OF_EACH, renumber


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(15))
def test_both_paths_agree_on_random_histories(seed, monkeypatch):
    monkeypatch.setattr("splitbrain.checkers.list_append.fast_verdict.MAX_PLAIN_SHARE", 1.0)
    types, valid = set(), 0
    for i in range(100 * seed, 100 * seed + 100):
        rng = random.Random(seed * 10**6 + i)
        history = random_history(rng) if i % 2 else valid_history(rng.randint(1, 40), i, clients=3, keys=2, stale=0.2 * (i % 3))
        if i % 5 == 0:
            history = corrupt_history(history, rng)
        assert diff_paths(history) is None, (seed, i)
        assert diff_paths(with_file_columns(history)) is None, (seed, i)
        verdict = check_list_txns(read_list_txns(history), STRICT)
        types |= verdict.counts.keys()
        valid += verdict.valid is True
    assert len(types) >= 15 and 20 < valid < 80, (len(types), valid)


def test_valid_history_needs_no_plain_rules():
    lists = build_list_arrays(valid_history(400, 3))
    orders = arrays.infer_version_orders(lists)
    assert len(orders.listed) and not len(arrays.find_suspects(lists, orders).odd)
    assert is_acyclic(arrays.build_dependency_graph(lists, orders, []), lists.call, lists.ret)


def test_reads_in_a_failed_invocation_are_ignored():
    failed, seen = [["r", "y", [7]], ["append", "x", 1]], [["r", "x", [1]]]
    rows = [(0, "invoke", failed), (0, "fail", failed), (1, "invoke", [["r", "x", None]]), (1, "ok", seen)]
    history = History([Op(i, i, process, type_, "txn", value) for i, (process, type_, value) in enumerate(rows)])
    assert check_list_txns(read_list_txns(history), STRICT).counts == {"G1a": 1}
    assert diff_paths(history) is None and diff_paths(with_file_columns(history)) is None


@pytest.fixture(scope="module")
def large():
    return valid_history(10_000, seed=1)


@pytest.mark.slow
@pytest.mark.parametrize("type_", ONE_OF_EACH)
def test_each_anomaly_planted_in_ten_thousand_transactions_is_found(large, type_):
    planted = ONE_OF_EACH[type_]
    renamed = [
        msgspec.structs.replace(op, process=op.process + 10**6, value=[[f, f"planted {k}", v] for f, k, v in op.value])
        for op in planted.ops
    ]
    half = len(large) // 2
    recorded = renumber([*large.ops[:half], *renamed, *large.ops[half:]])
    verdict, alone = check_list_arrays(build_list_arrays(recorded), STRICT), check_list_txns(read_list_txns(planted), STRICT)
    assert verdict.valid is False and verdict.counts == alone.counts and type_ in verdict.counts
    assert (verdict.not_models, verdict.holds) == (alone.not_models, alone.holds)


@pytest.mark.costly
def test_large_valid_history_is_checked_without_the_plain_path(large, monkeypatch):
    monkeypatch.setattr(checker, "read_list_txns", None)  # disable the plain path
    verdict = ListAppend().check(large, CheckContext())
    assert (verdict.valid, verdict.counts, verdict.holds) == (True, {}, [STRICT])
    broken = History([*large.ops, Op(len(large), 0, 77, "ok", "txn", [])])
    monkeypatch.undo()
    with pytest.raises(HistoryError, match="process 77 completes"):
        ListAppend().check(broken, CheckContext())


@pytest.mark.costly
@pytest.mark.parametrize("seed", range(2))
def test_both_paths_agree_on_large_invalid_histories(seed):
    for stale in (0.003, 0.05):
        assert diff_paths(valid_history(1500, seed, stale=stale)) is None, stale
    assert diff_paths(with_file_columns(valid_history(1500, seed, stale=0.02))) is None


def test_fast_path_declines_if_most_keys_are_bad():
    history = valid_history(6000, 3)
    ops = [msgspec.structs.replace(op, value=[[f, k, v[::-1] if f == "r" and v else v] for f, k, v in op.value]) for op in history.ops]
    assert check_list_arrays(build_list_arrays(History(ops)), STRICT) is None


@pytest.mark.parametrize("ops", [[], [[["r", 1, None]]], [[["append", 1, 1]], [["append", 1, 1]]], [[]]])
def test_both_paths_give_unknown_without_reads_or_with_repeated_elements(ops):
    history = renumber(
        [op for i, value in enumerate(ops) for op in (Op(0, 0, i, "invoke", "txn", value), Op(0, 0, i, "info", "txn", value))]
    )
    assert check_list_txns(read_list_txns(history), STRICT).valid == "unknown"
    assert diff_paths(history) is None
    assert (
        check_list_arrays(build_list_arrays(history), "causal-cerone").valid
        == check_list_txns(read_list_txns(history), "causal-cerone").valid
    )


def test_keys_and_elements_of_different_types_stay_distinct():
    def rename(op):
        return msgspec.structs.replace(op, value=[[f, [k], odd(v) if f == "append" else v and [*map(odd, v)]] for f, k, v in op.value])

    def odd(element):
        return [1, 1.0, True, "1", None, 1 << 70][element] if element < 6 else {"n": element}

    for stale in (0, 0.02):
        history = History([rename(op) for op in valid_history(300, seed=5, stale=stale).ops])
        assert diff_paths(history) is None
        assert check_list_arrays(build_list_arrays(history), STRICT).valid is (not stale)


@pytest.mark.parametrize("value", [None, 5, [["w", 1, 2]], [["r", 1, 7]], [["append", 1]]])
def test_malformed_history_has_no_arrays(value):
    ops = [Op(0, 0, 0, "invoke", "txn", [["r", 1, None]]), Op(1, 0, 0, "ok", "txn", value)]
    assert build_list_arrays(History(ops)) is None
    assert build_list_arrays(History(ops[1:])) is None
    assert build_list_arrays(History([ops[0], ops[0]])) is None


def test_lost_update_is_found_among_many_unread_appends():
    """With many readers and many unread appends, the ladder must link each reader to all appends but its own."""
    ops = []
    for type_ in ("invoke", "ok"):
        ops += [Op(0, 0, p, type_, "txn", [["r", 1, None], ["append", 1, 2 * p], ["append", 1, 2 * p + 1]]) for p in range(6)]
        ops += [Op(0, 0, 7, type_, "txn", [["r", 1, []]])]
    history = renumber(ops)
    assert diff_paths(history) is None
    assert check_list_txns(read_list_txns(history), STRICT).counts["lost-update"] == 1


def test_an_update_may_be_lost_without_a_cycle():
    """One of the two read its own append before making it, so no edge leads back to it."""
    ops = []
    for type_ in ("invoke", "ok"):
        ops.append(Op(0, 0, 0, type_, "txn", [["append", 1, 1]]))
        ops.append(Op(0, 0, 1, type_, "txn", [["r", 1, [1, 2]], ["append", 1, 2]]))
        ops.append(Op(0, 0, 2, type_, "txn", [["r", 1, [1, 2]], ["append", 1, 3], ["r", 1, [1, 2, 3]]]))
    history = renumber([*ops[:2], ops[2], *ops[3:]])
    assert diff_paths(history) is None
    assert check_list_txns(read_list_txns(history), STRICT).counts == {"future-read": 1, "lost-update": 1}


def test_plain_rules_are_used_when_kernels_are_not_wanted(monkeypatch):
    monkeypatch.setattr(checker, "MIN_OPS_FOR_ARRAYS", 0)
    history = valid_history(60, 2, stale=0.3)
    with apply_policy(Policy.PLAIN), monkeypatch.context() as patch:
        patch.setattr(checker, "_build_arrays", None)
        ListAppend.warm(history)
        assert not history.shared
        assert ListAppend().check(history, CheckContext()) == check_list_txns(read_list_txns(history), STRICT)
    ListAppend.warm(history)
    assert history.shared["list-append"] is not None


def test_each_kernel_has_a_single_signature():
    """Arrays from files and from ops must have the same types, or `prepare --kernels` would miss a version."""
    broken = valid_history(400, 1, stale=0.1)
    check_list_arrays(build_list_arrays(with_file_columns(broken)), STRICT)
    check_list_arrays(build_list_arrays(broken), STRICT)
    for module in (kernels, edge_kernels, graph_kernels):
        own = {name: f for name, f in vars(module).items() if hasattr(f, "signatures") and f.__module__ == module.__name__}
        compiled = [f for name, f in own.items() if not name.startswith("_")]  # the others are called by kernels alone, as they need them
        assert compiled, module
        assert all(len(f.signatures) <= 1 for f in compiled), module
        assert all(not is_cold(f) for f in compiled if f.signatures)


@pytest.mark.slow
@pytest.mark.parametrize("stale", [0, 0.01])
def test_large_file_is_checked_without_decoding_it(tmp_path, monkeypatch, stale):
    history = valid_history(11_000, 7, stale=stale)
    path = tmp_path / "history.jsonl"
    nemesis = [Op(len(history) + i, 0, "nemesis", type_, "cut", None) for i, type_ in enumerate(("invoke", "info"))]
    path.write_bytes(b'{"splitbrain":1}\n' + b"".join(msgspec.json.encode(op) + b"\n" for op in [*history.ops, *nemesis]))
    assert path.stat().st_size > txn_columns.MIN_TXN_COLUMN_BYTES
    monkeypatch.setattr(jsonl, "_read_lines", None)
    results = check_path(path, CheckRequest())
    counted, exact = Stats().check(History(history.ops), CheckContext()), check_list_txns(read_list_txns(history), STRICT)
    assert results.valid is (not stale) and results.checkers["stats"]["facts"] == counted.facts
    assert [anomaly.message for anomaly in results.anomalies] == [anomaly.message for anomaly in exact.anomalies]


def test_fractured_read_is_not_counted_twice():
    """Key 1 is bad, and its reader pulls keys 2 and 3 into the plain rules. Another reader has a fractured read on those."""
    values = [
        [["append", 1, 1]],
        [["append", 1, 2]],
        [["append", 2, 1], ["append", 3, 1]],
        [["r", 1, [1]]],
        [["r", 1, [2]], ["r", 2, [1]], ["r", 3, [1]]],
        [["r", 2, [1]], ["r", 3, []]],
        [["r", 4, [7]], ["append", 4, 1]],
        [["r", 4, [1]]],
    ]
    outcomes = ["ok"] * 6 + ["fail", "ok"]
    ops = [Op(0, 0, p, "invoke", "txn", value) for p, value in enumerate(values)]
    history = renumber([*ops, *(Op(0, 0, p, outcomes[p], "txn", value) for p, value in enumerate(values))])
    assert check_list_txns(read_list_txns(history), STRICT).counts["fractured-read"] == 1
    assert diff_paths(history) is None
    assert diff_paths(with_file_columns(history)) is None


def test_intermediate_reads_in_good_and_bad_keys_are_reported_in_order():
    half = [["append", 1, 1], ["append", 1, 2], ["append", 2, 1], ["append", 2, 2]]
    values = [half, [["r", 1, [1]], ["r", 2, [1]]], [["r", 2, [9]]]]
    history = renumber([Op(0, 0, p, type_, "txn", value) for type_ in ("invoke", "ok") for p, value in enumerate(values)])
    assert check_list_txns(read_list_txns(history), STRICT).counts["G1b"] == 2
    assert diff_paths(history) is None


def test_unknown_writer_seen_only_by_an_incompatible_read_is_committed():
    """The read that shows the writer is no prefix of the earlier, longer read. The writer forms a cycle with that reader."""
    values = [
        [["append", 1, 1], ["append", 1, 2]],
        [["r", 1, [1, 2]]],
        [["r", 1, [9]], ["append", 3, 1]],
        [["append", 1, 9], ["r", 3, [1]]],
    ]
    ends = [Op(0, 0, p, "info" if p == 3 else "ok", "txn", value) for p, value in enumerate(values)]
    history = renumber([*(Op(0, 0, p, "invoke", "txn", value) for p, value in enumerate(values)), *ends])
    assert check_list_txns(read_list_txns(history), STRICT).counts["G1c"] == 1
    assert diff_paths(history) is None and diff_paths(with_file_columns(history)) is None


@pytest.mark.parametrize("ended", [True, False])
def test_reads_in_an_unfinished_invocation_are_ignored(ended):
    asked = [["append", 1, 1], ["r", 2, [1]]]  # as if it had seen who saw it
    saw = [["append", 2, 1], ["r", 1, [1]]]
    rows = [(0, "invoke", asked), (1, "invoke", saw), (1, "ok", saw), (0, "info", None)]
    history = History([Op(i, i, process, type_, "txn", value) for i, (process, type_, value) in enumerate(rows[: 3 + ended])])
    assert check_list_txns(read_list_txns(history), STRICT).valid is True
    assert diff_paths(history) is None
    assert diff_paths(with_file_columns(history)) is None


def overlapping(values):
    return renumber([Op(0, 0, p, type_, "txn", value) for type_ in ("invoke", "ok") for p, value in enumerate(values)])


def test_both_paths_report_the_same_intermediate_reads():
    """First later writers have earlier readers; then two transactions read each other's intermediate states."""
    writers = [[["append", key, 1], ["append", key, 2]] for key in range(10)]
    assert diff_paths(overlapping([*writers, *([["r", key, [1]]] for key in reversed(range(10)))])) is None
    each_other = [[["append", 1, 1], ["r", 1, [1, 3]], ["append", 1, 2]], [["r", 1, [1]], ["append", 1, 3], ["append", 1, 4]]]
    assert check_list_txns(read_list_txns(overlapping(each_other)), STRICT).counts["G1b"] == 2
    assert diff_paths(overlapping(each_other)) is None


def test_lost_update_outside_any_cycle_is_found():
    lost = [[["append", 1, 1]], [["r", 1, [1, 2]], ["append", 1, 2]], [["r", 1, [1, 2]], ["append", 1, 3], ["r", 1, [1, 2, 3]]]]
    history = overlapping([*lost, [["append", 2, 1], ["r", 3, [1]]], [["append", 3, 1], ["r", 2, [1]]]])
    assert {"lost-update", "G1c"} <= check_list_txns(read_list_txns(history), STRICT).counts.keys()
    assert diff_paths(history) is None


def test_edge_evidence_prefers_appends_that_were_read():
    history = overlapping([[["append", 1, 1], ["append", 1, 3]], [["append", 1, 2], ["append", 1, 4]], [["r", 1, [1, 2, 3]]]])
    assert "G0" in check_list_txns(read_list_txns(history), STRICT).counts and diff_paths(history) is None
