"""Finds the value of a table's cell, which has no type. Different texts must not become one value by accident.

2.0 is 2, and a list may be written as in JSON, EDN, Python or NumPy. An id such as 007 or 12e45678, a number that a float cannot hold, and
a cell with a tag are text. csv_columns.py then compares the cells of each column.
"""

from __future__ import annotations

import re
from typing import Any

from splitbrain.harness.history.formats.csv_lists import BOOLEANS, KEYWORD, STRING, MalformedListError, parse_collection, parse_element
from splitbrain.harness.history.formats.csv_numbers import parse_number
from splitbrain.harness.history.limits import TOO_DEEP

NULL_WORDS = frozenset({"", "null", "nil", "none", "nan", "n/a"})  # in any case
_SCIENTIFIC = re.compile(r"-?\d(?:[.,](?P<decimals>\d+))?E\+(?P<exponent>\d+)", re.ASCII)  # as spreadsheets write it


class IncompleteRowError(ValueError):
    """A row is invalid in a way that a file which was cut off would explain."""


def parse_cell(cell: str) -> Any:
    """Return the value of a cell. Raise ValueError for a rounded number or a malformed list."""
    if cell.isascii() and cell.isdigit() and (cell[0] != "0" or len(cell) == 1):
        return int(cell)
    if cell.startswith(("[", "{", "(", "#{")):
        try:
            return parse_collection(cell)
        except RecursionError as error:
            raise ValueError(f"{cell[:40]!r} is {TOO_DEEP}") from error
        except MalformedListError as error:
            is_open = sum(map(cell.count, "[{(")) > sum(map(cell.count, ")}]"))
            error_type = IncompleteRowError if is_open else ValueError
            raise error_type(f"{cell[:40]!r} is not a list or map: {error}; if it is text, put it in single quotes") from error
    if (number := _SCIENTIFIC.fullmatch(cell)) and len(number["decimals"] or "") < int(number["exponent"]):
        raise ValueError(f"{cell} is a number that a spreadsheet rounded: save the column as text")
    if number:
        return parse_number(cell.replace(",", "."))
    if cell.lower() in NULL_WORDS:
        return None
    if cell.lower() in BOOLEANS:
        return BOOLEANS[cell.lower()]
    if cell[0] in ":\"'" and (KEYWORD.fullmatch(cell) or STRING.fullmatch(cell)):
        return parse_element(cell)
    return parse_number(cell)


def parse_message(cell: str) -> Any:
    """Return the value of an error's cell. It is compared with no other, so what only begins like a list is text: [Errno 111] refused."""
    try:
        return parse_cell(cell)
    except ValueError:
        return cell
