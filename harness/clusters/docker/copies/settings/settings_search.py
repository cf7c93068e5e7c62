"""Finds the files with settings in data folders. It runs alone in a helper container, so it needs only the standard library."""

from __future__ import annotations

import glob
import itertools
import json
import os
import sys
from collections import deque
from collections.abc import Iterable, Sequence
from fnmatch import fnmatchcase
from typing import NamedTuple

MAX_DEPTH, MAX_FOLDERS, MAX_SUBFOLDERS, MAX_ENTRIES = 4, 1000, 100, 50_000  # so that a volume with uploads takes no longer than another
MAX_FILE_BYTES = 1 << 20


class Found(NamedTuple):
    """A data folder: its path within the mount, its files with settings, when the last of them was changed, or why they are unknown."""

    folder: str
    files: dict[str, str]
    changed_at: float = 0.0
    problem: str = ""


def search_mount(root: str, markers: Sequence[str], patterns: Sequence[str]) -> list[Found]:
    """Return the folders at or below `root` that have a marker, each with the files that match a marker or a pattern."""
    found, pending = [], deque([(".", 0)])
    for _ in range(MAX_FOLDERS):
        if not pending:
            break
        folder, depth = pending.popleft()
        try:
            with os.scandir(os.path.join(root, folder)) as listing:
                entries = list(itertools.islice(listing, MAX_ENTRIES))
            if any(fnmatchcase(entry.name, marker) for entry in entries for marker in markers):
                found.append(_read_folder(root, folder, [*markers, *patterns]))
            elif depth < MAX_DEPTH:
                names = sorted(entry.name for entry in entries if entry.is_dir(follow_symlinks=False))
                pending += [(os.path.normpath(os.path.join(folder, name)), depth + 1) for name in names[:MAX_SUBFOLDERS]]
        except (FileNotFoundError, NotADirectoryError):  # a running server has removed it, or a single file is mounted
            continue
        except OSError as error:
            found.append(Found(folder, {}, problem=str(error.strerror)))
    return found


def _read_folder(root: str, folder: str, patterns: Iterable[str]) -> Found:
    base, files, changed_at = os.path.realpath(os.path.join(root, folder)), {}, 0.0
    for name in sorted({name for pattern in patterns for name in glob.glob(pattern, root_dir=base)}):
        path = os.path.realpath(os.path.join(base, name))
        if not path.startswith(f"{base}/") or not os.path.isfile(path):  # a link to a file of the image, which the copy has too
            continue
        if os.path.getsize(path) > MAX_FILE_BYTES:
            return Found(folder, {}, problem=f"{name} has over {MAX_FILE_BYTES >> 20} MiB")
        with open(path, encoding="utf-8", errors="surrogateescape") as file:
            files[name] = file.read()
        changed_at = max(changed_at, os.path.getmtime(path))
    return Found(folder, files, changed_at)


if __name__ == "__main__":
    request = json.loads(sys.argv[1])
    print(json.dumps([search_mount(root, request["markers"], request["patterns"]) for root in request["roots"]]))
