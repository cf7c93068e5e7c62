"""Patterns that describe frames, such as "UDP from this MAC address". Linux evaluates them as classic BPF, and we in Python.

A pattern is a tuple of field tests, all of which must hold. Fields are addressed as BPF does it: from the start of the Ethernet header,
from the start of the IP header, or as facts about the packet (linux/filter.h). So one program works on packet sockets, raw IP sockets
and tc. Ports are expected directly after an IP header without options.
"""

from __future__ import annotations

import socket
import struct
from collections.abc import Iterable, Sequence
from typing import NamedTuple

from .packet_sockets import IP4, IP6, pack_address

LINK, NETWORK, FACTS = -0x200000, -0x100000, -0x1000  # SKF_LL_OFF, SKF_NET_OFF, SKF_AD_OFF
ETHER_TYPE, PACKET_TYPE, INTERFACE, MARK, HARDWARE = (FACTS + offset for offset in (0, 4, 8, 20, 28))
TO_HOST, BROADCAST, MULTICAST, OUTGOING = 0, 1, 2, 4  # packet types
ARP, LLDP, LACP, ETHERNET, LOOPBACK = 0x0806, 0x88CC, 0x8809, 1, 772
PROTOCOLS = {1: "ICMP", 6: "TCP", 17: "UDP", 58: "ICMPv6", 89: "OSPF", 112: "VRRP", 132: "SCTP"}
WITH_PORTS = (6, 17, 132)
LOAD = {4: 0x20, 2: 0x28, 1: 0x30}  # size in bytes -> opcode
JUMP_IF_EQUAL, JUMP_IF_ABOVE, JUMP_IF_SET, RETURN = 0x15, 0x25, 0x45, 0x06
MAX_VALUES = 100  # of one test, since a jump can skip at most 255 steps


class Test(NamedTuple):
    """A test of one field. It holds if the comparison is true for one of the values, or with `negated` for none."""

    offset: int
    size: int
    values: tuple[int, ...]
    negated: bool = False
    comparison: int = JUMP_IF_EQUAL


Pattern = tuple[Test, ...]


class Frame(NamedTuple):
    """The headers of a frame that a socket has seen. `macs` is the destination and then the source, or empty if they are unknown."""

    ether_type: int
    packet_type: int
    interface: int
    macs: bytes
    packet: bytes

    def matches(self, pattern: Pattern) -> bool:
        """Return True if all tests hold. The mark is not known here, and counts as 0."""
        facts = {ETHER_TYPE: self.ether_type, PACKET_TYPE: self.packet_type, INTERFACE: self.interface, MARK: 0, HARDWARE: ETHERNET}
        for test in pattern:
            data, start = (self.packet, test.offset - NETWORK) if test.offset >= NETWORK else (self.macs, test.offset - LINK)
            if test.offset not in facts and len(data) < start + test.size:
                return False
            field = facts[test.offset] if test.offset in facts else int.from_bytes(data[start : start + test.size], "big")
            results = {JUMP_IF_EQUAL: field.__eq__, JUMP_IF_ABOVE: field.__gt__, JUMP_IF_SET: field.__and__}
            if any(map(results[test.comparison], test.values)) == test.negated:
                return False
        return True

    @property
    def addresses(self) -> tuple[str, str]:
        """The source and destination IP addresses, or empty strings."""
        family, start, size = (socket.AF_INET, 12, 4) if self.ether_type == IP4 else (socket.AF_INET6, 8, 16)
        if self.ether_type not in (IP4, IP6) or len(self.packet) < start + 2 * size:
            return "", ""
        source, destination = (socket.inet_ntop(family, self.packet[at : at + size]) for at in (start, start + size))
        return source, destination

    def describe(self) -> str:
        """Return a phrase such as "UDP from 10.0.0.1 port 4000 to 224.0.0.1 port 7000"."""
        ends = list(self.addresses)
        if not ends[0]:
            return f"Ethernet frames of type {self.ether_type:#06x}"
        protocol, start = (self.packet[9], 20) if self.ether_type == IP4 else (self.packet[6], 40)
        if protocol in WITH_PORTS and len(self.packet) >= start + 4:
            ends = [f"{address} port {port}" for address, port in zip(ends, struct.unpack_from(">HH", self.packet, start))]
        return f"{PROTOCOLS.get(protocol, f'IP protocol {protocol}')} from {ends[0]} to {ends[1]}"


def has(fact: int, *values: int) -> Pattern:
    """Match a fact about the packet, such as its INTERFACE."""
    return (Test(fact, 4, values),)


def lacks(fact: int, *values: int) -> Pattern:
    """Match packets for which the fact has none of these values."""
    return (Test(fact, 4, values, negated=True),) if values else ()


def _match_bytes(offset: int, data: bytes) -> Pattern:
    parts = [(offset + at, data[at : at + 4]) for at in range(0, len(data), 4)]
    return tuple(Test(at, len(part), (int.from_bytes(part, "big"),)) for at, part in parts)


def match_mac(mac: bytes, is_source: bool) -> Pattern:
    """Match a MAC address. The hardware type comes first, because a load from a missing header ends the whole program."""
    return has(HARDWARE, ETHERNET) + _match_bytes(LINK + 6 * is_source, mac)


def match_address(address: str, is_source: bool) -> Pattern:
    """Match an IP address."""
    raw = pack_address(address)
    ether_type, start = (IP4, 12) if len(raw) == 4 else (IP6, 8)
    return has(ETHER_TYPE, ether_type) + _match_bytes(NETWORK + start + (0 if is_source else len(raw)), raw)


def match_ports(is_ipv6: bool, protocol: int, ports: Sequence[int], is_source: bool) -> list[Pattern]:
    """Return patterns that together match these ports of a transport protocol."""
    ether_type, protocol_at, port_at = (IP6, 6, 40) if is_ipv6 else (IP4, 9, 20)
    head = (*has(ETHER_TYPE, ether_type), Test(NETWORK + protocol_at, 1, (protocol,)))
    chunks = [tuple(ports[at : at + MAX_VALUES]) for at in range(0, len(ports), MAX_VALUES)]
    return [(*head, Test(NETWORK + port_at + (0 if is_source else 2), 2, chunk)) for chunk in chunks]


TO_GROUP = (*has(HARDWARE, ETHERNET), Test(LINK, 1, (1,), comparison=JUMP_IF_SET))  # multicast or broadcast
# IPv6's counterpart of ARP: neighbour solicitations and advertisements. Unlike ARP, they may travel between the addresses of a link.
NEIGHBOUR_DISCOVERY: Pattern = (*has(ETHER_TYPE, IP6), Test(NETWORK + 6, 1, (58,)), Test(NETWORK + 40, 1, (135, 136)))
# What kernels and switches exchange by themselves: ARP, link management, IGMP, neighbour and router discovery, and MLD.
LINK_UPKEEP: tuple[Pattern, ...] = (
    has(ETHER_TYPE, ARP, LLDP, LACP),
    (*has(ETHER_TYPE, IP4), Test(NETWORK + 9, 1, (2,))),
    (*has(ETHER_TYPE, IP6), Test(NETWORK + 6, 1, (58,)), Test(NETWORK + 40, 1, (133, 134, 135, 136, 137))),
    (*has(ETHER_TYPE, IP6), Test(NETWORK + 6, 1, (0,)), Test(NETWORK + 40, 1, (58,))),
)
NFT_LINK_UPKEEP = """ip protocol igmp accept
    icmpv6 type { 130, 131, 132, 133, 134, 135, 136, 137, 143 } accept"""  # the same for nft, as far as it is IP


def compile_patterns(wanted: Iterable[Pattern], ignored: Iterable[Pattern], result: int) -> list[tuple[int, int, int, int]]:
    """Return the steps of a BPF program that gives `result` for a frame that matches a wanted pattern and no ignored one, else 0."""
    steps: list[tuple[int, int, int, int]] = []
    for pattern, value in dict.fromkeys([*((each, 0) for each in ignored), *((each, result) for each in wanted)]):
        # Build the block backwards, so that the distance to its end, where a failed test jumps, is known.
        block = [(RETURN, 0, 0, value)]
        for test in reversed(pattern):
            rest = len(block)
            for later, operand in enumerate(reversed(test.values)):  # `later` comparisons of this test follow
                if_true, if_last_is_false = (later + rest, 0) if test.negated else (later, rest)
                block.insert(0, (test.comparison, if_true, 0 if later else if_last_is_false, operand))
            block.insert(0, (LOAD[test.size], 0, 0, test.offset & 0xFFFFFFFF))
        steps += block if all(test.values for test in pattern) else []
    return [*steps, (RETURN, 0, 0, 0)]


def pack_program(steps: Iterable[tuple[int, int, int, int]]) -> bytes:
    """Encode a BPF program."""
    return b"".join(struct.pack("HBBI", *step) for step in steps)
