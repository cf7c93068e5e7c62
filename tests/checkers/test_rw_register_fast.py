"""Tests that the rw-register fast path gives exactly the plain rules' verdict on invalid histories, and tests of its local search."""

import random

import msgspec
import pytest

from splitbrain.checkers import conventions
from splitbrain.checkers.rw_register import RwRegister, array_anomalies, checker, dependencies, verify_witness
from splitbrain.checkers.rw_register.array_anomalies import check_register_columns
from splitbrain.checkers.rw_register.checker import check_register_txns
from splitbrain.checkers.rw_register.large import facts_if_serial, try_serial_order
from splitbrain.checkers.transactions.txns import read_register_txns
from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.core.op import Op
from splitbrain.harness.history.history import History
from testkit.checkers.compare_rw_register import STRICT, corrupt_history, diff_paths, with_file_columns
from testkit.checkers.oracle_rw_register import random_history
from tests.checkers.list_append_examples import renumber
from tests.checkers.rw_register_examples import ONE_OF_EACH, delay_some, valid_history


def compare(history):
    """Assert that both paths agree. Return the anomaly types, or None if the fast path gives no verdict."""
    differs, types = diff_paths(history)
    assert differs is None, differs
    return types


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(8))
def test_both_paths_agree_on_random_histories(seed):
    types, judged = set(), 0
    for i in range(150):
        rng = random.Random(seed * 10**6 + i)
        history = random_history(rng) if i % 2 else valid_history(rng.randint(1, 40), i, clients=3, keys=2, stale=0.2 * (i % 3))
        if i % 3 == 0:
            history = corrupt_history(history, rng)
        found = compare(history)
        judged += found is not None
        types |= found or set()
    assert judged > 40 and len(types) >= 12, (judged, types)


@pytest.mark.slow
@pytest.mark.parametrize("type_", ONE_OF_EACH)
def test_both_paths_agree_on_each_planted_anomaly(type_):
    large = valid_history(700, seed=1)
    planted = [
        msgspec.structs.replace(op, process=op.process + 10_000, value=[[f, f"planted {k}", v] for f, k, v in op.value])
        for op in ONE_OF_EACH[type_].ops
    ]
    half = len(large) // 2
    found = compare(renumber([*large.ops[:half], *planted, *large.ops[half:]]))
    assert found is not None and type_ in found


@pytest.mark.costly
@pytest.mark.parametrize("stale", [0.005, 0.05, 0.3])
def test_both_paths_agree_on_stale_reads(stale):
    assert compare(valid_history(900, seed=5, stale=stale))


def test_both_paths_agree_on_a_slightly_late_history():
    history = with_file_columns(delay_some(valid_history(1200, seed=3, clients=6), 0.02, 12, seed=1))
    first = try_serial_order(history)
    for model in ("serializable", "snapshot-isolation"):
        fast = check_register_columns(history.txns, model, first.steps, first.ended)
        assert fast is not None and fast.valid is True
        assert msgspec.json.encode(fast) == msgspec.json.encode(check_register_txns(read_register_txns(history), model))


def test_failed_writes_force_no_order():
    """If the writer of x had to precede the failed transaction, which precedes the writer of z, they would form a cycle."""
    rounds = [("fail", [["w", "y", 1]]), ("ok", [["r", "y", 1], ["w", "z", 1]]), ("ok", [["r", "z", 1], ["w", "x", 1], ["w", "y", 2]]),
              ("ok", [["r", "x", 1], ["r", "y", 1]])]  # fmt: skip
    ops = [Op(0, 0, i, type_, "txn", mops) for i, (done, mops) in enumerate(rounds) for type_ in ("invoke", done)]
    assert "fractured-read" not in compare(renumber(ops))


@pytest.mark.costly
def test_both_paths_suggest_the_same_initial_values(sample):
    suggested = 0
    for seed in range(sample(150, quick=45)):
        rng = random.Random(seed)
        history = corrupt_history(valid_history(rng.randint(5, 40), seed, clients=3, keys=4), rng)
        anomalies = check_register_txns(read_register_txns(history), STRICT).anomalies
        for initial in (None, 77, 1):
            found = conventions._find_initial_candidates(History(list(history.ops)), anomalies, initial)
            assert conventions._find_initial_candidates(with_file_columns(history), anomalies, initial) == found, (seed, initial)
            suggested += len(found)
    assert suggested > sample(50, quick=15)


@pytest.mark.costly
def test_both_paths_limit_null_reader_pairs_alike(monkeypatch):
    for module in (array_anomalies, dependencies):
        monkeypatch.setattr(module, "MAX_PAIRS", 20)
        monkeypatch.setattr(module, "NEARBY_WRITERS", 2)
    rng, found = random.Random(3), 0
    for seed in range(30):
        ops = valid_history(60, seed, clients=4, keys=2, stale=0.1).ops
        blind = [[[f, k, None if f == "r" and op.type == "ok" and rng.random() < 0.3 else v] for f, k, v in op.value] for op in ops]
        history = History([msgspec.structs.replace(op, value=value) for op, value in zip(ops, blind, strict=True)])
        found += compare(history) is not None
    assert found > 20


def with_one_stale_read(seed):
    """Build an otherwise valid history in which one transaction reads an older version."""
    history, rng = valid_history(400, seed, clients=15, keys=4), random.Random(seed)
    at = next(op.index for op in history.ops[rng.randrange(300, 600) :] if op.type == "ok" and op.value[0][0] == "r" and op.value[0][2])
    (f, key, value), *rest = history.ops[at].value
    older = [v for op in history.ops[:at] if op.type == "ok" for g, k, v in op.value if (g, k) == ("w", key) and v != value][-3:]
    ops = list(history.ops)
    ops[at] = msgspec.structs.replace(ops[at], value=[[f, key, older[0] if older else None], *rest])
    return History(ops)


@pytest.mark.slow
def test_anomaly_without_a_cycle_is_found_by_local_search(monkeypatch):
    proved = 0
    for seed in range(50):
        history = with_file_columns(with_one_stale_read(seed))
        if facts_if_serial(history) is not None or compare(history) is not None:
            continue
        verdict = RwRegister().check(history, CheckContext())
        assert verdict.valid is not True
        with monkeypatch.context() as patch:
            patch.setattr(checker, "read_register_txns", None)  # disable the plain path
            verdict = RwRegister().check(history, CheckContext())
        assert verdict.valid is False and verdict.not_models and all(verify_witness(history, anomaly) for anomaly in verdict.anomalies)
        proved += 1
    assert proved >= 3


def test_fast_path_declines_with_too_many_edges(monkeypatch):
    history = with_file_columns(valid_history(900, seed=5, stale=0.05))
    assert check_register_columns(history.txns, STRICT, few=0) is not None
    monkeypatch.setattr(array_anomalies, "MAX_EDGES", 3)
    assert check_register_columns(history.txns, STRICT, few=0) is None
