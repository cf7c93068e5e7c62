"""TCP relays for a cluster without namespaces: one in front of each node, which identifies the calling node and blocks links.

When nodes share a network namespace, only a proxy between them can make a partition. `callers.py` identifies the caller, and callers that
are not nodes always pass. A connection opened during a partition is accepted, but carries no data before the heal, and none at all if the
caller gives up earlier: isolated nodes reconnect often.

This is a separate program (`python -I -m splitbrain.harness.clusters.local.relay RUN`), driven by JSON lines. It exits when its stdin
closes, which closes all connections.
"""

from __future__ import annotations

import asyncio
import itertools
import os
import sys
from functools import partial
from typing import Any

from splitbrain.harness.clusters.relays.callers import CallerResolver
from splitbrain.harness.clusters.relays.fault_relay import FaultRelay, Streams
from splitbrain.harness.clusters.relays.relay_shaping import Impairment, Pair
from splitbrain.harness.core.util.json_lines import serve_commands

PROBE_TIMEOUT_S = 0.25


class Relay(FaultRelay):
    """All relays of one run. A link is (source node, destination node). The methods `do_*` are the commands, which `RelayLinks` sends."""

    allows_half_close = True

    def __init__(self, run: str) -> None:
        super().__init__()
        self.callers = CallerResolver(run)
        self.probes: dict[str, tuple[str, int]] = {}  # node -> its relay's address for probes
        self.arrived: dict[bytes, float] = {}  # a probe's number -> its arrival time
        self._probe_numbers = itertools.count()

    async def do_open(self, nodes: dict[str, dict[str, Any]]) -> None:
        """Start listening for each node, given as node -> {"relay": address, "listen": address, "ports": [...]}."""
        for name, node in nodes.items():
            for port in node["ports"]:
                await self.listen(partial(self._accept, name, (node["listen"], port)), host=node["relay"], port=port)
            # A probe takes the same path as real traffic: through a relay port to a receiver on the node's address.
            receiver = await self.listen(self._receive_probe, host=node["listen"], port=0)
            self.probes[name] = await self.listen(partial(self._accept_probe, name, receiver), host=node["relay"], port=0)

    async def do_cut(self, pairs: list[Pair]) -> None:
        self.block((source, destination) for source, destination in pairs)

    async def do_dropped(self) -> list[tuple[str, str, int]]:
        return [(*link, count) for link, count in self.held.items()]

    async def do_worsen(self, pairs: list[tuple[str, str, Impairment]]) -> None:
        self.shaper.set({(source, destination): impairment for source, destination, impairment in pairs})

    async def do_worsened(self) -> list[tuple[str, str, int]]:
        return [(*link, count) for link, count in self.shaper.worsened.items()]

    async def do_reset(self, pairs: list[Pair]) -> int:
        return self.reset([(source, destination) for source, destination in pairs])

    async def do_probe(self, src: str, dst: str, size: int, limit_s: float) -> float | None:
        """Return the seconds that a message of this size takes from `src` through the relay of `dst`, or None on a timeout."""
        probe_id = b"%d" % next(self._probe_numbers)
        _, writer = await asyncio.open_connection(*self.probes[dst])
        start = asyncio.get_running_loop().time()
        writer.write(f"{src}\n".encode() + b" " * size + probe_id + b"\n")
        while probe_id not in self.arrived and asyncio.get_running_loop().time() < start + limit_s:
            await asyncio.sleep(0.002)
        writer.transport.abort()
        return self.arrived[probe_id] - start if probe_id in self.arrived else None

    async def _accept(self, node: str, address: tuple[str, int], caller: Streams) -> None:
        source = self.callers.node(caller[1].get_extra_info("peername"), caller[1].get_extra_info("sockname"))
        if source is None and any(destination == node for _, destination in self.blocked):
            raise ConnectionAbortedError  # it sent data and closed at once, so it may be an isolated node
        await self._connect((source or "", node), caller, address, counted=True)

    async def _accept_probe(self, node: str, address: tuple[str, int], caller: Streams) -> None:
        # A probe comes from this process, so its first line names the node that it stands for.
        source = (await caller[0].readline()).decode().strip()
        await self._connect((source, node), caller, address, counted=False)

    async def _connect(self, link: Pair, caller: Streams, address: tuple[str, int], counted: bool) -> None:
        await self.wait_for_links([link], caller[0], counted)
        await self.forward(link, caller, asyncio.open_connection(*address), counted)

    async def _receive_probe(self, caller: Streams) -> None:
        probe_id = (await caller[0].readline()).strip()
        self.arrived[probe_id] = asyncio.get_running_loop().time()


async def serve() -> None:
    """Execute commands until stdin closes."""
    await serve_commands(Relay(sys.argv[1]))
    os._exit(0)  # at once, without closing connections properly


if __name__ == "__main__":
    asyncio.run(serve())
