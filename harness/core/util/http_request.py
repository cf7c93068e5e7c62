"""Sends one HTTP request to one address, without retries, redirects or the environment's proxies."""

from __future__ import annotations

import contextlib
import http.client
import socket
import ssl
import threading
from collections.abc import Mapping
from typing import NamedTuple

from splitbrain.harness.core.util.deadlines import scale_limit


class HttpAnswer(NamedTuple):
    """A response's status and body."""

    status: int
    body: bytes


def send_request(
    address: tuple[str, int],
    path: str,
    timeout_s: float,
    *,
    method: str = "GET",
    body: str | None = None,
    headers: Mapping[str, str] | None = None,
    tls: ssl.SSLContext | None = None,
    max_bytes: int | None = None,
) -> HttpAnswer:
    """Return the answer, with at most `max_bytes` of its body. Raise OSError if no HTTP answer has come in time. This blocks."""
    limit_s = scale_limit(timeout_s)
    if tls is None:
        connection = http.client.HTTPConnection(*address, timeout=limit_s)
    else:
        connection = http.client.HTTPSConnection(*address, timeout=limit_s, context=tls)
    with contextlib.closing(connection):
        try:
            connection.request(method, path, body, headers or {})
            return _read_answer(connection, limit_s, max_bytes)
        except (http.client.HTTPException, ValueError) as error:
            raise ConnectionError(str(error)) from error


def _read_answer(connection: http.client.HTTPConnection, limit_s: float, max_bytes: int | None) -> HttpAnswer:
    """A timer shuts the socket down, since the socket's own timeout does not end an answer that trickles."""
    is_late = threading.Event()

    def give_up(sock: socket.socket) -> None:
        is_late.set()
        with contextlib.suppress(OSError):
            sock.shutdown(socket.SHUT_RDWR)

    timer = threading.Timer(limit_s, give_up, [connection.sock])
    timer.start()
    try:
        with connection.getresponse() as response:
            return HttpAnswer(response.status, response.read(max_bytes))
    finally:
        timer.cancel()
        if is_late.is_set():  # whatever the read made of the shutdown
            raise TimeoutError("timed out")
