"""A JSON array of ops, as elle-cli uses.

In many languages an array is easier to write than lines. Missing fields are filled in by raw_ops.py.
"""

from __future__ import annotations

import contextlib
import re
from pathlib import Path
from typing import Any

import msgspec

from splitbrain.harness.core.errors import HistoryError
from splitbrain.harness.core.util.memory import check_fits_as_objects
from splitbrain.harness.history.arrays.columns import MIN_COLUMN_BYTES
from splitbrain.harness.history.arrays.pieces import find_last_line
from splitbrain.harness.history.arrays.reading import read_translated, require_kernels
from splitbrain.harness.history.history import History
from splitbrain.harness.history.raw_ops import RawOp, convert_raw_ops, has_other_spellings, is_truncated_json, to_raw_op
from splitbrain.harness.history.route import Declined, attempt

_ARRAY = msgspec.json.Decoder(list[RawOp], strict=False)
_LAST_COMMA = re.compile(rb",\s*\]\s*\Z")
MAX_REPAIR_ATTEMPTS = 30  # closing braces, from the end, after which a truncated array is tentatively closed


def recognises(head: bytes) -> bool:
    """Return whether the file begins with an array whose first element is an object."""
    return re.match(rb"\s*\[\s*\{\s*\"", head) is not None


def read(path: Path, data: bytes) -> History:
    """Return the history. If the array is truncated, return its complete operations, with a note."""
    return read_large(path, data) or read_every_op(path, data)


def read_large(path: Path, data: bytes) -> History | None:
    """Return the history with columns, or None if it is small or an array reader does not accept it. `data` is bytes or a memory map."""
    with attempt():
        require_kernels(len(data), MIN_COLUMN_BYTES)
        from splitbrain.harness.history.arrays.json_values import IN_ARRAY, translate_objects

        opening, end = re.match(rb"[ \t\r\n]*\[", data), find_last_line(data)[1] - 1
        if opening is None or data[end : end + 1] != b"]":
            raise Declined("it is not a whole array")
        return read_translated(path, translate_objects(data, opening.end(), end, IN_ARRAY), "array")
    return None


def read_every_op(path: Path, data: bytes) -> History:
    """Return the history as objects, without columns."""
    check_fits_as_objects(path, data)
    if not has_other_spellings(data):
        with contextlib.suppress(msgspec.DecodeError, UnicodeDecodeError):
            return History(convert_raw_ops(path, _ARRAY.decode(data), 0))
    notes: list[str] = []
    data = _LAST_COMMA.sub(b"]", data)
    raws = []
    for number, item in enumerate(_decode_items(path, data, notes)):
        try:
            raws.append(to_raw_op(item))
        except msgspec.ValidationError as error:
            message = f"{path} is not a JSON array of operations: element {number}: {error}"
            raise HistoryError(message, way_out='each element is an object with "type", "f", "value", "process"') from error
    return History(convert_raw_ops(path, raws, 0), {}, notes)


def _decode_items(path: Path, data: bytes, notes: list[str]) -> list[Any]:
    try:
        items = msgspec.json.decode(data)
    except (msgspec.DecodeError, UnicodeDecodeError) as error:
        if repaired := _close_truncated_array(data):
            notes.append("the array is incomplete: everything after its last complete operation was dropped")
            return list(msgspec.json.decode(repaired))
        hint = "add a ] after its last operation" if "truncated" in str(error) else "fix the file, or select its format with --format"
        raise HistoryError(f"{path} is not a JSON array of operations: {error}", way_out=hint) from error
    if not isinstance(items, list):
        raise HistoryError(
            f"{path} is not a JSON array of operations: some elements are not operations", way_out="select its format with --format"
        )
    return items


def _close_truncated_array(data: bytes) -> bytes:
    """Return the array closed after its last complete element, or b"" if it is not truncated or has no such element."""
    if data.endswith(b"\n") or not is_truncated_json(data):
        return b""
    end = len(data)
    # A closing brace may belong to a nested object, so try each from the end until the closed array is valid JSON.
    for _ in range(MAX_REPAIR_ATTEMPTS):
        end = data.rfind(b"}", 0, end)
        if end < 0:
            return b""
        with contextlib.suppress(msgspec.DecodeError, UnicodeDecodeError):
            msgspec.json.decode(repaired := data[: end + 1] + b"]")
            return repaired
    return b""
