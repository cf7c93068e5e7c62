"""Decides where each connect(2) of a child process and its descendants leads, whatever language they are written in.

The child installs a seccomp filter that suspends each connect, and hands its listener to the harness (see seccomp_unotify(2)). A thread
reads the address from the caller's memory. It then lets the call continue, fails it, or borrows the socket and connects that elsewhere.
Once the listener is closed, every connect fails.

Unlike a network namespace, this needs neither root nor user namespaces, and leaves all other connections as they are. It prevents
accidents, and is no sandbox: it does not see io_uring, sendto(2) or a 32-bit program.
"""

from __future__ import annotations

import contextlib
import ctypes
import errno
import fcntl
import os
import platform
import select
import socket
import struct
import subprocess
import sys
import threading
from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple

from splitbrain.harness.core.util.deadlines import scale_limit
from splitbrain.harness.core.util.platforms import explain_linux_need
from splitbrain.harness.core.util.procfs import IPV4_MAPPED, SocketAddress

Route = Callable[[str, int], SocketAddress]  # returns where a connection must go, or raises OSError to refuse it


class Architecture(NamedTuple):
    """A processor's AUDIT_ARCH value, and its numbers of two system calls."""

    audit: int
    connect: int
    seccomp: int


class Call(NamedTuple):
    """A suspended connect: the notification's id, the calling thread, and the three arguments."""

    id: int
    thread: int
    descriptor: int
    pointer: int
    length: int


ARCHITECTURES = {"x86_64": Architecture(0xC000003E, 42, 317), "aarch64": Architecture(0xC00000B7, 203, 277)}
PIDFD_OPEN, PIDFD_GETFD, PR_SET_NO_NEW_PRIVS = 434, 438, 38
# From linux/seccomp.h and linux/filter.h.
SET_MODE_FILTER, NEW_LISTENER, WAIT_KILLABLE_RECV, CONTINUE = 1, 8, 32, 1
RECEIVE, SEND, ID_VALID = 0xC0502100, 0xC0182101, 0x80082102
LOAD, JUMP_IF_EQUAL, RETURN, NOTIFY, ALLOW = 0x20, 0x15, 0x06, 0x7FC00000, 0x7FFF0000
NUMBER_OFFSET, ARCHITECTURE_OFFSET = 0, 4
NOTIFICATION, RESPONSE = struct.Struct("=QI20xi4xQI28x"), struct.Struct("=QqiI")
MAX_ADDRESS_BYTES, TRIAL_TIMEOUT_S = 28, 10.0
_libc = ctypes.CDLL(None, use_errno=True)


class ConnectGate:
    """The gate of one child. Pass `enter` as its `preexec_fn`, and call `close` when it has ended."""

    def __init__(self, route: Route) -> None:
        self._route = route
        self._architecture = ARCHITECTURES[platform.machine()]
        self._own_end, self._child_end = socket.socketpair()
        self._thread = threading.Thread(target=self._serve, name="connect-gate", daemon=True)
        self._thread.start()

    def enter(self) -> None:
        """Put the calling process behind the gate, for good."""
        try:
            listener = _install_filter(self._architecture)
        except PermissionError:  # an ordinary user must first give up setuid programs
            _libc.prctl(PR_SET_NO_NEW_PRIVS, *map(ctypes.c_ulong, (1, 0, 0, 0)))
            listener = _install_filter(self._architecture)
        self._child_end.sendmsg([b"."], [(socket.SOL_SOCKET, socket.SCM_RIGHTS, struct.pack("i", listener))])

    def close(self) -> None:
        """End the gate's thread."""
        with self._own_end, self._child_end:
            self._child_end.shutdown(socket.SHUT_RDWR)
            self._thread.join()

    def close_when_unused(self) -> None:
        """Close the gate once the child and all its descendants have ended, without waiting for that."""

        def wait_and_close() -> None:
            self._thread.join()
            self.close()

        threading.Thread(target=wait_and_close, name="connect-gate-closer", daemon=True).start()

    def _serve(self) -> None:
        _, descriptors, _, _ = socket.recv_fds(self._own_end, 1, 1)
        if not descriptors:  # the child was never started
            return
        listener = descriptors[0]
        os.set_inheritable(listener, False)
        poller = select.poll()
        poller.register(listener, select.POLLIN)
        poller.register(self._own_end, select.POLLIN)
        try:
            # A hang-up means that the gate is closed, or that all its processes have ended.
            while not any(events & select.POLLHUP for _, events in poller.poll()):
                with contextlib.suppress(FileNotFoundError, InterruptedError):  # a signal has reached the caller, or this thread
                    call = Call(*NOTIFICATION.unpack(fcntl.ioctl(listener, RECEIVE, bytes(NOTIFICATION.size))))
                    # A blocking connect to a node that is down must not hold up the program's other threads.
                    threading.Thread(target=self._answer, args=(os.dup(listener), call), daemon=True).start()
        finally:
            os.close(listener)

    def _answer(self, listener: int, call: Call) -> None:
        """Let one call return, and close this duplicate of the listener."""
        code, flags = errno.ECONNREFUSED, 0
        try:
            address = _read_address(call)
            if address is None or (destination := self._route(*address)) == address:
                code, flags = 0, CONTINUE
            else:
                code = _connect_instead(listener, call, destination)
        except OSError as error:
            code = error.errno or code
        finally:
            with contextlib.suppress(OSError):  # the caller has been killed
                fcntl.ioctl(listener, SEND, RESPONSE.pack(call.id, 0, -code, flags))
            os.close(listener)


def explain_missing_gate() -> str:
    """Try to redirect a child's connection. Return why that does not work on this machine, or "" if it does."""
    if reason := explain_linux_need("seccomp"):
        return reason
    if platform.machine() not in ARCHITECTURES:
        return f"there is no seccomp filter for {platform.machine()}"
    with socket.create_server(("127.0.0.1", 0)) as server, socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        command = [sys.executable, "-I", "-S", "-c", f"import socket; socket.socket().connect({closed.getsockname()})"]
        with contextlib.closing(ConnectGate(lambda host, port: server.getsockname())) as gate:
            try:
                subprocess.run(command, preexec_fn=gate.enter, capture_output=True, check=True, timeout=scale_limit(TRIAL_TIMEOUT_S))
            except (OSError, subprocess.SubprocessError):
                return "this machine does not allow seccomp notifications or pidfd_getfd"
    return ""


def _install_filter(architecture: Architecture) -> int:
    """Make this process's connects wait for an answer, and return the listener's descriptor."""
    instructions = (
        (LOAD, 0, 0, ARCHITECTURE_OFFSET),
        (JUMP_IF_EQUAL, 0, 3, architecture.audit),
        (LOAD, 0, 0, NUMBER_OFFSET),
        (JUMP_IF_EQUAL, 0, 1, architecture.connect),
        (RETURN, 0, 0, NOTIFY),
        (RETURN, 0, 0, ALLOW),
    )
    code = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *each) for each in instructions))
    program = ctypes.create_string_buffer(struct.pack("@HP", len(instructions), ctypes.addressof(code)))
    with contextlib.suppress(OSError):  # since Linux 5.19, signals can be kept from restarting a call that is being answered
        return _call_kernel(architecture.seccomp, SET_MODE_FILTER, NEW_LISTENER | WAIT_KILLABLE_RECV, ctypes.addressof(program))
    return _call_kernel(architecture.seccomp, SET_MODE_FILTER, NEW_LISTENER, ctypes.addressof(program))


def _read_address(call: Call) -> SocketAddress | None:
    """Return the IP address and port that a call names, or None for another family."""
    with open(f"/proc/{call.thread}/mem", "rb", buffering=0) as memory:
        raw = os.pread(memory.fileno(), min(call.length, MAX_ADDRESS_BYTES), call.pointer).ljust(MAX_ADDRESS_BYTES, b"\0")
    family, port = int.from_bytes(raw[:2], sys.byteorder), int.from_bytes(raw[2:4], "big")
    if family not in (socket.AF_INET, socket.AF_INET6):
        return None
    host = raw[4:8] if family == socket.AF_INET else raw[8:24].removeprefix(IPV4_MAPPED)
    return socket.inet_ntop(socket.AF_INET if len(host) == 4 else socket.AF_INET6, host), port


def _connect_instead(listener: int, call: Call, destination: SocketAddress) -> int:
    """Connect the caller's socket to the destination. Return the errno, such as EINPROGRESS, or 0."""
    pid = int(Path(f"/proc/{call.thread}/status").read_bytes().partition(b"\nTgid:")[2].split()[0])
    process = _call_kernel(PIDFD_OPEN, pid, 0)
    try:
        fcntl.ioctl(listener, ID_VALID, struct.pack("=Q", call.id))  # the caller still waits, so the pid is still its own
        descriptor = _call_kernel(PIDFD_GETFD, process, call.descriptor, 0)
    finally:
        os.close(process)
    is_blocking = os.get_blocking(descriptor)
    # The base class, since `redirect.py` patches `socket.socket`.
    with contextlib.closing(socket.SocketType(fileno=descriptor)) as borrowed:
        borrowed.setblocking(is_blocking)  # a default timeout would have changed the caller's mode
        host, port = destination
        if borrowed.type != socket.SOCK_STREAM or (borrowed.family == socket.AF_INET and ":" in host):
            return errno.ECONNREFUSED
        if borrowed.family == socket.AF_INET6 and ":" not in host:
            host = f"::ffff:{host}"
        return borrowed.connect_ex((host, port))


def _call_kernel(*arguments: int) -> int:
    result: int = _libc.syscall(*map(ctypes.c_long, arguments))
    if result < 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
    return result
