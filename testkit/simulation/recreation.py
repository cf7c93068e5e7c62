"""`down` and `up` on a simulated store."""

from __future__ import annotations

from collections.abc import Awaitable, Callable

from splitbrain.harness.core.events.base import Emit
from splitbrain.harness.core.events.projects import Backing, ProjectDown, ProjectStorage, ServiceStorage
from splitbrain.harness.core.protocols.fault_backend import Evidence
from testkit.simulation.faults import SimulatedFaults
from testkit.simulation.stores import Store
from testkit.simulation.world import World

PARENT_FOLDER, DATA_FOLDER = "/var/lib/store", "/var/lib/store/data"


class SimulatedRecreator:
    """Stops all servers cleanly, and erases their data unless a named volume holds it. The store needs no set-up afterwards."""

    after_up: Callable[[], Awaitable[None]] | None = None

    def __init__(self, world: World, faults: SimulatedFaults, emit: Emit) -> None:
        self._world, self._faults, self._emit = world, faults, emit

    async def take_down(self, token: str) -> Evidence:
        world, store = self._world, self._world.store
        evidence = await self._faults.stop(token, list(world.servers), limit_s=0.0)
        if not store.has_volumes or not store.mounts_data:
            for shard in world.shards:
                for server in shard.servers:
                    shard.erase(server, token)
        for shard in () if store.remembers_primary else world.shards:
            shard.forget_roles(token)
        for server in world.servers.values():  # the subnet is another
            server.moves += 1
            server.is_lost = not store.follows_names
        services = {server.service: _describe_storage(store) for shard in world.shards for server in shard.servers}
        self._emit(ProjectDown(ProjectStorage(services)))
        return evidence


def _describe_storage(store: Store) -> ServiceStorage:
    mounts = {DATA_FOLDER: Backing.IMAGE_VOLUME}
    if not store.has_volumes:
        return ServiceStorage(mounts, data_folders=[DATA_FOLDER])
    point = DATA_FOLDER if store.mounts_data else PARENT_FOLDER
    return ServiceStorage(mounts | {point: Backing.NAMED_VOLUME}, [point], [DATA_FOLDER], has_restart_policy=True)
