"""Reads what a Redis server holds besides its keys: function libraries and search indexes."""

from __future__ import annotations

import re
from collections import Counter
from pathlib import Path

import msgspec

from splitbrain.harness.apps.recording.state.journal import create_private
from splitbrain.harness.apps.recording.state.redis_server import Command, pair_up
from splitbrain.harness.apps.scenarios.stores.redis import Link

FILE = "definitions"
# FT.INFO omits aliases, synonyms and some options. So any command that may have changed an index counts as a change.
INDEX_COMMAND = re.compile(rb"cmdstat_(?:flush|_?ft\._?(?:create|alter|drop|alias(?:add|del|update)|synupdate|dict(?:add|del)))", re.I)


class Definitions(msgspec.Struct, frozen=True):
    """A server's definitions at one moment. `index_calls` counts the calls of each INDEX_COMMAND since the server's start."""

    libraries: dict[bytes, bytes]  # name -> code
    indexes: frozenset[bytes]
    index_calls: dict[bytes, int]

    def has_same_indexes(self, later: Definitions) -> bool:
        """Return True if no search index has been added, removed or changed."""
        if self.indexes != later.indexes:
            return False
        return not self.indexes or self.index_calls == later.index_calls


def read_definitions(link: Link, counters: Counter[bytes]) -> Definitions:
    """Return the present definitions. A server without functions or without the search module has none of these."""
    _, libraries, indexes = link.call_all([("SELECT", 0), ("FUNCTION", "LIST", "WITHCODE"), ("FT._LIST",)])
    return Definitions(
        libraries={library[b"library_name"]: library[b"library_code"] for library in map(pair_up, libraries or ())},
        indexes=frozenset(indexes or ()),
        index_calls={name: count for name, count in counters.items() if INDEX_COMMAND.match(name)},
    )


def plan_libraries(present: Definitions, wanted: Definitions) -> list[Command]:
    """Return the commands that put back the function libraries. Deletions come first, since a function may have moved."""
    stale = [name for name, code in present.libraries.items() if wanted.libraries.get(name) != code]
    missing = [code for name, code in wanted.libraries.items() if present.libraries.get(name) != code]
    return [*(("FUNCTION", "DELETE", name) for name in stale), *(("FUNCTION", "LOAD", code) for code in missing)]


def save_definitions(folder: Path, definitions: Definitions) -> None:
    """Store the definitions of checkpoint 0."""
    with create_private(folder / FILE) as file:
        file.write(msgspec.msgpack.encode(definitions))


def load_definitions(folder: Path) -> Definitions | None:
    """Return the definitions of checkpoint 0, or None if the copy is from a version that stored only keys."""
    try:
        return msgspec.msgpack.decode((folder / FILE).read_bytes(), type=Definitions)
    except FileNotFoundError:
        return None
