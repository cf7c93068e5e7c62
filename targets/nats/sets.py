"""Sets and unique ids on JetStream: each element is a message, and a message's sequence number is an id.

A set is read from the replica on the client's own server, so that final reads on every node expose a replica that lacks something. A read
first appends a marker message; a reader that has reached it has everything that was acknowledged before.

Reading a large set can take longer than one operation may. The next read resumes where that one stopped, if it follows immediately and
reads from the same server.
"""

from __future__ import annotations

import contextlib
import time
from typing import Any, NamedTuple

from splitbrain.harness.core.errors import Definite
from splitbrain.harness.core.protocols.capabilities import Ext
from splitbrain.targets.nats.bulk import BulkReader
from splitbrain.targets.nats.run_streams import RunStreams
from splitbrain.targets.nats.streams import to_subject_token
from splitbrain.targets.nats.topology import list_replica_servers, read_server_info

MARKER_TOKEN = "last"  # the last subject token of a marker, which only says how far to read
MAX_PLACEMENT_ATTEMPTS = 40  # to get a consumer on the client's own server; with five replicas, all fail once in 7,500 reads
RESUME_WITHIN_S = 1.0


class _PartialRead(NamedTuple):
    """An unfinished read: its server, the last sequence number read, the elements found, and when it stopped."""

    server: str
    number: int
    found: list[Any]
    ended: float


class Sets(RunStreams):
    """A mixin with the capabilities Set and UniqueIds."""

    async def add(self, name: str, element: Any, ext: Ext = None) -> None:
        """Add an element by appending a message."""
        await self.append_message("messages", (to_subject_token(name), "element"), element)

    async def elements(self, name: str, ext: Ext = None) -> list[Any]:
        """Return all elements of a set."""
        # Every add that was acknowledged before this read has a smaller sequence number than the marker.
        marker_sequence, session_key = (
            await self.append_message("messages", (to_subject_token(name), MARKER_TOKEN), None),
            f"read of {name}",
        )
        partial: _PartialRead | None = self.session.pop(session_key, None)
        if partial is not None and time.monotonic() - partial.ended > RESUME_WITHIN_S:
            partial = None
        reader = await self._open_local_reader(name, partial.number + 1 if partial else 1)
        # A result must show one server's replica, so never combine parts from two.
        if partial is not None and reader.server != partial.server:
            await reader.aclose()
            partial, reader = None, await self._open_local_reader(name, 1)
        last_sequence, collected = (partial.number, partial.found) if partial else (0, [])
        async with contextlib.aclosing(reader):
            try:
                while last_sequence < marker_sequence:
                    last_sequence, values = await reader.next(but=MARKER_TOKEN)
                    collected += values
            finally:
                # The read failed or was cancelled: keep its progress for the next one.
                if last_sequence < marker_sequence:
                    self.session[session_key] = _PartialRead(reader.server, last_sequence, collected, time.monotonic())
        return collected

    async def _open_local_reader(self, name: str, start: int) -> BulkReader:
        """Open a reader on the client's own server, or on any if that has no replica. JetStream places consumers at random."""
        own_server = (await read_server_info(self.access))["server_name"]
        stream, subject = await self.ensure_stream("messages"), self.subject("messages", to_subject_token(name), "*")
        holders = list_replica_servers(await self.connection.api(f"STREAM.INFO.{stream}"))
        lacks_replica = bool(holders) and own_server not in holders
        for _ in range(MAX_PLACEMENT_ATTEMPTS):
            reader = await BulkReader(self.connection).open(stream, subject, start)
            if reader.server in ("", own_server) or lacks_replica:
                return reader
            await reader.aclose()
        raise Definite(f"JetStream placed no consumer on {own_server}, so its replica was not read")

    async def next_id(self, ext: Ext = None) -> int:
        """Append a message, and return its sequence number."""
        return await self.append_message("messages", ("ids",), None)
