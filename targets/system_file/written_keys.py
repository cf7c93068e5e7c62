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
    unseen  the acknowledged keys that no read or list has shown yet
    newest  the key that was acknowledged last
    is_late the system is known to store writes only after it has acknowledged them
    """

    def __init__(self) -> None:
        self.values: dict[str, int | None] = {}
        self.ids: dict[str, ItemId] = {}
        self.stored: set[str] = set()
        self.removed: set[str] = set()
        self.unseen: set[str] = set()
        self.newest = ""
        self.is_late = False
        self._missed: set[tuple[str, str]] = set()  # (node, key)
        self._by_spelling: dict[str, str] = {}

    def add(self, key: str, value: int | None) -> None:
        """Take note of a key before it is sent."""
        self.values[key] = value
        for name in ("key", *KEY_HASHES):
            spelling = str(look_up({"key": key}, f"op.{name}"))
            self._by_spelling["-".join(_WORD.findall(spelling.lower()))] = key

    def note_acknowledged(self, key: str) -> None:
        """Take note of a successful write."""
        self.stored.add(key)
        self.unseen.add(key)
        self.newest = key

    def note_read(self, node: str, key: str, is_shown: bool) -> None:
        """Take note of whether a node has shown a key."""
        if key not in self.unseen:
            return
        if is_shown:
            self.unseen.remove(key)
            self.is_late |= (node, key) in self._missed
        else:
            self._missed.add((node, key))

    def forget_lateness(self) -> None:
        """Disregard the reads so far."""
        self.is_late = False
        self._missed.clear()

    def find(self, field: Any) -> str:
        """Return the first key in a field's text, or "". Only whole words count, so that `k1` is not found in `k17`."""
        words = _WORD.findall(str(field).lower())
        for start in range(len(words)):
            for length in range(MAX_WORDS_IN_KEY, 0, -1):
                if key := self._by_spelling.get("-".join(words[start : start + length])):
                    return key
        return ""
