"""Knows the value of each key at every checkpoint. Contents are kept in one file, by their digests."""

from __future__ import annotations

import bisect
import contextlib
import hashlib
import os
from collections.abc import Hashable, Iterator
from pathlib import Path
from typing import Any, Generic, TypeVar

import msgspec

from splitbrain.harness.apps.recording.state.journal import create_private
from splitbrain.harness.apps.recording.state.restorable import RestoreError

CONTENTS = "contents"
INDEX = "index"
DIGEST_BYTES = 20
SIZE_BYTES = 8
K = TypeVar("K", bound=Hashable)
V = TypeVar("V")


class Versions(Generic[K, V]):
    """A mapping and its earlier states. `present` is changed only through `put`, and is checkpoint 0 until `save(0)`."""

    def __init__(self) -> None:
        self.present: dict[K, V] = {}
        self._replaced: dict[K, list[tuple[int, V | None]]] = {}  # (n, value): it held until checkpoint n, inclusive
        self._changed: dict[int, list[K]] = {}  # by the checkpoint after which they changed
        self._last = -1

    def put(self, key: K, value: V | None) -> None:
        """Record a key's present value, or None if it is gone."""
        if (old := self.present.get(key)) == value:
            return
        if self._last >= 0 and not ((replaced := self._replaced.setdefault(key, [])) and replaced[-1][0] == self._last):
            replaced.append((self._last, old))
            self._changed[self._last].append(key)
        if value is None:
            del self.present[key]
        else:
            self.present[key] = value

    def save(self, checkpoint: int) -> None:
        """Make the present state a checkpoint. Saving the latest one again has no effect."""
        self._last = checkpoint
        self._changed.setdefault(checkpoint, [])

    def get(self, key: K, checkpoint: int) -> V | None:
        """Return a key's value at a checkpoint."""
        replaced = self._replaced.get(key, ())
        index = bisect.bisect_left(replaced, checkpoint, key=lambda each: each[0])
        return replaced[index][1] if index < len(replaced) else self.present.get(key)

    def compare(self, checkpoint: int) -> dict[K, V | None]:
        """Return the keys that differ now from a checkpoint, with their values at that time."""
        if checkpoint not in self._changed:
            raise RestoreError(f"checkpoint {checkpoint} was not saved completely")
        keys = dict.fromkeys(key for number, changed in self._changed.items() if number >= checkpoint for key in changed)
        return {key: value for key in keys if (value := self.get(key, checkpoint)) != self.present.get(key)}

    def list_changed(self, first: int, last: int) -> list[K]:
        """Return the keys that differ between two checkpoints."""
        first, last = sorted((first, last))
        keys = dict.fromkeys(key for number, changed in self._changed.items() if first <= number < last for key in changed)
        return [key for key in keys if self.get(key, first) != self.get(key, last)]


class Archive:
    """A folder with contents, each of which is stored once, and an index of checkpoint 0. One that is not new is never written."""

    def __init__(self, folder: Path, is_new: bool) -> None:
        self._folder = folder
        self._is_new = is_new
        self._places: dict[bytes, tuple[int, int]] = {}
        self._end = 0
        self._descriptor = os.open(folder / CONTENTS, os.O_RDWR | os.O_CREAT | os.O_TRUNC if is_new else os.O_RDONLY, 0o600)
        while header := os.pread(self._descriptor, SIZE_BYTES + DIGEST_BYTES, self._end):
            start = self._end + SIZE_BYTES + DIGEST_BYTES
            size = int.from_bytes(header[:SIZE_BYTES], "big")
            if start + size > os.fstat(self._descriptor).st_size:  # the run died while it wrote this one
                break
            self._places.setdefault(header[SIZE_BYTES:], (start, size))
            self._end = start + size

    def __contains__(self, digest: bytes) -> bool:
        return digest in self._places

    def add(self, content: bytes) -> bytes:
        """Store a content, and return its digest."""
        digest = compute_digest(content)
        if self._is_new and digest not in self._places:
            record = memoryview(len(content).to_bytes(SIZE_BYTES, "big") + digest + content)
            written = 0
            with self._name_file():
                while written < len(record):
                    written += os.pwrite(self._descriptor, record[written:], self._end + written)
            self._end += written
            self._places[digest] = self._end - len(content), len(content)
        return digest

    def read(self, digest: bytes) -> bytes:
        """Return a content. Raise RestoreError if it is not what was stored."""
        start, size = self._places.get(digest, (0, 0))
        with self._name_file():
            content = os.pread(self._descriptor, size, start)
        if compute_digest(content) != digest:
            raise RestoreError(f"the copy {self._folder / CONTENTS} is damaged")
        return content

    def write_index(self, index: object) -> None:
        """Store the description of checkpoint 0."""
        data = msgspec.msgpack.encode(index)
        with create_private(self._folder / INDEX) as file:
            file.write(compute_digest(data) + data)

    def read_index(self, shape: Any) -> Any:
        """Return what `write_index` has stored, as this type. Raise RestoreError if it is damaged."""
        data = (self._folder / INDEX).read_bytes()
        if compute_digest(data[DIGEST_BYTES:]) != data[:DIGEST_BYTES]:
            raise RestoreError(f"the copy {self._folder / INDEX} is damaged")
        return msgspec.msgpack.decode(data[DIGEST_BYTES:], type=shape)

    def close(self) -> None:
        """Close the file."""
        if self._descriptor >= 0:
            os.close(self._descriptor)
            self._descriptor = -1

    @contextlib.contextmanager
    def _name_file(self) -> Iterator[None]:
        try:
            yield
        except OSError as error:
            raise OSError(error.errno, error.strerror, str(self._folder / CONTENTS)) from error


def compute_digest(content: bytes) -> bytes:
    """Return the name of a content."""
    return hashlib.sha256(content).digest()[:DIGEST_BYTES]
