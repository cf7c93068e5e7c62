"""Reads the lists, sets and maps in a table's cells, as JSON, EDN, Python or NumPy print them.

The parsers of those languages would drop or change text that tells two cells apart: comments, tags, leading zeros, or the gap between two
strings. So this one knows only brackets, separators and elements, and rejects all else. An element has the value that it would have in a
cell of its own.
"""

from __future__ import annotations

import json
import math
import re
from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import Any

from splitbrain.harness.history.formats.csv_numbers import parse_number
from splitbrain.harness.history.jepsen.edn import make_map, make_set, parse_atom
from splitbrain.harness.history.raw_ops import parse_python_value

CERTAIN_NULLS = frozenset({"", "null", "NULL", "nil", "None"})  # as programming languages write it
BOOLEANS = {"true": True, "false": False}  # in any case
_STRING = r"""(?:"(?:[^"\\]|\\.)*+"|'(?:[^'\\]|\\.)*+')"""
_LETTER = r"""[^\s,;:"\[\](){}\\^]"""
STRING = re.compile(_STRING, re.DOTALL)
KEYWORD = re.compile(rf":(?::|{_LETTER})+")
_BIG_NUMBER = re.compile(r"-?(?:0|[1-9]\d*)(?:N|(?:\.\d+)?M)", re.ASCII)  # Clojure's
_WHOLE_FLOAT = re.compile(r"-?(?:0|[1-9]\d{0,14})\.", re.ASCII)  # NumPy's
_HUGE = re.compile(r"-?\d+(?:\.\d+)?[eE]\+?\d+", re.ASCII)
_CLOSERS = {"[": "]", "(": ")", "{": "}", "#{": "}"}
_SEPARATOR = re.compile(r"[ \t\r\n]*+(,|:(?=\s)|(?<!\s):|)[ \t\r\n]*+")


def _compile_token(letter: str) -> re.Pattern[str]:
    word = rf"(?!['#]|\.\.\.):?{letter}++"  # three dots stand for elements that were left out
    element = rf"[bu]?{_STRING}|\#(?!_){letter}++(?: ?{_STRING}| {word})?|{word}"  # a tag and its value are one element
    return re.compile(rf"[ \t\r\n]*+(?:(\#\{{|[\[({{])|({element})(?![(\[{{])|([\])}}]))", re.DOTALL)


_TOKEN = _compile_token(rf"(?:{_LETTER}|:)")
_KEY_TOKEN = _compile_token(_LETTER)  # a key ends at a colon


class MalformedListError(ValueError):
    """A text that begins like a list, set or map, but is none."""


def parse_collection(cell: str) -> Any:
    """Return the list or map in a cell that begins with a bracket. A set becomes a sorted list. Raise MalformedListError if it is none."""
    with suppress(json.JSONDecodeError):
        return _JSON.decode(cell)
    return _parse_whole(cell, parse_element)


def parse_spellings(cell: str) -> Any:
    """Return the list or map in a cell, with each element as it is spelled."""
    return _parse_whole(cell, str)


def parse_element(text: str) -> Any:
    """Return the value of a string, keyword, number or constant. Anything else is text."""
    if text[0] == ":":
        return text[1:]
    if text[-1] in "\"'" and STRING.fullmatch(text.removeprefix("u")):
        return _parse_string(text.removeprefix("u"))
    if text in CERTAIN_NULLS:
        return None
    if text.lower() in BOOLEANS:
        return BOOLEANS[text.lower()]
    if _WHOLE_FLOAT.fullmatch(text):
        return int(text[:-1])
    return parse_atom("atom", text.encode(), 0) if _BIG_NUMBER.fullmatch(text) else _parse_finite(text)


def _parse_finite(text: str) -> int | float | str:
    """Return a number, or else the text. Raise ValueError if it is beyond any float, where JSON and Python see infinity."""
    if _HUGE.fullmatch(text) and math.isinf(float(text)):
        raise ValueError(f"{text[:40]} is a number that is too large: if it is text, put it in quotes")
    return parse_number(text)


_JSON = json.JSONDecoder(parse_float=_parse_finite, parse_constant=str, strict=False)


def _parse_string(text: str) -> str:
    """Return the content of a string in quotes, or all of it if its escapes are neither JSON's nor Python's."""
    if "\\" not in text:
        return text[1:-1]
    for parse in (_JSON.decode, parse_python_value):
        with suppress(ValueError, SyntaxError):
            return str(parse(text))
    return text


def _parse_whole(cell: str, read_element: Callable[[str], Any]) -> Any:
    opener = "#{" if cell.startswith("#{") else cell[0]
    value, end = _parse_items(cell, len(opener), opener, read_element)
    if end < len(cell):
        raise MalformedListError("text follows its end")
    return value


def _parse_items(cell: str, position: int, opener: str, read_element: Callable[[str], Any]) -> tuple[Any, int]:
    """Return the collection whose opening bracket ends at `position`, and the position after it."""
    items: list[Any] = []
    separators: list[str] = []  # what follows each item: a comma, a colon, or ""
    may_be_set = True  # Python's sets have no lists, maps or keywords, so {[1]} or {:a} is a damaged map
    while token := (_KEY_TOKEN if opener == "{" and len(items) % 2 == 0 else _TOKEN).match(cell, position):
        inner_opener, element, closer = token.groups()
        if closer:
            if closer != _CLOSERS[opener] or separators[-1:] == [":"]:
                break
            if opener == "{" and (mapping := _build_map(items, separators[:-1])) is not None:
                return mapping, token.end()
            if opener == "{" and not (may_be_set and "" not in separators[:-1]):
                raise MalformedListError("its keys and values do not alternate")
            return _build_list(opener, items, separators[:-1]), token.end()
        may_be_set &= (inner_opener or element)[0] not in "[{:"
        if inner_opener:
            item, position = _parse_items(cell, token.end(), inner_opener, read_element)
        else:
            item, position = read_element(element), token.end()
        separator = _SEPARATOR.match(cell, position)
        assert separator is not None, "it may be empty"
        items.append(item)
        separators.append(separator[1])
        position = separator.end()
    raise MalformedListError(f"it cannot be read from {cell[position : position + 20]!r} on" if cell[position:] else "it is not closed")


def _build_map(items: list[Any], separators: Sequence[str]) -> dict[str, Any] | None:
    """Return the items as a map, or None if the separators between them are neither JSON's nor EDN's."""
    after_keys, after_values = set(separators[::2]), set(separators[1::2])
    is_like_json = after_keys <= {":"} and after_values <= {","}
    is_like_edn = after_keys == {""} and ":" not in after_values
    if len(items) % 2 or not (is_like_json or is_like_edn):
        return None
    if is_like_json and all(isinstance(key, str) for key in items[::2]):
        return dict(zip(items[::2], items[1::2], strict=True))
    return make_map(items, 0)


def _build_list(opener: str, items: list[Any], separators: Sequence[str]) -> list[Any]:
    # In [New York, Paris] or [1,5 2,5], neither the spaces nor the commas certainly separate elements.
    if len(set(separators)) > 1 or ":" in separators:
        raise MalformedListError("its elements are not all separated alike")
    return make_set(items) if opener in ("{", "#{") else items
