"""Reads the history from Jepsen's test.jepsen and the older test.fressian, which hold a whole run in one file.

A crashed run leaves no other file, and its last minutes are not even in that file's index. The layout is that of jepsen.store.format:
`JEPSEN`, a version, the position of the index, then blocks with length, checksum and type. A block's header is written last, so in a
crashed run the last block is read up to its last complete object.
"""

from __future__ import annotations

import zlib
from collections.abc import Iterator
from itertools import takewhile
from pathlib import Path
from struct import Struct
from typing import Any, NamedTuple

import msgspec

from splitbrain.harness.core.errors import HistoryError
from splitbrain.harness.history.arrays.reading import read_translated, require_kernels
from splitbrain.harness.history.history import History
from splitbrain.harness.history.jepsen.fressian import BlockRef, FressianError, FressianReader
from splitbrain.harness.history.raw_ops import RawOp, convert_raw_ops, to_raw_op
from splitbrain.harness.history.route import Declined, attempt

MIN_ARRAY_BYTES = 300_000  # for smaller files the general reader is faster than loading the kernels
MAGIC = b"JEPSEN"
_FILE = Struct(">6sIQ")  # magic, version, position of the index
_HEADER = Struct(">QIH14x")  # length including the header, checksum, type; the type field has 16 bytes, of which two are used
_INDEX, _CHUNK, _COUNT = Struct(">IQ"), Struct(">QI"), Struct(">Q")
INDEX, FRESSIAN, PARTIAL_MAP, STREAM, BIG_VECTOR = 1, 2, 3, 4, 5
_HINT = "copy it again, or use the history.edn that may be beside it"


class _Block(NamedTuple):
    """A block's type, and the start and end of its content."""

    kind: int
    begin: int
    end: int


def read(path: Path, data: bytes, arrays: bool = True) -> History:
    """Return the history, with a note if the run crashed and operations may be missing."""
    notes: list[str] = []
    try:
        if data.startswith(MAGIC):
            items = list(_RunFile(data).iter_operations(notes))
            streams = list(takewhile(lambda item: isinstance(item, _Block), items))
            if arrays and (history := _read_large(path, data, streams, items[len(streams) :])) is not None:
                history.notes += notes
                return history
            items = [op for item in items for op in (_read_stream(data, item) if isinstance(item, _Block) else (item,))]
        else:
            test = FressianReader(data, 0, len(data)).read()
            items = test.get("history") or [] if isinstance(test, dict) else []
        raws = [_to_raw_op(item) for item in items]
    except (FressianError, ValueError) as error:
        raise HistoryError(f"{path}, {error}", way_out=_HINT) from error
    if not raws:
        raise HistoryError(f"{path} has no operations: the run ended before the first one", way_out="give another run")
    return History(convert_raw_ops(path, raws, 0), {}, notes)


def _read_large(path: Path, data: bytes, streams: list[_Block], later_ops: list[Any]) -> History | None:
    """Return the history with columns, or None if it is small or an array reader does not accept it."""
    with attempt():
        require_kernels(len(data), MIN_ARRAY_BYTES)
        if not streams or any(isinstance(item, _Block) for item in later_ops):
            raise Declined("its history is not stored in streams")
        from splitbrain.harness.history.arrays.fressian_lines import translate_streams

        return read_translated(path, translate_streams(data, [stream[1:] for stream in streams], later_ops), "Fressian")
    return None


def _read_stream(data: bytes, block: _Block) -> Iterator[Any]:
    reader = FressianReader(data, block.begin, block.end)
    while reader.at < reader.end:
        yield reader.read()


def _to_raw_op(item: Any) -> RawOp:
    try:
        return to_raw_op(item)
    except msgspec.ValidationError as error:
        raise FressianError(f"an object of the history is not an operation: {error}") from error


class _RunFile:
    """The blocks of a test.jepsen. `index_at` is the offset of the index block, and `block_offsets` maps block numbers to offsets."""

    def __init__(self, data: bytes) -> None:
        self.data = data
        if len(data) < _FILE.size:
            raise FressianError(f"byte {len(data)}: the file ends within its first {_FILE.size} bytes")
        _, version, self.index_at = _FILE.unpack_from(data)
        if version > 1:
            raise FressianError(f"byte 6: version {version} of Jepsen's format is not supported, only 0 and 1")
        self.block_offsets: dict[int, int] = {}
        self._used_blocks: set[int] = set()

    def iter_operations(self, notes: list[str]) -> Iterator[Any]:
        """Yield the objects of the history: those in the index, then those written after it. An indexed stream comes as its block."""
        unindexed_offset = _FILE.size
        if self.index_at:
            index = self.read_block(self.index_at)
            # The index holds the number of the root block (the test's map), and then a (number, offset) pair for each block.
            (root,) = Struct(">I").unpack_from(self.data, index.begin)
            self.block_offsets = dict(_INDEX.iter_unpack(self.data[index.begin + 4 : index.end]))
            unindexed_offset = index.end
            if root:
                yield from self.iter_history(self.get_block(root))
        yield from self.iter_unindexed(unindexed_offset, notes)

    def iter_history(self, root: _Block) -> Iterator[Any]:
        """Yield the objects of the history that the test's map refers to."""
        begin = root.begin + (4 if root.kind == PARTIAL_MAP else 0)
        test = FressianReader(self.data, begin, root.end).read()
        history = test.get("history") if isinstance(test, dict) else None
        yield from self.iter_elements(self.get_block(history.block)) if isinstance(history, BlockRef) else history or []

    def iter_elements(self, block: _Block) -> Iterator[Any]:
        """Yield the elements of a vector that is stored in one block or in several referenced blocks. A stream is yielded unread."""
        if block.kind == BIG_VECTOR:
            for _, chunk in _CHUNK.iter_unpack(self.data[block.begin + _COUNT.size : block.end]):
                yield from self.iter_elements(self.get_block(chunk))
        elif block.kind == FRESSIAN:
            yield from FressianReader(self.data, block.begin, block.end).read() or []
        elif block.kind == STREAM:
            yield block

    def iter_unindexed(self, offset: int, notes: list[str]) -> Iterator[Any]:
        """Yield the operations after the last index, which only a crashed run has."""
        count, indexed_offsets = 0, set(self.block_offsets.values())
        while offset + _HEADER.size < len(self.data):
            length, _, kind = _HEADER.unpack_from(self.data, offset)
            if length:
                block = self.read_block(offset)
                for item in _read_stream(self.data, block) if kind == STREAM and offset not in indexed_offsets else ():
                    count += 1
                    yield item
                offset = block.end
                continue
            # A length of 0: the run crashed before it wrote this block's header.
            reader = FressianReader(self.data, offset + _HEADER.size, len(self.data))
            while isinstance(item := _try_read(reader), dict) and "type" in item:
                count += 1
                yield item
            break
        if count:
            notes.append(f"the run crashed: its last {count} operations are not in the file's index, and others may be missing")

    def get_block(self, number: int) -> _Block:
        """Return the block with this number. Each is used once, so that blocks cannot multiply each other."""
        if number in self._used_blocks:
            raise FressianError(f"byte {self.index_at}: the history has the block {number} twice")
        self._used_blocks.add(number)
        if number not in self.block_offsets:
            raise FressianError(f"byte {self.index_at}: the index has no block {number}")
        return self.read_block(self.block_offsets[number])

    def read_block(self, offset: int) -> _Block:
        """Return the block at this position, after checking its checksum, which covers its content and then its header."""
        length, checksum, kind = _HEADER.unpack_from(self.data, offset) if offset + _HEADER.size <= len(self.data) else (0, 0, 0)
        if length < _HEADER.size or offset + length > len(self.data):
            raise FressianError(f"byte {offset}: the block is incomplete; the file may be truncated")
        begin, end = offset + _HEADER.size, offset + length
        if zlib.crc32(_HEADER.pack(length, 0, kind), zlib.crc32(self.data[begin:end])) != checksum:
            raise FressianError(f"byte {offset}: the block's checksum is wrong: the file is damaged")
        return _Block(kind, begin, end)


def _try_read(reader: FressianReader) -> Any:
    """Return the next object, or None if it is incomplete."""
    try:
        return reader.read()
    except (FressianError, ValueError, TypeError):
        return None
