"""Checks what a run needs on a host: Python, root through sudo, and the host's view of our connection. Also detects containers.

A missing Python, or a sudo that asks for a password, must be reported at the start and not when a fault fails. The checks are one shell
script, which contains no user input.
"""

from __future__ import annotations

import contextlib
import ipaddress
import socket
from collections.abc import Mapping, Sequence
from typing import NamedTuple

from splitbrain.harness.clusters.ssh.connection import Connection
from splitbrain.harness.core.errors import SetupError

LINE_PREFIX = "splitbrain-fact"  # prefixes each line, because a login shell may print a greeting
MIN_PYTHON = (3, 9)
NFT_HINT = "install nftables there; a container also needs the capability NET_ADMIN"
FACTS_SCRIPT = f"""
say() {{ printf '{LINE_PREFIX} %s\\n' "$*"; }}
say connection "$SSH_CONNECTION"
say machine "$(uname -m)"
say kernel "$(uname -sr)"
say user "$(id -un)" "$(id -u)"
python=$(command -v python3) && say python "$python"
[ -n "$python" ] && "$python" -c 'import sys; print("{LINE_PREFIX} version %d.%d" % sys.version_info[:2])'
for tool in nft tc systemd-detect-virt; do PATH="$PATH:/usr/sbin:/sbin" command -v "$tool" >/dev/null && say has "$tool"; done
systemd-detect-virt --container --quiet 2>/dev/null && say container "$(systemd-detect-virt --container)"
{{ [ -e /.dockerenv ] || [ -e /run/.containerenv ]; }} && say container "a marker file"
exit 0
"""


class HostFacts(NamedTuple):
    """What the script found on a host.

    `connection` is (client address, port, server address, port) as the host sees them, and `has` lists the optional tools that it has.
    """

    connection: Sequence[str]
    machine: str
    kernel: str
    user: str
    root: bool
    python: str
    version: tuple[int, ...]
    has: frozenset[str]
    container: str
    sudo: str  # why root is not available; "" if it is


def gather_facts(connection: Connection) -> HostFacts:
    """Run the script on the host and return its findings. Raise SetupError if it does not run."""
    result = connection.run(["sh", "-c", FACTS_SCRIPT])
    values: dict[str, list[str]] = {}
    for line in result.stdout.splitlines():
        mark, _, rest = line.partition(" ")
        if mark == LINE_PREFIX:
            fact_name, _, value = rest.partition(" ")
            values.setdefault(fact_name, []).append(value.strip())
    if "machine" not in values:
        why = (result.stderr or result.stdout).strip()[-200:] or f"code {result.code}"
        problem = f"{connection.host} cannot run commands: {why}"
        raise SetupError(problem, "nothing was started", f"check whether this works: {connection.equivalent_command()}")
    user, _, uid = values.get("user", [""])[0].rpartition(" ")
    root = uid == "0"
    return HostFacts(
        connection=values.get("connection", [""])[0].split(),
        machine=values["machine"][0],
        kernel=values.get("kernel", ["?"])[0],
        user=user,
        root=root,
        python=values.get("python", [""])[0],
        version=_version(values),
        has=frozenset(values.get("has", ())),
        container=values.get("container", [""])[0],
        sudo="" if root else _sudo_problem(connection),
    )


def require_prerequisites(connection: Connection, facts: HostFacts) -> None:
    """Raise SetupError for the first requirement of a run that the host does not meet."""
    host = connection.host
    if not facts.python:
        raise SetupError(f"{host} has no python3", "nothing was started", "install python3 there; only its standard library is needed")
    if facts.version < MIN_PYTHON:
        version_text = ".".join(map(str, facts.version)) or "unknown"
        raise SetupError(f"python3 on {host} is version {version_text}", "nothing was started", "install Python 3.9 or newer there")
    if facts.sudo:
        raise SetupError(f"{facts.user} is not root on {host}, and {facts.sudo}", "nothing was started", sudo_hint(facts))
    if len(facts.connection) != 4:
        problem = f"{host} does not report the addresses of the ssh connection (SSH_CONNECTION is {' '.join(facts.connection)!r})"
        raise SetupError(problem, "nothing was started", "connect to its sshd directly, not through a wrapper that hides them")


def sudo_hint(facts: HostFacts) -> str:
    """Return the hint on how to get root without a password prompt."""
    return f"add `{facts.user} ALL=(ALL) NOPASSWD: ALL` to its /etc/sudoers.d/splitbrain, or give --ssh-user root"


def peer_address(connection: Connection, facts: HostFacts, host_addresses: Sequence[str]) -> str:
    """Return the host's address for its peers: the given one, or else that of our connection. Raise SetupError if it is unusable."""
    host = connection.host
    if host.address:
        if host.address not in host_addresses:
            problem = f"{host} has no address {host.address}; it has {', '.join(host_addresses) or 'none'}"
            raise SetupError(problem, "nothing was started", f"use one of those: --ssh-hosts {host.name}=ADDRESS")
        return host.address
    reached_at = str(ipaddress.ip_address(facts.connection[2].partition("%")[0]))
    if ipaddress.ip_address(reached_at).is_loopback or reached_at not in host_addresses:
        problem = f"{host} is reached at {reached_at}, which its peers cannot use"
        raise SetupError(
            problem, "nothing was started", f"choose one of {', '.join(host_addresses) or 'its addresses'}: --ssh-hosts {host.name}=ADDRESS"
        )
    return reached_at


def list_controller_addresses(connection: Connection, facts: HostFacts, host_address: str) -> list[str]:
    """Return the addresses from which this machine's clients may reach a host. Those of a jump host or proxy are not among them."""
    addresses = [facts.connection[0]] if connection.is_direct else []  # as the host sees it, after any NAT
    family = socket.AF_INET6 if ":" in host_address else socket.AF_INET
    with contextlib.suppress(OSError), socket.socket(family, socket.SOCK_DGRAM) as probe:  # without a route, clients use ssh tunnels
        probe.connect((host_address, 1))  # this only chooses the route, and sends nothing
        addresses.append(probe.getsockname()[0])
    return addresses


def normalize_addresses(addresses: Sequence[str]) -> list[str]:
    """Return the addresses in their canonical form."""
    return [str(ipaddress.ip_address(address)) for address in addresses]


def _version(values: Mapping[str, Sequence[str]]) -> tuple[int, ...]:
    text = values.get("version", [""])[0]
    return tuple(int(part) for part in text.split(".")) if text.replace(".", "").isdigit() else ()


def _sudo_problem(connection: Connection) -> str:
    """Return why `sudo -n` does not give root, or "" if it does."""
    result = connection.run(["sudo", "-n", "--", "id", "-u"])
    if result.code == 0 and result.stdout.split()[-1:] == ["0"]:
        return ""
    message = " ".join(result.stderr.split())[-200:]
    if "password" in message:
        return "sudo requires a password"
    if result.code == 127:
        return "sudo is not installed"
    return f"sudo -n failed: {message or f'code {result.code}'}"
