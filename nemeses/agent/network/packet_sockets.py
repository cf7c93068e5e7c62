"""Packet sockets on the interfaces that lead to nodes, and BPF filters for them.

Degraded links and connection resets both read the nodes' frames and inject others. This needs CAP_NET_RAW. A step of a classic BPF program
is (opcode, steps to skip if true, steps to skip if false, operand).
"""

from __future__ import annotations

import contextlib
import ctypes
import socket
import struct

SOL_PACKET, VNET_HDR, QDISC_BYPASS, IGNORE_OUTGOING = 263, 15, 20, 23
RCVBUF_FORCE, ATTACH_FILTER = 33, 26
ETH_P_ALL, IP4, IP6 = 0x0003, 0x0800, 0x86DD
BUFFER_BYTES = 16 << 20
SO_MARK, BYPASS_MARK = 36, 0x5B  # no run intercepts packets with this mark; other software does not use its bits for routing


def pack_address(address: str) -> bytes:
    """Return an IP address as raw bytes."""
    return socket.inet_pton(socket.AF_INET6 if ":" in address else socket.AF_INET, address)


def enlarge_receive_buffer(sock: socket.socket, size: int) -> None:
    """Set the buffer's size. Only the machine's root may exceed net.core.rmem_max, so in a user namespace it stops there."""
    try:
        sock.setsockopt(socket.SOL_SOCKET, RCVBUF_FORCE, size)
    except PermissionError:
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, size)


def packet_socket(listen: bool, outgoing: bool = False) -> socket.socket:
    """Open a packet socket for reading (`listen`) or writing. Its frames begin with a virtio-net header.

    With `outgoing`, it also reads the frames that leave through the interface.
    """
    sock = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, 0)
    sock.setsockopt(SOL_PACKET, VNET_HDR, 1)
    sock.setblocking(False)
    if listen:
        enlarge_receive_buffer(sock, BUFFER_BYTES)
        with contextlib.suppress(OSError):  # missing before Linux 4.20; our filters accept no outgoing frames anyway
            sock.setsockopt(SOL_PACKET, IGNORE_OUTGOING, not outgoing)
    else:
        sock.setsockopt(SOL_PACKET, QDISC_BYPASS, 1)  # skip the port's queues and filters, so that no frame is intercepted twice
        sock.setsockopt(socket.SOL_SOCKET, SO_MARK, BYPASS_MARK)  # for nft's egress hook, which is not skipped
    return sock


def bind_to(sock: socket.socket, index: int, protocol: int) -> None:
    """Bind to an interface by its index, which stays the same if it is renamed."""
    sock.bind((socket.if_indextoname(index), protocol))


def destination_filter(destinations: list[bytes]) -> bytes:
    """Return a classic BPF program that accepts frames to these addresses. IPv6 is matched by the last four bytes only."""
    ipv4_words, ipv6_words = ([word[-4:] for word in destinations if len(word) == size] for size in (4, 16))
    load_half, load, equal, ret = 0x28, 0x20, 0x15, 0x06
    # Load the EtherType (byte 12). For IPv4, load the destination (byte 30); otherwise skip to the IPv6 test.
    steps = [(load_half, 0, 0, 12), (equal, 0, len(ipv4_words) + 2, IP4), (load, 0, 0, 30)]
    steps += [
        # A match jumps to the last step, which accepts. It skips the remaining comparisons, a reject, the two steps that
        # begin the IPv6 part, its comparisons, and the last reject.
        (equal, len(ipv4_words) - 1 - i + 1 + 2 + len(ipv6_words) + 1, 0, int.from_bytes(word, "big"))
        for i, word in enumerate(ipv4_words)
    ]
    # Reject IPv4 without a match. For IPv6, load the last word of the destination (byte 50).
    steps += [(ret, 0, 0, 0), (equal, 0, len(ipv6_words) + 1, IP6), (load, 0, 0, 50)]
    steps += [(equal, len(ipv6_words) - 1 - i + 1, 0, int.from_bytes(word, "big")) for i, word in enumerate(ipv6_words)]
    # The value returned is the number of bytes to keep: none, or the whole frame.
    steps += [(ret, 0, 0, 0), (ret, 0, 0, 0xFFFFFFFF)]
    return b"".join(struct.pack("HBBI", *step) for step in steps)


def tcp_source_filter(sources: list[bytes]) -> bytes:
    """Return a classic BPF program that accepts TCP from these addresses. IPv6 is matched by the last four bytes only."""
    ipv4_words, ipv6_words = ([word[-4:] for word in sources if len(word) == size] for size in (4, 16))
    load_half, load_byte, load, equal, ret = 0x28, 0x30, 0x20, 0x15, 0x06
    # The layout is that of `destination_filter`, with a test for TCP (protocol 6) added. For IPv4, the protocol is at
    # byte 23 and the source at byte 26.
    steps = [
        (load_half, 0, 0, 12),
        (equal, 0, len(ipv4_words) + 4, IP4),
        (load_byte, 0, 0, 23),
        (equal, 0, len(ipv4_words) + 1, 6),
        (load, 0, 0, 26),
    ]
    steps += [
        (equal, len(ipv4_words) - 1 - i + 1 + 4 + len(ipv6_words) + 1, 0, int.from_bytes(word, "big")) for i, word in enumerate(ipv4_words)
    ]
    steps += [
        (ret, 0, 0, 0),
        (equal, 0, len(ipv6_words) + 3, IP6),
        (load_byte, 0, 0, 20),  # IPv6's next header
        (equal, 0, len(ipv6_words) + 1, 6),
        (load, 0, 0, 34),  # the last word of the IPv6 source
    ]
    steps += [(equal, len(ipv6_words) - 1 - i + 1, 0, int.from_bytes(word, "big")) for i, word in enumerate(ipv6_words)]
    steps += [(ret, 0, 0, 0), (ret, 0, 0, 0xFFFFFFFF)]
    return b"".join(struct.pack("HBBI", *step) for step in steps)


def attach_filter(sock: socket.socket, program: bytes) -> None:
    """Attach a BPF program, so that the socket receives only the frames that it accepts."""
    buffer = ctypes.create_string_buffer(program, len(program))
    # struct sock_fprog: the number of 8-byte steps, and a pointer to them.
    sock.setsockopt(socket.SOL_SOCKET, ATTACH_FILTER, struct.pack("HxxxxxxP", len(program) // 8, ctypes.addressof(buffer)))
