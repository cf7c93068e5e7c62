"""Tokens: codes for the keys and values of registers that are no scalars, such as documents, lists and floats.

A register's value is only ever compared with others, so it need not be taken apart. Its bytes are interned, and only the distinct texts are
brought to their canonical form (values.py). Whether `[1, 2]` is a value, the operands of a cas, or a key and a value depends on the op's
name and on the history's *form* (shapes.py), so the table's own kernel cannot do this. For example, with tuples:

    write [7, {"a": 1}]               PAIR    key 7  value OPAQUE + 1
    cas   [7, [{"a" : 1}, [2, 3]]]    NESTED  key 7  value OPAQUE + 1  second OPAQUE + 2

Invariant: two codes are equal exactly if their values are.
"""

from __future__ import annotations

import re
from copy import copy

import numpy as np

from splitbrain.harness.compiled.kernels import njit
from splitbrain.harness.compiled.parallel import run_in_parts
from splitbrain.harness.core.op import INVOKE, OK
from splitbrain.harness.history.arrays import shapes
from splitbrain.harness.history.arrays.code_kernels import parse_scalar
from splitbrain.harness.history.arrays.codes import MAX_SPAN_BYTES, MISSING, NULL, OFFSET_BITS, OPAQUE, SPAN, STRING, Strings
from splitbrain.harness.history.arrays.field_kernels import json_value_end
from splitbrain.harness.history.arrays.outline import KINDS
from splitbrain.harness.history.arrays.scan import BRACE, BRACE_END, CLOSE, COMMA, OPEN, byte_at, skip_spaces
from splitbrain.harness.history.arrays.shapes import KEYED, NAMED, PAIR, TUPLES, UNKEYED
from splitbrain.harness.history.arrays.table import Ints, Table
from splitbrain.harness.history.arrays.table_kernels import KEY_NAME, VALUE_NAME, member_value_at
from splitbrain.harness.history.keys import has_named_key, is_keyed_by_tuples
from splitbrain.harness.history.route import Declined, attempt
from splitbrain.harness.history.values import normalize_spellings

READS, UPDATES = ("read", "get"), ("write", "put", "cas")
_NEGATIVE_ZERO = re.compile(rb"-0\.0\b")  # registers take it for 0.0


def detect_form(table: Table, keyed: str) -> tuple[int, ...]:
    """Return the shapes that a register history's values should have, by the rules of `is_keyed_by_tuples`."""
    if table.shapes & {shapes.KEYED, shapes.KEYED_PAIR, shapes.KEYED_OTHER}:
        return NAMED
    if table.shapes == {shapes.OTHER} and has_named_key(table.ops([np.argmax(table.process >= 0)])[0].value):
        return NAMED
    if keyed == "tuple" or table.shapes <= {shapes.ATOM}:
        return TUPLES if keyed == "tuple" else UNKEYED
    reads = table.named(*READS) & (table.kind == 0)
    if not reads.any():
        return TUPLES if shapes.NESTED in table.shapes else UNKEYED
    return UNKEYED if (reads & ((table.shape != shapes.PAIR) | (table.value != NULL))).any() else TUPLES


def view_as_registers(table: Table, keyed: str) -> Table:
    """Return the table with tokens for the values that lack their op's shape, as far as possible. `keyed` is the checkers' option."""
    if keyed not in table.views:
        table.views[keyed] = table
        if not table.edn and set(table.fs) <= {*READS, *UPDATES} and table.partner is not None:
            with attempt():
                table.views[keyed] = _add_tokens(table, _guess_form(table, keyed), is_certain=keyed == "tuple")
    return table.views[keyed]


def _guess_form(table: Table, keyed: str) -> tuple[int, ...]:
    """Return the form that the table should have with tokens. Without them, a tuple whose key is no scalar does not look like one."""
    form = detect_form(table, keyed)
    if form == UNKEYED and shapes.OTHER in table.shapes and (reads := table.named(*READS) & (table.kind == KINDS[INVOKE])).any():
        return TUPLES if is_keyed_by_tuples(table.ops([np.argmax(reads)]), set(READS)) else UNKEYED
    return form


def _add_tokens(table: Table, form: tuple[int, ...], *, is_certain: bool) -> Table:
    assert table.partner is not None
    is_cas = table.named("cas")
    is_odd = (table.shape != np.where(is_cas, np.int8(form[2]), np.int8(form[0]))) & (table.process >= 0)
    if not is_odd.any():
        return table
    is_read, is_invocation = table.named(*READS), table.kind == KINDS[INVOKE]
    # Without named keys, only the reads' invocations show the form.
    if form != NAMED and not is_certain and (not is_read.any() or (form == UNKEYED and (is_odd & is_read & is_invocation).any())):
        return table
    # The completion of an update may have an answer instead of a value, so it needs a token only if its invocation does.
    chosen = np.flatnonzero(is_odd & (is_invocation | (is_read & (table.kind == KINDS[OK])) | is_odd[table.partner]))
    if not len(chosen):
        return table
    key, value, second = codes = _split_values(table, chosen, is_cas[chosen], shapes.ATOM if table.has_key_field else form[0])
    view = copy(table)
    view.views, view.tokens = {}, _intern_tokens(table, codes.reshape(-1))
    if form == UNKEYED and any(text.startswith(b"{") and b'"key":' in text for text in view.tokens):
        raise Declined("some values have a member named key")
    view.shape, view.key, view.value, view.second = (column.copy() for column in (table.shape, table.key, table.value, table.second))
    if not (is_split := value != MISSING).all():
        chosen, key, value, second = (column[is_split] for column in (chosen, key, value, second))
    view.shape[chosen] = np.where(is_cas[chosen], form[2], form[0])
    if form == UNKEYED:  # the table holds [old, new] as if old were a key
        key, value, second = np.where(is_cas[chosen], value, MISSING), np.where(is_cas[chosen], second, value), 0
    view.key[chosen], view.value[chosen], view.second[chosen] = table.key[chosen] if table.has_key_field else key, value, second
    view.shapes = frozenset(np.flatnonzero(np.bincount(view.shape[view.process >= 0])).tolist())
    return view


def _split_values(table: Table, positions: Ints, is_cas: np.ndarray, wrapper: int) -> Ints:
    """Return three rows: the keys, values and second values of these lines. See `split_values`."""
    text, begins, codes = np.frombuffer(table.data, np.uint8), table.locate(positions, "value"), np.zeros((3, len(positions)), np.int64)
    run_in_parts(lambda begin, end: split_values(text, begins, is_cas, wrapper, codes, begin, end), len(positions))
    return codes


def _intern_tokens(table: Table, codes: Ints) -> dict[bytes, int]:
    """Replace the places of strings and tokens by their codes. Return the code of each token by its canonical text."""
    text, spellings, is_token = np.frombuffer(table.data, np.uint8), Strings(), codes >= OPAQUE
    spans = codes[is_token] - (OPAQUE - SPAN)
    spellings.intern(text, spans)
    table.strings.intern(text, codes)
    texts, tokens = normalize_spellings(spellings.list_texts()), dict[bytes, int]()
    if _NEGATIVE_ZERO.search(b" ".join(texts)):
        raise Declined("it has the number -0.0")
    codes[is_token] = np.array([tokens.setdefault(text, OPAQUE + 1 + len(tokens)) for text in texts], np.int64)[spans - STRING]
    return tokens


@njit(cache=True, nogil=True, _nrt=False, inline="never")
def _parse_token(buf, pos):  # type: ignore[no-untyped-def]
    """Parse any value. Return (the position of the next byte that is no space or -1, a scalar's code or else OPAQUE + its place)."""
    end, code = parse_scalar(buf, pos, len(buf) < 0)  # False, but not a literal, for which `parse_scalar` would be compiled once more
    if end < 0:
        end = json_value_end(buf, pos)
        code = OPAQUE + ((end - pos) << OFFSET_BITS) + pos
    return skip_spaces(buf, end if end - pos <= MAX_SPAN_BYTES else -1), code


@njit(cache=True, nogil=True, _nrt=False, inline="never")
def _parse_operands(buf, pos, is_cas):  # type: ignore[no-untyped-def]
    """Parse a value, or [old, new] for a cas. Return (the position of the next byte that is no space or -1, two codes)."""
    pos, first = _parse_token(buf, skip_spaces(buf, byte_at(buf, pos, OPEN)) if is_cas else pos)
    if not is_cas:
        return pos, first, 0
    pos, second = _parse_token(buf, skip_spaces(buf, byte_at(buf, pos, COMMA)))
    return skip_spaces(buf, byte_at(buf, pos, CLOSE)), first, second


@njit(cache=True, nogil=True, _nrt=False)
def split_values(buf, begins, is_cas, wrapper, codes, first, last):  # type: ignore[no-untyped-def]
    """Set codes[:, i] to the key and the operands of the value at begins[i], for i from `first` to `last`.

    `wrapper` is the shape around the operands: ATOM, PAIR or KEYED. If the text has another, the value is MISSING.
    """
    for i in range(first, last):
        pos, key, value, second = begins[i], MISSING, MISSING if is_cas[i] else NULL, 0
        if wrapper == KEYED:  # its members may have any order, and the value may be missing
            pos = byte_at(buf, pos, BRACE)
            while pos >= 0:
                if member_value_at(buf, pos, KEY_NAME) >= 0:
                    pos, key = _parse_token(buf, member_value_at(buf, pos, KEY_NAME))
                else:
                    pos, value, second = _parse_operands(buf, member_value_at(buf, pos, VALUE_NAME), is_cas[i])
                if byte_at(buf, pos, COMMA) < 0:
                    break
                pos += 1
            pos = byte_at(buf, pos, BRACE_END) if key != MISSING else -1
        elif wrapper == PAIR:
            pos, key = _parse_token(buf, skip_spaces(buf, byte_at(buf, pos, OPEN)))
            pos, value, second = _parse_operands(buf, skip_spaces(buf, byte_at(buf, pos, COMMA)), is_cas[i])
            pos = byte_at(buf, pos, CLOSE)
        else:
            pos, value, second = _parse_operands(buf, pos, is_cas[i])
        codes[0, i], codes[1, i], codes[2, i] = (key, value, second) if pos >= 0 else (MISSING, MISSING, MISSING)
