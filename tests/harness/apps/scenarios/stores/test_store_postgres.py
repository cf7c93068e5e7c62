"""What the PostgreSQL store sees of a real server, compared with its whole tables, and that it is never in the application's way."""

import contextlib
import random
import socket

import pytest

from splitbrain.harness.apps.scenarios.stores import ledger, postgres
from splitbrain.harness.apps.scenarios.stores.changes import RowChange, Table
from splitbrain.harness.apps.scenarios.stores.postgres import PostgresStore
from splitbrain.harness.steps.templates import StepError
from testkit import servers
from testkit.programs import require_program
from testkit.sql_changes import build_server, check_lock_waiter, check_workload, connect

SCHEMA = """
CREATE TABLE item (id int PRIMARY KEY, n int, note text);
CREATE TABLE line (id int PRIMARY KEY REFERENCES item ON DELETE CASCADE ON UPDATE CASCADE, n int, note text);
CREATE TABLE bag (id int, n int, note text);
CREATE SCHEMA other;
CREATE UNLOGGED TABLE other.cache (id int PRIMARY KEY, n int, note text);
CREATE TABLE parted (id int PRIMARY KEY, n int, note text) PARTITION BY RANGE (id);
CREATE TABLE low PARTITION OF parted FOR VALUES FROM (0) TO (90);
CREATE TABLE high PARTITION OF parted DEFAULT;
CREATE FUNCTION log() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN INSERT INTO bag VALUES (-1, NEW.n); RETURN NEW; END';
CREATE TRIGGER log AFTER UPDATE ON line FOR EACH ROW EXECUTE FUNCTION log();
GRANT USAGE ON SCHEMA other TO reader;
GRANT SELECT ON ALL TABLES IN SCHEMA public, other TO reader"""
TABLES = ["item", "line", "bag", "other.cache", "parted"]


@pytest.fixture(scope="module")
def port():
    require_program("postgres")
    with servers.run_postgres("-c", "wal_compression=on") as port:
        with contextlib.closing(connect("postgres", port, "postgres")) as run:
            run(f"CREATE USER reader PASSWORD '{servers.PASSWORD}'")
        yield port


@pytest.fixture
def run(port):
    with contextlib.closing(connect("postgres", port, "postgres")) as admin:
        admin("DROP DATABASE IF EXISTS shop WITH (FORCE)", "CREATE DATABASE shop")
    with contextlib.closing(connect("postgres", port)) as run:
        run(SCHEMA, "SET statement_timeout = '20s'")
        yield run


@pytest.fixture
def store(port, run):
    with contextlib.closing(PostgresStore(build_server("postgres", port))) as store:
        yield store


def list_keys(store):
    return sorted((change.table, *change.key) for change in store.take_changes())


def test_an_unavailable_server():
    with socket.socket() as reserved:
        reserved.bind(("127.0.0.1", 0))
        with pytest.raises(OSError, match="refused"):
            PostgresStore(build_server("postgres", reserved.getsockname()[1]))


@pytest.mark.slow
@pytest.mark.cluster
@pytest.mark.parametrize(("seed", "user", "synchronous"), [(1, "postgres", "on"), (2, "postgres", "off"), (3, "reader", "on")])
def test_changes_equal_the_difference_of_whole_tables(port, run, seed, user, synchronous):
    run(f"ALTER DATABASE shop SET synchronous_commit = {synchronous}", "ALTER DATABASE shop SET lock_timeout = 20")
    server, chores = build_server("postgres", port, user=user), ("VACUUM (SKIP_LOCKED)", "CHECKPOINT", "SELECT pg_switch_wal()::text")
    assert check_workload(random.Random(seed), lambda: PostgresStore(server), lambda: connect("postgres", port), TABLES, 900, chores) > 80


@pytest.mark.slow
@pytest.mark.cluster
def test_tables_that_were_not_written_are_not_read(port, run, store):
    with contextlib.closing(connect("postgres", port)) as other:
        other("BEGIN", "LOCK bag, parted", "INSERT INTO bag VALUES (1)")
        for batch in range(3):  # over many pages of the log, with subtransactions and compressed page images
            run("CHECKPOINT", f"BEGIN; SAVEPOINT s; INSERT INTO item SELECT 3 * i + {batch} FROM generate_series(1, 999) i; COMMIT")
            assert len(store.take_changes()) == 999
        other("COMMIT")
    assert list_keys(store) == [("bag", 1, None, None)]


@pytest.mark.slow
@pytest.mark.cluster
def test_a_locked_table_delays_its_changes(port, run, store):
    run("INSERT INTO item VALUES (1)")
    run("BEGIN", "LOCK item")
    with pytest.raises(OSError, match="exclusive lock"):
        store.take_changes()
    run("INSERT INTO item VALUES (2)", "COMMIT")
    assert (list_keys(store), store.unseen) == ([("item", 1), ("item", 2)], {})


@pytest.mark.slow
@pytest.mark.cluster
def test_values_and_keys(run, store):
    columns = "a int, b text, j jsonb, raw bytea, at timestamptz, price numeric, list int[], ok bool, big text, PRIMARY KEY (b, a)"
    run(f'CREATE TABLE "Odd ""%s" ({columns})')
    run("""INSERT INTO "Odd ""%s" VALUES (1, '', '{"a": [1]}', '\\xff00', 'infinity', 1.50, '{1}', true, repeat('x', 5000000))""")
    row = {"a": 1, "b": "", "j": {"a": [1]}, "raw": "ff00", "at": "infinity", "price": 1.5, "list": [1], "ok": True}
    (change,) = store.take_changes()
    assert change.after["big"].startswith("<5000000 bytes, digest ")
    assert change == RowChange('Odd "%s', ("", 1), None, {**row, "big": change.after["big"]})
    assert store.describe_table('Odd "%s') == Table(("b", "a"))
    assert store.describe_table("line") == Table(("id",), {"id": "item"})


@pytest.mark.cluster
def test_views_and_partitions_are_named(run, store):
    run('CREATE VIEW other."Stock" AS SELECT * FROM item')
    assert (store.take_changes(), store.views) == ([], {"stock", "parted", "low", "high"})


@pytest.mark.slow
@pytest.mark.cluster
def test_ddl_is_not_blocked_and_what_it_hides_is_reported(run, store):
    run("INSERT INTO item VALUES (1, 1)", "INSERT INTO bag VALUES (1)", "INSERT INTO parted VALUES (1)")
    assert len(store.take_changes()) == 3
    run("UPDATE item SET n = 2", "CREATE INDEX CONCURRENTLY ON item (n)", "ALTER TABLE item ADD extra int", "UPDATE item SET n = 3")
    run("TRUNCATE bag", "DROP TABLE parted", "INSERT INTO other.cache SELECT generate_series(1, 10001)")
    assert [(change.before["n"], change.after["n"]) for change in store.take_changes()] == [(1, 3)]
    assert store.unseen == {"bag": ledger.REWRITTEN, "parted": ledger.DROPPED, "other.cache": ledger.TOO_MANY}
    run("INSERT INTO bag VALUES (2)")
    assert list_keys(store) == [("bag", 2, None, None)]


@pytest.mark.slow
@pytest.mark.cluster
def test_other_databases_are_read_and_can_be_dropped(port, run, store):
    run("CREATE DATABASE mail")
    assert store.take_changes() == []
    with contextlib.closing(connect("postgres", port, "mail")) as mail:
        mail("CREATE TABLE sent (id int PRIMARY KEY)", "INSERT INTO sent VALUES (7)")
    assert (list_keys(store), store.unseen) == ([("mail.sent", 7)], {})
    run("DROP DATABASE mail", "INSERT INTO item VALUES (1)")
    assert (list_keys(store), list(store.unseen)) == ([("item", 1)], ["mail"])


@pytest.mark.slow
@pytest.mark.cluster
def test_a_lost_connection_is_reported_and_close_leaves_nothing(port, run, monkeypatch):
    monkeypatch.setattr(postgres, "WATCH_INTERVAL_S", 600)
    ours = "FROM pg_stat_activity WHERE application_name = 'splitbrain'"
    with contextlib.closing(PostgresStore(build_server("postgres", port))) as store:
        run(f"SELECT pg_terminate_backend(pid, 9000) {ours}")
        with pytest.raises(OSError):
            store.take_changes()
        assert (store.take_changes(), list(store.unseen)) == ([], [""])
        run("INSERT INTO item VALUES (1)")
        assert list_keys(store) == [("item", 1)]
    run(f"DO $$ BEGIN WHILE EXISTS (SELECT {ours}) LOOP PERFORM pg_stat_clear_snapshot(), pg_sleep(0.01); END LOOP; END $$")


@pytest.mark.slow
@pytest.mark.cluster
def test_missing_privileges(port, run):
    with pytest.raises(StepError, match="cannot log in to db as postgres"):
        PostgresStore(build_server("postgres", port, password="wrong"))
    with pytest.raises(StepError, match='database "nope" does not exist'):
        PostgresStore(build_server("postgres", port, database="nope"))
    run("REVOKE SELECT ON bag FROM reader", "ALTER TABLE line ENABLE ROW LEVEL SECURITY")
    with contextlib.closing(PostgresStore(build_server("postgres", port, user="reader"))) as store:
        assert store.unseen == {"bag": "reader may not read it", "line": "row-level security hides rows from reader"}


@pytest.mark.cluster
def test_the_chunks_of_a_hypertable_have_its_name(run, store):
    run("CREATE SCHEMA _timescaledb_internal", "CREATE TABLE special () INHERITS (item)")
    for number in (1, 2):  # as TimescaleDB creates them
        chunk = f"_timescaledb_internal._hyper_1_{number}_chunk"
        run(f"CREATE TABLE {chunk} () INHERITS (item)", f"INSERT INTO {chunk} VALUES ({number})")
    run("INSERT INTO special VALUES (3)")
    assert list_keys(store) == [("item", 1), ("item", 2), ("special", 3, None, None)]


@pytest.mark.slow
@pytest.mark.cluster
@pytest.mark.parametrize("locking", ["SELECT n FROM item FOR UPDATE", "SELECT pg_advisory_xact_lock(1)"])
def test_a_session_that_waits_for_a_lock_is_reported(port, run, store, locking):
    run("INSERT INTO item VALUES (1, 0, '')")
    check_lock_waiter(store, lambda: connect("postgres", port), locking)
