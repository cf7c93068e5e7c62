"""Measures how long it takes to read what changed in a SQL server with 100 small tables and one of a million rows.

    ./dev prove stores [postgres|mariadb]...

Each figure is the median and the maximum of 7 calls of `take_changes`, each of which must return exactly the rows that were written.
"""

from __future__ import annotations

import contextlib
import random
import statistics
import sys
import time

from validation import TOP

from splitbrain.harness.scenarios.stores.mysql import MysqlStore
from splitbrain.harness.scenarios.stores.postgres import PostgresStore

sys.path.append(str(TOP))
from testkit import servers
from testkit.sql_changes import build_server, connect

ROWS, TABLES, CALLS = 1_000_000, 100, 7
SYSTEMS = {"postgres": (servers.run_postgres, PostgresStore), "mariadb": (servers.run_mariadb, MysqlStore)}
CASES = {  # the statements before each call, and how many rows they change
    "idle": ([], 0),
    "three small tables written": ([f"INSERT INTO t{table} VALUES ({{new}}, 0, 'x')" for table in range(3)], 3),
    "large table, insert": (["INSERT INTO large VALUES ({new}, 0, 'x')"], 1),
    "large table, the same row updated": (["UPDATE large SET n = n + 1 WHERE id = 5"], 1),
    "large table, a random row updated": (["UPDATE large SET n = n + 1 WHERE id = {old}"], 1),
    "large table, a row inserted and updated": (["INSERT INTO large VALUES ({new}, 0, 'x')", "UPDATE large SET n = 1 WHERE id = {new}"], 1),
}


def fill(run) -> None:
    """Create the tables, and a login that may only read them."""
    columns = "(id int PRIMARY KEY, n int, note varchar(80))"
    run(f"CREATE TABLE t0 {columns}", "INSERT INTO t0 VALUES " + ", ".join(f"({key}, 0, 'x')" for key in range(100)))
    for table in range(1, TABLES):
        run(f"CREATE TABLE t{table} {columns}", f"INSERT INTO t{table} SELECT * FROM t0")
    run(f"CREATE TABLE large {columns}")
    run("INSERT INTO large SELECT a.id * 10000 + b.id * 100 + c.id, 0, repeat('x', 60) FROM t0 a, t0 b, t0 c ORDER BY 1")


def measure(target: str) -> None:
    """Print the times for one system, with an administrator's login and with one that may only read."""
    start, open_store = SYSTEMS[target]
    rng, keys = random.Random(0), iter(range(ROWS, 2 * ROWS))
    with start() as port:
        if target == "postgres":
            with contextlib.closing(connect(target, port, "postgres")) as run:
                run("CREATE DATABASE shop", f"CREATE USER reader PASSWORD '{servers.PASSWORD}' IN ROLE pg_read_all_data")
        with contextlib.closing(connect(target, port)) as run:
            fill(run)
            if target == "postgres":
                run("VACUUM ANALYZE")
            else:
                run("ANALYZE TABLE large", f"CREATE USER reader IDENTIFIED BY '{servers.PASSWORD}'", "GRANT SELECT ON shop.* TO reader")
            for _ in range(2):  # the second time from the server's cache
                started = time.perf_counter()
                run("SELECT SUM(LENGTH(note)) FROM large")
            print(f"{target}: for comparison, one scan of the large table takes {1000 * (time.perf_counter() - started):.0f} ms")
            for label, login in (("administrator", {}), ("reader", {"user": "reader"})):
                time.sleep(3)  # the tables do not count as just written
                started = time.perf_counter()
                with contextlib.closing(open_store(build_server(target, port, **login))) as store:
                    print(f"{target}, {label}: opened in {1000 * (time.perf_counter() - started):.0f} ms")
                    for case, (statements, expected) in CASES.items():
                        times = []
                        for _ in range(CALLS):
                            values = {"new": next(keys), "old": rng.randrange(ROWS)}
                            run("SELECT 1", *(statement.format(**values) for statement in statements))
                            started = time.perf_counter()
                            changes = store.take_changes()
                            times.append(1000 * (time.perf_counter() - started))
                            assert (len(changes), store.unseen) == (expected, {}), (case, changes, store.unseen)
                        print(f"  {case:42}{statistics.median(times):8.1f} ms{max(times):8.0f} ms", flush=True)


if __name__ == "__main__":
    for name in sys.argv[1:] or SYSTEMS:
        measure(name)
