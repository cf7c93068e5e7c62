"""Runs a database's own programs, such as pg_dump, in its container. Their input and output are streamed, so they can have any size.

Such a program needs no guard against this process's death: it ends when its input ends or its output breaks.
"""

from __future__ import annotations

import contextlib
import socket
from collections.abc import Callable, Iterable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import NamedTuple, Protocol

from docker.errors import APIError

from splitbrain.harness.clusters.docker.engine.engine import Engine, format_api_error
from splitbrain.harness.clusters.docker.engine.exec_command import wait_for_exit_code
from splitbrain.harness.clusters.docker.engine.helper import unwrap_socket
from splitbrain.harness.clusters.docker.engine.streams import CHUNK, STDERR, FrameParser
from splitbrain.harness.core.util.deadlines import scale_limit

NOT_FOUND_CODES = (126, 127)
MAX_ERROR_BYTES = 1 << 16
SILENCE_S = 1800.0  # a client is silent while the server builds an index


class Exit(NamedTuple):
    """How a program ended. `errors` is the end of its stderr, which may quote the user's data."""

    code: int
    errors: str = ""


class RunProgram(Protocol):
    """Runs a program to its end, and passes its output to `write` in pieces. Raises OSError while the container is unavailable."""

    def __call__(
        self, argv: Sequence[str], env: Mapping[str, str], write: Callable[[bytes], object], stdin: Iterable[bytes] = ()
    ) -> Exit: ...


def run_in_container(
    engine: Engine,
    container: str,
    argv: Sequence[str],
    env: Mapping[str, str],
    write: Callable[[bytes], object],
    stdin: Iterable[bytes] = (),
) -> Exit:
    """The `RunProgram` of a container. A missing program gives one of NOT_FOUND_CODES."""
    try:
        exec_id = engine.api.exec_create(container, list(argv), stdin=True, environment=dict(env))["Id"]
        stream = engine.api.exec_start(exec_id, socket=True)
        with unwrap_socket(stream) as raw, ThreadPoolExecutor(1) as pool:
            raw.settimeout(scale_limit(SILENCE_S))
            sending = pool.submit(_send, raw, stdin)
            try:
                errors = _receive(raw, write)
            finally:
                with contextlib.suppress(OSError):
                    raw.shutdown(socket.SHUT_RDWR)  # this ends the sender, if the program has stopped reading
            sending.result()
        return Exit(wait_for_exit_code(engine.api, exec_id), errors)
    except APIError as error:
        raise ConnectionError(format_api_error(error)) from error


def _send(raw: socket.socket, stdin: Iterable[bytes]) -> None:
    try:
        with contextlib.suppress(ConnectionError):  # the program has ended, and its exit code says why
            for data in stdin:
                raw.sendall(data)
    finally:
        with contextlib.suppress(OSError):
            raw.shutdown(socket.SHUT_WR)


def _receive(raw: socket.socket, write: Callable[[bytes], object]) -> str:
    """Pass on the output until it ends, and return the end of stderr."""
    frames = FrameParser()
    errors = b""
    with contextlib.suppress(ConnectionResetError):  # it has ended without reading all of its input
        while data := raw.recv(CHUNK):
            for stream, part in frames.feed(data):
                if stream == STDERR:
                    errors = (errors + part)[-MAX_ERROR_BYTES:]
                else:
                    write(part)
    return errors.decode(errors="replace")
