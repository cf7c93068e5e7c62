"""Reads the user's ssh settings for a host: its address, jump hosts, keys and trusted host keys.

If `ssh HOST` works, `--ssh-hosts HOST` must work in the same way, and only ssh understands all of its configuration. So the settings come
from `ssh -G HOST`, which prints them without connecting. Without that program, paramiko's parser is used. It supports neither Include nor
`Match exec`, so error messages then name what it could not read.
"""

from __future__ import annotations

import contextlib
import getpass
import hashlib
import os
import pwd
import re
import shlex
import shutil
import socket
import subprocess
import tempfile
from collections.abc import Sequence
from pathlib import Path
from typing import NamedTuple

import paramiko

from splitbrain.harness.clusters.ssh.hosts import Host
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.protocols.cluster import Ssh
from splitbrain.harness.core.util.command_record import get_temporary_prefix

SSH_QUERY_TIMEOUT_S = 20.0  # long, because the user's `Match exec` may be slow
SYSTEM_CONFIG = "/etc/ssh/ssh_config"
GLOBAL_KNOWN_HOSTS = "/etc/ssh/ssh_known_hosts /etc/ssh/ssh_known_hosts2"
DEFAULT_KEYS = ("id_rsa", "id_ecdsa", "id_ecdsa_sk", "id_ed25519", "id_ed25519_sk")
METHODS = "gssapi-with-mic,hostbased,publickey,keyboard-interactive,password"
CA_ALGORITHMS = "ssh-ed25519,ecdsa-sha2-nistp256,ecdsa-sha2-nistp384,ecdsa-sha2-nistp521,rsa-sha2-512,rsa-sha2-256"
_TOKEN = re.compile(r"%([%A-Za-z])|\$\{(\w+)\}")
_UNSUPPORTED_LINE = re.compile(r"\s*(include\b|match\b.*\b(?:exec|tagged|command|version|localnetwork|sessiontype)\b)", re.IGNORECASE)

_USER = re.compile(r"""(?!-)[^\s\\'"`;&<>|(){}]+(?:\\[^\s\\'"`;&<>|(){}]+)?""")  # as strict as ssh: the name may end up in a ProxyCommand

RawOptions = dict[str, list[str]]  # by the option's name in lower case, like `ssh -G`


class Settings(NamedTuple):
    """ssh's settings for one host, with absolute paths and expanded tokens."""

    hostname: str
    port: int
    user: str
    jump: str  # ProxyJump, or --ssh-jump; "" without
    command: str  # ProxyCommand
    pass_socket: bool  # ProxyUseFdpass
    family: int  # AddressFamily, as a socket constant
    bind: str  # BindAddress
    connect_s: float  # 0: not set in the user's config
    alias: str  # HostKeyAlias
    record: Path | None  # the known_hosts file for new keys
    known: Sequence[Path]  # all known_hosts files
    known_command: str  # KnownHostsCommand
    revoked: Sequence[Path]  # RevokedHostKeys
    strict: str  # StrictHostKeyChecking: yes, ask, accept-new or no
    localhost_trusted: bool
    host_algorithms: Sequence[str]  # empty: all
    ca_algorithms: Sequence[str]
    keys: Sequence[Path]
    certificates: Sequence[Path]
    keys_only: bool  # of the ssh agent's keys, use only those listed in `keys`
    agent: str  # the ssh agent's socket; "" for none
    methods: Sequence[str]  # the authentication methods, in order of preference
    unread: str  # a remark on config that was skipped because the ssh program is missing


def read_settings(host: Host, ssh: Ssh, jumps: int = 0) -> Settings:
    """Return ssh's settings for a host, overridden by the `--ssh-…` options. Raise UsageError for a configuration that ssh rejects."""
    user = host.user or ssh.user
    if user and not _USER.fullmatch(user):
        raise UsageError(f"{user!r} is not a user name", way_out="specify a user that exists on the hosts")
    options, unread = _query_ssh(host, user), ""
    if options is None:
        options, unread = _parse_with_paramiko(host, user), _unsupported_line_note()
    return _SettingsReader(host, options).settings(ssh, jumps, unread)


def ssh_home() -> Path:
    """Return the folder that holds the user's `.ssh`: HOME, or the home in the passwd file if only that has one."""
    from_env, passwd = Path(os.path.expanduser("~")), _passwd_home()
    return passwd if passwd and not os.path.isdir(from_env / ".ssh") and os.path.isdir(passwd / ".ssh") else from_env


def _local_user() -> str:
    try:
        return getpass.getuser()
    except (KeyError, OSError):  # OSError from Python 3.13 on
        raise UsageError(f"uid {os.getuid()} has no user name on this machine", way_out="export USER=NAME") from None


def config_file_override() -> str:
    """Return the argument for `ssh -F` if HOME differs from the home that ssh uses, or else ""."""
    file = ssh_home() / ".ssh" / "config"
    return str(file) if ssh_home() != _passwd_home() and os.path.exists(file) else ""


def _passwd_home() -> Path | None:
    try:
        return Path(pwd.getpwuid(os.getuid()).pw_dir)
    except KeyError:
        return None  # a user without a passwd entry in a container: ssh does not start


def _query_ssh(host: Host, user: str) -> RawOptions | None:
    """Return the parsed output of `ssh -G`, or None if the program is missing or does not work."""
    program = shutil.which("ssh")
    if program is None:
        return None
    argv = [program, "-G", *(["-l", user] if user else []), *(["-p", str(host.port)] if host.port else [])]
    home_folder, temporary_config = ssh_home(), ""
    try:
        with contextlib.ExitStack() as stack:
            if home_folder != _passwd_home():  # ssh would read the files of another home, so it gets them explicitly
                file = stack.enter_context(tempfile.NamedTemporaryFile("w", prefix=get_temporary_prefix(), errors="surrogateescape"))
                file.write(_config_text(home_folder))
                file.flush()
                temporary_config = file.name
                argv += ["-F", temporary_config]
            done = _run([*argv, "--", host.name])
    except subprocess.TimeoutExpired:
        problem = f"`ssh -G {host.name}` did not answer within {SSH_QUERY_TIMEOUT_S:g} s"
        raise UsageError(problem, way_out="check your ssh configuration for a `Match exec` command that hangs") from None
    except OSError:
        return None
    if done.returncode == 0:
        options: RawOptions = {}
        for line in done.stdout.splitlines():
            name, _, value = line.partition(" ")
            options.setdefault(name.lower(), []).append(value)
        return options
    if "No user exists" in done.stderr or "usage" in done.stderr.lower():  # ssh cannot run here, or does not support -G
        return None
    message = " ".join(done.stderr.replace(temporary_config or "\0", str(home_folder / ".ssh" / "config")).split())[-400:]
    hint = f"fix the configuration; `ssh -G {shlex.quote(host.name)}` shows whether ssh can read it"
    raise UsageError(f"ssh rejects its configuration for {host.name}: {message}", way_out=hint)


def _run(argv: Sequence[str]) -> subprocess.CompletedProcess[str]:
    quiet = subprocess.DEVNULL
    return subprocess.run(
        argv, stdin=quiet, capture_output=True, text=True, errors="surrogateescape", timeout=SSH_QUERY_TIMEOUT_S, check=False
    )


def _config_text(home_folder: Path) -> str:
    """Return the user's config followed by the system's. As in ssh, the first value of an option wins."""
    try:
        user_config = (home_folder / ".ssh" / "config").read_text(errors="surrogateescape")
    except OSError:
        user_config = ""
    known_hosts_files = " ".join(f'"{home_folder}/.ssh/{name}"' for name in ("known_hosts", "known_hosts2"))
    system = f"Include {SYSTEM_CONFIG}\nMatch all\n" if os.path.exists(SYSTEM_CONFIG) else ""
    return f"{user_config}\nMatch all\n{system}UserKnownHostsFile {known_hosts_files}\n"


def _parse_with_paramiko(host: Host, user: str) -> RawOptions:
    """Parse the user's config with paramiko."""
    path = ssh_home() / ".ssh" / "config"
    _local_user()  # paramiko needs it too
    try:
        config = paramiko.SSHConfig.from_path(str(path)) if os.path.isfile(path) else paramiko.SSHConfig()
        raw = dict(config.lookup(host.name))
    except (OSError, ImportError, ValueError, paramiko.SSHException) as error:  # ImportError: Match exec needs another package
        hint = "install the ssh program (Debian: apt-get install openssh-client), which supports the whole configuration syntax"
        raise UsageError(f"{path} cannot be used without the ssh program: {error}", way_out=hint) from error
    options = {name: value if isinstance(value, list) else [str(value)] for name, value in raw.items() if value is not None}
    if user:
        options["user"] = [user]
    return options


def _unsupported_line_note() -> str:
    """Return a remark about the first config line that paramiko ignores, or "" if there is none."""
    path = ssh_home() / ".ssh" / "config"
    try:
        lines = path.read_text(errors="replace").splitlines()
    except OSError:
        return ""
    for number, line in enumerate(lines, 1):
        if _UNSUPPORTED_LINE.match(line):
            return f"line {number} of {path} ({line.strip()}) needs the ssh program, which is not installed or does not run"
    return ""


class _SettingsReader:
    """Builds `Settings` from the raw option values."""

    def __init__(self, host: Host, options: RawOptions) -> None:
        self._options, self._home, self._passwd = options, ssh_home(), _passwd_home()
        self.hostname = self._value("hostname", host.name)
        self.port = host.port or self._port()
        self.user = self._value("user") or _local_user()
        self._alias = self._value("hostkeyalias").lower()
        local_user, local_hostname = _local_user(), socket.gethostname()
        self._tokens = {
            "%": "%",
            "d": str(self._home),
            "h": self.hostname,
            "i": str(os.getuid()),
            "k": self._alias or host.name,
            "L": local_hostname.partition(".")[0],
            "l": local_hostname,
            "n": host.name,
            "p": str(self.port),
            "r": self.user,
            "u": local_user,
        }
        connection_text = f"{local_hostname}{self.hostname}{self.port}{self.user}"
        self._tokens["C"] = hashlib.sha1(connection_text.encode(), usedforsecurity=False).hexdigest()

    def settings(self, ssh: Ssh, jumps: int, unread: str) -> Settings:
        """Return all settings. A key given by --ssh-key replaces the configured ones, except for a jump host, where it is added."""
        configured = self._options.get("identityfile") or [f"~/.ssh/{name}" for name in DEFAULT_KEYS]
        keys = [self._path(value) for value in configured if value != "none"]
        if ssh.key:
            keys = [Path(os.path.expanduser(ssh.key)), *(keys if jumps else [])]
        jump = ssh.jump or self._value("proxyjump")
        connect = self._value("connecttimeout")
        algorithms = self._value("hostkeyalgorithms")
        user_known_hosts = self._paths("userknownhostsfile", "~/.ssh/known_hosts ~/.ssh/known_hosts2")
        return Settings(
            hostname=self.hostname,
            port=self.port,
            user=self.user,
            jump=jump,
            command="" if jump else self._expanded(self._value("proxycommand"), variables=False),
            pass_socket=self._is_enabled("proxyusefdpass"),
            family={"inet": socket.AF_INET, "inet6": socket.AF_INET6}.get(self._value("addressfamily"), socket.AF_UNSPEC),
            bind=self._value("bindaddress"),
            connect_s=float(connect) if connect.isdigit() else 0.0,
            alias=self._alias,
            record=user_known_hosts[0] if user_known_hosts else None,
            known=[*user_known_hosts, *self._paths("globalknownhostsfile", GLOBAL_KNOWN_HOSTS)],
            known_command=self._expanded(self._value("knownhostscommand")),
            revoked=self._paths("revokedhostkeys"),
            strict=self._strict(),
            localhost_trusted=self._is_enabled("nohostauthenticationforlocalhost"),
            host_algorithms=algorithms.split(",") if algorithms and algorithms[0] not in "+-^" else [],
            ca_algorithms=(self._value("casignaturealgorithms") or CA_ALGORITHMS).split(","),
            keys=keys,
            certificates=[self._path(value) for value in self._options.get("certificatefile", ()) if value != "none"],
            keys_only=bool(ssh.key and not jumps) or self._is_enabled("identitiesonly"),
            agent=self._agent(),
            methods=self._methods(),
            unread=unread,
        )

    def _value(self, name: str, default: str = "") -> str:
        value = self._options.get(name, [default])[0].strip()
        return "" if value.lower() == "none" else value

    def _is_enabled(self, name: str) -> bool:
        return self._value(name).lower() in ("yes", "true")

    def _port(self) -> int:
        text = self._value("port", "22")
        if not text.isdigit() or not 0 < int(text) < 65536:
            raise UsageError(f"the ssh configuration has an invalid port: {text!r}", way_out="give a number from 1 to 65535")
        return int(text)

    def _strict(self) -> str:
        value = self._value("stricthostkeychecking", "ask").lower()
        return {"true": "yes", "false": "no", "off": "no"}.get(value, value)

    def _methods(self) -> list[str]:
        preferred = (self._value("preferredauthentications") or METHODS).split(",")
        return [each for each in preferred if each != "publickey" or self._value("pubkeyauthentication").lower() not in ("no", "false")]

    def _agent(self) -> str:
        configured = self._options.get("identityagent", ["SSH_AUTH_SOCK"])[0].strip()
        if configured == "none":
            return ""
        if configured == "SSH_AUTH_SOCK" or (configured.startswith("$") and "{" not in configured):
            return os.environ.get(configured.removeprefix("$"), "")
        return str(self._path(configured))

    def _expanded(self, text: str, variables: bool = True) -> str:
        """Expand ssh's tokens, such as %h. With `variables`, also expand ${NAME}; commands leave that to their shell."""

        def expand_token(match: re.Match[str]) -> str:
            if match[1]:
                return self._tokens.get(match[1], match[0])
            return os.environ.get(match[2], match[0]) if variables else match[0]

        return _TOKEN.sub(expand_token, text)

    def _path(self, text: str) -> Path:
        text = self._expanded(text.strip().strip('"'))
        if text == "~" or text.startswith("~/"):
            return self._home / text[2:]
        path = Path(os.path.expanduser(text))
        if self._passwd in (None, self._home, Path("/")) or not path.is_relative_to(str(self._passwd)):
            return path
        moved = self._home / path.relative_to(str(self._passwd))  # ssh expanded ~ to the home in the passwd file
        return path if os.path.exists(path) and not os.path.exists(moved) else moved

    def _paths(self, name: str, default: str = "") -> list[Path]:
        """Split an option into paths, which may contain unquoted spaces.

        Words belong together if such a file exists, or if the next word does not begin a path.
        """
        words = self._options.get(name, [default])[0].split()
        paths: list[Path] = []
        while words:
            # Prefer the longest run of words that names an existing file.
            word_count = next((n for n in range(len(words), 1, -1) if os.path.isfile(self._path(" ".join(words[:n])))), 0)
            if not word_count:
                word_count = next(
                    (n for n in range(1, len(words)) if words[n][0] in '/~%$"' or os.path.exists(self._path(words[0]))), len(words)
                )
            text, words = " ".join(words[:word_count]), words[word_count:]
            if text.lower() != "none":
                paths.append(self._path(text))
        return paths
