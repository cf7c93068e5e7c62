"""Times the stall before a crash: waits until the agent holds a thread, lets the others run on, and releases it after the crash."""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections.abc import AsyncIterator, Sequence

from splitbrain.harness.clusters.backends.agent_link import AgentError
from splitbrain.harness.clusters.backends.disks import DiskFaultBackend
from splitbrain.harness.core.protocols.cluster import AgentHost
from splitbrain.harness.core.protocols.fault_backend import NO_STALLS, NodeStall

CATCH_TIMEOUT_S, POLL_INTERVAL_S = 1.0, 0.02
MISSES = {"syncs": "it began no sync in time", "thread": "none of its threads was caught at work, which a higher --rate makes likelier"}


def explain_no_stalls(host: AgentHost) -> str:
    """Return why the threads of these nodes are not held, or ""."""
    return NO_STALLS if host.shared or not host.traces_calls else ""


@contextlib.asynccontextmanager
async def stall_nodes(
    backend: DiskFaultBackend, token: str, nodes: Sequence[str], what: str, seconds: float
) -> AsyncIterator[dict[str, NodeStall]]:
    """Do the work of `PlaneDefaults.stalled`. Nodes that are down are left out."""
    token = f"{token} stall"  # undoing it must not undo the crash
    try:
        try:
            stalls = await _hold(backend, token, nodes, what, seconds)
        except AgentError as error:
            stalls = {node: {"held": [], "why": str(error)} for node in nodes}
        yield stalls
    finally:
        await backend.ask("undo", token=token)


async def _hold(backend: DiskFaultBackend, token: str, nodes: Sequence[str], what: str, seconds: float) -> dict[str, NodeStall]:
    running = {node: place for node, place in (await backend.places(nodes)).items() if place["pids"]}
    stalls: dict[str, NodeStall] = (await backend.ask("stall", token=token, what=what, nodes=running))["nodes"]
    deadline = time.monotonic() + CATCH_TIMEOUT_S
    # One held node may keep the others from getting any work, so only the first is awaited.
    while time.monotonic() < deadline and not all("why" in stall for stall in stalls.values()):
        await asyncio.sleep(POLL_INTERVAL_S)
        stalls = (await backend.ask("stall_poll", token=token))["nodes"]
        if any(stall["held"] for stall in stalls.values()):
            await asyncio.sleep(seconds)
            break
    finished: dict[str, NodeStall] = (await backend.ask("stall_finish", token=token))["nodes"]
    for stall in finished.values():
        if not stall["held"]:
            stall.setdefault("why", MISSES[what])
    return finished
