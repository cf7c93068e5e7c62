"""Compares the serializability checker with its brute-force oracle on one history."""

from typing import NamedTuple

from splitbrain.checkers.serial import prune, verify_witness
from splitbrain.checkers.serial.certificate import verify_order
from splitbrain.checkers.serial.checker import tell
from splitbrain.checkers.serial.decide import MODELS, decide
from splitbrain.checkers.transactions.txns import read_register_txns
from splitbrain.harness.verdict import Anomaly
from testkit.checkers import oracle_serial as oracle

ROADS = {"few": {}, "many": {"FEW": -1}, "search": {"MOST_PAIRS": -1}}  # pruned in plain Python, with numpy, not at all


class Compared(NamedTuple):
    differences: list[str]
    txns: int
    crashed: bool
    verdicts: dict[str, bool]
    types: list[str]
    searched: bool


def compare(history, road="few"):
    """Return the checker's differences from the oracle. `road` selects the kind of pruning, which must not affect the verdict."""
    before = {name: getattr(prune, name) for name in ROADS[road]}
    for name, value in ROADS[road].items():
        setattr(prune, name, value)
    try:
        return _compare(history)
    finally:
        for name, value in before.items():
            setattr(prune, name, value)


def _compare(history):
    txns = read_register_txns(history)
    truth = oracle.truths(history)
    differences, types, searched = [], [], False
    for model, wanted in truth.items():
        decision = decide(txns, model, by_sessions=history.by_sessions)
        searched |= bool(decision.choices)
        if decision.valid != wanted:
            differences.append(f"{model}: {decision.valid}")
        elif decision.valid:
            if not proves(txns, decision, model, history.by_sessions):
                differences.append(f"{model}: the order found is no proof: {decision.moments}")
        else:
            anomalies = tell(decision, txns)[0]
            types += [anomaly.type for anomaly in anomalies]
            differences += _wrong(history, model, anomalies, truth)
    crashed = any(txn.outcome == "info" for txn in txns)
    return Compared(differences, len(txns), crashed, truth, types, searched)


def proves(txns, decision, model, by_sessions):
    wanted = MODELS[model]
    sessions, real_time = wanted.sessions or (wanted.real_time and by_sessions), wanted.real_time and not by_sessions
    return verify_order(txns, decision.moments, snapshots=wanted.snapshots, sessions=sessions, real_time=real_time)


def _wrong(history, model, anomalies, truth):
    for anomaly in anomalies:
        if not verify_witness(history, anomaly):
            yield f"{model}: no proof: {anomaly.type} {anomaly.message}"
        if spoilt(history, anomaly):
            yield f"{model}: half a proof is taken for one: {anomaly.message}"
        for other in anomaly.rules_out:
            if truth.get(other):
                yield f"{model}: {anomaly.type} rules out {other}, which holds"
    if not any(model in anomaly.rules_out or anomaly.type in ("internal",) for anomaly in anomalies):
        yield f"{model}: {[anomaly.type for anomaly in anomalies]} does not rule it out"


def spoilt(history, anomaly: Anomaly) -> bool:
    """Return whether the verifier wrongly accepts the witness with one of its cycles removed."""
    cycles = anomaly.witness.get("cycles", [])
    less = Anomaly(anomaly.type, anomaly.message, anomaly.ops, witness={**anomaly.witness, "cycles": cycles[1:]})
    return len(cycles) > 1 and verify_witness(history, less)
