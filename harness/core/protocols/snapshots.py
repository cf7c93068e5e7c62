"""How a run sees that the system has taken or installed a snapshot."""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple


class SnapshotLogs(NamedTuple):
    """What a node prints about snapshots. Each is a part of a line, or a list of which any counts. Leave out what the system lacks.

    taken           it has written a snapshot of its own
    installed       it has caught up from another node's snapshot
    taken_hint      the step that a verdict suggests if none was taken
    installed_hint  likewise if none was installed
    """

    taken: str | Sequence[str] = ()
    installed: str | Sequence[str] = ()
    taken_hint: str = "set the server to take one every 50 to 100 writes"
    installed_hint: str = "set the server to keep less of its log"
