"""Checkers of independent keys give the same results from a table as op by op, and decode only the keys that they must."""

import copy
import random
from collections import Counter
from functools import cache
from itertools import pairwise

import msgspec
import pytest

from splitbrain.checkers import contention
from splitbrain.checkers.causal.arrays import select_sample
from splitbrain.checkers.monitors.keyed import find_suspect_containers
from splitbrain.checkers.objects.cells import find_suspect_elements, find_suspect_locks
from splitbrain.checkers.objects.models import make_model
from splitbrain.checkers.orders.arrays import find_suspects
from splitbrain.checkers.orders.checker import Orders
from splitbrain.checkers.sequential import checker as sequential
from splitbrain.checkers.set_full.keyed import find_sound_sets
from splitbrain.harness.check.interface.protocol import CheckContext, Phase
from splitbrain.harness.core.op import Op
from splitbrain.harness.history.history import History
from testkit.checkers.compare_keyed import OUTCOMES, compare, generate, make_checker
from testkit.checkers.tables import with_table
from testkit.twins.play import NODES, play
from testkit.twins.table import TWINS

ODD_VALUES = [None, True, False, 0, 1, 2, -1, 1.5, "1", "x", [], [1, 1], {}, 1 << 70]


@cache
def record(row, broken):
    workload, options, twin, _ = TWINS[row]
    options = {**options, "seconds": 2.6, "rate": 40} if row == "orders" else {**options, "seconds": 0.6}
    ops = play(workload, type("Lossy", (twin,), {"lost": 0.03}), broken=broken, seed=3, **options)[0].ops
    final = next((later.time for op, later in pairwise(ops) if later.time - op.time > 0.9e9), 1 << 61)
    return ops, CheckContext("", list(NODES), [Phase("fault", 0, final), Phase("final", final, 1 << 62)], is_run=True)


def list_leaves(value):
    """Return (container, index) for everything within a value."""
    indexes = list(value) if isinstance(value, dict) else range(len(value)) if isinstance(value, list) else ()
    return [leaf for index in indexes for leaf in [(value, index), *list_leaves(value[index])]]


def damage(dice, ops):
    """Return a copy with up to two changes: of an outcome, a time, a line's place, a part of a value, or the end."""
    ops = [copy.copy(op) for op in ops]
    for _ in range(dice.randrange(3)):
        f = dice.choice(sorted({op.f for op in ops}))
        at, how = dice.choice([at for at, op in enumerate(ops) if op.f == f]), dice.randrange(12)
        op = ops[at]
        op.value = copy.deepcopy(op.value)
        container, index = dice.choice(list_leaves(op.value) or [([None], 0)])
        if how < 2 and op.type != "invoke":
            op.type = dice.choice(["ok", "fail", "info"])
        elif how == 2:
            op.time += dice.choice([-1, 1]) * min(op.time, 10**9)
        elif how == 3:
            ops = ops[: max(at, len(ops) - 40)]
        elif how == 4:
            container[index] = dice.choice(ODD_VALUES)
        elif how < 7 and op.type != "invoke":  # the call returns at once
            invocation = max(before for before in range(at) if ops[before].process == op.process)
            ops.insert(invocation + 1, ops.pop(at))
        elif how < 9 and container is not op.value:
            del container[index]
        elif type(container[index]) is int:
            container[index] += dice.choice([-1, 1, 2])
        elif container[index] is None:
            container[index] = 1
    return [msgspec.structs.replace(op, index=index) for index, op in enumerate(ops)]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("row", "checker", "options", "rounds", "expected"),
    [
        ("register, cas", "staleness", {"max_versions": 3}, 40, {"too-stale", "garbage-read"}),
        ("causal-chain", "causal", {}, 60, {"causal-read"}),
        ("events", "set-full", {}, 40, {"lost-write"}),
        ("lock, use", "linearizable", {"model": "lease"}, 10, {"nonlinearizable"}),
        ("fenced-mutex", "linearizable", {"model": "fenced-mutex"}, 10, {"nonlinearizable"}),
        ("queue", "queue", {}, 20, {"nonlinearizable"}),
        ("stack", "stack", {}, 20, {"nonlinearizable"}),
        ("priority-queue", "priority-queue", {}, 20, {"nonlinearizable"}),
        ("replicas", "replicas", {}, 30, {"replica-divergence"}),
        ("orders", "orders", {}, 60, {"oversold"}),
    ],
)  # fmt: skip
def test_damaged_runs_get_the_same_result(row, checker, options, rounds, expected):
    dice, seen = random.Random(1), Counter()
    for number in range(rounds):
        ops, context = record(row, number % 5 == 0)
        compare(make_checker(checker, **options), damage(dice, ops), context, seen)
    assert seen.keys() >= {True, *expected}, seen


@pytest.mark.slow
def test_sound_runs_leave_few_suspects():
    def read(row):
        ops, context = record(row, False)
        return with_table(History(ops)), context

    for row, model in (("lock, use", "lease"), ("mutex", "mutex"), ("fenced-mutex", "fenced-mutex")):
        assert not find_suspect_locks(read(row)[0], make_model(model, {})).history.ops
    for row in ("queue", "stack", "priority-queue"):
        assert not find_suspect_containers(read(row)[0], row, False).history.ops
    assert not find_suspect_elements(read("set-object")[0]).history.ops
    assert len(select_sample(read("causal-chain")[0]).history) == 10
    assert len({op.value["key"] for op in find_sound_sets(*read("events")).others.ops}) == 1
    history, context = read("orders")
    assert sum(op.f == "offer" for op in find_suspects(history, 0.0, context).history.ops) <= 2 * 3


@pytest.mark.slow
@pytest.mark.parametrize(
    ("model", "settings"), [("mutex", {}), ("mutex", {"holder": "anyone"}), ("fenced-mutex", {}), ("lease", {}), ("set-object", {})]
)
def test_random_cells_get_the_same_result(model, settings):
    dice, seen = random.Random(2), Counter()

    def choose(key):
        if model == "set-object":
            f, element = dice.choice(["add", "remove", "contains"]), dice.choice([0, 0, 0, "a"])
            return f, element, dice.choice([True, False] if f == "contains" else [True, False, None, element]), None
        f, token = dice.choice(["acquire", "acquire", "release", *(["holds", "use"] if model == "lease" else [])]), dice.randrange(4)
        given = {"acquire": dice.choice([True, True, token, False]), "release": None, "holds": dice.random() < 0.8, "use": token}[f]
        return f, None, given, {"token": token}

    checker = make_checker("set-object") if model == "set-object" else make_checker("linearizable", model=model, **settings)
    for _ in range(60):
        ops = generate(dice, dice.choice([2, 2, 20]), dice.randrange(2, 7), choose)
        compare(checker, ops, CheckContext(), seen)
        compare(checker, damage(dice, ops), CheckContext(), seen)
    assert seen[True] > 2 and seen[False] > 3, seen


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "options"), [("queue", {}), ("stack", {}), ("priority-queue", {}), ("priority-queue", {"first": "smallest"})]
)
def test_random_containers_get_the_same_result(name, options):
    dice, seen = random.Random(7), Counter()
    put, take = ("push", "pop") if name == "stack" else ("enqueue", "dequeue")
    for _ in range(25):
        inside = {key: [] for key in range(40)}

        def choose(key, inside=inside):
            if dice.random() < 0.55:
                inside[key].append(dice.randrange(40))
                return put, inside[key][-1], inside[key][-1], None
            return take, None, inside[key].pop(dice.randrange(len(inside[key]))) if inside[key] and dice.random() < 0.9 else None, None

        compare(make_checker(name, **options), generate(dice, dice.choice([2, 40]), dice.randrange(3, 10), choose), CheckContext(), seen)
    assert seen[True] and seen[False], seen


def test_a_crashed_remove_is_available_again_after_a_dead_end():
    lines = [
        (0, "invoke", "enqueue", 1),
        (1, "invoke", "dequeue", None),
        (0, "ok", "enqueue", 1),
        (1, "info", "dequeue", None),
        (2, "invoke", "dequeue", None),
        (0, "invoke", "enqueue", 2),
        (0, "ok", "enqueue", 2),
        (2, "ok", "dequeue", None),
    ]
    ops = [Op(at, at, process, type_, f, {"key": "k", "value": value}) for at, (process, type_, f, value) in enumerate(lines)]
    assert not find_suspect_containers(with_table(History(ops)), "queue", False).history.ops


def generate_shop(dice):
    """Return the calls on some offers, by three processes. An answer is rarely wrong, so that an offer seldom breaks two rules."""
    ops, pending, shop = [], {}, {}

    def rarely(usual, *others):
        return dice.choice(others) if dice.random() < 0.01 else usual

    def choose(offer):
        if offer not in shop:
            shop[offer] = {}
            return "offer", {"offer": offer, "units": 3, "lasts": rarely(100, 0.2, 0.3, 0.1)}, {}
        orders = shop[offer]
        if (drawn := dice.random()) < 0.3 and len(orders) < 3:
            order = f"{offer}-{len(orders)}"
            orders[order] = {"unit": rarely(len(orders), 0, 3), "text": None}
            return "order", {"offer": offer, "order": order}, {"unit": orders[order]["unit"]}
        if drawn < 0.5 and orders:
            entry = orders[order := dice.choice(list(orders))]
            entry["text"] = (entry["text"] or 0) + 1
            return "change", {"offer": offer, "order": order, "text": entry["text"]}, {}
        shown = copy.deepcopy({name: shop[name] for name in dice.sample(list(shop), min(2, len(shop)))})
        for name, entries in shown.items():
            for entry in entries.values():
                entry.update(rarely({}, {"unit": 2}, {"text": None}, {"text": (entry["text"] or 0) + 1}))
            early = {f"{name}-{len(entries)}": {"unit": len(entries), "text": None}}
            shown[name] = rarely(entries, None, dict(list(entries.items())[1:]), entries | early, entries | early)
        return "read", {"offers": list(shown)}, {"orders": shown}

    for step in range(90):
        if (process := dice.randrange(3)) not in pending:
            f, asked, given = choose(f"o{step // 20 + dice.randrange(3)}")
            pending[process] = f, asked | given
            ops.append(Op(len(ops), len(ops) * 10**7, process, "invoke", f, asked, None, NODES[process]))
        while pending and dice.random() < 0.8:
            f, value = pending.pop(process := dice.choice(list(pending)))
            ops.append(
                Op(len(ops), len(ops) * 10**7, process, rarely(dice.choice(["ok"] * 9 + ["info"]), "fail"), f, value, None, NODES[process])
            )
    return ops


@pytest.mark.slow
def test_random_shops_get_the_same_result():
    dice, seen = random.Random(8), Counter()
    for _ in range(150):
        ops = generate_shop(dice)
        phases = [Phase("fault", 0, 1), Phase("final", dice.choice(ops[-70:]).time, 1 << 62)][: dice.choice([0, 1, 2, 2])]
        compare(Orders(), ops, CheckContext("", list(NODES), phases), seen)
    assert seen.keys() >= {True, *Orders.anomalies}, seen


def test_a_crashed_acquire_uses_up_a_token():
    calls = [(0, "acquire", "ok", 1), (0, "release", "ok", None), (1, "acquire", "info", None), (1, "release", "ok", None)]
    ops, seen = [], Counter()
    for process, f, outcome, token in [*calls, (0, "acquire", "ok", 2)]:
        ops.append(Op(len(ops), 0, process, "invoke", f, {"key": "a", "value": None}))
        ops.append(Op(len(ops), 0, process, outcome, f, {"key": "a", "value": token}))
    compare(make_checker("linearizable", model="fenced-mutex"), ops, CheckContext(), seen)
    assert seen[False] == 1


def test_a_crashed_write_leaves_its_key_unsettled():
    lines = [("write", "invoke", {"key": "a", "value": 1}, "n1"), ("write", "info", {"key": "a", "value": 1}, "n1")]
    lines += [("dump", type_, value, node) for node in NODES for type_, value in (("invoke", None), ("ok", {"a": node}))]
    ops, seen = [Op(at, at, at // 2, type_, f, value, None, node) for at, (f, type_, value, node) in enumerate(lines)], Counter()
    compare(make_checker("replicas"), ops, CheckContext(), seen)
    assert seen == {"unknown": 1}


@pytest.mark.slow
def test_random_chains_get_the_same_result():
    dice, seen = random.Random(3), Counter()
    for _ in range(200):
        written = Counter()

        def choose(key, written=written):
            ext = dice.choice([None] * 20 + [{"position": 1}, {"link": 1}, {"link": "init"}])
            if dice.random() < 0.5:
                written[key] += dice.choice([1] * 9 + [2])
                return "write", written[key], written[key], ext
            return dice.choice(["read", "read-init"]), None, max(0, written[key] - (dice.random() < 0.2)), ext

        compare(make_checker("causal"), generate(dice, 8, 3, choose), CheckContext(), seen)
    assert seen.keys() >= {True, "unknown", "causal-read", "causal-write", "causal-link"}, seen


@pytest.mark.slow
def test_random_grow_only_sets_get_the_same_result():
    dice, seen = random.Random(4), Counter()
    for _ in range(150):
        added = Counter()

        def choose(key, added=added):
            if dice.random() < 0.4:
                added[key] += 1
                return "add", added[key], added[key], None
            shown = [element for element in range(1, added[key] + 2) if dice.random() < (0.9 if element <= added[key] else 0.1)]
            return "read", None, shown + shown[: dice.random() < 0.05], None

        ops = generate(dice, 10, 5, choose)
        final = [Phase("final", dice.choice(ops).time, 1 << 62)][: dice.randrange(2)]
        compare(make_checker("set-full"), ops, CheckContext("", list(NODES), [Phase("fault", 0, 1), *final], is_run=True), seen)
    assert seen.keys() >= {"lost-write", "stale-read", "phantom-element", "duplicate-element", "never-read"}, seen


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "options"),
    [("sequential-register", {}), ("causal-register", {}), ("causal-register", {"one_order": True}), ("pram-register", {})],
)
def test_components_decide_as_the_whole_program_does(name, options, monkeypatch):
    dice, seen, checker = random.Random(5), Counter(), make_checker(name, **options)
    for _ in range(200):
        ops, unwritten = [], dice.sample(range(3), 3) + [0] * (dice.random() < 0.1)
        for _ in range(dice.randrange(4, 14)):
            process, is_write = dice.randrange(3), bool(unwritten) and dice.random() < 0.5
            key, found = unwritten.pop() if is_write else dice.randrange(3), dice.choice([None] * 15 + [1] * 30 + [2])
            f, asked, given = (
                ("write", found, found) if is_write and dice.random() < 0.1 else ("write", 1, 1) if is_write else ("read", None, found)
            )
            ops.append(Op(len(ops), 0, process, "invoke", f, {"key": key, "value": asked}))
            ops.append(Op(len(ops), 0, process, dice.choice(["ok"] * 5 + OUTCOMES), f, {"key": key, "value": given}))
        monkeypatch.setattr(sequential, "MIN_LINES_TO_SPLIT", 1000)
        whole = checker.check(History(ops), CheckContext())
        monkeypatch.setattr(sequential, "MIN_LINES_TO_SPLIT", 0)
        split = checker.check(History(ops), CheckContext())
        assert (split.valid, split.reason, split.holds, split.facts) == (whole.valid, whole.reason, whole.holds, whole.facts), ops
        compare(checker, ops, CheckContext(), seen)
    assert seen[True] > 20 and seen[False] > 20, seen


@pytest.mark.parametrize(
    "calls",
    [
        # A cycle has a read whose write lies outside it.
        [
            (0, "write", "z", 1),
            (1, "write", "x", 1),
            (1, "read", "z", 1),
            (1, "read", "y", None),
            (2, "write", "y", 1),
            (2, "read", "x", None),
        ],
        # Writes of the initial value make reads ambiguous.
        [(0, f, key, None) for key in "xy" for f in ("write", "read")],
    ],
)
def test_components_of_rare_forms(calls, monkeypatch):
    lines = [(process, type_, f, {"key": key, "value": value}) for process, f, key, value in calls for type_ in ("invoke", "ok")]
    history = History([Op(index, 0, *line) for index, line in enumerate(lines)])
    whole = make_checker("causal-register").check(history, CheckContext())
    monkeypatch.setattr(sequential, "MIN_LINES_TO_SPLIT", 0)
    assert make_checker("causal-register").check(history, CheckContext()) == whole
    assert whole.valid is not False


def count_contended_naively(ops):
    holding, contended = {}, set()
    for op in ops:
        holding.pop(op.process, None)
        if op.type == "invoke":
            is_txn = op.f == "txn" and isinstance(op.value, list)
            keys = [mop[1] for mop in op.value if mop[1:]] if is_txn else [op.value["key"] if "key" in str(op.value) else op.f]
            writes = any(mop[0] != "r" for mop in op.value) if is_txn else op.f != "read"
            for key in keys:
                contended |= {key for held, wrote in holding.values() if held == key and (writes or wrote)}
                holding[op.process] = key, writes
    return len(contended)


def test_contended_keys_are_counted_as_op_by_op(monkeypatch, sample):
    dice = random.Random(6)
    for _ in range(sample(200)):
        monkeypatch.setattr(contention, "BATCH_CALLS", dice.choice([3, 100]))
        ops = generate(dice, 2, 8, lambda key: (dice.choice(["read", "read", "write", "txn", "txn"]), None, None, None))
        for op in ops:
            keys = dice.choices([0, 1, 2, "a", "a long key", 2.5], [9, 9, 9, 9, 9, 1], k=dice.randrange(4))
            mops = [dice.choice([["r", key, None], ["r", key, None], ["w", key, 1], ["poll"]]) for key in keys]
            op.value = mops if op.f == "txn" else dice.choice([op.value, op.value, None, {"key": "k0", "row": 1}, {"to": 1}])
        large = with_table(History(ops))
        assert contention.count_contended_keys(History(ops)) == contention.count_contended_keys(large) == count_contended_naively(ops)
        assert not large.is_decoded
