"""A fast EDN parser for common values, which falls back to the full parser.

edn.py matches each token separately and takes ten times as long; the other fast readers do not support sets. Values are built by edn.py's
own functions, so both parsers agree. A text with a comment, an escape, a character, a namespace or an error is parsed again by edn.py,
which also reports where an error is.
"""

from __future__ import annotations

import re
from typing import Any

from splitbrain.harness.history.jepsen.edn import PLAIN_TAGS, EdnError, apply_tag, iter_forms, make_map, make_set, parse_atom
from splitbrain.harness.history.limits import MAX_DEPTH

_TOKEN = re.compile(rb"""[\[\](){}]|\#\{|"[^"\\]*"|[^\s,;"\[\](){}\\]+|[;"\\]""")
_OPENS = {b"[": b"]", b"(": b")", b"{": b"}", b"#{": b"}"}
_CLOSES = frozenset(_OPENS.values())
_TAG = re.compile(rb"#[A-Za-z][\w./-]*")
_UNSUPPORTED = frozenset((b";", b"\\", b'"'))  # as single tokens, these mean a comment, a character or a string with an escape
_ZERO = ord("0")
_MAX_CACHED_ATOMS = 1 << 16
_BLOCK_BYTES = 1 << 20  # bytes that are tokenized at once


def parse_edn_values(data: bytes) -> list[Any]:
    """Return all top-level values. Raise EdnError for invalid EDN."""
    parsed = _parse_fast(data)
    return parsed if parsed is not None else [value for _, _, value in iter_forms(data)]


def _parse_fast(data: bytes) -> list[Any] | None:
    """Return all top-level values, or None if anything is unsupported or invalid."""
    atom_cache: dict[bytes, Any] = {}
    stack: list[tuple[bytes, list[Any]]] = []  # for each open form: its opening token, and the enclosing form's items so far
    tags: list[tuple[int, int, bytes]] = []  # for each tag in an open form: that form's depth, the index of the tagged item, the tag
    items: list[Any] = []
    begin = 0
    while begin < len(data):
        # Tokenize one block of whole lines at a time, to bound the size of the token list.
        end = len(data) if begin + _BLOCK_BYTES >= len(data) else data.find(b"\n", begin + _BLOCK_BYTES) + 1 or len(data)
        for token in _TOKEN.findall(data, begin, end):
            if token in atom_cache:
                items.append(atom_cache[token])
            elif token in _OPENS:
                stack.append((token, items))
                items = []
            elif token in _CLOSES:
                if not stack or _OPENS[stack[-1][0]] != token or len(stack) > MAX_DEPTH:
                    return None
                if tags and not _apply_tags(tags, len(stack), items):
                    return None
                (opener, outer_items), inner_items = stack.pop(), items
                items = outer_items
                try:
                    items.append(make_map(inner_items, 0) if opener == b"{" else make_set(inner_items) if opener == b"#{" else inner_items)
                except EdnError:
                    return None
            elif token.isdigit() and len(token) < 19 and token[0] != _ZERO:
                items.append(int(token))
            elif token[:1] not in b"#^":
                if token in _UNSUPPORTED:
                    return None
                try:
                    value = parse_atom("string" if token[:1] == b'"' else "atom", token, 0)
                except EdnError:
                    return None
                if len(atom_cache) == _MAX_CACHED_ATOMS:
                    atom_cache.clear()
                atom_cache[token] = value
                items.append(value)
            elif _TAG.fullmatch(token) is not None:
                tags.append((len(stack), len(items), token))
            else:
                return None
        begin = end
    return items if not stack and _apply_tags(tags, 0, items) else None


def _apply_tags(tags: list[tuple[int, int, bytes]], depth: int, items: list[Any]) -> bool:
    """Apply and remove the tags of the complete form at this depth. Return False if one has no item, or an item several."""
    end = len(items)
    while tags and tags[-1][0] == depth:
        _, index, tag = tags.pop()
        if index >= end:
            return False
        if tag not in PLAIN_TAGS:
            items[index] = apply_tag(tag[1:].decode(), items[index])
        end = index
    return True
