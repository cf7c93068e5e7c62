"""The register checker against the definition of linearizability (oracle_linearizable.py), on random small histories."""

import random

import pytest

from splitbrain.checkers.linearizable import compiled, verify_witness
from splitbrain.checkers.linearizable import search as searching
from splitbrain.checkers.linearizable import window as windows
from splitbrain.checkers.linearizable.operations import INFINITY, Operation, operations_by_key
from splitbrain.checkers.linearizable.search import search
from splitbrain.checkers.registers import LinearizableRegister
from splitbrain.harness.check.interface.protocol import CheckContext
from testkit.checkers import oracle_linearizable as oracle
from testkit.checkers.compare_linearizable import compare
from testkit.checkers.histories_linearizable import valid_history


@pytest.mark.slow
@pytest.mark.parametrize("kind", oracle.KINDS)
def test_random_histories_match_the_oracle(kind):
    histories = [oracle.random_history(random.Random(f"{kind} {i}"), kind) for i in range(1500)]
    compared = [compare(history, kind) for history in histories]
    for i, one in enumerate(compared):
        assert not one.differences, (kind, i, one.differences, [(op.process, op.type, op.f, op.value) for op in histories[i].ops])
    assert sum(one.invalid for one in compared) >= 0.3 * len(compared)
    assert sum(one.crashed for one in compared) >= 0.2 * len(compared)
    assert sum(one.ops for one in compared) >= 6 * len(compared)
    if kind in ("unique", "cas"):
        assert sum(one.by_zones for one in compared) >= 0.3 * len(compared)


@pytest.mark.slow
@pytest.mark.parametrize("kind", ["crashing-cas", "observing-cas"])
def test_unlimited_and_beam_passes_match_the_oracle(kind, monkeypatch):
    monkeypatch.setattr(searching, "MAX_CRASHED_FOR_DIRECT_SEARCH", 0)
    monkeypatch.setattr(searching, "BEAM_WIDTHS", (1,))
    for i in range(2500):
        history = oracle.random_history(random.Random(f"quick {kind} {i}"), kind)
        assert not compare(history, kind).differences, (kind, i)


@pytest.mark.costly_after(1)
@pytest.mark.parametrize("kind", [kind for kind in oracle.KINDS if kind != "kv"])
@pytest.mark.parametrize(("few", "beam"), [(6, 8), (0, 1)])
def test_compiled_search_matches_python_search(kind, few, beam, monkeypatch):
    monkeypatch.setattr(compiled, "MAX_CRASHED_FOR_DIRECT_SEARCH", few)
    monkeypatch.setattr(compiled, "BEAM_WIDTHS", (beam,))
    monkeypatch.setattr(searching, "MAX_CRASHED_FOR_DIRECT_SEARCH", few)
    for i in range(150):
        history = oracle.random_history(random.Random(f"compiled {kind} {i}"), kind)
        keys = operations_by_key(history, "auto", "observes" if kind == "observing-cas" else "nothing", "cas-register")
        for operations in keys.values():
            usable, stuck = compiled.compiled_search(operations, searching.prepare(operations), None, 1000)
            assert usable
            by_python = search(operations, None)
            assert (stuck is None) == (by_python is None), (kind, i)
            if stuck is not None and few == 6:
                assert stuck.op == by_python.op and sorted(map(str, stuck.pending)) == sorted(map(str, by_python.pending))


@pytest.mark.parametrize("values", [2, 3])
def test_the_compiled_search_finds_an_order_of_larger_histories_of_few_values(values):
    for seed in range(12):  # a configuration with fewer applied ops must not be dropped for one with more
        history = valid_history(120, seed, clients=8, kind="cas", values=values)
        for operations in operations_by_key(history, "auto", "nothing", "cas-register").values():
            assert compiled.compiled_search(operations, searching.prepare(operations), None, 100_000) == (True, None), seed


def test_python_search_takes_over_when_masks_do_not_fit():
    many = [Operation("write", i % 5, None, i, 1000 + i, i, -1, i) for i in range(70)]
    assert compiled.compiled_search(many, searching.prepare(many), None, 10) == (False, None)
    assert search(many, None) is None


def test_held_read_may_follow_an_unobserved_write():
    held = Operation("held", 5, None, 0, 3, 0, 3, 0)
    write, read = Operation("write", 7, None, 1, 4, 1, 4, 1), Operation("read", 5, None, 5, 6, 5, 6, 2)
    for operations in ([held, write, read], [held, write, read._replace(a=7)]):
        assert search(operations, None) is None
        assert compiled.compiled_search(operations, searching.prepare(operations), None, 10) == (True, None)
    late = write._replace(call=4, ret=5), read._replace(call=6, ret=7)
    assert search([held, *late], None) is not None


def test_crashed_ops_that_restore_the_value_can_hide_a_write():
    cas, write = Operation("cas", None, 2, 2, 4, 2, 4, 0), Operation("write", 3, None, 3, 5, 3, 5, 1)
    read = Operation("read", 2, None, 6, 7, 6, 7, 0)
    same = Operation("write", None, None, 0, INFINITY, 0, -1, 2)
    away, back = same._replace(a=1), Operation("cas", 1, None, 1, INFINITY, 1, -1, 3)
    for crashed, explained in (([same], True), ([away, back], True), ([away], False), ([back], False)):
        operations = [*crashed, cas, write, read]
        assert (search(operations, None) is None) is explained
        usable, stuck = compiled.compiled_search(operations, searching.prepare(operations), None, 10)
        assert usable and (stuck is None) is explained


@pytest.mark.costly
def test_anchored_windows_pass_verification(monkeypatch):
    monkeypatch.setattr(windows, "SMALL_WINDOW_OPS", 1)
    anchored = 0
    for i in range(600):
        history = oracle.random_history(random.Random(f"held crashing-cas {i}"), "crashing-cas")
        verdict = LinearizableRegister("cas-register").check(history, CheckContext(expected="linearizable"))
        for anomaly in verdict.anomalies:
            assert verify_witness(history, anomaly), (i, anomaly.message)
            anchored += any(op["f"] == "held" for op in anomaly.witness["operations"])
    assert anchored
