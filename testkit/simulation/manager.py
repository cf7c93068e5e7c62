"""The simulated controller as a failover manager that a run can ask."""

from __future__ import annotations

import asyncio

from splitbrain.harness.core.events.primaries import Diagnosis
from splitbrain.harness.core.protocols.failover_managers import NO_COORDINATOR, NO_FAILOVER
from splitbrain.harness.core.records.coordination import Coordination
from splitbrain.harness.core.verdicts.fixes import Fix
from testkit.simulation.stores import FAILOVER_S, LEASE_S
from testkit.simulation.world import World

CAUSE = "it is set not to promote"
PROMOTE = Fix("it promotes nobody", "Set promotes", NO_FAILOVER)
FAILSAFE = Fix("the primary needs the controller", "Set outlasts_controller", NO_COORDINATOR)


class Manager:
    """Answers as the store's `admits` says."""

    def __init__(self, world: World) -> None:
        self._world, self._store = world, world.store

    async def explain_no_failover(self, primary: str) -> Diagnosis:
        store = self._store
        if store.admits == "silence":
            raise OSError("connection refused")
        if store.promotes or store.admits == "nothing":
            return Diagnosis(needs_s=2 * FAILOVER_S + store.election_delay_s)
        return Diagnosis(cause=CAUSE, is_certain=store.admits == "setting", is_intended=store.admits == "refusal", fix=PROMOTE)

    async def advise_on_demotion(self) -> Fix:
        return FAILSAFE

    async def confirm_primary(self, primary: str, calm_s: float) -> bool:
        if self._store.admits == "silence":
            raise OSError("connection refused")
        await asyncio.sleep(LEASE_S)
        world = self._world
        world.advance()
        server = world.servers[primary]
        has_renewed = server.leads and world.conditions.now - server.heard_at < LEASE_S
        return world.controller is not None and has_renewed and world.replacement is None


def describe_coordination(world: World) -> Coordination:
    """Return what a survey finds."""
    if world.controller is None or not world.store.fails_over:
        return Coordination(usual_manager="a controller")
    return Coordination((world.controller.name,), manager="the controller")
