"""Finds the file operations that a node seldom makes. It knows nothing about the program.

A *place* is a call and its paths without their numbers, written as the condition of a schedule: `after create ./log.*`. A call is *rare* if
its node has not been at that place since it started, or for a while. So the first sync after an election is rare too.

Writes are not watched, because a filter cannot tell them from the far more frequent sends. A crash after each change of a folder, and
before each sync, still surrounds them.
"""

from __future__ import annotations

import functools
import math
import posixpath
import re
from typing import NamedTuple

QUIET_S = 1.5  # a call is rare after this long without it
START_S = 1.0  # a node is starting for this long after its first call on a file
MAX_PLACES, MAX_NAMES = 2000, 16  # in all; and for one call in one folder, beyond which the names count as random
MOMENTS = {
    **dict.fromkeys(("create", "open", "mkdir", "rename", "link", "unlink", "truncate", "fallocate"), "after"),
    **dict.fromkeys(("fsync", "fdatasync", "msync"), "before"),
}
SYSTEM_FOLDERS = ("dev/", "proc/", "run/", "sys/", "tmp/", "var/log/", "var/run/")
# PostgreSQL and MySQL refuse on purpose to start beside an empty one, since another server might be starting. No data depends on them.
LOCK_FILE_ENDINGS = (".pid", ".lock")
_MKSTEMP_PART = re.compile(r"(?<=tmp)\w{6,}")
_LONG_NAME = re.compile(r"[\w-]{20,}|[A-Za-z\d]{6,}")  # the first may be a UUID in URL-safe Base64
_CAMEL_CASE = re.compile(r"[A-Z]?[a-z]{2,}(?:[A-Z][a-z]{2,})*[A-Z]*\d*")
_VARYING_PARTS = (
    re.compile(r"(?<![a-z])(?:[0-9a-f]*\d[0-9a-f]*|[a-f]|[a-f]{4,})(?![a-z])", re.IGNORECASE),  # a hexadecimal number
    re.compile(r"[^A-Za-z_./-]+"),  # other digits, and what a condition would have to quote
    re.compile(r"\*(?:[-_]?\*)+"),
)


class Visit(NamedTuple):
    """A rare call. `quiet_s` is the time since its node was last at that place, also before a restart."""

    place: str
    moment: str
    is_starting: bool
    quiet_s: float


class Places:
    """Follows the calls of all nodes from the time `began`. `starts` has the number of each node's current start.

    `seen` has the places of the rare calls so far.
    """

    def __init__(self, began: float, starts: dict[str, int]) -> None:
        self.seen: set[str] = set()
        self._began = began
        self._first_calls = dict.fromkeys(starts.items(), -math.inf)  # (node, start) -> time
        self._last_visits: dict[tuple[str, str], tuple[int, float]] = {}  # (node, place) -> (start, time)
        self._names: dict[tuple[str, str], set[str]] = {}  # by (call, folder)

    def observe(self, node: str, start: int, call: tuple[str, str, str], now: float) -> Visit | None:
        """Note a call, and describe it if it is rare."""
        if call[0] not in MOMENTS or call[1].endswith(LOCK_FILE_ENDINGS) or len(self.seen) >= MAX_PLACES:
            return None
        place = self._name_place(*call)
        first_call = self._first_calls.setdefault((node, start), now)
        last_start, last_time = self._last_visits.get((node, place), (0, self._began))
        self._last_visits[node, place] = start, now
        if last_start == start and now - last_time < QUIET_S:
            return None
        self.seen.add(place)
        return Visit(place, MOMENTS[call[0]], now - first_call < START_S, now - last_time)

    def _name_place(self, call: str, path: str, to: str) -> str:
        globs = [self._limit_names(call, make_glob(each)) for each in (path, to) if each]
        return f"{MOMENTS[call]} {call} {' to '.join(globs)}"

    def _limit_names(self, call: str, glob: str) -> str:
        folder = posixpath.dirname(glob.rstrip("/")) or "."
        names = self._names.setdefault((call, folder), set())
        if glob not in names and len(names) >= MAX_NAMES:
            return f"{folder}/*"
        names.add(glob)
        return glob


def _is_random_id(name: str) -> bool:
    """Return whether a name mixes letter cases as no camel-case word does. A word that is mistaken for an id only widens its place."""
    has_both_cases = name not in (name.lower(), name.upper())
    return has_both_cases and not _CAMEL_CASE.fullmatch(name)


@functools.lru_cache(maxsize=1024)
def make_glob(path: str) -> str:
    """Return a glob that matches this path, and those that differ from it only in numbers and random ids."""
    path = _MKSTEMP_PART.sub("*", path)
    path = _LONG_NAME.sub(lambda name: "*" if _is_random_id(name[0]) else name[0], path)
    for part in _VARYING_PARTS:
        path = part.sub("*", path)
    if path.startswith("/"):  # one end of a rename may be outside the data folder
        return f"**/{posixpath.basename(path.rstrip('/'))}"
    return "./" + path.removeprefix("./")
