"""Builds rw-register histories: one example of each anomaly, and large valid ones."""

import random

import msgspec

from splitbrain.harness.core.op import Op
from splitbrain.harness.history.history import History
from testkit.checkers.histories_list_append import simulate_clients
from tests.checkers.list_append_examples import history, renumber, serial


def w(k, v):
    return ["w", k, v]


def r(k, v=None):
    return ["r", k, v]


def overlapped(txns, *long):
    """Build a history in which `txns` run one after another, and the `long` transactions overlap them all."""
    inner = serial(*txns)
    calls = [Op(0, 0, 90 + i, "invoke", "txn", [[f, k, None if f == "r" else v] for f, k, v in mops]) for i, mops in enumerate(long)]
    ops = [*calls, *inner.ops, *(Op(0, 0, 90 + i, "ok", "txn", mops) for i, mops in enumerate(long))]
    return History([msgspec.structs.replace(op, index=i) for i, op in enumerate(ops)])


ONE_OF_EACH = {
    "internal": history((0, [w("x", 1), r("x")])),
    "future-read": history((0, [r("x", 1), w("x", 1)])),
    "garbage-read": history((0, [r("x", 9)])),
    "G1a": history((0, [w("x", 1)], "fail"), (1, [r("x", 1)])),
    "G1b": history((0, [w("x", 1), w("x", 2)]), (1, [r("x", 1)])),
    "dirty-update": history((0, [w("x", 1)], "fail"), (1, [r("x", 1), w("x", 2)])),
    "lost-update": history((0, [r("x"), w("x", 1)]), (1, [r("x"), w("x", 2)])),
    "fractured-read": history((0, [w("x", 1), w("y", 1)]), (1, [w("x", 2), w("y", 2)]), (2, [r("x", 2), r("y", 1)])),
    "G1c": history((0, [w("x", 1), r("y", 1)]), (1, [w("y", 1), r("x", 1)])),
    "G-single-item": history((0, [w("x", 1)]), (1, [r("x", 1), w("y", 1)]), (2, [r("y", 1), r("x")])),
    "G-nonadjacent-item": history((0, [w("x", 1)]), (1, [w("y", 1)]), (2, [r("x", 1), r("y")]), (3, [r("x"), r("y", 1)])),
    "G2-item": history((0, [r("x"), w("y", 1)]), (1, [r("y"), w("x", 1)])),
    "G1c-process": serial((0, [r("x", 1)]), (0, [w("x", 1)])),
    "G1c-realtime": serial((0, [r("x", 1)]), (1, [w("x", 1)])),
    "G-single-item-process": serial((0, [w("x", 1)]), (0, [w("x", 2)]), (0, [r("x", 1)])),
    "G-single-item-realtime": serial((0, [w("x", 1)]), (1, [w("x", 2)]), (2, [r("x", 1)])),
    "G2-item-process": overlapped([(0, [w("x", 1)]), (0, [r("y")])], [w("y", 1), r("x")]),
    "G2-item-realtime": overlapped([(0, [w("x", 1)]), (1, [r("y")])], [w("y", 1), r("x")]),
    "G-nonadjacent-item-realtime": overlapped([(0, [w("x", 1)]), (1, [r("y")])], [w("y", 1)], [r("y", 1), r("x")]),
    "G-nonadjacent-item-process": overlapped([(0, [w("x", 1)]), (0, [r("y")])], [w("y", 1)], [r("y", 1), r("x")]),
}


def valid_history(count, seed, clients=12, keys=8, writes_a_key=24, stale=0.0):
    """Build a strictly serializable history with failed and crashed transactions. A share `stale` reads the previous version."""
    return simulate_clients("w", _execute, count, seed, clients, keys, writes_a_key, stale)


def _execute(mops, store, stale):
    done, own = [], {}
    for f, k, v in mops:
        versions = store.setdefault(k, [None])
        if f == "w":
            own[k] = v
            done.append([f, k, v])
        else:
            done.append([f, k, own[k] if k in own else versions[-2] if stale and len(versions) > 1 else versions[-1]])
    for k, v in own.items():
        store[k].append(v)
    return done


def delay_some(history, share, far, seed):
    """Give each transaction its own process, and record a share of them `far` positions later than they ran."""
    rng, moved = random.Random(seed), []
    for number, (invoke, done) in enumerate(history.calls()):
        shift = far + 0.5 if rng.random() < share else 0
        moved += [(op.index + shift, msgspec.structs.replace(op, process=number)) for op in (invoke, done) if op]
    return renumber([op for _, op in sorted(moved, key=lambda one: one[0])])
