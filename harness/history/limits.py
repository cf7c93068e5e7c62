"""The limits on a history's nesting and numbers, which are the same in all formats."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

from splitbrain.harness.core.errors import HistoryError
from splitbrain.harness.core.op import Op
from splitbrain.harness.core.util.nesting import reaches_depth

MAX_DEPTH = 200  # of an operation, which is the first level itself
MAX_DIGITS = 400
TOO_DEEP = f"nested deeper than {MAX_DEPTH} levels"
OPS_AT_ONCE = 500


def make_depth_error(place: str) -> HistoryError:
    """Return the error for a file, line or operation that exceeds MAX_DEPTH."""
    return HistoryError(f"{place} is {TOO_DEEP}, the limit for a history", way_out="record such a value as its hash, or as a flat list")


def check_depth(path: Path, ops: Sequence[Op]) -> None:
    """Raise HistoryError if one of the operations is too deep."""
    for start in range(0, len(ops), OPS_AT_ONCE):
        if _has_deep_op(some := ops[start : start + OPS_AT_ONCE]):
            raise make_depth_error(f"{path}, operation {next(op.index for op in some if _has_deep_op([op]))}")


def _has_deep_op(ops: Sequence[Op]) -> bool:
    others = [(op.error, op.node, op.ext) for op in ops if not (op.error is op.ext is None and type(op.node) in (str, type(None)))]
    return reaches_depth([op.value for op in ops], MAX_DEPTH) or reaches_depth(others, MAX_DEPTH + 1)
