"""Tracks nodes that are being stopped or killed, so that starting them waits until that has finished.

A paused node exits long after the signal, and until then appears to be running. If healing therefore did not start it, it would stay down,
and the run would blame the system. All code that stops nodes must mark them here from the request until the exit.

A node whose kill has failed may also appear to be running, although it never serves again. It is a "survivor" until a kill succeeds.
"""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections import Counter
from collections.abc import AsyncIterator, Iterator, Sequence

from splitbrain.harness.core.errors import SplitbrainError
from splitbrain.harness.core.protocols.cluster import AgentHost
from splitbrain.harness.core.util.deadlines import scale_limit

POLL_INTERVAL_S = 0.01
STATE_UPDATE_TIMEOUT_S = 10.0  # how long a cluster may take to notice that a service has exited


class StoppingNodes:
    """The nodes that are being stopped, with a count for each."""

    def __init__(self, host: AgentHost) -> None:
        self._host = host
        self._nodes: Counter[str] = Counter()
        self._kills: Counter[str] = Counter()
        self.survivors: dict[str, str] = {}  # node -> a sentence that says why its last kill failed

    async def kill(self, nodes: Sequence[str]) -> None:
        """Kill the nodes. The cluster's errors propagate."""
        self._kills.update(nodes)
        async with self._ending(nodes):
            await self._host.kill(nodes)

    async def stop(self, nodes: Sequence[str], limit_s: float) -> dict[str, str]:
        """Stop the nodes, and return node -> reason for those that did not exit by themselves. The cluster's errors propagate."""
        earlier_kills = self._kills.copy()
        async with self._ending(nodes):
            late = await self._host.stop(nodes, limit_s)
            reasons = {node: f"{node} did not exit within {limit_s:g} s of SIGTERM, and was killed" for node in late}
            for node in nodes:
                if self._kills[node] > earlier_kills[node]:
                    reasons[node] = f"another fault killed {node} while it was being stopped"
        return reasons

    async def kill_survivors(self, nodes: Sequence[str]) -> None:
        """Try again to kill the survivors among these nodes, each by itself, so that only those that fail again remain."""

        async def retry(node: str) -> None:
            with contextlib.suppress(SplitbrainError, OSError):  # the reason is in `survivors`
                await self.kill([node])

        await asyncio.gather(*(retry(node) for node in nodes if node in self.survivors))

    @contextlib.asynccontextmanager
    async def _ending(self, nodes: Sequence[str]) -> AsyncIterator[None]:
        """Mark the nodes during a block that must end them, and record which of them may have survived it."""
        with self.mark(nodes):
            try:
                yield
                statuses = await asyncio.gather(*map(self._host.status, nodes))
            except BaseException as error:  # also a cancellation, as when the operation times out
                why = str(error).partition("\n")[0] or "the attempt did not finish"
                self.survivors.update({node: f"Splitbrain failed to kill {node}: {why}" for node in nodes})
                raise
            for node, status in zip(nodes, statuses, strict=True):
                if status.running:
                    self.survivors[node] = f"{node} is still running after SIGKILL: {status.detail or f'processes {list(status.pids)}'}"
                else:
                    self.survivors.pop(node, None)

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
