"""A connection of PyMySQL or psycopg that notes its statements, and answers them as a test has said.

It shows which statements a restore sends, in which order, and what it decides from the answers. Whether a server accepts the statements
is tested in test_state_sql.py and test_state_sql_recovery.py.
"""

import contextlib
from types import SimpleNamespace

import pytest

from splitbrain.harness.apps.recording.state.restorable import RestoreError


class Result(list):
    """The rows of a statement."""

    @property
    def rowcount(self):
        return len(self)

    def fetchall(self):
        return list(self)

    def fetchone(self):
        return self[0] if self else None


class Cursor:
    def __init__(self, connection):
        self.connection, self.warning_count = connection, connection.warning_count

    def execute(self, statement, parameters=None):
        self.rows = self.connection.execute(statement, parameters)

    def fetchall(self):
        return self.rows

    def __iter__(self):
        return iter(self.rows)


class ScriptedConnection:
    """`answers` maps a part of a statement to rows, an error, or a function that returns either. The last one that matches counts."""

    def __init__(self, answers=()):
        self.answers, self.sent = dict(answers), []
        self.version, self.user, self.warning_count = "11.4.0-MariaDB", b"app", 0
        self.info = SimpleNamespace(dbname="postgres", server_version=160000)
        self.open, self.closed, self.closings = True, False, 0

    def execute(self, statement, parameters=None):
        statement = statement if isinstance(statement, str) else statement.decode()
        assert statement.count("%s") == len(parameters) if parameters else "%s" not in statement or "format(" in statement
        for parameter in parameters or ():
            statement = statement.replace("%s", repr(parameter), 1)
        self.sent.append(statement)
        answer = next((answer for part, answer in reversed(self.answers.items()) if part in statement), [])
        if callable(answer):
            answer = answer(statement)
        if isinstance(answer, Exception):
            raise answer
        return Result(answer)

    def query(self, statement):
        return self.execute(statement).rowcount

    def cursor(self, kind=None):
        return contextlib.nullcontext(Cursor(self))

    def rollback(self):
        self.execute("ROLLBACK")

    def escape(self, text):
        return f"'{text}'"

    def get_server_info(self):
        return self.version

    def thread_id(self):
        return 7

    def close(self):
        self.closings += 1

    def list_sent(self, *beginnings):
        """Return the statements that begin in one of these ways."""
        return [statement for statement in self.sent if statement.startswith(beginnings)]


def in_turn(*answers):
    """Return an answer that is the next of these each time, and then stays the last."""
    remaining = list(answers)
    return lambda statement: remaining.pop(0) if remaining[1:] else remaining[0]


def catch(function, *arguments, kind=RestoreError):
    """Return the error that a call must raise."""
    with pytest.raises(kind) as caught:
        function(*arguments)
    return caught.value
