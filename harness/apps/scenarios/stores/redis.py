"""Observes a Redis or Valkey server, without changing its configuration or its data.

Redis keeps no old values, so the keys are copied once. After that the server names each key that changes, whichever command, script or
expiry changed it (https://redis.io/docs/latest/develop/reference/client-side-caching/, broadcasting mode). Only those keys are read again,
and compared with the copy. Invariant: a key that differs from the copy has a notice that was not read yet. After a flush or a lost
connection that does not hold, and all keys are compared.

Every command is small: the server runs the application's commands between ours.
"""

from __future__ import annotations

import contextlib
import re
import time
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, NamedTuple

import redis

from splitbrain.harness.apps.scenarios.queries import TIMEOUT_S, Server, convert_value
from splitbrain.harness.apps.scenarios.redis_login import log_in
from splitbrain.harness.apps.scenarios.stores.changes import MAX_CHANGED_ROWS, Role, RowChange, Table
from splitbrain.harness.apps.scenarios.stores.redis_keys import compare_values, name_table
from splitbrain.harness.steps.templates import StepError

BATCH = 500
CLIENT_NAME = "splitbrain"
# The limits of a key that is read whole; more would hold up the server.
MAX_MEMBERS = 10_000
MAX_KEY_BYTES = 16 << 20
# Beyond either of the next two, only the names of the keys are copied.
MAX_COPY_S = 30.0
MAX_COPY_BYTES = 256 << 20
MAX_KEYS = 5_000_000
MAX_UNTRACKED_KEYS = 5000  # a server without tracking is compared whole at each call
COUNTERS = re.compile(rb"^(expired_keys|evicted_keys|cmdstat_[^:]+):(?:calls=)?(\d+)", re.MULTILINE)
EXPIRING_FIELDS = re.compile(rb"(?:subexpiry|keys_with_volatile_items)=[1-9]")  # in INFO of Redis 7.4 and of Valkey 9
SEE_HINT = "read it in a Python `see` function, and write a `rule` for it"


class Reader(NamedTuple):
    """The commands for the length and the value of one type of key, and the latter's arguments after the key."""

    length: str
    value: str
    arguments: tuple[Any, ...] = ()


READERS = {
    b"string": Reader("STRLEN", "GET"),
    b"hash": Reader("HLEN", "HGETALL"),
    b"list": Reader("LLEN", "LRANGE", (0, -1)),
    b"set": Reader("SCARD", "SMEMBERS"),
    b"zset": Reader("ZCARD", "ZRANGE", (0, -1, "WITHSCORES")),
    b"stream": Reader("XLEN", "XRANGE", ("-", "+")),
}


class Read(NamedTuple):
    """The command that reads a key of the type `kind`. A long stream is read only from the id `floor`."""

    kind: bytes
    command: tuple[Any, ...]
    floor: bytes = b""


class Copy(NamedTuple):
    """A key at one moment.

    value     the reply that holds all of it; None if it was not read
    deadline  when it expires, by time.monotonic; 0 if it does not
    floor     for a long stream, the id of the first entry in `value`; the earlier ones are left out
    field_deadlines  the deadline of each field of a hash that has its own
    """

    kind: bytes
    value: Any
    deadline: float = 0.0
    floor: bytes = b""
    field_deadlines: Mapping[bytes, float] = {}


ABSENT = Copy(b"none", ())
UNREAD = Copy(b"", None)
Copies = dict[int, dict[bytes, Copy]]  # by logical database and key


class Link:
    """A connection that sends commands in batches. Its methods raise redis.RedisError."""

    def __init__(self, server: Server) -> None:
        if server.options.get("tls"):
            raise StepError(f"has no certificates for {server.service}, which accepts only TLS", SEE_HINT)
        login = {"username": server.options.get("user") or None, "password": server.options.get("password") or None}
        limits = {"socket_timeout": TIMEOUT_S, "socket_connect_timeout": TIMEOUT_S}
        connect: Any = redis.Connection  # it has no annotations
        self.connection = connect(host=server.host, port=server.port, protocol=2, **login, **limits)

    def call(self, *command: Any) -> Any:
        """Return the reply to one command."""
        log_in(self.connection)
        self.connection.send_command(*command)
        return self.connection.read_response()

    def call_all(self, commands: Sequence[tuple[Any, ...]], may_refuse: bool = True) -> list[Any]:
        """Return the replies to some commands, with None for each that met another type of key or, if that is allowed, was refused."""
        if commands:
            log_in(self.connection)
            self.connection.send_packed_command(self.connection.pack_commands(commands))
        replies = []
        for _ in commands:
            try:
                replies.append(self.connection.read_response())
            except redis.ResponseError as error:
                if str(error).startswith("BUSY"):  # a script is running, and nothing can be read until it ends
                    raise redis.ConnectionError(str(error)) from error
                if not may_refuse and not str(error).startswith("WRONGTYPE"):
                    raise
                replies.append(None)
        return replies

    def close(self) -> None:
        """Close the connection."""
        self.connection.disconnect()


class Tracker:
    """A link, and a subscription to the names of the keys that change. Its methods raise redis.RedisError."""

    def __init__(self, server: Server) -> None:
        self.link = Link(server)
        self._notices = Link(server)
        self.is_tracking = False

    def track(self) -> None:
        """Ask for a notice of each change. They go to a subscriber, so the server's buffer limit for subscribers protects its memory."""
        self.close()
        name = ("CLIENT", "SETNAME", CLIENT_NAME)
        self.link.call_all([name, ("CLIENT", "NO-TOUCH", "ON")])  # from 7.2 on, our reads then leave the order of eviction alone
        self._notices.call_all([name])
        with contextlib.suppress(redis.ResponseError):
            self._notices.call("CLIENT", "TRACKING", "ON", "BCAST", "REDIRECT", self._notices.call("CLIENT", "ID"))
            self._notices.call("SUBSCRIBE", "__redis__:invalidate")
            self.is_tracking = True

    def read_notices(self) -> set[bytes] | None:
        """Return the keys that changed before the link's last reply, or None if a database was flushed."""
        keys: set[bytes] = set()
        was_flushed = False
        reply = self._notices.call("PING")
        while reply[0] == b"message":
            if isinstance(reply[2], list):
                keys.update(reply[2])
            else:  # the notice of a flush has no keys
                was_flushed = True
            reply = self._notices.connection.read_response()
        return None if was_flushed else keys

    def read_counters(self) -> Counter[bytes]:
        """Return how many keys have expired or were evicted, and how often each command was called."""
        text = b"".join(filter(None, self.link.call_all([("INFO", "stats"), ("INFO", "commandstats")])))
        return Counter({name: int(count) for name, count in COUNTERS.findall(text)})

    def list_databases(self) -> dict[int, tuple[int, int]]:
        """Return each database that is not empty -> the numbers of its keys, and of those that expire."""
        found = re.findall(rb"db(\d+):keys=(\d+),expires=(\d+)", self.link.call("INFO", "keyspace"))
        return {int(database): (int(keys), int(expiring)) for database, keys, expiring in found}

    def close(self) -> None:
        """Close the connections, which ends the tracking."""
        self.is_tracking = False
        self.link.close()
        self._notices.close()


@contextlib.contextmanager
def explain_errors(server: Server) -> Iterator[None]:
    """Raise StepError if the server will never answer us, and OSError if it is unavailable now."""
    try:
        yield
    except redis.AuthenticationError as error:
        problem = f"cannot log in to {server.service} as {server.options.get('user') or 'default'}"
        raise StepError(problem, "the login comes from the container's --requirepass or REDIS_PASSWORD") from error
    except redis.ResponseError as error:
        raise StepError(f"was refused a command by {server.service}: {str(error)[:200]}", SEE_HINT) from error
    except redis.RedisError as error:
        raise ConnectionError(str(error)) from error


def read_role(server: Server) -> Role:
    """Ask a server whether it is a primary."""
    with explain_errors(server), contextlib.closing(Link(server)) as link:
        return Role(b"role:master" in link.call("INFO", "replication"))


class RedisStore:
    """The `Store` for one server, with all its logical databases."""

    def __init__(self, server: Server) -> None:
        self.service = server.service
        self._server = server
        self.unseen: dict[str, str] = {}
        self.views: set[str] = set()
        self._tracker = Tracker(server)
        self._link = self._tracker.link
        self._is_copied = False
        self._copies: Copies = {}
        self._room = 0  # how many more bytes the present call may read
        try:
            with explain_errors(server):
                self._tracker.track()
                self._counters = self._tracker.read_counters()
                count = sum(keys for keys, _ in self._tracker.list_databases().values())
                if count > (limit := MAX_KEYS if self._tracker.is_tracking else MAX_UNTRACKED_KEYS):
                    lacks = "" if self._tracker.is_tracking else " and no CLIENT TRACKING, which came with Redis 6"
                    raise StepError(f"cannot copy {self.service}, which has more than {limit} keys{lacks}", "test with fewer keys")
                self._copies = self._copy_all()
                self._is_copied = True
        except BaseException:
            self.close()
            raise

    def take_changes(self) -> list[RowChange]:
        """Return the net changes since the previous call. A key that has only expired is none."""
        try:
            with explain_errors(self._server):
                return self._take_changes()
        except (OSError, StepError) as error:
            self.close()
            raise ConnectionError(str(error)) from error

    def describe_table(self, table: str) -> Table:
        """Return no keys, since a key's name is not among the columns."""
        return Table(kind="keys")

    def close(self) -> None:
        """Close the connections, which ends the tracking."""
        self._tracker.close()

    def move(self, server: Server) -> None:
        """Follow the server to another address. The next call compares all keys."""
        if server != self._server:
            self.close()
            self._tracker = Tracker(server)
            self._server = server
            self._link = self._tracker.link

    def _take_changes(self) -> list[RowChange]:
        # Notices are sent at the end of the server's event loop, so this round trip also puts those of earlier writes before the PING.
        earlier = self._counters
        counters = self._tracker.read_counters()
        was_tracking = self._tracker.is_tracking
        keys = self._tracker.read_notices() if was_tracking else None
        if keys is None or counters[b"cmdstat_swapdb"] != earlier[b"cmdstat_swapdb"]:  # SWAPDB causes no notice
            if not was_tracking:
                self._tracker.track()
            current = self._copy_all()
            for database, copies in self._copies.items():
                current[database] = dict.fromkeys(copies, ABSENT) | current.get(database, {})
        elif keys:  # a notice does not name the database
            current = {each: self._read_keys(each, sorted(keys)) for each in sorted({*self._tracker.list_databases(), *self._copies})}
        else:
            current = {}
        later = self._tracker.read_counters() if current else counters
        # Nothing can fail from here on, so the copy and the returned changes stay in step.
        self._counters = counters
        has_expired = not was_tracking or later[b"expired_keys"] != earlier[b"expired_keys"]
        return self._apply(current, has_expired, has_evicted=later[b"evicted_keys"] > earlier[b"evicted_keys"])

    def _copy_all(self) -> Copies:
        """Read all keys. SCAN returns each that exists throughout, and any other has a notice."""
        used = re.search(rb"used_memory:(\d+)", self._link.call("INFO", "memory"))
        is_small = used is not None and int(used[1]) <= MAX_COPY_BYTES
        copies: Copies = {}
        end = time.monotonic() + MAX_COPY_S
        self._room = MAX_COPY_BYTES
        # The small databases come first, so that a large cache does not use up the limits.
        for database, (_, expiring) in sorted(self._tracker.list_databases().items(), key=lambda each: each[1]):
            self._link.call("SELECT", database)
            copies[database] = {}
            cursor = None
            while cursor != b"0":
                cursor, keys = self._link.call("SCAN", cursor or 0, "COUNT", BATCH)
                copies[database] |= dict.fromkeys(keys, UNREAD)
                if keys and time.monotonic() < end and self._room > 0:
                    strings = self._read_strings(keys, bool(expiring)) if is_small else {}
                    copies[database] |= strings | self._read_batch(database, [key for key in keys if key not in strings])
        return copies

    def _read_strings(self, keys: list[bytes], may_expire: bool) -> dict[bytes, Copy]:
        """Read those of some keys that are strings, several times faster than `_read_batch` but without asking for their size."""
        [replies] = self._link.call_all([("MGET", *keys)])  # a cluster refuses it
        values = {key: value for key, value in zip(keys, replies or (), strict=False) if value is not None}
        now = time.monotonic()
        lives = self._link.call_all([("PTTL", key) for key in values]) if may_expire else [-1] * len(values)
        found = zip(values.items(), lives, strict=True)
        # A key that was deleted between the two reads must not seem to have expired.
        return {key: Copy(b"string", value, _find_deadline(now, ms)) for (key, value), ms in found if ms != -2}

    def _read_keys(self, database: int, keys: list[bytes]) -> dict[bytes, Copy]:
        self._link.call("SELECT", database)
        self._room = MAX_COPY_BYTES
        batches = (self._read_batch(database, keys[start : start + BATCH]) for start in range(0, len(keys), BATCH))
        return {key: copy for batch in batches for key, copy in batch.items()}

    def _read_batch(self, database: int, keys: list[bytes]) -> dict[bytes, Copy]:
        """Read some keys of the selected database: their types, then their sizes, and then the values that are small enough."""
        kinds = dict(zip(keys, self._link.call_all([("TYPE", key) for key in keys]), strict=True))
        copies = {key: ABSENT if kind == b"none" else UNREAD for key, kind in kinds.items()}
        reads = self._plan_reads(database, [key for key in keys if kinds[key] in READERS], kinds)
        copies |= self._read_values(database, reads)
        return copies | self._read_field_deadlines(database, copies)

    def _plan_reads(self, database: int, keys: list[bytes], kinds: Mapping[bytes, bytes]) -> dict[bytes, Read]:
        """Ask for the sizes of some keys, and return how to read those that will not hold up the server."""
        commands = [command for key in keys for command in ((READERS[kinds[key]].length, key), ("MEMORY", "USAGE", key))]
        sizes = self._link.call_all(commands)
        reads = {}
        for key, length, size in zip(keys, sizes[::2], sizes[1::2], strict=True):
            kind = kinds[key]
            fits = self._fits(kind, length or 0, size or 0)
            floor = self._get_known(database, key).floor
            if kind == b"stream" and (floor or not fits):
                floor = floor or self._find_floor(database, key)
                reads[key] = Read(kind, ("XRANGE", key, floor, "+", "COUNT", MAX_MEMBERS + 1), floor)
            elif fits:
                reads[key] = Read(kind, (READERS[kind].value, key, *READERS[kind].arguments))
                self._room -= size or 0
        return reads

    def _fits(self, kind: bytes, length: int, size: int) -> bool:
        """Return True if a key may be read whole. The `length` of a string is in bytes, and that of any other type in members."""
        max_length = MAX_KEY_BYTES if kind == b"string" else MAX_MEMBERS
        return length <= max_length and size <= min(MAX_KEY_BYTES, self._room)

    def _read_values(self, database: int, reads: Mapping[bytes, Read]) -> dict[bytes, Copy]:
        """Carry out some reads. A stream that has too many entries even from its floor on is left out."""
        now = time.monotonic()
        commands = [command for key, read in reads.items() for command in (read.command, ("PTTL", key), ("TYPE", key))]
        replies = self._link.call_all(commands, may_refuse=False)
        copies = {}
        for (key, read), value, ms, kind in zip(reads.items(), replies[::3], replies[1::3], replies[2::3], strict=True):
            if kind != read.kind or _was_removed(kind, value, ms):
                # It was replaced or removed while we read it, so it has a new notice. Until then it counts as unchanged.
                copies[key] = self._get_known(database, key)
            elif not read.floor or len(value) <= MAX_MEMBERS:
                copies[key] = Copy(kind, value, _find_deadline(now, ms), read.floor)
        return copies

    def _get_known(self, database: int, key: bytes) -> Copy:
        """Return a key as the last call has left it."""
        return self._copies.get(database, {}).get(key, ABSENT)

    def _read_field_deadlines(self, database: int, copies: Mapping[bytes, Copy]) -> dict[bytes, Copy]:
        """Return the hashes among some copies with the deadlines of their fields, if the server has any such deadline."""
        hashes = {key: copy.value[::2] for key, copy in copies.items() if copy.kind == b"hash"}
        if not hashes or not EXPIRING_FIELDS.search(self._link.call("INFO", "keyspace")):
            return {}
        now = time.monotonic()
        replies = self._link.call_all([("HPTTL", key, "FIELDS", len(fields), *fields) for key, fields in hashes.items()])
        found = {}
        for (key, fields), lives in zip(hashes.items(), replies, strict=True):
            known = self._get_known(database, key).field_deadlines
            deadlines = {}
            for field, ms in zip(fields, lives or (), strict=False):
                if ms >= 0:
                    deadlines[field] = _find_deadline(now, ms)
                elif ms == -2 and field in known:  # it has gone since its value was read
                    deadlines[field] = known[field]
            found[key] = copies[key]._replace(field_deadlines=deadlines)
        return found

    def _find_floor(self, database: int, key: bytes) -> bytes:
        """Return the id from which a long stream is observed: that of the last entry that was seen, or else of its last one."""
        known = self._get_known(database, key)
        if known.kind == b"stream" and known.value:
            return bytes(known.value[-1][0])
        if self._is_copied and known.value is not None:  # all its entries are new
            return b"0-0"
        [last] = self._link.call_all([("XREVRANGE", key, "+", "-", "COUNT", 1)])
        return bytes(last[0][0]) if last else b"0-0"

    def _apply(self, current: Copies, has_expired: bool, has_evicted: bool) -> list[RowChange]:
        """Update the copy, and return the differences. The flags say whether the server has dropped any key meanwhile."""
        changes: list[RowChange] = []
        counts: Counter[str] = Counter()
        now = time.monotonic()
        for database, copies in current.items():
            known = self._copies.setdefault(database, {})
            for key, new in copies.items():
                old = known.pop(key, ABSENT)
                if new is not ABSENT:
                    known[key] = new
                if has_expired and 0 < old.deadline <= now and not _has_same_value(old, new):
                    old = ABSENT
                old = _drop_expired_fields(old, new, now)
                if _has_same_value(old, new):
                    continue
                table = name_table(database, key)
                if why := _explain_unseen(old, new, has_evicted):
                    self.unseen.setdefault(table, why)
                    continue
                before = old.value[-1:] if old.kind == b"stream" and new.floor and not old.floor else old.value  # it has become long
                for place, first, second in compare_values((old.kind, before), (new.kind, new.value)):
                    counts[table] += 1
                    if counts[table] > MAX_CHANGED_ROWS:
                        self.unseen.setdefault(table, f"more than {MAX_CHANGED_ROWS} of its rows changed at once")
                        break
                    expires = bool((old if new is ABSENT else new).deadline)
                    changes.append(RowChange(table, (convert_value(key), *place), first, second, expires))
        return changes


def _was_removed(kind: bytes, value: Any, ms: int | None) -> bool:
    """Return True if a key did not exist when its value or its PTTL was read. Only a stream can exist without members."""
    return ms == -2 or value is None or (value == [] and kind != b"stream")


def _find_deadline(now: float, ms: int | None) -> float:
    """Convert the reply to PTTL: -1 for a key that does not expire, and -2 for one that is gone."""
    return 0.0 if ms in (None, -1) else now + max(ms or 0, 0) / 1000


def _drop_expired_fields(old: Copy, new: Copy, now: float) -> Copy:
    """Return an earlier copy without the fields that have expired since. Reads omit those even before the server counts them."""
    due = {field for field, deadline in old.field_deadlines.items() if deadline <= now}
    if not due:
        return old
    present = dict(zip(new.value[::2], new.value[1::2], strict=True)) if new.kind == b"hash" else {}
    kept = []
    for field, value in zip(old.value[::2], old.value[1::2], strict=True):
        if field not in due or present.get(field) == value:
            kept += [field, value]
    return old._replace(value=kept) if kept else ABSENT


def _has_same_value(old: Copy, new: Copy) -> bool:
    return old.value is not None and old[:2] == new[:2]


def _explain_unseen(old: Copy, new: Copy, has_evicted: bool) -> str:
    """Return why the change from one copy to the other is not known, or ""."""
    if new.value is None:
        return f"a key has more than {MAX_MEMBERS} members or {MAX_KEY_BYTES >> 20} MB, or a module's type, or is not readable"
    if old.value is None:
        return "a key's earlier value is not known, because there was too much to copy"
    return "the server is full, and a removed key cannot be told from an evicted one" if has_evicted and new is ABSENT else ""
