"""Tests of transactions whose completion lists fewer micro-ops than their invocation, or more."""

import msgspec
import pytest

from splitbrain.checkers.list_append import ListAppend, verify_witness
from splitbrain.checkers.list_append.arrays import build_list_arrays
from splitbrain.checkers.rw_register import RwRegister
from splitbrain.checkers.serial import Serial
from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.core.errors import HistoryError
from splitbrain.harness.core.op import Op
from splitbrain.harness.history.arrays.txn_columns import read_txn_columns
from splitbrain.harness.history.history import History


def partial_completion_history(write, value, outcome="info", told=1):
    """Build a history in which a transaction makes two writes and is observed, but its completion has only `told` micro-ops."""
    asked = [[write, "x", 1], [write, *value]]
    seen = [["r", value[0], 1 if write == "w" else [1]]]
    rows = [(0, "invoke", asked), (0, outcome, asked[:told]), (1, "invoke", [["r", value[0], None]]), (1, "ok", seen)]
    return History([Op(i, i, process, type_, "txn", mops) for i, (process, type_, mops) in enumerate(rows)])


@pytest.mark.parametrize("told", [0, 1])
@pytest.mark.parametrize(("checker", "write"), [(ListAppend, "append"), (RwRegister, "w"), (Serial, "w")])
def test_unreported_write_of_an_unknown_transaction_may_have_happened(checker, write, told):
    verdict = checker().check(partial_completion_history(write, ("y", 1), told=told), CheckContext())
    assert verdict.valid is True, verdict.counts


@pytest.mark.parametrize(("checker", "write"), [(ListAppend, "append"), (RwRegister, "w")])
def test_intermediate_read_is_found_although_the_last_write_was_not_reported(checker, write):
    recorded = partial_completion_history(write, ("x", 2))
    verdict = checker().check(recorded, CheckContext())
    assert verdict.counts["G1b"] == 1
    if checker is ListAppend:
        assert verify_witness(recorded, verdict.anomalies[0])


@pytest.mark.parametrize(("checker", "write"), [(ListAppend, "append"), (RwRegister, "w"), (Serial, "w")])
def test_ok_completion_that_omits_a_write_is_rejected(checker, write):
    """Otherwise a read of the omitted write would look like a garbage read."""
    with pytest.raises(HistoryError, match=rf"op 1: it acknowledges a transaction without \['{write}', 'y', 1\], which op 0 asked for"):
        checker().check(partial_completion_history(write, ("y", 1), "ok"), CheckContext())


@pytest.mark.parametrize("outcome", ["ok", "info"])
def test_partial_completion_gets_no_arrays(outcome):
    half, whole = (partial_completion_history("append", ("y", 1), outcome, told) for told in (1, 2))
    for recorded, regular in ((half, False), (whole, True)):
        data = b"".join(msgspec.json.encode(op) + b"\n" for op in recorded.ops)
        assert (build_list_arrays(recorded) is not None) is regular
        assert (read_txn_columns(data, 0, edn=False, ours=True) is not None) is regular


def test_write_value_may_be_null_in_the_invocation():
    rows = [("invoke", [["append", "x", None], ["r", "x", None]]), ("ok", [["append", "x", 7], ["r", "x", [7]]])]
    recorded = History([Op(i, i, 0, type_, "txn", mops) for i, (type_, mops) in enumerate(rows)])
    assert ListAppend().check(recorded, CheckContext()).valid is True


@pytest.mark.parametrize("asked", [None, []])
def test_failed_completion_supplies_the_micro_ops_of_an_empty_invocation(asked):
    rows = [(0, "invoke", asked), (0, "fail", [["append", "x", 1]]), (1, "invoke", asked), (1, "ok", [["r", "x", [1]]])]
    recorded = History([Op(i, i, process, type_, "txn", mops) for i, (process, type_, mops) in enumerate(rows)])
    data = b"".join(msgspec.json.encode(op) + b"\n" for op in recorded.ops)
    assert build_list_arrays(recorded) is None and read_txn_columns(data, 0, edn=False, ours=True) is None
    verdict = ListAppend().check(recorded, CheckContext())
    assert verdict.counts == {"G1a": 1} and verify_witness(recorded, verdict.anomalies[0])
