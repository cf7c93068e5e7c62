"""Compares the checkers of linearizable objects with their brute-force oracle on one history."""

from typing import NamedTuple

from splitbrain.checkers.objects import Linearizable, verify_witness
from splitbrain.harness.check.interface.protocol import CheckContext
from testkit.checkers import oracle_objects as oracle

LINEARIZABLE = CheckContext(expected="linearizable")


class Compared(NamedTuple):
    differences: list[str]
    ops: int
    invalid: bool
    crashed: bool
    unobserved: bool
    quoted: int


def compare(history, name):
    """Return where the checker differs from the oracle on one history, with statistics about it."""
    thing, model, settings = oracle.ORACLE_OBJECTS[name]
    verdict = Linearizable(model, **settings).check(history, LINEARIZABLE)
    by_definition = oracle.linearizable(oracle.operations(history, ("cas",) if "failed_cas" in settings else ()), thing)
    differences = []
    unobserved = verdict.valid == "unknown" and "no successful operation shows the" in verdict.reason
    if verdict.valid is not by_definition and not (unobserved and by_definition):
        differences.append(f"verdict {verdict.valid} {verdict.reason}, by definition {by_definition}")
    differences += [f"no proof: {a.message}" for a in verdict.anomalies if not verify_witness(history, a)]
    calls = list(history.calls())
    crashed = any(call.outcome == "info" for call in calls)
    quoted = sum(len(anomaly.witness["operations"]) for anomaly in verdict.anomalies)
    return Compared(differences, len(calls), not by_definition, crashed, unobserved, quoted)
