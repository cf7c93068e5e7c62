"""Builds the footprints of recorded requests from their SQL and the rows that they changed."""

import itertools

from splitbrain.harness.apps.recording.choosing import Footprint, Kind, measure_reads
from splitbrain.harness.apps.recording.conflicts import describe_row
from splitbrain.harness.apps.recording.recorded import RecordedRequest
from splitbrain.harness.apps.scenarios.messages import append_message
from splitbrain.harness.apps.scenarios.stores.changes import RowChange, Table
from splitbrain.harness.steps.answers import Answer
from splitbrain.nemeses.intercept.protocols.sql import parse_query
from splitbrain.nemeses.intercept.protocols.transactions import Session
from splitbrain.nemeses.intercept.traffic import Traffic

NUMBERS = itertools.count()


def record(route, sql, *rows, status=200):
    """Return the footprint of a request that sent this SQL through the relay. A row is (table, before, after), with the key `id`."""
    number, session, traffic = next(NUMBERS), Session(), Traffic()
    request = RecordedRequest(number, "api", 80, route.split()[0], "/", route, str(number).encode(), shape=str(status))
    request.answer = Answer("ok" if status == 200 else "refused", "", None, status)
    traffic.begin([], [], [])
    for exchange in filter(None, map(session.track, parse_query(sql.encode()))):
        traffic.note_request(("api", "db"), "api", exchange)
    for entry in traffic.take_log():
        append_message(request.messages, entry, 0.0, {})
    if route.startswith("GET"):
        return measure_reads([request])[0]
    request.is_refused = not rows
    changes = [RowChange(table, ((after or before)["id"],), before, after) for table, before, after in rows]
    written = {("db", each.table, str(each.key[0])): describe_row(request, "db", each, Table(("id",))) for each in changes}
    return Footprint(request, Kind(route, request.shape, frozenset(each.table for each in changes)), written)


def book(table, other, day, status=200):
    if status != 200:
        return record(f"POST /{table}", f"SELECT 1 FROM {other} WHERE id = {day}", status=status)
    sql = f"SELECT 1 FROM {other} WHERE id = {day}; INSERT INTO {table} VALUES ({day})"
    return record(f"POST /{table}", sql, (table, None, {"id": day}))
