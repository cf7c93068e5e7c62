"""Tells which of many words occur in a text, in a time that hardly depends on their number."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Collection

KEY_LENGTH = 8
MAX_UNINDEXED = 16  # so few words are found faster one by one
_LONG_RUN = re.compile(rb"[A-Za-z0-9]{%d,}" % KEY_LENGTH)


class SubstringIndex:
    """Words of ASCII letters and digits. A long one can occur only within a long run of those, where it is looked up by its beginning."""

    def __init__(self, words: Collection[bytes]) -> None:
        self._unindexed: list[bytes] = []
        self._by_key: dict[bytes, list[bytes]] = defaultdict(list)
        for word in words:
            if len(word) < KEY_LENGTH or len(words) <= MAX_UNINDEXED:
                self._unindexed.append(word)
            else:
                self._by_key[word[:KEY_LENGTH]].append(word)

    def find(self, data: bytes) -> set[bytes]:
        """Return the words that occur in the data."""
        found = {word for word in self._unindexed if word in data}
        if not self._by_key:
            return found
        for run in set(_LONG_RUN.findall(data)):
            for start in range(len(run) - KEY_LENGTH + 1):
                if words := self._by_key.get(run[start : start + KEY_LENGTH]):
                    found.update(word for word in words if run.startswith(word, start))
        return found
