"""Measures the time that a patched process sees, by running a copy of its vDSO in a child of the agent.

Reading the patch's parameters back would only prove what was written. The copy runs the same code against the same Linux clock, so it
returns what the process itself would read. This works because all processes of a machine have the same vDSO image and the same clock data
pages.

The child is single-threaded and short-lived. The agent writes into it from outside, as it does with nodes' processes, because a process may
be forbidden to change its own code.
"""

from __future__ import annotations

import contextlib
import ctypes
import os
import struct
from typing import NamedTuple

from .vdso import VdsoMemory, plan_patch, vdso_address

SYS_CLOCK_GETTIME = {"x86_64": 228, "aarch64": 113}.get(os.uname().machine, 228)  # system call number
READING_FORMAT = struct.Struct("<qqq")
READINGS_PER_IMAGE = 3
READY = b"!"


class ClockReading(NamedTuple):
    """One clock reading in nanoseconds: the time that the vDSO returned (`shown`), and the true time just before and after."""

    before: int
    shown: int
    after: int


def read_clocks(images: dict[int, bytes]) -> dict[int, ClockReading]:
    """Run each vDSO image (pid -> the bytes of its vDSO) and return the readings by pid, omitting images that could not be run.

    This costs one fork, plus 0.1 ms for each reading.
    """
    entry_offset = plan_patch().clock_gettime
    (request_read, request_write), (reply_read, reply_write) = os.pipe(), os.pipe()
    child = os.fork()
    if child == 0:
        exit_code = 1
        try:
            os.close(request_write)
            os.close(reply_read)
            os.write(reply_write, READY)
            # Take one reading for each byte that the parent sends, until it closes the pipe.
            while os.read(request_read, 1):
                os.write(reply_write, READING_FORMAT.pack(*_take_best_reading(entry_offset)))
            exit_code = 0
        finally:
            os._exit(exit_code)
    os.close(request_read)
    os.close(reply_write)
    readings = {}
    try:
        # Until it is ready, the child runs Python's fork handlers. One that reads the clock would crash in a half-written vDSO.
        os.read(reply_read, len(READY))
        with contextlib.suppress(OSError, struct.error), VdsoMemory(child) as memory:  # the child is not writable, or crashed
            for pid, vdso_code in images.items():
                # The child is waiting on the pipe, so it is not executing the vDSO that is being replaced.
                memory.write(0, vdso_code)
                os.write(request_write, b".")
                readings[pid] = ClockReading(*READING_FORMAT.unpack(os.read(reply_read, READING_FORMAT.size)))
    finally:
        os.close(request_write)
        os.close(reply_read)
        os.waitpid(child, 0)
    return readings


def _take_best_reading(entry_offset: int) -> ClockReading:
    """Return the quickest of a few readings. One during which the process was preempted is wrong by milliseconds."""
    readings = [_take_reading(entry_offset) for _ in range(READINGS_PER_IMAGE)]
    return min(readings, key=lambda reading: abs(reading.after - reading.before))


def _take_reading(entry_offset: int) -> ClockReading:
    """Call clock_gettime at offset `entry_offset` of this process's vDSO, between two system calls that read the true time."""
    base = vdso_address("self")
    # Make the code at that address callable as `int clock_gettime(int clock, struct timespec *result)`.
    vdso_clock_gettime = ctypes.CFUNCTYPE(ctypes.c_int, ctypes.c_int, ctypes.c_void_p)(base + entry_offset)
    libc = ctypes.CDLL(None)
    buffer = ctypes.create_string_buffer(16)

    def true_time() -> int:
        libc.syscall(SYS_CLOCK_GETTIME, 0, buffer)  # a raw system call bypasses the patch; 0 is CLOCK_REALTIME
        return _timespec_to_ns(buffer)

    true_time()  # the first call through ctypes is slow
    before = true_time()
    vdso_clock_gettime(0, ctypes.cast(buffer, ctypes.c_void_p))
    observed = _timespec_to_ns(buffer)
    return ClockReading(before, observed, true_time())


def _timespec_to_ns(buffer: ctypes.Array[ctypes.c_char]) -> int:
    seconds, nanoseconds = struct.unpack("<qq", buffer.raw)
    return int(seconds * 1_000_000_000 + nanoseconds)
