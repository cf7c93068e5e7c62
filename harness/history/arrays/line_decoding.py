"""Decodes single lines of a history that was read as arrays: the clients' on demand, and the nemesis's at once.

Witnesses quote ops, and the kernels leave the nemesis's lines to Python because their values can be anything. The ops should equal those
that the general reader (the format's pure-Python reader, which ends in raw_ops.py) gives. Where that cannot be ensured for the nemesis's
lines, the general reader takes the file. A client's line is decoded by itself; table.py adds what a
completion inherits from its invocation.

A `clock` says how the lines give order and time; see `detect_clock` in line_order.py.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Sequence
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING, Any

import msgspec

from splitbrain.harness.core.errors import HistoryError
from splitbrain.harness.core.op import INVOKE, Op
from splitbrain.harness.history.arrays.codes import MAX_SPAN_BYTES, OFFSET_BITS, SPAN, STRING, Strings
from splitbrain.harness.history.jepsen.edn import EdnError, rewrite_as_json
from splitbrain.harness.history.jepsen.edn_fast import parse_edn_values
from splitbrain.harness.history.raw_ops import (
    LOOSE_DECODER,
    SECOND,
    STRICT_DECODER,
    TYPES,
    RawOp,
    convert_raw_ops,
    get_keyed_value,
    has_standard_names,
    is_nemesis,
    parse_date,
)
from splitbrain.harness.history.route import Declined

if TYPE_CHECKING:
    from numpy.typing import NDArray

# The clocks: an index and times in ns; times in ns, or none; times in seconds; dates.
OURS, NANOSECONDS, SECONDS, DATES = "ours", "ns", "s", "dates"
RECORD_PREFIX = b"#jepsen.history.Op{"  # since 2022 Jepsen writes operations as records
MIN_LINES_TO_REWRITE = 50  # from this many EDN lines on, rewriting them as JSON is faster
_DECODE_ERRORS = (HistoryError, EdnError, msgspec.MsgspecError, UnicodeDecodeError, RecursionError, ValueError)


def decode_client_ops(lines: Sequence[bytes], positions: Iterable[int], *, edn: bool, clock: str, is_literal: bool) -> list[Op]:
    """Decode lines that a kernel has accepted. `positions` are their places. `is_literal` means that only the fields of `Op` count."""
    if is_literal and clock == OURS and not edn:
        with suppress(msgspec.ValidationError):  # a node that is a number
            return list(map(STRICT_DECODER.decode, lines))
    raws = _decode_edn_lines(lines) if edn else map(LOOSE_DECODER.decode, lines)
    return [
        Op(position, _to_nanoseconds(raw, clock), raw.process, raw.type, raw.f, get_keyed_value(raw), raw.error, raw.node, _make_ext(raw))
        for raw, position in zip(raws, positions, strict=True)
    ]


def _make_ext(raw: RawOp) -> Any:
    """Return the op's `ext`. Of Jepsen's fields that go there, the kernels accept only `final?`."""
    return raw.ext if raw.ext is not None or raw.final is None else {"final?": raw.final}


def strip_record_tags(text: bytes) -> bytes:
    """Return EDN lines without the tag that begins each, so that they can be rewritten as JSON. Elsewhere it may be part of a value."""
    return (b"\n" + text).replace(b"\n" + RECORD_PREFIX, b"\n{")[1:]


def _decode_edn_lines(lines: Sequence[bytes]) -> list[RawOp]:
    text = strip_record_tags(b"\n".join(line.rstrip() for line in lines))
    if len(lines) >= MIN_LINES_TO_REWRITE and (rewritten := rewrite_as_json(text)) is not None:
        with suppress(msgspec.DecodeError):
            return LOOSE_DECODER.decode_lines(rewritten)
    return [msgspec.convert(form, RawOp, strict=False) for form in parse_edn_values(text)]


def _to_nanoseconds(raw: RawOp, clock: str) -> int:
    if isinstance(raw.time, str):
        return parse_date(raw.time)
    time = (raw.time or 0) * (SECOND if clock == SECONDS else 1)
    return int(time) if abs(time) < 1 << 63 else 0


def decode_nemesis_raws(lines: Iterable[bytes], *, edn: bool, ours: bool) -> list[RawOp] | None:
    """Decode the lines; return None unless each is one operation of a nemesis. `ours` means that the file has our header."""
    try:
        raws = [_decode_own_line(line) if ours else _decode_line(line, edn) for line in lines]
    except _DECODE_ERRORS:
        return None
    return raws if all(is_nemesis(raw.process) and raw.type in TYPES for raw in raws) else None


def _decode_own_line(line: bytes) -> RawOp:
    op = STRICT_DECODER.decode(line)
    return RawOp(op.type, op.f, op.value, op.process, op.index, op.time, op.error, op.node, op.ext)


def _decode_line(line: bytes, edn: bool) -> RawOp:
    """Decode one line. Raise one of _DECODE_ERRORS if the general reader must do it."""
    (fields,) = parse_edn_values(line) if edn else [msgspec.json.decode(line)]
    if not isinstance(fields, dict) or not has_standard_names(fields):
        raise ValueError("the general reader knows more spellings")
    return msgspec.convert(fields, RawOp, strict=False)


def convert_nemesis_ops(raws: Sequence[RawOp], positions: Sequence[int], *, ours: bool, clock: str) -> dict[int, Op]:
    """Return the nemesis's ops by position. Raise Declined if the general reader may reject them.

    `ours` means that Splitbrain wrote the file. A completion without a value then does not inherit that of its invocation.
    """
    try:
        ops = convert_raw_ops(Path(), raws, 0)
    except HistoryError as error:
        raise Declined("the nemesis's lines are unusual") from error
    for op, raw, position in zip(ops, raws, positions, strict=True):
        op.index, op.time = position, _to_nanoseconds(raw, clock)
        if ours:
            op.value = raw.value
    return dict(zip(positions, ops, strict=True))


def count_error_texts(data: bytes, errors: NDArray[Any], kinds: NDArray[Any], *, edn: bool) -> Counter[tuple[str, str]]:
    """Count the clients' completions by (type, error text).

    `errors` has the rows (ignored, begin, end in `data`), and `kinds` the type of each one's op as an index into KINDS.
    """
    import numpy as np

    from splitbrain.harness.history.arrays.outline import KINDS

    # Intern the errors as they are spelled, so that each distinct one is decoded once. Huge ones count as equal if they begin alike.
    codes = SPAN + (np.minimum(errors[:, 2] - errors[:, 1], MAX_SPAN_BYTES).astype(np.int64) << OFFSET_BITS) + errors[:, 1]
    Strings().intern(np.frombuffer(data, np.uint8), codes)
    groups = (codes - STRING) * len(KINDS) + kinds
    sizes = np.bincount(groups)
    example = np.zeros(len(sizes), np.int64)
    example[groups] = np.arange(len(groups))
    types, counts = list(KINDS), Counter[tuple[str, str]]()
    for group in np.flatnonzero(sizes).tolist():
        text, type_ = data[errors[example[group], 1] : errors[example[group], 2]], types[group % len(KINDS)]
        error = parse_edn_values(text)[0] if edn else msgspec.json.decode(text)
        if type_ != INVOKE and error is not None:
            counts[type_, str(error)] += int(sizes[group])
    return counts
