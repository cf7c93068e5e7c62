"""Whatever the tests have done to a real PostgreSQL, MariaDB or MySQL, its own dump is the same afterwards, or the loss is named."""

import contextlib
import csv
import multiprocessing
import os
import random
import signal
import subprocess
from functools import partial

import pytest

from splitbrain.harness.apps.recording.state import sql
from splitbrain.harness.apps.recording.state.programs import Exit
from splitbrain.harness.apps.recording.state.project import call_patiently
from splitbrain.harness.apps.recording.state.restorable import INSTRUCTIONS, RestoreError
from splitbrain.harness.core.errors import SetupError
from testkit import servers
from testkit.sql_changes import connect
from testkit.sql_migrations import RandomSuite
from testkit.sql_states import install_mysql_clients, run_program
from tests.harness.apps.recording.state import restored_servers
from tests.harness.apps.recording.state.restored_servers import VALUES

pytestmark = [pytest.mark.cluster, pytest.mark.slow]
address, server = restored_servers.address, restored_servers.server
SEEDS = range(int(os.environ.get("RESTORE_SEEDS", "3")))


def only(*products):
    return pytest.mark.parametrize("address", products, indirect=True)


def assert_same(server, before, context=""):
    after = server.dump_all()
    assert ([key[2][:200] for key in before - after], [key[2][:200] for key in after - before]) == ([], []), context


def create_suite(server, seed):
    server.site_changes["is_application_halted"] = lambda: True
    suite = RandomSuite(random.Random(seed), server.target, server.run, VALUES[server.product])
    suite.create_schema()
    return suite


def record(server, suite, seed, migrations):
    """Write and migrate between checkpoints, and jump to some of them as trials do."""
    rng, state = random.Random(seed), server.begin()
    steps = [suite.write] * 12 + [suite.migrate] * migrations
    rng.shuffle(steps)
    for checkpoint, step in enumerate(steps, 1):
        step()
        call_patiently("db", partial(state.save, checkpoint))
        if rng.random() < 0.2:
            with contextlib.suppress(RestoreError):  # a migration lies between
                state.restore(rng.randrange(checkpoint))
    return state


@pytest.mark.parametrize("seed", SEEDS)
def test_random_schemas_writes_and_migrations_leave_the_same_dump(server, seed):
    suite = create_suite(server, seed)
    before, migrations = server.dump_all(), (1, 5, 0)[seed % 3]
    assert record(server, suite, seed, migrations).finish() == []
    assert_same(server, before, suite.done)
    assert suite.done and (migrations or not server.notes)


def test_the_dump_is_the_same_after_a_kill_in_the_middle_of_a_load(server, tmp_path_factory):
    def load_half_and_die(argv, env, write, stdin=()):
        if b"CREATE TABLE" not in (script := b"".join(stdin)):
            return run_program(argv, env, write, [script])
        run_program(argv, env, write, [script[: script.rindex(b"CREATE TABLE")]])
        return os.kill(os.getpid(), signal.SIGKILL)

    def run_and_die():
        server.site_changes["run_program"] = load_half_and_die
        record(server, suite, 1000, migrations=6).finish()

    suite = create_suite(server, 1000)
    before = server.dump_all()
    (process := multiprocessing.get_context("fork").Process(target=run_and_die)).start()
    process.join()
    assert process.exitcode == -signal.SIGKILL
    recovery = server.recover()
    assert any("has another schema" in line for line in recovery.describe_changes())
    recovery.save_current(saved := tmp_path_factory.mktemp("saved"))
    assert (saved / "dump" / INSTRUCTIONS).exists()
    assert recovery.restore() == []
    assert_same(server, before)
    assert server.recover().describe_changes() == []


def test_a_dropped_database_and_its_accounts_come_back(server):
    server.run("DROP USER IF EXISTS reader", "CREATE USER reader", "GRANT SELECT ON item TO reader")
    before, state = server.dump_all(), server.begin()
    assert state.explain_no_copy() == "" and "databases that are new by then are dropped" in state.describe()[-1]
    server.run.close()
    with contextlib.closing(connect(server.target, server.port, "postgres" if server.target == "postgres" else "other")) as admin:
        admin("DROP DATABASE shop", "DROP USER reader", "CREATE DATABASE young", "CREATE USER newcomer")
    assert state.finish() == []
    assert_same(server, before)
    reloaded, dropped = server.notes
    assert "shop" in reloaded and "schema" in reloaded
    assert "young" in dropped and "dropped" in dropped


def test_the_instructions_load_the_copy_without_splitbrain(server):
    before = server.dump()
    server.begin().close()
    server.run("DELETE FROM item", "ALTER TABLE bag ADD x int", "CREATE TABLE extra (id int)")
    server.run.close()
    script = 'docker() { shift 5; "$@"; }\n' + (server.folder / "dump" / INSTRUCTIONS).read_text()
    path = f"{install_mysql_clients()}:{os.environ['PATH']}" if server.product == "mysql" else os.environ["PATH"]
    env = {"PATH": path, "PGPASSWORD": servers.PASSWORD, "MYSQL_PWD": servers.PASSWORD}
    done = subprocess.run(["sh", "-c", script], cwd=server.folder / "dump", env=env, capture_output=True)
    assert server.dump() == before, done.stderr


def test_a_damaged_dump_drops_nothing_and_the_rows_still_come_back(server):
    state = server.begin()
    [script] = (server.folder / "dump").glob("*-shop.sql")
    script.write_bytes(script.read_bytes()[:500])
    server.run("DELETE FROM item", "CREATE TABLE extra (id int)", "CREATE DATABASE young")
    with pytest.raises(RestoreError, match="the database shop in db could not be loaded from its complete copy"):
        state.finish()
    assert len(server.run("SELECT * FROM item")) == 3 and server.run("SELECT * FROM extra") == []
    server.run("DROP DATABASE young")  # it might have been a renamed one


def test_damaged_rows_are_replaced_by_the_dump(server):
    before = server.dump_all()
    server.begin().close()
    (server.folder / sql.ROWS).write_bytes(b"")
    server.run("DELETE FROM item")
    assert server.recover().restore() == []
    assert_same(server, before)


def test_without_a_dump_a_table_or_a_row_costs_only_itself(server):
    server.site_changes["run_program"] = lambda *_: Exit(127)
    server.run("CREATE TABLE notes (id int, note text)", "INSERT INTO notes VALUES (1, 'a \"b\", c')")
    state = server.begin()
    assert state.explain_no_copy().startswith("the container of db has no ")
    server.run("DELETE FROM item", "ALTER TABLE item ADD CONSTRAINT small CHECK (n < 3)", "ALTER TABLE notes ADD x int")
    with pytest.raises(RestoreError, match=r"notes in db/shop is gone or has other columns.*item in db/shop has other rows"):
        state.finish()
    assert [len(server.run(f"SELECT * FROM {table}")) for table in ("item", "line", "notes")] == [2, 2, 1]
    saved = {path.stem.partition("-")[2]: list(csv.reader(path.read_text().splitlines())) for path in server.folder.glob("*/*.csv")}
    assert saved["notes"] == [["1", 'a "b", c']] and [row[:2] for row in saved["item"]] == [["3", "3"]]
    server.run("ALTER TABLE item DROP CONSTRAINT small", "ALTER TABLE notes DROP x")
    assert server.recover().restore() == [] and len(server.run("SELECT * FROM item")) == 3


def test_a_server_whose_storage_has_become_foreign_is_not_touched(server):
    def check_paths(_):
        if is_foreign:
            raise SetupError("db keeps its data on the bind mount /srv")

    is_foreign, server.site_changes["check_paths"] = False, check_paths
    state = server.begin()
    server.run("DELETE FROM item")
    is_foreign = True
    with pytest.raises(SetupError):
        state.finish()
    assert server.run("SELECT * FROM item") == []


@only("postgres")
def test_a_script_that_fails_leaves_the_database_in_place(server):
    def break_loads(argv, env, write, stdin=()):
        return run_program(argv, env, write, [b"".join(stdin).replace(b"CREATE TRIGGER", b"CREATE secret")])

    server.site_changes["run_program"] = break_loads
    before, state = server.dump_all(), server.begin()
    server.run("DELETE FROM item", "CREATE TABLE extra (id int)")
    with pytest.raises(RestoreError, match="could not be loaded") as caught:
        state.finish()
    assert "secret" not in str(caught.value)
    server.connect()("DROP TABLE extra")
    assert_same(server, before)


@only("postgres")
def test_a_function_that_needs_the_search_path_is_loaded(server):
    server.run("CREATE FUNCTION total() RETURNS bigint LANGUAGE sql AS 'SELECT count(*) FROM item'")
    server.run("ALTER TABLE line ADD CHECK (total() >= 0)")
    before, state = server.dump_all(), server.begin()
    server.run("ALTER TABLE item ALTER n SET DEFAULT 1")
    assert state.finish() == []
    (reloaded,) = server.notes
    assert "shop" in reloaded and "schema" in reloaded
    assert_same(server, before)


@only("postgres")
def test_sequences_views_and_published_tables_come_back_without_a_load(server):
    server.run("CREATE SEQUENCE hib INCREMENT 50", "SELECT nextval('hib')", "CREATE PUBLICATION everything FOR ALL TABLES")
    server.run("CREATE MATERIALIZED VIEW ids AS SELECT id FROM item", "CREATE UNIQUE INDEX ON ids (id)")
    before, state = server.dump_all(), server.begin()
    server.run("ALTER SEQUENCE hib RESTART", "INSERT INTO bag VALUES (1)", "INSERT INTO item VALUES (9)")
    server.run("REFRESH MATERIALIZED VIEW CONCURRENTLY ids")
    assert (state.finish(), server.notes, len(server.run("TABLE ids"))) == ([], [], 3)
    assert_same(server, before)


@only("postgres")
def test_a_view_that_was_out_of_date_is_named(server):
    server.run("CREATE MATERIALIZED VIEW ids AS SELECT id FROM item", "INSERT INTO item VALUES (9)")
    state = server.begin()
    server.run("REFRESH MATERIALIZED VIEW ids")
    assert state.finish() == ["the materialized view ids in db/shop was refreshed, and its earlier rows cannot be computed again"]


@only("postgres")
def test_only_a_hypertable_is_refused(server):
    server.run("CREATE SCHEMA _timescaledb_catalog", "CREATE TABLE _timescaledb_catalog.hypertable (table_name name)")
    state = server.begin()
    server.run("CREATE TABLE metrics (at date); INSERT INTO _timescaledb_catalog.hypertable VALUES ('metrics')")
    with pytest.raises(RestoreError, match="db has the TimescaleDB hypertable metrics"):
        state.restore(0)
    with pytest.raises(SetupError, match="db has the TimescaleDB hypertable metrics"):
        server.open()


@only("mariadb")
def test_a_conflict_under_snapshot_isolation_is_retried(server, monkeypatch):
    def write_meanwhile(*arguments):
        monkeypatch.setattr(server.module, "build_deletes", build_deletes)
        server.run("UPDATE bag SET n = 8 WHERE id = 7")
        return build_deletes(*arguments)

    server.run("SET GLOBAL innodb_snapshot_isolation = ON")
    before, state, build_deletes = server.dump(), server.begin(), server.module.build_deletes
    server.run("INSERT INTO bag VALUES (7, 7, NULL)")
    monkeypatch.setattr(server.module, "build_deletes", write_meanwhile)
    state.restore(0)
    assert server.dump() == before


@only("mysql")
@pytest.mark.parametrize("migration", ["SELECT 1", "ALTER TABLE js ADD x int"])
def test_json_keeps_its_types_and_floats_their_digits(server, migration):
    scalars = [
        "19.90",
        "19.99",
        "NOW()",
        "CURDATE()",
        "CURTIME(3)",
        "CAST(5 AS DECIMAL)",
        "1.5e0",
        "1e-7",
        "0.1234567890123456789",
        "'1.10'",
    ]
    server.run("CREATE TABLE js (id int AUTO_INCREMENT PRIMARY KEY, k int DEFAULT 0, f float DEFAULT 0, j json)")
    server.run(*(f"INSERT INTO js (f, j) VALUES (1.0000001, JSON_OBJECT('é \"', JSON_ARRAY({scalar})))" for scalar in scalars))
    server.run("INSERT INTO js (j) VALUES (CAST(2.50 AS JSON)), (JSON_OBJECT('a', 19.99)), (NULL)")
    query = "SELECT k, f * 1e0 AS f, CAST(j AS CHAR) AS j, JSON_TYPE(JSON_EXTRACT(j->'$.*', '$[0][0]')) AS type FROM js ORDER BY id"
    before, state = server.run(query), server.begin()
    server.run("UPDATE js SET k = k + 1")
    state.save(1)
    for checkpoint in (0, 1):
        state.restore(checkpoint)
    server.run(migration)
    assert (state.finish(), server.connect()(query)) == ([], before)


def check_awkward(server, setup, during, query):
    """What a dump leaves out is compared by a query."""
    server.run(*setup)
    before, rows, state = server.dump_all(), server.run(query), server.begin()
    server.run(*during)
    assert (state.finish(), server.connect()(query)) == ([], rows)
    assert_same(server, before)


@only("postgres")
def test_orphans_extensions_subscriptions_and_role_options_survive_a_load(server):
    setup = [
        "SET session_replication_role = replica; INSERT INTO line VALUES (99)",
        "CREATE EXTENSION hstore VERSION '1.4'; CREATE ROLE plain LOGIN",
        f"CREATE SUBSCRIPTION s CONNECTION 'host=127.0.0.1 port={server.port}' PUBLICATION p WITH (connect = false)",
    ]
    during = ["DROP SCHEMA public CASCADE", "ALTER ROLE plain PASSWORD 'x' VALID UNTIL '2020-01-01' CONNECTION LIMIT 1"]
    check_awkward(server, setup, during, "SELECT extversion FROM pg_extension ORDER BY extname")
    server.connect()("ALTER SUBSCRIPTION s SET (slot_name = NONE)", "DROP SUBSCRIPTION s")


@only("postgres")
@pytest.mark.parametrize("change", ["ALTER TABLE item DISABLE TRIGGER ALL", "ALTER EXTENSION hstore UPDATE", "SELECT lo_create(7)"])
def test_changes_that_a_dump_of_the_schema_does_not_show(server, change):
    query = "SELECT extversion, tgenabled::text FROM pg_extension, pg_trigger ORDER BY 1, 2"
    check_awkward(server, ["CREATE EXTENSION hstore VERSION '1.4'"], [change], query)


@only("postgres")
def test_the_rows_of_a_template_come_back(server):
    with contextlib.closing(connect("postgres", server.port, "template1")) as run:
        run("CREATE TABLE seeds AS SELECT 1 AS id")
        before, state = server.dump_all(), server.begin()
        run("DELETE FROM seeds")
    assert state.finish() == []
    assert_same(server, before)
    with contextlib.closing(connect("postgres", server.port, "template1")) as run:
        run("DROP TABLE seeds")


@only("mariadb", "mysql")
def test_what_the_server_would_not_take_back_from_its_dump(server):
    wide = ", ".join(f"c{number} text" for number in range(15))
    setup = [
        "SET GLOBAL max_allowed_packet = 16777216, SESSION innodb_strict_mode = 0",
        f"CREATE TABLE attachment (id int PRIMARY KEY, data longblob, {wide}) ROW_FORMAT COMPACT",
        "INSERT INTO attachment (id, data) VALUES (1, repeat('a', 9000000))",
        "CREATE TRIGGER why BEFORE UPDATE ON bag FOR EACH ROW SET NEW.n = 1 -- why\n",
        *("CREATE USER stale", "CREATE TABLE gone (id int)", "GRANT SELECT ON gone TO stale", "DROP TABLE gone"),
    ]
    during = ["DROP DATABASE shop", "CREATE DATABASE shop CHARSET latin1", "GRANT ALL ON young.* TO stale, CURRENT_USER WITH GRANT OPTION"]
    check_awkward(server, setup, during, "SELECT LENGTH(data) FROM attachment")


@only("mariadb", "mysql")
def test_views_routines_and_events_that_the_tests_left_alone_are_not_replaced(server):
    server.run("CREATE PROCEDURE kept() SELECT 1 -- why\n", "CREATE PROCEDURE dropped() SELECT 2 -- why\n")
    server.run("CREATE EVENT dropped ON SCHEDULE EVERY 1 DAY DISABLE DO SELECT 1")
    # The server drops an event that is created after its time.
    server.run("SET timestamp = 1000000000", "CREATE EVENT late ON SCHEDULE AT '2002-01-01' DISABLE DO SELECT 1", "SET timestamp = DEFAULT")
    if server.product == "mysql":  # its dump has a name that is too long for a column
        server.run(f"CREATE VIEW wide AS SELECT * FROM (SELECT concat(id, '{'a' * 70}') FROM item) t")
    before, state = server.dump_all(), server.begin()
    server.run("DROP PROCEDURE dropped", "DROP EVENT dropped", "CREATE VIEW young AS SELECT 1")
    assert state.finish() == []
    assert_same(server, before)
    server.connect()("DROP EVENT late")
    with pytest.raises(RestoreError, match="event late"):
        server.recover().restore()


@only("mariadb")
def test_a_row_that_breaks_its_check_survives_a_load(server):
    setup = ["CREATE TABLE stock (n int CHECK (n > 0))", "SET check_constraint_checks = 0", "INSERT INTO stock VALUES (0)"]
    check_awkward(server, setup, ["ALTER TABLE stock ADD x int"], "SELECT * FROM stock")


@only("mariadb", "mysql")
def test_emoji_in_a_definition_are_kept_or_their_loss_is_named(server):
    column = "mood enum('👍', '👎') COLLATE utf8mb4_bin"
    server.run(f"CREATE TABLE votes ({column}, answer enum('?'))", "INSERT INTO votes VALUES (2, 1)")
    state = server.begin()
    assert "shop.votes.mood" in state.explain_no_copy()
    server.run("ALTER TABLE bag ADD x int")
    assert (state.finish(), server.connect()("SELECT mood FROM votes")) == ([], [{"mood": "👎"}])
    server.connect()("ALTER TABLE votes ADD x int")
    with pytest.raises(RestoreError, match=r"shop.votes.mood in db has `\?` for the emoji"):
        server.recover().restore()
    server.connect()("SET sql_mode = ''", f"ALTER TABLE votes MODIFY {column}")
    assert (server.recover().restore(), server.connect()("SELECT mood FROM votes")) == ([], [{"mood": "👎"}])


@only("mariadb")
def test_a_statement_that_fails_is_a_loss_and_costs_only_itself(server):
    server.site_changes["run_program"] = lambda argv, env, write, stdin=(): run_program(
        argv, env, write, [b"".join(stdin).replace(b"TRIGGER log", b"TRIGGER 'log")]
    )
    state = server.begin()
    server.run("DROP DATABASE shop")
    with pytest.raises(RestoreError, match="could not be loaded"):
        state.finish()
    assert len(server.connect()("SHOW TABLES")) == 5


@only("postgres")
def test_a_program_that_fails_is_never_taken_for_a_success(server, tmp_path_factory):
    def run_or_fail(argv, env, write, stdin=()):
        return Exit(1, "out of memory") if any(word in argv for word in failing) else run_program(argv, env, write)  # without its input

    failing, server.site_changes["run_program"] = [], run_or_fail
    state = server.begin()
    server.run("CREATE ROLE stays")
    with pytest.raises(RestoreError, match="the accounts of db differ"):
        state.finish()
    second = server.open()
    assert second.explain_no_copy() == ""
    failing.append("--create")
    with pytest.raises(RestoreError, match="pg_dump failed in db: out of memory"):
        second.begin(tmp_path_factory.mktemp("second"))
    failing.append("--version")
    with pytest.raises(RestoreError, match="its schema cannot be verified"):
        server.recover().restore()


@only("postgres")
@pytest.mark.parametrize(
    ("change", "is_erased"),
    [
        ("INSERT INTO item VALUES (9); UPDATE item SET n = 0 WHERE id = 1; ALTER TABLE line ADD x int; DROP TABLE flat", False),
        ("DELETE FROM item WHERE id = 3", True),
        ("TRUNCATE line; INSERT INTO line VALUES (1), (2), (3)", True),
        ("DROP TABLE line", True),
    ],
)
def test_only_removed_rows_count_as_erased(server, change, is_erased):
    state = server.begin()
    server.run(change)
    assert state.is_erased() is is_erased


@only("postgres")
def test_rows_that_could_not_be_inserted_again_are_refused(server):
    is_18 = int(server.run("SHOW server_version_num")[0]["server_version_num"]) >= 180000
    if is_18:
        server.run("ALTER TABLE item ADD CHECK (n > 1) NOT ENFORCED")
    server.open().close()
    server.run(f"ALTER TABLE item ADD CONSTRAINT c {'NOT NULL note' if is_18 else 'CHECK (note IS NOT NULL)'} NOT VALID")
    with pytest.raises(SetupError, match="break its NOT VALID constraint c"):
        server.open()
