"""Parses MongoDB's protocol with PyMongo's bson: https://www.mongodb.com/docs/manual/reference/mongodb-wire-protocol/

A reply has the id of its request. The commands of one transaction can use any connection of a pool, so all parsers share the transactions.
"""

from __future__ import annotations

import struct
from dataclasses import dataclass, field
from typing import Any

from bson.binary import UuidRepresentation
from bson.codec_options import DatetimeConversion
from bson.raw_bson import DEFAULT_RAW_BSON_OPTIONS, RawBSONDocument

from .compression import decompress_snappy, decompress_zlib, decompress_zstd
from .deliveries import hash_id
from .exchange import MAX_TEXT, Exchange
from .framing import MAX_MESSAGE, FramedParser, Reading, Stream, Unreadable, remember
from .mongodb_commands import Document, describe_command, describe_reply
from .names import build_group_name

HEAD, COMPRESSED_HEAD = struct.Struct("<4i"), struct.Struct("<iiB")  # size, id, the id that it answers, code; code, size, compressor
OP_REPLY, OP_QUERY, OP_COMPRESSED, OP_MSG = 1, 2004, 2012, 2013
HAS_CHECKSUM, MORE_TO_COME = 1, 2
DECOMPRESSORS = {1: decompress_snappy, 2: decompress_zlib, 3: decompress_zstd}
OPTIONS = DEFAULT_RAW_BSON_OPTIONS.with_options(  # a raw document is decoded only as far as it is used
    uuid_representation=UuidRepresentation.STANDARD,
    unicode_decode_error_handler="replace",
    datetime_conversion=DatetimeConversion.DATETIME_AUTO,
)
MAX_MEMBERS = 50


@dataclass
class Transaction:
    """The latest transaction of a session."""

    number: int
    commit: Exchange = field(default_factory=lambda: Exchange("", reads=(), writes=()))  # collects the text and the collections
    writes: dict[str, None] = field(default_factory=dict)


_transactions: dict[str, Transaction] = {}  # by the UUID of the session


class MongodbParser(FramedParser):
    """Parses one MongoDB connection."""

    client_signatures = tuple({2: b"\0\0", 8: struct.pack("<ii", 0, code)} for code in (OP_QUERY, OP_MSG))

    @classmethod
    def recognize(cls, data: bytes, from_client: bool) -> bool | None:
        """The size rules out short messages of other protocols, whose client would send no more."""
        return False if len(data) >= 2 and int.from_bytes(data[:2], "little") <= HEAD.size else super().recognize(data, from_client)

    def __init__(self) -> None:
        super().__init__()
        self._pending: dict[int, Exchange] = {}

    def read_requests(self) -> Reading[None]:
        while True:
            number, _, code, body = yield from _read_message(self.requests)
            if code == OP_QUERY:  # since MongoDB 3.6, drivers use it only for the handshake
                query = _read_document(body, body.index(b"\0", 4) + 9)
                if describe_command(query.get("$query", query)) is not None:
                    raise Unreadable
            elif code != OP_MSG:
                raise Unreadable
            elif (exchange := _describe(_read_sections(body))) is not None:
                exchange.expects_answer = not body[0] & MORE_TO_COME
                if exchange.expects_answer:
                    remember(self._pending, number, exchange)
                self.completed.append(exchange)

    def read_answers(self) -> Reading[None]:
        while True:
            _, number, code, body = yield from _read_message(self.answers)
            if code not in (OP_MSG, OP_REPLY):
                raise Unreadable
            if (exchange := self._pending.pop(number, None)) is not None:
                describe_reply(exchange, _read_sections(body))
                self.completed.append(exchange)


def _describe(command: Document) -> Exchange | None:
    """Return the exchange of a command. In a transaction, the effect of a write is the commit's."""
    if (exchange := describe_command(command)) is None or "txnNumber" not in command:
        return exchange
    session, number = str(command["lsid"]["id"]), command["txnNumber"]
    delivery_id = hash_id(f"{session} {number}")  # by these, the server recognizes a write or a commit that the driver repeats
    if command.get("autocommit", True):
        exchange.delivery_id = delivery_id
        return exchange
    transaction = _transactions.get(session)
    if command.get("startTransaction"):
        remember(_transactions, session, transaction := Transaction(number))
    if transaction is not None and transaction.number != number:
        transaction = None  # it began before the relay did
    if "commitTransaction" in command:
        exchange.meanings, exchange.reads, exchange.delivery_id = ("commit",), (), delivery_id
        if transaction is not None:
            exchange.name = build_group_name(exchange.name, transaction.writes)
            exchange.text, exchange.writes = transaction.commit.text, transaction.commit.writes
        return exchange if transaction is None or transaction.writes else None
    if transaction is not None:
        transaction.commit.include(exchange)
        transaction.commit.text = f"{transaction.commit.text} {exchange.text}"[:MAX_TEXT]
        if exchange.effect and len(transaction.writes) < MAX_MEMBERS:
            transaction.writes[exchange.name] = None
    exchange.effect = False
    return exchange


def _read_message(stream: Stream) -> Reading[tuple[int, int, int, bytes]]:
    """Return a message's id, the id that it answers, its code, and its body, decompressed."""
    yield from stream.wait()
    size, number, answered, code = HEAD.unpack((yield from stream.read(HEAD.size)))
    body = yield from stream.read_whole(size - HEAD.size)
    if code == OP_COMPRESSED:
        (code, size, compressor), body = COMPRESSED_HEAD.unpack_from(body), body[COMPRESSED_HEAD.size :]
        if not 0 < size <= MAX_MESSAGE:
            raise Unreadable
        body = DECOMPRESSORS[compressor](body, size) if compressor else body
    return number, answered, code, body


def _read_sections(body: bytes) -> Document:
    """Return the document of an OP_MSG, with its sequences of documents as fields."""
    document: Document = {}
    sequences: dict[str, Any] = {}
    at = 4
    while at < len(body) - 4 * (body[0] & HAS_CHECKSUM):
        kind, start = body[at], at + 1
        at = start + int.from_bytes(body[start : start + 4], "little")
        if kind == 0:
            document = _read_document(body, start)
            continue
        position = body.index(b"\0", start + 4) + 1
        documents = sequences[body[start + 4 : position - 1].decode()] = []
        while position < at:
            documents.append(_read_document(body, position))
            position += len(documents[-1].raw)
    return {**document, **sequences}


def _read_document(body: bytes, at: int) -> RawBSONDocument:
    return RawBSONDocument(body[at : at + int.from_bytes(body[at : at + 4], "little")], OPTIONS)
