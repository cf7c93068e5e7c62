"""Knows the rows of SQL tables at every checkpoint: a copy of them at checkpoint 0 on disk, and a tree of differences in memory.

A table is a multiset of row images, so it needs no key, and differences add up. Each checkpoint holds its difference from the one that
was last saved or restored before it. `pending` is always the present rows minus those of the checkpoint `at`.

Example: checkpoint 1 added the row a, and checkpoint 2 replaced it by b. Moving from 2 to 0 adds {b: 1, a: -1} and {a: 1} to `pending`,
which leaves {b: 1}: to restore checkpoint 0, delete b. When that deletion is observed, `pending` is empty again.
"""

from __future__ import annotations

import hashlib
import itertools
import os
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping
from pathlib import Path
from typing import BinaryIO, NamedTuple

import msgspec

from splitbrain.harness.apps.recording.state.restorable import RestoreError

BATCH_ROWS = 5000
BATCH_BYTES = 1 << 20
MODULUS = 1 << 64  # of sums of digests


class TableId(NamedTuple):
    """A table with one definition. With other columns, it counts as another table, since its earlier images do not fit."""

    database: str
    name: str
    definition: str


class Copy(NamedTuple):
    """Where a table's images are in the file, how many there are, and the sum of their digests."""

    start: int = 0
    end: int = 0
    rows: int = 0
    total: int = 0


Difference = dict[TableId, dict[bytes, int]]  # without zeros or empty tables


class Node(NamedTuple):
    """A checkpoint's rows, as their difference from an earlier checkpoint's."""

    parent: int
    difference: Difference


class Timeline:
    """The rows at each checkpoint. `digest` maps an image to the number that the server can also compute and add up."""

    def __init__(self, path: Path, copies: Mapping[TableId, Copy], digest: Callable[[bytes], int]) -> None:
        self._path = path
        self._copies = copies
        self._digest = digest
        self._nodes = {0: Node(0, {})}
        self._at = 0
        self.pending: Difference = {}

    def add(self, table: TableId, counts: Mapping[bytes, int]) -> None:
        """Record a change of the present rows."""
        _add(self.pending, {table: counts}, 1)

    def save(self, checkpoint: int) -> None:
        """Make the present rows a checkpoint."""
        self._nodes[checkpoint] = Node(self._at, self.pending)
        self._at = checkpoint
        self.pending = {}

    def move(self, checkpoint: int) -> None:
        """Make `pending` relative to another checkpoint."""
        here, there = self._at, checkpoint
        while here != there:  # a parent has a lower number, so they meet at their latest common ancestor
            if here > there:
                _add(self.pending, self._nodes[here].difference, 1)
                here = self._nodes[here].parent
            else:
                _add(self.pending, self._nodes[there].difference, -1)
                there = self._nodes[there].parent
        self._at = checkpoint

    def reconcile(self, table: TableId, sums: tuple[int, int], read_rows: Callable[[], Iterable[bytes]]) -> None:
        """Find the changes of a table that were not observed. Its rows are read only if their number or sum of digests is unexpected."""
        known = {table: dict(self.pending.get(table, {}))}
        at = self._at
        while at:
            _add(known, {table: self._nodes[at].difference.get(table, {})}, 1)
            at = self._nodes[at].parent
        copy = self._copies.get(table, Copy())
        since = known.get(table, {})
        total = copy.total + sum(count * self._digest(image) for image, count in since.items())
        if (sums[0], sums[1] % MODULUS) == (copy.rows + sum(since.values()), total % MODULUS):
            return
        # Compare with the copy by hashes, so that only the rows that differ are in memory.
        missing = Counter(map(_hash, self.read_copy(table)))
        found = Counter[bytes]()
        for image in read_rows():
            if missing.get(key := _hash(image)):
                missing[key] -= 1
            else:
                found[image] += 1
        missing = +missing  # without the counts that have fallen to 0
        if missing:
            for image in self.read_copy(table):
                if missing.get(key := _hash(image)):
                    missing[key] -= 1
                    found[image] -= 1
        found.subtract(since)
        self.add(table, found)

    def count_copied(self, table: TableId) -> int:
        """Return the number of a table's rows at checkpoint 0."""
        return self._copies.get(table, Copy()).rows

    def read_copy(self, table: TableId) -> Iterator[bytes]:
        """Yield a table's images at checkpoint 0. In the end, raise RestoreError if they are not those that were written."""
        copy = self._copies.get(table, Copy())
        rows = 0
        total = 0
        with self._path.open("rb") as file:
            file.seek(copy.start)
            try:
                while file.tell() < copy.end:
                    size = min(int.from_bytes(file.read(8), "big"), os.fstat(file.fileno()).st_size)
                    images = msgspec.msgpack.decode(file.read(size), type=list[bytes])
                    rows += len(images)
                    total += sum(map(self._digest, images))
                    yield from images
            except msgspec.DecodeError:
                rows = -1
        if (rows, total % MODULUS) != (copy.rows, copy.total):
            raise RestoreError(f"the copy {self._path} is damaged")


def write_copy(file: BinaryIO, images: Iterable[bytes], digest: Callable[[bytes], int], check: Callable[[int, int], None]) -> Copy:
    """Append a table's images to the file. `check` gets the table's rows so far and the size of the file, and may raise."""
    start = file.tell()
    rows = 0
    total = 0
    for batch in split_batches(images):
        rows += len(batch)
        total += sum(map(digest, batch))
        data = msgspec.msgpack.encode(batch)
        file.write(len(data).to_bytes(8, "big") + data)
        check(rows, file.tell())
    return Copy(start, file.tell(), rows, total % MODULUS)


def split_batches(images: Iterable[bytes], max_bytes: int = BATCH_BYTES) -> Iterator[list[bytes]]:
    """Yield lists that fit into one statement. A larger image is alone in its list."""
    batch: list[bytes] = []
    size = 0
    for image in images:
        if batch and (len(batch) == BATCH_ROWS or size + len(image) > max_bytes):
            yield batch
            batch = []
            size = 0
        batch.append(image)
        size += len(image)
    if batch:
        yield batch


def list_images(counts: Mapping[bytes, int], sign: int) -> Iterator[bytes]:
    """Yield the images whose count has this sign, each as often as it is counted."""
    return itertools.chain.from_iterable(itertools.repeat(image, sign * count) for image, count in counts.items())


def _add(total: Difference, part: Mapping[TableId, Mapping[bytes, int]], sign: int) -> None:
    for table, counts in part.items():
        sums = total.setdefault(table, {})
        for image, count in counts.items():
            if count := sums.pop(image, 0) + sign * count:
                sums[image] = count
        if not sums:
            del total[table]


def _hash(image: bytes) -> bytes:
    return hashlib.blake2b(image, digest_size=16).digest()
