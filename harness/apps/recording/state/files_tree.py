"""Knows the files below some roots at every checkpoint, and puts them back.

A process does not notice when a file that it has open for writing is replaced. So such files are set apart, for the rest of the run:

    a log or a pid file    is ignored
    an SQLite database     is held, with its journals
    any other locked file  holds its whole folder, which belongs to an embedded database or index
    any other file         is held

Held files are copied only for checkpoint 0, and are put back only at the end, while their holders are halted. The folder of a server
is never written while that runs. An SQLite database can also be restored between trials, through SQLite itself (sqlite.py).
"""

from __future__ import annotations

import contextlib
import re
import time
from collections.abc import Collection, Iterable, Iterator, Mapping
from typing import NamedTuple

from splitbrain.harness.apps.recording.state.files_agent import FILE, FOLDER, Entry, Message
from splitbrain.harness.apps.recording.state.files_helper import Channel, Helper
from splitbrain.harness.apps.recording.state.restorable import RestoreError
from splitbrain.harness.apps.recording.state.versions import Archive, Versions

LOG = re.compile(r".*(?:[./_-]log|\.out|\.pid|/logs?/[^/]*)", re.DOTALL)
SQLITE_JOURNALS = "(-wal|-shm|-journal)?"
BRIEF_S = 0.3  # a file that is open for less, such as an upload, is not held
SERVER_FILES = (  # one of these marks the data folder of PostgreSQL, MySQL, MongoDB, Kafka, Redis, SQL Server, Neo4j or MinIO
    *("PG_VERSION", "ibdata1", "aria_log_control", "WiredTiger", "meta.properties", "replication-offset-checkpoint", "appendonlydir"),
    *("appendonly.aof", "master.mdf", "neostore", ".minio.sys"),
)
Plan = dict[str, Entry | None]


class Hold(NamedTuple):
    """Files that are in use: their name for the user, and the ids of the holders' containers, with "" for a process outside."""

    title: str
    containers: tuple[str, ...]


class Tree:
    """The entries of all keys (files_agent.py). `held` and `ignored` are by patterns of keys.

    `contents` says what the agent does with files: "" nothing, "digests", or "send" to `archive`.
    """

    def __init__(self, helper: Helper) -> None:
        self.helper = helper
        self.versions = Versions[str, Entry]()
        self.contents = ""
        self.archive: Archive
        self.held: dict[str, Hold] = {}
        self.ignored = {re.escape(f"{number}/{path}") + "(/.*)?" for number, root in enumerate(helper.roots) for path in root.excluded}
        self.logs: set[str] = set()  # the names of those that are ignored
        self.open_files: dict[str, set[str]] = {}  # a container's id -> the held keys that it has open, other than SQLite's
        self.restored_by_sqlite: set[str] = set()  # the patterns of those holds
        self.unreachable: list[str] = []  # the titles of the roots that were given up
        self._server_folders: set[str] = set()  # those in which a file is open
        self._channel: Channel | None = None

    def look(self, is_thorough: bool = False) -> set[str]:
        """Read what has changed, and return those keys. A thorough look reads every file, also the held ones."""
        is_all = is_thorough or self._channel is None
        found = Plan()
        patterns = {"ignored": "|".join(self.ignored), "unread": "" if is_thorough else "|".join(self.held)}
        with self._connect() as channel:
            for message, data in self._call(channel, {"do": "look", "all": is_all, "contents": self.contents, **patterns}):
                if "chunk" in message:
                    self.archive.add(data)
                else:
                    found[message["key"]] = message["entry"] and decode_entry(message["entry"])
        found = dict.fromkeys(self.versions.present if is_all else ()) | found
        changed = {key for key, entry in found.items() if entry != self.versions.present.get(key)}
        for key in changed:
            self.versions.put(key, found[key])
        return changed

    def note_holders(self, is_everyone: bool = False) -> None:
        """Add to `held` and `ignored`. Processes outside the project are examined only if asked."""
        holders = self._list_lasting_holders(is_everyone)
        self._forget_former_holders(is_everyone)
        self._note_server_folders(holder["key"] for holder in holders)
        # Locks come first, since a locked folder covers the other files that are open in it.
        for holder in sorted(holders, key=lambda holder: not holder["is_locked"]):
            self._note_holder(holder)

    def _list_lasting_holders(self, is_everyone: bool) -> list[Message]:
        """Return who has a file open or locked. If a file is new among them, look again, since it may have been open only briefly."""
        request = {"do": "holders", "containers": list(self.helper.containers), "all": is_everyone}
        with self._connect() as channel:
            holders = [message for message, _ in self._call(channel, request)]
            keys = {holder["key"] for holder in holders}
            if all(self.find_hold(key) or self.is_ignored(key) for key in keys):
                return holders
            time.sleep(BRIEF_S)
            return [message for message, _ in self._call(channel, request) if message["key"] in keys]

    def _note_holder(self, holder: Message) -> None:
        """Add a container to the hold on its file, which may be a new one. An open log is ignored instead."""
        key = holder["key"]
        containers = {holder["container"]}
        if hold := self.find_hold(key):
            pattern = next(pattern for pattern, other in self.held.items() if other is hold)
            title = hold.title
            containers.update(hold.containers)
        elif LOG.fullmatch(key) and not holder["is_sqlite"]:
            self.logs.add(self.name(key))
            self.ignored.add(re.escape(key) + r"([.-][\d.-]+(\.gz)?)?")  # with its rotations
            return
        else:
            pattern, title = self._outline_hold(holder)
        self.held[pattern] = Hold(title, tuple(sorted(containers)))
        if not holder["is_sqlite"]:
            self.open_files.setdefault(holder["container"], set()).add(key)

    def _outline_hold(self, holder: Message) -> tuple[str, str]:
        """Return the pattern of the files that belong together with a held one, and their name for the user."""
        key = holder["key"]
        if holder["is_sqlite"]:
            database = re.sub("-(wal|shm|journal)$", "", key)
            return re.escape(database) + SQLITE_JOURNALS, f"the SQLite file {self.name(database)}"
        if holder["is_locked"]:
            entry = self.versions.present.get(key)
            folder = key if entry and entry.kind == FOLDER else key.rpartition("/")[0]
            return re.escape(folder) + "/.*", f"the locked folder {self.name(folder)}"
        return re.escape(key), f"the file {self.name(key)}"

    def leave_to_sqlite(self, key: str) -> None:
        """Hold a database, whether it is open or not, since SQLite restores it between trials."""
        pattern = re.escape(key) + SQLITE_JOURNALS
        self.held.setdefault(pattern, Hold(f"the SQLite file {self.name(key)}", ()))
        self.restored_by_sqlite.add(pattern)

    def is_left_to_sqlite(self, key: str) -> bool:
        """Return True for a database that SQLite restores, and for its journals."""
        return any(re.fullmatch(pattern, key, re.DOTALL) for pattern in self.restored_by_sqlite)

    def ignore(self, folder: str) -> None:
        """Neither read nor write a folder from now on."""
        self.ignored.add(re.escape(folder) + "(/.*)?")
        self.held = {pattern: hold for pattern, hold in self.held.items() if not pattern.startswith(re.escape(f"{folder}/"))}
        self.logs = {name for name in self.logs if not name.startswith(f"{self.name(folder)}/")}

    def give_up_unreachable(self) -> None:
        """Ignore the roots that cannot be reached now, so that the others can be restored."""
        for number in self._list_unreachable(self.helper.locate()):
            self.unreachable.append(self.helper.roots[number].title)
            self.ignore(str(number))

    def find_server_folder(self, key: str) -> str:
        """Return the folder of a running server that has a key, or ""."""
        return next((folder for folder in sorted(self._server_folders) if f"{key}/".startswith(f"{folder}/")), "")

    def list_holds(self, keys: Iterable[str]) -> list[Hold]:
        """Return what holds any of some changed keys. Reading changes SQLite's shared memory, which is not data."""
        holds = (self.find_hold(key) for key in keys if not key.endswith("-shm"))
        return sorted({hold for hold in holds if hold})

    def find_hold(self, key: str) -> Hold | None:
        """Return what holds a key, or None."""
        return next((hold for pattern, hold in self.held.items() if re.fullmatch(pattern, key, re.DOTALL)), None)

    def is_ignored(self, key: str) -> bool:
        """Return True for a key that is never written."""
        return any(re.fullmatch(pattern, key, re.DOTALL) for pattern in self.ignored)

    def compare(self, checkpoint: int) -> Plan:
        """Return the keys that differ from a checkpoint, with their entries at that time."""
        return {key: entry for key, entry in self.versions.compare(checkpoint).items() if not self.is_ignored(key)}

    def write(self, plan: Plan, checkpoint: int, is_lasting: bool = False) -> None:
        """Give some keys their entries of a checkpoint."""
        plan = dict(plan)
        present = self.versions.present
        if any(entry and entry.kind == FILE for entry in plan.values()):  # the other names of a file that is replaced
            plan |= {key: entry for key, entry in present.items() if entry.same_as in plan and self.versions.get(key, checkpoint) == entry}
        parents = {key.rpartition("/")[0] for key in plan} - plan.keys()  # writing in a folder changes its time
        plan |= {key: entry for key in parents if (entry := self.versions.get(key, checkpoint))}
        steps = list(_list_steps(plan, present))
        for digest in {digest for _, digests in steps for digest in digests}:
            self.read_chunk(digest)  # damage is found before anything is written
        with self._connect() as channel:
            list(self._call(channel, {"do": "write", "steps": len(steps), "is_lasting": is_lasting}))
            for step, digests in steps:
                channel.send({**step, "chunks": len(digests)})
                for digest in digests:
                    channel.send({}, self.read_chunk(digest))
            list(self._read_answers(channel))

    def read_chunk(self, digest: str) -> bytes:
        """Return a part of a file."""
        if digest.startswith("unread"):
            raise RestoreError("a file was in use at that time, so there is no copy of it")
        return self.archive.read(bytes.fromhex(digest))

    def name(self, key: str) -> str:
        """Return a key as SERVICE:/PATH."""
        number, _, path = key.partition("/")
        root = self.helper.roots[int(number)]
        return f"{root.title}/{path.removeprefix(root.top).lstrip('/')}".rstrip("/").encode(errors="replace").decode()

    def close(self) -> None:
        """End the agent. The next call starts another one."""
        if self._channel:
            self._channel.close()
            self._channel = None
        self.helper.close()

    def _forget_former_holders(self, is_everyone: bool) -> None:
        """Forget the holders that cannot be halted, such as a container that was recreated. Those that still hold are added again."""
        containers = self.helper.containers
        holders = {container for hold in self.held.values() for container in hold.containers}
        if is_everyone:
            kept = {container for container in holders & containers.keys() if not self.helper.explain_no_restart(container)}
            self._server_folders.clear()
        else:
            kept = {"", *containers}
        for pattern, hold in self.held.items():
            self.held[pattern] = hold._replace(containers=tuple(container for container in hold.containers if container in kept))

    def _note_server_folders(self, open_keys: Iterable[str]) -> None:
        for folder in open_keys:
            while folder:
                if any(f"{folder}/{name}" in self.versions.present for name in SERVER_FILES):
                    self._server_folders.add(folder)
                folder = folder.rpartition("/")[0]

    def _list_unreachable(self, places: list[list[str]]) -> list[int]:
        return [number for number, (base, _, _) in enumerate(places) if not base and not self.is_ignored(str(number))]

    @contextlib.contextmanager
    def _connect(self) -> Iterator[Channel]:
        """Yield the channel. After an error, what the agent knows may differ from what we know, so it is ended."""
        try:
            self._channel = self._channel or self.helper.connect()
            yield self._channel
        except BaseException as error:
            if not isinstance(error, ConnectionRefusedError):
                self.close()
            raise

    def _call(self, channel: Channel, request: Message) -> Iterator[tuple[Message, bytes]]:
        places = self.helper.locate()
        if down := self._list_unreachable(places):
            raise ConnectionRefusedError(f"the container of {self.helper.roots[down[0]].title} is not running")
        channel.send({**request, "roots": places})
        return self._read_answers(channel)

    def _read_answers(self, channel: Channel) -> Iterator[tuple[Message, bytes]]:
        while "end" not in (answer := channel.receive())[0]:
            yield answer
        if "down" in (end := answer[0]):  # nothing was done
            raise ConnectionRefusedError(end["down"])
        if "error" in end:
            place = self.name(end["key"]) if re.match(r"\d+(/|$)", str(end["key"])) else "a mount"
            raise RestoreError(f"{place} cannot be saved or restored: {end['error']}")


def decode_entry(fields: Collection[object]) -> Entry:
    """Return an entry from its JSON form."""
    return Entry._make(tuple(each) if isinstance(each, list) else each for each in fields)


def _list_steps(plan: Plan, present: Mapping[str, Entry]) -> Iterator[tuple[Message, tuple[str, ...]]]:
    """Yield each step with its chunks. A folder sorts before what it holds, and a file before its other names."""
    keys = sorted(plan)
    for key in reversed(keys):
        old, new = present.get(key), plan[key]
        if old and (not new or (old.kind == FOLDER) != (new.kind == FOLDER)):
            yield {"do": "remove", "key": key}, ()
    for key in keys:
        if entry := plan[key]:
            digests = entry.content if entry.kind == FILE and not entry.same_as else ()
            yield {"do": "make" if entry.kind == FOLDER else "replace", "key": key, "entry": entry}, digests
    for key in reversed(keys):
        if (entry := plan[key]) and entry.kind == FOLDER:
            yield {"do": "status", "key": key, "entry": entry}, ()
