"""The fast path of the monitors gives the same verdict as the plain path, and leaves unusual histories to it."""

import random

import msgspec
import pytest

from splitbrain.checkers.monitors import PriorityQueue, Queue, SetObject, Stack, verify_witness
from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.core.op import Op
from splitbrain.harness.history.arrays.columns import read_columns
from splitbrain.harness.history.history import History
from testkit.checkers.oracle_monitors import KINDS, random_history
from tests.checkers.histories_monitors import Simulated

CONTEXT = CheckContext(expected="linearizable")
ADDS = {"queue": "enqueue", "stack": "push", "priority-queue": "insert"}
CHECKERS = {"queue": Queue, "stack": Stack, "priority-queue": PriorityQueue, "set-object": SetObject}


def lines(ops):
    return b"".join(msgspec.json.encode(op) + b"\n" for op in ops)


def as_pairs(history):
    """Return the history with keys as Jepsen writes them."""
    return History([msgspec.structs.replace(op, value=[op.value["key"], op.value["value"]]) for op in history.ops])


@pytest.mark.slow
@pytest.mark.parametrize("kind", KINDS)
def test_random_histories_get_the_verdict_of_the_plain_path(kind):
    counts = {"invalid": 0, "swift": 0}
    count = 1200
    for number in range(count):
        rng = random.Random(f"swift {kind} {number}")
        smallest = kind == "priority-queue" and number % 3 == 0
        history = random_history(rng, kind, smallest)
        checker = CHECKERS[kind](first="smallest") if smallest else CHECKERS[kind]()
        repeated = kind != "set-object" and number % 10 == 0
        if repeated:  # a value is added twice, which only the plain path may decide
            twice = [(90, "invoke"), (90, "ok"), (91, "invoke"), (91, "ok")]
            size, value = len(history.ops), {"key": 0, "value": 1}
            history.ops += [Op(size + i, 0, process, type_, ADDS[kind], value) for i, (process, type_) in enumerate(twice)]
        elif number % 3 == 1 and kind != "set-object" and any(op.f != ADDS[kind] for op in history.ops):
            history = as_pairs(history)
        columns = read_columns(lines(history.ops), 0)
        assert columns is not None
        plain = checker.check(history, CONTEXT)
        sifted = checker.prefilter(columns)
        fast = checker.check(History(history.ops, columns=columns), CONTEXT)
        assert msgspec.to_builtins(fast) | {"anomalies": []} == msgspec.to_builtins(plain) | {"anomalies": []}, (number, fast, plain)
        assert [(found.kind, found.key) for found in fast.anomalies] == [(found.kind, found.key) for found in plain.anomalies]
        assert all(verify_witness(history, found) for found in fast.anomalies)
        assert sifted is None or sifted.conflicts <= plain.counts.get("nonlinearizable", 0), number  # none is claimed that is not there
        counts["invalid"] += plain.valid is False
        counts["swift"] += sifted is not None
    assert counts["invalid"] >= 0.3 * count and counts["swift"] >= 0.6 * count


@pytest.mark.costly_after(2)
@pytest.mark.parametrize("kind", KINDS)
def test_planted_conflict_is_found_in_a_larger_history(kind):
    simulated = Simulated(kind, 4000, 5, clients=12, looks=0.1)
    ops, at = simulated.history.ops, simulated.quiet

    def check_both(ops):
        ops = [msgspec.structs.replace(op, index=i) for i, op in enumerate(ops)]
        columns = read_columns(lines(ops), 0)
        fast = CHECKERS[kind]().check(History([], columns=columns), CONTEXT)
        return fast, CHECKERS[kind]().check(History(ops), CONTEXT), CHECKERS[kind]().prefilter(columns)

    fast, plain, sifted = check_both(ops)
    assert fast.valid is True and fast == plain and sifted is not None
    add, remove = {
        "queue": ("enqueue", "dequeue"),
        "stack": ("push", "pop"),
        "priority-queue": ("insert", "poll"),
        "set-object": ("add", "contains"),
    }[kind]
    plants = (
        [[(add, -1, [-1, True]), (remove, -1, False)]]
        if kind == "set-object"
        else [
            [(add, -1, -1), (add, -2, -2), (add, -3, -3), (remove, None, -2), (remove, None, -1), (remove, None, -3)],
            [(add, -1, -1), (remove, None, None), (remove, None, -1)],
            [(remove, None, -1)],
        ]
    )
    for plant in plants:
        inner = [Op(0, 0, 90, type_, f, value) for f, asked, answered in plant for type_, value in (("invoke", asked), ("ok", answered))]
        fast, plain, sifted = check_both([*ops[:at], *inner, *ops[at:]])
        assert fast.valid is False and fast == plain and sifted.conflicts == 1 and (len(sifted.left) <= 12 or kind == "set-object")


def test_unusual_histories_are_left_to_the_plain_path():
    def sift(kind, *values, pairs=False, **options):
        made = [Op(i, 0, 0, "invoke" if i % 2 == 0 else "ok", f, value) for i, (f, value) in enumerate(values)]
        return CHECKERS[kind](**options).prefilter(read_columns(lines(made), 0))

    usual = [("enqueue", 1), ("enqueue", 1), ("dequeue", None), ("dequeue", 1)]
    assert sift("queue", *usual) is not None
    assert sift("queue", *usual, keyed="tuple") is None
    assert sift("queue", ("push", 1)) is None
    assert sift("queue", ("enqueue", True)) is None
    assert sift("queue", *usual, ("dequeue", None), ("dequeue", True)) is None
    assert sift("queue", ("enqueue", [1, 2]), ("enqueue", [1, 2]), ("dequeue", [1, 2]), ("dequeue", [1, 2])) is None  # lists, not keys
    assert sift("queue", ("enqueue", 1), ("enqueue", 1), ("enqueue", None)).conflicts == 0
    assert sift("set-object", ("add", 1), ("add", 1), ("contains", 1), ("contains", True)) is not None
    for odd in ([("contains", 1), ("contains", 1)], [("add", None)], [("add", 1), ("add", [2, True])], [("add", True)]):
        assert sift("set-object", *odd) is None, odd
