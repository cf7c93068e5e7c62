"""Lets a history be read from a pipe more than once, as a check must if it finds that a kernel is missing (check/jobs/first_check.py)."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from pathlib import Path

from splitbrain.harness.core.errors import HistoryError

_kept: ContextVar[dict[Path, bytes] | None] = ContextVar("the content of each pipe that was read", default=None)


@contextmanager
def keep_pipes() -> Iterator[None]:
    """Within this block, `read_bytes` reads each pipe only once, and then returns the same bytes again."""
    token = _kept.set({})
    try:
        yield
    finally:
        _kept.reset(token)


def read_bytes(path: Path) -> bytes:
    """Return the content of a file or a pipe. Raise OSError, or HistoryError if it has no end within the limits."""
    if path.is_file():
        return path.read_bytes()
    kept = _kept.get()
    if kept is None or not path.is_fifo():
        return _read_stream(path)
    if path not in kept:
        kept[path] = _read_stream(path)
    return kept[path]


def _read_stream(path: Path) -> bytes:
    from splitbrain.harness.core.util.decompress import MAX_UNPACKED_BYTES, read_bounded  # a small check has no time for its imports

    with path.open("rb") as file:
        data = read_bounded(path, file)
    if len(data) > MAX_UNPACKED_BYTES:
        raise HistoryError(f"{path} has given more than {MAX_UNPACKED_BYTES >> 30} GB, the limit for a pipe", way_out="give a file")
    return data


def get_kept_bytes(path: Path) -> bytes | None:
    """Return what was read from this pipe, or None if it is no pipe or was not read."""
    return (_kept.get() or {}).get(path)
