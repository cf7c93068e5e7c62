"""Executes a run in a child process, and determines how that process ended.

Client libraries run in that process and can kill it (SIGSEGV, SIGABRT, os._exit). The command must survive, to clean up and to check what
was recorded. The fork must happen before any event loop or thread is started. The child writes a record to shared memory when it returns,
so a missing record means a crash, whatever the exit code. If the command dies, so does the child, and the fault agent heals as after any
kill.

On macOS, system libraries crash in a fork once the parent has used them, as it has to resolve a host name, find a proxy or open a
PostgreSQL connection. So except on Linux, the child is a new interpreter.
"""

from __future__ import annotations

import contextlib
import faulthandler
import mmap
import os
import pickle
import re
import resource
import signal
import sys
import tempfile
import time
from collections.abc import Callable
from functools import partial
from typing import NamedTuple, NoReturn

from splitbrain.harness.core.errors import EXIT_INTERNAL, EXIT_INTERRUPTED, EXIT_UNKNOWN, SplitbrainError, format_error
from splitbrain.harness.core.util.acknowledgement import acknowledge
from splitbrain.harness.core.util.child_process import exit_with_parent, format_signal
from splitbrain.harness.core.util.hangup import note_interruption
from splitbrain.harness.core.util.platforms import is_linux
from splitbrain.harness.core.util.user_code import report_unexpected_error

Main = Callable[[], int]
Enclose = Callable[[Main], int]
SPAWNED_COMMAND = "--spawned-run"  # splitbrain/__main__.py passes it to `run_spawned`
RECORD_BYTES = 2  # shared with the child: (has returned, exit code)
MIN_OPEN_FILES = 1024  # as is usual on Linux; macOS allows 256 unless a process asks for more
POLL_INTERVAL_S = 0.1
FORWARDED = (signal.SIGINT, signal.SIGTERM)  # SIGHUP arrives as one of them (core/util/hangup.py)
_FRAME = re.compile(r'\(most recent call first\):\n(?:  Garbage-collecting\n)?  File "(.*)", line (\d+) in (.*)')


class ProcessExit(NamedTuple):
    """How the run's process ended.

    code         what it returned; None if it crashed
    crash        after a crash, a description of it
    traceback    after a crash, the stacks of its threads, if it could write them
    interrupted  the user asked the run to stop
    """

    code: int | None
    crash: str = ""
    traceback: str = ""
    interrupted: bool = False

    @property
    def exit_code(self) -> int:
        """The run's exit code, unless a verdict replaces it."""
        return self.code if self.code is not None else EXIT_INTERRUPTED if self.interrupted else EXIT_UNKNOWN


def supervise(enclose: Enclose, main: Main, meanwhile: Callable[[], None] | None = None) -> ProcessExit:
    """Run `enclose(main)` in a child process, and return how it ended.

    `enclose` sets up the environment for `main`, such as a local cluster's namespaces, and may fork again. Signals for the command reach
    the child exactly once. Except on Linux, both arguments must be picklable. `meanwhile` is called again and again while the child
    runs; if it raises KeyboardInterrupt, the child is interrupted.
    """
    with tempfile.TemporaryFile() as stacks, tempfile.TemporaryFile() as record_file:
        record_file.truncate(RECORD_BYTES)
        fds = stacks.fileno(), record_file.fileno()
        with mmap.mmap(-1 if is_linux() else record_file.fileno(), RECORD_BYTES) as record:
            if is_linux():
                status, interrupted = _start_and_wait(
                    partial(_fork, partial(_run_recorded, lambda: (enclose, main), fds[0], record)), meanwhile
                )
            else:
                status, interrupted = _start_and_wait(partial(_spawn, pickle.dumps((enclose, main)), fds), meanwhile)
            has_returned, code = record[:]
        # Without the record the process died before it could return, whatever its exit code says.
        if has_returned:
            return ProcessExit(code, interrupted=interrupted)
        if interrupted and status == EXIT_INTERRUPTED:  # the second Ctrl-C ends it at once
            return ProcessExit(EXIT_INTERRUPTED, interrupted=True)
        stacks.seek(0)
        traceback = stacks.read().decode(errors="replace")
        return ProcessExit(None, _describe_crash(status, traceback), traceback, interrupted)


def _run_recorded(load: Callable[[], tuple[Enclose, Main]], stacks_fd: int, record: mmap.mmap) -> int:
    """In the child: run `enclose(main)`, which `load` returns, and record the exit code."""

    def run_and_record() -> int:
        faulthandler.enable(stacks_fd)
        run_pid, code = os.getpid(), main()
        if os.getpid() == run_pid:  # not a fork that a client library made
            record[:] = bytes((1, code & 0xFF))
        return code

    try:
        enclose, main = load()
        return enclose(run_and_record)
    except SplitbrainError as error:
        print(format_error(str(error)), file=sys.stderr, flush=True)
        code = error.exit_code
    except KeyboardInterrupt:
        code = EXIT_INTERRUPTED
    except Exception as error:
        code = report_unexpected_error(error)
    record[:] = bytes((1, code))
    return code


def _fork(main: Main) -> int:
    """Run `main` in a fork, and return its pid."""
    parent, child = os.getpid(), os.fork()
    if child == 0:
        _run_child(main, parent)
    return child


def _spawn(pickled: bytes, fds: tuple[int, int]) -> int:
    """Start a new interpreter that calls `run_spawned`, and return its pid. The work goes through a pipe, since it holds passwords."""
    reading, writing = os.pipe()
    for fd in (reading, *fds):
        os.set_inheritable(fd, True)
    argv = [sys.executable, "-P", "-m", "splitbrain", SPAWNED_COMMAND, *map(str, (os.getpid(), reading, *fds))]
    child = os.posix_spawn(sys.executable, argv, os.environ)
    os.close(reading)
    with contextlib.suppress(BrokenPipeError), open(writing, "wb") as pipe:  # its death is reported as a crash
        pipe.write(pickled)
    return child


def run_spawned(parent: int, work_fd: int, stacks_fd: int, record_fd: int) -> NoReturn:
    """Be the child that `_spawn` has started."""

    def load() -> tuple[Enclose, Main]:
        with open(work_fd, "rb") as pipe:
            work: tuple[Enclose, Main] = pickle.load(pipe)
        return work

    for fd in (work_fd, stacks_fd, record_fd):
        os.set_inheritable(fd, False)
    soft_limit, hard_limit = resource.getrlimit(resource.RLIMIT_NOFILE)
    if 0 <= soft_limit < MIN_OPEN_FILES:
        with contextlib.suppress(OSError, ValueError):  # the hard limit is lower
            resource.setrlimit(resource.RLIMIT_NOFILE, (MIN_OPEN_FILES, hard_limit))
    _run_child(partial(_run_recorded, load, stacks_fd, mmap.mmap(record_fd, RECORD_BYTES)), parent)


def _start_and_wait(start: Callable[[], int], meanwhile: Callable[[], None] | None = None) -> tuple[int, bool]:
    """Call `start`, which returns a child's pid. Return its exit code (or 128 + its signal), and whether a signal was forwarded to it."""
    sys.stdout.flush()
    sys.stderr.flush()
    parent, forwarded = os.getpid(), list[int]()
    old_mask = signal.pthread_sigmask(signal.SIG_BLOCK, FORWARDED)  # until each process has its handlers
    try:
        child = start()

        def forward(signal_number: int, _frame: object) -> None:
            note_interruption()
            acknowledge()
            forwarded.append(signal_number)
            with contextlib.suppress(ProcessLookupError):
                os.kill(child, signal_number)

        def suspend(_number: int, _frame: object) -> None:
            """Ctrl-Z stops the child too, which is in another process group; `fg` continues both."""
            with contextlib.suppress(ProcessLookupError):
                os.kill(child, signal.SIGSTOP)
                os.kill(parent, signal.SIGSTOP)
                os.kill(child, signal.SIGCONT)

        old_handlers = {signal_number: signal.signal(signal_number, forward) for signal_number in FORWARDED}
        old_handlers[signal.SIGTSTP] = signal.signal(signal.SIGTSTP, suspend)
    finally:
        signal.pthread_sigmask(signal.SIG_SETMASK, old_mask)
    try:
        while not (ended := os.waitpid(child, os.WNOHANG if meanwhile and not forwarded else 0))[0]:
            assert meanwhile is not None
            try:
                meanwhile()
            except KeyboardInterrupt:
                forward(signal.SIGINT, None)
            time.sleep(POLL_INTERVAL_S)
        code = os.waitstatus_to_exitcode(ended[1])
    finally:
        for signal_number, handler in old_handlers.items():
            signal.signal(signal_number, handler)
    return code if code >= 0 else 128 - code, bool(forwarded)


def _run_child(main: Main, parent: int) -> NoReturn:
    """Run `main` in the child, and exit with its code."""
    code = EXIT_INTERNAL
    try:
        os.setpgid(0, 0)  # Ctrl-C reaches only the command, which forwards it
        exit_with_parent(parent)
        if signal.getsignal(signal.SIGHUP) is signal.SIG_DFL:
            signal.signal(signal.SIGHUP, lambda *_: None)  # that is the command's to handle too; nodes would inherit SIG_IGN
        for signal_number in FORWARDED:
            signal.signal(signal_number, signal.default_int_handler)
        signal.pthread_sigmask(signal.SIG_UNBLOCK, FORWARDED)
        code = main()
    except KeyboardInterrupt:
        code = EXIT_INTERRUPTED
    finally:
        for stream in (sys.stdout, sys.stderr):
            with contextlib.suppress(OSError, ValueError):
                stream.flush()
        os._exit(code)


def _describe_crash(status: int, traceback: str) -> str:
    """Describe what ended the process and where. Through namespaces, a signal arrives as 128 + its number."""
    if not 128 < status < 128 + signal.NSIG:
        return f"the run's process exited with code {status} before the run was over; a client library may have called exit()"
    message = f"the run's process was killed by {format_signal(status - 128)}"
    if status - 128 == signal.SIGKILL:
        return f"{message}, possibly because memory ran out"
    # faulthandler lists the crashing thread under "Current thread", innermost frame first.
    _, marker, current_stack = traceback.partition("Current thread")
    frame = _FRAME.search(current_stack.partition("\n\n")[0]) if marker else None
    return f"{message} in {frame[3]} ({'/'.join(frame[1].split('/')[-2:])}, line {frame[2]})" if frame else message
