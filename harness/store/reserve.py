"""Holds some space in the store, so that a verdict can be written even if the disk fills up before it."""

from __future__ import annotations

import contextlib
import os
import shutil
import tempfile
from collections.abc import Iterator
from pathlib import Path

RESERVE_BYTES = 8 << 20
MAX_SHARE = 0.25  # of the free space


@contextlib.contextmanager
def reserve_space(folder: Path) -> Iterator[None]:
    """Hold the space during the block, as far as that is possible. Its file has no name, so that even a killed process leaves none."""
    with contextlib.ExitStack() as stack:
        with contextlib.suppress(OSError):
            file = stack.enter_context(tempfile.TemporaryFile(dir=folder, buffering=0))
            stack.callback(_release, file.fileno())
            size = min(RESERVE_BYTES, int(MAX_SHARE * shutil.disk_usage(folder).free))
            file.write(os.urandom(size))  # a file system may compress zeros
        yield


def _release(fd: int) -> None:
    """Closing is not enough, since forks have the file open too."""
    with contextlib.suppress(OSError):
        os.ftruncate(fd, 0)
