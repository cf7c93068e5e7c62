"""Compares the serial checker with an oracle that tries every order (oracle_serial.py) on small random histories."""

import random

import pytest

from splitbrain.checkers.polygraph.decide import MODELS
from splitbrain.checkers.polygraph.verdicts import check_serial
from splitbrain.checkers.transactions.txns import read_register_txns
from testkit.checkers import oracle_serial as oracle
from testkit.checkers.compare_serial import compare


@pytest.mark.slow
@pytest.mark.parametrize(("seed", "road"), [(0, "few"), (1, "many"), (2, "search")])
def test_checker_agrees_with_oracle_on_random_histories(seed, road):
    histories = [oracle.random_history(random.Random(seed * 10**6 + i)) for i in range(160)]
    compared = [compare(history, road) for history in histories]
    for i, one in enumerate(compared):
        assert not one.differences, (seed, i, one.differences, [tuple(op.value for op in histories[i].ops)])
    for model in MODELS:
        assert sum(not one.verdicts[model] for one in compared) >= 0.3 * len(compared)
    assert sum(one.crashed for one in compared) >= 0.2 * len(compared)
    assert sum(one.txns for one in compared) >= 6 * len(compared)
    assert sum(one.searched for one in compared) >= (0.05 if road == "search" else 0) * len(compared)
    assert len({type_ for one in compared for type_ in one.types}) >= 12


def test_violated_and_holding_models_agree_with_oracle():
    for i in range(60):
        history = oracle.random_history(random.Random(3 * 10**6 + i))
        truth = oracle.check_all_models(history)
        verdict = check_serial(read_register_txns(history), "strict-serializable", by_sessions=history.by_sessions)
        assert not any(truth.get(model) for model in verdict.not_models)
        assert all(truth.get(model, True) for model in verdict.holds)
