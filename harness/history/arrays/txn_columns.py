"""Reads a large history of transactions, on lists or registers, from JSON lines or Elle's EDN straight into arrays.

Creating a million transactions as Python objects takes a minute; as arrays they take a second. The pieces of the text are parsed in
parallel (txn_pieces.py, txn_kernels.py), and then invocations are paired with completions. The arrays have four levels: lines,
transactions, micro-ops (the reads and writes of a transaction) and list elements. Each refers to the next by index or range. For example:

    line 0  invoke [["append",1,5],["r",1,null]]     transactions  call [0]  ret [1]  outcome [1]  first [0]  size [2]
    line 1  ok     [["append",1,5],["r",1,[4,5]]]    micro-ops     f [1, 0]  key [0, 0]  value [5, NULL]  length [-2, 2]
                                                     elements      [4, 5]

Invariant: the arrays describe the same history that the general (pure-Python) reader would return. The nemesis's lines are decoded by
Python. Any other line outside the kernel's grammar is called unusual, and the file then gets no columns; nothing is repaired or guessed
here.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Hashable
from contextlib import suppress
from typing import TYPE_CHECKING, Any, NamedTuple

import msgspec

from splitbrain.harness.compiled.policy import use_kernels
from splitbrain.harness.core.op import Op
from splitbrain.harness.history.arrays.columns import NULL, STRING, TXN_PATTERN
from splitbrain.harness.history.arrays.decodable import decode_times
from splitbrain.harness.history.arrays.line_decoding import OURS, count_error_texts, decode_client_ops
from splitbrain.harness.history.arrays.line_order import decode_nemesis_lines
from splitbrain.harness.history.arrays.pieces import SAMPLE_BYTES
from splitbrain.harness.history.route import Declined
from splitbrain.harness.history.values import to_hashable

if TYPE_CHECKING:
    import numpy as np
    from numpy.typing import NDArray

    from splitbrain.harness.history.arrays.outline import Outline

    Ints = NDArray[np.int64]

MIN_TXN_COLUMN_BYTES = 800_000  # bytes; for smaller files the general reader is faster than loading the kernels
NEVER = 1 << 62  # the return position of a transaction without completion


class TxnColumns(NamedTuple):
    """A history's lines, its transactions in order of invocation, and their micro-ops.

    Per line:
        kind           the op's type, as an index into TYPES
        process        the client's number; -1 for the nemesis
        line           where it starts in `data`; one more entry for the end
        stamp          a number that compares as its time does (`time_at`); 0 for the nemesis
        node           the SPAN (codes.py) of its node's name in `data`; 0 if it has none, and for the nemesis
    Per transaction:
        call, done     the lines of its invocation and its completion (-1 if there is none)
        ret            the line by which it had ended: `done`, or NEVER if its outcome is unknown
        outcome        the type of its completion, as an index into TYPES
        first, size    the range of its micro-ops. For a fail, or an info without a value, they are the invocation's, with null reads
    Per micro-op:
        f, key         0 "r", 1 "append", 2 "w"; the number of its key
        value          for an append, a write or a register read: the integer, NULL, or STRING + the number of any other value
        start, length  for a list read: its range in `elements`. The length is -1 for null, and -2 for a value that is not a list
    Others:
        errors         (line, begin, end in `data`) of each client error that is not null
        odd            the nemesis's ops by line
        key_texts      (starts, ends) in `data` of the keys, by number; `string_texts` likewise for values that are not integers
        heirs          the line of each info that has its invocation's value -> the line of that invocation
        fields         the bit set of the fields in the clients' lines (field_kernels.py)
        keeps_sizes    whether each transaction has as many micro-ops as its invocation
        clock          how the lines give order and time (`detect_clock`)
    """

    data: bytes
    edn: bool
    kind: NDArray[np.int8]
    process: Ints
    line: Ints
    errors: Ints
    odd: dict[int, Op]
    call: Ints
    ret: Ints
    done: Ints
    outcome: NDArray[np.int8]
    first: Ints
    size: Ints
    f: NDArray[np.int8]
    key: NDArray[np.int32]
    value: Ints
    start: Ints
    length: NDArray[np.int32]
    elements: Ints
    key_texts: tuple[Ints, Ints]
    string_texts: tuple[Ints, Ints]
    heirs: dict[int, int]
    stamp: Ints
    node: Ints
    fields: int
    keeps_sizes: bool
    clock: str = OURS

    @property
    def holds_registers(self) -> bool:
        """Whether no micro-op appends or reads a list, and each transaction has as many as its invocation."""
        return self.keeps_sizes and not (self.f == 1).any() and not (self.length >= 0).any()

    @property
    def outline(self) -> Outline:
        """The ops without their values."""
        return _build_outline(self)

    def ops(self, positions: Ints) -> list[Op]:
        """Decode the ops at these positions. This takes about 3 us per op in JSON, and 15 us in EDN."""
        begins, ends = self.line[positions].tolist(), self.line[positions + 1].tolist()
        lines = {
            position: self.data[begin:end]
            for position, begin, end in zip(positions.tolist(), begins, ends, strict=True)
            if position not in self.odd
        }
        is_literal = not any(b"final?" in line for line in lines.values())
        ops = decode_client_ops(list(lines.values()), lines, edn=self.edn, clock=self.clock, is_literal=is_literal)
        decoded_ops = dict(zip(lines, ops, strict=True))
        if heirs := [op for op in ops if op.index in self.heirs]:
            import numpy as np

            for op, invocation in zip(heirs, self.ops(np.array([self.heirs[op.index] for op in heirs])), strict=True):
                op.value = invocation.value
        return [decoded_ops[position] if position in decoded_ops else self.odd[position] for position in positions.tolist()]

    def key_name(self, number: int) -> Hashable:
        """Return the key with this number, as `to_hashable` does."""
        return to_hashable(msgspec.json.decode(self.data[self.key_texts[0][number] : self.key_texts[1][number]]))

    def element(self, value: int) -> Hashable:
        """Decode an entry of `value` or `elements` to None, or else as `to_hashable` does."""
        if value < STRING:
            return None if value == NULL else int(value)
        begins, ends = self.string_texts
        return to_hashable(msgspec.json.decode(self.data[begins[value - STRING] : ends[value - STRING]]))

    def error_texts(self) -> Counter[tuple[str, str]]:
        """Count the clients' completions by (type, error text)."""
        return count_error_texts(self.data, self.errors, self.kind[self.errors[:, 0]], edn=self.edn)


def read_txn_columns(data: bytes, begin: int, end: int | None = None, *, edn: bool, ours: bool) -> TxnColumns | None:
    """Return the columns of the lines from `begin` to `end`, or None if they have none."""
    if has_txns(data, begin) and use_kernels():
        with suppress(Declined):
            return parse_txn_columns(data, begin, len(data) if end is None else end, edn=edn, ours=ours)
    return None


def has_txns(data: bytes, begin: int) -> bool:
    """Return whether one of the first lines has micro-ops."""
    return TXN_PATTERN.search(data, begin, begin + SAMPLE_BYTES) is not None


def parse_txn_columns(data: bytes, begin: int, end: int, *, edn: bool, ours: bool) -> TxnColumns:
    """Parse the lines from `begin` to `end` into columns; raise Declined if anything is unusual.

    `ours` means that the file has Splitbrain's header, in which case an info without a value stays without one. This takes 2 ns per byte,
    and 25 bytes of memory per micro-op.
    """
    import numpy as np

    from splitbrain.harness.history.arrays.txn_kernels import completions_match
    from splitbrain.harness.history.arrays.txn_pieces import parse_txn_pieces

    parsed = parse_txn_pieces(data, begin, end, edn)
    kind, process, line_first_mop, line_mop_count = parsed[:4]
    clock, nemesis_ops = decode_nemesis_lines(data, parsed.line, kind, process, parsed.order, parsed.fields, edn=edn, ours=ours)
    paired = _pair_lines(kind, process, line_mop_count)
    if paired is None:
        raise Declined("its invocations and completions do not pair up")
    invoke_line, ret, completion_line, outcome, source_line = paired
    f, key, value, start, length = parsed.mops
    if not completions_match(invoke_line, completion_line, outcome, line_first_mop, line_mop_count, f, key, value, length):
        raise Declined("a completion does not repeat the micro-ops of its invocation")
    # In another tool's file, an info (kind 3) without a value inherits that of its invocation.
    heirs = np.flatnonzero((outcome == 3) & (completion_line >= 0) & (source_line == invoke_line) & (not ours))
    # A transaction without a usable completion keeps its invocation's micro-ops, whose reads observed nothing.
    ranges = line_first_mop[invoke_line], line_mop_count[invoke_line]
    if _clear_reads(heirs, *ranges, f, value, length):
        raise Declined("an info inherits the results of reads from its invocation")
    _clear_reads(np.flatnonzero(source_line == invoke_line), *ranges, f, value, length)
    return TxnColumns(
        data, edn, kind, process, parsed.line, parsed.errors, nemesis_ops, invoke_line, ret, completion_line, outcome,
        line_first_mop[source_line], line_mop_count[source_line], f, key, value, start, length, parsed.elements, parsed.key_texts,
        parsed.string_texts, dict(zip(completion_line[heirs].tolist(), invoke_line[heirs].tolist(), strict=True)), parsed.stamp,
        parsed.node, parsed.fields, bool((line_mop_count[source_line] == line_mop_count[invoke_line]).all()), clock,
    )  # fmt: skip


def _clear_reads(txns: Ints, txn_first_mop: Ints, txn_size: Ints, f: NDArray[np.int8], value: Ints, length: NDArray[np.int32]) -> bool:
    """Set the reads of these transactions to null, since those of an invocation observed nothing. Return whether any had a value."""
    import numpy as np

    begin, sizes = txn_first_mop[txns], txn_size[txns]
    # Concatenate the ranges: begin [10, 20] and sizes [2, 1] give [10, 11, 20].
    mops = np.repeat(begin - (np.cumsum(sizes) - sizes), sizes) + np.arange(sizes.sum())
    reads = mops[f[mops] == 0]
    had_values = bool((length[reads] != -1).any())
    value[reads], length[reads] = NULL, -1
    return had_values


def _pair_lines(kind: NDArray[np.int8], process: Ints, line_mop_count: Ints) -> tuple[Any, ...] | None:
    """Return the columns (call, ret, done, outcome, source) from the kernel `pair_txn_lines`, or None if the lines do not pair up."""
    import numpy as np

    from splitbrain.harness.history.arrays.txn_kernels import pair_txn_lines

    invocation_count = int(((kind == 0) & (process >= 0)).sum())
    if not invocation_count:
        return None
    dense_process = process
    # The kernel needs a table indexed by process, so sparse process numbers are made dense first.
    if process.max() >= 4 * len(kind) + 1024:
        dense_process = np.full(len(process), -1, np.int64)
        _, dense_process[process >= 0] = np.unique(process[process >= 0], return_inverse=True)
    columns = [np.empty(invocation_count, np.int64) for _ in range(5)]
    columns[3] = np.empty(invocation_count, np.int8)
    txn_count = pair_txn_lines(kind, dense_process, line_mop_count, np.full(dense_process.max() + 1, -1, np.int64), *columns, NEVER)
    return tuple(columns) if txn_count == invocation_count else None


def _build_outline(txns: TxnColumns) -> Outline:
    """Return the outline that `build_outline` would give for the decoded ops, so that a report decodes only those that it shows."""
    import numpy as np

    from splitbrain.harness.history.arrays.codes import Strings, number_codes
    from splitbrain.harness.history.arrays.field_kernels import has_decimal_times
    from splitbrain.harness.history.arrays.outline import Outline

    names = {"txn": 0}
    strings, codes = Strings(), txns.node.copy()
    strings.intern(np.frombuffer(txns.data, np.uint8), codes)
    code_numbers, distinct = number_codes(codes)
    name_numbers = [names.setdefault(strings.decode(code) if code else "", len(names)) for code in distinct.tolist()]
    f, node = np.zeros(len(codes), np.int32), np.array(name_numbers, np.int32)[code_numbers]
    time = decode_times(txns) if has_decimal_times(txns.fields) else txns.stamp.copy()
    erred = np.zeros(len(codes), np.bool_)
    erred[txns.errors[:, 0]] = True
    for position, op in txns.odd.items():
        f[position] = names.setdefault(op.f, len(names))
        node[position] = names.setdefault("" if op.node is None else str(op.node), len(names))
        time[position], erred[position] = op.time, op.error is not None
    return Outline(txns.kind, txns.process, time, f, node, erred, list(names))
