"""Builds small transaction histories, and holds one list-append example of each anomaly."""

import msgspec

from splitbrain.checkers.list_append import ListAppend, verify_witness
from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.core.op import Op
from splitbrain.harness.history.history import History


def history(*txns):
    """Build a history from (process, micro-ops, outcome="ok"). All transactions overlap, except those of one process."""
    ops, waiting = [], {}
    for process, mops, *outcome in txns:
        if process in waiting:
            ops.append(waiting.pop(process))
        ops.append(Op(0, 0, process, "invoke", "txn", [[f, k, None if f == "r" else v] for f, k, v in mops]))
        waiting[process] = Op(0, 0, process, *(outcome or ["ok"]), "txn", mops)
    return renumber([*ops, *(op for op in waiting.values() if op.type != "open")])


def serial(*txns):
    """Build a history from (process, micro-ops, outcome="ok"), with one transaction after another."""
    ops = []
    for process, mops, *outcome in txns:
        ops.append(Op(0, 0, process, "invoke", "txn", [[f, k, None if f == "r" else v] for f, k, v in mops]))
        ops.append(Op(0, 0, process, *(outcome or ["ok"]), "txn", mops))
    return renumber(ops)


def renumber(ops):
    return History([msgspec.structs.replace(op, index=i, time=i * 1000) for i, op in enumerate(ops)])


def judge(recorded, consistency="strict-serializable"):
    verdict = ListAppend(consistency).check(recorded, CheckContext())
    assert all(verify_witness(recorded, anomaly) for anomaly in verdict.anomalies)
    assert ListAppend(consistency).check(recorded, CheckContext()) == verdict
    return verdict


def a(k, v):
    return ["append", k, v]


def r(k, *v):
    return ["r", k, list(v)]


ONE_OF_EACH = {
    "internal": history((0, [a("x", 1), r("x")])),
    "future-read": history((0, [r("x", 1), a("x", 1)])),
    "garbage-read": history((0, [r("x", 9)])),
    "G1a": history((0, [a("x", 1)], "fail"), (1, [r("x", 1)])),
    "G1b": history((0, [a("x", 1), a("x", 2)]), (1, [r("x", 1)])),
    "dirty-update": history((0, [a("x", 1)], "fail"), (1, [a("x", 2)]), (2, [r("x", 1, 2)])),
    "duplicate-elements": history((0, [a("x", 1)]), (1, [r("x", 1, 1)])),
    "incompatible-order": history((0, [a("x", 1)]), (1, [a("x", 2)]), (2, [r("x", 1, 2)]), (3, [r("x", 2)])),
    "lost-update": history((0, [r("x"), a("x", 1)]), (1, [r("x"), a("x", 2)])),
    "fractured-read": history((0, [a("x", 1), a("y", 1)]), (1, [r("x", 1), r("y")])),
    "G0": history((0, [a("x", 1), a("y", 1)]), (1, [a("x", 2), a("y", 2)]), (2, [r("x", 1, 2), r("y", 2, 1)])),
    "G1c": history((0, [a("x", 1), r("y", 1)]), (1, [a("y", 1), r("x", 1)])),
    "G-single-item": history((0, [a("x", 1), a("y", 1)]), (1, [r("x", 1), r("y")])),
    "G-nonadjacent-item": history((0, [r("y"), r("z", 1)]), (1, [a("y", 1)]), (2, [r("y", 1), r("z")]), (3, [a("z", 1)])),
    "G2-item": history((0, [r("x"), a("y", 1)]), (1, [r("y"), a("x", 1)])),
    "G0-realtime": serial((0, [a("x", 2)]), (1, [a("x", 1)]), (2, [r("x", 1, 2)])),
    "G1c-realtime": serial((0, [r("x", 1)]), (1, [a("x", 1)])),
    "G-single-item-process": serial((0, [a("x", 1)]), (0, [r("x")])),
    "G-single-item-realtime": serial((0, [a("x", 1)]), (1, [r("x")])),
}


def concurrent_history(*txns):
    """Build a history of concurrent, acknowledged transactions, each in its own process."""
    rows = [(i, type_, value) for type_ in ("invoke", "ok") for i, value in enumerate(txns)]
    return History([Op(i, i, process, type_, "txn", value) for i, (process, type_, value) in enumerate(rows)])
