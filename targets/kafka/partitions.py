"""Writes to and reads from the leaders of the run's topics, each of which has one partition.

A client believes its own node about the leaders, until a request fails. So the clients of an isolated leader stay with it, as those of an
application on that side of the network would.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator

from kafka.protocol.consumer import FetchRequest, ListOffsetsRequest
from kafka.protocol.producer import ProduceRequest

from splitbrain.harness.core.errors import Definite
from splitbrain.targets.kafka.admin import NO_LEADER, Partition, read_metadata
from splitbrain.targets.kafka.brokers import SURVEY_SHARE, Brokers
from splitbrain.targets.kafka.connection import Connection
from splitbrain.targets.kafka.errors import REQUEST_ERRORS, BrokerError, check_code, classify_send_error, fail_definitely
from splitbrain.targets.kafka.options import ACKS
from splitbrain.targets.kafka.records import Fetched, decode_batches

READ_COMMITTED = 1
CONSUMER, DEBUGGING_CONSUMER = -1, -2  # replica ids; the second is told the log's end instead of the high watermark
LATEST, EARLIEST = -1, -2
FETCH_BYTES = 1 << 15
WAIT_SHARE = 0.9  # of an operation's time limit: giving up before the harness does keeps the reason


class Partitions:
    """One client's requests to partition leaders. No write is ever sent twice."""

    def __init__(self, brokers: Brokers) -> None:
        self._brokers = brokers
        self._timeout_s = brokers.access.timeout_s
        self._known: dict[str, Partition] = {}

    async def append(self, topic: str, batch: bytes, acks: str, transactional_id: str | None = None) -> int:
        """Append a batch and return its offset. Raise Definite or Indefinite."""
        topic_data = ProduceRequest.TopicProduceData
        data = topic_data(name=topic, partition_data=[topic_data.PartitionProduceData(index=0, records=batch)])
        timeout_ms = int(self._timeout_s * WAIT_SHARE * 1000)
        request = ProduceRequest(transactional_id=transactional_id, acks=ACKS[acks], timeout_ms=timeout_ms, topic_data=[data])
        async with self._use_leader(topic) as (connection, _):
            answer = (await connection.ask(request)).responses[0].partition_responses[0]
            if answer.error_code:
                raise classify_send_error(BrokerError(answer.error_code))
        return int(answer.base_offset)

    async def fetch(self, topic: str, position: int) -> Fetched:
        """Return the next committed records, without waiting for any."""
        fetch_topic = FetchRequest.FetchTopic
        wanted = fetch_topic.FetchPartition(partition=0, fetch_offset=position, partition_max_bytes=FETCH_BYTES)
        topics = [fetch_topic(topic=topic, partitions=[wanted])]
        request = FetchRequest(replica_id=CONSUMER, max_wait_ms=0, min_bytes=0, isolation_level=READ_COMMITTED, topics=topics)
        async with self._use_leader(topic) as (connection, _):
            response = await connection.ask(request)
            check_code(response.error_code)
            if not response.responses:
                raise Definite("the broker throttles this client")
            answer = response.responses[0].partitions[0]
            check_code(answer.error_code)
        aborted = [(transaction.first_offset, transaction.producer_id) for transaction in answer.aborted_transactions or ()]
        return decode_batches(bytes(answer.records or b""), position, aborted)

    async def read_start(self, topic: str) -> int:
        """Return the first offset that retention has not deleted."""
        return await self._read_offset(topic, EARLIEST, CONSUMER)

    async def read_end(self, topic: str) -> int:
        """Return the offset after the last record in the current leader's log.

        Consumers may not be able to read that far yet, although the records are acknowledged: a new leader's high watermark lags,
        acks=1 does not wait for it, and an open transaction hides all that follows it.
        """
        await self._confirm_leader(topic)
        return await self._read_offset(topic, LATEST, DEBUGGING_CONSUMER)

    async def _confirm_leader(self, topic: str) -> None:
        """Raise Definite if the leader may have a successor. That would be one of the replicas, and know a later epoch."""
        self._known.pop(topic, None)
        believed = await _look_up(await self._brokers.connect_own(), topic)
        epochs = await asyncio.gather(*(self._read_epoch(replica, topic) for replica in believed.replicas))
        for replica, epoch in zip(believed.replicas, epochs):
            if epoch is None and replica in believed.in_sync:
                raise Definite(f"broker {replica} does not confirm the leader")
            if epoch is not None and epoch > believed.epoch:
                raise Definite(f"broker {replica} knows a newer leader")
        self._known[topic] = believed

    async def _read_epoch(self, broker_id: int, topic: str) -> int | None:
        try:
            async with asyncio.timeout(self._timeout_s * SURVEY_SHARE):
                return (await _look_up(await self._brokers.connect(broker_id), topic)).epoch
        except REQUEST_ERRORS:
            return None

    async def _read_offset(self, topic: str, which: int, replica_id: int) -> int:
        offsets_topic = ListOffsetsRequest.ListOffsetsTopic
        async with self._use_leader(topic) as (connection, partition):
            wanted = offsets_topic.ListOffsetsPartition(partition_index=0, current_leader_epoch=partition.epoch, timestamp=which)
            request = ListOffsetsRequest(replica_id=replica_id, isolation_level=0, topics=[offsets_topic(name=topic, partitions=[wanted])])
            answer = (await connection.ask(request)).topics[0].partitions[0]
            check_code(answer.error_code)
        if answer.offset < 0:
            raise Definite("the leader does not tell its offsets")
        return int(answer.offset)

    @contextlib.asynccontextmanager
    async def _use_leader(self, topic: str) -> AsyncIterator[tuple[Connection, Partition]]:
        """Yield a connection to the topic's leader, which is remembered only if the block succeeds."""
        async with fail_definitely(self._timeout_s * WAIT_SHARE):
            partition = self._known.pop(topic, None) or await _look_up(await self._brokers.connect_own(), topic)
            if partition.leader == NO_LEADER:
                raise Definite("the partition has no leader")
            connection = await self._brokers.connect(partition.leader)
        yield connection, partition
        self._known[topic] = partition


async def _look_up(connection: Connection, topic: str) -> Partition:
    found = (await read_metadata(connection, [topic])).topics[topic]
    if found.error or not found.partitions:
        raise Definite(found.error or "the topic has no partition")
    return found.partitions[0]
