"""What a restore of MySQL or MariaDB refuses, and the order in which it writes, so that no trigger, account or row is lost."""

import contextlib
import sys

import pymysql
import pytest

from splitbrain.harness.apps.recording.state import mysql, mysql_accounts, mysql_json, mysql_script, mysql_statements
from splitbrain.harness.apps.recording.state.mysql_limited import OWNER, ROOT_HINT
from splitbrain.harness.apps.recording.state.mysql_statements import build_deletes, build_inserts
from splitbrain.harness.apps.recording.state.programs import Exit
from splitbrain.harness.apps.recording.state.sql_dump import NO_ACCOUNTS, DumpError
from splitbrain.harness.apps.recording.state.sql_server import Blocked, Conflict, Rejected
from tests.harness.apps.recording.state.mysql_restore_fixtures import (
    ACCEPTED,
    BAG,
    DISCONNECT,
    ITEM,
    NEW,
    OLD,
    SECTIONS,
    add_triggers,
    build_layout,
    db,
    load,
    pack,
    set_accounts,
)
from tests.harness.apps.recording.state.scripted_sql import catch, in_turn

__all__ = ["db", "load"]  # fixtures


def test_rows_are_written_without_foreign_keys_and_in_utc(db):
    settings = ", ".join(statement for statement in db.setup if statement.startswith("SET "))
    for setting in (
        "foreign_key_checks = 0",
        "time_zone = '+00:00'",
        "NO_AUTO_VALUE_ON_ZERO",
        "READ WRITE",
        "innodb_lock_wait_timeout = 1",
    ):
        assert setting in settings
    assert (db.server.product, db.server.list_data_paths(), db.dumper.list_data_paths()) == ("MariaDB", *[["/var/lib/mysql"]] * 2)


def test_the_schema_has_every_object_and_is_read_again_after_ddl(db):
    assert (db.schema.databases, db.schema.tables) == ({"shop"}, {ITEM[:2]: ITEM, BAG[:2]: BAG})
    indexes = {("shop", "the index PRIMARY of item"): "0 id", ("shop", "the index both of item"): "1 id note"}
    assert db.schema.objects == {("shop", "the table remote"): "", **indexes}
    views = {"trigger": "triggers", "view": "views", "routine": "routines", "event": "events", "foreign key": "referential_constraints"}
    db.answers |= {f"FROM information_schema.{view} WHERE": [("shop", "x", "digest")] for view in views.values()}
    with db.server.hold() as schema:
        assert schema is db.schema
    db.answers["^Com_"] = [("Com_create_view", "1")]
    with db.server.hold() as schema:
        assert schema.objects == db.schema.objects | {("shop", f"the {kind} x"): "digest" for kind in views}


def test_counters_include_sequences(db):
    db.answers |= {
        "auto_increment FROM": [("shop", "item", 4), ("shop", "ids", None)],
        "next_not_cached_value FROM `shop`.`ids`": [(1001,)],
    }
    assert db.server.read_counters() == {("shop", "item"): (4, False), ("shop", "ids"): (1001, False)}
    assert [db.server.is_ahead(ITEM[:2], (value, False), (4, False)) for value in (3, 4)] == [False, True]


def test_a_value_that_the_server_has_cut_is_not_copied(db):
    db.answers |= {"FROM `shop`.`bag`": [(9, b"1")], "SUM(digest) FROM `shop`.`bag`": [(0, None)]}
    assert db.server.sum_rows(BAG) == (0, 0)
    assert list(map(db.server.digest, db.server.read_rows(BAG))) == [9]
    db.warning_count = 1
    error = catch(list, db.server.read_rows(BAG))
    assert (error.seen, error.way_out) == ("bag in db has a value that cannot be copied", "raise the server's max_allowed_packet")
    assert db.list_sent("ROLLBACK") == ["ROLLBACK TO SAVEPOINT unlocked"] * 3


@pytest.mark.parametrize(
    ("answers", "problem"),
    [
        ({"processlist": [(7, "app", "192.0.2.1:5", "Query"), (8, "app", "[fd00::2]:5", "Sleep"), (9, "system user", None, "")]}, None),
        ({"processlist": [(8, "ann", "192.0.2.1:5", "Sleep")]}, "has a client outside the project (ann at 192.0.2.1)"),
        ({"processlist": [(8, "rep", "far", "Binlog Dump GTID")]}, "has a replica or subscriber outside the project (rep at far)"),
        ({"SHOW ALL SLAVES STATUS": [(1,)]}, "is set up to receive rows from another server"),
        (
            {"ALL SLAVES": pymysql.ProgrammingError(1064, ""), "SHOW REPLICA STATUS": [(1,)]},
            "is set up to receive rows from another server",
        ),
        ({"Slaves_running": [("", "1")]}, "is set up to receive rows from another server"),
        ({"Slaves_running": [("", "0")]}, None),
        ({"'wsrep_on'": [("wsrep_on", "ON")], "wsrep_incoming": [("", "10.0.0.2:1,[fd00::2]:1")]}, None),
        (
            {"'wsrep_on'": [("wsrep_on", "ON")], "wsrep_incoming": [("", "10.0.0.2:1,far:1")]},
            "is in a cluster with far:1, which may be outside the project",
        ),
        (
            {"'wsrep_on'": [("group_replication_group_name", "g")], "member_host": [("far",)]},
            "is in a cluster with far, which may be outside the project",
        ),
    ],
)
def test_a_client_source_or_peer_outside_the_project_is_found(db, answers, problem):
    db.answers |= answers
    for refusal in (db.server.find_outsider(), db.dumper.find_outsider()):
        assert (refusal and refusal.problem) == problem
        assert not refusal or refusal.hint


def format_tcp_table(address, port):
    return f" 0: 00000000:0CEA {int.from_bytes(bytes(address), sys.byteorder):08X}:{port:04X} 01\n".encode()


@pytest.mark.parametrize(
    ("connected", "table", "refusal"),
    [
        (1, b"", None),
        (2, b"", ("has sessions of other accounts, whose addresses cannot be read", ROOT_HINT)),
        (2, format_tcp_table([192, 0, 2, 1], 5), None),  # our own session
        (2, format_tcp_table([10, 0, 0, 2], 6), None),
        (2, format_tcp_table([192, 0, 2, 1], 6), ("has a client outside the project (at 192.0.2.1)", DISCONNECT)),
    ],
)
def test_a_limited_login_finds_hidden_clients_in_the_tcp_table(db, connected, table, refusal):
    db.answers |= {
        "user_privileges": [],
        "id, host FROM": [(7, "192.0.2.1:5")],
        "Threads_connected": [("", connected)],
        "@@port": [(3306,)],
    }
    db.programs = lambda argv: (table if argv[:2] == ["sh", "-c"] and "/proc/net/tcp6" in argv[2] else b"", Exit(0))
    assert db.server.find_outsider() == refusal


@pytest.mark.parametrize(
    ("answers", "folders", "shortcoming"),
    [
        ({}, "shop\nmysql\nsys\n#innodb_redo\nlost+found\nperformance_schema", ""),
        ({"schema_privileges": [(name,) for name in OWNER if name != "DROP"]}, "shop", "has no DROP on the database shop"),
        ({}, "", "cannot tell whether there are other databases"),
        ({}, "shop\na@002db\nsecret", "cannot see the database secret"),
        ({"definer = CURRENT_USER()": [("shop", "log", 1, 0)]}, "shop", ""),
        ({"definer = CURRENT_USER()": [("shop", "log", 0, 0)]}, "shop", "could not create the trigger shop.log again"),
        ({"definer = CURRENT_USER()": [("shop", "log", 1, 1)]}, "shop", "could not create the trigger shop.log again"),
        ({"SELECT 'view'": [("view", "shop", "v")]}, "shop", "could not create the view shop.v again"),
    ],
)
def test_a_limited_login_suffices_only_if_it_can_restore_everything(db, answers, folders, shortcoming):
    db.answers |= {"user_privileges": [("SELECT",)], "schema_privileges": [(name,) for name in OWNER if name != "SELECT"]} | answers
    db.programs = lambda argv: (folders.encode() if argv[3] == "/var/lib/mysql" else b"", Exit(0))
    refusal = (f"cannot be restored by app, who lacks the global privilege INSERT and {shortcoming}", ROOT_HINT)
    assert db.server.find_obstacle() == (refusal if shortcoming else None)


def test_a_table_with_another_engine_is_refused(db):
    assert db.server.find_obstacle() is None
    db.answers["SYSTEM VERSIONED"] = [("shop", "t", "system versioning")]
    assert db.server.find_obstacle() == (
        "has the table shop.t with system versioning, which cannot be restored",
        "test with plain InnoDB tables",
    )


def test_no_restore_begins_while_a_transaction_has_written(db):
    db.writers = [8]
    catch(db.server.exclude_writers(["shop"]).__enter__, kind=Blocked)
    db.writers = None  # it cannot be told
    with db.server.exclude_writers(["shop"]):
        assert db.list_sent("LOCK") == []
    db.answers["user_privileges"] = []
    with db.server.exclude_writers(["shop"]):
        assert db.sent[-4:] == [
            "SET autocommit = 0",
            "LOCK TABLES `shop`.`item` READ, `shop`.`bag` READ",
            "UNLOCK TABLES",
            "SET autocommit = 1",
        ]
    db.answers["LOCK TABLES"] = pymysql.OperationalError(1205, "timeout")
    catch(db.server.exclude_writers(["shop"]).__enter__, kind=Blocked)


def test_only_old_transactions_of_others_are_ended(db):
    db.answers |= {"INTERVAL 5 SECOND": [(0,), (5,), (7,), (8,), (9,)], "KILL 8": pymysql.OperationalError(1094, "unknown thread")}
    db.server.end_transactions(5.0)
    assert db.list_sent("SET") == ["SET time_zone = SYSTEM", "SET time_zone = '+00:00'"]
    assert sorted(db.list_sent("KILL")) == ["KILL 8", "KILL 9"]
    db.answers |= {"user_privileges": [], "id, host FROM": [(5, ""), (7, ""), (8, ""), (10, "")]}
    db.sent.clear()
    db.server.end_transactions(5.0)
    assert sorted(db.list_sent("KILL")) == ["KILL 10", "KILL 8"]


DELETE_NEW = "DELETE FROM `shop`.`item` WHERE `id` IN (1) AND digest IN (12)"
INSERT_OLD = "INSERT INTO `shop`.`item` (`id`, `note`) VALUES (1, _latin1 x'e9' COLLATE latin1_bin)"
STEPS = ("SET autocommit", "LOCK", "DROP", "DELETE", "INSERT", "COMMIT", "ROLLBACK", "CREATE", "UNLOCK", "ALTER")


def test_triggers_are_gone_only_while_their_table_is_locked_and_come_back_in_their_order(db):
    db.answers |= ACCEPTED
    triggers = add_triggers(db, "a", "b")
    db.server.write({ITEM: {OLD: -1, NEW: 1}}, {}, {})
    assert db.list_sent(*STEPS) == [
        *("SET autocommit = 0", "LOCK TABLES `shop`.`item` WRITE", "DROP TRIGGER `shop`.`b`", "DROP TRIGGER `shop`.`a`"),
        *(DELETE_NEW, INSERT_OLD, "COMMIT", "ROLLBACK", "CREATE TRIGGER a", "CREATE TRIGGER b", "UNLOCK TABLES", "SET autocommit = 1"),
    ]
    assert db.sent[db.sent.index("SHOW CREATE TRIGGER `shop`.`a`") - 1] == "SET character_set_results = binary"
    place = db.sent.index("CREATE TRIGGER a")
    assert db.sent[place - 2 : place] == [
        "USE `shop`",
        "SET sql_mode = 'ANSI', character_set_client = latin1, collation_connection = latin1_bin",
    ]
    assert (triggers, db.server.list_repairs(), db.use_unicode) == (["a", "b"], [], True)


def test_a_trigger_that_an_interrupted_restore_has_dropped_is_named_saved_and_created_again(db):
    def lose_connection(statement):
        db.open = False
        return pymysql.OperationalError(2013, "lost")

    triggers, db.answers["DELETE FROM"] = add_triggers(db, "a"), lose_connection
    catch(db.server.write, {ITEM: {NEW: 1}}, {}, {}, kind=ConnectionError)
    assert (triggers, db.closings) == ([], 1)
    assert db.server.list_repairs() == ["the trigger a in db/shop: dropped by an interrupted restore"]
    assert b"CREATE TRIGGER a\n;;;" in db.server.write_script("shop", {ITEM: {}}, {})
    with db.server.exclude_writers(["shop"]):
        assert triggers == ["a"]
    triggers.clear()  # by the user
    assert db.server.list_repairs() == []


@pytest.mark.parametrize(
    ("answers", "kind", "text"),
    [
        ({"DELETE FROM": []}, Conflict, None),
        ({"INSERT": pymysql.IntegrityError(1062, "Duplicate entry")}, Conflict, None),
        ({"INSERT": pymysql.IntegrityError(1048, "Bad 'secret'")}, Rejected, "db rejected a statement with the error 1048: Bad ..."),
        ({"SELECT COUNT(*)": [(0,)]}, Rejected, "a row of item in db would not be the same if it were put back"),
        ({"INSERT": pymysql.OperationalError(1205, "timeout")}, Blocked, None),
        ({"INSERT": pymysql.OperationalError(1213, "deadlock")}, Blocked, None),
        ({"INSERT": pymysql.OperationalError(1020, "changed")}, Blocked, None),
        ({"INSERT": pymysql.ProgrammingError(1146, "no table")}, ConnectionError, "no table"),
    ],
)
def test_a_write_that_fails_is_rolled_back_and_keeps_the_triggers(db, answers, kind, text):
    db.answers |= ACCEPTED | answers
    triggers = add_triggers(db, "a")
    error = catch(db.server.write, {ITEM: {OLD: -1, NEW: 1}}, {}, {}, kind=kind)
    assert text is None or error.args[0] == text
    assert kind is not Conflict or error.table == ITEM
    assert (db.list_sent("COMMIT", "ROLLBACK"), triggers) == (["ROLLBACK"], ["a"])


def test_without_a_key_only_the_surplus_copies_of_a_row_are_deleted_and_after_the_transaction(db):
    some, every, lost = pack(21, b"1"), pack(22, b"2"), pack(23, b"3")
    db.answers |= ACCEPTED | {"GROUP BY 1": [(21, 3), (22, 2)], "DELETE FROM `shop`.`bag`": [(), ()]}
    db.answers["SELECT COUNT(*) FROM `shop`.`bag` WHERE digest IN (23)"] = in_turn([(4,)], [(5,)])
    db.server.write({BAG: {some: 2, every: 2, lost: -1}, ITEM: {NEW: 1}}, {}, {})
    assert db.list_sent("DELETE", "INSERT", "COMMIT", "LOCK") == [
        DELETE_NEW,
        "COMMIT",
        "DELETE FROM `shop`.`bag` WHERE digest IN (22)",
        "DELETE FROM `shop`.`bag` WHERE digest IN (21) LIMIT 2",
        "INSERT INTO `shop`.`bag` (`n`) VALUES (3)",
        "COMMIT",
    ]
    assert db.list_sent("SET autocommit") == [f"SET autocommit = {value}" for value in (0, 1, 1, 1)]


def test_only_the_counters_that_were_asked_for_or_moved_by_the_restore_are_set(db):
    db.answers |= ACCEPTED | {"auto_increment FROM": [("shop", "item", 9), ("shop", "bag", 9), ("shop", "ids", 9), ("shop", "same", 2)]}
    db.answers["ALTER TABLE"] = pymysql.OperationalError(1205, "a transaction has read it")
    present = {("shop", name): (2, False) for name in ("item", "bag", "ids", "same")}
    arguments = {ITEM: {OLD: -1}}, {("shop", "ids"): (1, False), ("shop", "same"): (2, False)}, present
    db.server.write(*arguments)
    assert db.list_sent("ALTER") == ["ALTER TABLE `shop`.`item` AUTO_INCREMENT = 2", "ALTER SEQUENCE `shop`.`ids` RESTART 1"]
    db.answers["ALTER TABLE"] = pymysql.OperationalError(1142, "denied")
    catch(db.server.write, *arguments, kind=Rejected)


def test_the_script_that_undoes_heal_does_the_same_as_a_restore(db):
    add_triggers(db, "a")
    lines = [line.decode() for line in db.server.write_script("shop", {ITEM: {OLD: -1, NEW: 1}}, {ITEM[:2]: (4, False)})]
    assert lines[0].startswith("-- ") and "foreign_key_checks = 0" in lines[3]
    assert lines[4:12] == [
        *("DROP TRIGGER `shop`.`a`;", "START TRANSACTION;", f"{DELETE_NEW};", f"{INSERT_OLD};", "COMMIT;"),
        *("ALTER TABLE `shop`.`item` AUTO_INCREMENT = 4;", "DELIMITER ;;;", "USE `shop`\n;;;"),
    ]
    assert db.server.format_csv(pack(1, b'a "b"', None, b"")) == b'"a ""b""",,""'


@pytest.mark.parametrize(
    ("kind", "value", "written"),
    [
        ("decimal", b"-1.50", "-1.50"),
        ("bit", b"5", "5"),
        ("int", None, "NULL"),
        ("blob", b"'", "_binary x'27'"),
        *((kind, b"1", "_utf8mb4 x'31'") for kind in ("float", "double", "date", "time", "datetime", "timestamp", "year", "json")),
    ],
)
def test_a_value_is_written_in_a_form_that_cannot_be_misread(kind, value, written):
    assert list(build_inserts(build_layout(kind), [pack(1, value)] * 2)) == [f"INSERT INTO t (`c0`) VALUES ({written}), ({written})"]


def test_a_saved_number_that_is_no_number_is_not_sent():
    assert catch(list, build_inserts(build_layout("int"), [pack(1, b"1); --")])).seen == "a saved value of t is not a number"


def test_a_long_value_is_sent_in_pieces(monkeypatch):
    monkeypatch.setattr(mysql_statements, "CHUNK_BYTES", 2)
    assert list(build_inserts(build_layout("blob", "json", "blob"), [pack(1, b"abc", b"123", b"ab")])) == [
        "SET @splitbrain0 = x'6162'",
        "SET @splitbrain0 = CONCAT(@splitbrain0, x'63')",
        "SET @splitbrain1 = x'3132'",
        "SET @splitbrain1 = CONCAT(@splitbrain1, x'33')",
        "INSERT INTO t (`c0`, `c1`, `c2`) VALUES (@splitbrain0, CONVERT(@splitbrain1 USING utf8mb4), _binary x'6162')",
    ]


def test_a_row_is_deleted_by_the_exact_parts_of_its_key_and_by_its_digest(db):
    layout, images = build_layout("int", "float", "int", key=(0, 1, 2)), [pack(8, b"1", b"0.1", b"2"), pack(9, b"3", b"0.1", b"4")]
    assert build_deletes(layout, images) == ["DELETE FROM t WHERE (`c0` = 1 AND `c2` = 2 OR `c0` = 3 AND `c2` = 4) AND digest IN (8, 9)"]


@pytest.mark.parametrize(
    ("text", "types", "replacements"),
    [
        ('{"a": 19.9, "b": "2020-01-01"}', {}, {}),
        ('{"a": [1, 19.90], "b": 1e300}', {}, {'$."a"[1]': "19.90"}),
        ("[19.9, 7]", {"19.9": "DECIMAL", "7": "DECIMAL"}, {"$[0]": "19.9", "$[1]": "CAST(7 AS DECIMAL(65))"}),
        (f"[{2**64 - 1}, {-(2**63)}, 0.30000000000000004]", {}, {}),
        (f"[{2**64}, {-(2**63) - 1}]", {}, {"$[0]": f"CAST({2**64} AS DECIMAL(65))", "$[1]": f"CAST({-(2**63) - 1} AS DECIMAL(65))"}),
        ('["1", "2"]', {'"1"': "TIMESTAMP"}, {"$[0]": "CAST(_utf8mb4 x'31' AS DATETIME(6))"}),
        ('["1", "2"]', {'"1"': "DATE", '"2"': "TIME"}, {"$[0]": "CAST(_utf8mb4 x'31' AS DATE)", "$[1]": "CAST(_utf8mb4 x'32' AS TIME(6))"}),
    ],
)
def test_json_gets_back_the_types_that_its_text_does_not_show(text, types, replacements):
    arguments = "".join(f", _utf8mb4 x'{path.encode().hex()}', {value}" for path, value in replacements.items())
    assert mysql_json.build_document("doc", text.encode(), types) == (f"JSON_REPLACE(doc{arguments})" if replacements else "doc")


@pytest.mark.parametrize("is_corrected", [True, False])
def test_a_row_whose_json_has_lost_a_type_is_written_again(db, tmp_path, is_corrected):
    typed = [(11, "7", "DECIMAL")]
    db.answers |= {"generation_expression": [("shop", "item", "doc", "json", 1, 0, "json", None, None)], "^Com_": [("", "1")]}
    db.answers |= {"FROM `shop`.`item`": [(11, b"7"), (12, b"8")], "DELETE FROM": [()], "SELECT COUNT(*)": in_turn([(0,)], [(1,)])}
    db.answers |= {"GROUP BY 1": [], "JSON_TABLE(JSON_ARRAY(`doc`)": in_turn(typed, typed, [], typed if is_corrected else [])}
    with db.server.hold():
        db.server.save_details()
    later = mysql.MysqlServer(db.site)
    later.use_folder(tmp_path)
    with later.hold():
        assert (later.restore_details(), db.list_sent("INSERT")) == ([], [])
    remarks = later.restore_details()
    assert db.list_sent("DELETE", "INSERT") == [
        "DELETE FROM `shop`.`item` WHERE digest IN (11) LIMIT 1",
        "INSERT INTO `shop`.`item` (`doc`) VALUES (JSON_REPLACE(_utf8mb4 x'37', _utf8mb4 x'24', CAST(7 AS DECIMAL(65))))",
    ]
    assert remarks == ([] if is_corrected else ["JSON in item in db/shop has its earlier text, but not all of its earlier types"])


def test_accounts_are_corrected_without_ever_dropping_our_own(db):
    kept = {("kept", "%"): ["k", "SELECT ON a.* {}"]}
    set_accounts(db, {("staff", ""): [""], ("PUBLIC", ""): [""], ("root", "%"): ["1"], ("app", "%"): ["1", "SELECT ON a.* {}"], **kept})
    script = db.dumper.dump_accounts()
    assert script.startswith(b"-- account ROLE `staff`\nCREATE ROLE `staff`;\n-- account USER `root`@`%`\nCREATE USER `root`@`%` BY 1;\n")
    changed = {("root", "%"): ["2", "ALL ON *.* {}"], ("app", "%"): ["1", "DROP ON b.* {} WITH GRANT OPTION"], ("new", "%"): ["n"]}
    set_accounts(db, {("PUBLIC", ""): ["", "SELECT ON c.* {}"], **changed, **kept})
    db.answers["DROP ROLE"] = pymysql.OperationalError(1396, "there is none")
    db.dumper.restore_accounts(script)
    one_round = [
        "REVOKE SELECT ON c.* FROM PUBLIC",
        *("DROP ROLE `staff`", "CREATE ROLE `staff`", "ALTER USER `root`@`%` BY 1"),
        *("REVOKE DROP ON b.* FROM `app`@`%`", "REVOKE GRANT OPTION ON b.* FROM `app`@`%`", "GRANT SELECT ON a.* TO `app`@`%`"),
    ]
    assert db.list_sent("DROP", "CREATE", "ALTER", "GRANT", "REVOKE") == ["DROP USER `new`@`%`", *one_round, *one_round]
    db.sent.clear()
    mysql_accounts.restore_accounts(db, b"")
    assert sorted(db.list_sent("DROP")) == ["DROP USER `app`@`%`", "DROP USER `kept`@`%`", "DROP USER `new`@`%`"]


def test_a_limited_login_neither_copies_nor_changes_accounts(db):
    set_accounts(db, {("app", "%"): ["1"]})
    db.answers["user_privileges"] = []
    assert db.dumper.dump_accounts() == NO_ACCOUNTS
    db.dumper.restore_accounts(b"")
    assert db.list_sent("DROP") == []


@pytest.mark.parametrize(
    ("version", "installed", "client", "dump"),
    [
        ("11-MariaDB", ["/usr/bin/mariadb", "/usr/bin/mariadb-dump", "mysql", "mysqldump"], "/usr/bin/mariadb", "/usr/bin/mariadb-dump"),
        ("10-MariaDB", ["mysql", "mysqldump"], "mysql", "mysqldump"),
        ("8.4", ["mariadb", "mariadb-dump", "mysql", "mysqldump"], "mysql", "mysqldump"),
    ],
)
def test_the_programs_are_those_of_the_server_and_get_the_password_in_their_environment(db, version, installed, client, dump):
    db.version = version
    db.programs = lambda argv: (b"", Exit(127 if argv[0] not in installed else 1 if "--host=127.0.0.1" in argv else 0))
    db.dumper.find_programs()
    db.dumper.dump("-shop", len)
    argv, env = db.ran[-1].argv, db.ran[-1].env
    assert (argv[:2], argv[-3:], env) == ([dump, "--no-defaults"], ["--databases", "--", "-shop"], {"MYSQL_PWD": "secret"})
    assert {"--host=10.0.0.3", "--port=3307", "--user=app", "--single-transaction", "--routines", "--events", "--hex-blob"} <= set(argv)
    assert "--force" not in argv
    _, drop, load, accounts = db.dumper.describe_loading({"shop": "1-shop.sql"})
    assert load.startswith(f"docker exec -i -e MYSQL_PWD shop-db-1 {client} --no-defaults ") and load.endswith(" --force < 1-shop.sql")
    assert drop.endswith("-e 'SET foreign_key_checks = 0; DROP DATABASE IF EXISTS `shop`'") and accounts.endswith(" < accounts.sql")


@pytest.mark.parametrize(
    ("output", "ended", "problem"),
    [
        (b"CURRENT_USER()\napp@%\n", Exit(0), None),
        (b"app@localhost\n", Exit(0), "/usr/bin/mariadb logs in to db with another account than app@%"),
        (b"", Exit(1, "Warning: an option\n\nAccess denied\nmore"), "/usr/bin/mariadb failed in db: Access denied"),
        (b"", Exit(2), "/usr/bin/mariadb failed in db: exit code 2"),
        (b"", Exit(126), "the container of db has no mariadb-dump"),
    ],
)
def test_programs_that_would_see_less_than_our_login_are_not_used(db, output, ended, problem):
    db.answers["user_privileges"] = []
    db.programs = lambda argv: (output, Exit(0) if "--version" in argv and ended.code < 126 else ended)
    if problem:
        assert catch(db.dumper.find_programs, kind=DumpError).seen == problem
    else:
        db.dumper.find_programs()
        assert db.ran[-1].argv[-1] == "--execute=SELECT CURRENT_USER()"


@pytest.mark.parametrize(
    ("errors", "skips", "is_error"),
    [
        ("WARNING: x\nerror 1356\nerror 1449", True, False),
        ("error 1356", False, True),
        ("error 1356\nerror 2013", True, True),
        ("", True, True),
    ],
)
def test_only_broken_views_may_be_left_out_of_a_dump(db, errors, skips, is_error):
    db.programs = lambda argv: (b"", Exit(2, errors))
    with pytest.raises(DumpError) if is_error else contextlib.nullcontext():
        db.dumper.dump("shop", len, skips)
    assert ("--force" in db.ran[-1].argv) == skips


def test_a_definition_ignores_counters_and_versions(db):
    def define(text):
        db.programs = lambda argv: (text if "--no-data" in argv else b"", Exit(0))
        return db.dumper.read_definition("shop")

    template = b"-- MariaDB dump %d\n-- Host: %d\n-- Server version %d\n) ENGINE=InnoDB AUTO_INCREMENT=%d;\nDO SETVAL(ids, %d);\n"
    assert define(template % ((1,) * 5)) == define(template % ((2,) * 5)) != define(template.replace(b"InnoDB", b"Aria") % ((1,) * 5))
    db.programs = lambda argv: (b"", Exit(2))
    catch(db.dumper.read_definition, "shop", kind=DumpError)


@pytest.mark.parametrize(
    ("tables", "dropped", "loaded"),
    [
        ((), ["changed", "new", "v"], ["header", "changed", "view"]),
        (["a`b"], ["a``b", "changed", "new", "v"], ["header", "a`b", "changed", "view"]),
        ([""], ["same", "a``b", "changed", "new", "v", "e", "f"], list(SECTIONS)),
    ],
)
def test_a_load_replaces_only_what_has_changed(db, load, tables, dropped, loaded):
    assert load(tables) == ""
    kill, *drops = db.list_sent("KILL", "DROP")
    assert (kill, [drop.partition(" IF EXISTS `shop`.")[2][1:-1] for drop in drops]) == ("KILL 8", dropped)
    assert db.ran[-1].stdin == b"".join(map(SECTIONS.get, loaded))


def test_a_second_load_has_a_client_for_each_section(db, load):
    assert load(is_retry=True, ended=Exit(0, "ERROR 1\n")) == "ERROR 1\nERROR 1\n"
    assert [run.stdin for run in db.ran[1:]] == [SECTIONS["header"] + SECTIONS[name] for name in ("changed", "view")]


@pytest.mark.parametrize(
    ("ended", "errors"), [(Exit(0, "no ERROR"), ""), (Exit(0, "a\nERROR 1"), "a\nERROR 1"), (Exit(3), " exited with code 3")]
)
def test_a_load_has_failed_if_its_client_says_so_in_any_way(load, ended, errors):
    assert load(ended=ended) == errors


def test_a_script_is_changed_where_the_server_would_not_take_it_back():
    create = b"CREATE DATABASE /*!32312 IF NOT EXISTS*/ `a` latin1;\n"
    fitting, large = [b"INSERT INTO `t` VALUES\n", b"('#');\n"], [b"INSERT INTO `t` VALUES\n", b"('##');\n"]
    lines = [create, *fitting, *large, b"END -- why */;;\n", b"END # why*/;;\n", b"END */;;\n", fitting[0]]
    assert list(mysql_script.prepare_lines(lines, len(b"".join(large)))) == [
        *(create, b"ALTER DATABASE `a` latin1;\n", mysql_script.LENIENCY, b"".join(fitting)),
        *(b"END -- why\n*/;;\n", b"END # why\n*/;;\n", b"END */;;\n", fitting[0]),
    ]


def test_a_stray_folder_is_no_database_and_a_drop_ends_the_sessions_first(db):
    db.answers |= {"information_schema.schemata": [("shop",), ("#mysql50#lost+found",), ("crm",)], "processlist": [(8,)]}
    assert db.dumper.list_databases() == ["crm", "shop"]
    db.dumper.drop("crm")
    assert db.list_sent("KILL", "DROP") == ["KILL 8", "DROP DATABASE IF EXISTS `crm`"]
    db.answers["DROP"] = pymysql.OperationalError(1044, "denied")
    assert catch(db.dumper.drop, "crm").seen == "db rejected a statement with the error 1044: denied"
    db.answers["DROP"] = pymysql.OperationalError(2013, "lost")
    assert str(catch(db.dumper.drop, "crm", kind=ConnectionError)) == "lost"


def test_only_a_definition_with_a_character_of_four_bytes_is_inexact(db):
    db.answers["column_type LIKE"] = [("shop", "t", "mood", 1), ("shop", "t", "sign", 0), ("shop", "t", "why", 1)]
    db.answers |= {"DISTINCT `mood` FROM `shop`.`t`": [(None,), ("a😀",)], "DEFAULT(`sign`)": [("\U00010000",)], "`why`": [("?\uffff",)]}
    assert db.dumper.list_inexact() == ["shop.t.mood", "shop.t.sign"]
