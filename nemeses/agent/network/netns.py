"""Runs a block of code in a node's network namespace.

A probe must be sent from where the node's own packets are, and a socket stays in the namespace in which it was created. This uses setns,
which needs CAP_SYS_ADMIN over the namespace. If switching back fails, the agent exits at once and its watchdog undoes the faults.
"""

from __future__ import annotations

import contextlib
import ctypes
import os
from collections.abc import Callable, Iterator

from ..processes.trial_child import call_in_child

CLONE_NEWNET = 0x40000000
_libc = ctypes.CDLL(None, use_errno=True)


@contextlib.contextmanager
def in_netns(path: str) -> Iterator[None]:
    """Run a block in the network namespace at `path`; "" means our own. Raise OSError if it cannot be entered."""
    if not path:
        yield
        return
    own_fd = os.open("/proc/thread-self/ns/net", os.O_RDONLY | os.O_CLOEXEC)
    try:
        other_fd = os.open(path, os.O_RDONLY | os.O_CLOEXEC)
        try:
            _enter(other_fd)
        finally:
            os.close(other_fd)
        try:
            yield
        finally:
            try:
                _enter(own_fd)
            except OSError:
                os._exit(70)  # whatever we did next would affect the wrong namespace
    finally:
        os.close(own_fd)


def try_in_new_netns(trial: Callable[[], str | None]) -> str:
    """Call `trial` in a child with a new network namespace. Return the reason that it returns or raises as OSError, or else ""."""

    def unshare_and_try() -> str:
        if _libc.unshare(CLONE_NEWNET) != 0:
            return os.strerror(ctypes.get_errno())
        return trial() or ""

    try:
        return str(call_in_child(unshare_and_try))
    except OSError as error:
        return error.strerror or str(error)


def _enter(fd: int) -> None:
    if _libc.setns(fd, CLONE_NEWNET) != 0:
        code = ctypes.get_errno()
        raise OSError(code, f"setns: {os.strerror(code)}")
