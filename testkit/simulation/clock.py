"""A clock that stands still while any code runs, and jumps ahead when all of it waits."""

from __future__ import annotations

import ctypes
import mmap
from collections.abc import Coroutine
from typing import Any, TypeVar

from splitbrain.harness.core.util.clock import Clock, LoopFactory
from testkit import virtual_time

T = TypeVar("T")


class _SharedLoop(virtual_time.Loop):
    """A virtual loop whose time is kept elsewhere."""

    def __init__(self, seconds: ctypes.c_double) -> None:
        self._seconds = seconds
        super().__init__()

    @property
    def now(self) -> float:
        return self._seconds.value

    @now.setter
    def now(self, value: float) -> None:
        self._seconds.value = value


class VirtualClock(Clock):
    """Its time is in shared memory, so what passes in a run's forked process has passed for the command too."""

    is_real = False

    def __init__(self) -> None:
        self._seconds = ctypes.c_double.from_buffer(mmap.mmap(-1, ctypes.sizeof(ctypes.c_double)))
        self._seconds.value = virtual_time.Loop.now

    def monotonic(self) -> float:
        return self._seconds.value

    def monotonic_ns(self) -> int:
        return round(self.monotonic() * 1e9)

    def time(self) -> float:
        return virtual_time.EPOCH_S + self.monotonic()

    def time_ns(self) -> int:
        return virtual_time.EPOCH_S * 10**9 + self.monotonic_ns()

    def sleep(self, seconds: float) -> None:
        self._seconds.value += seconds

    def run(self, work: Coroutine[Any, Any, T], loop_factory: LoopFactory | None = None) -> T:
        return super().run(work, lambda: _SharedLoop(self._seconds))
