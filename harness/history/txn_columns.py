"""Columns of a large history of transactions, of lists or of registers, straight from the bytes of JSON lines or Elle's EDN.

Why it exists  creating a million transactions as Python objects takes a minute; as arrays they take a second.
Relies on      the grammar of txn_kernels.py. The nemesis's lines are decoded one by one; with any other line the file
               gets no columns and goes to the general reader. Nothing is repaired or guessed here.
"""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING, Any, NamedTuple

import msgspec

from splitbrain.harness.history.columns import NULL, STRING, TXN, TYPES, with_nemesis
from splitbrain.harness.history.formats.raw import STRICT
from splitbrain.harness.history.lines import OURS, client_ops, error_texts
from splitbrain.harness.history.pieces import WINDOW
from splitbrain.harness.op import Op

if TYPE_CHECKING:
    import numpy as np
    from numpy.typing import NDArray

    Ints = NDArray[np.int64]

LARGE = 800_000  # bytes; for smaller files the general reader is faster than loading the kernels
NEVER = 1 << 62  # the return position of a transaction without completion


class TxnColumns(NamedTuple):
    """A history's lines, its transactions in order of invocation, and their micro-ops.

    kind, process   per line: number in TYPES; -1 for a line of the nemesis
    line            start of each line in `data`; one more entry for the end
    errors          (line, begin, end in `data`) of each client's error that is not null
    odd             the nemesis's ops by line
    call, ret, done, outcome   per transaction: lines (ret NEVER, done -1 if there is none), its number in TYPES
    first, size     per transaction: its micro-ops, from the line whose value counts (for a fail, and an info without value, the invocation,
    with null reads)
    f, key          per micro-op: 0 "r", 1 "append", 2 "w"; number of the key
    value           for an append, a write, a read of a register: integers as they are, STRING + number of a string, NULL
    start, length   for a read: its elements in `elements`; length -1: null, -2: not a list
    clock           how the lines tell the time (columns.clock_of)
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
    clock: str = OURS

    def ops(self, numbers: Ints) -> list[Op]:
        """The ops at these positions. Cost: about 3 us per op in JSON, 15 us in EDN."""
        begins, ends = self.line[numbers].tolist(), self.line[numbers + 1].tolist()
        lines = {at: self.data[begin:end] for at, begin, end in zip(numbers.tolist(), begins, ends, strict=True) if at not in self.odd}
        plain = self.clock == OURS and not self.edn
        ops = map(STRICT.decode, lines.values()) if plain else client_ops(list(lines.values()), lines, edn=self.edn, clock=self.clock)
        made = dict(zip(lines, ops, strict=True))
        return [made[at] if at in made else self.odd[at] for at in numbers.tolist()]

    def key_name(self, number: int) -> int | str:
        """A key by its number."""
        name: int | str = msgspec.json.decode(self.data[self.key_texts[0][number] : self.key_texts[1][number]])
        return name

    def element(self, value: int) -> int | str | None:
        """A value as in the history."""
        if value < STRING:
            return None if value == NULL else int(value)
        begins, ends = self.string_texts
        name: str = msgspec.json.decode(self.data[begins[value - STRING] : ends[value - STRING]])
        return name

    def error_texts(self) -> Counter[tuple[str, str]]:
        """(type, repr of the error) of clients' completions -> count."""
        return error_texts(self.data, self.errors, (TYPES[kind] for kind in self.kind[self.errors[:, 0]].tolist()), edn=self.edn)


def read_txn_columns(data: bytes, begin: int, end: int | None = None, *, edn: bool, ours: bool) -> TxnColumns | None:
    """Columns of the lines from `begin` to `end`, or None if anything is unusual. Cost: 2 ns per byte, 25 bytes of memory per micro-op.

    ours: the file has our header; then an unknown outcome without a value keeps no value.
    """
    end = len(data) if end is None else end
    if TXN.search(data, begin, begin + WINDOW) is None:
        return None
    import numpy as np

    try:
        from splitbrain.harness.compiled.kernels import announce
        from splitbrain.harness.history.txn_kernels import answered, parse
        from splitbrain.harness.history.txn_parts import parse_parts
    except RuntimeError:  # numba finds no folder that it may keep compiled code in
        return None
    announce(parse, "reading a large history of transactions")
    parsed = parse_parts(data, begin, end, edn)
    if parsed is None:
        return None
    kind, process, first, count = parsed[:4]
    if not ours and ((kind == 3) & (count < 0) & (process >= 0)).any():
        return None
    if (told := with_nemesis(data, parsed.line, kind, process, parsed.time, parsed.fields, edn=edn, ours=ours)) is None:
        return None
    clock, odd_ops = told
    paired = _pair(kind, process, count)
    if paired is None:
        return None
    call, ret, done, outcome, source = paired
    f, key, value, start, length = parsed.mops
    if not answered(call, done, outcome, first, count, f, key, value):
        return None
    _unsee(np.flatnonzero(source == call), first[call], count[call], f, value, length)
    return TxnColumns(
        data, edn, kind, process, parsed.line, parsed.errors, odd_ops, call, ret, done, outcome, first[source], count[source],
        f, key, value, start, length, parsed.elements, parsed.key_texts, parsed.string_texts, clock,
    )  # fmt: skip


def _unsee(txns: Ints, first: Ints, size: Ints, f: NDArray[np.int8], value: Ints, length: NDArray[np.int32]) -> None:
    """Make the reads of these transactions null, since values in an invocation's reads were never observed."""
    import numpy as np

    begin, sizes = first[txns], size[txns]
    mops = np.repeat(begin - (np.cumsum(sizes) - sizes), sizes) + np.arange(sizes.sum())
    reads = mops[f[mops] == 0]
    value[reads], length[reads] = NULL, -1


def _pair(kind: NDArray[np.int8], process: Ints, count: Ints) -> tuple[Any, ...] | None:
    """call, ret, done, outcome, source per transaction (kernel `pair`), or None if lines do not pair."""
    import numpy as np

    from splitbrain.harness.history.txn_kernels import pair

    clients = int(((kind == 0) & (process >= 0)).sum())
    if not clients:
        return None
    numbered = process
    if process.max() >= 4 * len(kind) + 1024:
        numbered = np.full(len(process), -1, np.int64)
        _, numbered[process >= 0] = np.unique(process[process >= 0], return_inverse=True)
    columns = [np.empty(clients, np.int64) for _ in range(5)]
    columns[3] = np.empty(clients, np.int8)
    taken = pair(kind, numbered, count, np.full(numbered.max() + 1, -1, np.int64), *columns, NEVER)
    return tuple(columns) if taken == clients else None


def compile_kernels() -> TxnColumns:
    """Compile this file's kernels by reading a small history; returns its columns."""
    line = '{"index":%d,"time":0,"process":0,"type":"%s","f":"txn","value":[["%s",1,%s],["r",1,%s]]}\n'
    ops = [("invoke", "append", 1, "null"), ("ok", "append", 1, [1])]
    columns = read_txn_columns("".join(line % (i, *op) for i, op in enumerate(ops)).encode(), 0, edn=False, ours=False)
    assert columns is not None, "the small history must be regular"
    return columns
