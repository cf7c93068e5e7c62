"""What a restore sends to Redis and PostgreSQL: keys keep their time to live, and triggers their mode."""

from collections import Counter
from unittest.mock import MagicMock

import pytest

from splitbrain.harness.apps.recording.state import postgres, redis
from splitbrain.harness.apps.recording.state.postgres_catalog import Layout
from splitbrain.harness.apps.recording.state.restorable import RestoreError
from splitbrain.harness.apps.recording.state.timeline import TableId

KEY = (0, b"session")


@pytest.fixture
def keyspace(monkeypatch):
    """The keys of a server that is never contacted. `sent` has the commands that would change it."""
    tracker = MagicMock(**{"read_counters.return_value": Counter(), "link.call.return_value": b""})
    monkeypatch.setattr(redis, "Tracker", lambda server: tracker)
    monkeypatch.setattr(redis, "check_server", lambda site, link: None)
    monkeypatch.setattr(redis, "read_max_bytes", lambda link: 100)
    keyspace = redis.Keyspace(MagicMock())
    keyspace.archive, keyspace.sent = MagicMock(**{"read.return_value": b"dump"}), []

    def run(writes):
        keyspace.sent += [command for commands in writes.values() for command in commands]
        return []

    monkeypatch.setattr(keyspace, "_run", run)
    return keyspace


@pytest.mark.parametrize(
    ("deadline", "shift", "restored"),
    [
        (5000, 4000, 9000),  # for a trial, it gets the time to live that it had
        (5001, 0, 5001),  # at the end, it gets its original deadline
        (5000, 0, None),  # which has passed
        (0, 4000, 0),  # it never expires
    ],
)
def test_a_deleted_key_comes_back_with_its_time_to_live(keyspace, deadline, shift, restored):
    keyspace.versions.put(KEY, redis.Entry(b"digest", 4, deadline))
    keyspace.versions.save(0)
    keyspace.versions.put(KEY, None)
    keyspace.write(keyspace.plan(0, now=5000, shift=shift), shift)
    assert keyspace.sent == ([] if restored is None else [("RESTORE", b"session", restored, b"dump", "REPLACE", "ABSTTL")])


def test_nothing_is_written_if_one_value_is_too_large(keyspace):
    with pytest.raises(RestoreError, match="larger than the server accepts"):
        keyspace.write({(0, b"new"): None, KEY: redis.Entry(b"digest", 101, 0)}, 0)
    assert keyspace.sent == []
    keyspace.write({(0, b"new"): None, KEY: redis.Entry(b"digest", 100, 0)}, 0)
    assert [command[0] for command in keyspace.sent] == ["DEL", "RESTORE"]


def test_a_trigger_is_off_during_the_restore_and_comes_back_in_its_own_mode(monkeypatch):
    monkeypatch.setattr(postgres.queries, "import_driver", lambda name: None)
    monkeypatch.setattr(postgres, "PostgresStore", MagicMock())
    server = postgres.PostgresServer(MagicMock())
    server._layouts["shop", "orders"] = Layout("orders", [], [], [], [["TRIGGER audit", "A"], ["TRIGGER copy", "R"]])
    script = server.write_script("shop", {TableId("shop", "orders", ""): {}}, {})
    assert [line.decode().removeprefix("ALTER TABLE ONLY orders ") for line in script if b"TRIGGER" in line] == [
        "DISABLE TRIGGER audit;",
        "DISABLE TRIGGER copy;",
        "ENABLE ALWAYS TRIGGER audit;",
        "ENABLE REPLICA TRIGGER copy;",
    ]
