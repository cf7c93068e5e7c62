"""Finds a container's log files through /proc, and reads their new lines.

A helper container runs this file, so it uses only the standard library. Nothing runs in the node, and no file stays open between two
requests, since that would keep a disk mounted through a power cut.
"""

from __future__ import annotations

import contextlib
import glob
import json
import os
import re
import stat
import sys
from collections.abc import Collection, Iterator
from itertools import islice
from typing import IO, Any, NamedTuple

LOG_FOLDERS = ("/var/log", "/log", "/logs")
HEAD_BYTES, MAX_READ_BYTES, MAX_SEARCHED = 1024, 1 << 20, 5000
BYTES_AS_TEXT = "latin-1"  # for JSON
_LOG_PATH = re.compile(r".*\.(log|err|out)|.*/(pg_)?logs?/(.*/)?[^/.]+(\.(txt|json|csv))?|.*/log_?file")
# Data, records of each request, and what the image's build has left.
_OTHER_PATH = re.compile(
    r".*/(\d+|([^/]*[._-])?(wal|journal|aof|commit|bin|gc|access|audit|slow|general|dpkg|alternatives)([._-][^/]*)?)\.\w+"
    r"|/var/log/(apt/.*|[bw]tmp|faillog|lastlog|tallylog|(bootstrap|fontconfig|apk|yum|dnf.*|hawkey)\.log)"
)
_TIME_OF_DAY = re.compile(rb"\d\d:\d\d:\d\d")
_BINARY = re.compile(rb"[\x00-\x06\x0e-\x1a]")


class Position(NamedTuple):
    """How far a file has been read. Its first bytes identify it, since a restart may change its inode."""

    head: str = ""
    offset: int = 0
    inode: int = 0


def is_log_path(path: str) -> bool:
    """Return whether a file's name suggests a server's messages."""
    return _LOG_PATH.fullmatch(path) is not None and _OTHER_PATH.fullmatch(path) is None


def has_messages(path: str, head: bytes, named: Collection[str]) -> bool:
    """Return whether a file that begins like this is a log for people. Many stores call their data a log too."""
    if _BINARY.search(head):
        return False
    return path in named or path.startswith("/var/log/") or _TIME_OF_DAY.search(head) is not None


def read_new_lines(file: IO[bytes], position: Position, is_final: bool = False) -> tuple[bytes, Position]:
    """Return the lines after a position, and the next position. An unfinished line is left for later, unless the read `is_final`."""
    size = file.seek(0, os.SEEK_END)
    file.seek(0)
    head = file.read(HEAD_BYTES).decode(BYTES_AS_TEXT)
    is_same_file = head.startswith(position.head) or position.head.startswith(head)  # a power cut may have shortened it
    offset = min(position.offset, size) if is_same_file else 0
    notice = b""
    file.seek(offset)
    if size - offset > MAX_READ_BYTES:
        file.seek(size - MAX_READ_BYTES)
        file.readline(MAX_READ_BYTES)
        notice = f"[splitbrain] {file.tell() - offset} bytes of a log file are left out here\n".encode()
        offset = file.tell()
    data = file.read(MAX_READ_BYTES)
    if not is_final:
        data = data[: data.rfind(b"\n") + 1]
    return notice + data.replace(b"\0", b""), Position(head, offset + len(data), position.inode)


def find_log_files(root: str, named: Collection[str]) -> set[str]:
    """Return the paths that may be log files in the container with this root. `named` are those that its settings name."""
    folders = {_read_link(link) for link in glob.glob(f"{root}/proc/[0-9]*/cwd")} - {""}
    paths = {_read_link(link) for link in islice(glob.iglob(f"{root}/proc/[0-9]*/fd/*"), MAX_SEARCHED)}
    # Some servers open their log anew for each line.
    for folder in folders:
        with contextlib.suppress(OSError), os.scandir(root + folder) as entries:
            paths.update(os.path.join(folder, entry.name) for entry in islice(entries, MAX_SEARCHED))
    for folder in {*LOG_FOLDERS, *named, *(os.path.join(folder, name) for folder in folders for name in ("log", "logs"))}:
        paths.update(islice(_walk(root, folder), MAX_SEARCHED))
    return {*filter(is_log_path, paths), *named}


def _read_link(link: str) -> str:
    try:
        return os.readlink(link)
    except OSError:
        return ""


def _walk(root: str, folder: str) -> Iterator[str]:
    for parent, _, names in os.walk(root + folder):
        for name in names:
            yield os.path.join(parent.removeprefix(root), name)


@contextlib.contextmanager
def _open_inside(root: str, path: str) -> Iterator[IO[bytes]]:
    """Open a regular file, or raise OSError. No link is followed: it would lead out of the container, or to its output."""
    *folders, name = os.path.normpath(path).lstrip("/").split("/")
    with contextlib.ExitStack() as opened:
        parent = os.open(root, os.O_DIRECTORY)
        opened.callback(os.close, parent)
        for folder in folders:
            parent = os.open(folder, os.O_DIRECTORY | os.O_NOFOLLOW, dir_fd=parent)
            opened.callback(os.close, parent)
        if not stat.S_ISREG(os.lstat(name, dir_fd=parent).st_mode):
            raise FileNotFoundError(path)
        with open(os.open(name, os.O_NOFOLLOW | os.O_NONBLOCK, dir_fd=parent), "rb") as file:
            yield file


class Request(NamedTuple):
    """What to read in one container.

    positions  path -> `Position`, for the files that are followed
    search     look for more files
    since      when the run began, on the Engine's clock; None to skip all that the files have now
    """

    named: list[str]
    positions: dict[str, Any]
    search: bool
    since: float | None


def read_logs(root: str, request: Request) -> dict[str, tuple[str, Position]]:
    """Return path -> the new lines and the next position, for the files whose position has changed."""
    known = {path: Position(*position) for path, position in request.positions.items()}
    paths = {*known, *find_log_files(root, request.named)} if request.search else set(known)
    news = {}
    for path in sorted(paths):
        with contextlib.suppress(OSError), _open_inside(root, path) as file:
            start = known.get(path) or _choose_start(path, file, request, known.values())
            if start is None:
                continue
            data, position = read_new_lines(file, start)
            position = position._replace(inode=os.fstat(file.fileno()).st_ino)
            if position != known.get(path):
                news[path] = data.decode(BYTES_AS_TEXT), position
    # A file has been replaced. Look for its new name now, while its old position is known.
    if not request.search and any(position.inode != known[path].inode for path, (_, position) in news.items()):
        return read_logs(root, request._replace(search=True))
    return news


def _choose_start(path: str, file: IO[bytes], request: Request, known: Collection[Position]) -> Position | None:
    """Return where this run's lines begin in a file that is not followed yet, or None if it is not to be followed."""
    status, head = os.fstat(file.fileno()), file.read(HEAD_BYTES)
    if not has_messages(path, head, request.named):
        return None
    if request.since is None or status.st_mtime < request.since:
        return Position(head.decode(BYTES_AS_TEXT), status.st_size)
    return next((position for position in known if position.inode == status.st_ino), Position())


def _belongs_to(pid: int, container: str) -> bool:
    """Return whether the process is still the container's. Its number may have been given to another."""
    for name in ("cgroup", "mountinfo"):
        with contextlib.suppress(OSError), open(f"/proc/{pid}/{name}", errors="replace") as file:
            if re.search(container if name == "cgroup" else rf"{container}\S* /etc/", file.read()):
                return True
    return False


def main() -> None:
    """Answer each line of the input with one line, until the run closes it. The answer is null for a container that has ended."""
    for line in sys.stdin:
        pid, container, request = json.loads(line)
        news = read_logs(f"/proc/{pid}/root", Request(*request)) if _belongs_to(pid, container) else None
        print(json.dumps(news), flush=True)


if __name__ == "__main__":
    main()
