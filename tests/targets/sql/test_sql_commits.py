"""Which errors of a COMMIT or an autocommitted statement are definite, and what the client does afterwards."""

import asyncio
import contextlib
import struct

import pytest

from splitbrain.harness.core.errors import Definite, Indefinite
from splitbrain.targets.postgres.connection import PostgresConnection
from tests.targets.mysql_mock import Server, attach


def encode(kind, body):
    return kind + struct.pack("!I", len(body) + 4) + body


async def fail_last_statement(statements, severity, code):
    """Run statements on a mock PostgreSQL that answers the last one with this error. Return the exception's type."""

    async def serve(reader, writer):
        with contextlib.closing(writer):
            while (await reader.readexactly(struct.unpack("!I", await reader.readexactly(4))[0] - 4))[:2] != b"\0\3":
                writer.write(b"N")  # no encryption
            writer.write(encode(b"R", bytes(4)) + encode(b"Z", b"I"))
            error = encode(b"E", f"S{severity}\0V{severity}\0C{code}\0Mwhy\0\0".encode())
            for answer in [encode(b"C", b"BEGIN\0")] * (len(statements) - 1) + [error]:
                await reader.readexactly(struct.unpack("!xI", await reader.readexactly(5))[0] - 4)
                writer.write(answer + encode(b"Z", b"I"))
            await reader.read()

    async with await asyncio.start_server(serve, "127.0.0.1", 0) as server:
        connection = await PostgresConnection(server.sockets[0].getsockname(), {}, 30).open()
        for statement in statements[:-1]:
            await connection.ask(statement)
        with pytest.raises((Definite, Indefinite), match=code) as raised:
            await connection.ask(statements[-1])
        await connection.close()
    return raised.type


@pytest.mark.parametrize(
    ("statements", "severity", "code", "proves"),
    [
        (["begin", "commit"], "ERROR", "57014", Indefinite),
        (["begin", "commit"], "ERROR", "53200", Indefinite),
        (["begin", "commit"], "ERROR", "42501", Indefinite),  # also what a file without permission gives
        (["begin", "commit"], "PANIC", "53100", Indefinite),
        (["begin", "commit"], "FATAL", "40001", Indefinite),
        (["begin", "commit"], "ERROR", "40001", Definite),
        (["insert"], "ERROR", "57014", Indefinite),
        (["insert"], "PANIC", "42501", Indefinite),
        (["insert"], "FATAL", "25P04", Indefinite),  # transaction_timeout
        (["insert"], "ERROR", "23505", Definite),
        (["begin", "insert"], "ERROR", "57014", Definite),
        (["begin", "rollback", "insert"], "ERROR", "57014", Indefinite),
    ],
)
async def test_postgres_errors_are_definite_only_before_commit_or_as_rollback(statements, severity, code, proves):
    assert await fail_last_statement(statements, severity, code) is proves


@pytest.mark.parametrize(
    ("number", "proves"),
    [*((number, Indefinite) for number in (1047, 1205, 1290, 1180, 1317, 3100, 3101)), (1213, Definite), (1020, Definite)],
)
async def test_after_any_error_of_a_commit_the_connection_is_not_used_again(monkeypatch, number, proves):
    server = Server("11.4.5-MariaDB", errors={"commit": number})
    target, (access,) = attach(monkeypatch, server)
    client = target.client(access)
    with pytest.raises(proves, match=str(number)):
        await client.txn([["append", "k", 1]])
    server.errors.clear()
    await client.txn([["append", "k", 2]])
    await client.close()
    assert [connection.statements.count("begin") for connection in server.connections] == [1, 1]


async def test_a_transaction_does_not_go_on_after_an_error_that_its_body_caught(monkeypatch):
    server = Server("11.4.5-MariaDB", errors={"select value": 1213})
    target, (access,) = attach(monkeypatch, server)
    client = target.client(access)

    async def body(txn):
        with contextlib.suppress(Definite):
            await txn.get("k")
        await txn.put("k", 1)  # the server has rolled back, and would commit this on its own

    with pytest.raises(Definite, match="1213"):
        await client.transaction(body)
    await client.close()
    assert not [text for text in server.connections[0].statements if text.startswith(("insert", "commit"))]


async def test_a_connection_whose_setup_failed_is_not_used(monkeypatch):
    server = Server("11.4.5-MariaDB", errors={"use": 1049})
    target, (access,) = attach(monkeypatch, server, reads="any")
    client = target.client(access)
    for _ in range(2):  # a replica that does not have the run's database yet
        with pytest.raises(Definite, match="1049"):
            await client.read("k")
    await client.close()
