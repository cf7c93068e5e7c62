"""Tests of pruning before the search, in plain Python and with numpy, and of the minimality of refutations."""

import random

import pytest

from splitbrain.checkers.polygraph import prune
from splitbrain.checkers.polygraph.chains import Chains
from splitbrain.checkers.polygraph.decide import decide_model
from splitbrain.checkers.polygraph.event_graph import EventGraph, RequiredOrder
from splitbrain.checkers.polygraph.problem import Problem
from splitbrain.checkers.polygraph.prune import Closure, PrunedGraph
from splitbrain.checkers.serial import Serial, verify_witness
from splitbrain.checkers.transactions.txns import read_register_txns
from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.core.verdicts.verdict import Anomaly
from testkit.checkers.histories_serial import valid_history
from testkit.checkers.oracle_serial import random_history
from tests.checkers.serial_examples import together

NO_POSSIBLE_ORDER = ("w x 1, w q 1", "r x 1, w x 2, r z 1", "w x 3, w z 1, r q 1")  # 3 has no place: neither after 2 nor before 1


def lagging_history(seed):
    """Build sessions that read snapshots and overwrite blindly, which leaves many pairs to prune and usually no serial order."""
    rng = random.Random(seed)
    txns, keys, processes = rng.randint(20, 80), rng.randint(3, 8), rng.randint(4, 12)
    return valid_history(seed, txns, keys=keys, snapshots=True, reads=0.4, processes=processes, by_sessions=True)


def run_pruning(history, few):
    events = EventGraph(Chains(Problem(read_register_txns(history))), RequiredOrder(), snapshots=False)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(prune, "MAX_PLAIN_PAIRS", 10**9 if few else -1)
        patch.setattr(prune, "MIN_PROGRESS_RATIO", 10**9)  # rounds go on to the end
        return events, PrunedGraph(events)


@pytest.mark.costly
def test_plain_and_numpy_pruning_agree():
    settled = dead = 0
    for seed in range(60):
        events, plain = run_pruning(lagging_history(seed), few=True)
        _, arrays = run_pruning(lagging_history(seed), few=False)
        assert (plain.dead is None) == (arrays.dead is None), seed
        assert len(plain.order) == len(arrays.order)
        dead += plain.dead is not None
        if plain.dead is None and len(plain.order) == len(events.txn):
            settled += len(arrays.settled)
            chains = [chain for of_key in events.chains.by_key.values() if len(of_key) > 1 for chain in of_key]
            assert Closure(plain, chains).reach == Closure(arrays, chains).reach, seed
    assert dead >= 3 and settled >= 200


@pytest.mark.parametrize("few", [True, False])
def test_pair_without_a_possible_order_needs_no_search(few, monkeypatch):
    monkeypatch.setattr(prune, "MAX_PLAIN_PAIRS", 10**9 if few else -1)
    decision = decide_model(read_register_txns(together(*NO_POSSIBLE_ORDER)), "serializable")
    assert decision.valid is False and decision.choices == 0


def find_refutation(history):
    (anomaly,) = Serial().check(history, CheckContext(expected="serializable")).anomalies
    assert verify_witness(history, anomaly)
    return anomaly


@pytest.mark.parametrize("seed", [233, 368])
def test_refutation_includes_the_pairs_that_a_settled_pair_depends_on(seed):
    assert len(find_refutation(lagging_history(seed)).witness["cycles"]) > 3


def test_every_reported_cycle_is_needed():
    rng = random.Random(234)
    history = random_history(rng, txns=rng.randint(8, 14))
    anomaly = find_refutation(history)
    cycles = anomaly.witness["cycles"]
    assert len(cycles) == 9
    for at in range(len(cycles)):
        less = {**anomaly.witness, "cycles": cycles[:at] + cycles[at + 1 :]}
        assert not verify_witness(history, Anomaly(anomaly.type, anomaly.message, anomaly.ops, witness=less)), at


def test_unneeded_choice_is_not_reported():
    anomaly = find_refutation(valid_history(1, 200, keys=20, hot=0.4, snapshots=True))
    assert (len(anomaly.witness["cycles"]), len(anomaly.witness["choices"])) == (4, 3)  # 5 and 4 as the search found it
