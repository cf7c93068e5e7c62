"""With the option `wait`, a write to Redis is acknowledged only if that many replicas have it, and is never called failed."""

from unittest.mock import AsyncMock

import pytest

from splitbrain.harness.core.errors import Definite, Indefinite
from splitbrain.harness.core.protocols.site import Access
from splitbrain.targets.redis.client import RedisClient


def make_client(wait, *replies):
    """Return a client, and its connection to a primary that gives these replies."""
    client = RedisClient(Access(None, None, {"wait": wait, "reads": "primary", "evict": True}, 2.0))
    primary = AsyncMock(**{"ask.side_effect": replies})
    client._connections["primary"] = primary
    return client, primary


@pytest.mark.parametrize("replicas", [2, 3])
async def test_a_write_that_enough_replicas_have_is_acknowledged(replicas):
    client, primary = make_client(2, "OK", replicas)
    await client.write("x", 1)
    primary.ask.assert_awaited_with("WAIT", 2, 1000)


@pytest.mark.parametrize(("reply", "why"), [(1, "only 1 of 2 replicas"), (0, "only 0 of 2 replicas"), (Definite("a replica"), "a replica")])
async def test_a_write_that_too_few_replicas_confirm_is_indefinite(reply, why):
    client, _ = make_client(2, "OK", reply)
    with pytest.raises(Indefinite, match=why):
        await client.write("x", 1)


async def test_a_refused_write_is_definite():
    client, _ = make_client(2, Definite("read only"))
    with pytest.raises(Definite):
        await client.write("x", 1)


async def test_without_the_option_no_replica_is_awaited():
    client, primary = make_client(0, "OK")
    await client.write("x", 1)
    assert primary.ask.await_count == 1
