"""The depth-first search agrees with the search in Python on keys that are too long for brute force (see test_linearizable_fast.py)."""

import random

import pytest

from splitbrain.checkers.linearizable import compiled
from splitbrain.checkers.linearizable import search as searching
from splitbrain.checkers.linearizable.compiled import search_depth_first
from splitbrain.checkers.linearizable.operations import INFINITY, Operation, operations_by_key
from splitbrain.checkers.linearizable.prepared import prepare
from splitbrain.checkers.registers import LinearizableRegister
from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.check.witnesses.verify import check_and_verify
from splitbrain.harness.compiled import kernels
from splitbrain.harness.compiled.policy import Policy, apply_policy
from testkit.checkers.histories_linearizable import valid_history
from testkit.checkers.oracle_linearizable import random_history


def decide(operations, work=100_000):
    """Return True or False for whether they are linearizable, or None if the search does not tell."""
    is_decided, stuck = search_depth_first(operations, prepare(operations), None, work)
    return stuck is None if is_decided else None


def in_sequence(*steps):
    """Return operations that do not overlap, from (f, a) or (f, a, b). An f that ends in ? is crashed."""
    return [
        Operation(f.rstrip("?"), a, b[0] if b else None, 2 * at, INFINITY if f.endswith("?") else 2 * at + 1, 2 * at, -1, at)
        for at, (f, a, *b) in enumerate(steps)
    ]


@pytest.mark.slow
@pytest.mark.parametrize(("clients", "crashed"), [(3, 0), (6, 2), (4, 9)])
def test_longer_keys_get_the_result_of_the_search_in_python(clients, crashed):
    invalid = 0
    for seed in range(150):
        rng = random.Random(seed)
        history = valid_history(45, seed, clients=clients, kind="cas", crashed=crashed, values=3)
        (operations,) = operations_by_key(history, "auto", "observes" if seed % 3 == 0 else "nothing", "cas-register").values()
        values = [op.written for op in operations]
        operations = [op._replace(a=rng.choice(values)) if rng.random() < 0.04 else op for op in operations]
        prepared = prepare(operations)
        expected = searching._search_in_python(operations, prepared, None, 10**7, exact=False)
        is_decided, stuck = search_depth_first(operations, prepared, None, 100_000)
        assert is_decided and (stuck is None) == (expected is None), seed
        if stuck is not None:
            invalid += 1
            assert crashed > searching.MAX_CRASHED_FOR_DIRECT_SEARCH or stuck.op == expected.op
            assert stuck.states and stuck.op not in stuck.pending
    assert 20 <= invalid <= 130


@pytest.mark.costly
def test_its_witnesses_pass_verification(monkeypatch):
    monkeypatch.setattr(searching, "MAX_PYTHON_CONFIGS", 0)
    invalid = 0
    for seed in range(200):
        history = random_history(random.Random(f"deep {seed}"), "crashing-cas")
        verdict = check_and_verify(LinearizableRegister("cas-register"), history, CheckContext(expected="linearizable"))
        assert verdict.valid in (True, False) or "nothing was observed" in verdict.reason or "client returned" in verdict.reason, (
            verdict.reason
        )
        invalid += verdict.valid is False
    assert invalid >= 50


def test_each_crashed_op_takes_effect_at_most_once():
    twice = [("write", 2), ("read", 1), ("write", 2), ("read", 1)]
    assert decide(in_sequence(("write?", 1), *twice)) is False
    assert decide(in_sequence(("write?", 1), ("write?", 1), *twice)) is True
    assert decide(in_sequence(("write?", 1), *twice[:2], ("write?", 1), *twice[2:])) is True


def test_a_crashed_write_may_serve_a_crashed_cas_that_was_invoked_before_it():
    assert decide(in_sequence(("cas?", 1, 2), ("write?", 1), ("read", 2))) is True


def test_a_crashed_write_can_hide_a_pending_write():
    crashed = Operation("write", None, None, 0, INFINITY, 0, -1, 2)
    cas, write = Operation("cas", None, 2, 2, 4, 2, 4, 0), Operation("write", 3, None, 3, 5, 3, 5, 1)
    read = Operation("read", 2, None, 6, 7, 6, 7, 0)
    assert (decide([crashed, cas, write, read]), decide([cas, write, read])) == (True, False)


def test_a_key_is_not_refuted_for_lack_of_a_forgotten_crashed_op():
    crashes = [("write?", number) for number in range(70)]
    assert decide(in_sequence(*crashes, *(("read", number) for number in range(70)))) is None
    assert searching.search(in_sequence(*crashes, ("read", 0), ("read", 69)), None) is None


def test_slots_of_crashed_ops_are_used_again():
    rounds = [step for number in range(100) for step in (("write", 0), ("cas?", 0, 1), ("cas?", 1, 2), ("read", 2))]
    assert decide(in_sequence(*rounds)) is True
    # With few kinds, the attempt with an unlimited supply forgets none.
    assert decide(in_sequence(*rounds, ("read", 3))) is False
    assert decide(in_sequence(*rounds, ("read", 3)), work=0) is None
    # An order that uses a crashed op twice proves nothing.
    assert decide(in_sequence(*rounds, ("write?", 7), ("read", 7), ("write", 2), ("read", 7)), work=10**7) is None


def test_more_pending_ops_than_slots_are_left_to_python():
    many = [Operation("write", number % 5, None, number, 1000 + number, number, -1, number) for number in range(63)]
    assert decide(many[:62]) is True and decide(many) is None


@pytest.mark.parametrize(
    ("is_cold", "max_configs", "max_time_s", "uses_kernel"),
    [(True, 1000, INFINITY, False), (False, 1000, INFINITY, True), (True, 0, INFINITY, True), (True, 1000, 0, True)],
)
def test_the_plain_path_searches_longer_before_it_compiles(is_cold, max_configs, max_time_s, uses_kernel, monkeypatch):
    calls = []
    monkeypatch.setattr(compiled, "search_depth_first", lambda *arguments: calls.append(1) or search_depth_first(*arguments))
    monkeypatch.setattr(kernels, "is_cold", lambda kernel: is_cold)
    monkeypatch.setattr(searching, "MAX_PYTHON_CONFIGS", 0)
    monkeypatch.setattr(searching, "MAX_UNCOMPILED_CONFIGS", max_configs)
    monkeypatch.setattr(searching, "MAX_UNCOMPILED_TIME_S", max_time_s)
    for read, is_valid in ((1, True), (2, False)):
        with apply_policy(Policy.PLAIN):
            assert (searching.search(in_sequence(("write", 1), ("read", read)), None) is None) == is_valid
    assert len(calls) == (2 if uses_kernel else 0)
