"""Saves and restores a Redis or Valkey server with DUMP and RESTORE, which are exact for every type.

All keys are copied once. After that the server names each key that changes (scenarios/stores/redis.py), and only those are read.

A key that is put back for a trial gets the time to live that it had at the checkpoint, so a session is valid again. So does an unchanged
key that would expire during the trial. At the end each key has its original deadline, and is gone if that has passed.
"""

from __future__ import annotations

import contextlib
from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any, NamedTuple

import redis

from splitbrain.harness.apps.recording.state import redis_copy
from splitbrain.harness.apps.recording.state.observed import ObservedState
from splitbrain.harness.apps.recording.state.redis_definitions import (
    Definitions,
    load_definitions,
    plan_libraries,
    read_definitions,
    save_definitions,
)
from splitbrain.harness.apps.recording.state.redis_server import (
    Command,
    check_server,
    find_outsider,
    read_max_bytes,
    read_time,
    renew_snapshot,
    transact,
)
from splitbrain.harness.apps.recording.state.restorable import UNTOUCHED, RestoreError, Site
from splitbrain.harness.apps.recording.state.versions import Archive, Versions, compute_digest
from splitbrain.harness.apps.scenarios.stores.redis import BATCH, READERS, RedisStore, Tracker, explain_errors
from splitbrain.harness.apps.scenarios.stores.redis_keys import name_table
from splitbrain.harness.core.errors import SetupError
from splitbrain.harness.core.util.formatting import format_count

BATCH_BYTES = 512 << 10
MAX_KEYS = 2_000_000
TRIAL_MS = 60_000
REPLICA_WAIT_MS = 2000
JITTER_MS = 100  # of a deadline that is computed from PTTL, before Redis 7
# These change a stream without a notice.
GROUP_COMMANDS = tuple(b"cmdstat_" + name for name in (b"xreadgroup", b"xack", b"xclaim", b"xautoclaim", b"xgroup", b"xsetid", b"xnack"))
OTHER_COMMANDS = ("config|set", "acl|setuser", "acl|deluser")  # they change settings, which are not restored
MAX_ROUNDS = 3  # of the last restore, since a client may write meanwhile

Key = tuple[int, bytes]  # its logical database and name


class Entry(NamedTuple):
    """A key's value, as the digest and size of its DUMP, and its deadline in Unix ms, or 0."""

    digest: bytes
    size: int
    deadline: int


class Reading(NamedTuple):
    """A key as the server has it: its type, its DUMP or None if it does not exist, and its deadline in Unix ms, or 0."""

    key: Key
    kind: bytes
    dump: bytes | None
    deadline: int


class Keyspace:
    """The keys of one server, now and at each checkpoint. Its methods other than `close` are called within `connect`."""

    def __init__(self, site: Site) -> None:
        self.site = site
        self.server = site.locate()
        self.tracker = Tracker(self.server)
        self.versions = Versions[Key, Entry]()
        self.counters = Counter[bytes]()
        self.archive: Archive
        self._silent: dict[Key, bytes] = {}  # the streams and the values of modules, with their types
        self._written: dict[Key, tuple[Entry, Entry]] = {}  # what was put back, and what it became: DUMP has no fixed order of members
        self._emptied: set[Entry] = set()  # hashes that the server has accepted and dropped, since all their fields have expired
        self._deadlines: dict[Key, int] = {}
        self._used: set[int] = set()  # the databases that have had keys
        self._is_connected = self._is_current = False
        with self.connect():
            check_server(site, self.tracker.link)
            self.max_bytes = read_max_bytes(self.tracker.link)
            self._has_deadlines = self.tracker.link.call_all([("PEXPIRETIME", "")]) != [None]

    @contextlib.contextmanager
    def connect(self) -> Iterator[None]:
        """Connect if necessary, and translate errors. After any error, all keys are compared again."""
        try:
            with explain_errors(self.server):
                try:
                    if not self._is_connected:
                        self.server = self.site.locate()  # another container may have the old address
                        self.tracker = Tracker(self.server)
                        self.tracker.track()
                        self._is_connected = True
                    yield
                except redis.ResponseError as error:
                    if str(error).startswith("BUSY"):  # a script is running
                        raise ConnectionError(str(error)) from error
                    raise RestoreError(f"{self.site.service} refused a command: {str(error)[:200]}") from error
        except BaseException:
            self.close()
            raise

    def refresh(self, is_thorough: bool = False) -> int:
        """Read the keys that may have changed, or all of them. Return the server's time."""
        keys = self._take_suspects(is_thorough)
        self._is_current = True
        for reading in self.read(sorted(keys)):
            self._record(reading)
        return read_time(self.tracker.link)

    def _take_suspects(self, is_thorough: bool) -> set[Key]:
        """Return the keys that may have changed since the last call."""
        earlier = self.counters
        self.counters = self.tracker.read_counters()
        called = {name for name in {*earlier, *self.counters} if earlier[name] != self.counters[name]}
        names = self.tracker.read_notices() if self.tracker.is_tracking else None
        has_swapped = b"cmdstat_swapdb" in called  # SWAPDB causes no notice
        if names is None or has_swapped or is_thorough or not self._is_current:
            return {*self.versions.present, *self._scan()}
        if names:
            self._used.update(self.tracker.list_databases())
        noticed = {(database, name) for database in self._used for name in names}  # a notice does not name the database
        return noticed | self._list_silent(called)

    def _list_silent(self, called: Collection[bytes]) -> set[Key]:
        """Return the keys that may have changed without a notice: a module's always, and a stream after a command of consumer groups."""
        has_consumed = any(name.startswith(GROUP_COMMANDS) for name in called)
        return {key for key, kind in self._silent.items() if has_consumed or kind != b"stream"}

    def _record(self, reading: Reading) -> None:
        """Make a reading the present version of its key."""
        key, kind, dump, deadline = reading
        self._used.add(key[0])
        self._silent.pop(key, None)
        self._deadlines.pop(key, None)
        if not dump:
            self.versions.put(key, None)
            return
        entry = Entry(self.archive.add(dump), len(dump), deadline)
        old = self.versions.present.get(key)
        if not old or old.digest != entry.digest or not self._is_same_time(old.deadline, deadline):
            self.versions.put(key, entry)
        if deadline:
            self._deadlines[key] = deadline
        if kind == b"stream" or kind not in READERS:
            self._silent[key] = kind

    def read(self, keys: Sequence[Key]) -> Iterator[Reading]:
        """Yield each key with its type, DUMP and deadline."""
        for start in range(0, len(keys), BATCH):
            yield from self._run(dict.fromkeys(keys[start : start + BATCH], ()))

    def plan(self, checkpoint: int, now: int, shift: int) -> dict[Key, Entry | None]:
        """Return the keys that must be written, with their entries at a checkpoint. Deadlines are to be `shift` ms later."""
        differing = self.versions.compare(checkpoint)
        # A key that would expire during the next trial is written again, even if it is unchanged.
        due = {key for key, deadline in self._deadlines.items() if deadline < now + TRIAL_MS} if shift else set()
        plan: dict[Key, Entry | None] = {}
        for key in {*differing, *due}:
            target = self._find_target(key, checkpoint, now, shift)
            entry = self.versions.present.get(key)
            if target is None and entry is None:
                continue
            if key in due or not self._is_restored(key, target, entry, shift):
                plan[key] = target
        return plan

    def _find_target(self, key: Key, checkpoint: int, now: int, shift: int) -> Entry | None:
        """Return a key's entry at a checkpoint, or None if it had none or that has expired since."""
        target = self.versions.get(key, checkpoint)
        if target is None or target in self._emptied:
            return None
        if target.deadline and target.deadline + shift <= now:
            return None
        return target

    def _is_restored(self, key: Key, target: Entry | None, entry: Entry | None, shift: int) -> bool:
        """Return True if a key still is what putting back `target` has made of it."""
        if target is None or entry is None or self._written.get(key) != (target, entry):
            return False
        return bool(shift) or self._is_same_time(entry.deadline, target.deadline)

    def write(self, plan: Mapping[Key, Entry | None], shift: int) -> str:
        """Carry out a plan, in one transaction unless it is large. Return a clause if that has cost other keys, or ""."""
        if not plan:
            return ""
        self._check_writable(plan)
        for batch in _split(plan):
            for key, _, dump, deadline in self._write_batch({key: plan[key] for key in batch}, shift):
                if (target := plan[key]) and dump:
                    self._written[key] = target, Entry(compute_digest(dump), len(dump), deadline)
                elif target and not target.deadline:
                    self._emptied.add(target)
        link = self.tracker.link
        if replicas := link.call("INFO", "replication").count(b"state=online"):
            link.call_all([("WAIT", replicas, REPLICA_WAIT_MS)])
        evicted = self.tracker.read_counters()[b"evicted_keys"] - self.counters[b"evicted_keys"]
        return f"{self.site.service} is full, and evicted {evicted} keys while it was restored" if evicted > 0 else ""

    def _check_writable(self, plan: Mapping[Key, Entry | None]) -> None:
        """Raise an error for a value that is too large or damaged in the archive, before anything is written."""
        for key, entry in plan.items():
            if entry is None:
                continue
            if entry.size > self.max_bytes:
                raise RestoreError(self.explain_size(key))
            self.archive.read(entry.digest)

    def _write_batch(self, batch: Mapping[Key, Entry | None], shift: int) -> list[Reading]:
        """Write some keys in one transaction, and return what they have become."""
        commands = {key: (self._build_command(key, entry, shift),) for key, entry in batch.items()}
        try:
            return self._run(commands)
        except redis.exceptions.OutOfMemoryError:  # a full server accepts no transaction, but it accepts DEL
            deletions = [command for database, name in batch for command in (("SELECT", database), ("DEL", name))]
            self.tracker.link.call_all(deletions, may_refuse=False)
            return self._run(commands)

    def read_definitions(self) -> Definitions:
        """Return the present functions and search indexes."""
        return read_definitions(self.tracker.link, self.tracker.read_counters())

    def list_load_commands(self, definitions: Definitions) -> Iterator[Command]:
        """Yield the commands that give any server the present keys and these functions."""
        yield ("FLUSHALL",)
        if definitions.libraries:
            yield ("FUNCTION", "FLUSH")
        for code in definitions.libraries.values():
            yield ("FUNCTION", "LOAD", code)
        selected = 0
        for key, entry in self.versions.present.items():
            if key[0] != selected:
                selected = key[0]
                yield ("SELECT", selected)
            yield self._build_command(key, entry, 0)

    def explain_size(self, key: Key) -> str:
        """Return the clause for a value that is larger than `max_bytes`."""
        return f"a key {name_table(*key)} of {self.site.service} is larger than the server accepts in one command"

    def close(self) -> None:
        """Close the connections."""
        self._is_connected = self._is_current = False
        self.tracker.close()

    def _is_same_time(self, first: int, second: int) -> bool:
        return abs(first - second) <= (0 if self._has_deadlines else JITTER_MS)

    def _scan(self) -> Iterator[Key]:
        """Yield each key that exists throughout. Any other has a notice."""
        for database in self.tracker.list_databases():
            self.tracker.link.call("SELECT", database)
            cursor = None
            while cursor != b"0":
                cursor, names = self.tracker.link.call("SCAN", cursor or 0, "COUNT", BATCH)
                yield from ((database, name) for name in names)

    def _build_command(self, key: Key, entry: Entry | None, shift: int) -> Command:
        return _build_restore(key[1], entry and self.archive.read(entry.digest), entry.deadline + shift if entry and entry.deadline else 0)

    def _run(self, writes: Mapping[Key, Collection[Command]]) -> list[Reading]:
        """Run each key's commands and read it, all in one transaction."""
        commands: list[Command] = [("TIME",)]
        places = []
        selected = None
        for (database, name), each in writes.items():
            if database != selected:
                commands.append(("SELECT", database))
            commands += [*each, ("TYPE", name), ("DUMP", name), ("PEXPIRETIME" if self._has_deadlines else "PTTL", name)]
            places.append(len(commands))
            selected = database
        try:
            replies = transact(self.tracker.link, commands)
        except redis.exceptions.OutOfMemoryError:
            if any(writes.values()):
                raise
            replies = self.tracker.link.call_all(commands, may_refuse=False)
        start = 0 if self._has_deadlines else int(replies[0][0]) * 1000 + int(replies[0][1]) // 1000
        found = zip(writes, (replies[place - 3 : place] for place in places), strict=True)
        return [Reading(key, kind, dump if ms != -2 else None, start + ms if ms >= 0 else 0) for key, (kind, dump, ms) in found]


class RedisState(ObservedState):
    """The `Restorable` and `Store` for one server."""

    def __init__(self, site: Site) -> None:
        self._times: dict[int, int] = {}  # the server's time at each checkpoint
        self._first_counters = Counter[bytes]()
        self._definitions: dict[int, Definitions] = {}  # by checkpoint
        self._folder: Path
        with contextlib.ExitStack() as on_error:
            self._keys = on_error.enter_context(contextlib.closing(Keyspace(site)))
            with self._keys.connect():
                self._count = sum(keys for keys, _ in self._keys.tracker.list_databases().values())
            if self._count > MAX_KEYS:
                raise SetupError(f"{site.service} has more than {MAX_KEYS} keys, too many to copy", UNTOUCHED, "test with fewer keys")
            super().__init__(site, on_error.enter_context(contextlib.closing(RedisStore(self._keys.server))))
            self._stack = on_error.pop_all()

    def describe(self) -> list[str]:
        return [f"all Redis keys in {self.service} ({self._count} now)"]

    def explain_no_copy(self) -> str:
        with self._keys.connect():
            if self._keys.read_definitions().indexes and (why := redis_copy.explain_no_rdb(self._site, self._keys.tracker.link)):
                return f"the search indexes of {self.service} cannot be copied: {why}"
        return ""

    def begin(self, folder: Path) -> None:
        keys = self._keys
        keys.archive = self._stack.enter_context(contextlib.closing(Archive(folder, is_new=True)))
        keys.versions = Versions()
        with keys.connect():
            keys.refresh(is_thorough=True)
        self.save(0)  # with what has changed during the copy
        if large := next((key for key, entry in keys.versions.present.items() if entry.size > keys.max_bytes), None):
            raise RestoreError(keys.explain_size(large), way_out="raise its proto-max-bulk-len and client-query-buffer-limit")
        keys.archive.write_index(list(keys.versions.present.items()))
        self._first_counters = keys.counters
        self._folder = folder
        save_definitions(folder, self._definitions[0])
        with keys.connect():
            link = keys.tracker.link
            redis_copy.write_commands(link, folder / redis_copy.COMMANDS_FILE, keys.list_load_commands(self._definitions[0]))
            if self._definitions[0].indexes and not redis_copy.explain_no_rdb(self._site, link):
                redis_copy.dump_rdb(self._site, link, folder)
            redis_copy.write_instructions(self._site, link, folder)

    def save(self, checkpoint: int) -> None:
        with self._keys.connect():
            self._times[checkpoint] = self._keys.refresh()
            self._definitions[checkpoint] = read_definitions(self._keys.tracker.link, self._keys.counters)
        self._keys.versions.save(checkpoint)

    def restore(self, checkpoint: int) -> None:
        with self._keys.connect():
            now = self._keys.refresh()
            shift = max(now - self._times.get(checkpoint, now), 1)
            plan = self._keys.plan(checkpoint, now, shift)
            problem = (plan and find_outsider(self._site, self._keys.tracker.link)) or self._keys.write(plan, shift)
            problem = problem or self._restore_definitions(self._definitions[checkpoint])
        if problem:
            raise RestoreError(problem)
        self.take_changes()

    def explain_unrestorable(self, first: int, last: int) -> str:
        before, after = self._definitions.get(first), self._definitions.get(last)
        if before and after and before.indexes - after.indexes:
            return f"a search index of {self.service} was removed during or just after it, and is put back only at the end"
        for key in self._keys.versions.list_changed(first, last):
            if any((entry := self._keys.versions.get(key, each)) and entry.size > self._keys.max_bytes for each in (first, last)):
                return self._keys.explain_size(key)
        return ""

    def finish(self) -> list[str]:
        remarks = _put_back(self._keys, self._folder)
        called = {name.decode().lower().removeprefix("cmdstat_") for name in self._keys.counters - self._first_counters}
        commands = [name.replace("|", " ").upper() for name in OTHER_COMMANDS if name in called]
        return remarks + [f"{command} was run on {self.service}, and was not undone" for command in commands]

    def is_erased(self) -> bool:
        return _is_erased(self._keys)

    def close(self) -> None:
        self._stack.close()

    def _restore_definitions(self, wanted: Definitions) -> str:
        """Put back the functions for a trial. Return a clause if it would lack a search index, or ""."""
        link = self._keys.tracker.link
        present = read_definitions(link, self._keys.counters)
        link.call_all(plan_libraries(present, wanted), may_refuse=False)
        if wanted.indexes - present.indexes:
            return f"a search index of {self.service} was removed, as by a flush, and is put back only at the end"
        return ""


class RedisRecovery:
    """The `Recovery` for one server."""

    def __init__(self, site: Site, folder: Path) -> None:
        self._folder = folder
        with contextlib.ExitStack() as on_error:
            self._keys = on_error.enter_context(contextlib.closing(Keyspace(site)))
            self._keys.archive = on_error.enter_context(contextlib.closing(Archive(folder, is_new=False)))
            for key, entry in self._keys.archive.read_index(list[tuple[Key, Entry]]):
                self._keys.versions.put(key, entry)
            self._keys.versions.save(0)
            self._stack = on_error.pop_all()

    def describe_changes(self) -> list[str]:
        counts: dict[str, Counter[str]] = {}
        for key, entry in self._plan().items():
            change = "added" if not entry else "changed" if key in self._keys.versions.present else "removed"
            counts.setdefault(name_table(*key), Counter())[change] += 1
        lines = ((table, ", ".join(f"{count} {change}" for change, count in sorted(each.items()))) for table, each in counts.items())
        changes = sorted(f"keys {table}: {text}" for table, text in lines)
        if wanted := load_definitions(self._folder):
            with self._keys.connect():
                present = self._keys.read_definitions()
            if present.libraries != wanted.libraries:
                changes.append("functions changed")
            if not wanted.has_same_indexes(present):
                changes.append("search indexes may have changed")
        return [f"{self._keys.site.service}: {change}" for change in changes]

    def save_current(self, folder: Path) -> None:
        """Write the commands that undo `restore`, for `redis-cli --pipe`, and an RDB file if it would replace search indexes."""
        keys = sorted(self._plan())
        with self._keys.connect():
            site = self._keys.site
            link = self._keys.tracker.link
            present = self._keys.read_definitions()
            restored = load_definitions(self._folder) or present

            def list_commands() -> Iterator[Command]:
                yield from plan_libraries(restored, present)
                for (database, name), _, dump, deadline in self._keys.read(keys):
                    yield ("SELECT", database)
                    yield _build_restore(name, dump, deadline)

            redis_copy.write_commands(link, folder / "load-with-redis-cli--pipe.resp", list_commands())
            if present.indexes and not restored.has_same_indexes(present) and not redis_copy.explain_no_rdb(site, link):
                redis_copy.dump_rdb(site, link, folder)
                redis_copy.write_instructions(site, link, folder)

    def restore(self) -> list[str]:
        return _put_back(self._keys, self._folder)

    def is_erased(self) -> bool:
        return _is_erased(self._keys)

    def close(self) -> None:
        self._stack.close()

    def _plan(self) -> dict[Key, Entry | None]:
        with self._keys.connect():
            return self._keys.plan(0, self._keys.refresh(), 0)


open_state = RedisState
recover = RedisRecovery


def _is_erased(keys: Keyspace) -> bool:
    """Return True if a key without a deadline is missing. One with a deadline is a cache or a lock, which may go at any time."""
    with keys.connect():
        plan = keys.plan(0, keys.refresh(), 0)
    return any(entry and not entry.deadline and key not in keys.versions.present for key, entry in plan.items())


def _put_back(keys: Keyspace, folder: Path) -> list[str]:
    """Restore as much of checkpoint 0 as possible, and raise RestoreError if that is not all. Return remarks."""
    problems = []
    if wanted := load_definitions(folder):
        problems += [_put_back_indexes(keys, wanted, folder), _put_back_libraries(keys, wanted)]
    problems.append(_put_back_keys(keys))
    if any(problems):
        raise RestoreError("; ".join(filter(None, problems)))
    with keys.connect():
        why = renew_snapshot(keys.tracker.link)
    return [f"the RDB file of {keys.site.service} may have a trial's keys until its next snapshot: {why}"] if why else []


def _put_back_indexes(keys: Keyspace, wanted: Definitions, folder: Path) -> str:
    """Restore the search indexes. Return a clause if they are not back, or ""."""
    with keys.connect():
        present = keys.read_definitions()
        if wanted.has_same_indexes(present):
            return ""
        keys.tracker.link.call_all([("FT.DROPINDEX", name) for name in present.indexes - wanted.indexes])
        why = redis_copy.load_rdb(keys.site, keys.tracker.link, folder) if wanted.indexes else ""
    keys.close()  # replication may have ended our connections
    with keys.connect():
        if not why and keys.read_definitions().indexes == wanted.indexes:
            return ""
    return f"the search indexes of {keys.site.service} were not put back: {why or 'the server lists others'}"


def _put_back_libraries(keys: Keyspace, wanted: Definitions) -> str:
    """Restore the functions. Return a clause if they are not back, or ""."""
    with keys.connect():
        keys.tracker.link.call_all(plan_libraries(keys.read_definitions(), wanted))
        if keys.read_definitions().libraries == wanted.libraries:
            return ""
    return f"{keys.site.service} refused to take back its functions"


def _put_back_keys(keys: Keyspace) -> str:
    """Restore the keys with their deadlines. Return a clause if some are not back, or ""."""
    why = ""
    with keys.connect():
        keys.refresh(is_thorough=True)  # so that this does not depend on the notices
        plan = keys.plan(0, keys.refresh(), 0)
        for _ in range(MAX_ROUNDS):
            why = _write_what_is_accepted(keys, plan) or why
            if not (plan := keys.plan(0, keys.refresh(), 0)):
                return ""
    count = format_count(len(plan), "key")
    example = name_table(*min(plan))
    return f"{count} of {keys.site.service} could not be put back, such as {example}: {why or 'a client keeps writing'}"


def _write_what_is_accepted(keys: Keyspace, plan: Mapping[Key, Entry | None]) -> str:
    """Carry out a plan, and halve it where it fails, so that a bad key costs only itself. Return the first problem, or ""."""
    try:
        return keys.write(plan, 0)
    except RestoreError as error:
        problem = error.seen
    except redis.ResponseError as error:
        if str(error).startswith("BUSY") or isinstance(error, redis.ReadOnlyError):  # no other key would fare better
            raise
        problem = f"the server answered {str(error)[:200]!r}"
    if len(plan) > 1:
        items = sorted(plan.items(), key=lambda item: item[1] is not None)  # removals make room
        for half in (items[: len(items) // 2], items[len(items) // 2 :]):
            _write_what_is_accepted(keys, dict(half))
    return problem


def _build_restore(name: bytes, dump: Any, deadline: int) -> Command:
    return ("RESTORE", name, deadline, dump, "REPLACE", "ABSTTL") if dump else ("DEL", name)


def _split(plan: Mapping[Key, Entry | None]) -> Iterable[list[Key]]:
    """Yield the keys of each transaction. Removals come first, since they make room."""
    batch: list[Key] = []
    size = 0
    for key in sorted(plan, key=lambda key: (plan[key] is not None, key)):
        more = entry.size if (entry := plan[key]) else 0
        if batch and (len(batch) == BATCH or size + more > BATCH_BYTES):
            yield batch
            batch = []
            size = 0
        batch.append(key)
        size += more
    if batch:
        yield batch
