"""A table saved by a spreadsheet or data frame: one operation per row, columns named like the fields of JSON lines.

People view, sort and trim histories in spreadsheets, and may have no other copy. The header is the first row with `type` and at least two
other field names; rows above it are ignored. csv_cells.py finds the value of each cell, and csv_columns.py compares them.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from functools import cached_property
from itertools import pairwise
from pathlib import Path
from typing import Any

import msgspec

from splitbrain.harness.core.errors import HistoryError
from splitbrain.harness.core.op import INVOKE, OK
from splitbrain.harness.core.util.text_encoding import check_utf8
from splitbrain.harness.history.arrays.pieces import SAMPLE_BYTES
from splitbrain.harness.history.arrays.reading import read_translated, require_kernels
from splitbrain.harness.history.formats.csv_cells import NULL_WORDS, IncompleteRowError, parse_cell, parse_message
from splitbrain.harness.history.formats.csv_columns import (
    AmbiguousCellError,
    find_text_cells,
    is_long,
    list_keywords,
    looks_rounded,
    reject_significant_spaces,
)
from splitbrain.harness.history.formats.csv_lists import CERTAIN_NULLS
from splitbrain.harness.history.formats.csv_numbers import (
    AmbiguousNumberError,
    Marks,
    choose_marks,
    is_formatted,
    list_shown_marks,
    remove_formatting,
)
from splitbrain.harness.history.history import History
from splitbrain.harness.history.raw_ops import (
    FIELD_NAMES,
    RawOp,
    begins_like_date,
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
_NUMBER_COLUMNS = ("index", "time", "process", "key", "value")
_DATA_COLUMNS = ("key", "value")
_MAX_LISTED_CELLS, _MAX_LISTED_CHARS = 12, 30  # of a row that an error message quotes
_COLUMNS_HINT = (
    "a history has a header with the columns process, type, f and value, a row for each request, and another for its answer; "
    "any other table needs a small reader: docs/guides/check-a-history.md#a-log-with-one-row-per-request"
)
_QUOTING_HINT = "put each cell that contains the delimiter in double quotes, or name every column in the header"
_NUMBER_HINT = "save the numbers without thousands separators, and with a decimal comma only if semicolons separate the cells"
_QUOTED_WORD = re.compile(r"""["']([^\s"']+)(?=["'])""")
_PLAIN_NUMBER = re.compile(r"\d{1,30}(\.\d+)?", re.ASCII)
_PLAIN_SECONDS = {mark: re.compile(rf"(0|[1-9]\d{{0,17}})([{mark}]\d+)?", re.ASCII) for mark in ".,"}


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
        return read_translated(path, _translate_rows(data, *_detect_dialect(path, data)), "CSV")
    return read_every_op(path, data)


def _detect_dialect(path: Path, data: bytes) -> tuple[int, str]:
    """Return (the index of the header line, the delimiter)."""
    head = data[: 1 << 16].decode(errors="replace")
    header = _find_header(head.split("\n"))
    if header is None:
        if cells := _find_first_row(head):
            raise _make_columns_error(path, cells)
        raise HistoryError(f"{path} has no row that names the columns of a history", way_out=_COLUMNS_HINT)
    return header


def _translate_rows(data: bytes, header_index: int, delimiter: str) -> Any:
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
    seconds_mark = _detect_seconds_mark(data, begin, names, delimiter)
    time_kind = {"": kernels.TIME, ".": kernels.POINT_SECONDS, ",": kernels.COMMA_SECONDS}[seconds_mark]
    kind_by_name |= {"index": kernels.INTEGER, "process": kernels.INTEGER, "time": time_kind, "key": kernels.KEY}
    labels = [f',"{name}":'.encode() if name in FIELD_NAMES else b"" for name in names]
    kinds = np.array([kind_by_name.get(name, kernels.IGNORED) for name in names], np.int64)
    columns, growth = (kinds, np.frombuffer(b"".join(labels), np.uint8), np.cumsum([0, *map(len, labels)])), max(map(len, labels)) // 2 + 3

    marks = dict.fromkeys(_NUMBER_COLUMNS, choose_marks(set(), set(), delimiter))
    forms_by_piece, keywords = [], set[str]()

    def translate_piece(pos: int, end: int, output: Output) -> None:
        text, cell = np.frombuffer(data, np.uint8)[:end], np.empty(end - pos, np.uint8)
        forms = np.zeros(len(names) + 1, np.int64)
        forms_by_piece.append(forms)
        while pos < end:
            pos, output.size = kernels.rewrite_csv_as_json(text, pos, ord(delimiter), columns, cell, forms, output.array, output.size)
            row, pos = _read_row(data, pos, end, delimiter) if pos < end else ([], end)
            if any(map(str.strip, row)):
                fields = _convert_row(names, row, marks, seconds_mark)
                _add_forms(forms, keywords, names, row, fields)
                if data[pos - 1 : pos] != b"\n" and (len(row) < len(names) or (type(fields.get("value")) is int and data[-1:].isdigit())):
                    raise Declined("its last row may be incomplete")
                output.append(encode_line(fields), growth * (end - pos))

    lines = translate_text(data, begin, len(data), re.compile(b"\n"), growth, translate_piece)
    _require_simple_forms(names, np.bitwise_or.reduce(forms_by_piece).tolist())
    if keywords and not keywords.isdisjoint(_QUOTED_WORD.findall(data.decode(errors="replace"))):
        raise Declined("some of its values are strings with the same letters as a keyword")
    return lines


def _detect_seconds_mark(data: bytes, pos: int, names: Sequence[str], delimiter: str) -> str:
    """Return the decimal mark of the times if the first rows from `pos` on show that they are seconds, and else "".

    Only the mark that is usual with the delimiter counts, since another one changes how the other columns are read.
    """
    times, sample_end = list[str](), min(pos + SAMPLE_BYTES, len(data))
    while pos < sample_end:
        row, pos = _read_row(data, pos, len(data), delimiter)
        times += [cell.strip() for name, cell in zip(names, row, strict=False) if name == "time"]
    (mark,) = choose_marks(set(), set(), delimiter)
    has_fraction = any(_PLAIN_SECONDS[mark].fullmatch(time) and time.partition(mark)[2].strip("0") for time in times)
    return mark if has_fraction and list_shown_marks(times) == {mark} else ""


def _add_forms(forms: Any, keywords: set[str], names: Sequence[str], row: Sequence[str], fields: Mapping[str, Any]) -> None:
    """Note the forms (csv_kernels.py) and the keywords of a row that the kernel left out."""
    from splitbrain.harness.history.arrays import csv_kernels as kernels

    if len(row) >= len(names):
        forms[-1] |= kernels.FULL_ROW if len(row) == len(names) else kernels.LONG_ROW
    if is_nemesis(fields.get("process")):
        return
    for column, (name, cell) in enumerate(zip(names, row, strict=False)):
        if name in _DATA_COLUMNS and cell.strip():
            if cell != cell.strip() == fields.get(name):
                raise Declined(f"its column {name} has text with spaces around it")
            forms[column] |= _find_form(cell.strip(), fields.get(name))
            keywords |= list_keywords(cell)


def _find_form(cell: str, value: Any) -> int:
    """Return the form (csv_kernels.py) of a cell that has this value."""
    from splitbrain.harness.history.arrays import csv_kernels as kernels

    if value == cell:
        return kernels.PLAIN_TEXT
    if value is None:
        return kernels.NULL_FORMS[cell] if cell in CERTAIN_NULLS else kernels.OTHER_NULL | kernels.ODD
    if isinstance(value, float):
        is_plain = _PLAIN_NUMBER.fullmatch(cell.removeprefix("-"))
        decimals = min(len(cell.partition(".")[2]), kernels.MAX_DECIMALS) if is_plain else 0
        return kernels.ODD | kernels.DECIMALS << decimals | (0 if repr(value) == cell else kernels.PADDED)
    if is_long(value):
        return kernels.ODD | (kernels.ROUNDED if looks_rounded(value) else kernels.UNROUNDED)
    return kernels.HAS_STRING if isinstance(value, list | dict) else kernels.ODD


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
        if (form & kernels.ANY_NULL).bit_count() > 1:
            raise Declined(f"its column {name} spells null in several ways")
        if form & kernels.ROUNDED and not form & kernels.UNROUNDED:
            raise Declined(f"the long numbers in its column {name} may be rounded")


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


def _convert_row(names: Sequence[str], row: Sequence[str], marks: Mapping[str, Marks], seconds_mark: str) -> dict[str, Any]:
    """Return the fields of a row that the kernel left out. `seconds_mark` is the result of `_detect_seconds_mark`."""
    if any(map(str.strip, row[len(names) :])):
        raise Declined("it has cells beyond the header")
    cells = {name: cell.strip() for name, cell in zip(names, row, strict=False) if name in FIELD_NAMES}
    seconds = cells.pop("time", "") if seconds_mark else ""
    if any(is_formatted(cell) for name, cell in cells.items() if name in _NUMBER_COLUMNS and not cell.isalnum()):
        raise Declined("its numbers are formatted")  # what their separators mean depends on all rows
    try:
        raw = _parse_row(cells, marks)
    except (ValueError, msgspec.ValidationError) as error:
        raise Declined("it has a row that is not an operation") from error
    if seconds:
        if not _PLAIN_SECONDS[seconds_mark].fullmatch(seconds):
            raise Declined("only some of its times are plain seconds")
        raw.time = float(seconds.replace(",", "."))
    elif isinstance(raw.time, str) and not begins_like_date(raw.time):
        if not _PLAIN_NUMBER.fullmatch(raw.time):
            raise Declined("its times are neither dates nor plain numbers")
        raw.time = float(raw.time) if "." in raw.time else int(raw.time)
    raw.process = int(raw.process) if re.fullmatch(r"\d{1,18}", raw.process or "", re.ASCII) else raw.process
    return list_fields(raw)


def read_every_op(path: Path, data: bytes) -> History:
    """Return the history as objects, without columns."""
    text = data.decode(errors="replace")
    table = _Table(path, data, *_detect_dialect(path, data))
    table.read_rows(text)
    raws = table.parse_rows()
    history = History([], {}, table.notes)
    for name in _DATA_COLUMNS:
        if texts := table.restore_texts(raws, name):
            history.note_interpretation(f"cells such as {max(texts):.40} were read as text, to fit the rest of the column {name}")
    drop_truncated_number(raws, text, history.notes)
    _mark_seconds(raws)
    history.ops = convert_raw_ops(path, raws, 0)
    return history


class _Table:
    """The rows of a file. Their cells are matched with the names in the header, so that none is dropped or shifted without a word.

    rows   the cells of the known columns by name, with any spaces around them
    lines  the line on which each row begins
    """

    def __init__(self, path: Path, data: bytes, header_index: int, delimiter: str) -> None:
        self.path, self.data, self.header_index, self.delimiter = path, data, header_index, delimiter
        self.names: list[str] = []
        self.known_columns: list[tuple[int, str]] = []
        self.rows: list[dict[str, str]] = []
        self.lines: list[int] = []
        self.notes: list[str] = []
        self.last_line = data.count(b"\n") + 1
        self.has_full_row = False
        self.shifted_line = 0  # the first row in which an unquoted number may have pushed an empty cell beyond the header

    def read_rows(self, text: str) -> None:
        """Split the text into the header and the rows. Raise HistoryError if a row does not fit the header."""
        import csv  # imported here, since this module is loaded for every EDN file
        import io

        csv.field_size_limit(1 << 30)
        rows, line = csv.reader(io.StringIO(text, newline=""), delimiter=self.delimiter, strict=True), 1
        try:
            for row in rows:
                if rows.line_num > self.header_index and any(map(str.strip, row)):
                    self._add_row(row, line, rows.line_num)
                line = rows.line_num + 1
        except csv.Error as error:
            self._drop_last_line(line, error, bool(self.rows))

    def parse_rows(self) -> list[RawOp]:
        """Return the operations, with the value that each cell has by itself. Raise HistoryError if a row is none."""
        marks, raws = self._find_decimal_marks(), list[RawOp]()
        try:
            for row in self.rows:
                raws.append(_parse_row({name: cell.strip() for name, cell in row.items()}, marks))
        except AmbiguousNumberError as error:
            raise HistoryError(f"{self.path}, line {self.lines[len(raws)]}: {error}", way_out=_NUMBER_HINT) from error
        except (IncompleteRowError, msgspec.ValidationError) as error:
            self._drop_last_line(self.lines[len(raws)], error, bool(raws))
            self.rows.pop()
        except ValueError as error:
            raise self._make_row_error(self.lines[len(raws)], error) from error
        return raws

    def restore_texts(self, raws: Sequence[RawOp], name: str) -> set[str]:
        """Give the operations their cells as text, where the rest of the column shows that they are no numbers or nulls. Return those."""
        if name not in self.names:
            return set()
        padded_cells = [row.get(name, "") for row in self.rows]
        cells = list(map(str.strip, padded_cells))
        nemeses = set(filter(is_nemesis, {raw.process for raw in raws}))
        types = {type_: _normalize_name(type_) for type_ in {raw.type for raw in raws}}
        values: dict[str, Any] = {}
        arguments, sent = list[tuple[str, str]](), list[str]()
        for raw, cell, padded in zip(raws, cells, padded_cells, strict=True):
            if not cell or raw.process in nemeses:
                continue
            type_ = types[raw.type]
            if type_ in (INVOKE, OK):  # other completions may have an error message instead
                value = getattr(raw, name)
                values[cell] = None if value is msgspec.UNSET else value
            if type_ == INVOKE:
                arguments.append((raw.f, cell))
                sent.append(padded)
        try:
            if cells != padded_cells:
                reject_significant_spaces(sent, values)
            texts = find_text_cells(values, Counter(arguments))
        except AmbiguousCellError as error:
            message = f"{self.path}, line {self.lines[cells.index(error.cell)]}: in the column {name}, {error}"
            raise HistoryError(message, way_out=error.hint) from error
        for raw, cell in zip(raws, cells, strict=True) if texts else ():
            if cell in texts:
                setattr(raw, name, cell)
        return texts

    def _find_decimal_marks(self) -> dict[str, Marks]:
        """Return what the separators mean in each column of numbers. Raise HistoryError if the times have both."""
        shown = {
            name: list_shown_marks(
                [row.get(name, "").strip() for row in self.rows], may_have_addresses=name in _DATA_COLUMNS and self.delimiter != ";"
            )
            for name in _NUMBER_COLUMNS
            if name in self.names
        }
        if len(shown.get("time", ())) > 1:
            raise HistoryError(f"{self.path}: some times have a decimal comma, and others a decimal point", way_out="write them all alike")
        shown_in_table = set().union(*shown.values())
        return {name: choose_marks(marks, shown_in_table, self.delimiter) for name, marks in shown.items()}

    def _drop_last_line(self, line: int, error: Exception, has_rows: bool) -> None:
        """Note that an invalid row was truncated, which only a last line without a newline can be. Otherwise raise HistoryError."""
        if line != self.last_line or not has_rows:
            raise self._make_row_error(line, error) from error
        self.notes.append(f"the last line ({line}) is incomplete and was dropped")

    def _make_row_error(self, line: int, error: Exception) -> HistoryError:
        return HistoryError(f"{self.path}, line {line}: not an operation: {error}", way_out="fix or remove that row")

    def _add_row(self, row: Sequence[str], line: int, end_line: int) -> None:
        if not self.names:
            self.names = list(map(_normalize_name, row))
            self.known_columns = [(column, name) for column, name in enumerate(self.names) if name in FIELD_NAMES]
        elif len(row) < len(self.names) and line == self.last_line:
            self._drop_last_line(line, IncompleteRowError("the row is truncated"), bool(self.rows))
        else:
            self.rows.append(self._select_cells(row, line, end_line))
            self.lines.append(line)

    def _select_cells(self, row: Sequence[str], line: int, end_line: int) -> dict[str, str]:
        self._check_width(row, line)
        cells: dict[str, str] = {}
        for column, name in self.known_columns:
            if column >= len(row):
                break
            cell = row[column]
            if cells.setdefault(name, cell) is not cell and cells[name].strip() != cell.strip():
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
    def _encoded_lines(self) -> list[bytes]:
        return self.data.splitlines()

    def _check_encoding(self, line: int, end_line: int) -> None:
        text = b"\n".join(self._encoded_lines[line - 1 : end_line])
        if text.decode(errors="replace").encode() != text:
            check_utf8(self.path, b"\n" * (line - 1) + text)


def _mark_seconds(raws: Sequence[RawOp]) -> None:
    """If any time has a fraction, give all a decimal point: that is how raw_ops.py recognises seconds. A spreadsheet writes 5.00 as 5."""
    timed = [(raw, raw.time) for raw in raws if isinstance(raw.time, str)]
    if any("." in time.rstrip("0").rstrip(".") for _, time in timed):
        for raw, time in timed:
            raw.time = f"{time}.0" if time.isdigit() else time


def _parse_row(cells: dict[str, Any], marks: Mapping[str, Marks]) -> RawOp:
    """Convert a row's cells into an operation. Raise ValueError or msgspec.ValidationError if it is invalid.

    `cells` maps column names to their texts, and is modified. `marks` has an entry for each column of numbers.
    """
    if not cells.get("type"):
        raise IncompleteRowError("it has no type")
    for name, cell in cells.items():
        if name in _NUMBER_COLUMNS and not cell.isalnum() and cell[-1:].isdigit():
            cells[name] = cell = remove_formatting(cell, marks[name])
        if name == "error":
            cells[name] = parse_message(cell)
        elif name not in _TEXT_COLUMNS:
            cells[name] = parse_cell(cell)
        elif not cell or (name not in ("type", "f") and cell.lower() in NULL_WORDS):
            cells[name] = None
    if isinstance(cells.get("index"), str) and re.fullmatch(r"\d+\.0+", cells["index"]):
        cells["index"] = cells["index"].partition(".")[0]
    if cells.get("key") is None:
        cells.pop("key", None)
    return msgspec.convert(cells, RawOp, strict=False)
