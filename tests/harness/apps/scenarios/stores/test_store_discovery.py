"""Where an application keeps its data: which servers are opened, and what is reported as not observed."""

import contextlib
import os
import sqlite3
import sys
from unittest.mock import MagicMock

import pytest
import redis

from splitbrain.harness.apps.scenarios.stores import discovery
from splitbrain.harness.apps.scenarios.stores.changes import Role
from splitbrain.harness.clusters.survey.detection import detect_systems
from splitbrain.harness.core.util.install import install_hint
from splitbrain.nemeses.intercept.sqlite_files import list_sqlite_files
from testkit import servers
from tests.harness.apps.loopback_containers import LoopbackApplication, build_container


def list_reasons(*containers, **ports):
    opened = discovery.open_stores(LoopbackApplication(*containers, **ports))
    assert not opened.stores and all(each.hint for each in opened.unseen.values())
    return {service: each.reason for service, each in opened.unseen.items()}


def test_systems_that_are_not_observed():
    programs = {"kv": "etcd", "bus": "nats-server", "sql": "/opt/mssql/bin/sqlservr", "web": "wait-for cockroach"}
    assert list_reasons(*(build_container(*each) for each in programs.items())) == {
        "kv": "kv runs etcd, which is not observed",
        "sql": "sql runs SQL Server, which is not observed",
    }


@pytest.mark.parametrize(
    ("name", "value", "host"),
    [
        ("DATABASE_URL", "postgres://app:p%40ss@db.example.com:5432/shop?sslmode=require", "db.example.com"),
        ("URL", "jdbc:mysql://192.0.2.7/shop", "192.0.2.7"),
        ("URL", "mongodb+srv://app:p@ss@cluster.example.com", "cluster.example.com"),
        ("URL", "redis://[2001:db8::1]:6379/0", "2001:db8::1"),
        ("GITEA__database__HOST", "db.example.com:5432", "db.example.com"),
        ("PGHOST", "host.docker.internal", "host.docker.internal"),
        ("DATABASE_URL", "postgresql+asyncpg://app:secret@db/shop", ""),
        ("DATABASE_URL", "postgres://app.user:123/secret@db/shop", ""),  # no part of a login is taken for the host
        ("DB_HOST", "db:5432", ""),
        ("DB_HOST", "/run/postgresql", ""),
        ("API_URL", "https://api.example.com", ""),
    ],
)
def test_a_database_outside_the_project(name, value, host):
    reasons = list_reasons(build_container("web", "gunicorn", **{name: value}), build_container("db", "socat"))
    assert reasons == ({"web": f"web uses a database at {host} ({name}), which is outside the project"} if host else {})


@pytest.mark.parametrize("value", ["sqlite+aiosqlite:////data/a.db", "sqlite3", "/data/db.sqlite3", "django.db.backends.sqlite3"])
def test_sqlite_in_the_settings(value):
    assert list_reasons(build_container("web", "gunicorn", DB=value)) == {"web": "web keeps data in SQLite (DB), which is not observed"}


def test_open_sqlite_files(tmp_path):
    for name in ("written", "read"):
        with contextlib.closing(sqlite3.connect(tmp_path / name)) as connection:
            connection.execute("CREATE TABLE t (a)")
    (tmp_path / "log").write_text("x" * 1000)
    with open(tmp_path / "written", "r+b"), open(tmp_path / "read", "rb"), open(tmp_path / "log", "r+b"):
        found = [path for path in list_sqlite_files(os.stat("/proc/self/ns/net").st_ino) if path.startswith(str(tmp_path))]
    assert found == [str(tmp_path / "written")]
    application = LoopbackApplication(build_container("web", "gitea"), build_container("mail", "/mailpit"))
    application.sqlite_files = {"web": found, "mail": found}
    [(service, unseen)] = discovery.open_stores(application).unseen.items()
    assert service == "web" and unseen.reason == f"web keeps data in the SQLite file {found[0]}, which is not observed"


def test_a_missing_driver(monkeypatch):
    discovery.detect_systems({})  # loads the targets
    monkeypatch.setitem(sys.modules, "pymysql", None)
    opened = discovery.open_stores(LoopbackApplication(build_container("db", "mysqld")))
    assert opened.unseen == {"db": ("db cannot be observed without the Python package pymysql", install_hint("pymysql"))}


@contextlib.contextmanager
def open_all(application):
    opened = discovery.open_stores(application)
    try:
        yield opened
    finally:
        for store in opened.stores:
            store.close()


def build_redis(name, service="", password=servers.PASSWORD):
    return build_container(name, "redis-server", service, REDIS_PASSWORD=password)


def set_key(port, key):
    with redis.Redis("127.0.0.1", port, password=servers.PASSWORD) as client:
        client.set(key, 1)


NO_PRIMARY = "is a replica whose primary is not observed"


@pytest.mark.parametrize(
    ("roles", "observed", "reasons"),
    [
        ([Role(True), Role(True)], ["one", "two"], []),
        ([Role(True, "cluster"), Role(True, "cluster")], ["one"], []),
        ([Role(False), Role(True)], ["two"], []),
        ([Role(False), Role(False)], [], [f"one {NO_PRIMARY}", f"two {NO_PRIMARY}"]),
        ([OSError("it is down"), Role(False)], [], ["one cannot be observed: it is down", f"two {NO_PRIMARY}"]),
    ],
)
def test_the_roles_of_servers_decide_which_are_observed(monkeypatch, roles, observed, reasons):
    monkeypatch.setattr("splitbrain.harness.apps.scenarios.stores.redis.read_role", MagicMock(side_effect=roles))
    application = LoopbackApplication(build_redis("one"), build_redis("two"), one=0, two=0)  # nothing connects
    opened = discovery.open_stores(application, open_own=lambda *_: MagicMock(unseen={}, views=set()))
    assert [store.service for store in opened.stores] == observed
    assert [each.reason for each in opened.unseen.values()] == reasons


@pytest.mark.cluster
def test_each_primary_is_observed_and_no_replica():
    with servers.run_redis() as first, servers.run_redis() as second, servers.run_redis("--replicaof", "127.0.0.1", str(first)) as copy:
        containers = build_redis("copy"), build_redis("one", "cache"), build_redis("two", "cache"), build_redis("locked", password="wrong")
        with open_all(LoopbackApplication(*containers, copy=copy, one=first, two=second, locked=first)) as opened:
            set_key(first, "a")
            set_key(second, "b")
            assert [(store.service, [each.table for each in store.take_changes()]) for store in opened.stores] == [("cache", ["a", "b"])]
            assert [each.reason for each in opened.unseen.values()] == [
                "locked cannot be observed: Splitbrain cannot log in to locked as default"
            ]


@pytest.mark.cluster
def test_a_server_that_comes_back_at_another_address():
    with servers.run_redis() as first, servers.run_redis() as second:
        application = LoopbackApplication(build_redis("cache"), cache=first)
        with open_all(application) as ([store], _):
            application.ports["cache"] = second
            assert store.take_changes() == [] and "another address" in store.unseen[""]
            set_key(second, "a")
            assert [each.table for each in store.take_changes()] == ["a"]


@pytest.fixture(scope="module")
def sql_ports():
    with servers.run_mariadb() as main, servers.run_mariadb("--read-only") as copy:
        yield {"main": main, "copy": copy}


@pytest.mark.slow
@pytest.mark.cluster
@pytest.mark.parametrize("program", ["mariadbd", "mysqld"])  # the second is detected as MySQL
def test_a_read_only_sql_server_is_left_to_its_primary(sql_ports, program):
    login = {"MYSQL_USER": "app", "MYSQL_PASSWORD": servers.PASSWORD, "MYSQL_DATABASE": "shop"}
    containers = build_container("copy", program, **login), build_container("main", program, **login)
    with open_all(LoopbackApplication(*containers, **sql_ports)) as opened:
        assert [(store.service, store.take_changes()) for store in opened.stores] == [("main", [])] and not opened.unseen


@pytest.mark.parametrize(
    "prefix",
    [
        "/rosetta/rosetta /usr/bin/postgres",
        "/run/rosetta/rosetta /usr/bin/postgres postgres",
        "/usr/bin/qemu-x86_64 /usr/bin/postgres /usr/bin/postgres",
        "qemu-aarch64-static -0 postgres /usr/bin/postgres",
        "/usr/libexec/qemu-binfmt/x86_64-binfmt-P /usr/bin/postgres postgres",
    ],
)
def test_a_server_under_emulation_is_detected(prefix):
    container = build_container("db", f"{prefix} -p 5433")
    [system] = detect_systems({"db": container})
    assert system.target == "postgres" and container.processes[0][1:] == ("-p", "5433")


def test_a_virtual_machine_is_not_an_emulated_program():
    assert not detect_systems({"vm": build_container("vm", "qemu-system-x86_64 -name postgres")})


def test_the_password_in_valkeys_extra_flags():
    [system] = detect_systems({"kv": build_container("kv", "valkey-server *:6379", VALKEY_EXTRA_FLAGS="--requirepass a$b#c")})
    assert system.instances["kv"].options["password"] == "a$b#c"


def test_the_new_main_class_of_neo4j():
    assert "Neo4j" in list_reasons(build_container("graph", "java org.neo4j.server.Neo4jCommunity"))["graph"]
