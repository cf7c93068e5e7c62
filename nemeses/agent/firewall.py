"""Keeps strangers away from the service on an ssh host, which listens on the host's address and needs no login.

The supervisor runs this as `agent.zip firewall SETTINGS`. An nft table drops what is sent to the service's ports, unless it comes from the
host itself or from an admitted address. The ports that the target declares are closed before the service starts, and any other within a
second after the service opens it. No other traffic is touched.

The table is removed when stdin closes. If this process is killed, its rules expire.
"""

from __future__ import annotations

import contextlib
import ipaddress
import json
import math
import os
import select
import signal
import sys
import time
from collections.abc import Collection, Iterator
from typing import NamedTuple

from .network.nft import NftError, format_timeout, normalize_address, run_nft
from .processes.procfs import LISTENING, UNCONNECTED, descendants, list_open_files, read_sockets

POLL_INTERVAL_S, RENEWAL_S, LEASE_S = 1.0, 5.0, 30.0
FIRST_EPHEMERAL_PORT = 32768
ANY_ADDRESS = ""
REMOVAL = "add table inet {name}\ndelete table inet {name}\n"
TABLE = """table inet {name} {{
  set alive {{ type nf_proto; flags timeout; elements = {{ ipv4 {timeout}, ipv6 {timeout} }}; }}
  chain input {{
    type filter hook input priority -10; policy accept;
    meta nfproto != @alive accept
    iif lo accept
    {rules}
  }}
}}
"""


class Listener(NamedTuple):
    """Where a socket receives from anyone."""

    protocol: str
    address: str
    port: int


def read_listeners() -> Iterator[tuple[str, Listener]]:
    """Yield (the target of its file descriptors, its place) for each socket of this host that serves requests."""
    for protocol, state in (("tcp", LISTENING), ("udp", UNCONNECTED)):
        for entry in read_sockets([protocol, f"{protocol}6"]):
            address, port = entry.own
            if entry.state != state or (protocol == "udp" and port >= FIRST_EPHEMERAL_PORT):  # that is a client, and awaits replies
                continue
            is_wildcard = ipaddress.ip_address(address).is_unspecified
            yield f"socket:[{entry.inode}]", Listener(protocol, ANY_ADDRESS if is_wildcard else address, port)


def list_service_listeners(supervisor: int) -> set[Listener]:
    """Return where the descendants of this process listen."""
    files: set[str] = set()
    for pid in descendants([supervisor]):
        with contextlib.suppress(OSError):  # it has exited
            files.update(list_open_files(pid))
    return {listener for file, listener in read_listeners() if file in files}


def list_free_listeners(address: str, ports: Collection[int]) -> set[Listener]:
    """Return where the service will listen, except where another server does, which must stay reachable."""
    taken = {each.port for _, each in read_listeners() if each.protocol == "tcp" and each.address in (address, ANY_ADDRESS)}
    return {Listener("tcp", address, port) for port in ports if port not in taken}


def format_table(name: str, admitted: Collection[str], listeners: Collection[Listener]) -> str:
    """Return the nft commands that replace the table in one transaction, with a new lease."""
    rules = [f"{_match_address('saddr', address)} accept" for address in sorted(admitted)]
    rules += [f"{_match_address('daddr', each.address)} {each.protocol} dport {each.port:d} drop" for each in sorted(listeners)]
    return (REMOVAL + TABLE).format(name=name, timeout=format_timeout(LEASE_S), rules="\n    ".join(rules))


def _match_address(field: str, address: str) -> str:
    return "" if address == ANY_ADDRESS else f"{'ip6' if ':' in address else 'ip'} {field} {normalize_address(address)}"


def guard(name: str, address: str, ports: Collection[int], admitted: Collection[str]) -> None:
    """Install the table, print a line, and keep the table up to date until stdin closes. Raise NftError on failure."""
    supervisor, lasting = os.getppid(), list_free_listeners(address, ports)
    installed: set[Listener] = set()
    renewed_at = -math.inf
    while True:
        listeners = lasting | list_service_listeners(supervisor)
        lasting = {each for each in listeners if each.port < FIRST_EPHEMERAL_PORT or each in lasting}  # a restart opens these again
        if listeners != installed or time.monotonic() - renewed_at > RENEWAL_S:
            run_nft(["-f", "-"], format_table(name, admitted, listeners))
            if renewed_at == -math.inf:
                print(flush=True)
            installed, renewed_at = listeners, time.monotonic()
        if select.select([sys.stdin], [], [], POLL_INTERVAL_S)[0]:
            return


def main(settings: str) -> int:
    """Guard the service, and return the exit code. The first line of output is empty, or says why that is impossible."""
    signal.signal(signal.SIGTERM, signal.SIG_IGN)  # the service must end first; then the supervisor closes stdin
    given = json.loads(settings)
    name = f"splitbrain_{given['run']}_ports"
    try:
        guard(name, given["address"], given["ports"], given["admitted"])
        run_nft(["-f", "-"], REMOVAL.format(name=name))
    except NftError as error:
        print(error, flush=True)
        return 1
    return 0
