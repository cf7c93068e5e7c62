"""The simulated cluster's restart policies. A server exits with 0 when it is stopped, as PostgreSQL and Redis do."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from splitbrain.harness.core.events.base import Emit
from splitbrain.harness.core.events.projects import Booted
from splitbrain.harness.core.events.recovery import RestartedMeanwhile
from splitbrain.harness.core.protocols.restarts import Sighting
from splitbrain.harness.core.protocols.site import Node
from splitbrain.harness.core.records.absences import Restarts
from splitbrain.harness.core.records.restarts import Boot, Host, HostedContainer, RestartPolicy
from testkit.simulation.servers import DOWN, Effect
from testkit.simulation.stores import LOCK_LINE
from testkit.simulation.world import World

POOLER = "pooler"  # a container that is no node. Only a store that does not clear its lock has it
POOLER_POLICY = "always"


class SimulatedRestarter:
    """`Restarter` describes the methods."""

    def __init__(self, world: World, nodes: Sequence[Node], emit: Emit) -> None:
        self._world, self._emit = world, emit
        self._servers = {node.label: world.servers[node.name] for node in nodes}
        self._policy = RestartPolicy(world.store.restart)
        self._is_pooler_down = self._has_stale_lock = False
        self._pooler_started_at = 0.0

    async def describe_host(self) -> Host:
        containers = {name: HostedContainer(each.service, self._policy, each.name, is_tested=True) for name, each in self._servers.items()}
        if not self._world.store.clears_lock:
            containers[POOLER] = HostedContainer(POOLER, RestartPolicy(POOLER_POLICY), uses_store=True)
        return Host(containers, fails_at_power_cut=True)

    async def note_ports(self, names: Sequence[str]) -> None:
        pass

    async def kill(self, token: str, names: Sequence[str]) -> None:
        assert set(names) <= {POOLER}, "a power cut strikes all servers"
        if names:
            self._is_pooler_down = self._has_stale_lock = True
            self._world.note_left_down([POOLER])

    async def read_last_words(self, name: str) -> str:
        return LOCK_LINE if name == POOLER else ""

    async def shut_down(self, token: str, names: Sequence[str]) -> None:
        self._world.advance()
        self._is_pooler_down = True
        for server in self._servers.values():
            if (shard := self._world.find_shard(server)) is not None:
                shard.shut_down(server)
        self._world.inject(token, Effect(DOWN, frozenset(server.name for server in self._servers.values())))

    async def boot(self, token: str, names: Sequence[str]) -> Mapping[str, str]:
        self._start(token, names)
        return {}

    async def start_by_hand(self, token: str, names: Sequence[str]) -> None:
        if self._policy.is_set:
            self._world.note_left_down([self._servers[name].name for name in names if name != POOLER])
        self._start(token, names)

    def _start(self, token: str, names: Sequence[str]) -> None:
        self._world.advance()
        if POOLER in names:
            self._is_pooler_down, self._pooler_started_at = False, self._world.conditions.now
        if servers := set(names) - {POOLER}:
            assert servers == set(self._servers), "all have the same policy, and none depends on another"
            self._world.lift(token)

    async def observe(self, names: Sequence[str]) -> Mapping[str, Sighting]:
        self._world.advance()
        return {name: self._describe_pooler() if name == POOLER else self._describe(name) for name in names}

    async def restart(self, token: str, names: Sequence[str]) -> None:
        self._world.advance()
        servers = [self._servers[name] for name in names if name in self._servers]
        for server in servers:
            if (shard := self._world.find_shard(server)) is not None:
                shard.shut_down(server)
        self._world.inject(token, Effect(DOWN, frozenset(server.name for server in servers)))
        self._world.lift(token)

    def record_restarts(self, restarts: Restarts) -> None:
        self._emit(RestartedMeanwhile(restarts))

    async def crash(self, token: str, name: str) -> str:
        self._world.advance()
        server = self._servers[name]
        if (shard := self._world.find_shard(server)) is not None:
            shard.crash(server, token)
        self._world.inject(token, Effect(DOWN, frozenset({server.name})))
        self._world.lift(token)
        return ""

    def record_boot(self, boot: Boot) -> None:
        self._emit(Booted(boot))

    def _describe_pooler(self) -> Sighting:
        if self._has_stale_lock and not self._is_pooler_down:
            retries = int(self._world.conditions.now - self._pooler_started_at)
            return Sighting(False, is_restarting=True, code=1, policy=RestartPolicy(POOLER_POLICY, retries=retries), has_listened=True)
        is_running = not self._is_pooler_down
        return Sighting(is_running, is_ready=is_running, policy=RestartPolicy(POOLER_POLICY), has_listened=True)

    def _describe(self, name: str) -> Sighting:
        server, conditions = self._servers[name], self._world.conditions
        is_running = not conditions.has(DOWN, server.name)
        return Sighting(is_running, is_ready=conditions.has_started(server), started=str(server.serves_at), policy=self._policy)
