"""Compares the monitors with their brute-force oracle on one history."""

from typing import NamedTuple

from splitbrain.checkers.monitors import PriorityQueue, Queue, SetObject, Stack, verify_witness
from splitbrain.harness.check.interface.protocol import CheckContext
from testkit.checkers.oracle_monitors import OPERATION_NAMES, linearizable

CONTEXT = CheckContext(expected="linearizable")
CHECKERS = {"queue": Queue, "stack": Stack, "priority-queue": PriorityQueue, "set-object": SetObject}


class Compared(NamedTuple):
    """The differences found on one history, and statistics about it."""

    differences: list[str]
    invalid: bool
    crashed: bool
    empty: bool
    looks: bool
    ops: int
    kinds: list[str]


def compare(history, kind, smallest=False):
    """Compare the checker's verdict with the oracle's, and verify each anomaly's witness."""
    checker = CHECKERS[kind](first="smallest") if smallest else CHECKERS[kind]()
    verdict, truth = checker.check(history, CONTEXT), linearizable(history, kind, smallest)
    differences = []
    if verdict.valid == "unknown":
        if not truth or not verdict.reason.startswith("no successful operation shows the"):
            differences.append(f"unknown: {verdict.reason}")
    elif verdict.valid is not truth:
        differences.append(f"{verdict.valid} instead of {truth}")
    for anomaly in verdict.anomalies:
        if not verify_witness(history, anomaly):
            differences.append(f"not proved: {anomaly.message}")
    done = [op for op in history.ops if op.type == "ok"]
    return Compared(
        differences,
        not truth,
        any(op.type == "info" for op in history.ops),
        any(op.value["value"] is None and op.f == OPERATION_NAMES[kind][1] for op in done),
        any(op.f == OPERATION_NAMES[kind][2] for op in done),
        sum(op.type == "invoke" for op in history.ops),
        [f"{anomaly.kind}, {anomaly.witness['rule']}" for anomaly in verdict.anomalies],
    )
