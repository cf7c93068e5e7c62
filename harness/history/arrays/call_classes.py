"""Sorts the calls of a table into a few classes, so that a rule about the form of values needs to see only one call of each.

Two calls are in the same *class* if they have the same f and outcome, their values have the same shapes (shapes.py) and types of scalars,
and the same scalars are equal in the invocation and the completion. The results 0 and 1, which may be answers, have classes of their own.
A million reads and writes of integers make a few dozen classes.

A value that the table does not take apart is *opaque*. Of such a value, the class tells only whether it is a list or a map, and whether the
completion repeats the invocation's text.
"""

from __future__ import annotations

from collections.abc import Collection
from typing import TYPE_CHECKING, NamedTuple

import numpy as np

from splitbrain.harness.compiled.kernels import njit
from splitbrain.harness.compiled.parallel import run_in_parts
from splitbrain.harness.history.arrays.code_layout import MISSING, NULL, OPAQUE, SHORT
from splitbrain.harness.history.arrays.shapes import KEYED_OTHER, OTHER
from splitbrain.harness.history.history import Call

if TYPE_CHECKING:
    from splitbrain.harness.history.arrays.table import Table

SLOT_BITS = 12  # of the hash table of classes, which may be half full
_OPAQUE_TYPE = 6
_OPAQUE_ARGUMENT, _OPAQUE_RESULT, _SAME_TEXT, _LONGER_MAP = 1, 2, 4, 8  # the low bits of a class's number
_QUOTE, _BACKSLASH, _COMMA, _BLANK, _BRACE, _BRACE_END = b'"\\, {}'


class CallClass(NamedTuple):
    """The first call of a class, and what all its calls have in common besides.

    opaque_argument, opaque_result  whether the invocation's and the completion's value are opaque
    repeated                        whether both are, and the completion's text is the invocation's, or that map with more members
    hidden_key                      whether one of them is opaque as a whole, so that any key in it was not compared
    """

    call: Call
    opaque_argument: bool
    opaque_result: bool
    repeated: bool
    hidden_key: bool


def list_call_classes(table: Table, uncompared: Collection[str] = ()) -> list[CallClass] | None:
    """Return the classes in order of their first invocations, or None if the ops do not pair up or there are too many classes.

    No texts are compared for the fs in `uncompared`, so their classes never count as `repeated`.
    """
    if (partner := table.partner) is None:
        return None
    text = (np.frombuffer(table.data, np.uint8), table.line, table.value_offsets, np.array([f not in uncompared for f in table.names]))
    lines = (table.kind, table.process, table.f, partner, table.shape, table.key, table.value, table.second)
    unnamed = table.names.index("") if "" in table.names else -1

    def classify(begin: int, end: int) -> dict[int, int] | None:
        numbers, firsts = np.full((2, 1 << SLOT_BITS), -1, np.int64)
        if not classify_calls(text, lines, begin, end, unnamed, numbers, firsts):
            return None
        return dict(zip(numbers[numbers >= 0].tolist(), firsts[numbers >= 0].tolist(), strict=True))

    first_of: dict[int, int] = {}
    for part in run_in_parts(classify, len(table)):
        if part is None:
            return None
        first_of = part | first_of
    ops, classes = {op.index: op for op in table.excerpt(list(first_of.values()))}, []
    for number, first in sorted(first_of.items(), key=lambda pair: pair[1]):
        argument, result, repeated = (bool(number & bits) for bits in (_OPAQUE_ARGUMENT, _OPAQUE_RESULT, _SAME_TEXT | _LONGER_MAP))
        hidden_key = OTHER in (table.shape[first], table.shape[max(first, partner[first])])
        classes.append(CallClass(Call(ops[first], ops.get(partner[first])), argument, result, repeated, hidden_key))
    return classes


@njit(cache=True, nogil=True, _nrt=False)
def _type_of(code):  # type: ignore[no-untyped-def]
    """Return 0 for an integer, 1 to 4 for null, false, true and MISSING, 5 for a string, and 6 for an opaque scalar."""
    if code <= MISSING:
        return code - NULL + 1
    return 0 if code < SHORT else 5 if code < OPAQUE else _OPAQUE_TYPE


@njit(cache=True, nogil=True, _nrt=False)
def _compare_texts(buf, first, end, second, second_end):  # type: ignore[no-untyped-def]
    """Compare the value at `first`, whose line ends at `end`, with that at `second`. Return _SAME_TEXT, _LONGER_MAP or 0."""
    if end - first == second_end - second:  # usually the rest of the lines is equal too, which this loop finds with vector instructions
        differences = np.uint8(0)
        for offset in range(end - first):
            differences |= buf[np.uint64(first + offset)] ^ buf[np.uint64(second + offset)]
        if differences == 0:
            return _SAME_TEXT
    depth, in_string, is_escaped = 0, False, False
    while first < end and second < second_end:
        one, other = buf[np.uint64(first)], buf[np.uint64(second)]
        if not in_string and depth == 0 and (one == _COMMA or one == _BRACE_END or one == _BLANK):  # noqa: SIM109
            return _SAME_TEXT if other == _COMMA or other == _BRACE_END or other == _BLANK else 0  # noqa: SIM109
        if one != other:
            return _LONGER_MAP if not in_string and depth == 1 and one == _BRACE_END and other == _COMMA else 0
        if in_string:
            in_string, is_escaped = is_escaped or one != _QUOTE, not is_escaped and one == _BACKSLASH
        else:
            in_string = one == _QUOTE
            depth += 1 if (one | 32) == _BRACE else -1 if (one | 32) == _BRACE_END else 0  # [ and { differ only in this bit
        first, second = first + 1, second + 1
    return 0


@njit(cache=True, nogil=True, _nrt=False)
def classify_calls(text, lines, begin, end, unnamed, numbers, firsts):  # type: ignore[no-untyped-def]
    """Enter each class into the hash table `numbers`, and its first invocation into `firsts`. Return False if that is full.

    It takes the calls that are invoked from `begin` to `end`. `unnamed` is the number of the empty f, which any completion may have.
    """
    buf, line, value_offset, compares = text
    kind, process, f, partner, shape, key, value, second = lines
    count = 0
    for invocation in range(begin, end):
        if kind[invocation] != 0 or process[invocation] < 0:
            continue
        j, i = np.uint64(invocation), np.uint64(max(invocation, partner[invocation]))  # a pending call is compared with itself
        number = (np.int64(f[j]) << 2 | kind[i]) << 1 | (f[i] == f[j] or f[i] == unnamed)
        number = (number << 1 | (key[j] == key[i])) << 1 | (value[j] == value[i])
        number = (number << 1 | (second[j] == second[i])) << 1 | (value[j] == key[i])
        number = number << 2 | (value[i] + 1 if 0 <= value[i] <= 1 else 0)
        flags = 0
        for at, flag in ((j, _OPAQUE_ARGUMENT), (i, _OPAQUE_RESULT)):
            of_key, of_value, of_second = _type_of(key[at]), _type_of(value[at]), _type_of(second[at])
            number = (((number << 3 | shape[at]) << 3 | of_key) << 3 | of_value) << 3 | of_second
            number = number << 1 | (shape[at] == OTHER and buf[np.uint64(line[at] + value_offset[at])] == _BRACE)
            number = number << 1 | (shape[at] == OTHER and (buf[np.uint64(line[at] + value_offset[at])] | 32) == _BRACE)
            if shape[at] >= KEYED_OTHER or max(of_key, of_value, of_second) == _OPAQUE_TYPE:
                flags |= flag
        is_compared = flags == _OPAQUE_ARGUMENT | _OPAQUE_RESULT and kind[i] == 1 and compares[np.uint64(f[j])]
        if is_compared and shape[j] == shape[i] < KEYED_OTHER and key[j] == key[i] and value[j] == value[i] and second[j] == second[i]:
            flags |= _SAME_TEXT  # equal tokens (tokens.py)
        elif is_compared:
            flags |= _compare_texts(buf, line[j] + value_offset[j], line[invocation + 1], line[i] + value_offset[i], line[np.int64(i) + 1])
        number = number << 4 | flags
        slot = np.int64(np.uint64(number) * np.uint64(0x9E3779B97F4A7C15) >> np.uint64(64 - SLOT_BITS))
        while numbers[slot] != number and numbers[slot] >= 0:
            slot = (slot + 1) & (len(numbers) - 1)
        if numbers[slot] < 0:
            numbers[slot], firsts[slot], count = number, invocation, count + 1
            if 2 * count > len(numbers):
                return False
    return True
