"""Passes a change of the cluster's nodes on to the faults, the final phase and the clients."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

from splitbrain.harness.core.events.base import EventSink
from splitbrain.harness.core.nemesis.fault import Running
from splitbrain.harness.run.load.clients import Clients
from splitbrain.harness.run.recovery.final_phase import FinalPhase
from splitbrain.harness.run.watchers.node_follower import NodeFollower


class NodeChanges:
    """Give `follower` the run's events. `clients` is None if they talk to a proxy or an application, and not to these nodes."""

    def __init__(self, running: Running, events: EventSink, final: FinalPhase, clients: Clients | None) -> None:
        self._running, self._final, self._clients = running, final, clients
        self._fault_workers: list[Any] = []
        self.follower = NodeFollower(running, events, self._follow)

    def add_fault_workers(self, workers: Iterable[Any]) -> None:
        """Keep the `view` of these workers up to date."""
        self._fault_workers += workers

    def _follow(self) -> None:
        running = self._running
        for worker in self._fault_workers:
            worker.view = worker.view._replace(nodes=running.names, roles=running.roles).of(running.cluster)
        self._final.follow_nodes()
        if self._clients is not None and (nodes := self.follower.list_loadable()):
            self._clients.move_to(nodes)
