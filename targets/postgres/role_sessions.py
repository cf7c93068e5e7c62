"""Reuses the connections on which the nodes of a disposable copy are asked for their role.

A login with SCRAM costs both sides far more CPU than the question. A run asks every node twice a second, and each client does so five
times a second while there is no primary. With a new login each time, one run of three nodes can occupy two cores. Other servers get no
such idle sessions, since their connections belong to their applications.
"""

from __future__ import annotations

import asyncio
import time
from collections import defaultdict
from collections.abc import Awaitable, Callable
from typing import NamedTuple, TypeVar

from splitbrain.harness.core.errors import Definite, Indefinite
from splitbrain.targets.postgres.connection import PostgresConnection

T = TypeVar("T")
LIFETIME_S = 5.0  # short, because a smart shutdown waits for all sessions


class _Session(NamedTuple):
    connection: PostgresConnection
    expires_at: float


class RoleSessions:
    """The idle sessions, by event loop and address. A client that is cut off has an address of its own, so it gets no way around that."""

    def __init__(self) -> None:
        self._idle: dict[object, list[tuple[_Session, asyncio.Task[None]]]] = defaultdict(list)

    async def ask(self, unopened: PostgresConnection, question: Callable[[PostgresConnection], Awaitable[T]]) -> T:
        """Ask on an idle session with that connection's address, or else open the connection. The question must change nothing."""
        idle = self._idle[asyncio.get_running_loop(), unopened.address]
        if idle:
            session, expiry = idle.pop()
            expiry.cancel()
            session.connection.timeout_s = unopened.timeout_s
            began = time.monotonic()
            try:
                return await _use(session, question, idle)
            except (Definite, Indefinite):
                if time.monotonic() - began >= unopened.timeout_s / 2:  # otherwise the server may only have restarted
                    raise

        async def open_and_ask(connection: PostgresConnection) -> T:
            return await question(await connection.open())

        return await _use(_Session(unopened, time.monotonic() + LIFETIME_S), open_and_ask, idle)


async def _use(
    session: _Session, question: Callable[[PostgresConnection], Awaitable[T]], idle: list[tuple[_Session, asyncio.Task[None]]]
) -> T:
    """Ask, and then leave the session among the idle ones until it expires. Close it after an error."""
    try:
        answer = await question(session.connection)
    except BaseException:
        await session.connection.close()
        raise

    async def expire() -> None:
        try:
            await asyncio.sleep(session.expires_at - time.monotonic())
        finally:
            if entry in idle:  # also when the loop ends
                idle.remove(entry)
                await session.connection.close()

    entry = session, asyncio.create_task(expire())
    idle.append(entry)
    return answer
