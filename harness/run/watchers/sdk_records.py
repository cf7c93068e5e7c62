"""Parses the output of the Antithesis SDKs: one JSON object on each line, whose only key says what it is.

    {"antithesis_assert": {"assert_type": "always", "must_hit": true, "hit": true, "condition": false, "message": ..., "location": ...}}

With `"hit": false` the program only declares an assertion, so that one which is never reached is known too. The other kinds of record, such
as the SDK's version or a program's own events, have no bearing on the verdict.

Not every writer produces strict JSON. Scripts spread a record over several lines, and the C++ SDK 0.4.5 prints numbers such as `-nan`.
"""

from __future__ import annotations

import json
import re
from typing import Any, Literal, NamedTuple

import msgspec

from splitbrain.harness.core.secrets.masking import mask, mask_data
from splitbrain.harness.core.util.formatting import shorten
from splitbrain.harness.store.assertions import Kind

ASSERTION_KEY, ERROR_KEY, SDK_PREFIX = "antithesis_assert", "antithesis_error", "antithesis_"
IGNORED_KEYS = frozenset({"antithesis_sdk", "antithesis_setup", "antithesis_guidance"})
RECORD_START = re.compile(r'(?=\{\s*"antithesis_\w+"\s*:)|(?<=\n)(?=\{)')
STRING_OR_NON_NUMBER = re.compile(r'"(?:[^"\\]|\\.)*+"?|(?P<number>[-+]?\b(?:nan|inf)\b)', re.IGNORECASE)
NOT_JSON = "it is incomplete, or not JSON"
MAX_MESSAGE_CHARS, MAX_DETAILS_CHARS, MAX_SOURCE_CHARS = 500, 2000, 200
_decoder = json.JSONDecoder(strict=False)  # unlike msgspec it accepts NaN, which Python's SDK may write in the details


class _Location(msgspec.Struct):
    file: str | None = None
    function: str | None = None
    begin_line: Any = None  # it is only shown, so an unusual one must not hide a failure


class _Assertion(msgspec.Struct):
    assert_type: Literal["always", "sometimes", "reachability"]
    message: str
    hit: bool
    must_hit: bool
    condition: bool
    location: _Location | None = None
    details: Any = None


class Report(NamedTuple):
    """An assertion as a program reports it, with secrets masked. The fields are those of `AssertionRecord`."""

    kind: Kind
    message: str
    held: bool | None
    source: str
    function: str
    details: str


class Unclear(NamedTuple):
    """A part of the output that is not understood, and why."""

    text: str
    why: str

    @property
    def may_continue(self) -> bool:
        """Whether more lines could complete it."""
        return self.why == NOT_JSON and self.text.startswith("{")

    @property
    def may_be_failure(self) -> bool:
        """Whether it shows an assertion that was evaluated or is false, and nothing that rules out a failure."""
        hit, condition, kind, must_hit = map(self._find_values, ("hit", "condition", "assert_type", "must_hit"))
        if hit == {"false"} or kind == {"sometimes"}:
            return False
        if kind == {"reachability"}:
            if must_hit == {"true"}:
                return False
        elif condition == {"true"}:
            return False
        return "true" in hit or (ASSERTION_KEY in self.text and not condition.isdisjoint({"false", "0"}))

    def _find_values(self, key: str) -> set[str]:
        """Return the words that follow a key, however it is quoted. There may be several, since the details can have the same key."""
        return set(re.findall(rf"""\b{key}[\\"']*\s*:[\s\\"']*(\w+)""", self.text.lower()))


def parse_line(line: bytes) -> list[Report | Unclear]:
    """Return the assertions on one or more lines, and the parts that are not understood.

    A line may hold several records, or whole ones after a torn one, if a process was killed in a write or several wrote at once.
    """
    text = line.decode(errors="replace").replace("\0", "")  # a write to an emptied file leaves zeros before it
    return _parse_text(text.removeprefix("\ufeff").strip())


def _parse_text(text: str, may_repair: bool = True) -> list[Report | Unclear]:
    parsed: list[Report | Unclear] = []
    position = 0
    while position < len(text):
        try:
            value, end = _decoder.raw_decode(text, position)
        except (ValueError, RecursionError):
            next_record = RECORD_START.search(text, position + 1)
            end = next_record.start() if next_record else len(text)
            part = text[position:end].rstrip()
            if may_repair:
                parsed += _parse_text(_quote_non_numbers(part), may_repair=False)
            else:
                parsed.append(Unclear(part, NOT_JSON))
        else:
            parsed += _interpret(value, text[position:end])
        position = end
        while text[position : position + 1].isspace():
            position += 1
    return parsed


def _quote_non_numbers(text: str) -> str:
    """Turn each `nan` and `inf` outside a string into a string."""
    return STRING_OR_NON_NUMBER.sub(lambda match: f'"{match[0]}"' if match["number"] else match[0], text)


def _interpret(value: Any, text: str) -> list[Report | Unclear]:
    if not isinstance(value, dict):
        return [Unclear(text, "it is not a JSON object")]
    if ERROR_KEY in value:
        return [Unclear(text, "the SDK reports an error")]
    if ASSERTION_KEY not in value:
        is_own_event = len(value) == 1 and not next(iter(value)).startswith(SDK_PREFIX)
        return [] if is_own_event or not IGNORED_KEYS.isdisjoint(value) else [Unclear(text, "its kind of record is unknown")]
    try:
        return [_make_report(msgspec.convert(value[ASSERTION_KEY], _Assertion))]
    except (msgspec.ValidationError, RecursionError, UnicodeError) as error:
        return [Unclear(text, str(error))]


def _make_report(assertion: _Assertion) -> Report:
    kind: Kind = "sometimes"
    held = assertion.condition
    if assertion.assert_type == "always":
        kind = "always" if assertion.must_hit else "always_or_unreachable"
    elif assertion.assert_type == "reachability":  # being there is all that counts
        kind, held = ("reachable", True) if assertion.must_hit else ("unreachable", False)
    location = assertion.location or _Location()
    source = f"{location.file}:{location.begin_line}" if location.file and location.begin_line else location.file or ""
    details = "" if assertion.details in (None, {}) else json.dumps(mask_data(assertion.details), ensure_ascii=False)
    return Report(
        kind,
        _clean(assertion.message, MAX_MESSAGE_CHARS),
        held if assertion.hit else None,
        _clean(source, MAX_SOURCE_CHARS),
        _clean(location.function or "", MAX_SOURCE_CHARS),
        _clean(details, MAX_DETAILS_CHARS),
    )


def _clean(text: str, max_chars: int) -> str:
    """Return a text that can be stored: masked, short, and without the lone surrogates that JSON allows. Its end is kept too."""
    return shorten(mask(text.encode(errors="replace").decode()), max_chars, max_chars // 2)
