"""A scripted MySQL connection with its catalog, rows and dump, for quick tests of restoring."""

import contextlib
from types import SimpleNamespace
from unittest.mock import MagicMock

import msgspec
import pymysql
import pytest

from splitbrain.harness.apps.recording.state import mysql, mysql_catalog, mysql_statements
from splitbrain.harness.apps.recording.state.mysql_dump import MysqlDumper
from splitbrain.harness.apps.recording.state.mysql_limited import ADMINISTRATOR
from splitbrain.harness.apps.recording.state.mysql_statements import Layout
from splitbrain.harness.apps.recording.state.programs import Exit
from splitbrain.harness.apps.recording.state.restorable import Site
from splitbrain.harness.apps.recording.state.sql_dump import Load
from splitbrain.harness.apps.recording.state.timeline import TableId
from splitbrain.harness.apps.scenarios import queries
from splitbrain.harness.apps.scenarios.stores.mysql_table import Column
from tests.harness.apps.recording.state.scripted_sql import ScriptedConnection

ITEM, BAG = (
    TableId("shop", "item", "id int(11) None 0, twice int(11) None 1, note text latin1 0"),
    TableId("shop", "bag", "n int(11) None 0"),
)
ADDRESS = queries.Server("mariadb", "db", "127.0.0.1", 3306, {"user": "app", "password": "secret"})
SUCCESS = Exit(0)
DISCONNECT = "disconnect it, since a restore would reach its data"
CATALOG = {
    "user_privileges": [(name,) for name in ADMINISTRATOR],
    "information_schema.schemata": [("shop",)],
    "generation_expression": [
        ("shop", "item", "id", "int", 0, 0, "int(11)", None, None),
        ("shop", "item", "twice", "int", 1, 1, "int(11)", None, None),
        ("shop", "item", "note", "text", 1, 0, "text", "latin1", "latin1_bin"),
        ("shop", "bag", "n", "int", 1, 0, "int(11)", None, None),
        ("shop", "remote", "n", "int", 1, 0, "int(11)", None, None),
    ],
    "information_schema.statistics": [
        ("shop", "item", "PRIMARY", "id", 0),
        ("shop", "item", "both", "id", 1),
        ("shop", "item", "both", "note", 1),
    ],
    "SELECT @@datadir": [("/var/lib/mysql", None)],
    "SELECT @@port, @@basedir": [(3307, "/usr", "app@%")],
    "SELECT @@max_allowed_packet": [(1000,)],
    "SELECT CURRENT_USER()": [("root@%",)],
}


def pack(*values):
    return msgspec.msgpack.encode(values)


@pytest.fixture
def db(monkeypatch, tmp_path):
    """A connection, with a `server` and a `dumper` that use it. `programs` answers what runs in the container, and `ran` lists that."""
    db = ScriptedConnection(CATALOG)
    db.ran, db.programs, db.writers = [], lambda argv: (b"", Exit(0)), []

    def run_program(argv, env, write, stdin=()):
        db.ran.append(SimpleNamespace(argv=argv, env=env, stdin=b"".join(stdin)))
        output, ended = db.programs(argv)
        write(output)
        return ended

    engines = {"item": "InnoDB", "bag": "MyISAM", "remote": "FEDERATED"}
    db.stamps = {("shop", table): SimpleNamespace(engine=engine, created=1) for table, engine in engines.items()}
    store = MagicMock(is_mariadb=True, list_stamps=lambda: db.stamps, list_threads=lambda: [5], convert_errors=contextlib.nullcontext)
    store.hold, store.is_unavailable = lambda: contextlib.nullcontext(db), lambda error: error.args[0] == 2013
    monkeypatch.setattr(mysql, "MysqlStore", lambda address, images: store)
    monkeypatch.setattr(mysql, "read_activity", lambda connection, threads: SimpleNamespace(writers=db.writers))
    monkeypatch.setattr(mysql_catalog, "choose_hash", lambda connection: "MD5({})")
    monkeypatch.setattr(mysql_statements, "select_digest", lambda columns, hashed: "digest")
    monkeypatch.setattr(queries, "connect_mysql", lambda address, database, timeout_s, autocommit: db if autocommit else None)
    monkeypatch.setattr(mysql.mysql_triggers, "sync_file", lambda path: path.stat())
    hosts = ["127.0.0.1", "10.0.0.3"]
    db.site = Site("db", lambda: ADDRESS, {"", "10.0.0.2", "fd00::2"}.__contains__, None, run_program, "shop-db-1", lambda: hosts)
    db.server, db.dumper = mysql.MysqlServer(db.site), MysqlDumper(db.site)
    db.server.use_folder(tmp_path)
    with db.server.hold() as db.schema:
        db.setup, db.sent = db.sent, []
    return db


OLD, NEW = pack(11, b"1", b"\xe9"), pack(12, b"1", None)
ACCEPTED = {"DELETE FROM": [()], "SELECT COUNT(*) FROM `shop`.`item` WHERE `id` IN (1) AND digest IN (11)": [(1,)]}


def add_triggers(db, *names):
    """Give the table item triggers that can be dropped and created, and return the list of those that it has."""
    present = list(names)
    db.answers |= {
        "event_object_schema = 'shop' AND event_object_table = 'item'": lambda statement: [(name,) for name in present],
        "CREATE TRIGGER": lambda statement: present.append(statement.split()[2]) or [],
        "SHOW CREATE TRIGGER `shop`.": lambda statement: [
            ("", b"ANSI", f"CREATE TRIGGER {statement[-2]}".encode(), b"latin1", b"latin1_bin")
        ],
        "DROP TRIGGER `shop`.": lambda statement: present.remove(statement[-2]) or [],
    }
    return present


def build_layout(*kinds, key=()):
    return Layout(
        "t", [Column(f"c{place}", kind, True) for place, kind in enumerate(kinds)], [None] * len(kinds), list(key), "InnoDB", "{}"
    )


def set_accounts(db, accounts):
    """`accounts` maps (user, host) to the password and the grants."""
    db.answers["FROM mysql.user"] = list(accounts)
    for (user, host), (password, *grants) in accounts.items():
        name = f"`{user}`@`{host}`" if host else user if user == "PUBLIC" else f"`{user}`"
        db.answers[f"SHOW CREATE USER {name}"] = [(f"CREATE USER {name} BY {password}",)]
        db.answers[f"SHOW GRANTS FOR {name}"] = [(f"GRANT {grant.format(f'TO {name}')}",) for grant in grants]


SECTIONS = {
    "header": b"USE shop;\n",
    "same": b"-- Table structure for table `same`\nCREATE same;\n",
    "a`b": b"-- Table structure for table `a``b`\nCREATE ab;\n",
    "changed": b"-- Table structure for table `changed`\nCREATE changed;\n",
    "events": b"-- Dumping events for database 'shop'\nCREATE e;\n",
    "routines": b"-- Dumping routines for database 'shop'\nCREATE f;\n",
    "view": b"-- Final view structure for view `v`\nCREATE v;\n",
}
OBJECTS = [("TABLE", "same"), ("TABLE", "a`b"), ("TABLE", "changed"), ("TABLE", "new"), ("VIEW", "v"), ("EVENT", "e"), ("FUNCTION", "f")]


@pytest.fixture
def load(db, tmp_path):
    """Return a function that loads SECTIONS into a database in which the table `changed` and the view differ."""
    (script := tmp_path / "shop.sql").write_bytes(text := b"".join(SECTIONS.values()))
    db.answers |= {"BINARY table_schema = 'shop'": [*OBJECTS, ("TABLE", "two\nlines")], "processlist": [(8,)]}
    db.answers["KILL"] = pymysql.OperationalError(1094, "unknown thread")

    present = text.replace(b"CREATE changed", b"CREATE other").replace(b"CREATE v", b"CREATE w")

    def load(tables=(), is_retry=False, ended=SUCCESS):
        db.programs = lambda argv: (present, Exit(0) if "--no-data" in argv else ended)
        return db.dumper.load(Load("shop", script, text, tables, is_retry))

    return load
