"""Reads a large history of objects (registers, queues, sets, ...) from JSON or EDN lines straight into arrays.

Creating a million ops as Python objects takes ten seconds; parsing them into one array per field (columns) takes less than one. The text is
split into pieces at line ends (pieces.py), and one thread per piece parses its lines into its slice of the shared arrays
(column_kernels.py). Each piece numbers its keys and operation names independently, so they are renumbered afterwards. The nemesis's lines
are decoded by Python and removed from the arrays. `Op` objects are built only on demand, from the original bytes.

Invariant: the arrays describe the same history that the general reader (the pure-Python reader of the format) would return. Nothing is
repaired or guessed here: if any line is "unusual", that is, outside the kernel's grammar, there are no columns and the general reader takes
the whole file.

A *position* counts all lines of the history; a *row* counts only the clients' lines. For example:

    position  line                                       row  kind  f  process  key  value  null
    0         process 3 invokes write {key: a, value: 5} 0    0     0  3        0    5      False
    1         the nemesis starts a partition             (kept apart in `Columns.odd`, under position 1)
    2         process 3 completes it ok                  1    1     0  3        0    5      False
    3         process 4 invokes read {key: b}            2    0     1  4        1    0      True
"""

from __future__ import annotations

import gc
import re
from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import cached_property, reduce
from itertools import accumulate, pairwise
from operator import or_
from types import MappingProxyType
from typing import TYPE_CHECKING, Any, NamedTuple, Protocol, overload

import msgspec

from splitbrain.harness.compiled.parallel import run_in_threads
from splitbrain.harness.core.op import Op
from splitbrain.harness.history.arrays.line_decoding import (
    NANOSECONDS,
    OURS,
    SECONDS,
    convert_nemesis_ops,
    count_error_texts,
    decode_client_ops,
    decode_nemesis_raws,
)
from splitbrain.harness.history.arrays.pieces import SAMPLE_BYTES, count_lines_per_piece, split_into_pieces

if TYPE_CHECKING:
    import numpy as np
    from numpy.typing import NDArray

_DECODER = msgspec.json.Decoder(Op)
MIN_COLUMN_BYTES = 1_800_000  # bytes; for smaller files the general reader is faster than loading the kernels
TYPES = ("invoke", "ok", "fail", "info")
STRING, NULL = 1 << 61, -(1 << 62)  # codes for values in transactions (txn_columns.py): string n is STRING + n; null is NULL
# Matches if the line has a field named index.
HAS_INDEX = re.compile(rb"""[^\n]{0,4000}?["':]index\b""")
# Matches a value that is a list of micro-ops, in JSON or EDN.
TXN_PATTERN = re.compile(rb""""value" *: *\[ *\[ *"(?:append|r|w)" *,|:value \[\[:(?:append|r|w) """)


class _Piece(NamedTuple):
    """What one thread parsed.

    lines           its range among all lines
    keys            (starts, ends) in the text of each distinct key, by the piece's own key numbers
    errors, fs      as in Columns
    shapes, fields  bit sets of the value shapes and of the fields that occurred in its clients' lines
    """

    lines: slice
    keys: tuple[NDArray[np.int64], NDArray[np.int64]]
    errors: NDArray[np.int64]
    fs: list[str]
    shapes: int
    fields: int


class Columns(NamedTuple):
    """A history as parallel arrays, with one row for each line of a client, in order.

    data     the text of the file
    kind     the op's type, as an index into TYPES
    f        the op's name, as an index into `fs`
    process  the client's number
    key      the number of the key; ops without a key share one number
    value    the integer value; 0 if it is not a number
    null     whether the value is `null`
    result   1 for true, 2 for false, 3 for [value, true], 4 for [value, false], else 0
    line     by position (so including the nemesis): where the line starts in `data`; one more entry for the end
    errors   (row, begin, end in `data`) of each error that is not null
    keys     the number of distinct keys
    fs       the distinct names of ops
    pairs    True if the values are [a, b], stored as key a and value b; whether a really is a key depends on the invocations
    edn      True if the lines are EDN
    clock    how the lines give order and time (see `detect_clock`)
    plain    True if the lines have our own fields: an index, a time in ns, and no key field outside the value
    odd      the nemesis's ops by position, ascending
    """

    data: bytes
    kind: NDArray[np.int8]
    f: NDArray[np.int8]
    process: NDArray[np.int64]
    key: NDArray[np.int64]
    value: NDArray[np.int64]
    null: NDArray[np.bool_]
    result: NDArray[np.int8]
    line: NDArray[np.int64]
    errors: NDArray[np.int64]
    keys: int
    fs: tuple[str, ...]
    pairs: bool
    edn: bool
    clock: str
    plain: bool
    odd: Mapping[int, Op] = MappingProxyType({})

    def ops(self, row_numbers: NDArray[np.int64]) -> list[Op]:
        """Decode the ops in these rows."""
        import numpy as np

        nemesis_positions = np.fromiter(self.odd, np.int64)
        # Rows to positions: the j-th nemesis line has nemesis_positions[j] - j rows before it. Searching these counts gives the number of
        # nemesis lines that precede each row.
        positions = row_numbers + np.searchsorted(nemesis_positions - np.arange(len(nemesis_positions)), row_numbers, side="right")
        lines = [self.data[begin:end] for begin, end in zip(self.line[positions].tolist(), self.line[positions + 1].tolist(), strict=True)]
        if self.plain and not self.edn:
            return list(map(_DECODER.decode, lines))
        return decode_client_ops(lines, positions.tolist(), edn=self.edn, clock=self.clock)

    def rows(self, positions: Any) -> NDArray[np.int64]:
        """Return the rows of the client ops at these positions."""
        import numpy as np

        # A row is its position minus the number of nemesis lines before it.
        rows: NDArray[np.int64] = np.asarray(positions, np.int64) - np.searchsorted(np.fromiter(self.odd, np.int64), positions)
        return rows

    def error_texts(self) -> Counter[tuple[str, str]]:
        """Count the completions by (type, error text)."""
        return count_error_texts(self.data, self.errors, (TYPES[kind] for kind in self.kind[self.errors[:, 0]].tolist()), edn=self.edn)

    def pair(self) -> NDArray[np.int64] | None:
        """Return, for each row, the row of its completion or invocation; -1 for an op still pending at the end.

        Return None if a process has two pending ops, completes an op that it did not invoke, or completes it on another key.
        """
        import numpy as np

        from splitbrain.harness.history.arrays.column_kernels import pair_rows

        count, max_process = len(self.kind), int(self.process.max(initial=0))
        # The kernel needs a table indexed by process, which sparse process numbers would make too large.
        if max_process >= 4 * count + 1024:
            return None
        partner = np.empty(count, np.int64)
        paired = pair_rows(self.kind, self.process, self.key, np.full(max_process + 1, -1, np.int64), partner)
        return partner if paired >= 0 else None


class ColumnsWithNemesis:
    """A view of columns that includes the nemesis's ops, and is indexed by position instead of row."""

    def __init__(self, columns: Columns) -> None:
        self.columns = columns

    @cached_property
    def kind(self) -> NDArray[np.int8]:
        """The type of each op, as an index into TYPES."""
        import numpy as np

        nemesis_ops = self.columns.odd
        return np.insert(self.columns.kind, self.columns.rows(list(nemesis_ops)), [TYPES.index(op.type) for op in nemesis_ops.values()])

    def ops(self, numbers: NDArray[np.int64]) -> list[Op]:
        """Decode the ops at these positions."""
        nemesis_ops, positions = self.columns.odd, numbers.tolist()
        client_ops = iter(self.columns.ops(self.columns.rows([position for position in positions if position not in nemesis_ops])))
        return [nemesis_ops[position] if position in nemesis_ops else next(client_ops) for position in positions]


class Decodable(Protocol):
    """Columns from which single ops can be decoded."""

    @property
    def kind(self) -> NDArray[np.int8]: ...

    def ops(self, numbers: NDArray[np.int64]) -> list[Op]: ...


class LazyOps(Sequence[Op]):
    """The ops of a history with columns. Indexing and slicing decode only those ops; iterating reads and caches all of them.

    `read` returns all ops, by running the general reader. Its result is cached in `all`.
    """

    def __init__(self, columns: Decodable, read: Callable[[], Sequence[Op]]) -> None:
        self.columns, self.read = columns, read
        self.all: Sequence[Op] | None = None

    def __len__(self) -> int:
        return len(self.columns.kind)

    def _read_all(self) -> Sequence[Op]:
        if self.all is None:
            gc_was_enabled = gc.isenabled()
            gc.disable()  # millions of new objects, none of them garbage: see read.py
            try:
                self.all = self.read()
            finally:
                if gc_was_enabled:
                    gc.freeze()
                    gc.enable()
        return self.all

    def __iter__(self) -> Iterator[Op]:
        return iter(self._read_all())

    @overload
    def __getitem__(self, at: int) -> Op: ...

    @overload
    def __getitem__(self, at: slice) -> Sequence[Op]: ...

    def __getitem__(self, at: int | slice) -> Op | Sequence[Op]:
        if self.all is None:
            import numpy as np

            if isinstance(at, slice):
                return self.columns.ops(np.arange(*at.indices(len(self))))
            return self.columns.ops(np.array([range(len(self))[at]]))[0]
        return self._read_all()[at]


def allocate_times(data: Any, begin: int, count: int) -> NDArray[np.float64]:
    """Allocate an array for the times of `count` lines, or an empty one if the first line has an index.

    Times are needed only without indexes, to check that the lines are in real-time order.
    """
    import numpy as np

    return np.empty(0 if HAS_INDEX.match(data, begin) is not None else count)


def detect_clock(fields: int, kind: NDArray[np.int8], process: NDArray[np.int64], time: NDArray[np.float64]) -> str | None:
    """Return the file's clock (how its lines give order and time), or None if the general reader must decide.

    OURS means an index and integer nanoseconds, as Splitbrain writes them. Otherwise the clock is SECONDS if some time has a fraction, and
    NANOSECONDS if none has. `fields` is the bit set of the fields in all lines (field_kernels.py).
    """
    import numpy as np

    from splitbrain.harness.history.arrays.field_kernels import FLOAT_TIME, FRACTION, INDEX, TIME, WHOLE_TIME, is_reversed

    has_time, has_integer_time = fields >> TIME & 1, fields >> WHOLE_TIME & 1
    # `& 3` tests both FLOAT_TIME and the next bit, FRACTION.
    if has_integer_time and fields >> FLOAT_TIME & 3:
        return None  # integer and decimal times are mixed
    # Without indexes, only the times can show that the lines are out of real-time order, so check that they agree with
    # it.
    if has_time and not fields >> INDEX & 1:
        if len(time) < len(kind):
            return None  # the times were not kept: "index" in the first line was part of a value
        process_count = int(process.max(initial=0)) + 1
        # `is_reversed` needs tables indexed by process, which sparse process numbers would make too large.
        if process_count > 4 * len(kind) + 1024 or is_reversed(
            kind, process, time, np.full(process_count, -1, np.int64), np.empty(process_count, np.int64)
        ):
            return None
    if has_integer_time and fields >> INDEX & 1:
        return OURS
    return SECONDS if fields >> FRACTION & 1 else NANOSECONDS


def decode_nemesis_lines(
    data: bytes, line: NDArray[np.int64], kind: NDArray[np.int8], process: NDArray[np.int64], time: NDArray[np.float64], fields: int,
    *, edn: bool, ours: bool,
) -> tuple[str, dict[int, Op]] | None:  # fmt: skip
    """Decode the lines that the kernel skipped (process -1), and fill in their `kind`.

    Return (the clock of all lines, the nemesis's ops by position). Return None if such a line is not the nemesis's, or gives order and time
    differently from the clients' lines, whose field bits are `fields`.
    """
    from splitbrain.harness.history.arrays.field_kernels import FLOAT_TIME, FRACTION, INDEX, TIME, WHOLE_TIME

    positions = (process < 0).nonzero()[0].tolist()
    raws = decode_nemesis_raws((data[line[position] : line[position + 1]] for position in positions), edn=edn, ours=ours)
    if raws is None:
        return None
    # The order check needs process numbers, so each nemesis process gets one above those of the clients.
    order_process, nemesis_numbers = process.copy() if raws and len(time) else process, dict[str, int]()
    first_nemesis_number = int(process.max()) + 1 if order_process is not process else 0
    for position, raw in zip(positions, raws, strict=True):
        # The line must have an index and a time exactly if the clients' lines do.
        if raw.index != (position if fields >> INDEX & 1 else None) or (raw.time is None) == bool(fields >> TIME & 1):
            return None
        kind[position] = TYPES.index(raw.type)
        if isinstance(raw.time, int | float):
            if not abs(raw.time) < 1e18:
                return None
            # Record the form of this time, as the kernel does for the clients' lines.
            fields |= 1 << (WHOLE_TIME if isinstance(raw.time, int) else FRACTION if raw.time % 1 else FLOAT_TIME)
            if len(time):  # their times must fit the order of the lines, too
                time[position], order_process[position] = (
                    raw.time,
                    nemesis_numbers.setdefault(raw.process, first_nemesis_number + len(nemesis_numbers)),
                )
    clock = detect_clock(fields, kind, order_process, time)
    ops = None if clock is None else convert_nemesis_ops(raws, positions, ours=ours, clock=clock)
    return None if clock is None or ops is None else (clock, ops)


def read_columns(data: bytes, begin: int, end: int | None = None, *, ours: bool = False) -> Columns | None:
    """Parse the lines from `begin` to `end` into columns; return None if any is unusual. This takes 2 ns per byte.

    `ours` means that the file has Splitbrain's header.
    """
    end = len(data) if end is None else end
    # Transactions have their own reader, txn_columns.py.
    if begin >= end or TXN_PATTERN.search(data, begin, begin + SAMPLE_BYTES) is not None:
        return None
    import numpy as np

    try:
        from splitbrain.harness.compiled.kernels import announce_compilation
        from splitbrain.harness.history.arrays.column_kernels import (
            ALL_OR_NONE_FIELDS,
            ERRORS,
            FIELDS,
            FS,
            KEYED,
            MAX_OP_NAMES,
            PAIR,
            PLAIN,
            SHAPES,
            parse_object_lines,
        )
        from splitbrain.harness.history.arrays.field_kernels import KEY
    except RuntimeError:  # no writable folder for compiled code
        return None
    announce_compilation(parse_object_lines, "reading a large history of objects")
    bounds, edn = split_into_pieces(data, begin, end), data[begin : begin + 2] in (b"{:", b"#j")
    # Counting lines first tells each thread where its rows begin, so that all can write to the same arrays.
    first_lines = [0, *accumulate(count_lines_per_piece(data, bounds))]
    line_count = first_lines[-1]
    kind, f, result = np.empty(line_count, np.int8), np.empty(line_count, np.int8), np.empty(line_count, np.int8)
    process, key, value = np.empty(line_count, np.int64), np.empty(line_count, np.int64), np.empty(line_count, np.int64)
    null, line, time = np.empty(line_count, np.bool_), np.empty(line_count + 1, np.int64), allocate_times(data, begin, line_count)

    line[first_lines] = bounds

    def parse_piece(number: int) -> _Piece | None:
        line_range = slice(first_lines[number], first_lines[number + 1])
        errors, name_spans = np.empty((line_range.stop - line_range.start, 3), np.int64), np.zeros((MAX_OP_NAMES, 2), np.int64)
        rows, counts = tuple(column[line_range] for column in (kind, f, process, key, value, null, result)), np.zeros(FIELDS + 1, np.int64)
        # The text ends with the piece but begins with the file, so that byte positions mean the same in all pieces.
        text, line_start = np.frombuffer(data, np.uint8)[: bounds[number + 1]], line[line_range.start : line_range.stop + 1]
        in_grammar, *key_spans = parse_object_lines(
            text, edn, line_range.start, rows, line_start, errors, name_spans, time[line_range], counts
        )
        f_names = [data[a:b].decode() for a, b in name_spans[: counts[FS]].tolist()]
        return (
            _Piece(line_range, (key_spans[0], key_spans[1]), errors[: counts[ERRORS]], f_names, *counts[[SHAPES, FIELDS]].tolist())
            if in_grammar
            else None
        )

    results = run_in_threads(parse_piece, len(bounds) - 1)
    pieces = [piece for piece in results if piece is not None and piece.fields]  # without fields: only the nemesis's lines
    shape, fields = reduce(or_, (piece.shapes for piece in pieces), 0), reduce(or_, (piece.fields for piece in pieces), 0)
    # All values must have one shape, and the pieces must agree on the fields that are in all lines or none.
    if None in results or shape not in (PLAIN, KEYED, PAIR) or any((piece.fields ^ fields) & ALL_OR_NONE_FIELDS for piece in pieces):
        return None
    if (decoded := decode_nemesis_lines(data, line, kind, process, time, fields, edn=edn, ours=ours)) is None:
        return None
    clock, nemesis_ops = decoded
    key_count, f_names = _renumber(data, pieces, key, f)
    plain, errors = clock == OURS and not fields >> KEY & 1, np.concatenate([piece.errors for piece in pieces])
    # So far everything is indexed by position. Drop the nemesis's lines to get rows.
    errors[:, 0] -= np.searchsorted(np.fromiter(nemesis_ops, np.int64), errors[:, 0])
    rows = _remove_rows(list(nemesis_ops), [kind, f, process, key, value, null, result])
    return Columns(data, *rows, line, errors, key_count, f_names, shape == PAIR, edn, clock, plain, nemesis_ops)  # type: ignore[call-arg]


def _remove_rows(positions: Sequence[int], columns: list[Any]) -> list[Any]:
    """Remove the entries at these ascending positions from each column, in place, and return the shortened columns."""
    # Shift each run between two removed entries left by the number removed so far.
    for removed_count, (position, end) in enumerate(pairwise([*positions, len(columns[0])]), 1):
        for column in columns if end > position + 1 else ():
            column[position + 1 - removed_count : end - removed_count] = column[position + 1 : end]
    return [column[: len(column) - len(positions)] for column in columns]


def _renumber(data: bytes, pieces: Sequence[_Piece], key: NDArray[np.int64], f: NDArray[np.int8]) -> tuple[int, tuple[str, ...]]:
    """Replace each piece's own numbers for keys and op names by global ones. Return (the number of keys, the op names)."""
    import numpy as np

    from splitbrain.harness.history.arrays.scan import merge_interned_texts

    # The first piece keeps its numbers. Each later piece appends its new names and keys, and its rows are then
    # translated.
    f_names, key_spans = list(pieces[0].fs), pieces[0].keys
    for piece in pieces[1:]:
        f_names += [name for name in piece.fs if name not in f_names]
        *joined, global_key_number = merge_interned_texts(np.frombuffer(data, np.uint8), *key_spans, *piece.keys)
        key_spans = (joined[0], joined[1])
        key[piece.lines] = global_key_number[key[piece.lines]]
        f[piece.lines] = np.array([f_names.index(name) for name in piece.fs], np.int8)[f[piece.lines]]
    return len(key_spans[0]), tuple(f_names)
