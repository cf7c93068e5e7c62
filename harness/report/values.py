"""Formats the values of operations for reading, in the verdict's example and in tooltips."""

from __future__ import annotations

from itertools import islice
from typing import Any

import msgspec

from splitbrain.harness.core.secrets.masking import mask_urls
from splitbrain.harness.core.util.formatting import format_count, shorten

MAX_VALUE_CHARS = 90
TAIL_CHARS = 12
LIST_HEAD, LIST_TAIL = 2, 3  # elements that a long list keeps
MAX_DEPTH = 3  # levels of nesting that are shown


def format_value(value: Any, max_chars: int = MAX_VALUE_CHARS, depth: int = 0) -> str:
    """Format a value on one line, a string without quotes unless it is in a list. A large collection is cut, and says its size."""
    if isinstance(value, dict | list | tuple) and depth >= MAX_DEPTH:
        return "…"
    # Each item takes some characters, so no more than `max_chars` of a collection need to be formatted.
    if isinstance(value, dict):
        text = ", ".join(f"{format_value(key)}: {format_value(item, depth=depth + 1)}" for key, item in islice(value.items(), max_chars))
        if len(text) <= 2 * max_chars:
            return f"{{{text}}}"
        return f"{{{shorten(text, max_chars)}}} ({format_count(len(value), 'entry', 'entries')})"
    if isinstance(value, list | tuple):
        if len(value) <= max_chars // 2 and len(text := _join(value, depth)) <= max_chars + len(value):
            return f"[{text}]"
        is_long = len(value) > LIST_HEAD + LIST_TAIL
        text = f"{_join(value[:LIST_HEAD], depth)}, …, {_join(value[-LIST_TAIL:], depth)}" if is_long else _join(value, depth)
        return f"[{shorten(text, max_chars, TAIL_CHARS)}] ({format_count(len(value), 'element')})"
    text = value if isinstance(value, str) and value else msgspec.json.encode(value, enc_hook=str).decode()
    return shorten(mask_urls(text) if "://" in text else text, max_chars, TAIL_CHARS)  # shortening first could hide that it is a URL


def _join(elements: Any, depth: int) -> str:
    texts = (format_value(element, depth=depth + 1) for element in elements)
    return ", ".join(f'"{text}"' if isinstance(element, str) and element else text for element, text in zip(elements, texts, strict=True))


def split_key(value: Any) -> tuple[Any, Any]:
    """Return the key of an operation's value and the rest. The key is None unless the value has the form {"key": k, "value": v}."""
    if isinstance(value, dict) and "key" in value and value.keys() <= {"key", "value"}:
        return value["key"], value.get("value")
    return None, value
