"""Tests of pruning before the search, in plain Python and with numpy, and of the minimality of refutations."""

import random

import pytest

from splitbrain.checkers.serial import Serial, prune, verify_witness
from splitbrain.checkers.serial.chains import Chains
from splitbrain.checkers.serial.decide import decide
from splitbrain.checkers.serial.events import Events, Order
from splitbrain.checkers.serial.problem import Problem
from splitbrain.checkers.serial.prune import Closure, Pruned
from splitbrain.checkers.transactions.txns import read_register_txns
from splitbrain.harness.checker import CheckContext
from splitbrain.harness.verdict import Anomaly
from testkit.checkers.histories_serial import valid_history
from testkit.checkers.oracle_serial import random_history
from tests.checkers.serial_examples import together

BETWEEN = ("w x 1, w q 1", "r x 1, w x 2, r z 1", "w x 3, w z 1, r q 1")  # 3 has no place: neither after 2 nor before 1


def lagging(seed):
    """Build sessions that read snapshots and overwrite blindly, which leaves many pairs to prune and usually no serial order."""
    rng = random.Random(seed)
    txns, keys, processes = rng.randint(20, 80), rng.randint(3, 8), rng.randint(4, 12)
    return valid_history(seed, txns, keys=keys, snapshots=True, reads=0.4, processes=processes, by_sessions=True)


def pruned(history, few):
    events = Events(Chains(Problem(read_register_txns(history))), Order(), snapshots=False)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(prune, "FEW", 10**9 if few else -1)
        patch.setattr(prune, "FRUITFUL", 10**9)  # rounds go on to the end
        return events, Pruned(events)


def test_plain_python_and_arrays_leave_the_same_open():
    settled = dead = 0
    for seed in range(60):
        events, plain = pruned(lagging(seed), few=True)
        _, arrays = pruned(lagging(seed), few=False)
        assert (plain.dead is None) == (arrays.dead is None), seed
        assert len(plain.order) == len(arrays.order)
        dead += plain.dead is not None
        if plain.dead is None and len(plain.order) == len(events.txn):
            settled += len(arrays.settled)
            chains = [chain for of_key in events.chains.by_key.values() if len(of_key) > 1 for chain in of_key]
            assert Closure(plain, chains).reach == Closure(arrays, chains).reach, seed
    assert dead >= 3 and settled >= 200


@pytest.mark.parametrize("few", [True, False])
def test_a_pair_with_no_way_left_needs_no_search(few, monkeypatch):
    monkeypatch.setattr(prune, "FEW", 10**9 if few else -1)
    decision = decide(read_register_txns(together(*BETWEEN)), "serializable")
    assert decision.valid is False and decision.choices == 0


def refuted(history):
    (anomaly,) = Serial().check(history, CheckContext(expected="serializable")).anomalies
    assert verify_witness(history, anomaly)
    return anomaly


@pytest.mark.parametrize("seed", [233, 368])
def test_what_a_settled_pair_rests_on_was_settled_before(seed):
    assert len(refuted(lagging(seed)).witness["cycles"]) > 3


def test_no_cycle_that_is_told_can_be_left_out():
    rng = random.Random(234)
    history = random_history(rng, txns=rng.randint(8, 14))
    anomaly = refuted(history)
    cycles = anomaly.witness["cycles"]
    assert len(cycles) == 9
    for at in range(len(cycles)):
        less = {**anomaly.witness, "cycles": cycles[:at] + cycles[at + 1 :]}
        assert not verify_witness(history, Anomaly(anomaly.type, anomaly.message, anomaly.ops, witness=less)), at


def test_a_choice_that_is_not_needed_is_not_told():
    anomaly = refuted(valid_history(1, 200, keys=20, hot=0.4, snapshots=True))
    assert (len(anomaly.witness["cycles"]), len(anomaly.witness["choices"])) == (4, 3)  # 5 and 4 as the search found it
