"""A real MariaDB and MySQL, restored with the application's own login, which has privileges only on its databases."""

import contextlib
import random
import time

import pymysql
import pytest

from splitbrain.harness.apps.recording.state import mysql, mysql_limited, sql
from splitbrain.harness.apps.scenarios.stores.discovery import locate_server
from splitbrain.harness.apps.scenarios.stores.mysql_logins import Login, list_application_logins
from splitbrain.harness.clusters.survey.detection import detect_systems
from splitbrain.harness.core.errors import SetupError
from testkit import servers
from testkit.sql_states import build_site, check_jumps
from tests.harness.apps.loopback_containers import LoopbackApplication, build_container
from tests.harness.apps.recording.state import restored_servers
from tests.harness.apps.recording.state.restored_servers import TABLES

address, server = restored_servers.address, restored_servers.server
on_servers = pytest.mark.parametrize("address", ["mariadb", pytest.param("mysql", marks=pytest.mark.slow)], indirect=True)


def run_as_owner(server, *statements):
    with pymysql.connect(host="127.0.0.1", port=server.port, user="owner", password=servers.PASSWORD, database="shop") as connection:
        for statement in statements:
            connection.query(statement)


@pytest.fixture
def owned(server):
    """The server, with an account `owner` that has both databases, and their only trigger."""
    server.run("DROP USER IF EXISTS owner", f"CREATE USER owner IDENTIFIED BY '{servers.PASSWORD}'")
    server.run("GRANT ALL ON shop.* TO owner", "GRANT ALL ON other.* TO owner", "SET GLOBAL log_bin_trust_function_creators = 1")
    server.run("DROP TRIGGER log", "DROP TRIGGER earlier", "DROP TRIGGER gone")
    run_as_owner(server, "CREATE TRIGGER log AFTER INSERT ON line FOR EACH ROW INSERT INTO bag VALUES (-1, 0, NULL)")
    return server


@pytest.mark.cluster
@on_servers
def test_random_jumps_equal_the_dumps(owned):
    (state := owned.open(user="owner")).begin(owned.folder)
    assert check_jumps(random.Random(3), state, owned.run, owned.dump, TABLES, 120, ["TRUNCATE bag"], sees_all=False) >= 3


@pytest.mark.cluster
@on_servers
def test_the_schema_comes_back_and_an_administrator_who_heals_drops_no_account(owned):
    before = owned.dump_all()
    state = owned.open(user="owner")
    assert not state.explain_no_copy() and "but not the accounts" in state.describe()[-1]
    state.begin(owned.folder)
    owned.run("ALTER TABLE bag ADD extra int", "DELETE FROM line")
    assert state.finish() == [] and owned.dump_all() == before
    owned.run("DELETE FROM line")
    assert owned.recover().restore() == [] and owned.dump_all() == before


@pytest.mark.cluster
@on_servers
def test_an_open_transaction_cannot_commit_after_a_restore(owned, monkeypatch):
    monkeypatch.setattr(sql, "TRANSACTION_WAIT_S", 0.9)
    (state := owned.open(user="owner")).begin(owned.folder)
    stuck = pymysql.connect(host="127.0.0.1", port=owned.port, user="owner", password=servers.PASSWORD, database="shop")
    stuck.query("INSERT INTO bag VALUES (7, 7, NULL)")
    state.restore(0)
    with pytest.raises(pymysql.Error):
        stuck.commit()
    assert owned.run("SELECT * FROM bag WHERE id = 7") == []


@pytest.mark.slow
@pytest.mark.cluster
@on_servers
def test_a_login_that_does_not_suffice_is_refused(owned):
    for create, undo, problem in [
        ("CREATE DATABASE young", "DROP DATABASE young", "cannot see the database young"),
        ("REVOKE TRIGGER ON other.* FROM owner", "GRANT ALL ON other.* TO owner", "has no TRIGGER on the database other"),
        ("CREATE TRIGGER alien BEFORE DELETE ON bag FOR EACH ROW DO 1", "DROP TRIGGER alien", "could not create the trigger shop.alien"),
        ("CREATE VIEW alien AS SELECT 1", "DROP VIEW alien", "could not create the view shop.alien"),
        ("CREATE PROCEDURE alien() DO 1", "DROP PROCEDURE alien", "could not create the procedure shop.alien"),
        ("CREATE EVENT alien ON SCHEDULE EVERY 1 DAY DISABLE DO DO 1", "DROP EVENT alien", "could not create the event shop.alien"),
    ]:
        owned.run(create)
        with pytest.raises(SetupError, match=f"db cannot be restored by owner, who lacks the global privilege SELECT and {problem}"):
            owned.open(user="owner")
        owned.run(undo)


@pytest.mark.cluster
@on_servers
def test_a_client_of_another_account_is_found_although_its_session_is_hidden(owned):
    def is_inside(host):
        return host != "127.0.0.2"

    login = {"user": "app", "password": servers.PASSWORD}
    outsider = pymysql.connect(host="127.0.0.1", port=owned.port, bind_address="127.0.0.2", **login)
    with outsider, pytest.raises(SetupError, match=r"db has a client outside the project \(at 127.0.0.2\)"):
        owned.open(user="owner", is_inside=is_inside)
    with contextlib.closing(mysql.open_state(build_site("mariadb", owned.port, is_inside, user="owner"))) as state:
        assert "the " + {"mariadb": "MariaDB", "mysql": "MySQL"}[owned.product] + " database other in db (1 table)" in state.describe()


@pytest.mark.cluster
@on_servers
def test_the_login_of_the_application_is_used_if_that_of_root_is_rejected(owned):
    database = build_container("db", "mariadbd", MARIADB_ROOT_PASSWORD="changed since")
    web = build_container("web", "gunicorn", DATABASE_URL=f"mysql+pymysql://owner:{servers.PASSWORD}@db:3306/shop")
    application = LoopbackApplication(database, web, db=owned.port)
    assert locate_server(application, detect_systems(application.containers)[0], "db").options["user"] == "owner"


@pytest.mark.parametrize(
    ("env", "expected"),
    [
        ({"DATABASE_URL": "mysql2://shop:p%40ss@db/shop"}, [Login("shop", "p@ss")]),
        ({"DSN": "shop:p@ss@tcp(db:3306)/shop"}, [Login("shop", "p@ss")]),
        ({"WORDPRESS_DB_HOST": "db:3306", "WORDPRESS_DB_USER": "wp", "WORDPRESS_DB_PASSWORD": "secret"}, [Login("wp", "secret")]),
        ({"DATABASE_URL": "mysql://shop:secret@elsewhere/shop"}, []),  # a login is never sent to another server than its own
        ({"DB_HOST": "elsewhere", "DB_USER": "shop", "DB_PASSWORD": "secret", "LABEL": "db"}, []),
    ],
)
def test_logins_in_the_environment(env, expected):
    application = LoopbackApplication(build_container("db", "mariadbd"), build_container("web", "gunicorn", **env))
    assert list_application_logins(application, "db") == expected


def test_clients_in_the_tcp_table():
    table = """  sl  local_address rem_address   st
   0: 00000000:0CEA 00000000:0000 0A
   1: 020012AC:0CEA 030012AC:9C40 01
   2: 020012AC:9C41 040012AC:0CEA 01
   0: 0000000000000000FFFF0000020012AC:0CEA 0000000000000000FFFF0000010012AC:9C42 01"""
    [first, second] = mysql_limited.list_tcp_clients(table, 3306)
    assert first == ("172.18.0.3", 40000) and second in [("::ffff:172.18.0.1", 40002), ("::ffff:ac12:1", 40002)]


@pytest.mark.cluster
@on_servers
def test_a_write_is_seen_at_once(owned):
    (state := owned.open(user="owner")).begin(owned.folder)
    for number in range(10, 20):
        time.sleep(0.15)
        assert [state.take_changes() for _ in range(3)] == [[], [], []]  # by now it takes the server for idle
        owned.run(f"UPDATE item SET n = {number} WHERE id = 1")
        assert [change.after["n"] for change in state.take_changes()] == [number]
