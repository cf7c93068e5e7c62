"""Answers the first Ctrl-C or SIGTERM at once, since the clean-up takes seconds, and silence would invite the one that abandons it.

A handler that replaces those of this module for a while calls `acknowledge` itself.
"""

from __future__ import annotations

import contextlib
import os
import signal
import threading
from collections.abc import Iterator
from dataclasses import dataclass, field

STDERR_FD = 2
SECOND_TIME = "a second Ctrl-C may leave that to `splitbrain heal`"


@dataclass
class _Answer:
    """What this process owes the user. A fork inherits it, and owes nothing."""

    steps: str
    pid: int = field(default_factory=os.getpid)
    is_given: bool = False


_answer: _Answer | None = None


@contextlib.contextmanager
def acknowledge_interrupts() -> Iterator[None]:
    """Answer the first interruption during the block."""
    global _answer
    if _answer is not None or threading.current_thread() is not threading.main_thread():
        yield
        return
    is_default = signal.getsignal(signal.SIGINT) is signal.default_int_handler
    _answer = _Answer("cleaning up")
    try:
        if is_default:
            signal.signal(signal.SIGINT, raise_interrupt)
        yield
    finally:
        _answer = None
        if is_default:
            signal.signal(signal.SIGINT, signal.default_int_handler)


@contextlib.contextmanager
def answer_with(steps: str) -> Iterator[None]:
    """Let the answer name these next steps during the block. They end with the clean-up. With "", another process answers."""
    answer = _answer or _Answer("")
    previous, answer.steps = answer.steps, steps
    try:
        yield
    finally:
        answer.steps = previous


def acknowledge() -> None:
    """Print the answer if it is due. This bypasses `sys.stderr`, which may be redirected, or be in the middle of a write."""
    if _answer is None or _answer.is_given or _answer.pid != os.getpid():
        return
    _answer.is_given = True
    if _answer.steps:
        after_echo = "\n" if os.isatty(STDERR_FD) else ""  # a terminal shows ^C
        with contextlib.suppress(OSError):
            os.write(STDERR_FD, f"{after_echo}interrupted: {_answer.steps}; {SECOND_TIME}\n".encode())


def raise_interrupt(_number: int, _frame: object) -> None:
    """Handle a signal as Python handles Ctrl-C, after the answer."""
    acknowledge()
    raise KeyboardInterrupt
