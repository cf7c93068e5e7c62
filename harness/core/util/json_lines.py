"""The protocol between the harness and its helper processes: one JSON value on each line, usually on stdin and stdout.

    command      {"id": 7, "do": "cut", ...}
    reply        {"id": 7, "ok": ...} or {"id": 7, "error": "..."}
    heartbeat    {"do": "beat"}, which gets no reply

The harness's end is `AgentLink`. The helpers also run on nodes, so this file needs only the standard library of Python 3.9. Packages that
are copied there have a symbolic link to it, and single scripts get it from `harness/clusters/install/scripts.py`.
"""

from __future__ import annotations

import contextlib
import json
import os
import queue
import select
import sys
import threading
import time
from collections.abc import Callable, Iterator
from typing import Any

Command = dict[str, Any]
STDIN, STDOUT, CHUNK = 0, 1, 1 << 16
MAX_LINE_BYTES = 1 << 24
HEARTBEAT = {"do": "beat"}


class LineReader:
    """Reads the messages of a pipe, or of a function like `socket.recv`. `closed` is True after the end of the input."""

    def __init__(self, source: int | Callable[[int], bytes] = STDIN) -> None:
        self._source, self._partial_line = source, b""
        self.closed, self._last_input = False, time.monotonic()

    def read(self) -> Iterator[Any]:
        """Read once, and yield the messages that are now complete, except heartbeats."""
        try:
            data = os.read(self._source, CHUNK) if isinstance(self._source, int) else self._source(CHUNK)
        except BlockingIOError:
            return
        self.closed = not data
        *lines, self._partial_line = (self._partial_line + data).split(b"\n")
        yield from (message for message in map(json.loads, lines) if message != HEARTBEAT)
        self._last_input = time.monotonic()  # only now: the time that the commands took is not the sender's silence

    def read_reply(self) -> Any:
        """Wait for the reply to the only command that is pending. Raise OSError if the input ends first."""
        while not self.closed:
            for message in self.read():
                return message
        raise OSError("it ended")

    def is_silent(self, limit_s: float) -> bool:
        """Return whether nothing, not even a heartbeat, was read for this long."""
        return time.monotonic() - self._last_input > limit_s


class LineWriter:
    """Writes to stdout in a thread, so that a harness that does not read blocks nothing. When idle for `heartbeat_s`, it sends one."""

    def __init__(self, heartbeat_s: float | None = None) -> None:
        self.queued: queue.SimpleQueue[bytes] = queue.SimpleQueue()
        threading.Thread(target=self._write, args=(heartbeat_s,), daemon=True).start()

    def send(self, line: bytes) -> None:
        """Queue a line."""
        self.queued.put(line)

    def _write(self, heartbeat_s: float | None) -> None:
        with contextlib.suppress(OSError):  # the harness is gone, which closes stdin too
            while True:
                try:
                    write_line(self.queued.get(timeout=heartbeat_s))
                except queue.Empty:
                    write_line(encode_line(HEARTBEAT))


def encode_line(message: Any) -> bytes:
    """Return the line for a message."""
    return json.dumps(message).encode() + b"\n"


def write_line(line: bytes) -> None:
    """Write a whole line to stdout, even if that is a non-blocking pipe."""
    while line:
        try:
            line = line[os.write(STDOUT, line) :]
        except BlockingIOError:
            select.select([], [STDOUT], [])


def run_command(command: Command, execute: Callable[[Command], Any], format_error: Callable[[Exception], str] = str) -> bytes:
    """Execute a command and return the line of its reply. Any error becomes a reply too, because exiting would end the run's faults."""
    try:
        return encode_line({"id": command["id"], "ok": execute(command)})
    except Exception as error:
        missing = {"missing": True} if isinstance(error, FileNotFoundError) else {}
        return encode_line({"id": command["id"], "error": format_error(error), **missing})


async def serve_commands(server: Any, format_error: Callable[[Exception], str] = str, on_input: Callable[[], Any] = lambda: None) -> None:
    """Answer commands concurrently until stdin closes. The command X awaits `server.do_X`, with its other fields as arguments."""
    import asyncio  # slow to import, and most helpers do without it

    async def answer(command: Command) -> None:
        reply = {"id": command.pop("id")}
        try:
            reply["ok"] = await getattr(server, f"do_{command.pop('do')}")(**command)
        except Exception as error:
            reply["error"] = format_error(error)
        write_line(encode_line(reply))

    stdin, tasks = asyncio.StreamReader(limit=MAX_LINE_BYTES), set()
    await asyncio.get_running_loop().connect_read_pipe(lambda: asyncio.StreamReaderProtocol(stdin), sys.stdin)
    while line := await stdin.readline():
        on_input()
        if (command := json.loads(line)) != HEARTBEAT:
            task = asyncio.create_task(answer(command))
            tasks.add(task)
            task.add_done_callback(tasks.discard)
