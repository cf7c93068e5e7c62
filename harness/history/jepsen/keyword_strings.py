"""Keeps EDN strings distinct from keywords with the same letters: `"a"` and `:a` differ in Clojure, but JSON has only strings.

Splitbrain reads keywords as plain strings. But if :a was written and "a" was read, the history must not be valid: for Jepsen's checkers "a"
was never written. So if the clients' keys and values have both, the string keeps its quotes there as part of its text. Names of operations
and micro-operations may be written either way, and the keys of maps do not count.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Set
from typing import Any

from splitbrain.harness.history.raw_ops import is_nemesis

_STRING = re.compile(rb'"((?:[^"\\]++|\\.)*+)"|\\.|;[^\n]*', re.S)  # characters and comments match too, so that their quotes do not count
_NAME = rb"""([^\s,;"\[\](){}\\]+)"""
_KEYWORD = re.compile(b":" + _NAME)
_LOG_STRING = re.compile(rb'"([^"\\]+)"')
# Map keys follow a brace or a comma. The colon comes first, since a search is much faster if it begins with a literal.
_LOG_KEYWORD = re.compile(rb":(?<=[\s\[(]:)(?<!, :)" + _NAME)
MAX_DIRECT_SEARCHES = 20  # up to this many strings, searching for each is faster than listing all keywords
VALUE_FIELDS = ("key", "value")
EXEMPT_NAMES = frozenset(
    b"invoke ok fail info nemesis txn append r w read write cas add remove get put delete send poll start stop true false nil".split()
)


def list_strings(text: bytes) -> set[bytes]:
    """Return the strings as they are spelled."""
    return set(_STRING.findall(text)) - {b""} if b'"' in text else set()


def find_ambiguous_strings(strings: Set[bytes], text: bytes, keyword: re.Pattern[bytes] = _KEYWORD) -> Set[bytes]:
    """Return those of `strings` that may also occur as keywords, anywhere in the text."""
    candidates = strings - EXEMPT_NAMES
    if len(candidates) <= MAX_DIRECT_SEARCHES:
        candidates = {string for string in candidates if b":" + string in text}
    return candidates & set(keyword.findall(text)) if candidates else frozenset()


def quote_strings(data: bytes, chosen: Set[bytes] | None = None) -> bytes:
    """Return the EDN with quotes added inside these strings, or inside all."""
    return _STRING.sub(lambda match: b'"\\"%s\\""' % match[1] if match[1] and (chosen is None or match[1] in chosen) else match[0], data)


def quote_ambiguous_strings(data: bytes) -> bytes:
    """Return a log with quotes added inside the strings that are keywords anywhere in it; the same object if there are none."""
    ambiguous = find_ambiguous_strings(set(_LOG_STRING.findall(data)), data, _LOG_KEYWORD) if b'"' in data else frozenset[bytes]()
    return _LOG_STRING.sub(lambda match: b'"\\"%s\\""' % match[1] if match[1] in ambiguous else match[0], data) if ambiguous else data


def is_client_op(item: Any) -> bool:
    """Return whether a parsed form is a map that is not the nemesis's."""
    return isinstance(item, dict) and not is_nemesis(item.get("process"))


def split_words(quoted_items: Iterable[Any]) -> tuple[set[bytes], set[bytes]]:
    """Return (the strings, the keywords) in the clients' keys and values, given forms whose strings all got quotes from `quote_strings`."""
    parts = [item[name] for item in quoted_items if is_client_op(item) for name in VALUE_FIELDS if name in item]
    for part in parts:  # which grows meanwhile
        parts += part if isinstance(part, list) else part.values() if isinstance(part, dict) else ()
    words = {word.encode(errors="surrogatepass") for word in {part for part in parts if isinstance(part, str)}}
    return {word[1:-1] for word in words if word[:1] == b'"'}, {word for word in words if word[:1] != b'"'}
