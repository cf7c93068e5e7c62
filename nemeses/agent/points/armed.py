"""An armed point: which call it waits for, how many it has counted, and what it saw instead."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Callable, Sequence
from typing import Any

from .places import Visit
from .syscalls import Syscall

MAX_SEEN = 1000  # distinct calls that a point remembers
START_PASSES = 3  # for each rank; every kill causes a start, and two starts differ less than two elections
Call = tuple[str, str, str]  # (call, path, destination of a rename or link)


class Pattern:
    """Matches calls. `fields` has the "calls", and regular expressions for the "path" and a rename's destination ("to"); "" is any."""

    def __init__(self, fields: dict[str, Any]) -> None:
        self.calls = frozenset(fields["calls"])
        self._path, self._to = re.compile(fields["path"]).search, re.compile(fields["to"]).search if fields["to"] else None

    def matches(self, call: Call) -> bool:
        """Return True if the call fits. Without a pattern for the destination, either path of a rename may match."""
        name, path, to = call
        if name not in self.calls:
            return False
        return bool(self._path(path) and self._to(to) if self._to else self._path(path) or (to and self._path(to)))


class ArmedPoint:
    """The state of one point, from the command `arm` until `release`.

    thread   the thread that is held, or being stopped; 0 while the point waits
    hit      the description of that thread's call; `syscall` is that call and its arguments
    stopped  whether the thread has stopped
    refused  why a thread that reached the point could not be held
    """

    def __init__(self, request: dict[str, Any]) -> None:
        self.key: str = request["key"]
        self.nodes, self.moment, self.nth, self.text = frozenset(request["nodes"]), request["moment"], request["nth"], request["text"]
        self.pattern = Pattern(request["pattern"])
        self.following = Pattern(request["following"]) if request["following"] else None
        self.matches: Counter[str] = Counter()  # by node
        self.seen: Counter[Call] = Counter()
        self.thread, self.stopped, self.refused = 0, False, ""
        self.hit: dict[str, Any] = {}
        self.syscall: tuple[Syscall, Sequence[int]] | None = None

    def select_previous(self, previous: Sequence[Call]) -> Call | None:
        """Return the one of a process's previous calls that `following` matches, or without `following` the newest."""
        return next((call for call in previous if self.following is None or self.following.matches(call)), None)

    def is_reached(self, node: str, call: Call, previous: Sequence[Call], read_text: Callable[[], str]) -> bool:
        """Count a call of a watched node. Return True if it is the n-th match, or a later one because that could not be held."""
        if call in self.seen or len(self.seen) < MAX_SEEN:
            self.seen[call] += 1
        if not self.pattern.matches(call) or (self.text and self.text not in read_text()):
            return False
        if self.following is not None and self.select_previous(previous) is None:
            return False
        self.matches[node] += 1
        return bool(self.matches[node] >= self.nth)

    def summarize(self) -> dict[str, Any]:
        """Return what the point saw, for the explanation of why it was not reached."""
        seen = [[*call, count] for call, count in self.seen.most_common()]
        return {"matches": max(self.matches.values(), default=0), "seen": seen, "refused": self.refused}


class RarePoint(ArmedPoint):
    """A point that waits for any rare call, of nodes that are starting or of the others.

    It lets a node pass a tried place as often as that place's rank says. So it gets to the less tried places behind it.
    """

    def __init__(self, request: dict[str, Any]) -> None:
        no_call = {"calls": (), "path": "", "to": ""}
        super().__init__({**request, "moment": "", "nth": 1, "text": "", "pattern": no_call, "following": None})
        self._ranks: dict[str, int] = request["ranks"]
        self._while_starting: bool = request["while_starting"]
        self._visits: Counter[tuple[str, str]] = Counter()  # by (node, place)

    def takes(self, node: str, visit: Visit) -> bool:
        """Count a rare call, and return whether to hold it."""
        if visit.is_starting != self._while_starting:
            return False
        self._visits[node, visit.place] += 1
        passes_per_rank = START_PASSES if visit.is_starting else 1
        return self._visits[node, visit.place] > passes_per_rank * self._ranks.get(visit.place, 0)
