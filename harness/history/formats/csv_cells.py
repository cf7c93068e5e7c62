"""Finds the values of a table's cells, which have no types. Different texts must not become one value by accident.

A cell is first read by itself: 2.0 is 2, and a list may be written as in JSON, EDN, Python or NumPy. An id such as 12e45678, and a number
that a float cannot hold, are text. Then the clients' cells of each column are compared (`find_text_cells`).
"""

from __future__ import annotations

import json
import math
import re
from collections import defaultdict
from collections.abc import Collection, Hashable, Iterable, Mapping
from typing import Any

from splitbrain.harness.history.jepsen.edn import EdnError
from splitbrain.harness.history.jepsen.edn_fast import parse_edn_values
from splitbrain.harness.history.raw_ops import parse_python_value
from splitbrain.harness.history.values import to_hashable

NULL_WORDS = frozenset({"", "null", "nil", "none", "nan", "n/a"})  # in any case
CERTAIN_NULLS = frozenset({"", "null", "NULL", "nil", "None"})  # as programming languages write it; the others may be text
MAX_FLOAT_DIGITS = 17  # no float needs more
_BOOLEANS = {"true": True, "false": False}
# Outside strings: a no-break space, a call such as np.int64(1), or the dots of an abridged list. EDN would take each for a name.
_NOT_EDN = re.compile(r'"(?:[^"\\]|\\.)*"|([^\S \t\r\n]|\w\(|\.\.\.)')
_ROUNDED = re.compile(r"-?\d([.,]\d+)?E\+\d+")
# A printed float has a point, or a sign in its exponent. So 12e34 is a hexadecimal id.
_NUMBER = re.compile(r"(?!\d+[eE]\d+\Z)-?(?:0|[1-9]\d*)(?:\.\d+)?(?:[eE][-+]?\d{1,3})?", re.ASCII)
_STRING = re.compile(r"""(?P<string>"(?:[^"\\]|\\.)*"|'(?:[^'\\]|\\.)*')(?P<before_another>\s*(?=[bu]?["']))?""")


def parse_cell(cell: str) -> Any:
    """Return the value of a cell. Raise ValueError for a rounded number or a malformed list."""
    if cell.isascii() and cell.isdigit() and (cell[0] != "0" or len(cell) == 1):
        return int(cell)
    if _ROUNDED.fullmatch(cell):
        raise ValueError(f"{cell} is a number that a spreadsheet rounded: save the column as text")
    if cell.lower() in NULL_WORDS:
        return None
    if cell.lower() in _BOOLEANS:
        return _BOOLEANS[cell.lower()]
    if cell[0] not in "[{(#:\"'":  # how collections, strings and keywords begin
        return _parse_number(cell) if _NUMBER.fullmatch(cell) else cell
    for parse in (json.loads, _parse_python, _parse_edn):
        try:
            return _normalize_value(parse(cell))
        except OverflowError as error:
            raise ValueError(f"{cell[:40]!r} has a number that is too large: if it is text, put it in quotes") from error
        except (ValueError, TypeError, SyntaxError, MemoryError, RecursionError):
            continue
    if cell[0] in "[{(":
        raise ValueError(f"{cell[:40]!r} is not a list or map")
    return cell


def _parse_number(cell: str) -> int | float | str:
    """Return the number, or the text itself if a float would lose some of it."""
    from decimal import Decimal  # imported here, since this module is loaded for every EDN file

    exact, rounded = Decimal(cell), float(cell)
    if math.isinf(rounded):
        return cell
    if exact == int(exact):
        return int(exact)
    digits = "".join(map(str, exact.as_tuple().digits)).rstrip("0")
    return cell if rounded.is_integer() or len(digits) > MAX_FLOAT_DIGITS else rounded


def _parse_python(cell: str) -> Any:
    """Parse a Python literal, but not where Python would join adjacent strings, or take the list (1) for a number."""

    def separate(match: re.Match[str]) -> str:
        if match["before_another"] is None:
            return match[0]
        if cell[0] != "[" or "{" in _STRING.sub("", cell):
            raise ValueError("only NumPy's arrays have no commas")
        return f"{match['string']},"

    if re.search(r"\([^,()]+\)", _STRING.sub("_", cell)):
        raise ValueError("a tuple has a comma")
    return parse_python_value(_STRING.sub(separate, cell))


def _parse_edn(cell: str) -> Any:
    if any(match[1] for match in _NOT_EDN.finditer(cell)):
        raise ValueError
    try:
        (value,) = parse_edn_values(cell.encode())
    except EdnError as error:
        raise ValueError from error
    return value


def _normalize_value(value: Any) -> Any:
    """Convert a value to JSON types, and whole floats (2.0) to integers. Raise OverflowError at infinity."""
    if isinstance(value, list | tuple):
        return list(map(_normalize_value, value))
    if isinstance(value, set | frozenset):
        return sorted(map(_normalize_value, value), key=str)
    if isinstance(value, dict):
        return {str(name): _normalize_value(item) for name, item in value.items()}
    if value is Ellipsis:
        raise ValueError("the list is abridged")
    if isinstance(value, float) and math.isinf(value):
        raise OverflowError
    return int(value) if isinstance(value, float) and value.is_integer() else value


def find_text_cells(values: Mapping[str, Any], arguments: Collection[tuple[str, str]]) -> set[str]:
    """Return the cells of a column that are text, although each by itself looks like another value.

    `values` maps each distinct cell to that value, and `arguments` has (f, cell) for the invocations.
    """
    scalars = {cell: value for cell, value in values.items() if value is not None and not isinstance(value, list | dict)}
    texts = {cell for cell, value in scalars.items() if value == cell}
    spellings: dict[Hashable, list[str]] = defaultdict(list)
    for cell, value in scalars.items():
        # Spreadsheets spell whole numbers in many ways, but 1.1 beside 1.10 are versions even without other text.
        if texts or isinstance(value, float):
            spellings[to_hashable(value)].append(cell)
    found = {cell for cells in spellings.values() if len(cells) > 1 for cell in cells}
    if not texts:
        return found
    # Inside lists, values have types. An id that happens to have only digits is in quotes there.
    elements = _collect_elements(values.values())
    found |= {cell for cell, value in scalars.items() if cell in elements and to_hashable(value) not in elements}
    # A word such as "nan" is text if an operation that takes text is invoked with it.
    writers = {f for f, cell in arguments if cell in texts}
    return found | {cell for f, cell in arguments if f in writers and values[cell] is None and cell not in CERTAIN_NULLS}


def _collect_elements(values: Iterable[Any]) -> set[Hashable]:
    """Return the scalars inside the lists and maps."""
    elements: set[Hashable] = set()
    pending = [value for value in values if isinstance(value, list | dict)]
    while pending:
        value = pending.pop()
        if isinstance(value, list | dict):
            pending += value.values() if isinstance(value, dict) else value
        else:
            elements.add(to_hashable(value))
    return elements
