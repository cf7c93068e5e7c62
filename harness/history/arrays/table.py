"""The table: a large history of any operations as parallel arrays, read from JSON or EDN lines. The checkers share it.

Creating a million ops as Python objects takes ten seconds; parsing them into one array per field takes less than one. The text is split
into pieces at line ends (pieces.py), and one thread per piece parses its lines into its slice of the shared arrays (table_kernels.py).
Simple values are taken apart at once (shapes.py), and any others on request (nodes.py). The nemesis's lines are decoded by Python. `Op`
objects are built only on demand, from the original bytes.

Invariant: the arrays describe the same history that the general reader (the pure-Python reader of the format) would return, and entry i
describes the op with index i. Nothing is repaired or guessed: if a client's line is outside the kernel's grammar, there is no table
until reading.py has rewritten it.

    position  line                                         kind  process  shape  key      value
    0         process 3 invokes write {key: a, value: 5}   0     3        KEYED  "a"      5
    1         the nemesis starts a partition               3     -1       OTHER  MISSING  MISSING
    2         process 3 completes it ok                    1     3        KEYED  "a"      5
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from contextlib import suppress
from functools import cached_property, reduce
from itertools import accumulate
from operator import or_
from typing import Any, NamedTuple

import msgspec
import numpy as np
from numpy.typing import NDArray

from splitbrain.harness.compiled.parallel import run_in_threads
from splitbrain.harness.core.op import INFO, INVOKE, Op
from splitbrain.harness.history.arrays import field_kernels as fields
from splitbrain.harness.history.arrays import shapes
from splitbrain.harness.history.arrays import table_kernels as kernels
from splitbrain.harness.history.arrays.codes import NULL, OPAQUE, RECENT_SPANS, Strings, number_codes
from splitbrain.harness.history.arrays.decodable import decode_in_batches, decode_times
from splitbrain.harness.history.arrays.line_decoding import OURS, count_error_texts, decode_client_ops
from splitbrain.harness.history.arrays.line_order import DISAGREEING_FIELDS, decode_nemesis_lines
from splitbrain.harness.history.arrays.nodes import Nodes, parse_nodes
from splitbrain.harness.history.arrays.outline import KINDS, Mask, Outline
from splitbrain.harness.history.arrays.pieces import count_lines_per_piece, split_into_pieces
from splitbrain.harness.history.route import Declined
from splitbrain.harness.history.values import encode_canonically

Ints = NDArray[np.int64]
MAX_LINES = (1 << 31) - 1  # so that a position fits into 32 bits
MIN_CACHED_LINE_BYTES = 1 << 20  # longer lines, such as the read of a large set, are decoded only once
_COLUMN_TYPES = ("i1", "i8", "i8", "i2", "i2", "?", "i1", "i8", "i8", "i8", "i4", "i4")  # in the order of `parse_lines`


class Calls(NamedTuple):
    """The clients' calls in order of invocation: the positions of the invocation and the completion (-1 if pending), and its kind."""

    invoke: Ints
    done: Ints
    outcome: NDArray[np.int8]


class Table:
    """A history as parallel arrays with one entry per line.

    data                      the text of the file; `line` has the start of each line in it, and one more entry for the end
    kind, process, time, f, node, erred, names   as in `Outline`
    shape, key, value, second   the codes of simple values (shapes.py); `strings` has their strings, and those of `parse`
    stamp                     numbers that compare as the times of the clients' lines do (`time_at`)
    shapes, fs                the shapes and the op names that occur in the clients' lines
    odd                       the nemesis's ops by position, ascending
    errors                    (position, begin, end in `data`) of each client's error that is not null
    clock                     how the lines give order and time (see `detect_clock`)
    views, tokens             its views as registers, and in such a view the code of each token by its text (tokens.py)
    """

    def __init__(self, data: bytes, line_count: int, edn: bool) -> None:
        self.data, self.edn = data, edn
        self.line: Ints = np.empty(line_count + 1, np.int64)
        self._columns: list[Any] = [np.zeros(line_count, dtype) for dtype in _COLUMN_TYPES]
        self.kind, self.process, self.stamp, self.f, self.node, self.erred = self._columns[:6]
        self.shape, self.key, self.value, self.second, self._value_at, self._ext_at = self._columns[6:]
        self.strings = Strings()
        self.names: list[str] = []
        self.fs: tuple[str, ...] = ()
        self.shapes: frozenset[int] = frozenset()
        self.odd: dict[int, Op] = {}
        self.errors: Ints = np.empty((0, 3), np.int64)
        self.clock = OURS
        self.views: dict[str, Table] = {}
        self.tokens: dict[bytes, int] = {}
        self._fields = 0  # the bit set of the fields in the clients' lines
        self._is_literal = False  # whether the lines are exactly what `Op` decodes: nothing is inherited, and other fields are ignored
        self._heirs: Ints = np.empty(0, np.int64)  # the positions of the completions that have their invocation's value
        self._cache: dict[int, Op] = {}

    def __len__(self) -> int:
        return len(self.kind)

    @cached_property
    def time(self) -> Ints:
        """The times in ns."""
        time: Ints = decode_times(self) if fields.has_decimal_times(self._fields) else self.stamp
        return time

    @property
    def value_offsets(self) -> NDArray[np.int32]:
        """For each line that has a value, where that begins in the line."""
        offsets: NDArray[np.int32] = self._value_at
        return offsets

    @property
    def has_key_field(self) -> bool:
        """Whether the lines have their key in a field beside the value."""
        return bool(self._fields >> fields.KEY & 1)

    def encode(self, value: Any) -> int:
        """Return the code that a value has in the columns; OPAQUE if it has none."""
        code = self.strings.encode(value)
        return self.tokens.get(encode_canonically(value), OPAQUE) if code == OPAQUE and self.tokens else code

    def decode(self, code: int) -> Any:
        """Return the value of a scalar's or a token's code."""
        return msgspec.json.decode(self._token_texts[code - OPAQUE - 1]) if code > OPAQUE else self.strings.decode(code)

    @cached_property
    def _token_texts(self) -> list[bytes]:
        return list(self.tokens)

    @property
    def outline(self) -> Outline:
        """The ops without their values."""
        return Outline(self.kind, self.process, self.time, self.f, self.node, self.erred, self.names)

    def named(self, *fs: str) -> Mask:
        """Return the mask of the clients' lines whose f is one of these."""
        mask = np.zeros(len(self), np.bool_)
        for f in set(fs).intersection(self.fs):
            mask |= self.f == self.names.index(f)
        mask[list(self.odd)] = False
        return mask

    @cached_property
    def _pairing(self) -> tuple[NDArray[np.int32], bool]:
        return pair_calls(self.kind, self.process)

    @property
    def partner(self) -> NDArray[np.int32] | None:
        """For each line, the position of the other half of its call; -1 for the nemesis and for an op that is pending at the end.

        None if a process has two pending ops, or completes an op that it did not invoke.
        """
        partner, is_well_formed = self._pairing
        return partner if is_well_formed else None

    def calls(self) -> Calls | None:
        """Return the clients' calls, or None if they do not pair up. A pending op has the outcome info."""
        return self._calls

    @cached_property
    def _calls(self) -> Calls | None:
        if self.partner is None:
            return None
        invoke = np.flatnonzero((self.kind == KINDS[INVOKE]) & (self.process >= 0))
        done = self.partner[invoke].astype(np.int64)
        return Calls(invoke, done, np.where(done < 0, np.int8(KINDS[INFO]), self.kind[done]))

    def text(self, position: int) -> bytes:
        """Return the line at this position."""
        return self.data[self.line[position] : self.line[position + 1]]

    def ops(self, positions: Any) -> list[Op]:
        """Decode the ops at these positions."""
        positions = np.asarray(positions, np.int64)
        is_kept = (self.process[positions] < 0) | (self.line[positions + 1] - self.line[positions] >= MIN_CACHED_LINE_BYTES)
        if not is_kept.any():
            return self._decode(positions)
        others = iter(self._decode(positions[~is_kept]))
        return [self._get_kept(at) if kept else next(others) for at, kept in zip(positions.tolist(), is_kept.tolist(), strict=True)]

    def read_ext(self, position: int) -> Any:
        """Return the `ext` of an op, without keeping its value."""
        return (self.odd.get(position) or self._cache.get(position) or self._decode(np.array([position]))[0]).ext

    def _get_kept(self, position: int) -> Op:
        if position not in self.odd and position not in self._cache:
            (self._cache[position],) = self._decode(np.array([position]))
        return self.odd.get(position) or self._cache[position]

    def _decode(self, positions: Ints) -> list[Op]:
        ops = self._decode_lines(positions)
        if self._has_final or len(self._heirs):
            # As in the general reader (raw_ops.py), a completion inherits a missing value or `final?` from its invocation.
            partner, is_heir = self._pairing[0][positions], self._is_heir(positions)
            chosen = np.flatnonzero(is_heir | (self._has_final & (partner >= 0) & (partner < positions)))
            for number, invocation in zip(chosen.tolist(), self._decode_lines(partner[chosen].astype(np.int64)), strict=True):
                op = ops[number]
                op.value = invocation.value if is_heir[number] else op.value
                if op.ext is None and self._has_final:
                    op.ext = invocation.ext
        return ops

    def _is_heir(self, positions: Ints) -> Mask:
        mask: Mask = np.searchsorted(self._heirs, positions) < np.searchsorted(self._heirs, positions, side="right")
        return mask

    def _decode_lines(self, positions: Ints) -> list[Op]:
        data = self.data
        lines = [data[begin:end] for begin, end in zip(self.line[positions].tolist(), self.line[positions + 1].tolist(), strict=True)]
        return decode_client_ops(lines, positions.tolist(), edn=self.edn, clock=self.clock, is_literal=not self._is_rewritten)

    @property
    def _has_final(self) -> bool:
        """Whether a client's line has Jepsen's field `final?`, which goes into `ext`."""
        return not self._is_literal and bool(self._fields >> fields.FINAL & 1)

    @property
    def _is_rewritten(self) -> bool:
        """Whether an op's value or ext is not simply the JSON text of that field."""
        return self.edn or self.has_key_field or self._has_final

    def iter_ops(self, positions: Any) -> Iterator[Op]:
        """Yield the ops at these positions, decoding a batch at a time."""
        return decode_in_batches(self, positions)

    def excerpt(self, positions: Any) -> list[Op]:
        """Return the ops of the whole calls that have a line at one of these positions, in order."""
        positions = np.asarray(positions, np.int64)
        both = np.sort(np.concatenate((positions, self._pairing[0][positions])))
        return self.ops(both[(both >= 0) & (np.diff(both, prepend=-1) != 0)])

    def _find_sources(self, positions: Ints, field: str) -> Ints:
        """Return the lines that have the `value` or `ext` of the ops at these positions."""
        return (
            np.where(self._is_heir(positions), self._pairing[0][positions], positions)
            if field == "value" and len(self._heirs)
            else positions
        )

    def locate(self, positions: Ints, field: str) -> Ints:
        """Return where in `data` the `value` or `ext` of the ops at these positions begins, or -1 if it is absent."""
        positions = self._find_sources(positions, field)
        offset = (self._value_at if field == "value" else self._ext_at)[positions]
        return np.where(offset > 0, self.line[positions] + offset, -1)

    def parse(self, positions: Any, field: str = "value") -> Nodes:
        """Return the `value` or `ext` of the ops at these positions as nodes. The nemesis's are MISSING."""
        positions = np.asarray(positions, np.int64)
        is_client = self.process[positions] >= 0
        if self._is_rewritten:
            texts = [msgspec.json.encode(getattr(op, field)) for op in self.iter_ops(positions)]
            bounds = np.fromiter(accumulate((len(text) + 1 for text in texts), initial=0), np.int64)
            nodes = parse_nodes(b" ".join([*texts, b""]), np.where(is_client, bounds[:-1], -1), bounds[1:], self.strings, NULL)
        else:
            begins = self.locate(positions, field)
            nodes = parse_nodes(self.data, begins, self.line[self._find_sources(positions, field) + 1], self.strings, NULL)
        nodes.cells[~is_client] = 0
        return nodes

    def error_texts(self) -> Counter[tuple[str, str]]:
        """Count the clients' completions by (type, error text)."""
        return count_error_texts(self.data, self.errors, self.kind[self.errors[:, 0]], edn=self.edn)


def pair_calls(kind: NDArray[np.int8], process: Ints) -> tuple[NDArray[np.int32], bool]:
    """Return the position of the other half of each line's call or -1, and whether all invocations and completions alternate."""
    partner = np.empty(len(kind), np.int32)
    if process.max(initial=0) >= 4 * len(kind) + 1024:  # sparse numbers would make the kernel's table too large
        process = np.where(process < 0, -1, number_codes(process)[0])
    return partner, kernels.pair_lines(kind, process, np.full(int(process.max(initial=0)) + 1, -1, np.int32), partner)


class _Piece(NamedTuple):
    """What one thread parsed: its range of `lines`, its own numbering of `names`, and the bit sets of its clients' shapes and fields."""

    lines: slice
    names: list[str]
    fs: list[str]
    errors: Ints
    shapes: int
    fields: int


def read_table(data: bytes, begin: int, end: int | None = None, *, ours: bool = False) -> Table | None:
    """Return the table of the lines from `begin` to `end`, or None if they have none."""
    with suppress(Declined):
        return parse_table(data, begin, len(data) if end is None else end, ours=ours)
    return None


def parse_table(data: bytes, begin: int, end: int, *, ours: bool) -> Table:
    """Parse the lines from `begin` to `end`; raise Declined if any is unusual. This takes 2 ns per byte, and 50 to 70 bytes per line.

    `ours` means that the file has Splitbrain's header.
    """
    if begin >= end:
        raise Declined("it has no lines")
    bounds = split_into_pieces(data, begin, end)
    # Counting lines first tells each thread where its entries begin, so that all can write to the same arrays.
    first_lines = [0, *accumulate(count_lines_per_piece(data, bounds))]
    if first_lines[-1] > MAX_LINES:
        raise Declined("it has too many lines")
    table = Table(data, first_lines[-1], edn=data[begin : begin + 2] in (b"{:", b"#j"))
    table.line[first_lines] = bounds
    order = np.zeros(len(table))
    results = run_in_threads(lambda n: _parse_piece(table, slice(*first_lines[n : n + 2]), bounds[n + 1], order), len(bounds) - 1)
    pieces = [piece for piece in results if piece is not None and piece.fields]  # without fields: only the nemesis's lines
    table._fields = seen = reduce(or_, (piece.fields for piece in pieces), 0)
    # The pieces must agree on the fields that are in all lines or none.
    if None in results or not pieces or any((piece.fields ^ seen) & kernels.ALL_OR_NONE_FIELDS for piece in pieces):
        raise Declined(DISAGREEING_FIELDS)
    if ours and table.has_key_field:  # under our header, whether that field counts depends on all other lines
        raise Declined("it has both Splitbrain's header and a field named key")
    table.clock, table.odd = decode_nemesis_lines(data, table.line, table.kind, table.process, order, seen, edn=table.edn, ours=ours)
    if len({name for op in table.odd.values() for name in (op.f, str(op.node))}) > kernels.MAX_NAMES:
        raise Declined("the nemesis has too many names of operations and nodes")
    _join_pieces(table, pieces)
    table._is_literal = ours and table.clock == OURS
    if table._has_final and table._ext_at.any():  # a line's own `ext` would hide the `final?` that its completion inherits
        raise Declined("it has both of the fields ext and final?")
    if not table._is_literal:
        _inherit_values(table)
    return table


def _parse_piece(table: Table, lines: slice, end: int, order: NDArray[np.float64]) -> _Piece | None:
    errors, counts = np.empty((lines.stop - lines.start, 3), np.int64), np.zeros(kernels.FIELDS + 1, np.int64)
    starts, ends = np.zeros((2, kernels.MAX_NAMES), np.int64)
    is_f = np.zeros(kernels.MAX_NAMES, np.bool_)
    # The text ends with the piece but begins with the file, so that byte positions mean the same in all pieces.
    if not kernels.parse_lines(
        np.frombuffer(table.data, np.uint8)[:end],
        table.edn,
        lines.start,
        tuple(column[lines] for column in table._columns),
        table.line[lines.start : lines.stop + 1],
        errors,
        (np.full(4 * kernels.MAX_NAMES, -1, np.int64), starts, ends, is_f),
        order[lines],
        (np.zeros(kernels.SCRATCH_SIZE, np.int64), np.zeros(1), np.zeros(RECENT_SPANS, np.int64)),
        counts,
    ):
        return None
    names = [msgspec.json.decode(b'"%s"' % table.data[starts[n] : ends[n]]) for n in range(counts[kernels.NAMES])]
    fs = [name for name, is_op_name in zip(names, is_f, strict=False) if is_op_name]
    return _Piece(lines, names, fs, errors[: counts[kernels.ERRORS]], *counts[[kernels.SHAPES, kernels.FIELDS]].tolist())


def _join_pieces(table: Table, pieces: list[_Piece]) -> None:
    """Give the names and strings of all pieces one numbering, and enter the nemesis's ops."""
    numbers: dict[str, int] = {}
    for piece in pieces:
        renumbered = [numbers.setdefault(name, len(numbers)) for name in piece.names]
        for column in (table.f, table.node) if renumbered != list(range(len(renumbered))) else ():
            column[piece.lines] = np.array(renumbered, np.int16).take(column[piece.lines])
    for position, op in table.odd.items():
        names = op.f, "" if op.node is None else str(op.node)
        table.f[position], table.node[position] = (numbers.setdefault(name, len(numbers)) for name in names)
        table.stamp[position], table.erred[position] = op.time, op.error is not None
    table.names, table.fs = list(numbers), tuple(dict.fromkeys(f for piece in pieces for f in piece.fs))
    table.errors = np.concatenate([piece.errors for piece in pieces])
    table.shapes = frozenset(shape for shape in range(shapes.OTHER + 1) if any(piece.shapes >> shape & 1 for piece in pieces))
    text = np.frombuffer(table.data, np.uint8)
    for column in (table.key, table.value, *([table.second] if table.shapes & {shapes.NESTED, shapes.KEYED_PAIR} else [])):
        table.strings.intern(text, column)


def _inherit_values(table: Table) -> None:
    """Give each info completion whose value is null the value of its invocation, as the general reader does in other tools' files."""
    infos = np.flatnonzero(table.kind == KINDS[INFO])
    bare_shape = shapes.KEYED if table.has_key_field else shapes.ATOM
    heirs = infos[(table.shape[infos] == bare_shape) & (table.value[infos] == NULL)]
    if len(heirs):
        partner = table._pairing[0]
        table._heirs = heirs = heirs[partner[heirs] >= 0]
        for column in (table.shape, table.key, table.value, table.second):
            column[heirs] = column[partner[heirs]]
        table.shapes = frozenset(np.flatnonzero(np.bincount(table.shape[table.process >= 0])).tolist())
