"""The record of one command, from which `splitbrain heal` learns what that may have left on this machine and its Docker Engine.

Invariant: the record covers a thing before the thing exists. So a kill at any moment leaves nothing that `heal` cannot find.

    thing                                                 how it is covered
    containers, networks, volumes, loop devices, tables   each bears the id of a run or copy, which `create_run_id` has recorded first
    temporary files and folders                           their names begin with `get_temporary_prefix`
    processes                                             each inherits the lock on the entries, and so holds it from its first moment

A record is a folder in the user's state folder. Its file `entries` has a line of JSON for each fact, which any process of the command may
append. Only the command itself locks the file `alive`, since a fork inherits the locks of `flock`, but not those of `lockf`. The record
stays after the command, because a copy may be kept, or its removal may have failed. `heal` deletes it once nothing is left.
"""

from __future__ import annotations

import contextlib
import fcntl
import functools
import json
import os
import shutil
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Literal

from splitbrain.harness.core.util.procfs import all_pids
from splitbrain.harness.core.util.state_folder import is_private, list_state_folders, prepare_state_folder

FOLDER, ENTRIES_FILE, ALIVE_FILE = "commands", "entries", "alive"
RECORD_VARIABLE = "SPLITBRAIN_COMMAND_RECORD"  # the record's path; except on Linux, a run's process is no fork
MAX_AGE_S = 30 * 86400

Kind = Literal["id", "compose file", "engine", "temporary folder", "end"]
_inherited_locks: list[int] = []


class CommandRecord:
    """A record as another process sees it. Each answer is read anew."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder

    def read(self, kind: Kind) -> set[str]:
        """Return the values of the entries of one kind. A line that a full disk has cut short is passed over."""
        values = set()
        with contextlib.suppress(OSError):  # another `heal` has deleted it
            for line in (self.folder / ENTRIES_FILE).read_bytes().splitlines():
                with contextlib.suppress(ValueError, KeyError, TypeError):
                    values.add(json.loads(line)[kind])
        return values

    def is_alive(self) -> bool:
        """Return whether the command's own process is running. That process must not ask, or it would lose its lock."""
        return self._is_locked(ALIVE_FILE)

    def has_processes(self) -> bool:
        """Return whether the command or one of its child processes is running."""
        return self._is_locked(ENTRIES_FILE)

    def _is_locked(self, name: str) -> bool:
        lock = fcntl.lockf if name == ALIVE_FILE else fcntl.flock
        try:
            with (self.folder / name).open("rb") as file:
                lock(file, fcntl.LOCK_SH | fcntl.LOCK_NB)
        except OSError as error:
            return isinstance(error, BlockingIOError)
        return False

    def list_processes(self) -> list[int]:
        """Return the pids of those of the command's processes that this one can see. Without /proc, there are none."""
        entries = os.path.realpath(self.folder / ENTRIES_FILE)
        return [pid for pid in all_pids() if _holds_lock(pid, entries)] if os.path.isdir("/proc/self") else []

    def remove_temporary_files(self) -> tuple[list[Path], list[Path]]:
        """Remove the temporary files and folders of a command that has ended. Return those that were removed, and those that stay."""
        found = [path for folder in self.read("temporary folder") for path in Path(folder).glob(f"{_make_prefix(self.folder)}*")]
        for path in found:
            shutil.rmtree(path, ignore_errors=True)  # it follows no link
            with contextlib.suppress(OSError):
                path.unlink()
        left = [path for path in found if os.path.lexists(path)]
        return [path for path in found if path not in left], left

    def delete(self) -> None:
        """Delete the record."""
        shutil.rmtree(self.folder, ignore_errors=True)


def list_command_records() -> list[CommandRecord]:
    """Return the records of this user's commands."""
    roots = filter(is_private, list_state_folders())
    return [CommandRecord(entries.parent) for root in roots for entries in sorted(root.glob(f"{FOLDER}/*/{ENTRIES_FILE}"))]


@contextlib.contextmanager
def record_command() -> Iterator[None]:
    """Keep a record of what this process and its children create during the block. Without a state folder, there is none."""
    os.environ.pop(RECORD_VARIABLE, None)  # that of a command which has started this one
    with contextlib.ExitStack() as stack:
        for root in list_state_folders():
            with contextlib.suppress(OSError):
                if prepare_state_folder(root):
                    _delete_expired(root / FOLDER)
                    stack.enter_context(_open_record(root / FOLDER / os.urandom(4).hex()))
                    break
        yield


@contextlib.contextmanager
def _open_record(folder: Path) -> Iterator[None]:
    folder.mkdir(parents=True)
    with (folder / ALIVE_FILE).open("wb") as alive:
        fcntl.lockf(alive, fcntl.LOCK_EX)  # first, since the other file makes the record visible
        with (folder / ENTRIES_FILE).open("wb") as entries:
            fcntl.flock(entries, fcntl.LOCK_EX)
            os.environ[RECORD_VARIABLE] = str(folder)
            _inherited_locks.append(entries.fileno())
            try:
                yield
            finally:
                add_entry("end", "")
                _inherited_locks.clear()
                os.environ.pop(RECORD_VARIABLE, None)
                record = CommandRecord(folder)
                _, left = record.remove_temporary_files()
                if not left and not record.read("id"):
                    record.delete()


def _delete_expired(folder: Path) -> None:
    """After that long, `heal` finds a command's leftovers by their labels and its run's folder."""
    for record in map(CommandRecord, folder.glob("*")):
        with contextlib.suppress(OSError):
            if time.time() - record.folder.stat().st_mtime > MAX_AGE_S and not record.has_processes():
                record.delete()


def add_entry(kind: Kind, value: str) -> None:
    """Add a fact to the record of this process's command, if that has one."""
    if folder := os.environ.get(RECORD_VARIABLE):
        try:
            _append_once(folder, json.dumps({kind: value}))
        except OSError:  # a full disk must not stop the command, but `heal` would trust a record that lacks something
            CommandRecord(Path(folder)).delete()


@functools.cache
def _append_once(folder: str, line: str) -> None:
    with open(os.open(os.path.join(folder, ENTRIES_FILE), os.O_WRONLY | os.O_APPEND), "wb") as file:
        file.write(f"\n{line}".encode())  # one write, which no other process can split


def create_run_id() -> str:
    """Return a new id for a run, a copy or anything else that labels what it creates. The id is recorded first."""
    run_id = os.urandom(3).hex()
    add_entry("id", run_id)
    return run_id


def get_temporary_prefix(parent: Path | None = None) -> str:
    """Return the `prefix` for a temporary file or folder in `parent`, or else in the usual place. That place is recorded first."""
    if not (folder := os.environ.get(RECORD_VARIABLE)):
        return "splitbrain-"
    add_entry("temporary folder", os.path.abspath(parent or tempfile.gettempdir()))
    return _make_prefix(Path(folder))


def list_inherited_locks() -> list[int]:
    """Return the descriptors to pass to a program of ours that goes on working after the command's death. `heal` then waits for it."""
    return list(_inherited_locks)


def _make_prefix(record: Path) -> str:
    return f"splitbrain-{record.name}-"


def _holds_lock(pid: int, path: str) -> bool:
    """A process that only reads the file, such as another `heal`, has no lock in its `fdinfo`."""
    with contextlib.suppress(OSError):  # it has ended, or is another user's
        for fd in os.listdir(f"/proc/{pid}/fd"):
            with contextlib.suppress(OSError):
                if os.readlink(f"/proc/{pid}/fd/{fd}") == path and " WRITE " in Path(f"/proc/{pid}/fdinfo/{fd}").read_text():
                    return True
    return False
