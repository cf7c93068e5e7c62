#!/usr/bin/env python3
"""A Redis client in Python: sets and registers. redis.toml names it: splitbrain run examples/clients/redis.toml --compose shop"""

import json
import socket
import sys


class Refused(Exception):
    """An error reply: the server has not executed the command."""


class Connection:
    def __init__(self, request):
        self.socket = socket.create_connection((request["host"], request["port"]))
        self.replies = self.socket.makefile("rb")
        self.copies = request.get("options", {}).get("copies", 0)

    def ask(self, *words):
        encoded = [str(word).encode() for word in words]
        self.socket.sendall(b"*%d\r\n" % len(encoded) + b"".join(b"$%d\r\n%s\r\n" % (len(word), word) for word in encoded))
        return self.read_reply()

    def read_reply(self):
        line = self.read_line()
        kind, rest = line[0], line[1:]
        if kind == "-":
            raise Refused(rest)
        if kind == "*":
            return [self.read_reply() for _ in range(int(rest))]
        if kind == "$":
            return None if int(rest) < 0 else self.replies.read(int(rest)).decode() + self.read_line()
        return int(rest) if kind == ":" else rest

    def read_line(self):
        line = self.replies.readline()
        if not line.endswith(b"\r\n"):
            raise ConnectionError("the connection was closed")
        return line[:-2].decode()

    def write(self, *words):
        self.ask(*words)
        try:
            if self.copies:
                self.ask("WAIT", self.copies, 0)
        except Refused as error:  # the write has happened, so this must not be answered with `fail`
            raise ConnectionError(error) from error


CALLS = {
    "primary": lambda redis, request: redis.ask("ROLE")[0] == "master",
    "ready": lambda redis, request: redis.ask("PING") == "PONG",
    "Set.add": lambda redis, request: redis.write("SADD", request["name"], request["element"]),
    "Set.elements": lambda redis, request: [int(element) for element in redis.ask("SMEMBERS", request["name"])],
    "Register.write": lambda redis, request: redis.write("SET", request["key"], json.dumps(request["value"])),
    "Register.read": lambda redis, request: json.loads(redis.ask("GET", request["key"]) or "null"),
}


def main():
    redis = None
    for line in sys.stdin:
        request = json.loads(line)
        try:
            if request["do"] == "describe":
                answer = {"ok": ["Set", "Register", "primary", "ready"]}
            elif request["do"] == "open":
                redis, answer = Connection(request), {"ok": None}
            elif request["do"] in CALLS:
                answer = {"ok": CALLS[request["do"]](redis, request)}
            else:
                answer = {"fail": f"unknown: {request['do']}"}
        except Refused as error:
            answer = {"fail": str(error)}
        except OSError as error:  # after a lost connection the outcome is unknown, unless nothing was sent yet
            answer = {"fail" if request["do"] == "open" else "info": str(error)}
        print(json.dumps({"id": request["id"], **answer}), flush=True)


if __name__ == "__main__":
    main()
