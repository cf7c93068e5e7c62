"""The commands that saving and restoring use, on a Redis server in memory whose clock a test sets.

`MemoryRedis.connect` stands in for redis.Connection. The real server is tested in test_restore_redis.py.
"""

from collections import Counter
from typing import NamedTuple

import redis

WRITES = ("RESTORE", "DEL")


class Value(NamedTuple):
    dump: bytes
    deadline: int = 0
    kind: bytes = b"string"


def encode(word):
    return word if isinstance(word, bytes) else str(word).encode()


class MemoryRedis:
    """The data. `refuse` gets each command as words, and may return the error that answers it."""

    def __init__(self):
        self.now = 1_000_500  # ms
        self.keys = {}  # (database, name) -> Value
        self.libraries, self.indexes, self.modules = {}, set(), []
        self.settings = {"dir": "/data", "dbfilename": "dump.rdb", "appenddirname": "aof"}
        self.info = "role:master\ntcp_port:6380\n"
        self.clients = ["addr=192.0.2.9:1 name=splitbrain flags=N"]
        self.calls, self.evicted = Counter(), 0
        self.connections, self.log = [], []
        self.refuse = lambda *words: None

    def connect(self, username, password, **options):
        self.connections.append(Connection(self, username, password))
        return self.connections[-1]

    def put(self, name, value, database=0):
        """Set or, with None, delete a key, and send the notices."""
        self.keys.pop((database, name), None)
        if value and not 0 < value.deadline <= self.now:
            self.keys[database, name] = value
        self.notify([name])

    def notify(self, names):
        for connection in self.connections:
            if connection.is_subscribed:
                connection.replies.append([b"message", b"__redis__:invalidate", names])

    def wait(self, ms):
        self.now += ms
        for (database, name), value in list(self.keys.items()):
            if 0 < value.deadline <= self.now:
                self.put(name, None, database)

    def list_written(self):
        """Return the keys that were written since the last call."""
        log, self.log = self.log, []
        return [command[1] for command in log if command[0] in WRITES]


class Connection:
    def __init__(self, server, username, password):
        self.server, self.username, self.password = server, username, password
        self.disconnect()

    def connect(self):
        self.is_open = True

    def disconnect(self):
        self.replies, self.queue, self.database, self.is_subscribed, self.is_open = [], None, 0, False, False

    def pack_command(self, *command):
        return [b" ".join(map(encode, command)) + b"\n"]

    def pack_commands(self, commands):
        return commands

    def send_packed_command(self, commands):
        for command in commands:
            self.send_command(*command)

    def read_response(self):
        if isinstance(reply := self.replies.pop(0), Exception):
            raise reply
        return reply

    def send_command(self, *command):
        if error := self.server.refuse(*command):
            self.replies.append(error)
            self.is_aborted = True
        elif command == ("MULTI",):
            self.queue, self.is_aborted = [], False
            self.replies.append(b"OK")
        elif command in (("EXEC",), ("DISCARD",)):
            queue, self.queue = self.queue, None
            self.replies.append([self.execute(queued) for queued in queue] if command == ("EXEC",) and not self.is_aborted else b"OK")
        elif self.queue is not None:
            self.queue.append(command)
            self.replies.append(b"QUEUED")
        else:
            reply = self.execute(command)
            self.replies.append(reply)

    def execute(self, command):
        server = self.server
        server.log.append(command)
        match command:
            case ("SELECT", int(database)):
                self.database = database
            case ("TIME",):
                return [encode(server.now // 1000), encode(server.now % 1000 * 1000)]
            case ("SCAN", cursor, "COUNT", int()):  # one key at a time
                names = sorted(name for database, name in server.keys if database == self.database)[int(cursor) :]
                return [encode(int(cursor) + 1 if names[1:] else 0), names[:1]]
            case ("TYPE" | "DUMP" | "PEXPIRETIME" | "PTTL" as verb, name):
                return self.read_key(verb, server.keys.get((self.database, name)))
            case ("DEL", name):
                server.put(name, None, self.database)
            case ("RESTORE", name, int(deadline), bytes(dump), "REPLACE", "ABSTTL"):
                server.put(name, Value(dump, deadline, b"stream" if dump.startswith(b"stream") else b"string"), self.database)
            case ("FUNCTION", "LOAD", code):
                server.libraries[code.partition(b":")[0]] = code
            case ("FUNCTION", "DELETE", name):
                del server.libraries[name]
            case ("FT.DROPINDEX", name):
                server.indexes.remove(name)
            case ("SUBSCRIBE", _):
                self.is_subscribed = True
            case ("CLIENT", "SETNAME" | "NO-TOUCH" | "TRACKING" | "ID", *_) | ("WAIT", int(), int()) | ("SAVE",):
                pass
            case _:
                return self.describe_server(command)
        return b"OK"

    def read_key(self, verb, value):
        if value is None:
            return {"TYPE": b"none", "DUMP": None}.get(verb, -2)
        if verb in ("TYPE", "DUMP"):
            return value.kind if verb == "TYPE" else value.dump
        if not value.deadline:
            return -1
        return value.deadline - self.server.now if verb == "PTTL" else value.deadline

    def describe_server(self, command):
        server = self.server
        match command:
            case ("PING",):
                return [b"pong", b""]
            case ("INFO", "keyspace"):
                counts = Counter(database for database, _ in server.keys)
                return "".join(f"db{database}:keys={count},expires=0\n" for database, count in counts.items()).encode()
            case ("INFO", "stats"):
                return b"evicted_keys:%d\n" % server.evicted
            case ("INFO", "commandstats"):
                return "".join(f"cmdstat_{name}:calls={count}\n" for name, count in server.calls.items()).encode()
            case ("INFO",) | ("INFO", "server" | "replication"):
                return server.info.encode()
            case ("CLIENT", "LIST"):
                return "\n".join(server.clients).encode()
            case ("CONFIG", "GET", str(name)):
                return [name.encode(), encode(server.settings[name])] if name in server.settings else []
            case ("FUNCTION", "LIST", "WITHCODE"):
                return [[b"library_name", name, b"library_code", code] for name, code in server.libraries.items()]
            case ("FT._LIST",):
                return sorted(server.indexes)
            case ("MODULE", "LIST"):
                return server.modules
        return redis.ResponseError(f"unknown command {command}")
