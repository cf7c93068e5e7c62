"""Writes to the database a few times a second while the load goes to the application, to tell which of the two is down.

The writes use the database's own client and the run's prefix, so its `tidy` removes them. They are stored as events, not in the history.
At the end they are read back, which shows a loss past any cache of the application.
"""

from __future__ import annotations

import asyncio
import contextlib
import itertools
from typing import Any

from splitbrain.harness.clusters.attached.run_data import data_prefix
from splitbrain.harness.core.decisions.behind import PROBE_CONNECTIONS, PROBE_KEY
from splitbrain.harness.core.decisions.node_roles import list_serving_nodes
from splitbrain.harness.core.error_words import explain_error
from splitbrain.harness.core.events.load import DatabaseProbed
from splitbrain.harness.core.events.run import Untested
from splitbrain.harness.core.nemesis.fault import Running
from splitbrain.harness.core.protocols.capabilities import Register, Set, client_of, is_blocking, missing
from splitbrain.harness.core.util.deadlines import scale_limit
from splitbrain.harness.run.applications.probe_losses import ProbeLoss, ProbeWrite, find_losses
from splitbrain.harness.run.workers.interpreter import SECOND
from splitbrain.harness.store.events import EventLog

EVERY_S = 0.25
MIN_PAUSE_S = 0.02  # between writes that follow the application's
READ_BACK_LIMIT_S = 20.0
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
        self._name = f"{data_prefix(database.cluster.run_id)}{PROBE_KEY}"
        self._is_due = asyncio.Event()
        self.writes: list[ProbeWrite] = []

    def write_soon(self) -> None:
        """Follow a write of the application. A database that loses its last few milliseconds then loses both."""
        self._is_due.set()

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
                await self._pause(pending)
        finally:
            if pending:  # a write that arrived after the clean-up would stay
                await asyncio.wait(pending, timeout=TIMEOUT_S + CLOSE_LIMIT_S)
            self._store_batch()
            await _close(self._idle_client)

    async def _pause(self, pending: set[asyncio.Task[str]]) -> None:
        """Wait for the next regular write. One that is due may come sooner, while the database answers."""
        self._is_due.clear()
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(EVERY_S):
                await asyncio.sleep(MIN_PAUSE_S)
                await asyncio.wait(pending)
                if any(task.result() for task in pending):
                    await asyncio.sleep(EVERY_S)
                await self._is_due.wait()

    async def find_losses(self) -> list[ProbeLoss]:
        """Read the writes back. Warn if that fails on every server."""
        problem, limit_s = "", scale_limit(READ_BACK_LIMIT_S)
        for _ in list_serving_nodes(self._database.target, self._database.cluster):
            client = None
            try:
                client = self._make_client(scale_limit(FIRST_TIMEOUT_S))
                return await asyncio.wait_for(self._read_back(client), limit_s)
            except Exception as error:  # the target's client may fail in any way
                problem = explain_error(error)
            finally:
                await _close(client)
        self._events.emit(Untested(says=f"a cache could hide lost writes, since the database could not be read directly: {problem}"))
        return []

    async def _read_back(self, client: Any) -> list[ProbeLoss]:
        await client.open()
        elements = set(await client.elements(self._name, ext=None)) if self._capability is Set else set()

        async def is_kept(write: ProbeWrite) -> bool:
            if self._capability is Set:
                return write.number in elements
            return bool(await client.read(f"{self._name}{write.number}", ext=None) == write.number)

        losses = await find_losses(self.writes, is_kept)
        if losses and losses[-1].writes[-1] == max(self.writes):  # no fault came after that one
            raise LookupError("the server lacks the latest write, so it may only lag")
        return losses

    async def _write(self, timeout_s: float, is_recorded: bool = True) -> str:
        """Write once. Return the error, or ""."""
        client, self._idle_client = self._idle_client, None
        number, start, problem = next(self._numbers), self._events.now(), ""
        try:
            async with asyncio.timeout(timeout_s):
                if client is None:
                    client = self._make_client(timeout_s)
                    await client.open()
                await self._send(client, number)
        except Exception as error:  # the target's client may fail in any way
            problem = explain_error(error)
        if is_recorded:
            self._record(number, start, is_ok=not problem)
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

    async def _send(self, client: Any, number: int) -> None:
        if self._capability is Register:  # a new key each time, so that no write waits for another's lock
            await client.write(f"{self._name}{number}", number, ext=None)
        else:
            await client.add(self._name, number, ext=None)

    def _record(self, number: int, start: int, is_ok: bool) -> None:
        end = self._events.now()
        if is_ok:
            if self.get_serving_since() is None:
                self._serving_since = end
            self._served_at = end
        self.writes.append(ProbeWrite(number, start, end, is_ok))
        self._batch.append((start, end, is_ok))
        if len(self._batch) >= BATCH_SIZE:
            self._store_batch()

    def _store_batch(self) -> None:
        if self._batch:
            self._events.emit(DatabaseProbed(self._batch))
            self._batch = []


async def _close(client: Any) -> None:
    if client is not None:
        with contextlib.suppress(Exception):  # errors on close are irrelevant
            await asyncio.wait_for(client.close(), CLOSE_LIMIT_S)
