"""The base of all capabilities of the NATS client: its connection, and storing and finding messages in the run's streams.

A run has one stream of each kind (streams.py lists the kinds). A message's subject is its address: a sequence of tokens joined by dots. A
stream is created by the first client that needs it, and is looked up again after an error that says that it is missing.
"""

from __future__ import annotations

import base64
import json
from typing import Any

from splitbrain.harness.core.errors import Definite, Indefinite
from splitbrain.harness.core.protocols.site import Access
from splitbrain.targets.nats import streams
from splitbrain.targets.nats.connection import NOT_FOUND_CODES, NS_PER_S, NatsConnection, Refused
from splitbrain.targets.nats.topology import PORT

MESSAGE_NOT_FOUND = 10037
ACK_WAIT_S = 2.0  # an unacknowledged message is redelivered after this long


class RunStreams:
    """One process's access to the streams of its run."""

    def __init__(self, access: Access) -> None:
        self.access, self.run = access, access.site.run_id
        self.connection = NatsConnection(access.endpoint(access.node.port("client", PORT)), access.connection_options, access.timeout_s)
        self.session: dict[str, Any] = access.session if access.session is not None else {}  # shared by all clients of a thread
        self._known_to_exist: set[str] = set()  # kinds of streams, and names of consumers

    def subject(self, kind: str, *tokens: str) -> str:
        """Return the subject with these tokens in the run's stream of this kind."""
        return streams.subject(self.run, kind, *tokens)

    async def ensure_stream(self, kind: str) -> str:
        """Create the run's stream of this kind if necessary, and return its name."""
        if kind not in self._known_to_exist:
            try:
                await streams.ensure_stream(self.connection, self.access.site, kind)
            except Indefinite as error:
                raise Definite(f"not sent: its stream could not be created: {error}") from error
            self._known_to_exist.add(kind)
        return streams.stream(self.run, kind)

    async def append_message(self, kind: str, tokens: tuple[str, ...], value: Any, last: int | None = None) -> int:
        """Append a message, and return its sequence number. If `last` is given, the subject's last message must have that number."""
        await self.ensure_stream(kind)
        try:
            return await self.connection.publish(self.subject(kind, *tokens), value, last)
        except Refused as error:
            if error.code in NOT_FOUND_CODES:
                self._known_to_exist.discard(kind)
            raise

    async def ensure_consumer(self, kind: str, name: str, called: str, most: int = 0) -> str:
        """Create a durable consumer that clients share, if necessary, and return it as STREAM.CONSUMER.

        It consumes the queue or topic `name`. `called` distinguishes its consumers, and `most` limits unacknowledged messages (0: no limit
        set).
        """
        stream, called = await self.ensure_stream(kind), f"{streams.to_subject_token(name)}-{streams.to_subject_token(called)}"
        if called not in self._known_to_exist:
            config = {
                "durable_name": called,
                "filter_subject": self.subject(kind, streams.to_subject_token(name)),
                "deliver_policy": "all",
                "ack_policy": "explicit",
                "ack_wait": round(ACK_WAIT_S * NS_PER_S),
                **({"max_ack_pending": most} if most else {}),
            }
            try:
                await self.connection.api(f"CONSUMER.DURABLE.CREATE.{stream}.{called}", {"stream_name": stream, "config": config})
            except Indefinite as error:
                raise Definite(f"not sent: its consumer could not be created: {error}") from error
            self._known_to_exist.add(called)
        return f"{stream}.{called}"

    async def pull_message(self, consumer: str, wait_s: float) -> Any:
        """Return a consumer's next message, still to be acknowledged, or None. A timeout is Definite, since the message is redelivered."""
        try:
            return await self.connection.next(consumer, wait_s)
        except Indefinite as error:
            raise Definite(f"nothing was delivered: {error}") from error
        except Refused:
            self._known_to_exist.clear()
            raise

    async def read_last_message(self, kind: str, *tokens: str) -> tuple[Any, int]:
        """Return the value and sequence number of a subject's last message on the stream's leader, or (None, 0) if there is none."""
        stream, subject = await self.ensure_stream(kind), self.subject(kind, *tokens)
        try:
            message = (await self.connection.api(f"STREAM.MSG.GET.{stream}", {"last_by_subj": subject}))["message"]
        except Refused as error:
            if error.code != MESSAGE_NOT_FOUND:
                raise
            return None, 0
        return json.loads(base64.b64decode(message["data"])), int(message["seq"])
