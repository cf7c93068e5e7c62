"""One ssh connection: connects to a host, logs in, and turns errors into messages.

The cluster, the agent's pipe, `doctor` and `heal` all reach hosts through this module, so they behave alike. `config.py` supplies the
user's ssh settings, `known.py` checks host keys, and `login.py` authenticates. Commands are argument lists, which are quoted here.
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

from splitbrain.harness.cluster import Completed, Ssh
from splitbrain.harness.clusters.ssh import known as ssh_known
from splitbrain.harness.clusters.ssh.config import Settings, own_config, settings
from splitbrain.harness.clusters.ssh.dial import CONNECT_S, Program, dial, passed_socket
from splitbrain.harness.clusters.ssh.hosts import Host, parse_host, secret
from splitbrain.harness.clusters.ssh.login import Login, NotLetIn, Transport, shown
from splitbrain.harness.errors import SetupError, SplitbrainError, UsageError

AUTH_S = 20.0
KEEPALIVE_S = 3
MAX_JUMPS = 8
TROUBLE = (paramiko.SSHException, OSError, EOFError)
NOTHING = "nothing was started"

logging.getLogger("paramiko").setLevel(logging.CRITICAL)  # our message has the same information


class Connection:
    """A live connection to one host. Calls block; each channel may be used by a different thread.

    `accepted` is a note for the user about host keys that were newly accepted, or "".
    """

    def __init__(self, host: Host, ssh: Ssh, jumps: int = 0) -> None:
        self.host, self.accepted = host, ""
        self._ssh, self._jumps = ssh, jumps
        password = secret(ssh.password)
        if ssh.key and not any(os.path.isfile(os.path.expanduser(f"{ssh.key}{end}")) for end in ("", ".pub")):
            raise UsageError(f"--ssh-key {ssh.key} is not a file", way_out="give the path of a private key")
        self._settings: Settings = settings(host, ssh, jumps)
        self.hostname, self.port, self.user = self._settings.hostname, self._settings.port, self._settings.user
        self._jump: Connection | None = None
        self._way: Any = None
        self.transport: Any = None  # paramiko's
        keys = ssh_known.HostKeys(self._settings, ssh.accept_new)
        try:
            self._way = self._way_in()
            self._shake_hands(keys, password)
        except SplitbrainError as error:
            self.close()
            error.way_out += f"; {self._settings.unread}" if self._settings.unread and error.way_out else ""
            raise
        except BaseException:
            self.close()
            raise
        self.accepted = "; ".join(note for note in (self._jump.accepted if self._jump else "", keys.note) if note)

    def _way_in(self) -> Any:
        """Return a socket to the host's sshd: direct, through a jump host, or through the configured ProxyCommand."""
        if (jump := self._settings.jump) and not self._is(jump):
            if self._jumps >= MAX_JUMPS:
                raise SetupError(f"{self.host} is behind more than {MAX_JUMPS} jump hosts", NOTHING, "is there a loop in ~/.ssh/config?")
            return self._through(jump)
        try:
            if command := self._settings.command:
                return passed_socket(command) if self._settings.pass_socket else Program(command)
            return dial(self._settings)
        except SetupError as error:
            if error.way_out:
                raise
            raise self._failed(f"{self.host}: {error.seen}") from error
        except OSError as error:
            raise self._failed(f"the ProxyCommand of {self.host} does not work: {_words(error)}") from error

    def _is(self, jump: str) -> bool:
        """Return True if this host is the jump host itself, and so needs no jump."""
        via = _parsed(jump.rpartition(",")[2])
        return via.name == self.host.name and (via.port or self.port) == self.port

    def _through(self, jump: str) -> Any:
        first, _, last = jump.rpartition(",")
        via = _parsed(last)
        own = self._ssh
        refused: SplitbrainError | None = None
        for user in [via.user] if via.user else dict.fromkeys(["", own.user]):  # first as ssh would, then as --ssh-user
            try:
                asked = Ssh(own.hosts, "", own.key, first, own.password, own.accept_new)
                self._jump = Connection(via._replace(user=user), asked, self._jumps + 1)
                break
            except _Refused as error:
                refused = refused or error
        if self._jump is None:
            assert refused is not None
            raise refused
        try:
            return self._jump.transport.open_channel("direct-tcpip", (self.hostname, self.port), ("127.0.0.1", 0), timeout=CONNECT_S)
        except TROUBLE as error:
            raise self._failed(f"the jump host {via} does not reach {self.hostname} port {self.port}: {_words(error)}") from error

    def _shake_hands(self, keys: ssh_known.HostKeys, password: str | None) -> None:
        """Check the host's key, then log in. No credentials are sent before the key is checked."""
        try:
            self.transport = Transport(self._way, keys.algorithms())
            self.transport.banner_timeout = self._settings.connect_s or CONNECT_S
            self.transport.handshake_timeout = AUTH_S
            self.transport.auth_timeout = AUTH_S
            self.transport.start_client()  # has two timeouts: for the first line, and for the key exchange
            trusted = keys.check(ssh_known.seen(self.transport.get_remote_server_key()), self._is_local())
            Login(self.transport, self._settings, password if trusted else None, password).run()
            self.transport.set_keepalive(KEEPALIVE_S)
        except NotLetIn as error:
            raise self._not_let_in(error, password) from error
        except paramiko.ssh_exception.IncompatiblePeer as error:
            way_out = "let its sshd_config allow more, such as: Ciphers +aes256-ctr, MACs +hmac-sha2-256, KexAlgorithms +curve25519-sha256"
            raise SetupError(f"{self.host} has no ssh algorithm that Splitbrain supports: {_words(error)}", NOTHING, way_out) from error
        except (*TROUBLE, ValueError) as error:
            says = f" (its ProxyCommand says: {said})" if isinstance(self._way, Program) and (said := self._way.said) else ""
            raise self._failed(f"no ssh connection to {self.host}: {_words(error)}{says}") from error

    def _is_local(self) -> bool:
        """Return True if the host is known to be this machine. Behind a proxy or jump host that is unknown."""
        if self._settings.command or not isinstance(self._way, socket.socket):
            return False
        return ipaddress.ip_address(self._way.getpeername()[0].partition("%")[0]).is_loopback

    def _not_let_in(self, error: NotLetIn, password: str | None) -> SplitbrainError:
        seen = f"{self.user} cannot log in to {self.hostname} with any of these keys: {shown(error.tried)}"
        seen += ", nor with the password" if password else ""
        seen += "".join(f"; {each}" for each in dict.fromkeys(error.locked))
        ways = [f"check whether this works: {self.by_hand()}", "give --ssh-user, --ssh-key FILE or --ssh-password env:NAME"]
        if "publickey" not in self._settings.methods:
            seen += "; your ssh configuration keeps keys from being tried (PubkeyAuthentication, PreferredAuthentications)"
        if error.cut_off:
            seen += "; then it disconnected, as hosts do after about six attempts"
            ways = ["give only the right key: --ssh-key FILE, or IdentityFile with IdentitiesOnly yes in ~/.ssh/config"]
        elif "publickey" not in error.takes:
            seen += f"; it accepts only {' or '.join(error.takes)}"
        if any("passphrase" in each for each in error.locked):
            ways.insert(0, "ssh-add the key, or give --ssh-password env:NAME with its passphrase")
        elif any("only the ssh agent" in each for each in error.locked):
            ways.insert(0, "ssh-add the key")
        return _Refused(seen, NOTHING, "; ".join(ways))

    def _failed(self, seen: str) -> SplitbrainError:
        return SetupError(seen, NOTHING, f"see whether this works: {self.by_hand()}")

    def by_hand(self) -> str:
        """Return the equivalent ssh command, for the user to try."""
        options = {"-F": own_config(), "-i": self._ssh.key, "-J": self._ssh.jump, "-p": str(self.port)}
        words = [word for option, value in options.items() if value for word in (option, value)]
        return shlex.join(["ssh", *words, f"{self.user}@{self.host.name}", "true"])

    @property
    def alive(self) -> bool:
        """True while the connection is open."""
        return bool(self.transport.is_active())

    def channel(self, argv: Sequence[str]) -> Any:
        """Start a command and return its channel. paramiko's exceptions and OSError propagate."""
        made = self.transport.open_session(timeout=CONNECT_S)
        made.exec_command(shlex.join(argv))
        return made

    def run(self, argv: Sequence[str], stdin: bytes = b"", timeout_s: float = 30.0) -> Completed:
        """Run a command and wait for it; a timeout gives exit code 124. Raise SetupError if the connection breaks."""
        try:
            with contextlib.closing(self.channel(argv)) as channel:
                return _finish(channel, stdin, timeout_s)
        except TROUBLE as error:
            raise SetupError(
                f"the connection to {self.host} broke: {_words(error)}", "", f"see whether this works: {self.by_hand()}"
            ) from error

    def close(self) -> None:
        """Disconnect. A second call does nothing."""
        if self.transport is not None:
            self.transport.close()
        if self._way is not None:
            self._way.close()
        if self._jump is not None:
            self._jump.close()


def _finish(channel: Any, stdin: bytes, timeout_s: float) -> Completed:
    deadline = time.monotonic() + timeout_s
    out, err = b"", b""
    channel.settimeout(timeout_s)
    if stdin:
        channel.sendall(stdin)
    channel.shutdown_write()
    while not (channel.exit_status_ready() and not channel.recv_ready() and not channel.recv_stderr_ready()):
        if time.monotonic() > deadline:
            return Completed(124, out.decode(errors="replace"), f"no end within {timeout_s:g} s")
        moved = False
        if channel.recv_ready():
            out, moved = out + channel.recv(1 << 16), True
        if channel.recv_stderr_ready():
            err, moved = err + channel.recv_stderr(1 << 16), True
        if not moved:
            time.sleep(0.003)
    channel.settimeout(1.0)
    with contextlib.suppress(OSError):
        while data := channel.recv(1 << 16):  # output between the last read and the end
            out += data
        while data := channel.recv_stderr(1 << 16):
            err += data
    return Completed(channel.recv_exit_status(), out.decode(errors="replace"), err.decode(errors="replace"))


class _Refused(SetupError):
    """Raised if the host is reachable but refuses the login."""


def _parsed(jump: str) -> Host:
    return parse_host(jump.strip().removeprefix("ssh://").rstrip("/"))


def _words(error: BaseException) -> str:
    said = " ".join(str(error).split())[:300]
    if "SSH protocol banner" in said:  # paramiko's message if the other side does not answer like an sshd
        return "the server there is not an sshd (or has too many connections)"
    return "it disconnected" if isinstance(error, EOFError | ConnectionResetError) else said or type(error).__name__


def reason(error: BaseException) -> str:
    """Return the reason for an error as text."""
    return error.seen if isinstance(error, SplitbrainError) else _words(error)
