"""Tells whether any run is live on this machine, so that optional work can leave the cores to its nodes and clients.

Each run holds the reading end of one named pipe, through which nothing is ever sent. Opening the writing end without blocking fails
unless there is a reader, and that is the test. Unlike a lock, this cannot make a run wait, and two tests cannot disturb each other. A run
that is killed leaves no mark.
"""

from __future__ import annotations

import os
import stat
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress

MARKER_PATH = "/tmp/splitbrain-live-runs"  # not in $TMPDIR, because all users and sessions share the cores
_OPEN_FLAGS = os.O_NONBLOCK | os.O_NOFOLLOW | os.O_NOCTTY


@contextmanager
def mark_run_as_live() -> Iterator[None]:
    """Make `is_any_run_live` true for a block. If the marker cannot be used, the run goes on without it."""
    with suppress(OSError):  # usually, it exists
        os.mkfifo(MARKER_PATH)
        os.chmod(MARKER_PATH, 0o666)
    with ExitStack() as stack:
        with suppress(OSError):
            stack.callback(os.close, os.open(MARKER_PATH, os.O_RDONLY | _OPEN_FLAGS))
        yield


def is_any_run_live() -> bool:
    """Return whether a process that shares this /tmp is inside `mark_run_as_live`."""
    try:
        fd = os.open(MARKER_PATH, os.O_WRONLY | _OPEN_FLAGS)
    except OSError:
        return False
    try:
        return stat.S_ISFIFO(os.fstat(fd).st_mode)  # any other kind of file opens without a reader
    finally:
        os.close(fd)
