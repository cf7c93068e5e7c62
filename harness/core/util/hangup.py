"""Makes a closed terminal (SIGHUP) act like one Ctrl-C.

A second Ctrl-C abandons the clean-up, and a hangup must never do that. Yet it often arrives twice, from the shell and from the kernel, or
after a Ctrl-C. So it interrupts only a process that nothing has interrupted before. Forks inherit the handler, which does nothing there:
their parent passes the interruption on.
"""

from __future__ import annotations

import contextlib
import os
import signal
import threading
from collections.abc import Iterator

OUTPUT_FDS = (1, 2)


class _HangupHandler:
    """The handler of SIGHUP, with what it has to remember."""

    def __init__(self) -> None:
        self.has_hung_up = False
        self.is_interrupted = False
        self.is_deferred = False
        self._pid = os.getpid()
        self._terminal_fds = [fd for fd in OUTPUT_FDS if os.isatty(fd)]

    def __call__(self, _number: int, _frame: object) -> None:
        if os.getpid() != self._pid:
            return
        self.has_hung_up = True
        self._discard_dead_output()
        self.interrupt_if_due()

    def interrupt_if_due(self) -> None:
        """Do what Ctrl-C would do now, if a hangup is waiting for that."""
        if not self.has_hung_up or self.is_interrupted or self.is_deferred:
            return
        self.is_interrupted = True
        if signal.getsignal(signal.SIGINT) is signal.SIG_IGN:  # as in a script's `COMMAND &`
            signal.raise_signal(signal.SIGTERM)
        else:
            signal.raise_signal(signal.SIGINT)

    def _discard_dead_output(self) -> None:
        for fd in self._terminal_fds:
            if not os.isatty(fd):  # it has hung up, and every write would fail
                with open(os.devnull, "wb") as null:
                    os.dup2(null.fileno(), fd)


@contextlib.contextmanager
def interrupt_on_hangup() -> Iterator[None]:
    """Treat SIGHUP as one Ctrl-C during the block, unless it is ignored (`nohup`) or the calling program handles it."""
    if signal.getsignal(signal.SIGHUP) is not signal.SIG_DFL or not _is_main_thread():
        yield
        return
    signal.signal(signal.SIGHUP, _HangupHandler())
    try:
        yield
    finally:
        signal.signal(signal.SIGHUP, signal.SIG_DFL)


def note_interruption() -> None:
    """Record that this process is already ending its work, so that a later hangup changes nothing."""
    handler = signal.getsignal(signal.SIGHUP)
    if isinstance(handler, _HangupHandler):
        handler.is_interrupted = True


@contextlib.contextmanager
def defer_hangup(is_deferred: bool = True) -> Iterator[None]:
    """Within `interrupt_on_hangup`, let a block finish before a hangup interrupts the process. False lifts that for an inner block."""
    handler = signal.getsignal(signal.SIGHUP)
    if not isinstance(handler, _HangupHandler) or not _is_main_thread():
        yield
        return
    was_deferred, handler.is_deferred = handler.is_deferred, is_deferred
    try:
        handler.interrupt_if_due()
        yield
    finally:
        handler.is_deferred = was_deferred
    handler.interrupt_if_due()


@contextlib.contextmanager
def ignore_hangup() -> Iterator[None]:
    """Make this process, and the programs that it starts, ignore SIGHUP during the block. This suits a command that only cleans up."""
    if not _is_main_thread():
        yield
        return
    previous = signal.signal(signal.SIGHUP, signal.SIG_IGN)
    try:
        yield
    finally:
        signal.signal(signal.SIGHUP, previous)


def _is_main_thread() -> bool:
    return threading.current_thread() is threading.main_thread()
