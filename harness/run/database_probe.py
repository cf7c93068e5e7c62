"""Writes to the database a few times a second while the load goes to the application, to tell which of the two is down.

The writes use the database's own client and the run's prefix, so its `tidy` removes them. They are stored as events, not in the history.
"""

from __future__ import annotations

import asyncio
import contextlib
import itertools
from typing import Any

from splitbrain.harness.clusters.attached.run_data import data_prefix
from splitbrain.harness.core.behind import PROBE_CONNECTIONS, PROBED_EVENT
from splitbrain.harness.core.errors import summarize_error
from splitbrain.harness.core.node_roles import list_serving_nodes
from splitbrain.harness.core.protocols.capabilities import Register, Set, client_of, is_blocking, missing
from splitbrain.harness.core.protocols.fault import Running
from splitbrain.harness.core.util.deadlines import scale_limit
from splitbrain.harness.run.interpreter import SECOND
from splitbrain.harness.store.events import EventLog

EVERY_S = 0.25
TIMEOUT_S = PROBE_CONNECTIONS * EVERY_S  # so writes that hang do not delay the next one
FIRST_TIMEOUT_S, FIRST_ATTEMPTS = 5.0, 3
CLOSE_LIMIT_S = 1.0
BATCH_SIZE = 8
MAX_GAP_NS = 3 * SECOND  # without a success for longer, the database no longer counts as serving


class DatabaseProbe:
    """The probe of one run. While the database is healthy, it has one client."""

    def __init__(self, database: Running, events: EventLog) -> None:
        self._database, self._events = database, events
        self._capability: type = Register if "register" in database.target.workloads else Set
        self._numbers, self._turns = itertools.count(1), itertools.count()
        self._idle_client: Any = None
        self._batch: list[tuple[int, int, bool]] = []
        self._serving_since = self._served_at = 0

    def get_serving_since(self) -> int | None:
        """Return since when the database has accepted writes, or None if it does not now."""
        return self._serving_since if self._events.now() - self._served_at <= MAX_GAP_NS else None

    async def find_obstacle(self) -> str:
        """Try a write before the load. Return why the database cannot be probed, or ""."""
        client = self._database.target.client_class()
        if missing(client, self._capability) or is_blocking(client):
            return "its target has no suitable client"
        problem = ""
        for _ in range(FIRST_ATTEMPTS):
            problem = await self._write(scale_limit(FIRST_TIMEOUT_S), is_recorded=False)
            if not problem:
                break
        return problem

    async def watch(self) -> None:
        """Probe until cancelled."""
        pending: set[asyncio.Task[str]] = set()
        try:
            while True:
                pending = {task for task in pending if not task.done()}
                if len(pending) < PROBE_CONNECTIONS:
                    pending.add(asyncio.create_task(self._write(TIMEOUT_S)))
                await asyncio.sleep(EVERY_S)
        finally:
            if pending:  # a write that arrived after the clean-up would stay
                await asyncio.wait(pending, timeout=TIMEOUT_S + CLOSE_LIMIT_S)
            self._store_batch()
            await _close(self._idle_client)

    async def _write(self, timeout_s: float, is_recorded: bool = True) -> str:
        """Write once. Return the error, or ""."""
        client, self._idle_client = self._idle_client, None
        start, problem = self._events.now(), ""
        try:
            async with asyncio.timeout(timeout_s):
                if client is None:
                    client = self._make_client(timeout_s)
                    await client.open()
                await self._send(client)
        except Exception as error:  # the target's client may fail in any way
            problem = summarize_error(error)
        if is_recorded:
            self._record(start, is_ok=not problem)
        if not problem and self._idle_client is None:
            self._idle_client = client
        else:
            await _close(client)
        return problem

    def _make_client(self, timeout_s: float) -> Any:
        """Return a client of the next server in turn, since the last one may be the only one that is down."""
        target, cluster, access = self._database
        servers = list_serving_nodes(target, cluster)
        server = servers[next(self._turns) % len(servers)]
        return client_of(target.client(access(server)._replace(session={}, timeout_s=timeout_s)), self._capability)

    async def _send(self, client: Any) -> None:
        name, number = f"{data_prefix(self._database.cluster.run_id)}probe", next(self._numbers)
        if self._capability is Register:  # a new key each time, so that no write waits for another's lock
            await client.write(f"{name}{number}", number, ext=None)
        else:
            await client.add(name, number, ext=None)

    def _record(self, start: int, is_ok: bool) -> None:
        end = self._events.now()
        if is_ok:
            if self.get_serving_since() is None:
                self._serving_since = end
            self._served_at = end
        self._batch.append((start, end, is_ok))
        if len(self._batch) >= BATCH_SIZE:
            self._store_batch()

    def _store_batch(self) -> None:
        if self._batch:
            self._events.emit(PROBED_EVENT, {"probes": self._batch})
            self._batch = []


async def _close(client: Any) -> None:
    if client is not None:
        with contextlib.suppress(Exception):  # errors on close are irrelevant
            await asyncio.wait_for(client.close(), CLOSE_LIMIT_S)
