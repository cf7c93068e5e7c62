"""Compares the linearizable register checker with its brute-force oracle on one history."""

from typing import NamedTuple

from splitbrain.checkers.linearizable import verify_witness
from splitbrain.checkers.linearizable.operations import operations_by_key
from splitbrain.checkers.linearizable.search import search
from splitbrain.checkers.linearizable.zones import find_zone_conflict
from splitbrain.checkers.registers import LinearizableRegister
from splitbrain.harness.check.interface.protocol import CheckContext
from testkit.checkers import oracle_linearizable as oracle

MODEL = {"unique": "register", "duplicates": "register", "kv": "kv"}  # all others: cas-register


class Compared(NamedTuple):
    differences: list[str]
    ops: int
    invalid: bool
    crashed: bool
    by_zones: int
    kinds: list[str]


def compare(history, kind):
    """Return where the checker differs from the oracle on one history, with statistics about it."""
    observes = kind == "observing-cas"
    checker = LinearizableRegister(MODEL.get(kind, "cas-register"), failed_cas="observes" if observes else "nothing")
    verdict = checker.check(history, CheckContext(expected="linearizable"))
    by_definition = oracle.linearizable(history, checker.initial, observes)
    differences = []
    if verdict.valid == "unknown" and "nothing was observed" in verdict.reason:
        if any(call.outcome == "ok" and call.invoke.f in ("read", "get", "cas") for call in history.calls()) or not by_definition:
            differences.append(f"verdict {verdict.valid}, by definition {by_definition}")
    elif verdict.valid is not by_definition:
        differences.append(f"verdict {verdict.valid}, by definition {by_definition}")
    differences += [f"no proof: {a.message}" for a in verdict.anomalies if not verify_witness(history, a)]
    if not by_definition and len(verdict.anomalies) != verdict.counts["nonlinearizable"]:
        differences.append(f"counts {verdict.counts}, {len(verdict.anomalies)} told")
    for operations in operations_by_key(history, "auto", checker.failed_cas, checker.model).values():
        by_search = search(operations, checker.initial) is None
        if checker._can_use_zones(operations) and by_search != (find_zone_conflict(operations, checker.initial) is None):
            differences.append(f"zones and search differ: search says {by_search}")
    calls = list(history.calls())
    crashed = any(call.outcome == "info" for call in calls)
    kinds = [anomaly.kind or anomaly.witness["rule"] for anomaly in verdict.anomalies]
    return Compared(differences, len(calls), not by_definition, crashed, verdict.facts["by_zones"], kinds)
