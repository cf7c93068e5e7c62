"""A small HTTP API for notes in PostgreSQL. Two variables choose how it handles a failed connection.

POOL=broken        the connection goes back into the pool, and fails every later request
POOL=fixed         the connection is replaced

RETRY=never        the request fails
RETRY=blind        the insert is repeated, although it may have been committed
RETRY=idempotent   the insert is repeated with an idempotency key, so that it takes effect once
"""

import contextlib
import json
import os
import queue
import sys
import time
import uuid
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

import psycopg2
from psycopg2.extras import RealDictCursor

POOL, RETRY = os.environ["POOL"], os.environ["RETRY"]
POOL_SIZE = 4
TIMEOUT_S = 2
RETRY_FOR_S = 30
RETRY_EVERY_S = 0.25
SCHEMA = "create table if not exists notes (id serial primary key, title text not null, idempotency_key text unique)"
# Null keys never conflict. The update changes nothing, but makes a repeated insert return the first one's row.
INSERT = """
    insert into notes (title, idempotency_key) values (%s, %s)
    on conflict (idempotency_key) do update set title = notes.title
    returning id, title
"""
Note = dict[str, Any]

pool: queue.Queue[psycopg2.extensions.connection] = queue.Queue()


def connect() -> psycopg2.extensions.connection:
    connection = psycopg2.connect(os.environ["DATABASE_URL"], connect_timeout=TIMEOUT_S, cursor_factory=RealDictCursor)
    connection.autocommit = True
    return connection


def execute(statement: str, *values: object) -> list[Note]:
    """Run a statement on a connection from the pool, and return its rows."""
    connection = pool.get(timeout=TIMEOUT_S)
    try:
        if connection.closed and POOL == "fixed":
            connection = connect()
        with connection.cursor() as cursor:
            cursor.execute(statement, values)
            return cursor.fetchall()
    finally:
        pool.put(connection)


def create_note(title: str) -> Note:
    """Insert a note, and return it with its id."""
    idempotency_key = str(uuid.uuid4()) if RETRY == "idempotent" else None
    deadline = time.monotonic() + RETRY_FOR_S
    while True:
        try:
            return execute(INSERT, title, idempotency_key)[0]
        except (psycopg2.Error, queue.Empty):
            if RETRY == "never" or time.monotonic() > deadline:
                raise
        time.sleep(RETRY_EVERY_S)


def route(method: str, path: str, body: bytes) -> tuple[int, object]:
    """Return the status and the answer for a request."""
    match method, path.strip("/").split("/"):
        case "POST", ["notes"]:
            return 201, create_note(json.loads(body)["title"])
        case "GET", ["notes"]:
            return 200, execute("select id, title from notes order by id")
        case "DELETE", ["notes", note_id] if note_id.isdecimal():
            if deleted := execute("delete from notes where id = %s returning id, title", int(note_id)):
                return 200, deleted[0]
    return 404, {"error": "not found"}


class Handler(BaseHTTPRequestHandler):
    def answer(self) -> None:
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        try:
            status, answer = route(self.command, self.path, body)
        except psycopg2.Error as error:
            status, answer = 500, {"error": str(error)}
        except queue.Empty:
            status, answer = 500, {"error": "no free connection"}
        data = json.dumps(answer).encode()
        self.send_response(status)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(data)))
        with contextlib.suppress(ConnectionError):  # the client may have given up
            self.end_headers()
            self.wfile.write(data)

    do_GET = do_POST = do_DELETE = answer

    def log_message(self, *_: object) -> None:
        """Keep requests out of the log."""


class Server(ThreadingHTTPServer):
    request_queue_size = 128  # the default of 5 would delay bursts of new connections


def fill_pool() -> None:
    """Wait for the database, create the table, and open the pool's connections."""
    while pool.qsize() < POOL_SIZE:
        try:
            connection = connect()
            connection.cursor().execute(SCHEMA)
            pool.put(connection)
        except psycopg2.OperationalError:
            time.sleep(RETRY_EVERY_S)


if __name__ == "__main__":
    if POOL not in ("broken", "fixed") or RETRY not in ("never", "blind", "idempotent"):
        sys.exit(__doc__)
    fill_pool()
    Server(("", 8000), Handler).serve_forever()
