"""Lets a kill or a power cut strike while threads of its nodes are held."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence

from splitbrain.harness.core.nemesis.fault import View
from splitbrain.harness.core.protocols.fault_backend import Evidence, FaultPlane, PlaneDefaults
from splitbrain.harness.core.protocols.optional import with_defaults

STALL_BOUNDS_S = (0.0, 5.0)


async def crash_stalled(
    plane: FaultPlane, token: str, nodes: Sequence[str], view: View, what: str, seconds: float, crash: Callable[[], Awaitable[Evidence]]
) -> Evidence:
    """Hold the nodes' "syncs" or a "thread" for this long, and call `crash`. It is called even if nothing could be held."""
    if not seconds:
        return await crash()
    if view.hit is not None:
        why = "a thread was already held at a crash point"
        return {**await crash(), "stalls": {node: {"held": [], "why": why} for node in nodes}}
    stalling: PlaneDefaults = with_defaults(plane, PlaneDefaults)
    async with stalling.stalled(token, nodes, what, seconds) as stalls:
        return {**await crash(), "stalls": stalls}
