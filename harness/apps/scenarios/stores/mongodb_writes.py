"""Finds out where a MongoDB server was written, so that only those places are read again.

A replica set's oplog names each written document. A standalone server has none, but `top` counts the writes of each collection. Neither
needs a setting. Both are read before the data, so a write that the data lacks is named by the next call.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Any, Protocol

import bson
from bson.codec_options import CodecOptions, DatetimeConversion

CODEC: CodecOptions[dict[str, Any]] = CodecOptions(
    datetime_conversion=DatetimeConversion.DATETIME_AUTO, unicode_decode_error_handler="replace"
)
OPLOG_FIELDS = ("op", "ns", "o._id", "o2._id")


@dataclass
class Writes:
    """What was written since the last call. Collections are named `database.collection`, and an id is `encode_id` of an `_id`.

    documents    collection -> id -> whether its first write inserted it
    appended     the collections that have had only inserts
    rewritten    the collections in which anything may have changed; `is_all` says that of all
    has_renamed  collections may have been created, dropped or renamed
    """

    documents: dict[str, dict[bytes, bool]] = field(default_factory=dict)
    appended: set[str] = field(default_factory=set)
    rewritten: set[str] = field(default_factory=set)
    is_all: bool = False
    has_renamed: bool = True


class WriteLog(Protocol):
    """A source of `Writes`. It raises PyMongo's errors."""

    def read(self, position: Any) -> tuple[Writes, Any]:
        """Return the writes since a position, and the new position. From None, all may have changed."""


def encode_id(value: Any) -> bytes:
    """Return the BSON element that a document with this `_id` begins with."""
    return bson.encode({"_id": value}, codec_options=CODEC)[4:-1]


class Oplog:
    """The writes on a member of a replica set. A position is the time and the term of an entry."""

    def __init__(self, client: Any) -> None:
        self._oplog = client.get_database("local", CODEC)["oplog.rs"]

    def read(self, position: Any) -> tuple[Writes, Any]:
        writes = Writes(is_all=position is None, has_renamed=False)
        if position is None:
            last = self._oplog.find_one({}, {"ts": 1, "t": 1}, sort=[("$natural", -1)])
            if last is None:  # the replica set has not been initiated
                return writes, None
            position = last["ts"], last.get("t")
        # Unlike a backward scan, this one waits for the earlier writes that are still being committed.
        fields = ["ts", "t", *OPLOG_FIELDS, *(f"o.applyOps.{each}" for each in OPLOG_FIELDS)]
        with self._oplog.find({"ts": {"$gte": position[0]}}, fields, oplog_replay=True) as entries:
            first = next(entries, None)
            if first is None or (first["ts"], first.get("t")) != position:  # it was overwritten or rolled back
                return self.read(None) if not writes.is_all else (writes, None)
            for entry in entries:
                position = entry["ts"], entry.get("t")
                for each in _list_operations(entry):
                    if each["op"] == "c":
                        writes.has_renamed = True
                    elif "_id" in (document := each.get("o2" if each["op"] == "u" else "o", {})):
                        writes.documents.setdefault(each["ns"], {}).setdefault(encode_id(document["_id"]), each["op"] == "i")
                    else:
                        writes.rewritten.add(each["ns"])
        return writes, position


def _list_operations(entry: dict[str, Any]) -> Iterator[dict[str, Any]]:
    """Yield an entry, or the writes of the transaction or batch that it holds."""
    if entry["op"] != "n":
        yield from entry.get("o", {}).get("applyOps", [entry]) if entry["op"] == "c" else [entry]


class Top:
    """The writes on a standalone server. A position holds each collection's counters. `$out` and renaming move none of them."""

    def __init__(self, client: Any) -> None:
        self._admin = client.admin

    def read(self, position: Any) -> tuple[Writes, Any]:
        totals = self._admin.command("top")["totals"]
        counts = {name: (each["writeLock"]["count"], each["insert"]["count"]) for name, each in totals.items() if name != "note"}
        writes = Writes(is_all=position is None)
        if position is not None:
            for name in {*counts, *position}:
                written, inserted = counts.get(name, (0, 0))
                were_written, were_inserted = position.get(name, (0, 0))
                if written - were_written == inserted - were_inserted > 0:  # every write was an insert
                    writes.appended.add(name)
                elif written != were_written:
                    writes.rewritten.add(name)
        return writes, counts


class NoLog:
    """For a login that may read neither: anything may have changed."""

    def read(self, position: Any) -> tuple[Writes, Any]:
        return Writes(is_all=True), None
