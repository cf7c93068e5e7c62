"""Tests with unread appends: a snapshot model holds only if some order of them satisfies it, and is violated only if none does."""

import random
from itertools import permutations, product

import msgspec
import pytest

from splitbrain.checkers.list_append import unordered
from splitbrain.checkers.list_append.checker import judge
from splitbrain.checkers.list_append.proof import verify_witness
from splitbrain.checkers.models import implied
from splitbrain.checkers.transactions.txns import read_txns
from splitbrain.harness.history.history import History
from splitbrain.harness.op import Op
from testkit.checkers.compare_list_append import difference
from testkit.checkers.oracle_list_append import Facts, random_history
from tests.checkers.list_append_examples import at_once

SNAPSHOTS = {
    "snapshot-isolation": (),
    "strong-session-snapshot-isolation": ("process",),
    "strong-snapshot-isolation": ("process", "realtime"),
}
STRICT = "strict-serializable"


def write_skew(rng):
    """Build a random history whose transactions read nothing of what the others append."""
    keys, ops, undecided_count, processes, started = rng.randint(2, 5), [], {}, list(range(4)), 0
    target = rng.randint(3, 6)
    while started < target or undecided_count:
        c = rng.randrange(4)
        if c in undecided_count:
            ops.append(Op(len(ops), 0, processes[c], "ok" if rng.random() < 0.95 else "info", "txn", undecided_count.pop(c)))
            if ops[-1].type == "info":
                processes[c] = max(processes) + 1
        elif started < target and rng.random() < 0.8:
            chosen = rng.sample(range(keys), rng.randint(1, min(3, keys)))
            undecided_count[c] = [["r", k, []] if rng.random() < 0.45 else ["append", k, started] for k in chosen]
            ops.append(Op(len(ops), 0, processes[c], "invoke", "txn", [[f, k, None if f == "r" else v] for f, k, v in undecided_count[c]]))
            started += 1
    return History(ops)


def true_models(history):
    """Return the snapshot models that some order of the unread appends satisfies, by trying all; None if there are too many."""
    facts = Facts(history)
    choices = []
    for k in facts.keys:
        known = facts.order[k]
        unread = [[v for v in t.appends(k) if v not in known] for t in facts.committed if set(t.appends(k)) - set(known)]
        if len(unread) > 4:
            return None
        choices.append([[*known, *(v for one in order for v in one)] for order in permutations(unread)])
    true = set()
    for orders in product(*choices):
        facts.order = dict(zip(facts.keys, orders, strict=True))
        nodes = facts.committed
        reasons = {(i, j): facts.reasons(a, b) for i, a in enumerate(nodes) for j, b in enumerate(nodes) if i != j}
        true |= {model for model, extra in SNAPSHOTS.items() if _keeps(reasons, {"ww", "wr", *extra})}
        if not _single(reasons, len(nodes)):
            true.add("consistent-view")
    return true


def _keeps(reasons, kinds):
    without_rw = {pair for pair, why in reasons.items() if kinds & set(why)}
    rw = {pair for pair, why in reasons.items() if "rw" in why}
    steps = without_rw | {(a, d) for a, b in without_rw for c, d in rw if b == c}
    return all(a != b for a, b in _closed(steps))


def _single(reasons, count):
    without_rw = _closed({pair for pair, why in reasons.items() if {"ww", "wr"} & set(why)}) | {(i, i) for i in range(count)}
    looped = any(a != b and (b, a) in without_rw for a, b in without_rw)
    return looped or any("rw" in why and (b, a) in without_rw for (a, b), why in reasons.items())


def _closed(pairs):
    found = set(pairs)
    while more := {(a, d) for a, b in found for c, d in found if b == c} - found:
        found |= more
    return found


def test_two_blind_appends_to_one_key_beside_a_write_skew_are_no_snapshots_either_way():
    history = at_once([["r", "j", []], ["append", "i", 1], ["append", "k", 1]], [["r", "i", []], ["append", "j", 1], ["append", "k", 2]])
    for model in ("snapshot-isolation", "consistent-view", "strong-snapshot-isolation"):
        verdict = judge(read_txns(history), model)
        assert verdict.valid is False and model in {*verdict.not_models, *verdict.facts["also_not"]}
        assert verdict.counts == {"G-single-item": 1, "G2-item": 1}
        assert difference(history) is None
    either = verdict.anomalies[0]
    assert verify_witness(history, either) and "consistent-view" in either.rules_out and "read-committed" not in either.rules_out
    assert either.message == (
        "T1 = (r i []; append j 1; append k 2) by process 1, #1–#3. T2 = (r j []; append i 1; append k 1) by process 0, #0–#2. "
        "Both T1 and T2 appended to k, and no read shows which came first. If T2 came first: T1 observed i empty, and T2's append of 1 was "
        "never read, so it came later; so T1 comes before T2. If T1 came first: T2 observed j empty, and T1's append of 1 was never read, "
        "so it came later; so T2 comes before T1. Both cases are contradictions."
    )
    apart = at_once([["r", "j", []], ["append", "i", 1], ["append", "k", 1]], [["r", "i", []], ["append", "j", 1], ["append", "l", 2]])
    assert judge(read_txns(apart), "snapshot-isolation").valid is True


def test_what_is_not_proved_either_way_is_no_witness():
    history = at_once([["r", "j", []], ["append", "i", 1], ["append", "k", 1]], [["r", "i", []], ["append", "j", 1], ["append", "k", 2]])
    either = judge(read_txns(history), "snapshot-isolation").anomalies[0]
    for change in (lambda lines: lines[:1], lambda lines: [lines[0], lines[0]], lambda lines: [{**line, "key": "i"} for line in lines]):
        assert not verify_witness(
            history, msgspec.structs.replace(either, witness={**either.witness, "lines": change(either.witness["lines"])})
        )
    assert not verify_witness(history, msgspec.structs.replace(either, type="G-nonadjacent-item"))


def test_an_order_that_an_earlier_step_leaves_is_used():
    history = at_once(
        [["append", "a", 1], ["r", "b", []], ["append", "k", 1]],
        [["append", "c", 2], ["append", "k", 2], ["r", "a", []]],
        [["r", "c", []], ["append", "k", 3], ["append", "b", 3]],
    )
    verdict = judge(read_txns(history), "snapshot-isolation")
    (either,) = [anomaly for anomaly in verdict.anomalies if "lines" in anomaly.witness]
    assert verdict.valid is False and verify_witness(history, either) and difference(history) is None
    assert [len(either.witness["lines"]), either.message.count("for otherwise")] == [3, 1]
    lines = either.witness["lines"][1:]
    assert not verify_witness(history, msgspec.structs.replace(either, witness={**either.witness, "lines": lines}))


def test_an_order_that_only_one_way_is_left_for_is_found():
    history = at_once(
        [["r", "j", []], ["append", "i", 1]],
        [["r", "i", []], ["append", "j", 1], ["append", "k", 1]],
        [["r", "j", [1]], ["append", "k", 2]],
    )
    verdict = judge(read_txns(history), "snapshot-isolation")
    assert (verdict.valid, verdict.counts) == (True, {"G2-item": 1})


def test_what_reads_from_a_transaction_starts_after_it_committed():
    history = at_once(  # T2 first: T1 misses i of T3, from whom T4 reads m, and T4 misses j of T2; T1 first: T2 misses l of T1
        [["append", "k", 1], ["append", "l", 1], ["r", "i", []]],
        [["append", "k", 2], ["append", "j", 2], ["r", "l", []]],
        [["append", "i", 3], ["append", "m", 3]],
        [["r", "m", [3]], ["r", "j", []]],
    )
    verdict = judge(read_txns(history), "snapshot-isolation")
    assert verdict.valid is False and verdict.counts == {"not-snapshot-isolated": 1, "G2-item": 1}
    assert all(verify_witness(history, anomaly) for anomaly in verdict.anomalies)


def late():
    """Build a history in which both orders of the appends to k violate real time, but plain snapshot isolation holds."""
    values = {
        1: [["append", "k", 1], ["append", "l", 1]],
        2: [["append", "k", 2], ["append", "j", 2], ["r", "l", []], ["r", "z", []]],
        3: [["r", "j", []], ["append", "z", 9]],
        4: [["r", "j", []]],
    }
    order = [(2, "invoke"), (1, "invoke"), (3, "invoke"), (1, "ok"), (3, "ok"), (4, "invoke"), (4, "ok"), (2, "ok")]
    return History([Op(i, i, process, type_, "txn", values[process]) for i, (process, type_) in enumerate(order)])


def test_all_that_had_completed_come_before_who_is_invoked_not_only_the_last():
    history = late()
    verdict = judge(read_txns(history), "strong-snapshot-isolation")
    (either,) = [anomaly for anomaly in verdict.anomalies if "lines" in anomaly.witness]
    assert verdict.valid is False and verify_witness(history, either) and "strong-snapshot-isolation" in either.rules_out
    assert judge(read_txns(history), "snapshot-isolation").valid is True


def test_where_only_a_weaker_model_is_kept_the_stronger_are_open(monkeypatch):
    class Hesitant(unordered.Events):
        def __init__(self, txns, members, following, order):
            super().__init__(txns, members, following, order)
            self.hesitates = bool(order)

        def can_order(self, ties):
            return not self.hesitates and super().can_order(ties)

    monkeypatch.setattr(unordered, "Events", Hesitant)
    assert judge(read_txns(late()), "snapshot-isolation").valid is True
    assert judge(read_txns(late()), "strong-session-snapshot-isolation").valid == "unknown"


def is_used(lines, place):
    """Return whether a later line depends on the order that this line establishes."""
    left = lines[place]["second"], lines[place]["first"]
    return any(edge.get("assumed") and (edge["from"], edge["to"]) == left for line in lines[place + 1 :] for edge in line["edges"])


@pytest.mark.parametrize("seed", range(3))
def test_what_is_said_to_hold_some_order_keeps_and_what_is_said_to_be_broken_none(seed):
    asked, holding_count, undecided_count, either = 0, 0, 0, 0
    for i in range(400):
        rng = random.Random(seed * 10**6 + i)
        history = write_skew(rng) if i % 4 else random_history(rng)
        verdict = judge(read_txns(history), STRICT)
        true = None if not any(type_.startswith("G2") for type_ in verdict.counts) else true_models(history)
        if true is None:
            continue
        asked += 1
        held = implied(verdict.holds) & {*SNAPSHOTS, "consistent-view"}
        assert held <= true, (seed, i)
        cycles = [anomaly for anomaly in verdict.anomalies if anomaly.type.startswith("G") or "lines" in anomaly.witness]
        broken = {*SNAPSHOTS, "consistent-view"} & {model for one in cycles for model in one.rules_out}
        assert not broken & true, (seed, i)
        holding_count += len(held)
        undecided_count += 4 - len(held | broken)
        for anomaly in verdict.anomalies:
            if "lines" in anomaly.witness:
                either += 1
                assert verify_witness(history, anomaly), (seed, i)
                assert all(is_used(anomaly.witness["lines"], place) for place in range(len(anomaly.witness["lines"]) - 2)), (seed, i)
        assert difference(history, verdict) is None, (seed, i)
    assert asked > 40 and holding_count > 100 and either > 3 and undecided_count < holding_count / 10, (
        asked,
        holding_count,
        either,
        undecided_count,
    )
