"""The isolation table without a server: its interleavings, the player, the report and bad input."""

import asyncio
import sqlite3

import pytest

from splitbrain.harness.cli.app import main
from splitbrain.harness.core.errors import Definite
from splitbrain.harness.core.protocols.isolation import Cell, IsolationTable, Level, Row, Statement
from splitbrain.harness.report.isolation_table import format_example, format_markdown, format_text
from splitbrain.targets.sql.isolation.anomalies import ANOMALIES, SERIAL_ORDER, Observed
from splitbrain.targets.sql.isolation.interleave import Interleaving
from splitbrain.targets.sql.isolation.measure import INSERT_SQL


def observe(steps):
    """Execute the steps on one connection, in this order."""
    database, reads = sqlite3.connect(":memory:", isolation_level=None), {"A": [], "B": []}
    for sql in ("create table t (id int primary key, value int)", INSERT_SQL):
        database.execute(sql.format(t="t"))
    for session, sql in steps:
        reads[session] += [value for (value,) in database.execute(sql.format(t="t"))]
    final = dict(database.execute("select id, value from t"))
    database.close()
    return Observed(reads["A"], reads["B"], final)


def list_serial_orders(steps):
    """Return the orders in which all transactions of one session run between two transactions of the other."""
    sessions = [[step for step in steps if step[0] == name] for name in "AB"]
    return [
        outer[:cut] + inner + outer[cut:]
        for outer, inner in (sessions, sessions[::-1])
        for cut in range(len(outer) + 1)
        if cut == len(outer) or outer[cut][1] == "begin"
    ]


@pytest.mark.parametrize("anomaly", ANOMALIES, ids=lambda anomaly: anomaly.row.name)
def test_anomaly_occurs_without_isolation_and_in_no_serial_order(anomaly):
    assert anomaly.occurred(observe([step for step in anomaly.steps if step[1] not in ("begin", "commit", "rollback")]))
    assert not any(anomaly.occurred(observe(order)) for order in list_serial_orders(anomaly.steps))


def test_serializability_rules_out_exactly_the_listed_anomalies():
    assert sorted(SERIAL_ORDER) == sorted(anomaly.row.name for anomaly in ANOMALIES)


class FakeSession:
    """Its statement "slow" returns after several polls, "blocked" after a commit; both then raise `error`, if there is one."""

    def __init__(self, committed, error=None):
        self.committed, self.error, self.polled, self.polls, self.sql = committed, error, asyncio.Event(), 0, ""

    async def ask(self, sql):
        self.sql = sql
        if sql == "commit":
            self.committed.set()
        if sql in ("slow", "blocked"):
            await (self.polled if sql == "slow" else self.committed).wait()
            if self.error:
                raise self.error
        return []

    async def is_blocked(self, observer):
        self.polls += 1
        if self.polls == 5:
            self.polled.set()
        return self.sql == "blocked" and not self.committed.is_set()


async def play(first, error=None):
    committed = asyncio.Event()
    interleaving = Interleaving({"A": FakeSession(committed), "B": FakeSession(committed, error)}, None, ("40001",))
    await interleaving.play([("B", first), ("B", "next"), ("A", "commit")])
    return [(each.session, each.sql, each.waited) for each in interleaving.statements]


async def test_slow_statement_is_not_taken_for_a_blocked_one():
    assert await play("slow") == [("B", "slow", False), ("B", "next", False), ("A", "commit", False)]


async def test_blocked_session_is_held_back_while_the_other_continues():
    assert await play("blocked") == [("B", "blocked", True), ("A", "commit", False), ("B", "next", False)]


async def test_aborted_session_only_rolls_back():
    assert await play("blocked", Definite("40001 conflict")) == [("B", "blocked", True), ("A", "commit", False), ("B", "rollback", False)]


async def test_other_errors_do_not_count_as_prevention():
    with pytest.raises(Definite, match="disk full"):
        await play("slow", Definite("53100 disk full"))


def make_table(outcome, ruled_out, text="text"):
    cell = Cell("lost-update", "serializable", outcome, ruled_out, text, [Statement("B", "commit", waited=True, error=text)])
    level, row = Level("serializable", "quote", "https://example.org", []), Row("lost-update", "lost update", "about")
    return IsolationTable(f"Server {text}", "serializable", [level], [row], [cell], ["create"], ["drop"], [text])


@pytest.mark.parametrize(
    ("outcome", "ruled_out", "code", "verdict"),
    [
        ("occurred", True, 1, "\nINVALID: the manual rules out what occurred: lost update at SERIALIZABLE."),
        ("occurred", False, 0, "\nVALID"),
        ("prevented", True, 0, "\nVALID"),
        ("unknown", False, 2, "\nUNKNOWN: 1 cell could not be tested"),
    ],
)
def test_verdict_compares_with_the_manual(outcome, ruled_out, code, verdict):
    table = make_table(outcome, ruled_out)
    assert table.exit_code == code and verdict in format_text(table)


def test_text_from_the_server_stays_text():
    table = make_table("unknown", True, "\x1b[2J<script>\ndrop table users;")
    assert "\x1b" not in format_text(table) and "<script>" not in format_markdown(table)
    code = [line.partition("--")[0].strip() for line in format_example(table, table.cells[0]).splitlines()]
    assert list(filter(None, code)) == ["create;", "commit;", "drop;"]


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (["postgres"], "needs a running database"),
        (["etcd", "--compose", "shop"], "not etcd"),
        (["postgresql://127.0.0.1/shop", "--nemesis", "reset", "--rate", "5"], "takes no --nemesis, --rate"),
        (["plan.toml"], "takes no plan"),
    ],
)
def test_bad_input_is_refused(arguments, message, capsys):
    assert main(["run", *arguments, "--isolation-table"]) == 254
    assert message in capsys.readouterr().err
