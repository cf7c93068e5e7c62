"""The namespace sandbox around a local run, which makes its nodes, networks and mounts end with it.

The idea: when the first process (init) of a pid namespace dies, Linux kills all other processes in it, and networks and mounts disappear
with their last user (see pid_namespaces(7)). A run inside new pid, network and mount namespaces therefore leaves none of them behind. A
user namespace allows this without root. If namespaces are forbidden, the caller gets the reason and falls back to relay mode.

A process cannot enter a new pid namespace itself; only its children do. So there is a chain of four processes:

    command           stays outside, waits, and checks the history afterwards
      supervisor      calls unshare(2)
        init          pid 1 in the sandbox: mounts /proc and reaps orphans
          run         calls `main`, and starts the nodes and the fault agent

Invariant: each process gets SIGKILL when its parent dies (PR_SET_PDEATHSIG), and exits with its child's exit code. For example, a kill -9
of the command kills the supervisor, which kills init, whereupon Linux kills the run and every node. SIGINT and SIGTERM are instead
forwarded down the chain, so that the run receives each exactly once and can heal.
"""

from __future__ import annotations

import contextlib
import ctypes
import os
import signal
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Any, NoReturn

CLONE_NEWNS, CLONE_NEWIPC, CLONE_NEWUSER, CLONE_NEWPID, CLONE_NEWNET = 0x00020000, 0x08000000, 0x10000000, 0x20000000, 0x40000000
MS_REC, MS_SLAVE = 0x4000, 0x80000
MNT_DETACH = 2
LOOP_MAJOR, DISK_IMAGE_PREFIX = "7:", "splitbrain-"  # prefix of the disk images of runs (nemeses.agent.disks.loops)
PR_SET_PDEATHSIG = 1
FORWARDED_SIGNALS = (signal.SIGINT, signal.SIGTERM)
libc = ctypes.CDLL(None, use_errno=True)


class NamespacesForbidden(Exception):
    """Raised if this machine forbids namespaces. The message says which call failed."""


def call_libc(name: str, *arguments: object) -> None:
    """Call a libc function by name. Raise OSError if it fails."""
    if getattr(libc, name)(*arguments) != 0:
        errno = ctypes.get_errno()
        raise OSError(errno, f"{name}: {os.strerror(errno)}")


def die_with_parent(parent_pid: int) -> None:
    """Arrange for this process to be killed when its parent dies. Exit at once if that has already happened."""
    call_libc("prctl", PR_SET_PDEATHSIG, signal.SIGKILL, 0, 0, 0)
    if os.getppid() != parent_pid:
        os._exit(255)


def run_in_sandbox(main: Callable[[], int]) -> int:
    """Run `main` in new namespaces and return its exit code, or 128 + the signal that killed it.

    Raise NamespacesForbidden if the namespaces cannot be created. This forks, so call it before starting any event loop or thread.
    """
    # Flush before forking, or buffered output would be printed by the children too.
    sys.stdout.flush()
    sys.stderr.flush()
    error_reader, error_writer = os.pipe()
    parent_pid = os.getpid()
    # Each child inherits this mask and unblocks the signals only once it has handlers for them.
    previous_mask = signal.pthread_sigmask(signal.SIG_BLOCK, FORWARDED_SIGNALS)
    supervisor_pid = os.fork()
    if supervisor_pid == 0:
        os.close(error_reader)
        _supervisor_main(main, parent_pid, error_writer)
    os.close(error_writer)
    signal.pthread_sigmask(signal.SIG_SETMASK, previous_mask)
    previous_handlers = _pass_signals_to(supervisor_pid)
    try:
        with os.fdopen(error_reader) as pipe:
            # The children write a setup error here, or close the pipe on success. So it cannot be confused with an exit code
            # of `main`.
            setup_error = pipe.read()
        code = _wait(supervisor_pid)
    finally:
        for signal_number, handler in previous_handlers.items():
            signal.signal(signal_number, handler)
    if setup_error:
        raise NamespacesForbidden(setup_error)
    return code


def sandbox_unavailable_reason() -> str:
    """Return why this machine cannot create a sandbox, or "" if it can."""
    try:
        run_in_sandbox(lambda: 0)
    except NamespacesForbidden as error:
        return str(error)
    return ""


def _supervisor_main(main: Callable[[], int], parent_pid: int, error_writer: int) -> NoReturn:
    """Be the supervisor: create the namespaces, fork their init process, and exit with its exit code."""
    try:
        os.setpgid(0, 0)  # so Ctrl-C reaches only the command, which forwards it once
        die_with_parent(parent_pid)
        _unshare()
        # Inside the pid namespace getppid() is 0, so init learns from this pipe whether its parent is still alive.
        ready_reader, ready_writer = os.pipe()
        init_pid = os.fork()
        if init_pid == 0:
            os.close(ready_writer)
            _init_main(main, error_writer, ready_reader)
        os.close(ready_reader)
        os.close(error_writer)
        _pass_signals_to(init_pid)
        signal.pthread_sigmask(signal.SIG_UNBLOCK, FORWARDED_SIGNALS)
        os.write(ready_writer, b"1")
        os._exit(_wait(init_pid))
    except BaseException as error:
        _report_error(error_writer, error)
    os._exit(255)


def _unshare() -> None:
    """Enter new mount and network namespaces, and put future children into a new pid namespace."""
    uid, gid = os.geteuid(), os.getegid()
    call_libc("unshare", CLONE_NEWNS | CLONE_NEWPID | CLONE_NEWNET | (CLONE_NEWUSER if uid else 0))
    if uid:
        # Become root inside the user namespace. An unprivileged process must deny setgroups before it may write gid_map.
        for name, text in (("setgroups", "deny"), ("uid_map", f"0 {uid} 1"), ("gid_map", f"0 {gid} 1")):
            with open(f"/proc/self/{name}", "w") as file:
                file.write(text)
    with contextlib.suppress(OSError):  # Linux may be built without IPC namespaces
        call_libc("unshare", CLONE_NEWIPC)  # otherwise the shared memory of killed databases would stay on the machine


def _init_main(main: Callable[[], int], error_writer: int, ready_reader: int) -> NoReturn:
    """Be the sandbox's init: mount /proc, fork the run, and reap orphans. Exit when the run does, which kills all other processes."""
    try:
        call_libc("prctl", PR_SET_PDEATHSIG, signal.SIGKILL, 0, 0, 0)
        if not os.read(ready_reader, 1):  # the parent died before this process could register to die with it
            os._exit(255)
        call_libc("mount", b"none", b"/", None, MS_REC | MS_SLAVE, None)  # our mounts stay inside; unmounts outside also apply here
        _unmount_foreign_disks()
        # The inherited /proc shows the pids outside. A new one shows those of this pid namespace.
        call_libc("mount", b"proc", b"/proc", b"proc", 0, None)
        run_pid = os.fork()
        if run_pid == 0:
            os.close(error_writer)
            _run_main(main)
        os.close(error_writer)
        _pass_signals_to(run_pid)
        signal.pthread_sigmask(signal.SIG_UNBLOCK, FORWARDED_SIGNALS)
        # Orphans in the sandbox become children of init, so waiting for any child reaps them.
        while True:
            pid, status = os.wait()
            if pid == run_pid:
                os._exit(_exit_code(status))
    except BaseException as error:
        _report_error(error_writer, error)
    os._exit(255)


def _unmount_foreign_disks() -> None:
    """Unmount this namespace's copies of other runs' node disks, which would keep those runs from remounting after a power fault."""
    with open("/proc/self/mountinfo") as file:
        rows = [line.split() for line in file]
    # Later mounts first, since they may lie on top of earlier ones. Column 2 is the device, and column 4 the mount point.
    for row in reversed(rows):
        if row[2].startswith(LOOP_MAJOR):
            with contextlib.suppress(OSError):  # no permission: then the unmount outside also applies here
                image = Path(f"/sys/dev/block/{row[2]}/loop/backing_file").read_text()
                if image.rpartition("/")[2].startswith(DISK_IMAGE_PREFIX):
                    # mountinfo writes spaces and other special bytes in paths as octal escapes.
                    call_libc("umount2", row[4].encode().decode("unicode_escape").encode("latin-1"), MNT_DETACH)


def _run_main(main: Callable[[], int]) -> NoReturn:
    """Be the run: call `main` and exit with its result, never returning into the caller's code."""
    code = 255
    try:
        for signal_number in FORWARDED_SIGNALS:
            # SIGTERM too raises KeyboardInterrupt, so both signals end the run in the same way.
            signal.signal(signal_number, signal.default_int_handler)
        signal.pthread_sigmask(signal.SIG_UNBLOCK, FORWARDED_SIGNALS)
        call_libc("prctl", PR_SET_PDEATHSIG, signal.SIGKILL, 0, 0, 0)
        code = main()
    finally:
        with contextlib.suppress(OSError, ValueError):
            sys.stdout.flush()
            sys.stderr.flush()
        os._exit(code)


def _report_error(error_writer: int, error: BaseException) -> None:
    """Send a setup error to the command through the pipe."""
    with contextlib.suppress(OSError):
        os.write(error_writer, (str(error) or type(error).__name__).encode())


def _pass_signals_to(pid: int) -> dict[int, Any]:
    """Forward SIGINT and SIGTERM to a process, and return the previous handlers."""

    def pass_on(signal_number: int, _frame: object) -> None:
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, signal_number)

    return {signal_number: signal.signal(signal_number, pass_on) for signal_number in FORWARDED_SIGNALS}


def _wait(pid: int) -> int:
    return _exit_code(os.waitpid(pid, 0)[1])


def _exit_code(status: int) -> int:
    code = os.waitstatus_to_exitcode(status)
    return code if code >= 0 else 128 - code
