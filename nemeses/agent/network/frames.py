"""Turns what a packet socket reads into real network frames, by segmenting it and computing its checksums.

Linux leaves both jobs to the network device, so a packet socket may read 64 KiB at once without a checksum. But a lost or corrupted packet
must be a single packet of the network. And a checksum computed after corruption would match the corrupted data and hide the error.

What remains to be done is described by the header that PACKET_VNET_HDR puts before each frame (linux/virtio_net.h, native byte order).
"""

from __future__ import annotations

import struct

VNET_HEADER_SIZE = 10  # size of that header
EMPTY_HEADER = bytes(VNET_HEADER_SIZE)  # a header that requests neither a checksum nor segmentation
NEEDS_CHECKSUM = 1
TCP4, TCP6, UDP = 1, 4, 5
ETHERNET_HEADER_SIZE = 14
FIN_PSH, CWR = 0x09, 0x80


def ones_complement_sum(data: bytes) -> int:
    """Return the one's complement sum of the 16-bit words (RFC 1071). It is computed as a remainder, since 2^16 = 1 mod (2^16 - 1)."""
    return int.from_bytes(data + b"\0" if len(data) & 1 else data, "big") % 0xFFFF


def checksum(data: bytes) -> int:
    """Return the Internet checksum of the data."""
    return 0xFFFF - (ones_complement_sum(data) or 0xFFFF)


def to_wire_frames(data: bytes) -> list[bytes]:
    """Split a packet socket's (header, frame) into network frames with checksums. Unknown segmentation types are returned unchanged."""
    # The fields are flags, gso_type, hdr_len, gso_size, csum_start and csum_offset. The top bit of the type is an ECN flag.
    flags, segmentation, _, segment_size, transport_start, checksum_offset = struct.unpack_from("=BBHHHH", data)
    frame, segmentation = data[VNET_HEADER_SIZE:], segmentation & 0x7F
    if segmentation in (TCP4, TCP6, UDP) and flags & NEEDS_CHECKSUM and segment_size:
        return [EMPTY_HEADER + part for part in _segments(frame, segmentation, segment_size, transport_start)]
    if segmentation:
        return [data]
    # One frame that only lacks its checksum. Linux has put the sum of the pseudo-header into the checksum field, so
    # summing the transport part covers everything.
    if flags & NEEDS_CHECKSUM:
        checksum_position = transport_start + checksum_offset
        value = checksum(frame[transport_start:]) or 0xFFFF  # for UDP 0 would mean "none"; for TCP both are the same number
        frame = frame[:checksum_position] + value.to_bytes(2, "big") + frame[checksum_position + 2 :]
    return [EMPTY_HEADER + frame]


def _segments(frame: bytes, segmentation: int, segment_size: int, transport_start: int) -> list[bytes]:
    """Split an oversized TCP or UDP frame into frames with at most `segment_size` bytes of payload, each with its own headers.

    `transport_start` is the offset of the TCP or UDP header.
    """
    # A TCP header gives its length in words, in the high four bits of byte 12.
    header_length = 8 if segmentation == UDP else (frame[transport_start + 12] >> 4) * 4
    network, transport, payload = (
        frame[:transport_start],
        frame[transport_start : transport_start + header_length],
        frame[transport_start + header_length :],
    )
    parts = []
    for index, payload_offset in enumerate(range(0, len(payload), segment_size)):
        piece = payload[payload_offset : payload_offset + segment_size]
        header = bytearray(transport)
        if segmentation == UDP:
            # Set the datagram's length, and zero its checksum.
            header[4:6] = (8 + len(piece)).to_bytes(2, "big")
            header[6:8] = b"\0\0"
        else:
            # Advance the sequence number. FIN and PSH belong on the last segment only, and CWR on the first. Zero the checksum.
            header[4:8] = ((int.from_bytes(header[4:8], "big") + payload_offset) & 0xFFFFFFFF).to_bytes(4, "big")
            if payload_offset + segment_size < len(payload):
                header[13] &= ~FIN_PSH & 0xFF
            if payload_offset:
                header[13] &= ~CWR & 0xFF
            header[16:18] = b"\0\0"
        headers = _network_headers(network, index, header_length + len(piece))
        checksum_offset = 6 if segmentation == UDP else 16
        value = (
            checksum(_pseudo_header(headers, header_length + len(piece), 17 if segmentation == UDP else 6) + bytes(header) + piece)
            or 0xFFFF
        )
        header[checksum_offset : checksum_offset + 2] = value.to_bytes(2, "big")
        parts.append(headers + bytes(header) + piece)
    return parts


def _network_headers(network: bytes, index: int, length: int) -> bytes:
    """Return the Ethernet and IP headers for the segment with this index, whose TCP or UDP part has `length` bytes."""
    headers = bytearray(network)
    # Offsets count from the start of the frame. IPv6 needs only its payload length.
    if headers[ETHERNET_HEADER_SIZE] >> 4 == 6:
        headers[18:20] = (len(headers) - ETHERNET_HEADER_SIZE - 40 + length).to_bytes(2, "big")
        return bytes(headers)
    # IPv4 needs its total length, a new identification for each segment, and the header checksum.
    headers[16:18] = (len(headers) - ETHERNET_HEADER_SIZE + length).to_bytes(2, "big")
    headers[18:20] = ((int.from_bytes(headers[18:20], "big") + index) & 0xFFFF).to_bytes(2, "big")
    headers[24:26] = b"\0\0"
    headers[24:26] = checksum(bytes(headers[ETHERNET_HEADER_SIZE:])).to_bytes(2, "big")
    return bytes(headers)


def _pseudo_header(network: bytes, length: int, protocol: int) -> bytes:
    """Return the pseudo-header for a TCP or UDP checksum: addresses, protocol and length."""
    if network[ETHERNET_HEADER_SIZE] >> 4 == 6:
        return network[22:54] + length.to_bytes(4, "big") + protocol.to_bytes(4, "big")
    return network[26:34] + bytes((0, protocol)) + length.to_bytes(2, "big")


def frame_addresses(frame: bytes) -> tuple[bytes, bytes]:
    """Return a frame's source and destination IP addresses as raw bytes, or empty bytes if it is not IP."""
    ether_type = frame[12:14]
    if ether_type == b"\x08\x00":
        return frame[26:30], frame[30:34]
    if ether_type == b"\x86\xdd":
        return frame[22:38], frame[38:54]
    return b"", b""
