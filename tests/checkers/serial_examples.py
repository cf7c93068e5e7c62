"""Builds small histories for the tests of the serializability checker."""

from splitbrain.harness.core.op import Op
from splitbrain.harness.history.history import History


def history(*events, header=None):
    """Build a history from events (process, type, micro-ops), with micro-ops written as "r x 1, w x 2" and "-" for null."""
    ops = []
    for process, type_, text in events:
        mops = [[f, k, None if v == "-" else int(v)] for f, k, v in (mop.split() for mop in text.split(", "))]
        ops.append(Op(len(ops), len(ops), process, type_, "txn", mops))
    return History(ops, header)


def together(*texts, outcomes=None):
    """Build a history of overlapping transactions, each in its own process."""
    kinds = outcomes or ["ok"] * len(texts)
    return history(*((i, "invoke", text) for i, text in enumerate(texts)), *((i, kinds[i], text) for i, text in enumerate(texts)))
