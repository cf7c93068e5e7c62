"""Stops all threads of a process, usually for less than a millisecond, so that its code can be changed safely.

Overwriting the first five bytes of a function while a thread executes them causes a segfault (this was measured). So the threads are
stopped one by one, and /proc/PID/task is listed again until it shows no new thread. The invariant is that a stopped thread cannot start
another: once a listing shows only threads that were already handled, nothing in the process is running. For example, if thread 11 starts
thread 12 while 10 is being stopped, the first pass stops 10 and 11, the second stops 12, and the third finds nothing new.

PTRACE_SEIZE and PTRACE_INTERRUPT (see ptrace(2)) are used instead of SIGSTOP: neither the process nor its parent sees a signal, they work
on pid 1 of a container, and Linux resumes the threads if the tracer dies.

PTRACE_DETACH works only on a thread that is in a ptrace stop. One that was killed meanwhile would stay a zombie that its parent never
learns of, and one that was waiting for a disk would stop later, for ever. So the tracer is a thread that lives only as long as the stop:
when it exits, Linux releases whatever it still traces.
"""

from __future__ import annotations

import ctypes
import errno
import os
import platform
import struct
import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import TypeVar

from ..busy import scale_timeout
from ..processes.procfs import read_stat

T = TypeVar("T")
PEEK, POKE, DETACH, GETREGSET, SEIZE, INTERRUPT = 2, 5, 17, 0x4204, 0x4206, 0x4207
WAIT_ALL = 0x40000000  # __WALL: waitpid also reports threads
NT_PRSTATUS = 1
STOP_TIMEOUT_S = 3.0  # 23 JVM threads on two busy CPUs took 0.44 s
POLL_INTERVAL_S = 0.0001
BLOCKED_AFTER_S = 0.02  # how long the other threads are held while one is in uninterruptible sleep
PC_OFFSET = 256 if platform.machine() in ("aarch64", "arm64") else 128  # offset of the program counter in the register set

_libc = ctypes.CDLL(None, use_errno=True)
_libc.ptrace.restype = ctypes.c_long
_libc.ptrace.argtypes = [ctypes.c_long, ctypes.c_long, ctypes.c_void_p, ctypes.c_void_p]


def _ptrace(request: int, tid: int, address: int = 0, data: int = 0) -> int:
    # PEEK can return -1 as valid data, so only errno identifies a failure.
    ctypes.set_errno(0)
    result = _libc.ptrace(request, tid, address, data)
    error_number = ctypes.get_errno()
    if result == -1 and error_number:
        raise OSError(error_number, os.strerror(error_number))
    return int(result)


class StoppedProcess:
    """A context manager that keeps all threads of a process stopped. Signals that arrive meanwhile are delivered afterwards."""

    def __init__(self, pid: int) -> None:
        self.pid = pid
        self._threads: dict[int, int] = {}  # thread id -> signal to deliver on resuming (0: none), or -1 if the thread has exited
        self._blocked: dict[int, int] = {}  # thread in uninterruptible sleep -> its program counter; it stops as soon as it wakes
        self._tracer = ThreadPoolExecutor(1)

    def __enter__(self) -> StoppedProcess:
        try:
            self.call_as_tracer(self._seize_all)
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        self._tracer.submit(self._detach)
        tracer_id = self.call_as_tracer(threading.get_native_id)
        self._tracer.shutdown()
        # Python considers a thread finished just before Linux does.
        while os.path.exists(f"/proc/self/task/{tracer_id}"):
            time.sleep(POLL_INTERVAL_S)

    def call_as_tracer(self, function: Callable[[], T]) -> T:
        """Call a function in the tracer's thread, which alone may make ptrace requests, and return its result."""
        return self._tracer.submit(function).result()

    def _seize_all(self) -> None:
        deadline = time.monotonic() + scale_timeout(STOP_TIMEOUT_S)
        # A thread that starts while others are being stopped is found by the next pass.
        while new_threads := [tid for tid in self._list_threads() if tid not in self._threads]:
            for tid in new_threads:
                self._seize(tid, deadline)
        if not self._stopped_threads():
            raise self._gone_error()

    def _list_threads(self) -> list[int]:
        try:
            return [int(name) for name in os.listdir(f"/proc/{self.pid}/task")]
        except FileNotFoundError:
            raise self._gone_error() from None

    def _stopped_threads(self) -> list[int]:
        """Return the ids of the stopped threads, excluding those that have exited."""
        return [tid for tid, signal in self._threads.items() if signal >= 0]

    def _gone_error(self) -> ProcessLookupError:
        return ProcessLookupError(errno.ESRCH, f"process {self.pid} has exited")

    def _seize(self, tid: int, deadline: float) -> None:
        """Attach to a thread and wait until it has stopped or exited."""
        try:
            _ptrace(SEIZE, tid)
        except (ProcessLookupError, PermissionError) as error:
            # Linux also answers EPERM for a thread that has exited but has not been reaped (state Z or X). Only for a live
            # thread does it mean that we lack permission.
            stat = read_stat(self.pid, tid)
            if isinstance(error, PermissionError) and stat is not None and stat.state not in "ZX":
                raise
            self._threads[tid] = -1
            return
        self._threads[tid] = 0  # recorded before the wait, so that `_detach` also covers it after a timeout
        try:
            _ptrace(INTERRUPT, tid)
            self._threads[tid] = self._wait(tid, deadline, accept_blocked=True)
        except (ProcessLookupError, ChildProcessError):
            self._threads[tid] = -1

    def _wait(self, tid: int, deadline: float, accept_blocked: bool) -> int:
        """Wait until the thread stops. Return the signal that it stopped for, 0 for our interrupt or a group stop, or -1 if it exited."""
        blocked_at = time.monotonic() + BLOCKED_AFTER_S
        # Poll, because a blocking waitpid has no timeout.
        while True:
            waited_tid, status = os.waitpid(tid, WAIT_ALL | os.WNOHANG)
            if waited_tid == tid:
                if not os.WIFSTOPPED(status):
                    return -1
                # Bits 16 and up hold a ptrace event. Without one, the thread was about to receive a signal, which would be lost
                # unless `_detach` passes it on.
                return os.WSTOPSIG(status) if status >> 16 == 0 else 0
            stat = read_stat(self.pid, tid)
            # waitpid does not report the death of a main thread while other threads exist.
            if stat is None or not stat.is_alive:
                return -1
            if accept_blocked and stat.state == "D" and time.monotonic() > blocked_at and self._note_blocked(tid):
                return 0
            if time.monotonic() > deadline:
                raise TimeoutError(
                    errno.ETIMEDOUT, f"thread {tid} of process {self.pid} did not stop within {scale_timeout(STOP_TIMEOUT_S):g} s"
                )
            time.sleep(POLL_INTERVAL_S)

    def _note_blocked(self, tid: int) -> bool:
        """Record where a thread that sleeps in Linux will resume. Return False if that cannot be read."""
        try:
            with open(f"/proc/{self.pid}/task/{tid}/syscall") as file:
                self._blocked[tid] = int(file.read().split()[-1], 16)  # the last field is the program counter, or "running"
        except (OSError, ValueError):
            return False
        return True

    def _detach(self) -> None:
        for tid, signal in self._threads.items():
            if signal >= 0 and tid not in self._blocked:
                try:
                    _ptrace(DETACH, tid, 0, signal)
                except OSError:
                    pass  # it was killed or never stopped; the tracer's exit releases it
        self._threads.clear()

    def program_counters(self) -> list[int]:
        """Return the program counter of each stopped thread."""
        return self.call_as_tracer(lambda: [counter for tid in self._stopped_threads() for counter in self._program_counter(tid)])

    def _program_counter(self, tid: int) -> list[int]:
        """Return the thread's program counter as a one-element list, or [] if the thread is gone."""
        if tid in self._blocked:
            return [self._blocked[tid]]
        registers = ctypes.create_string_buffer(1024)
        # GETREGSET copies the general registers (NT_PRSTATUS) into the buffer that an iovec, (address, length), describes.
        vector = struct.pack("QQ", ctypes.addressof(registers), len(registers))  # struct iovec
        iovec = ctypes.create_string_buffer(vector, len(vector))
        try:
            _ptrace(GETREGSET, tid, NT_PRSTATUS, ctypes.addressof(iovec))
        except ProcessLookupError:
            return []
        return [int(struct.unpack_from("<Q", registers.raw, PC_OFFSET)[0])]

    def poke(self, address: int, data: bytes) -> None:
        """Write to the process's memory through ptrace, for systems that forbid writing to /proc/PID/mem."""
        self.call_as_tracer(lambda: self._poke(address, data))

    def _poke(self, address: int, data: bytes) -> None:
        # This needs a thread that has really stopped. If all are blocked, wait for one.
        tid = min(self._stopped_threads(), key=lambda thread: thread in self._blocked)
        if self._blocked.pop(tid, None) is not None:
            self._threads[tid] = self._wait(tid, time.monotonic() + scale_timeout(STOP_TIMEOUT_S), accept_blocked=False)
        # ptrace transfers whole 8-byte words, so read the words that cover the range, modify them and write them back.
        start, end = address & ~7, (address + len(data) + 7) & ~7
        words = bytearray()
        for word_address in range(start, end, 8):
            words += struct.pack("<q", _ptrace(PEEK, tid, word_address))
        words[address - start : address - start + len(data)] = data
        for index in range(0, len(words), 8):
            _ptrace(POKE, tid, start + index, struct.unpack_from("<Q", words, index)[0])
