"""Tracks nodes that are being stopped or killed, so that starting them waits until that has finished.

A paused node exits long after the signal, and until then appears to be running. If healing therefore did not start it, it would stay down,
and the run would blame the system. All code that stops nodes must mark them here from the request until the exit.
"""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections import Counter
from collections.abc import Iterator, Sequence

from splitbrain.harness.core.protocols.cluster import AgentHost
from splitbrain.harness.core.util.deadlines import scale_limit

POLL_INTERVAL_S = 0.01
STATE_UPDATE_TIMEOUT_S = 10.0  # how long a cluster may take to notice that a service has exited


class StoppingNodes:
    """The nodes that are being stopped, with a count for each."""

    def __init__(self) -> None:
        self._nodes: Counter[str] = Counter()

    @contextlib.contextmanager
    def mark(self, nodes: Sequence[str]) -> Iterator[None]:
        """Mark these nodes as being stopped during the `with` block."""
        self._nodes.update(nodes)
        try:
            yield
        finally:
            self._nodes.subtract(nodes)

    async def wait_for(self, nodes: Sequence[str]) -> None:
        """Wait until none of these nodes is being stopped."""
        while any(self._nodes[node] for node in nodes):
            await asyncio.sleep(POLL_INTERVAL_S)


async def has_exited(host: AgentHost, node: str) -> bool:
    """Return True if the node's service has exited. Docker may show a container as running for a while after its last process is gone."""
    deadline = time.monotonic() + scale_limit(STATE_UPDATE_TIMEOUT_S)
    while (status := await host.status(node)).running and not status.pids and time.monotonic() < deadline:
        await asyncio.sleep(0.1)
    return not status.running
