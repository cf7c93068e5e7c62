"""Keeps EDN strings distinct from keywords with the same letters: `"a"` and `:a` differ in Clojure, but JSON has only strings.

Splitbrain reads keywords as plain strings. But if :a was written and "a" was read, the history must not be valid: for Jepsen's checkers "a"
was never written. So if a history has both as values, the string keeps its quotes as part of its text. Names of operations and
micro-operations may be written either way, and map keys are not affected.
"""

from __future__ import annotations

import re
from collections.abc import Set

_STRING = re.compile(rb'"([^"\\]+)"')
_KEYWORD = re.compile(rb"""(?<=[\s\[(])(?<!, ):([^\s,;"\[\](){}\\]+)""")  # map keys follow a brace or a comma
MAX_DIRECT_SEARCHES = 20  # up to this many strings, searching for each is faster than listing all keywords
EXEMPT_NAMES = frozenset(
    b"invoke ok fail info nemesis txn append r w read write cas add remove get put delete send poll start stop true false nil".split()
)


def find_ambiguous_strings(strings: Set[bytes], text: bytes) -> Set[bytes]:
    """Return those of `strings` that also occur as keywords in the text."""
    candidates = strings - EXEMPT_NAMES
    if len(candidates) <= MAX_DIRECT_SEARCHES:
        candidates = {string for string in candidates if b":" + string in text}
    return candidates & set(_KEYWORD.findall(text)) if candidates else frozenset()


def quote_ambiguous_strings(data: bytes) -> bytes:
    """Return the EDN with quotes added inside strings that also occur as keywords; the same object if there are none."""
    ambiguous = find_ambiguous_strings(set(_STRING.findall(data)), data) if b'"' in data else frozenset[bytes]()
    return _STRING.sub(lambda match: b'"\\"%s\\""' % match[1] if match[1] in ambiguous else match[0], data) if ambiguous else data
