"""The simulated cluster's `AddressMover`."""

from __future__ import annotations

from splitbrain.harness.core.protocols.addresses import Move
from testkit.simulation.servers import Server
from testkit.simulation.world import World

RECENT_CALLS_S = (1.0, 0.0)


def get_address(node: str, moves: int) -> str:
    """Return a node's address after this many moves."""
    return f"10.0.{moves}.{node.removeprefix('n')}"


class SimulatedMover:
    """Unless the store `follows_names`, a server that has moved is lost to all others."""

    def __init__(self, world: World) -> None:
        self._world = world
        self._moved: dict[str, Server] = {}

    def explain_unmovable(self, node: str) -> str:
        return ""

    async def take_addresses(self, node: str) -> list[str]:
        self._world.advance()
        server = self._moved[node] = self._world.servers[node]
        server.moves += 1
        server.is_lost = not self._world.store.follows_names
        return [get_address(node, server.moves - 1)]

    async def list_moves(self) -> list[Move]:
        return [self._describe(server) for server in self._moved.values()]

    def _describe(self, server: Server) -> Move:
        callers = [node for node in self._world.servers if node != server.name and server.is_lost]
        old, new = (get_address(server.name, moves) for moves in (server.moves - 1, server.moves))
        age_s = self._world.conditions.now - (server.serves_at or 0.0)
        return Move(server.name, [old], [new], dict.fromkeys(callers, RECENT_CALLS_S), age_s)
