"""Makes clients use both primaries while two nodes claim the role, as the old and the newly started instances of an application would.

A client that has found a primary keeps it until an error, and a deposed primary may give none. Nobody would then write to its successor,
and a split brain would cost nothing. So the clients of all nodes but the deposed ones connect anew, and look for the primary again. That
is repeated at growing intervals, because a Sentinel or a proxy may learn of the new primary later than the run does.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence

from splitbrain.harness.run.workers.client_worker import ClientWorker

POLL_S = 0.1
FIRST_PAUSE_POLLS = 10  # until the second restart; it doubles each time
# A client that is slow to open, such as a program that must start, would miss much of a short split. So it is restarted only once the
# split has lasted twice as long as its fastest opening.
QUICK_OPEN_S, SPLIT_PER_OPENING = 0.25, 2


class ClientRestarts:
    """Restarts clients during a split. Client i belongs to node i modulo the number of nodes."""

    def __init__(self, clients: Sequence[ClientWorker], nodes: Sequence[str], is_deposed: Callable[[str], bool]) -> None:
        self._clients, self._nodes, self._is_deposed = clients, nodes, is_deposed
        self._deposed: set[str] = set()
        self._polls = self._due = 0  # since the deposed nodes last changed; the poll of the next restart

    async def watch(self, is_loading: Callable[[], bool]) -> None:
        """Poll while the load runs, until cancelled."""
        while True:
            if is_loading():
                self.poll()
            await asyncio.sleep(POLL_S)

    def poll(self) -> None:
        """Restart the clients if that is due. A call in progress is left alone."""
        deposed = set(filter(self._is_deposed, self._nodes))
        if deposed != self._deposed:
            self._deposed, self._polls, self._due = deposed, 0, 0
        if deposed and self._polls >= self._due:
            self._due = max(FIRST_PAUSE_POLLS, 2 * self._due)
            affordable_s = max(QUICK_OPEN_S, self._polls * POLL_S / SPLIT_PER_OPENING)
            for thread, client in enumerate(self._clients):
                if self._nodes[thread % len(self._nodes)] not in deposed and client.fastest_open_s <= affordable_s:
                    client.reconnect()
        self._polls += 1
