"""A transactional producer.

After any failure it takes a new epoch, which aborts its open transaction and invalidates its delayed requests. Otherwise a late EndTxn
could end the next transaction, or the next commit could include a failed transaction's records. So a transaction has certainly failed
unless its own commit was sent.
"""

from __future__ import annotations

import secrets
from collections import Counter
from collections.abc import Collection
from functools import partial
from typing import Any

from kafka.protocol.producer import AddPartitionsToTxnRequest, EndTxnRequest, InitProducerIdRequest

from splitbrain.harness.core.errors import Indefinite
from splitbrain.targets.kafka.brokers import TRANSACTION_COORDINATOR, Brokers
from splitbrain.targets.kafka.errors import check_code, name_error, retry
from splitbrain.targets.kafka.options import TRANSACTION_TIMEOUT_S
from splitbrain.targets.kafka.partitions import Partitions
from splitbrain.targets.kafka.records import Producer, encode_batch

BUSY = ("CONCURRENT_TRANSACTIONS", "COORDINATOR_LOAD_IN_PROGRESS")  # the first: the previous transaction's markers are still on their way
BUSY_SHARE = 0.7  # of an operation's time limit


class Transactions:
    """One client's transactions. The clients of a thread share a transactional id, so each aborts what its predecessor abandoned."""

    def __init__(self, brokers: Brokers, partitions: Partitions) -> None:
        self._brokers, self._partitions = brokers, partitions
        access = brokers.access
        session = {} if access.session is None else access.session
        self._name: str = session.setdefault("kafka transactional id", f"{access.site.run_id}-producer-{secrets.token_hex(4)}")
        self._patience_s = access.timeout_s * BUSY_SHARE
        self._coordinator = -1
        self._idle: Producer | None = None  # set while all transactions of its epoch are known to have committed
        self._sequences: Counter[str] = Counter()  # by topic

    async def begin(self, topics: Collection[str]) -> Producer:
        """Begin a transaction that will send to these topics."""
        producer, self._idle = self._idle, None
        if producer is None:
            producer = await retry(self.start_epoch, self._patience_s, only=BUSY)
        await retry(partial(self._add_topics, producer, topics), self._patience_s, only=BUSY)
        return producer

    async def send(self, producer: Producer, topic: str, value: Any) -> int:
        """Append a value within the transaction, and return its offset."""
        batch = encode_batch(value, producer, self._sequences[topic])
        self._sequences[topic] += 1
        return await self._partitions.append(topic, batch, "all", producer.name)

    async def commit(self, producer: Producer) -> None:
        """Commit the transaction."""
        request = EndTxnRequest(transactional_id=producer.name, producer_id=producer.id, producer_epoch=producer.epoch, committed=True)
        answer = await self._ask(request)
        # No error is definite: TransactionCoordinator.endTransaction repeats its checks, even for fencing, after it has logged the commit.
        if answer.error_code:
            raise Indefinite(name_error(answer.error_code))
        self._idle = producer

    async def start_epoch(self) -> Producer:
        """Find the coordinator, and fence all earlier uses of the transactional id."""
        self._coordinator = await self._brokers.find_coordinator(TRANSACTION_COORDINATOR, self._name)
        timeout_s = self._brokers.access.options.get("transaction_timeout", TRANSACTION_TIMEOUT_S)
        answer = await self._ask(InitProducerIdRequest(transactional_id=self._name, transaction_timeout_ms=int(timeout_s * 1000)))
        check_code(answer.error_code)
        self._sequences.clear()
        return Producer(self._name, answer.producer_id, answer.producer_epoch)

    async def _add_topics(self, producer: Producer, topics: Collection[str]) -> None:
        request = AddPartitionsToTxnRequest(
            v3_and_below_transactional_id=producer.name,
            v3_and_below_producer_id=producer.id,
            v3_and_below_producer_epoch=producer.epoch,
            v3_and_below_topics=[AddPartitionsToTxnRequest.AddPartitionsToTxnTopic(name=topic, partitions=[0]) for topic in topics],
        )
        for result in (await self._ask(request)).results_by_topic_v3_and_below:
            check_code(result.results_by_partition[0].partition_error_code)

    async def _ask(self, request: Any) -> Any:
        connection = await self._brokers.connect(self._coordinator)
        return await connection.ask(request)
