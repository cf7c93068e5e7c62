"""Each statement and program of a PostgreSQL restore reaches the right database, with the settings that keep it exact and bounded."""

import contextlib
import json
from types import SimpleNamespace
from unittest.mock import MagicMock, call

import psycopg
import pytest
from psycopg import errors

from splitbrain.harness.apps.recording.state import postgres, postgres_catalog, postgres_dump
from splitbrain.harness.apps.recording.state.postgres_dump import CLOSED, PostgresDumper
from splitbrain.harness.apps.recording.state.postgres_script import prepare_lines, quote_text
from splitbrain.harness.apps.recording.state.programs import Exit
from splitbrain.harness.apps.recording.state.sql_dump import DumpError
from splitbrain.harness.apps.recording.state.sql_server import COPY_TIMEOUT_S
from splitbrain.harness.apps.scenarios.queries import Server
from splitbrain.harness.apps.scenarios.stores.postgres import DATABASES
from splitbrain.harness.apps.scenarios.stores.postgres_database import IMAGE, SETTINGS
from tests.harness.apps.recording.state.postgres_restore_fixtures import ADDRESS, BLOCKS, IDS, ITEM, NEW, OLD, OLD_DIGEST, db, load, restore
from tests.harness.apps.recording.state.scripted_sql import catch, in_turn

__all__ = ["db", "load"]  # fixtures
PSQL = ["/pg/bin/psql", "--no-psqlrc", "--no-password", "--quiet"]
TIME_LIMIT = f"statement_timeout = '{COPY_TIMEOUT_S}s'"


def change_catalog(db, answers):
    """Let the server read its schema anew, as after DDL."""
    db.answers |= answers
    db.databases[0].catalog = SimpleNamespace(**vars(db.databases[0].catalog))
    with db.server.hold() as schema:
        db.sent.clear()
    return schema


def test_a_run_and_heal_get_the_same_server_and_a_dumper_for_the_site(db, monkeypatch):
    for name in ("RestorableSql", "SqlRecovery"):
        monkeypatch.setattr(postgres, name, lambda *arguments: arguments)
    for opened, rest in ((postgres.open_state("site"), []), (postgres.recover("site", "folder"), ["folder"])):
        site, kind, dumper, *others = opened
        assert (site, kind, type(dumper), dumper.site, others) == ("site", postgres.PostgresServer, PostgresDumper, "site", rest)


def test_the_observer_shares_the_images_and_follows_the_server_to_a_new_address(db, monkeypatch):
    monkeypatch.setattr(postgres, "PostgresStore", open_store := MagicMock())
    server = postgres.PostgresServer(SimpleNamespace(locate=MagicMock(side_effect=["old", "new"])))
    open_store.assert_called_once_with("old", server.images)
    server.follow()
    assert (server.product, server.store.server, server.ledger) == ("PostgreSQL", "new", server.store.ledger)
    assert server.images.missed == set()


def test_copying_holds_the_observer_with_the_time_limit_of_a_copy(db):
    store = db.server.store
    store.hold = store.hold_still = MagicMock(return_value=contextlib.nullcontext(db.databases))
    change_catalog(db, {})
    db.server.save_details()
    assert store.hold.mock_calls == [call(COPY_TIMEOUT_S)] * 2


def test_an_unchanged_schema_stays_the_same_object_and_an_unchanged_database_is_not_read(db):
    assert change_catalog(db, {}) is db.schema and not db.server.images.missed
    db.databases.append(SimpleNamespace(name="blog", catalog=SimpleNamespace(relations={}), connections=[db], spare=db))
    assert set(db.server.read_counters()) == set()  # the new database is not known yet
    db.sent.clear()
    with db.server.hold() as schema:
        assert (schema.databases, db.sent.count("ROLLBACK TO unlocked")) == ({"shop", "blog"}, 1)


def test_rows_are_copied_as_binary_images_within_the_time_limit(db):
    cursor = MagicMock(**{"copy.return_value.__enter__.return_value.rows.return_value": [(memoryview(OLD),), (memoryview(NEW),)]})
    db.cursor, db.answers["pg_relation_filenode"] = lambda: cursor, [(100,)]
    assert list(db.server.read_rows(ITEM)) == [OLD, NEW]
    cursor.copy.assert_called_once_with(f"COPY (SELECT {IMAGE} FROM ONLY public.item t) TO STDOUT (FORMAT binary)")
    assert db.sent == [f"SET LOCAL {TIME_LIMIT}", "SELECT pg_relation_filenode('public.item'::regclass)", "ROLLBACK TO unlocked"]


@pytest.mark.parametrize(("version", "is_asked"), [(119_999, False), (120_000, True)])
def test_generated_columns_are_asked_for_only_since_version_12(db, version, is_asked):
    db.info.server_version = version
    postgres_catalog.read_contents(db)
    assert f"NOT attisdropped AND {'attgenerated = ' + repr('') if is_asked else 'true'} ORDER BY attnum" in db.sent[0]


@pytest.mark.parametrize(
    ("answers", "hint"),
    [
        ({"is_superuser": [("app", False)]}, "set the container's POSTGRES_USER and POSTGRES_PASSWORD to a superuser"),
        ({DATABASES: [(2, "busy", True)]}, "drop the databases that the application does not need, or raise max_connections"),
        ({"to_regclass": [("x",)], "min(table_name": [("t",)]}, "test it with a scenario file instead"),
        ({"pg_extension": [("citus",)]}, "test it with a scenario file instead"),
        ({"pg_largeobject_metadata": [("shop",)]}, "test with a database that has none"),
        ({"relam NOT IN": [("t",)]}, "test with a database in which it is an ordinary table"),
        ({"pg_event_trigger": [("e",)]}, "switch it to the usual mode with ALTER EVENT TRIGGER ... ENABLE"),
        ({"contypid <> 0": [("d",)]}, "use ALTER DOMAIN ... VALIDATE CONSTRAINT"),
        ({"conenforced": [("t", "c", "n > 0")], "FROM ONLY t WHERE": [()]}, "correct those rows, or drop the constraint"),
    ],
)
def test_each_obstacle_has_its_remedy(db, answers, hint):
    db.answers |= answers
    assert db.server.find_obstacle().hint == hint


def test_a_database_that_is_not_observed_is_refused_with_the_observers_reason(db):
    db.answers[DATABASES], db.server.ledger.unseen["busy"] = [(2, "busy", True)], "it has too many tables"
    assert db.server.find_obstacle().problem == "has the database busy, which cannot be restored: it has too many tables"


def test_a_client_from_outside_is_to_be_disconnected(db):
    db.answers["client_addr"] = [("192.0.2.1", "ann", False)]
    assert db.server.find_outsider().hint == "disconnect it, since a restore would reach its data"


def test_a_hypertable_that_was_created_during_the_run_stops_a_restore(db):
    change_catalog(db, {"to_regclass": [("x",)], "min(table_name": [("t",)]})
    assert (catch(restore, db, {}).seen, db.sent) == ("db has the TimescaleDB hypertable t, which cannot be restored row by row", [])


def test_all_tables_are_locked_at_once_and_a_replicas_trigger_gets_back_its_mode(db):
    db.databases[0].catalog.relations[2] = SimpleNamespace(sql="public.bag", filenode=101)
    layouts = [(1, "item", ["id integer", "twice integer"], ["id", "n"], [], [["RULE r", "R"]]), (2, "bag", [], [], [], [])]
    bag = change_catalog(db, {"attgenerated = ''": layouts}).tables["shop", "public.bag"]
    db.answers |= {"RETURNING ctid": [("(0,1)",), ("(0,2)",)], 'ANY (\'{"(0,1)","(0,2)"}\')': [(2, 2 * OLD_DIGEST)]}
    restore(db, {ITEM: {OLD: -2}, bag: {OLD: -2}})
    assert db.list_sent("LOCK", "ALTER") == [
        "LOCK ONLY public.bag, ONLY public.item IN EXCLUSIVE MODE",
        "ALTER TABLE ONLY public.item DISABLE RULE r",
        "ALTER TABLE ONLY public.item ENABLE REPLICA RULE r;\nCOMMIT",
    ]
    into_item, into_bag = db.list_sent("INSERT")
    assert into_item.startswith("INSERT INTO public.item (id, n) OVERRIDING SYSTEM VALUE SELECT (s.r).id, (s.r).n FROM (")
    assert into_bag.startswith("INSERT INTO public.bag  OVERRIDING SYSTEM VALUE SELECT  FROM (")
    assert f"(VALUES (decode('{OLD.hex()}', 'hex'), 2))" in into_bag


def test_several_rows_are_deleted_by_one_statement(db):
    db.answers["DELETE FROM"] = [(), ()]
    restore(db, {ITEM: {OLD: 1, NEW: 1}})
    assert f"(VALUES (decode('{OLD.hex()}', 'hex'), 1), (decode('{NEW.hex()}', 'hex'), 1))" in db.list_sent("DELETE")[0]


def test_a_lagging_replica_is_waited_for_two_seconds(db, monkeypatch):
    pauses = []
    monkeypatch.setattr(postgres, "time", SimpleNamespace(monotonic=lambda: len(pauses) / 2, sleep=pauses.append))
    db.answers["replay_lsn"] = [()]
    restore(db, {}, {IDS: (4, True)}, {IDS: (9, True)})
    assert pauses == [0.005] * 4


@pytest.mark.parametrize(("increment", "is_set"), [(2, False), (-1, True)])
def test_a_block_begins_at_two_ids_and_a_name_is_escaped(db, increment, is_set):
    name = ("shop", "a\\b")
    change_catalog(db, {"seqincrement": [(name[1], increment, 1)]})
    restore(db, {}, {name: (5, True)}, {name: (5, True)})
    assert db.list_sent("SELECT pg_catalog") == (["SELECT pg_catalog.setval(E'a\\\\b', 5, True);\nCOMMIT"] if is_set else [])


def test_the_script_that_undoes_heal_reads_rows_with_the_settings_that_wrote_them(db):
    counters = {("blog", BLOCKS[1]): (1, True)}
    comment, *lines = (line.decode() for line in db.server.write_script("shop", {ITEM: {}}, counters))
    assert (
        comment == "-- Puts back what `splitbrain heal` has overwritten. As a superuser: psql -v ON_ERROR_STOP=1 -d DATABASE -f THIS_FILE"
    )
    assert lines[2:6] == [f"SET {name} = '{SETTINGS[name]}';" for name in ("TimeZone", "DateStyle", "IntervalStyle", "extra_float_digits")]
    switches = [f"ALTER TABLE ONLY public.item {action} TRIGGER audit;" for action in ("DISABLE", "ENABLE ALWAYS")]
    assert [lines[7], *lines[10:]] == [*switches, "COMMIT;"]


def test_a_view_that_was_not_populated_is_emptied_again_and_a_dropped_one_is_left_to_the_dump(db):
    db.answers |= {"relispopulated": in_turn([("a", False), ("b", True)], [("a", True)], [("a", False)]), " t": [(1, 5)]}
    db.answers["relispopulated"] = db.answers.pop("relispopulated")  # the last answer that matches counts
    db.server.save_details()
    assert (db.server.restore_details(), db.opened) == ([], ["shop"])
    assert db.list_sent("SET LOCAL")[0].endswith("REFRESH MATERIALIZED VIEW a WITH NO DATA; COMMIT")


def test_the_programs_never_ask_for_a_password_and_may_write_without_a_time_limit(db):
    db.programs = lambda argv, env: (b"-- Dumped from 16\nCREATE ROLE app;\n", Exit(0))
    db.dumper.find_programs()
    assert db.dumper.dump_accounts() == b"CREATE ROLE app;\n"
    db.dumper.read_definition("blog")
    db.dumper.restore_accounts(b"CREATE ROLE app;\n")
    accounts = (["/pg/bin/pg_dumpall", "--no-password", "--globals-only", "--database=postgres"], "postgres")
    assert [(run.argv, run.env.pop("PGDATABASE")) for run in db.ran] == [
        ([*PSQL, "--command=SELECT"], "shop"),
        (["/pg/bin/pg_dump", "--version"], "shop"),
        accounts,
        (["/pg/bin/pg_dump", "--no-password", "--create", "--lock-wait-timeout=30000", "--schema-only"], "blog"),
        accounts,
        (PSQL, "postgres"),
    ]
    assert db.ran[0].env == {
        "PGHOST": "127.0.0.1",
        "PGHOSTADDR": "127.0.0.1",
        "PGPORT": "5433",
        "PGUSER": "app",
        "PGPASSWORD": "secret",
        "PGAPPNAME": "splitbrain",
        "PGOPTIONS": "-c default_transaction_read_only=off -c statement_timeout=0",
        "PGCONNECT_TIMEOUT": "30",
    }
    assert db.sent[:2] == ["SET default_transaction_read_only = off; SET lock_timeout = 30000", f"SET {TIME_LIMIT}"]


def test_a_server_without_a_password_gets_an_empty_one(db, monkeypatch):
    monkeypatch.delitem(ADDRESS.options, "password")
    db.dumper.find_programs()
    assert db.ran[0].env["PGPASSWORD"] == ""


def test_a_failed_dump_is_an_error(db):
    db.programs = lambda argv, env: (b"half", Exit(1, "no lock"))
    assert catch(db.dumper.dump, "shop", len, kind=DumpError).seen == "pg_dump failed in db: no lock"


@pytest.mark.parametrize(("options", "usual"), [({"database": "shop", "user": "app"}, "shop"), ({"user": "app"}, "app"), ({}, "postgres")])
def test_the_usual_database_is_tried_between_postgres_and_the_template(db, monkeypatch, options, usual):
    address = Server("postgres", "db", "127.0.0.1", 5432, options)
    monkeypatch.setattr(postgres_dump, "connect", connect := MagicMock(side_effect=psycopg.OperationalError("refused")))
    catch(PostgresDumper(SimpleNamespace(locate=lambda: address)).list_databases, kind=ConnectionError)
    assert connect.mock_calls == [call(address, name) for name in ("postgres", usual, "template1")]


def test_the_definition_has_what_a_dump_does_not_show(db):
    facts = {"pg_largeobject_metadata": "large objects", "extversion": "versions of extensions", "extowner": "owners of extensions"}
    facts["tgenabled <> 'O'"] = "disabled foreign keys"
    db.answers |= {part: [(part,)] for part in facts}
    assert json.loads(db.dumper.read_definition("shop")) == {subject: [[part]] for part, subject in facts.items()}
    assert CLOSED == b"-- This database accepts no connections, so it cannot be dumped.\n"


def test_a_database_is_not_replaced_through_a_connection_to_itself(db, load):
    db.gone = {"postgres"}
    with pytest.MonkeyPatch.context() as patch:
        patch.setitem(ADDRESS.options, "database", "shop")
        load(Exit(3))
    assert set(db.opened) == {"template1"}


def test_a_missing_database_is_only_loaded_and_an_unavailable_version_is_not_asked_for(db, load):
    db.answers["datallowconn AND datconnlimit"] = db.answers["SELECT datallowconn FROM"] = []
    assert load(Exit(3, "ERROR")) == ("ERROR", ["run psql"])
    assert b"VERSION" not in db.ran[0].stdin


def test_the_instructions_begin_with_the_password(db):
    db.dumper.find_programs()
    remark = "# First export PGPASSWORD, if the server asks for one. Errors about roles that exist are harmless; read any others."
    assert db.dumper.describe_loading({})[0] == remark


def test_a_rejected_statement_of_the_dumper_is_final(db):
    db.answers["DROP DATABASE"] = errors.InsufficientPrivilege("denied")
    assert catch(db.dumper.drop, "shop").seen == "db rejected a statement: denied"


@pytest.mark.parametrize("name", [b'"uuid-ossp"', b"Xa", b"\xff"])
def test_an_extension_gets_its_version_whatever_its_name(name):
    line = b"CREATE EXTENSION IF NOT EXISTS %s WITH SCHEMA public" % name
    versions = dict.fromkeys(["uuid-ossp", "Xa", "\ufffd"], "1.1")
    assert list(prepare_lines([line + b";\n"], versions, is_lenient=False)) == [line + b" VERSION E'1.1';\n"]


def test_only_a_copy_from_stdin_begins_rows():
    lines = [b"COPY t TO stdout;\n", b"-- FROM stdin;\n", b"CREATE EXTENSION IF NOT EXISTS a WITH SCHEMA public;\n"]
    assert list(prepare_lines(lines, {"a": "1"}, is_lenient=True))[2].endswith(b" VERSION E'1';\n")


def test_a_literal_escapes_quotes_and_backslashes():
    assert quote_text(b"it's a\\b") == b"E'it''s a\\\\b'"
