"""A restore of a real PostgreSQL never destroys what the tests left alone, although pg_dump omits it or cannot load it."""

import contextlib
import itertools
import json
import multiprocessing
import os
import signal

import psycopg
import pytest

from splitbrain.harness.apps.recording.state.restorable import RestoreError
from splitbrain.harness.core.errors import SetupError
from testkit.sql_changes import connect
from tests.harness.apps.recording.state import restored_servers

pytestmark = [pytest.mark.cluster, pytest.mark.slow, pytest.mark.parametrize("address", ["postgres"], indirect=True)]
address, server = restored_servers.address, restored_servers.server
MIGRATION = "CREATE INDEX extra ON item (n)"
QUEUE = "CREATE EXTENSION citext; CREATE TABLE queue AS SELECT 7 AS id; ALTER EXTENSION citext ADD TABLE queue"
EXTENSIONS = "CREATE EXTENSION pg_buffercache; CREATE EXTENSION earthdistance CASCADE; CREATE EXTENSION dict_int"
OMITTED = {  # a part of its name -> how it is made, and whether that can be known without a load
    "queue": (QUEUE, True),
    "mine": ("CREATE TRIGGER mine INSTEAD OF INSERT ON pg_buffercache FOR EACH ROW EXECUTE FUNCTION log()", True),
    "small": ("ALTER DOMAIN earth ADD CONSTRAINT small CHECK (VALUE IS NOT NULL)", True),
    "helper": ("CREATE FUNCTION pg_catalog.helper() RETURNS int LANGUAGE sql AS 'SELECT 1'", True),
    "earth": ("CREATE OR REPLACE FUNCTION earth() RETURNS float8 LANGUAGE sql IMMUTABLE AS 'SELECT 3959::float8'", False),
    "intdict": ("ALTER TEXT SEARCH DICTIONARY intdict (MAXLEN = 3)", False),
    "information_schema": ("REVOKE SELECT ON information_schema.tables FROM PUBLIC", False),
    "child": ("CREATE TABLE child (own int) INHERITS (bag); ALTER TABLE bag ADD late int", False),
}


def administer(server, *statements):
    with contextlib.closing(connect("postgres", server.port, "postgres")) as run:
        return run(*statements)


def list_databases(server):
    return administer(server, "SELECT oid, datname, datallowconn FROM pg_database ORDER BY datname")


def remove_inventories(server):
    """Make the copy one of an earlier release."""
    path = server.folder / "dump" / "index.json"
    index = json.loads(path.read_text())
    index.pop("inventories", None)
    path.write_text(json.dumps(index))


@pytest.mark.parametrize(("name", "is_earlier"), [*((name, False) for name in OMITTED), ("queue", True), ("earth", True)])
def test_a_database_stays_if_its_dump_lacks_something(server, name, is_earlier):
    setup, is_foreseen = OMITTED[name]
    server.run(EXTENSIONS, setup)
    databases, before, state = list_databases(server), server.dump(), server.begin()
    if is_earlier:
        remove_inventories(server)
    server.run(MIGRATION, "DELETE FROM item")
    with pytest.raises(RestoreError, match=name):
        state.finish()
    assert list_databases(server) == databases
    assert name in state.explain_no_copy() or not is_foreseen
    server.connect()("DROP INDEX extra")  # as the hint says
    assert server.dump() == before
    assert server.recover().describe_changes() == []


@pytest.mark.parametrize("is_earlier", [False, True])
def test_ordinary_extensions_are_loaded_with_their_owners_and_grants(server, is_earlier):
    server.run("DROP ROLE IF EXISTS keeper", "CREATE ROLE keeper", "ALTER DATABASE shop OWNER TO keeper")
    server.run("SET ROLE keeper; CREATE EXTENSION hstore VERSION '1.4'; RESET ROLE", "ALTER EXTENSION hstore UPDATE")
    server.run(EXTENSIONS, "GRANT SELECT ON pg_buffercache TO keeper", "CREATE TEMP TABLE scratch (id serial PRIMARY KEY)")
    state = server.begin()
    assert state.explain_no_copy() == ""
    if is_earlier:
        remove_inventories(server)
    server.run(MIGRATION, "CREATE EXTENSION citext")
    assert state.finish() == []
    assert server.connect()("SELECT extname FROM pg_extension WHERE extowner = 'keeper'::regrole") == [{"extname": "hstore"}]
    assert server.recover().describe_changes() == []


def test_a_change_that_no_dump_shows_is_undone(server):
    server.run("CREATE EXTENSION citext")
    state = server.begin()
    server.run("CREATE TABLE queue (id int)", "ALTER EXTENSION citext ADD TABLE queue")
    assert state.finish() == []
    assert server.connect()("SELECT 1 FROM pg_class WHERE relname = 'queue'") == []


def test_an_omitted_object_that_the_tests_drop_is_named_and_the_rest_comes_back(server):
    server.run(EXTENSIONS, OMITTED["mine"][0])
    before, state = server.dump_all(), server.begin()
    server.run("DROP SCHEMA public CASCADE")
    with pytest.raises(RestoreError, match="trigger mine"):
        state.finish()
    assert server.dump_all() == before


def test_a_database_stays_if_a_load_would_change_its_rows(server):
    rate = "CREATE OR REPLACE FUNCTION rate() RETURNS int IMMUTABLE LANGUAGE sql AS 'SELECT {}'"
    server.run(rate.format(16), "CREATE TABLE bill (net int, tax int GENERATED ALWAYS AS (net * rate()) STORED)")
    server.run("INSERT INTO bill VALUES (1)", rate.format(19))
    state = server.begin()
    server.run(MIGRATION)
    with pytest.raises(RestoreError, match="bill"):
        state.finish()
    assert server.connect()("SELECT tax FROM bill") == [{"tax": 16}]


@pytest.mark.parametrize("migration", ["SELECT", MIGRATION])
def test_rows_that_no_longer_pass_their_checks_come_back(server, migration):
    server.run("CREATE DOMAIN future AS timestamptz CHECK (VALUE >= now())", "CREATE TABLE slots (times future[])")
    server.run("CREATE TABLE offers (until timestamptz CHECK (until >= now()), CHECK (true)) PARTITION BY RANGE (until)")
    server.run("CREATE TABLE all_offers PARTITION OF offers DEFAULT")
    server.run("INSERT INTO offers VALUES (now())", "INSERT INTO slots VALUES (ARRAY[now()])")
    before, state = server.dump_all(), server.begin()
    server.run("DELETE FROM offers", "UPDATE slots SET times = ARRAY[now()]")
    state.restore(0)
    assert server.dump_all() == before
    server.run("DELETE FROM offers", migration)
    assert (state.finish(), server.dump_all()) == ([], before)
    assert "offers" in state.explain_no_copy() and "slots" in state.explain_no_copy()
    for statement in ("INSERT INTO offers VALUES ('2000-01-01')", "INSERT INTO slots VALUES ('{2000-01-01}')"):
        with pytest.raises(psycopg.errors.CheckViolation):
            server.connect()(statement)


def test_apache_age_is_refused(server):
    server.run("CREATE EXTENSION citext", "UPDATE pg_extension SET extname = 'age' WHERE extname = 'citext'")
    with pytest.raises(SetupError, match="extension age"):
        server.open()


def test_a_database_that_an_earlier_release_set_aside_is_not_dropped(server):
    server.run(QUEUE)
    server.begin().close()
    remove_inventories(server)
    server.run.close()
    administer(server, "ALTER DATABASE shop RENAME TO splitbrain_replaced_0a1b2c3d")
    with pytest.raises(RestoreError, match="splitbrain_replaced_0a1b2c3d"):
        server.recover().restore()
    administer(server, "DROP DATABASE shop", "ALTER DATABASE splitbrain_replaced_0a1b2c3d RENAME TO shop")
    assert (server.recover().restore(), server.connect()("TABLE queue")) == ([], [{"id": 7}])


def restore_and_die(server, step):
    """Die after this many statements that change a database."""
    execute, steps = psycopg.Connection.execute, itertools.count(1)

    def execute_or_die(connection, statement, *arguments, **options):
        result = execute(connection, statement, *arguments, **options)
        if str(statement).startswith(("ALTER DATABASE", "DROP DATABASE")) and next(steps) == step:
            os.kill(os.getpid(), signal.SIGKILL)
        return result

    psycopg.Connection.execute = execute_or_die
    with contextlib.suppress(RestoreError):
        server.recover().restore()


@pytest.mark.parametrize("is_complete", [False, True])
def test_heal_works_after_a_kill_at_any_step(server, is_complete):
    server.run("CREATE TABLE queue AS SELECT 7 AS id" if is_complete else QUEUE)
    before = server.dump_all()
    server.begin().close()
    for step in itertools.count(1):
        server.connect()(MIGRATION, "DELETE FROM item")
        process = multiprocessing.get_context("fork").Process(target=restore_and_die, args=(server, step))
        process.start()
        process.join()
        with contextlib.nullcontext() if is_complete else pytest.raises(RestoreError, match="queue"):
            server.recover().restore()
        assert server.connect()("TABLE queue") == [{"id": 7}], step
        if not is_complete:
            server.connect()("DROP INDEX extra")
        assert server.dump_all() == before, step
        if process.exitcode != -signal.SIGKILL:
            break
    assert (process.exitcode, step > 5) == (0, True)
