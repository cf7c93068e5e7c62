"""A random SQL workload, and the brute-force comparison of whole tables that a store's changes must equal."""

import contextlib
import functools
import json
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor

from splitbrain.harness.apps.scenarios import queries
from testkit import servers

UNKNOWN_THREAD = 1094  # MySQL's ER_NO_SUCH_THREAD


def build_server(target, port, **login):
    user = {"postgres": "postgres", "mariadb": "app"}[target]
    return queries.Server(target, "db", "127.0.0.1", port, {"user": user, "password": servers.PASSWORD, "database": "shop", **login})


def connect(target, port, database="shop"):
    """Return a function that runs a statement and returns its rows. Its attribute `close` ends the session."""
    driver, login = queries.import_driver(target), {"host": "127.0.0.1", "port": port, "password": servers.PASSWORD, "autocommit": True}
    if target == "postgres":
        connection = driver.connect(**login, user="postgres", dbname=database, prepare_threshold=None)
    else:
        connection = driver.connect(**login, user="app", database=database)

    def run(*statements):
        cursor = connection.cursor()
        for statement in statements:
            cursor.execute(statement)
        names = [column[0] for column in cursor.description or ()]
        return [dict(zip(names, map(queries.convert_value, row), strict=True)) for row in cursor.fetchall()] if names else []

    run.close = functools.cache(connection.close)  # PyMySQL refuses a second call
    return run


def kill_mysql_sessions(run, user):
    """End the sessions of a user, except that of `run`."""
    for session in run(f"SELECT id AS id FROM information_schema.processlist WHERE user = '{user}' AND id <> CONNECTION_ID()"):
        try:
            run(f"KILL {session['id']}")
        except queries.import_driver("mariadb").OperationalError as error:
            if error.args[0] != UNKNOWN_THREAD:  # a session stays in the list for a moment after its client has closed it
                raise


def check_lock_waiter(store, open_session, locking):
    """Check that a store reports a waiter exactly while a second session runs the statement `locking` too."""
    with ThreadPoolExecutor(1) as pool, contextlib.closing(open_session()) as waiter:
        with contextlib.closing(open_session()) as holder:
            holder("BEGIN", locking)
            assert not store.has_lock_waiter()
            waiting, end = pool.submit(waiter, locking), time.monotonic() + 10
            while not store.has_lock_waiter():
                assert time.monotonic() < end
        waiting.result()
        assert not store.has_lock_waiter()


def count_rows(run, tables):
    return Counter((table, json.dumps(row, sort_keys=True)) for table in tables for row in run(f"SELECT * FROM {table}"))


def apply_changes(rows, changes):
    """Apply changes to the result of `count_rows`. Each must be a real change, of a row that exists."""
    for change in changes:
        assert change.before != change.after, change
        if change.before is not None:
            rows[key := (change.table, json.dumps(change.before, sort_keys=True))] -= 1
            assert rows[key] >= 0, change
    rows.update((change.table, json.dumps(change.after, sort_keys=True)) for change in changes if change.after is not None)


def choose_statement(rng, tables, lane, lanes, keys=60):
    """Return a write to a table with the columns id, n and note. Sessions of different lanes write different rows."""
    table, key, other = rng.choice(tables), rng.randrange(keys) * lanes + lane, rng.randrange(keys) * lanes + lane
    note = rng.choice(["NULL", "''", "'é'", f"repeat('{rng.random()}', {rng.choice([1, 30, 600])})"])
    return rng.choice(
        [
            *[f"INSERT INTO {table} (id, n, note) VALUES ({key}, {rng.randrange(3)}, {note})"] * 3,
            f"UPDATE {table} SET n = n + 1 WHERE id IN ({key}, {other})",
            f"UPDATE {table} SET note = {note} WHERE id = {key}",
            f"UPDATE {table} SET id = {other} WHERE id = {key}",
            f"UPDATE {table} SET n = n WHERE id = {key}",
            f"DELETE FROM {table} WHERE id = {key}",
            f"SELECT id FROM {table} WHERE id = {key} FOR UPDATE",
        ]
    )


def check_workload(rng, open_store, open_session, tables, steps, chores=("SELECT 1",), keys=60):
    """Interleave transactions, savepoints and chores with looks, and compare each look with the tables. Return the number of changes."""
    sessions, reader = [open_session() for _ in range(3)], open_session()
    is_open, store, rows, seen = [False] * 3, None, Counter(), 0

    def write(lane):
        run = sessions[lane]
        if is_open[lane]:
            run("SAVEPOINT s")
        try:
            run(choose_statement(rng, tables, lane, 3, keys))
            failed = rng.random() < 0.1
        except Exception as error:  # a duplicate key, a missing parent or a lock
            if not type(error).__module__.startswith(("psycopg", "pymysql")) or "syntax" in str(error):
                raise
            failed = True
        if is_open[lane] and failed:
            run("ROLLBACK TO SAVEPOINT s")

    try:
        for step in range(steps):
            lane, draw = rng.randrange(3), rng.random()
            if step == 30:  # while transactions are open
                store, rows = open_store(), count_rows(reader, tables)
            elif draw < 0.12:
                sessions[lane](rng.choice(["COMMIT"] * 3 + ["ROLLBACK"]) if is_open[lane] else "BEGIN")
                is_open[lane] = not is_open[lane]
            elif draw < 0.13:
                reader(rng.choice(chores))
            elif draw < 0.25 and store:
                changes = store.take_changes()
                keyed = [(change.table, change.key) for change in changes if store.describe_table(change.table).key]
                assert len(set(keyed)) == len(keyed)
                apply_changes(rows, changes)
                assert +rows == count_rows(reader, tables), step
                seen += len(changes)
            else:
                write(lane)
        assert store.unseen == {}
        return seen
    finally:
        for each in (*sessions, reader, *filter(None, [store])):
            each.close()
