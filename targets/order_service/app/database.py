"""Makes a Redis server look like a replica to the shared runtime, by translating `get` and `join` into Redis commands.

Hints, quorums and read repair work with any database in which sending a state twice has the same effect as sending it once. Entries are
immutable and a set of them only grows (SADD), so databases are merged by sending the missing entries.

Each request is one transaction that begins with an ECHO of its number. That matches the answer to its request, and makes reads atomic with
the write before them. An error in place of an answer (the server is loading its data, or its disk is full) closes the connection.

A cell `key` of kind `gset` is the Redis set `gset/key`. One of kind `record` is the string `record/key`, where the last write to arrive
wins.
"""

from __future__ import annotations

import asyncio
import json
from typing import Any

from splitbrain.targets.quorum_runtime import peer

Command = list[Any]
ENCODING_ERRORS = "surrogatepass"  # JSON strings may have lone surrogates, and customers send them


class RedisError(ValueError):
    """An error reply."""


class Peer(peer.Peer):
    """A database. In addition to get, join and ping it accepts {"op": "commands", "commands": [[..], ..]} and returns {"replies": [..]}."""

    async def ask(self, message: dict[str, Any], timeout_s: float) -> dict[str, Any]:
        """Translate a request to a replica into Redis commands, and their replies into the replica's answer."""
        replies = (await super().ask({**message, "commands": commands_for(message)}, timeout_s))["replies"]
        if errors := [str(reply) for reply in replies if isinstance(reply, RedisError)]:
            return {"error": errors[0]}
        if message["op"] == "commands":
            return {"replies": replies}
        return {"state": state_of(message["kind"], replies[0])} if message["op"] == "get" else {}

    def request(self, message: dict[str, Any], number: int) -> bytes:
        """Encode the request as one transaction."""
        commands: list[Command] = [["MULTI"], ["ECHO", number], *message["commands"], ["EXEC"]]
        return b"".join(map(encode_command, commands))

    async def answer(self, reader: asyncio.StreamReader) -> tuple[int, dict[str, Any]]:
        """Read one transaction's result: the reply to EXEC, which follows a QUEUED line for each command."""
        while not isinstance(reply := await read_reply(reader), list):
            if isinstance(reply, RedisError):
                raise reply
        return int(reply[0]), {"replies": reply[1:]}


def commands_for(message: dict[str, Any]) -> list[Command]:
    """Translate a request to a replica into Redis commands."""
    if message["op"] == "commands":
        return list(message["commands"])
    if message["op"] == "ping":
        return []
    kind, redis_key = message["kind"], f"{message['kind']}/{message['key']}"
    if message["op"] == "get":
        return [["SMEMBERS" if kind == "gset" else "GET", redis_key]]
    if kind == "gset":
        return [["SADD", redis_key, *message["state"]]] if message["state"] else []  # Redis refuses an empty SADD
    return [["SET", redis_key, json.dumps(message["state"])]]


def state_of(kind: str, reply: Any) -> Any:
    """Convert a Redis reply to a cell's state, in the form that kind_gset.py and kind_record.py use."""
    if kind == "gset":
        return {text: json.loads(text) for text in reply}
    return None if reply is None else json.loads(reply)


def encode_command(command: Command) -> bytes:
    """Encode a command in Redis's protocol (RESP 2)."""
    words = [str(word).encode(errors=ENCODING_ERRORS) for word in command]
    return b"*%d\r\n" % len(words) + b"".join(b"$%d\r\n%s\r\n" % (len(word), word) for word in words)


async def read_reply(reader: asyncio.StreamReader) -> Any:
    """Read the next reply: text, a number, None, a list, or a RedisError as a value."""
    try:
        line = (await reader.readuntil(b"\r\n"))[:-2]
        kind, rest = line[:1], line[1:].decode(errors=ENCODING_ERRORS)
        if kind == b"$":
            return None if rest == "-1" else (await reader.readexactly(int(rest) + 2))[:-2].decode(errors=ENCODING_ERRORS)
    except (EOFError, asyncio.LimitOverrunError) as error:
        raise ConnectionResetError("the database closed the connection") from error
    if kind == b"*":
        return None if rest == "-1" else [await read_reply(reader) for _ in range(int(rest))]
    if kind == b"-":
        return RedisError(rest)
    return int(rest) if kind == b":" else rest
