"""The simulated cluster's fault backend. Each fault takes effect at once."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping, Sequence
from typing import Any

from splitbrain.harness.core.events.faults import Mechanism
from splitbrain.harness.core.protocols.fault_backend import ClockChange, Evidence, HealEvidence, NodeEvidence, Pair, UndoEvidence
from testkit.simulation.replication import Shard
from testkit.simulation.servers import CUT, DOWN, FULL, PAUSED, SKEWED, Effect, Server
from testkit.simulation.world import World

MECHANISM = "simulated"
EFFECTS = (
    "address",
    "links",
    "clients",
    "process",
    "host-restart",
    "process-crash",
    "pause",
    "disk:power",
    "recreation",
    "disk:full",
    "clock",
)


class SimulatedFaults:
    """The part of `FaultPlane` that EFFECTS need."""

    cuts_clients = True

    def __init__(self, world: World) -> None:
        self._world = world
        self._owed: dict[str, Callable[[], Awaitable[UndoEvidence]]] = {}

    async def mechanisms(self) -> Mapping[str, Mechanism]:
        return {effect: Mechanism(effect, MECHANISM) for effect in EFFECTS}

    async def cut(self, token: str, pairs: Sequence[Pair]) -> Evidence:
        self._world.advance()
        self._world.inject(token, Effect(CUT, frozenset((source, destination) for source, destination in pairs)))
        return {"mechanism": MECHANISM, "in_place": True, "pairs": [{"src": src, "dst": dst, "in_place": True} for src, dst in pairs]}

    async def pause(self, token: str, nodes: Sequence[str]) -> Evidence:
        return self._strike(token, PAUSED, nodes)

    async def kill(self, token: str, nodes: Sequence[str]) -> Evidence:
        return self._strike(token, DOWN, nodes) | {"in_place": True}  # also if they were down already

    async def stop(self, token: str, nodes: Sequence[str], limit_s: float) -> Evidence:
        if self._world.store.obeys_stop:
            return self._strike(token, DOWN, nodes, Shard.shut_down)
        evidence = self._strike(token, DOWN, nodes)
        for report in evidence["nodes"].values():
            report["graceful"] = False
        return evidence

    async def disk(self, token: str, nodes: Sequence[str], power: Any = None, full: Any = None) -> Evidence:
        if full is not None:
            return self._strike(token, FULL, nodes)
        return self._strike(token, DOWN, nodes, lambda shard, server: shard.cut_power(server, token))

    async def skew(self, token: str, clocks: Mapping[str, ClockChange]) -> Evidence:
        self._world.offsets_s |= {node: change.offset_ns / 1e9 for node, change in clocks.items()}
        return self._strike(token, SKEWED, list(clocks))

    async def settle_disks(self) -> None:
        self._world.advance()
        for server in self._world.servers.values():
            server.synced = len(server.log)

    def owe(self, token: str, undo: Callable[[], Awaitable[UndoEvidence]], leaving: Sequence[str] = ()) -> None:
        self._owed[token] = undo

    async def undo(self, token: str) -> UndoEvidence:
        if token in self._owed:
            evidence = await self._owed.pop(token)()
            if token not in self._world.conditions.effects:
                return evidence
        self._world.advance()
        self._world.lift(token)
        return {"mechanism": MECHANISM, "in_place": True, "exercised": True}

    async def heal(self, closing: bool = False) -> HealEvidence:
        tokens = {token: await self.undo(token) for token in list(self._world.conditions.effects)}
        return {"healed": True, "left": [], "ours": [], "tokens": tokens}

    async def traces(self) -> list[str]:
        return [f"{effect.kind}: {sorted(effect.subjects)}" for effect in self._world.conditions.effects.values()]

    def _strike(self, token: str, kind: str, nodes: Sequence[str], prepare: Callable[[Shard, Server], None] | None = None) -> Evidence:
        """Put an effect on some nodes. `prepare` is first called for each of them that runs and has data."""
        world = self._world
        world.advance()
        running = [node for node in nodes if not world.conditions.has(DOWN, node)]
        for server in (world.servers[node] for node in running):
            if prepare is not None and (shard := world.find_shard(server)) is not None:
                prepare(shard, server)
        reports = {
            node: NodeEvidence(in_place=True, was_up=node in running, graceful=True, pids=[1] if node in running else []) for node in nodes
        }
        world.inject(token, Effect(kind, frozenset(nodes)))
        return {"mechanism": MECHANISM, "in_place": bool(running), "nodes": reports}
