"""Reads large histories through a memory map, without copying the file into the process's own memory.

A copy takes a tenth of a check's time, and as much memory as the file has. Only the array readers (the package `arrays`) work on a map;
compressed files, other encodings and anything else that they reject go to the format's general reader, which is pure Python.

If the file is truncated while it is mapped, the operating system kills the process with SIGBUS. The handler can only print what happened
and exit. So only Splitbrain's own command maps files, and programs that import Splitbrain read a copy.
"""

from __future__ import annotations

import ctypes
import mmap
import os
import signal
from importlib import import_module
from pathlib import Path
from typing import TYPE_CHECKING, Any

from splitbrain.harness.core.errors import EXIT_USAGE, HistoryError
from splitbrain.harness.history.formats import FILE_FORMATS, HEAD_BYTES, detect_format

if TYPE_CHECKING:
    from splitbrain.harness.history.history import History

MIN_MAPPED_BYTES = 800_000  # smaller files are simply copied
_signal_handlers: list[Any] = []  # keeps the C callbacks alive


def read_mapped(path: Path, size: int, format: str) -> History | None:
    """Return the history of a large file whose format has an array reader, or None if the general reader must read it."""
    with path.open("rb") as file:
        head = file.read(HEAD_BYTES)
        format_name = detect_format(head) if format == "auto" else format
        if format_name not in FILE_FORMATS or not head.isascii():
            return None
        read = getattr(import_module(f"splitbrain.harness.history.formats.{FILE_FORMATS[format_name]}"), "read_large", None)
        if read is None:
            return None
        data = mmap.mmap(file.fileno(), size, access=mmap.ACCESS_READ)
    _install_sigbus_handler(path)
    history: History | None = read(path, data) if data[-1] else None  # zeros that a crash left must be removed first
    return history


def make_truncation_error(path: Path) -> HistoryError:
    """Return the error for a file that was truncated while it was read."""
    return HistoryError(f"{path} was truncated while it was being read", "nothing was checked", "copy it, and check the copy")


def _install_sigbus_handler(path: Path) -> None:
    text = f"{make_truncation_error(path)}\n".encode()

    def on_sigbus(_: int) -> None:
        os.write(2, text)
        os._exit(EXIT_USAGE)

    _signal_handlers.append(ctypes.CFUNCTYPE(None, ctypes.c_int)(on_sigbus))
    ctypes.CDLL(None).signal(int(signal.SIGBUS), _signal_handlers[-1])
