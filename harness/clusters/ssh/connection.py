"""One ssh connection: connects to a host, logs in, and turns errors into messages.

The cluster, the agent's pipe, `doctor` and `heal` all reach hosts through this module, so they behave alike. `config.py` supplies the
user's ssh settings, `known_hosts.py` checks host keys, and `login.py` authenticates. Commands are argument lists, which are quoted here.
"""

from __future__ import annotations

import contextlib
import ipaddress
import logging
import os
import shlex
import socket
import time
from collections.abc import Sequence
from typing import Any

import paramiko

from splitbrain.harness.clusters.ssh import known_hosts as ssh_known
from splitbrain.harness.clusters.ssh.config import Settings, config_file_override, read_settings
from splitbrain.harness.clusters.ssh.dial import CONNECT_TIMEOUT_S, ProxyCommand, dial, receive_proxy_socket
from splitbrain.harness.clusters.ssh.hosts import Host, parse_host, read_password
from splitbrain.harness.clusters.ssh.login import Login, LoginFailed, Transport, describe_keys
from splitbrain.harness.core.errors import SetupError, SplitbrainError, UsageError
from splitbrain.harness.core.protocols.cluster import Completed, Ssh

AUTH_TIMEOUT_S = 20.0
KEEPALIVE_S = 3
MAX_JUMPS = 8
SSH_ERRORS = (paramiko.SSHException, OSError, EOFError)
NOTHING_STARTED = "nothing was started"

logging.getLogger("paramiko").setLevel(logging.CRITICAL)  # our message has the same information


class Connection:
    """A live connection to one host. Calls block; each channel may be used by a different thread.

    `accepted` is a note for the user about host keys that were newly accepted, or "".
    """

    def __init__(self, host: Host, ssh: Ssh, jumps: int = 0) -> None:
        self.host, self.accepted = host, ""
        self._ssh, self._jumps = ssh, jumps
        password = read_password(ssh.password)
        if ssh.key and not any(os.path.isfile(os.path.expanduser(f"{ssh.key}{suffix}")) for suffix in ("", ".pub")):
            raise UsageError(f"--ssh-key {ssh.key} is not a file", way_out="give the path of a private key")
        self._settings: Settings = read_settings(host, ssh, jumps)
        self.hostname, self.port, self.user = self._settings.hostname, self._settings.port, self._settings.user
        self._jump: Connection | None = None
        self._socket: Any = None
        self.transport: Any = None  # paramiko's
        keys = ssh_known.HostKeys(self._settings, ssh.accept_new)
        try:
            self._socket = self._open_socket()
            self._handshake(keys, password)
        except SplitbrainError as error:
            self.close()
            error.way_out += f"; {self._settings.unread}" if self._settings.unread and error.way_out else ""
            raise
        except BaseException:
            self.close()
            raise
        self.accepted = "; ".join(note for note in (self._jump.accepted if self._jump else "", keys.note) if note)

    @property
    def is_direct(self) -> bool:
        """Whether the connection passes neither a jump host nor a ProxyCommand."""
        return self._jump is None and not self._settings.command

    def _open_socket(self) -> Any:
        """Return a socket to the host's sshd: direct, through a jump host, or through the configured ProxyCommand."""
        if (jump := self._settings.jump) and not self._is_jump_host(jump):
            if self._jumps >= MAX_JUMPS:
                raise SetupError(
                    f"{self.host} is behind more than {MAX_JUMPS} jump hosts", NOTHING_STARTED, "check ~/.ssh/config for a ProxyJump loop"
                )
            return self._open_via_jump(jump)
        try:
            if command := self._settings.command:
                return receive_proxy_socket(command) if self._settings.pass_socket else ProxyCommand(command)
            return dial(self._settings)
        except SetupError as error:
            if error.way_out:
                raise
            raise self._connection_error(f"{self.host}: {error.seen}") from error
        except OSError as error:
            raise self._connection_error(f"the ProxyCommand of {self.host} does not work: {_describe_ssh_error(error)}") from error

    def _is_jump_host(self, jump: str) -> bool:
        """Return True if this host is the jump host itself, and so needs no jump."""
        via = _parse_jump_host(jump.rpartition(",")[2])
        return via.name == self.host.name and (via.port or self.port) == self.port

    def _open_via_jump(self, jump: str) -> Any:
        # For the chain "a,b,c", connect to c, which is in turn reached through "a,b".
        earlier_jumps, _, last_jump = jump.rpartition(",")
        via = _parse_jump_host(last_jump)
        ssh_options = self._ssh
        refused: SplitbrainError | None = None
        for user in [via.user] if via.user else dict.fromkeys(["", ssh_options.user]):  # first as ssh would, then as --ssh-user
            try:
                jump_options = Ssh(ssh_options.hosts, "", ssh_options.key, earlier_jumps, ssh_options.password, ssh_options.accept_new)
                self._jump = Connection(via._replace(user=user), jump_options, self._jumps + 1)
                break
            except _LoginRefused as error:
                refused = refused or error
        if self._jump is None:
            assert refused is not None
            raise refused
        try:
            return self._jump.transport.open_channel(
                "direct-tcpip", (self.hostname, self.port), ("127.0.0.1", 0), timeout=CONNECT_TIMEOUT_S
            )
        except SSH_ERRORS as error:
            raise self._connection_error(
                f"the jump host {via} cannot reach {self.hostname} port {self.port}: {_describe_ssh_error(error)}"
            ) from error

    def _handshake(self, keys: ssh_known.HostKeys, password: str | None) -> None:
        """Check the host's key, then log in. No credentials are sent before the key is checked."""
        try:
            self.transport = Transport(self._socket, keys.algorithms())
            self.transport.banner_timeout = self._settings.connect_s or CONNECT_TIMEOUT_S
            self.transport.handshake_timeout = AUTH_TIMEOUT_S
            self.transport.auth_timeout = AUTH_TIMEOUT_S
            self.transport.start_client()  # has two timeouts: for the first line, and for the key exchange
            trusted = keys.check(ssh_known.presented_key(self.transport.get_remote_server_key()), self._is_local())
            # A host whose key is not trusted gets no password. The password is still used locally, as the passphrase of keys.
            Login(self.transport, self._settings, password if trusted else None, password).run()
            self.transport.set_keepalive(KEEPALIVE_S)
        except LoginFailed as error:
            raise self._login_error(error, password) from error
        except paramiko.ssh_exception.IncompatiblePeer as error:
            hint = (
                "enable more algorithms in its sshd_config, for example: Ciphers +aes256-ctr, MACs +hmac-sha2-256, "
                "KexAlgorithms +curve25519-sha256"
            )
            raise SetupError(
                f"{self.host} has no ssh algorithm that Splitbrain supports: {_describe_ssh_error(error)}", NOTHING_STARTED, hint
            ) from error
        except (*SSH_ERRORS, ValueError) as error:
            proxy_note = (
                f" (its ProxyCommand reported: {message})"
                if isinstance(self._socket, ProxyCommand) and (message := self._socket.error_output)
                else ""
            )
            raise self._connection_error(f"cannot connect over ssh to {self.host}: {_describe_ssh_error(error)}{proxy_note}") from error

    def _is_local(self) -> bool:
        """Return True if the host is known to be this machine. Behind a proxy or jump host that is unknown."""
        if self._settings.command or not isinstance(self._socket, socket.socket):
            return False
        return ipaddress.ip_address(self._socket.getpeername()[0].partition("%")[0]).is_loopback

    def _login_error(self, error: LoginFailed, password: str | None) -> SplitbrainError:
        problem = f"{self.user} cannot log in to {self.hostname} with any of these keys: {describe_keys(error.tried)}"
        problem += ", nor with the password" if password else ""
        problem += "".join(f"; {each}" for each in dict.fromkeys(error.locked))
        hints = [f"check whether this works: {self.equivalent_command()}", "give --ssh-user, --ssh-key FILE or --ssh-password env:NAME"]
        if "publickey" not in self._settings.methods:
            problem += "; your ssh configuration disables public key authentication (PubkeyAuthentication, PreferredAuthentications)"
        if error.cut_off:
            problem += "; then it disconnected, as hosts do after about six attempts"
            hints = ["offer only the right key: --ssh-key FILE, or IdentityFile with IdentitiesOnly yes in ~/.ssh/config"]
        elif "publickey" not in error.takes:
            problem += f"; it accepts only {' or '.join(error.takes)}"
        if any("passphrase" in each for each in error.locked):
            hints.insert(0, "ssh-add the key, or give --ssh-password env:NAME with its passphrase")
        elif any("only the ssh agent" in each for each in error.locked):
            hints.insert(0, "ssh-add the key")
        return _LoginRefused(problem, NOTHING_STARTED, "; ".join(hints))

    def _connection_error(self, problem: str) -> SplitbrainError:
        return SetupError(problem, NOTHING_STARTED, f"check whether this works: {self.equivalent_command()}")

    def equivalent_command(self) -> str:
        """Return the equivalent ssh command, for the user to try."""
        options = {"-F": config_file_override(), "-i": self._ssh.key, "-J": self._ssh.jump, "-p": str(self.port)}
        words = [word for option, value in options.items() if value for word in (option, value)]
        return shlex.join(["ssh", *words, f"{self.user}@{self.host.name}", "true"])

    @property
    def alive(self) -> bool:
        """True while the connection is open."""
        return bool(self.transport.is_active())

    def channel(self, argv: Sequence[str]) -> Any:
        """Start a command and return its channel. paramiko's exceptions and OSError propagate."""
        session = self.transport.open_session(timeout=CONNECT_TIMEOUT_S)
        session.exec_command(shlex.join(argv))
        return session

    def run(self, argv: Sequence[str], stdin: bytes = b"", timeout_s: float = 30.0) -> Completed:
        """Run a command and wait for it; a timeout gives exit code 124. Raise SetupError if the connection breaks."""
        try:
            with contextlib.closing(self.channel(argv)) as channel:
                return _collect_output(channel, stdin, timeout_s)
        except SSH_ERRORS as error:
            raise SetupError(
                f"the connection to {self.host} was lost: {_describe_ssh_error(error)}",
                "",
                f"check whether this works: {self.equivalent_command()}",
            ) from error

    def close(self) -> None:
        """Disconnect. A second call does nothing."""
        if self.transport is not None:
            self.transport.close()
        if self._socket is not None:
            self._socket.close()
        if self._jump is not None:
            self._jump.close()


def _collect_output(channel: Any, stdin: bytes, timeout_s: float) -> Completed:
    deadline = time.monotonic() + timeout_s
    out, err = b"", b""
    channel.settimeout(timeout_s)
    if stdin:
        channel.sendall(stdin)
    channel.shutdown_write()
    while not (channel.exit_status_ready() and not channel.recv_ready() and not channel.recv_stderr_ready()):
        if time.monotonic() > deadline:
            return Completed(124, out.decode(errors="replace"), f"timed out after {timeout_s:g} s")
        received = False
        if channel.recv_ready():
            out, received = out + channel.recv(1 << 16), True
        if channel.recv_stderr_ready():
            err, received = err + channel.recv_stderr(1 << 16), True
        if not received:
            time.sleep(0.003)
    channel.settimeout(1.0)
    with contextlib.suppress(OSError):
        while data := channel.recv(1 << 16):  # output between the last read and the end
            out += data
        while data := channel.recv_stderr(1 << 16):
            err += data
    return Completed(channel.recv_exit_status(), out.decode(errors="replace"), err.decode(errors="replace"))


class _LoginRefused(SetupError):
    """Raised if the host is reachable but refuses the login."""


def _parse_jump_host(jump: str) -> Host:
    return parse_host(jump.strip().removeprefix("ssh://").rstrip("/"))


def _describe_ssh_error(error: BaseException) -> str:
    message = " ".join(str(error).split())[:300]
    if "SSH protocol banner" in message:  # paramiko's message if the other side does not answer like an sshd
        return "the server on that port is not an ssh server (or has too many connections)"
    return "it disconnected" if isinstance(error, EOFError | ConnectionResetError) else message or type(error).__name__


def ssh_error_reason(error: BaseException) -> str:
    """Return the reason for an error as text."""
    return error.seen if isinstance(error, SplitbrainError) else _describe_ssh_error(error)
