"""Tests that special-purpose checkers give the same verdict on the arrays of a large history as on its ops, and decode few of them."""

import random
from collections import Counter

import msgspec
import numpy as np
import pytest
from msgspec.structs import replace

from splitbrain.checkers import act_arrays
from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.check.witnesses.verify import check_and_verify
from splitbrain.harness.core.errors import HistoryError
from splitbrain.harness.core.op import Op
from splitbrain.harness.history.history import History
from testkit.checkers import histories_samples
from testkit.checkers.special_purpose import case
from testkit.checkers.tables import with_table

ORACLES = ("bank", "counter", "monotonic", "unique_ids", "predicate_g2", "total_queue")
ODD_VALUES = [None, True, 1.5, 10**17, 10**30, -3, "x", [], [1], [1, None], {}, {"key": "a"}, {"key": "a", "value": 1}, [["poll", None]]]


def with_arrays(history, name):
    return histories_samples.with_txns(history) if name == "long_fork" else with_table(history)


def describe(checker, history, context):
    """Return everything that a user sees of a check: the verified verdict and the suggested options, or the error."""
    try:
        verdict = check_and_verify(checker, history, context)
    except (HistoryError, TypeError) as error:
        return {"error": str(error)}
    suggested = list(checker.otherwise(history, verdict)) if verdict.valid is False and hasattr(checker, "otherwise") else []
    return {"text": msgspec.json.encode(verdict), **msgspec.to_builtins(verdict), "otherwise": suggested}


def compare(name, checker, history, context):
    """Assert that both paths agree. Return the description, and whether the arrays were enough."""
    large = with_arrays(history, name)
    expected = describe(checker, history, context)
    assert describe(checker, large, context) == expected
    return expected, not large.is_decoded


@pytest.mark.costly_after(5)
@pytest.mark.parametrize("name", ORACLES)
def test_arrays_match_the_definition_on_small_histories(name):
    oracle, on_arrays = case(name), 0
    for seed in range(60):
        history, context, options = oracle.random_history(random.Random(seed))
        found, was_enough = compare(name, oracle.CHECKER(**options), history, context)
        assert found["valid"] == oracle.expected(history, context, options)[0]
        on_arrays += was_enough
    assert on_arrays >= 15


@pytest.mark.slow
@pytest.mark.parametrize("name", histories_samples.CASES)
def test_arrays_give_the_same_verdict_when_only_some_findings_are_reported(name, monkeypatch):
    monkeypatch.setattr(act_arrays, "BATCH_BYTES", 8000)
    generate, types = histories_samples.CASES[name]
    most, verdicts = Counter(), set()
    for seed in range(histories_samples.SEEDS):
        found, was_enough = compare(name, *generate(random.Random(seed)))
        if was_enough:
            most |= Counter(found.get("counts", {}))
            verdicts.add(found["valid"])
    assert {True, False} <= verdicts
    assert [type_ for type_ in types if most[type_] <= 8] == []


@pytest.mark.parametrize("name", histories_samples.CASES)
def test_odd_values_give_the_same_verdict_or_error(name):
    for seed in range(histories_samples.SEEDS):
        rng = random.Random(seed)
        checker, history, context = histories_samples.CASES[name][0](rng, count=30)
        ops = list(history.ops)
        at = rng.choice([op.index for op in ops if op.value is not None])
        ops[at] = replace(ops[at], value=corrupt(ops[at].value, rng))
        if name != "long_fork" or histories_samples.with_txns(History(ops)) is not None:
            compare(name, checker, History(ops), context)


def corrupt(value, rng):
    """Return the value with an odd one in place of a random part."""
    if isinstance(value, list | dict) and value and rng.random() < 0.85:
        place, value = rng.choice(list(value) if isinstance(value, dict) else range(len(value))), value.copy()
        value[place] = corrupt(value[place], rng)
        return value
    return rng.choice(ODD_VALUES)


def test_a_repeated_account_counts_once():
    balances = [b'{"a":1,"b":-1}', b'{"a":1,"a":2,"b":-3}', b'{"a":1,"b":-1}']
    calls = [(type_, msgspec.Raw(value)) for text in balances for type_, value in (("invoke", b"null"), ("ok", text))]
    history = with_table(History([Op(index, index, 0, type_, "read", value) for index, (type_, value) in enumerate(calls)]))
    verdict = case("bank").CHECKER(total=0, negative=True).check(history, CheckContext())
    assert verdict.counts == {"wrong-total": 1}


def test_lookup_finds_only_its_own_codes():
    for step in (1, 10**9):
        lookup = act_arrays.Lookup(np.array([4, 0, 2]) * step)
        assert lookup.find(np.arange(-1, 6) * step).tolist() == [-1, 1, -1, 2, -1, 0, -1]


def put(key, value, revision):
    return "put", {"key": key, "value": value}, None, "ok", {"revision": revision}


def watch(start, *changes):
    return "watch", {"from": start}, [{"revision": r, "key": key, "kind": "put", "value": value} for key, value, r in changes]


def send(value, offset, outcome="ok"):
    return "send", [["send", "k", value]], [["send", "k", [offset, value]]] if outcome == "ok" else None, outcome


def poll(*pairs):
    return "poll", [["poll"]], [["poll", {"k": [list(pair) for pair in pairs]}]]


ASSIGN, FAILED_POLL = ("assign", ["k"], None, "ok", {"seek_to_beginning": True}), ("poll", [["poll"]], None, "fail")
RARE_CASES = {  # name -> (checker, calls one after the other, the counts)
    "redelivery before the drain": (
        "total_queue",
        [("enqueue", 1), ("dequeue", None, 1), ("ack", 1), ("enqueue", 2), ("dequeue", None, 2), ("drain", None, [2])],
        {},
    ),
    "event of a later write": ("watch", [watch(0, ("a", 1, 1)), put("a", 1, 1)], {"watch-phantom-event": 1}),
    "revisions out of order": ("watch", [put("a", 1, 2), put("b", 2, 1), put("c", 3, 3), watch(2, ("c", 3, 3))], {"revision-order": 1}),
    "shared revision": ("watch", [put("a", 1, 1), put("a", 2, 1), put("c", 3, 3), watch(2, ("c", 3, 3))], {"shared-revision": 1}),
    "failed send": ("log", [ASSIGN, send(1, 0), send(2, 1, "fail"), poll((0, 1), (1, 2))], {"G1a": 1}),
    "never sent": ("log", [ASSIGN, send(1, 0), send(2, 1, "info"), poll((0, 1), (1, 9))], {"garbage-read": 1}),
    "two offsets": ("log", [ASSIGN, send(1, 0), poll((1, 1))], {"duplicate": 1}),
    "polled before its send": ("log", [ASSIGN, poll((0, 1)), send(1, 0)], {"G1c-process": 1}),
    "a failed poll may have had it": ("log", [ASSIGN, *(send(n, n) for n in range(3)), poll((0, 0)), FAILED_POLL, poll((2, 2))], {}),
    "a failed poll loses the position": ("log", [ASSIGN, send(0, 0), poll((0, 0)), FAILED_POLL, poll((0, 0))], {}),
    "overwritten": (
        "log",
        [ASSIGN, send(1, 0), send(2, 0), poll((0, 2))],
        {"inconsistent-offsets": 1, "lost-write": 1, "nonmonotonic-send": 1},
    ),
    "polled again": ("log", [ASSIGN, send(1, 0), poll((0, 1)), poll((0, 1))], {"nonmonotonic-poll": 1}),
    "unseen": ("log", [ASSIGN, send(1, 0), send(2, 1), poll((0, 1)), poll()], {"unseen": 1}),
}


@pytest.mark.parametrize("title", RARE_CASES)
def test_rare_cases_give_the_same_verdict(title):
    name, calls, counts = RARE_CASES[title]
    ops, process = [], 0
    for call in calls:
        f, asked, given, outcome, ext = (*call, *(None, None, None, "ok", None)[len(call) :])
        ops.append(Op(len(ops), len(ops), process, "invoke", f, asked))
        ops.append(Op(len(ops), len(ops), process, outcome, f, asked if given is None else given, ext=ext))
        process += outcome == "info"
    assert compare(name, case(name).CHECKER(), History(ops), CheckContext())[0].get("counts", {}) == counts
    if name == "log":
        compare(name, case(name).CHECKER(final=True), History(ops), CheckContext())
