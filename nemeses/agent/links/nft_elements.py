"""Changes and reads the elements of nft sets through a raw netlink socket, without starting the nft program.

Starting nft takes 5 ms on an idle machine and 30 ms on a busy one, while Linux needs a fraction of a millisecond. The nft program still
creates the table, and is the fallback if netlink does not answer as expected.

The protocol is nfnetlink (linux/netfilter/nf_tables.h). A batch is one transaction. The key of an address pair is the two addresses
concatenated. In a set with counters, each element has its own. A deletion that names no element empties the set.
"""

from __future__ import annotations

import os
import socket
import struct
from collections.abc import Iterable

from ..busy import scale_timeout

AddressPair = tuple[str, str]
# Constants from linux/netlink.h and linux/netfilter/nf_tables.h, without their prefixes.
NETFILTER, BRIDGE = 12, 7
BEGIN, END, ERROR, DONE = 16, 17, 2, 3
NFTABLES = 10  # subsystem
NEW_ELEMENT, GET_ELEMENT, DELETE_ELEMENT = 12, 13, 14
REQUEST, ACK, DUMP, CREATE = 0x1, 0x4, 0x300, 0x400
NESTED = 0x8000
TABLE, SET, ELEMENTS = 1, 2, 3
KEY, TIMEOUT, EXPRESSION, EXPRESSIONS = 1, 4, 7, 11
TIMEOUT_S = 2.0
SETS = (("cut4", "seen4", socket.AF_INET, 4), ("cut6", "seen6", socket.AF_INET6, 16))  # (drop set, count set, family, address size)


def _encode_attribute(kind: int, data: bytes) -> bytes:
    """Encode a netlink attribute: its length, its type and the data, padded to a multiple of four bytes."""
    return struct.pack("=HH", 4 + len(data), kind) + data + bytes(-len(data) % 4)


def _message(kind: int, flags: int, sequence_number: int, family: int, resource: int, body: bytes = b"") -> bytes:
    """Encode an nfnetlink message: the 16-byte netlink header, a struct nfgenmsg (family, version, resource id), and the body."""
    data = struct.pack(">BBH", family, 0, resource) + body
    return struct.pack("=IHHII", 16 + len(data), kind, flags, sequence_number, 0) + data


def _parse_attributes(data: bytes) -> dict[int, bytes]:
    """Parse netlink attributes into a dict by type. The two flag bits of the type are dropped."""
    attributes = {}
    while len(data) >= 4:
        length, kind = struct.unpack_from("=HH", data)
        attributes[kind & 0x3FFF] = data[4:length]
        data = data[(max(length, 4) + 3) & ~3 :]
    return attributes


def _payloads(data: bytes) -> Iterable[bytes]:
    """Yield the payload of each attribute in a list."""
    while len(data) >= 4:
        (length,) = struct.unpack_from("=H", data)
        yield data[4:length]
        data = data[(max(length, 4) + 3) & ~3 :]


def _set_attributes(table: str, name: str) -> bytes:
    return _encode_attribute(TABLE, table.encode() + b"\0") + _encode_attribute(SET, name.encode() + b"\0")


def _socket() -> socket.socket:
    sock = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, NETFILTER)
    sock.settimeout(scale_timeout(TIMEOUT_S))
    return sock


def _messages(netlink: socket.socket) -> Iterable[tuple[int, bytes]]:
    """Yield (type, body) for each message from Linux, forever."""
    while True:
        data = netlink.recv(1 << 18)
        while len(data) >= 16:
            length, kind = struct.unpack_from("=IH", data)
            yield kind, data[16:length]
            data = data[(length + 3) & ~3 :]


def add_elements(table: str, pairs: Iterable[AddressPair], lease_s: float, flush: bool) -> None:
    """Add pairs to the table's sets in one transaction, after emptying them if `flush` is true. Raise OSError on failure."""
    wanted = list(pairs)
    # The batch is BEGIN, then for each address family the deletions and the additions, then END. A message's type is the
    # subsystem in the high byte and the command in the low one.
    batch = [_message(BEGIN, REQUEST, 0, 0, NFTABLES)]
    for *names, family, _ in SETS:
        for name in names if flush else ():
            batch.append(_message(NFTABLES << 8 | DELETE_ELEMENT, REQUEST | ACK, len(batch), BRIDGE, 0, _set_attributes(table, name)))
        family_pairs = [pair for pair in wanted if (":" in pair[0]) == (family == socket.AF_INET6)]
        # Each element (NFTA_LIST_ELEM, 1) has a key (holding NFTA_DATA_VALUE, 1) and a timeout in milliseconds. The drop
        # set and the count set get the same elements.
        elements = b""
        for pair in sorted(family_pairs):
            key = b"".join(socket.inet_pton(family, address) for address in pair)
            body = _encode_attribute(KEY | NESTED, _encode_attribute(1, key)) + _encode_attribute(
                TIMEOUT, struct.pack(">Q", int(lease_s * 1000))
            )
            elements += _encode_attribute(1 | NESTED, body)
        for name in names if elements else ():
            body = _set_attributes(table, name) + _encode_attribute(ELEMENTS | NESTED, elements)
            batch.append(_message(NFTABLES << 8 | NEW_ELEMENT, REQUEST | ACK | CREATE, len(batch), BRIDGE, 0, body))
    # Every message but BEGIN has asked for an acknowledgement.
    pending_acks = len(batch) - 1
    if not pending_acks:
        return
    batch.append(_message(END, REQUEST, len(batch), 0, NFTABLES))
    with _socket() as netlink:
        netlink.send(b"".join(batch))
        for kind, body in _messages(netlink):
            if kind == ERROR:  # with code 0, this is an acknowledgement
                (code,) = struct.unpack_from("=i", body)
                if code:
                    raise OSError(-code, f"nf_tables: {os.strerror(-code)}")
                pending_acks -= 1
                if not pending_acks:
                    return


def read_counts(table: str) -> dict[AddressPair, int]:
    """Return the packet count of each pair in the table's sets. Raise OSError on failure."""
    counts: dict[AddressPair, int] = {}
    with _socket() as netlink:
        for sequence_number, (_, name, family, size) in enumerate(SETS, 1):
            netlink.send(_message(NFTABLES << 8 | GET_ELEMENT, REQUEST | DUMP, sequence_number, BRIDGE, 0, _set_attributes(table, name)))
            for kind, body in _messages(netlink):
                if kind == DONE:
                    break
                if kind == ERROR:
                    code = -struct.unpack_from("=i", body)[0]
                    raise OSError(code, f"nf_tables: {os.strerror(code)}")
                # The attributes begin after the 4-byte nfgenmsg.
                for element in _payloads(_parse_attributes(body[4:]).get(ELEMENTS, b"")):
                    attributes = _parse_attributes(element)
                    key = _parse_attributes(attributes[KEY])[1]
                    source, destination = (socket.inet_ntop(family, key[i : i + size]) for i in (0, size))
                    counts[source, destination] = _packet_count(attributes)
    return counts


def _packet_count(element: dict[int, bytes]) -> int:
    """Return the packets counted for a set element, given its attributes, or 0 if it has no counter."""
    # Linux sends either one expression or a list. Each has a name (1) and data (2), and a counter's data has the bytes
    # (1) and the packets (2).
    expressions = [element[EXPRESSION]] if EXPRESSION in element else list(_payloads(element.get(EXPRESSIONS, b"")))
    for expression in expressions:
        attributes = _parse_attributes(expression)
        if attributes.get(1, b"").rstrip(b"\0") == b"counter":
            return int.from_bytes(_parse_attributes(attributes[2]).get(2, b""), "big")
    return 0
