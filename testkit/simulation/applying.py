"""`--apply` on a simulated store. An override has some of the store's switches, and under `x-effect` what applying it does to old data."""

from __future__ import annotations

from pathlib import Path

import msgspec

from splitbrain.harness.core.events.base import Emit
from splitbrain.harness.core.events.projects import AppliedChange, ChangeApplied
from splitbrain.harness.core.protocols.applying import ChangeFollower
from splitbrain.harness.core.protocols.copies import PendingChange
from splitbrain.harness.core.protocols.fault_backend import Evidence
from testkit.simulation.faults import SimulatedFaults
from testkit.simulation.world import World

EFFECT_KEY = "x-effect"
KEEPS, ERASES, BREAKS = "keeps", "erases", "breaks"
EMPTYING = "its folder was in no volume"


class SimulatedApplier:
    """Restarts all servers cleanly. They go on with the old switches, since no further row is played on that copy."""

    follower: ChangeFollower | None = None

    def __init__(self, world: World, faults: SimulatedFaults, emit: Emit, change: PendingChange) -> None:
        self._world, self._faults, self._emit, self._change = world, faults, emit, change

    async def begin(self, token: str) -> Evidence:
        effect = msgspec.json.decode(Path(self._change.file).read_bytes())[EFFECT_KEY]
        evidence = await self._faults.stop(token, list(self._world.servers), limit_s=0.0)
        change = AppliedChange(self._change.name, [server.service for server in self._world.servers.values()])
        for shard in self._world.shards:
            for server in shard.servers:
                if effect == ERASES:
                    shard.erase(server, token)
                    change.emptied[server.service] = EMPTYING
                server.is_stuck = effect == BREAKS
        self._emit(ChangeApplied(change))
        return evidence
