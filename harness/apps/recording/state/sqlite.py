"""Saves and restores the SQLite databases among a project's files between trials, while the application has them open.

A checkpoint is a database's whole image, whose unchanged blocks it shares with the others. The end of a run and `heal` do not depend on
this: they put back the files themselves, with the application halted (files.py).
"""

from __future__ import annotations

import contextlib
import posixpath
import sqlite3
import threading
from collections.abc import Iterable, Iterator, Sequence
from functools import partial
from typing import NamedTuple

from splitbrain.harness.apps.recording.state import sqlite_agent
from splitbrain.harness.apps.recording.state.files_agent import FILE, Message
from splitbrain.harness.apps.recording.state.files_helper import Channel, Helper
from splitbrain.harness.apps.recording.state.files_roots import is_used_by, list_servers
from splitbrain.harness.apps.recording.state.files_tree import Tree
from splitbrain.harness.apps.recording.state.ownership import MOUNT_OPTION, Project
from splitbrain.harness.apps.recording.state.restorable import RestoreError
from splitbrain.harness.apps.scenarios.stores.discovery import SQLITE_SETTING, Unseen
from splitbrain.harness.apps.scenarios.stores.sqlite import SqliteStore, explain_unreadable

MAX_BYTES = 64 << 20  # each look reads a whole database
MAX_DATABASES = 8
MIN_PAGE_BYTES = 512
SUFFIXES = (".sqlite", ".sqlite3")
NEWER_SQLITE = "run Splitbrain on a Python with a newer SQLite"
Image = list[bytes]


class LeftOut(NamedTuple):
    """Why a database is not observed, as a clause, and what the user can do about it."""

    why: str
    hint: str


class SqliteState:
    """The SQLite databases that are in a tree when the run begins. Creating this only reads.

    stores    a database's key -> its store, whose service is "SQLite" or "SQLite 2"
    left_out  a database's key -> why it is not observed
    """

    def __init__(self, tree: Tree, helper: Helper) -> None:
        self._tree = tree
        self._helper = helper
        self._channel: Channel | None = None
        self._lock = threading.Lock()
        self._known: dict[str, Image] = {}  # what the agent has too
        self._checkpoints: dict[int, dict[str, Image]] = {}
        self.stores: dict[str, SqliteStore] = {}
        self.left_out: dict[str, LeftOut] = {}
        try:
            for key in self._list_databases():
                self._adopt(key)
        finally:
            if not self.stores:
                self.close()

    def describe(self) -> list[str]:
        """Return a phrase for each database."""
        return [f"the SQLite database {self._tree.name(key)}" for key in self.stores]

    def save(self, checkpoint: int) -> None:
        """Save the present state."""
        self._checkpoints[checkpoint] = {key: self._read(key) for key in self.stores}

    def restore(self, checkpoint: int) -> None:
        """Put back a checkpoint. A store then reports only what changes afterwards."""
        if checkpoint not in self._checkpoints:
            raise RestoreError("this state of SQLite could not be saved")
        for key, image in self._checkpoints[checkpoint].items():
            if (present := self._read(key)) != image:
                patch, data = sqlite_agent.make_patch(present, image)
                self._call(key, {"do": "write", **patch}, data)
                self._known[key] = image
            self.stores[key].begin_at(self._read_whole(key))  # a write also changes counters in the header

    def block_writes(self, service: str, seconds: float) -> None:
        """Take the write lock of a store's database, and return. It is released after this time, and reads go on meanwhile."""
        [key] = (key for key, store in self.stores.items() if store.service == service)
        self._call(key, {"do": "lock", "seconds": seconds})

    def close(self) -> None:
        """End the agent. The next call starts another one."""
        if self._channel:
            self._channel.close()
        self._channel = None
        self._known = {}
        self._helper.close()

    def _list_databases(self) -> Iterator[str]:
        for key, entry in sorted(self._tree.versions.present.items()):
            is_whole_pages = entry.kind == FILE and entry.size and not entry.size % MIN_PAGE_BYTES
            if is_whole_pages and not self._tree.is_ignored(key):
                with contextlib.suppress(RestoreError):  # it has just been removed
                    if self._call(key, {"do": "identify"})[0]["is_database"]:
                        yield key

    def _adopt(self, key: str) -> None:
        if not hasattr(sqlite3.Connection, "deserialize"):
            self.left_out[key] = LeftOut(f"this Python has SQLite {sqlite3.sqlite_version}, and 3.36 is needed", NEWER_SQLITE)
        elif self._tree.versions.present[key].size > MAX_BYTES:
            self.left_out[key] = LeftOut(f"it has more than {MAX_BYTES >> 20} MiB", "test with less data, or with PostgreSQL or MySQL")
        elif len(self.stores) == MAX_DATABASES:
            self.left_out[key] = LeftOut(f"only {MAX_DATABASES} SQLite files are", "test with fewer SQLite files")
        elif unreadable := self._explain_unreadable(key):
            self.left_out[key] = unreadable
        else:
            service = f"SQLite {len(self.stores) + 1}" if self.stores else "SQLite"
            self.stores[key] = SqliteStore(service, partial(self._read_for_store, key))
            self._tree.leave_to_sqlite(key)

    def _explain_unreadable(self, key: str) -> LeftOut | None:
        """Two versions of SQLite must parse the schema: first the helper container's, which the user cannot choose, and then ours."""
        try:
            image = self._read_whole(key)
        except RestoreError as error:
            hint = "repair the file if it is damaged; if its schema is too new for the helper container, test with PostgreSQL or MySQL"
            return LeftOut(f"it cannot be read: {error.seen}", hint)
        except ConnectionError:  # it is locked for now
            return None
        problem = explain_unreadable(image)
        return LeftOut(f"it cannot be read: {problem}", NEWER_SQLITE) if problem else None

    def _read(self, key: str) -> Image:
        answer, data = self._call(key, {"do": "read"})
        self._known[key] = sqlite_agent.apply_patch(self._known.get(key, []), answer, data)
        return self._known[key]

    def _read_whole(self, key: str) -> bytes:
        return b"".join(self._read(key))

    def _read_for_store(self, key: str) -> bytes:
        try:
            return self._read_whole(key)
        except RestoreError as error:  # a store may only raise OSError
            raise ConnectionError(error.seen) from error

    def _call(self, key: str, request: Message, data: bytes = b"") -> tuple[Message, bytes]:
        """Return the agent's answer. Raise OSError for a problem that may pass, and RestoreError for any other."""
        with self._lock:
            try:
                roots = self._helper.locate()
                self._channel = self._channel or self._helper.connect()
                self._channel.send({**request, "key": key, "roots": roots}, data)
                answer, data = self._channel.receive()
            except BaseException:  # what the agent knows may now differ from what we know
                self.close()
                raise
        if "error" in answer:
            problem = f"the SQLite database {self._tree.name(key)} cannot be saved or restored: {answer['error']}"
            raise ConnectionError(problem) if answer["may_pass"] else RestoreError(problem)
        return answer, data


def list_users(project: Project, tree: Tree, key: str) -> list[str]:
    """Return the containers that can reach a file."""
    root = tree.helper.roots[int(key.partition("/")[0])]
    servers = list_servers(project)
    return [name for name in project.ids if name not in servers and is_used_by(project, root, name)]


def explain_unobserved(project: Project, tree: Tree, state: SqliteState, changes: dict[str, dict[str, int]]) -> dict[str, Unseen]:
    """Return service -> why an SQLite database that it seems to use is not observed. `changes` is as for `choose_roots`."""
    application = project.application
    unseen: dict[str, Unseen] = {}
    for key, (why, hint) in state.left_out.items():
        for service in map(application.get_service, list_users(project, tree, key)):
            problem = f"{service} keeps data in the SQLite file {tree.name(key)}, which is not observed, since {why}"
            unseen.setdefault(service, Unseen(problem, hint))
    for name in sorted(project.ids.keys() - list_servers(project)):
        service = application.get_service(name)
        found = [key for key in (*state.stores, *state.left_out) if name in list_users(project, tree, key)]
        if place := _find_other_database(project, name, found, changes[name]):
            problem = f"{service} keeps data in {place}, which is not observed"
            hint = f"create it before the run, in a volume or in a folder that is named with {MOUNT_OPTION} {service}:/FOLDER"
            unseen.setdefault(service, Unseen(problem, hint))
    return unseen


def _find_other_database(project: Project, container: str, found: Sequence[str], changed_paths: Iterable[str]) -> str:
    """Return a phrase for a database of a container that is not among the keys that were found, or ""."""
    application = project.application
    names = set(map(posixpath.basename, found))
    written = (path for path in changed_paths if path.endswith(SUFFIXES))
    for path in (*application.sqlite_files.get(container, ()), *written):
        if posixpath.basename(path) not in names:
            return f"the SQLite file {path}"
    variables = [variable for variable, value in application.containers[container].env.items() if SQLITE_SETTING.fullmatch(value)]
    return f"SQLite ({variables[0]})" if variables and not found else ""
