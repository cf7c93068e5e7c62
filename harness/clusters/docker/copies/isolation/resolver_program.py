"""A name server that knows no name. It runs alone in a container, so it needs only the standard library. See `resolver.py`."""

from __future__ import annotations

import contextlib
import socket

PORT, HEADER_SIZE, MAX_QUERY_SIZE = 53, 12, 4096
TYPE_AND_CLASS_SIZE = 4
# What follows the id (RFC 1035, 4.1.1): a response with NXDOMAIN, one question, and no records. It is authoritative, since older
# Engines turn any other NXDOMAIN into SERVFAIL.
NO_SUCH_NAME = bytes.fromhex("8583 0001 0000 0000 0000")


def answer_query(query: bytes) -> bytes:
    """Return the response that the name does not exist. Raise ValueError if the query has no name."""
    question_end = query.index(0, HEADER_SIZE) + 1 + TYPE_AND_CLASS_SIZE
    return query[:2] + NO_SUCH_NAME + query[HEADER_SIZE:question_end]


def serve() -> None:
    """Answer queries over UDP, for ever."""
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as server:
        server.bind(("", PORT))
        while True:
            with contextlib.suppress(OSError, ValueError):
                query, client = server.recvfrom(MAX_QUERY_SIZE)
                server.sendto(answer_query(query), client)


if __name__ == "__main__":
    serve()
