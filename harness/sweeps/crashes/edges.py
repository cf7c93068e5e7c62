"""Tears in the first and last bytes of a record, where its header and trailer are.

An append tears only where a block ends. By chance, that is inside a header of 4 bytes for one record in 1,365. So a sweep chooses the size
of values until a record begins just before a block boundary, or ends just behind one. What the node adds to a value is unknown, so each
write is measured, and corrects the size of the next.

The tears leave the first 1, 4, 8, 12 or 16 bytes of an appended record, or lose its last 1, 4 or 8. Only a target that `PadsValues`, such
as an embedded store, can be steered like this. Elsewhere a header is torn only by chance, and the verdict says so.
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

from splitbrain.harness.core.decisions.readiness import PROBE_TIMEOUT_S
from splitbrain.harness.core.protocols.points import Call, CallPattern
from splitbrain.harness.core.protocols.site import Access
from splitbrain.harness.core.protocols.target import Target
from splitbrain.harness.core.util.deadlines import scale_limit
from splitbrain.harness.store.crashes import BLOCK, SECTOR, Aim, Crash
from splitbrain.harness.sweeps.crashes.gaps import MIN_SHARE
from splitbrain.harness.sweeps.crashes.loads import DELETES
from splitbrain.harness.sweeps.crashes.names import Names
from splitbrain.harness.sweeps.crashes.session import Session
from splitbrain.harness.sweeps.crashes.watch import CallWatch

KEPT_BYTES = (1, 4, 8, 12, 16)  # of a record's start; the fields of a header usually end there
LOST_BYTES = (1, 4, 8)  # of a record's end, for the fields of a trailer
PROBE_OPS = 24  # that test whether a record grows with its value; every other one is padded
PROBE_PADDING = 2048  # bytes
PROBE_TOLERANCE = 8  # bytes by which a record may grow more or less than its value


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
    for path, records in _find_appended_records(calls, names, invoked_at).items():
        # A rare append would take too long to steer.
        if len(records) < MIN_SHARE * len(invoked_at):
            continue
        # The store may keep its writes within blocks.
        if not any(_crosses_block(record.first) or _crosses_block(record.last) for record in records):
            continue
        pattern = CallPattern("write", path)
        # A write with O_SYNC or O_DIRECT can be torn only while it runs.
        place = Crash(before=pattern, midway=True) if records[-1].last.mode else Crash(after=pattern)
        for edge in _list_edges(records):
            part = "start:-1" if edge > 0 else "most:-1"
            yield replace(place, fault="torn", part=part, aim=Aim(edge=edge, temporary=names.families))


def _find_appended_records(calls: Sequence[Call], names: Names, invoked_at: Sequence[int]) -> dict[str, list[Record]]:
    """Return the records that begin where their file's previous one ended, by the glob of the file."""
    by_operation = defaultdict[int, list[Call]](list)
    for call in calls:
        by_operation[bisect_right(invoked_at, call.time)].append(call)
    appended = defaultdict[str, list[Record]](list)
    ends: dict[str, int] = {}
    for operation in by_operation.values():
        for record in list_records(operation):
            if ends.get(record.last.path) == record.first.offset:
                appended[names.generalize(record.last.path)].append(record)
            ends[record.last.path] = record.end
    return appended


def _crosses_block(write: Call) -> bool:
    return write.offset % BLOCK + write.size > BLOCK


def _list_edges(records: Sequence[Record]) -> list[int]:
    """Return the values of `Aim.edge` that records like these can have."""
    end = records[0].end
    alignment = gcd(SECTOR, *(record.end - end for record in records))
    # Records that are padded to whole sectors cannot be moved to a boundary.
    if alignment == SECTOR:
        return []
    # Round each count up to one that the alignment allows.
    kept = dict.fromkeys(count + (-end - count) % alignment for count in KEPT_BYTES)
    lost = dict.fromkeys(count + (end - count) % alignment for count in LOST_BYTES)
    # A header or trailer with a write of its own is torn only within that write.
    first_size = median_low(record.first.size for record in records)
    last_size = median_low(record.last.size for record in records)
    return [*(count for count in kept if count < first_size), *(-count for count in lost if count < last_size)]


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
        plain = defaultdict[str, list[int]](list)  # glob -> the sizes of its records
        padded = defaultdict[str, list[int]](list)  # the same with padding, which is subtracted
        for _ in range(PROBE_OPS // 2):
            for padding, sizes in ((0, plain), (PROBE_PADDING, padded)):
                for record in await self._load(padding):
                    sizes[self.watch.names.generalize(record.last.path)].append(record.end - record.first.offset - padding)
        return {path for path in plain if any(abs(a - b) <= PROBE_TOLERANCE for a in plain[path] for b in padded[path])}

    async def load_until_edge(self, crash: Crash) -> None:
        """Continue the load until the node is held at the record that a crash aims at."""
        assert crash.aim is not None and crash.point is not None
        names = Names(self.watch.run_id, crash.aim.temporary)
        shortest = 0
        last = ""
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
                if self.watch.kinds[-1] not in DELETES:  # a delete has no value to pad
                    shortest = record.end - record.first.offset - padding

    async def _load(self, padding: int) -> list[Record]:
        if isinstance(self.target, PadsValues):
            with contextlib.suppress(Exception):  # the target's code may fail in any way if its node is down, which the check reports
                await asyncio.wait_for(self.target.pad_next_write(self.access, padding), scale_limit(PROBE_TIMEOUT_S))
        begun_ns = time.monotonic_ns()
        await self.session.load(1)
        return list_records(await self.watch.list_calls(self.node, begun_ns))
