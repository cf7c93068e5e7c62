"""A recording on a running project names the server settings that have changed, since it does not put them back."""

import contextlib
from unittest.mock import MagicMock

import pytest

from splitbrain.harness.apps.recording.state import server_settings
from splitbrain.harness.apps.recording.state.server_settings import SettingsWatch
from splitbrain.harness.apps.scenarios import queries
from splitbrain.harness.apps.scenarios.stores.redis import Link
from testkit import servers
from tests.harness.apps.recording.state.project_restore_fixtures import docker, shop

__all__ = ["docker", "shop"]  # fixtures
BEFORE = {"fsync": "on", "work_mem": "4MB"}


@pytest.mark.parametrize(
    ("answers", "remarks"),
    [
        ([BEFORE, BEFORE], []),
        ([BEFORE, {"work_mem": "4MB", "key": "plum"}], ["settings of db have changed, and are not put back: fsync, key"]),
        ([BEFORE, OSError()], ["the settings of db may have changed: they can no longer be read"]),
        ([OSError(), BEFORE], []),
    ],
)
def test_changed_settings_are_left_behind_without_their_values(shop, monkeypatch, answers, remarks):
    monkeypatch.setitem(server_settings.READERS, "postgres", MagicMock(side_effect=answers))
    state = shop.open_state()
    state.begin()
    assert state.close() == ([], remarks)


def tell_postgres(server, statement):
    with queries.connect_postgres(server, "", autocommit=True) as connection:
        connection.execute(statement)


def tell_mariadb(server, statement):
    with queries.connect_mysql(server, "shop", 5) as connection:
        connection.query("SET SESSION TRANSACTION READ WRITE")
        connection.query(statement)


def tell_redis(server, statement):
    with contextlib.closing(Link(server)) as link:
        link.call(*statement.split())


SYSTEMS = {
    "postgres": (servers.run_postgres, "postgres", tell_postgres),
    "mariadb": (lambda: servers.run_mariadb("--log-bin=binlog", "--server-id=1"), "app", tell_mariadb),
    "redis": (servers.run_redis, "", tell_redis),
}


@pytest.mark.slow
@pytest.mark.cluster
@pytest.mark.parametrize(
    ("target", "write", "change", "name"),
    [
        ("postgres", "CREATE TABLE t ()", "ALTER SYSTEM SET work_mem = '7MB'", "work_mem"),
        ("mariadb", "CREATE TABLE t (a int)", "SET GLOBAL wait_timeout = 77", "wait_timeout"),
        ("redis", "SET a b", "CONFIG SET maxmemory 1gb", "maxmemory"),
        ("redis", "SET a b", "ACL SETUSER guest on >plum", "the user guest"),
    ],
)
def test_a_real_server_shows_a_changed_setting_but_no_write(target, write, change, name):
    start, user, tell = SYSTEMS[target]
    with start() as port:
        server = queries.Server(target, "db", "127.0.0.1", port, {"user": user, "password": servers.PASSWORD})
        watch = SettingsWatch(target, "db", lambda: server)
        tell(server, write)
        assert watch.describe_changes() == []
        tell(server, change)
        assert [clause.rpartition(": ")[2] for clause in watch.describe_changes()] == [name]
