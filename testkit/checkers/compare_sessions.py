"""Compares the checkers of session guarantees with their definitions on one history."""

from typing import NamedTuple

from splitbrain.checkers.sessions import MonotonicReads, MonotonicWrites, ReadYourWrites, WritesFollowReads, verify_witness
from splitbrain.harness.check.interface.protocol import CheckContext
from testkit.checkers import oracle_memory, oracle_sessions

CHECKERS = {one.name: one for one in (MonotonicReads, MonotonicWrites, ReadYourWrites, WritesFollowReads)}
KINDS = ("unique", "cas", "duplicates")
OPTION_SETS = [{"versions": "session"}, {"versions": "session", "one_order": True}, {"versions": "realtime"}]
IMPLIED = {"PRAM": ("monotonic-reads", "monotonic-writes", "read-your-writes"), "causal": ("writes-follow-reads",)}


class Compared(NamedTuple):
    differences: list[str]
    ops: int
    invalid: set[str]
    crashed: bool


def compare(history, kind, way):
    """Return where the checkers differ from the oracle. `unknown` is allowed only if nothing was observed or values are ambiguous."""
    differences, invalid = [], set()
    by_definition = {}
    for name, checker in CHECKERS.items():
        verdict = checker(**way).check(history, CheckContext(expected=name))
        right = oracle_sessions.keeps_guarantee(history, name, way.get("one_order", False), way["versions"] == "realtime")
        by_definition[name] = right
        invalid |= set() if right else {name}
        if verdict.valid == "unknown":
            idle = "nothing was observed" in verdict.reason and right
            if not idle and not (kind == "duplicates" and "not certain" in verdict.reason):
                differences.append(f"{name}: unknown ({verdict.reason})")
        elif verdict.valid is not right:
            differences.append(f"{name}: verdict {verdict.valid}, by definition {right}")
        for anomaly in verdict.anomalies:
            if anomaly.type != "garbage-read" and not verify_witness(history, anomaly):
                differences.append(f"{name}: no proof: {anomaly.message}")
    if way == OPTION_SETS[0] and kind == "unique":
        for model, names in IMPLIED.items():
            if oracle_memory.views(history, model == "causal"):
                differences += [f"{model} holds, {name} does not" for name in names if not by_definition[name]]
    calls = list(history.calls())
    return Compared(differences, len(calls), invalid, any(call.outcome == "info" for call in calls))
