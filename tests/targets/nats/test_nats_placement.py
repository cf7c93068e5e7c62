"""A read of a set must show the replica of the client's own server, wherever JetStream places its consumers. The server is a mock."""

from itertools import cycle
from unittest.mock import AsyncMock, MagicMock

import pytest

from splitbrain.harness.core.errors import Definite
from splitbrain.targets.nats import sets

STREAM = {"config": {"num_replicas": 3}, "cluster": {"leader": "n1", "replicas": [{"name": "n2"}, {"name": "n3"}]}}


async def open_reader(monkeypatch, own_server, placements, stream=STREAM):
    """`placements` has the servers that get the consumers, or their readers."""
    readers = (AsyncMock(server=each) if isinstance(each, str) else each for each in cycle(placements))
    monkeypatch.setattr(sets.BulkReader, "open", AsyncMock(side_effect=readers))
    monkeypatch.setattr(sets, "read_server_info", AsyncMock(return_value={"server_name": own_server}))
    client = MagicMock(ensure_stream=AsyncMock(return_value="messages"))
    client.connection.api = AsyncMock(return_value=stream)
    return await sets.Sets._open_local_reader(client, "s", 1)


@pytest.mark.parametrize("own_server", ["n1", "n3"])
async def test_bad_luck_does_not_make_another_replica_stand_in(monkeypatch, own_server):
    assert (await open_reader(monkeypatch, own_server, [*["n2"] * 10, own_server])).server == own_server


async def test_the_read_fails_if_its_replica_never_gets_a_consumer(monkeypatch):
    with pytest.raises(Definite):
        await open_reader(monkeypatch, "n3", ["n1", "n2"])


async def test_a_server_without_a_replica_reads_any(monkeypatch):
    assert (await open_reader(monkeypatch, "n4", ["n2"])).server == "n2"


@pytest.mark.parametrize(
    "cluster",
    [
        pytest.param({"leader": "n2"}, id="from a server that has not yet joined the group"),
        pytest.param({"replicas": [{"name": "n1"}]}, id="during an election"),
    ],
)
async def test_an_incomplete_description_does_not_make_another_replica_stand_in(monkeypatch, cluster):
    assert (await open_reader(monkeypatch, "n3", ["n1", "n3"], {**STREAM, "cluster": cluster})).server == "n3"


async def test_an_unreplicated_stream_is_read_from_the_server_that_has_it(monkeypatch):
    stream = {"config": {"num_replicas": 1}, "cluster": {"leader": "n2"}}
    assert (await open_reader(monkeypatch, "n3", ["n2"], stream)).server == "n2"


async def test_a_single_server_need_not_name_itself(monkeypatch):
    assert await open_reader(monkeypatch, "n1", [""], {"config": {"num_replicas": 1}})


async def test_a_consumer_on_another_server_is_closed(monkeypatch):
    misplaced, local = AsyncMock(server="n2"), AsyncMock(server="n1")
    await open_reader(monkeypatch, "n1", [misplaced, local])
    assert (misplaced.aclose.await_count, local.aclose.await_count) == (1, 0)
