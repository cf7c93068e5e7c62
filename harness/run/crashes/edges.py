"""Tears in the first and last bytes of a record, where its header and trailer are.

An append tears only where a block ends. By chance, that is inside a header of 4 bytes for one record in 1,365. So a sweep chooses the size
of values until a record begins just before a block boundary, or ends just behind one. What the node adds to a value is unknown, so each
write is measured, and corrects the size of the next.
"""

from __future__ import annotations

import asyncio
import contextlib
import time
from bisect import bisect_right
from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from math import gcd
from statistics import median_low
from typing import NamedTuple, Protocol, runtime_checkable

from msgspec.structs import replace

from splitbrain.harness.core.protocols.points import Call, CallPattern
from splitbrain.harness.core.protocols.target import Access, Target
from splitbrain.harness.core.readiness import PROBE_TIMEOUT_S
from splitbrain.harness.core.util.deadlines import scale_limit
from splitbrain.harness.run.crashes.learning import MIN_SHARE
from splitbrain.harness.run.crashes.loads import DELETES
from splitbrain.harness.run.crashes.names import Names
from splitbrain.harness.run.crashes.session import Session
from splitbrain.harness.run.crashes.watch import CallWatch
from splitbrain.harness.store.crashes import BLOCK, SECTOR, Aim, Crash

KEPT_BYTES, LOST_BYTES = (1, 4, 8, 12, 16), (1, 4, 8)  # the fields of headers and trailers usually end there
PROBE_OPS, PROBE_PADDING, PROBE_TOLERANCE = 24, 2048, 8


@runtime_checkable
class PadsValues(Protocol):
    """A target that lets a sweep choose the size of a value."""

    def count_spare_bytes(self) -> int:
        """Return how much longer than the shortest value the longest one may be."""

    async def pad_next_write(self, access: Access, count: int) -> None:
        """Make the next write this many bytes longer than the shortest one."""


class Record(NamedTuple):
    """The adjacent writes of one operation that reach furthest into a file."""

    first: Call
    last: Call

    @property
    def end(self) -> int:
        """The offset behind it."""
        return self.last.offset + self.last.size


def list_records(calls: Iterable[Call]) -> list[Record]:
    """Return the record of each file that an operation wrote to."""
    records: dict[str, Record] = {}
    for write in sorted(
        (call for call in calls if call.call == "write" and call.offset >= 0 and call.size > 0), key=lambda call: call.offset
    ):
        earlier = records.get(write.path)
        records[write.path] = Record(earlier.first if earlier and earlier.end == write.offset else write, write)
    return list(records.values())


def list_edge_tears(calls: Sequence[Call], names: Names, invoked_at: Sequence[int]) -> Iterator[Crash]:
    """Yield the tears for the files to which many operations append, as far as the alignment of their records allows."""
    operations, appended = defaultdict[int, list[Call]](list), defaultdict[str, list[Record]](list)
    for call in calls:
        operations[bisect_right(invoked_at, call.time)].append(call)
    ends: dict[str, int] = {}
    for record in (record for own in operations.values() for record in list_records(own)):
        if ends.get(record.last.path) == record.first.offset:
            appended[names.generalize(record.last.path)].append(record)
        ends[record.last.path] = record.end
    for path, records in appended.items():
        writes = [write for record in records for write in record]
        can_tear = any(write.offset % BLOCK + write.size > BLOCK for write in writes)
        alignment = gcd(SECTOR, *(record.end - records[0].end for record in records))
        if len(records) < MIN_SHARE * len(invoked_at) or not can_tear or alignment == SECTOR:
            continue
        pattern, end = CallPattern("write", path), records[0].end
        place = Crash(before=pattern, midway=True) if writes[-1].mode else Crash(after=pattern)
        # Round each count up to a possible one. A header or trailer with a write of its own is torn only within that write.
        for sign, part, counts, own in ((1, "start:-1", KEPT_BYTES, writes[::2]), (-1, "most:-1", LOST_BYTES, writes[1::2])):
            for count in dict.fromkeys(count + (-sign * end - count) % alignment for count in counts):
                if count < median_low(write.size for write in own):
                    yield replace(place, fault="torn", part=part, aim=Aim(edge=sign * count, temporary=names.families))


class Padder(NamedTuple):
    """Continues the load with values of chosen sizes."""

    session: Session
    watch: CallWatch
    target: Target
    access: Access
    node: str

    @property
    def is_too_narrow(self) -> bool:
        """Whether the load could choose its values' sizes, but from too few to reach every place in a block."""
        return isinstance(self.target, PadsValues) and self.target.count_spare_bytes() < BLOCK - 1

    async def list_steerable(self) -> set[str]:
        """Return the globs of the files whose records grow by as much as a value does. Compression or base64 prevents that."""
        if not isinstance(self.target, PadsValues) or self.is_too_narrow:
            return set()
        sizes = defaultdict[str, tuple[list[int], list[int]]](lambda: ([], []))  # less the padding; without any, and with it
        for is_padded in (False, True) * (PROBE_OPS // 2):
            for record in await self._load(padding := PROBE_PADDING * is_padded):
                sizes[self.watch.names.generalize(record.last.path)][is_padded].append(record.end - record.first.offset - padding)
        return {path for path, (plain, padded) in sizes.items() if any(abs(a - b) <= PROBE_TOLERANCE for a in plain for b in padded)}

    async def load_until_edge(self, crash: Crash) -> None:
        """Continue the load until the node is held at the record that a crash aims at."""
        assert crash.aim is not None and crash.point is not None
        names, shortest, last = Names(self.watch.run_id, crash.aim.temporary), 0, ""
        ends: dict[str, int] = {}
        following: dict[str, str] = {}  # of several shards, the one that came after each the last time
        for _ in range(crash.max_ops):
            padding = -(ends.get(following.get(last, last), 0) + shortest + crash.aim.edge) % BLOCK
            records = await self._load(padding)
            if self.session.halted:
                return
            for record in (each for each in records if names.generalize(each.last.path) == crash.point.pattern.path):
                following[last] = last = record.last.path
                ends[last] = record.end
                shortest = shortest if self.watch.kinds[-1] in DELETES else record.end - record.first.offset - padding

    async def _load(self, padding: int) -> list[Record]:
        if isinstance(self.target, PadsValues):
            with contextlib.suppress(Exception):  # the target's code may fail in any way if its node is down, which the check reports
                await asyncio.wait_for(self.target.pad_next_write(self.access, padding), scale_limit(PROBE_TIMEOUT_S))
        begun_ns = time.monotonic_ns()
        await self.session.load(1)
        return list_records(await self.watch.list_calls(self.node, begun_ns))
