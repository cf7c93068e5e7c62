"""A mock of PyMySQL's connection, with servers that answer the target's queries like a given version of MySQL or MariaDB."""

import fnmatch
from types import SimpleNamespace

import pymysql

from splitbrain.harness.core.decisions.target_loading import read_target_options
from splitbrain.harness.core.protocols.site import Access, Node
from splitbrain.targets.mariadb import Mariadb

GROUP = {
    "group_replication_group_name": "0c6d3e5f-90a1-11f0-8000-000000000007",
    "group_replication_single_primary_mode": "ON",
    "group_replication_member_expel_timeout": "12",
    "group_replication_autorejoin_tries": "3",
    "group_replication_consistency": "EVENTUAL",
}


class Server:
    """A mock server. `errors` maps statement prefixes to error numbers; `members` lists its group's states, its own first."""

    def __init__(self, version="8.4.3", members=(), errors=None, executed=9, **variables):
        self.version, self.members, self.errors, self.executed = version, members, errors or {}, executed
        usual = {"read_only": 0, "innodb_flush_log_at_trx_commit": 1, "log_bin": 1, "sync_binlog": 1, "innodb_doublewrite": "ON"}
        self.variables = {"version": version, **usual, **(GROUP if members else {}), **variables}
        self.grants = ["GRANT ALL PRIVILEGES ON *.* TO `root`@`%`"]
        self.connections = []
        self.persisted = []

    def answer(self, statement, values):
        for start, number in self.errors.items():
            if statement.startswith(start):
                raise pymysql.err.OperationalError(number, f"refused: {statement}")
        if "gtid_subtract" in statement:
            return [("" if int(values[0]) <= self.executed else f"{GROUP['group_replication_group_name']}:{values[0]}",)]
        if "gtid_executed" in statement:
            return [(str(self.executed),)]
        if statement.startswith("select @@"):
            return [tuple(self.variables[name.strip().removeprefix("global.")] for name in statement.replace(",", "").split("@@")[1:])]
        if statement.startswith("show global variables"):
            return [item for item in self.variables.items() if fnmatch.fnmatch(item[0], values[0].replace("%", "*"))]
        if statement.startswith("show session variables where"):
            return [item for item in self.variables.items() if item[0] in values[0]]
        if "persisted_variables" in statement:
            return [(name,) for name in self.persisted]
        if "member_host" in statement:
            return [(f"db{index}:3306",) for index in range(len(self.members))]
        if "replication_group_members" in statement:
            return [(index == 0, state) for index, state in enumerate(self.members)]
        known = {
            "select version()": [(self.version,)],
            "show grants": [(grant,) for grant in self.grants],
            "show databases": [("information_schema",), ("kiln",)],
            "show master status": [("binlog.000001", 157)],
            "select count(*), coalesce": [(2, 40)],
            "select count(*)": [(1,)],
            "select get_lock": [(1,)],
            "select": [],
            "show": [],
        }
        return next((rows for start, rows in known.items() if statement.startswith(start)), None)


class Connection:
    """A mock connection, which is also its own cursor."""

    lastrowid = 0

    def __init__(self, server):
        self.server, self.server_version, self.open, self.statements = server, server.version, True, []
        server.connections.append(self)

    def execute(self, statement, values):
        self.statements.append(statement)
        self.rows = self.server.answer(statement, values)
        self.description = None if self.rows is None else [("column",)] * len(self.rows[0] if self.rows else "x")
        if statement == "show master status":
            self.description = [("File",), ("Position",)]
        return 1

    def fetchall(self):
        return self.rows

    def close(self):
        self.open = False

    _force_close = close

    def connect(self):
        pass

    def cursor(self):
        return self

    __enter__ = cursor

    def __exit__(self, *_):
        pass


def attach(monkeypatch, *servers, **options):
    """Return a target that connects to these mock servers, and an Access to each."""
    monkeypatch.setattr(pymysql, "Connection", lambda port, **_: Connection(servers[port]))
    nodes = [Node(f"n{index + 1}", index) for index in range(len(servers))]
    site = SimpleNamespace(run_id="f00d", nodes=nodes, endpoint=lambda node, port: ("127.0.0.1", node.index))
    target = Mariadb(read_target_options(Mariadb, options))
    return target, [Access(node, site, target.opt, 5.0) for node in nodes]
