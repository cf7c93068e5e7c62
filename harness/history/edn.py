"""Parses EDN, as Jepsen and Elle write it, into plain Python values.

Keywords, symbols and characters become strings; sets and lists become lists. Values that are equal in Clojure become equal here: a set's
elements are sorted, whatever order they were printed in. The parser makes one pass over the tokens with an explicit stack, so deep nesting
cannot overflow Python's.

Most published histories are EDN, and no maintained parser reads a 50 MB file in seconds or says where a truncated file breaks off.

Source: the EDN format description (github.com/edn-format/edn), limited to what histories use, and Clojure's printing extensions.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from decimal import MAX_EMAX, MIN_EMIN, Context, Decimal, DecimalException
from fractions import Fraction
from typing import Any, NamedTuple

from splitbrain.harness.history.apart import hidden

TOKEN = re.compile(
    rb"""[\s,]+|;[^\n]*|(?P<string>"(?:[^"\\]|\\.)*")|(?P<open>\#\{|\#_|\^|[\[({])|(?P<close>[\])}])"""
    rb"""|(?P<tag>\#(?:[A-Za-z][\w./-]*|(?=")))|(?P<space>\#::?[^\s,;"\[\](){}\\]*)|(?P<unreadable>\#<[^>\n]*>)"""
    rb"""|(?P<char>\\(?:[A-Za-z0-9]+|[\x80-\xff]+|\S))|(?P<atom>[^\s,;"\[\](){}\\]+)""",
    re.S,
)
_CLOSES = {b"[": b"]", b"(": b")", b"{": b"}", b"#{": b"}"}
_ESCAPES = {"n": "\n", "t": "\t", "r": "\r", "b": "\b", "f": "\f", '"': '"', "\\": "\\"}
_ESCAPED = re.compile(r"\\(u[0-9a-fA-F]{4}|.)", re.S)
_CHARACTERS = {"newline": "\n", "space": " ", "tab": "\t", "return": "\r", "backspace": "\b", "formfeed": "\f"}
_CODED = re.compile(r"u[0-9a-fA-F]{4}|o[0-7]{1,3}")
_INTEGER = re.compile(rb"[+-]?\d+[NM]?\Z")
_FLOAT = re.compile(rb"[+-]?\d+(\.\d*)?([eE][+-]?\d+)?M?\Z")
_RATIO = re.compile(rb"[+-]?\d+/0*[1-9]\d*\Z")
MAX_DEPTH = 200
MOST_DIGITS = 400


class EdnError(ValueError):
    """Invalid EDN at byte `offset`. If the text is truncated, `torn` is the start of the unfinished top-level form; otherwise -1."""

    def __init__(self, says: str, offset: int, torn: int = -1) -> None:
        super().__init__(says)
        self.offset, self.torn = offset, torn


class _Open(NamedTuple):
    """A form that is not closed yet. `space` is the namespace of a map's keys, as in `#:account{:id 1}`."""

    opener: bytes
    start: int
    items: list[Any]
    space: str


def forms(data: bytes) -> list[tuple[int, Any]]:
    """Return (offset, value) for each top-level form. Raise EdnError for invalid EDN."""
    return [(start, value) for start, _, value in each_form(data)]


def each_form(data: bytes) -> Iterator[tuple[int, int, Any]]:
    """Yield (begin, end, value) for each top-level form. Raise EdnError at the first position that is not EDN."""
    stack: list[_Open] = []
    position, discard, space = 0, list[int](), ""
    while (match := TOKEN.match(data, position)) is not None:
        start, position, kind = position, match.end(), match.lastgroup
        if kind is None or kind == "tag":
            continue
        text = match.group(kind)
        if kind == "space":
            space = text.decode(errors="replace").lstrip("#:")
            continue
        if kind == "open":
            if text in (b"#_", b"^"):  # a discarded form, or metadata: drop the next value at this depth
                discard.append(len(stack))
                continue
            if len(stack) >= MAX_DEPTH:
                raise EdnError(f"nested deeper than {MAX_DEPTH}", start)
            stack.append(_Open(text, start, [], space))
            space = ""
            continue
        if kind == "close":
            if not stack or _CLOSES[stack[-1].opener] != text:
                raise EdnError(f"a {text.decode()} that closes nothing", start)
            opener, start, items, _ = stack.pop()
            value: Any = map_of(items, start) if opener == b"{" else set_of(items) if opener == b"#{" else items
        else:
            value = atom_of(kind, text, start)
            if stack and stack[-1].space and text[:1] == b":" and len(stack[-1].items) % 2 == 0:
                value = _qualified(value, stack[-1].space)
        if discard and discard[-1] == len(stack):
            discard.pop()
        elif stack:
            stack[-1].items.append(value)
        else:
            yield start, position, value
    if position < len(data):
        raise EdnError("something that is not EDN", position, stack[0].start if stack and data[position] == ord('"') else -1)
    if stack:
        raise EdnError(f"a {stack[-1].opener.decode()} that is never closed", stack[-1].start, stack[0].start)


def _qualified(name: str, space: str) -> str:
    """Return a key of a namespaced map with its namespace. `:_/name` means a key without one."""
    return name.removeprefix("_/") if "/" in name else f"{space}/{name}"


def set_of(items: list[Any]) -> list[Any]:
    """Return a set's elements in canonical order, so that equal sets give equal lists."""
    kinds = set(map(type, items))
    return sorted(items) if kinds in ({int}, {str}) else sorted(items, key=_rank)


def _rank(value: Any) -> tuple[Any, ...]:
    if isinstance(value, list):
        return 4, list(map(_rank, value))
    if isinstance(value, dict):
        return 5, sorted((name, _rank(item)) for name, item in value.items())
    if isinstance(value, str):
        return 3, value
    return (0,) if value is None else (1, value) if isinstance(value, bool) else (2, value, type(value).__name__)


def map_of(items: list[Any], start: int) -> dict[str, Any]:
    """Build a dict from alternating keys and values. Raise EdnError for a missing value or a duplicate key."""
    if len(items) % 2:
        raise EdnError("a map with a key but no value", start)
    names = items[::2]
    mapping: dict[str, Any] = dict(zip(names, items[1::2], strict=True)) if set(map(type, names)) == {str} else {}
    if 2 * len(mapping) == len(items):
        return mapping
    mapping = {}
    for i in range(0, len(items), 2):
        name = _key(items[i])
        if name in mapping:
            raise EdnError(f"a map that has the key {name[:40]} twice (names of JSON are strings)", start)
        mapping[name] = items[i + 1]
    return mapping


def _key(value: Any) -> str:
    """Convert a value to a JSON object key. That must be a string, so 1 and "1" become the same."""
    if isinstance(value, str):
        return value
    if isinstance(value, list | dict):
        return str(_by_names(value))
    return {None: "null", True: "true", False: "false"}[value] if value is None or isinstance(value, bool) else str(value)


def _by_names(value: Any) -> Any:
    """Return the value with all its maps sorted by key, so that equal values print the same."""
    if isinstance(value, list):
        return list(map(_by_names, value))
    return {name: _by_names(value[name]) for name in sorted(value)} if isinstance(value, dict) else value


def atom_of(kind: str, text: bytes, start: int) -> Any:
    """Return the value of a string, character or atom token. Raise EdnError if it is invalid."""
    try:
        if kind == "string":
            plain = text[1:-1].decode()
            if "\\" in plain:  # a character beyond 16 bits is written as two escapes
                plain = _ESCAPED.sub(_unescaped, plain).encode("utf-16", "surrogatepass").decode("utf-16")
            return plain
        if kind == "char":
            return _character(text[1:].decode())
        if text.startswith(b":"):
            return text[1:].decode()
        if text in (b"nil", b"true", b"false"):
            return {b"nil": None, b"true": True, b"false": False}[text]
        return _number(text, start) if text[:1] in b"+-0123456789" else text.decode()
    except UnicodeDecodeError as error:
        raise EdnError("text that is not UTF-8", start) from error


def _number(text: bytes, start: int) -> Any:
    """Return an integer or float. A ratio, a decimal that no float represents exactly, and a symbol are returned as text."""
    if len(text) > MOST_DIGITS and text.rstrip(b"NM").lstrip(b"+-").isdigit():
        raise EdnError(f"a number with more than {MOST_DIGITS} digits", start)
    if _INTEGER.match(text):
        return int(text.rstrip(b"NM"))
    if _FLOAT.match(text):
        return decimal_of(text[:-1].decode()) if text.endswith(b"M") else float(text)
    if _RATIO.match(text):
        ratio = Fraction(text.decode())
        return ratio.numerator if ratio.denominator == 1 else str(ratio)
    return text.decode()


def decimal_of(text: str) -> int | float | str:
    """Return a decimal as an integer or float, or as text if neither is exact. 7M, 7.0M and 7.00M give the same number."""
    try:
        decimal = Decimal(text)
    except DecimalException:  # an exponent that is too large
        return text
    if decimal.adjusted() < MOST_DIGITS and decimal == decimal.to_integral_value():
        return int(decimal)
    number = float(decimal)
    return number if decimal == Decimal(repr(number)) else str(decimal.normalize(Context(len(text), Emin=MIN_EMIN, Emax=MAX_EMAX)))


def _character(name: str) -> str:
    if _CODED.fullmatch(name):
        return chr(int(name[1:], 16 if name[0] == "u" else 8))
    return _CHARACTERS.get(name, name)


def _unescaped(match: re.Match[str]) -> str:
    name = match[1]
    return chr(int(name[1:], 16)) if len(name) == 5 else _ESCAPES.get(name, name)


_NAME = rb"[A-Za-z][A-Za-z0-9*+!?<>=_-]*"
_PIECE = re.compile(rb"(?:(?:\{|, ):%s (?::%s(?=[,}]))?)+|\[:%s[ \]]" % (_NAME, _NAME, _NAME))
_KEY = re.compile(rb"(\{|, ):(%s) " % _NAME)
_KEYWORD = re.compile(rb":(%s)(?=[,}\] ]|$)" % _NAME)
_WORD = re.compile(rb'"[\w.-]*"')
_TYPE, _TYPES = re.compile(rb"(?<=:type ):(?:invoke|ok|fail|info)(?=[,}])"), (b":invoke", b":ok", b":fail", b":info")
SAMPLE, MOST_PIECES = 1 << 16, 40


def plain_to_json(data: bytes) -> bytes | None:
    """Rewrite simple EDN lines as JSON lines by text replacement, at about 0.02 s per MB.

    Return None if there are sets, tags, comments or strings of several words. Otherwise, fragments made of keys and keywords (`, :type :ok,
    :process `) are collected from a sample and replaced everywhere with `bytes.replace`. Anything that this misses (a keyword that was not
    in the sample, a map in a list, a nil after a nil) leaves invalid JSON, so the result is correct if it decodes.
    """
    quotes = data.count(b'"')
    words = _WORD.findall(data) if quotes else []
    if 2 * len(words) != quotes:  # every fragment has a space or bracket, so it cannot occur inside a one-word string
        return None
    if any(mark in data for mark in (b"#", b";", b"\\", b"(", b"'", b"\t")):
        return None
    sample = data[:SAMPLE] + data[len(data) // 2 : len(data) // 2 + SAMPLE] + data[-SAMPLE:]
    found = set(_PIECE.findall(sample))
    fragments = found | {_TYPE.sub(type_, fragment) for fragment in found for type_ in _TYPES}  # a sample may lack the rare ones
    if len(fragments) > MOST_PIECES:
        return None
    if words and hidden({word[1:-1] for word in words}, b"\n".join(fragments)):
        return None
    for fragment in sorted(fragments, key=len, reverse=True):
        data = data.replace(fragment, _KEYWORD.sub(rb'"\1"', _KEY.sub(rb'\1"\2":', fragment)).replace(b", ", b","))
    data = data.replace(b" ", b",")
    for before, after in ((b",", b"]"), (b":", b","), (b":", b"}")):
        data = data.replace(before + b"nil" + after, before + b"null" + after)
    return data
