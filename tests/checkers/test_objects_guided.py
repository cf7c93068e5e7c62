"""The search of counters and deques on arrays, compared with brute force and with the general search."""

import random
from collections import Counter

import msgspec
import pytest

from splitbrain.checkers.objects import Linearizable
from splitbrain.checkers.objects.guided import find_suspect_objects
from splitbrain.checkers.objects.models import make_model
from splitbrain.harness.check.witnesses.verify import check_and_verify
from splitbrain.harness.core.errors import HistoryError
from splitbrain.harness.core.op import Op
from splitbrain.harness.history.history import History
from testkit.checkers import oracle_objects as oracle
from testkit.checkers.tables import with_table
from tests.checkers.object_examples import LINEARIZABLE


def add_key(history):
    return History([msgspec.structs.replace(op, value={"key": "k", "value": op.value}) for op in history.ops])


def run_deque(rng, count, clients):
    """Return a valid history of a deque with unique elements, in which some operations crash."""
    ops, items, running, processes = [], [], {}, list(range(clients))
    while len(ops) < 2 * count or running:
        client = rng.randrange(clients)
        if client not in running and len(ops) < 2 * count:
            f = f"{rng.choice(['push', 'push', 'pop', 'pop', 'pop', 'peek'])}_{rng.choice(['front', 'back'])}"
            ops.append(Op(len(ops), len(ops), processes[client], "invoke", f, len(ops) if f.startswith("push") else None))
            running[client] = [ops[-1]]
        elif len(call := running.get(client, ())) == 1:
            f, value = call[0].f, call[0].value
            if f.startswith("push"):
                items.insert(0 if f.endswith("front") else len(items), value)
            elif items:
                end = 0 if f.endswith("front") else -1
                value = items.pop(end) if f.startswith("pop") else items[end]
            call.append(value)
        elif call:
            invocation, value = running.pop(client)
            type_, value = ("info", invocation.value) if rng.random() < 0.02 else ("ok", value)
            ops.append(Op(len(ops), len(ops), invocation.process, type_, invocation.f, value))
            processes[client] += clients if type_ == "info" else 0
    return History(ops)


@pytest.mark.parametrize("name", ["counter", "deque"])
def test_an_order_is_found_exactly_if_the_oracle_has_one(name, sample):
    seen = Counter()
    for i in range(sample(3000, quick=400)):
        small = oracle.random_history(random.Random(f"guided {name} {i}"), name)
        is_valid = oracle.linearizable(oracle.operations(small, ()), oracle.ORACLE_OBJECTS[name][0])
        values, small = [op.value for op in small.ops], add_key(small) if i % 2 else small
        is_found = not find_suspect_objects(with_table(small), make_model(name, {})).history.ops
        assert is_valid or not is_found, i
        assert Linearizable(name).check(with_table(small), LINEARIZABLE) == Linearizable(name).check(small, LINEARIZABLE), i
        has_float = any(isinstance(value, float | bool) for value in values)
        seen[is_valid and not has_float, is_found] += 1
    assert seen[True, True] > 50 * seen[True, False] and seen[False, False] > 50, seen


def test_unique_elements_with_a_changed_result_get_no_wrong_order(sample):
    seen = Counter()
    for i in range(sample(3000, quick=300)):
        rng = random.Random(f"unique {i}")
        small = run_deque(rng, 9, 3)
        for op in rng.sample(small.ops, 2):
            if op.type == "ok" and not op.f.startswith("push"):
                op.value = rng.choice([other.value for other in small.ops])
        is_valid = oracle.linearizable(oracle.operations(small, ()), oracle.ORACLE_OBJECTS["deque"][0])
        assert is_valid or find_suspect_objects(with_table(small), make_model("deque", {})).history.ops, i
        seen[is_valid] += 1
    assert min(seen[True], seen[False]) > 30, seen


def test_a_long_deque_is_not_decoded():
    large = with_table(run_deque(random.Random(1), 5000, 5))
    assert Linearizable("deque").check(large, LINEARIZABLE).valid is True
    assert not large.is_decoded


def test_an_element_that_is_popped_twice_is_found_without_a_long_search():
    history = run_deque(random.Random(1), 1000, 10)
    pops = [op for op in history.ops if op.type == "ok" and op.f.startswith("pop") and op.value is not None]
    pops[-1].value = pops[-20].value
    assert check_and_verify(Linearizable("deque", budget=1000), history, LINEARIZABLE).valid is False


@pytest.mark.parametrize(("name", "f", "value"), [("counter", "add", "1"), ("counter", "add", None), ("deque", "push-back", None)])
def test_unusual_values_are_left_to_the_model(name, f, value):
    with pytest.raises(HistoryError):
        Linearizable(name).check(with_table(History([Op(0, 0, 0, "invoke", f, value), Op(1, 1, 0, "info", f, value)])), LINEARIZABLE)


@pytest.mark.parametrize(("initial", "is_valid"), [(0, False), (7, True)])
def test_a_counter_starts_at_its_initial_value(initial, is_valid):
    calls = [("read", None, None), ("dec", None, None), ("get-and-add", 2, 6), ("sub", 3, 3), ("add-and-get", 1, 6)]
    lines = [(type_, f, value) for f, asked, given in calls for type_, value in (("invoke", asked), ("ok", given))]
    large = with_table(History([Op(at, at, 0, *line) for at, line in enumerate(lines)]))
    assert (not find_suspect_objects(large, make_model("counter", {"initial": initial})).history.ops) is is_valid
