"""Makes a stream's file grow. The load's small messages can fit into its last block for many seconds."""

from __future__ import annotations

from splitbrain.harness.core.protocols.site import Access
from splitbrain.targets.nats.run_streams import RunStreams

BALLAST_BYTES = 16 * 1024  # several blocks, but within a small `max_payload`


async def write_ballast(kind: str, access: Access) -> None:
    """Append a large message to the stream of this kind, under a subject that no client reads."""
    streams = RunStreams(access)
    await streams.connection.open()
    try:
        await streams.append_message(kind, ("ballast",), "x" * BALLAST_BYTES)
    finally:
        await streams.connection.close()
