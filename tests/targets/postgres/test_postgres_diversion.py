"""libpq connects from C code, so the PostgreSQL client must follow the run's diversions by itself."""

import asyncio

import pytest

from splitbrain.harness.clusters.clients.redirect import divert_connections
from splitbrain.harness.core.errors import Definite
from splitbrain.targets.postgres.connection import PostgresConnection

KEPT = ("127.0.0.1", 1)


async def test_it_connects_to_the_diverted_address():
    arrivals = []

    def hang_up(reader, writer):
        arrivals.append(writer)
        writer.close()

    async with await asyncio.start_server(hang_up, "127.0.0.1", 0) as server:
        present = server.sockets[0].getsockname()
        with divert_connections(lambda *address: present if address == KEPT else address), pytest.raises(Definite):
            await PostgresConnection(KEPT, {}, 5).open()
    assert arrivals


async def test_a_refused_address_is_a_definite_failure():
    def refuse(host, port):
        raise ConnectionRefusedError("it is another container's")

    with divert_connections(refuse), pytest.raises(Definite, match="another container"):
        await PostgresConnection(KEPT, {}, 5).open()
