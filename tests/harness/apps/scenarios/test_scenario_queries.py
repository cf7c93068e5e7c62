"""`see` steps that read PostgreSQL, MariaDB or Redis directly, against real servers on loopback."""

import socket
import sys

import pytest

from splitbrain.harness.apps.scenarios import queries
from splitbrain.harness.core.protocols.containers import Container
from splitbrain.harness.core.util.install import install_hint
from splitbrain.harness.steps.templates import StepError, parse_step
from testkit import servers
from tests.nemeses.conversations import ID, reset_mariadb, reset_postgres

VALUES = {"product.id": 12345, "product.name": "x'; DROP TABLE products; -- 100%"}


def build_container(system, password=servers.PASSWORD):
    argv, env = {
        "postgres": (("postgres",), {"POSTGRES_PASSWORD": password}),
        "mariadb": (("mariadbd",), {"MARIADB_USER": "app", "MARIADB_PASSWORD": password, "MARIADB_DATABASE": "shop"}),
        "mysql": (("mysqld",), {"MYSQL_ROOT_PASSWORD": password}),
        "redis": (("redis-server", "--requirepass", password), {}),
        "nginx": (("nginx",), {}),
    }[system]
    return Container(name="shop-db-1", service="db", command=argv, processes=(argv,), env=env)


def query(step, system, port, **login):
    def locate(inside):
        assert inside == {"postgres": 5432, "mariadb": 3306, "mysql": 3306, "redis": 6379}[system]
        return "127.0.0.1", port

    return queries.run_query(parse_step(step), VALUES.__getitem__, build_container(system, **login), locate)


def refusal(*arguments, **login):
    with pytest.raises(StepError) as caught:
        query(*arguments, **login)
    return f"{caught.value} | {caught.value.hint}"


@pytest.fixture(scope="module")
def ports():
    """Yield system -> the port of its server."""
    if missing := [system for system in ("postgres", "mariadb", "redis") if not servers.PROGRAMS[system]]:
        pytest.skip(f"{missing[0]} is not installed")
    with servers.run_postgres() as postgres, servers.run_mariadb() as mariadb, servers.run_redis() as redis:
        reset_postgres(postgres)
        reset_mariadb(mariadb)
        yield {"postgres": postgres, "mariadb": mariadb, "redis": redis}


def test_a_service_that_is_no_such_database():
    assert refusal("SQL db: SELECT 1", "redis", 0) == (
        "queries db, which runs Redis | name the service that runs PostgreSQL, MySQL or MariaDB"
    )
    assert refusal("REDIS db: GET a", "nginx", 0) == "queries db, which runs nginx | name the service that runs Redis or Valkey"


def test_a_missing_driver(monkeypatch):
    queries.detect_systems({})  # loads the targets
    monkeypatch.setitem(sys.modules, "pymysql", None)
    assert refusal("SQL db: SELECT 1", "mariadb", 0) == (
        f"needs the Python package pymysql, which is not installed | {install_hint('pymysql')}"
    )


@pytest.mark.parametrize("sql", ["DELETE FROM products", "/* SELECT */ SET GLOBAL a = 1", "/*! DROP TABLE a */ SELECT 1"])
def test_only_queries_are_sent(sql):
    assert refusal(f"SQL db: {sql}", "mariadb", 0) == f"is not a SELECT | {queries.READ_ONLY_HINT}"


@pytest.mark.parametrize(
    ("system", "step"),
    [("postgres", "SQL db: SELECT 1"), ("mariadb", "SQL db: SELECT 1"), ("mysql", "SQL db: SELECT 1"), ("redis", "REDIS db: GET a")],
)
def test_an_unavailable_server(system, step):
    with socket.socket() as reserved:  # bound, but not listening
        reserved.bind(("127.0.0.1", 0))
        with pytest.raises(OSError, match="refused"):
            query(step, system, reserved.getsockname()[1])


@pytest.mark.cluster
@pytest.mark.parametrize("system", ["postgres", "mariadb"])
def test_sql_returns_rows(ports, system):
    columns = "id, 1.50 AS price, 2.00 AS whole, DATE '2024-01-31' AS day, '{product.name}' AS name, '5%' AS rate, NULL AS nothing"
    rows = query(f"SQL db: SELECT {columns} FROM products WHERE id = {{product.id}}", system, ports[system])
    assert rows == [
        {"id": 12345, "price": 1.5, "whole": 2, "day": "2024-01-31", "name": VALUES["product.name"], "rate": "5%", "nothing": None}
    ]
    assert query("SQL db: SELECT * FROM products WHERE id % 2 = 0;", system, ports[system]) == []


@pytest.mark.cluster
def test_postgres_types_and_databases(ports):
    sql = f"SELECT current_database() AS name, '{ID}'::uuid AS id, ARRAY[1.0] AS list, jsonb_build_object('a', 1) AS json"
    assert query(f"SQL db/template1: {sql}", "postgres", ports["postgres"]) == [
        {"name": "template1", "id": str(ID), "list": [1], "json": {"a": 1}}
    ]


@pytest.mark.slow
@pytest.mark.cluster
@pytest.mark.parametrize("system", ["postgres", "mariadb"])
def test_sql_errors(ports, system, monkeypatch):
    server = system, ports[system]
    assert refusal("SQL db: SELECT 1", *server, password="wrong").startswith("cannot log in to db as ")
    assert refusal("SQL db/nope: SELECT 1", *server).endswith("| name the database: SQL db/NAME: SELECT ...")
    assert "nope" in refusal("SQL db: SELECT * FROM nope", *server)
    assert refusal("SQL db: SELECT id, id FROM products", *server) == "returns several columns named 'id' | give each its own name with AS"
    assert refusal("SQL db: SELECT 1; COMMIT; DELETE FROM products", *server).endswith("| run the query by hand, and correct it")
    assert refusal("SQL db: SELECT * FROM products FOR UPDATE", *server).endswith(queries.READ_ONLY_HINT)
    assert query("SQL db: SELECT count(*) AS n FROM products", *server) == [{"n": 1}]
    many = "generate_series(1, 20000)" if system == "postgres" else "seq_1_to_20000"
    assert refusal(f"SQL db: SELECT * FROM {many}", *server).startswith("returns more than 10000 rows | ")
    monkeypatch.setattr(queries, "TIMEOUT_S", 1)
    sleep = "pg_sleep" if system == "postgres" else "sleep"
    assert refusal(f"SQL db: SELECT {sleep}(60) FROM products", *server).startswith("took more than 1 s on db | ")


@pytest.mark.cluster
def test_redis(ports):
    import redis

    server = "redis", ports["redis"]
    with redis.Redis("127.0.0.1", ports["redis"], password=servers.PASSWORD) as client:
        client.pipeline().hset("product:12345", "stock", 3).rpush("celery", "é", b"\xff").xadd("events", {"a": 1}).execute()
    assert query("REDIS db: hgetall product:{product.id}", *server) == {"stock": "3"}
    assert query("REDIS db: LRANGE celery 0 -1", *server) == ["é", "ff"]
    assert query("REDIS db: XINFO GROUPS events", *server) == []
    assert query("REDIS db: GET {product.name}", *server) is None
    assert refusal("REDIS db: LPOP celery", *server) == f"uses LPOP, which is not a read-only command | {queries.READ_ONLY_HINT}"
    assert (query("REDIS db: LLEN celery", *server), query("REDIS db/1: LLEN celery", *server)) == (2, 0)
    assert refusal("REDIS db: LENGTH celery", *server).startswith("uses the command 'LENGTH', which db does not know | ")
    assert refusal("REDIS db: GET celery", *server).startswith("failed on db: WRONGTYPE")
    assert refusal("REDIS db/shop: GET a", *server).startswith("names the Redis database 'shop', which is not a number | ")
    assert refusal("REDIS db: GET a", *server, password="wrong").startswith("cannot log in to db as default | ")
