"""A Redis server in memory with a few keys, for quick tests of saving and restoring it."""

import contextlib
from unittest.mock import MagicMock

import pytest
import redis

from splitbrain.harness.apps.recording.state import redis as restoring
from splitbrain.harness.apps.recording.state.programs import Exit
from splitbrain.harness.apps.recording.state.restorable import Site
from splitbrain.harness.apps.scenarios.queries import Server
from tests.harness.apps.recording.state.memory_redis import MemoryRedis, Value

NOW = MemoryRedis().now
KEYS = {(0, b"cart:1"): Value(b"one"), (0, b"cart:2"): Value(b"two"), (2, b"job"): Value(b"three")}


@pytest.fixture
def cache(tmp_path, monkeypatch):
    """A server with KEYS. Its programs copy and load the names of the search indexes, as an RDB file would."""
    server = MemoryRedis()
    server.keys, server.scripts, server.script_exit = dict(KEYS), [], Exit(0)
    server.check_paths, server.observer = MagicMock(), MagicMock()
    monkeypatch.setattr(redis, "Connection", server.connect)
    monkeypatch.setattr(restoring, "RedisStore", lambda address: server.observer)

    def run_program(argv, env, write, stdin):
        assert argv[:2] == ["sh", "-c"] and env == {"REDISCLI_AUTH": "secret"}
        server.scripts.append(argv[2])
        if "--rdb" in argv[2]:
            write(b" ".join(server.indexes))
        if "REPLICAOF" in argv[2] and not server.script_exit.code:
            server.indexes = set(b"".join(stdin).split())
        return server.script_exit

    address = Server("redis", "cache", "127.0.0.1", 6380, {"user": "app", "password": "secret"})
    site = Site("cache", lambda: address, {"10.0.0.2", "fd00::2"}.__contains__, server.check_paths, run_program, "shop-cache-1")
    with contextlib.ExitStack() as stack:

        def begin():
            (state := server.open()).begin(tmp_path)
            return state

        server.open = lambda: stack.enter_context(contextlib.closing(restoring.open_state(site)))
        server.recover = lambda: stack.enter_context(contextlib.closing(restoring.recover(site, tmp_path)))
        server.begin = begin
        yield server
    assert not any(connection.is_open for connection in server.connections)


def refuse(error, *prefix):
    return lambda *words: error if words[: len(prefix)] == prefix else None
