"""What lets the searches of objects handle long histories, against the oracle (oracle_objects.py) and by what they retain and spend."""

import random
from collections import Counter
from functools import partial

import pytest

from splitbrain.checkers.budget import Budget, OutOfBudget
from splitbrain.checkers.linearizable import search as register_search
from splitbrain.checkers.linearizable.operations import freeze
from splitbrain.checkers.monitors import SetObject
from splitbrain.checkers.objects import Linearizable, bag, depth_first, machine, make_model, search, window
from splitbrain.checkers.objects.model import Act
from splitbrain.checkers.objects.operations import UNKNOWN
from splitbrain.checkers.objects.partition import get_vocabulary, partition_history
from splitbrain.checkers.objects.register_groups import find_suspect_groups
from splitbrain.checkers.registers import LinearizableRegister
from splitbrain.checkers.sequential import SequentialRegister
from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.core.errors import HistoryError
from testkit.checkers import histories_objects as made
from testkit.checkers import oracle_objects as oracle
from testkit.checkers.compare_objects import compare
from testkit.checkers.histories_samples import with_txns
from tests.checkers.object_examples import LINEARIZABLE, check, get_only_anomaly, history

SMALL_BUDGET = 50_000  # its allowance is 5


def list_objects(recorded, name):
    model = make_model(name, {})
    return list(partition_history(recorded, get_vocabulary(model), model).values())


def write_calls(*calls):
    """Return the lines of one process's calls, each given as (f, argument, result)."""
    return "".join(f"0 invoke {f} {argument}\n0 ok {f} {result}\n" for f, argument, result in calls)


def test_the_sweep_of_unique_jobs_matches_the_oracle(sample):
    seen = Counter()
    for i in range(sample(2000, quick=500)):
        recorded = oracle.random_history(random.Random(f"jobs {i}"), "job-queue")
        compared = compare(recorded, "job-queue")
        assert not compared.differences, i
        selections = [bag.select_violation(operations) for operations in list_objects(recorded, "unordered-queue")]
        assert None not in selections and any(selections) == compared.invalid, i
        has_empty = any(op.result is None for selection in selections for op in selection)
        seen[compared.invalid, has_empty, compared.crashed] += 1
    assert len(seen) == 6, seen


def test_each_crashed_dequeue_takes_one_lost_job():
    jobs, empty = write_calls(("enqueue", 1, 1), ("enqueue", 2, 2)), write_calls(("dequeue", "null", "null"))
    assert check(jobs + "1 invoke dequeue\n2 invoke dequeue\n" + empty, "unordered-queue").valid is True
    assert check(jobs + "1 invoke dequeue\n" + empty + "2 invoke dequeue\n", "unordered-queue").valid is False


def test_a_backlog_needs_no_search_and_stays_out_of_the_witness():
    def write_backlog(jobs, before_last=""):
        dequeues = [("dequeue", "null", job) for job in jobs]
        return write_calls(*(("enqueue", job, job) for job in jobs), *dequeues[:-1]) + before_last + write_calls(dequeues[-1])

    empty = write_calls(("dequeue", "null", "null"))
    assert check(write_backlog(range(2000)) + empty, "unordered-queue", budget=0).valid is True
    witness = get_only_anomaly(check(write_backlog(range(2000), empty), "unordered-queue")).witness
    assert [(op["argument"], op["result"]) for op in witness["operations"]] == [(1999, 1999), (None, None)]


@pytest.mark.parametrize("name", oracle.ORACLE_OBJECTS)
def test_forgetting_and_checkpoints_at_every_return_match_the_oracle(name, monkeypatch, sample):
    monkeypatch.setattr(machine.MemoizedModel, "is_full", lambda self: True)
    monkeypatch.setattr(search, "RETURNS_PER_CHECKPOINT", 1)
    monkeypatch.setattr(window, "MAX_OPS_FROM_START", 0)
    for i in range(sample(150, quick=25)):
        assert not compare(oracle.random_history(random.Random(f"forget {name} {i}"), name), name).differences, i


@pytest.mark.parametrize(("name", "put"), [("stack", "push"), ("deque", "push_back"), ("unordered-queue", "enqueue"), ("counter", "add")])
def test_the_retained_states_do_not_grow_with_the_history(name, put, monkeypatch):
    retained, intern_state = [], machine.MemoizedModel.intern_state

    def count_states(self, *arguments):
        retained.append(len(self.states))
        return intern_state(self, *arguments)

    monkeypatch.setattr(machine, "MAX_CACHE_SIZE", 200)
    monkeypatch.setattr(machine.MemoizedModel, "intern_state", count_states)
    (operations,) = list_objects(history(write_calls(*[(put, 1, 1)] * 500)), name)
    assert search.search_model(operations, make_model(name, {})) is None
    assert len(retained) > 500 and max(retained) <= 50


def test_a_poll_tries_one_of_many_equal_elements():
    model = make_model("priority-queue", {})
    state = model.initial
    for value in [1, 1.0] * 50:
        (state,) = model.step(state, Act("insert", freeze(value), UNKNOWN))
    after = model.step(state, Act("poll", None, UNKNOWN))
    assert len(after) == len(set(after)) == 2


def test_the_window_of_a_long_history_is_short(monkeypatch):
    monkeypatch.setattr(window, "MAX_CONFIGS", 2_000)
    recorded = history(write_calls(*[("add", 1, 1)] * 3000, ("read", "null", 7)))
    assert len(get_only_anomaly(check(recorded, "counter")).witness["operations"]) <= window.SMALL_WINDOW_OPS


def test_a_window_that_is_too_long_to_search_gets_few_tries(monkeypatch):
    monkeypatch.setattr(window, "MAX_CONFIGS", 10)
    monkeypatch.setattr(window, "MAX_SEARCHES", 5)
    tries, fails = [], window._Shrinker.fails
    monkeypatch.setattr(window._Shrinker, "fails", lambda *arguments: tries.append(1) or fails(*arguments))
    assert check(write_calls(*[("add", 0, 0), ("read", "null", 0)] * 100, ("read", "null", 7)), "counter").valid is False
    assert len(tries) <= 10


def test_a_budget_saves_up_no_more_than_its_size():
    budget = Budget(3, allowance=2)
    for _ in range(100):
        budget.spend()
        budget.refill()
    for _ in range(3):
        budget.spend()
    with pytest.raises(OutOfBudget):
        budget.spend()


@pytest.mark.parametrize(
    ("make_checker", "calls"),
    [
        (partial(Linearizable, "counter"), [("add", 1, 1), ("add", -1, -1), ("read", "null", 0)]),
        (partial(Linearizable, "queue"), [("enqueue", 1, 1), ("dequeue", "null", 1)]),
        (SetObject, [("add", 1, "[1, true]"), ("remove", 1, "[1, true]")]),
        (
            partial(LinearizableRegister, "kv"),
            [("put", '"a"', '"a"'), ("append", '"b"', '"b"'), ("get", "null", '"ab"')],
        ),
    ],
)
def test_ordinary_work_does_not_add_up(make_checker, calls, monkeypatch):
    monkeypatch.setattr(register_search, "MAX_PYTHON_CONFIGS", 1)
    monkeypatch.setattr(register_search, "_should_avoid_compiling", lambda: False)
    monkeypatch.setattr(depth_first, "MAX_CONFIGS", 0)
    recorded = history(write_calls(*calls * 200))
    assert make_checker(budget=50).check(recorded, LINEARIZABLE).valid == "unknown"
    monkeypatch.setattr("splitbrain.checkers.budget.OPS_PER_REFILL", 10)
    assert make_checker(budget=50).check(recorded, LINEARIZABLE).valid is True


def test_ordinary_work_does_not_add_up_in_a_sequential_search(monkeypatch):
    rounds = [f"{p} invoke write {n % 3}\n{p} ok write {n % 3}\n2 invoke read\n2 ok read {n % 3}\n" for n in range(100) for p in [n % 2]]
    recorded = history("".join(rounds))
    assert SequentialRegister(budget=50).check(recorded, CheckContext()).valid == "unknown"
    monkeypatch.setattr("splitbrain.checkers.budget.OPS_PER_REFILL", 10)
    assert SequentialRegister(budget=50).check(recorded, CheckContext()).valid is True


def test_an_explosion_after_much_ordinary_work_is_over_budget(monkeypatch):
    monkeypatch.setattr("splitbrain.checkers.budget.OPS_PER_REFILL", 10)
    monkeypatch.setattr(depth_first, "MAX_CONFIGS", 0)
    pushes = "".join(f"{process} {type_} push {process}\n" for type_ in ("invoke", "ok") for process in range(6))
    verdict = check(write_calls(*[("push", 1, 1), ("pop", "null", 1)] * 500) + pushes, "stack", budget=100)
    assert verdict.valid == "unknown" and "need more than 100 configurations" in verdict.reason


@pytest.mark.parametrize(("name", "share"), [("unique-txns", 1.0), ("repeating-txns", 0.9)])
def test_the_orders_found_in_arrays_match_the_oracle(name, share, sample):
    checker, seen = Linearizable("multi-register"), Counter()
    for i in range(sample(1000, quick=300)):
        recorded = oracle.random_history(random.Random(f"arrays {name} {i}"), name)
        if (large := with_txns(recorded)) is None:
            continue
        is_valid = oracle.linearizable(oracle.operations(recorded, ()), oracle.ORACLE_OBJECTS[name][0])
        is_found = (suspects := find_suspect_groups(large, SMALL_BUDGET)) is not None and not suspects.history.ops
        assert is_valid or not is_found, i
        verdict = checker.check(large, LINEARIZABLE)
        assert verdict == checker.check(recorded, LINEARIZABLE), i
        has_plain_read = any(op.type == "ok" and op.value and op.value[0][0] == "r" for op in recorded.ops)
        seen[is_valid and has_plain_read, is_found] += 1
    assert seen[True, True] >= max(100, share * (seen[True, True] + seen[True, False])) and seen[False, False] >= 50, seen


@pytest.mark.parametrize("crashing", [0, 20])
def test_a_long_history_of_transactions_is_not_decoded(crashing, monkeypatch):
    monkeypatch.setattr(made, "ORACLE_OBJECTS", {"unique-txns": oracle.ORACLE_OBJECTS["unique-txns"]})
    large = with_txns(made.crashed("multi-register", 2000, crashing, seed=1, clients=12))
    assert Linearizable("multi-register", budget=SMALL_BUDGET).check(large, LINEARIZABLE).valid is True
    assert not large.is_decoded
    assert find_suspect_groups(large, 100).history.ops


def test_arrays_leave_other_settings_and_malformed_completions_to_the_search():
    read_null = history(write_calls(("txn", '[["r", "x", null]]', '[["r", "x", null]]')))
    assert Linearizable("multi-register", initial={"x": 1}).check(with_txns(read_null), LINEARIZABLE).valid is False
    shortened = history(write_calls(("txn", '[["r", "x", null], ["r", "y", null]]', '[["r", "x", null]]')))
    with pytest.raises(HistoryError, match="differ from those of its invocation"):
        Linearizable("multi-register").check(with_txns(shortened), LINEARIZABLE)
