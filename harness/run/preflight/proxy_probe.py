"""Tells during a run whether a proxy in front of the system serves, whichever way the load takes."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence

from splitbrain.harness.clusters.attached.run_data import data_prefix
from splitbrain.harness.core.decisions.readiness import RETRY_INTERVAL_S, start_ready_timeout
from splitbrain.harness.core.errors import SetupError
from splitbrain.harness.core.nemesis.fault import Running
from splitbrain.harness.core.protocols import capabilities
from splitbrain.harness.core.protocols.entry_point import EntryPoint
from splitbrain.harness.core.protocols.site import Access
from splitbrain.harness.core.records.fronts import ProxyContainer
from splitbrain.harness.run.clients.client_routes import EntryRoutes
from splitbrain.harness.run.preflight.entry_check import NO_FAULTS, Request, allow_time, attempt
from splitbrain.harness.run.preflight.markers import MISSING, Marker, choose_marker_kind


class ProxyProbe:
    """Call `learn` before the first fault. Each request uses a new connection, and none is part of the history.

    nodes  those of the proxies, the outer ones first
    """

    def __init__(self, running: Running, serving: Sequence[str], proxies: Sequence[ProxyContainer]) -> None:
        self._running, self._serving = running, serving
        node_of = {node.label: node.name for node in running.cluster.nodes}
        self._proxies = {node_of[proxy.name]: proxy for proxy in proxies if proxy.name in node_of}
        self.nodes = list(self._proxies)
        self._writing: set[str] = set()  # the proxies that accepted a write before the first fault
        kind = choose_marker_kind(running.target.client_class(), capabilities.Set)
        assert kind is not None  # the proxies were found with it
        prefix = data_prefix(running.access(serving[0]).site.run_id)
        self._known = Marker(running.target, kind, f"{prefix}proxy")
        self._fresh = Marker(running.target, kind, f"{prefix}probe")

    async def learn(self) -> None:
        """Wait until each proxy serves, and note which accept writes. Raise SetupError if one does not serve."""
        deadline = start_ready_timeout(self._running.target)
        while problem := await self._find_first_problem():
            if not deadline.left():
                raise SetupError(problem, NO_FAULTS, "read the proxy's log")
            await asyncio.sleep(RETRY_INTERVAL_S)
        self._writing = {node for node in self.nodes if not await _try_each(self._fresh.write, self._list_ports(node))}

    async def _find_first_problem(self) -> str:
        if problem := await _try_each(self._known.write, self._list_servers()):
            return f"a value could not be written on the servers: {problem}"
        for node, proxy in self._proxies.items():
            if problem := await _try_each(self._known.find, self._list_ports(node)):
                return f"{proxy.service} does not serve even before the failure: {problem}"
        return ""

    async def explain_outage(self, node: str) -> str:
        """Return "" if a port of this proxy accepts a write, or else why none does. Of one that never did, a read is enough."""
        if node in self._writing:
            return await _try_each(self._fresh.write, self._list_ports(node))
        problem = await _try_each(self._known.find, self._list_ports(node))
        return "" if problem == MISSING else problem  # a server has answered

    def is_inner(self, node: str) -> bool:
        """Return whether another proxy passes its requests on to this one."""
        return self._proxies[node].is_inner

    async def do_servers_accept_writes(self) -> bool:
        """Return whether the system serves without the proxies. Only then is an outage theirs."""
        return not await _try_each(self._fresh.write, self._list_servers())

    def _list_servers(self) -> list[Access]:
        return [self._running.access(node) for node in self._serving]

    def _list_ports(self, node: str) -> list[Access]:
        proxy = self._proxies[node]
        entries = [EntryPoint(proxy.service, port, (node,), {node: ""}, len(self._serving)) for port in proxy.ports]
        return [EntryRoutes(self._running, self._serving, entry).make_access(node) for entry in entries]


async def _try_each(request: Request, accesses: Sequence[Access]) -> str:
    """Return "" once the request has succeeded somewhere, or else the first problem."""
    problems = []
    for access in accesses:
        if not (problem := await attempt(request, allow_time(access))):
            return ""
        problems.append(problem)
    return problems[0]
