"""The application's part in a run whose faults hit the database behind it (core/decisions/behind.py)."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator
from pathlib import Path

from splitbrain.harness.core.decisions.node_roles import list_serving_nodes, make_application_cluster, make_target_site
from splitbrain.harness.core.decisions.readiness import await_node, await_ready, retry_hook
from splitbrain.harness.core.events.load import Behind, Via
from splitbrain.harness.core.events.recovery import NotRecovered
from splitbrain.harness.core.events.run import Warned
from splitbrain.harness.core.events.subject import RisksRead
from splitbrain.harness.core.nemesis.fault import Running
from splitbrain.harness.core.op import OK, Op
from splitbrain.harness.core.protocols.cluster import Say
from splitbrain.harness.core.protocols.site import Access
from splitbrain.harness.core.settings.durations import parse_max_outage
from splitbrain.harness.core.util.deadlines import Deadline
from splitbrain.harness.core.util.user_code import call_hook
from splitbrain.harness.run.applications.application_recovery import POLL_S, ApplicationRecovery
from splitbrain.harness.run.applications.database_probe import DatabaseProbe
from splitbrain.harness.run.applications.probe_losses import ProbeLoss
from splitbrain.harness.run.clients.lasting_data import announce_lasting_data
from splitbrain.harness.run.planning.setup import Setup
from splitbrain.harness.run.watchers.primary_watcher import PrimaryWatcher
from splitbrain.harness.run.workers.interpreter import SECOND
from splitbrain.harness.store.events import EventLog

STOP_LIMIT_S = 2.0  # many development servers ignore SIGTERM
DEMOTION_LIMIT_S = 30.0  # Redis Sentinel takes 10 s or more


class Application:
    """The application in front of a running database. In its own `running`, only its nodes belong to the target."""

    def __init__(self, setup: Setup, database: Running, events: EventLog) -> None:
        target, entry = setup.load_target, database.cluster.entry_point
        assert entry is not None
        self._database, self._entry, self._events = database, entry, events
        self._plan, self._op_timeout_s = setup.plan, setup.plan.op_timeout
        self.name, self.nodes = entry.name, list(entry.nodes)
        self.layout = entry.layout
        self._read_only = setup.workload.read_only
        self._has_risky_database = False
        self.running = Running(target, make_application_cluster(database.cluster, target), self._make_access)
        self._probe: DatabaseProbe | None = None
        limit_s = float(target.opt["ready_timeout"])
        max_outage_s = parse_max_outage(setup.plan.max_outage, setup.failover_s)
        self.recovery = ApplicationRecovery(
            events.now, self._get_serving_since, setup.workload.read_only, self._op_timeout_s, limit_s, max_outage_s
        )

    def _make_access(self, name: str) -> Access:
        target, cluster, _ = self.running
        node = next(node for node in (*cluster.nodes, *cluster.former_nodes) if node.name == name)
        return target.access(node, make_target_site(cluster), self._op_timeout_s)

    def _get_serving_since(self) -> int | None:
        return 0 if self._probe is None else self._probe.get_serving_since()

    def record(self) -> None:
        """Record the application, and that the load goes through it."""
        system = next(node.instance.system for node in self._database.cluster.nodes if node.instance and node.instance.serves)
        programs = sorted(set(filter(None, self._entry.proxies.values())))
        self._events.emit(Behind(application=self.name, database=system, nodes=self.nodes, proxies=programs))
        loaded = {*self.nodes, *self.layout.servers}
        on_the_way = [node for node, program in self._entry.proxies.items() if program or node in loaded]
        self._events.emit(Via(self.nodes, self._entry.port, self.name, proxies=on_the_way))

    async def bring_up(self, folder: Path) -> None:
        """Check the application and set it up, as if it were the run's only target. Then try the probe."""
        target, cluster, access = self.running
        for warning in await call_hook(target.preflight, make_target_site(cluster)):
            self._events.emit(Warned(warning))
        await await_ready(target, cluster, access, folder)
        self._database.cluster.needs_application_tidying = True
        announce_lasting_data(self._plan, self.running, self._events)
        await retry_hook(target, "set_up", cluster, folder)
        await self._prepare_probe()

    async def _prepare_probe(self) -> None:
        target, cluster, access = self._database
        await call_hook(target.read_settings, access(list_serving_nodes(target, cluster)[0]))
        probe = DatabaseProbe(self._database, self._events)
        if obstacle := await probe.find_obstacle():
            says = f"the database cannot be probed, so its outages cannot be told from those of {self.name}: {obstacle}"
            self._events.emit(Warned(says))
        else:
            self._probe = probe

    @contextlib.asynccontextmanager
    async def probe_database(self) -> AsyncIterator[None]:
        """Probe the database during the block."""
        if self._probe is None:
            yield
            return
        self._has_risky_database = any(event.risks.found for event in self._events.log.select(RisksRead))
        probing = asyncio.create_task(self._probe.watch())
        try:
            yield
        finally:
            probing.cancel()
            await asyncio.wait([probing])

    def observe(self, op: Op) -> None:
        """Take note of a recorded op."""
        self.recovery.observe(op)
        is_acknowledged_write = op.is_client and op.type == OK and op.f not in self._read_only
        if self._probe is not None and self._has_risky_database and is_acknowledged_write:
            self._probe.write_soon()

    async def find_database_losses(self) -> list[ProbeLoss]:
        """Return which of the probe's writes are gone."""
        return [] if self._probe is None else await self._probe.find_losses()

    def get_last_database_failure(self) -> int:
        """Return when a write to the database last failed, or 0. Without a probe, that is the time of the last fault."""
        if self._probe is None:
            return self.recovery.faulted_at
        return max((write.end for write in self._probe.writes if not write.is_ok), default=0)

    async def restart(self) -> str:
        """Restart the application and its caches, which only a copy allows. Return why it does not serve again, or ""."""
        target, _, access = self.running
        cluster = make_application_cluster(self._database.cluster, target)
        servers = self.layout.servers or self.nodes
        try:
            await cluster.stop([*servers, *self.layout.caches], STOP_LIMIT_S)
        finally:
            await cluster.start([*self.layout.caches, *servers])
        limit_s = float(target.opt["ready_timeout"])
        replies = await asyncio.gather(*(await_node(target, cluster, access(node), limit_s) for node in self.nodes))
        return next(filter(None, replies), "")

    async def await_calm(self, primaries: PrimaryWatcher, say: Say, stop: asyncio.Event) -> str:
        """Wait for the application after an episode. Return "", or that it stayed broken."""
        await self._await_demotion(primaries, stop)
        if await self.recovery.wait(say, stop):
            return f"{self.name} was still failing at {self._events.now() / SECOND:.1f} s"
        return ""

    async def await_recovery(self, primaries: PrimaryWatcher, say: Say, stop: asyncio.Event) -> list[NotRecovered]:
        """Wait for the application after the final heal. Emit and return an event `not-recovered` for each node that stays broken."""
        await self._await_demotion(primaries, stop)
        unrecovered = await self.recovery.wait(say, stop)
        for event in unrecovered:
            self._events.emit(event)
        return unrecovered

    async def _await_demotion(self, primaries: PrimaryWatcher, stop: asyncio.Event) -> None:
        """Wait for a replaced primary to step down. Until then, an application that still writes to it looks healthy."""
        if primaries.has_hook:
            await primaries.poll()
        deadline = Deadline(DEMOTION_LIMIT_S)
        while any(map(primaries.claims.is_deposed, self._database.names)) and deadline.left() and not stop.is_set():
            await asyncio.sleep(POLL_S)
            self.recovery.note_fault()
