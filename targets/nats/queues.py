"""Queues on a work-queue stream, from which a message is removed once a consumer has acknowledged it.

JetStream delivers at least once: a message that is not acknowledged is redelivered. `dequeue` receives and acknowledges, while `receive`
leaves the acknowledgement to the caller. All clients share one consumer (the server's cursor in the stream) for each queue. The consumer
for `dequeue` hands out one message at a time, so that a redelivered message is not overtaken.

Receiving nothing does not show that a queue is empty, since the server that leads the consumer may lag behind. So a client that finds
nothing enqueues a marker message, and watches the consumer's ack floor: the sequence number up to which all messages have been
acknowledged. Once that has reached the marker, the queue is empty if nothing was enqueued behind it in the meantime.
"""

from __future__ import annotations

import json
import time
from collections.abc import Mapping
from typing import Any

from splitbrain.harness.core.errors import Definite, Indefinite
from splitbrain.harness.core.protocols.capabilities import Ext, Result
from splitbrain.targets.nats import run_streams
from splitbrain.targets.nats.connection import ConnectionClosed
from splitbrain.targets.nats.run_streams import RunStreams
from splitbrain.targets.nats.streams import to_subject_token

FETCH_WAIT_S = 0.1
FETCH_TIME_SHARE = 0.7  # of an operation's timeout; the rest is for the acknowledgement
MARKER = {"mark": True}
SINGLE_CONSUMER: Mapping[str, Any] = {"called": "single", "most": 1}  # arguments of `ensure_consumer`: one unacknowledged message at most
SHARED_CONSUMER: Mapping[str, Any] = {"called": "shared"}


class Queues(RunStreams):
    """A mixin with the capabilities Queue and AckQueue."""

    async def enqueue(self, name: str, value: Any, ext: Ext = None) -> None:
        """Put a value into a queue."""
        await self.append_message("tasks", (to_subject_token(name),), value)

    async def dequeue(self, name: str, ext: Ext = None) -> Any:
        """Take and acknowledge the next value. Return None if the queue is empty."""
        deadline, marker_sequence = time.monotonic() + FETCH_TIME_SHARE * self.connection.timeout_s, 0
        while True:
            requested_at = time.monotonic()
            message = await self._fetch(name, SINGLE_CONSUMER, deadline)
            # Nothing came. The queue is empty if our marker, which another client may have taken, is acknowledged and nothing
            # follows. Otherwise enqueue a marker, once, and keep fetching.
            if message is None:
                if (
                    marker_sequence
                    and (ack_floor := await self._read_ack_floor(name, SINGLE_CONSUMER)) >= marker_sequence
                    and await self._has_nothing_after(name, ack_floor)
                ):
                    return None
                marker_sequence = marker_sequence or await self._enqueue_marker(name)
                continue
            if (value := await self._acknowledge(message, requested_at)) != MARKER:
                return value
            # It was a marker, ours or another client's. Messages are handed out one at a time, so all before it are acknowledged.
            if (
                marker_sequence
                and (ack_floor := message.metadata.sequence.stream) >= marker_sequence
                and await self._has_nothing_after(name, ack_floor)
            ):
                return None

    async def receive(self, name: str, ext: Ext = None) -> Any:
        """Return the next value, which is redelivered unless it is acknowledged; None if none is available now."""
        deadline = time.monotonic() + FETCH_TIME_SHARE * self.connection.timeout_s
        while (message := await self._fetch(name, SHARED_CONSUMER, deadline)) is not None:
            value = json.loads(message.data)
            if value != MARKER:
                return Result(value, {"delivery": message.reply})
            await self._acknowledge(message, time.monotonic())
        return None

    async def ack(self, name: str, delivery: Any, ext: Ext = None) -> None:
        """Acknowledge a delivery, and wait for the server's confirmation."""
        await self.connection.ask(delivery)

    async def drain(self, name: str, ext: Ext = None) -> list[Any]:
        """Remove and return all remaining values."""
        return await self._drain(name, SINGLE_CONSUMER)

    async def drain_shared(self, name: str, ext: Ext = None) -> list[Any]:
        """Remove and return all values left after `receive`, including those that other clients did not acknowledge."""
        return await self._drain(name, SHARED_CONSUMER)

    async def _drain(self, name: str, consumer: Mapping[str, Any]) -> list[Any]:
        """Enqueue a marker, and take values until everything up to the marker has been acknowledged by some client."""
        deadline = time.monotonic() + FETCH_TIME_SHARE * self.connection.timeout_s
        taken: list[Any] = self.session.setdefault(f"taken from {name}", [])  # acknowledged, but not returned yet
        try:
            marker_sequence = await self._enqueue_marker(name)
            while await self._read_ack_floor(name, consumer) < marker_sequence:
                requested_at = time.monotonic()
                if (message := await self._fetch(name, consumer, deadline)) is None:
                    continue
                if (value := await self._acknowledge(message, requested_at)) != MARKER:
                    taken.append(value)
        except (Definite, ConnectionClosed) as error:
            if taken:  # the next drain of this thread returns them
                raise Indefinite(str(error)) from error
            raise
        values = list(taken)
        taken.clear()
        return values

    async def _fetch(self, name: str, consumer: Mapping[str, Any], deadline: float) -> Any:
        """Return the next message, or None if none arrives now. A timeout is Definite, since unacknowledged messages are redelivered."""
        if time.monotonic() > deadline:
            raise Definite("nothing was delivered in time")
        return await self.pull_message(await self.ensure_consumer("tasks", name, **consumer), FETCH_WAIT_S)

    async def _acknowledge(self, message: Any, requested_at: float) -> Any:
        """Acknowledge a message, and return its value.

        Raise Indefinite if it took so long that the message may have been redelivered to another client: the server confirms every
        acknowledgement, even a late one.
        """
        value = json.loads(message.data)
        try:
            await self.connection.ask(message.reply)
            if time.monotonic() - requested_at > run_streams.ACK_WAIT_S:
                raise Indefinite("acknowledged so late that it may have been redelivered")
        except Indefinite as error:
            # Losing a marker loses no value, so the op has had no effect.
            if value == MARKER:
                raise Definite(str(error)) from error
            raise
        return value

    async def _enqueue_marker(self, name: str) -> int:
        """Enqueue a marker, and return its sequence number."""
        try:
            return await self.append_message("tasks", (to_subject_token(name),), MARKER)
        except Indefinite as error:  # an extra marker is harmless
            raise Definite(str(error)) from error

    async def _has_nothing_after(self, name: str, ack_floor: int) -> bool:
        """Return whether the stream's leader has no message of this queue after the given sequence number."""
        try:
            return (await self.read_last_message("tasks", to_subject_token(name)))[1] <= ack_floor
        except Indefinite as error:
            raise Definite(str(error)) from error

    async def _read_ack_floor(self, name: str, consumer: Mapping[str, Any]) -> int:
        """Return the sequence number up to which all messages have been acknowledged."""
        consumer_path = await self.ensure_consumer("tasks", name, **consumer)
        try:
            info = await self.connection.api(f"CONSUMER.INFO.{consumer_path}")
        except Indefinite as error:
            raise Definite(str(error)) from error
        return int(info["ack_floor"]["stream_seq"])
