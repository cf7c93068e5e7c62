"""Writes MySQL's JSON values back with the types that their text does not show.

JSON_OBJECT('price', 19.90, 'at', NOW()) holds a DECIMAL and a DATETIME. Read from its text, they would become the DOUBLE 19.9 and a
string. So such scalars are put into the document as SQL values. MariaDB keeps JSON as text, and needs none of this.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterator, Mapping
from decimal import Decimal
from typing import Any

ScalarTypes = dict[str, str]  # the JSON text of a scalar -> its JSON_TYPE
PLAIN_TYPES = "('OBJECT', 'ARRAY', 'BOOLEAN', 'NULL', 'INTEGER', 'UNSIGNED INTEGER', 'DOUBLE', 'STRING')"
CASTS = {"DATE": "DATE", "DATETIME": "DATETIME(6)", "TIMESTAMP": "DATETIME(6)", "TIME": "TIME(6)"}
MAY_BE_DECIMAL = re.compile(rb"\.\d+0\b|[\d.]{17}")


class Number(str):
    """The text of a number in a document."""


def select_typed_scalars(table: str, column: str, digest: str) -> str:
    """Return a query for the row's digest, the text and the type of each scalar in a column that is no plain JSON."""
    # The outer array makes the document itself an element.
    branches = [
        f"""SELECT {digest}, CAST(splitbrain_value AS CHAR), JSON_TYPE(splitbrain_value)
        FROM {table}, JSON_TABLE(JSON_ARRAY({column}), '{path}' COLUMNS (splitbrain_value JSON PATH '$')) splitbrain_values
        WHERE JSON_TYPE(splitbrain_value) NOT IN {PLAIN_TYPES}"""
        for path in ("$**.*", "$**[*]")
    ]
    return " UNION ALL ".join(branches)


def build_document(text_sql: str, text: bytes, types: Mapping[str, str]) -> str:
    """Return SQL for a document, given SQL for its text. Without `types`, a number is a DECIMAL only if no DOUBLE has its text."""
    if not types and not MAY_BE_DECIMAL.search(text):
        return text_sql
    replacements = []
    for path, scalar in _list_scalars(json.loads(text, parse_float=Number, parse_int=Number), "$"):
        if value := _build_scalar(scalar, types):
            replacements.append(f"_utf8mb4 x'{path.encode().hex()}', {value}")
    return f"JSON_REPLACE({text_sql}, {', '.join(replacements)})" if replacements else text_sql


def _list_scalars(value: Any, path: str) -> Iterator[tuple[str, str]]:
    """Yield each number and string with its path."""
    if isinstance(value, dict):
        for key, member in value.items():
            yield from _list_scalars(member, f"{path}.{json.dumps(key)}")
    elif isinstance(value, list):
        for index, element in enumerate(value):
            yield from _list_scalars(element, f"{path}[{index}]")
    elif isinstance(value, str):
        yield path, value


def _build_scalar(scalar: str, types: Mapping[str, str]) -> str:
    """Return SQL for a scalar that its text would not bring back, or else ""."""
    if not isinstance(scalar, Number):
        cast = CASTS.get(types.get(f'"{scalar}"', ""))
        return f"CAST(_utf8mb4 x'{scalar.encode().hex()}' AS {cast})" if cast else ""
    if types.get(scalar) != "DECIMAL" and _is_plain_number(scalar):
        return ""
    return scalar if "." in scalar else f"CAST({scalar} AS DECIMAL(65))"


def _is_plain_number(text: str) -> bool:
    """Return True if MySQL may have printed this for an integer or a DOUBLE."""
    if "e" in text:
        return True
    if "." not in text:
        return -(1 << 63) <= int(text) < 1 << 64
    return format(Decimal(repr(float(text))), "f") == text
