"""Finds in PostgreSQL's write-ahead log which pages of which tables each transaction has written.

Only record headers and block references are read. Their layout is the same at every wal_level, and since version 9.5
(src/include/access/xlogrecord.h and xlog_internal.h). Each page must carry its own address; the reader gives up on anything else.
"""

from __future__ import annotations

import struct
from collections.abc import Iterator
from typing import Any, NamedTuple

MAX_BACKLOG_BYTES = 32 << 20  # scanning the tables is quicker than parsing more
PAGE_HEADER_BYTES = 24
SEGMENT_HEADER_BYTES = 40
RECORD_HEADER = struct.Struct("<IIQBB6x")  # length, xid, previous record, info, resource manager
XLOG, XACT, HEAP2, HEAP = 0, 1, 9, 10  # resource managers
XLOG_SWITCH = 0x40
XACT_OPERATION = 0x70
XACT_COMMIT = 0x00
XACT_HAS_INFO = 0x80
MAX_BLOCK_ID = 32
SHORT_DATA = 255
OTHER_HEADER_BYTES = {253: 3, 252: 5}  # replication origin, top-level xid
FORK = 0x0F
HAS_IMAGE = 0x10
SAME_RELATION = 0x80


class Unreadable(Exception):
    """The log cannot be followed from the reader's position."""


class Write(NamedTuple):
    """A page of a table's file that a transaction or subtransaction has written."""

    xid: int
    database: int
    filenode: int
    page: int


class WalReader:
    """Follows the log through pg_read_binary_file.

    horizon    every write of this and later transactions lies after the position where reading began
    committed  the transactions and subtransactions whose commit has been read
    """

    def __init__(self, connection: Any, position: int, horizon: int) -> None:
        sizes = "SELECT wal_block_size, bytes_per_wal_segment FROM pg_control_init()"
        self._page_bytes, self._segment_bytes = connection.execute(sizes).fetchone()
        self._compressed = 0x1C if connection.info.server_version >= 150000 else 0x02  # flags of a page image
        self.committed: set[int] = set()
        self.restart(position, horizon)

    def restart(self, position: int, horizon: int) -> None:
        """Continue at the start of a record, and skip what lies before it."""
        self.position = position
        self.horizon = horizon
        self._rest = b""

    def read_writes(self, connection: Any, near_xid: int) -> list[Write]:
        """Return the writes that have reached the log's files since the last call. `near_xid` is any recent 64-bit transaction id."""
        end = int(connection.execute("SELECT pg_current_wal_lsn() - '0/0'").fetchone()[0])
        if end - self.position > MAX_BACKLOG_BYTES:
            raise Unreadable
        data = self._rest + b"".join(self._read_pages(connection, end))
        position = max(end, self.position)

        def widen(xid: int) -> int:
            return near_xid + (xid - near_xid + 2**31) % 2**32 - 2**31

        writes = []
        offset = 0
        try:
            while offset + RECORD_HEADER.size <= len(data):
                length, xid, previous, info, manager = RECORD_HEADER.unpack_from(data, offset)
                if length < RECORD_HEADER.size or previous >= end or (manager, info & 0xF0) == (XLOG, XLOG_SWITCH):
                    raise Unreadable
                if offset + length > len(data):
                    break
                if xid and manager in (HEAP, HEAP2):
                    writes += [Write(widen(xid), *block) for block in self._parse_blocks(data[offset : offset + length])]
                elif manager == XACT and info & XACT_OPERATION == XACT_COMMIT:
                    self.committed.update(map(widen, (xid, *_parse_subtransactions(data[offset : offset + length], info))))
                offset += (length + 7) & ~7
        except (struct.error, IndexError) as error:
            raise Unreadable from error
        self.position = position
        self._rest = data[offset:]
        return writes

    def _read_pages(self, connection: Any, end: int) -> Iterator[bytes]:
        """Yield the bytes from the position to `end`, without page headers."""
        position = self.position
        while position < end:
            start = position
            inside = position | 1  # at a segment's first byte, older servers name the previous file
            length = min(end - start, self._segment_bytes - start % self._segment_bytes)
            name = f"'pg_wal/' || pg_walfile_name('{inside >> 32:X}/{inside & 0xFFFFFFFF:X}')"
            query = f"SELECT pg_read_binary_file({name}, {start % self._segment_bytes}, {length}, true)"
            data = connection.execute(query, binary=True).fetchone()[0]
            if data is None or len(data) != length:  # a checkpoint has recycled the file
                raise Unreadable
            while position < start + length:
                stop = min(start + length, position - position % self._page_bytes + self._page_bytes)
                page = data[position - start : stop - start]
                if position % self._page_bytes == 0:
                    if int.from_bytes(page[8:16], "little") != position:
                        raise Unreadable
                    page = page[PAGE_HEADER_BYTES if position % self._segment_bytes else SEGMENT_HEADER_BYTES :]
                yield page
                position = stop

    def _parse_blocks(self, record: bytes) -> Iterator[tuple[int, int, int]]:
        """Yield (database, filenode, page) for each block of a main fork that a record refers to."""
        offset = RECORD_HEADER.size
        payload = 0
        database = 0
        filenode = 0
        while offset + payload < len(record) and record[offset] <= MAX_BLOCK_ID:  # all headers precede all payloads
            flags, length = struct.unpack_from("<xBH", record, offset)
            offset += 4
            payload += length
            if flags & HAS_IMAGE:
                length, image = struct.unpack_from("<H2xB", record, offset)
                offset += 7 if image & 1 and image & self._compressed else 5
                payload += length
            if not flags & SAME_RELATION:
                database, filenode = struct.unpack_from("<4xII", record, offset)
                offset += 12
            if not flags & FORK:
                yield database, filenode, struct.unpack_from("<I", record, offset)[0]
            offset += 4


def _parse_subtransactions(record: bytes, info: int) -> tuple[int, ...]:
    """Return the subtransactions that a commit record lists (xl_xact_commit in xact.h)."""
    if not info & XACT_HAS_INFO:
        return ()
    offset = RECORD_HEADER.size
    while record[offset] in OTHER_HEADER_BYTES:
        offset += OTHER_HEADER_BYTES[record[offset]]
    offset += (2 if record[offset] == SHORT_DATA else 5) + 8  # the data's length, and the commit time
    (parts,) = struct.unpack_from("<I", record, offset)
    offset += 12 if parts & 1 else 4  # the first part is the database
    return struct.unpack_from(f"<{struct.unpack_from('<I', record, offset)[0]}I", record, offset + 4) if parts & 2 else ()
