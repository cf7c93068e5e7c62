"""Holds each thread of a node that begins a sync, while its other threads run on.

It follows all system calls with PTRACE_SYSCALL, which is slow, but lasts only a moment and needs no preparation of the node. A thread is
held before Linux has begun its call. So the node is in a state that a slow disk or an unlucky scheduler could also cause.
"""

from __future__ import annotations

import contextlib
import ctypes
import os
import signal
import struct
from collections.abc import Callable, Sequence
from typing import Any

from ..clock.ptrace import INTERRUPT, SEIZE, WAIT_ALL, _ptrace
from ..points.calls import decode_call, get_descriptor, read_status
from ..points.syscalls import AUDIT_ARCHES, MACHINE, SYSCALLS
from ..processes.process import read_thread_states

SYSCALL, LISTEN, GET_SYSCALL_INFO = 24, 0x4208, 0x420E
TRACE_SYSGOOD, TRACE_FORK, TRACE_CLONE = 1, 2, 8
SYSCALL_STOP, EVENT_STOP, AT_ENTRY = signal.SIGTRAP | 0x80, 128, 1
SYSCALL_INFO = struct.Struct("<B3xI16xQ6Q")  # (kind of stop, architecture, number, arguments)
WATCHED_CALLS = ("fsync", "fdatasync", "msync", "syncfs", "write")  # a write only if its file was opened with O_SYNC or O_DSYNC
FREEZE = signal.SIGUSR1
SIGNALS = (signal.SIGCHLD, FREEZE)  # the caller must have blocked these


class SyncHolder:
    """Traces one node. It reports {"thread", "call", "path"} for each held sync, and {"frozen": True} in answer to the signal FREEZE.

    A power cut must stop the whole node first, but a traced thread only seems to be stopped while it waits for its tracer. So after
    FREEZE, every thread is interrupted, and none runs its own code again.
    """

    def __init__(self, data: str, report: Callable[[dict[str, Any]], None]) -> None:
        self._data, self._report = os.path.join(data, ""), report
        self._watched = {getattr(each, MACHINE): each for each in SYSCALLS.values() if each.call in WATCHED_CALLS}
        self._threads: set[int] = set()
        self._is_frozen = False

    def hold(self, pids: Sequence[int]) -> None:
        """Trace these processes and their new children, until all have exited."""
        for pid in pids:
            while untraced := _list_live_threads(pid) - self._threads:  # one that is not traced yet may start another
                for tid in untraced:
                    self._seize(pid, tid)
        with contextlib.suppress(ChildProcessError):
            while True:
                tid, status = os.waitpid(-1, WAIT_ALL | os.WNOHANG)
                if tid:
                    self._handle_change(tid, status)
                if (not tid or FREEZE in signal.sigpending()) and signal.sigwait(SIGNALS) == FREEZE:
                    self._freeze()

    def _seize(self, pid: int, tid: int) -> None:
        self._threads.add(tid)
        with contextlib.suppress(ProcessLookupError, FileNotFoundError):
            try:
                _ptrace(SEIZE, tid, 0, TRACE_SYSGOOD | TRACE_FORK | TRACE_CLONE)
            except PermissionError:
                # Linux also refuses a thread that has just exited, or that we trace since its creation.
                if tid in _list_live_threads(pid) and read_status(tid, "TracerPid") != os.getpid():
                    raise
            _ptrace(INTERRUPT, tid)

    def _freeze(self) -> None:
        self._is_frozen = True
        for tid in self._threads:
            with contextlib.suppress(ProcessLookupError):
                _ptrace(INTERRUPT, tid)
        self._report({"frozen": True})

    def _handle_change(self, tid: int, status: int) -> None:
        if not os.WIFSTOPPED(status):
            self._threads.discard(tid)
            return
        self._threads.add(tid)
        with contextlib.suppress(ProcessLookupError):  # it was killed
            self._handle_stop(tid, os.WSTOPSIG(status), status >> 16)

    def _handle_stop(self, tid: int, number: int, event: int) -> None:
        """Let a stopped thread continue, unless it is to be held."""
        if not event and number != SYSCALL_STOP:  # a signal, which would be lost unless it is passed on
            if self._is_frozen:
                _ptrace(INTERRUPT, tid)
            _ptrace(SYSCALL, tid, 0, number)
        elif self._is_frozen:
            return
        elif event == EVENT_STOP and number != signal.SIGTRAP:  # it is paused, and stays so until SIGCONT
            _ptrace(LISTEN, tid)
        elif number == SYSCALL_STOP and (sync := self._read_sync(tid)):
            self._report({"thread": tid, "call": sync[0], "path": sync[1]})
        else:
            _ptrace(SYSCALL, tid)

    def _read_sync(self, tid: int) -> tuple[str, str] | None:
        """Return (call, path) if the thread is about to sync. A path in the data folder is relative to that."""
        info = ctypes.create_string_buffer(SYSCALL_INFO.size)
        _ptrace(GET_SYSCALL_INFO, tid, len(info), ctypes.addressof(info))
        stop, architecture, number, *arguments = SYSCALL_INFO.unpack(info.raw)
        syscall = self._watched.get(number)
        if stop != AT_ENTRY or architecture != AUDIT_ARCHES[MACHINE] or syscall is None:
            return None
        try:
            if syscall.call == "write" and not _is_synchronous(tid, get_descriptor(syscall, arguments)):
                return None
            call = decode_call(syscall, tid, arguments, "/", ())
        except OSError:  # Linux will reject its arguments too
            return None
        if call is None or not call[1]:  # it has no file, as when a logger syncs a pipe
            return None
        return call[0], f"/{call[1]}".removeprefix(self._data) or "./"


def _list_live_threads(pid: int) -> set[int]:
    return {tid for tid, state in read_thread_states(pid).items() if state not in "ZX"}


def _is_synchronous(tid: int, fd: int) -> bool:
    with open(f"/proc/{tid}/fdinfo/{fd}") as info:
        return any(int(line.split()[1], 8) & os.O_DSYNC for line in info if line.startswith("flags:"))
