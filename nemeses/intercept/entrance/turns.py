"""The queue of requests at the entrance. For each, the harness saves the state, lets it in, reads its changes, and delivers its answer.

The end of the answer is held until then, so that what a test does next, such as writing to the database, is not taken for its effect.
"""

from __future__ import annotations

import asyncio
import base64
import contextlib
import re
import time
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any

from ..protocols.http import AUTHORITY, describe_head
from ..traffic import Traffic

Headers = list[tuple[bytes, bytes]]
MAX_REQUEST_BYTES, MAX_ANSWER_BYTES = 8_000_000, 1 << 21  # in base64, both fit into one line to the harness
STATIC_PATH = re.compile(r"(?i)(/[^/]+(?=/))?.*\.([cm]?js|css|map|png|jpe?g|gif|svg|ico|webp|avif|woff2?|[ot]tf|eot|wasm|[jt]sx|ts|vue)")
STREAM_TYPES = (b"text/event-stream", b"multipart/x-mixed-replace")
BUSY_FACTOR, BODY_PATIENCE_S, POLL_S = 4, 1.0, 0.02


@dataclass(eq=False)
class Turn:
    """One request. `data` has all its bytes in HTTP/1, and its body in HTTP/2.

    `ending` is "answered", "stream" (the answer goes on), "upgrade", "broken" (no whole answer) or "overtaken" (others had to be let in).
    With `can_repeat`, it has failed and its client has got no byte yet. If it then `is_repeated`, it is queued again.
    """

    method: str
    target: str
    headers: Headers
    is_http2: bool = False
    service: str = ""
    port: int = 0
    data: bytearray = field(default_factory=bytearray)
    size: int = 0
    is_sent: bool = False
    status: int = 0
    answer_headers: Headers = field(default_factory=list)
    body: bytearray = field(default_factory=bytearray)
    ending: str = ""
    can_repeat: bool = False
    is_repeated: bool = False
    arrived_at: float = field(default_factory=time.monotonic)
    admitted_at: float = 0.0
    ended_at: float = 0.0
    admitted: asyncio.Event = field(default_factory=asyncio.Event)
    ended: asyncio.Event = field(default_factory=asyncio.Event)
    delivered: asyncio.Event = field(default_factory=asyncio.Event)

    @property
    def path(self) -> str:
        """Its target without host and query."""
        return AUTHORITY.sub("", self.target).partition("?")[0]

    @property
    def static_kind(self) -> tuple[str, ...]:
        """The service, first folder and extension, if it seems to ask for a static file."""
        match = STATIC_PATH.fullmatch(self.path) if self.method in ("GET", "HEAD") else None
        return (self.service, match[1] or "", match[2]) if match else ()

    def add_request(self, data: bytes, is_last: bool) -> None:
        """Keep the client's next bytes, as far as there is room."""
        self.size, self.is_sent = self.size + len(data), self.is_sent or is_last
        if self.size <= MAX_REQUEST_BYTES and not self.delivered.is_set():
            self.data += data

    def add_head(self, status: int, headers: Headers) -> None:
        """Keep the head of the answer, or its trailers."""
        self.status, self.answer_headers = status or self.status, self.answer_headers + headers
        if dict(headers).get(b"content-type", b"").lower().startswith(STREAM_TYPES) and self.method == "GET":
            self.end("stream")

    def add_body(self, data: bytes) -> None:
        """Keep the next part of the answer's body, as far as there is room."""
        if not self.delivered.is_set():
            self.body += data[: MAX_ANSWER_BYTES - len(self.body)]

    def end(self, ending: str) -> None:
        """Tell the harness that its turn is over. Only the first call counts."""
        if not self.ending:
            self.ending, self.ended_at = ending, time.monotonic()
            self.ended.set()

    async def finish(self, ending: str) -> None:
        """End its turn, and wait until the client may learn of that."""
        self.end(ending)
        await self.delivered.wait()

    def release(self) -> None:
        """Let it and its answer pass."""
        self.admitted.set()
        self.delivered.set()


Enter = Callable[[Turn], None]  # queues or releases a request whose head has arrived


class TurnQueue:
    """The requests that wait, and the one that is inside. `static` counts those that passed without a turn."""

    def __init__(self, traffic: Traffic) -> None:
        self.current: Turn | None = None
        self.is_open, self.static = True, 0
        self._traffic = traffic
        self._waiting: list[Turn] = []
        self._arrived = asyncio.Event()
        self._static_kinds: set[tuple[str, ...]] = set()

    def add(self, turn: Turn) -> None:
        """Queue a request, unless it is for a kind of file that has proved to be static."""
        if not self.is_open or turn.static_kind in self._static_kinds:
            self.static += 1
            turn.release()
        else:
            self._waiting.append(turn)
            self._arrived.set()

    async def describe_next(self, timeout_s: float) -> dict[str, Any]:
        """Return the request that has waited longest, or {} if none comes."""
        if not self._waiting and timeout_s:
            self._arrived.clear()
            with contextlib.suppress(TimeoutError):
                await asyncio.wait_for(self._arrived.wait(), timeout_s)
        if not self._waiting:
            return {}
        turn = self._waiting[0]
        route = describe_head(turn.method.encode(), turn.path).name
        facts = {name: getattr(turn, name) for name in ("service", "port", "method", "target", "is_http2")}
        return facts | {"route": route, "is_static": bool(turn.static_kind), "waited_s": time.monotonic() - turn.arrived_at}

    async def admit(self, patience_s: float, timeout_s: float, is_last: bool) -> dict[str, Any]:
        """Let the next request in, unless one is inside. Return it when its turn is over, or {} after the timeout.

        If others wait or it `is_last`, its turn also ends after `patience_s` without a message, or some multiple of that in all: it may
        be a long poll, which only a later request ends.
        """
        if (turn := self.current) is None:
            turn = self.current = self._waiting.pop(0)
            turn.admitted_at = time.monotonic()
            turn.admitted.set()
        end = time.monotonic() + timeout_s
        while not turn.ending:
            now, limit_s = time.monotonic(), min(patience_s, BODY_PATIENCE_S) if turn.status else patience_s
            is_stalled = now > min(max(turn.admitted_at, self._traffic.active_at) + limit_s, turn.admitted_at + BUSY_FACTOR * limit_s)
            if is_stalled and (self._waiting or is_last):
                turn.end("overtaken")
            elif now > end:
                return {}
            with contextlib.suppress(TimeoutError):
                await asyncio.wait_for(turn.ended.wait(), POLL_S)
        return _describe_turn(turn)

    def deliver(self, is_static: bool, is_repeated: bool) -> None:
        """Let the current answer pass. If it `is_static`, such files need no turn from now on."""
        if (turn := self.current) is None:
            return
        turn.is_repeated = is_repeated
        turn.release()
        self.current = None
        if is_static and turn.static_kind:
            self._static_kinds.add(turn.static_kind)
            waiting, self._waiting = self._waiting, []
            for each in waiting:
                self.add(each)

    def close(self) -> None:
        """Let all requests pass from now on."""
        self.is_open = False
        for turn in (*filter(None, [self.current]), *self._waiting):
            turn.release()
        self.current, self._waiting = None, []


def _describe_turn(turn: Turn) -> dict[str, Any]:
    facts = {name: getattr(turn, name) for name in ("size", "is_sent", "status", "ending", "can_repeat", "admitted_at", "ended_at")}
    facts["is_huge"] = turn.size > MAX_REQUEST_BYTES
    for name in ("headers", "answer_headers"):
        facts[name] = [[part.decode("latin-1") for part in header] for header in getattr(turn, name)]
    return facts | {name: base64.b64encode(getattr(turn, name)).decode() for name in ("data", "body")}
