"""Tests of rw-register's serial-order search: it is sound, it succeeds on ordinary histories, and plain and compiled loops agree."""

import random

import msgspec
import pytest

from splitbrain.checkers.rw_register import RwRegister, checker
from splitbrain.checkers.rw_register import fast as fast_path
from splitbrain.checkers.rw_register.arrays import build_problem_from_columns
from splitbrain.checkers.rw_register.checker import check_register_txns
from splitbrain.checkers.rw_register.compiled import load_compiled_loops, problem_to_arrays
from splitbrain.checkers.rw_register.fast import has_serial_order
from splitbrain.checkers.rw_register.large import facts_if_serial
from splitbrain.checkers.rw_register.serial_order import PLAIN_LOOPS, OrderProblem, build_order_problem, find_serial_order, is_valid_order
from splitbrain.checkers.transactions.txns import read_register_txns
from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.compiled.policy import Policy, apply_policy
from splitbrain.harness.history.arrays.txn_columns import read_txn_columns
from splitbrain.harness.history.history import History
from testkit.checkers.oracle_rw_register import find_holding_models, random_history
from tests.checkers.list_append_examples import serial
from tests.checkers.rw_register_examples import ONE_OF_EACH, valid_history
from tests.ci.sampling import list_seeds


def columns_of(history):
    ops = [msgspec.structs.replace(op, value=[[f, str(k), v] for f, k, v in op.value]) for op in history.ops]
    return read_txn_columns(b"".join(msgspec.json.encode(op) + b"\n" for op in ops), 0, edn=False, ours=False)


def with_columns(history):
    read = History(history.ops)
    read.txns = columns_of(history)
    return read


@pytest.mark.parametrize("seed", list_seeds(range(3)))
def test_order_is_found_only_if_the_oracle_has_one(seed):
    outcomes = {True: 0, False: 0}
    for i in range(250):
        rng = random.Random(seed * 10**6 + i)
        history = random_history(rng)
        found = has_serial_order(read_register_txns(history))
        if "strict-serializable" in find_holding_models(history):
            outcomes[found] += 1
        else:
            assert not found, (seed, i)
    assert (
        outcomes[True] > 40 and outcomes[False] < 0.25 * outcomes[True]
    )  # nothing read, or unknown writers that report reads: left to the search


def test_value_written_twice_is_declined():
    # The first write of 1 precedes the read of 2. If it were confused with the second, an order would be found.
    again = serial((0, [["w", "x", 2]]), (1, [["w", "x", 1]]), (2, [["r", "x", 2]]), (3, [["w", "x", 1]]))
    assert build_order_problem(read_register_txns(again)) is None and build_problem_from_columns(columns_of(again)) is None
    once = serial((0, [["w", "x", 2]]), (1, [["w", "x", 3]]), (2, [["r", "x", 3]]), (3, [["w", "x", 1]]))
    assert has_serial_order(read_register_txns(once)) and facts_if_serial(with_columns(once)) is not None


@pytest.mark.parametrize("seed", range(3))
def test_altered_order_fails_replay(seed):
    steps = build_order_problem(read_register_txns(valid_history(60, seed, clients=4, keys=2)))
    order = find_serial_order(steps)
    assert is_valid_order(steps, order)
    assert not is_valid_order(steps, order[:-1]) and not is_valid_order(steps, [*order, order[0]])
    assert not is_valid_order(steps, order[::-1])
    position = {txn: place for place, txn in enumerate(order)}
    txn = next(t for t in order if any(steps.writer[v] >= 0 for v in steps.read[steps.read_at[t] : steps.read_at[t + 1]]))
    first = next(v for v in steps.read[steps.read_at[txn] : steps.read_at[txn + 1]] if steps.writer[v] >= 0)
    order[position[txn]], order[position[steps.writer[first]]] = steps.writer[first], txn
    assert not is_valid_order(steps, order)


def test_an_order_must_keep_real_time():
    steps = build_order_problem(read_register_txns(serial((0, [["r", "x", None]]), (1, [["r", "y", None]]))))
    assert find_serial_order(steps) == [0, 1] and is_valid_order(steps, [0, 1]) and not is_valid_order(steps, [1, 0])


@pytest.mark.costly
@pytest.mark.parametrize("clients", [2, 6, 20])
def test_plain_and_compiled_loops_find_the_same_order(clients):
    for seed in range(4):
        txns = read_register_txns(valid_history(700, seed, clients=clients, keys=5))
        steps, arrays = build_order_problem(txns), problem_to_arrays(build_order_problem(txns))
        order = find_serial_order(steps)
        assert order is not None and list(find_serial_order(arrays, load_compiled_loops())) == order
        assert is_valid_order(steps, order) and is_valid_order(
            arrays, find_serial_order(arrays, load_compiled_loops()), load_compiled_loops()
        )


def test_compiled_and_plain_loops_give_up_alike():
    for i in range(150):
        steps = build_order_problem(read_register_txns(random_history(random.Random(i))))
        if steps is not None:
            order, again = find_serial_order(steps, PLAIN_LOOPS), find_serial_order(problem_to_arrays(steps), load_compiled_loops())
            assert (order is None) == (again is None) and (order is None or order == list(again))


@pytest.mark.costly
def test_columns_and_transactions_give_the_same_problem():
    kinds = set()
    for i in range(200):
        history = valid_history(40, i, clients=4, keys=3) if i % 4 == 0 else random_history(random.Random(i))
        named = History([msgspec.structs.replace(op, value=[[f, str(k), v] for f, k, v in op.value]) for op in history.ops])
        columns = columns_of(history)
        plain = build_order_problem(read_register_txns(named))
        assert columns is not None
        from_columns = build_problem_from_columns(columns)
        kinds.add(plain is None)
        assert (plain is None) == (from_columns is None), i
        if plain is not None:
            for field in OrderProblem._fields:
                if field != "rank":  # versions of one moment may stand in either order
                    assert list(getattr(plain, field)) == list(getattr(from_columns, field)), (i, field)
    assert kinds == {True, False}


def test_all_paths_give_the_same_verdict(monkeypatch):
    history = valid_history(900, seed=4)
    exact = RwRegister().check(history, CheckContext())
    assert exact.valid is True
    large = with_columns(history)
    with monkeypatch.context() as patch:
        patch.setattr(checker, "read_register_txns", None)  # disable the plain path
        assert RwRegister().check(large, CheckContext()) == exact
    with monkeypatch.context() as patch:
        patch.setattr(fast_path, "MIN_TXNS_TO_COMPILE", 10)
        assert check_register_txns(read_register_txns(history), "strict-serializable") == exact

    monkeypatch.setattr("splitbrain.checkers.rw_register.compiled.load_compiled_loops", None)
    monkeypatch.setattr(fast_path, "MIN_TXNS_TO_COMPILE", 10)
    with apply_policy(Policy.PLAIN):
        assert RwRegister().check(history, CheckContext()) == exact


@pytest.mark.parametrize("type_", ONE_OF_EACH)
def test_no_order_is_found_for_any_anomaly(type_):
    half = valid_history(200, seed=1).ops[:250]
    planted = ONE_OF_EACH[type_]
    ops = [*half, *(msgspec.structs.replace(op, index=op.index + 250, process=op.process + 10**6) for op in planted.ops)]
    ops = [msgspec.structs.replace(op, value=[[f, f"{k}", v] for f, k, v in op.value]) for op in ops]
    assert not has_serial_order(read_register_txns(History(ops)))
    assert facts_if_serial(with_columns(History(ops))) is None


def test_no_order_is_found_for_an_empty_history():
    assert not has_serial_order([]) and facts_if_serial(History([])) is None
