"""Columns of a large history of objects (registers, queues, sets, ..), straight from the bytes of its lines, JSON or EDN.

Why it exists  creating a million ops as Python objects takes ten seconds; as arrays they take less than one.
Relies on      the grammar of kernels.py. The nemesis's lines are decoded one by one; a file with any other line gets no columns and goes
               to the general reader. So nothing is repaired or guessed here.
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

from splitbrain.harness.compiled.threads import side_by_side
from splitbrain.harness.history.lines import NANOSECONDS, OURS, SECONDS, client_ops, error_texts, nemesis_ops, nemesis_raws
from splitbrain.harness.history.pieces import WINDOW, lines_of, pieces
from splitbrain.harness.op import Op

if TYPE_CHECKING:
    import numpy as np
    from numpy.typing import NDArray

_DECODER = msgspec.json.Decoder(Op)
LARGE = 1_800_000  # bytes; for smaller files the general reader is faster than loading the kernels
TYPES = ("invoke", "ok", "fail", "info")
STRING, NULL = 1 << 61, -(1 << 62)  # encoding of values in transactions: integers as they are, strings as STRING + number
INDEXED = re.compile(rb"""[^\n]{0,4000}?["':]index\b""")
TXN = re.compile(rb""""value" *: *\[ *\[ *"(?:append|r|w)" *,|:value \[\[:(?:append|r|w) """)


class _Piece(NamedTuple):
    """Lines that one thread read: their place, the texts of their keys, errors, names of f; shapes and fields as `parse` gives them."""

    lines: slice
    keys: tuple[NDArray[np.int64], NDArray[np.int64]]
    errors: NDArray[np.int64]
    fs: list[str]
    shapes: int
    fields: int


class Columns(NamedTuple):
    """One entry, or row, for each line of a client, in order.

    kind     number in TYPES; f: number in `fs`; process
    key      number of the key; ops without a key share a number
    value    0 if it is not a number; null: whether it is `null`
    result   1 for true, 2 for false, 3 for [value, true], 4 for [value, false], else 0
    line     start of each line in `data`, the nemesis's too; one more entry for the end
    errors   (row, begin, end in `data`) of each error that is not null
    keys     number of keys
    fs       the names of f
    pairs    True if the values are [a, b]; whether a is a key depends on the requests
    edn      True if the lines are EDN
    clock    how the lines tell the time (clock_of)
    plain    True if ours look the same: an index, a time in ns, and no key beside the value
    odd      the nemesis's ops by their positions in the history, ascending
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

    def ops(self, numbers: NDArray[np.int64]) -> list[Op]:
        """The ops of these rows."""
        import numpy as np

        odd = np.fromiter(self.odd, np.int64)
        places = numbers + np.searchsorted(odd - np.arange(len(odd)), numbers, side="right")
        lines = [self.data[begin:end] for begin, end in zip(self.line[places].tolist(), self.line[places + 1].tolist(), strict=True)]
        if self.plain and not self.edn:
            return list(map(_DECODER.decode, lines))
        return client_ops(lines, places.tolist(), edn=self.edn, clock=self.clock)

    def rows(self, places: Any) -> NDArray[np.int64]:
        """The rows of the clients' ops at these positions of the history."""
        import numpy as np

        rows: NDArray[np.int64] = np.asarray(places, np.int64) - np.searchsorted(np.fromiter(self.odd, np.int64), places)
        return rows

    def error_texts(self) -> Counter[tuple[str, str]]:
        """(type, the error as text) of completions -> count."""
        return error_texts(self.data, self.errors, (TYPES[kind] for kind in self.kind[self.errors[:, 0]].tolist()), edn=self.edn)

    def pair(self) -> NDArray[np.int64] | None:
        """For each invocation the position of its completion and vice versa, -1 for an op still pending at the end.

        None if a process has two pending ops, completes an op without invocation, or completes it on another key.
        """
        import numpy as np

        from splitbrain.harness.history.kernels import match

        count, most = len(self.kind), int(self.process.max(initial=0))
        if most >= 4 * count + 1024:
            return None
        partner = np.empty(count, np.int64)
        paired = match(self.kind, self.process, self.key, np.full(most + 1, -1, np.int64), partner)
        return partner if paired >= 0 else None


class AllLines:
    """The ops of columns together with the nemesis's, by their positions in the history."""

    def __init__(self, columns: Columns) -> None:
        self.columns = columns

    @cached_property
    def kind(self) -> NDArray[np.int8]:
        """Of each op its number in TYPES."""
        import numpy as np

        odd = self.columns.odd
        return np.insert(self.columns.kind, self.columns.rows(list(odd)), [TYPES.index(op.type) for op in odd.values()])

    def ops(self, numbers: NDArray[np.int64]) -> list[Op]:
        """The ops at these positions."""
        odd, places = self.columns.odd, numbers.tolist()
        of_clients = iter(self.columns.ops(self.columns.rows([at for at in places if at not in odd])))
        return [odd[at] if at in odd else next(of_clients) for at in places]


class Decodable(Protocol):
    """Columns from which single ops can be decoded."""

    @property
    def kind(self) -> NDArray[np.int8]: ...

    def ops(self, numbers: NDArray[np.int64]) -> list[Op]: ...


class LazyOps(Sequence[Op]):
    """The ops of a history with columns: single ops and slices are decoded on demand, all of them on iteration."""

    def __init__(self, columns: Decodable, read: Callable[[], Sequence[Op]]) -> None:
        self.columns, self.read = columns, read
        self.all: Sequence[Op] | None = None

    def __len__(self) -> int:
        return len(self.columns.kind)

    def _whole(self) -> Sequence[Op]:
        if self.all is None:
            collecting = gc.isenabled()
            gc.disable()  # millions of new objects, none of them garbage: see read.py
            try:
                self.all = self.read()
            finally:
                if collecting:
                    gc.freeze()
                    gc.enable()
        return self.all

    def __iter__(self) -> Iterator[Op]:
        return iter(self._whole())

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
        return self._whole()[at]


def times(data: Any, begin: int, count: int) -> NDArray[np.float64]:
    """Room for the times of so many lines, if the first has no index: then the times are compared with the order of the lines."""
    import numpy as np

    return np.empty(0 if INDEXED.match(data, begin) is not None else count)


def clock_of(fields: int, kind: NDArray[np.int8], process: NDArray[np.int64], time: NDArray[np.float64]) -> str | None:
    """How the lines tell the order and the time (OURS, NANOSECONDS or SECONDS), from the bits of all their fields; None if the general
    reader must judge that."""
    import numpy as np

    from splitbrain.harness.history.field_kernels import FLOAT_TIME, FRACTION, INDEX, TIME, WHOLE_TIME, is_reversed

    timed, whole = fields >> TIME & 1, fields >> WHOLE_TIME & 1
    if whole and fields >> FLOAT_TIME & 3:
        return None  # some of both
    if timed and not fields >> INDEX & 1:
        if len(time) < len(kind):
            return None  # "index" was only a value in the first line
        most = int(process.max(initial=0)) + 1
        if most > 4 * len(kind) + 1024 or is_reversed(kind, process, time, np.full(most, -1, np.int64), np.empty(most, np.int64)):
            return None
    if whole and fields >> INDEX & 1:
        return OURS
    return SECONDS if fields >> FRACTION & 1 else NANOSECONDS


def with_nemesis(
    data: bytes, line: NDArray[np.int64], kind: NDArray[np.int8], process: NDArray[np.int64], time: NDArray[np.float64], fields: int,
    *, edn: bool, ours: bool,
) -> tuple[str, dict[int, Op]] | None:  # fmt: skip
    """Decode the lines whose process is -1, and fill in their kind: (the clock of all lines, the nemesis's ops); None if one is not the
    nemesis's, or tells order and time otherwise than the clients' lines, whose fields these are."""
    from splitbrain.harness.history.field_kernels import FLOAT_TIME, FRACTION, INDEX, TIME, WHOLE_TIME

    places = (process < 0).nonzero()[0].tolist()
    raws = nemesis_raws((data[line[at] : line[at + 1]] for at in places), edn=edn, ours=ours)
    if raws is None:
        return None
    numbered, numbers = process.copy() if raws and len(time) else process, dict[str, int]()
    first = int(process.max()) + 1 if numbered is not process else 0
    for at, raw in zip(places, raws, strict=True):
        if raw.index != (at if fields >> INDEX & 1 else None) or (raw.time is None) == bool(fields >> TIME & 1):
            return None
        kind[at] = TYPES.index(raw.type)
        if isinstance(raw.time, int | float):
            if not abs(raw.time) < 1e18:
                return None
            fields |= 1 << (WHOLE_TIME if isinstance(raw.time, int) else FRACTION if raw.time % 1 else FLOAT_TIME)
            if len(time):  # their times must fit the order of the lines, too
                time[at], numbered[at] = raw.time, numbers.setdefault(raw.process, first + len(numbers))
    clock = clock_of(fields, kind, numbered, time)
    ops = None if clock is None else nemesis_ops(raws, places, ours=ours, clock=clock)
    return None if clock is None or ops is None else (clock, ops)


def read_columns(data: bytes, begin: int, end: int | None = None, *, ours: bool = False) -> Columns | None:
    """Columns of the lines from `begin` to `end`, or None if any line is unusual. ours: the file has our header. Cost: 2 ns per byte."""
    end = len(data) if end is None else end
    if begin >= end or TXN.search(data, begin, begin + WINDOW) is not None:
        return None
    import numpy as np

    try:
        from splitbrain.harness.compiled.kernels import announce
        from splitbrain.harness.history.field_kernels import KEY
        from splitbrain.harness.history.kernels import ERRORS, FIELDS, FS, KEYED, MOST_FS, ONCE, PAIR, PLAIN, SHAPES, parse
    except RuntimeError:  # no writable folder for compiled code
        return None
    announce(parse, "reading a large history of objects")
    bounds, edn = pieces(data, begin, end), data[begin : begin + 2] in (b"{:", b"#j")
    firsts = [0, *accumulate(lines_of(data, bounds))]
    count = firsts[-1]
    kind, f, result = np.empty(count, np.int8), np.empty(count, np.int8), np.empty(count, np.int8)
    process, key, value = np.empty(count, np.int64), np.empty(count, np.int64), np.empty(count, np.int64)
    null, line, time = np.empty(count, np.bool_), np.empty(count + 1, np.int64), times(data, begin, count)

    line[firsts] = bounds

    def parsed(number: int) -> _Piece | None:
        here = slice(firsts[number], firsts[number + 1])
        errors, names = np.empty((here.stop - here.start, 3), np.int64), np.zeros((MOST_FS, 2), np.int64)
        rows, counts = tuple(column[here] for column in (kind, f, process, key, value, null, result)), np.zeros(FIELDS + 1, np.int64)
        text, lines = np.frombuffer(data, np.uint8)[: bounds[number + 1]], line[here.start : here.stop + 1]
        usual, *texts = parse(text, edn, here.start, rows, lines, errors, names, time[here], counts)
        called = [data[a:b].decode() for a, b in names[: counts[FS]].tolist()]
        return _Piece(here, (texts[0], texts[1]), errors[: counts[ERRORS]], called, *counts[[SHAPES, FIELDS]].tolist()) if usual else None

    every = side_by_side(parsed, len(bounds) - 1)
    found = [one for one in every if one is not None and one.fields]  # without fields: only the nemesis's lines
    shape, fields = reduce(or_, (one.shapes for one in found), 0), reduce(or_, (one.fields for one in found), 0)
    if None in every or shape not in (PLAIN, KEYED, PAIR) or any((one.fields ^ fields) & ONCE for one in found):
        return None
    if (told := with_nemesis(data, line, kind, process, time, fields, edn=edn, ours=ours)) is None:
        return None
    clock, odd = told
    keys, called = _numbered_anew(data, found, key, f)
    plain, errors = clock == OURS and not fields >> KEY & 1, np.concatenate([one.errors for one in found])
    errors[:, 0] -= np.searchsorted(np.fromiter(odd, np.int64), errors[:, 0])
    rows = _without(list(odd), [kind, f, process, key, value, null, result])
    return Columns(data, *rows, line, errors, keys, called, shape == PAIR, edn, clock, plain, odd)  # type: ignore[call-arg]


def _without(places: Sequence[int], columns: list[Any]) -> list[Any]:
    """The columns without these entries, ascending ones, in the same memory."""
    for gone, (at, end) in enumerate(pairwise([*places, len(columns[0])]), 1):
        for column in columns if end > at + 1 else ():
            column[at + 1 - gone : end - gone] = column[at + 1 : end]
    return [column[: len(column) - len(places)] for column in columns]


def _numbered_anew(data: bytes, found: Sequence[_Piece], key: NDArray[np.int64], f: NDArray[np.int8]) -> tuple[int, tuple[str, ...]]:
    """Number the keys and the names of f across all pieces; (number of keys, names)."""
    import numpy as np

    from splitbrain.harness.history.scan import join_texts

    called, texts = list(found[0].fs), found[0].keys
    for one in found[1:]:
        called += [name for name in one.fs if name not in called]
        *joined, number = join_texts(np.frombuffer(data, np.uint8), *texts, *one.keys)
        texts = (joined[0], joined[1])
        key[one.lines] = number[key[one.lines]]
        f[one.lines] = np.array([called.index(name) for name in one.fs], np.int8)[f[one.lines]]
    return len(texts[0]), tuple(called)
