"""Parses Kafka's protocol with kafka-python's schemas: https://kafka.apache.org/protocol

A response has the correlation id of its request. Newer versions give a topic only by its id, which the client may have looked up on another
connection, so all parsers share the names.
"""

from __future__ import annotations

import contextlib
import struct
from collections.abc import Iterator
from importlib import import_module
from typing import Any

from .deliveries import find_body_id, find_header_id, hash_id
from .exchange import Exchange
from .framing import FramedParser, Reading, Stream, Text, Unreadable, remember
from .names import build_name, mask_key

HEAD = struct.Struct("!hhih")  # of a request: key, version, correlation id, length of the client's id
PRODUCE, FETCH, METADATA, OFFSET_COMMIT, SASL_HANDSHAKE, API_VERSIONS, END_TXN, TXN_OFFSET_COMMIT = 0, 1, 3, 8, 17, 18, 26, 28
SCHEMAS = {
    PRODUCE: ("producer", "Produce"),
    FETCH: ("consumer", "Fetch"),
    METADATA: ("metadata", "Metadata"),
    OFFSET_COMMIT: ("consumer", "OffsetCommit"),
    END_TXN: ("producer", "EndTxn"),
    TXN_OFFSET_COMMIT: ("producer", "TxnOffsetCommit"),
}
# Looking things up, logging in, membership of groups, preparing transactions, telemetry, and what brokers tell each other.
HOUSEKEEPING = frozenset((2, *range(4, 8), *range(9, 19), *range(22, 26), 27, 29, 32, 35, 36, *range(52, 64), *range(65, 78)))
MAX_KEY, MAX_VERSION = 127, 31

_topics: dict[Any, str] = {}  # by id


class KafkaParser(FramedParser):
    """Parses one Kafka connection."""

    client_signatures = ({0: b"\0", 4: b"\0", 6: b"\0"},)

    @classmethod
    def recognize(cls, data: bytes, from_client: bool) -> bool | None:
        """Any request can be the first. One other than ApiVersions needs a client id, or ZooKeeper's handshake would match."""
        if (matches := super().recognize(data, from_client)) is False or (len(data) >= 4 and int.from_bytes(data[:4]) < HEAD.size):
            return False
        if matches is None or len(data) < 4 + HEAD.size:
            return None
        key, version, _, length = HEAD.unpack_from(data, 4)
        is_printable = all(32 <= byte < 127 for byte in data[4 + HEAD.size :][: max(length, 0)])
        fits = (-1 if key == API_VERSIONS else 1) <= length <= int.from_bytes(data[:4]) - HEAD.size
        return key <= MAX_KEY and version <= MAX_VERSION and fits and is_printable

    def __init__(self) -> None:
        super().__init__()
        self._pending: dict[int, tuple[int, int, Exchange | None]] = {}  # correlation id -> key, version and exchange

    def read_requests(self) -> Reading[None]:
        while True:
            message = yield from _read_message(self.requests)
            key, version, number, _ = HEAD.unpack_from(message)
            if (key, version) == (SASL_HANDSHAKE, 0) or not (0 <= key <= MAX_KEY and 0 <= version <= MAX_VERSION):
                raise Unreadable  # after that handshake, tokens come without a header
            if key in HOUSEKEEPING:
                continue
            exchange = None
            if key != METADATA:
                request = _decode(key, version, "Request", message)
                exchange = _describe(key, request) if request else Exchange(f"Kafka request {key}", effect=True, opaque=True)
            if key == METADATA or (exchange is not None and exchange.expects_answer):
                remember(self._pending, number, (key, version, exchange))
            if exchange is not None:
                self.completed.append(exchange)

    def read_answers(self) -> Reading[None]:
        while True:
            message = yield from _read_message(self.answers)
            key, version, exchange = self._pending.pop(int.from_bytes(message[:4], signed=True), (-1, 0, None))
            response = _decode(key, version, "Response", message)
            for topic in response.topics if key == METADATA and response and version >= 10 else ():
                remember(_topics, topic.topic_id, topic.name)
            if exchange is not None:
                exchange.answer = _describe_response(key, response, exchange) if response else "answered"
                self.completed.append(exchange)


def _read_message(stream: Stream) -> Reading[bytes]:
    yield from stream.wait()
    return (yield from stream.read_whole(int.from_bytes((yield from stream.read(4)))))


def _decode(key: int, version: int, kind: str, message: bytes) -> Any:
    """Return a request or response, or None if its schema is not known. The library is imported only now, because that is slow."""
    if key not in SCHEMAS:
        return None
    schema = getattr(import_module(f"kafka.protocol.{SCHEMAS[key][0]}"), SCHEMAS[key][1] + kind)
    return schema.decode(message, version=version, header=True) if version <= schema.max_version else None


def _describe(key: int, request: Any) -> Exchange | None:
    """Return the exchange of a request. In a transaction, the effect of a request is the commit's."""
    verb = SCHEMAS[key][1]
    if key == FETCH:  # it is named by its answer, since the requests of a session do not repeat their topics
        is_replica = request.replica_id >= 0 or getattr(request.replica_state, "replica_id", -1) >= 0
        return None if is_replica else Exchange(verb, effect=True, waits=True, writes=())
    if key == END_TXN:
        delivery_id = hash_id((request.producer_id, request.producer_epoch)) if request.version >= 5 else ""  # a new epoch for each
        commit = Exchange("EndTxn commit", meanings=("publish",), effect=True, reads=(), delivery_id=delivery_id)
        return commit if request.committed else None
    if key != PRODUCE:
        return Exchange(_name(verb, request.topics), meanings=("acknowledge",), effect=key == OFFSET_COMMIT, reads=())
    exchange = Exchange(_name(verb, request.topic_data), meanings=("publish",), effect=not request.transactional_id, reads=())
    exchange.expects_answer = request.acks != 0
    batches = [
        (each.index, batch) for topic in request.topic_data for each in topic.partition_data for batch in _list_batches(each.records)
    ]
    exchange.text, exchange.delivery_id = _read_records(batches)
    return exchange


def _describe_response(key: int, response: Any, exchange: Exchange) -> str:
    """Return the answer in a few words. A Fetch also gets its name and its records."""
    topics = () if key == END_TXN else response.responses if key in (PRODUCE, FETCH) else response.topics
    partitions = [(topic, each) for topic in topics for each in (topic.partition_responses if key == PRODUCE else topic.partitions)]
    if key == FETCH:
        found = [(topic, each.partition_index, batch) for topic, each in partitions for batch in _list_batches(each.records)]
        if found:
            exchange.name, exchange.empty = _name("Fetch", [each[0] for each in found]), False
            exchange.answer_text, exchange.delivery_id = _read_records([each[1:] for each in found])
            return "delivered"
    codes = [each.error_code for _, each in partitions] or [getattr(response, "error_code", 0)]
    return f"error {codes[0]}" if all(codes) else "empty" if key == FETCH else "partly refused" if any(codes) else "OK"


def _name(verb: str, topics: list[Any]) -> str:
    names = (getattr(each, "name", "") or getattr(each, "topic", "") or _topics.get(each.topic_id) or "*" for each in topics)
    return build_name(verb, *sorted({mask_key(name) for name in names}))


def _list_batches(records: bytes | None) -> Iterator[Any]:
    """Yield the batches of a partition, except the markers that end transactions."""
    batches = import_module("kafka.record").MemoryRecords(records or b"")
    return (batch for batch in batches if not getattr(batch, "is_control_batch", False))


def _read_records(batches: list[tuple[int, Any]]) -> tuple[str, str]:
    """Return the text of the batches of partitions, and the id in the first record, or else the producer's number for the first batch."""
    text, delivery_id = Text(), ""
    for partition, batch in batches:
        with contextlib.suppress(Exception):  # of the compressions, the library has only gzip without compiled packages
            for record in batch if text.room > 0 else ():
                headers, value = {name.lower().encode(): bytes(each or b"") for name, each in record.headers}, bytes(record.value or b"")
                for each in (bytes(record.key or b""), value, *headers.values()):
                    text.add(each)
                delivery_id = delivery_id or find_header_id(headers) or find_body_id(value.decode(errors="replace"))
                if text.room <= 0:
                    break
        if not delivery_id and getattr(batch, "producer_id", -1) >= 0:
            delivery_id = hash_id((batch.producer_id, batch.producer_epoch, partition, batch.base_sequence))
    return str(text), delivery_id
