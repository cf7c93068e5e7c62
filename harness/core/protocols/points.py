"""Crash points: places in a service's sequence of system calls, such as "before the third fsync of `wal/*`", at which a fault is injected.

A cluster that starts its own nodes offers them as `plane.points`. The run must ask for them before the cluster is created
(`list_point_effects`), since a service can be put under a filter only when it starts.
"""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterable, Mapping, Sequence
from typing import NamedTuple, Protocol

import msgspec

SYNC_CALLS = ("fsync", "fdatasync", "msync")
MAIN_CALLS = ("write", *SYNC_CALLS, "rename", "unlink", "truncate")  # `following` one of these passes over all other calls
FILE_CALLS = (*MAIN_CALLS, "create", "open", "mkdir", "link", "symlink", "fallocate", "setattr", "ioctl", "syncfs", "writeback")
UNTRACED, DETAILS = "untraced", "details"  # a run can ask for these like for calls; see `Call`
CALL_WORDS = {"create": "creation", "open": "truncating open", "setattr": "attribute change", "writeback": "sync_file_range"}
CALLS = (*FILE_CALLS, "sync", "send", "log")  # what a point may name; "sync" is any of SYNC_CALLS
POINT_EFFECT, RECORD_EFFECT, FAILED_CALL_EFFECT = "point", "point:record", "disk:call"
RARE_CALL = "rare call"  # a condition: any file operation that a node seldom makes
PLACE_CALLS = (*SYNC_CALLS, "create", "open", "mkdir", "rename", "link", "unlink", "truncate", "fallocate")  # those that it watches
OPTIONAL_POINT_EFFECT = "point:optional"  # the run's points are all optional, so it could do without tracing
PLACES = "places"  # names the default's crashes at rare calls
MIN_PLACES_LIMIT_S = 90.0  # a shorter default would hardly get to them, so it is not traced
KEYWORDS = ("to", "following", "on", "since", "within")  # of a schedule's condition
_GLOB_PART = re.compile(r"\*\*/?|[*?]|\[!?+\]?+[^\]]*\]|.", re.DOTALL)
_WILDCARDS = {"**/": "(?:.*/)?", "**": ".*", "*": "[^/]*", "?": "[^/]"}


class CallPattern(NamedTuple):
    """A kind of call. `path` and `to` (a rename's or link's destination) are globs, and "" matches any. For `log`, `path` is the text."""

    call: str
    path: str = ""
    to: str = ""

    @property
    def calls(self) -> tuple[str, ...]:
        """The calls that it stands for."""
        return SYNC_CALLS if self.call == "sync" else (self.call,)


class Point(NamedTuple):
    """The moment "before" or "after" the `nth` matching call of a node. `following` must match the process's previous call on a file."""

    moment: str
    pattern: CallPattern
    nth: int = 1
    following: CallPattern | None = None

    @property
    def calls(self) -> tuple[str, ...]:
        """The calls that must be watched to find it."""
        if self.following is None:
            return self.pattern.calls
        return (*self.pattern.calls, *(MAIN_CALLS if self.following.calls[0] in MAIN_CALLS else FILE_CALLS))


class RareCall(NamedTuple):
    """Any file operation that a node seldom makes: in the first second of its start, or else after that."""

    while_starting: bool = False

    @property
    def calls(self) -> tuple[str, ...]:
        """The calls that must be watched to find it."""
        return PLACE_CALLS


class Call(msgspec.Struct, omit_defaults=True):
    """A recorded call. `start` counts the starts of the node, from 1. Paths are relative to its data folder; a folder's ends with "/".

    With DETAILS, a write has the fields that `Hit` explains. With UNTRACED, a call of that name says that the node changes files unseen:
    `path` names the mechanism, such as "mmap" or "io_uring", and `to` the file, if it is known.
    """

    time: int
    node: str
    start: int
    pid: int
    thread: int
    call: str
    path: str
    to: str
    offset: int = -1
    size: int = -1
    mode: str = ""
    grows: bool = False
    short: int = 0


class Hit(msgspec.Struct):
    """The call at which a thread is held.

    key           the name under which the point was armed
    offset, size  of a write to a file; otherwise -1
    result        what the call returned, if the thread is held after it
    previous      a description of the process's previous call on a file, or ""
    mode          of a write: "sync" if it is durable when it returns, else "direct" if it bypasses the page cache, else ""
    grows, short  whether a write needs a new block, and how many bytes a nearly full disk takes if that can be a part of them
    place         of a rare call: the condition that finds it again; `quiet_s` is the time since the node was last there
    """

    key: str
    node: str
    start: int
    moment: str
    call: str
    path: str
    to: str
    pid: int
    thread: int
    offset: int
    size: int
    result: int | None
    previous: str
    mode: str = ""
    grows: bool = False
    short: int = 0
    place: str = ""
    quiet_s: float = 0.0

    @property
    def says(self) -> str:
        """A description, such as "before fsync of snap/ on n1"."""
        return f"{self.moment} {describe_call(self.call, self.path, self.to)} on {self.node}"


class PointBackend(Protocol):
    """Learns points, and holds threads at them. Methods raise Unsupported if the run is not traced, and LostError if the tracer died."""

    async def record(self, on: bool) -> None:
        """Start or stop recording the calls that the run's effects name."""
        ...

    async def take_calls(self) -> list[Call]:
        """Return the calls that were recorded since the last time, in order. Their times are on this machine's monotonic clock."""
        ...

    async def arm(self, key: str, point: Point, nodes: Sequence[str]) -> None:
        """Hold the first thread of these nodes that reaches the point. A node may be down; calls are counted from now."""
        ...

    async def list_places(self) -> list[str]:
        """Return the places of the rare calls since this was first called. No call is rare before that."""
        ...

    async def arm_rare(self, key: str, point: RareCall, nodes: Sequence[str], ranks: Mapping[str, int]) -> None:
        """Hold the first thread of these nodes that makes a rare call. A node may first pass each place as often as `ranks` says."""
        ...

    async def is_held(self, key: str) -> bool:
        """Return whether the thread that hit the point is still there."""
        ...

    async def wait(self, key: str) -> Hit:
        """Wait until a thread is held at the point. It stays held until `release`, while the other threads run."""
        ...

    async def release(self, key: str) -> str:
        """Disarm the point, or let its thread continue. Return "" if it was hit, and otherwise what was seen instead."""
        ...

    async def begin_write(self, key: str) -> str:
        """Put the data of a held write into the page cache, for a power cut in its middle. Return "", or why that failed."""
        ...


def list_point_effects(calls: Iterable[str], record: bool = False) -> frozenset[str]:
    """Return the effects that a run needs to watch these calls and, with `record`, to record them from the first start on."""
    names = (name for call in calls for name in CallPattern(call).calls)
    return frozenset({POINT_EFFECT, *(f"{POINT_EFFECT}:{name}" for name in names), *([RECORD_EFFECT] if record else [])})


def describe_call(call: str, path: str = "", to: str = "") -> str:
    """Describe a call for a message: "rename of a.tmp to a"."""
    if call == "log":
        return f"the log line {path!r}" if path else "a log line"
    return CALL_WORDS.get(call, call) + (f" of {path}" if path else "") + (f" to {to}" if to else "")


def describe_place(hit: Hit) -> str:
    """Describe where a thread is held, as in "between creating log.5 and its first write on n1"."""
    verb = {"create": "creating", "open": "emptying"}.get(hit.call)
    if verb is None or hit.result is None or hit.result < 0:
        return hit.says
    return f"between {verb} {hit.path} and its first write on {hit.node}"


def format_point(point: Point | RareCall) -> str:
    """Return the condition of a schedule line for this point."""
    if isinstance(point, RareCall):
        return f"{RARE_CALL} while starting" if point.while_starting else RARE_CALL

    def quote(word: str) -> str:
        if word in KEYWORDS or word.startswith("#"):
            return f"'{word}'" if "'" not in word else shlex.quote(word)
        return word if re.fullmatch(r"""[^\s'"\\]+""", word) else shlex.quote(word)

    def format_pattern(pattern: CallPattern) -> list[str]:
        return [pattern.call, *([quote(pattern.path)] if pattern.path else []), *(["to", quote(pattern.to)] if pattern.to else [])]

    words = [point.moment, *format_pattern(point.pattern), *([f"#{point.nth}"] if point.nth > 1 else [])]
    return " ".join([*words, *(["following", *format_pattern(point.following)] if point.following else [])])


def translate_glob(glob: str) -> str:
    """Return the regular expression that finds the paths which a glob matches, or "" for "". It may be invalid, as for `[z-a]`.

    A glob matches whole components at the end of a path, or the whole path if it begins with "./". A final "/" is ignored.
    """
    if not glob:
        return ""
    is_anchored = glob.startswith("./")
    parts = []
    for part in _GLOB_PART.findall(glob.removeprefix("./").rstrip("/") or "."):
        if part.startswith("[") and len(part) > 1:
            members = re.sub(r"[\\\[\]^&~|]", r"\\\g<0>", part[1:-1].removeprefix("!"))
            parts.append(f"[^/{members}]" if part[1] == "!" else f"[{members}]")
        else:
            parts.append(_WILDCARDS.get(part) or re.escape(part))
    # The lookahead keeps a wildcard from matching the empty name after a folder's slash.
    return ("(?s)^" if is_anchored else "(?s)(?:^|/)") + "(?=.)" + "".join(parts) + r"(?<!/)/?\Z"
