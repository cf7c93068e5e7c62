"""Random histories of the special-purpose checkers that are regular enough for arrays, with more findings than are reported.

Each generator returns (checker, history, context). A history has few of the possible faults, or none.
"""

import itertools
import os

import msgspec

from splitbrain.checkers.bank import Bank
from splitbrain.checkers.causal_reverse import CausalReverse
from splitbrain.checkers.counter import Counter
from splitbrain.checkers.echo import Echo
from splitbrain.checkers.log import Log
from splitbrain.checkers.long_fork import LongFork
from splitbrain.checkers.monotonic import Monotonic
from splitbrain.checkers.predicate_g2 import PredicateG2
from splitbrain.checkers.total_queue import TotalQueue
from splitbrain.checkers.unique_ids import UniqueIds
from splitbrain.checkers.watch import Watch
from splitbrain.harness.check.interface.protocol import CheckContext, Phase
from splitbrain.harness.history.arrays.columns import LazyOps
from splitbrain.harness.history.arrays.txn_columns import read_txn_columns
from splitbrain.harness.history.history import History
from testkit.checkers.interleave import interleave

SEEDS = int(os.environ.get("SAMPLE_SEEDS", 40))  # raise it for a longer search
SESSION_MODELS = ["", "sequential", "PRAM", "read-your-writes", "monotonic-reads", "monotonic-writes", "eventual"]
TXN_MODELS = ["", "serializable", "read-committed", "repeatable-read", "strong-session-snapshot-isolation", "snapshot-isolation"]


def with_txns(history):
    """Return the history as it is read from a large file of transactions, or None if that reader refuses it."""
    txns = read_txn_columns(msgspec.json.Encoder().encode_lines(history.ops), 0, edn=False, ours=True)
    if txns is None:
        return None
    large = History(LazyOps(txns, lambda: history.ops))
    large.txns = txns
    return large


def choose_faults(rng, *names):
    """Return a function that tells whether a fault occurs now."""
    rates = {name: rng.choice([0.01, 0.1, 0.4]) for name in rng.sample(names, min(len(names), rng.choice([0, 1, 1, 2, 3])))}
    return lambda name: rng.random() < rates.get(name, 0)


def play(rng, ask, act, count, **options):
    crash, haste = rng.choice([0, 0.03, 0.2]), rng.choice([0.2, 0.7])
    return interleave(rng, ask, act, clients=rng.randint(1, 6), count=count, haste=haste, **{"crash": crash, **options})


def echo(rng, count=100):
    occurs = choose_faults(rng, "wrong")

    def act(op):
        op.result = rng.choice([1, "1", 2]) if occurs("wrong") else op.value

    return Echo(), play(rng, lambda *_: ("echo", rng.choice([1, "1", f"please echo {rng.random()}"])), act, count), CheckContext()


def unique_ids(rng, count=250):
    occurs, numbers = choose_faults(rng, "again", "null"), itertools.count()
    forms = rng.choice([[int], [str], ["é{}".format, "node-{:x}".format, "z{}".format], ["node-1-{}".format], [int, str]])

    def act(op):
        op.result = None if occurs("null") else rng.choice(forms)(rng.randrange(90) if occurs("again") else next(numbers) * 7 % 1009)

    return UniqueIds(), play(rng, lambda *_: ("generate", None), act, count), CheckContext()


def predicate_g2(rng, count=200):
    occurs, numbers, taken, tries = choose_faults(rng, "blind"), itertools.count(), set(), rng.choice([2, 3])

    def act(op):
        if op.value["key"] in taken and op.outcome == "ok" and not occurs("blind") and not occurs("blind"):
            op.outcome = "fail"
        taken.add(op.value["key"])

    history = play(rng, lambda *_: ("insert", {"key": next(numbers) // tries, "value": [1, None]}), act, count)
    return PredicateG2(), history, CheckContext(expected=rng.choice(TXN_MODELS))


def bank(rng, count=150):
    occurs, start = choose_faults(rng, "torn", "nil", "new", "debt", "gone"), rng.choice([0, 10, 10])

    def act(op):
        if op.f == "read":
            moved = rng.randint(11, 40) if occurs("debt") else rng.randint(0, 5) * (rng.random() < 0.1)
            op.result = {"a": start - moved, "b": start + moved + occurs("torn") * rng.randint(-9, 9)}
            op.result |= {} if occurs("gone") else {"an account": None if occurs("nil") else 0}
            op.result |= dict.fromkeys("xyz"[: rng.randint(1, 3)], 0) if occurs("new") else {}

    options = {"total": 2 * start, "accounts": ["a", "b", "an account"], "negative": True}
    checker = Bank(**{name: value for name, value in options.items() if rng.random() < 0.6})
    history = play(rng, lambda *_: rng.choice([("read", None), ("transfer", {"from": "a", "to": "b", "amount": 1})]), act, count)
    return checker, history, CheckContext(expected=rng.choice(TXN_MODELS))


def counter(rng, count=200):
    occurs, amounts = choose_faults(rng, "stale", "early", "junk", "inside"), rng.choice([[1], [0, 1, 5], [1, 2, 3], [-2, 1, 3]])
    totals, marks = [start := rng.choice([0, 0, 7])], rng.random() < 0.3

    def act(op):
        if op.f == "add":
            totals.append(totals[-1] + op.value)
            return
        op.result = rng.choice(totals[-rng.choice([5, 999]) :]) if occurs("stale") else totals[-2:][0] if occurs("inside") else totals[-1]
        op.result += occurs("early") * rng.choice([2, 50, 100]) + occurs("junk") * rng.choice([-999, 9999])
        op.result, op.ext = None if op.result == start else op.result, {"final?": True} if marks and rng.random() < 0.03 else None

    final = [("read", None, f"n{n}") for n in range(rng.randint(0, 3))]
    history = play(rng, lambda *_: rng.choice([("read", None), ("add", rng.choice(amounts))]), act, count, final=final)
    for op in history.ops[len(history) - 2 * len(final) :] if rng.random() < 0.5 else ():
        op.time += 10**10
    phases = [Phase("final", history.ops[-8].time, 10**11)] if rng.random() < 0.4 else []
    return Counter(rng.choice([start, start, 0])), history, CheckContext(expected=rng.choice(SESSION_MODELS), phases=phases)


def monotonic(rng, count=200):
    occurs, values, scale = choose_faults(rng, "stale", "twice", "skew"), [0], rng.choice([1, 10**15])
    stamps = rng.random() < 0.6

    def act(op):
        values.append(values[-1] + scale * (op.f == "inc" and not occurs("twice")))
        op.result = (rng.choice(values[-20:]) if occurs("stale") else values[-1]) or None
        op.ext = {"ts": len(values) // 2 - 4 * occurs("skew")} if stamps and rng.random() < 0.9 else None

    history = play(rng, lambda *_: (rng.choice(["read", "inc"]), None), act, count)
    return Monotonic(), history, CheckContext(expected=rng.choice(SESSION_MODELS))


def total_queue(rng, count=200):
    occurs, numbers, inside, given = choose_faults(rng, "lost", "again", "junk", "repeat"), itertools.count(1), [], [0]
    fs = ["enqueue", "dequeue", *rng.choice([[], ["ack"]])]

    def ask(rng, _):
        f = rng.choice(fs)
        return f, None if f == "dequeue" else given[-1] if f == "ack" or occurs("repeat") else next(numbers)

    def act(op):
        if op.f == "enqueue" and not occurs("lost"):
            inside.append(op.value)
        elif op.f == "dequeue":
            op.result = given[-2:][0] if occurs("again") else given[-1] + 9 if occurs("junk") else inside.pop(0) if inside else None
            given.append(op.result or given[-1])
        elif op.f == "drain":
            op.result = list(inside)

    history = play(rng, ask, act, count, crash=rng.choice([0, 0, 0.03]), final=[("drain", None, "n1")] * (rng.random() < 0.8))
    return TotalQueue(rng.choice(["at-least-once", "exactly-once"])), history, CheckContext()


def causal_reverse(rng, count=250):
    occurs, numbers, tables = choose_faults(rng, "late", "junk", "twice"), itertools.count(), {}

    def ask(rng, _):
        number, key = next(numbers), rng.choice(["a", "b", 3])
        return rng.choice([("read", {"key": key, "value": None}), ("write", {"key": key, "value": number})])

    def act(op):
        rows = tables.setdefault(op.value["key"], [])
        if op.f == "write":
            rows.append(op.value["value"])
            return
        seen = rows[:-4] + [row for row in rows[-4:] if not occurs("late")] + rows[:1] * occurs("twice")
        op.result = {**op.value, "value": seen + [row for row in [rng.randrange(count)] * occurs("junk") if row not in seen] or None}

    return CausalReverse(), play(rng, ask, act, count), CheckContext(expected=rng.choice(TXN_MODELS))


def long_fork(rng, count=250):
    occurs, numbers, written = choose_faults(rng, "fork", "junk", "dirty"), itertools.count(), set()
    size, initial, groups = rng.choice([2, 3]), rng.choice([None, None, 0]), rng.choice([1, 3])

    def ask(rng, _):
        number = next(numbers)
        group, step = (number // groups // 10 * groups + number % groups), number // groups % 10
        keys = [f"g{group}.{n}" for n in range(size)]
        return "txn", [["w", keys[step], 1]] if step < size else [["r", key, None] for key in rng.sample(keys, size)]

    def act(op):
        if op.value[0][0] == "r":
            op.result = [["r", k, 7 if occurs("junk") else 1 if k in written and not occurs("fork") else initial] for _, k, _ in op.value]
        else:
            written.add(op.value[0][1])
            op.outcome = "fail" if occurs("dirty") else op.outcome

    return LongFork(rng.choice([None, size]), initial), play(rng, ask, act, count), CheckContext(expected=rng.choice(TXN_MODELS))


def watch(rng, count=150):
    faults = ("drop", "drop", "late", "twice", "prev", "create", "value", "junk", "mark", "early", "dirty", "order")
    occurs, numbers, events, held = choose_faults(rng, *faults), itertools.count(), [], {}

    def ask(rng, _):
        if rng.random() < 0.4:
            return "watch", {"from": max(0, 2 * len(events) - rng.randrange(16)), "prefix": "k"}
        key = rng.choice(["k1", "k2", "k3"])
        return rng.choice([("put", {"key": key, "value": next(numbers)})] * 2 + [("delete", {"key": key})])

    def deliver(event):
        event = {**event, **({"prev": 77} if occurs("prev") else {}), **({"value": 55} if occurs("value") else {})}
        event |= {"create": not event["create"]} if occurs("create") else {}
        marks = [{"progress": event["revision"] + 2 * occurs("mark")}] * (rng.random() < 0.05)
        return [rng.choice([event, [event]])] * (1 + occurs("twice") - occurs("drop")) + marks

    def act(op):
        if op.f == "watch":
            start = op.value["from"] + 4 * occurs("late") - 2 * occurs("early")
            op.result, op.shows = [item for event in events if event["revision"] > start for item in deliver(event)], rng.random() < 0.5
            op.result += [{"revision": 2 * len(events) + 1, "key": "k1", "kind": "delete"}] * occurs("junk")
            return
        key, op.ext = op.value["key"], {"revision": None}
        if op.f == "put" or held.get(key) is not None:
            op.ext = {"revision": 2 * len(events) + 2 - 7 * occurs("order")}
            create, value = op.f == "put" and held.get(key) is None, op.value.get("value")
            events.append({**op.ext, "key": key, "kind": op.f, "value": value, "prev": held.get(key), "create": create})
            held[key], op.outcome = value, "fail" if occurs("dirty") else op.outcome

    return Watch(), play(rng, ask, act, count), CheckContext(expected=rng.choice(["", "sequential"]))


def log(rng, count=200):
    occurs = choose_faults(rng, "lost", "same", "skip", "back", "torn", "swap", "same", "lost", "junk", "hole")
    numbers, logs, places, step = itertools.count(), {"a": [], "b": [], "a topic": []}, {}, rng.choice([1, 1, 2])
    offsets, failed = dict.fromkeys(logs, 0), set()

    def ask(rng, client):
        if client not in places or (client in failed and rng.random() < 0.97) or rng.random() < 0.03:
            failed.discard(client)
            return "assign", rng.sample(list(logs), rng.randint(1, 3))
        return rng.choice([("send", [["send", rng.choice(list(logs)), next(numbers)]]), ("poll", [["poll"]])])

    def poll(positions, key):
        at = max(0, positions[key] + occurs("skip") - occurs("back"))
        pairs, positions[key] = logs[key][at:], len(logs[key])
        pairs = [pair for pair in pairs if not occurs("torn")] + pairs[:1] * occurs("swap")
        return pairs + [[offsets[key], -1]] * (occurs("junk") and rng.random() < 0.1)

    def act(op):
        failed.update([op.client] * (op.outcome != "ok"))
        if op.f == "assign":
            places[op.client] = dict.fromkeys(op.value, 0)
        elif op.f == "poll":
            op.result = [["poll", {key: poll(places[op.client], key) for key in places.get(op.client, ())}]]
        else:
            _, key, value = op.value[0]
            offsets[key] += 0 if occurs("same") else -3 * step if occurs("hole") else step
            logs[key] += [] if occurs("lost") else [[offsets[key], value]]
            op.result = [["send", key, [offsets[key], value]]]

    history = play(rng, ask, act, count, fail=rng.choice([0, 0, 0.02]), final=[("assign", list(logs), "n1"), ("poll", [["poll"]], "n1")])
    for op in history.ops:
        op.ext, op.time = {"seek_to_beginning": True} if op.f == "assign" else None, op.time // 20_000 * 20_000
    return Log(final=rng.random() < 0.5), history, CheckContext()


CASES = {  # checker -> (generator, the types of which it must produce more than are reported)
    "echo": (echo, ["wrong-echo"]),
    "unique_ids": (unique_ids, ["duplicate-id"]),
    "predicate_g2": (predicate_g2, ["G2"]),
    "bank": (bank, ["unexpected-key", "nil-balance", "wrong-total", "negative-value"]),
    "counter": (counter, ["impossible-value", "counter-out-of-bounds", "counter-went-back"]),
    "monotonic": (monotonic, ["nonmonotonic-value", "duplicate-value", "nonmonotonic-timestamp"]),
    "total_queue": (total_queue, ["lost-write", "phantom-element", "duplicate-element"]),
    "causal_reverse": (causal_reverse, ["causal-reverse", "phantom-element"]),
    "long_fork": (long_fork, ["long-fork", "G1a", "garbage-read"]),
    "watch": (watch, ["watch-gap", "watch-resume"]),
    "log": (log, ["inconsistent-offsets", "lost-write", "int-poll-skip", "int-nonmonotonic-poll", "poll-skip", "nonmonotonic-poll"]),
}
