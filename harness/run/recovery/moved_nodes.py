"""Waits for a project's proxies to find the nodes that have new addresses, and records who still uses the old ones.

Using an old address is no failure by itself: a Sentinel or a client library keeps trying one long after it has found the new one. But a
proxy has one address for each server, so it has then lost that server, even if another one takes the writes. Its resolver may keep an
address for a while, which is only an outage.
"""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from itertools import pairwise

from splitbrain.harness.clusters.survey.detection import find_proxy_program
from splitbrain.harness.core.events.base import EventSink
from splitbrain.harness.core.events.cluster import Caller, NodeMoved, RecordedMove
from splitbrain.harness.core.events.recovery import NotRecovered
from splitbrain.harness.core.events.run import Untested
from splitbrain.harness.core.protocols.addresses import AddressMover, Move
from splitbrain.harness.core.protocols.cluster import Cluster, Say

# MySQL Router 9.7 keeps an address for 60 s, with a jitter of 20 %. ProxySQL looks once a minute for those that are older than its limit.
PROXY_LIMIT_S = 75.0
MIN_QUIET_S = 5.0  # longer than the usual interval of a proxy's checks
POLL_S = 1.0


class MovedNodes:
    """The last wait of a run's recovery. Its limits count from the start of the node that has moved."""

    def __init__(self, cluster: Cluster, has_via: bool, events: EventSink, say: Say, stop: asyncio.Event) -> None:
        self._cluster, self._has_via, self._events, self._say, self._stop = cluster, has_via, events, say, stop

    async def has_moves(self) -> bool:
        """Return whether any node has got a new address."""
        return self._cluster.mover is not None and bool(await self._cluster.mover.list_moves())

    async def await_proxies(self, least_limit_s: float) -> None:
        """Wait until no proxy uses an old address. Record who still does, and emit `not-recovered` for the proxies among them."""
        mover = self._cluster.mover
        if mover is None or not await self.has_moves():
            return
        proxies = await self._list_proxies()
        moves = await self._follow_proxies(mover, proxies, max(PROXY_LIMIT_S, least_limit_s))
        if self._stop.is_set():
            return
        for move in moves:
            callers = [self._describe_caller(node, proxies) for node in list_callers(move)]
            self._events.emit(NodeMoved(RecordedMove(move.node, list(move.old), list(move.new), callers)))
            self._warn_of_services(move, callers)
        for proxy, move in _find_lost_servers(moves, proxies).items():
            says = f"it still looks for {move.node} at its old address"
            self._events.emit(NotRecovered(node=proxy, waited_s=round(move.age_s, 1), says=says, is_stuck=True))

    async def _follow_proxies(self, mover: AddressMover, proxies: set[str], limit_s: float) -> Sequence[Move]:
        """Return the moves as they are once the proxies have stopped calling, or their time is up."""
        moves, is_announced = await mover.list_moves(), False
        if proxies:  # their next check may not have been due yet
            await asyncio.sleep(max(0.0, MIN_QUIET_S - min(move.age_s for move in moves)))
        while True:
            moves = await mover.list_moves()
            # Only a call after the limit ends the wait, since the silence after a proxy's last one takes time to show.
            lost = _find_lost_servers(moves, proxies)
            awaited = [proxy for proxy, move in lost.items() if move.age_s - move.calls[proxy][-1] < limit_s]
            if not awaited or self._stop.is_set():
                return moves
            if not is_announced:
                self._say(f"waiting for {', '.join(awaited)} to find the new address, until {limit_s:.0f} s after the move")
                is_announced = True
            await asyncio.sleep(POLL_S)

    async def _list_proxies(self) -> set[str]:
        containers = await self._cluster.read_containers()
        proxies = {node for node, container in containers.items() if find_proxy_program(container)}
        entry = self._cluster.entry_point
        if self._has_via and entry is not None:
            proxies.update(entry.proxies)
        return proxies.intersection(self._cluster.apart)  # a server's container may run a proxy too, and is judged as a server

    def _describe_caller(self, name: str, proxies: set[str]) -> Caller:
        node = next((node for node in self._cluster.nodes if node.name == name), None)
        if name in proxies:
            return Caller(name, "proxy")
        if node is None or name in self._cluster.apart:
            return Caller(name, "service")
        return Caller(name, "member", node.instance.role if node.instance is not None else "")

    def _warn_of_services(self, move: Move, callers: Sequence[Caller]) -> None:
        """Nothing else may show that they are broken, since they need not be under load."""
        for caller in callers:
            if caller.kind == "service":
                says = f"{caller.node} still connected to the old address of {move.node} at the end, so it may need a restart after a move"
                self._events.emit(Untested(says=says))


def _find_lost_servers(moves: Sequence[Move], proxies: set[str]) -> dict[str, Move]:
    """Return proxy -> a move whose old address it still calls."""
    return {proxy: move for move in moves for proxy in list_callers(move) if proxy in proxies}


def list_callers(move: Move) -> list[str]:
    """Return those who still use the old address."""
    return sorted(caller for caller, ages_s in move.calls.items() if _is_still_calling(ages_s))


def _is_still_calling(ages_s: Sequence[float]) -> bool:
    """A caller has stopped once it has been silent for much longer than between its recent calls."""
    pauses_s = [earlier - later for earlier, later in pairwise(ages_s)]
    return ages_s[-1] < max([MIN_QUIET_S, *(2 * pause_s for pause_s in pauses_s)])
