"""Checks a history against a model by its name, on the plain path or on the array path."""

import msgspec

from splitbrain.harness.check.interface.protocol import CheckContext, known_models
from splitbrain.harness.check.jobs.case import CheckRequest
from splitbrain.harness.check.jobs.checker_options import make_checker
from splitbrain.harness.check.witnesses.verify import REJECTED, check_and_verify
from splitbrain.harness.core.errors import HistoryError
from splitbrain.harness.core.verdicts.verdict import Verdict
from splitbrain.harness.history.arrays.columns import LazyOps
from splitbrain.harness.history.arrays.table import read_table
from splitbrain.harness.history.arrays.txn_columns import read_txn_columns
from splitbrain.harness.history.history import History
from tests.checkers.tight_histories import OPTIONS

KEYS = {"plain": lambda value: value, "named": lambda value: {"key": "k", "value": value}, "tuple": lambda value: ["k", value]}


def make_main_checker(model):
    return make_checker(known_models()[model].checkers[0], CheckRequest(options=OPTIONS.get(model, {})))


def check(model, history):
    """Return the verdict. Any exception but a HistoryError is a defect."""
    try:
        verdict = check_and_verify(make_main_checker(model), history, CheckContext(expected=known_models()[model].consistency))
    except HistoryError as error:
        verdict = Verdict("unknown", reason=str(error))
    assert REJECTED not in verdict.reason
    return verdict


def read_as_arrays(ops):
    """Return the history as it is read from a large file."""
    data = msgspec.json.Encoder().encode_lines(ops)
    txns = read_txn_columns(data, 0, edn=False, ours=True)
    table = None if txns else read_table(data, 0, ours=True)
    history = History(LazyOps(txns or table, lambda: ops) if txns or table else ops)
    history.txns, history.table = txns, table
    return history
