"""Parses the hosts of an ssh cluster: `user@h1:2222=10.0.0.1,h2,[fd00::3]`, or a file with one host per line.

Invalid hosts are rejected before any connection is made, with a message that names the wrong part. Names are resolved later.
"""

from __future__ import annotations

import ipaddress
import os
import re
from collections.abc import Sequence
from pathlib import Path
from typing import NamedTuple

from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.secrets.masking import register_secrets
from splitbrain.harness.core.util.text_encoding import decode_text

SYNTAX_HINT = "write it as [user@]host[:port][=address], such as deploy@db1.example:2222=10.0.0.1"
_HOST = re.compile(
    r"(?:ssh://)?(?:(?P<user>[^\s:,-][^\s:,]*)@)?(?:\[(?P<six>[0-9A-Fa-f:.]+(?:%[\w.-]+)?)\]|(?P<name>\w[\w.+/~-]*?))"
    r"(?::(?P<port>\d{1,5}))?/?(?:=(?P<peer>\S+))?"
)


class Host(NamedTuple):
    """One host: where to reach it by ssh, and its `address` for peers ("" means the address of our connection)."""

    name: str
    user: str = ""
    port: int = 0
    address: str = ""

    def __str__(self) -> str:
        return f"{self.user}@{self.name}" if self.user else self.name


def parse_host(text: str) -> Host:
    """Parse one host. Raise UsageError if it is malformed."""
    user, at, rest = text.rpartition("@")
    bare = _bare_ipv6(rest)
    match = _HOST.fullmatch(f"{user}{at}[{bare}]" if bare else text)
    if match is None:
        raise UsageError(f"{text!r} is not a host", way_out=SYNTAX_HINT)
    port = int(match["port"] or 0)
    if match["port"] and not 0 < port < 65536:
        raise UsageError(f"{text!r} has an invalid port: {port}", way_out="use a port from 1 to 65535")
    address = match["peer"] or ""
    if address:
        try:
            address = str(ipaddress.ip_address(address))
        except ValueError:
            raise UsageError(f"{text!r} has an invalid address: {address!r}", way_out=SYNTAX_HINT) from None
    return Host(match["six"] or match["name"], match["user"] or "", port, address)


def parse_hosts(texts: Sequence[str]) -> list[Host]:
    """Parse hosts from options and files. Raise UsageError for an invalid or repeated host, or an unreadable file."""
    hosts = [parse_host(word) for text in texts for word in _split_hosts(text)]
    if not hosts:
        raise UsageError("no ssh hosts were given", way_out="use --ssh-hosts user@h1,h2,h3 or --ssh-hosts @FILE with one host per line")
    seen: set[tuple[str, int]] = set()
    for host in hosts:
        if (host.name, host.port) in seen:
            raise UsageError(f"the host {host.name} is listed twice", way_out="one node runs on each host: list each host once")
        seen.add((host.name, host.port))
    return hosts


def read_password(text: str) -> str | None:
    """Return the password that `env:NAME` refers to, or None for an empty string.

    Raise UsageError if the variable is not set, or if the user gave the password itself, which would be stored with the run.
    """
    if not text:
        return None
    name = text.removeprefix("env:")
    if name == text:
        raise UsageError(
            "--ssh-password takes an environment variable, not the password itself",
            way_out="export SSH_PASSWORD=… and give --ssh-password env:SSH_PASSWORD",
        )
    if name not in os.environ:
        raise UsageError(f"--ssh-password needs the environment variable {name}, which is not set", way_out=f"export {name}=…")
    register_secrets([os.environ[name]])
    return os.environ[name]


def _split_hosts(text: str) -> list[str]:
    if text.startswith("@"):
        path = Path(text[1:]).expanduser()
        try:
            lines = decode_text(path, path.read_bytes()).splitlines()
        except OSError as error:
            raise UsageError(
                f"the hosts file {text[1:]} cannot be read: {error}", way_out="use --ssh-hosts @FILE with one host per line"
            ) from None
        text = ",".join(line.partition("#")[0] for line in lines)
    return [word.strip() for word in text.split(",") if word.strip()]


def _bare_ipv6(text: str) -> str:
    """Return the text if it is a bare IPv6 address, which needs no brackets when nothing follows it, or else ""."""
    try:
        return text if ":" in text and ipaddress.IPv6Address(text) else ""
    except ValueError:
        return ""
