"""Operations as Jepsen prints them, `PROCESS :type :f value error`: history.txt and jepsen.log of all versions; Porcupine's etcd logs.

The best known recorded histories of registers use this format, and for many old runs nothing else was kept. jepsen.print (formerly
jepsen.util) prints f and value as EDN, followed by any error as plain text. The value `:timed-out` (in logs of 2014) means an unknown
outcome: info. The lines of a log are in real-time order: an invocation is logged before it begins, a completion after it ended.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from itertools import islice
from pathlib import Path
from typing import Any, NamedTuple

import msgspec

from splitbrain.harness.core.colours import strip_colours
from splitbrain.harness.core.errors import HistoryError
from splitbrain.harness.core.op import INFO
from splitbrain.harness.core.util.memory import check_fits_as_objects
from splitbrain.harness.core.util.text_encoding import check_utf8
from splitbrain.harness.history.formats import HEAD_BYTES
from splitbrain.harness.history.history import History
from splitbrain.harness.history.jepsen.edn import EdnDepthError, EdnError, iter_forms
from splitbrain.harness.history.jepsen.edn_fast import parse_edn_values
from splitbrain.harness.history.jepsen.keyword_strings import quote_ambiguous_strings
from splitbrain.harness.history.limits import make_depth_error
from splitbrain.harness.history.raw_ops import RawOp, convert_raw_ops, drop_truncated_number, is_nemesis, normalize_ops
from splitbrain.harness.history.route import Declined, attempt

_TYPE = r":(?:invoke|ok|fail|info)\s"
_PRINTED = re.compile(rf"\s*(?:\d+|:?nemesis\S*)\s+{_TYPE}".encode())  # history.txt
_LOGGED = re.compile(rb"\s*(?:\d{4}-\d\d-\d\d\S*\s\S+\s+)?(?:INFO|WARN|ERROR|DEBUG)\s")  # a log line with any prefix
_JSON = re.compile(rb'\s*\{"@timestamp"')
_JSON_LOGGER = re.compile(r'"jepsen\.(?:util|print)"|"message": ?"\d+\\t:')
_OLD_LOG_PREFIX = re.compile(rb"INFO\s+jepsen\.util - ")
_MESSAGE = re.compile(r"jepsen\.(?<!\wjepsen\.)(?:util|print)(?:\s-|:)?\s+")  # a leading \b would make the search much slower
_OP = re.compile(r"\s*(\S+)\s+:(\w+)\s+(\S.*?)\s*$", re.S)
_SCALAR = r'(?:nil|0|-?[1-9]\d{0,17}|"[\w:.-]*"|:(?!timed-out)[a-z][a-z-]*)'
_ITEM = rf"\[{{0,4}}{_SCALAR}\]{{0,4}}"
# Most lines: a scalar or shallow vectors of them, and perhaps an error of one word after a tab.
_PLAIN = re.compile(
    rf"(\d+)[ \t]+:(invoke|ok|fail|info)[ \t]+:([a-z][a-z-]*)[ \t]+({_ITEM}(?: {_ITEM}){{0,40}}+)(?:\t([\w:-]+))?\s*", re.ASCII
)
_KEYWORD = re.compile(r"(?<=[ \[]):([a-z-]+)")
_OP_START = re.compile(r"\s*(?:\d+|:nemesis\S*)(?:\t|\s*$)")
_DATE = re.compile(r"\d{4}-\d\d-\d\d[ T]\d\d:\d\d:\d\d[.,]\d+")
REPLACEMENT = "\ufffd"  # stands for a byte that is not UTF-8; the JVM writes its log in the default encoding of its machine
TIMED_OUT = "timed-out"
MIN_ARRAY_BYTES = 1_000_000  # for smaller files the general reader is faster than loading the kernels
BATCH_OPS = 10_000


class _Line(NamedTuple):
    """A line's number, its text without the logger's prefix, and its date. With `must`, any text but an operation is an error."""

    number: int
    text: str
    date: str | None
    must: bool


def recognises(head: bytes) -> bool:
    """Return whether the file begins with a printed operation or is a Jepsen log."""
    head = _strip_colours(head)
    if _PRINTED.match(head) or _JSON.match(head) or _OLD_LOG_PREFIX.search(head):
        return True
    return _LOGGED.match(head) is not None and b"jepsen" in head


def _strip_colours(head: bytes) -> bytes:
    return strip_colours(head.decode(errors="replace")).encode()


def read(path: Path, data: bytes) -> History:
    """Return the history, skipping the other lines of a log. A large one has arrays, and its ops are decoded on demand."""
    with attempt():
        return _read_as_arrays(path, data)
    return read_every_op(path, data)


def read_every_op(path: Path, data: bytes) -> History:
    """Return the history as objects, without arrays."""
    check_fits_as_objects(path, data)
    notes: list[str] = []
    raws = list(_iter_operations(path, data, notes))
    drop_truncated_number(raws, data[-1:].decode(errors="replace"), notes)
    if not raws:
        raise HistoryError(f"{path} has no operations", way_out="lines look like: INFO  jepsen.util - 3 :invoke :read nil")
    history = History(convert_raw_ops(path, raws, 0), {}, notes)
    history.is_printed = True
    return history


def _read_as_arrays(path: Path, data: bytes) -> History:
    """Translate the operations to JSON lines, a batch at a time, and read those. Raise Declined if the general reader is needed."""
    from splitbrain.harness.history.arrays.front_end import encode_lines
    from splitbrain.harness.history.arrays.reading import read_translated, require_kernels

    require_kernels(len(data), MIN_ARRAY_BYTES)
    if data[-1:].isdigit():
        raise Declined("it may end in a truncated number")
    notes: list[str] = []
    parts, operations = list[bytes](), _iter_operations(path, data, notes)
    while raws := list(islice(operations, BATCH_OPS)):
        normalize_ops(path, raws, len(parts) * BATCH_OPS, no_processes=False)
        parts.append(encode_lines([_list_fields(raw) for raw in raws]))
    if not parts:
        raise Declined("it has no operations")
    lines = b"".join(parts)
    del parts
    history = read_translated(path, lines, "log")
    history.route = "Python translated the log to JSON lines, and compiled code read those"
    history.notes += notes
    history.is_printed = True
    return history


def _list_fields(raw: RawOp) -> dict[str, Any]:
    fields = {"process": raw.process, "type": raw.type, "f": raw.f, "value": raw.value}
    if raw.time is not None:
        fields["time"] = raw.time
    if raw.error is not None:
        fields["error"] = raw.error
    return fields


def _iter_operations(path: Path, data: bytes, notes: list[str]) -> Iterator[RawOp]:
    """Yield the operations. Raise HistoryError for a damaged line, unless it is the last."""
    previous: RawOp | None = None
    damaged_lines: set[int] = set()
    last_line = data.count(b"\n") + 1
    for line in _iter_candidate_lines(quote_ambiguous_strings(data)):
        try:
            raw = _parse_operation(line)
        except EdnDepthError as error:
            raise make_depth_error(f"{path}, line {line.number}") from error
        except ValueError as error:  # includes EdnError
            if previous is not None and line.number == last_line:
                notes.append(f"the last line ({last_line}) is incomplete and was dropped")
                break
            if previous is None or line.must or previous.error is None:  # the text of an error may have several lines
                message_text = f"{path}, line {line.number}: not an operation: {line.text.strip()[:80]!r}: {error}"
                raise HistoryError(message_text, way_out="fix or remove that line") from error
        else:
            if raw is not None:
                if REPLACEMENT in line.text and not is_nemesis(raw.process) and REPLACEMENT in str([raw.f, raw.value]):
                    damaged_lines.add(line.number)
                yield (previous := raw)
    if damaged_lines:  # only there can a replaced byte make two values equal
        check_utf8(path, b"\n".join(text if number in damaged_lines else b"" for number, text in enumerate(data.split(b"\n"), 1)))


def _iter_candidate_lines(data: bytes) -> Iterator[_Line]:
    """Yield the lines that may contain an operation."""
    head = _strip_colours(data[:HEAD_BYTES])
    is_history_txt, is_json_log = _PRINTED.match(head) is not None, _JSON.match(head) is not None
    for number, text in enumerate(strip_colours(data.decode(errors="replace")).split("\n"), 1):
        if is_json_log:
            try:
                event = msgspec.json.decode(text or "{}", type=dict[str, Any])
            except msgspec.DecodeError:
                event = {}
                if _JSON_LOGGER.search(text):  # skipping a damaged operation could hide a violation, or invent one
                    yield _Line(number, text, None, True)
            if "message" in event and _MESSAGE.match(f"{event.get('logger_name')} "):
                yield _Line(number, str(event["message"]), event.get("@timestamp"), False)
        elif is_history_txt:
            if text.strip():
                yield _Line(number, text, None, False)
        elif (message := _MESSAGE.search(text)) is not None:
            date = _DATE.search(text, 0, message.start())
            is_old = text.startswith("INFO") and _OLD_LOG_PREFIX.match(text.encode()) is not None
            yield _Line(number, text[message.end() :], date[0] if date else None, is_old)


def _parse_operation(line: _Line) -> RawOp | None:
    """Return the line's operation, or None if it is another log message. Raise ValueError if it is invalid."""
    if (plain := _PLAIN.fullmatch(line.text)) is not None:
        process, type_, f, value, error = plain.groups()
        try:
            return RawOp(type_, f, _parse_plain_value(value), int(process), time=line.date, error=error)
        except msgspec.DecodeError:
            pass  # it is not exactly one value
    match = _OP.match(line.text)
    if match is None or match[2] not in ("invoke", "ok", "fail", "info"):
        if line.must or line.date is None or _OP_START.match(line.text):
            raise ValueError("lines are PROCESS :type :f value")
        return None
    process, type_, rest = match.groups()
    f, value, error = _split_fields(rest)
    if value == TIMED_OUT and f":{TIMED_OUT}" in rest.split()[:2]:  # the keyword, and not a string
        type_, value = INFO, None
    return RawOp(type_, f, value, process, time=line.date, error=error)


def _parse_plain_value(text: str) -> Any:
    """Parse a value of _PLAIN as JSON. Its strings have no blank or bracket, so each word that follows one is a token."""
    spaced = f" {text}".replace(" nil", " null").replace("[nil", "[null")
    if " :" in spaced or "[:" in spaced:
        spaced = _KEYWORD.sub(lambda keyword: f'"{keyword[1]}"', spaced)
    return msgspec.json.decode(spaced[1:].replace(" ", ","))


def _split_fields(text: str) -> tuple[Any, Any, str | None]:
    """Split the text into (f, value, error). The error is optional plain text."""
    f, _, rest = text.partition("\t")
    value, _, error = rest.partition("\t")
    try:
        forms = parse_edn_values(f"{f} {value}".encode())
        if len(forms) == 2:
            return forms[0], forms[1], error or None
    except EdnError:
        pass  # a tab inside the value, or blanks instead of tabs
    data = text.encode()
    forms = []
    for _, end, form in iter_forms(data):
        forms.append(form)
        if len(forms) == 2:
            return forms[0], form, data[end:].decode().strip() or None
    raise ValueError("it has no value")
