"""Parses the Redis protocol, RESP2 and RESP3: https://redis.io/docs/latest/develop/reference/protocol-spec/

Replies come in the order of the commands. Only pushed messages, and the confirmations of (un)subscribing, are outside that order.
"""

from __future__ import annotations

import re
from collections import deque
from dataclasses import dataclass, field, replace

from .exchange import MAX_TEXT, Exchange, Meaning
from .framing import MAX_KEPT, FramedParser, Reading, Text, Unreadable, enqueue, remember
from .names import build_group_name, build_name, mask_key, split_words
from .redis_commands import HOUSEKEEPING, READS, SCRIPTS, describe_command

COMMAND = re.compile(r"[A-Z][A-Z0-9_.-]{0,31}")
SUBSCRIPTIONS = frozenset(f"{prefix}{verb}" for prefix in ("", "P", "S") for verb in ("SUBSCRIBE", "UNSUBSCRIBE"))
MESSAGES = ("MESSAGE", "PMESSAGE", "SMESSAGE")
INLINE_COMMANDS = HOUSEKEEPING | READS | split_words("SET DEL INCR DECR EXPIRE HSET LPUSH RPUSH LPOP RPOP SADD ZADD PUBLISH SUBSCRIBE")
INLINE_SPELLINGS = (INLINE_COMMANDS | set(map(str.lower, INLINE_COMMANDS))) - split_words(
    "get set incr decr touch"
)  # those are Memcached's
# The replies to these have only values, and no names of keys or fields.
VALUE_READS = split_words(
    "GET GETEX GETDEL MGET HGET HMGET HVALS LINDEX LRANGE LPOP RPOP SMEMBERS SPOP SRANDMEMBER SINTER SUNION SDIFF ZRANGE ZREVRANGE "
    "ZRANGEBYSCORE ZREVRANGEBYSCORE ZPOPMIN ZPOPMAX JSON.GET"
)
ERROR_CODE = re.compile(rb"[A-Z]{2,20}\b")
MAX_WORDS, MAX_DEPTH, MAX_MEMBERS = 1024, 32, 50


@dataclass
class Command:
    """A command that waits for its reply. Subscribing to several channels has several."""

    verb: str
    exchange: Exchange | None = None
    replies: int = 1


@dataclass
class Reply:
    """What is kept of a reply."""

    kind: bytes = b""
    summary: str = ""
    has_data: bool = False
    first: list[bytes] = field(default_factory=list)  # its first three scalars
    text: Text = field(default_factory=Text)


@dataclass
class Transaction:
    """The commands after MULTI."""

    writes: dict[str, None] = field(default_factory=dict)
    reads: dict[str, None] = field(default_factory=dict)
    meanings: set[Meaning] = field(default_factory=set)
    text: Text = field(default_factory=Text)
    whole: Exchange = field(default_factory=lambda: Exchange("EXEC", reads=(), writes=()))


class RedisParser(FramedParser):
    """Parses one Redis connection."""

    client_signatures = (
        *({0: b"*%d" % digit} for digit in range(1, 10)),
        *({0: f"{command}{end}".encode()} for command in INLINE_SPELLINGS for end in " \r\n"),
    )

    def __init__(self) -> None:
        super().__init__()
        self._pending: deque[Command] = deque()
        self._transaction: Transaction | None = None
        self._subscribed = False  # in RESP2, where a message looks like any array
        self._missing_scripts: dict[tuple[str, int], None] = {}  # the name and the hash of the text of calls that got NOSCRIPT

    def read_requests(self) -> Reading[None]:
        stream = self.requests
        while True:
            yield from stream.wait()
            line = yield from stream.read_line()
            if line[:1] != b"*":
                words = line.split()
            else:
                words, room = [], MAX_KEPT
                for _ in range(int(line[1:])):
                    line = yield from stream.read_line()
                    if line[:1] != b"$":
                        raise Unreadable
                    size = int(line[1:])
                    word = yield from stream.read(size + 2, min(size, max(room, 256)))
                    if len(words) < MAX_WORDS:
                        words.append(word)
                        room -= len(word)
            if words:
                self._take_command(words[0].decode("latin-1").upper(), words)

    def _take_command(self, verb: str, words: list[bytes]) -> None:
        silences = verb == "CLIENT" and [word.upper() for word in words[1:3]] in ([b"REPLY", b"OFF"], [b"REPLY", b"SKIP"])
        if silences or verb in ("MONITOR", "SYNC", "PSYNC") or not COMMAND.fullmatch(verb):
            raise Unreadable
        if verb in SUBSCRIPTIONS:
            enqueue(self._pending, Command(verb, replies=max(1, len(words) - 1)))
            return
        exchange = describe_command(verb, words)
        if self._transaction is not None:
            exchange = self._queue(self._transaction, verb, exchange)
        elif verb == "MULTI":
            self._transaction = Transaction()
        elif exchange is not None and verb in SCRIPTS and (key := (exchange.name, hash(exchange.text))) in self._missing_scripts:
            # The client has loaded the script and repeats the call, which was already counted.
            del self._missing_scripts[key]
            exchange = None
        elif exchange is not None:
            self._missing_scripts.clear()  # the client has moved on, so an equal call is a new one
        enqueue(self._pending, Command(verb, exchange))
        if exchange is not None:
            self.completed.append(exchange)

    def _queue(self, transaction: Transaction, verb: str, exchange: Exchange | None) -> Exchange | None:
        """Take a command inside MULTI. Return the exchange of the whole transaction at EXEC."""
        if verb in ("EXEC", "DISCARD", "RESET"):
            self._transaction = None
            if verb == "EXEC" and (members := transaction.writes or transaction.reads):
                name, meanings = build_group_name("EXEC", members), tuple(sorted(transaction.meanings))
                return replace(transaction.whole, name=name, text=str(transaction.text), meanings=meanings, effect=bool(transaction.writes))
        elif exchange is not None:
            transaction.whole.include(exchange)
            transaction.text.add(exchange.text)
            transaction.meanings.update(exchange.meanings)
            if len(members := transaction.writes if exchange.effect else transaction.reads) < MAX_MEMBERS:
                members[exchange.name] = None
        return None

    def read_answers(self) -> Reading[None]:
        while True:
            yield from self.answers.wait()
            reply = Reply()
            yield from self._read_value(reply, 0)
            self._take_reply(reply)

    def _read_value(self, reply: Reply, depth: int) -> Reading[None]:
        line = yield from self.answers.read_line()
        kind, value = line[:1], line[1:]
        if depth > MAX_DEPTH or not kind or kind not in b"+-:$*_#,(!=%~>|":
            raise Unreadable
        if kind in b"$!=*%~>|" and value == b"-1":
            kind = b"_"
        if kind in b"*%~>|":
            target = Reply() if kind == b"|" else reply  # attributes precede the value that they describe
            for _ in range(int(value) * (2 if kind in b"%|" else 1)):
                yield from self._read_value(target, depth + 1)
            if kind == b"|":
                yield from self._read_value(reply, depth)
                return
        else:
            if kind in b"$!=":
                value = yield from self.answers.read(int(value) + 2, min(int(value), MAX_TEXT))
            if kind in b"$=," or (kind == b"+" and value not in (b"OK", b"QUEUED")):
                reply.has_data = True
                reply.text.add(value)
            if len(reply.first) < 3:
                reply.first.append(value)
        if not depth:
            reply.kind, reply.summary = kind, _summarize(kind, value)

    def _take_reply(self, reply: Reply) -> None:
        command = self._pending[0] if self._pending else None
        subscribing = command is not None and command.verb in SUBSCRIPTIONS
        if reply.kind == b">" or (reply.kind == b"*" and (self._subscribed or subscribing)):
            event = reply.first[0][:20].decode("latin-1").upper() if reply.first else ""
            if event in MESSAGES:
                name = build_name("MESSAGE", mask_key(reply.first[1].decode(errors="replace")))
                self.completed.append(Exchange(name, waits=True, writes=(), answer="message", answer_text=str(reply.text), empty=False))
            elif event in SUBSCRIPTIONS:
                self._subscribed = reply.kind == b"*" and reply.first[2] != b"0"
                if command is not None and command.verb == event:
                    command.replies -= 1
                    if not command.replies:
                        self._pending.popleft()
            if reply.kind == b">" or event in MESSAGES or event in SUBSCRIPTIONS:
                return
        if command is None:
            return  # an error before the server closes the connection
        self._pending.popleft()
        self._subscribed &= command.verb != "RESET"
        if (exchange := command.exchange) is not None:
            exchange.answer, exchange.answer_text, exchange.empty = reply.summary, str(reply.text), not reply.has_data
            if command.verb in VALUE_READS:
                exchange.data = reply.text.list_values()
            elif command.verb == "HGETALL":
                exchange.data = reply.text.list_values()[1::2]
            self.completed.append(exchange)
            if reply.summary == "error NOSCRIPT":
                remember(self._missing_scripts, (exchange.name, hash(exchange.text)), None)


def _summarize(kind: bytes, value: bytes) -> str:
    """Describe a reply in a few words. For an aggregate, `value` is its length."""
    if kind in b"-!":
        code = ERROR_CODE.match(value)
        return f"error {code[0].decode()}" if code else "error"
    if kind in b"*%~>":
        return "1 item" if int(value) == 1 else f"{int(value)} items"
    if kind == b":":
        return str(int(value))
    return "nil" if kind == b"_" else "OK" if (kind, value) == (b"+", b"OK") else "a value"
