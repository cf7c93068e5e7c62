"""Two ways in which a final poll could miss acknowledged records, so that they would look lost."""

import struct

from kafka.protocol.consumer import ListOffsetsRequest
from kafka.record import MemoryRecordsBuilder
from kafka.record.util import calc_crc32c

from splitbrain.targets.kafka.connection import Connection
from splitbrain.targets.kafka.records import Producer, decode_batches, encode_batch
from splitbrain.workloads.final_polls import FINAL
from tests.targets.kafka.kafka_mock import A, run_mock_cluster

PRODUCER = Producer("name", 7, 0)
CHECKSUM_AT, ATTRIBUTES_AT, TRANSACTIONAL_CONTROL = 17, 21, 0x30  # https://kafka.apache.org/documentation/#recordbatch
DEBUGGING_REPLICA_ID = -2  # of Kafka's ListOffsetsRequest; a consumer is told only the high watermark


def encode_abort_marker():
    builder = MemoryRecordsBuilder(2, 0, 0, transactional=True, producer_id=PRODUCER.id, producer_epoch=0, base_sequence=0)
    builder.append(timestamp=None, key=bytes(4), value=bytes(6))
    builder.close()
    batch = bytearray(builder.buffer())
    struct.pack_into(">h", batch, ATTRIBUTES_AT, TRANSACTIONAL_CONTROL)
    struct.pack_into(">I", batch, CHECKSUM_AT, calc_crc32c(bytes(batch[ATTRIBUTES_AT:])))
    return bytes(batch)


def test_an_abort_hides_a_producers_records_only_up_to_its_marker():
    batches = [encode_batch("aborted", PRODUCER), encode_abort_marker(), encode_batch("committed", PRODUCER)]
    log = b"".join(offset.to_bytes(8) + batch[8:] for offset, batch in enumerate(batches))
    assert decode_batches(log, 0, [(0, PRODUCER.id)]) == ([[2, "committed"]], 3)


async def test_a_final_poll_asks_for_the_end_beyond_the_high_watermark(monkeypatch):
    askers, ask = [], Connection.ask

    async def note(connection, request):
        if isinstance(request, ListOffsetsRequest):
            askers.append(request.replica_id)
        return await ask(connection, request)

    monkeypatch.setattr(Connection, "ask", note)
    async with run_mock_cluster() as mock:
        client = await mock.open_client()
        await client.assign([A])
        assert await client.poll(FINAL) == {}
    assert askers == [DEBUGGING_REPLICA_ID]
