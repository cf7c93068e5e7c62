"""Restarts containers while another fault keeps a node away, for the fault `host_restart`, and records what becomes of each."""

from __future__ import annotations

import asyncio
from collections.abc import Collection, Mapping, Sequence

from msgspec.structs import replace

from splitbrain.harness.core.decisions.node_roles import list_data_nodes
from splitbrain.harness.core.decisions.readiness import start_ready_timeout
from splitbrain.harness.core.decisions.set_ups import summarize_set_up
from splitbrain.harness.core.nemesis.fault import Running
from splitbrain.harness.core.protocols.containers import Container
from splitbrain.harness.core.protocols.fault_backend import UndoEvidence
from splitbrain.harness.core.protocols.restarts import Restarter, Sighting
from splitbrain.harness.core.records.absences import Comeback, Condition, Restarts
from splitbrain.harness.core.records.restarts import Host
from splitbrain.harness.core.util.deadlines import Deadline
from splitbrain.nemeses.shared.data_markers import DataMarkers

START_S = 10.0  # for a container to show what it does without the node; one that only waits for it shows nothing
LOOP_RETRIES = 3  # fewer may be due to a peer that has restarted with it
MIN_RETURN_S = 70.0  # Docker delays a container that keeps exiting by up to a minute
REFILL_S, POLL_INTERVAL_S = 5.0, 0.2


def choose_one_of_each_kind(
    host: Host, containers: Mapping[str, Container], data_nodes: Collection[str], primaries: Collection[str], spared: Collection[str]
) -> list[str]:
    """Return a node for each way in which the system's containers and their users are set up.

    A primary is taken only if no other node with data is left, since its restart could set off another failover.
    """
    nodes = [each.node for each in host.containers.values() if (each.is_tested or each.uses_store) and each.node in containers]
    nodes = [node for node in nodes if node not in spared]
    if any(node in data_nodes and node not in primaries for node in nodes):
        nodes = [node for node in nodes if node not in primaries]
    # A coordinator may rewrite its files, so only those of the servers tell kinds apart.
    set_ups = {node: containers[node] if node in data_nodes else replace(containers[node], files={}) for node in nodes}
    return list({(node in data_nodes, summarize_set_up(set_up)): node for node, set_up in set_ups.items()}.values())


class RestartsMeanwhile:
    """Call `mark`, `restart` and, once the node is back, `finish`. The last also works alone. `restarts` is filled step by step."""

    def __init__(self, restarter: Restarter, running: Running, host: Host, restarts: Restarts) -> None:
        self._restarter, self._running, self._host, self.restarts = restarter, running, host, restarts
        self._token = str(restarts.of)
        self._markers = {comeback.node: DataMarkers(running.cluster, comeback.node) for comeback in restarts.comebacks}

    async def mark(self, containers: Mapping[str, Container]) -> None:
        """Mark the data folders of those of its nodes that are among these."""
        await asyncio.gather(*(self._markers[node].place(containers[node].data_folders) for node in self._markers.keys() & containers))

    async def restart(self) -> None:
        """Restart the containers, and see how each fares. Proxies go in turn, since one may need the name of another."""
        comebacks = self.restarts.comebacks
        for group in [[comeback] for comeback in comebacks] if self.restarts.are_proxies else [comebacks]:
            await self._restarter.restart(self._token, [comeback.container for comeback in group])
            await self._await_starts(group)
            await asyncio.gather(*map(self._look_for_data, group))

    async def _await_starts(self, group: Sequence[Comeback]) -> None:
        deadline = Deadline(START_S)
        while True:
            seen = await self._restarter.observe([comeback.container for comeback in group])
            for comeback in group:
                comeback.meanwhile = _classify(seen[comeback.container])
            silent = [comeback.node for comeback in group if comeback.meanwhile == "silent"]
            if not deadline.left() or all([await self._markers[node].are_gone() for node in silent]):
                return
            await asyncio.sleep(POLL_INTERVAL_S)

    async def _look_for_data(self, comeback: Comeback) -> None:
        markers = self._markers[comeback.node]
        if await markers.are_gone():
            comeback.erased = markers.folders
            is_server = comeback.node in list_data_nodes(self._running.cluster)
            comeback.was_empty = is_server and bool(await self._running.serves(comeback.node, REFILL_S))

    async def finish(self) -> UndoEvidence:
        """Wait until all are back, start those that nothing else would, and record the outcome."""
        await asyncio.gather(*map(self._await_return, self.restarts.comebacks))
        self._restarter.record_restarts(self.restarts)
        return {"exercised": True, "in_place": True}

    async def _await_return(self, comeback: Comeback) -> None:
        comeback.afterwards = await self._await_outcome(comeback.container)
        if comeback.afterwards == "down":
            await asyncio.gather(*(self._running.serves(node, START_S) for node in self.restarts.away))
            await self._restarter.start_by_hand(self._token, [comeback.container])
            await self._await_outcome(comeback.container)
        markers = self._markers[comeback.node]
        if await markers.are_gone():
            comeback.erased = markers.folders
        await markers.remove()

    async def _await_outcome(self, container: str) -> Condition:
        deadline = Deadline(max(MIN_RETURN_S, start_ready_timeout(self._running.target).limit_s), fixed=True)
        hosted = self._host.containers.get(container)  # a proxy may have been down already
        while True:
            seen = (await self._restarter.observe([container]))[container]
            if hosted is not None and seen.is_finished_job(hosted):
                return "finished"
            condition = _classify(seen)
            if condition in ("up", "down") or not deadline.left() or self._running.cluster.is_hurried:
                return condition
            await asyncio.sleep(POLL_INTERVAL_S)


def _classify(seen: Sighting) -> Condition:
    if seen.is_ready:
        return "up"
    if seen.is_down and not seen.is_left_to_swarm:
        return "down"
    return "looping" if seen.is_restarting and seen.policy.retries >= LOOP_RETRIES else "silent"
