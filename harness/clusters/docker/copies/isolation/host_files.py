"""Examines and copies the sources of bind mounts. It also runs alone in a helper container, so it needs only the standard library."""

from __future__ import annotations

import json
import os
import re
import stat
import subprocess
import sys
from collections.abc import Iterator, Mapping
from typing import NamedTuple

MAX_BYTES = 256 << 20  # of one writable bind mount
MAX_COPIED_FILES, MAX_SEARCHED_FILES = 20_000, 200_000
MISSING, FILE, FOLDER = "missing", "file", "folder"
STAGE_NOT_FOUND = "the Engine cannot mount a part of a volume by its path, as under WSL 2, and so not the private copy of"
SPECIAL_FILES = {stat.S_IFSOCK: "socket", stat.S_IFIFO: "pipe", stat.S_IFBLK: "device", stat.S_IFCHR: "device"}


class PathFacts(NamedTuple):
    """What a path is, why a copy cannot have it (if so), whether it is a folder with a socket, and whether it is too large to copy.

    `place` is what `locate` returns for it, or "" if that is not known.
    """

    kind: str
    problem: str = ""
    has_socket: bool = False
    is_large: bool = False
    place: str = ""


def survey_paths(paths: Mapping[str, bool]) -> dict[str, PathFacts]:
    """Examine paths of this machine. Each maps to True if it is to be copied, and to False if it is to be shared read-only."""
    facts = {}
    for path, is_copied in paths.items():
        try:
            facts[path] = _survey_path(path, is_copied)._replace(place=locate(path))
        except OSError as error:
            facts[path] = PathFacts(FOLDER, f"cannot be read ({error.strerror})")
    return facts


def locate(path: str) -> str:
    """Return a path's device and its path in that file system. They are the same by whichever link or mount it is reached."""
    place = real = os.path.realpath(path)
    try:
        with open("/proc/self/mountinfo", "rb") as table:
            mounts = [[_unescape(field) for field in line.split(b" ")[2:5]] for line in table]
    except OSError:  # not Linux
        return place
    for device, root, point in sorted(mounts, key=lambda mount: len(mount[2])):  # the innermost and latest mount counts
        if os.path.commonpath([real, point]) == point:
            place = os.path.normpath(os.path.join(device + root, os.path.relpath(real, point)))
    return place


def _unescape(field: bytes) -> str:
    return os.fsdecode(re.sub(rb"\\([0-7]{3})", lambda match: bytes([int(match[1], 8)]), field))


def _survey_path(path: str, is_copied: bool) -> PathFacts:
    try:
        status = os.stat(path)
    except FileNotFoundError:
        return PathFacts(MISSING)
    if special := SPECIAL_FILES.get(stat.S_IFMT(status.st_mode)):
        return PathFacts(FILE, f"is a {special}, which leads out of the copy")
    kind = FOLDER if stat.S_ISDIR(status.st_mode) else FILE
    return _measure(path, kind) if is_copied else PathFacts(kind, _find_way_out(path))


def _measure(path: str, kind: str) -> PathFacts:
    size, has_socket = 0, False
    for count, (_, status) in enumerate(_walk(path)):
        size += status.st_size
        has_socket = has_socket or stat.S_ISSOCK(status.st_mode)
        if size > MAX_BYTES or count > MAX_COPIED_FILES:
            return PathFacts(kind, is_large=True)
    return PathFacts(kind, "", has_socket)


def _find_way_out(path: str) -> str:
    """Describe what a container could write to below a path that is mounted read-only, or return ""."""
    device = os.stat(path).st_dev
    for count, (name, status) in enumerate(_walk(path)):
        if special := SPECIAL_FILES.get(stat.S_IFMT(status.st_mode)):
            return f"contains the {special} {os.path.relpath(name, path)}, which leads out of the copy even if it is read-only"
        is_mount_point = stat.S_ISDIR(status.st_mode) and status.st_dev != device
        if is_mount_point and not os.statvfs(name).f_flag & os.ST_RDONLY:  # Engines before 25 make only the top mount read-only
            return f"contains the mount point {os.path.relpath(name, path)}, which stays writable"
        if count > MAX_SEARCHED_FILES:
            return f"has too many files to search for sockets (over {MAX_SEARCHED_FILES:,})"
    return ""


def _walk(path: str) -> Iterator[tuple[str, os.stat_result]]:
    """Yield the path and everything below it, without following links below it."""
    pending = [os.path.join(path, ".") if os.path.isdir(path) else os.path.realpath(path)]
    while pending:
        name = pending.pop()
        try:
            status = os.lstat(name)
            yield name, status
            if stat.S_ISDIR(status.st_mode):
                pending += [os.path.join(name, child) for child in os.listdir(name)]
        except FileNotFoundError:  # a running server has removed it
            continue


def copy_path(source: str, destination: str) -> None:
    """Copy a file, or the content of a folder, with owners, modes, times and links. Exit with the reason if that fails."""
    os.makedirs(os.path.dirname(destination), exist_ok=True)
    command = ["cp", "--archive", "--no-target-directory", source, destination]
    result = subprocess.run(command, capture_output=True, text=True, errors="replace", env={**os.environ, "LC_ALL": "C"})
    complaints = result.stderr.splitlines() or ["cp was killed"]
    # A running server may remove a file between the listing and the copy.
    failures = [line for line in complaints if not line.endswith("No such file or directory")]
    if result.returncode and failures:
        sys.exit(failures[0])


def copy_empty(source: str, destination: str) -> None:
    """Create an empty file or folder with the owner and mode of another."""
    status = os.stat(source)
    os.makedirs(os.path.dirname(destination), exist_ok=True)
    if stat.S_ISDIR(status.st_mode):
        os.makedirs(destination, exist_ok=True)
    else:
        open(destination, "xb").close()
    os.chown(destination, status.st_uid, status.st_gid)
    os.chmod(destination, stat.S_IMODE(status.st_mode))


def _main(action: str, argument: str) -> None:
    request = json.loads(argument)
    if action == "survey":
        print(json.dumps(survey_paths(request)))
        return
    if request["needed"] and not os.path.samefile(request["stage"], request["stage_by_path"]):
        sys.exit(f"{STAGE_NOT_FOUND} {', '.join(path.removeprefix(request['stage']) for path in sorted(set(request['needed'])))}")
    for source, destination in request["empty"]:
        copy_empty(source, destination)
    for source, destination in request["copies"]:
        copy_path(source, destination)
    for path in request["needed"]:
        if not os.path.realpath(path).startswith(request["stage"] + "/"):  # the Engine would follow the link on its host
            sys.exit(f"{path.removeprefix(request['stage'])} is a link that leads out of the copied folder")
        if not os.path.exists(path):
            os.makedirs(path)


if __name__ == "__main__":
    _main(*sys.argv[1:])
