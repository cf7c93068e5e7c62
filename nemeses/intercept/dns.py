"""Reads DNS answers, so that hosts can be allowed by name and blocked connections can be listed by name."""

from __future__ import annotations

import socket
import struct

FAMILY_BY_TYPE = {1: socket.AF_INET, 28: socket.AF_INET6}  # A and AAAA
HEADER_SIZE, POINTER = 12, 0xC0
IS_ANSWER, ERROR_CODE = 0x8000, 0x000F  # in the flags


def parse_answer(packet: bytes) -> tuple[str, list[str]]:
    """Return the name that was asked for and its addresses, given an IPv4 packet with UDP. Return ("", []) if it is no DNS answer."""
    try:
        message, _, answers = _read_header(packet)
        labels, offset = _read_name(message, HEADER_SIZE)
        offset += 4  # the question's type and class
        addresses = []
        for _ in range(answers):
            _, offset = _read_name(message, offset)
            kind, _, _, size = struct.unpack_from("!HHIH", message, offset)
            offset += 10 + size
            if kind in FAMILY_BY_TYPE:
                addresses.append(socket.inet_ntop(FAMILY_BY_TYPE[kind], message[offset - size : offset]))
    except (IndexError, ValueError, struct.error):
        return "", []
    return ".".join(labels).lower(), addresses


def parse_failure(packet: bytes) -> str:
    """Return the name whose address was asked for, if the packet has an answer with an error such as NXDOMAIN; otherwise ""."""
    try:
        message, flags, _ = _read_header(packet)
        labels, offset = _read_name(message, HEADER_SIZE)
        [kind] = struct.unpack_from("!H", message, offset)
    except (IndexError, ValueError, struct.error):
        return ""
    return ".".join(labels).lower() if flags & ERROR_CODE and kind in FAMILY_BY_TYPE else ""


def _read_header(packet: bytes) -> tuple[bytes, int, int]:
    """Return a packet's DNS message, its flags and its number of records. Raise ValueError unless it answers one question."""
    udp = packet[(packet[0] & 0x0F) * 4 :]
    message = udp[8:]
    flags, questions, answers = struct.unpack_from("!HHH", message, 2)
    if udp[:2] != b"\0\x35" or not flags & IS_ANSWER or questions != 1:
        raise ValueError("no DNS answer")
    return message, flags, answers


def _read_name(message: bytes, offset: int) -> tuple[list[str], int]:
    """Return a name's labels up to its end or its first pointer, and the offset after it."""
    labels: list[str] = []
    while size := message[offset]:
        if size >= POINTER:
            return labels, offset + 2
        labels.append(message[offset + 1 : offset + 1 + size].decode("ascii", "replace"))
        offset += 1 + size
    return labels, offset + 1
