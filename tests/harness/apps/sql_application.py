"""A simulated application whose handlers send real SQL, so that the verdict learns what they read, and whose answers have bodies."""

import json
import sqlite3

from splitbrain.harness.apps.scenarios.stores.changes import RowChange, Table
from splitbrain.harness.steps.answers import Answer, classify_status
from splitbrain.nemeses.intercept.protocols.sql import parse_query
from tests.harness.apps.simulated_recording import RecordedApplication, SimulatedState
from tests.harness.memory_shop import Database


class SqlDatabase(Database):
    """SQLite in memory. Every table has the key `id`, and the rows of `cache` expire."""

    def __init__(self, schema):
        self.connection, self.unseen, self.views = sqlite3.connect(":memory:", isolation_level=None), {}, set()
        self.connection.row_factory = sqlite3.Row
        self.connection.executescript(schema)
        self._tables = [name for (name,) in self.connection.execute("SELECT name FROM sqlite_master WHERE type = 'table'")]
        self._last = self.rows

    @property
    def rows(self):
        return {(table, row["id"]): dict(row) for table in self._tables for row in self.connection.execute(f"SELECT * FROM {table}")}

    @rows.setter
    def rows(self, rows):
        for table in self._tables:
            self.connection.execute(f"DELETE FROM {table}")
        for (table, _), row in rows.items():
            self.connection.execute(f"INSERT INTO {table} VALUES ({', '.join('?' * len(row))})", list(row.values()))

    def take_changes(self):
        return [RowChange(row.table, row.key, row.before, row.after, row.table == "cache") for row in super().take_changes()]

    def describe_table(self, table):
        return Table(("id",), {key["from"]: key["table"] for key in self.connection.execute(f"PRAGMA foreign_key_list({table})")})


class SqlApplication(RecordedApplication):
    """A handler returns a status, JSON or HTML. One whose name begins with `get` is asked with GET."""

    def __init__(self, schema, **handlers):
        super().__init__(**handlers)
        self.db, self._statements = SqlDatabase(schema), {}
        self.state = SimulatedState(self.db)

    async def sql(self, query, *values, sender="api"):
        """Return the rows of a statement, or the number of rows that it has changed."""

        def execute():
            cursor = self.db.connection.execute(query, values)
            return [tuple(row) for row in cursor] if cursor.description else cursor.rowcount

        [statement] = parse_query(query.encode())
        name = f"{statement.name} {'abcdefghijklmnop'[list(self._statements | {query: statement}).index(query)]}"
        self._statements[query] = name, statement
        return await self.query(name, execute, f"{sender} db")

    async def call(self, do, /, **fields):
        result, statements = await super().call(do, **fields), dict(self._statements.values())
        for entry in result.get("messages", ()):
            if statement := statements.get(entry["name"]):
                entry |= {"reads": list(statement.reads), "columns": statement.columns}
        return result

    async def _answer(self, request, _application=None):
        try:
            value = await self.handlers[request.target[1:]](self, request.data.decode())
        except ConnectionError:
            value = 500
        if isinstance(value, int):
            return Answer(classify_status(value), str(value), None, value)
        return Answer("ok", "200", json.loads(json.dumps(value)), 200, is_data=not isinstance(value, str))

    async def _record(self, replay, lines):
        recording = await super()._record(replay, lines)
        for request in [each for each in recording.requests if each.target.startswith("/get")]:
            request.method, request.route, request.is_refused = "GET", f"GET {request.target}", False
            recording.requests.remove(request)
            recording.reads.append(request)
        return recording
