"""Encodes values as record batches, and decodes the committed ones in an answer to Fetch."""

from __future__ import annotations

import json
import time
from collections.abc import Iterable
from typing import Any, NamedTuple

from kafka.errors import CorruptRecordError, UnsupportedCodecError
from kafka.record import MemoryRecords, MemoryRecordsBuilder

from splitbrain.harness.core.errors import Definite


class Producer(NamedTuple):
    """A transactional id, with the number and the epoch that its coordinator has given it."""

    name: str
    id: int
    epoch: int


class Fetched(NamedTuple):
    """Records as [offset, value], and the offset at which to go on. Markers and aborted records advance that too."""

    records: list[list[Any]]
    position: int


def encode_batch(value: Any, producer: Producer | None = None, sequence: int = 0) -> bytes:
    """Return a batch of one record. The value is also its key, so that a compacted topic accepts and keeps it."""
    transaction = {}
    if producer is not None:
        transaction = {"transactional": True, "producer_id": producer.id, "producer_epoch": producer.epoch, "base_sequence": sequence}
    encoded = json.dumps(value).encode()
    batch = MemoryRecordsBuilder(magic=2, compression_type=0, batch_size=0, **transaction)  # the first record always fits
    batch.append(timestamp=int(time.time() * 1000), key=encoded, value=encoded)
    batch.close()
    return bytes(batch.buffer())


def decode_batches(data: bytes, position: int, aborted: Iterable[tuple[int, int]]) -> Fetched:
    """Return the committed records from `position` on. `aborted` has the first offset and the producer of each aborted transaction."""
    try:
        return _decode_batches(data, position, sorted(aborted, reverse=True))
    except (CorruptRecordError, UnsupportedCodecError) as error:
        raise Definite(str(error)) from error


def _decode_batches(data: bytes, position: int, aborted: list[tuple[int, int]]) -> Fetched:
    records: list[list[Any]] = []
    aborting: set[int] = set()  # the producers whose records are dropped until their next abort marker, as in Kafka's CompletedFetch
    for batch in iter(MemoryRecords(data).next_batch, None):
        if not batch.validate_crc():  # brokers send their files unchecked, and leave this to consumers
            raise CorruptRecordError("a batch has a wrong checksum")
        while aborted and aborted[-1][0] <= batch.last_offset:
            aborting.add(aborted.pop()[1])
        if batch.is_control_batch:
            if any(marker.abort for marker in batch):
                aborting.discard(batch.producer_id)
        elif not batch.is_transactional or batch.producer_id not in aborting:
            records += [[record.offset, json.loads(record.value)] for record in batch if record.offset >= position]
        position = max(position, batch.next_offset)
    return Fetched(records, position)
