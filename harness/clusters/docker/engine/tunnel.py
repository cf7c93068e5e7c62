"""Connects to a remote Engine by forwarding a local unix socket over TCP, TLS or ssh.

With this tunnel the SDK always uses a unix socket. Its own transports differ in how they end a stream, which matters because a half-closed
stream tells the fault agent that its harness is gone; and a TLS connection must not be used by two threads. Like `docker`, the tunnel runs
`ssh` with `docker system dial-stdio` on the other side, so ~/.ssh/config and the ssh agent apply.
"""

from __future__ import annotations

import contextlib
import select
import shlex
import socket
import ssl
import subprocess
import tempfile
import threading
import time
from collections import deque
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

from docker.transport import UnixHTTPAdapter

from splitbrain.harness.clusters.clients.redirect import exempt_from_diversions
from splitbrain.harness.clusters.docker.engine.context import EngineEndpoint, Tls
from splitbrain.harness.core.util.command_record import get_temporary_prefix

CONNECT_TIMEOUT_S = 30
POLL_INTERVAL_S, ERROR_WAIT_S = 0.02, 0.3
CHUNK = 1 << 16
WOULD_BLOCK_ERRORS = (ssl.SSLWantReadError, ssl.SSLWantWriteError, BlockingIOError)


class EngineTunnel:
    """A local unix socket that forwards to the Engine. Creating it raises OSError if certificates are unreadable or ssh fails."""

    def __init__(self, endpoint: EngineEndpoint) -> None:
        self._to, self._tls = endpoint, _tls_context(endpoint.tls) if endpoint.tls is not None else None
        self._folder = tempfile.TemporaryDirectory(prefix=get_temporary_prefix(), ignore_cleanup_errors=True)  # readable only by its owner
        self.path = Path(self._folder.name) / "docker.sock"
        self._errors: deque[tuple[float, str]] = deque(maxlen=1)  # when and why the last connection failed
        self._ssh_master = _SshMaster(endpoint.url, Path(self._folder.name)) if endpoint.url.startswith("ssh:") else None
        self._listener = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
        self._listener.bind(str(self.path))
        self._listener.listen(64)
        threading.Thread(target=self._accept, name="docker-road", daemon=True).start()

    def close(self) -> None:
        """Accept no more connections."""
        with contextlib.suppress(OSError):
            self._listener.shutdown(socket.SHUT_RDWR)
        self._listener.close()
        if self._ssh_master is not None:
            self._ssh_master.close()
        self._folder.cleanup()

    def _accept(self) -> None:
        with contextlib.suppress(OSError):
            while True:
                local_socket, _ = self._listener.accept()
                threading.Thread(target=self._forward, args=(local_socket,), name="docker-road", daemon=True).start()

    def _forward(self, local_socket: socket.socket) -> None:
        with local_socket:
            try:
                if self._ssh_master is not None:
                    self._errors.extend((time.monotonic(), message) for message in self._ssh_master.forward(local_socket))
                else:
                    self._forward_tcp(local_socket)
            except OSError as error:  # includes untrusted certificates
                lacks_client_cert = isinstance(error, ssl.SSLError) and self._to.tls is not None and not self._to.tls.cert
                message = f"{error.strerror or error}{'; no client certificate is configured' if lacks_client_cert else ''}"
                self._errors.append((time.monotonic(), message))

    def recent_error(self) -> str:
        """Return why a connection has just failed, waiting briefly for the reason, or "" if it is unknown."""
        deadline = time.monotonic() + ERROR_WAIT_S
        while time.monotonic() < deadline:
            if recent := [message for at, message in self._errors if at > deadline - 2 * ERROR_WAIT_S]:
                return recent[0]
            time.sleep(POLL_INTERVAL_S)
        return ""

    def _forward_tcp(self, local_socket: socket.socket) -> None:
        parts = urlsplit(self._to.url)
        exempt_from_diversions()  # one of its containers may have the name or address that the Engine has for us
        engine_socket = socket.create_connection((parts.hostname or "", parts.port or 0), CONNECT_TIMEOUT_S)
        engine_socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)  # the forwarder's requests are small
        engine_socket.settimeout(None if self._tls is None else CONNECT_TIMEOUT_S)  # timeout of the handshake
        with engine_socket if self._tls is None else self._tls.wrap_socket(engine_socket, server_hostname=parts.hostname) as engine_socket:
            copy_both_ways(local_socket, engine_socket)


class SinglePoolAdapter(UnixHTTPAdapter):  # type: ignore[misc]
    """One connection pool for all requests: the SDK has a pool for each URL, and a new connection through ssh takes half a second."""

    def get_connection(self, url: str, proxies: Any = None) -> Any:
        """Return the shared pool, whatever the URL."""
        return super().get_connection("http+docker://localhost", proxies)


class _SshMaster:
    """One ssh master connection shared by all streams, because sshd accepts few logins at a time. It exits with this process."""

    def __init__(self, url: str, folder: Path) -> None:
        parts, control_socket = urlsplit(url), folder / "ssh"
        user, port = (["-l", parts.username] if parts.username else []), (["-p", str(parts.port)] if parts.port else [])
        self._ssh = ["ssh", *user, *port, "-T", "-o", f"ConnectTimeout={CONNECT_TIMEOUT_S}", "-S", str(control_socket)]
        self._host = ["--", parts.hostname or ""]
        host_option = ["--host", f"unix://{parts.path}"] if parts.path.strip("/") else []
        self._dial = shlex.join(["docker", *host_option, "system", "dial-stdio"])
        pipe = subprocess.PIPE
        master_command = [*self._ssh, "-M", *self._host, "cat"]  # ends when its stdin closes, which only this process has open
        deadline = time.monotonic() + 2 * CONNECT_TIMEOUT_S
        with open(folder / "said", "w+", errors="replace") as stderr_file:
            try:
                self._process = subprocess.Popen(
                    master_command, stdin=pipe, stdout=subprocess.DEVNULL, stderr=stderr_file, start_new_session=True
                )
            except FileNotFoundError:
                raise OSError("the program ssh is not on PATH") from None
            while not control_socket.exists():
                if self._process.poll() is not None or time.monotonic() > deadline:
                    self._process.kill()
                    stderr_file.seek(0)
                    raise OSError(f"ssh: {(stderr_file.read().strip().splitlines() or ['login failed'])[-1]}")
                time.sleep(POLL_INTERVAL_S)

    def forward(self, local_socket: socket.socket) -> list[str]:
        """Serve one connection, letting ssh read and write the socket directly. Return ssh's error message, if any."""
        command = [*self._ssh, *self._host, self._dial]
        result = subprocess.run(
            command, stdin=local_socket.fileno(), stdout=local_socket.fileno(), stderr=subprocess.PIPE, start_new_session=True, check=False
        )
        message = result.stderr.decode(errors="replace").strip().splitlines()
        return [f"ssh: {message[-1]}"] if result.returncode and message else []

    def close(self) -> None:
        """Log out, which closes all connections."""
        self._process.terminate()
        self._process.communicate()


def copy_both_ways(local_socket: socket.socket, engine_socket: socket.socket) -> None:
    """Copy bytes both ways until both directions have ended. Use one thread, because a TLS connection shares its state between them."""
    peer_of = {local_socket: engine_socket, engine_socket: local_socket}
    for sock in peer_of:
        sock.setblocking(False)
    open_ends = [local_socket, engine_socket]
    while open_ends:
        # TLS may hold decrypted bytes that select cannot see, so read those first.
        buffered = isinstance(engine_socket, ssl.SSLSocket) and engine_socket in open_ends and engine_socket.pending()
        for sock in [engine_socket] if buffered else select.select(open_ends, [], [])[0]:
            try:
                data = sock.recv(CHUNK)
            except WOULD_BLOCK_ERRORS:
                continue  # an incomplete TLS record, or one without data
            if data:
                _send(peer_of[sock], data)
                continue
            open_ends.remove(sock)
            with contextlib.suppress(OSError):
                socket.socket.shutdown(peer_of[sock], socket.SHUT_WR)  # below TLS, whose shutdown would close both directions


def _send(sock: socket.socket, data: bytes) -> None:
    view = memoryview(data)
    while view:
        try:
            view = view[sock.send(view) :]
        except ssl.SSLWantReadError:
            select.select([sock], [], [])
        except (ssl.SSLWantWriteError, BlockingIOError):
            select.select([], [sock], [])


def _tls_context(tls: Tls) -> ssl.SSLContext:
    """Return the TLS context with the trusted CAs and the client certificate."""
    context = ssl.create_default_context(cafile=tls.ca or None)
    if tls.cert and tls.key:
        context.load_cert_chain(tls.cert, tls.key)
    if not tls.verify:
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    return context
