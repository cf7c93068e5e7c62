"""What a restore of PostgreSQL refuses, and the order in which it writes and loads, so that a failure costs nothing."""

import json
import re
from types import SimpleNamespace

import psycopg
import pytest
from psycopg import errors

from splitbrain.harness.apps.recording.state import postgres
from splitbrain.harness.apps.recording.state.postgres_dump import CLOSED
from splitbrain.harness.apps.recording.state.postgres_script import EMPTY_SEARCH_PATH, prepare_lines
from splitbrain.harness.apps.recording.state.programs import Exit
from splitbrain.harness.apps.recording.state.restorable import RestoreError
from splitbrain.harness.apps.recording.state.sql_dump import DumpError, Load
from splitbrain.harness.apps.recording.state.sql_server import Blocked, Conflict, Rejected
from splitbrain.harness.apps.scenarios.stores.postgres import DATABASES
from tests.harness.apps.recording.state.postgres_restore_fixtures import BLOCKS, DOWN, IDS, ITEM, NEW, OLD, OLD_DIGEST, db, load, restore
from tests.harness.apps.recording.state.scripted_sql import catch, in_turn

__all__ = ["db", "load"]  # fixtures


def test_the_schema_is_read_again_after_ddl_and_a_database_that_was_not_observed_is_doubted(db):
    assert db.schema == ({"shop"}, {ITEM[:2]: ITEM}, {("shop", "the index by_id"): "t1"})
    assert db.server.list_data_paths() == db.dumper.list_data_paths() == ["/data"]
    db.answers["'the index '"] = []
    with db.server.hold() as schema:
        assert schema is db.schema and not db.server.images.missed
    (earlier,) = db.databases
    db.databases = [SimpleNamespace(**vars(earlier) | {"catalog": SimpleNamespace(**vars(earlier.catalog))})]
    with db.server.hold() as schema:
        assert (schema.objects, db.server.images.missed, db.sent[-1]) == ({}, {ITEM[:2]}, "ROLLBACK TO unlocked")


@pytest.mark.parametrize(
    ("answers", "problem"),
    [
        ({}, None),
        ({"is_superuser": [("app", False)]}, "cannot be restored by app, who is not a superuser"),
        ({DATABASES: [(2, "busy", True)]}, "has the database busy, which cannot be restored: it is in use"),
        ({"to_regclass": [("x",)], "min(table_name": [(None,)]}, None),
        ({"to_regclass": [("x",)], "min(table_name": [("t",)]}, "has the TimescaleDB hypertable t, which cannot be restored row by row"),
        ({"'citus'": [("citus",)]}, "uses the extension citus, whose tables cannot be restored row by row"),
        ({"pg_largeobject_metadata": [("shop",)]}, "has large objects in the database shop, which cannot be restored"),
        ({"relam NOT IN": [("t",)]}, "does not store the table t as a heap, so it cannot be restored"),
        ({"pg_event_trigger": [("e",)]}, "has the event trigger e, which a restore could fire"),
        ({"contypid <> 0": [("d",)]}, "has a NOT VALID constraint on the domain d, so its rows may not fit back in"),
        ({"conenforced": [("t", "c", "n > 0")]}, None),
        (
            {"conenforced": [("t", "c", "n > 0")], "FROM ONLY t WHERE NOT (n > 0)": [()]},
            "has rows in t that break its NOT VALID constraint c, so they could not be put back",
        ),
    ],
)
def test_what_could_not_be_put_back_is_refused(db, answers, problem):
    db.answers |= answers
    refusal = db.server.find_obstacle()
    assert (refusal and refusal.problem) == problem
    assert not refusal or refusal.hint


@pytest.mark.parametrize(
    ("answers", "problem", "hint"),
    [
        ({"client_addr": [("10.0.0.2", "app", True)]}, None, None),
        ({"client_addr": [("192.0.2.1", "ann", False)]}, "has a client outside the project (ann at 192.0.2.1)", "disconnect it"),
        ({"client_addr": [("192.0.2.1", "rep", True)]}, "has a replica or subscriber outside the project (rep at", "disconnect it"),
        ({"WHERE NOT active": [("cdc",)]}, "has the replication slot cdc, whose reader", "pg_drop_replication_slot('cdc')"),
        ({"WHERE subenabled": [("sub",)]}, "receives rows from another server through the subscription sub", "SUBSCRIPTION sub DISABLE"),
    ],
)
def test_a_client_reader_or_source_outside_the_project_is_found(db, answers, problem, hint):
    db.answers |= answers
    for refusal in (db.server.find_outsider(), db.dumper.find_outsider()):
        assert refusal.problem.startswith(problem) and hint in refusal.hint if problem else refusal is None


def test_a_table_that_is_rebuilt_while_it_is_read_is_read_again(db):
    db.answers |= {"FROM ONLY public.item t": [(2, 7.0)], "pg_relation_filenode('public.item'": in_turn([(100,)], [(101,)])}
    assert db.server.sum_rows(ITEM) == (2, 7)
    assert str(catch(db.server.sum_rows, ITEM, kind=ConnectionError)) == "public.item was rebuilt while it was read"
    db.answers["FROM ONLY public.item t"] = errors.ProgramLimitExceeded()
    assert catch(db.server.sum_rows, ITEM).seen.startswith("public.item in db has a row whose text exceeds 1 GB")
    assert db.list_sent("ROLLBACK") == ["ROLLBACK TO unlocked"] * 3


def test_counters_are_read_in_groups(db, monkeypatch):
    monkeypatch.setattr(postgres, "MAX_READ_SEQUENCES", 2)
    db.answers["last_value"] = lambda statement: [
        (int(index), len(name), True) for index, name in re.findall(r"SELECT (\d).*?FROM (\S+)", statement)
    ]
    assert db.server.read_counters() == {IDS: (3, True), BLOCKS: (4, True), DOWN: (4, True)}
    assert [statement.count(" UNION ALL ") for statement in db.sent] == [1, 0]


@pytest.mark.parametrize(
    ("name", "counter", "other", "is_ahead"),
    [
        (IDS, (5, False), (4, True), True),
        (IDS, (4, False), (4, True), False),
        (DOWN, (3, True), (4, True), True),
        (DOWN, (5, True), (4, True), False),
    ],
)
def test_a_counter_is_ahead_if_its_next_id_is_no_earlier(db, name, counter, other, is_ahead):
    assert db.server.is_ahead(name, counter, other) == is_ahead


def test_a_restore_locks_deletes_inserts_verifies_and_only_then_commits(db):
    db.answers |= {"ANY (['public.item']::text[]": [("public.item", "NOTHING")], "replay_lsn < '0/1'": in_turn([()], [])}
    restore(db, {ITEM: {OLD: -1, NEW: 1}}, {IDS: (4, True)}, {IDS: (9, True)})
    steps = [
        r"BEGIN .* SET LOCAL session_replication_role = replica;.*",
        r"LOCK ONLY public.item IN EXCLUSIVE MODE",
        r"ALTER TABLE ONLY public.item DISABLE TRIGGER audit",
        r"SELECT oid.*relreplident.*",
        r"ALTER TABLE ONLY public.item REPLICA IDENTITY FULL",
        rf"DELETE FROM ONLY public.item WHERE .*'{NEW.hex()}', 'hex'\), 1\).* WHERE t.id = \(s.r\).id AND .* = s.i\).* number <= n\)\)",
        r"SET LOCAL search_path TO DEFAULT",
        rf"INSERT INTO public.item \(id\) OVERRIDING SYSTEM VALUE SELECT \(s.r\).id FROM .*::public.item AS r .*'{OLD.hex()}'.*",
        r"SET LOCAL search_path TO pg_catalog",
        r"SELECT count.*",
        r"ALTER TABLE ONLY public.item REPLICA IDENTITY NOTHING",
        r"ALTER TABLE ONLY public.item ENABLE ALWAYS TRIGGER audit;\nSELECT pg_catalog.setval\(E'ids', 4, True\);\nCOMMIT",
        r"SELECT pg_current_wal_lsn.*",
        *[r"SELECT FROM pg_stat_replication .*"] * 2,
        r"ROLLBACK",
    ]
    for step, statement in zip(steps, db.sent, strict=True):
        assert re.fullmatch(step, statement, re.DOTALL)
    assert db.opened == ["shop"]
    db.server.close()
    assert db.closings == 1


@pytest.mark.parametrize(
    ("answers", "kind", "text"),
    [
        ({"DELETE FROM": []}, Conflict, None),
        ({"SELECT count": [(1, OLD_DIGEST + 1)]}, Rejected, "a row of item in db would not be the same if it were put back"),
        ({"LOCK ONLY": errors.LockNotAvailable()}, Blocked, None),
        ({"INSERT INTO": errors.DeadlockDetected()}, Blocked, None),
        ({"INSERT INTO": errors.UniqueViolation("a key")}, Rejected, "db rejected the restore: a key"),
        (
            {"INSERT INTO": errors.InvalidTextRepresentation("a secret")},
            Rejected,
            "db rejected the restore: a value does not fit its column any more (SQLSTATE 22P02)",
        ),
        *(
            ({"INSERT INTO": kind("gone")}, ConnectionError, "gone")
            for kind in (
                psycopg.OperationalError,
                errors.ConnectionFailure,
                errors.AdminShutdown,
                errors.TooManyConnections,
                errors.UndefinedTable,
            )
        ),
    ],
)
def test_a_restore_that_fails_is_rolled_back(db, answers, kind, text):
    db.answers |= answers
    error = catch(restore, db, {ITEM: {OLD: -1, NEW: 1}}, kind=kind)
    assert text is None or error.args[0] == text
    assert kind is not Conflict or error.table == ITEM
    assert db.sent[-1] == "ROLLBACK" and not any(statement.endswith("COMMIT") for statement in db.sent)


def test_a_connection_that_cannot_roll_back_is_replaced(db):
    db.answers["ROLLBACK"] = in_turn(psycopg.OperationalError(), [])
    for _ in range(3):
        restore(db, {})
    assert (db.opened, db.closings) == (["shop", "shop"], 1)


def test_only_the_databases_of_the_run_are_locked_and_only_their_sessions_are_ended(db):
    with db.server.exclude_writers(["other"]):
        assert db.sent == []
    restore(db, {})
    db.server.end_transactions(5.0)
    assert "pg_terminate_backend" in db.sent[-1] and "ANY (['shop'])" in db.sent[-1] and "secs => 5.0" in db.sent[-1]


@pytest.mark.parametrize(("present", "is_halted", "is_set"), [(151, False, False), (151, True, True), (1, False, True)])
def test_a_sequence_that_gives_blocks_goes_back_only_if_the_application_will_forget_its_block(db, present, is_halted, is_set):
    db.is_halted = is_halted
    restore(db, {}, {BLOCKS: (51, True)}, {BLOCKS: (present, True)})
    setting = "ALTER SEQUENCE it's RESTART;\nSELECT pg_catalog.setval(E'it''s', 51, True);\nCOMMIT"
    assert db.list_sent("ALTER") == ([setting] if is_set else [])


def test_the_script_that_undoes_heal_does_the_same_as_a_restore(db):
    comment, *lines = (line.decode() for line in db.server.write_script("shop", {ITEM: {OLD: -1, NEW: 1}}, {IDS: (4, False)}))
    assert comment.startswith("-- ") and all(line.endswith(";") for line in lines)
    assert lines[:2] == ["SET client_encoding = utf8;", "SET bytea_output = hex;"]
    _, first_path, delete, second_path, insert, _, *ending = lines[7:]
    assert (first_path, second_path) == ("SET LOCAL search_path TO pg_catalog;", "SET LOCAL search_path TO DEFAULT;")
    assert delete.startswith("DELETE") and NEW.hex() in delete and insert.startswith("INSERT") and OLD.hex() in insert
    assert ending == ["SELECT pg_catalog.setval(E'ids', 4, False);", "COMMIT;"]
    assert db.server.format_csv(b'(1,"a\\\\b")') == b'1,"a\\b"'


@pytest.mark.parametrize("is_computable", [True, False])
def test_a_materialized_view_is_refreshed_only_if_it_has_changed(db, is_computable):
    assert db.server.restore_details() == []  # an earlier release saved no checksums
    db.answers |= {"relispopulated": [("same", True), ('public."Sales"', True), ("empty", False)], "FROM same t": [(1, 1)]}
    db.answers['FROM public."Sales" t'] = in_turn([(1, 5)], [(2, 6)], [(2, 6)], [(1, 5) if is_computable else (2, 6)])
    db.server.save_details()
    assert db.server.list_repairs() == ["the materialized view Sales in db/shop has other rows"]
    if not is_computable:
        db.answers["REFRESH"] = errors.DivisionByZero()
    remark = "the materialized view Sales in db/shop was refreshed, and its earlier rows cannot be computed again"
    assert db.server.restore_details() == ([] if is_computable else [remark])
    (refresh,) = db.list_sent("SET LOCAL")
    assert refresh.endswith('REFRESH MATERIALIZED VIEW public."Sales" WITH DATA; COMMIT')


def test_the_programs_beside_the_server_come_first_and_get_the_login_in_their_environment(db):
    db.programs = lambda argv, env: (b"", Exit(2 if env["PGHOST"] == "127.0.0.1" else 0))
    db.dumper.find_programs()
    db.dumper.dump("a=b", len)
    assert [run.argv[0] for run in db.ran] == ["/pg/bin/psql", "/pg/bin/psql", "/pg/bin/pg_dump", "/pg/bin/pg_dump"]
    assert db.ran[-1].argv[1:] == ["--no-password", "--create", "--lock-wait-timeout=30000"]
    login = {"PGHOST": "10.0.0.3", "PGHOSTADDR": "10.0.0.3", "PGPORT": "5433", "PGUSER": "app", "PGPASSWORD": "secret"}
    assert db.ran[-1].env.items() >= (login | {"PGDATABASE": "a=b", "PGAPPNAME": "splitbrain"}).items()
    db.answers |= {"datname = 'closed'": [(False, False)], "datname = 'template1'": [(True, True)]}
    psql = "docker exec -i -e PGPASSWORD shop-db-1 /pg/bin/psql --no-psqlrc --no-password --quiet -h 10.0.0.3 -p 5433 -U app"
    lines = db.dumper.describe_loading({"closed": "1.sql", "shop": "2.sql", "template1": "3.sql"})
    assert [line.replace(psql, "psql") for line in lines[1:]] == [
        "psql -d template1 < accounts.sql",
        """psql -d template1 -c 'DROP DATABASE IF EXISTS "shop"' && psql -d template1 < 2.sql""",
        """psql -d postgres -c 'ALTER DATABASE "template1" IS_TEMPLATE false'""",
        """psql -d postgres -c 'DROP DATABASE IF EXISTS "template1"' && psql -d postgres < 3.sql""",
    ]


@pytest.mark.parametrize(
    ("exits", "problem"),
    [
        ({}, "the container of db has no psql"),
        ({"psql": Exit(2, "no login")}, "psql failed in db: no login"),
        ({"psql": Exit(0)}, "the container of db has no pg_dump"),
    ],
)
def test_programs_that_do_not_work_are_named(db, exits, problem):
    db.programs = lambda argv, env: (b"", exits.get(argv[0], Exit(127)))
    assert catch(db.dumper.find_programs, kind=DumpError).seen == problem


@pytest.mark.parametrize(("database", "is_template", "has_rows"), [("shop", False, False), ("template1", True, True), ("app", True, False)])
def test_a_definition_has_what_no_other_copy_has_and_nothing_random(db, database, is_template, has_rows):
    db.answers |= {f"datname = '{database}'": [(True, is_template)], "extversion": [("b", "2"), ("a", "1")]}
    db.programs = lambda argv, env: (b"\\restrict key\n-- Dumped by 16\nCREATE t;\n\\unrestrict key\n", Exit(0))
    text, facts = db.dumper.read_definition(database).split(b"\n")
    assert (text, json.loads(facts)["versions of extensions"]) == (b"CREATE t;", [["a", "1"], ["b", "2"]])
    assert ("--schema-only" not in db.ran[-1].argv, db.opened[-1]) == (has_rows, database)


@pytest.mark.parametrize("flags", [[], [(False, False)]])
def test_a_closed_database_is_neither_dumped_nor_replaced(db, flags):
    db.answers["datname = 'shop'"], written = flags, []
    db.dumper.dump("shop", written.append)
    assert written == [db.dumper.read_definition("shop")] == [CLOSED]
    assert db.dumper.load(Load("shop", None, CLOSED, (), False))
    assert (db.ran, db.list_sent("ALTER", "DROP")) == ([], [])


def list_closing(name):
    return [f'ALTER DATABASE "{name}" ALLOW_CONNECTIONS false', f"end AND datname = '{name}'"]


def list_renaming(old, new):
    return [*list_closing(old), f'ALTER DATABASE "{old}" RENAME TO "{new}"', f'ALTER DATABASE "{new}" ALLOW_CONNECTIONS true']


def test_a_database_is_dropped_only_after_its_script_has_loaded(db, load):
    db.answers["pg_available_extension_versions"] = [("a", "1")]
    assert load(Exit(0)) == ("", [*list_renaming("shop", "aside"), "run psql", *list_closing("aside") * 2, 'DROP DATABASE "aside"'])
    assert db.ran[0].stdin == EMPTY_SEARCH_PATH + b"CREATE EXTENSION IF NOT EXISTS a WITH SCHEMA public VERSION E'1';\n"
    assert (db.ran[0].argv[-1], db.ran[0].env["PGDATABASE"], db.notes) == ("--set=ON_ERROR_STOP=1", "postgres", [])


@pytest.mark.parametrize(("ended", "failure"), [(Exit(3, "ERROR"), "ERROR"), (Exit(3), "psql exited with code 3")])
def test_after_a_failed_load_the_database_is_as_it_was(db, load, ended, failure):
    undoing = [*list_closing("shop"), 'DROP DATABASE "shop"', *list_renaming("aside", "shop")]
    assert load(ended, is_retry=True) == (failure, [*list_renaming("shop", "aside"), "run psql", *undoing])
    assert db.ran[0].stdin == b"CREATE EXTENSION IF NOT EXISTS a WITH SCHEMA public;\n"


def test_a_database_that_cannot_be_renamed_accepts_connections_again(db, load):
    db.answers["RENAME TO"] = errors.ObjectInUse("in use")
    assert catch(load, Exit(0)).seen == "db rejected a statement: in use"
    assert (db.sent[-1], db.ran) == ('ALTER DATABASE "shop" ALLOW_CONNECTIONS true', [])


def test_what_a_load_cannot_bring_back_is_reported(db, load):
    db.answers |= {"pg_replication_slots WHERE database = 'splitbrain_kept_": [("cdc", "pgoutput")], "pg_largeobject_metadata": [("1",)]}
    assert load(Exit(0))[1][-1] == "SELECT pg_create_logical_replication_slot('cdc', 'pgoutput')"
    assert db.opened[-1] == "shop"
    assert sorted(db.notes, reverse=True) == [
        "the replication slot cdc of db was created anew, so its reader needs a new snapshot",
        "the large objects in db/shop are not as before, since a dump does not hold them",
    ]


def test_a_template_with_a_subscription_is_dropped_from_another_database(db):
    db.answers |= {"datname = 'postgres'": [(False, True)], "subdbid WHERE datname = 'postgres'": [("sub",)]}
    db.dumper.drop("postgres")
    assert db.opened == ["app", "postgres"]
    assert db.list_sent("ALTER", "DROP") == [
        "ALTER SUBSCRIPTION sub SET (slot_name = NONE); DROP SUBSCRIPTION sub",
        'ALTER DATABASE "postgres" IS_TEMPLATE false',
        'DROP DATABASE "postgres"',
    ]


def test_any_remaining_database_serves_to_connect(db):
    db.gone, db.answers["<> 'template0'"] = {"postgres", "app"}, [("template1",)]
    assert db.dumper.list_databases() == db.opened == ["template1"]
    db.dumper.end_sessions()
    assert db.sent[-1].endswith("pid <> pg_backend_pid() AND backend_type = 'client backend'")
    db.answers["<> 'template0'"] = errors.AdminShutdown("shutting down")
    assert str(catch(db.dumper.list_databases, kind=ConnectionError)) == "shutting down"
    db.answers["<> 'template0'"] = errors.InsufficientPrivilege("denied")
    catch(db.dumper.list_databases, kind=RestoreError)


def test_new_roles_and_grants_are_undone_before_the_earlier_ones_are_created(db):
    script = b"CREATE ROLE app;\nALTER ROLE app WITH LOGIN;\nALTER ROLE kept WITH LOGIN;\n"
    added = [
        b"CREATE ROLE new;",
        b"CREATE TABLESPACE fast OWNER new;",
        b"COMMENT ON ROLE app IS 'x';",
        b"ALTER ROLE app SET work_mem TO 1;",
    ]
    added += [b"GRANT new TO app WITH INHERIT TRUE GRANTED BY root;", b"ALTER ROLE app WITH LOGIN PASSWORD 'x';"]
    db.programs = lambda argv, env: (script + b"\n".join(added) if "--globals-only" in argv else b"", Exit(0))
    db.dumper.restore_accounts(script)
    assert [run.argv[0] for run in db.ran] == ["pg_dumpall", "psql"]
    *undoing, reset = db.ran[-1].stdin.removesuffix(script).decode().splitlines()
    assert undoing == [
        "REVOKE new FROM app GRANTED BY root;",
        "ALTER ROLE app RESET ALL;",
        "COMMENT ON ROLE app IS NULL;",
        "DROP TABLESPACE fast;",
        "DROP ROLE new;",
    ]
    assert re.fullmatch(r"BEGIN; UPDATE pg_authid SET rolpassword = NULL, .* = E'app'; ALTER ROLE app WITH LOGIN; COMMIT;", reset)


def test_only_a_lenient_load_skips_the_check_of_foreign_keys_and_no_load_changes_rows():
    key = [b"ALTER TABLE ONLY public.line\n", b"    ADD CONSTRAINT to_item FOREIGN KEY (id) REFERENCES item(id);\n"]
    rows = [b"COPY t (a) FROM stdin;\n", EMPTY_SEARCH_PATH, *key, b"\\.\n"]
    assert list(prepare_lines([*rows, *key], {}, is_lenient=False)) == [*rows, *key]
    *lines, mark = prepare_lines([*rows, key[1], *key], {}, is_lenient=True)
    assert lines == [*rows, key[1], key[0], key[1].replace(b";", b" NOT VALID;")]
    assert mark.endswith(b"convalidated = true WHERE conrelid = E'public.line'::regclass AND quote_ident(conname) = E'to_item';\n")
