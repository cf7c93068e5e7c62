"""Chooses the array reader for a large text of JSON or EDN lines: the columns of transactions if it has those, and else the table.

It also gives arrays to what the general reader has read, so that the checkers are fast whatever the file was.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Any

import msgspec

from splitbrain.harness.compiled.policy import use_kernels
from splitbrain.harness.core.errors import HistoryError
from splitbrain.harness.core.op import Op
from splitbrain.harness.history.arrays.columns import LazyOps
from splitbrain.harness.history.arrays.line_order import UnusualLines
from splitbrain.harness.history.arrays.txn_columns import has_txns, parse_txn_columns
from splitbrain.harness.history.history import History
from splitbrain.harness.history.raw_ops import LOOSE_DECODER, convert_raw_ops, has_standard_names, list_fields, normalize_ops
from splitbrain.harness.history.route import Declined, attempt

MIN_OPS_TO_CONVERT = 30_000  # lines; for fewer, the checkers' plain paths are faster than loading the kernels
SMALL = "it is small"


def require_kernels(size: int, min_size: int) -> None:
    """Raise Declined unless a text of this size is worth loading the kernels, and they may be used."""
    if size < min_size:
        raise Declined(SMALL)
    if not use_kernels():
        raise Declined("the kernels are not compiled yet, or SPLITBRAIN_KERNELS is plain")


def read_arrays(
    data: bytes, begin: int, end: int, read_all_ops: Callable[[], Sequence[Op]], header: dict[str, Any], min_table_bytes: int,
    *, edn: bool, ours: bool,
) -> History:  # fmt: skip
    """Return the history of the lines from `begin` to `end` with arrays. Raise Declined if no array reader accepts them.

    Its ops are decoded on demand, all of them by `read_all_ops`. `ours` means that the file has Splitbrain's header.
    """
    is_transactional, may_rewrite = has_txns(data, begin), not edn and not header
    require_kernels(len(data), 0 if is_transactional else min_table_bytes)
    history = History([], header)
    history.route = "compiled code read the file"

    def parse(parser: Callable[..., Any]) -> Any:
        try:
            arrays = parser(data, begin, end, ours=ours)
        except UnusualLines as unusual:
            if not may_rewrite:
                raise
            lines = _rewrite_lines(data, begin, end, unusual.spans)
            arrays = parser(lines, 0, len(lines), ours=ours)
            history.route += ", and Python some unusual lines"
        history.ops = LazyOps(arrays, read_all_ops)
        return arrays

    if is_transactional:
        with attempt():
            history.txns = parse(partial(parse_txn_columns, edn=edn))
            return history
        require_kernels(len(data), min_table_bytes)
    from splitbrain.harness.history.arrays.table import parse_table

    history.table = parse(parse_table)
    return history


def read_translated(path: Path, lines: Any, syntax: str) -> History:
    """Return the history with arrays, from the JSON lines of a front end (front_end.py). Raise Declined if they have none."""
    history = read_arrays(
        lines, 0, len(lines), lambda: convert_raw_ops(path, LOOSE_DECODER.decode_lines(lines), 0), {}, 0, edn=False, ours=False
    )
    history.route = history.route.replace("read the file", f"translated the {syntax} to JSON lines and read those")
    return history


def _rewrite_lines(data: Any, begin: int, end: int, spans: Sequence[tuple[int, int]]) -> bytes:
    """Return data[begin:end] with these lines decoded as the general reader does, and encoded again in the kernels' grammar."""
    parts, view = list[Any](), memoryview(data)
    for start, stop in spans:
        parts.append(view[begin:start])
        begin = stop
        if not (line := data[start:stop].rstrip(b" \t\r\n,")):
            continue
        try:
            raw = LOOSE_DECODER.decode(line)
            normalize_ops(Path(), [raw], 0, no_processes=False)
            if not has_standard_names(msgspec.json.decode(line, type=dict[str, msgspec.Raw])):
                raise Declined("the names of its fields have other spellings")
        except (msgspec.MsgspecError, HistoryError, UnicodeDecodeError, RecursionError) as error:
            raise Declined("it has a line that is not an operation") from error
        parts.append(msgspec.json.encode(list_fields(raw)) + b"\n")
    return b"".join([*parts, view[begin:end]])


def add_arrays(history: History) -> None:
    """Give arrays to a large history of objects, if JSON holds its ops exactly. They must not be changed afterwards."""
    ops = history.ops
    if not isinstance(ops, list) or len(ops) < MIN_OPS_TO_CONVERT or history.by_sessions or history.table or history.txns:
        return
    with suppress(Declined, msgspec.MsgspecError, TypeError, ValueError, OverflowError, RecursionError):
        require_kernels(0, 0)
        lines = msgspec.json.Encoder().encode_lines(ops)
        for field in ("value", "error", "node", "ext"):
            values = [value for op in ops if type(value := getattr(op, field)) not in (int, str, type(None))]
            if msgspec.json.decode(msgspec.json.encode(values)) != values:  # bytes, tuples, infinity
                return
        large = read_arrays(lines, 0, len(lines), lambda: ops, history.header, 0, edn=False, ours=True)
        history.ops, history.table, history.txns = large.ops, large.table, large.txns
        vars(history).pop("columns", None)
