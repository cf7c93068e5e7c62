"""Queues on a work-queue stream, from which a message is removed once a consumer has acknowledged it.

JetStream delivers at least once: a message that is not acknowledged is redelivered. `dequeue` receives and acknowledges, while `receive`
leaves the acknowledgement to the caller. All clients share one consumer for each queue. The consumer for `dequeue` hands out one message at
a time, so that a redelivered message is not overtaken.

Receiving nothing does not show that a queue is empty, since the server that leads the consumer may lag behind. So a client that finds
nothing enqueues a marker. Once the marker has been acknowledged, so has everything before it, and the queue is empty if nothing was
enqueued behind it in the meantime.
"""

from __future__ import annotations

import json
import time
from collections.abc import Mapping
from typing import Any

from splitbrain.harness.capabilities import Ext, Result
from splitbrain.harness.errors import Definite, Indefinite
from splitbrain.targets.nats import own
from splitbrain.targets.nats.own import OwnStreams
from splitbrain.targets.nats.streams import token
from splitbrain.targets.nats.wire import Ended

WAIT_S = 0.1
PATIENCE = 0.7  # of an operation's timeout; the rest is for the acknowledgement
MARK = {"mark": True}
ONE_AT_A_TIME: Mapping[str, Any] = {"called": "single", "most": 1}
SHARED: Mapping[str, Any] = {"called": "shared"}


class Queues(OwnStreams):
    """A mixin with the capabilities Queue and AckQueue."""

    async def enqueue(self, name: str, value: Any, ext: Ext = None) -> None:
        """Put a value into a queue."""
        await self.store("tasks", (token(name),), value)

    async def dequeue(self, name: str, ext: Ext = None) -> Any:
        """Take and acknowledge the next value. Return None if the queue is empty."""
        until, mark = time.monotonic() + PATIENCE * self.wire.timeout_s, 0
        while True:
            begun = time.monotonic()
            message = await self._next(name, ONE_AT_A_TIME, until)
            if message is None:
                if mark and (settled := await self._settled(name, ONE_AT_A_TIME)) >= mark and await self._ends_at(name, settled):
                    return None
                mark = mark or await self._mark(name)
                continue
            if (value := await self._acknowledge(message, begun)) != MARK:
                return value
            if mark and (settled := message.metadata.sequence.stream) >= mark and await self._ends_at(name, settled):
                return None

    async def receive(self, name: str, ext: Ext = None) -> Any:
        """Return the next value, which is redelivered unless it is acknowledged; None if none is available now."""
        until = time.monotonic() + PATIENCE * self.wire.timeout_s
        while (message := await self._next(name, SHARED, until)) is not None:
            value = json.loads(message.data)
            if value != MARK:
                return Result(value, {"delivery": message.reply})
            await self._acknowledge(message, time.monotonic())
        return None

    async def ack(self, name: str, delivery: Any, ext: Ext = None) -> None:
        """Acknowledge a delivery, and wait for the server's confirmation."""
        await self.wire.ask(delivery)

    async def drain(self, name: str, ext: Ext = None) -> list[Any]:
        """Remove and return all remaining values."""
        return await self._drain(name, ONE_AT_A_TIME)

    async def drain_shared(self, name: str, ext: Ext = None) -> list[Any]:
        """Remove and return all values left after `receive`, including those that other clients did not acknowledge."""
        return await self._drain(name, SHARED)

    async def _drain(self, name: str, consumer: Mapping[str, Any]) -> list[Any]:
        """Enqueue a marker, and take values until everything up to the marker has been acknowledged by some client."""
        until = time.monotonic() + PATIENCE * self.wire.timeout_s
        taken: list[Any] = self.session.setdefault(f"taken from {name}", [])  # acknowledged, but not returned yet
        try:
            mark = await self._mark(name)
            while await self._settled(name, consumer) < mark:
                begun = time.monotonic()
                if (message := await self._next(name, consumer, until)) is None:
                    continue
                if (value := await self._acknowledge(message, begun)) != MARK:
                    taken.append(value)
        except (Definite, Ended) as error:
            if taken:  # the next drain of this thread returns them
                raise Indefinite(str(error)) from error
            raise
        found = list(taken)
        taken.clear()
        return found

    async def _next(self, name: str, consumer: Mapping[str, Any], until: float) -> Any:
        """Return the next message, or None if none arrives now. A timeout is Definite, since unacknowledged messages are redelivered."""
        if time.monotonic() > until:
            raise Definite("nothing was delivered in time")
        return await self.take(await self.consumer("tasks", name, **consumer), WAIT_S)

    async def _acknowledge(self, message: Any, begun: float) -> Any:
        """Acknowledge a message, and return its value.

        Raise Indefinite if it took so long that the message may have been redelivered to another client: the server confirms every
        acknowledgement, even a late one.
        """
        value = json.loads(message.data)
        try:
            await self.wire.ask(message.reply)
            if time.monotonic() - begun > own.ACK_WAIT_S:
                raise Indefinite("acknowledged so late that it may have come again")
        except Indefinite as error:
            if value == MARK:
                raise Definite(str(error)) from error
            raise
        return value

    async def _mark(self, name: str) -> int:
        """Enqueue a marker, and return its sequence number."""
        try:
            return await self.store("tasks", (token(name),), MARK)
        except Indefinite as error:  # an extra marker is harmless
            raise Definite(str(error)) from error

    async def _ends_at(self, name: str, settled: int) -> bool:
        """Return whether the stream's leader has no message of this queue after the given sequence number."""
        try:
            return (await self.latest("tasks", token(name)))[1] <= settled
        except Indefinite as error:
            raise Definite(str(error)) from error

    async def _settled(self, name: str, consumer: Mapping[str, Any]) -> int:
        """Return the sequence number up to which all messages have been acknowledged."""
        where = await self.consumer("tasks", name, **consumer)
        try:
            said = await self.wire.api(f"CONSUMER.INFO.{where}")
        except Indefinite as error:
            raise Definite(str(error)) from error
        return int(said["ack_floor"]["stream_seq"])
