"""Waits until the proxies that a row has restarted serve as they did before, and records those that do not."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from pathlib import Path

from splitbrain.harness.core.decisions.readiness import RETRY_INTERVAL_S, start_ready_timeout
from splitbrain.harness.core.events.base import EventSink
from splitbrain.harness.core.events.recovery import EXITED, NotRecovered
from splitbrain.harness.core.nemesis.fault import Running
from splitbrain.harness.core.protocols.cluster import Say
from splitbrain.harness.core.util import clock
from splitbrain.harness.core.util.log_tail import quote_log
from splitbrain.harness.run.preflight.proxy_probe import ProxyProbe

SILENT_S = 2.0  # a shorter wait is not worth a message
NO_SERVERS = "the servers themselves accepted no write either"


class RestartedProxies:
    """One step of a run's recovery, after the servers are ready."""

    def __init__(self, probe: ProxyProbe, running: Running, events: EventSink, logs: Path, say: Say, stop: asyncio.Event) -> None:
        self._probe, self._running, self._events, self._logs = probe, running, events, logs
        self._say, self._stop = say, stop

    async def wait(self) -> list[NotRecovered]:
        """Emit and return an event for each proxy that does not serve again. One that only lacks the proxy behind it gets none."""
        began, deadline, is_announced = clock.monotonic(), start_ready_timeout(self._running.target), False
        outages = await self._find_outages(self._probe.nodes)
        while outages and deadline.left() and not self._stop.is_set():
            if not is_announced and clock.monotonic() - began > SILENT_S:
                self._say(f"the nodes are ready; waiting up to {deadline.limit_s:.0f} s for {', '.join(outages)} to serve again")
                is_announced = True
            await asyncio.sleep(RETRY_INTERVAL_S)
            outages = await self._find_outages(list(outages))
        if not outages or self._stop.is_set():
            return []
        doubt = "" if await self._probe.do_servers_accept_writes() else NO_SERVERS
        waited_s = round(clock.monotonic() - began, 1)
        culprits = [node for node in outages if self._probe.is_inner(node)] or list(outages)
        unrecovered = [await self._describe(node, outages[node], waited_s, doubt) for node in culprits]
        for event in unrecovered:
            self._events.emit(event)
        return unrecovered

    async def _find_outages(self, nodes: Sequence[str]) -> dict[str, str]:
        return {node: problem for node in nodes if (problem := await self._probe.explain_outage(node))}

    async def _describe(self, node: str, problem: str, waited_s: float, doubt: str) -> NotRecovered:
        status = await self._running.cluster.status(node)
        has_exited = not status.running and status.exit_code is not None
        says = f"{EXITED} {status.exit_code}" if has_exited else f"requests through it fail ({problem})"
        return NotRecovered(node, waited_s, says + quote_log(self._logs, node), is_stuck=has_exited, doubt="" if has_exited else doubt)
