"""How a run asks PostgreSQL's standbys: for their lag, and for their role while there is no primary."""

from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from splitbrain.harness.core.errors import Definite
from splitbrain.harness.core.protocols.site import Access, Node
from splitbrain.targets.postgres import Postgres, client, topology

PRIMARY, STANDBY = Node("n1", 0), Node("n2", 1)


@pytest.mark.parametrize(("receiver", "is_in_sync"), [([(2,)], True), ([(None,)], True), ([(1,)], False), ([], False)])
async def test_a_former_primary_that_is_ahead_on_its_old_timeline_has_not_caught_up(monkeypatch, receiver, is_in_sync):
    async def ask(access, statement, *values):
        return receiver if "wal_receiver" in statement else [(-100,)]

    monkeypatch.setattr(topology, "ask", ask)
    monkeypatch.setattr(topology, "read_primary_timelines", AsyncMock(return_value={PRIMARY: 2}))
    assert (await Postgres.in_sync(SimpleNamespace(opt={}), Access(STANDBY, None, {}, 1.0)) is None) == is_in_sync


async def test_the_retries_of_a_client_share_one_login_to_the_standby_of_a_copy(monkeypatch):
    connection = AsyncMock(address="standby", timeout_s=1.0)
    connection.open.return_value, connection.ask.return_value = connection, [(True,)]
    for module in (client, topology):
        monkeypatch.setattr(module, "new_connection", lambda access: connection)
    monkeypatch.setattr(client, "find_primaries", AsyncMock(return_value=[]))
    for _ in range(5):
        with pytest.raises(Definite, match="no node is the primary"):
            await client.PostgresClient(Access(STANDBY, SimpleNamespace(is_copy=True, run_id="r"), {}, 1.0)).open()
    assert connection.open.await_count == 1
