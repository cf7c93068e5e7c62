"""A table saved by a spreadsheet or data frame: one operation per row, columns named like the fields of JSON lines.

People view, sort and trim histories in spreadsheets, and may have no other copy. The header is the first row with `type` and at least two
other field names; rows above it are ignored. csv_cells.py finds the value of each cell.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from functools import cached_property
from itertools import pairwise
from pathlib import Path
from typing import Any

import msgspec

from splitbrain.harness.core.errors import HistoryError
from splitbrain.harness.core.op import INVOKE, OK
from splitbrain.harness.core.util.text_encoding import check_utf8
from splitbrain.harness.history.arrays.reading import read_translated, require_kernels
from splitbrain.harness.history.formats.csv_cells import CERTAIN_NULLS, NULL_WORDS, find_text_cells, parse_cell
from splitbrain.harness.history.history import History
from splitbrain.harness.history.raw_ops import (
    FIELD_NAMES,
    RawOp,
    convert_raw_ops,
    drop_truncated_number,
    is_nemesis,
    list_fields,
)
from splitbrain.harness.history.route import Declined, attempt

MIN_ARRAY_BYTES = 600_000  # for smaller files the general reader is faster than loading the kernels
_DELIMITERS = (",", ";", "\t")
_MAX_HEADER_ROW = 20  # maximum number of rows up to the header
_TEXT_COLUMNS = frozenset({"type", "time", "process", "index", "f", "node"})
_NUMBER_COLUMNS = frozenset({"index", "process", "key", "value"})
_DATA_COLUMNS = ("key", "value")
_MAX_LISTED_CELLS, _MAX_LISTED_CHARS = 12, 30  # of a row that an error message quotes
_COLUMNS_HINT = (
    "a history has a header with the columns process, type, f and value, a row for each request, and another for its answer; "
    "any other table needs a small reader: docs/guides/check-a-history.md#a-log-with-one-row-per-request"
)
_QUOTING_HINT = "put each cell that contains the delimiter in double quotes, or name every column in the header"
# Integers as a spreadsheet formats them, with thousands separators or a trailing ,00. Keyed by the table's decimal separator.
_FORMATTED_INTEGER = {
    ",": re.compile(r"(-?(?:\d+|[1-9]\d{0,2}(?:[. '\u00a0\u202f]\d{3})+))(?:,00?)?"),
    ".": re.compile(r"(-?(?:\d+|[1-9]\d{0,2}(?:[, '\u00a0\u202f]\d{3})+))(?:[.,]00?)?"),
}
_HAS_POINT = re.compile(r"(?:^|;)-?\d+\.(?:\d\d?|\d{4,})(?:;|\r?$)", re.MULTILINE)  # a cell whose point is certainly decimal
_COMMA_DECIMAL = re.compile(r"(\d+|\d{1,3}(\.\d{3})+)(,\d+)?", re.ASCII)  # 1234,5 or 1.234,5
_POINT_DECIMAL = re.compile(r"(\d+|[1-9]\d{0,2}(,\d{3})+)(\.\d+)?", re.ASCII)  # 1234.5 or 1,234.5
_THOUSANDS_SEPARATOR = re.compile("(?<=\\d)[ '\u00a0\u202f](?=\\d{3}(?!\\d))")  # other separators of thousands


def recognises(head: bytes) -> bool:
    """Return whether one of the first lines is a header."""
    return _find_header(head.decode(errors="replace").split("\n")) is not None


def _find_header(lines: Sequence[str]) -> tuple[int, str] | None:
    """Return (the index of the header line, its delimiter), or None if there is no header."""
    for number, line in enumerate(lines[:_MAX_HEADER_ROW]):
        for delimiter in _DELIMITERS:
            names = set(map(_normalize_name, line.split(delimiter)))
            if "type" in names and len(names & FIELD_NAMES) >= 3:
                return number, delimiter
    return None


def reject_other_table(path: Path, data: bytes) -> None:
    """Raise HistoryError if a file that has no header of a history is nevertheless a table, such as a log with one row per request."""
    if cells := _find_first_row(data[: 1 << 16].decode(errors="replace")):
        raise _make_columns_error(path, cells)


def _find_first_row(text: str) -> list[str]:
    """Return the first of two consecutive rows that have equally many cells, and at least three. Return [] if the text is no table."""
    import csv  # imported here, since this module is loaded for every EDN file

    lines = [line for line in text.splitlines(keepends=True) if line.strip()][:_MAX_HEADER_ROW]
    if any(line.lstrip().startswith(("{", "[", "(", "#jepsen")) for line in lines):  # EDN and JSON have commas too
        return []
    candidates = []
    for delimiter in _DELIMITERS:
        for number, (row, next_row) in enumerate(pairwise(csv.reader(lines, delimiter=delimiter))):
            cells = [cell.strip() for cell in row if cell.strip()]
            if len(row) == len(next_row) and len(cells) >= 3:
                candidates.append((number, cells))
    return min(candidates)[1] if candidates else []


def _make_columns_error(path: Path, cells: Sequence[str]) -> HistoryError:
    listed = ", ".join(cell[:_MAX_LISTED_CHARS] for cell in cells[:_MAX_LISTED_CELLS])
    if len(cells) > _MAX_LISTED_CELLS:
        listed += f" and {len(cells) - _MAX_LISTED_CELLS} more"
    return HistoryError(f"{path} is a table without the columns of a history: its first row has {listed}", way_out=_COLUMNS_HINT)


def _normalize_name(cell: str) -> str:
    return cell.strip().strip('"').strip().lstrip(":").lower()


def read(path: Path, data: bytes) -> History:
    """Return the history, with one operation per row. An incomplete last row is dropped with a note."""
    with attempt():
        require_kernels(len(data), MIN_ARRAY_BYTES)
        return read_translated(path, _translate_rows(data, *_detect_dialect(path, data.decode(errors="replace"))), "CSV")
    return read_every_op(path, data)


def _detect_dialect(path: Path, text: str) -> tuple[int, str, re.Pattern[str]]:
    """Return (the index of the header line, the delimiter, the pattern of formatted integers)."""
    header = _find_header(text[: 1 << 16].split("\n"))
    if header is None:
        if cells := _find_first_row(text[: 1 << 16]):
            raise _make_columns_error(path, cells)
        raise HistoryError(f"{path} has no row that names the columns of a history", way_out=_COLUMNS_HINT)
    # Semicolons between cells suggest a decimal comma, unless some cell clearly has a decimal point.
    return *header, _FORMATTED_INTEGER["," if header[1] == ";" and not _HAS_POINT.search(text) else "."]


def _translate_rows(data: bytes, header_index: int, delimiter: str, integer_pattern: re.Pattern[str]) -> Any:
    """Return the rows as JSON lines: the front end (arrays/front_end.py) for CSV."""
    import numpy as np

    from splitbrain.harness.history.arrays import csv_kernels as kernels
    from splitbrain.harness.history.arrays.front_end import Output, encode_line, translate_text

    row, begin = list[str](), 0
    while data.count(b"\n", 0, begin) <= header_index or not any(map(str.strip, row)):
        row, begin = _read_row(data, begin, len(data), delimiter)
    names = list(map(_normalize_name, row))
    if any(names.count(name) > 1 for name in FIELD_NAMES):
        raise Declined("two columns have the same name")
    kind_by_name = dict.fromkeys(FIELD_NAMES, kernels.VALUE) | dict.fromkeys(_TEXT_COLUMNS, kernels.TEXT)
    kind_by_name |= {"index": kernels.INTEGER, "process": kernels.INTEGER, "time": kernels.TIME, "key": kernels.KEY}
    labels = [f',"{name}":'.encode() if name in FIELD_NAMES else b"" for name in names]
    kinds = np.array([kind_by_name.get(name, kernels.IGNORED) for name in names], np.int64)
    columns, growth = (kinds, np.frombuffer(b"".join(labels), np.uint8), np.cumsum([0, *map(len, labels)])), max(map(len, labels)) // 2 + 3

    forms_by_piece = []

    def translate_piece(pos: int, end: int, output: Output) -> None:
        text, cell = np.frombuffer(data, np.uint8)[:end], np.empty(end - pos, np.uint8)
        forms = np.zeros(len(names) + 1, np.int64)
        forms_by_piece.append(forms)
        while pos < end:
            pos, output.size = kernels.rewrite_csv_as_json(text, pos, ord(delimiter), columns, cell, forms, output.array, output.size)
            row, pos = _read_row(data, pos, end, delimiter) if pos < end else ([], end)
            if any(map(str.strip, row)):
                fields = _convert_row(names, row, integer_pattern)
                _add_forms(forms, names, row, fields)
                if data[pos - 1 : pos] != b"\n" and (len(row) < len(names) or (type(fields.get("value")) is int and data[-1:].isdigit())):
                    raise Declined("its last row may be incomplete")
                output.append(encode_line(fields), growth * (end - pos))

    lines = translate_text(data, begin, len(data), re.compile(b"\n"), growth, translate_piece)
    _require_simple_forms(names, np.bitwise_or.reduce(forms_by_piece).tolist())
    return lines


def _add_forms(forms: Any, names: Sequence[str], row: Sequence[str], fields: Mapping[str, Any]) -> None:
    """Note the forms (csv_kernels.py) of a row that the kernel left out."""
    from splitbrain.harness.history.arrays import csv_kernels as kernels

    if len(row) >= len(names):
        forms[-1] |= kernels.FULL_ROW if len(row) == len(names) else kernels.LONG_ROW
    if is_nemesis(fields.get("process")):
        return
    for column, (name, cell) in enumerate(zip(names, row, strict=False)):
        if name not in _DATA_COLUMNS or (cell := cell.strip()) in CERTAIN_NULLS:
            continue
        value = fields.get(name)
        if isinstance(value, list | dict):
            forms[column] |= kernels.HAS_STRING
        elif isinstance(value, float):
            decimals = 0 if "e" in cell.lower() else min(len(cell.partition(".")[2]), kernels.MAX_DECIMALS)
            forms[column] |= kernels.ODD | kernels.DECIMALS << decimals | (0 if repr(value) == cell else kernels.PADDED)
        else:
            forms[column] |= kernels.PLAIN_TEXT if value == cell else kernels.ODD


def _require_simple_forms(names: Sequence[str], forms: Sequence[int]) -> None:
    """Raise Declined if the general reader, which compares rows with each other, might read some cell differently."""
    from splitbrain.harness.history.arrays import csv_kernels as kernels

    if forms[-1] == kernels.FULL_ROW | kernels.LONG_ROW:
        raise Declined("only some of its rows are longer than the header")
    for name, form in zip(names, forms, strict=False):
        if name not in _DATA_COLUMNS:
            continue
        may_be_text = form & kernels.ODD or (form & kernels.NUMBER and form & kernels.HAS_STRING)
        if form & kernels.PLAIN_TEXT and may_be_text:
            raise Declined(f"its column {name} mixes text with other values")
        if form & kernels.PADDED and (form // kernels.DECIMALS).bit_count() > 1:
            raise Declined(f"its column {name} spells fractions in several ways")


def _read_row(data: bytes, pos: int, end: int, delimiter: str) -> tuple[list[str], int]:
    """Return the cells of the row at `pos`, and the position after it."""
    import csv

    def iter_lines() -> Iterator[str]:
        nonlocal pos
        while pos < end:
            begin, pos = pos, data.find(b"\n", pos, end) + 1 or end
            yield data[begin:pos].decode()

    try:
        return next(csv.reader(iter_lines(), delimiter=delimiter, strict=True)), pos
    except (csv.Error, StopIteration, UnicodeDecodeError) as error:
        raise Declined("it has a row that is invalid or very long") from error


def _convert_row(names: Sequence[str], row: Sequence[str], integer_pattern: re.Pattern[str]) -> dict[str, Any]:
    """Return the fields of a row that the kernel left out."""
    if any(map(str.strip, row[len(names) :])):
        raise Declined("it has cells beyond the header")
    try:
        raw = _parse_row({name: cell.strip() for name, cell in zip(names, row, strict=False) if name in FIELD_NAMES}, integer_pattern)
    except (ValueError, msgspec.ValidationError) as error:
        raise Declined("it has a row that is not an operation") from error
    if isinstance(raw.time, str):
        if not re.fullmatch(r"\d{1,30}(\.\d+)?", raw.time, re.ASCII):  # what any other notation means depends on all rows
            raise Declined("its times are not plain numbers")
        raw.time = float(raw.time) if "." in raw.time else int(raw.time)
    raw.process = int(raw.process) if re.fullmatch(r"\d{1,18}", raw.process or "", re.ASCII) else raw.process
    return list_fields(raw)


def read_every_op(path: Path, data: bytes) -> History:
    """Return the history as objects, without columns."""
    text = data.decode(errors="replace")
    header_index, delimiter, integer_pattern = _detect_dialect(path, text)
    import csv  # imported here, since this module is loaded for every EDN file
    import io

    csv.field_size_limit(1 << 30)
    rows = csv.reader(io.StringIO(text, newline=""), delimiter=delimiter, strict=True)
    table: _Table | None = None
    raws: list[RawOp] = []
    data_cells: dict[str, list[str]] = {name: [] for name in _DATA_COLUMNS}
    notes: list[str] = []
    last_line, row_first_line = text.count("\n") + 1, 1
    try:
        for row in rows:
            if rows.line_num > header_index and any(map(str.strip, row)):
                if table is None:
                    table = _Table(path, data, list(map(_normalize_name, row)))
                elif len(row) < len(table.names) and row_first_line == last_line:
                    raise csv.Error("the row is truncated")
                else:
                    cells = table.select_cells(row, row_first_line, rows.line_num)
                    raws.append(_parse_row(dict(cells), integer_pattern))
                    for name, texts in data_cells.items():
                        texts.append(cells.get(name, ""))
            row_first_line = rows.line_num + 1
    except (csv.Error, ValueError, msgspec.ValidationError) as error:
        # Only a last line without a newline can be truncated. Any other invalid row is an error.
        if row_first_line != last_line or not raws:
            raise HistoryError(f"{path}, line {row_first_line}: not an operation: {error}", way_out="fix or remove that row") from error
        notes.append(f"the last line ({last_line}) is incomplete and was dropped")
    for name, texts in data_cells.items():
        _restore_texts(raws, name, texts, notes)
    drop_truncated_number(raws, text, notes)
    _normalize_times(path, raws, delimiter)
    return History(convert_raw_ops(path, raws, 0), {}, notes)


class _Table:
    """Matches the cells of each row with the names in the header, so that none is dropped or shifted without a word."""

    def __init__(self, path: Path, data: bytes, names: list[str]) -> None:
        self.path, self.data, self.names = path, data, names
        self.known_columns = [(column, name) for column, name in enumerate(names) if name in FIELD_NAMES]
        self.has_full_row = False
        self.shifted_line = 0  # the first row in which an unquoted number may have pushed an empty cell beyond the header

    def select_cells(self, row: Sequence[str], line: int, end_line: int) -> dict[str, str]:
        """Return the cells of the known columns by name. Raise HistoryError if the row does not fit the header."""
        self._check_width(row, line)
        cells: dict[str, str] = {}
        for column, name in self.known_columns:
            if column >= len(row):
                break
            cell = row[column].strip()
            if cells.setdefault(name, cell) != cell:
                raise HistoryError(f"{self.path}, line {line}: the two columns named {name} differ", way_out="rename or remove one of them")
            if "\ufffd" in cell and name != "error":  # elsewhere, a replaced byte could make two values equal
                self._check_encoding(line, end_line)
        return cells

    def _check_width(self, row: Sequence[str], line: int) -> None:
        self.has_full_row |= len(row) == len(self.names)
        if len(row) > len(self.names):
            if any(map(str.strip, row[len(self.names) :])):
                raise self._make_width_error(line)
            # Empty cells at the end are harmless, unless the row has them because 1,5 was split in two.
            after_data = (row[column + 1] for column, name in self.known_columns if name in _DATA_COLUMNS)
            if not self.shifted_line and any(map(str.strip, after_data)):
                self.shifted_line = line
        if self.shifted_line and self.has_full_row:
            raise self._make_width_error(self.shifted_line)

    def _make_width_error(self, line: int) -> HistoryError:
        message = f"{self.path}, line {line}: the row has more cells than the {len(self.names)} of the header"
        return HistoryError(message, way_out=_QUOTING_HINT)

    @cached_property
    def _lines(self) -> list[bytes]:
        return self.data.splitlines()

    def _check_encoding(self, line: int, end_line: int) -> None:
        text = b"\n".join(self._lines[line - 1 : end_line])
        if text.decode(errors="replace").encode() != text:
            check_utf8(self.path, b"\n" * (line - 1) + text)


def _restore_texts(raws: Sequence[RawOp], name: str, cells: Sequence[str], notes: list[str]) -> None:
    """Give the operations their cells as text, where the rest of the column shows that they are no numbers or nulls."""
    values: dict[str, Any] = {}
    arguments = set()
    for raw, cell in zip(raws, cells, strict=True):
        if not cell or is_nemesis(raw.process):
            continue
        type_ = _normalize_name(raw.type)
        if type_ in (INVOKE, OK):  # other completions may have an error message instead
            value = getattr(raw, name)
            values[cell] = None if value is msgspec.UNSET else value
        if type_ == INVOKE:
            arguments.add((raw.f, cell))
    if texts := find_text_cells(values, arguments):
        for raw, cell in zip(raws, cells, strict=True):
            if cell in texts:
                setattr(raw, name, cell)
        notes.append(f"cells such as {max(texts):.40} were read as text, to fit the rest of the column {name}")


def _normalize_times(path: Path, raws: Sequence[RawOp], delimiter: str) -> None:
    """Normalize numeric times, using the decimal separator that fits all of them. Raise HistoryError if that is ambiguous."""
    timed = [(raw, _THOUSANDS_SEPARATOR.sub("", raw.time)) for raw in raws if isinstance(raw.time, str)]
    fits_comma, fits_point = (all(pattern.fullmatch(time) for _, time in timed) for pattern in (_COMMA_DECIMAL, _POINT_DECIMAL))
    if fits_comma and fits_point:  # no separator, or always three digits after it
        ambiguous_time = next((time for _, time in timed if "," in time), "")
        if ambiguous_time and delimiter != ";":  # spreadsheets write semicolons because the comma is their decimal separator
            message = f"{path}: the comma in the time {ambiguous_time!r} may be a decimal comma or a thousands separator"
            raise HistoryError(message, way_out="write times with a decimal point and no thousands separators")
        fits_comma = bool(ambiguous_time)
    elif not fits_comma and not fits_point:
        return  # dates, or other notations
    texts = [time.replace(".", "").replace(",", ".") if fits_comma else time.replace(",", "") for _, time in timed]
    has_fraction = any("." in text.rstrip("0").rstrip(".") for text in texts)  # a spreadsheet writes 5.00 as 5
    # If any time has a fraction, give all a decimal point: that is how raw_ops.py recognises seconds.
    for (raw, _), text in zip(timed, texts, strict=True):
        raw.time = f"{text}.0" if has_fraction and "." not in text else text


def _parse_row(cells: dict[str, Any], integer_pattern: re.Pattern[str]) -> RawOp:
    """Convert a row's cells into an operation. Raise ValueError or msgspec.ValidationError if it is invalid.

    `cells` maps column names to their texts, and is modified.
    """
    if not cells.get("type"):
        raise ValueError("it has no type")
    for name, cell in cells.items():
        if name in _NUMBER_COLUMNS and not cell.isdigit() and (number := integer_pattern.fullmatch(cell)):
            cells[name] = cell = re.sub(r"[^-\d]", "", number[1])
        if name not in _TEXT_COLUMNS:
            cells[name] = parse_cell(cell)
        elif not cell or (name not in ("type", "f") and cell.lower() in NULL_WORDS):
            cells[name] = None
    if isinstance(cells.get("index"), str) and re.fullmatch(r"\d+\.0+", cells["index"]):
        cells["index"] = cells["index"].partition(".")[0]
    if cells.get("key") is None:
        cells.pop("key", None)
    return msgspec.convert(cells, RawOp, strict=False)
