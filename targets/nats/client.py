"""The NATS client: registers in a key-value bucket, combined with the sets, queues and logs of the other modules.

Like an application, each client connects to its own server, and JetStream routes requests to the stream's leader.

A stream's leader answers reads without consulting its followers, so after a partition or a pause a former leader can return stale data, as
the documentation says. With reads=confirmed, the value read is written back on the condition that the key has not changed. A write needs a
majority, so if it succeeds the value was the latest. The extra message has the same value, so no client can observe it.
"""

from __future__ import annotations

import json
from collections.abc import Mapping
from typing import Any, ClassVar

from splitbrain.harness.core.errors import Definite
from splitbrain.harness.core.protocols.capabilities import AckQueue, ErrorTable, Ext
from splitbrain.targets.nats.connection import ConnectionClosed, Refused
from splitbrain.targets.nats.logs import Logs
from splitbrain.targets.nats.queues import Queues
from splitbrain.targets.nats.sets import Sets
from splitbrain.targets.nats.streams import to_subject_token

WRONG_LAST_SEQUENCE_CODES = (10071, 10164)


class NatsClient(Sets, Queues, Logs):
    """The client of one process, bound to one server."""

    errors: ClassVar[ErrorTable] = ErrorTable((ConnectionClosed,))
    capability_methods: ClassVar[Mapping[type, Mapping[str, str]]] = {AckQueue: {"dequeue": "receive", "drain": "drain_shared"}}

    async def open(self) -> None:
        """Connect to this client's server."""
        await self.connection.open()

    async def close(self) -> None:
        """Close the connection. The server deletes its idle consumers."""
        await self.connection.close()

    async def read(self, key: str, ext: Ext = None) -> Any:
        """Return a register's value, or None if it was never written."""
        if self.access.options["reads"] == "any":
            return await self._read_from_any_replica(key)
        value, sequence = await self.read_last_message("values", to_subject_token(key))
        # A refused write-back means that the key has a newer message, so the value may be stale: read again.
        while self.access.options["reads"] == "confirmed" and not await self._write_if_unchanged(key, value, sequence):
            value, sequence = await self.read_last_message("values", to_subject_token(key))
        return value

    async def write(self, key: str, value: Any, ext: Ext = None) -> None:
        """Write a register."""
        await self.append_message("values", (to_subject_token(key),), value)

    async def cas(self, key: str, old: Any, new: Any, ext: Ext = None) -> bool:
        """Compare and set, using the sequence number of the key's last message. An old value of None means that the key must not exist."""
        while True:
            value, sequence = await self.read_last_message("values", to_subject_token(key))
            if value != old:
                return False
            # A refusal means a newer message, which may still have the old value (a confirmed read writes one): compare again.
            if await self._write_if_unchanged(key, new, sequence):
                return True

    async def _write_if_unchanged(self, key: str, value: Any, sequence: int) -> bool:
        """Write a key if its last message still has this sequence number, and return whether it did."""
        try:
            await self.append_message("values", (to_subject_token(key),), value, sequence)
        except Refused as error:
            if error.code not in WRONG_LAST_SEQUENCE_CODES:
                raise
            return False
        return True

    async def _read_from_any_replica(self, key: str) -> Any:
        """Return a key's value from any server that has a replica of the bucket."""
        reply = await self.connection.ask(
            f"$JS.API.DIRECT.GET.{await self.ensure_stream('values')}.{self.subject('values', to_subject_token(key))}"
        )
        status = (reply.headers or {}).get("Status")
        if status not in (None, "404"):
            raise Definite(f"refused with status {status}")
        return None if status else json.loads(reply.data)
