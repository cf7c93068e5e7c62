"""Decides after which crashes the points of a recovery are tried again.

The same calls can do different work. A rollback after a kill that came before the first overwrite restores what is there already, so no
second crash can spoil it. The rollback of a torn write must be durable before its log is removed. Trying every point of a recovery after
every crash would square the sweep, so there are two rules:

    repairs   if a recovery writes to a file that was torn, all its points are tried again, once for each such file
    windows   if it changes a file of the load and is not yet done with another, it is crashed right there, after each point of the load

Windows find a store that deletes its undo log before the repaired data is on disk. Each window is required after 12 first crashes that
tore a file and after 12 that did not (MAX_CAUSES).
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from itertools import pairwise
from typing import Any, NamedTuple

from splitbrain.harness.core.protocols.points import SYNC_CALLS, Call, CallPattern
from splitbrain.harness.store.crashes import Aim, Crash
from splitbrain.harness.sweeps.crashes.learning import MAX_SPLIT_GAPS
from splitbrain.harness.sweeps.crashes.names import Names
from splitbrain.harness.sweeps.crashes.trail import Trail

DISCARDING_CALLS = ("unlink", "truncate", "open", "rename")
WRITING_CALLS = ("write", "msync", "rename", "link", "symlink")
MAX_CAUSES = 12  # for one window, of first crashes that tore a file, and of those that did not; further ones are optional


class Window(NamedTuple):
    """A fault right after a call of a recovery."""

    fault: str
    after: CallPattern
    aim: Aim


class Recoveries:
    """Remembers after which crashes recoveries were tried. `tearing` is the fault that counts as tearing a file."""

    def __init__(self, names: Names, tearing: str) -> None:
        self._names = names
        self._tearing = tearing
        self._data_files: set[str] = set()
        self._repaired: set[str] = set()
        self._seen: set[tuple[Window, str, frozenset[str]]] = set()  # with the point of a first crash, and the files that it tore
        self._causes: Counter[tuple[Window, bool]] = Counter()

    def note_data_files(self, calls: Sequence[Call]) -> None:
        """Remember the files that the load or a maintenance action changes. Only those can hold what a recovery needs."""
        self._data_files.update(self._names.generalize(path) for call in calls for path in (call.path, call.to) if path)

    def is_long(self, calls: Sequence[Call]) -> bool:
        """Return whether a recovery has too many points to try them several times."""
        return len(set(pairwise((call.call, self._names.generalize(call.path)) for call in calls))) > MAX_SPLIT_GAPS

    def is_new_repair(self, cause: Crash, state: Mapping[str, Any], calls: Sequence[Call]) -> bool:
        """Return whether these calls are the first that rewrite a file which a crash has torn. `state` is that crash's evidence."""
        written = {self._names.generalize(call.to or call.path) for call in calls if call.call in WRITING_CALLS}
        new = (self._list_torn(state) & written) - self._repaired if cause.fault == self._tearing else frozenset()
        self._repaired |= new
        return bool(new)

    def list_new_windows(self, cause: Crash, state: Mapping[str, Any], calls: Sequence[Call]) -> Iterator[tuple[Window, bool]]:
        """Yield the windows of a recovery that were not tried after a crash like this one, and whether each is optional."""
        torn = self._list_torn(state)
        for window in self._find_windows(calls):
            if (key := (window, cause.describe_point(), torn)) not in self._seen:
                self._seen.add(key)
                self._causes[window, bool(torn)] += 1
                yield window, self._causes[window, bool(torn)] > MAX_CAUSES

    def _list_torn(self, state: Mapping[str, Any]) -> frozenset[str]:
        files = state.get("files", ())
        return frozenset(self._names.generalize(file["path"]) for file in files if 0 < file["kept_bytes"] < file["unsynced_bytes"])

    def _find_windows(self, calls: Sequence[Call]) -> Iterator[Window]:
        """Yield the faults for each call that changes a file of the load while the recovery is not done with another file."""
        trail = Trail(self._names, ())
        created: set[str] = set()
        last_seen = {(call.call, self._names.generalize(call.to or call.path)): at for at, call in enumerate(calls)}
        for at, call in enumerate(calls):
            had_writes = trail.is_unsynced(call.path)
            pattern = trail.add(call).sides[1]
            assert pattern is not None
            if call.call == "create":
                created.add(call.path)
            # A file that the recovery has made, or that the load never changes, holds nothing that a second recovery needs.
            if call.path in created or pattern.path not in self._data_files:
                continue
            later_calls = {name for (name, path), last in last_seen.items() if last > at and path != pattern.path}
            unsynced = tuple(sorted(trail.look_behind(call).unsynced - {pattern.path}))
            yield from _list_windows_after(pattern, had_writes, later_calls, unsynced)


def _list_windows_after(call: CallPattern, had_writes: bool, later_calls: set[str], unsynced: tuple[str, ...]) -> Iterator[Window]:
    """Yield the faults that can spoil a recovery right after one of its calls.

    had_writes   whether the call's own file had unsynced writes
    later_calls  the kinds of call that the recovery goes on to make on other files
    unsynced     the globs of the other files that have unsynced writes
    """
    will_write = not later_calls.isdisjoint(WRITING_CALLS)
    will_discard = not later_calls.isdisjoint(DISCARDING_CALLS)
    if call.call in DISCARDING_CALLS:
        # The work that is still to come may need what was discarded.
        if will_write or will_discard:
            yield Window("kill", call, Aim())
        # The discard may reach the disk before the repair does. A later msync shows that mapped data is unsynced.
        if unsynced or "msync" in later_calls:
            yield Window("journal", call, Aim(unsynced=unsynced))
    elif call.call == "write":
        # The write may mark a log as applied before it is.
        if will_write:
            yield Window("kill", call, Aim())
    elif call.call in SYNC_CALLS and had_writes and unsynced:
        # Such a mark is durable now, and the repair is not.
        yield Window("lost", call, Aim(unsynced=unsynced))
