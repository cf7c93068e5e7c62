"""Brute-force oracles of the session models for transactions, and the small histories that they can judge.

A transaction is (process, outcome, micro-ops). Nothing is shared with the checkers.
"""

from functools import cache
from itertools import combinations, permutations

from splitbrain.harness.core.op import Op
from splitbrain.harness.history.history import History
from testkit.checkers.oracle_memory import transitive_closure, views
from testkit.checkers.oracle_sessions import keeps_guarantee
from testkit.checkers.oracle_weak_isolation import satisfies_level


def draw_list_txns(rng):
    """Return transactions whose reads are stale, and in some histories also have gaps, another order or later appends."""
    lists, txns = {0: [], 1: []}, []
    disorder, size = rng.choice([0, 0, 0.3]), rng.choice([1, 2, 2])
    for number in range(rng.randint(3, 6)):
        outcome = rng.choices(["ok", "info", "fail"], [12, 1, 1])[0]
        seen = {key: elements[: rng.choice([len(elements), rng.randint(0, len(elements))])] for key, elements in lists.items()}
        mops = []
        for at in range(rng.randint(1, size)):
            key, element = rng.randrange(2), 10 * number + at + 1
            if rng.random() < 0.5:
                mops.append(["append", key, element])
                seen[key].append(element)
                if outcome != "fail" or rng.random() < disorder:
                    lists[key].append(element)
            elif rng.random() < disorder:
                mops.append(["r", key, rng.sample(lists[key], rng.randint(0, len(lists[key])))])
            else:
                mops.append(["r", key, list(seen[key])])
        txns.append((rng.choice([0, 0, 1, 1, 2]), outcome, mops))
    if rng.random() < 0.3:
        rng.shuffle(txns)
    return txns


def to_registers(txns):
    """Return the transactions on registers that hold each list's last element."""

    def convert(f, key, value):
        return ["w", key, value] if f == "append" else ["r", key, value[-1] if value else None]

    return [(process, outcome, [convert(*mop) for mop in mops]) for process, outcome, mops in txns]


def build_history(txns, header=None):
    ops = []
    for process, outcome, mops in txns:
        invoked = [[f, key, None if f == "r" else value] for f, key, value in mops]
        ops.append(Op(len(ops), len(ops), process, "invoke", "txn", invoked))
        ops.append(Op(len(ops), len(ops), process, outcome, "txn", mops if outcome == "ok" else invoked))
    return History(ops, header)


def judge_registers(txns, model):
    if model == "sequential":
        return any(map(_has_order, _iter_committed(txns)))
    if model == "causal":
        return satisfies_level(build_history(txns), "causal")
    ops = []
    for process, outcome, ((f, key, value),) in _split(txns):
        name = "read" if f == "r" else "write"
        ops.append(Op(len(ops), len(ops), process, "invoke", name, {"key": key, "value": None if f == "r" else value}))
        ops.append(Op(len(ops), len(ops), process, outcome, name, {"key": key, "value": value}))
    return views(History(ops), causal=False) if model == "PRAM" else keeps_guarantee(History(ops), model)


def judge_lists(txns, model):
    if model == "sequential":
        return any(map(_has_order, _iter_committed(txns)))
    if model == "causal":
        return any(map(_is_causal, _iter_committed(txns)))
    if model == "PRAM":
        return any(_has_views(_split(committed)) for committed in _iter_committed(txns))
    return any(_keeps(_split(committed), model) for committed in _iter_committed(txns))


def _iter_committed(txns):
    """Yield the committed transactions for each choice of those with unknown outcome, which have no reads."""
    txns = [(process, outcome, [mop for mop in mops if outcome == "ok" or mop[0] != "r"]) for process, outcome, mops in txns]
    unknown = [number for number, txn in enumerate(txns) if txn[1] == "info"]
    for count in range(len(unknown) + 1):
        for chosen in combinations(unknown, count):
            yield [txn for number, txn in enumerate(txns) if txn[1] == "ok" or number in chosen]


def _split(txns):
    return [(process, outcome, [mop]) for process, outcome, mops in txns for mop in mops]


def _list_session_pairs(txns):
    return {(a, b) for a, b in combinations(range(len(txns)), 2) if txns[a][:2] == (txns[b][0], "ok")}


def _execute(mops, writes):
    """Return the (key, value) pairs that were written after these micro-ops too, or None if a read is wrong."""
    for f, key, value in mops:
        written = [element for other, element in writes if other == key]
        if f != "r":
            writes = tuple(sorted([*writes, (key, value)], key=lambda pair: pair[0]))
        elif value != (written if isinstance(value, list) else [None, *written][-1]):
            return None
    return writes


def _has_order(txns):
    pairs = _list_session_pairs(txns)

    @cache
    def complete(left, writes):
        for number in left:
            after = _execute(txns[number][2], writes)
            if after is not None and not any((other, number) in pairs for other in left) and complete(left - {number}, after):
                return True
        return not left

    return complete(frozenset(range(len(txns))), ())


def _has_views(ops):
    return all(_has_order([op for op in ops if op[0] == process or op[2][0][0] != "r"]) for process in {op[0] for op in ops})


def _is_causal(txns):
    """Look for an order in which each transaction reads exactly the appends of its causes, and each read is a version of its list."""
    writers = {value: number for number, txn in enumerate(txns) for f, _, value in txn[2] if f != "r"}
    reads = [(number, key, value) for number, txn in enumerate(txns) for f, key, value in txn[2] if f == "r"]
    observed = {(writers.get(element, number), number) for number, _, value in reads for element in value}
    causes = transitive_closure(_list_session_pairs(txns) | {(a, b) for a, b in observed if a != b})
    for order in permutations(range(len(txns))):
        if any(order.index(a) >= order.index(b) for a, b in causes):
            continue
        writes = [(key, value) for number in order for f, key, value in txns[number][2] if f != "r"]
        if any([element for other, element in writes if other == key][: len(value)] != value for _, key, value in reads):
            continue
        visible = {number: [write for write in writes if (writers[write[1]], number) in causes] for number in order}
        if all(_execute(txns[number][2], visible[number]) is not None for number in order):
            return True
    return False


def _keeps(ops, guarantee):
    mops = [op[2][0] for op in ops]
    lists = [value for f, _, value in mops if f == "r"]
    if any(["append", key, element] not in mops for f, key, value in mops if f == "r" for element in value):
        return False
    names = {"ar": "read-your-writes", "rr": "monotonic-reads", "aa": "monotonic-writes", "ra": "writes-follow-reads"}
    for a, b in _list_session_pairs(ops):
        (f, key, value), (later_f, later_key, later_value) = mops[a], mops[b]
        if key != later_key or names[f[0] + later_f[0]] != guarantee:
            continue
        states = [later_value] if later_f == "r" else [each[: each.index(later_value)] for each in lists if later_value in each]
        if not all(set(state).issuperset(value if f == "r" else [value]) for state in states):
            return False
    return True
