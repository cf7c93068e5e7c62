"""Sequential, causal and PRAM consistency of registers against their definitions (oracle_memory.py), on random small histories."""

import random

import pytest

from splitbrain.checkers.sequential import SequentialRegister, verify_witness
from splitbrain.harness.check.interface.protocol import CheckContext
from testkit.checkers import oracle_linearizable
from testkit.checkers import oracle_memory as oracle
from testkit.checkers.compare_sequential import MODELS_BY_KIND, compare


@pytest.mark.slow
@pytest.mark.parametrize("kind", oracle.KINDS)
def test_random_histories_match_the_oracle(kind):
    histories = [oracle.random_history(random.Random(f"{kind} {i}"), kind) for i in range(300)]
    compared = [compare(history, kind) for history in histories]
    for i, one in enumerate(compared):
        assert not one.differences, (kind, i, one.differences, [(op.process, op.type, op.f, op.value) for op in histories[i].ops])
    assert sum(one.crashed for one in compared) >= 0.2 * len(compared)
    assert sum(one.ops for one in compared) >= 6 * len(compared)
    for model in MODELS_BY_KIND[kind]:
        assert sum(one.invalid[model] for one in compared) >= 0.3 * len(compared), model


def test_strings_that_are_appended_to_are_searched():
    invalid = 0
    for i in range(300):
        history = oracle_linearizable.random_history(random.Random(f"sequential kv {i}"), "kv")
        verdict = SequentialRegister("kv").check(history, CheckContext(expected="sequential"))
        right = oracle.sequential(history, initial="")
        assert verdict.valid is right or (verdict.valid == "unknown" and "nothing was observed" in verdict.reason), i
        assert all(verify_witness(history, anomaly) for anomaly in verdict.anomalies), (i, verdict.anomalies)
        invalid += not right
    assert invalid >= 0.2 * 300
