"""Tests of transactions whose completion lists fewer micro-ops than their invocation, or more."""

import msgspec
import pytest

from splitbrain.checkers.list_append import ListAppend, verify_witness
from splitbrain.checkers.list_append.arrays import lists_of
from splitbrain.checkers.rw_register import RwRegister
from splitbrain.checkers.serial import Serial
from splitbrain.harness.checker import CheckContext
from splitbrain.harness.errors import HistoryError
from splitbrain.harness.history.history import History
from splitbrain.harness.history.txn_columns import read_txn_columns
from splitbrain.harness.op import Op


def half_told(write, value, outcome="info", told=1):
    """Build a history in which a transaction makes two writes and is observed, but its completion has only `told` micro-ops."""
    asked = [[write, "x", 1], [write, *value]]
    seen = [["r", value[0], 1 if write == "w" else [1]]]
    rows = [(0, "invoke", asked), (0, outcome, asked[:told]), (1, "invoke", [["r", value[0], None]]), (1, "ok", seen)]
    return History([Op(i, i, process, type_, "txn", mops) for i, (process, type_, mops) in enumerate(rows)])


@pytest.mark.parametrize("told", [0, 1])
@pytest.mark.parametrize(("checker", "write"), [(ListAppend, "append"), (RwRegister, "w"), (Serial, "w")])
def test_what_an_unknown_transaction_did_not_come_to_report_may_have_happened(checker, write, told):
    verdict = checker().check(half_told(write, ("y", 1), told=told), CheckContext())
    assert verdict.valid is True, verdict.counts


@pytest.mark.parametrize(("checker", "write"), [(ListAppend, "append"), (RwRegister, "w")])
def test_an_intermediate_read_is_one_though_the_last_write_was_not_reported(checker, write):
    recorded = half_told(write, ("x", 2))
    verdict = checker().check(recorded, CheckContext())
    assert verdict.counts["G1b"] == 1
    if checker is ListAppend:
        assert verify_witness(recorded, verdict.anomalies[0])


@pytest.mark.parametrize(("checker", "write"), [(ListAppend, "append"), (RwRegister, "w"), (Serial, "w")])
def test_an_acknowledgement_of_less_than_was_asked_for_is_refused(checker, write):
    """Otherwise a read of the omitted write would look like a garbage read."""
    with pytest.raises(HistoryError, match=rf"op 1: it acknowledges a transaction without \['{write}', 'y', 1\], which op 0 asked for"):
        checker().check(half_told(write, ("y", 1), "ok"), CheckContext())


@pytest.mark.parametrize("outcome", ["ok", "info"])
def test_such_a_history_is_left_to_the_exact_rules(outcome):
    half, whole = (half_told("append", ("y", 1), outcome, told) for told in (1, 2))
    for recorded, regular in ((half, False), (whole, True)):
        data = b"".join(msgspec.json.encode(op) + b"\n" for op in recorded.ops)
        assert (lists_of(recorded) is not None) is regular
        assert (read_txn_columns(data, 0, edn=False, ours=True) is not None) is regular


def test_a_value_that_is_known_only_afterwards_is_no_other_one():
    rows = [("invoke", [["append", "x", None], ["r", "x", None]]), ("ok", [["append", "x", 7], ["r", "x", [7]]])]
    recorded = History([Op(i, i, 0, type_, "txn", mops) for i, (type_, mops) in enumerate(rows)])
    assert ListAppend().check(recorded, CheckContext()).valid is True


@pytest.mark.parametrize("asked", [None, []])
def test_a_failure_that_was_put_together_as_it_went_says_itself_what_it_tried(asked):
    rows = [(0, "invoke", asked), (0, "fail", [["append", "x", 1]]), (1, "invoke", asked), (1, "ok", [["r", "x", [1]]])]
    recorded = History([Op(i, i, process, type_, "txn", mops) for i, (process, type_, mops) in enumerate(rows)])
    data = b"".join(msgspec.json.encode(op) + b"\n" for op in recorded.ops)
    assert lists_of(recorded) is None and read_txn_columns(data, 0, edn=False, ours=True) is None
    verdict = ListAppend().check(recorded, CheckContext())
    assert verdict.counts == {"G1a": 1} and verify_witness(recorded, verdict.anomalies[0])
