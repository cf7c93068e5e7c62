"""The stream that joins the stdin, stdout and stderr of a command in a container.

As a program, this connects its own to such a stream, whose descriptor it has inherited. It does without Docker's SDK, which takes ten times
as long to load as all the rest.
"""

from __future__ import annotations

import contextlib
import os
import socket
import sys
import threading

from splitbrain.harness.clusters.backends.heartbeat import write_all

FRAME_HEADER_SIZE = 8  # length of a frame's header in an attached stream
STDERR = 2
CHUNK = 1 << 16


class FrameParser:
    """A parser for Docker's multiplexed attach stream. A terminal's stream has no frames."""

    def __init__(self, terminal: bool = False) -> None:
        self._terminal, self._rest = terminal, b""

    def feed(self, data: bytes) -> list[tuple[int, bytes]]:
        """Add data and return the frames completed so far as (1 for stdout or 2 for stderr, data)."""
        if self._terminal:
            return [(1, data)]
        self._rest += data
        frames = []
        while len(self._rest) >= FRAME_HEADER_SIZE:
            # A frame's header has the stream's number in byte 0, and the length of the data in bytes 4 to 7.
            size = int.from_bytes(self._rest[4:FRAME_HEADER_SIZE], "big")
            if len(self._rest) < FRAME_HEADER_SIZE + size:
                break
            frames.append((self._rest[0], self._rest[FRAME_HEADER_SIZE : FRAME_HEADER_SIZE + size]))
            self._rest = self._rest[FRAME_HEADER_SIZE + size :]
        return frames


def connect_stdio(stream: socket.socket) -> None:
    """Copy bytes both ways until the command's output ends. The end of our stdin is passed on."""
    threading.Thread(target=_copy_stdin, args=(stream,), daemon=True).start()
    _copy_output(stream)


def _copy_stdin(stream: socket.socket) -> None:
    try:
        while data := os.read(0, CHUNK):
            stream.sendall(data)
    except OSError:
        pass  # the container is gone; the other direction handles it
    with contextlib.suppress(OSError):
        stream.shutdown(socket.SHUT_WR)


def _copy_output(stream: socket.socket) -> None:
    frames = FrameParser()
    with contextlib.suppress(OSError):
        while data := stream.recv(CHUNK):
            for kind, part in frames.feed(data):
                with contextlib.suppress(BrokenPipeError):  # the reader is gone, but the agent must still end properly
                    write_all(kind, part)


if __name__ == "__main__":
    connect_stdio(socket.socket(fileno=int(sys.argv[1])))
