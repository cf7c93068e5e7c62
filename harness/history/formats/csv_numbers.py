"""Reads the numbers of a table, as programs print them and as spreadsheets format them.

Most numbers show by themselves which separator is the decimal mark: 1,5 or 1,250.5. In 1,250 and 1.250 it may also separate thousands, so
the other numbers of the table decide. If they do not, only the mark that is usual with the table's delimiter is accepted.
"""

from __future__ import annotations

import math
import re
from collections.abc import Iterable, Mapping, Set

Marks = Mapping[str, str]  # the decimal mark of a number that has this separator, where that is known
MAX_FLOAT_DIGITS = 17  # no float needs more
_INEXACT_IDS = range(1 << 53, 10**20)  # the ids of 64 bits that a float rounds
# A printed float has a point, as in 0.5 or Oracle's .5, or a sign in its exponent. So 12e34 is a hexadecimal id.
_PRINTED = re.compile(r"(?!-?\d+[eE]\d+\Z)-?(?:0|[1-9]\d*|(?=\.))(?:\.\d+)?(?:[eE][-+]?\d{1,3})?", re.ASCII)
_GAPS = " '\u2019\u00a0\u202f"  # these can only separate thousands
_MINUS = "\u2212"
_OTHER_MARK = {".": ",", ",": "."}
_NOTATIONS = {
    mark: rf"[-{_MINUS}]?(?:0|[1-9][0-9]*|[1-9][0-9]{{0,2}}(?:[{other}{_GAPS}][0-9]{{3}})+)(?:[{mark}][0-9]+)?"
    for mark, other in _OTHER_MARK.items()
}
_FITS = {mark: re.compile(notation) for mark, notation in _NOTATIONS.items()}
_FITS_ONLY = {mark: re.compile(rf"^(?!{_NOTATIONS[other]}$){_NOTATIONS[mark]}$", re.MULTILINE) for mark, other in _OTHER_MARK.items()}
_TO_PRINTED = {mark: str.maketrans({mark: ".", _MINUS: "-"} | dict.fromkeys(other + _GAPS, "")) for mark, other in _OTHER_MARK.items()}
_ADDRESS = re.compile(r"^[0-9]{1,3}(?:\.[0-9]{3}){2,3}$", re.MULTILINE)  # of a host, or a version


class AmbiguousNumberError(ValueError):
    """A number whose only separator can be read in two ways."""


def parse_number(text: str) -> int | float | str:
    """Return a number as programs print it, or the text itself if it is none or a float would lose some of it.

    Raise ValueError for a long id that has passed through a float.
    """
    if not _PRINTED.fullmatch(text):
        return text
    if text.lstrip("-").isdigit():
        return int(text)
    rounded = float(text)
    if len(text) <= MAX_FLOAT_DIGITS and math.isfinite(rounded) and not rounded.is_integer():
        return rounded
    from decimal import Decimal  # imported here, since this module is loaded for every EDN file

    exact = Decimal(text)
    if math.isinf(rounded):
        return text
    if exact == int(exact):
        if abs(int(exact)) in _INEXACT_IDS and exact == Decimal(repr(rounded)):
            raise ValueError(f"{text} is a number that a float has rounded: save the column as integers or as text")
        return int(exact)
    digits = "".join(map(str, exact.as_tuple().digits)).rstrip("0")
    return text if rounded.is_integer() or len(digits) > MAX_FLOAT_DIGITS else rounded


def list_shown_marks(cells: Iterable[str], *, may_have_addresses: bool = False) -> set[str]:
    """Return the decimal marks that some of these cells must have."""
    text = "\n".join(cells)
    if "." not in text and "," not in text:
        return set()
    text = _ADDRESS.sub("", text) if may_have_addresses else text
    return {mark for mark, pattern in _FITS_ONLY.items() if pattern.search(text)}


def choose_marks(shown: Set[str], shown_in_table: Set[str], delimiter: str) -> Marks:
    """Return what the separators mean in a column, given the decimal marks that it shows and those that the table shows."""
    usual = "," if delimiter == ";" else "."  # spreadsheets write semicolons because the comma is their decimal mark
    if len(marks := shown or shown_in_table) != 1:
        return {usual: usual}
    (mark,) = marks
    if not shown and mark == "," != usual:  # only the other column may have been formatted, and this one left as a program printed it
        return {mark: mark}
    return dict.fromkeys(_OTHER_MARK, mark)


def is_formatted(cell: str) -> bool:
    """Return whether a cell is a number in a notation that only people and spreadsheets use."""
    return not _PRINTED.fullmatch(cell) and any(pattern.fullmatch(cell) for pattern in _FITS.values())


def remove_formatting(cell: str, marks: Marks) -> str:
    """Return a number as a program would print it, and any other cell as it is. Raise AmbiguousNumberError if it has two readings."""
    separator = "," if "," in cell else "."
    if (mark := marks.get(separator)) and _FITS[mark].fullmatch(cell):
        return cell.translate(_TO_PRINTED[mark])
    readings = {cell.translate(_TO_PRINTED[each]) for each, pattern in _FITS.items() if pattern.fullmatch(cell)}
    if len(readings) > 1:
        name = "comma" if separator == "," else "point"
        raise AmbiguousNumberError(f"the {name} in {cell} may be a decimal {name} or a thousands separator")
    return readings.pop() if readings and not _ADDRESS.fullmatch(cell) else cell
