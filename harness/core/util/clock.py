"""The clock of a run: what its code reads, sleeps on and runs its event loop by, instead of the module `time`.

It is the machine's, unless `use` has put another in its place. The simulated cluster of the tests does that, to run in virtual time.
Code that waits for real processes, or limits the work of a check, reads `time` itself.
"""

from __future__ import annotations

import contextlib
import time as system_time
from collections.abc import Callable, Coroutine, Iterator
from typing import TYPE_CHECKING, Any, TypeVar

if TYPE_CHECKING:
    from asyncio import AbstractEventLoop

T = TypeVar("T")
LoopFactory = Callable[[], "AbstractEventLoop"]


class Clock:
    """The machine's clock. The methods are those of the module `time`."""

    is_real = True  # it goes on while this process computes or waits for a core, so the machine's load matters

    def monotonic(self) -> float:
        return system_time.monotonic()

    def monotonic_ns(self) -> int:
        return system_time.monotonic_ns()

    def time(self) -> float:
        return system_time.time()

    def time_ns(self) -> int:
        return system_time.time_ns()

    def sleep(self, seconds: float) -> None:
        system_time.sleep(seconds)

    def run(self, work: Coroutine[Any, Any, T], loop_factory: LoopFactory | None = None) -> T:
        """Run a coroutine in a new event loop that follows this clock."""
        import asyncio  # a command that only checks does not load it

        with asyncio.Runner(loop_factory=loop_factory) as runner:
            return runner.run(work)


_current = Clock()


@contextlib.contextmanager
def use(clock: Clock) -> Iterator[None]:
    """Make this the clock of the process, and of its forks, during the block."""
    global _current
    previous, _current = _current, clock
    try:
        yield
    finally:
        _current = previous


def is_real() -> bool:
    """Return whether the machine's load can delay what the clock measures."""
    return _current.is_real


def monotonic() -> float:
    """Return seconds since an arbitrary moment."""
    return _current.monotonic()


def monotonic_ns() -> int:
    """Return nanoseconds since the same moment as `monotonic`."""
    return _current.monotonic_ns()


def time() -> float:
    """Return the Unix time in seconds."""
    return _current.time()


def time_ns() -> int:
    """Return the Unix time in nanoseconds."""
    return _current.time_ns()


def sleep(seconds: float) -> None:
    """Block the calling thread."""
    _current.sleep(seconds)


def run(work: Coroutine[Any, Any, T], loop_factory: LoopFactory | None = None) -> T:
    """Like `asyncio.run`. A clock that needs its own kind of loop ignores `loop_factory`."""
    return _current.run(work, loop_factory)
