"""A scripted PostgreSQL connection with its catalog and rows, for quick tests of restoring."""

import contextlib
import hashlib
import json
import re
from types import SimpleNamespace
from unittest.mock import MagicMock

import psycopg
import pytest

from splitbrain.harness.apps.recording.state import postgres, postgres_dump
from splitbrain.harness.apps.recording.state.postgres_dump import UNDUMPED, PostgresDumper
from splitbrain.harness.apps.recording.state.postgres_script import EMPTY_SEARCH_PATH
from splitbrain.harness.apps.recording.state.programs import Exit
from splitbrain.harness.apps.recording.state.restorable import Site
from splitbrain.harness.apps.recording.state.sql_dump import Load
from splitbrain.harness.apps.recording.state.timeline import TableId
from splitbrain.harness.apps.scenarios.queries import Server
from splitbrain.harness.apps.scenarios.stores.postgres import DATABASES
from tests.harness.apps.recording.state.scripted_sql import ScriptedConnection

ITEM = TableId("shop", "public.item", "id integer, twice integer")
IDS, BLOCKS, DOWN = ("shop", "ids"), ("shop", "it's"), ("shop", "down")
OLD, NEW = b"(1,2)", b"(2,4)"
OLD_DIGEST = int(hashlib.md5(OLD).hexdigest()[:15], 16)
ADDRESS = Server("postgres", "db", "127.0.0.1", 5432, {"user": "app", "password": "secret"})
CATALOG = {
    "attgenerated = ''": [(1, "item", ["id integer", "twice integer"], ["id"], ["t.id = (s.r).id"], [["TRIGGER audit", "A"]])],
    "seqincrement": [("ids", 1, 1), ("it's", 50, 2), ("down", -1, 1)],
    "'the index '": [("the index by_id", "t1")],
    "to_regclass": [(None,)],
    "is_superuser": [("app", True)],
    "data_directory": [("/data",), ("",)],
    "pg_current_wal_lsn": [("0/1",)],
    "DELETE FROM": [()],
    "RETURNING ctid": [("(0,1)",)],
    "FROM ONLY public.item t WHERE ctid = ANY ('{\"(0,1)\"}')": [(1, OLD_DIGEST)],
    "current_setting('port')": [("5433", "app", "shop")],
    "BINDIR": [("/pg/bin",)],
    "datallowconn AND datconnlimit": [(True, False)],
    "SELECT datallowconn FROM": [(True,)],
    DATABASES: [(1, "shop", True)],
}


@pytest.fixture
def db(monkeypatch, tmp_path):
    """A connection, with a `server` and a `dumper` that use it. `programs` answers what runs in the container, and `ran` lists that."""
    db = ScriptedConnection(CATALOG)
    db.ran, db.programs, db.notes, db.is_halted, db.opened, db.gone = [], lambda argv, env: (b"", Exit(0)), [], False, [], set()

    def run_program(argv, env, write, stdin=()):
        db.ran.append(SimpleNamespace(argv=argv, env=env, stdin=b"".join(stdin)))
        db.sent.append(f"run {argv[0]}")
        output, ended = db.programs(argv, env)
        write(output)
        return ended

    def connect(address, database):
        if database in db.gone:
            raise psycopg.OperationalError("it does not exist")
        assert address is ADDRESS
        db.opened.append(database)
        return db

    catalog = SimpleNamespace(relations={1: SimpleNamespace(sql="public.item", filenode=100)})
    db.databases = [SimpleNamespace(name="shop", catalog=catalog, connections=[db], spare=db)]
    store = MagicMock(server=ADDRESS, ledger=SimpleNamespace(unseen={}))
    store.hold = store.hold_still = lambda timeout_s=0: contextlib.nullcontext(db.databases)
    monkeypatch.setattr(postgres, "PostgresStore", lambda address, images: store)
    monkeypatch.setattr(postgres, "connect", connect)
    monkeypatch.setattr(postgres_dump, "connect", connect)
    site = Site("db", lambda: ADDRESS, "10.0.0.2".__eq__, None, run_program, "shop-db-1", lambda: ["127.0.0.1", "10.0.0.3"])
    site = site._replace(report=db.notes.append, is_application_halted=lambda: db.is_halted)
    db.server, db.dumper = postgres.PostgresServer(site), PostgresDumper(site)
    db.server.use_folder(tmp_path)
    with db.server.hold() as db.schema:
        db.sent.clear()
    return db


def restore(db, surplus, counters=(), present=()):
    with db.server.exclude_writers(["shop"]):
        db.server.write(surplus, dict(counters), dict(present))


@pytest.fixture
def load(db, tmp_path, monkeypatch):
    """Return a function that loads the database shop, and returns the errors and the steps."""
    monkeypatch.setattr(postgres_dump, "secrets", SimpleNamespace(token_hex=lambda size: "00" * size))
    (script := tmp_path / "shop.sql").write_bytes(EMPTY_SEARCH_PATH + b"CREATE EXTENSION IF NOT EXISTS a WITH SCHEMA public;\n")
    definition = json.dumps(dict.fromkeys(UNDUMPED, ()) | {"versions of extensions": [["a", "1"]]}).encode()
    db.answers["extversion"] = [("a", "1")]

    def load(ended, is_retry=False):
        db.programs = lambda argv, env: (b"", ended)
        failure = db.dumper.load(Load("shop", script, b"CREATE t;\n" + definition, (), is_retry))
        db.dumper.settle_loads(tmp_path, {})
        steps = db.list_sent("ALTER", "DROP", "run", "SELECT pg_")
        return failure, [re.sub(r"splitbrain_kept_0{8}", "aside", step).replace(postgres_dump.END_SESSIONS, "end") for step in steps]

    return load
