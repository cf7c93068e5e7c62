"""Reads and writes folders in a helper container. This script uses only the standard library.

A message is a line of JSON, and then as many bytes as its `size` says. A key is a root's number, a slash and a path below the root's base.
Every folder on the way to a path is opened by itself, without following links or entering another mount, so nothing outside is reached.
inotify names the paths that have changed. Where it cannot, all are examined, and only the files with another status are read.
"""

from __future__ import annotations

import base64
import contextlib
import ctypes
import errno
import hashlib
import json
import os
import re
import stat
import struct
import sys
import time
from collections.abc import Iterator
from typing import Any, NamedTuple

CHUNK_BYTES = 1 << 20
DIGEST_BYTES = 20
MAX_WATCHES = 30_000
RECENT_NS = 2 * 10**9  # a file may change again within this time and keep its status
EVENTS = 0x3CE  # IN_MODIFY, ATTRIB, CLOSE_WRITE, MOVED_FROM, MOVED_TO, CREATE and DELETE
OVERFLOW = 0x4000  # IN_Q_OVERFLOW
GONE = (errno.ENOENT, errno.ENOTDIR, errno.ELOOP, errno.EXDEV)
DRAFT = ".splitbrain-restoring"
SQLITE_HEADER = b"SQLite format 3\0"
READING = os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK | getattr(os, "O_NOATIME", 0)
FILE, FOLDER, LINK = "file", "folder", "link"
Message = dict[str, Any]


class Entry(NamedTuple):
    """All that is restored of a path.

    content     the digests of a file's chunks, or a link's target
    attributes  the extended ones, each as its value in Base64, a space and its name
    same_as     the first key of the same file, if this is another hard link to it
    """

    kind: str
    mode: int
    owner: int
    group: int
    modified: int
    size: int
    content: tuple[str, ...]
    attributes: tuple[str, ...]
    same_as: str = ""


def send(message: Message, data: bytes = b"") -> None:
    """Write a message."""
    sys.stdout.buffer.write(json.dumps({**message, "size": len(data)}).encode() + b"\n" + data)


def receive() -> tuple[Message, bytes]:
    """Read a message. Exit if the harness is gone."""
    if (line := sys.stdin.buffer.readline()).endswith(b"\n"):
        message = json.loads(line)
        if len(data := sys.stdin.buffer.read(message["size"])) == message["size"]:
            return message, data
    sys.exit()


def read_text(path: str) -> str:
    """Return the text of a file in /proc."""
    with open(path, errors="replace") as file:
        return file.read()


def _read_mount(descriptor: int) -> list[str]:
    return re.findall(r"mnt_id:\s*(\d+)", read_text(f"/proc/self/fdinfo/{descriptor}"))


def _list_attributes(descriptor: int) -> list[str]:
    try:
        return sorted(name for name in os.listxattr(descriptor) if name != "security.selinux")  # the policy sets that one
    except OSError as error:
        if error.errno != errno.ENOTSUP:
            raise
        return []


def _sign(status: os.stat_result) -> tuple[int, ...]:
    return status.st_dev, status.st_ino, status.st_nlink, status.st_size, status.st_mtime_ns, status.st_ctime_ns


@contextlib.contextmanager
def _open(name: str, flags: int, parent: int | None = None) -> Iterator[int]:
    descriptor = os.open(name, flags, 0o600, dir_fd=parent)
    try:
        yield descriptor
    finally:
        os.close(descriptor)


class Folders:
    """The roots, each a base folder, the id of the container whose file system that is or "", and a path below the base."""

    def __init__(self) -> None:
        self.roots: list[list[str]] = []
        self.bases: dict[str, int] = {}

    @contextlib.contextmanager
    def open_bases(self, roots: list[list[str]]) -> Iterator[None]:
        """Open the bases for one request, so that no file system stays busy."""
        with contextlib.ExitStack() as stack:
            self.roots = roots
            self.bases = {}
            for number, (base, container, _) in enumerate(roots):
                if not base:  # it cannot be reached, and its keys are ignored
                    continue
                try:
                    self.bases[str(number)] = stack.enter_context(_open(base, os.O_RDONLY | os.O_DIRECTORY))
                    if container and container not in read_text(f"{os.path.dirname(base)}/cgroup"):  # its pid was reused
                        raise ProcessLookupError
                except OSError:
                    if container:
                        raise ConnectionError("its container is not running") from None
                    raise
            yield

    @contextlib.contextmanager
    def open_parent(self, key: str) -> Iterator[tuple[int, str]]:
        """Yield the folder that holds a key, and the key's name in it."""
        number, *names = key.split("/")
        if {"", ".", ".."} & set(names):
            raise OSError(errno.EINVAL, "not a plain path")
        with contextlib.ExitStack() as stack:
            parent = self.bases[number]
            for name in names[:-1]:
                parent = stack.enter_context(_open(name, READING | os.O_DIRECTORY, parent))
            self.check_mount(key, parent)
            yield parent, names[-1] if names else "."

    def check_mount(self, key: str, descriptor: int) -> None:
        """Raise OSError if something else is mounted there."""
        if _read_mount(descriptor) != _read_mount(self.bases[key.partition("/")[0]]):
            raise OSError(errno.EXDEV, "another file system is mounted there")


class Scanner:
    """Knows the entries of all keys, and reports how they change."""

    def __init__(self, folders: Folders) -> None:
        self.folders = folders
        self.libc = ctypes.CDLL(None)
        self.entries: dict[str, Entry] = {}
        self.signatures: dict[str, tuple[int, ...]] = {}
        self._children: dict[str, set[str]] = {}
        self._recent: set[str] = set()
        self._inotify = self.libc.inotify_init1(os.O_NONBLOCK)
        self._watches: dict[int, str] = {}
        self._watch_of: dict[str, int] = {}
        self._sent: set[str] = set()
        self._roots: list[list[str]] = []
        self._is_blind = False

    def look(self, request: Message) -> None:
        """Send the entries that have changed, or all with `all`. `contents` is "", "digests" or "send".

        Keys that match `ignored` count as absent. Files that match `unread` get their status for a content.
        """
        self._request = request
        self._before: dict[str, Entry | None] = {}
        self._has_links = False
        self._ignored, self._unread = (re.compile(request[name] or "(?!)", re.DOTALL) for name in ("ignored", "unread"))
        self._named, has_overflowed = self._read_events()
        tops = [f"{number}/{top}".rstrip("/") for number, (_, _, top) in enumerate(self.folders.roots)]
        self._is_deep = bool(request["all"] or has_overflowed or self._is_blind or self._roots != self.folders.roots)
        self._roots = self.folders.roots
        parents = {key.rpartition("/")[0] for key in self._named} & self.entries.keys()
        for key in tops if self._is_deep else sorted({*tops, *parents, *self._named}):
            if key in tops or key.rpartition("/")[0] in self._children:
                self._examine_key(key)
        if self._has_links:  # a write through one name changes the others without an event
            self._is_deep = True
            for key in tops:
                self._examine_key(key)
            self._group_links()
        for key in self._list_reported():
            send({"key": key, "entry": self.entries.get(key)})

    def _list_reported(self) -> list[str]:
        """Return the keys whose entries the present look sends."""
        if self._request["all"]:
            return list({*self.entries, *self._before})
        return [key for key, before in self._before.items() if self.entries.get(key) != before]

    def _read_events(self) -> tuple[set[str], bool]:
        keys = set()
        has_overflowed = False
        with contextlib.suppress(BlockingIOError):
            while self._inotify >= 0 and (data := os.read(self._inotify, 1 << 20)):
                start = 0
                while start < len(data):
                    watch, mask, _, length = struct.unpack_from("iIII", data, start)
                    name = os.fsdecode(data[start + 16 : start + 16 + length].rstrip(b"\0"))
                    start += 16 + length
                    has_overflowed |= bool(mask & OVERFLOW)
                    if watch in self._watches:
                        keys.add(f"{self._watches[watch]}/{name}".rstrip("/"))
                if len(data) < 1 << 19:  # the queue was empty; a busy writer must not keep us here
                    break
        return keys, has_overflowed

    def _examine_key(self, key: str) -> None:
        if key.partition("/")[0] not in self.folders.bases:
            self._forget(key)
            return
        with self._forget_if_gone(key), self.folders.open_parent(key) as (parent, name):
            self._examine(key, parent, name)

    @contextlib.contextmanager
    def _forget_if_gone(self, key: str) -> Iterator[None]:
        try:
            yield
        except OSError as error:
            if error.errno not in GONE:
                raise OSError(error.errno, error.strerror, error.filename if "/" in str(error.filename) else key) from error
            self._forget(key)

    def _examine(self, key: str, parent: int, name: str) -> None:
        status = os.stat(name, dir_fd=parent, follow_symlinks=False)
        if self._ignored.fullmatch(key) or stat.S_IFMT(status.st_mode) not in (stat.S_IFDIR, stat.S_IFREG, stat.S_IFLNK):
            return self._forget(key)
        if not stat.S_ISDIR(status.st_mode) and key in self._children:
            self._forget(key)
        if stat.S_ISLNK(status.st_mode):
            return self._put(key, LINK, status, (os.readlink(name, dir_fd=parent),), None)
        if stat.S_ISREG(status.st_mode) and self.signatures.get(key) == _sign(status):
            is_doubtful = self._request["all"] or key in self._named or key in self._recent
            if not is_doubtful or self._unread.fullmatch(key):
                return None
        with _open(name, READING, parent) as descriptor:
            self.folders.check_mount(key, descriptor)
            status = os.fstat(descriptor)
            if stat.S_ISDIR(status.st_mode):
                self._put(key, FOLDER, status, (), descriptor)
                self._examine_children(key, descriptor)
            elif stat.S_ISREG(status.st_mode):
                is_read = self._request["contents"] and not self._unread.fullmatch(key)
                content = tuple(self._read_chunks(descriptor, status.st_size)) if is_read else (f"unread {_sign(status)}",)
                self._put(key, FILE, status, content, descriptor)
        return None

    def _examine_children(self, key: str, descriptor: int) -> None:
        watch = -1
        has_watch = self._watch_of.get(key, -1) >= 0  # a folder beyond the limit is noted with -1
        if self._inotify >= 0 and (has_watch or len(self._watches) < MAX_WATCHES):
            watch = self.libc.inotify_add_watch(self._inotify, f"/proc/self/fd/{descriptor}".encode(), EVENTS)
        self._is_blind |= watch < 0
        is_known = self._watches.get(watch) == key and self._watch_of.get(key) == watch  # otherwise it is new, or was moved here
        if not is_known:
            self._drop_watch(key)
            self._watches[watch] = key
            self._watch_of[key] = watch
        if self._is_deep or not is_known:
            for name in {*os.listdir(descriptor), *self._children.setdefault(key, set())}:
                with self._forget_if_gone(f"{key}/{name}"):
                    self._examine(f"{key}/{name}", descriptor, name)

    def _read_chunks(self, descriptor: int, size: int) -> Iterator[str]:
        for start in range(0, size, CHUNK_BYTES):
            chunk = os.pread(descriptor, min(CHUNK_BYTES, size - start), start)
            digest = hashlib.sha256(chunk).digest()[:DIGEST_BYTES].hex()
            if self._request["contents"] == "send" and digest not in self._sent:
                self._sent.add(digest)
                send({"chunk": digest}, chunk)
            yield digest

    def _put(self, key: str, kind: str, status: os.stat_result, content: tuple[str, ...], descriptor: int | None) -> None:
        values = {name: os.getxattr(descriptor, name) for name in _list_attributes(descriptor)} if descriptor is not None else {}
        attributes = tuple(f"{base64.b64encode(value).decode()} {name}" for name, value in values.items())
        owner = (status.st_uid, status.st_gid)
        size = status.st_size if kind == FILE else 0
        self._forget_file(key)
        self.entries[key] = Entry(kind, stat.S_IMODE(status.st_mode), *owner, status.st_mtime_ns, size, content, attributes)
        self.signatures[key] = _sign(status)
        self._has_links |= kind == FILE and status.st_nlink > 1
        self._children.get(key.rpartition("/")[0], set()).add(key.rpartition("/")[2])
        if time.time_ns() - status.st_ctime_ns < RECENT_NS:
            self._recent.add(key)

    def _forget_file(self, key: str) -> None:
        self._before.setdefault(key, old := self.entries.pop(key, None))
        signature = self.signatures.pop(key, ())
        self._has_links |= old is not None and old.kind == FILE and signature[2] > 1
        self._recent.discard(key)

    def _forget(self, key: str) -> None:
        for name in self._children.pop(key, ()):
            self._forget(f"{key}/{name}")
        self._forget_file(key)
        self._drop_watch(key)
        self._children.get(key.rpartition("/")[0], set()).discard(key.rpartition("/")[2])

    def _drop_watch(self, key: str) -> None:
        if self._watches.get(watch := self._watch_of.pop(key, -1)) == key:
            del self._watches[watch]
            self.libc.inotify_rm_watch(self._inotify, watch)

    def _group_links(self) -> None:
        first: dict[tuple[Any, ...], str] = {}
        for key in sorted(key for key, entry in self.entries.items() if entry.kind == FILE and self.signatures[key][2] > 1):
            leader = first.setdefault((key.partition("/")[0], *self.signatures[key][:2]), key)
            self._before.setdefault(key, self.entries[key])
            self.entries[key] = self.entries[key]._replace(same_as=leader if leader != key else "")


def list_holders(scanner: Scanner, containers: list[str], is_everyone: bool) -> Iterator[Message]:
    """Yield each key that a process has locked or has open for writing, with the id of its container or ""."""
    keys = {signature[:2]: key for key, signature in scanner.signatures.items()}
    names = {key.rpartition("/")[2] for key in keys.values()}
    for pid, container in _list_processes(containers, is_everyone):
        for number, target in _list_open_files(pid):
            if not container and target.rpartition("/")[2] not in names:
                continue  # the status of a stranger's file may be on a server that hangs
            link = f"/proc/{pid}/fd/{number}"
            with contextlib.suppress(OSError):  # it was closed
                if key := keys.get(_sign(os.stat(link))[:2]):
                    is_locked = "lock:" in read_text(f"/proc/{pid}/fdinfo/{number}")
                    if is_locked or os.lstat(link).st_mode & stat.S_IWUSR:
                        yield {"key": key, "container": container, "is_locked": is_locked, "is_sqlite": _is_sqlite(scanner, key)}


def _list_processes(containers: list[str], is_everyone: bool) -> Iterator[tuple[str, str]]:
    """Yield the id and the container of each process in these containers. With `is_everyone`, also yield all others, with ""."""
    for pid in filter(str.isdigit, os.listdir("/proc")):
        try:
            groups = read_text(f"/proc/{pid}/cgroup")
        except OSError:  # it has exited
            continue
        container = next((each for each in containers if each in groups), "")
        if (container or is_everyone) and int(pid) != os.getpid():
            yield pid, container


def _list_open_files(pid: str) -> Iterator[tuple[str, str]]:
    """Yield the number and the path of each descriptor of a process, except those without a path, such as sockets."""
    try:
        numbers = os.listdir(f"/proc/{pid}/fd")
    except OSError:  # it has exited
        return
    for number in numbers:
        try:
            target = os.readlink(f"/proc/{pid}/fd/{number}")
        except OSError:  # it was closed
            continue
        if target.startswith("/"):
            yield number, target


def _is_sqlite(scanner: Scanner, key: str) -> bool:
    database = re.sub("-(wal|shm|journal)$", "", key)
    with contextlib.suppress(OSError), scanner.folders.open_parent(database) as (parent, name), _open(name, READING, parent) as descriptor:
        return stat.S_ISREG(os.fstat(descriptor).st_mode) and os.read(descriptor, len(SQLITE_HEADER)) == SQLITE_HEADER
    return False


def remove(parent: int, name: str) -> None:
    """Remove a path, unless it is a folder that still holds something."""
    try:
        (os.rmdir if stat.S_ISDIR(os.stat(name, dir_fd=parent, follow_symlinks=False).st_mode) else os.unlink)(name, dir_fd=parent)
    except OSError as error:
        if error.errno not in (errno.ENOENT, errno.ENOTEMPTY):
            raise


def set_status(descriptor: int, entry: Entry) -> None:
    """Set the owner, and then what a change of owner would clear."""
    os.chown(descriptor, entry.owner, entry.group)
    wanted = {name: base64.b64decode(value) for value, _, name in (each.partition(" ") for each in entry.attributes)}
    for name in set(_list_attributes(descriptor)) - wanted.keys():
        os.removexattr(descriptor, name)
    for name, value in wanted.items():
        os.setxattr(descriptor, name, value)
    os.chmod(descriptor, entry.mode)
    os.utime(descriptor, ns=(os.fstat(descriptor).st_atime_ns, entry.modified))


def replace(folders: Folders, parent: int, name: str, entry: Entry, chunks: Iterator[bytes]) -> None:
    """Put a new file or link in a path's place. The old one is not written, since it may have other names."""
    remove(parent, DRAFT)
    try:
        if entry.kind == LINK:
            os.symlink(entry.content[0], DRAFT, dir_fd=parent)
            os.chown(DRAFT, entry.owner, entry.group, dir_fd=parent, follow_symlinks=False)
            os.utime(DRAFT, ns=(entry.modified, entry.modified), dir_fd=parent, follow_symlinks=False)
        elif entry.same_as:
            with folders.open_parent(entry.same_as) as (other_parent, other):
                os.link(other, DRAFT, src_dir_fd=other_parent, dst_dir_fd=parent, follow_symlinks=False)
        else:
            with _open(DRAFT, os.O_WRONLY | os.O_CREAT | os.O_EXCL, parent) as descriptor, open(descriptor, "wb", closefd=False) as file:
                for chunk in chunks:
                    if chunk.count(0) == len(chunk):  # a hole stays one
                        file.seek(len(chunk), os.SEEK_CUR)
                    else:
                        file.write(chunk)
                file.truncate()
                set_status(descriptor, entry)
        os.rename(DRAFT, name, src_dir_fd=parent, dst_dir_fd=parent)
    finally:
        remove(parent, DRAFT)


def write(folders: Folders, step: Message, chunks: Iterator[bytes]) -> None:
    """Carry out one step of a restore."""
    with folders.open_parent(step["key"]) as (parent, name):
        if step["do"] == "remove":
            remove(parent, name)
        elif step["do"] == "make":
            with contextlib.suppress(FileExistsError):
                os.mkdir(name, 0o700, dir_fd=parent)
        elif step["do"] == "status":
            with _open(name, READING | os.O_DIRECTORY, parent) as descriptor:
                folders.check_mount(step["key"], descriptor)
                set_status(descriptor, Entry(*step["entry"]))
        else:
            replace(folders, parent, name, Entry(*step["entry"]), chunks)


def write_all(folders: Folders, steps: int) -> None:
    """Carry out the steps that follow. One that fails does not hold up the others; the first error is raised in the end."""
    errors = []
    for _ in range(steps):
        step = receive()[0]
        chunks = (receive()[1] for _ in range(step["chunks"]))
        try:
            write(folders, step, chunks)
        except OSError as error:
            if step["do"] != "remove" or error.errno not in GONE:
                errors.append(OSError(error.errno, error.strerror, step["key"]))
        for _ in chunks:
            pass
    if errors:
        raise errors[0]


def serve() -> None:
    """Answer requests until the input ends, or one fails."""
    scanner = Scanner(folders := Folders())
    while True:
        request = receive()[0]
        try:
            with folders.open_bases(request["roots"]):
                if request["do"] == "look":
                    scanner.look(request)
                elif request["do"] == "holders":
                    for holder in list_holders(scanner, request["containers"], request["all"]):
                        send(holder)
                else:
                    send({"end": True})  # the bases are open, so the steps may come
                    sys.stdout.flush()
                    write_all(folders, request["steps"])
                    if request["is_lasting"]:
                        for base in folders.bases.values():
                            scanner.libc.syncfs(base)
            send({"end": True})
        except ConnectionError as error:
            send({"end": True, "down": str(error)})
        except (OSError, RecursionError) as error:
            send({"end": True, "error": getattr(error, "strerror", "folders are nested too deeply"), "key": getattr(error, "filename", "")})
        sys.stdout.flush()


if __name__ == "__main__":
    serve()
