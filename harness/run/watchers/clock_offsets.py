"""Samples the offset of each node's wall clock from the controller's throughout a run, with or without clock faults.

Many systems depend on clocks, and a clock fault is only verified at the moment of its injection. The fault agent reads a process's clock
from the inside, without an operation or a connection to the node. If the agent is on another machine, the round trip bounds that machine's
offset from ours (Cristian 1989).

An `offset` event is emitted each second for the clocks panel. Its `nodes` maps each name to [lowest, highest] ms ahead of the controller,
and `unread` maps a name to the reason why its clock could not be read.
"""

from __future__ import annotations

import asyncio
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from splitbrain.harness.clusters.backends.agent import AgentBackend
from splitbrain.harness.core.error_words import name_error
from splitbrain.harness.core.events.base import Emit
from splitbrain.harness.core.events.cluster import ClockOffsets
from splitbrain.harness.core.protocols.fault_backend import FaultPlane
from splitbrain.harness.core.util import clock

SAMPLE_INTERVAL_S = 1.0
BOOT_ID_FILE = Path("/proc/sys/kernel/random/boot_id")


async def watch_clocks(plane: FaultPlane, nodes: Sequence[str], emit: Emit) -> None:
    """Sample until cancelled. Errors do not end the run: unreadable clocks are recorded."""
    if not isinstance(plane, AgentBackend):
        return
    pids: dict[str, Sequence[int]] = {}
    while True:
        begun = clock.monotonic()
        try:
            if unknown := [node for node in nodes if not pids.get(node)]:  # at the start, and after a restart of a node
                pids |= {node: place["pids"] for node, place in (await plane.places(unknown)).items()}
            sent_ns = clock.time_ns()
            answer = await plane.read("offsets", nodes=pids)
            offsets = compute_offsets(answer["nodes"], sent_ns, clock.time_ns())
        except Exception as error:  # lost host, restarting agent: these figures are only for the report
            offsets = ClockOffsets({}, unread=dict.fromkeys(nodes, str(error).partition("\n")[0] or name_error(error)))
        # Forget the pids of nodes that could not be read, so that the next turn looks them up again.
        pids = {node: node_pids for node, node_pids in pids.items() if node in offsets.nodes}
        emit(offsets)
        await asyncio.sleep(max(0.0, SAMPLE_INTERVAL_S - (clock.monotonic() - begun)))


def compute_offsets(readings: Mapping[str, Any], sent_ns: int, received_ns: int) -> ClockOffsets:
    """Convert agents' clock readings into an event.

    Each node's reading has either `why` (the clock could not be read), or `low` and `high` (bounds of the node's offset from the agent's
    clock), `now` (the agent's clock) and `boot` (the boot id of the agent's machine). The other two arguments are our clock when the
    request was sent and when its answer arrived. All times are in ns.
    """
    our_boot_id = (
        BOOT_ID_FILE.read_text().strip() if BOOT_ID_FILE.exists() else ""
    )  # a controller without Linux does not share its clock with an agent
    offsets = ClockOffsets({})
    for node, reading in readings.items():
        if "why" in reading:
            offsets.unread[node] = reading["why"]
            continue
        # Bound the agent's offset from us. The same boot id means the same clock. Otherwise the agent read its clock at
        # some moment of the round trip.
        low, high = (0, 0) if reading["boot"] == our_boot_id else (reading["now"] - received_ns, reading["now"] - sent_ns)
        offsets.nodes[node] = (round((reading["low"] + low) / 1e6, 3), round((reading["high"] + high) / 1e6, 3))
    return offsets
