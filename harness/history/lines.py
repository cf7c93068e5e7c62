"""Decodes single lines of a history that was read as arrays: the clients' on demand, and the nemesis's at once.

Witnesses quote ops, and the kernels leave the nemesis's lines to Python because their values can be anything. The ops should equal those
that the general reader gives (raw.py). Where that cannot be ensured for the nemesis's lines, the functions return None and the general
reader takes the file. A client's line is decoded by itself, so a completion inherits nothing from its invocation.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Sequence
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING, Any

import msgspec

from splitbrain.harness.errors import HistoryError
from splitbrain.harness.history.edn import EdnError, plain_to_json
from splitbrain.harness.history.edn_quick import values
from splitbrain.harness.history.formats.raw import LOOSE, SECOND, STRICT, TYPES, Raw, is_nemesis, is_spelled_usually, ops_of, value_of
from splitbrain.harness.op import INVOKE, Op

if TYPE_CHECKING:
    from numpy.typing import NDArray

OURS, NANOSECONDS, SECONDS = "ours", "ns", "s"  # clocks: lines have an index and ns; ns or no time; seconds
RECORD = b"#jepsen.history.Op{"  # since 2022 Jepsen writes operations as records
MANY = 50  # from this many EDN lines on, rewriting them as JSON is faster
_UNREAD = (HistoryError, EdnError, msgspec.MsgspecError, UnicodeDecodeError, RecursionError, ValueError)


def client_ops(lines: Sequence[bytes], places: Iterable[int], *, edn: bool, clock: str) -> list[Op]:
    """Decode lines that a kernel has accepted. `places` are their positions in the history."""
    raws = _edn_raws(lines) if edn else map(LOOSE.decode, lines)
    return [
        Op(at, _nanoseconds(raw, clock), raw.process, raw.type, raw.f, value_of(raw), raw.error, raw.node, _mark_final(raw))
        for raw, at in zip(raws, places, strict=True)
    ]


def _mark_final(raw: Raw) -> dict[str, Any] | None:
    """Return the op's `ext`. `final?` is the only such field that the kernels accept."""
    return None if raw.final is None else {"final?": raw.final}


def _edn_raws(lines: Sequence[bytes]) -> list[Raw]:
    text = b"\n".join(line.rstrip() for line in lines).replace(RECORD, b"{")
    if len(lines) >= MANY and (rewritten := plain_to_json(text)) is not None:
        with suppress(msgspec.DecodeError):
            return LOOSE.decode_lines(rewritten)
    return [msgspec.convert(form, Raw, strict=False) for form in values(text)]


def _nanoseconds(raw: Raw, clock: str) -> int:
    assert not isinstance(raw.time, str), "no compiled reader accepts dates"
    time = (raw.time or 0) * (SECOND if clock == SECONDS else 1)
    return int(time) if abs(time) < 1 << 63 else 0


def nemesis_raws(lines: Iterable[bytes], *, edn: bool, ours: bool) -> list[Raw] | None:
    """Decode the lines; return None unless each is one operation of a nemesis. `ours` means that the file has our header."""
    try:
        raws = [_our_raw(line) if ours else _raw(line, edn) for line in lines]
    except _UNREAD:
        return None
    return raws if all(is_nemesis(raw.process) and raw.type in TYPES and not isinstance(raw.time, str) for raw in raws) else None


def _our_raw(line: bytes) -> Raw:
    op = STRICT.decode(line)
    return Raw(op.type, op.f, op.value, op.process, op.index, op.time, op.error, op.node, op.ext)


def _raw(line: bytes, edn: bool) -> Raw:
    """Decode one line. Raise one of _DECODE_ERRORS if the general reader must do it."""
    (fields,) = values(line) if edn else [msgspec.json.decode(line)]
    if not isinstance(fields, dict) or not is_spelled_usually(fields):
        raise ValueError("the general reader knows more spellings")
    return msgspec.convert(fields, Raw, strict=False)


def nemesis_ops(raws: Sequence[Raw], places: Sequence[int], *, ours: bool, clock: str) -> dict[int, Op] | None:
    """Return the ops by position, or None if the general reader may reject them. In our own files nothing is filled in."""
    try:
        ops = ops_of(Path(), raws, 0)
    except HistoryError:
        return None
    for op, raw, at in zip(ops, raws, places, strict=True):
        op.index, op.time = at, _nanoseconds(raw, clock)
        if ours:
            op.value = raw.value
    return dict(zip(places, ops, strict=True))


def error_texts(data: bytes, errors: NDArray[Any], types: Iterable[str], *, edn: bool) -> Counter[tuple[str, str]]:
    """Count the clients' completions by (type, error text).

    `errors` has the rows (ignored, begin, end in `data`), and `types` the type of each one's op.
    """
    texts = Counter((type_, data[begin:end]) for type_, (_, begin, end) in zip(types, errors.tolist(), strict=True))
    counts: Counter[tuple[str, str]] = Counter()
    for (type_, text), count in texts.items():
        error = values(text)[0] if edn else msgspec.json.decode(text)
        if type_ != INVOKE and error is not None:
            counts[type_, str(error)] += count
    return counts
