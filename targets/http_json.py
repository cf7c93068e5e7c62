"""A minimal client for JSON over HTTP/1.1: one persistent connection, one request at a time, and no retries.

It exists for speed. A run makes thousands of calls a second on the machine that also runs the nodes, and httpx needs about 20 times as much
CPU for each call (docs/development/dependencies.md).

An error before the request is written is `Definite`, except that a refused connection stays an OSError, so that workers back off. After any
later error the outcome is unknown, and the connection is not used again.
"""

from __future__ import annotations

import asyncio
import ssl
from collections.abc import AsyncGenerator
from typing import Any

import msgspec

from splitbrain.harness.core.error_words import name_error
from splitbrain.harness.core.errors import Definite, Indefinite

EARLY_CONNECT_TIMEOUTS_S = (0.2, 0.4)  # nothing is sent before there is a connection, so a retry repeats nothing
MAX_QUOTED_BYTES = 120  # how much of a response that is not JSON is quoted in the error
MAX_HEADER_BYTES = 1 << 16  # for a response's headers, and for a chunk's size line; bodies are not limited


class JsonConnection:
    """A connection to one server. `timeout_s` bounds each call, connecting included; `authorization` is sent with each."""

    def __init__(self, host: str, port: int, timeout_s: float, tls: ssl.SSLContext | None = None, method: bytes = b"POST") -> None:
        self.host, self.port, self.timeout_s, self._method = host, port, timeout_s, method
        self.authorization = ""
        self._tls = tls
        self.streams: tuple[asyncio.StreamReader, asyncio.StreamWriter] | None = None
        name = f"[{host}]" if ":" in host else host
        self.host_line = f"Host: {name}:{port}\r\nContent-Type: application/json\r\n".encode()

    async def open(self) -> None:
        """Connect. Raise ConnectionRefusedError if the port is closed, and Definite for any other failure."""
        try:
            async with asyncio.timeout(self.timeout_s):
                self.streams = await self._connect()
        except ConnectionRefusedError:
            raise
        except OSError as error:  # includes TimeoutError
            raise Definite(f"not sent, connection failed: {str(error) or name_error(error)}") from error

    async def _connect(self) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
        """Open the TCP connection, retrying early: a SYN to a node that is just starting is lost, and Linux resends it only after 1 s."""
        for attempt_timeout_s in EARLY_CONNECT_TIMEOUTS_S:
            try:
                async with asyncio.timeout(attempt_timeout_s):
                    return await asyncio.open_connection(self.host, self.port, limit=MAX_HEADER_BYTES, ssl=self._tls)
            except TimeoutError:
                continue
        return await asyncio.open_connection(self.host, self.port, limit=MAX_HEADER_BYTES, ssl=self._tls)

    def close(self) -> None:
        """Close the connection at once, so that no late answer can be mistaken for that of a later request."""
        streams, self.streams = self.streams, None
        if streams is not None:
            streams[1].transport.abort()

    async def post(self, path: str, body: Any) -> tuple[int, Any]:
        """Send a JSON body, and return the status and the decoded response. Raise Indefinite if the response is missing or not JSON."""
        status, answer = await self.exchange(path, body)
        try:
            return status, msgspec.json.decode(answer) if answer else None
        except ValueError as error:
            raise Indefinite(
                f"sent, then: status {status}, not JSON: {answer[:MAX_QUOTED_BYTES].decode(errors='replace').strip()!r}"
            ) from error

    async def exchange(self, path: str, body: Any) -> tuple[int, bytes]:
        """Send a JSON body, and return the status and the raw response body. Raise Indefinite if the response is missing."""
        reader, writer = await self._ensure_connected()
        request, reusable = self._build_request(path, body), False
        try:
            writer.write(request)
            async with asyncio.timeout(self.timeout_s):
                status, keep_alive, answer = await _read_response(reader)
            reusable = keep_alive
            return status, answer
        except (TimeoutError, OSError, EOFError, ValueError, asyncio.LimitOverrunError) as error:
            reason = "timed out waiting for a response" if isinstance(error, TimeoutError) else str(error) or name_error(error)
            raise Indefinite(f"sent, then: {reason}") from error
        finally:
            if not reusable:  # also if the caller was cancelled
                self.close()

    async def stream(self, path: str, body: Any, *more_bodies: Any) -> AsyncGenerator[Any, None]:
        """Send JSON messages, and yield each line of the streamed response, without a timeout. The connection is closed at the end."""
        reader, writer = await self._ensure_connected()
        try:
            # Without `Connection: close`, Go's servers discard the unread part of a request when they begin to respond.
            writer.write(self._build_request(path, body, *more_bodies, fields=b"Connection: close\r\n"))
            status, fields = await _read_headers(reader)
            if status != 200 or fields.get("transfer-encoding", "").lower() != "chunked":
                raise Indefinite(f"status {status}, and no stream")
            rest = b""
            while chunk := await _read_chunk(reader):
                # A chunk may end within a line, whose beginning waits in `rest`.
                *lines, rest = (rest + chunk).split(b"\n")
                for line in filter(bytes.strip, lines):
                    yield msgspec.json.decode(line)
        except (OSError, EOFError, ValueError, asyncio.LimitOverrunError) as error:
            raise Indefinite(f"sent, then: {str(error) or name_error(error)}") from error
        finally:
            self.close()

    async def _ensure_connected(self) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
        if self.streams is None or self.streams[0].at_eof() or self.streams[1].is_closing():
            self.close()
            await self.open()
        assert self.streams is not None
        return self.streams

    def _build_request(self, path: str, *bodies: Any, fields: bytes = b"") -> bytes:
        content = b"\n".join(map(msgspec.json.encode, bodies))
        head = self.host_line + fields + (f"Authorization: {self.authorization}\r\n".encode() if self.authorization else b"")
        return b"%s %s HTTP/1.1\r\n%sContent-Length: %d\r\n\r\n%s" % (self._method, path.encode(), head, len(content), content)


async def _read_headers(reader: asyncio.StreamReader) -> tuple[int, dict[str, str]]:
    head = (await reader.readuntil(b"\r\n\r\n")).decode("latin-1")
    status_line, *lines = head[:-4].split("\r\n")
    fields = {name.strip().lower(): value.strip() for name, _, value in (line.partition(":") for line in lines)}
    return int([*status_line.split(" ", 2), ""][1]), fields  # ValueError if there is no status


async def _read_response(reader: asyncio.StreamReader) -> tuple[int, bool, bytes]:
    """Read a response. Return its status, whether the connection may be reused, and its body."""
    status, fields = await _read_headers(reader)
    keep_alive = fields.get("connection", "").lower() != "close"
    if fields.get("transfer-encoding", "").lower() == "chunked":
        return status, keep_alive, await _read_chunked_body(reader)
    if "content-length" in fields:
        return status, keep_alive, await reader.readexactly(int(fields["content-length"]))
    return status, False, await reader.read()


async def _read_chunk(reader: asyncio.StreamReader) -> bytes:
    """Read the next chunk of a chunked body. The last chunk is empty."""
    size = int((await reader.readuntil(b"\r\n")).split(b";")[0], 16)
    return (await reader.readexactly(size + 2))[:-2] if size else b""


async def _read_chunked_body(reader: asyncio.StreamReader) -> bytes:
    parts = []
    while chunk := await _read_chunk(reader):
        parts.append(chunk)
    while await reader.readuntil(b"\r\n") != b"\r\n":  # trailers are ignored
        pass
    return b"".join(parts)
