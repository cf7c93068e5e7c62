"""What the MySQL store sees of a real MariaDB, compared with its whole tables, and that it is never in the application's way."""

import contextlib
import random
import socket
import time

import pytest

from splitbrain.harness.apps.scenarios.stores import ledger, mysql, mysql_table
from splitbrain.harness.apps.scenarios.stores.changes import RowChange, Table
from splitbrain.harness.apps.scenarios.stores.mysql import MysqlStore
from splitbrain.harness.steps.templates import StepError
from testkit import servers
from testkit.programs import require_program
from testkit.sql_changes import build_server, check_lock_waiter, check_workload, connect, kill_mysql_sessions

SCHEMA = """
CREATE TABLE item (id int PRIMARY KEY, n int, note mediumtext);
CREATE TABLE line (id int PRIMARY KEY, n int, note text, FOREIGN KEY (id) REFERENCES item (id) ON DELETE CASCADE ON UPDATE CASCADE);
CREATE TABLE bag (id int, n int, note text, KEY (id));
CREATE TABLE other.named (id varchar(9), n int, note text CHARSET latin1, PRIMARY KEY (id, n));
CREATE TABLE parted (id int PRIMARY KEY, n int, note text) PARTITION BY HASH (id) PARTITIONS 3;
CREATE TRIGGER log AFTER UPDATE ON line FOR EACH ROW INSERT INTO bag VALUES (-1, NEW.n, NULL)"""
TABLES = ["item", "line", "bag", "other.named", "parted"]


@pytest.fixture(scope="module")
def port():
    require_program("mariadbd")
    with servers.run_mariadb("--innodb-lock-wait-timeout=0", "--innodb-flush-log-at-trx-commit=2") as port:
        yield port


@pytest.fixture
def run(port):
    with contextlib.closing(connect("mariadb", port)) as run:
        run("SET lock_wait_timeout = 5", f"CREATE USER IF NOT EXISTS reader IDENTIFIED BY '{servers.PASSWORD}'")
        for name in ("other", "shop"):
            run(f"DROP DATABASE IF EXISTS {name}", f"CREATE DATABASE {name} CHARSET utf8mb4", f"GRANT SELECT ON {name}.* TO reader")
        run("USE shop", *SCHEMA.split(";"))
        yield run


@pytest.fixture
def store(port, run):
    with contextlib.closing(MysqlStore(build_server("mariadb", port))) as store:
        yield store


def list_keys(store):
    return sorted((change.table, *change.key) for change in store.take_changes())


def test_an_unavailable_server():
    with socket.socket() as reserved:
        reserved.bind(("127.0.0.1", 0))
        with pytest.raises(OSError, match="refused"):
            MysqlStore(build_server("mariadb", reserved.getsockname()[1]))


@pytest.mark.slow
@pytest.mark.cluster
@pytest.mark.parametrize(("seed", "user", "extra"), [(1, "app", []), (2, "app", ["flat"]), (3, "reader", [])])
def test_changes_equal_the_difference_of_whole_tables(port, run, monkeypatch, seed, user, extra):
    for module in (mysql, mysql_table):
        monkeypatch.setattr(module, "RANGE_ROWS", 3)
    run(*[f"CREATE TABLE {name} (id int PRIMARY KEY, n int, note text) ENGINE MyISAM" for name in extra])
    server, rng = build_server("mariadb", port, user=user), random.Random(seed)
    assert check_workload(rng, lambda: MysqlStore(server), lambda: connect("mariadb", port), TABLES + extra, 700) > 50


@pytest.mark.slow
@pytest.mark.cluster
def test_a_late_commit_that_leaves_the_update_time_as_it_was(port, run, store):
    time.sleep(1 - time.time() % 1)
    with contextlib.closing(connect("mariadb", port)) as late:
        late("BEGIN", "SELECT * FROM bag")
        run("INSERT INTO item (id) VALUES (1)")
        assert list_keys(store) == [("item", 1)]
        time.sleep(2.1)
        run("INSERT INTO parted (id) VALUES (1)")
        assert list_keys(store) == [("parted", 1)]
        late("INSERT INTO item (id) VALUES (2)", "COMMIT")
    assert list_keys(store) == [("item", 2)]


@pytest.mark.slow
@pytest.mark.cluster
def test_counted_writes_end_the_search_early_but_hide_nothing(port, run, monkeypatch):
    digits = "(SELECT 0 d UNION SELECT 1 UNION SELECT 2 UNION SELECT 3 UNION SELECT 4 UNION SELECT 5)"
    run(f"INSERT INTO item (id, n) SELECT ROW_NUMBER() OVER (), 0 FROM {', '.join(f'{digits} {name}' for name in 'abcde')}")
    run("INSERT INTO line SELECT * FROM item", "ANALYZE TABLE item, line", "DROP TRIGGER log")
    summed, original = [], mysql_table.Comparison._sum
    monkeypatch.setattr(mysql_table.Comparison, "_sum", lambda *arguments: summed.append(arguments) or original(*arguments))
    with contextlib.closing(MysqlStore(build_server("mariadb", port))) as store:
        run("INSERT INTO item (id) VALUES (9000)")
        assert list_keys(store) == [("item", 9000)]
        assert len([each for each in summed if "item" in each[0]._table]) == 2
        run("UPDATE item SET id = 9001 WHERE id = 1", "UPDATE line SET n = 1 WHERE id = 7000")
        assert list_keys(store) == [("item", 1), ("item", 9001), ("line", 1), ("line", 7000), ("line", 9001)]
        run("UPDATE item SET id = 9002 WHERE id = 9000", "UPDATE item SET n = 1 WHERE id = 3000")
        assert list_keys(store) == [("item", 3000), ("item", 9000), ("item", 9002)]
        run("UPDATE line SET n = 2 WHERE id = 7000", "DELETE FROM item WHERE id = 3000")
        assert (list_keys(store), store.unseen) == ([("item", 3000), ("line", 3000), ("line", 7000)], {})


@pytest.mark.slow
@pytest.mark.cluster
def test_a_locked_table_delays_its_changes(run, store):
    run("INSERT INTO item (id) VALUES (1)", "INSERT INTO bag (id) VALUES (1)", "LOCK TABLES item WRITE")
    with pytest.raises(OSError, match="exclusive lock"):
        store.take_changes()
    run("UNLOCK TABLES")
    assert (list_keys(store), store.unseen) == ([("bag", 1, None, None), ("item", 1)], {})


@pytest.mark.slow
@pytest.mark.cluster
def test_values_and_keys(run, store):
    columns = "a int, b char(1), j json, raw longblob, at datetime, price decimal(5, 2), big longtext, PRIMARY KEY (b, a)"
    run(f"CREATE TABLE `Odd ``%s{{}}` ({columns})", "INSERT INTO item (id) VALUES (1)", "INSERT INTO line (id) VALUES (1)")
    run("INSERT INTO `Odd ``%s{}` VALUES (1, '', '[1]', x'ff00', '0999-01-31', 1.50, repeat('x', 5000000))")
    row = {"a": 1, "b": "", "j": "[1]", "raw": "ff00", "at": "0999-01-31T00:00:00", "price": 1.5}
    change = min(store.take_changes(), key=lambda change: change.table)
    assert change.after["big"].startswith("<5000000 bytes, digest ")
    assert change == RowChange("Odd `%s{}", ("", 1), None, {**row, "big": change.after["big"]})
    assert store.describe_table("line") == Table(("id",), {"id": "item"})


@pytest.mark.cluster
def test_views_are_named(run, store):
    run("CREATE VIEW other.Stock AS SELECT * FROM item")
    assert (store.take_changes(), store.views) == ([], {"stock"})


@pytest.mark.cluster
def test_ddl_is_not_blocked_and_what_it_hides_is_reported(port, run):
    run("INSERT INTO other.named (id, n) VALUES (1, 1)", "CREATE TABLE sink (id int) ENGINE MRG_MyISAM")
    with contextlib.closing(MysqlStore(build_server("mariadb", port))) as store:
        run("INSERT INTO item (id, n) VALUES (1, 1)", "INSERT INTO bag (id) VALUES (1)", "INSERT INTO parted (id) VALUES (1)")
        assert len(store.take_changes()) == 3
        run("ALTER TABLE item ADD extra int", "UPDATE item SET n = 3", "TRUNCATE bag", "TRUNCATE other.named", "DROP TABLE parted")
        assert [(change.before["n"], change.after["n"]) for change in store.take_changes()] == [(1, 3)]
        assert "storage engine" in store.unseen.pop("sink")
        assert store.unseen == {"bag": ledger.REWRITTEN, "other.named": ledger.REWRITTEN, "parted": ledger.DROPPED}
        run("INSERT INTO bag (id) VALUES (2)")
        assert list_keys(store) == [("bag", 2, None, None)]


@pytest.mark.cluster
def test_a_lost_connection_is_reported(port, run):
    with contextlib.closing(MysqlStore(build_server("mariadb", port, user="reader"))) as store:
        kill_mysql_sessions(run, "reader")
        with pytest.raises(ConnectionError):
            store.take_changes()
        assert (store.take_changes(), list(store.unseen)) == ([], [""])
        run("INSERT INTO item (id) VALUES (1)")
        assert list_keys(store) == [("item", 1)]


@pytest.mark.cluster
def test_a_wrong_password(port):
    with pytest.raises(StepError, match="cannot log in to db as app"):
        MysqlStore(build_server("mariadb", port, password="wrong"))


@pytest.mark.slow
@pytest.mark.cluster
def test_a_write_and_a_rebuild_within_the_second_of_an_earlier_rebuild(port, run):
    run("INSERT INTO bag (id) VALUES (1)")
    time.sleep(1 - time.time() % 1)
    run("ALTER TABLE bag FORCE")
    with contextlib.closing(MysqlStore(build_server("mariadb", port))) as store:
        run("INSERT INTO bag (id) VALUES (2)", "ALTER TABLE bag FORCE")
        assert (store.take_changes(), store.unseen) == ([], {"bag": ledger.REWRITTEN})


@pytest.mark.slow
@pytest.mark.cluster
@pytest.mark.timing  # the second session has 10 s to reach the lock
@pytest.mark.parametrize("locking", ["SELECT n FROM item FOR UPDATE WAIT 20", "SELECT GET_LOCK('a', 20)"])
def test_a_session_that_waits_for_a_lock_is_reported(port, run, store, locking):
    run("INSERT INTO item VALUES (1, 0, '')")
    check_lock_waiter(store, lambda: connect("mariadb", port), locking)
