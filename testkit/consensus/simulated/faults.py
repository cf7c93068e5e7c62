"""The fault backend of a simulated cluster. It must also load with the commits that bench/elections.py compares."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping, Sequence
from typing import Any

from splitbrain.harness.core.events.faults import Mechanism
from splitbrain.harness.core.protocols import fault_backend
from splitbrain.harness.core.protocols.fault_backend import ClockChange, Evidence, HealEvidence, NodeEvidence, Pair, UndoEvidence
from testkit.consensus.simulation import Simulation

MECHANISM = "simulated"
EFFECTS = ("links", "shape:delay", "shape:hold", "process", "pause", "disk:power", "clock")
# About as long as in Docker. Faults that took no time would flatter a schedule.
VERIFY_S, KILL_S, START_S, REQUEST_S = 0.15, 0.1, 0.3, 0.002
UNACKNOWLEDGED_S = 0.2  # TCP goes on sending for about this long over a link whose way back is cut


class SimulatedFaults:
    """The part of `FaultPlane` that EFFECTS need. Each of its dictionaries maps a fault id to what that fault does."""

    def __init__(self, get_simulation: Callable[[], Simulation]) -> None:
        self._get_simulation = get_simulation
        self._cuts: dict[str, set[Pair]] = {}
        self._delays: dict[str, dict[Pair, float]] = {}
        self._holds: dict[str, set[Pair]] = {}
        self._down: dict[str, Sequence[str]] = {}
        self._paused: dict[str, Sequence[str]] = {}
        self._skewed: dict[str, Sequence[str]] = {}

    @property
    def _simulation(self) -> Simulation:
        return self._get_simulation()

    async def mechanisms(self) -> Mapping[str, Mechanism]:
        return {effect: Mechanism(effect, MECHANISM) for effect in EFFECTS}

    async def cut(self, token: str, pairs: Sequence[Pair]) -> Evidence:
        self._cuts[token] = {(source, destination) for source, destination in pairs}
        asyncio.get_running_loop().call_later(UNACKNOWLEDGED_S, self._stall_ways_back, token)
        return await self._verify_links(pairs)

    async def shape(self, token: str, pairs: Sequence[Pair], delay_ms: float = 0, jitter_ms: float = 0, hold: int = 0) -> Evidence:
        if hold:
            self._holds[token] = {(source, destination) for source, destination in pairs}
            return await self._verify_links(pairs)
        draw = self._simulation.machines[pairs[0][0]].random.uniform  # each link keeps one delay of the range
        self._delays[token] = {(source, destination): (delay_ms + draw(-jitter_ms, jitter_ms)) / 1e3 for source, destination in pairs}
        return await self._verify_links(pairs)

    async def list_held(self) -> dict[Pair, list[fault_backend.Burst]]:
        await asyncio.sleep(REQUEST_S)
        now, links = self._simulation.now, self._simulation.links.items()
        held = {pair: link.bursts for pair, link in links if link.is_held}
        return {pair: [fault_backend.Burst(burst.size, now - burst.sent_at) for burst in bursts] for pair, bursts in held.items()}

    async def release(self, bursts: Mapping[Pair, int]) -> None:
        await asyncio.sleep(REQUEST_S)
        for pair, count in bursts.items():
            self._simulation.release(*pair, count)

    async def pause(self, token: str, nodes: Sequence[str]) -> Evidence:
        self._paused[token] = nodes
        return self._strike(nodes, self._simulation.pause)

    async def kill(self, token: str, nodes: Sequence[str]) -> Evidence:
        self._down[token] = nodes
        return await self._crash(nodes, self._simulation.kill) | {"in_place": True}  # also if they were down already

    async def stop(self, token: str, nodes: Sequence[str], limit_s: float) -> Evidence:
        return await self.kill(token, nodes)  # these servers have no code for a shutdown

    async def disk(self, token: str, nodes: Sequence[str], power: Any) -> Evidence:
        self._down[token] = nodes
        return await self._crash(nodes, self._simulation.cut_power)

    async def skew(self, token: str, clocks: Mapping[str, ClockChange]) -> Evidence:
        self._skewed[token] = list(clocks)
        for node, change in clocks.items():
            self._simulation.skew_clock(node, (change.offset_ns + change.strobe_ns) / 1e9, change.rate)
        return self._strike(list(clocks), lambda *_: None)

    async def settle_disks(self) -> None:
        for machine in self._simulation.machines.values():
            machine.disk.durable = dict(machine.disk.files)

    async def undo(self, token: str) -> UndoEvidence:
        self._cuts.pop(token, None)
        self._delays.pop(token, None)
        self._holds.pop(token, None)
        self._change_links()
        self._simulation.resume(*_release(self._paused, token))
        for node in _release(self._skewed, token):
            self._simulation.skew_clock(node)
        if token in self._down:
            await asyncio.sleep(START_S)
            self._simulation.start(*_release(self._down, token))
        return {"mechanism": MECHANISM, "in_place": True, "exercised": True}

    async def heal(self, closing: bool = False) -> HealEvidence:
        tokens = {token: await self.undo(token) for token in await self.traces()}
        self._simulation.recover()
        return {"healed": True, "left": [], "ours": [], "tokens": tokens}

    async def traces(self) -> list[str]:
        return [*self._cuts, *self._delays, *self._holds, *self._down, *self._paused, *self._skewed]

    def _stall_ways_back(self, token: str) -> None:
        if token in self._cuts:
            self._cuts[token] |= {(destination, source) for source, destination in self._cuts[token]}
            self._change_links()

    def _change_links(self) -> None:
        """Give each link the effects of all active faults."""
        for pair, link in self._simulation.links.items():
            link.is_cut = any(pair in cut for cut in self._cuts.values())
            link.delay_s = sum(delays.get(pair, 0.0) for delays in self._delays.values())
            self._simulation.hold(*pair, is_held=any(pair in held for held in self._holds.values()))

    async def _verify_links(self, pairs: Sequence[Pair]) -> Evidence:
        self._change_links()
        await asyncio.sleep(VERIFY_S)
        return {"mechanism": MECHANISM, "in_place": True, "pairs": [{"src": src, "dst": dst, "in_place": True} for src, dst in pairs]}

    async def _crash(self, nodes: Sequence[str], crash: Callable[..., None]) -> Evidence:
        evidence = self._strike(nodes, crash)
        await asyncio.sleep(KILL_S)
        return evidence

    def _strike(self, nodes: Sequence[str], strike: Callable[..., None]) -> Evidence:
        running = [node for node in nodes if self._simulation.machines[node].core is not None]
        strike(*nodes)
        reports = {
            node: NodeEvidence(in_place=True, was_up=node in running, graceful=True, pids=[1] if node in running else []) for node in nodes
        }
        return {"mechanism": MECHANISM, "in_place": bool(running), "nodes": reports}


def _release(nodes_by_token: dict[str, Sequence[str]], token: str) -> list[str]:
    """Remove a fault, and return those of its nodes that no other fault of its kind has."""
    nodes = nodes_by_token.pop(token, ())
    return [node for node in nodes if not any(node in others for others in nodes_by_token.values())]
