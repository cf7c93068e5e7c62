"""Shrinking: a valid history stays valid whatever is dropped, and an invalid one becomes minimal and keeps its anomaly."""

import random

import pytest

from splitbrain.checkers.list_append import ListAppend
from splitbrain.checkers.registers import LinearizableRegister
from splitbrain.checkers.set_full import SetFull
from splitbrain.checkers.shrink import objects, transactions
from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.check.jobs.case import Budget, Case, CheckRequest
from splitbrain.harness.check.shrink import shrink
from splitbrain.harness.check.witnesses.verify import check_and_verify
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.op import Op
from splitbrain.harness.core.protocols.checker_spec import CheckerSpec
from splitbrain.harness.history.history import History
from testkit.checkers import oracle_linearizable, oracle_list_append, oracle_set_full
from testkit.checkers.histories_list_append import valid_history
from tests.checkers.history_lines import history as written

OBJECT, TXN = CheckContext(expected="linearizable"), CheckContext(expected="strict-serializable")


def registers(seed, kind):
    observes = kind == "observing-cas"
    checker = LinearizableRegister(model="kv" if kind == "kv" else "cas-register", failed_cas="observes" if observes else "nothing")
    return oracle_linearizable.random_history(random.Random(seed), kind), checker, OBJECT, objects.split_registers


def lists(seed, kind):
    return oracle_list_append.random_history(random.Random(seed)), ListAppend(), TXN, transactions.split_list_txns


def sets(seed, kind):
    history, context = oracle_set_full.random_history(random.Random(seed))
    return history, SetFull(), context, objects.split_by_element


FAMILIES = [*((registers, kind) for kind in oracle_linearizable.KINDS), (lists, ""), (sets, "")]


@pytest.mark.slow
@pytest.mark.parametrize(("make", "kind"), FAMILIES, ids=lambda value: getattr(value, "__name__", value))
def test_valid_history_stays_valid_when_parts_are_dropped(make, kind):
    """Otherwise an anomaly in the shrunk history would show nothing about the whole."""
    asked = 0
    for seed in range(700):
        history, checker, context, divide = make(seed, kind)
        if checker.check(history, context).valid is not True:
            continue
        rng = random.Random(seed)
        for fine in (False, True):
            parts = divide(history, fine)
            for _ in range(3):
                going = {part for part in range(len(parts)) if rng.random() < 0.4}
                kept = set(range(len(parts))) - parts.with_needing(going)
                remains = parts.of(kept)
                if len(remains):
                    asked += 1
                    verdict = checker.check(remains, context)
                    assert verdict.valid is not False, (seed, fine, going, [a.message for a in verdict.anomalies], remains.ops)
    assert asked > 200


def case_of(history, name, context):
    return Case("h", history, [CheckerSpec(name)], context)


@pytest.mark.slow
@pytest.mark.parametrize(("make", "name"), [(registers, "linearizable-register"), (lists, "list-append"), (sets, "set-full")])
def test_shrunk_history_is_minimal(make, name):
    """Without any one part, and those that need it, the anomaly disappears."""
    shown = 0
    for seed in range(150):
        history, checker, context, divide = make(seed, "cas" if make is registers else "")
        verdict = checker.check(history, context)
        if verdict.valid is not False or (make is registers and seed % 3):
            continue
        if check_and_verify(checker, history, context) != verdict:  # it has 1 in place of true, which points at the client
            continue
        type_ = verdict.anomalies[0].type
        shrunk = shrink(case_of(history, name, context), verdict.anomalies[0], CheckRequest())
        assert len(shrunk.history) <= len(history)
        assert type_ in checker.check(shrunk.history, context).counts
        parts = divide(shrunk.history, True)
        for part in range(len(parts)):
            remains = parts.of(set(range(len(parts))) - parts.with_needing([part]))
            verdict = checker.check(remains, context)
            assert verdict.valid is not False or type_ not in verdict.counts, (seed, part)
        shown += 1
        if shown == 12:
            break
    assert shown >= 5


@pytest.mark.slow
def test_one_stale_read_among_thousands_shrinks_to_a_few_ops():
    """A strictly serializable history of 3,000 transactions and one that reads an old version."""
    history = History(valid_history(3000, seed=3).ops)
    index = len(history)
    first = next(op for op in history.ops if op.type == "ok" and any(f == "r" and value for f, _, value in op.value))
    f, key, value = next(mop for mop in first.value if mop[0] == "r" and mop[2])
    stale = [
        Op(index, index, 990, "invoke", "txn", [["r", key, None]]),
        Op(index + 1, index + 1, 990, "ok", "txn", [["r", key, value[:-1]]]),
    ]
    history = History([*history.ops, *stale])
    verdict = ListAppend().check(history, TXN)
    shrunk = shrink(case_of(history, "list-append", TXN), verdict.anomalies[0], CheckRequest())
    assert f == "r" and len(shrunk.history) <= 6


def test_checker_without_shrinking_is_a_usage_error():
    ops = [Op(0, 0, 0, "invoke", "read", None), Op(1, 1, 0, "ok", "read", 5)]
    case = Case("h", History(ops), [CheckerSpec("stats")], OBJECT)
    anomaly = LinearizableRegister().check(History(ops), OBJECT).anomalies[0]
    with pytest.raises(UsageError, match="do not support shrinking"):
        shrink(case, anomaly, CheckRequest(budget=Budget(10, 500)))


def test_get_is_dropped_with_the_put_that_it_read():
    """Otherwise the get would return a value that nobody put."""
    parts = objects.split_registers(written("0 invoke put 1", "0 ok put 1", "0 invoke get", "0 ok get 1"), False)
    assert parts.with_needing({0}) == {0, 1}
