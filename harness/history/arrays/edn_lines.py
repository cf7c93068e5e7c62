"""The front end (front_end.py) for EDN: maps or records, one to a line or not, at the top level or in one vector."""

from __future__ import annotations

import re
from contextlib import suppress
from typing import Any

import msgspec

from splitbrain.harness.compiled.policy import use_kernels
from splitbrain.harness.history.arrays.codes import RECENT_SPANS, Strings
from splitbrain.harness.history.arrays.front_end import Output, encode_line, translate_text
from splitbrain.harness.history.arrays.pieces import find_last_line, reserve_array
from splitbrain.harness.history.jepsen.edn import EdnError, iter_forms
from splitbrain.harness.history.jepsen.edn_fast import parse_edn_values
from splitbrain.harness.history.jepsen.keyword_strings import EXEMPT_NAMES, is_client_op, quote_strings, split_words
from splitbrain.harness.history.raw_ops import LOOSE_DECODER, RawOp, normalize_names
from splitbrain.harness.history.route import Declined

GROWTH, MAX_SET_ITEMS, MAX_SEARCHED_WORDS = 6, 1 << 22, 20
MIN_USEFUL_BYTES, MAX_SKIPPED_CALLS = 300, 255  # see `translate_piece`
_SPACE = re.compile(rb"[\s,]*")
_START = re.compile(rb"(?:\s|;[^\n]*\n)*+([\[(]?)(?=(?:\s|;[^\n]*\n)*+(?:#[A-Za-z][\w./-]*\s*)?\{)")
_GAP = re.compile(rb"\}[ ,\r]*(?:\n ?(?=[{#])| (?=\{:(?:index|type|process) ))")


def read_edn_lines(data: bytes) -> list[RawOp] | None:
    """Return the operations as objects, by way of JSON, or None if the full parser must read them."""
    if use_kernels():
        with suppress(Declined, msgspec.MsgspecError, RecursionError):
            return LOOSE_DECODER.decode_lines(translate_edn(data, len(data)))
    return None


def translate_edn(data: Any, end: int) -> Any:
    """Return the operations in data[:end] as JSON lines. Raise Declined if the full parser must read them."""
    if (start := _START.match(data, 0, end)) is None:
        raise Declined("it does not begin with a map")
    if start[1]:
        end = find_last_line(data)[1] - 1
        if data[end : end + 1] != {b"[": b"]", b"(": b")"}[start[1]]:
            raise Declined("its vector is not closed")
    translation = _Translation(data)
    lines = translate_text(data, start.end(), end, _GAP, GROWTH, translation.translate_piece)
    if translation.keywords & translation.strings - EXEMPT_NAMES:  # see keyword_strings.py
        raise Declined("some of its values are strings with the same letters as a keyword")
    return lines


class _Translation:
    """Translates pieces, and collects the strings and the keywords in the clients' keys and values."""

    def __init__(self, data: Any) -> None:
        self.data, self.strings, self.keywords = data, set[bytes](), set[bytes]()

    def translate_piece(self, pos: int, end: int, output: Output) -> None:
        """Translate the records from `pos` to `end`."""
        import numpy as np

        from splitbrain.harness.history.arrays.edn_scan import MAX_DEPTH, MAX_KEYS
        from splitbrain.harness.history.arrays.edn_to_json_kernels import rewrite_edn_as_json

        text, words = np.frombuffer(self.data, np.uint8)[:end], reserve_array((end - pos) // 2 + 2, "i8")
        items = reserve_array(4 * min(end - pos, MAX_SET_ITEMS), "i8").reshape(-1, 4)
        scratch = np.empty((MAX_DEPTH, 4), np.int64), np.empty(MAX_KEYS, np.int64), np.zeros(RECENT_SPANS, np.int64), words, items
        words[0], streak = 1, 0
        while pos < end:
            size_before = output.size
            pos, output.size = rewrite_edn_as_json(text, pos, output.array, output.size, scratch)
            # Calling the kernel takes as long as parsing a line, so Python keeps more records for itself the more often it is in vain.
            streak = min(2 * streak + 1, MAX_SKIPPED_CALLS) if output.size - size_before < MIN_USEFUL_BYTES else 0
            for _ in range(1 + streak // 4):
                if (pos := _SPACE.match(self.data, pos, end).end()) < end:  # type: ignore[union-attr]
                    fields, pos = self._parse_record(pos, end)
                    output.append(encode_line(fields), GROWTH * (end - pos))
        (distinct := Strings()).intern(text, words[1 : words[0]])
        found = distinct.list_texts()
        self.strings.update([word[1:] for word in found if word[:1] == b'"'])
        self.keywords.update([word.removeprefix(b":") for word in found if word[:1] != b'"'])

    def _parse_record(self, pos: int, end: int) -> tuple[dict[str, Any], int]:
        """Return the fields of the record at `pos`, and the position after it."""
        stop, forms = self.data.find(b"\n", pos, min(end, pos + (1 << 26))), []
        with suppress(EdnError):  # usually it fills its line, which the fast parser can take
            forms = parse_edn_values(line) if (line := self.data[pos : max(pos, stop)].rstrip()).endswith(b"}") else []
        if len(forms) != 1 or b";" in line:
            stop, forms = pos, []
            with suppress(EdnError, StopIteration):
                _, stop, *forms = next(iter_forms(self.data, pos, end))
        record = self.data[pos:stop].rstrip()
        if not forms or not isinstance(fields := forms[0], dict) or b"\r" in record:  # the general reader may replace CRLF in a string
            raise Declined("it has something that is not an operation")
        if is_client_op(fields):
            self._collect_words(record, fields)
        return normalize_names(fields), stop

    def _collect_words(self, record: bytes, fields: dict[str, Any]) -> None:
        strings, words = split_words([fields])
        words -= EXEMPT_NAMES
        # A second parse tells strings from keywords. It is not needed for words that the record has only in quotes.
        if (
            not strings
            and len(words) < MAX_SEARCHED_WORDS
            and all(0 < record.count(b'"%b"' % word) == record.count(word) for word in words)
        ):
            strings, words = words, set()
        elif b'"' in record:
            strings, words = split_words(parse_edn_values(quote_strings(record)))
        self.strings.update(strings)
        self.keywords.update(words)
