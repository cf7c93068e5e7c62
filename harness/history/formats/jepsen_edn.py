"""EDN as Jepsen, Knossos and Elle write it: one map per line, or one vector of maps.

Most published histories are EDN. The fastest reader that accepts the file is used: arrays, directly or after translation to JSON
lines; then that translation decoded by msgspec; and last the full parser (edn.py).
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any

import msgspec

from splitbrain.harness.core.errors import HistoryError
from splitbrain.harness.core.op import Op
from splitbrain.harness.core.util.memory import check_fits_as_objects
from splitbrain.harness.core.util.text_encoding import normalize_text
from splitbrain.harness.history.arrays.columns import MIN_COLUMN_BYTES as LARGE_COLUMNS
from splitbrain.harness.history.arrays.edn_lines import read_edn_lines, translate_edn
from splitbrain.harness.history.arrays.line_decoding import RECORD_PREFIX, strip_record_tags
from splitbrain.harness.history.arrays.pieces import SAMPLE_BYTES, count_lines, find_last_line
from splitbrain.harness.history.arrays.reading import read_arrays, read_translated, require_kernels
from splitbrain.harness.history.arrays.txn_columns import MIN_TXN_COLUMN_BYTES, has_txns
from splitbrain.harness.history.history import History
from splitbrain.harness.history.jepsen.edn import EdnDepthError, EdnError, rewrite_as_json
from splitbrain.harness.history.jepsen.edn_fast import parse_edn_values
from splitbrain.harness.history.jepsen.keyword_strings import (
    VALUE_FIELDS,
    find_ambiguous_strings,
    is_client_op,
    list_strings,
    quote_strings,
    split_words,
)
from splitbrain.harness.history.limits import make_depth_error
from splitbrain.harness.history.raw_ops import (
    LOOSE_DECODER,
    STRICT_DECODER,
    convert_raw_ops,
    has_extra_fields,
    has_other_spellings,
    needs_no_filling,
    to_raw_op,
)
from splitbrain.harness.history.route import Declined, attempt

HEADER = b"; splitbrain "
NEWLINE = b"\n"
MAX_PYTHON_REWRITE_BYTES = 8_000_000  # below this, rewriting as JSON in Python is faster than loading the kernel
_TRUNCATED_NOTE = "the last line ({}) is incomplete and was dropped"
OP_START = re.compile(rb"\n[ \t]*[{#]")  # for operations that span several lines


def recognises(head: bytes) -> bool:
    """Accept any file: this format is tried last, and its reader reports the errors."""
    return True


def read(path: Path, data: bytes, arrays: bool = True) -> History:
    """Return the history. If it is large and an array reader accepts all its lines, it has columns and its ops are decoded on demand."""
    header: dict[str, Any] = {}
    if data.startswith(HEADER):  # our own comment that names the model, if the operations do not show it
        first_line, _, data = data.partition(NEWLINE)
        with suppress(msgspec.DecodeError):  # another comment
            header = msgspec.json.decode(first_line[len(HEADER) :], type=dict[str, Any])
    history = (read_large(path, data) if arrays else None) or _read_general(path, data)
    history.header |= header
    return history


def _read_general(path: Path, data: bytes) -> History:
    """Return the history as objects, dropping a truncated last line with a note."""
    if data.startswith(RECORD_PREFIX):
        data = strip_record_tags(data)
    end = _find_complete_end(data)
    history = _parse_ops(path, data[:end])
    if end < len(data):
        history.notes.append(_TRUNCATED_NOTE.format(data.count(NEWLINE) + 1))
    return history


def read_every_op(path: Path, data: bytes) -> History:
    """Return the history as objects, without columns."""
    return read(path, data, arrays=False)


def _find_complete_end(data: bytes) -> int:
    """Return the start of the last line if it is a truncated operation, else the length of the text."""
    start = data.rfind(NEWLINE) + 1
    # Consider only a last line that begins an operation and follows a complete one.
    if data[start : start + 1] not in (b"{", b"#") or not data[max(0, start - SAMPLE_BYTES) : start].rstrip().endswith(b"}"):
        return len(data)
    try:
        return len(data) if any(isinstance(value, dict) for value in parse_edn_values(data[start:])) else start
    except EdnError as error:
        # It is truncated if the unfinished form is the line's own map, which may come after a record's tag.
        return start if error.torn in (0, len(RECORD_PREFIX) - 1) else len(data)


def read_large(path: Path, data: bytes) -> History | None:
    """Return the history with columns, or None if it is small or an array reader does not accept it. `data` is bytes or a memory map."""
    if data[: len(HEADER)] == HEADER:
        return None

    def read_all_ops() -> Sequence[Op]:
        return _read_general(path, normalize_text(path, data[:])).ops

    with attempt():
        require_kernels(len(data), MIN_TXN_COLUMN_BYTES if has_txns(data, 0) else LARGE_COLUMNS)
        end, history = _find_complete_end(data), None
        # The array readers take the simplest lines as they are, which saves the translation.
        if data[:2] == b"{:" or data[: len(RECORD_PREFIX)] == RECORD_PREFIX:
            with suppress(Declined):
                history = read_arrays(data, 0, min(end, find_last_line(data)[1]), read_all_ops, {}, LARGE_COLUMNS, edn=True, ours=False)
        history = history or read_translated(path, translate_edn(data, end), "EDN")
        if end < len(data):
            history.notes.append(_TRUNCATED_NOTE.format(count_lines(data, 0)))
        return history
    return None


def _parse_ops(path: Path, data: bytes) -> History:
    """Parse all operations. Raise HistoryError, with the line or operation number, for an invalid one."""
    check_fits_as_objects(path, data)
    # Three ways, fastest first: rewrite as JSON in Python, rewrite as JSON with a kernel, or run the full parser.
    rewritten = rewrite_as_json(data) if data[:2] == b"{:" and len(data) < MAX_PYTHON_REWRITE_BYTES else None
    if rewritten is not None and not has_other_spellings(rewritten):
        try:
            ops: list[Op] = STRICT_DECODER.decode_lines(rewritten)
            if not has_extra_fields(rewritten) and needs_no_filling(ops, False):
                return History(ops)
        except (msgspec.DecodeError, UnicodeDecodeError, RecursionError):
            pass
        try:
            return History(convert_raw_ops(path, LOOSE_DECODER.decode_lines(rewritten), 0))
        except (msgspec.DecodeError, UnicodeDecodeError, RecursionError):
            pass  # not as simple as it looked: use the parser
    if len(data) >= MIN_TXN_COLUMN_BYTES and (raws := read_edn_lines(data)) is not None:
        return History(convert_raw_ops(path, raws, 0))
    notes: list[str] = []
    items = _parse_items(path, data, notes)
    # Some strings may equal keywords. Parse again to see which do, then with those quoted, and take only the keys and values from that.
    candidates = find_ambiguous_strings(list_strings(data), data)
    if candidates and (ambiguous := candidates & set.intersection(*split_words(_parse_items(path, quote_strings(data), [])))):
        for item, quoted_item in zip(items, _parse_items(path, quote_strings(data, ambiguous), []), strict=True):
            if is_client_op(item):
                item.update({name: quoted_item[name] for name in VALUE_FIELDS if name in quoted_item})
    raws = []
    for i, item in enumerate(items):
        if not isinstance(item, dict):
            message = f"{path}, operation {i}: {str(item)[:40]!r} is not an operation, and the file matches no other format"
            hint = "select one of `splitbrain list formats` with --format, or write a small reader for yours: docs/extending/index.md"
            raise HistoryError(message, way_out=hint)
        try:
            raws.append(to_raw_op(item))
        except msgspec.ValidationError as error:
            hint = "each operation is a map with :type, :f, :value, :process"
            raise HistoryError(f"{path}, operation {i}: {error}", way_out=hint) from error
    return History(convert_raw_ops(path, raws, 0), {}, notes)


def _parse_items(path: Path, data: bytes, notes: list[str]) -> list[Any]:
    """Return the top-level values, or the elements of a single vector. A truncated end is dropped with a note."""
    try:
        items = parse_edn_values(data)
    except EdnDepthError as error:
        raise make_depth_error(f"{path}, line {data.count(NEWLINE, 0, error.offset) + 1}") from error
    except EdnError as error:
        items, truncated_at = _parse_before_truncation(data, error.torn)
        if not items:
            line = data.count(NEWLINE, 0, error.offset) + 1
            hint = "a history is EDN maps, JSON objects, a CSV table or a Jepsen log; select the format with --format"
            raise HistoryError(f"{path}, line {line}: {error}", way_out=hint) from error
        notes.append(f"the last operation (line {data.count(NEWLINE, 0, truncated_at) + 1} on) is incomplete and was dropped")
    return items[0] if len(items) == 1 and isinstance(items[0], list) else items


def _parse_before_truncation(data: bytes, truncated_at: int) -> tuple[list[Any], int]:
    """Return (the values before the truncated operation, its start), or ([], 0) if the error is not a truncation.

    `truncated_at` is `EdnError.torn`: the start of the unfinished top-level form, or -1.
    """
    if truncated_at < 0:
        return [], 0
    # If all operations are in one vector, the unfinished form is that vector: cut it before its last operation and close it.
    in_vector = data[truncated_at : truncated_at + 1] == b"["
    last_op_start = max((match.end() - 1 for match in OP_START.finditer(data, truncated_at)), default=truncated_at)
    if (last_op_start != truncated_at and not in_vector) or data.find(NEWLINE, last_op_start) == len(
        data
    ) - 1:  # a complete line is invalid, not cut off
        return [], 0
    try:
        return parse_edn_values(data[:last_op_start] + (b"]" if in_vector else b"")), last_op_start
    except EdnError:
        return [], 0
