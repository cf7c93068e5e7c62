"""Decides which outside addresses the project may reach, and lists the connections that were blocked.

Hosts are allowed by name, and a name's addresses change. So the containers' own DNS answers are read, and each address of an allowed name
is added to the tables. The application's first SYN may come before that. So it is dropped, not rejected, and its repeat gets through.
"""

from __future__ import annotations

import contextlib
import ipaddress
import socket
from collections.abc import Iterable, Sequence
from fnmatch import fnmatchcase

MAX_NAMES = 10000


class Outside:
    """The allow list: host names (with `*`), addresses and networks. `verdict` is what the tables do with other connections."""

    def __init__(self, allow: Sequence[str]) -> None:
        self.allowed = {each for each in allow if _is_network(each)}
        self._patterns = [each.lower() for each in allow if each not in self.allowed]
        self.names: dict[str, str] = {}  # address -> the name that it was last looked up by
        self.attempts: set[tuple[str, str, int]] = set()
        self._resolved: set[str] = set()
        self._failures: set[tuple[str, str]] = set()  # source address and name
        self.verdict = "" if "*" in allow else "drop" if self._patterns else "reject"

    def resolve(self) -> None:
        """Look up the allowed names here too, since the application may have done so before the run."""
        for name in self._patterns:
            with contextlib.suppress(OSError, UnicodeError):
                self.note_lookup(name, [] if "*" in name else [str(each[4][0]) for each in socket.getaddrinfo(name, None)])

    def note_hosts_file(self, pid: int) -> set[str]:
        """Read a container's /etc/hosts, which has compose's `extra_hosts`. Return the addresses that are newly allowed."""
        new = set()
        with contextlib.suppress(OSError), open(f"/proc/{pid}/root/etc/hosts", errors="replace") as file:
            for address, *names in filter(None, (line.partition("#")[0].split() for line in file.readlines(1 << 16))):
                for name in names if _is_network(address) else ():
                    new |= self.note_lookup(name.lower(), [address])
        return new

    def note_lookup(self, name: str, addresses: Iterable[str]) -> set[str]:
        """Remember a name's addresses, and return those that are newly allowed."""
        addresses = set(addresses)
        if len(self.names) < MAX_NAMES:
            self.names |= dict.fromkeys(addresses, name)
        if addresses and len(self._resolved) < MAX_NAMES:
            self._resolved.add(name)
        new = addresses - self.allowed if any(fnmatchcase(name, pattern) for pattern in self._patterns) else set()
        self.allowed |= new
        return new

    def note_failure(self, source: str, name: str) -> None:
        """Remember that a lookup has failed."""
        if len(self._failures) < MAX_NAMES:
            self._failures.add((source, name))

    def list_unresolved(self) -> list[tuple[str, str, int]]:
        """Return (source address, host, 0) for the outside names that did not resolve, which is how a copy blocks them.

        A name without a dot, or one that has resolved at another time, is that of a container that was down. After a failure, a resolver
        also tries the name with each of its search domains.
        """
        asked = self._resolved | {name for _, name in self._failures}

        def is_outside(name: str) -> bool:
            labels = name.split(".")
            beginnings = (".".join(labels[:length]) for length in range(1, len(labels)))
            return len(labels) > 1 and name not in self._resolved and asked.isdisjoint(beginnings)

        return sorted((source, name, 0) for source, name in self._failures if is_outside(name))

    def list_blocked(self) -> list[tuple[str, str, int]]:
        """Return (source address, host, port) for the blocked connections, without the first SYNs to hosts that were then allowed."""
        return sorted({(source, self.names.get(to, to), port) for source, to, port in self.attempts if to not in self.allowed})


def _is_network(text: str) -> bool:
    try:
        ipaddress.ip_network(text, strict=False)
    except ValueError:
        return False
    return True
