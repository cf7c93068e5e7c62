"""Compares the serializability checker with its brute-force oracle on one history."""

from typing import NamedTuple

from splitbrain.checkers.polygraph import prune
from splitbrain.checkers.polygraph.decide import MODELS, decide_model
from splitbrain.checkers.polygraph.verdicts import explain_decision
from splitbrain.checkers.serial import verify_witness
from splitbrain.checkers.transactions.txns import read_register_txns
from splitbrain.harness.core.verdicts.verdict import Anomaly
from testkit.checkers import oracle_serial as oracle
from testkit.checkers.serial_order import verify_order

PRUNING_MODES = {"few": {}, "many": {"MAX_PLAIN_PAIRS": -1}, "search": {"MAX_PAIRS": -1}}  # pruned in plain Python, with numpy, not at all


class Comparison(NamedTuple):
    differences: list[str]
    txns: int
    crashed: bool
    verdicts: dict[str, bool]
    types: list[str]
    searched: bool


def compare(history, road="few"):
    """Return the checker's differences from the oracle. `road` selects the kind of pruning, which must not affect the verdict."""
    before = {name: getattr(prune, name) for name in PRUNING_MODES[road]}
    for name, value in PRUNING_MODES[road].items():
        setattr(prune, name, value)
    try:
        return _compare(history)
    finally:
        for name, value in before.items():
            setattr(prune, name, value)


def _compare(history):
    txns = read_register_txns(history)
    truth = oracle.check_all_models(history)
    differences, types, searched = [], [], False
    for model, wanted in truth.items():
        decision = decide_model(txns, model, by_sessions=history.by_sessions)
        searched |= bool(decision.choices)
        if decision.valid != wanted:
            differences.append(f"{model}: {decision.valid}")
        elif decision.valid:
            if not has_valid_order(txns, decision, model, history.by_sessions):
                differences.append(f"{model}: the order found is no proof: {decision.moments}")
        else:
            anomalies = explain_decision(decision, txns)[0]
            types += [anomaly.type for anomaly in anomalies]
            differences += _check_anomalies(history, model, anomalies, truth)
    crashed = any(txn.outcome == "info" for txn in txns)
    return Comparison(differences, len(txns), crashed, truth, types, searched)


def has_valid_order(txns, decision, model, by_sessions):
    wanted = MODELS[model]
    sessions, real_time = wanted.sessions or (wanted.real_time and by_sessions), wanted.real_time and not by_sessions
    return verify_order(txns, decision.moments, snapshots=wanted.snapshots, sessions=sessions, real_time=real_time)


def _check_anomalies(history, model, anomalies, truth):
    for anomaly in anomalies:
        if not verify_witness(history, anomaly):
            yield f"{model}: no proof: {anomaly.type} {anomaly.message}"
        if accepts_partial_witness(history, anomaly):
            yield f"{model}: half a proof is taken for one: {anomaly.message}"
        for other in anomaly.rules_out:
            if truth.get(other):
                yield f"{model}: {anomaly.type} rules out {other}, which holds"
    if not any(model in anomaly.rules_out or anomaly.type in ("internal",) for anomaly in anomalies):
        yield f"{model}: {[anomaly.type for anomaly in anomalies]} does not rule it out"


def accepts_partial_witness(history, anomaly: Anomaly) -> bool:
    """Return whether the verifier wrongly accepts the witness with one of its cycles removed."""
    cycles = anomaly.witness.get("cycles", [])
    less = Anomaly(anomaly.type, anomaly.message, anomaly.ops, witness={**anomaly.witness, "cycles": cycles[1:]})
    return len(cycles) > 1 and verify_witness(history, less)
