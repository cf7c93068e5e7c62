"""Questions about a role share a login for a short time, and a stale session never hides a server that is up."""

import asyncio

import pytest

from splitbrain.harness.core.errors import Indefinite
from splitbrain.targets.postgres import role_sessions
from splitbrain.targets.postgres.role_sessions import RoleSessions


class Connection:
    def __init__(self, address="a", timeout_s=60.0):
        self.address, self.timeout_s, self.is_open, self.is_dead = address, timeout_s, False, False

    async def open(self):
        self.is_open = True
        return self

    async def close(self):
        self.is_open = False


async def identify(connection):
    await asyncio.sleep(0)
    assert connection.is_open
    if connection.is_dead:
        raise Indefinite("no answer")
    return connection


async def test_a_session_serves_one_question_at_a_time_and_only_at_its_address():
    sessions = RoleSessions()
    first = await sessions.ask(Connection(), identify)
    used = await asyncio.gather(*(sessions.ask(Connection(address), identify) for address in "baa"))
    assert [connection is first for connection in used] == [False, True, False]


async def test_a_restarted_server_gets_a_new_login_and_a_silent_one_no_second_wait():
    sessions = RoleSessions()
    first = await sessions.ask(Connection(), identify)
    first.is_dead = True
    second = await sessions.ask(Connection(), identify)
    assert second.is_open and not first.is_open
    second.is_dead = True
    with pytest.raises(Indefinite):
        await sessions.ask(Connection(timeout_s=0), identify)


async def test_an_idle_session_expires(monkeypatch):
    monkeypatch.setattr(role_sessions, "LIFETIME_S", 0)
    sessions = RoleSessions()
    first = await sessions.ask(Connection(), identify)
    for _ in range(3):
        await asyncio.sleep(0)
    assert not first.is_open
    assert await sessions.ask(Connection(), identify) is not first
