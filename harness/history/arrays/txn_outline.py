"""Builds the outline of a large history of transactions from its columns, so that a report decodes only the ops that it shows."""

from __future__ import annotations

import numpy as np

from splitbrain.harness.history.arrays.codes import Strings, number_codes
from splitbrain.harness.history.arrays.columns import decode_times
from splitbrain.harness.history.arrays.field_kernels import has_decimal_times
from splitbrain.harness.history.arrays.outline import Outline
from splitbrain.harness.history.arrays.txn_columns import TxnColumns


def build_txn_outline(txns: TxnColumns) -> Outline:
    """Return the outline that `build_outline` would give for the decoded ops."""
    names = {"txn": 0}
    strings, codes = Strings(), txns.node.copy()
    strings.intern(np.frombuffer(txns.data, np.uint8), codes)
    code_numbers, distinct = number_codes(codes)
    name_numbers = [names.setdefault(strings.decode(code) if code else "", len(names)) for code in distinct.tolist()]
    f, node = np.zeros(len(codes), np.int32), np.array(name_numbers, np.int32)[code_numbers]
    time = decode_times(txns) if has_decimal_times(txns.fields) else txns.stamp.copy()
    erred = np.zeros(len(codes), np.bool_)
    erred[txns.errors[:, 0]] = True
    for position, op in txns.odd.items():
        f[position] = names.setdefault(op.f, len(names))
        node[position] = names.setdefault("" if op.node is None else str(op.node), len(names))
        time[position], erred[position] = op.time, op.error is not None
    return Outline(txns.kind, txns.process, time, f, node, erred, list(names))
