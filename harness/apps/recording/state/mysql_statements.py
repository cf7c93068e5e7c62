"""Builds the statements that delete and insert rows of a MySQL or MariaDB table, given their images (scenarios/stores/mysql_table.py)."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterator, Sequence
from typing import NamedTuple

import msgspec

from splitbrain.harness.apps.recording.state.mysql_json import ScalarTypes, build_document
from splitbrain.harness.apps.recording.state.restorable import RestoreError
from splitbrain.harness.apps.scenarios.stores.mysql_table import INTEGERS, NUMBERED, ORDERED, Column, quote, select_digest

NUMBERS = (*INTEGERS, *NUMBERED, "decimal")
TEXTS = ("float", "double", "date", "time", "datetime", "timestamp", "year", "json")  # written as they are shown
CHUNK_BYTES = 1 << 18  # a longer value is sent in pieces, since its hexadecimal digits may exceed max_allowed_packet
IMAGE = msgspec.msgpack.Decoder(list[int | bytes | None])
JsonTypes = dict[tuple[int, int], ScalarTypes]  # by a row's digest and a column's place


class Layout(NamedTuple):
    """A table: its name as SQL, the columns that are not generated, their (character set, collation) if any, and its primary key."""

    name: str
    columns: list[Column]
    charsets: list[tuple[str, str] | None]
    key: list[int]
    engine: str
    hashed: str  # see `choose_hash`

    @property
    def digest(self) -> str:
        """SQL for a row's digest."""
        return select_digest(self.columns, self.hashed)


def read_digest(image: bytes) -> int:
    """Return the digest with which an image begins."""
    digest = IMAGE.decode(image)[0]
    assert isinstance(digest, int)
    return digest


def match_rows(layout: Layout, images: Sequence[bytes]) -> str:
    """Return a condition for the rows that equal one of the images. Without a usable key, it takes a scan."""
    rows = [IMAGE.decode(image) for image in images]
    conditions = [f"{layout.digest} IN ({', '.join(str(row[0]) for row in rows)})"]
    if key := [place for place in layout.key if layout.columns[place].kind in ORDERED]:
        tuples = [[_write_value(layout, place, row[place + 1]) for place in key] for row in rows]
        names = [quote(layout.columns[place].name) for place in key]
        if len(key) == 1:
            conditions.insert(0, f"{names[0]} IN ({', '.join(values[0] for values in tuples)})")
        else:  # DELETE uses no index for a list of tuples
            conditions.insert(0, f"({' OR '.join(' AND '.join(map('{} = {}'.format, names, values)) for values in tuples)})")
    return " AND ".join(conditions)


def build_deletes(layout: Layout, images: Sequence[bytes]) -> list[str]:
    """Return statements that delete each image as often as it is listed, however many equal rows there are."""
    if layout.key:
        return [f"DELETE FROM {layout.name} WHERE {match_rows(layout, images)}"]
    return [f"DELETE FROM {layout.name} WHERE {match_rows(layout, [image])} LIMIT {count}" for image, count in Counter(images).items()]


def build_inserts(layout: Layout, images: Sequence[bytes], json_types: JsonTypes | None = None) -> Iterator[str]:
    """Yield statements that insert the images."""
    rows = []
    variables = 0
    for image in images:
        values = []
        for place, value in enumerate(IMAGE.decode(image)[1:]):
            if isinstance(value, bytes) and len(value) > CHUNK_BYTES:
                name = f"@splitbrain{variables}"
                variables += 1
                for start in range(0, len(value), CHUNK_BYTES):
                    piece = f"x'{value[start : start + CHUNK_BYTES].hex()}'"
                    yield f"SET {name} = CONCAT({name}, {piece})" if start else f"SET {name} = {piece}"
                values.append(f"CONVERT({name} USING utf8mb4)" if layout.columns[place].kind == "json" else name)
            else:
                values.append(_write_value(layout, place, value))
            if isinstance(value, bytes) and layout.columns[place].kind == "json":
                types = (json_types or {}).get((read_digest(image), place), {})
                values[-1] = build_document(values[-1], value, types)
        rows.append(f"({', '.join(values)})")
    yield f"INSERT INTO {layout.name} ({', '.join(quote(column.name) for column in layout.columns)}) VALUES {', '.join(rows)}"


def _write_value(layout: Layout, place: int, value: int | bytes | None) -> str:
    if value is None:
        return "NULL"
    assert isinstance(value, bytes)
    kind = layout.columns[place].kind
    charset = layout.charsets[place]
    if kind in NUMBERS:
        if not re.fullmatch(rb"-?\d+(?:\.\d+)?", value):
            raise RestoreError(f"a saved value of {layout.name} is not a number")
        return value.decode()
    if charset:
        return f"_{charset[0]} x'{value.hex()}' COLLATE {charset[1]}"
    return f"_{'utf8mb4' if kind in TEXTS else 'binary'} x'{value.hex()}'"
