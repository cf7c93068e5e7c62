"""Follows the nodes' logs during a run, for the schedule's condition `snapshot-taken`."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable, Collection, Sequence
from pathlib import Path

from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.nemesis.schedule import SNAPSHOT_TAKEN
from splitbrain.harness.core.protocols.target import Target
from splitbrain.harness.store.logs import find_service_logs

POLL_S = 0.2
MAX_READ_BYTES = 1 << 20  # of each log in one poll, so that a flood of output does not hold up the load


def list_snapshot_texts(target: Target) -> list[str]:
    """Return the parts of log lines that say that a node has taken a snapshot."""
    logs = target.snapshot_logs()
    if logs is None:
        return []
    texts = [logs.taken] if isinstance(logs.taken, str) else logs.taken
    return [text for text in texts if text]


def transfers_snapshots(target: Target) -> bool:
    """Return whether a run can see snapshots being taken, and a node that lags is known to catch up from one."""
    logs = target.snapshot_logs()
    return logs is not None and bool(logs.installed) and bool(list_snapshot_texts(target))


def check_snapshot_condition(target: Target, facts: Collection[tuple[str, object]]) -> None:
    """Raise UsageError if a schedule that waits for these facts would wait in vain for a snapshot."""
    if (SNAPSHOT_TAKEN, "") in facts and not list_snapshot_texts(target):
        raise UsageError(
            f"the schedule waits for {SNAPSHOT_TAKEN}, but {target.name} has no `snapshot_logs` that say which log line shows that",
            way_out='count operations instead, as in "ops acknowledged > 5000"',
        )


class SnapshotWatcher:
    """Looks for any of `texts` in the service logs below the folder `logs`."""

    def __init__(self, logs: Path, texts: Sequence[str]) -> None:
        self._logs = logs
        self._texts = [text.encode() for text in texts]
        self._offsets = {path: path.stat().st_size for path in find_service_logs(logs).values()}

    def poll(self) -> bool:
        """Return whether a node has logged a snapshot since the last call."""
        is_found = False
        for path in find_service_logs(self._logs).values():
            lines = self._read_new_lines(path)
            is_found |= any(text in lines for text in self._texts)
        return is_found

    def _read_new_lines(self, path: Path) -> bytes:
        offset = self._offsets.get(path, 0)
        with path.open("rb") as file:
            file.seek(offset)
            block = file.read(MAX_READ_BYTES)
        length = block.rfind(b"\n") + 1  # an unfinished line is read again
        if not length and len(block) == MAX_READ_BYTES:  # it would never fit
            length = MAX_READ_BYTES
        self._offsets[path] = offset + length
        return block[:length]

    async def watch(self, notify: Callable[[str], None]) -> None:
        """Announce each snapshot, until cancelled."""
        while True:
            await asyncio.sleep(POLL_S)
            with contextlib.suppress(OSError):  # the next poll reads the same lines
                if self.poll():
                    notify(SNAPSHOT_TAKEN)
