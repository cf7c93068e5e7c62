"""Lets the dozen questions of a survey share one login for each server. With SCRAM, a login costs more than all of them together."""

from __future__ import annotations

import contextlib
from collections.abc import AsyncIterator
from contextvars import ContextVar

from splitbrain.targets.database import opening
from splitbrain.targets.postgres.connection import PostgresConnection

_idle: ContextVar[dict[tuple[str, int], PostgresConnection] | None] = ContextVar("idle connections by address", default=None)


@contextlib.asynccontextmanager
async def share_logins() -> AsyncIterator[None]:
    """Keep the connections of `borrow` open until the block ends. Their users must leave no state in them."""
    idle: dict[tuple[str, int], PostgresConnection] = {}
    token = _idle.set(idle)
    try:
        yield
    finally:
        _idle.reset(token)
        while idle:
            await idle.popitem()[1].close()


@contextlib.asynccontextmanager
async def borrow(unopened: PostgresConnection) -> AsyncIterator[PostgresConnection]:
    """Yield this connection, opened, or an equal one that is idle."""
    idle = _idle.get()
    if idle is None:
        async with opening(unopened) as connection:
            yield connection
        return
    connection = idle.pop(unopened.address, unopened)
    if connection.options != unopened.options:
        await connection.close()  # first, since the user may be allowed only one
        connection = unopened
    connection.timeout_s = unopened.timeout_s
    is_kept = False
    try:
        yield await connection.open() if connection is unopened else connection
        is_kept = not connection.broken and idle.setdefault(connection.address, connection) is connection
    finally:
        if not is_kept:
            await connection.close()
