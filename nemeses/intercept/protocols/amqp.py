"""Parses AMQP 0-9-1 as RabbitMQ speaks it. pamqp decodes the frames of interest; all others are skipped, and bodies are never buffered.

Channels are independent. On each, a publish in confirm mode is answered by the ack of its sequence number, and basic.get and tx.commit by
the next reply of their kind.
"""

from __future__ import annotations

import contextlib
import struct
from collections import deque
from dataclasses import dataclass, field
from typing import Any

from pamqp import commands, frame

from .deliveries import find_body_id, hash_id
from .exchange import MAX_TEXT, Exchange, Meaning
from .framing import MAX_KEPT, MAX_PENDING, MAX_REMEMBERED, FramedParser, Reading, Stream, Text, Unreadable, enqueue, remember
from .names import build_group_name, build_name, mask_key

PROTOCOL_HEADER = b"AMQP\x00\x00\x09\x01"
FRAME_HEAD, FRAME_END = struct.Struct("!BHI"), b"\xce"
METHOD, CONTENT_HEADER, BODY, HEARTBEAT = 1, 2, 3, 8
Basic = commands.Basic
DECODED = {
    method.index.to_bytes(4)
    for method in (
        *(Basic.Publish, Basic.Deliver, Basic.Consume, Basic.ConsumeOk, Basic.Get, Basic.GetOk, Basic.GetEmpty, Basic.Ack, Basic.Nack),
        *(Basic.Reject, commands.Confirm.Select, commands.Tx.Select, commands.Tx.Commit, commands.Tx.CommitOk, commands.Tx.Rollback),
        *(commands.Channel.Open, commands.Channel.Close),
    )
}
MAX_DELIVERY_TEXT, MAX_MEMBERS = 2048, 50


@dataclass
class Content:
    """A message whose header or body is still arriving."""

    method: Any
    remaining: int = 0
    delivery_id: str = ""
    text: Text = field(default_factory=Text)


@dataclass
class Channel:
    """The state of one channel."""

    published: int | None = None  # the number of publishes in confirm mode; None outside it
    unconfirmed: dict[int, Exchange] = field(default_factory=dict)
    transaction: dict[str, Meaning] | None = None  # the messages since the last commit, by name; None outside tx mode
    transaction_text: Text = field(default_factory=Text)
    transaction_id: str = ""  # the delivery id of its first message
    calls: deque[tuple[Exchange | None, str]] = field(default_factory=deque)  # basic.get with its queue, and tx.commit
    consuming: deque[str] = field(default_factory=deque)  # the queues of consumers that wait for their tag
    queues: dict[str, str] = field(default_factory=dict)  # by consumer tag


class AmqpParser(FramedParser):
    """Parses one AMQP connection."""

    client_signatures = ({0: PROTOCOL_HEADER},)

    def __init__(self) -> None:
        super().__init__()
        self._channels: dict[int, Channel] = {}
        self._sending: dict[int, Content] = {}
        self._deliveries: dict[tuple[int, int], tuple[str, str]] = {}  # channel and tag -> queue and text, for naming the ack

    @property
    def incomplete(self) -> bool:
        return bool(self._sending) or super().incomplete

    def read_requests(self) -> Reading[None]:
        yield from self.requests.wait()
        yield from self.requests.read(len(PROTOCOL_HEADER))
        while True:
            number, content = yield from _read_message(self.requests, self._sending)
            self._take_request(number, content.method, str(content.text), content.delivery_id)

    def read_answers(self) -> Reading[None]:
        receiving: dict[int, Content] = {}
        while True:
            number, content = yield from _read_message(self.answers, receiving)
            if number in self._channels:
                self._take_answer(number, content.method, str(content.text), content.delivery_id)

    def _take_request(self, number: int, method: Any, text: str, delivery_id: str) -> None:
        if isinstance(method, commands.Channel.Open):
            if len(self._channels) >= MAX_REMEMBERED:
                raise Unreadable
            self._channels[number] = Channel()
        if (channel := self._channels.get(number)) is None:
            return
        if isinstance(method, Basic.Publish):
            self._take_publish(channel, method, text, delivery_id)
        elif isinstance(method, Basic.Ack | Basic.Nack | Basic.Reject):
            queue, text = self._deliveries.pop((number, method.delivery_tag or 0), ("", ""))
            name, is_ack = build_name(method.name.lower(), queue), isinstance(method, Basic.Ack)
            exchange = Exchange(name, text, ("acknowledge" if is_ack else "other",), effect=True, expects_answer=False, acknowledges=is_ack)
            self._send(channel, exchange)
        elif isinstance(method, Basic.Get):
            exchange = Exchange(build_name("basic.get", mask_key(method.queue)), method.queue, effect=True)
            enqueue(channel.calls, (exchange, mask_key(method.queue)))
            self.completed.append(exchange)
        elif isinstance(method, Basic.Consume):
            if method.consumer_tag:
                remember(channel.queues, method.consumer_tag, mask_key(method.queue))
            if not method.nowait:
                enqueue(channel.consuming, mask_key(method.queue))
        elif isinstance(method, commands.Confirm.Select):
            channel.published = channel.published or 0
        elif isinstance(method, commands.Tx.Select):
            channel.transaction = channel.transaction or {}
        elif isinstance(method, commands.Tx.Commit | commands.Tx.Rollback):
            self._end_transaction(channel, commits=isinstance(method, commands.Tx.Commit))

    def _take_publish(self, channel: Channel, method: Any, text: str, delivery_id: str) -> None:
        name = build_name("basic.publish", *dict.fromkeys((mask_key(method.exchange), mask_key(method.routing_key))))
        text = f"{method.routing_key} {text}"[:MAX_TEXT]
        exchange = Exchange(
            name, text, ("publish",), effect=True, expects_answer=channel.published is not None, reads=(), delivery_id=delivery_id
        )
        if channel.published is not None:
            if len(channel.unconfirmed) >= MAX_PENDING:
                raise Unreadable
            channel.published += 1
            channel.unconfirmed[channel.published] = exchange
        self._send(channel, exchange)

    def _send(self, channel: Channel, exchange: Exchange) -> None:
        """Complete a publish or acknowledgement. In a transaction, its effect is the commit's."""
        if channel.transaction is not None:
            exchange.effect = exchange.acknowledges = False
            channel.transaction_text.add(exchange.text)
            channel.transaction_id = channel.transaction_id or exchange.delivery_id
            if len(channel.transaction) < MAX_MEMBERS:
                channel.transaction[exchange.name] = exchange.meanings[0]
        self.completed.append(exchange)

    def _end_transaction(self, channel: Channel, commits: bool) -> None:
        exchange = None
        if commits and channel.transaction:
            name, meanings = build_group_name("tx.commit", channel.transaction), tuple(sorted(set(channel.transaction.values())))
            exchange = Exchange(name, str(channel.transaction_text), meanings, effect=True, reads=(), delivery_id=channel.transaction_id)
            self.completed.append(exchange)
        if commits:
            enqueue(channel.calls, (exchange, ""))
        channel.transaction, channel.transaction_text, channel.transaction_id = {}, Text(), ""

    def _take_answer(self, number: int, method: Any, text: str, delivery_id: str) -> None:
        channel = self._channels[number]
        if isinstance(method, Basic.Deliver | Basic.GetOk):
            if isinstance(method, Basic.GetOk):
                exchange, queue = channel.calls.popleft()
            else:
                queue = channel.queues.get(method.consumer_tag or "", "")
                exchange = Exchange(build_name("basic.deliver", queue), effect=True, waits=True)
            text = f"{method.routing_key} {text}"[:MAX_TEXT]
            if exchange is not None:
                exchange.delivery_id = delivery_id
            remember(self._deliveries, (number, method.delivery_tag or 0), (queue, text[:MAX_DELIVERY_TEXT]))
            self._answer(exchange, "redelivered" if method.redelivered else "delivered", text)
        elif isinstance(method, Basic.GetEmpty | commands.Tx.CommitOk):
            self._answer(channel.calls.popleft()[0], "empty" if isinstance(method, Basic.GetEmpty) else "OK")
        elif isinstance(method, Basic.Ack | Basic.Nack):
            last = method.delivery_tag
            for sequence in [each for each in channel.unconfirmed if each <= last or not last] if method.multiple else [last]:
                self._answer(channel.unconfirmed.pop(sequence, None), "confirmed" if isinstance(method, Basic.Ack) else "rejected")
        elif isinstance(method, Basic.ConsumeOk):
            remember(channel.queues, method.consumer_tag or "", channel.consuming.popleft())
        elif isinstance(method, commands.Channel.Close):
            del self._channels[number]
            for exchange in (*channel.unconfirmed.values(), *(call[0] for call in channel.calls)):
                self._answer(exchange, f"error {method.reply_code}")

    def _answer(self, exchange: Exchange | None, answer: str, text: str = "") -> None:
        if exchange is not None:
            exchange.answer, exchange.answer_text, exchange.empty = answer, text, not text
            self.completed.append(exchange)


def _read_message(stream: Stream, contents: dict[int, Content]) -> Reading[tuple[int, Content]]:
    """Return the channel and the next method of interest, with its content if it has one. `contents` holds those that are incomplete."""
    while True:
        yield from stream.wait()
        head = yield from stream.read(FRAME_HEAD.size)
        kind, number, size = FRAME_HEAD.unpack(head)
        if kind not in (METHOD, CONTENT_HEADER, BODY, HEARTBEAT) or len(contents) > MAX_REMEMBERED:
            raise Unreadable
        payload = yield from stream.read(size, MAX_TEXT if kind == BODY else MAX_KEPT)
        if (yield from stream.read(1)) != FRAME_END:
            raise Unreadable
        if kind == METHOD and payload[:4] in DECODED:
            content = Content(frame.unmarshal(head + payload + FRAME_END)[2])
            if not isinstance(content.method, Basic.Publish | Basic.Deliver | Basic.GetOk):
                return number, content
            contents[number] = content
        elif kind in (CONTENT_HEADER, BODY) and number in contents:
            content = contents[number]
            if kind == BODY:
                content.remaining -= size
                content.text.add(payload)
                content.delivery_id = content.delivery_id or find_body_id(payload.decode(errors="replace"))
            else:
                content.remaining = int.from_bytes(payload[4:12])
                _read_properties(head + payload + FRAME_END, content)
            if content.remaining <= 0:
                return number, contents.pop(number)


def _read_properties(header_frame: bytes, content: Content) -> None:
    """Note the ids and headers of a message, unless pamqp cannot decode them: the framing does not depend on them."""
    with contextlib.suppress(Exception):
        header: Any = frame.unmarshal(header_frame)[2]
        properties, headers = header.properties, header.properties.headers or {}
        content.text.add(" ".join(str(value) for value in (properties.message_id, properties.correlation_id, *headers.values()) if value))
        content.delivery_id = hash_id(properties.message_id or headers.get("id"))  # Celery's task id is a header
