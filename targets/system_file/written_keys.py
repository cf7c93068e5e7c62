"""What a run has written to an application, and which of its keys a text contains."""

from __future__ import annotations

import re
from typing import Any

from splitbrain.targets.system_file.placeholders import KEY_HASHES, look_up
from splitbrain.targets.system_file.replies import ItemId

_WORD = re.compile(r"[0-9a-z]+")
MAX_WORDS_IN_KEY = 6


class WrittenKeys:
    """The keys that were sent.

    values  key -> the value that was sent; None if another process sent it
    ids     key -> the id with which the server acknowledged it
    stored  the keys that were acknowledged, or that a list has shown
    removed the keys of which `cleanup` has removed an item by its id
    """

    def __init__(self) -> None:
        self.values: dict[str, int | None] = {}
        self.ids: dict[str, ItemId] = {}
        self.stored: set[str] = set()
        self.removed: set[str] = set()
        self._by_spelling: dict[str, str] = {}

    def add(self, key: str, value: int | None) -> None:
        """Take note of a key before it is sent."""
        self.values[key] = value
        for name in ("key", *KEY_HASHES):
            spelling = str(look_up({"key": key}, f"op.{name}"))
            self._by_spelling["-".join(_WORD.findall(spelling.lower()))] = key

    def find(self, field: Any) -> str:
        """Return the first key in a field's text, or "". Only whole words count, so that `k1` is not found in `k17`."""
        words = _WORD.findall(str(field).lower())
        for start in range(len(words)):
            for length in range(MAX_WORDS_IN_KEY, 0, -1):
                if key := self._by_spelling.get("-".join(words[start : start + length])):
                    return key
        return ""
