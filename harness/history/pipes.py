"""Lets a history be read from a pipe more than once, as a check must if it finds that a kernel is missing (check/jobs/first_check.py)."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from pathlib import Path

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
    """Return the content of a file or a pipe. Raise OSError."""
    kept = _kept.get()
    if kept is None or not path.is_fifo():
        return path.read_bytes()
    if path not in kept:
        kept[path] = path.read_bytes()
    return kept[path]


def get_kept_bytes(path: Path) -> bytes | None:
    """Return what was read from this pipe, or None if it is no pipe or was not read."""
    return (_kept.get() or {}).get(path)
