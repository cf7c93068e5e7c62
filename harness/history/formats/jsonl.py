"""JSON lines, one object per operation: Splitbrain's own (with a header line) or another tool's.

Runs write this format line by line, so that a killed run loses nothing; an incomplete last line is dropped with a note. Large files are
read as arrays if possible (arrays/reading.py).
"""

from __future__ import annotations

import json
import re
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import msgspec

from splitbrain.harness.core.errors import HistoryError
from splitbrain.harness.core.op import Op
from splitbrain.harness.core.util.memory import check_fits_as_objects
from splitbrain.harness.core.util.text_encoding import normalize_text
from splitbrain.harness.history.arrays.columns import MIN_COLUMN_BYTES
from splitbrain.harness.history.arrays.pieces import SAMPLE_BYTES, count_lines, find_last_line
from splitbrain.harness.history.arrays.reading import SMALL, read_arrays, read_translated, require_kernels
from splitbrain.harness.history.arrays.txn_columns import MIN_TXN_COLUMN_BYTES as LARGE_TXNS
from splitbrain.harness.history.history import History
from splitbrain.harness.history.limits import make_depth_error
from splitbrain.harness.history.raw_ops import (
    LOOSE_DECODER,
    STRICT_DECODER,
    RawOp,
    convert_raw_ops,
    has_extra_fields,
    has_other_spellings,
    is_truncated_json,
    needs_no_filling,
    parse_python_value,
    to_raw_op,
)
from splitbrain.harness.history.route import Declined, attempt

MIN_LONG_RUN_BYTES = 16_000_000  # a shorter run is checked in a second anyway
_OBJECT = json.JSONDecoder()
_BLANK = re.compile(rb"\s*")
_OPENS_ALONE = re.compile(rb"\s*\{[ \r]*\n")  # the first object spans several lines
_WRAPPER = re.compile(rb'\{[ \t\r\n]*"(?!type"|splitbrain")\w+" *:[ \t\r\n]*\[')  # {"history": [...]}
_WRAPPER_END = re.compile(rb"\}[ \t\r\n]*\][ \t\r\n]*\}\s*\Z")
_SEPARATOR = re.compile(r"[\s,]*")


def recognises(head: bytes) -> bool:
    """Return whether the file begins with an object whose first key is a quoted string."""
    return re.match(rb"\s*\{\s*(\"(?!@timestamp\")|')(?:[^\"'\\]*$|[^\"'\\]*\1\s*:|[^\"'\\]*\\)", head) is not None


def read(path: Path, data: bytes) -> History:
    """Return the history. If it is large and an array reader accepts all its lines, it has columns and its ops are decoded on demand."""
    return read_large(path, data) or _read_lines(path, data)


def read_every_op(path: Path, data: bytes) -> History:
    """Return the history as objects, without columns."""
    return _read_lines(path, data)


def read_large(path: Path, data: bytes) -> History | None:
    """Return the history with columns, or None if no array reader accepts it. `data` is bytes or a memory map."""
    with attempt():
        if len(data) < min(MIN_COLUMN_BYTES, LARGE_TXNS):
            raise Declined(SMALL)
        if (opening := _WRAPPER.match(data)) and (closing := _WRAPPER_END.search(data, max(opening.end(), len(data) - SAMPLE_BYTES))):
            require_kernels(len(data), MIN_COLUMN_BYTES)
            from splitbrain.harness.history.arrays.json_values import IN_ARRAY, translate_objects

            return read_translated(path, translate_objects(data, opening.end(), closing.start() + 1, IN_ARRAY), "array")
        if (is_printed := _OPENS_ALONE.match(data) is not None) or (b'"splitbrain"' not in data[:SAMPLE_BYTES] and _is_loose(data)):
            require_kernels(len(data), MIN_COLUMN_BYTES)
            from splitbrain.harness.history.arrays.json_values import ON_LINES, PRINTED, translate_objects

            return read_translated(path, translate_objects(data, 0, len(data), PRINTED if is_printed else ON_LINES), "objects")
        return _read_as_arrays(path, data)
    return None


def _is_loose(data: bytes) -> bool:
    """Return whether too many of the first lines have a tab, or a comma or blank line after them, to leave each to Python."""
    head = data[:SAMPLE_BYTES].replace(b"\r", b"")
    return 16 * sum(map(head.count, (b"\t", b",\n", b"\n\n"))) > head.count(b"\n")


def _read_as_arrays(path: Path, data: bytes) -> History:
    header: dict[str, Any] = {}
    begin = 0
    if b'"splitbrain"' in data[:40]:
        begin = data.find(b"\n") + 1
        try:
            header = msgspec.json.decode(data[:begin], type=dict[str, Any])
        except msgspec.DecodeError as error:
            raise Declined("its header is damaged") from error

    def read_all_ops() -> Sequence[Op]:
        return _read_lines(path, normalize_text(path, data[:])).ops

    last_line_start, end = find_last_line(data)
    # The last line is truncated if it has no newline, begins an object, and is not complete JSON.
    truncated = (
        data.find(b"\n", end) < 0
        and last_line_start > begin
        and data[last_line_start : last_line_start + 1] == b"{"
        and not _is_json(data[last_line_start:end].rstrip(b","))
    )
    # `ours` means that Splitbrain wrote the file, so no missing values are filled in. But `_read_lines` fills them in for any truncated
    # file, and both readers must agree.
    end, ours = last_line_start if truncated else end, bool(header) and not truncated
    history = read_arrays(data, begin, end, read_all_ops, header, MIN_COLUMN_BYTES, edn=False, ours=ours)
    if "run" in header:
        if len(data) >= MIN_LONG_RUN_BYTES and history.table is None:
            from splitbrain.harness.history.arrays.table import read_table

            history.table = read_table(data, begin, end, ours=ours)  # the checkers of a run's faults need its outline
        elif len(data) < MIN_LONG_RUN_BYTES and history.txns is None:
            history.ops = read_all_ops()  # once, instead of in each of a run's checkers
    if truncated:
        history.notes.append(f"the last line ({count_lines(data, 0)}) is incomplete and was dropped")
    return history


def _read_lines(path: Path, data: bytes) -> History:
    check_fits_as_objects(path, data)
    header: dict[str, Any] = {}
    notes: list[str] = []
    # Skip leading blank lines, but count them for error messages. `_BLANK` always matches, so the result is never None.
    lines_before = data.count(b"\n", 0, begin) if (begin := len(_BLANK.match(data)[0])) else 0  # type: ignore[index]
    data = data[begin:] if begin else data
    line_end = data.find(b"\n")
    first_line = data[: line_end if line_end >= 0 else len(data)]
    if b'"splitbrain"' in first_line[:40]:
        try:
            header = msgspec.json.decode(first_line, type=dict[str, Any])
        except msgspec.DecodeError as error:
            raise HistoryError(f"{path}, line 1: not a header: {error}", way_out="give a history file") from error
    body_start = len(first_line) + 1 if header else 0
    try:
        # Fast path for our own files, and others with the same fields. Slicing a memoryview copies nothing.
        ops: list[Op] = STRICT_DECODER.decode_lines(memoryview(data)[body_start:])
        if (header or not (has_extra_fields(data) or has_other_spellings(data))) and needs_no_filling(ops, bool(header)):
            return History(ops, header, notes)
    except (msgspec.DecodeError, UnicodeDecodeError, RecursionError):
        pass
    raws = _decode_lines(path, data[body_start:], lines_before + bool(header), bool(header), notes)
    return History(convert_raw_ops(path, raws, lines_before), header, notes)


def _decode_lines(path: Path, data: bytes, lines_before: int, ours: bool, notes: list[str]) -> list[RawOp]:
    """Decode line by line, in order to report which line is invalid. Only the last line may be incomplete.

    `lines_before` is the number of lines of the file before `data`. `ours` means that the file has Splitbrain's header.
    """
    lines = data.split(b"\n")
    raws = []
    last_index = max((i for i, line in enumerate(lines) if line.strip()), default=-1)
    first_line = next((line for line in lines if line.strip()), b"")
    # Python dicts, JSON with other spellings of the field names, or JSON with the standard ones.
    decode = (
        _decode_python
        if first_line.lstrip().startswith(b"{'")
        else _decode_any_spelling
        if has_other_spellings(data)
        else LOOSE_DECODER.decode
    )
    for i, line in enumerate(lines):
        line = line.rstrip(b" \t\r,")  # trailing commas of lines taken from an array
        if not line:
            continue
        try:
            raws.append(decode(line))
        except RecursionError as error:
            raise make_depth_error(f"{path}, line {i + 1 + lines_before}") from error
        except (msgspec.MsgspecError, ValueError, SyntaxError) as error:
            if i == last_index and (raws or ours) and not data.endswith(b"\n") and not _is_json(line):
                notes.append(f"the last line ({i + 1 + lines_before}) is incomplete and was dropped")
                break
            if not raws and not ours and (multiline := _decode_multiline(path, data, notes)):
                return multiline
            message = f"{path}, line {i + 1 + lines_before}: not an operation: {error}"
            hint = 'each line is a JSON object with "type", "f", "value", "process"; or name the format: --format edn'
            raise HistoryError(message, way_out=hint) from error
    return raws


def _decode_any_spelling(line: bytes) -> RawOp:
    return to_raw_op(msgspec.json.decode(line, type=dict[str, Any]))


def _decode_python(line: bytes) -> RawOp:
    return to_raw_op(msgspec.to_builtins(parse_python_value(line.decode().strip())))


def _unwrap_operations(item: Any) -> list[Any]:
    """Return the operations inside a wrapper such as {"history": [...]}, or else [item]."""
    lists = [value for value in item.values() if isinstance(value, list)] if isinstance(item, dict) and "type" not in item else []
    return lists[0] if len(lists) == 1 and lists[0] else [item]


def _decode_multiline(path: Path, data: bytes, notes: list[str]) -> list[RawOp]:
    """Decode objects that span several lines, as jq and editors write them. Return [] if the first is not an operation."""
    try:
        text, position, raws = data.decode(), 0, list[RawOp]()
    except UnicodeDecodeError:
        return []
    has_newlines = "\n" in text.strip()
    while (gap := _SEPARATOR.match(text, position)) is not None and (position := gap.end()) < len(text):
        if raws and has_newlines and "\n" not in gap[0]:
            return []  # two operations on one line: a newline is missing, so the file is probably damaged
        try:
            item, end = _OBJECT.raw_decode(text, position)
            raws += map(to_raw_op, _unwrap_operations(item))
        except (ValueError, msgspec.MsgspecError) as error:
            if not raws:
                return []
            line = text.count("\n", 0, position) + 1
            if isinstance(error, json.JSONDecodeError) and is_truncated_json(text[position:].encode()):
                notes.append(f"the last operation (line {line} on) is incomplete and was dropped")
                return raws
            hint = "fix that object, or remove it if it is not part of the history"
            raise HistoryError(f"{path}, line {line}: not an operation: {error}", way_out=hint) from error
        position = end
    return raws


def _is_json(line: bytes) -> bool:
    """Return whether a line is complete JSON, so that its error is not a truncation."""
    try:
        msgspec.json.decode(line)
    except RecursionError:  # it is to be refused, and not dropped
        return True
    except (msgspec.DecodeError, UnicodeDecodeError):
        return False
    return True
