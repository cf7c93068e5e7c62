"""An HTTP API on Redis with Sentinel, run inside a container. With POOL=naive it stays with the server that was primary at first."""

import functools
import json
import os
import socket
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer


def read_reply(stream):
    line = stream.readline().decode().strip()
    if not line or line[0] == "-":
        raise OSError(line or "the connection was closed")
    if line[0] == "*":
        return [read_reply(stream) for _ in range(int(line[1:]))]
    if line == "$-1":
        return None
    return stream.readline().decode().strip() if line[0] == "$" else line[1:]


def ask(host, port, command):
    with socket.create_connection((host, int(port)), timeout=0.5) as connection:
        connection.sendall(f"{command}\r\n".encode())
        return read_reply(connection.makefile("rb"))


def find_primary():
    return ask(os.environ["SENTINEL_HOST"], 26379, "SENTINEL get-master-addr-by-name notes")


get_primary = functools.cache(find_primary) if os.environ.get("POOL") == "naive" else find_primary


class Handler(BaseHTTPRequestHandler):
    def answer(self):
        body = self.rfile.read(int(self.headers.get("Content-Length", 0))).decode()
        try:
            value = self.perform(self.path.lstrip("/"), body)
            status, data = 404 if value is None else 200, json.dumps({"n": value})
        except OSError as error:
            status, data = 500, str(error)
        self.send_response(status)
        self.send_header("Content-Length", str(len(data)))
        self.end_headers()
        self.wfile.write(data.encode())

    def perform(self, key, body):
        primary = get_primary()
        if self.command == "PUT":
            return ask(*primary, f"SET note:{key} {body}")
        if self.command == "DELETE":
            return ask(*primary, " ".join(["DEL none", *ask(*primary, f"KEYS note:{key}*")]))
        value = ask(*primary, f"GET note:{key}")
        return value and int(value)

    do_GET = do_PUT = do_DELETE = answer

    def log_message(self, *_):
        pass


if __name__ == "__main__":
    ThreadingHTTPServer(("", 8000), Handler).serve_forever()
