"""Checks host keys against known_hosts.

Faults run as root, so they must never hit a machine that merely answers at the right address. The files are read as OpenSSH reads them,
ignoring the same lines. Nothing is added to them unless the user asks for it (`--ssh-accept-new`, or `StrictHostKeyChecking` set to
accept-new or no).
"""

from __future__ import annotations

import base64
import binascii
import hashlib
import hmac
import os
import re
import shlex
import subprocess
import tempfile
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any, NamedTuple

from splitbrain.harness.clusters.ssh import certificate as certificates
from splitbrain.harness.clusters.ssh.certificate import CERTIFICATE_SUFFIX, Certificate, matches_pattern
from splitbrain.harness.clusters.ssh.config import Settings
from splitbrain.harness.core.errors import SetupError, SplitbrainError
from splitbrain.harness.core.util.command_record import get_temporary_prefix

NOTHING_SENT = "nothing was sent to it"
ALGORITHMS = ("ssh-ed25519", "ecdsa-sha2-nistp256", "ecdsa-sha2-nistp384", "ecdsa-sha2-nistp521", "rsa-sha2-512", "rsa-sha2-256")
AUTHORITY, REVOKED = "@cert-authority", "@revoked"
KRL_MAGIC = b"SSHKRL\n\0"  # first bytes of a binary list of revoked keys
COMMAND_TIMEOUT_S = 20.0


class KnownHostsEntry(NamedTuple):
    """A known_hosts line about the host. `mark` is its marker (@cert-authority or @revoked), or ""."""

    mark: str
    kind: str
    key: bytes
    place: str  # FILE line N


class PresentedKey(NamedTuple):
    """The key that a host presented, and its certificate if it has one."""

    kind: str
    key: bytes
    certificate: Certificate | None = None


def presented_key(key: Any) -> PresentedKey:
    """Convert paramiko's host key, which has the same type with or without a certificate."""
    blob = getattr(key, "public_blob", None)
    certificate = certificates.parse_certificate(blob.key_blob) if blob is not None and blob.key_type.endswith(CERTIFICATE_SUFFIX) else None
    return PresentedKey(key.get_name(), key.asbytes(), certificate)


class HostKeys:
    """The known_hosts entries for one host."""

    def __init__(self, settings: Settings, accept_new: bool) -> None:
        self._settings = settings
        self._strict = "accept-new" if accept_new and settings.strict != "no" else settings.strict
        self._host = settings.alias or settings.hostname.lower()
        self.name = self._host if settings.alias or settings.port == 22 else f"[{self._host}]:{settings.port}"
        self._known = list(self._lines(self.name))
        self._portless = list(self._lines(self._host)) if self.name != self._host else []  # entries for the name without its port
        self.note = ""  # a remark for the user about the decision

    def algorithms(self) -> list[str]:
        """Return the host key algorithms in order of preference: those of known keys first."""
        wanted = self._settings.host_algorithms
        all_kinds = [f"{algorithm}{suffix}" for suffix in (CERTIFICATE_SUFFIX, "") for algorithm in ALGORITHMS]
        offered = [kind for kind in all_kinds if not wanted or kind in wanted]
        lines = [*self._known, *self._portless]
        certified = any(line.mark == AUTHORITY and not line.kind.startswith("sk-") for line in lines)  # a security key's cannot be checked
        kinds = {line.kind for line in lines if not line.mark}

        def is_unknown(algorithm: str) -> bool:
            if algorithm.endswith(CERTIFICATE_SUFFIX) and certified:
                return False
            plain = algorithm.removesuffix(CERTIFICATE_SUFFIX)
            return ("ssh-rsa" if plain.startswith("rsa-") else plain) not in kinds

        return sorted(offered or ALGORITHMS, key=is_unknown)

    def check(self, presented: PresentedKey, is_local: bool) -> bool:
        """Accept the host's key, or raise SetupError.

        Return False if the key is accepted only because of `StrictHostKeyChecking no`; the host must then not be sent a password.
        """
        if is_local and self._settings.localhost_trusted and not self._settings.alias:
            return True
        # Revocation is checked before any entry that would accept the key.
        if why := self._revoked(presented):
            raise SetupError(
                f"the host key of {self.name} ({fingerprint(presented.key)}) is revoked: {why}", NOTHING_SENT, "do not trust that host"
            )
        certificate_note = ""
        # Accept a valid certificate (the problem is "", not None) or a recorded key.
        for lines in (self._known, self._portless):
            problem = self._certificate_problem(presented, lines)
            if problem == "" or any(line.key == presented.key for line in lines if not line.mark):
                return True
            certificate_note = certificate_note or (f"; it has a certificate, but {problem}" if problem else "")
        # Other keys on record mean that the key has changed. Without any, the host is new.
        if known_keys := [line for line in self._known if not line.mark]:
            return self._handle_changed_key(presented, known_keys, certificate_note)
        if self._strict in ("yes", "ask"):
            raise self._unknown_key_error(presented, certificate_note)
        self._write(presented)
        return True

    def _certificate_problem(self, presented: PresentedKey, lines: Sequence[KnownHostsEntry]) -> str | None:
        """Return why the host's certificate is invalid, "" if it is valid, or None if no authority in these lines signed it."""
        certificate = presented.certificate
        if certificate is None or not any(line.mark == AUTHORITY and line.key == certificate.authority for line in lines):
            return None
        return certificates.certificate_problem(certificate, self._host, self._settings.ca_algorithms)

    def _revoked(self, presented: PresentedKey) -> str:
        keys = [presented.key, *([presented.certificate.authority] if presented.certificate else [])]
        for line in [*self._known, *self._portless]:
            if line.mark == REVOKED and line.key in keys:
                return line.place
        for path in self._settings.revoked:
            if why := _in_revoked_file(path, keys):
                return why
        return ""

    def _handle_changed_key(self, presented: PresentedKey, known_keys: Sequence[KnownHostsEntry], certificate_note: str) -> bool:
        line = next((line for line in known_keys if line.kind == presented.kind), known_keys[0])
        mismatch = (
            f"the host key of {self.name} is {fingerprint(presented.key)}, but known_hosts has {fingerprint(line.key)} "
            f"({line.place}){certificate_note}"
        )
        if self._strict == "no":
            self.note = f"{mismatch}: accepted, because your ssh configuration has StrictHostKeyChecking no"
            return False
        file = line.place.rpartition(" line ")[0]
        raise SetupError(
            f"{mismatch}: the host was reinstalled, or the connection is intercepted",
            NOTHING_SENT,
            f"if it was reinstalled: ssh-keygen -f {shlex.quote(file)} -R {shlex.quote(self.name)}, then {self._record_command(presented)}",
        )

    def _unknown_key_error(self, presented: PresentedKey, certificate_note: str) -> SplitbrainError:
        known_hosts_file = self._settings.record or "any known_hosts file"
        return SetupError(
            f"the host key of {self.name} ({presented.kind} {fingerprint(presented.key)}) is not in {known_hosts_file}{certificate_note}",
            NOTHING_SENT,
            f"compare it with the host's own (ssh-keygen -lf /etc/ssh/ssh_host_*_key.pub there), then: {self._record_command(presented)}; "
            "or give --ssh-accept-new",
        )

    def _record_command(self, presented: PresentedKey) -> str:
        """Return the command that would record the key. ssh-keyscan supports neither jump hosts nor aliases."""
        settings = self._settings
        if settings.record is None or settings.record == Path(os.devnull):
            return "set UserKnownHostsFile in your ssh configuration, and try again"
        file = shlex.quote(str(settings.record))
        if settings.jump or settings.command or settings.alias:
            return f"echo {shlex.quote(self._line(presented))} >> {file}"
        return f"ssh-keyscan -p {settings.port} {shlex.quote(settings.hostname)} >> {file}"

    def _line(self, presented: PresentedKey) -> str:
        return f"{self.name} {presented.kind} {base64.b64encode(presented.key).decode()}"

    def _write(self, presented: PresentedKey) -> None:
        path = self._settings.record
        self.note = f"{self.name} was a new host: its key {fingerprint(presented.key)} is now in {path}"
        if path is None:
            self.note = f"{self.name} is a new host, and there is no known_hosts file to write"
            return
        try:
            path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
            lacks_newline = path.is_file() and path.stat().st_size and not path.read_bytes().endswith(b"\n")
            with path.open("a") as file:
                file.write("\n" * bool(lacks_newline) + self._line(presented) + "\n")
        except OSError as error:  # ssh continues too
            self.note = f"{self.name} was a new host, and its key {fingerprint(presented.key)} cannot be recorded: {error}"

    def _lines(self, name: str) -> Iterator[KnownHostsEntry]:
        """Yield the entries for a name, from all files and from KnownHostsCommand."""
        for path in self._settings.known:
            try:
                text = path.read_text(errors="replace")
            except OSError:  # ssh ignores unreadable files
                continue
            yield from parse_known_hosts(text, name, str(path))
        if self._settings.known_command:
            yield from parse_known_hosts(self._run_known_hosts_command(name), name, "KnownHostsCommand")

    def _run_known_hosts_command(self, name: str) -> str:
        command = re.sub("%[tfK]", "NONE", self._settings.known_command)  # tokens for the key, which is not known yet
        try:
            argv = [word.replace("%H", name).replace("%I", "HOSTNAME") for word in shlex.split(command)]
            return subprocess.run(
                argv, capture_output=True, text=True, timeout=COMMAND_TIMEOUT_S, check=True, stdin=subprocess.DEVNULL
            ).stdout
        except (OSError, ValueError, subprocess.SubprocessError) as error:
            raise SetupError(
                f"KnownHostsCommand of your ssh configuration failed: {error}", NOTHING_SENT, f"run it manually to see why: {command}"
            ) from None


def parse_known_hosts(text: str, name: str, file: str) -> Iterator[KnownHostsEntry]:
    """Yield the known_hosts entries for a name. Like ssh, skip comments and malformed lines."""
    for number, line in enumerate(text.split("\n"), 1):
        host_field = line.lstrip().partition(" ")[0]
        if host_field[:1] not in ("@", "|") and name not in line.lower() and "*" not in line and "?" not in line:
            continue  # a fast path for most lines of a long file
        if host_field.startswith("|") and "\t" not in host_field and not _matches_hashed(host_field, name):
            continue
        words = line.split()
        mark = words.pop(0) if words and words[0].startswith("@") else ""
        if len(words) < 3 or words[0].startswith("#") or mark not in ("", AUTHORITY, REVOKED) or not matches_host_field(words[0], name):
            continue
        try:
            key = base64.b64decode(words[2], validate=True)
        except (binascii.Error, ValueError):
            continue
        # A key's bytes begin with its type, after a 4-byte length. That type must equal the one on the line.
        if key[4 : 4 + int.from_bytes(key[:4])] == words[1].encode():
            yield KnownHostsEntry(mark, words[1], key, f"{file} line {number}")


def matches_host_field(host_field: str, name: str) -> bool:
    """Return True if a line's first field matches the host. It is a hashed name, or a list of patterns in which `!` excludes."""
    if host_field.startswith("|"):
        return _matches_hashed(host_field, name)
    patterns = host_field.lower().split(",")
    if any(pattern.startswith("!") and matches_pattern(name, pattern[1:]) for pattern in patterns):
        return False
    return any(matches_pattern(name, pattern) for pattern in patterns)


def _matches_hashed(host_field: str, name: str) -> bool:
    # The format is |1|salt|HMAC-SHA1 of the name, both in base64.
    parts = host_field.split("|")
    if len(parts) != 4 or parts[1] != "1":
        return False
    try:
        return hmac.digest(binascii.a2b_base64(parts[2]), name.encode(), "sha1") == binascii.a2b_base64(parts[3])
    except ValueError:
        return False


def _in_revoked_file(path: Path, keys: Sequence[bytes]) -> str:
    """Return why RevokedHostKeys revokes one of the keys, or "". As in ssh, an unreadable file revokes all keys."""
    try:
        content = path.read_bytes()
    except OSError as error:
        return f"RevokedHostKeys names {path}, which cannot be read ({error.strerror}): so ssh trusts no host"
    if not content.startswith(KRL_MAGIC):
        listed = {word for line in content.decode(errors="replace").splitlines() for word in line.split()}
        return f"it is in {path}" if any(base64.b64encode(key).decode() in listed for key in keys) else ""
    with tempfile.TemporaryDirectory(prefix=get_temporary_prefix()) as folder:
        files = [os.path.join(folder, f"{number}.pub") for number in range(len(keys))]
        for file, key in zip(files, keys, strict=True):
            kind = key[4 : 4 + int.from_bytes(key[:4])].decode(errors="replace")
            Path(file).write_text(f"{kind} {base64.b64encode(key).decode()}\n")
        try:
            result = subprocess.run(
                ["ssh-keygen", "-Q", "-f", str(path), *files], capture_output=True, timeout=COMMAND_TIMEOUT_S, check=False
            )
        except (OSError, subprocess.SubprocessError) as error:
            return f"{path} cannot be read without ssh-keygen: {error}"
    return f"it is in {path}" if result.returncode else ""


def fingerprint(key: Any) -> str:
    """Return the key's fingerprint as OpenSSH prints it: SHA256:…"""
    return "SHA256:" + base64.b64encode(hashlib.sha256(key).digest()).decode().rstrip("=")
