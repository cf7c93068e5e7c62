"""Background compaction: from time to time the log is closed, its final states are written as a segment, and segments are merged.

A segment is an immutable file with a table of cells and their states (segments.py). The manifest is a file that names the segments and the
first log that are live, that is, needed for recovery.

A log that only grows fills the disk and makes each start slower. All states are also in memory (cells.py), so reads use no segment. The
steps are ordered so that a crash at any point loses nothing; the tests stop at each of them:

1. Create a new log and sync its name. The next entries go there.
2. Write the closed log's cells as a segment, and sync its content and name.
3. Sync a new manifest, and rename it over the old one.
4. Remove the files that the manifest no longer names. After a crash the next start does that, including partial segments.

Source: O'Neil et al.: The log-structured merge-tree, 1996; Chang et al.: Bigtable, OSDI 2006, section 5.3.
"""

from __future__ import annotations

import asyncio
import os
import sys
from typing import Any

from splitbrain.targets.quorum_runtime.cells import Cells
from splitbrain.targets.quorum_runtime.durable import LOG, MANIFEST, CorruptData, Entry, Log, encode_line, read_line
from splitbrain.targets.quorum_runtime.node import Node

from .segments import CellId, Table, decode, encode, merge_tables

MAX_LOG_BYTES = 4 << 20  # bytes at which a log is closed: some 20,000 entries, read in 0.2 s
CHECK_INTERVAL_S = 1.0
MIN_SEGMENTS_TO_MERGE = 4  # this many segments of similar size are merged into one, so each cell is rewritten once per size


def install(node: Node, settings: dict[str, Any]) -> None:
    """Compact the node's log every `settings["every"]` seconds, or if that is 0, whenever the log is full."""
    start_compaction(node, Compaction(node.cells), float(settings["every"]))


def start_compaction(node: Node, log: Compaction, every: float) -> None:
    """Use `log` as the node's log, and compact it regularly."""

    async def compact_forever() -> None:
        while True:
            await asyncio.sleep(every or CHECK_INTERVAL_S)
            if (every or log.size >= MAX_LOG_BYTES) and await log.compact():
                node.count("compactions")

    node.cells.log = log
    node.background.append(compact_forever)
    node.status["segments"] = lambda: len(log.segments)


class Compaction(Log):
    """A log whose older entries have been replaced by segments."""

    def __init__(self, cells: Cells) -> None:
        super().__init__(cells.log.disk, self.note, cells.log.fsync)
        self.cells = cells
        self.changed: dict[CellId, None] = {}  # ordered set of the cells whose current state is in no segment
        self.segments: dict[str, int] = {}  # name -> number of cells in it, oldest first
        self.number = self.size = 0  # the greatest number in a file's name; bytes of the log
        self.rotation: asyncio.Future[Table] | None = None  # set while a switch of logs waits for the current write
        self.next = ""  # the name of the log to switch to
        self.foreign = False  # the log has cells of patterns that are now off

    def note(self, entry: Entry) -> None:
        """Apply an entry of the log, and mark its cell as changed."""
        self.cells.apply(entry)
        cell = ("epoch",) if entry[0] == "epoch" else tuple(entry[1:3] if entry[0] == "drop" else entry[:2])
        self.changed[cell] = None
        self.foreign = self.foreign or (len(cell) == 2 and cell[0] not in self.cells.states)

    def recover(self) -> tuple[int, int]:
        """Read the segments that the manifest names and the logs after them, and remove all other files. Raise `CorruptData`."""
        self.disk.sync_names()  # the manifest's name must be synced before files that it no longer names are removed
        names = self.disk.names()
        # The manifest decides what is live: its segments, and all logs from `first_log` on. There are several logs if a crash
        # interrupted a compaction.
        segments, first_log = self.manifest() if MANIFEST in names else ([], LOG)
        logs = sorted((name for name in names if name.startswith(LOG) and _number(name) >= _number(first_log)), key=_number)
        if not logs and MANIFEST not in names:
            logs = [first_log]  # the first start
        elif first_log not in logs:
            raise CorruptData(f"{self.disk.folder}/{first_log} is missing, but the manifest names it")
        # Everything else is left over from an interrupted compaction: its inputs or its unfinished output.
        for name in names:
            if name.startswith((LOG, "segment", MANIFEST)) and name not in (MANIFEST, *segments, *logs):
                self.disk.remove(name)
        self.number = max(map(_number, [*segments, *logs]))
        # Restore the segments' states. They bypass `note`, since these cells need not be written to a segment again.
        tables = [self.load(name) for name in segments]
        self.segments = {name: len(table) for name, table in zip(segments, tables)}
        table = merge_tables(tables, oldest=True)
        for cell, state in table.items():
            self.cells.apply([*cell, state])
        # Replay the logs, oldest first. Appending nothing creates the log at the first start.
        self.disk.append(logs[-1], b"")
        replayed = [self.replay(name) for name in logs]
        # A log is synced before the next one gets entries, so a crash cannot leave entries after a torn end.
        torn_logs = [index for index, (_, removed_bytes) in enumerate(replayed) if removed_bytes]
        if torn_logs and any(entries for entries, _ in replayed[torn_logs[0] + 1 :]) and self.fsync == "always":
            raise CorruptData(f"{self.disk.folder}/{logs[torn_logs[0]]} has an incomplete end, but a later log has entries")
        self.name, self.size = logs[-1], sum(len(self.disk.read(name)) for name in logs)
        for name in logs:  # sync everything that is served from now on, acknowledged before the crash or not
            self.disk.sync(name)
        self.disk.sync_names()
        return len(table) + sum(entries for entries, _ in replayed), sum(removed_bytes for _, removed_bytes in replayed)

    def manifest(self) -> tuple[list[str], str]:
        """Return the live segments, oldest first, and the first live log."""
        content = read_line(self.disk.read(MANIFEST).rstrip(b"\n"))
        if content is None:
            raise CorruptData(f"{self.disk.folder}/{MANIFEST} is corrupt")
        return list(content[0]), str(content[1][0])

    def load(self, name: str) -> Table:
        """Read a segment's table."""
        return decode(self.disk.read(name), f"{self.disk.folder}/{name}")

    def _write(self, line: bytes) -> None:
        super()._write(line)
        self.size += len(line)

    async def compact(self) -> bool:
        """Close the log, write its segment, and merge segments if there are many. Return False if nothing was compacted."""
        if self.foreign or not self.changed:  # the states of foreign cells are not in memory, so their log must stay
            return False
        loop = asyncio.get_running_loop()
        try:
            self.number += 1
            log = f"{LOG}.{self.number}"
            await loop.run_in_executor(None, self._create_log, log)
            table = await self.rotate(log)
            await loop.run_in_executor(None, self._add_segment, table, log)
        except OSError as error:  # as for the log: the state on disk is unknown now
            print(f"{self.disk.folder} cannot be compacted: {error}", file=sys.stderr, flush=True)
            os._exit(1)
        return True

    def _create_log(self, log: str) -> None:
        self.disk.append(log, b"")
        self.disk.sync_names()

    async def rotate(self, log: str) -> Table:
        """Switch to a new log between two writes, and return the cells that the old one changed."""
        if self.flusher is None or self.flusher.done():
            return self._rotate_now(log)
        self.rotation, self.next = asyncio.get_running_loop().create_future(), log
        return await self.rotation

    def between_writes(self) -> None:
        if self.rotation is not None:
            self.rotation.set_result(self._rotate_now(self.next))
            self.rotation = None

    def _rotate_now(self, log: str) -> Table:
        changed, self.changed, self.name, self.size = self.changed, {}, log, 0
        return {cell: self._state(cell) for cell in changed}

    def _state(self, cell: CellId) -> Any:
        return self.cells.epoch if len(cell) == 1 else self.cells.states[cell[0]].get(cell[1])

    def _add_segment(self, table: Table, log: str) -> None:
        """Turn the closed logs into a segment; then merge the newest segments if there are many of similar size."""
        closed = [name for name in self.disk.names() if name.startswith(LOG) and _number(name) < _number(log)]
        self.replace(closed, self.kept(table), log)
        # Collect segments from the newest backwards, and stop at one that is more than twice as large as those collected.
        # Only adjacent segments are merged, which keeps their order of age.
        newest: list[str] = []
        for name in reversed(self.segments):
            if newest and self.segments[name] > 2 * sum(self.segments[other] for other in newest):
                break
            newest.insert(0, name)
        if len(newest) >= MIN_SEGMENTS_TO_MERGE:
            table = merge_tables([self.load(name) for name in newest], oldest=len(newest) == len(self.segments))
            self.replace(newest, self.kept(table), log)

    def kept(self, table: Table) -> Table:
        """Return the part of a table that is written: all of it, unless a subclass drops something."""
        return table

    def replace(self, old: list[str], table: Table, log: str) -> None:
        """Replace the `old` logs or segments with a segment of this table, in a crash-safe order. `log` is the first live log."""
        # Write the segment. Until a manifest names it, a crash leaves only a file that the next start removes.
        name = self._next_segment_name()
        self.disk.append(name, encode(table))
        self.disk.sync(name)
        self.segments = {**{other: size for other, size in self.segments.items() if other not in old}, name: len(table)}
        # Write the new manifest. Its content and the segment's name must be durable before the rename, which is the commit point.
        self.disk.append(f"{MANIFEST}.new", encode_line([[*self.segments], [log]]))
        self.disk.sync(f"{MANIFEST}.new")
        self.disk.sync_names()
        self.disk.rename(f"{MANIFEST}.new", MANIFEST)
        self.disk.sync_names()
        # The rename is durable, so no recovery needs the old files any more.
        for other in old:
            self.disk.remove(other)

    def _next_segment_name(self) -> str:
        self.number += 1
        return f"segment.{self.number}"


def _number(name: str) -> int:
    return int(name.partition(".")[2] or 0)
