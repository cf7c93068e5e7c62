"""The front end (front_end.py) for the streams of Fressian objects in Jepsen's test.jepsen. Each stream has caches of its own."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

import numpy as np

from splitbrain.harness.compiled.parallel import count_cores
from splitbrain.harness.history.arrays.edn_scan import MAX_KEYS
from splitbrain.harness.history.arrays.fressian_kernels import IS_UNUSUAL, NAME_AT, PARTS, rewrite_fressian_as_json
from splitbrain.harness.history.arrays.front_end import Output, encode_line, write_in_threads
from splitbrain.harness.history.jepsen.fressian import MIN_REPEATED_BYTES, FressianReader
from splitbrain.harness.history.route import Declined

GROWTH, MAX_TAGS = 24, 1024  # the bytes of JSON that are reserved for each of Fressian; the tags of one stream
KEPT_TEXTS, KEPT_BYTES = 256, 64  # how many of a stream's cached objects keep their JSON text, if it is shorter than this


def translate_streams(data: bytes, streams: Sequence[tuple[int, int]], later_ops: Sequence[Any]) -> Any:
    """Return as JSON lines the objects of the streams, each a range of `data`, and then the ops that are objects already."""
    count, last_lines = min(count_cores(), len(streams)), b"".join(map(encode_line, later_ops))
    groups = [streams[len(streams) * number // count : len(streams) * (number + 1) // count] for number in range(count)]

    def translate_group(number: int, output: Output) -> None:
        for begin, end in groups[number]:
            _translate_stream(data, begin, end, output)
        output.append(last_lines if number == count - 1 else b"")

    return write_in_threads([GROWTH * sum(end - begin for begin, end in group) + len(last_lines) for group in groups], translate_group)


def _translate_stream(data: bytes, pos: int, end: int, output: Output) -> None:
    cached, tags = np.empty(end - pos + 1, np.int64), np.empty((MAX_TAGS, 3), np.int64)
    state = cached, tags, np.empty(MAX_KEYS, np.int64), np.zeros(IS_UNUSUAL + 1, np.int64), np.zeros((KEPT_TEXTS, KEPT_BYTES), np.uint8)
    text = np.frombuffer(data, np.uint8)[:end]

    class Reader(FressianReader):
        """Reads one object of the stream, and what it refers to from the positions that the kernel has recorded."""

        def __init__(self, at: int, max_repeated: int = MIN_REPEATED_BYTES) -> None:
            super().__init__(data, at, end)
            self.max_repeated = max_repeated

        def get_cached(self, number: int) -> Any:
            earlier = Reader(int(cached[number]), self.max_repeated - self.repeated)
            value = earlier.read()
            self.count_repeated(earlier.at - int(cached[number]) + earlier.repeated)
            return value

        def get_tag(self, number: int) -> tuple[Any, int]:
            return Reader(int(tags[number, NAME_AT])).read(), int(tags[number, PARTS])

    while pos < end:
        begin, pos, output.size = rewrite_fressian_as_json(text, pos, output.array, output.size, state)
        if pos < 0:
            raise Declined("it has Fressian that is rare or invalid")
        if begin < pos:
            try:
                output.append(encode_line(Reader(begin).read()))
            except (ValueError, TypeError) as error:
                raise Declined("it has invalid Fressian") from error
