"""Each session and program of a MySQL or MariaDB restore has the settings that keep it exact, and asks for the right objects."""

import sys
from types import SimpleNamespace
from unittest.mock import MagicMock, call

import pymysql
import pytest

from splitbrain.harness.apps.recording.state import (
    mysql,
    mysql_accounts,
    mysql_catalog,
    mysql_json,
    mysql_limited,
    mysql_script,
    mysql_statements,
)
from splitbrain.harness.apps.recording.state.mysql_dump import MysqlDumper
from splitbrain.harness.apps.recording.state.mysql_script import Section
from splitbrain.harness.apps.recording.state.mysql_statements import Layout, build_deletes, build_inserts
from splitbrain.harness.apps.recording.state.programs import Exit
from splitbrain.harness.apps.recording.state.sql_dump import DumpError
from splitbrain.harness.apps.recording.state.sql_server import COPY_TIMEOUT_S, Rejected
from splitbrain.harness.apps.scenarios import queries
from splitbrain.harness.apps.scenarios.stores.mysql import OPTIONAL_SETTINGS, SETTINGS
from splitbrain.harness.apps.scenarios.stores.mysql_activity import SYSTEM_DATABASES
from splitbrain.harness.apps.scenarios.stores.mysql_table import Column, select_digest, select_image
from tests.harness.apps.recording.state.mysql_restore_fixtures import (
    ACCEPTED,
    ADDRESS,
    BAG,
    DISCONNECT,
    ITEM,
    NEW,
    OLD,
    add_triggers,
    build_layout,
    db,
    load,
    pack,
    set_accounts,
)
from tests.harness.apps.recording.state.scripted_sql import catch

__all__ = ["db", "load"]  # fixtures
SESSION = "SET NAMES utf8mb4, sql_mode = 'NO_AUTO_VALUE_ON_ZERO,ALLOW_INVALID_DATES'"
WRITING = ["SET SESSION TRANSACTION READ WRITE", SESSION, "SET time_zone = '+00:00', foreign_key_checks = 0, sql_safe_updates = 0"]
LOGIN = "--no-defaults --default-character-set=utf8mb4 --max-allowed-packet=1G --loose-get-server-public-key"
LOGIN += " --loose-skip-ssl-verify-server-cert --host=127.0.0.1 --port=3307 --user=app"
DUMPING = "--single-transaction --routines --events --hex-blob --no-tablespaces --skip-dump-date --loose-set-gtid-purged=OFF"
DUMPING += " --loose-column-statistics=0"
ITEM_COLUMNS = [Column("id", "int", False), Column("note", "text", True)]


@pytest.fixture
def connect(db, monkeypatch):
    monkeypatch.setattr(queries, "connect_mysql", connect := MagicMock(return_value=db))
    return connect


def test_a_run_and_heal_get_the_same_server_and_a_dumper_for_the_site(monkeypatch):
    for name in ("RestorableSql", "SqlRecovery"):
        monkeypatch.setattr(mysql, name, lambda *arguments: arguments)
    for opened, rest in ((mysql.open_state("site"), []), (mysql.recover("site", "folder"), ["folder"])):
        site, kind, dumper, *others = opened
        assert (site, kind, type(dumper), dumper.site, others) == ("site", mysql.MysqlServer, MysqlDumper, "site", rest)


def test_the_writer_connects_once_at_the_servers_present_address_and_is_closed_with_the_observer(db, connect, monkeypatch):
    monkeypatch.setattr(mysql, "MysqlStore", open_store := MagicMock(**{"return_value.is_mariadb": False}))
    server = mysql.MysqlServer(SimpleNamespace(locate=MagicMock(side_effect=["old", "new"])))
    open_store.assert_called_once_with("old", server.images)
    assert (server.product, server.ledger, server.name_table(("shop", "item"))) == ("MySQL", server.store.ledger, "item")
    server.follow()
    db.answers["SHOW VARIABLES"] = [("a", "1"), ("b", "1")]
    server.read_counters()
    server.read_counters()
    connect.assert_called_once_with("new", "", COPY_TIMEOUT_S, autocommit=True)
    assert db.sent[:-2] == [
        f"SHOW VARIABLES WHERE variable_name IN {OPTIONAL_SETTINGS}",
        f"SET {SETTINGS}, innodb_lock_wait_timeout = 1, a = 0, b = 0",
        *WRITING,
        "SET SESSION TRANSACTION ISOLATION LEVEL REPEATABLE READ",
    ]
    db.close = MagicMock(side_effect=pymysql.Error("it is closed"))
    server.close()
    assert db.close.called and server.store.close.called


def test_the_dumper_has_a_session_of_its_own_that_may_write(db, connect):
    db.dumper.drop("shop")
    assert connect.mock_calls == [call(ADDRESS, "", COPY_TIMEOUT_S, autocommit=True)] * 2 and db.closings == 2
    assert db.sent[:2] == [WRITING[0], f"SET {SETTINGS}, lock_wait_timeout = 30, foreign_key_checks = 0"]


def test_a_connection_that_is_lost_without_a_message_is_named(db):
    db.answers["SELECT @@datadir"] = pymysql.OperationalError(2013, "")
    for part in (db.server, db.dumper):
        assert str(catch(part.list_data_paths, kind=ConnectionError)) == "the connection was lost"


def test_a_lock_timeout_while_reading_is_no_reason_to_end_transactions(db):
    db.answers["SELECT @@datadir"] = pymysql.OperationalError(1205, "timeout")
    catch(db.server.list_data_paths, kind=Rejected)


def test_a_layout_has_the_stored_columns_their_character_sets_and_the_key(db, monkeypatch):
    layouts = mysql_catalog.read_schema(db, db.stamps)[1]
    item = Layout("`shop`.`item`", ITEM_COLUMNS, [None, ("latin1", "latin1_bin")], [0], "InnoDB", "MD5({})")
    assert layouts == {ITEM[:2]: item, BAG[:2]: Layout("`shop`.`bag`", [Column("n", "int", True)], [None], [], "MyISAM", "MD5({})")}
    monkeypatch.setattr(mysql_statements, "select_digest", select_digest)
    assert item.digest == select_digest(ITEM_COLUMNS, "MD5({})")


@pytest.mark.parametrize(
    ("schema", "name", "digest", "view"),
    [
        ("trigger_schema", "trigger_name", "IFNULL(MD5(action_statement), '')", "triggers"),
        ("table_schema", "table_name", "IFNULL(MD5(view_definition), '')", "views"),
        ("routine_schema", "routine_name", "IFNULL(MD5(routine_definition), '')", "routines"),
        ("event_schema", "event_name", "IFNULL(MD5(event_definition), '')", "events"),
        ("constraint_schema", "constraint_name", "CONCAT(update_rule, delete_rule)", "referential_constraints"),
    ],
)
def test_each_kind_of_object_is_compared_by_its_definition(db, schema, name, digest, view):
    assert f"SELECT {schema}, {name}, {digest} FROM information_schema.{view} WHERE {schema} NOT IN {SYSTEM_DATABASES}" in db.setup


@pytest.mark.parametrize("cause", ["rebuilt table", "interruption"])
def test_the_schema_is_read_again_only_with_a_cause_and_stays_the_same_object(db, cause):
    with db.server.hold():
        assert not any("generation_expression" in statement for statement in db.sent)
    if cause == "interruption":
        db.server.images.is_interrupted = True
    else:
        db.stamps[ITEM[:2]].created = 2
    with db.server.hold() as schema:
        assert any("generation_expression" in statement for statement in db.sent) and schema is db.schema


def test_rows_are_streamed_from_the_snapshot_and_summed(db):
    db.cursor, db.answers["SUM(digest)"] = MagicMock(wraps=db.cursor), [(2, 7.0)]
    assert (list(db.server.read_rows(ITEM)), db.server.sum_rows(ITEM)) == ([], (2, 7))
    assert db.sent[0] == f"SELECT {select_image(ITEM_COLUMNS, 'MD5({})')} FROM `shop`.`item`"
    assert db.cursor.mock_calls == [call(pymysql.cursors.SSCursor)] * 2


def test_our_own_sessions_are_no_writers(db, monkeypatch):
    monkeypatch.setattr(mysql, "read_activity", read := MagicMock(**{"return_value.writers": []}))
    db.answers["user_privileges"] = []
    with db.server.exclude_writers(["shop"]):
        assert (read.mock_calls, db.list_sent("LOCK")) == ([call(db, [5, 7])], [])


def test_a_trigger_is_read_as_bytes_and_is_on_disk_before_it_is_dropped(db, monkeypatch, tmp_path):
    add_triggers(db, "a")
    monkeypatch.setattr(mysql.mysql_triggers, "sync_file", lambda path: db.sent.append(f"sync {path.relative_to(tmp_path)}"))
    answer, modes = db.answers["SHOW CREATE TRIGGER `shop`."], []
    db.answers["SHOW CREATE TRIGGER `shop`."] = lambda statement: modes.append(db.use_unicode) or answer(statement)
    db.server.write({ITEM: {}}, {}, {})
    assert modes == [False]
    assert db.sent[3:9] == [
        *(SESSION, "SET autocommit = 0", "LOCK TABLES `shop`.`item` WRITE"),
        *("sync dropped-triggers.new", "sync .", "DROP TRIGGER `shop`.`a`"),
    ]
    assert db.sent[db.sent.index("CREATE TRIGGER a") + 1] == SESSION


def test_all_tables_of_a_transaction_are_locked_with_the_one_that_has_a_trigger(db):
    db.stamps[BAG[:2]] = SimpleNamespace(engine="InnoDB", created=2)
    add_triggers(db, "a")
    with db.server.hold():
        db.server.write({ITEM: {}, BAG: {}}, {}, {})
    assert db.list_sent("LOCK") == ["LOCK TABLES `shop`.`item` WRITE, `shop`.`bag` WRITE"]


def test_statements_are_split_by_size_in_a_restore_and_in_a_script(db, monkeypatch):
    monkeypatch.setattr(mysql, "BATCH_BYTES", 1)
    db.answers |= ACCEPTED | {"SELECT COUNT(*)": [(1,)]}
    surplus = {ITEM: {OLD: -1, pack(13, b"2", None): -1, NEW: 1, pack(14, b"2", b""): 1}}
    db.server.write(surplus, {}, {})
    sent = db.list_sent("DELETE", "INSERT")
    assert [statement.split()[0] for statement in sent] == ["DELETE", "DELETE", "INSERT", "INSERT"]
    comment, *lines = (line.decode() for line in db.server.write_script("shop", surplus, {}))
    assert (
        comment
        == "-- Puts back what `splitbrain heal` has overwritten. As root, with the application stopped: mysql --comments < THIS_FILE"
    )
    assert lines == [f"{statement};" for statement in (*WRITING, "START TRANSACTION", *sent, "COMMIT", "DELIMITER ;;")]


@pytest.mark.parametrize(("version", "queries_sent"), [("5.7.44", 0), ("8.4.0", 1)])
def test_the_types_within_json_are_read_only_where_the_server_can(db, tmp_path, version, queries_sent):
    db.answers |= {"generation_expression": [("shop", "item", "doc", "json", 1, 0, "json", None, None)], "^Com_": [("", "1")]}
    db.version = version
    with db.server.hold():
        db.server.save_details()
    expected = mysql_json.select_typed_scalars("`shop`.`item`", "`doc`", "digest")
    assert [statement for statement in db.sent if "JSON_TABLE" in statement] == [expected] * queries_sent
    assert (tmp_path / "json-types").exists()


def test_the_scalars_of_both_objects_and_arrays_are_asked_for():
    in_objects, in_arrays = mysql_json.select_typed_scalars("t", "c", "d").split(" UNION ALL ")
    assert "FROM t, JSON_TABLE(JSON_ARRAY(c), '$**.*' COLUMNS" in in_objects and in_arrays == in_objects.replace("$**.*", "$**[*]")


def test_a_datetime_within_json_keeps_its_microseconds():
    document = mysql_json.build_document("doc", b'"1"', {'"1"': "DATETIME"})
    assert document == "JSON_REPLACE(doc, _utf8mb4 x'24', CAST(_utf8mb4 x'31' AS DATETIME(6)))"


def test_several_rows_are_deleted_by_a_list_of_keys_and_each_long_value_has_a_variable(db, monkeypatch):
    assert build_deletes(build_layout("int", key=[0]), [pack(8, b"1"), pack(9, b"2")]) == [
        "DELETE FROM t WHERE `c0` IN (1, 2) AND digest IN (8, 9)"
    ]
    monkeypatch.setattr(mysql_statements, "CHUNK_BYTES", 1)
    *_, insert = build_inserts(build_layout("blob"), [pack(1, b"ab")] * 3)
    assert insert == "INSERT INTO t (`c0`) VALUES (@splitbrain0), (@splitbrain1), (@splitbrain2)"


@pytest.mark.parametrize(
    ("answers", "refusal"),
    [
        ({"processlist": [(8, "ann", "X:1:5", "Sleep")]}, ("has a client outside the project (ann at X:1)", DISCONNECT)),
        ({"SLAVES STATUS": [(1,)]}, ("is set up to receive rows from another server", "run STOP REPLICA and RESET REPLICA ALL")),
        (
            {"'wsrep_on'": [("wsrep_on", "ON")], "wsrep_incoming": [("", "")]},
            ("is in a cluster with a server, which may be outside the project", "test with a single server"),
        ),
    ],
)
def test_each_outsider_has_its_remedy(db, answers, refusal):
    db.answers |= answers
    assert mysql_catalog.find_outsider(db, db.site._replace(is_inside=lambda host: False), []) == refusal


@pytest.mark.parametrize("unknown", [0, 1, 2])
def test_only_the_first_status_that_the_server_knows_is_asked_for(db, unknown):
    statements = ["SHOW ALL SLAVES STATUS", "SHOW REPLICA STATUS", "SHOW SLAVE STATUS"]
    db.answers |= dict.fromkeys(statements[:unknown], pymysql.ProgrammingError(1064, ""))
    assert db.server.find_outsider() is None
    assert db.list_sent("SHOW")[:-1] == [*statements[: unknown + 1], "SHOW GLOBAL STATUS LIKE 'Slaves_running'"]


def test_only_established_connections_to_the_servers_port_are_its_clients():
    def format_address(*words):
        return "".join(f"{int.from_bytes(bytes(word), sys.byteorder):08X}" for word in words)

    old, new = format_address([192, 0, 2, 1]), format_address([0xFD, 0, 0, 0], [0] * 4, [0] * 4, [0, 0, 0, 2])
    table = f"sl local\n 0: 0:0CEA {old}:001A 01\n 1: 0:0CEB {old}:0001 01\n 2: 0:0CEA {old}:0002 06\n10: 0:0CEA {new}:0010 01\n"
    assert list(mysql_limited.list_tcp_clients(table, 3306)) == [("192.0.2.1", 26), ("fd00::2", 16)]


@pytest.mark.parametrize("privilege", ["SELECT", "INSERT", "DELETE", "ALTER", "TRIGGER", "LOCK TABLES", "CREATE", "DROP"])
def test_a_limited_login_needs_each_privilege_on_its_own_database(db, privilege):
    db.answers |= {"user_privileges": [], "'shop' LIKE table_schema": [(name,) for name in mysql_limited.OWNER if name != privilege]}
    problem, hint = db.server.find_obstacle()
    assert problem == f"cannot be restored by app, who lacks the global privilege SELECT and has no {privilege} on the database shop"
    assert hint == "set the container's MYSQL_ROOT_PASSWORD to that of root, and let root connect from other hosts"


def test_an_administrator_has_every_privilege_that_a_restore_uses(db):
    db.answers["user_privileges"] = []
    assert mysql_limited.list_missing_privileges(db) == [
        "SELECT",
        "INSERT",
        "DELETE",
        "ALTER",
        "TRIGGER",
        "LOCK TABLES",
        "PROCESS",
        "SUPER",
    ]


def test_a_limited_login_lists_the_folders_of_the_data_directory(db):
    db.answers["user_privileges"] = [(name,) for name in mysql_limited.OWNER]
    db.programs = lambda argv: (b"shop\n\xff\n", Exit(0))
    assert db.server.find_obstacle().problem.endswith("cannot see the database \ufffd")
    script = 'cd "$0" && for name in */; do echo "${name%/}"; done'
    assert [(run.argv, run.env) for run in db.ran] == [(["sh", "-c", script, "/var/lib/mysql"], {})]


def test_the_programs_ignore_option_files_and_dump_all_that_a_database_holds(db, load):
    db.dumper.find_programs()
    db.dumper.dump("shop", len)
    db.dumper.read_definition("shop")
    load()
    dump, client = f"/usr/bin/mariadb-dump {LOGIN} {DUMPING}", f"/usr/bin/mariadb {LOGIN}"
    assert [" ".join(run.argv) for run in db.ran] == [
        *(f"/usr/bin/{name} --no-defaults --version" for name in ("mariadb-dump", "mariadb")),
        f"{client} --execute=SELECT COUNT(*) FROM mysql.user",
        *(f"{dump} {options}--databases -- shop" for options in ("", "--no-data ", "--no-data --force ")),
        f"{client} --binary-mode --comments --force",
    ]
    assert [run.env for run in db.ran] == [{}] * 2 + [{"MYSQL_PWD": "secret"}] * 5
    assert db.list_sent("DROP") == [
        f"DROP {kind} IF EXISTS `shop`.`{name}`" for kind, name in (("TABLE", "changed"), ("TABLE", "new"), ("VIEW", "v"))
    ]


def test_without_a_login_the_programs_are_roots(db, monkeypatch):
    for name in ("user", "password"):
        monkeypatch.delitem(ADDRESS.options, name)
    db.dumper.find_programs()
    assert (db.ran[-1].argv[-2], db.ran[-1].env) == ("--user=root", {"MYSQL_PWD": ""})
    remark = "# First export MYSQL_PWD. Warnings about options, and errors about accounts that exist, are harmless."
    assert db.dumper.describe_loading({})[0] == remark


@pytest.mark.parametrize("options", [[], ["--no-data"]])
def test_a_failed_dump_names_its_program(db, options):
    db.dumper.find_programs()
    db.programs = lambda argv: (b"", Exit(2, "no lock"))
    arguments = (db.dumper.read_definition, "shop") if options else (db.dumper.dump, "shop", len)
    assert catch(*arguments, kind=DumpError).seen == "/usr/bin/mariadb-dump failed in db: no lock"


def test_sections_are_told_by_their_headings_and_only_tables_events_and_routines_can_be_kept():
    headings = {
        Section("table", "\ufffd"): b"-- Sequence structure for `\xff`\n",
        Section("placeholder", "v"): b"-- Temporary view structure for view `v`\n",
        Section("events"): b"-- Dumping events for database 'shop'\n",
        Section("routines"): b"-- Dumping routines for database 'shop'\n",
    }
    sections = mysql_script.split_sections([b"USE shop;\n", *headings.values()])
    assert [section for section, _ in sections] == [Section("header"), *headings]
    script = b"".join(headings.values())
    assert mysql_script.find_unchanged(script, script) == headings.keys() - {Section("placeholder", "v")}


def test_a_stale_event_is_dropped_although_the_routines_are_kept(db, load, monkeypatch):
    monkeypatch.setattr(mysql_script, "find_unchanged", lambda earlier, present: {mysql_script.ROUTINES, Section("view", "v")})
    load()
    assert db.list_sent("DROP")[4:] == ["DROP EVENT IF EXISTS `shop`.`e`"]


def test_a_changed_password_is_put_back_by_creating_another_account_anew(db):
    set_accounts(db, {("app", "%"): ["1", "SELECT ON a.* {}", "DROP ON a.* {}"]})
    script = db.dumper.dump_accounts()
    assert "SET print_identified_with_as_hex = ON" in db.sent
    set_accounts(db, {("app", "%"): ["2", "ALL ON *.* {}", "SELECT ON a.* {}"], ("PUBLIC", ""): [""]})
    db.dumper.restore_accounts(script)
    one_round = ["DROP USER `app`@`%`", "CREATE USER `app`@`%` BY 1", "REVOKE ALL ON *.* FROM `app`@`%`"]
    one_round += [f"GRANT {privilege} ON a.* TO `app`@`%`" for privilege in ("DROP", "SELECT")]
    assert db.list_sent("DROP", "CREATE", "ALTER", "GRANT", "REVOKE") == one_round * 2


def test_our_own_account_keeps_its_global_grants_and_loses_only_the_others(db):
    db.answers["SELECT CURRENT_USER()"] = [("a@b@%",)]
    set_accounts(db, {("a@b", "%"): ["CREATE"]})
    script = mysql_accounts.dump_accounts(db)
    set_accounts(db, {("a@b", "%"): ["2", *(f"{name} ON *.* {{}}" for name in ("ALL", "FILE", "SUPER")), "DROP ON b.* {}"]})
    mysql_accounts.restore_accounts(db, script)
    assert db.list_sent("DROP", "ALTER", "REVOKE") == ["ALTER USER `a@b`@`%` BY CREATE", "REVOKE DROP ON b.* FROM `a@b`@`%`"] * 2


def test_mysql_has_no_roles_without_a_host_and_mariadb_copies_the_grants_of_everybody(db):
    set_accounts(db, {("PUBLIC", ""): ["", "SELECT ON c.* {}"]})
    assert mysql_accounts.dump_accounts(db) == b"-- account ROLE PUBLIC\nCREATE ROLE PUBLIC;\nGRANT SELECT ON c.* TO PUBLIC;\n"
    db.version, db.answers["SHOW CREATE USER"], db.answers["SHOW GRANTS"] = "8.4", [("CREATE USER x",)], []
    assert mysql_accounts.dump_accounts(db) == b"-- account USER `PUBLIC`@``\nCREATE USER x;\n"
