"""Keeps strings and keywords with the same letters distinct: `"a"` and `:a` are two values in Clojure, but JSON has only strings.

Why it exists  if :a was written and "a" read, the history must not be valid; for Jepsen's checkers "a" was never written.
Relies on      keywords becoming plain strings, as everywhere here; a string with the same letters keeps its quotes if a history has both as
               values. Names of operations and micro-operations may be written either way; keys of maps are not affected.
"""

from __future__ import annotations

import re
from collections.abc import Set

_STRING = re.compile(rb'"([^"\\]+)"')
_KEYWORD = re.compile(rb"""(?<=[\s\[(])(?<!, ):([^\s,;"\[\](){}\\]+)""")  # map keys follow a brace or a comma
FEW = 20  # strings that are looked for one by one, which is faster than listing all keywords
NAMES = frozenset(
    b"invoke ok fail info nemesis txn append r w read write cas add remove get put delete send poll start stop true false nil".split()
)


def hidden(strings: Set[bytes], text: bytes) -> Set[bytes]:
    """The strings that also occur as keywords in the text."""
    mattering = strings - NAMES
    if len(mattering) <= FEW:
        mattering = {string for string in mattering if b":" + string in text}
    return mattering & set(_KEYWORD.findall(text)) if mattering else frozenset()


def marked(data: bytes) -> bytes:
    """The EDN with quotes added inside strings that also occur as keywords; unchanged if there are none."""
    both = hidden(set(_STRING.findall(data)), data) if b'"' in data else frozenset[bytes]()
    return _STRING.sub(lambda match: b'"\\"%s\\""' % match[1] if match[1] in both else match[0], data) if both else data
