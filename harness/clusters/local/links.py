"""Controls the links between nodes in relay mode, by sending commands to the relay process over a pipe.

Every message between nodes passes through the relays, so they must not share the clients' event loop. The process exits when its stdin
closes.
"""

from __future__ import annotations

import asyncio
import sys
from collections.abc import Mapping, Sequence
from typing import Any

from splitbrain.harness.clusters.backends.agent_link import AgentError, AgentGone, AgentLink
from splitbrain.harness.clusters.local.relay import PROBE_TIMEOUT_S
from splitbrain.harness.clusters.local.relay_bypass import find_bypasses
from splitbrain.harness.core.errors import LostError, SetupError
from splitbrain.harness.core.protocols.cluster import LinkDefaults


class RelayLinks(LinkDefaults):
    """The `Links` protocol, implemented by TCP relays."""

    mechanism = "relays on loopback (TCP only)"

    def __init__(self, run_id: str) -> None:
        self.run_id = run_id
        self._link = AgentLink()
        self._lock = asyncio.Lock()  # one command at a time, so that nothing changes a link while it is probed
        self._addresses: dict[str, str] = {}  # node -> the address of its relay

    async def open(self, nodes: Mapping[str, Mapping[str, Any]]) -> None:
        """Start the relays. Raise SetupError if a port is taken."""
        self._addresses = {node: place["relay"] for node, place in nodes.items()}
        await self._link.start([sys.executable, "-I", "-m", "splitbrain.harness.clusters.local.relay", self.run_id])
        try:
            await self._request("open", nodes=nodes)
        except OSError as error:
            raise SetupError(f"the relays did not start: {error}", "nothing was run", "free that port, or run again") from error

    async def _request(self, do: str, **fields: Any) -> Any:
        """Send one command and return its result. Raise OSError if it fails, and LostError if the relay process is gone."""
        try:
            async with self._lock:
                return await self._link.call(do, **fields)
        except AgentError as error:
            raise OSError(str(error)) from error
        except AgentGone as error:
            raise LostError("the relays between the nodes have exited", "no partition is in effect any more", "run again") from error

    async def set_cut(self, pairs: Sequence[tuple[str, str]]) -> None:
        """Replace the set of blocked (source, destination) pairs."""
        await self._request("cut", pairs=[list(pair) for pair in pairs])

    async def dropped(self) -> Mapping[tuple[str, str], int]:
        """Return (source, destination) -> the bytes and connections held back so far."""
        return {(source, destination): count for source, destination, count in await self._request("dropped")}

    async def probe(self, src: str, dst: str) -> bool:
        """Return True if a message from `src` reaches `dst`."""
        return await self.measure(src, dst, 0, PROBE_TIMEOUT_S) is not None

    async def measure(self, src: str, dst: str, size: int, limit_s: float) -> float | None:
        """Return the seconds that a message of this size takes from `src` to `dst`, or None if it does not arrive within `limit_s`."""
        seconds: float | None = await self._request("probe", src=src, dst=dst, size=size, limit_s=limit_s)
        return seconds

    async def worsen(self, pairs: Mapping[tuple[str, str], Mapping[str, float]]) -> None:
        """Replace the set of degraded pairs, each with its delay_ms, jitter_ms and rate_kbit."""
        await self._request(
            "worsen", pairs=[[source, destination, dict(impairment)] for (source, destination), impairment in pairs.items()]
        )

    async def worsened(self) -> Mapping[tuple[str, str], int]:
        """Return (source, destination) -> the bytes that were delayed or throttled so far."""
        return {(source, destination): count for source, destination, count in await self._request("worsened")}

    async def reset(self, pairs: Sequence[tuple[str, str]]) -> int:
        """Reset all open connections between these nodes, and return how many there were."""
        return int(await self._request("reset", pairs=[list(pair) for pair in pairs]))

    async def find_bypasses(self, pairs: Sequence[tuple[str, str]], pids: Mapping[str, Sequence[int]]) -> Mapping[tuple[str, str], str]:
        """Return pair -> how its traffic can avoid the relays at present, given the pids of the nodes' services."""
        return await asyncio.to_thread(find_bypasses, self.run_id, pids, self._addresses, pairs)

    async def close(self) -> None:
        """Stop the relay process."""
        self._link.kill()  # it has nothing to heal, and a stuck one would keep its ports
        await self._link.close()
