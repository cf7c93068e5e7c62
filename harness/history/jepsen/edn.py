"""Parses EDN, as Jepsen and Elle write it, into plain Python values.

Keywords, symbols and characters become strings; sets and lists become lists. Values that are equal in Clojure become equal here: a set's
elements are sorted, whatever order they were printed in. Values that differ in their tags stay different (`apply_tag`). The parser makes
one pass over the tokens with an explicit stack, so deep nesting cannot overflow Python's.

Most published histories are EDN, and no maintained parser reads a 50 MB file in seconds or says where a truncated file breaks off.

A form is one value of any kind, and an atom is a number, keyword, symbol, boolean or nil.

Source: the EDN format description (github.com/edn-format/edn), limited to what histories use, and Clojure's printing extensions.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from decimal import MAX_EMAX, MIN_EMIN, Context, Decimal, DecimalException
from fractions import Fraction
from typing import Any, NamedTuple

from splitbrain.harness.history.jepsen.keyword_strings import find_ambiguous_strings
from splitbrain.harness.history.limits import MAX_DEPTH, MAX_DIGITS, TOO_DEEP

TOKEN = re.compile(
    rb"""[\s,]+|;[^\n]*|(?P<string>"(?:[^"\\]|\\.)*")|(?P<open>\#\{|\#_|\^|[\[({])|(?P<close>[\])}])"""
    rb"""|(?P<tag>\#(?:[A-Za-z][\w./-]*|(?=")))|(?P<space>\#::?[^\s,;"\[\](){}\\]*)|(?P<unreadable>\#<[^>\n]*>)"""
    rb"""|(?P<char>\\(?:[A-Za-z0-9]+|[\x80-\xff]+|\S))|(?P<atom>[^\s,;"\[\](){}\\]+)""",
    re.S,
)
_CLOSES = {b"[": b"]", b"(": b")", b"{": b"}", b"#{": b"}"}
_CONSTANTS = {b"nil": None, b"null": None, b"true": True, b"false": False}  # null is JSON's, and nobody means it as a symbol
_ESCAPES = {"n": "\n", "t": "\t", "r": "\r", "b": "\b", "f": "\f", '"': '"', "\\": "\\"}
_ESCAPED = re.compile(r"\\(u[0-9a-fA-F]{4}|.)", re.S)
_CHARACTERS = {"newline": "\n", "space": " ", "tab": "\t", "return": "\r", "backspace": "\b", "formfeed": "\f"}
_CHARACTER_CODE = re.compile(r"u[0-9a-fA-F]{4}|o[0-7]{1,3}")
_INTEGER = re.compile(rb"[+-]?\d+[NM]?\Z")
_LEADING_ZERO = re.compile(rb"[+-]?0\d+N?\Z")  # EDN forbids it, and Clojure reads it as octal
_FLOAT = re.compile(rb"[+-]?\d+(\.\d*)?([eE][+-]?\d+)?M?\Z")
_RATIO = re.compile(rb"[+-]?\d+/0*[1-9]\d*\Z")
PLAIN_TAGS = (b"#uuid", b"#inst", b"#")  # of ids, dates and regular expressions, which are read as their strings
COLLECTION_TAGS = (b"#queue", b"#ordered/set")  # these only name the class of the vector that follows
_DISCARDS = (b"#_", b"^")  # a discarded form, and metadata
TAG_KEY = "#"


class EdnError(ValueError):
    """Invalid EDN at byte `offset`. If the text is truncated, `torn` is the start of the unfinished top-level form; otherwise -1."""

    def __init__(self, message: str, offset: int, torn: int = -1) -> None:
        super().__init__(message)
        self.offset, self.torn = offset, torn


class EdnDepthError(EdnError):
    """EDN that is nested too deeply."""


class _OpenForm(NamedTuple):
    """A form that is not closed yet. `space` is the namespace of a map's keys, as in `#:account{:id 1}`."""

    opener: bytes
    start: int
    items: list[Any]
    space: str


def parse_forms(data: bytes) -> list[tuple[int, Any]]:
    """Return (offset, value) for each top-level form. Raise EdnError for invalid EDN."""
    return [(start, value) for start, _, value in iter_forms(data)]


def iter_forms(data: bytes, position: int = 0, end: int | None = None) -> Iterator[tuple[int, int, Any]]:
    """Yield (begin, end, value) for each top-level form in data[position:end]. Raise EdnError at the first position that is not EDN."""
    stack: list[_OpenForm] = []
    prefixes: list[tuple[int, bytes]] = []  # (depth, text) of each tag or discard that waits for the next value at its depth
    end, namespace = len(data) if end is None else end, ""
    while (match := TOKEN.match(data, position, end)) is not None:
        start, position, kind = position, match.end(), match.lastgroup
        if kind is None:  # whitespace or a comment
            continue
        text = match.group(kind)
        if kind == "tag" or text in _DISCARDS:
            if len(prefixes) >= MAX_DEPTH:
                raise EdnDepthError(TOO_DEEP, start)
            prefixes.append((len(stack), text))
            continue
        # The prefix of a namespaced map (`#:account`) applies to the form that opens next.
        if kind == "space":
            namespace = text.decode(errors="replace").lstrip("#:")
            continue
        if kind == "open":
            if len(stack) >= MAX_DEPTH:
                raise EdnDepthError(TOO_DEEP, start)
            stack.append(_OpenForm(text, start, [], namespace))
            namespace = ""
            continue
        if kind == "close":
            if not stack or _CLOSES[stack[-1].opener] != text:
                raise EdnError(f"an unmatched {text.decode()}", start)
            if namespace or (prefixes and prefixes[-1][0] == len(stack)):  # it would otherwise apply to a form of a later operation
                raise EdnError(f"a tag, #_, ^ or #: with nothing after it but {text.decode()}", start)
            opener, start, items, _ = stack.pop()
            value: Any = make_map(items, start) if opener == b"{" else make_set(items) if opener == b"#{" else items
        else:
            value = parse_atom(kind, text, start)
            if stack and stack[-1].space and text[:1] == b":" and len(stack[-1].items) % 2 == 0:
                value = _qualify_key(value, stack[-1].space)
        # A value is complete. It is dropped, added to the enclosing form, or yielded if it is at the top level.
        prefix = b""
        while prefixes and prefixes[-1][0] == len(stack) and (prefix := prefixes.pop()[1]) not in _DISCARDS:
            value = value if prefix in (*PLAIN_TAGS, *COLLECTION_TAGS) else apply_tag(prefix[1:].decode(), value)
        if prefix in _DISCARDS:
            continue
        if stack:
            stack[-1].items.append(value)
        else:
            yield start, position, value
    # No token matches here. At a quote inside a form, that means a string without an end, so the text is truncated.
    if position < end:
        raise EdnError("invalid EDN syntax", position, stack[0].start if stack and data[position] == ord('"') else -1)
    if stack:
        raise EdnError(f"a {stack[-1].opener.decode()} that is never closed", stack[-1].start, stack[0].start)


def apply_tag(tag: str, value: Any) -> dict[str, Any]:
    """Return a tagged value as a map, which no text equals. A record keeps its fields, and gets its tag as a further one."""
    if isinstance(value, dict) and TAG_KEY not in value:
        return value | {TAG_KEY: tag}
    return {TAG_KEY + tag: value}


def _qualify_key(name: str, namespace: str) -> str:
    """Return a key of a namespaced map with its namespace. `:_/name` means a key without one."""
    return name.removeprefix("_/") if "/" in name else f"{namespace}/{name}"


def make_set(items: list[Any]) -> list[Any]:
    """Return a set's elements in canonical order, so that equal sets give equal lists."""
    kinds = set(map(type, items))
    return sorted(items) if kinds in ({int}, {str}) else sorted(items, key=_sort_key)


def _sort_key(value: Any) -> tuple[Any, ...]:
    """Return a key that orders values of mixed types: nil, booleans, numbers, strings, lists, maps."""
    if isinstance(value, list):
        return 4, list(map(_sort_key, value))
    if isinstance(value, dict):
        return 5, sorted((name, _sort_key(item)) for name, item in value.items())
    if isinstance(value, str):
        return 3, value
    return (0,) if value is None else (1, value) if isinstance(value, bool) else (2, value, type(value).__name__)


def make_map(items: list[Any], start: int) -> dict[str, Any]:
    """Build a dict from alternating keys and values. Raise EdnError for a missing value or a duplicate key."""
    if len(items) % 2:
        raise EdnError("a map with a key but no value", start)
    names = items[::2]
    # Fast path: all keys are strings, and none repeats.
    mapping: dict[str, Any] = dict(zip(names, items[1::2], strict=True)) if set(map(type, names)) == {str} else {}
    if 2 * len(mapping) == len(items):
        return mapping
    mapping = {}
    for i in range(0, len(items), 2):
        name = _to_json_key(items[i])
        if name in mapping:
            raise EdnError(f"a map that has the key {name[:40]} twice (after conversion to JSON, whose keys are strings)", start)
        mapping[name] = items[i + 1]
    return mapping


def _to_json_key(value: Any) -> str:
    """Convert a value to a JSON object key. That must be a string, so 1 and "1" become the same."""
    if isinstance(value, str):
        return value
    if isinstance(value, list | dict):
        return _print_sorted(value)
    return {None: "null", True: "true", False: "false"}[value] if value is None or isinstance(value, bool) else str(value)


def _print_sorted(value: Any) -> str:
    """Return a value as Python prints it, with all its maps sorted by key, so that equal values print the same."""
    if isinstance(value, list):
        return f"[{', '.join(map(_print_sorted, value))}]"
    if isinstance(value, dict):
        return "{" + ", ".join([f"{_print_name(name)}: {_print_sorted(value[name])}" for name in sorted(value)]) + "}"
    return repr(value)


def _print_name(name: str) -> str:
    """A key may be a printed map itself. Escaping its backslashes would double them at each level, so its length delimits it instead."""
    return f"{len(name)}:{name}" if "\\" in name else repr(name)


def parse_atom(kind: str, text: bytes, start: int) -> Any:
    """Return the value of a string, character or atom token. Raise EdnError if it is invalid."""
    try:
        if kind == "string":
            decoded = text[1:-1].decode()
            if "\\" in decoded:  # a character beyond 16 bits is written as two escapes
                decoded = _ESCAPED.sub(_unescape, decoded).encode("utf-16", "surrogatepass").decode("utf-16")
            return decoded
        if kind == "char":
            return _parse_character(text[1:].decode())
        if text.startswith(b":"):
            return text[1:].decode()
        if text in _CONSTANTS:
            return _CONSTANTS[text]
        if not text.decode().isprintable():  # such as nil or a number, with a NUL or a no-break space after it
            raise EdnError(f"an invisible character in {text.decode()[:40]!r}", start)
        return _parse_number(text, start) if text[:1] in b"+-0123456789" else text.decode()
    except UnicodeDecodeError as error:
        raise EdnError("text that is not UTF-8", start) from error


def _parse_number(text: bytes, start: int) -> Any:
    """Return an integer or float. A ratio, a decimal that no float represents exactly, an id such as 007 and a symbol are text."""
    if len(text) > MAX_DIGITS and text.rstrip(b"NM").lstrip(b"+-").replace(b"/", b"", 1).isdigit():
        raise EdnError(f"a number with more than {MAX_DIGITS} digits", start)
    if _LEADING_ZERO.match(text):
        return text.decode()
    if _INTEGER.match(text):
        return int(text.rstrip(b"NM"))
    if _FLOAT.match(text):
        return parse_decimal(text[:-1].decode()) if text.endswith(b"M") else float(text)
    if _RATIO.match(text):
        ratio = Fraction(text.decode())
        return ratio.numerator if ratio.denominator == 1 else str(ratio)
    return text.decode()


def parse_decimal(text: str) -> int | float | str:
    """Return a decimal as an integer or float, or as text if neither is exact. 7M, 7.0M and 7.00M give the same number."""
    try:
        decimal = Decimal(text)
    except DecimalException:  # an exponent that is too large
        return text
    if decimal.adjusted() < MAX_DIGITS and decimal == decimal.to_integral_value():
        return int(decimal)
    number = float(decimal)
    return number if decimal == Decimal(repr(number)) else str(decimal.normalize(Context(len(text), Emin=MIN_EMIN, Emax=MAX_EMAX)))


def _parse_character(name: str) -> str:
    if _CHARACTER_CODE.fullmatch(name):
        return chr(int(name[1:], 16 if name[0] == "u" else 8))
    return _CHARACTERS.get(name, name)


def _unescape(match: re.Match[str]) -> str:
    name = match[1]
    return chr(int(name[1:], 16)) if len(name) == 5 else _ESCAPES.get(name, name)


# For `rewrite_as_json`. A fragment is a run of map keys with any keyword values, or the opening of a micro-op (`[:r `).
_NAME = rb"[A-Za-z][A-Za-z0-9*+!?<>=_-]*"
_FRAGMENT = re.compile(rb"(?:(?:\{|, ):%s (?::%s(?=[,}]))?)+|\[:%s[ \]]" % (_NAME, _NAME, _NAME))
_KEY = re.compile(rb"(\{|, ):(%s) " % _NAME)
_KEYWORD = re.compile(rb":(%s)(?=[,}\] ]|$)" % _NAME)
_WORD = re.compile(rb'"[\w.-]*"')
_TYPE, _TYPES = re.compile(rb"(?<=:type ):(?:invoke|ok|fail|info)(?=[,}])"), (b":invoke", b":ok", b":fail", b":info")
SAMPLE_BYTES, MAX_FRAGMENTS = 1 << 16, 40


def rewrite_as_json(data: bytes) -> bytes | None:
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
    sample = data[:SAMPLE_BYTES] + data[len(data) // 2 : len(data) // 2 + SAMPLE_BYTES] + data[-SAMPLE_BYTES:]
    sampled_fragments = set(_FRAGMENT.findall(sample))
    fragments = sampled_fragments | {
        _TYPE.sub(type_, fragment) for fragment in sampled_fragments for type_ in _TYPES
    }  # a sample may lack the rare ones
    if len(fragments) > MAX_FRAGMENTS:
        return None
    if words and find_ambiguous_strings({word[1:-1] for word in words}, b"\n".join(fragments)):
        return None
    # Longest first, since one fragment may contain another.
    for fragment in sorted(fragments, key=len, reverse=True):
        data = data.replace(fragment, _KEYWORD.sub(rb'"\1"', _KEY.sub(rb'\1"\2":', fragment)).replace(b", ", b","))
    # The remaining spaces separate the elements of vectors.
    data = data.replace(b" ", b",")
    for before, after in ((b",", b"]"), (b":", b","), (b":", b"}")):
        data = data.replace(before + b"nil" + after, before + b"null" + after)
    return data
