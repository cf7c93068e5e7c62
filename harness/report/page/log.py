"""Packs the merged log for report.html, which must work as a single file.

The lines are compressed in blocks and encoded in Base64, so no text of a log can become markup, and the browser unpacks them on demand.
Of a log that is too large for a browser, the nodes' lines nearest to the findings are kept. Each gap is marked.
"""

from __future__ import annotations

import base64
import heapq
import zlib
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from itertools import groupby
from typing import NamedTuple

from splitbrain.harness.core.util.formatting import format_count
from splitbrain.harness.report.merged_log.entries import NO_TIME, Entry, format_entries, make_own_entry
from splitbrain.harness.report.merged_log.findings import Place
from splitbrain.harness.report.merged_log.merging import MergedLog
from splitbrain.harness.store.logs import MERGED_LOG

MAX_TEXT_BYTES = 256 << 20  # what the browser must hold
MAX_PACKED_BYTES = 48 << 20  # what the page grows by
COMPRESSION_LEVEL = 3  # higher ones take twice as long, and save little


class PackedLog(NamedTuple):
    """The log for the template. `places` are by the finding's number, and `left_out` counts the lines that the page lacks."""

    blocks: list[str]
    nodes: list[str]
    places: dict[int, Place]
    left_out: int


@dataclass
class _Block:
    """Consecutive entries. `packed` is "" once the block is dropped, of which only the run's `own` lines remain."""

    start: int
    own: list[Entry]
    node_lines: int
    text_bytes: int
    packed: str


def pack_log(log: MergedLog, shown: Iterable[int]) -> PackedLog:
    """Pack a run's log. `shown` has the numbers of the findings on the page."""
    moments = [log.places[number].time for number in shown if log.places[number].time != NO_TIME]
    blocks = _pack_nearest(log.iter_blocks(), moments or [0])
    left_out = sum(block.node_lines for block in blocks if not block.packed)
    return PackedLog(list(_mark_gaps(blocks)), list(log.names.values()), log.places, left_out)


def _pack_nearest(batches: Iterable[list[Entry]], moments: Sequence[int]) -> list[_Block]:
    """Pack all entries. Whenever they exceed a limit, drop the block that is farthest from all moments."""
    blocks: list[_Block] = []
    farthest_first: list[tuple[int, int]] = []  # a heap of (negated distance, position)
    text_bytes = packed_bytes = 0
    for entries in batches:
        start, end = entries[0].time, entries[-1].time
        distance = min(max(start - moment, moment - end, 0) for moment in moments)
        heapq.heappush(farthest_first, (-distance, len(blocks)))
        text = format_entries(entries)
        own = [entry for entry in entries if not entry.is_from_node]
        blocks.append(_Block(start, own, len(entries) - len(own), len(text), _pack(text)))
        text_bytes += len(text)
        packed_bytes += len(blocks[-1].packed)
        while text_bytes > MAX_TEXT_BYTES or packed_bytes > MAX_PACKED_BYTES:
            dropped = blocks[heapq.heappop(farthest_first)[1]]
            text_bytes -= dropped.text_bytes
            packed_bytes -= len(dropped.packed)
            dropped.packed = ""
    return blocks


def _mark_gaps(blocks: Iterable[_Block]) -> Iterator[str]:
    """Yield the packed blocks. Each series of dropped ones becomes a note, followed by the run's own lines."""
    for is_kept, group in groupby(blocks, key=lambda block: bool(block.packed)):
        series = list(group)
        if is_kept:
            yield from (block.packed for block in series)
            continue
        count = format_count(sum(block.node_lines for block in series), "line")
        note = make_own_entry(series[0].start, "note", f"this page lacks the nodes' next {count}; {MERGED_LOG} has them")
        yield _pack(format_entries([note, *(entry for block in series for entry in block.own)]))


def _pack(text: bytes) -> str:
    return base64.b64encode(zlib.compress(text, COMPRESSION_LEVEL)).decode()
