"""Opens the socket to a host's sshd: by TCP, or through the ProxyCommand of the user's ssh configuration.

paramiko's own ProxyCommand does not use a shell, blocks if the program writes to stderr, and does not notice its exit. Like ssh, this one
runs the command with the user's SHELL, or else /bin/sh.
"""

from __future__ import annotations

import contextlib
import os
import select
import socket
import subprocess
import threading
from collections import deque

from splitbrain.harness.clusters.ssh.config import Settings
from splitbrain.harness.core.errors import SetupError

CONNECT_TIMEOUT_S = 10.0
UNACKED_TIMEOUT_S = 10.0  # the connection ends if sent data is not acknowledged for so long
EXIT_TIMEOUT_S = 2.0


def dial(settings: Settings) -> socket.socket:
    """Connect to the host directly. A failed connection raises SetupError without a hint, because the caller knows what to suggest."""
    destination, limit = (settings.hostname, settings.port), settings.connect_s or CONNECT_TIMEOUT_S
    try:
        candidates = socket.getaddrinfo(*destination, settings.family, socket.SOCK_STREAM)
    except (socket.gaierror, UnicodeError) as error:
        why = error.strerror if isinstance(error, socket.gaierror) else "it is not a host name"
        raise SetupError(f"the name {settings.hostname} does not resolve: {why}", "nothing was started", "check --ssh-hosts") from error
    last_error: OSError | None = None
    for family, kind, protocol, _, address in candidates:
        sock = socket.socket(family, kind, protocol)
        try:
            sock.settimeout(limit)
            if settings.bind:
                sock.bind((settings.bind, 0))
            sock.connect(address)
        except OSError as error:
            sock.close()
            last_error = error
            continue
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if hasattr(socket, "TCP_USER_TIMEOUT"):
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, int(UNACKED_TIMEOUT_S * 1e3))
        return sock
    why = "did not answer" if isinstance(last_error, TimeoutError) else ((last_error and last_error.strerror) or str(last_error)).lower()
    raise SetupError(f"{settings.hostname} port {settings.port}: {why}")


class ProxyCommand:
    """A ProxyCommand with the socket interface that paramiko needs."""

    def __init__(self, command: str) -> None:
        self._limit: float | None = None
        self._stderr_lines: deque[str] = deque(maxlen=3)
        shell = os.environ.get("SHELL") or "/bin/sh"
        pipe = subprocess.PIPE
        self._process = subprocess.Popen([shell, "-c", f"exec {command}"], stdin=pipe, stdout=pipe, stderr=pipe, bufsize=0)
        assert self._process.stdin is not None and self._process.stdout is not None
        self._to, self._from = self._process.stdin.fileno(), self._process.stdout.fileno()
        self._poller = select.poll()
        self._poller.register(self._from, select.POLLIN)
        self._stderr_thread = threading.Thread(target=self._read_stderr, daemon=True)
        self._stderr_thread.start()

    def _read_stderr(self) -> None:
        assert self._process.stderr is not None
        with contextlib.suppress(OSError, ValueError):
            for line in self._process.stderr:
                self._stderr_lines.append(line.decode(errors="replace").strip())

    @property
    def error_output(self) -> str:
        """The command's last error output. Reading this waits briefly for the command to exit."""
        with contextlib.suppress(subprocess.TimeoutExpired):
            self._process.wait(EXIT_TIMEOUT_S)
            self._stderr_thread.join(EXIT_TIMEOUT_S)
        return "; ".join(line for line in self._stderr_lines if line)

    def settimeout(self, limit: float | None) -> None:
        """Set the timeout of recv."""
        self._limit = limit

    def send(self, data: bytes) -> int:
        """Send some of the bytes."""
        return os.write(self._to, data)

    def recv(self, size: int) -> bytes:
        """Return the next bytes, or b"" at EOF."""
        if not self._poller.poll(None if self._limit is None else self._limit * 1e3):
            raise TimeoutError
        return os.read(self._from, size)

    def close(self) -> None:
        """Terminate the command. A second call does nothing."""
        if self._process.poll() is None:
            self._process.terminate()
            with contextlib.suppress(subprocess.TimeoutExpired):
                self._process.wait(EXIT_TIMEOUT_S)
        if self._process.poll() is None:
            self._process.kill()

    @property
    def _closed(self) -> bool:  # paramiko uses this attribute
        return self._process.poll() is not None


def receive_proxy_socket(command: str) -> socket.socket:
    """Run the command and return the connection that it opens and passes back (ProxyUseFdpass)."""
    ours, theirs = socket.socketpair(socket.AF_UNIX, socket.SOCK_STREAM)
    shell = os.environ.get("SHELL") or "/bin/sh"
    with ours, theirs:
        process = subprocess.Popen(
            [shell, "-c", f"exec {command}"], stdin=theirs.fileno(), stdout=theirs.fileno(), stderr=subprocess.DEVNULL
        )
        theirs.close()
        ours.settimeout(CONNECT_TIMEOUT_S)
        _, fds, _, _ = socket.recv_fds(ours, 1, 1)
        process.wait(EXIT_TIMEOUT_S)
    if not fds:
        raise OSError("the ProxyCommand passed no connection")
    return socket.socket(fileno=fds[0])
