"""Which messages can see a written row. Narrowing by key must never hide one that can."""

import struct

import pytest

from splitbrain.harness.apps.recording.conflicts import MAX_MATCHED_ROWS, WrittenRow, find_sightings
from splitbrain.harness.apps.scenarios.messages import append_message
from splitbrain.harness.apps.scenarios.stores.changes import RowChange, Table
from splitbrain.nemeses.intercept.protocols.framing import Text
from splitbrain.nemeses.intercept.protocols.mysql_values import read_values
from splitbrain.nemeses.intercept.protocols.redis_commands import describe_command
from splitbrain.nemeses.intercept.protocols.sql import parse_query
from splitbrain.nemeses.intercept.protocols.transactions import Session
from splitbrain.nemeses.intercept.traffic import Traffic

UUID, OTHER_UUID = "3f2b8c1e-9d4a-4e6f-8a7b-0c1d2e3f4a5b", "7c9e6679-7425-40de-944b-e07fc1f90ae7"


def relay(*exchanges):
    traffic, messages = Traffic(), []
    traffic.begin([], [], [])
    for exchange in filter(None, exchanges):
        traffic.note_request(("api", "db"), "api", exchange)
    for entry in traffic.take_log():
        append_message(messages, entry, 0.0, {})
    return messages


def send_sql(query, *parameters, mysql=False):
    session = Session(mysql)
    return relay(*(session.track(statement, *parameters) for statement in parse_query(query.encode(), mysql)))


def update_row(**values):
    return WrittenRow("db", RowChange("t", (1,), {**values, "n": 0}, {**values, "n": 1}), Table(("id",)), None)


@pytest.mark.parametrize(
    ("query", "values", "is_seen"),
    [
        (f"SELECT n FROM t WHERE id = '{UUID}'", {"id": UUID}, True),
        (f"SELECT n FROM t WHERE id = '{UUID.replace('-', '')}'::uuid", {"id": UUID}, True),  # as psycopg 3 spells it
        (f"SELECT n FROM t WHERE id = '{UUID.replace('-', '')}'::uuid", {"id": OTHER_UUID}, False),
        ("SELECT n FROM t WHERE day = '2024-1-2'", {"day": "2024-01-02"}, True),
        ("SELECT n FROM t WHERE name = 'ANN'", {"name": "ann"}, True),
        ("SELECT n FROM t WHERE name = 'ann'", {"name": None}, False),
        ("SELECT n FROM t WHERE paid = 't'", {"paid": True}, True),
        ("SELECT n FROM t WHERE id = 2 AND substring(a FROM 1 FOR 2) = 'x' OR n = 0", {"id": 5}, True),
        ("PREPARE p AS SELECT n FROM t WHERE state = 'open' AND id = $1; EXECUTE p(1)", {"id": 1, "state": "open"}, True),
        ("SELECT block_seat(7)", {"id": 1}, True),
        ("SELECT pg_advisory_xact_lock(7)", {"id": 1}, False),
        ("LOCK TABLE other", {"id": 1}, False),
    ],
)
def test_a_statement_sees_a_row_unless_it_certainly_asks_for_another(query, values, is_seen):
    assert bool(find_sightings(send_sql(query), [update_row(**values)])) is is_seen


def test_a_parameter_that_the_relay_does_not_decode_hides_no_row():
    text, query = Text(), "SELECT n FROM t WHERE id = ? AND state = ?"
    read_values(struct.pack("<d", 7) + b"\4open", 0, [(5, False), (0xFD, False)], 0, text)  # Node's mysql2 sends numbers as DOUBLE
    assert find_sightings(send_sql(query, *text.list_values(), mysql=True), [update_row(id=7, state="open")])
    assert not find_sightings(send_sql(query, "8", "open", mysql=True), [update_row(id=7, state="open")])


def test_a_locked_read_of_a_view_sees_every_table():
    [message] = send_sql("SELECT n FROM some_view FOR UPDATE")
    message.reads = ["*"]
    assert find_sightings([message], [update_row(id=1)])


def test_of_very_many_rows_every_read_sees_some():
    assert find_sightings(send_sql("SELECT n FROM t WHERE id = 0"), [update_row(id=1)] * (MAX_MATCHED_ROWS + 1))


@pytest.mark.parametrize(("key", "table"), [("price:7", "price:*"), ("Product:7", "Product:*"), ("shop.stock", "shop.stock")])
def test_a_redis_key_is_seen_however_it_is_spelled(key, table):
    row = WrittenRow("db", RowChange(table, (key,), {"value": 1}, {"value": 2}), Table(kind="keys"), None)
    assert find_sightings(relay(describe_command("GET", [b"GET", key.encode()])), [row])
    assert not find_sightings(relay(describe_command("GET", [b"GET", key.replace("7", "8").replace("stock", "x").encode()])), [row])


def test_a_learned_id_hides_no_row_that_refers_to_the_same_number_in_another_table():
    order = WrittenRow("db", RowChange("orders", (1,), None, {"id": 1}), Table(("id",)), "1")
    use = WrittenRow("db", RowChange("uses", (9,), None, {"id": 9, "user_id": 1}), Table(("id",), {"user_id": "users"}), "9")
    messages = send_sql("SELECT * FROM orders WHERE id = 1; SELECT * FROM uses WHERE user_id = 1")
    assert list(find_sightings(messages, [order, use])) == [("db", "uses")]
