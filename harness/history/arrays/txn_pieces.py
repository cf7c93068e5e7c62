"""Parses the pieces of a large history of transactions in parallel, and merges the results.

A piece is a range of whole lines (pieces.py). Parsing is half the time of a check. The number of micro-ops in a piece is not known in
advance, so each piece gets a worst-case share of the arrays: the piece at byte b writes micro-ops from b // 8 on and elements from b // 2
on. Unused parts take no memory.

Each piece numbers its keys and strings independently, and stores a read as a prefix of another (txn_kernels.py) only within itself. Merging
renumbers the keys and strings, and closes the gaps between the pieces' micro-ops. Elements stay where they are, since reads refer to them
by absolute position.
"""

from __future__ import annotations

from functools import reduce
from itertools import accumulate
from operator import or_
from typing import TYPE_CHECKING, Any, NamedTuple

from splitbrain.harness.compiled.parallel import run_in_threads
from splitbrain.harness.history.arrays.columns import STRING
from splitbrain.harness.history.arrays.line_order import DISAGREEING_FIELDS
from splitbrain.harness.history.arrays.pieces import count_lines_per_piece, release_tail, reserve_array, split_into_pieces
from splitbrain.harness.history.route import Declined
from splitbrain.harness.history.values import normalize_spellings

if TYPE_CHECKING:
    import numpy as np
    from numpy.typing import NDArray

    Ints = NDArray[np.int64]


class ParsedTxns(NamedTuple):
    """The lines and micro-ops of all pieces, as described in TxnColumns.

    first, held  per line: its first micro-op, and their number (-1 for null)
    fields       the bit set of the fields in all clients' lines
    order        per line: what shows its place (line_order.py)
    stamp        per line: a number that compares as its time does
    node         per line: the SPAN of its node's name, or 0
    """

    kind: NDArray[np.int8]
    process: Ints
    first: Ints
    held: Ints
    line: Ints
    errors: Ints
    mops: tuple[Any, ...]
    elements: Ints
    key_texts: tuple[Ints, Ints]
    string_texts: tuple[Ints, Ints]
    fields: int
    order: NDArray[np.float64]
    stamp: Ints
    node: Ints


class _Piece(NamedTuple):
    """What one thread parsed: its ranges among all lines, micro-ops and elements, and the texts of its keys and strings."""

    lines: slice
    mops: slice
    elements: slice
    keys: tuple[Ints, Ints]
    strings: tuple[Ints, Ints]
    errors: Ints
    fields: int


def parse_txn_pieces(data: bytes, begin: int, end: int, edn: bool) -> ParsedTxns:
    """Parse all lines from `begin` to `end`. Raise Declined if many are unusual, or if the pieces disagree on having index and time."""
    import numpy as np

    from splitbrain.harness.history.arrays.txn_kernels import ELEMENTS, ERRORS, FIELDS, KEYS, MOPS, STRINGS, parse_txn_lines

    bounds = split_into_pieces(data, begin, end)
    first_lines = [0, *accumulate(count_lines_per_piece(data, bounds))]
    line_count, max_mops = first_lines[-1], (end - begin) // 8  # a micro-op needs at least eight bytes of text, an element two
    kind, order = np.empty(line_count, np.int8), np.zeros(line_count)
    stamp, node = np.zeros(line_count, np.int64), np.zeros(line_count, np.int64)
    process, line_first_mop, line_mop_count, line = (np.empty(line_count + extra, np.int64) for extra in (0, 0, 0, 1))
    mops, elements = (
        tuple(reserve_array(max_mops, dtype) for dtype in ("i1", "i4", "i8", "i8", "i4")),
        reserve_array((end - begin) // 2, "i8"),
    )
    line[first_lines] = bounds

    def parse_piece(number: int) -> _Piece | None:
        line_range, piece_begin, piece_end = (
            slice(first_lines[number], first_lines[number + 1]),
            bounds[number] - begin,
            bounds[number + 1] - begin,
        )
        errors, counts = np.empty((line_range.stop - line_range.start, 3), np.int64), np.zeros(FIELDS + 1, np.int64)
        rows = (
            kind[line_range],
            process[line_range],
            line_first_mop[line_range],
            line_mop_count[line_range],
            line[line_range.start : line_range.stop + 1],
            order[line_range],
            stamp[line_range],
            node[line_range],
        )
        # This piece's worst-case shares of the arrays. They cannot overlap those of other pieces.
        piece_arrays = tuple(column[piece_begin // 8 : piece_end // 8] for column in mops), elements[piece_begin // 2 : piece_end // 2]
        in_grammar, *spans = parse_txn_lines(
            np.frombuffer(data, np.uint8)[: begin + piece_end], edn, line_range.start, piece_begin // 2, rows, errors, counts,
            *piece_arrays, 1024,
        )  # fmt: skip
        used_ranges = slice(piece_begin // 8, piece_begin // 8 + counts[MOPS]), slice(piece_begin // 2, piece_begin // 2 + counts[ELEMENTS])
        keys, strings = (spans[0][: counts[KEYS]], spans[1][: counts[KEYS]]), (spans[2][: counts[STRINGS]], spans[3][: counts[STRINGS]])
        return _Piece(line_range, *used_ranges, keys, strings, errors[: counts[ERRORS]], int(counts[FIELDS])) if in_grammar else None

    results = run_in_threads(parse_piece, len(bounds) - 1)
    pieces, fields = _check_pieces(results)
    mops, elements, keys, strings = _merge_pieces(data, pieces, line_first_mop, mops, elements)
    errors = np.concatenate([piece.errors for piece in pieces])
    return ParsedTxns(
        kind, process, line_first_mop, line_mop_count, line, errors, mops, elements, keys, strings, fields, order, stamp, node
    )


def _check_pieces(results: list[_Piece | None]) -> tuple[list[_Piece], int]:
    """Return the pieces, and the bit set of the fields in all of them. Raise Declined unless all were parsed and agree."""
    from splitbrain.harness.history.arrays.txn_kernels import ALL_OR_NONE_FIELDS, REQUIRED_FIELDS

    pieces = [piece for piece in results if piece is not None]
    # A piece without the required fields has only skipped lines, and so cannot disagree.
    if len(pieces) < len(results) or len({piece.fields & ALL_OR_NONE_FIELDS for piece in pieces if piece.fields & REQUIRED_FIELDS}) != 1:
        raise Declined(DISAGREEING_FIELDS)
    return pieces, reduce(or_, (piece.fields for piece in pieces))


def _merge_pieces(
    data: bytes, pieces: list[_Piece], line_first_mop: Ints, mops: tuple[Any, ...], elements: Ints
) -> tuple[tuple[Any, ...], Ints, tuple[Ints, Ints], tuple[Ints, Ints]]:
    """Renumber keys and strings globally and close the gaps between micro-ops. Return (mops, elements, key texts, string texts)."""
    import numpy as np

    from splitbrain.harness.history.arrays.field_kernels import TOKENS
    from splitbrain.harness.history.arrays.scan import merge_interned_texts

    text = np.frombuffer(data, np.uint8)
    keys, strings, mop_count = pieces[0].keys, pieces[0].strings, pieces[0].mops.stop
    for piece in pieces[1:]:
        *joined_keys, key_numbers = merge_interned_texts(text, *keys, *piece.keys)
        *joined_strings, string_numbers = merge_interned_texts(text, *strings, *piece.strings)
        keys, strings = (joined_keys[0], joined_keys[1]), (joined_strings[0], joined_strings[1])
        _, key, value, _, _ = (column[piece.mops] for column in mops)
        key[:] = key_numbers.astype(np.int32)[key]
        line_first_mop[piece.lines] += mop_count  # these were relative to the piece
        # Strings are stored as STRING + the piece's own number, both in values and in list elements.
        for values in (value, elements[piece.elements]) if len(string_numbers) else ():
            _renumber(values, string_numbers, STRING)
        # Move the piece's micro-ops down to follow the previous piece's. After the last piece, free the rest.
        for column in mops:
            column[mop_count : mop_count + len(key)] = column[piece.mops]
            if piece is pieces[-1]:
                release_tail(column, int(mop_count + len(key)))
        mop_count += len(key)
    mops = tuple(column[:mop_count] for column in mops)
    if any(piece.fields >> TOKENS & 1 for piece in pieces):
        keys = _merge_spellings(data, keys, [mops[1]], 0)
        strings = _merge_spellings(data, strings, [mops[2], *(elements[piece.elements] for piece in pieces)], STRING)
    return mops, elements[: pieces[-1].elements.stop], keys, strings


def _merge_spellings(data: bytes, texts: tuple[Ints, Ints], columns: list[Any], base: int) -> tuple[Ints, Ints]:
    """Give texts that spell the same value one number, in columns that hold `base` + a text's number. Return the texts that remain."""
    import numpy as np

    spellings = normalize_spellings([data[begin:end] for begin, end in zip(texts[0].tolist(), texts[1].tolist(), strict=True)])
    distinct: dict[bytes, int] = {}
    numbers = np.array([distinct.setdefault(spelling, len(distinct)) for spelling in spellings], np.int64)
    if len(distinct) == len(numbers):
        return texts
    for column in columns:
        _renumber(column, numbers, base)
    firsts = np.unique(numbers, return_index=True)[1]
    return texts[0][firsts], texts[1][firsts]


def _renumber(column: Any, numbers: Ints, base: int) -> None:
    """Replace each entry `base` + n by `base` + numbers[n]."""
    chosen = (column >= base).nonzero()[0]
    column[chosen] = numbers[column[chosen] - base] + base
