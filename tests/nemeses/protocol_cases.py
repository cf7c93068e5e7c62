"""Conversations for the tests of the protocol parsers: the recordings, and built ones."""

import gzip
import struct
import tomllib
from pathlib import Path

from hpack import Encoder
from pamqp import commands, frame, header

from tests.nemeses.recording_relay import CLIENT, SERVER, replay, unpack

RECORDINGS = {path.stem: tomllib.loads(path.read_text()) for path in sorted((Path(__file__).parent / "protocol_recordings").glob("*.toml"))}
UNKNOWN = "exchange (unknown protocol) [effect opaque]"


def talk(*turns):
    """Return chunks in which client and server take turns; None skips a turn."""
    return [((CLIENT, SERVER)[index % 2], data) for index, data in enumerate(turns) if data is not None]


def request(line, headers=b"", body=b""):
    return line + b" HTTP/1.1\r\nHost: api\r\n" + headers + b"\r\n" + body


def answer(status, body=b"", headers=b""):
    return b"HTTP/1.1 %d Words\r\n%bContent-Length: %d\r\n\r\n%b" % (status, headers, len(body), body)


def postgres(kind, body=b""):
    return kind + struct.pack("!i", len(body) + 4) + body


def amqp(*frames):
    return b"".join(frame.marshal(each, 1) for each in frames)


def http2(kind, stream=0, body=b"", flags=0):
    return len(body).to_bytes(3) + struct.pack("!BBI", kind, flags, stream) + body


def kafka(key, version):
    body = struct.pack("!hhih", key, version, 1, 3) + b"app" + bytes(4)
    return len(body).to_bytes(4) + body


def start_call(stream, end=0):
    return http2(HEADERS, stream, b"\x83\x84\x86", 4) + http2(DATA, stream, b"order 17", end)


def start_grpc(stream, method, content_type="application/grpc"):
    headers = Encoder().encode({":method": "POST", ":path": f"/shop.Orders/{method}", "content-type": content_type})
    return http2(HEADERS, stream, headers, 4) + http2(DATA, stream, bytes(5), 1)


def start_answer(stream):
    return http2(HEADERS, stream, b"\x88", 4)


def end_call(stream):
    return http2(DATA, stream, b"paid") + http2(HEADERS, stream, b"", 5)


DATA, HEADERS, RST_STREAM, SETTINGS, PING, GOAWAY, WINDOW_UPDATE = 0, 1, 3, 4, 6, 7, 8
PREFACE, ENVELOPE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n", b"MAIL FROM:<a@b>\r\nRCPT TO:<c@d>\r\n"
CONTROL = http2(WINDOW_UPDATE, body=bytes(4)) + http2(PING, body=bytes(8))
STARTUP, READY = postgres(b"", b"\0\3\0\0user\0ann\0\0"), postgres(b"Z", b"I")
EXECUTE = postgres(b"B", bytes(8)) + postgres(b"E", bytes(5))
CHUNKED, EXPECT = b"Transfer-Encoding: chunked\r\n", b"Expect: 100-continue\r\nContent-Length: 2\r\n"
PUBLISH = amqp(commands.Basic.Publish(routing_key="orders"), header.ContentHeader(body_size=0))
BUILT = {
    "http keep-alive and pipelining": (
        talk(
            request(b"POST /v1/products/17/orders?key=secret", CHUNKED, b"2\r\n{}\r\n0\r\n\r\n") + b"\r\n" + request(b"HEAD /a"),
            b"HTTP/1.1 201 Created\r\n" + CHUNKED + b"\r\n3\r\n[1]\r\n0\r\n\r\n" + answer(200, b"abc")[:-3],
            request(b"DELETE http://ann:secret@api/orders/9") + request(b"GET /orders") + request(b"GET /missing") + request(b"GET /"),
            answer(204)
            + answer(200, gzip.compress(b"[]"), b"Content-Encoding: gzip\r\n")
            + answer(404, b"no")
            + b"HTTP/1.0 200 OK\r\n\r\nab",
            None,
            b"",
        ),
        [
            "POST /v1/products/*/orders [effect] -> 201 Created (data)",
            "HEAD /a -> 200 OK",
            "DELETE /orders/* [effect repeatable] -> 204 No Content",
            "GET /orders -> 200 OK",
            "GET /missing -> 404 Not Found",
            "GET / -> 200 OK (data)",
        ],
    ),
    "http 100-continue": (
        talk(request(b"PUT /a", EXPECT), b"HTTP/1.1 100 Continue\r\n\r\n", b"{}", answer(200)),
        ["PUT /a [effect] -> 200 OK"],
    ),
    "http answer before the body": (
        talk(request(b"POST /a", b"Content-Length: 2\r\n"), answer(401), b"{}" + request(b"GET /b"), answer(200)),
        ["POST /a [effect]", "GET /b -> 200 OK"],
    ),
    "http upgrade": (
        talk(request(b"GET /ws", b"Upgrade: websocket\r\n"), b"HTTP/1.1 101 OK\r\nUpgrade: websocket\r\n\r\n", b"\x81\x00", b"\x81\x00"),
        ["GET /ws -> 101 Switching Protocols", f"{UNKNOWN} -> answered"],
    ),
    "http connect": (
        talk(request(b"CONNECT api:443"), b"HTTP/1.1 200 OK\r\n\r\n", request(b"GET /"), answer(200)),
        ["CONNECT -> 200 OK", f"{UNKNOWN} -> answered"],
    ),
    "http/2": (
        talk(
            *(PREFACE + http2(SETTINGS), http2(SETTINGS) + http2(SETTINGS, flags=1), http2(SETTINGS, flags=1) + start_call(1)),
            *(CONTROL + start_answer(1), CONTROL + http2(DATA, 1, flags=1) + start_call(3, 1) + start_call(5, 1)),
            *(http2(RST_STREAM, 5, bytes(4)) + CONTROL + end_call(1), CONTROL, start_answer(3) + http2(DATA, 3, b"part")),
        ),
        ["POST / [effect] -> 200 OK (data)", "POST / [effect] -> unanswered", "POST / [effect] -> reset"],
    ),
    "http/2 answer before the body": (
        talk(PREFACE + start_call(1), start_answer(1) + end_call(1), http2(DATA, 1, flags=1)),
        ["POST / [effect]"],
    ),
    "http/2 cancelled and refused calls": (
        talk(
            PREFACE + b"".join(start_call(stream, 1) for stream in (1, 3, 5, 7)) + http2(RST_STREAM, 1, bytes(4)),
            http2(RST_STREAM, 3, (7).to_bytes(4)) + http2(GOAWAY, body=(5).to_bytes(4) + bytes(4)),
        ),
        ["POST / [effect]", *(f"POST / [effect] -> {outcome}" for outcome in ("error refused", "unanswered", "error refused"))],
    ),
    "http/2 headers that cannot be read": (
        talk(PREFACE + http2(HEADERS, 1, b"\xff\x7f", 5), CONTROL, b"more"),
        [f"{UNKNOWN} -> answered", f"{UNKNOWN} -> unanswered"],
    ),
    "http/2 whose server speaks first": (
        talk(None, http2(SETTINGS, body=bytes(6)), PREFACE + start_call(1, 1), CONTROL, CONTROL, start_answer(1) + end_call(1)),
        ["POST / [effect] -> 200 OK (data)"],
    ),
    "grpc that names its encoding": (
        talk(
            PREFACE + start_grpc(1, "Pay", "application/grpc+proto"),
            http2(HEADERS, 1, Encoder().encode({":status": "200", "grpc-status": "0"}), 5),
        ),
        ["gRPC /shop.Orders/Pay [effect] -> OK"],
    ),
    "grpc behind a proxy that fails": (
        talk(PREFACE + start_grpc(1, "Pay"), http2(HEADERS, 1, Encoder().encode({":status": "502"}), 4) + http2(DATA, 1, b"<html>", 1)),
        ["gRPC /shop.Orders/Pay [effect] -> 502 Bad Gateway"],
    ),
    "smtp pipelining and chunks": (
        talk(
            *(None, b"220-mail\r\n220 ready\r\n", b"EHLO a\r\n", b"250-mail\r\n250 CHUNKING\r\n", b"STARTTLS\r\n", b"454 no\r\n"),
            *(ENVELOPE + b"BDAT 5\r\n\r\n.\r\nBDAT 4 LAST\r\n4242" + ENVELOPE + b"DATA\r\n", b"250 a\r\n" * 6 + b"354 go\r\n"),
            *(b"\r\n..\r\n.\r\nQUIT\r\n", b"451 later\r\n221 bye\r\n"),
        ),
        ["send mail [effect] -> accepted", "send mail [effect] -> error 451"],
    ),
    "kafka requests without a schema": (
        talk(kafka(18, 3) + kafka(78, 1), b"\0\0\0\4\0\0\0\1", kafka(0, 31)),
        ["Kafka request 78 [effect opaque] -> answered", "Kafka request 0 [effect opaque] -> unanswered"],
    ),
    "a server that speaks first": (talk(None, b"220 FTP\r\n", b"USER a\r\n", b"331\r\n"), [f"{UNKNOWN} -> answered"]),
    "redis inline, attributes and pushes": (
        talk(b"PING\r\nGET a:1\r\nincr b\n", b"+PONG\r\n>2\r\n$10\r\ninvalidate\r\n*0\r\n|1\r\n+ttl\r\n:3\r\n_\r\n:5\r\n"),
        ["GET a:* -> nil", "INCR b [effect] -> 5"],
    ),
    "redis refused subscription, discarded and aborted transactions": (
        talk(
            b"SUBSCRIBE a b\r\nMULTI\r\nDEL a\r\nDISCARD\r\nMULTI\r\nDEL b\r\nEXEC\r\n",
            b"-NOPERM a\r\n+OK\r\n+QUEUED\r\n+OK\r\n+OK\r\n+QUEUED\r\n*-1\r\n",
        ),
        ["EXEC (DEL b) [effect] -> nil"],
    ),
    "redis reply that cannot be read": (
        talk(b"GET a\r\n", b"END\r\n", b"GET a\r\n", b"END\r\n"),
        ["GET a [opaque] -> unanswered", f"{UNKNOWN} -> answered"],
    ),
    "postgres refused encryption, and an extended copy": (
        talk(
            *(postgres(b"", b"\x04\xd2\x16\x30"), b"N", postgres(b"", b"\x04\xd2\x16\x2f"), b"N", STARTUP, READY),
            *(postgres(b"P", b"\0COPY jobs FROM STDIN\0\0\0") + EXECUTE + postgres(b"S"), postgres(b"G", bytes(3))),
            *(postgres(b"d", b"1\n") + postgres(b"c") + postgres(b"S"), postgres(b"C", b"COPY 1\0") + READY),
            *(postgres(b"Q", b"DELETE FROM jobs\0"), postgres(b"C", b"DELETE 2\0") + READY),
        ),
        ["COPY jobs [effect] -> 1 row", "DELETE jobs [effect] -> 2 rows"],
    ),
    "amqp confirms out of order": (
        talk(
            b"AMQP\0\0\x09\x01" + amqp(commands.Channel.Open(), commands.Confirm.Select()) + PUBLISH * 4,
            amqp(commands.Basic.Nack(2), commands.Basic.Ack(3, multiple=True)),
        ),
        [f"basic.publish orders [effect] -> {outcome}" for outcome in ("confirmed", "rejected", "confirmed", "unanswered")],
    ),
}
CASES = {name: ([chunks], expected) for name, (chunks, expected) in BUILT.items()} | {
    name: ([unpack(line) for line in recording["connections"]], recording["exchanges"]) for name, recording in RECORDINGS.items()
}


def replay_all(connections):
    return [exchange for chunks in connections for exchange in replay(chunks)]
