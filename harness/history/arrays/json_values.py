"""The front end (front_end.py) for JSON objects in an array, as jq prints them, or on lines with tabs, commas or blank lines.

The kernel only removes the white space between tokens and puts each object on a line. The array readers validate the rest.
"""

from __future__ import annotations

import re
from typing import Any

import numpy as np

from splitbrain.harness.compiled.kernels import njit
from splitbrain.harness.history.arrays.front_end import Output, translate_text
from splitbrain.harness.history.arrays.scan import BACKSLASH, BLANK, BRACE, BRACE_END, COMMA, NEWLINE, QUOTE
from splitbrain.harness.history.route import Declined

IN_ARRAY, PRINTED, ON_LINES = range(3)  # layouts: separated by commas; by line ends; each on one line, with any spaces and commas after it
_IS_SPACE = np.array([chr(byte) in " \t\r\n" for byte in range(256)])
_IS_PUNCTUATION = np.array([chr(byte) in "{}[],:" for byte in range(256)])
_FIRST_NAME = re.compile(rb'\s*\{\s*("[^"]*")')


def translate_objects(data: Any, begin: int, end: int, layout: int) -> Any:
    """Return the objects in data[begin:end] as JSON lines."""
    if (first := _FIRST_NAME.match(data, begin, end)) is None:
        raise Declined("its first element is not an operation")

    def translate_piece(start: int, stop: int, output: Output) -> None:
        output.size = compact_objects(np.frombuffer(data, np.uint8)[:stop], start, layout, output.array)
        if output.size < 0:
            raise Declined("it is not a sequence of JSON objects")

    gap = re.compile(rb"\}%b(?=\{\s*%b)" % (rb"\s*,\s*" if layout == IN_ARRAY else rb",?\r?\n+", re.escape(first[1])))
    return translate_text(data, begin, end, gap, 2, translate_piece)


@njit(cache=True, nogil=True, _nrt=False)
def compact_objects(buf, pos, layout, out):  # type: ignore[no-untyped-def]
    """Copy each object from `pos` on to a line of `out`. Return the bytes written, or -1 unless each is whole and has its separator."""
    size = depth = 0
    separator, separators, follows_space = COMMA if layout == IN_ARRAY else NEWLINE, 1, False
    while pos < len(buf):
        byte = buf[np.uint64(pos)]
        pos += 1
        if _IS_SPACE[byte] or (depth == 0 and byte == COMMA):
            if layout == ON_LINES and (byte == NEWLINE if depth else byte == COMMA and separators > 0):
                return -1
            separators, follows_space = separators + (depth == 0 and byte == separator), True
            continue
        if depth == 0 and (byte != BRACE or separators == 0 or (separators > 1 and separator == COMMA)):
            return -1
        if follows_space and not _IS_PUNCTUATION[byte] and not _IS_PUNCTUATION[out[size - 1]]:
            return -1  # without the space, two tokens would be one
        out[np.uint64(size)], size, follows_space = byte, size + 1, False
        if byte == QUOTE:
            is_escaped = False
            while True:
                if pos == len(buf) or buf[np.uint64(pos)] < BLANK:
                    return -1
                byte = buf[np.uint64(pos)]
                out[np.uint64(size)], size, pos = byte, size + 1, pos + 1
                if byte == QUOTE and not is_escaped:
                    break
                is_escaped = byte == BACKSLASH and not is_escaped
        elif byte == BRACE:
            depth += 1
        elif byte == BRACE_END:
            depth -= 1
            if depth == 0:
                out[size], size, separators = NEWLINE, size + 1, 0
    return size if depth == 0 and (separators <= 1 or separator != COMMA) else -1
