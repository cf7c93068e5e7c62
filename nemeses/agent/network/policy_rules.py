"""Adds, deletes and lists policy routing rules through a raw netlink socket, for blocking links without nft.

A fresh machine may have neither nft nor iproute2, and the agent has only the standard library. This uses rtnetlink's FIB rules
(linux/fib_rules.h). A socket acts on the network namespace in which it was created.
"""

from __future__ import annotations

import errno
import os
import socket
import struct
import sys
from typing import NamedTuple

from .nft import normalize_address
from .ports import netlink_dump

NEWRULE, DELRULE, GETRULE = 32, 33, 34
REQUEST, ACK, EXCLUSIVE, CREATE = 0x1, 0x4, 0x200, 0x400
TO_TABLE, BLACKHOLE = 1, 6
SOURCE, PRIORITY = 2, 6
LOCAL_TABLE = 255


class Rule(NamedTuple):
    """A policy rule; source "" means any."""

    family: int
    priority: int
    action: int
    source: str
    table: int


def list_rules() -> list[Rule]:
    """Return the IP rules of the current network namespace. Raise OSError on failure."""
    rules = []
    # The header is a struct fib_rule_hdr, with the family in byte 0, the table in byte 4 and the action in byte 7.
    for header, attrs in netlink_dump(GETRULE, bytes(12)):
        if header[0] in (socket.AF_INET, socket.AF_INET6):
            source = normalize_address(socket.inet_ntop(header[0], attrs[SOURCE])) if SOURCE in attrs else ""
            rules.append(Rule(header[0], int.from_bytes(attrs.get(PRIORITY, b""), sys.byteorder), header[7], source, header[4]))
    return rules


class Rules:
    """A context manager for changing the policy rules of the current network namespace."""

    def __init__(self) -> None:
        self._socket = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, 0)  # NETLINK_ROUTE
        self._socket.settimeout(2.0)
        self._sequence = 0

    def __enter__(self) -> Rules:
        return self

    def __exit__(self, *_: object) -> None:
        self._socket.close()

    def add(self, family: int, priority: int, action: int, source: str | None = None, table: int = 0) -> None:
        """Add a rule; no-op if it exists."""
        self._request(NEWRULE, REQUEST | ACK | EXCLUSIVE | CREATE, family, priority, action, source, table, errno.EEXIST)

    def delete(self, family: int, priority: int, action: int, source: str | None = None, table: int = 0) -> None:
        """Delete a rule; no-op if it does not exist."""
        self._request(DELRULE, REQUEST | ACK, family, priority, action, source, table, errno.ENOENT)

    def _request(
        self, kind: int, flags: int, family: int, priority: int, action: int, source: str | None, table: int, tolerated_errno: int
    ) -> None:
        address = socket.inet_pton(family, source) if source else b""
        # A struct fib_rule_hdr, whose third byte is the source's prefix length. Attributes follow as (length, type, value).
        body = struct.pack("=BBBBBBBBI", family, 0, len(address) * 8, 0, table, 0, 0, action, 0)
        body += struct.pack("=HHI", 8, PRIORITY, priority)
        if address:
            body += struct.pack("=HH", 4 + len(address), SOURCE) + address
        self._sequence += 1
        self._socket.send(struct.pack("=IHHII", 16 + len(body), kind, flags, self._sequence, 0) + body)
        answer = self._socket.recv(8192)
        # The reply's 16-byte header is followed by 0 or a negated error number.
        (code,) = struct.unpack_from("=i", answer, 16)
        if code and -code != tolerated_errno:
            raise OSError(-code, os.strerror(-code))
