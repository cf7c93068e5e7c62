"""Converts the operations of other tools into `Op`s, filling in missing fields (index, process, time).

The readers of JSON, EDN and Porcupine's logs all use this, so the rules for missing fields are the same. The file must be in real-time
order. One whose own indices or times contradict its order (for example, concatenated client logs) is rejected, because it would give false
findings. Lesser contradictions are left to harness/check/safeguards/both_orders.py.
"""

from __future__ import annotations

import contextlib
import re
from collections.abc import Iterable, Iterator, Sequence
from contextvars import ContextVar
from datetime import UTC, datetime, timedelta
from itertools import pairwise
from pathlib import Path
from typing import Any

import msgspec

from splitbrain.harness.core.errors import HistoryError
from splitbrain.harness.core.op import INFO, INVOKE, NEMESIS, OK, Op
from splitbrain.harness.history.limits import MAX_DIGITS

TYPES = frozenset({"invoke", "ok", "fail", "info"})
SECOND = 1_000_000_000
CHECKS_ORDER = ContextVar("checks_order", default=True)  # not an argument, since it must pass through the `read` of users' formats


class OrderError(HistoryError):
    """A file's indices or times contradict the order of its lines."""


@contextlib.contextmanager
def accept_any_order() -> Iterator[None]:
    """Make all readers in the block take the lines as they come, whatever their indices and times are."""
    token = CHECKS_ORDER.set(False)
    try:
        yield
    finally:
        CHECKS_ORDER.reset(token)


class RawOp(msgspec.Struct, gc=False):
    """An operation of another tool: fields in any order, several of them optional.

    The fields up to `ext` are those of `Op`. `key` is merged into the value, and the fields up to `final` are Jepsen's and go into `ext`.
    The others are not read, but must not contradict the rest (`_check_outcome`).
    """

    type: str
    f: Any = None
    value: Any = None
    process: Any = None
    index: int | None = None
    time: int | float | str | None = None
    error: Any = None
    node: Any = None
    ext: Any = None
    key: Any = msgspec.UNSET
    position: Any = None
    link: Any = None
    rebalance_log: Any = msgspec.field(default=None, name="rebalance-log")
    seek: Any = msgspec.field(default=None, name="seek-to-beginning?")
    final: Any = msgspec.field(default=None, name="final?")
    success: Any = None
    succeeded: Any = None
    applied: Any = None
    result: Any = None


# Additional fields of Jepsen; a file with any of these names is read as RawOp. All but the key go to `ext`.
EXTRA_FIELDS = (b'"key"', b'"position"', b'"link"', b'"rebalance-log"', b'"seek-to-beginning?"', b'"final?"')
OUTCOME_FIELDS = ("success", "succeeded", "applied", "result")
STRICT_DECODER = msgspec.json.Decoder(Op)
LOOSE_DECODER = msgspec.json.Decoder(RawOp, strict=False)  # numbers may be strings, or have a decimal point
FIELD_NAMES = frozenset(field.encode_name for field in msgspec.structs.fields(RawOp))
_EPOCH, _NAIVE_EPOCH, _MICROSECOND = datetime(1970, 1, 1, tzinfo=UTC), datetime(1970, 1, 1), timedelta(microseconds=1)
_WHOLE = re.compile(rf"\d{{1,{MAX_DIGITS}}}(?:\.0*)?", re.ASCII)
_OTHER_SPELLING = re.compile(rb'"(?=[a-z-]*+[A-Z :])[ :]*+(?i:%b) *+"\s*+:' % "|".join(map(re.escape, sorted(FIELD_NAMES))).encode())


def has_other_spellings(data: bytes) -> bool:
    """Return whether JSON may have a known field in another spelling, such as Value, which the typed decoders would skip."""
    return _OTHER_SPELLING.search(data) is not None


def has_extra_fields(data: bytes) -> bool:
    """Return whether a file may have any of the fields of `RawOp` that `Op` lacks."""
    return any(name in data for name in (*EXTRA_FIELDS, *(f'"{name}"'.encode() for name in OUTCOME_FIELDS)))


def to_raw_op(item: Any) -> RawOp:
    """Convert a mapping, whose keys may be spelled Type, TYPE or :type. Raise msgspec.ValidationError if it is not an operation."""
    if not isinstance(item, dict):
        raise msgspec.ValidationError(f"Expected an object, got {str(item)[:40]!r}")
    return msgspec.convert(normalize_names(item), RawOp, strict=False)


def normalize_names(item: dict[str, Any]) -> dict[str, Any]:
    """Return an operation's fields with the known names in their standard spelling."""
    if has_standard_names(item):
        return item
    return {
        (normalized if (normalized := _normalize_name(name)) in FIELD_NAMES and normalized not in item else name): value
        for name, value in item.items()
    }


def list_fields(raw: RawOp) -> dict[str, Any]:
    """Return the fields that an operation has, by their names in a file."""
    fields = zip(RawOp.__struct_encode_fields__, msgspec.structs.astuple(raw), strict=True)
    return {name: value for name, value in fields if value is not (msgspec.UNSET if name == "key" else None)}


def drop_truncated_number(raws: list[RawOp], text: str, notes: list[str]) -> None:
    """Drop the last operation if its value may be a truncated number, in formats without an end mark.

    That is the case if the text ends with the number, no other operation has that value, and another value begins with its digits.
    """
    if not raws or type(raws[-1].value) is not int or not text[-1:].isdigit():
        return
    others = set(re.findall(r"\d+", " ".join(str(raw.value) for raw in raws[:-1])))
    if str(raws[-1].value) not in others and any(other.startswith(str(raws[-1].value)) for other in others):
        raws.pop()
        notes.append("the last line seems to end in a truncated number and was dropped")


def parse_python_value(text: str) -> Any:
    """Parse a Python literal. Raise ValueError or SyntaxError if it is not one, and RecursionError if it is too deep."""
    import warnings
    from ast import literal_eval

    with warnings.catch_warnings():
        warnings.simplefilter("ignore")  # the compiler warns about text such as 1a
        try:
            return literal_eval(text)
        except SyntaxError as error:
            if error.msg == "too many nested parentheses":
                raise RecursionError from error
            raise


def is_truncated_json(data: bytes) -> bool:
    """Return whether the data is the beginning of valid JSON that ends too early."""
    try:
        msgspec.json.decode(data.rstrip(b"+-.eE0123456789"))  # a truncated number gives a different error
    except msgspec.DecodeError as error:
        return "truncated" in str(error)
    return False


def has_standard_names(names: Iterable[str]) -> bool:
    """Return whether no field is a known one in another spelling, such as Type or :type."""
    return all(name in FIELD_NAMES or _normalize_name(name) not in FIELD_NAMES for name in names)


def _normalize_name(name: str) -> str:
    return name.strip().lstrip(":").lower()


def needs_no_filling(ops: Sequence[Op], ours: bool) -> bool:
    """Return whether the ops can be used as they are.

    Indices must be positions, types valid and clients numbers. Unless Splitbrain wrote the file (`ours`), every `info` must have its value.
    """
    if any(op.index != i for i, op in enumerate(ops)) or not TYPES.issuperset({op.type for op in ops}):
        return False
    if not all(isinstance(process, int) or is_nemesis(process) for process in {op.process for op in ops}):
        return False
    return ours or not any(op.value is None and op.type == INFO for op in ops)


def convert_raw_ops(path: Path, raws: Sequence[RawOp], offset: int) -> list[Op]:
    """Convert raw operations to ops. Indices become positions, and completions inherit missing values from their invocations.

    `offset` is added to operation numbers in error messages.
    """
    no_processes = all(raw.process is None for raw in raws)  # as in the example of the Elle paper: completions follow their invocations
    normalize_ops(path, raws, offset, no_processes)
    times = _parse_times(path, raws, offset)
    # Indices that equal the positions vouch for the order. If they are missing or different, it must be checked.
    if CHECKS_ORDER.get() and any(raw.index != i for i, raw in enumerate(raws)):
        _check_order(path, raws, times, offset)
    unit = SECOND if _are_seconds([time for time in times if time is not None]) else 1
    ops: list[Op] = []
    pending_invocation: dict[Any, RawOp] = {}
    for i, (raw, time) in enumerate(zip(raws, times, strict=True)):
        value = raw.value if raw.key is msgspec.UNSET else {"key": raw.key, "value": raw.value}
        if not (raw.success is raw.succeeded is raw.applied is raw.result is None):
            _check_outcome(path, raw, i + offset)
        f = raw.f if raw.f is not None else ("txn" if no_processes else "")
        if raw.type == INVOKE:
            pending_invocation[raw.process] = raw
        elif (invocation := pending_invocation.pop(raw.process, None)) is not None:
            value = get_keyed_value(invocation) if raw.type == INFO and raw.value is None else value
            raw.final = invocation.final if raw.final is None else raw.final
        has_no_extras = raw.ext is not None or raw.position is raw.link is raw.rebalance_log is raw.seek is raw.final is None
        ext = raw.ext if has_no_extras else _collect_ext(raw)
        ns = time if type(time) is int and 0 <= time < 1 << 63 else _to_nanoseconds(time, unit)
        ops.append(Op(i, ns, raw.process, raw.type, str(f), value, raw.error, raw.node, ext))
    return ops


def _check_outcome(path: Path, raw: RawOp, number: int) -> None:
    """Raise HistoryError if a client's `ok` has its real outcome in a field that no checker reads."""
    if raw.type != OK or not isinstance(raw.process, int):
        return
    if name := next((name for name in OUTCOME_FIELDS if getattr(raw, name) is False and raw.value is not False), None):
        hint = "give an operation without effect the type fail, or put its result into value; remove the field if it means something else"
        raise HistoryError(f"{path}, operation {number} has the type ok, but its field {name} is false", way_out=hint)
    if raw.f in ("read", "get") and raw.value is None and raw.result is not None and raw.result is not True:
        hint = "put what was read into value; remove the field result if it means something else"
        raise HistoryError(f"{path}, operation {number} is a {raw.f} without a value, but it has the field result", way_out=hint)


def normalize_ops(path: Path, raws: Sequence[RawOp], offset: int, no_processes: bool) -> None:
    """Normalize types and processes. With `no_processes`, each completion belongs to the invocation before it."""
    client, is_pending = 0, False
    for i, raw in enumerate(raws):
        if raw.type not in TYPES:
            if _normalize_name(raw.type) not in TYPES:
                message = f"{path}, operation {i + offset}: type {raw.type!r} is unknown"
                raise HistoryError(message, way_out="use one of the types invoke, ok, fail, info")
            raw.type = _normalize_name(raw.type)
        if no_processes:
            client += raw.type == INVOKE and i > 0
            if raw.type != INVOKE and not is_pending:
                message = f"{path}, operation {i + offset}: it does not follow its invocation, and no operation names its process"
                raise HistoryError(message, way_out="set process to the client's number in every operation")
            raw.process, is_pending = client, raw.type == INVOKE
        elif type(raw.process) is not int:
            raw.process = _parse_process(path, raw.process, i + offset)


def _parse_process(path: Path, process: Any, number: int) -> int | str:
    """Return a client's number, which may be written as a string or with a decimal point, or the name of a nemesis."""
    if isinstance(process, float) and process.is_integer():
        return int(process)
    if isinstance(process, str) and _WHOLE.fullmatch(process.strip()):
        return int(process.partition(".")[0])
    if is_nemesis(process):
        return str(process)
    if process is None:
        message = f"{path}, operation {number} has no process, but others do"
        raise HistoryError(message, way_out="set process to the client's number in every operation")
    hint = "give each client a number of its own, such as 0, 1 and 2; the only allowed name is nemesis, for faults"
    raise HistoryError(f"{path}, operation {number}: process {repr(process)[:60]} is not a whole number", way_out=hint)


def _parse_times(path: Path, raws: Sequence[RawOp], offset: int) -> list[int | float | None]:
    """Return the times as numbers. Dates become nanoseconds."""
    times: list[Any] = [raw.time for raw in raws]
    for i, raw in enumerate(raws if str in set(map(type, times)) else ()):
        try:
            times[i] = _parse_time(raw.time.strip()) if isinstance(raw.time, str) else raw.time
        except ValueError as error:
            hint = "write times as nanoseconds, as seconds with a decimal point (not a comma), or like 2024-05-31T10:20:30.5"
            message = f"{path}, operation {i + offset}: time {str(raw.time)[:40]!r} cannot be read as a number or a date"
            raise HistoryError(message, way_out=hint) from error
    return times


def _parse_time(time: str) -> int | float | None:
    """Parse a number, or a date into nanoseconds. Raise ValueError if it is neither."""
    for number_type in () if begins_like_date(time) else (int, float):
        with contextlib.suppress(ValueError):
            return number_type(time) if time else None
    return parse_date(time)


def begins_like_date(time: str) -> bool:
    """Return whether a text begins with a year and a hyphen, as no number does."""
    return time[4:5] == "-" and time[:4].isdigit()


def parse_date(time: str) -> int:
    """Return a date's nanoseconds since 1970, in whole microseconds. Raise ValueError if it is no date."""
    date = datetime.fromisoformat(time)
    return (date - (_EPOCH if date.tzinfo is not None else _NAIVE_EPOCH)) // _MICROSECOND * 1000


def is_nemesis(process: Any) -> bool:
    """Return whether a process is nemesis or nemesis:NAME, possibly with the leading colon of a keyword."""
    return isinstance(process, str) and process.strip().removeprefix(":").split(":")[0].lower() == NEMESIS


def _check_order(path: Path, raws: Sequence[RawOp], times: Sequence[float | None], offset: int) -> None:
    """Raise HistoryError if the operations' indices or times contradict the order of the file."""
    indices = [raw.index for raw in raws]
    if None not in indices:
        out_of_order = next((i for i, (index, after) in enumerate(pairwise(indices), 1) if after < index), None)  # type: ignore[operator]
        if out_of_order is not None:
            message = (
                f"{path}, operation {out_of_order + offset}: its index is {indices[out_of_order]}, the previous one is "
                f"{indices[out_of_order - 1]}"
            )
            hint = "the file must be in real-time order: sort it, or check it with --order times, or with --order lines if it already is"
            raise OrderError(message, way_out=hint)
    elif (reversed_pair := _reversed_by_time(raws, times)) is not None:
        first, second = reversed_pair
        message = f"{path}: operation {second + offset} comes after {first + offset}, but its timestamps show that it completed long before"
        hint = "the file must be in real-time order: sort it by time, or check it with --order times, or with --order lines if it is"
        raise OrderError(message, way_out=hint)


def _reversed_by_time(raws: Sequence[RawOp], optional_times: Sequence[float | None]) -> tuple[int, int] | None:
    """Find two ops whose times contradict their order. Return (the first's invocation, the second's completion), or None.

    By file order the first ended before the second began. By time the second ended before the first began, by more than a tenth of the
    whole history. Smaller differences can come from lines that were written late.
    """
    times = [time for time in optional_times if time is not None]
    if len(times) < len(raws):
        return None
    tolerance = (max(times, default=0) - min(times, default=0)) / 10
    pending: dict[Any, tuple[int, int]] = {}  # process -> (its pending invocation, what `newest` was at that point)
    # Sweep in file order. `newest` is the latest invocation, by time, among the ops that have completed so far.
    newest = -1
    for i, raw in enumerate(raws):
        if raw.type == INVOKE:
            pending[raw.process] = i, newest
        elif (pair := pending.pop(raw.process, None)) is not None:
            invocation, earlier = pair
            if earlier >= 0 and times[earlier] - times[i] > tolerance:
                return earlier, i
            if newest < 0 or times[invocation] > times[newest]:
                newest = invocation
    return None


def _collect_ext(raw: RawOp) -> dict[str, Any]:
    fields = {"position": raw.position, "link": raw.link, "rebalance-log": raw.rebalance_log, "seek-to-beginning?": raw.seek}
    return {name: value for name, value in {**fields, "final?": raw.final}.items() if value is not None}


def _are_seconds(times: Sequence[float]) -> bool:
    """Return whether the times are in seconds: all have a decimal point, and some a fraction, which nanoseconds would not."""
    return all(isinstance(time, float) for time in times) and any(abs(time) < 1 << 53 and time % 1 for time in times)


def _to_nanoseconds(time: float | None, unit: int) -> int:
    return int(time * unit) if time is not None and abs(time) * unit < 1 << 63 else 0


def get_keyed_value(raw: RawOp) -> Any:
    """Return an operation's value, wrapped together with its key if it has one."""
    return raw.value if raw.key is msgspec.UNSET else {"key": raw.key, "value": raw.value}
