"""Lets the agent hold more than 1,024 file descriptors. It needs several sockets for each node and network.

That is the soft limit in a login session, and in the containers of current Docker Engines. It is also the first descriptor that
`select.select` refuses, so the agent waits with the functions here instead.
"""

from __future__ import annotations

import resource
import select
import socket
import time
from collections.abc import Iterable
from typing import TypeVar

WANTED_OPEN_FILES = 65_536
File = TypeVar("File", bound="int | socket.socket")


def raise_open_file_limit() -> None:
    """Raise this process's soft limit on open files to WANTED_OPEN_FILES, or as far as the hard limit allows."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    if soft < WANTED_OPEN_FILES:
        resource.setrlimit(resource.RLIMIT_NOFILE, (min(WANTED_OPEN_FILES, hard), hard))


def wait_readable(files: Iterable[File], timeout_s: float) -> list[File]:
    """Return the files that can be read or have failed, as soon as there is one; or none after the timeout."""
    return _wait(files, select.POLLIN, timeout_s)


def wait_writable(files: Iterable[File], timeout_s: float) -> list[File]:
    """Return the files that can be written or have failed, as soon as there is one; or none after the timeout."""
    return _wait(files, select.POLLOUT, timeout_s)


def _wait(files: Iterable[File], event: int, timeout_s: float) -> list[File]:
    by_number = {each if isinstance(each, int) else each.fileno(): each for each in files}
    poll = select.poll()
    for number in by_number:
        poll.register(number, event)
    # `poll` counts whole milliseconds, which is too coarse for pacing packets. So the last fraction is slept.
    deadline = time.monotonic() + timeout_s
    ready = poll.poll(max(0, int(timeout_s * 1e3)))
    if not ready and (remaining_s := deadline - time.monotonic()) > 0:
        time.sleep(remaining_s)
        ready = poll.poll(0)
    return [by_number[number] for number, _ in ready]
