"""Checks that the lines which an array reader has parsed are in real-time order, including the nemesis's lines that its kernel skipped."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Any

from splitbrain.harness.core.op import Op
from splitbrain.harness.history.arrays.line_decoding import NANOSECONDS, OURS, SECONDS, convert_nemesis_ops, decode_nemesis_raws

if TYPE_CHECKING:
    import numpy as np
    from numpy.typing import NDArray

TYPES = ("invoke", "ok", "fail", "info")
# Matches if the line has a field named index.
HAS_INDEX = re.compile(rb"""[^\n]{0,4000}?["':]index\b""")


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
    # Without indexes, only the times can show that the lines are out of real-time order, so check that they agree with it.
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
            if not abs(raw.time) < 9e18:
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
