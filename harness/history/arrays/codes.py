"""Codes: any JSON scalar as one int64, so that arrays can hold values of all types, and equal codes mean equal values of the same type.

The top four bits tell what a code is:

    0 or 15  an integer of at most 18 digits, which stands for itself
    12       NULL, FALSE, TRUE, or MISSING for a member or item that does not exist
    1        a string of up to seven bytes of UTF-8, which are the code's low bytes
    2        STRING + n: any other string, number n in a `Strings`
    3        a string that is not interned yet: its place in the text (see SPAN); only kernels see these
    4, 5     a list or a map (nodes.py)
    6        OPAQUE: a float, a longer integer or a huge string. It has no identity, so only decoding the op can tell its value
             OPAQUE + n, from n = 1 on: any value as a token (tokens.py)

For example, [7, "ab", null] has the codes 7, SHORT + 0x6261 and NULL. This module imports numpy only when an array is used.
"""

from __future__ import annotations

import threading
from itertools import pairwise
from typing import TYPE_CHECKING, Any

import msgspec

from splitbrain.harness.history.arrays.code_layout import ESCAPED as ESCAPED
from splitbrain.harness.history.arrays.code_layout import FALSE as FALSE
from splitbrain.harness.history.arrays.code_layout import LIST as LIST
from splitbrain.harness.history.arrays.code_layout import MAP as MAP
from splitbrain.harness.history.arrays.code_layout import MAX_INTEGER as MAX_INTEGER
from splitbrain.harness.history.arrays.code_layout import MAX_SHORT_BYTES as MAX_SHORT_BYTES
from splitbrain.harness.history.arrays.code_layout import MAX_SPAN_BYTES as MAX_SPAN_BYTES
from splitbrain.harness.history.arrays.code_layout import MISSING as MISSING
from splitbrain.harness.history.arrays.code_layout import NULL as NULL
from splitbrain.harness.history.arrays.code_layout import OFFSET_BITS as OFFSET_BITS
from splitbrain.harness.history.arrays.code_layout import OPAQUE as OPAQUE
from splitbrain.harness.history.arrays.code_layout import RECENT_SPANS as RECENT_SPANS
from splitbrain.harness.history.arrays.code_layout import SHORT as SHORT
from splitbrain.harness.history.arrays.code_layout import SPAN as SPAN
from splitbrain.harness.history.arrays.code_layout import STRING as STRING
from splitbrain.harness.history.arrays.code_layout import TAG_SHIFT as TAG_SHIFT
from splitbrain.harness.history.arrays.code_layout import TRUE as TRUE

if TYPE_CHECKING:
    import numpy as np
    from numpy.typing import NDArray

    Codes = NDArray[np.int64]

_CONSTANTS = {NULL: None, FALSE: False, TRUE: True}


def is_integer(codes: Codes) -> NDArray[np.bool_]:
    """Return the mask of the codes that are integers."""
    return (codes >= -MAX_INTEGER) & (codes <= MAX_INTEGER)


def is_string(codes: Codes) -> NDArray[np.bool_]:
    """Return the mask of the codes that are strings."""
    return (codes >= SHORT) & (codes < SPAN)


def is_scalar(codes: Codes) -> NDArray[np.bool_]:
    """Return the mask of the codes that identify a value: integers, strings, null, true and false."""
    mask: NDArray[np.bool_] = (codes < SPAN) & (codes != MISSING)
    return mask


def number_codes(codes: Codes) -> tuple[Codes, Codes]:
    """Number the distinct entries of any int64 array in order of first appearance. Return (each entry's number, the distinct entries).

    For example, [9, 4, 9] gives ([0, 1, 0], [9, 4]). This takes linear time, unlike np.unique.
    """
    import numpy as np

    from splitbrain.harness.history.arrays.code_kernels import assign_numbers

    numbers = np.empty(len(codes), np.int64)
    return numbers, assign_numbers(codes.astype(np.int64, copy=False), numbers)


class Strings:
    """The interned strings of one history. String n is `text[bounds[n]:bounds[n + 1]]`, in UTF-8 and without escapes."""

    def __init__(self) -> None:
        import numpy as np

        self.count, self._lock, self._encoded = 0, threading.RLock(), dict[str, int]()
        self.text, self.bounds, self.slots = np.empty(1 << 12, np.uint8), np.zeros(513, np.int64), np.zeros(1024, np.int64)

    def intern(self, buf: NDArray[np.uint8], codes: Codes) -> None:
        """Replace, in place, each SPAN into `buf` by the code of its string."""
        with self._lock:
            self._intern(buf, codes)

    def _intern(self, buf: NDArray[np.uint8], codes: Codes) -> None:
        import numpy as np

        from splitbrain.harness.history.arrays.code_kernels import intern_spans, rehash_strings

        done, has_escapes, recent = 0, False, np.zeros((RECENT_SPANS, 2), np.int64)
        while done < len(codes):
            done, self.count, skipped = intern_spans(buf, codes, done, self.slots, self.bounds, self.text, self.count, recent)
            has_escapes |= skipped
            # The kernel cannot allocate, so it returns early when the hash table is half full or the text is full.
            if self.count == len(self.bounds) - 1:
                slots, bounds = np.zeros(4 * len(self.slots), np.int64), np.zeros(4 * self.count + 1, np.int64)
                rehash_strings(self.slots, slots)
                bounds[: len(self.bounds)] = self.bounds
                self.slots, self.bounds = slots, bounds
            elif done < len(codes):
                text = np.empty(4 * len(self.text), np.uint8)
                text[: len(self.text)] = self.text
                self.text = text
        if has_escapes:
            self._intern_escaped(buf, codes)

    def _intern_escaped(self, buf: NDArray[np.uint8], codes: Codes) -> None:
        """Intern the strings with escapes by their decoded text, since "\\u0061" equals "a"."""
        escaped = (codes >> TAG_SHIFT == SPAN >> TAG_SHIFT).nonzero()[0]
        spellings, spans = Strings(), codes[escaped] - ESCAPED
        spellings.intern(buf, spans)  # so that each spelling is decoded once
        texts = msgspec.json.decode(b'["%s"]' % b'","'.join(spellings.list_texts()))
        codes[escaped] = self._encode_texts([text.encode() for text in texts])[spans - STRING]

    def list_texts(self) -> list[bytes]:
        """Return the texts by number."""
        text = self.text[: self.bounds[self.count]].tobytes()
        return [text[begin:end] for begin, end in pairwise(self.bounds[: self.count + 1].tolist())]

    def _encode_texts(self, texts: list[bytes]) -> Codes:
        import numpy as np

        codes, offset = np.empty(len(texts), np.int64), 0
        for number, text in enumerate(texts):
            is_short = len(text) <= MAX_SHORT_BYTES and b"\0" not in text  # a zero byte would look like the end of the string
            codes[number] = SHORT + int.from_bytes(text, "little") if is_short else SPAN + (len(text) << OFFSET_BITS) + offset
            offset += len(text)
        self.intern(np.frombuffer(b"".join(texts), np.uint8), codes)
        return codes

    def encode(self, value: Any) -> int:
        """Return the code of a value; OPAQUE if it is not a scalar that has one."""
        if value is None or isinstance(value, bool):
            return NULL if value is None else TRUE if value else FALSE
        if isinstance(value, int):
            return value if abs(value) <= MAX_INTEGER else OPAQUE
        if isinstance(value, str) and len(text := value.encode(errors="surrogatepass")) <= MAX_SPAN_BYTES:
            if value not in self._encoded:
                self._encoded[value] = int(self._encode_texts([text])[0])
            return self._encoded[value]
        return OPAQUE

    def decode(self, code: int) -> Any:
        """Return the value of a scalar's code. Raise ValueError for any other code."""
        code = int(code)
        if abs(code) <= MAX_INTEGER:
            return code
        if code in _CONSTANTS:
            return _CONSTANTS[code]
        if SHORT <= code < STRING:
            return (code - SHORT).to_bytes(MAX_SHORT_BYTES, "little").rstrip(b"\0").decode(errors="surrogatepass")
        if STRING <= code < STRING + self.count:
            return self.text[self.bounds[code - STRING] : self.bounds[code - STRING + 1]].tobytes().decode(errors="surrogatepass")
        raise ValueError(f"{code:#x} is not the code of a scalar")
