"""The object models against their definitions (oracle_objects.py) on small random histories, and the hints that they give the search."""

import random
from collections import Counter
from itertools import product

import pytest

from splitbrain.checkers.objects import depth_first, make_model
from splitbrain.checkers.objects import search as searching
from splitbrain.checkers.objects import window as shrinking
from splitbrain.checkers.objects.model import UNKNOWN, Act
from splitbrain.checkers.objects.partition import get_vocabulary, partition_history
from splitbrain.checkers.objects.search import search_model
from splitbrain.harness.core.errors import HistoryError
from testkit.checkers import oracle_objects as oracle
from testkit.checkers.compare_objects import compare


@pytest.mark.slow
@pytest.mark.parametrize("name", oracle.ORACLE_OBJECTS)
def test_random_histories_match_the_oracle(name):
    histories = [oracle.random_history(random.Random(f"{name} {i}"), name) for i in range(400)]
    compared = [compare(history, name) for history in histories]
    for i, one in enumerate(compared):
        assert not one.differences, (name, i, one.differences, [(op.process, op.type, op.f, op.value) for op in histories[i].ops])
    assert sum(one.invalid for one in compared) >= 0.3 * len(compared)
    assert sum(one.crashed for one in compared) >= 0.2 * len(compared)
    assert sum(one.ops for one in compared) >= 6 * len(compared)
    assert sum(one.unobserved for one in compared) <= 0.1 * len(compared)


@pytest.mark.slow
@pytest.mark.parametrize("name", ["counter", "set", "deque", "multi-register", "permits", "unordered-queue"])
def test_unlimited_and_beam_passes_match_the_oracle(name, monkeypatch):
    monkeypatch.setattr(depth_first, "MAX_CONFIGS", 0)
    monkeypatch.setattr(searching, "FIRST_PASS_BUDGET", 0)
    monkeypatch.setattr(searching, "BEAM_WIDTHS", (1,))
    monkeypatch.setattr(searching, "UNLIMITED_PASS_BUDGET", 300)
    for i in range(300):
        history = oracle.random_history(random.Random(f"quick {name} {i}"), name)
        assert not compare(history, name).differences, (name, i)


@pytest.mark.costly
@pytest.mark.parametrize("name", ["counter", "multi-register", "observing-register", "deque"])
def test_windows_that_begin_mid_history_pass_verification(name, monkeypatch, sample):
    monkeypatch.setattr(shrinking, "SMALL_WINDOW_OPS", 0)
    for i in range(sample(300, quick=75)):
        history = oracle.random_history(random.Random(f"middle {name} {i}"), name)
        assert not compare(history, name).differences, (name, i)


SAMPLE_OPS = {
    "queue": [("enqueue", v) for v in (1, 2)] + [(f, None) for f in ("dequeue", "peek")],
    "stack": [("push", v) for v in (1, 2)] + [(f, None) for f in ("pop", "peek")],
    "deque": [(f"push_{e}", v) for e in ("front", "back") for v in (1, 2)]
    + [(f"{f}_{e}", None) for f in ("pop", "peek") for e in ("front", "back")],
    "priority-queue": [("insert", v) for v in (1, 2, 3)] + [(f, None) for f in ("poll", "peek")],
    "unordered-queue": [("enqueue", v) for v in (1, 2)] + [("dequeue", None)],
    "set": [(f, v) for f in ("add", "remove", "contains") for v in (1, 2)] + [("read", None)],
    "counter": [(f, n) for f in ("add", "subtract", "add-and-get", "get-and-add") for n in (1, -1, 0)] + [("read", None)],
    "semaphore": [(f, None) for f in ("incr", "decr")],
    "mutex": [("acquire", None), ("release", None)],
    "lease": [(f, None) for f in ("acquire", "holds", "use", "release")],
    "register": [("read", None), ("write", 1), ("write", 2)],
    "cas-register": [("read", None), ("write", 1), ("cas", ("[", 1, 2)), ("cas", ("[", 2, 1))],
    "multi-register": [
        ("write", ("{", ("x", 1))),
        ("write", ("{", ("y", 1))),
        ("write", ("{", ("x", 2), ("y", None))),
        ("read", ("[", "x")),
        ("txn", ("[", ("[", "r", "x", None), ("[", "w", "y", 2))),
    ],
}
NON_COMMUTING = ("stack", "mutex", "lease", "register", "cas-register")  # only their reads commute
RESULTS = (UNKNOWN, None, 1, 2, 3, 0, ("bool", True), ("bool", False), ("[",), ("[", 1), ("[", 1, 2), ("{", ("x", 1)))


@pytest.mark.parametrize("name", SAMPLE_OPS)
def test_reads_and_commute_hold_in_every_small_state(name):
    """Check `reads` and `commute` for all pairs of acts with any result, in all states that three acts lead to."""
    model = make_model(name, {})
    acts = []
    for (f, argument), result in product(SAMPLE_OPS[name], RESULTS):
        if f == "txn" and result is not UNKNOWN:
            result = ("[", ("[", "r", "x", result), argument[2])
        if f in model.silent and result is not UNKNOWN:
            continue
        act = Act(f, argument, result, 1 if name in ("mutex", "lease") else None)
        try:
            model.admit(act, "op 0")
        except HistoryError:
            continue
        acts.append(act)
    states = {model.initial}
    for _ in range(3):
        states |= {after for state in states for act in acts if act.result is UNKNOWN for after in model.step(state, act)}
    seen = Counter()
    for state in states:
        for act in acts:
            if model.reads(act):
                assert set(model.step(state, act)) <= {state}, (state, act)
                seen["reads"] += 1
    for one, other in product(acts, acts):
        if model.commute(one, other):
            seen["commute"] += 1
            for state in states:
                forth = {after for middle in model.step(state, one) for after in model.step(middle, other)}
                back = {after for middle in model.step(state, other) for after in model.step(middle, one)}
                assert forth == back, (state, one, other)
    assert (seen["reads"] > 0 or name == "mutex") and (seen["commute"] > 0) == (name not in NON_COMMUTING)


def test_the_queues_own_search_agrees_with_the_general_one():
    model = make_model("queue", {})
    for i in range(400):
        history = oracle.random_history(random.Random(f"own {i}"), "queue")
        for operations in partition_history(history, get_vocabulary(model), model).values():
            own, general = search_model(operations, model), search_model(operations, model, exact=True)
            assert (own is None) == (general is None), i


@pytest.mark.costly
def test_the_search_of_the_models_agrees_with_the_search_of_registers():
    from splitbrain.checkers.linearizable.operations import operations_by_key as registers
    from splitbrain.checkers.linearizable.search import search
    from testkit.checkers.oracle_linearizable import random_history

    model = make_model("cas-register", {})
    for i in range(300):
        history = random_history(random.Random(f"crashing-cas {i}"), "crashing-cas")
        theirs = {key: search(ops, None) is None for key, ops in registers(history, "auto", "nothing", "cas-register").items()}
        ours = {key: search_model(ops, model) is None for (key, _), ops in partition_history(history, get_vocabulary(model), model).items()}
        assert {key: ours.get(key, True) for key in theirs} == theirs
