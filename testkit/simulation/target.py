"""The simulated store as a target. Its sites have the attribute `world`."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from typing import Any

import splitbrain as sb
from splitbrain.harness.core.decisions.role_poll import note_role_answer
from splitbrain.harness.core.protocols import shards
from splitbrain.harness.core.records.write_samples import IS_SAMPLING
from splitbrain.harness.core.util import clock
from testkit.simulation.manager import Manager, describe_coordination
from testkit.simulation.replication import Shard
from testkit.simulation.servers import PAUSED, Server
from testkit.simulation.stores import FAILOVER_S, STUCK_LINE
from testkit.simulation.world import TICK_S, World

PROGRAM, CONTROLLER_PROGRAM = "simulated-store", "simulated-controller"
REQUEST_S = 0.002
ASYNCHRONOUS = sb.Risk(("failover", "partition"), "the primary does not wait for its replicas", "Set waits_for_replicas")
SHORT_LOG = sb.Risk((), "the primary keeps no log for its followers", "Set keeps_log")
UNSYNCED = sb.Risk(("power-cut",), "writes are acknowledged before they are on the disk", "Set syncs")


def get_world(site: Any) -> World:
    """Return a site's world as it is now."""
    world: World = site.world
    world.advance()
    return world


class Client:
    """A server passes a write on to the primary, and answers a read of its own shard itself."""

    def __init__(self, access: sb.Access) -> None:
        self._access = access

    async def open(self) -> None:
        pass

    async def close(self) -> None:
        pass

    async def add(self, name: str, element: Any, ext: Any = None) -> None:
        world, server = await self._send()
        shard = _find_shard_of_key(world, name)
        primary = world.find_writer(server, shard)
        if primary is None:
            raise sb.Definite("no primary accepts writes")
        world.write(shard, primary, name, element)

    async def elements(self, name: str, ext: Any = None) -> list[Any]:
        sent = clock.monotonic()
        world, server = await self._send()
        shard = _find_shard_of_key(world, name)
        holder = server if server in shard.servers else world.find_writer(server, shard)
        if holder is None:
            raise sb.Definite("its shard has no primary")
        if holder.is_lost:
            raise sb.Definite("it has no peers")
        answer = [write for write in holder.log if write.key == name]
        if IS_SAMPLING not in (self._access.session or ()):
            world.note_read(sent, name, answer)
        return [write.element for write in answer]

    async def _send(self) -> tuple[World, Server]:
        """Wait until the server gets to the request."""
        await asyncio.sleep(REQUEST_S)
        world = get_world(self._access.site)
        server = world.servers[self._access.node.name]
        while world.conditions.has(PAUSED, server.name) or world.is_cut_from_clients(server):
            await asyncio.sleep(TICK_S)
            world.advance()
        if not world.conditions.is_awake(server):
            raise sb.Definite("connection refused")
        return world, server


def _name_key(run_id: str, shard: int) -> str:
    return f"{run_id}-shard{shard}"


def _find_shard_of_key(world: World, key: str) -> Shard:
    """A key that names no shard is in the first."""
    return next((shard for number, shard in enumerate(world.shards) if _name_key("", number) in key), world.shards[0])


class SimulatedStore(sb.Target):
    """Whichever store the Compose file describes."""

    name, workloads, passive_reads = "simulated", ("set",), True
    _has_polled = False

    @classmethod
    def recognise(cls, container: sb.Container) -> sb.Instance | None:
        if container.process(CONTROLLER_PROGRAM):
            return sb.Instance("Simulated store", "controller", serves=False)
        return sb.Instance("Simulated store") if container.process(PROGRAM) else None

    def client_class(self) -> type:
        return Client

    async def survey(self, site: sb.Site) -> sb.Survey:
        world = get_world(site)
        roles = {server.name: "primary" if server.leads else "replica" for shard in world.shards for server in shard.servers}
        problems = [problem for node in site.nodes if (problem := await self.ready(self.access(node, site)))]
        return sb.Survey(
            roles=roles,
            failover_s=FAILOVER_S,
            trouble=problems[0] if problems else "",
            fails_over=world.store.fails_over,
            unsuitable={"kill": "it may need an operator"} if world.founder else {},
            controller=world.controller.name if world.controller else "",
            coordination=describe_coordination(world),
        )

    async def inspect_failover_manager(self, site: sb.Site) -> Manager:
        return Manager(get_world(site))

    async def set_up(self, site: sb.Site) -> None:
        world = get_world(site)
        if len(world.shards) > 1 and world.store.names_shards:
            members = [tuple(server.name for server in shard.servers) for shard in world.shards]
            self.shards = [shards.Shard(nodes, _name_key(site.run_id, number)) for number, nodes in enumerate(members)]

    async def read_server_risks(self, access: sb.Access) -> Sequence[sb.Risk]:
        store = get_world(access.site).store
        has_risk = {ASYNCHRONOUS: store.nodes > 1 and not store.waits_for_replicas, UNSYNCED: not store.syncs}
        return [risk for risk, is_present in has_risk.items() if is_present]

    async def recycle_log(self, access: sb.Access) -> sb.Recycling:
        await asyncio.sleep(REQUEST_S)
        world = get_world(access.site)
        if world.store.keeps_log:
            return sb.Recycling(held_by="keeps_log")
        world.recycle_log(world.servers[access.node.name])
        return sb.Recycling(symptom=STUCK_LINE, risk=SHORT_LOG)

    async def read_clock(self, access: sb.Access) -> float:
        world = get_world(access.site)
        offset_s = world.offsets_s.get(access.node.name, 0.0) if world.store.obeys_skew else 0.0
        return world.conditions.now + offset_s

    def full_disk_actions(self) -> sb.FullDiskActions:
        async def press(access: sb.Access) -> None:
            world = get_world(access.site)
            if any(shard.lacks_space(world.servers[access.node.name]) for shard in world.shards):
                raise sb.Definite("No space left on device")

        return sb.FullDiskActions(press)

    async def ready(self, access: sb.Access) -> str | None:
        world = get_world(access.site)
        server = world.servers[access.node.name]
        if not world.conditions.is_awake(server):
            return f"{server.name} does not answer"
        shard = world.find_shard(server)
        return f"{server.name} has no primary" if shard is not None and shard.find_primary(server) is None else None

    async def in_sync(self, access: sb.Access) -> str | None:
        world = get_world(access.site)
        server = world.servers[access.node.name]
        shard = world.find_shard(server)
        if shard is None:
            return None
        primaries = shard.list_primaries()
        return None if len(primaries) == 1 and primaries[0].log == server.log else "it lags"

    async def primaries(self, site: sb.Site) -> list[str]:
        world = get_world(site)
        is_one_missed = world.store.misses_first_poll and not self._has_polled
        self._has_polled = True
        silent = world.shards[-1].servers if is_one_missed else []
        claimants = []
        for server in (server for shard in world.shards for server in shard.servers):
            has_answered = world.conditions.is_awake(server) and server not in silent
            note_role_answer(server.name, has_answered)
            if has_answered and server.leads:
                claimants.append(server.name)
        return claimants
