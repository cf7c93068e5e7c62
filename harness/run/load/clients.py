"""Owns the clients of a run's load: how they connect, which node each one uses, and when they must stay away."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from typing import Any

from splitbrain.harness.core.errors import Definite
from splitbrain.harness.core.events.base import EventSink
from splitbrain.harness.core.events.load import Backoff, ClientsPaused
from splitbrain.harness.core.events.run import Untested
from splitbrain.harness.core.nemesis.fault import Running
from splitbrain.harness.core.protocols.capabilities import is_blocking
from splitbrain.harness.core.protocols.site import Access
from splitbrain.harness.core.protocols.workload import Workload
from splitbrain.harness.core.records.write_samples import IS_SAMPLING
from splitbrain.harness.run.clients.client_routes import ClientRoutes, EntryRoutes
from splitbrain.harness.run.clients.leader_routes import LeaderRoutes
from splitbrain.harness.run.watchers.node_follower import can_move_clients
from splitbrain.harness.run.workers.client_worker import BACK_OFF_MAX_S, LOAD_BACK_OFF_MAX_S, ClientWorker


class Clients:
    """The workers of the client threads, in `workers`.

    loaded               the system that gets the load
    plane                the fault backend, which has the clients' relay
    get_least_timeout_s  the timeout that a new client needs, if that is longer than --op-timeout
    routes               by default, the threads are spread over the nodes in `serving`
    """

    def __init__(
        self,
        workload: Workload,
        loaded: Running,
        make_client: Callable[[Access], Any],
        plane: Any,
        events: EventSink,
        get_least_timeout_s: Callable[[], float],
        routes: ClientRoutes | None = None,
    ) -> None:
        self._workload, self._loaded, self._make_client = workload, loaded, make_client
        self._plane, self._events, self._get_least_timeout_s = plane, events, get_least_timeout_s
        self._is_blocking = is_blocking(loaded.target.client_class())
        self._is_relayed = False
        self._generation = 0
        self._is_paused = self.was_paused = False
        self.serving = list(workload.context.nodes)
        self.routes = routes or ClientRoutes(loaded, self.serving)
        self.workers = [self._make_worker(thread) for thread in range(workload.context.concurrency)]
        self._readers: list[ClientWorker] = []
        self.leader_routes = LeaderRoutes(loaded.target, workload, self.routes, self.workers, events)

    def _make_worker(self, thread: int) -> ClientWorker:
        sessions: dict[int, dict[str, Any]] = {}  # by generation; each outlives the thread's clients
        node = self.routes.choose_node(thread)
        worker = ClientWorker(self._workload, partial(self._open_client, sessions), node, self._is_blocking, self._note_activity)
        worker.is_behind_proxy = isinstance(self.routes, EntryRoutes) and len(self.serving) > 1
        return worker

    def forget_sessions(self) -> None:
        """Let later clients begin without the causal tokens of earlier ones. An emptied ZooKeeper refuses those for ever."""
        self._generation += 1

    def _open_client(self, sessions: dict[int, dict[str, Any]], node: str) -> Any:
        session = sessions.setdefault(self._generation, {})
        if self._is_paused:
            raise Definite("not sent: the clients are disconnected while the run waits for the servers")
        access = self.routes.make_access(node)
        site = self._plane.site(access.site, node)  # it leads through the relay, if there is one
        timeout_s = max(access.timeout_s, self._get_least_timeout_s())
        return self._make_client(access._replace(site=site, timeout_s=timeout_s, session=session))

    def _note_activity(self, node: str) -> None:
        """Tell the fault backend that a client of this node is about to act."""
        if self._is_relayed:
            self._plane.bind_client(self.routes.make_access(node).site, node)

    async def start_relay(self) -> None:
        """Send the load through the fault backend's relay, so that faults can isolate clients."""
        await self._plane.start_relay()
        self._is_relayed = True

    def add_readers(self) -> list[ClientWorker]:
        """Return a new worker for each node that gets load. They connect as the load's own do, and pause with them."""
        first_threads = {self.routes.choose_node(thread): thread for thread in reversed(range(len(self.serving)))}
        self._readers = [self._make_worker(thread) for thread in sorted(first_threads.values())]
        return self._readers

    def make_sampling_workers(self, workload: Workload | None = None) -> list[ClientWorker]:
        """Return a new worker for each serving node, whose requests are not recorded and go around the relay."""

        def open_client(node: str) -> Any:
            return self._make_client(self._loaded.access(node)._replace(session={IS_SAMPLING: True}))

        nodes = [] if self._is_paused else self.serving
        return [ClientWorker(workload or self._workload, open_client, node, self._is_blocking) for node in nodes]

    @contextlib.contextmanager
    def retry_soon(self) -> Iterator[None]:
        """Let failing clients retry soon during the block, so that the end of an outage is seen promptly."""
        self._events.emit(Backoff(LOAD_BACK_OFF_MAX_S))
        for worker in (*self.workers, *self._readers):
            worker.max_backoff_s = LOAD_BACK_OFF_MAX_S
        yield
        for worker in self.workers:  # the few retries of the final reads must cover a longer time
            worker.max_backoff_s = BACK_OFF_MAX_S

    def pause(self, is_paused: bool) -> None:
        """Keep the clients disconnected while an attached system recovers, or let them connect again."""
        if is_paused != self._is_paused:
            self._events.emit(ClientsPaused(is_paused))
        self._is_paused = is_paused
        if is_paused:
            self.was_paused = True
            for worker in (*self.workers, *self._readers):
                worker.reconnect()

    def retire(self) -> None:
        """Give up every connection. The next operations make new ones."""
        for worker in self.workers:
            worker.retire()

    def move_to(self, nodes: Sequence[str]) -> None:
        """Spread the clients over these nodes if that is safe. Otherwise record which of them get no load."""
        if not can_move_clients(self._workload):
            if unloaded := [node for node in nodes if node not in self.serving]:
                says = f"{', '.join(unloaded)} got only the final reads, since this workload's clients must stay with their nodes"
                self._events.emit(Untested(says=says))
            return
        self.serving[:] = nodes  # `routes` and the clients' restarts share this list
        for thread, worker in enumerate(self.workers):
            worker.node = self.routes.choose_node(thread)
