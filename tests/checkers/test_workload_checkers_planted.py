"""Tests that large valid histories with crashed and failed ops stay valid, and that each planted anomaly is detected."""

import copy
import importlib
import random

import pytest

from splitbrain.checkers.acts import list_acts
from splitbrain.checkers.bank import Bank
from splitbrain.checkers.causal import Causal
from splitbrain.checkers.causal_reverse import CausalReverse
from splitbrain.checkers.counter import Counter, _split_adds_and_reads, compute_bounds
from splitbrain.checkers.long_fork import LongFork
from splitbrain.checkers.monotonic import Monotonic
from splitbrain.checkers.predicate_g2 import PredicateG2
from splitbrain.checkers.replicas import Replicas
from splitbrain.checkers.total_queue import TotalQueue
from splitbrain.checkers.unique_ids import UniqueIds
from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.core.op import Op
from splitbrain.harness.history.history import History
from testkit.checkers.interleave import interleave

SIZE = 1500


def simulate(ask, act, final=(), crash=0.03, seed=1):
    return interleave(random.Random(seed), ask, act, clients=6, count=SIZE, crash=crash, fail=0.05, final=final)


def counter_history():
    now = [0]

    def act(asked):
        if asked.f == "add":
            now[0] += asked.value
        else:
            asked.result = now[0]

    return simulate(lambda rng, _: ("add", 1) if rng.random() < 0.5 else ("read", None), act)


def bank_history():
    money = {str(i): 10 for i in range(8)}

    def ask(rng, _):
        one, other = rng.sample(list(money), 2)
        return ("read", None) if rng.random() < 0.5 else ("transfer", {"from": one, "to": other, "amount": rng.randint(1, 5)})

    def act(asked):
        if asked.f == "read":
            asked.result = dict(money)
        elif money[asked.value["from"]] >= asked.value["amount"]:
            money[asked.value["from"]] -= asked.value["amount"]
            money[asked.value["to"]] += asked.value["amount"]

    return simulate(ask, act)


def id_history():
    given = [0]

    def act(asked):
        given[0] += 1
        asked.result = given[0]

    return simulate(lambda rng, _: ("generate", None), act)


def queue_history():
    inside, count = [], [0]

    def ask(rng, _):
        count[0] += 1
        return ("enqueue", count[0]) if rng.random() < 0.5 else ("dequeue", None)

    def act(asked):
        if asked.f == "enqueue":
            inside.append(asked.value)
        elif asked.f == "drain":
            asked.result, inside[:] = list(inside), []
        elif asked.outcome == "ok":  # a crashed dequeue took nothing here
            asked.result = inside.pop(0) if inside else None

    history = simulate(ask, act, [("drain", None, "n1")])
    crashed = {op.index for op in history.ops if op.f == "dequeue" and op.type == "info"}
    open_ = {call.invoke.index for call in history.calls() if call.invoke.f == "dequeue" and call.completion is None}
    assert crashed or open_
    return history


def insert_history():
    taken = set()

    def act(asked):
        key = asked.value[0]
        if key in taken and asked.outcome == "ok":
            asked.outcome = "fail"
        taken.add(key)

    return simulate(lambda rng, _: ("insert", [rng.randrange(SIZE // 2), [1, None]]), act)


def table_history():
    rows, count = [], [0]

    def ask(rng, _):
        count[0] += 1
        return ("write", count[0]) if rng.random() < 0.8 else ("read", None)

    def act(asked):
        if asked.f == "write":
            rows.append(asked.value)
        else:
            asked.result = list(rows)

    return simulate(ask, act)


def long_fork_history():
    seen, fresh = set(), iter(range(SIZE * 2))

    def ask(rng, _):
        if rng.random() < 0.4:
            return "txn", [["w", next(fresh), 1]]
        group = rng.randrange(0, SIZE // 4) * 2
        return "txn", [["r", group, None], ["r", group + 1, None]]

    def act(asked):
        if asked.value[0][0] == "w":
            seen.add(asked.value[0][1])
        else:
            asked.result = [["r", key, 1 if key in seen else None] for _, key, _ in asked.value]

    return simulate(ask, act)


def causal_history():
    """Build causal chains: one key after another, each with one client and a few ops."""
    ops, rng = [], random.Random(3)
    for key in range(SIZE // 6):
        position, value = None, 0
        for step in range(6):
            write = step in (1, 3)
            value += write
            f = "read-init" if step == 0 else "write" if write else "read"
            asked = {"key": key, "value": value if write else None}
            ops.append(Op(len(ops), len(ops), key % 5, "invoke", f, asked))
            ext = {"link": "init" if position is None else position, "position": rng.randrange(10**6)}
            position = ext["position"]
            ops.append(Op(len(ops), len(ops), key % 5, "ok", f, {"key": key, "value": value}, ext=ext))
    return History(ops)


def monotonic_history():
    now, clock = [0], [0]

    def act(asked):
        clock[0] += 1
        now[0] += asked.f == "inc"
        asked.result, asked.ext = now[0], {"ts": clock[0]}

    return simulate(lambda rng, _: ("inc" if rng.random() < 0.4 else "read", None), act)


def replicas_history():
    held = {}

    def act(asked):
        if asked.f == "dump":
            asked.result = dict(held)
        else:
            held[asked.value["key"]] = asked.value["value"]

    def ask(rng, _):
        return "write", {"key": f"k{rng.randrange(200)}", "value": rng.randrange(100)}

    return simulate(ask, act, [("dump", None, f"n{i}") for i in (1, 2, 3)], crash=0.0)


def ok_ops(history, f):
    return [op for op in history.ops if op.f == f and op.type == "ok"]


def middle_of(found):
    return found[len(found) // 2]


def plant_outside(history):
    middle_of(ok_ops(history, "read")).value += 60


def plant_impossible(history):
    middle_of(ok_ops(history, "read")).value = -1


def plant_back(history):
    adds, reads = _split_adds_and_reads(list_acts(history))
    for bounded in compute_bounds(adds, reads):
        before = [read.given for read in reads if read.ret < bounded.read.call]
        if before and bounded.low < max(before):
            history.ops[bounded.read.ret].value = bounded.low
            return


def change(f, edit):
    def plant(history):
        edit(middle_of(ok_ops(history, f)).value)

    return plant


def plant_same_id(history):
    found = ok_ops(history, "generate")
    found[-1].value = found[3].value


def plant_lost(history):
    acked = {op.value for op in ok_ops(history, "enqueue")}
    taken = [op for op in ok_ops(history, "dequeue") if op.value in acked]
    crashed = sum(call.outcome == "info" for call in history.calls() if call.invoke.f == "dequeue")
    for op in taken[1 : crashed + 2]:
        op.value = taken[0].value


def plant_phantom(history):
    ok_ops(history, "drain")[0].value.append(10**9)


def plant_again(history):
    ok_ops(history, "drain")[0].value.append(ok_ops(history, "enqueue")[0].value)


def plant_insert(history):
    failed = [op for op in history.ops if op.type == "fail" and any(o.value[0] == op.value[0] for o in ok_ops(history, "insert"))]
    failed[0].type = "ok"


def plant_reverse(history):
    ok_ops(history, "read")[-1].value.remove(ok_ops(history, "write")[0].value)


def plant_row(history):
    middle_of(ok_ops(history, "read")).value.append(10**9)


def plant_fork(history):
    written = {op.value[0][1] for op in ok_ops(history, "txn") if op.value[0][0] == "w"}
    reads = {}
    for op in ok_ops(history, "txn"):
        if op.value[0][0] == "r" and {op.value[0][1], op.value[1][1]} <= written:
            reads.setdefault(op.value[0][1], []).append(op)
    one, other = next(ops for ops in reads.values() if len(ops) > 1)[:2]
    one.value[0][2], one.value[1][2], other.value[0][2], other.value[1][2] = 1, None, None, 1


def plant_garbage(history):
    next(op for op in ok_ops(history, "txn") if op.value[0][0] == "r").value[0][2] = 5


def plant_aborted(history):
    failed = next(op.value[0][1] for op in history.ops if op.type == "fail" and op.value[0][0] == "w")
    group = failed - failed % 2
    read = next(op for op in ok_ops(history, "txn") if op.value[0][0] == "r")
    asked = next(op for op in reversed(history.ops[: read.index]) if op.process == read.process and op.type == "invoke")
    asked.value = [["r", group, None], ["r", group + 1, None]]
    read.value = [["r", key, 1 if key == failed else None] for key in (group, group + 1)]


def plant_chain(f, edit):
    def plant(history):
        edit(middle_of(ok_ops(history, f)))

    return plant


def plant_number(history):
    op = middle_of(ok_ops(history, "write"))
    op.value["value"] = history.ops[op.index - 1].value["value"] = 9


def plant_low(history):
    ok_ops(history, "read")[-1].value -= 5


def plant_twice(history):
    found = ok_ops(history, "inc")
    found[40].value = found[39].value


def plant_stamp(history):
    found = ok_ops(history, "read")
    found[5].ext, found[-5].ext = found[-5].ext, found[5].ext


def plant_divergence(history):
    ok_ops(history, "dump")[1].value["k7"] = -1


def set_value(value):
    def edit(op):
        op.value["value"] = value

    return edit


PLANTED = [
    (Counter, counter_history, {}, "counter-out-of-bounds", plant_outside),
    (Counter, counter_history, {}, "impossible-value", plant_impossible),
    (Counter, counter_history, {}, "counter-went-back", plant_back),
    (Bank, bank_history, {"total": 80, "accounts": list(range(8))}, "unexpected-key", change("read", lambda v: v.update({"9": 0}))),
    (Bank, bank_history, {"total": 80, "accounts": list(range(8))}, "nil-balance", change("read", lambda v: v.update({"1": None}))),
    (Bank, bank_history, {}, "wrong-total", change("read", lambda v: v.update({"1": v["1"] + 1}))),
    (Bank, bank_history, {}, "negative-value", change("read", lambda v: v.update({"1": v["1"] - 100, "2": v["2"] + 100}))),
    (UniqueIds, id_history, {}, "duplicate-id", plant_same_id),
    (TotalQueue, queue_history, {}, "lost-write", plant_lost),
    (TotalQueue, queue_history, {}, "phantom-element", plant_phantom),
    (TotalQueue, queue_history, {"delivery": "exactly-once"}, "duplicate-element", plant_again),
    (PredicateG2, insert_history, {}, "G2", plant_insert),
    (CausalReverse, table_history, {}, "causal-reverse", plant_reverse),
    (CausalReverse, table_history, {}, "phantom-element", plant_row),
    (LongFork, long_fork_history, {}, "long-fork", plant_fork),
    (LongFork, long_fork_history, {}, "garbage-read", plant_garbage),
    (LongFork, long_fork_history, {}, "G1a", plant_aborted),
    (Causal, causal_history, {}, "causal-read", plant_chain("read", set_value(7))),
    (Causal, causal_history, {}, "causal-write", plant_number),
    (Causal, causal_history, {}, "causal-link", plant_chain("write", lambda op: op.ext.update(link=-1))),
    (Monotonic, monotonic_history, {}, "nonmonotonic-value", plant_low),
    (Monotonic, monotonic_history, {}, "duplicate-value", plant_twice),
    (Monotonic, monotonic_history, {}, "nonmonotonic-timestamp", plant_stamp),
    (Replicas, replicas_history, {}, "replica-divergence", plant_divergence),
]


# Other anomaly types that planting one may also cause.
SIDE_EFFECTS = {"nonmonotonic-value": ["nonmonotonic-timestamp"], "duplicate-value": ["nonmonotonic-value", "nonmonotonic-timestamp"]}
SIDE_EFFECTS |= {"G1a": ["long-fork"], "lost-write": ["duplicate-element"], "counter-out-of-bounds": ["counter-went-back"]}
NAMES = [f"{entry[3]}-{i}" for i, entry in enumerate(PLANTED)]


@pytest.mark.slow
@pytest.mark.parametrize(("checker", "build", "options", "type_", "plant"), PLANTED, ids=NAMES)
def test_planted_anomaly_is_detected(checker, build, options, type_, plant):
    history = build()
    assert checker(**options).check(history, CheckContext()).counts == {}
    broken = copy.deepcopy(history)
    plant(broken)
    verdict = checker(**options).check(broken, CheckContext())
    assert (verdict.valid, type_ in verdict.counts) == (False, True), verdict.counts
    assert set(verdict.counts) <= {type_, *SIDE_EFFECTS.get(type_, ())}, verdict.counts
    module = importlib.import_module(checker.__module__)
    assert all(module.verify_witness(broken, anomaly) for anomaly in verdict.anomalies)


@pytest.mark.costly_after(1)
@pytest.mark.parametrize("build", sorted({entry[1] for entry in PLANTED}, key=lambda build: build.__name__))
def test_the_untouched_history_is_valid(build):
    checker = next(entry[0] for entry in PLANTED if entry[1] is build)
    verdict = checker().check(build(), CheckContext())
    assert verdict.valid is True or (build is queue_history and verdict.reason.endswith("may have taken them")), verdict
