"""The protocol parsers, on recordings of real clients and on built bytes: whole, byte by byte, in random pieces, and damaged."""

import random
import ssl
import struct
import tracemalloc

import pytest
from pamqp import commands

from splitbrain.nemeses.intercept.protocols import PARSERS, KafkaParser, MongodbParser, create_parser, detect_parser
from splitbrain.nemeses.intercept.protocols.exchange import MAX_TEXT
from splitbrain.nemeses.intercept.protocols.http2_frames import StreamHold
from splitbrain.nemeses.intercept.protocols.opaque import OpaqueParser
from testkit import servers
from tests.nemeses.conversations import CONVERSATIONS, RESETS
from tests.nemeses.protocol_cases import (
    CASES,
    CONTROL,
    DATA,
    EXECUTE,
    EXPECT,
    HEADERS,
    PREFACE,
    PUBLISH,
    READY,
    RECORDINGS,
    RST_STREAM,
    STARTUP,
    amqp,
    answer,
    http2,
    kafka,
    postgres,
    replay_all,
    request,
    start_call,
    start_grpc,
    talk,
)
from tests.nemeses.recording_relay import CLIENT, SERVER, describe, record, replay, split, unpack


@pytest.mark.parametrize("case", CASES)
def test_each_conversation_gives_its_exchanges(case):
    connections, expected = CASES[case]
    assert [describe(exchange) for exchange in replay_all(connections)] == expected


@pytest.mark.slow
@pytest.mark.parametrize("case", CASES)
def test_any_split_gives_the_same_exchanges(case):
    (connections, expected), rng = CASES[case], random.Random(1)
    whole = replay_all(connections)
    assert [describe(exchange) for exchange in whole] == expected
    for choose_size in (lambda: 1, lambda: rng.randint(1, 9), lambda: rng.randint(1, 300)):
        pieces = replay_all(split(chunks, choose_size) for chunks in connections)
        assert [describe(exchange) for exchange in pieces] == expected
        assert [(each.text, each.answer_text) for each in pieces if not each.opaque] == [
            (each.text, each.answer_text) for each in whole if not each.opaque
        ]


@pytest.mark.parametrize(
    ("case", "index", "sent", "received"),
    [
        ("postgres_asyncpg", 0, "12345", "12345 100"),
        ("postgres_asyncpg", 3, "8f14e45f-ceea-467f-a0e6-7a1b2c3d4e5f", ""),
        ("postgres_autocommit", 8, "", "4242 new"),
        ("postgres_autocommit", 12, "31337 70000", ""),
        ("postgres_autocommit", 17, "5151", ""),
        ("mariadb_connector_python", 1, "12345", "12345"),
        ("mariadb_libmariadb", 1, "", "12345"),
        ("mariadb_libmariadb", 3, "4242", "777"),
        ("mariadb_libmariadb", 4, "4242 5151", ""),
        ("redis_commands", 5, "job:8f14e45f-ceea-467f-a0e6-7a1b2c3d4e5f state new", ""),
        ("rabbitmq_pika", 0, "5151 4242", ""),
        ("rabbitmq_pika", 3, "4242", ""),
        ("smtp_smtplib", 0, "<p>Invoice 31337</p>\n Bestätigung 5151", ""),
        ("smtp pipelining and chunks", 0, "<c@d> .\r\n4242", ""),
        ("grpc_grpcio", 2, "4242 5151", "4242 5151"),
        ("http2_nghttp", 0, "product=5151", "777"),
        ("mongodb_pymongo", 8, "31337", ""),
        ("mongodb_compressed", 0, "5198 51995000 5001", ""),
        ("mongodb_compressed", 3, "", "4242"),
        ("kafka_librdkafka", 1, "5151", ""),
        ("kafka_python", 2, "", "5151 4242"),
        ("http keep-alive and pipelining", 0, "/products/17/orders", "[1]"),
    ],
)
def test_values_are_decoded(case, index, sent, received):
    exchange = replay_all(CASES[case][0])[index]
    assert sent in exchange.text and received in exchange.answer_text


FOREIGN = {  # how connections of other protocols begin
    "Thrift's framed call": (b"\0\0\0\x11\x80\1\0\1\0\0\0\4ping\0\0\0\0\0", True),
    "Memcached's get": (b"get price:17\r\n", True),
    "Memcached's set": (b"set price:17 0 60 2\r\n10\r\n", True),
    "Cassandra's OPTIONS": (b"\4\0\0\0\5\0\0\0\0", True),
    "ZooKeeper's ConnectRequest": (struct.pack("!iiqiqi", 45, 0, 0, 30000, 0, 16) + bytes(17), True),
    "MQTT's CONNECT": (b"\x10\x0c\0\4MQTT\4\2\0\x3c\0\0", True),
    "AMQP 1.0": (b"AMQP\0\1\0\0", True),
    "STOMP": (b"CONNECT\naccept-version:1.2\n\n\0", True),
    "NATS' INFO": (b'INFO {"server_id":"a"}\r\n', False),
    "a server's frame of type 10": (b"\0\0\0\0\x0a\0\0\0\0", False),
}


@pytest.mark.parametrize("name", FOREIGN)
def test_no_prefix_of_another_protocol_is_taken_for_a_known_one(name):
    data, from_client = FOREIGN[name]
    assert detect_parser(data, from_client) is OpaqueParser
    assert {detect_parser(data[:size], from_client) for size in range(1, len(data))} <= {None, OpaqueParser}


@pytest.mark.parametrize(
    ("data", "parser"),
    [
        *((kafka(3, version), KafkaParser) for version in (0, 1, 2, 12)),  # Metadata begins like PostgreSQL's StartupMessage
        (struct.pack("<4i", 790, 256, 0, 2013).ljust(790, b"\0"), MongodbParser),  # this size begins like TLS
    ],
    ids=range(5),
)
def test_similar_beginnings_are_told_apart(data, parser):
    assert {detect_parser(data[:size], True) for size in range(1, 22)} == {None, parser}


def test_every_parser_is_chosen_for_some_conversation():
    firsts = [chunks[0] for connections, _ in CASES.values() for chunks in connections if chunks]
    with pytest.raises(ssl.SSLWantReadError):
        ssl.create_default_context().wrap_bio(ssl.MemoryBIO(), hello := ssl.MemoryBIO(), server_hostname="db").do_handshake()
    firsts.append((CLIENT, hello.read()))
    assert {detect_parser(data, side == CLIENT) for side, data in firsts} >= set(PARSERS)


@pytest.mark.parametrize(
    ("turns", "meanings"),
    [
        ((request(b"GET /a") + request(b"PATCH /a"),), "read write"),
        (
            (STARTUP, READY, postgres(b"Q", b"BEGIN; SELECT * FROM a; SELECT pay(1); UPDATE a SET b = 1; COMMIT\0")),
            "read write write commit",
        ),
        (
            (b"GET a\r\nINCR a\r\nSET a 1\r\nDEL a\r\nLPUSH a 1\r\nXACK a b 1\r\nZADD a 1 b\r\n",),
            "read write set invalidate publish acknowledge other",
        ),
        ((b"MULTI\r\nHSET a b 1\r\nEXPIRE a 9\r\nEXEC\r\n",), "invalidate,set"),
        (
            (b"AMQP\0\0\x09\x01" + amqp(commands.Channel.Open()) + PUBLISH + amqp(commands.Basic.Ack(1), commands.Basic.Nack(2)),),
            "publish acknowledge other",
        ),
        (
            (b"AMQP\0\0\x09\x01" + amqp(commands.Channel.Open(), commands.Tx.Select()) + PUBLISH + amqp(commands.Tx.Commit()),),
            "publish publish",
        ),
        ((PREFACE + start_call(1, 1) + start_grpc(3, "GetOrder") + start_grpc(5, "Getaway"),), "write read write"),
        ((None, b"220 a\r\n", b"HELO a\r\nBDAT 0 LAST\r\n"), "write"),
        ((b"get a\r\n",), "other"),
    ],
    ids=["http", "sql", "redis", "redis batch", "amqp", "amqp transaction", "http/2", "smtp", "unknown"],
)
def test_meanings(turns, meanings):
    assert [",".join(each.meanings) for each in replay(talk(*turns))] == meanings.split()


@pytest.mark.parametrize(
    ("case", "meanings"),
    [
        ("kafka_librdkafka", {"Produce orders": "publish", "Fetch orders": "other", "OffsetCommit orders": "acknowledge"}),
        ("mongodb_pymongo", {"find products": "read", "insert orders": "write", "createIndexes orders": "write"}),
    ],
)
def test_meanings_of_recordings(case, meanings):
    assert {each.name: ",".join(each.meanings) for each in replay_all(CASES[case][0])}.items() >= meanings.items()


@pytest.mark.slow
@pytest.mark.parametrize("case", CASES)
def test_damaged_bytes_never_raise(case):
    rng = random.Random(case)
    for _ in range(30):
        chunks = [(side, bytearray(data)) for side, data in rng.choice(CASES[case][0])]
        for _ in range(3):
            data = rng.choice(chunks)[1]
            at, size = rng.randrange(len(data) + 1), rng.choice((1, 1, 1, 4, 50))
            data[at : at + size] = rng.randbytes(size)
        for exchange in replay((side, bytes(data)) for side, data in chunks):
            assert 0 < len(exchange.name) <= 120 and exchange.name.isprintable() and exchange.answer.isprintable()


@pytest.mark.parametrize(
    ("turns", "incomplete"),
    [
        ((b"PO",), True),
        ((request(b"PUT /a", b"Content-Length: 2\r\n"),), True),
        ((request(b"PUT /a", EXPECT),), False),
        ((request(b"PUT /a", EXPECT), b"HTTP/1.1 100 Continue\r\n\r\n", b"{"), True),
        ((request(b"GET /a"),), False),
        ((STARTUP, READY, EXECUTE), True),
        ((STARTUP, READY, EXECUTE + postgres(b"S")), False),
        ((b"*2\r\n$3\r\nGET\r\n",), True),
        ((PREFACE + start_call(1),), True),
        ((PREFACE + start_call(1) + start_call(3, 1),), False),
        ((None, b"220 a\r\n", b"HELO a\r\nDATA\r\n", b"250 a\r\n354 go\r\n", b"Subject: a\r\n"), True),
        ((b"AMQP\0\0\x09\x01" + amqp(commands.Basic.Publish()),), True),
        ((b"AMQP\0\0\x09\x01" + PUBLISH,), False),
    ],
)
def test_incomplete(turns, incomplete):
    parser = create_parser()
    for side, data in talk(*turns):
        (parser.feed_request if side == CLIENT else parser.feed_answer)(data)
    assert parser.incomplete is incomplete


def test_an_implicit_commit_is_answered_only_when_the_server_is_ready():
    parser = create_parser()
    (exchange,) = parser.feed_request(STARTUP) + parser.feed_answer(READY) + parser.feed_request(postgres(b"Q", b"DELETE FROM jobs\0"))
    assert parser.feed_answer(postgres(b"C", b"DELETE 1\0")) == []
    assert parser.feed_answer(READY) == [exchange]


@pytest.mark.parametrize(
    ("frames", "passed"),
    [
        ([PREFACE, start_call(1)[:12], start_call(1, 1)[12:], start_call(3, 1), http2(RST_STREAM, 1, bytes(4)), CONTROL], [0, 1, 3, 5]),
        ([http2(HEADERS, 1, b"\x82", 5), start_call(3, 1)], []),
        ([http2(DATA, 1, b"a"), CONTROL, http2(HEADERS, 1, b"", 5), start_call(3, 1)], [1]),
        ([http2(DATA, 1, b"a", 1), http2(HEADERS, 3, b"\x82"), http2(9, 3, b"\x84", 4)], []),
    ],
    ids=["body", "no body", "trailers", "continued headers"],
)
def test_frames_overtake_a_held_stream_unless_headers_would_be_reordered(frames, passed):
    hold, data = StreamHold(1), b"".join(frames)
    pieces = [data[: len(PREFACE)], *(bytes([byte]) for byte in data[len(PREFACE) :])]
    assert b"".join(map(hold.pass_others, pieces)) == b"".join(frames[at] for at in passed)
    assert hold.release() == b"".join(each for at, each in enumerate(frames) if at not in passed)


HUGE, PIECE = 20 << 20, b"x" * (1 << 16)


@pytest.mark.parametrize(
    ("before", "side", "after", "expected"),
    [
        (talk(request(b"POST /a", b"Content-Length: %d\r\n" % HUGE)), CLIENT, talk(None, answer(200)), "POST /a [effect] -> 200 OK"),
        (talk(b"GET a\r\n", b"$%d\r\n" % HUGE), SERVER, talk(None, b"\r\n"), "GET a -> a value (data)"),
        (
            talk(STARTUP, READY, b"Q" + struct.pack("!i", HUGE + 29) + b"INSERT INTO a VALUES ('"),
            CLIENT,
            talk(b"')", postgres(b"C", b"INSERT 0 1\0") + READY),
            "INSERT a [effect] -> 1 row",
        ),
    ],
    ids=["http", "redis", "postgres"],
)
def test_huge_messages_are_not_buffered(before, side, after, expected):
    tracemalloc.start()
    try:
        (exchange,) = replay([*before, *[(side, PIECE)] * (HUGE // len(PIECE)), *after])
        peak = tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()
    assert describe(exchange) == expected
    assert peak < HUGE / 8 and max(len(exchange.text), len(exchange.answer_text)) <= MAX_TEXT


def test_a_mysql_query_of_several_packets():
    login = unpack(RECORDINGS["mariadb_upload"]["connections"][0])[:3]
    query = b"\x03INSERT INTO a VALUES ('".ljust(0xFFFFFF, b"x")
    chunks = talk(b"\xff\xff\xff\0" + query + b"\2\0\0\1')", b"\7\0\0\2\0\1\0\2\0\0\0")
    assert [describe(exchange) for exchange in replay([*login, *split(chunks, lambda: len(PIECE))])] == ["INSERT a [effect] -> 1 row"]


@pytest.mark.cluster
@pytest.mark.parametrize("system", servers.PROGRAMS)
def test_real_clients_and_servers_give_the_recorded_exchanges(system):
    if not servers.PROGRAMS[system]:
        pytest.skip(f"{system} is not installed")
    with getattr(servers, f"run_{system}")() as port:
        for conversation in (each for each in CONVERSATIONS if each.__name__.startswith(system)):
            if system in RESETS:
                RESETS[system](port)
            with record(port) as (relay_port, connections):
                conversation(relay_port)
            assert [describe(exchange) for exchange in replay_all(connections)] == RECORDINGS[conversation.__name__]["exchanges"]


@pytest.mark.parametrize(("code", "is_rolled_back"), [(1213, True), (1020, True), (1062, False)])
def test_a_mysql_conflict_ends_the_transaction(code, is_rolled_back):
    def frame(sequence, payload):
        return len(payload).to_bytes(3, "little") + bytes([sequence]) + payload

    chunks = unpack(RECORDINGS["mariadb_upload"]["connections"][0])[:3]
    in_transaction, error = b"\0\1\0\3\0\0\0", b"\xff" + code.to_bytes(2, "little") + b"#HY000"
    for query, reply in [(b"BEGIN", in_transaction), (b"DELETE FROM a", error), (b"DELETE FROM b", in_transaction)]:
        chunks += talk(frame(0, b"\3" + query), frame(1, reply))
    assert [exchange.effect for exchange in replay(chunks)] == [False, is_rolled_back]
