"""Checks that the lines which an array reader has parsed are in real-time order, including the nemesis's lines that its kernel skipped.

The array `order` has what shows each line's place: its index minus its position, or its time if the lines have no index.
"""

from __future__ import annotations

from contextlib import suppress
from typing import TYPE_CHECKING

from splitbrain.harness.core.op import Op
from splitbrain.harness.history.arrays.line_decoding import DATES, NANOSECONDS, OURS, SECONDS, convert_nemesis_ops, decode_nemesis_raws
from splitbrain.harness.history.raw_ops import CHECKS_ORDER, begins_like_date, parse_date
from splitbrain.harness.history.route import Declined

if TYPE_CHECKING:
    import numpy as np
    from numpy.typing import NDArray

TYPES = ("invoke", "ok", "fail", "info")
MAX_INDEX = 1 << 52  # a float holds the difference of two such numbers exactly
MAX_TIME = 9e18  # an int64 holds it
DISAGREEING_FIELDS = "too many lines are unusual, or only some have an index, a time or a key"


class UnusualLines(Declined):
    """Some lines that a kernel skipped are not the nemesis's. `spans` has the (begin, end) of all that it skipped."""

    def __init__(self, spans: list[tuple[int, int]]) -> None:
        super().__init__("some lines are unusual")
        self.spans = spans


def detect_clock(fields: int, kind: NDArray[np.int8], process: NDArray[np.int64], order: NDArray[np.float64]) -> str:
    """Return the file's clock (how its lines give order and time). Raise Declined if the general reader must decide.

    OURS means positions as indices and integer nanoseconds, as Splitbrain writes them. Otherwise the clock is DATES if all times are
    dates, SECONDS if some time has a fraction, and else NANOSECONDS. `fields` is the bit set of the fields in all lines (field_kernels.py).
    """
    import numpy as np

    from splitbrain.harness.history.arrays.field_kernels import (
        DATE,
        FRACTION,
        INDEX,
        RENUMBERED,
        TIME,
        WHOLE_TIME,
        has_decimal_times,
        is_reversed,
    )

    has_time, has_integer_time, is_renumbered = fields >> TIME & 1, fields >> WHOLE_TIME & 1, fields >> RENUMBERED & 1
    if has_integer_time and has_decimal_times(fields):
        raise Declined("only some times have a decimal point")
    if fields >> DATE & 1 and (has_integer_time or has_decimal_times(fields)):
        raise Declined("only some times are dates")
    if (
        CHECKS_ORDER.get() and is_renumbered and (np.abs(order).max() >= MAX_INDEX or (np.diff(order) < -1).any())
    ):  # a step of -1 repeats an index
        raise Declined("the indices do not ascend")
    # Without indexes, only the times can show that the lines are out of real-time order, so check that they agree with it.
    if CHECKS_ORDER.get() and has_time and not fields >> INDEX & 1:
        process_count = int(process.max(initial=0)) + 1
        # `is_reversed` needs tables indexed by process, which sparse process numbers would make too large.
        if process_count > 4 * len(kind) + 1024 or is_reversed(
            kind, process, order, np.full(process_count, -1, np.int64), np.empty(process_count, np.int64)
        ):
            raise Declined("the lines have no index, and their times do not confirm their order")
    if has_integer_time and fields >> INDEX & 1 and not is_renumbered:
        return OURS
    if fields >> DATE & 1:
        return DATES
    return SECONDS if fields >> FRACTION & 1 else NANOSECONDS


def decode_nemesis_lines(
    data: bytes, line: NDArray[np.int64], kind: NDArray[np.int8], process: NDArray[np.int64], order: NDArray[np.float64], fields: int,
    *, edn: bool, ours: bool,
) -> tuple[str, dict[int, Op]]:  # fmt: skip
    """Decode the lines that the kernel skipped (process -1), and fill in their `kind`.

    Return (the clock of all lines, the nemesis's ops by position). Raise UnusualLines if such a line is not the nemesis's, and Declined if
    it gives order and time differently from the clients' lines, whose field bits are `fields`.
    """
    from splitbrain.harness.history.arrays.field_kernels import DATE, INDEX, RENUMBERED, TIME

    skipped, has_index = (process < 0).nonzero()[0], bool(fields >> INDEX & 1)
    positions, spans = skipped.tolist(), list(zip(line[skipped].tolist(), line[skipped + 1].tolist(), strict=True))
    raws = decode_nemesis_raws((data[begin:end] for begin, end in spans), edn=edn, ours=ours)
    if raws is None:
        raise UnusualLines(spans)
    # The order check needs process numbers, so each nemesis process gets one above those of the clients.
    order_process, nemesis_numbers = process.copy() if raws and not has_index else process, dict[str, int]()
    first_nemesis_number = int(process.max()) + 1 if order_process is not process else 0
    for position, raw in zip(positions, raws, strict=True):
        # The line must have an index and a time exactly if the clients' lines do.
        if (raw.index is None) == has_index or (raw.time is None) == bool(fields >> TIME & 1):
            raise Declined(DISAGREEING_FIELDS)
        kind[position] = TYPES.index(raw.type)
        if raw.index is not None and raw.index != position:
            fields, order[position] = fields | 1 << RENUMBERED, max(-MAX_INDEX, min(raw.index - position, MAX_INDEX))
        if raw.time is not None:
            time, form = _read_time(raw.time)
            fields |= 1 << form
            if not has_index:  # their times must fit the order of the lines, too
                order[position] = time
                order_process[position] = nemesis_numbers.setdefault(raw.process, first_nemesis_number + len(nemesis_numbers))
    if ours and fields >> RENUMBERED & 1:  # the general reader then fills in missing values, as in another tool's file
        raise Declined("the indices are not the positions")
    if ours and fields >> DATE & 1:  # likewise
        raise Declined("it has both Splitbrain's header and dates")
    clock = detect_clock(fields, kind, order_process, order)
    return clock, convert_nemesis_ops(raws, positions, ours=ours, clock=clock)


def _read_time(time: float | str) -> tuple[float, int]:
    """Return the value and the form of a nemesis's time, as the kernel `time_at` does for a client's. Raise Declined if it has none."""
    from splitbrain.harness.history.arrays.field_kernels import DATE, FLOAT_TIME, FRACTION, WHOLE_TIME

    if isinstance(time, str):
        with suppress(ValueError):
            if begins_like_date(time) and abs(nanoseconds := parse_date(time)) < MAX_TIME:
                return nanoseconds // 1000, DATE
        raise Declined("a time of the nemesis is unusual")
    if not abs(time) < MAX_TIME:
        raise Declined("a time is too large")
    return time, WHOLE_TIME if isinstance(time, int) else FRACTION if time % 1 else FLOAT_TIME
