"""A real PostgreSQL, MariaDB or MySQL with a schema of many features, for the tests of restoring."""

import contextlib
import shutil
from functools import partial

import pytest

from splitbrain.harness.apps.recording.state import mysql, postgres, sql
from testkit import servers
from testkit.sql_changes import connect
from testkit.sql_owners import prepare_mysql
from testkit.sql_states import build_site, dump, dump_server

MODULES = {"postgres": postgres, "mariadb": mysql}
SCHEMAS = {
    "postgres": """CREATE SCHEMA other;
CREATE TABLE item (id int PRIMARY KEY, n int, note text, serial int GENERATED ALWAYS AS IDENTITY UNIQUE,
  twice int GENERATED ALWAYS AS (2 * n) STORED);
CREATE TABLE line (id int PRIMARY KEY REFERENCES item ON DELETE CASCADE ON UPDATE CASCADE, n int, note text);
CREATE TABLE bag (id int, n int, note text);
CREATE UNLOGGED TABLE other.named (id int, n int, note text, PRIMARY KEY (n, id));
CREATE TABLE parted (id int PRIMARY KEY, n int, note text) PARTITION BY RANGE (id);
CREATE TABLE low PARTITION OF parted FOR VALUES FROM (0) TO (12);
CREATE TABLE high PARTITION OF parted DEFAULT;
CREATE TABLE flat (id int, n int, note text, place serial);
CREATE FUNCTION log() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN INSERT INTO public.bag VALUES (-1, 0); RETURN NULL; END';
CREATE TRIGGER log AFTER INSERT OR DELETE ON line FOR EACH ROW EXECUTE FUNCTION log();
CREATE TRIGGER always AFTER INSERT OR DELETE ON parted FOR EACH ROW EXECUTE FUNCTION log();
ALTER TABLE parted ENABLE ALWAYS TRIGGER always;
CREATE RULE never AS ON DELETE TO flat DO INSTEAD NOTHING;
ALTER TABLE flat ENABLE REPLICA RULE never""",
    "mariadb": """CREATE TABLE item (id int PRIMARY KEY AUTO_INCREMENT, n int, note mediumtext,
  twice int AS (2 * n) STORED, thrice int AS (3 * n) VIRTUAL INVISIBLE,
  at timestamp(6) DEFAULT NOW(6) ON UPDATE NOW(6));
CREATE TABLE line (id int PRIMARY KEY, n int, note text, FOREIGN KEY (id) REFERENCES item (id) ON DELETE CASCADE ON UPDATE CASCADE);
CREATE TABLE bag (id int, n int, note text);
CREATE TABLE other.named (id varchar(9) COLLATE latin1_german2_ci, n int, note text CHARSET latin1, PRIMARY KEY (id, n));
CREATE TABLE parted (id int PRIMARY KEY, n int, note text) PARTITION BY HASH (id) PARTITIONS 3;
CREATE TABLE flat (id int, n int, note text, place int AUTO_INCREMENT UNIQUE) ENGINE MyISAM;
CREATE TRIGGER log AFTER INSERT ON line FOR EACH ROW INSERT INTO bag VALUES (-1, 0, 'é');
CREATE TRIGGER earlier AFTER INSERT ON line FOR EACH ROW PRECEDES log INSERT INTO bag VALUES (-2, 0, NULL);
CREATE TRIGGER gone BEFORE DELETE ON parted FOR EACH ROW INSERT INTO bag VALUES (-3, 0, NULL)""",
}
ROWS = ["INSERT INTO item (id, n) VALUES (1, 1), (2, 2), (3, 3)", "INSERT INTO line VALUES (1, 1, 'a'), (2, 1, 'b')"]
TABLES = ["item", "line", "bag", "other.named", "parted", "flat"]
VALUES = {  # a type -> values
    "postgres": {
        "float8": ["0.1::float8 + 0.2", "'-0'", "'NaN'", "5e-324"],
        "float4": ["1.0000001", "'Infinity'"],
        "numeric": ["1.500", "1e-40", "'NaN'"],
        "text": ["''", "E'(a,\"b\\\\)\\n é😀%s'", "'NULL'", "repeat(md5('x'), 10000)"],
        "bytea": ["'\\x00ff5c'", "decode(repeat('00ff', 300000), 'hex')"],
        "json": ["""'{"b": 1.0,  "a": 1, "a": 2}'""", "'null'"],
        "jsonb": ["'[1.10, 1e400]'", "'null'"],
        "timestamptz": ["'infinity'", "'0044-03-15 12:00:00.000001+01 BC'"],
        "interval": ["'1 month -30 days 25:00:00.5'"],
        "int[]": ["'[0:1]={NULL,1}'", "'{}'"],
        "char(4)": ["'a '"],
        "money": ["-1.25"],
        "point": ["'(0.1,1e300)'"],
        "xml": ["'text <a/>'"],
        "tsvector": ["'a:1B b'"],
        "regclass": ["'item'"],
        "bag": ["ROW(NULL, NULL, NULL)", "ROW(1, 2, '')"],
    },
    "mariadb": {
        "double": ["0.1e0 + 0.2e0", "4.9e-324", "1.7976931348623157e308"],
        "float": ["1.0000001", "16777215", "3.4e38"],
        "decimal(65, 30)": ["-1.000000000000000000000000000001"],
        "bigint unsigned": ["18446744073709551615"],
        "int(5) zerofill": ["7"],
        "varchar(20)": ["''", "'a '", "'\\\\''\\0é😀%s'", "'NULL'"],
        "varchar(9) CHARSET utf16": ["'é😀'"],
        "varchar(9) CHARSET latin1": ["x'81e9'"],
        "longtext": ["repeat('é', 140000)"],
        "longblob": ["x'00ff5c'", "repeat(x'00ff', 300000)"],
        "binary(4)": ["x'61'"],
        "bit(64)": ["x'ffffffffffffffff'", "0"],
        "enum('2', '1', '')": ["'1'", "''", "'none of them'"],
        "set('2', '1')": ["'1,2'", "''"],
        "datetime(6)": ["'0000-00-00'", "'2020-02-30 01:02:03.000004'"],
        "timestamp NULL": ["'2021-10-31 00:30:00'", "0"],
        "time(3)": ["'-838:59:59'"],
        "year": ["0", "2000"],
        "json": ["""'{"b": 1.0,  "a": 1}'"""],
        "uuid": ["'123e4567-e89b-12d3-a456-426655440000'"],
        "inet6": ["'::ffff:192.0.2.1'"],
        "geometry": ["ST_GeomFromText('POINT(0.1 2)', 4326)"],
    },
}
VALUES["mysql"] = {kind: values for kind, values in VALUES["mariadb"].items() if kind not in ("uuid", "inet6")}


class Server:
    """A server with the database `shop`, and a session of the application in `run`. MySQL's `target` is MariaDB's."""

    def __init__(self, product, port, folder, stack):
        self.product, target = product, product.replace("mysql", "mariadb")
        self.target, self.port, self.folder, self._stack, self.module = target, port, folder, stack, MODULES[target]
        if target == "postgres":
            with contextlib.closing(connect(target, port, "postgres")) as admin:
                admin(*(f"DROP DATABASE IF EXISTS {name} WITH (FORCE)" for name in ("shop", "young")), "CREATE DATABASE shop")
        self.run, self.notes, self.site_changes = self.connect(), [], {}
        if target == "mariadb":
            self.run("SET lock_wait_timeout = 20, sql_mode = 'ALLOW_INVALID_DATES'", "DROP DATABASE IF EXISTS young")
            for name in ("other", "shop"):
                self.run(f"DROP DATABASE IF EXISTS {name}", f"CREATE DATABASE {name} CHARSET utf8mb4", f"USE {name}")
        self.run(*SCHEMAS[target].split(";\n"), *ROWS)

    def connect(self):
        return self._stack.enter_context(contextlib.closing(connect(self.target, self.port)))

    def open(self, **options):
        return self._stack.enter_context(contextlib.closing(self.module.open_state(self._build_site(**options))))

    def begin(self):
        (state := self.open()).begin(self.folder)
        return state

    def recover(self):
        return self._stack.enter_context(contextlib.closing(self.module.recover(self._build_site(), self.folder)))

    def _build_site(self, **options):
        return build_site(self.target, self.port, **options)._replace(report=self.notes.append, **self.site_changes)

    def dump_all(self):
        return dump_server(self.product, self.port)

    def dump(self):
        return dump(self.target, self.port)


@pytest.fixture(scope="module", params=[*MODULES, pytest.param("mysql", marks=pytest.mark.slow)])
def address(request):
    if not (servers.PROGRAMS[request.param] if request.param in MODULES else shutil.which("micromamba") and servers.PROGRAMS["mariadb"]):
        pytest.skip(f"{request.param} is not installed")
    with contextlib.ExitStack() as stack:
        starts = {
            "postgres": servers.run_postgres,
            "mariadb": partial(servers.run_mariadb, "--innodb-flush-log-at-trx-commit=2"),
            "mysql": lambda: stack.enter_context(prepare_mysql())("--performance-schema=on", "--skip-name-resolve"),
        }
        yield request.param, stack.enter_context(starts[request.param]())


@pytest.fixture
def server(address, tmp_path, monkeypatch):
    monkeypatch.setattr(sql, "OUTSIDER_WAIT_S", 0.1)
    with contextlib.ExitStack() as stack:
        yield Server(*address, tmp_path, stack)
