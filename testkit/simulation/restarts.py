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
from testkit.simulation.world import World


class SimulatedRestarter:
    """`Restarter` describes the methods."""

    def __init__(self, world: World, nodes: Sequence[Node], emit: Emit) -> None:
        self._world, self._emit = world, emit
        self._servers = {node.label: world.servers[node.name] for node in nodes}
        self._policy = RestartPolicy(world.store.restart)

    async def describe_host(self) -> Host:
        containers = {name: HostedContainer(each.service, self._policy, each.name, is_tested=True) for name, each in self._servers.items()}
        return Host(containers, fails_at_power_cut=True)

    async def shut_down(self, token: str, names: Sequence[str]) -> None:
        self._world.advance()
        for server in (self._servers[name] for name in names):
            if (shard := self._world.find_shard(server)) is not None:
                shard.shut_down(server)
        self._world.inject(token, Effect(DOWN, frozenset(self._servers[name].name for name in names)))

    async def boot(self, token: str, names: Sequence[str]) -> Mapping[str, str]:
        self._start(token, names)
        return {}

    async def start_by_hand(self, token: str, names: Sequence[str]) -> None:
        if self._policy.is_set:
            self._world.note_left_down([self._servers[name].name for name in names])
        self._start(token, names)

    def _start(self, token: str, names: Sequence[str]) -> None:
        assert set(names) == set(self._servers), "all have the same policy, and none depends on another"
        self._world.advance()
        self._world.lift(token)

    async def observe(self, names: Sequence[str]) -> Mapping[str, Sighting]:
        self._world.advance()
        return {name: self._describe(name) for name in names}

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

    def _describe(self, name: str) -> Sighting:
        server, conditions = self._servers[name], self._world.conditions
        is_running = not conditions.has(DOWN, server.name)
        return Sighting(is_running, is_ready=conditions.has_started(server), started=str(server.serves_at), policy=self._policy)
