"""Finds out whether an entry point balances reads over replicas, as Pgpool-II and ProxySQL can."""

from __future__ import annotations

import contextlib
from collections.abc import Awaitable, Callable

from splitbrain.harness.core.protocols.site import Access
from splitbrain.targets.database import REQUEST_ERRORS
from splitbrain.targets.sql.client import SqlClient

SESSIONS = 24  # a replica that gets a third of the sessions is missed in fewer than one of 10,000 runs
EMPTY_WRITE_SQL = "update things set value = null where 1 = 0"


async def happens_in_any_session(client_type: type[SqlClient], access: Access, happens: Callable[[SqlClient], Awaitable[bool]]) -> bool:
    """Return whether something happens to any of several new clients, since a balancer may choose a server once per session."""
    for _ in range(SESSIONS):
        client = client_type(access)
        try:
            with contextlib.suppress(*REQUEST_ERRORS):
                if await happens(client):
                    return True
        finally:
            await client.close()
    return False


async def reads_on_replica(client: SqlClient) -> bool:
    """Return whether a replica answers the client's read."""
    ((is_read_only,),) = await client.ask_read(client.IS_READ_ONLY)
    return bool(is_read_only)


async def splits_transaction(client: SqlClient) -> bool:
    """Return whether one transaction reads on a replica and then writes on the primary. It has no single snapshot then."""

    async def read_then_write() -> bool:
        if not await reads_on_replica(client):
            return False
        await client.ask_write(EMPTY_WRITE_SQL)  # this fails if the whole transaction is on the replica
        return True

    return bool(await client.in_transaction(read_then_write))
