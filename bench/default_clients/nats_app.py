"""Publishes to six streams with nats-py's defaults, and prints the time, the number and the sequence number of each acknowledgement."""

import asyncio
import itertools
import time

import nats
from nats.js import JetStreamContext

STREAMS = ["orders", "payments", "mails", "stock", "audit", "returns"]


async def add_stream(jetstream: JetStreamContext, stream: str) -> None:
    """Create a stream, as soon as the cluster has a leader."""
    while True:
        try:
            await jetstream.add_stream(name=stream, subjects=[stream])
        except (nats.errors.Error, TimeoutError):
            await asyncio.sleep(1)
        else:
            return


async def publish(jetstream: JetStreamContext, stream: str) -> None:
    """Publish five times a second, for ever."""
    for number in itertools.count(1):
        try:
            acknowledgement = await jetstream.publish(stream, str(number).encode())
            print(f"{time.time():.2f} ok {stream} {number} {acknowledgement.seq}", flush=True)
        except (nats.errors.Error, TimeoutError) as error:
            print(f"{time.time():.2f} error {stream} {number} {error!r}", flush=True)
        await asyncio.sleep(0.2)


async def main() -> None:
    """Connect, create the streams, and publish to all."""
    jetstream = (await nats.connect([f"nats://nats{number}:4222" for number in (1, 2, 3)])).jetstream()
    for stream in STREAMS:
        await add_stream(jetstream, stream)
    await asyncio.gather(*(publish(jetstream, stream) for stream in STREAMS))


asyncio.run(main())
