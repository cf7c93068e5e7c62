"""Makes sure that a clean-up begins and finishes despite Ctrl-C or SIGTERM. As everywhere, a repeated Ctrl-C abandons it."""

from __future__ import annotations

import contextlib
import signal
import threading
from collections.abc import Iterator

from splitbrain.harness.core.util.acknowledgement import acknowledge, raise_interrupt

SIGNALS = (signal.SIGINT, signal.SIGTERM)


@contextlib.contextmanager
def defer_first_interrupt() -> Iterator[None]:
    """Deliver the first SIGINT or SIGTERM only after the block. A second one raises KeyboardInterrupt at once."""
    if threading.current_thread() is not threading.main_thread():
        yield
        return
    received: list[int] = []

    def receive(number: int, _frame: object) -> None:
        if received:
            raise KeyboardInterrupt
        received.append(number)
        acknowledge()

    previous = {number: signal.signal(number, receive) for number in SIGNALS}
    try:
        yield
    finally:
        for number, handler in previous.items():
            signal.signal(number, handler)
    if received:
        signal.raise_signal(received[0])


@contextlib.contextmanager
def interrupt_on_sigterm() -> Iterator[None]:
    """Let SIGTERM raise KeyboardInterrupt during the block, unless something else handles it."""
    if threading.current_thread() is not threading.main_thread() or signal.getsignal(signal.SIGTERM) is not signal.SIG_DFL:
        yield
        return
    signal.signal(signal.SIGTERM, raise_interrupt)
    try:
        yield
    finally:
        signal.signal(signal.SIGTERM, signal.SIG_DFL)
