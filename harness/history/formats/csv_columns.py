"""Compares the clients' cells in a column of keys or values, where two cells that differ would by themselves have one value.

A program prints a value in one way. So two spellings that it sent are two texts, such as the versions 1.1 and 1.10. But a store may return
a number in its own notation: if 1.1 was sent and 1.10 only returned, they are one number. What fits neither case is refused.
"""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Collection, Hashable, Iterable, Iterator, Mapping
from typing import Any

from splitbrain.harness.history.formats.csv_lists import CERTAIN_NULLS, KEYWORD, STRING, parse_element, parse_spellings
from splitbrain.harness.history.formats.csv_numbers import is_formatted
from splitbrain.harness.history.jepsen.keyword_strings import EXEMPT_NAMES
from splitbrain.harness.history.values import to_hashable

SPREADSHEET_DIGITS = 15  # a spreadsheet replaces all further digits by zeros
_WRITING_FS = frozenset({"write", "put", "add", "insert", "enqueue", "push"})  # for a history that writes nothing but nulls
_WHOLE_FLOAT = re.compile(r"(?<![\w.])(-?[0-9]+)\.0*(?![\w.])")
_SPELLING_HINT = "write each value in one way; to keep two texts apart, put each in single quotes"


class AmbiguousCellError(ValueError):
    """A cell may or may not be the same value as another. `cell` is one that shows it."""

    def __init__(self, cell: str, problem: str, hint: str = _SPELLING_HINT) -> None:
        super().__init__(problem)
        self.cell, self.hint = cell, hint


def find_text_cells(values: Mapping[str, Any], arguments: Mapping[tuple[str, str], int]) -> set[str]:
    """Return the cells of a column that are text, although each by itself looks like another value. Raise AmbiguousCellError.

    `values` maps each distinct cell to that value, and `arguments` counts the invocations by (f, cell).
    """
    scalars = {cell: value for cell, value in values.items() if value is not None and not isinstance(value, list | dict)}
    texts = {cell for cell, value in scalars.items() if value == cell}
    found = _compare_spellings(scalars, {cell for _, cell in arguments}, has_text=bool(texts))
    elements = _collect_elements(values.values()) if found or texts else set()
    for cell in sorted(found):
        if not isinstance(scalars[cell], str) and to_hashable(scalars[cell]) in elements:
            raise AmbiguousCellError(cell, f"{cell} is spelled in several ways, as if it were text, but a list has it as a number")
    if texts:
        # Inside lists, values have types. An id that happens to have only digits is in quotes there.
        found |= {cell for cell, value in scalars.items() if cell in elements and to_hashable(value) not in elements}
        # A word such as "nan" is text if an operation that takes text is invoked with it.
        writers = {f for f, cell in arguments if cell in texts}
        found |= {cell for f, cell in arguments if f in writers and values[cell] is None and cell not in CERTAIN_NULLS}
    values = {cell: value for cell, value in values.items() if cell not in found} if found else values
    _reject_several_nulls(values, [(f, cell) for f, cell in arguments if cell not in found])
    _reject_keywords_beside_strings(values)
    _reject_rounded_ids(scalars, arguments)
    _reject_whole_floats_beside_integers([cell for _, cell in arguments if isinstance(values.get(cell), list | dict)])
    return found - texts


def _compare_spellings(scalars: Mapping[str, Any], sent: Collection[str], *, has_text: bool) -> set[str]:
    """Return the cells that are different texts, among those that spell one value."""
    first_spellings: dict[Hashable, str] = {}
    spellings: dict[str, list[str]] = defaultdict(list)
    for cell, value in scalars.items():
        if (first := first_spellings.setdefault(to_hashable(value), cell)) != cell:
            spellings[first].append(cell)
    found: set[str] = set()
    for first, others in spellings.items():
        cells, value = [first, *others], scalars[first]
        sent_count = sum(cell in sent for cell in cells)
        is_number = not has_text and not isinstance(value, str)
        # Data frames write 7 as 7.0, and spreadsheets true as TRUE. They do so in all requests alike.
        is_whole = is_number and isinstance(value, int) and not any(map(is_formatted, cells)) and sent_count < 2
        if is_whole or (is_number and sent_count == 1) or all(map(STRING.fullmatch, cells)):
            continue
        if 0 < sent_count < len(cells) or (is_number and isinstance(value, int)):
            raise AmbiguousCellError(others[0], _describe_pair(first, others[0]))
        found.update(cells)
    return found


def _reject_several_nulls(values: Mapping[str, Any], arguments: Collection[tuple[str, str]]) -> None:
    """Raise AmbiguousCellError if several words for null are written, since some must be text."""
    writers = {f for f, cell in arguments if values[cell] is not None} | _WRITING_FS
    written = {cell if cell in CERTAIN_NULLS else "": cell for f, cell in arguments if f in writers and values[cell] is None}
    if len(written) > 1:
        first, second, *_ = written.values()
        raise AmbiguousCellError(second, _describe_pair(first, second))


def list_keywords(cell: str) -> set[str]:
    """Return the words that may be keywords in a cell, without the names of operations, which may be written either way."""
    words = KEYWORD.findall(STRING.sub(" ", cell)) if ":" in cell else ()
    return {word[1:] for word in words if word[1:].encode() not in EXEMPT_NAMES}


def _reject_keywords_beside_strings(values: Mapping[str, Any]) -> None:
    """Raise AmbiguousCellError if a word is both a keyword and a string in quotes. They differ in EDN, but JSON has only strings."""
    cells = [cell for cell, value in values.items() if isinstance(value, list | dict) or (isinstance(value, str) and value != cell)]
    quoting = [cell for cell in cells if '"' in cell or "'" in cell]
    if not quoting or not any(map(list_keywords, cells)):
        return

    def list_words(cell: str) -> set[Any]:
        return {cell} if isinstance(values[cell], str) else _collect_elements([parse_spellings(cell)])

    strings = {parse_element(word): word for cell in quoting for word in list_words(cell) if STRING.fullmatch(word)}
    for cell in filter(list_keywords, cells):
        for word in sorted(filter(list_keywords, list_words(cell))):
            if word[0] == ":" and word[1:] in strings:
                raise AmbiguousCellError(cell, _describe_pair(strings[word[1:]], word))


def _reject_whole_floats_beside_integers(sent: Collection[str]) -> None:
    """Raise AmbiguousCellError if the lists that were sent have both 7 and 7.0 in one place. A key 7 beside a value 7.0 is in another."""
    if not any(map(_WHOLE_FLOAT.search, sent)):
        return
    first_spellings: dict[tuple[int | str, str], str] = {}
    for cell in sent:
        for place, word in _list_places(parse_spellings(cell)):
            digits = whole[1] if (whole := _WHOLE_FLOAT.fullmatch(word)) else word
            if (first := first_spellings.setdefault((place, digits), word)) != word:
                raise AmbiguousCellError(cell, _describe_pair(first, word))


def _list_places(collection: list[Any] | dict[str, Any]) -> Iterator[tuple[int | str, str]]:
    """Yield each scalar with its position or key in the innermost list or map."""
    for place, item in collection.items() if isinstance(collection, dict) else enumerate(collection):
        yield from _list_places(item) if isinstance(item, list | dict) else [(place, item)]


def is_long(value: Any) -> bool:
    """Return whether a value is an integer with more digits than a spreadsheet keeps."""
    return type(value) is int and abs(value) >= 10**SPREADSHEET_DIGITS


def looks_rounded(number: int) -> bool:
    """Return whether a long integer has only zeros after the digits that a spreadsheet keeps."""
    return not str(abs(number))[SPREADSHEET_DIGITS:].strip("0")


def _reject_rounded_ids(scalars: Mapping[str, Any], arguments: Mapping[tuple[str, str], int]) -> None:
    """Raise AmbiguousCellError if all long integers look rounded, and one that is sent repeatedly may therefore stand for several."""
    if not all(map(looks_rounded, filter(is_long, scalars.values()))):
        return
    for (_, cell), count in arguments.items():
        if count > 1 and is_long(scalars.get(cell)):
            problem = f"{cell} may stand for several ids, since a spreadsheet keeps only {SPREADSHEET_DIGITS} digits of a number"
            raise AmbiguousCellError(cell, problem, "import the column as text; if the numbers are exact, put each in single quotes")


def reject_significant_spaces(sent: Iterable[str], values: Mapping[str, Any]) -> None:
    """Raise AmbiguousCellError if two texts that were sent differ only in the spaces around them, which are otherwise ignored."""
    first_spellings: dict[str, str] = {}
    for padded in sent:
        cell = padded.strip()
        if values[cell] == cell and (first := first_spellings.setdefault(cell, padded)) != padded:
            raise AmbiguousCellError(cell, _describe_pair(repr(first), repr(padded)))


def _describe_pair(first: str, second: str) -> str:
    return f"{first[:40]} and {second[:40]} may be one value or two"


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
