"""Watches the system calls of the nodes' services, records them, and holds a thread that reaches an armed point.

The idea: each service runs under a seccomp filter (`launcher.py`), so a watched call waits until this process answers its notification;
see seccomp_unotify(2). The usual answer is "continue". That needs no ptrace, which stays free for the clock fault.

To hold a thread, it is seized and interrupted with ptrace while it waits, so that it stops before it next returns to user space. Then:

    after a call    the answer is "continue": the call runs, and the thread stops with its result
    before a call   the answer is ERESTARTNOINTR: the call does not run, the thread stops, and Linux repeats the call on release

Invariant: a held thread is in an ordinary ptrace stop. So pauses, kills and power cuts treat it like any stopped thread, and Linux resumes
it if this process dies. Example: `before fsync` is hit, and released with EIO. The thread repeats its fsync; that notification is
recognised by its thread and arguments, is not counted again, and gets the error as its answer.
"""

from __future__ import annotations

import contextlib
import ctypes
import fcntl
import os
import select
import signal
import struct
import time
from collections.abc import Collection
from typing import Any

from ..clock.ptrace import DETACH, GETREGSET, INTERRUPT, NT_PRSTATUS, SEIZE, WAIT_ALL, _ptrace
from ..processes.procfs import read_stat
from ..processes.tracing import explain_child_refusal
from .armed import ArmedPoint, Call, RarePoint
from .calls import decode_call, read_status
from .failures import Answer, Failures
from .launcher import SYS_PIDFD_SEND_SIGNAL, adopt_launcher, call_linux
from .places import SYSTEM_FOLDERS, Places, Visit
from .syscalls import ALWAYS_FILTERED, AUDIT_ARCHES, MACHINE, Syscall, select_syscalls
from .untraced import decode_untraced
from .writes import Write, begin_write, locate_write, read_text

RECEIVE, SEND, SET_FLAGS = 0xC0502100, 0xC0182101, 0x40082104  # SECCOMP_IOCTL_NOTIF_*
CONTINUE, SYNC_WAKE_UP = 1, 1
NOTIFICATION = struct.Struct("<QI4xiI8x6Q")  # (id, thread, number, architecture, arguments)
RESPONSE = struct.Struct("<QqiI")  # (id, value, error, flags)
ERESTARTNOINTR, RESTART_RESULTS = 513, range(-516, -511)
RESULT_OFFSET = 80 if MACHINE == "x86_64" else 0  # of rax or x0 in the register set
KILLABLE_TIMEOUT_S = 0.02
MAX_RECORDS, MAX_THREADS = 1_000_000, 4096
MAIN_CALLS = ("write", *ALWAYS_FILTERED)  # `following` one of these passes over all other calls, so it does not depend on the filter


class Service:
    """One start of one node's service."""

    def __init__(self, node: str, start: int, data: str, listener: int, pidfd: int, output: list[str]) -> None:
        self.node, self.start, self.data, self.listener, self.pidfd, self.output = node, start, data, listener, pidfd, output
        self.processes: dict[int, int] = {}  # thread -> its process
        self.previous: dict[int, tuple[Call, ...]] = {}  # process -> its last call on a file, and if that is none of MAIN_CALLS, their last
        self.repeats: dict[tuple[int, ...], str] = {}  # the notification of a call that Linux will repeat, without its id -> its point
        self.untraced: set[tuple[str, str]] = set()  # what has been recorded of that

    def find_process(self, tid: int) -> int:
        """Return the process of a thread."""
        if tid not in self.processes:
            if len(self.processes) >= MAX_THREADS:  # a service may start a process for each request
                self.processes.clear()
                self.previous = {pid: call for pid, call in self.previous.items() if os.path.exists(f"/proc/{pid}")}
            self.processes[tid] = read_status(tid, "Tgid")
        return self.processes[tid]


class Tracer:
    """Traces the services of one run. All methods must be called from one thread, as ptrace requires.

    recorded    the calls to record; `records` has them as (time, node, start, process, thread, call, path, destination),
                and if "details" is among them, a write has the fields of `Write` too
    hits        the descriptions of held calls that the harness has not fetched yet
    places      finds the rare calls, once the harness has asked for that
    suspended   no new thread is held, because the clock fault needs ptrace
    unseen      why a call could not be read, so that records and counts are incomplete; "" if all could
    """

    def __init__(self, calls: Collection[str], poller: select.poll) -> None:
        self.syscalls, self._poller = select_syscalls(calls), poller
        self.services: dict[int, Service] = {}  # by listener
        self.points: dict[str, ArmedPoint] = {}
        self.held: dict[int, ArmedPoint] = {}  # by thread; a released point stays until its thread has stopped and can be detached
        self.recorded: frozenset[str] = frozenset()
        self.records: list[tuple[Any, ...]] = []
        self.hits: list[dict[str, Any]] = []
        self.failures = Failures()
        self.places: Places | None = None
        self.suspended = False
        self.unseen = ""

    def adopt(self, node: str, start: int, pid: int, data: str) -> bool:
        """Begin to trace the service that this launcher starts. Return False if the launcher is not ready yet."""
        output = [link for link in (_read_link(f"/proc/{pid}/fd/{fd}") for fd in (1, 2)) if link.startswith("pipe:")]
        if (descriptors := adopt_launcher(pid)) is None:
            return False
        listener, pidfd = descriptors
        with contextlib.suppress(OSError):  # since Linux 6.6; it halves the cost of a call
            fcntl.ioctl(listener, SET_FLAGS, SYNC_WAKE_UP)
        self.services[listener] = Service(node, start, os.path.join(data, ""), listener, pidfd, output)
        self._poller.register(listener, select.POLLIN)
        return True

    def forget(self, service: Service) -> None:
        """Stop tracing a service whose processes have all exited."""
        del self.services[service.listener]
        self._poller.unregister(service.listener)
        os.close(service.listener)
        os.close(service.pidfd)

    def handle_call(self, service: Service) -> None:
        """Receive one notification, and answer it."""
        buffer = bytearray(NOTIFICATION.size)
        try:
            fcntl.ioctl(service.listener, RECEIVE, buffer)
        except OSError:  # the thread was killed or interrupted first
            return
        notification = NOTIFICATION.unpack(buffer)
        answer, unseen = None, ""
        try:
            answer = self._decide(service, notification)
        except PermissionError:
            why = explain_child_refusal([notification[1]]) or f"the kernel forbids tracing its thread {notification[1]}"
            unseen = self.unseen or f"the tracer could not read a system call of {service.node} ({why}) and gave up"
        except OSError:  # the thread has died, or its arguments are invalid
            pass
        try:  # contextlib.suppress would cost a microsecond for each call
            fcntl.ioctl(
                service.listener, SEND, RESPONSE.pack(notification[0], *((answer[0], -answer[1], 0) if answer else (0, 0, CONTINUE)))
            )
        except OSError:
            return
        if unseen:  # only now is it certain that the thread lives; a dying one's files are unreadable too
            self.unseen = unseen

    def _decide(self, service: Service, notification: tuple[int, ...]) -> Answer | None:
        """Return the answer to a call, or None to let it run."""
        tid, number, architecture, arguments = notification[1], notification[2], notification[3], notification[4:]
        if architecture != AUDIT_ARCHES[MACHINE] or (syscall := self.syscalls.get(number)) is None:
            is_new = architecture == AUDIT_ARCHES[MACHINE] and number < 1 << 30  # from there on, they are those of the ABI x32
            self._record_untraced(service, tid, ("unknown call", str(number)) if is_new else ("32-bit calls", ""))
        elif syscall.call == "untraced":
            self._record_untraced(service, tid, decode_untraced(syscall, tid, arguments, service.data))
        elif service.repeats and (key := service.repeats.pop(notification[1:], None)) is not None:
            return self.failures.answer_held(key, syscall, service.find_process(tid), tid, arguments, set(service.processes.values()))
        elif self.failures.following and (answer := self.failures.answer_following(syscall, service.find_process(tid), tid, arguments)):
            return answer
        elif (self.points or self.recorded or self.places) and (point := self._observe(service, syscall, tid, arguments)) is not None:
            service.repeats[notification[1:]] = point.key
            return 0, ERESTARTNOINTR
        return None

    def _record_untraced(self, service: Service, tid: int, found: tuple[str, str] | None) -> None:
        if found is not None and found not in service.untraced and len(service.untraced) < MAX_THREADS:
            service.untraced.add(found)
            self.records.append((time.monotonic_ns(), service.node, service.start, service.find_process(tid), tid, "untraced", *found))

    def _observe(self, service: Service, syscall: Syscall, tid: int, arguments: tuple[int, ...]) -> ArmedPoint | None:
        """Record a call and count it for the armed points. Return the point at which it is held before it runs, if any."""
        if (call := decode_call(syscall, tid, arguments, service.data, service.output)) is None:
            return None
        if not call[1] and not self.points and call[0] not in self.recorded:
            return None
        pid = service.find_process(tid)
        previous = service.previous.get(pid, ())
        if call[1]:
            service.previous[pid] = (call,) if call[0] in MAIN_CALLS else (call, *(each for each in previous if each[0] in MAIN_CALLS))
        if call[0] in self.recorded and len(self.records) < MAX_RECORDS:
            details = locate_write(syscall, tid, arguments) if call[0] == "write" and "details" in self.recorded else ()
            self.records.append((time.monotonic_ns(), service.node, service.start, pid, tid, *call, *details))
        waiting = [point for point in self.points.values() if not point.thread and service.node in point.nodes]
        reached = [each for each in waiting if each.is_reached(service.node, call, previous, lambda: read_text(syscall, tid, arguments))]
        visit = self._note_visit(service, call)
        if visit is not None and not self._holds_thread(service.node):
            # The point that was armed last goes first, since it waits for a particular occasion.
            reached += [each for each in reversed(waiting) if isinstance(each, RarePoint) and each.takes(service.node, visit)]
        if not reached or self.suspended:
            return None
        point = reached[0]  # the others take their next match
        write = locate_write(syscall, tid, arguments) if call[0] == "write" else Write()
        point.hit = {"node": service.node, "start": service.start, "pid": pid, "previous": point.select_previous(previous)}
        point.hit.update(call=call[0], path=call[1], to=call[2], **write._asdict())
        if visit is not None and isinstance(point, RarePoint):
            point.moment = visit.moment
            point.hit.update(place=visit.place, quiet_s=round(visit.quiet_s, 3))
        point.syscall = syscall, arguments
        return point if self._seize(point, tid) and point.moment == "before" else None

    def _note_visit(self, service: Service, call: Call) -> Visit | None:
        if self.places is None:
            return None
        if service.data == "/" and call[1].startswith(SYSTEM_FOLDERS):  # its volumes have no other folder in common
            return None
        return self.places.observe(service.node, service.start, call, time.monotonic())

    def _holds_thread(self, node: str) -> bool:
        return any(point.hit["node"] == node for point in self.held.values())

    def begin_write(self, point: ArmedPoint) -> None:
        """Put the data of the write before which a thread is held into the page cache. The thread must never continue."""
        assert point.syscall is not None
        begin_write(point.syscall[0], point.thread, point.syscall[1])

    def _seize(self, point: ArmedPoint, tid: int) -> bool:
        """Make a waiting thread stop when its call returns. Return False if it cannot be traced."""
        try:
            _ptrace(SEIZE, tid)
        except PermissionError:
            point.refused = _explain_refusal(tid)
            return False
        point.thread, self.held[tid] = tid, point
        _ptrace(INTERRUPT, tid)
        # Before Linux 6.17, an answer is discarded if it arrives before the interrupted thread has gone back to waiting, now killably.
        deadline = time.monotonic() + KILLABLE_TIMEOUT_S
        while point.moment == "after" and (stat := read_stat(tid, tid)) and stat.state in "RS" and time.monotonic() < deadline:
            time.sleep(0.00005)
        return True

    def collect_stops(self) -> None:
        """Handle the seized threads that have stopped or died. A dead one is not gone for its parent until it is collected here."""
        for tid, point in list(self.held.items()):
            try:
                changed, status = os.waitpid(tid, WAIT_ALL | os.WNOHANG)
            except ChildProcessError:
                changed, status = tid, 0
            if not changed:
                continue
            if not os.WIFSTOPPED(status):
                del self.held[tid]
                point.thread = tid if point.stopped else 0  # if it died on its way, the point waits for the next start
                continue
            result = _read_result(tid) if point.moment == "after" else None
            is_signal = status >> 16 == 0  # see `StoppedProcess._wait`
            if self.points.get(point.key) is not point or is_signal or result in RESTART_RESULTS:  # the last: the call has not run
                self._detach(tid, os.WSTOPSIG(status) if is_signal else 0)
                point.thread = 0
            else:
                point.stopped = True
                self.hits.append({**point.hit, "key": point.key, "moment": point.moment, "thread": tid, "result": result})

    def release(self, key: str) -> dict[str, Any]:
        """Disarm a point, and let its thread continue. Return what it saw, or {} if it is not armed."""
        if (point := self.points.pop(key, None)) is None:
            return {}
        if point.stopped and self.held.get(point.thread) is point:
            self._detach(point.thread, 0)
        return point.summarize()

    def _detach(self, tid: int, pending_signal: int) -> None:
        with contextlib.suppress(ProcessLookupError):  # it was killed, and stays in `held` until it is collected
            _ptrace(DETACH, tid, 0, pending_signal)
            del self.held[tid]

    def kill_services(self) -> None:
        """Kill the services, whose filters cannot be removed: without a listener, each watched call would fail with ENOSYS."""
        for service in self.services.values():
            with contextlib.suppress(OSError):
                call_linux(SYS_PIDFD_SEND_SIGNAL, service.pidfd, signal.SIGKILL, 0, 0)


def _explain_refusal(tid: int) -> str:
    if not (tracer := read_status(tid, "TracerPid")):
        # A tracer outside our pid namespace is not shown.
        return explain_child_refusal([tid]) or "it is traced already, or the kernel or container forbids ptrace"
    return f"it is traced already, by {os.path.basename(_read_link(f'/proc/{tracer}/exe')) or 'another program'}"


def _read_link(path: str) -> str:
    try:
        return os.readlink(path)
    except OSError:
        return ""


def _read_result(tid: int) -> int | None:
    """Return the result of the call that a stopped thread has just made, or None if it was killed."""
    registers = ctypes.create_string_buffer(1024)
    iovec = ctypes.create_string_buffer(struct.pack("QQ", ctypes.addressof(registers), len(registers)))
    try:
        _ptrace(GETREGSET, tid, NT_PRSTATUS, ctypes.addressof(iovec))
    except ProcessLookupError:
        return None
    return int(struct.unpack_from("<q", registers.raw, RESULT_OFFSET)[0])
