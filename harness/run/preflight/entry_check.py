"""Proves, before the load, that the entry point of `--via` leads to the run's servers.

Otherwise the load would go to a system that nobody asked to test, and the final reads would call all of it lost. The order protects that
other system: a marker is written on the servers and *read* through the entry point. Only then is a second one written through the entry
point and read on the servers, which rules out a read-only port and a copy that merely follows the servers.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Awaitable, Callable, Sequence

from splitbrain.harness.clusters.attached.run_data import data_prefix
from splitbrain.harness.core.decisions.system_files import FileTarget
from splitbrain.harness.core.error_words import explain_error, name_error
from splitbrain.harness.core.errors import Definite, Indefinite, SetupError, UsageError
from splitbrain.harness.core.events.base import Emit
from splitbrain.harness.core.events.load import Via
from splitbrain.harness.core.events.run import Warned
from splitbrain.harness.core.events.subject import Promised
from splitbrain.harness.core.nemesis.fault import Running
from splitbrain.harness.core.protocols.cluster import Say
from splitbrain.harness.core.protocols.entry_point import AdaptsToEntryPoint, EntryPoint
from splitbrain.harness.core.protocols.site import Access
from splitbrain.harness.core.protocols.target import Target
from splitbrain.harness.core.util import clock
from splitbrain.harness.core.util.deadlines import scale_limit
from splitbrain.harness.core.util.proxies import WEB_PROXIES
from splitbrain.harness.core.util.user_code import call_hook
from splitbrain.harness.run.clients.client_routes import EntryRoutes
from splitbrain.harness.run.planning.setup import Setup
from splitbrain.harness.run.preflight.markers import MISSING, Marker, MarkerKind, choose_marker_kind
from splitbrain.harness.store.resolve import get_promised_model

PATIENCE_S, RETRY_INTERVAL_S, REQUEST_TIMEOUT_S = 5.0, 0.25, 3.0
STARTUP_AGE_S = 120.0  # a younger proxy gets the whole `ready_timeout`, since its health checks may not have passed yet
READS_PER_BACKEND, MAX_SERIES = 12, 3  # among equal backends, one that is chosen at random is missed in fewer than one of 50,000 runs
NO_FAULTS = "no fault was injected"
Request = Callable[[Access], Awaitable[None]]


async def open_entry_routes(setup: Setup, running: Running, serving: Sequence[str], emit: Emit, say: Say) -> tuple[EntryRoutes, Setup]:
    """Check the cluster's entry point, and record it. Raise SplitbrainError if it cannot be used.

    Return the routes through it, and the set-up with the promise that holds on them.
    """
    target, cluster = running.target, running.cluster
    entry = cluster.entry_point
    assert entry is not None
    kind = choose_marker_kind(target.client_class(), setup.workload.needs(setup.options))
    if kind is None:
        problem = f"--via cannot check where {entry.label} leads, because {target.name}'s client has no register, set, counter or list"
        raise UsageError(problem, NO_FAULTS, "add `read` and `write` to the client, or leave out --via")
    await EntryCheck(target, kind, EntryRoutes(running, serving, entry), is_copy=bool(setup.plan.compose_files)).run()
    # The check has made connections along the whole way, which show the other proxies on it.
    entry = cluster.entry_point = entry._replace(
        proxies={**_list_inner_proxies(setup, running), **entry.proxies, **await cluster.trace_proxies()}
    )
    routes = EntryRoutes(running, serving, entry)
    emit(Via(list(entry.nodes), entry.port, entry.name, list(entry.proxies)))
    say(_describe_route(entry))
    if isinstance(target, AdaptsToEntryPoint):
        changes = {await target.adapt_to_entry_point(allow_time(routes.make_access(node))) for node in entry.nodes}
        for change in sorted(filter(None, changes)):
            emit(Warned(f"{entry.label} {change}"))
            setup = setup.revise(promised=get_promised_model(target, setup.workload, setup.options))
            emit(Promised(setup.plan.promised))
    return routes, setup


def _list_inner_proxies(setup: Setup, running: Running) -> dict[str, str]:
    """Return those that the trial of a copy has found, whatever their program. A partition must not cut the load's way at one of them."""
    inner = {proxy.name for proxy in setup.plan.admission.proxies if proxy.is_inner}
    return {node.name: "" for node in running.cluster.nodes if node.label in inner}


def _describe_route(entry: EntryPoint) -> str:
    behind = [node for node in entry.proxies if node not in entry.nodes]
    route = f"{entry.label}, then {', '.join(behind)}" if behind else entry.label
    return f"the load goes through {route}, which reaches both sides of a partition unless the schedule says otherwise"


class EntryCheck:
    """The check of one entry point. The names of its markers begin with `prefix`, by default the run's.

    On a copy, the last row's failover may have ended only a moment ago, so its proxies get as much time as new ones.
    """

    def __init__(self, target: Target, kind: MarkerKind, routes: EntryRoutes, prefix: str = "", is_copy: bool = False) -> None:
        self._target, self._kind, self._entry = target, kind, routes.entry
        self._servers = [allow_time(routes.make_access(node)) for node in routes.serving]
        self._entries = [allow_time(routes.make_access(node)) for node in routes.entry.nodes]
        self._prefix = prefix or data_prefix(self._servers[0].site.run_id)
        ready_s = float(target.opt["ready_timeout"])
        is_starting = is_copy or clock.time() - routes.entry.started < STARTUP_AGE_S
        self._patience_s = ready_s if is_starting else min(ready_s, scale_limit(PATIENCE_S))

    async def run(self) -> None:
        """Raise SetupError unless each node of the entry point reads from the servers and writes to them."""
        marker = Marker(self._target, self._kind, f"{self._prefix}via")
        if problem := await self._retry(marker.write, self._servers) or await self._retry(marker.find, self._servers):
            hint = "resolve that error; the final reads need the servers themselves"
            raise SetupError(f"a value could not be written on the servers and read back: {problem}", NO_FAULTS, hint)
        for access in self._entries:
            await self._check_reads(marker, access)
        for access in self._entries:
            await self._check_writes(access)

    async def _check_reads(self, marker: Marker, access: Access) -> None:
        if problem := await self._retry(marker.find, [access]):
            finding = "leads to another cluster" if problem == MISSING else "does not lead to this cluster"
            finding += ": a value written on the servers cannot be read through it"
        elif problem := await self._read_on_every_backend(marker, access):
            finding = "has a backend that is foreign, lagging or unusable: only some reads through it show a value written on the servers"
        else:
            return
        if problem == MISSING:
            await self._tidy(access)  # some clients create an empty queue or stream in order to read it
        raise self._refuse(f"{finding} ({problem})", access)

    async def _read_on_every_backend(self, marker: Marker, access: Access) -> str:
        """Return "" if a long series of reads, each on a new connection, all show the marker. Otherwise return the last problem.

        A balancer may have a single foreign backend, which answers with nothing or with an error. A replica that is still catching up
        looks the same, so the series is repeated, but too few times to pass by luck.
        """
        reads = READS_PER_BACKEND * (len(self._servers) + 1)
        problem = ""
        for _ in range(MAX_SERIES):
            if problem:
                await asyncio.sleep(self._patience_s / MAX_SERIES)
            for _ in range(reads):
                if problem := await attempt(marker.find, access):
                    break
            if not problem:
                break
        return problem

    async def _check_writes(self, access: Access) -> None:
        marker = Marker(self._target, self._kind, f"{self._prefix}via-{access.node.name}")
        if problem := await self._retry(marker.write, [access]):
            raise self._refuse(f"accepts no writes ({problem})", access)
        if problem := await self._retry(marker.find, self._servers):
            error = self._refuse(f"does not write to these servers: a value written through it cannot be read on them ({problem})", access)
            if not await self._tidy(access):
                error.left += f"; {marker.name} remains wherever it was written"
            raise error

    def _refuse(self, problem: str, access: Access) -> SetupError:
        hint = "name the service and port to which your application writes, and check its backends"
        if not self._entry.is_floating:
            hint += f": docker logs {access.node.label}"
        if self._entry.proxies.get(access.node.name) in ("", *WEB_PROXIES):  # it is not known to be a database's proxy
            application = f"if {self._entry.name} is your application, test it with a system file instead of --via"
            hint = f"{application} (docs/guides/applications.md); otherwise {hint}"
        return SetupError(f"--via {self._entry.label} {problem}", NO_FAULTS, hint)

    async def _retry(self, request: Request, accesses: Sequence[Access]) -> str:
        """Try the nodes in turn until one succeeds. Return "", or the last problem once the time is up."""
        deadline, problem = clock.monotonic() + self._patience_s, ""
        while True:
            for access in accesses:
                if not (problem := await attempt(request, access)):
                    return ""
            if clock.monotonic() > deadline:
                return problem
            await asyncio.sleep(RETRY_INTERVAL_S)

    async def _tidy(self, access: Access) -> bool:
        """Remove what has the run's name from the other system behind the entry point. Return whether anything was removed."""
        if isinstance(self._target, FileTarget):  # its `cleanup` was written for these servers, and works only once
            return False
        with contextlib.suppress(Exception):  # the refusal that follows matters more
            return bool(await asyncio.wait_for(call_hook(self._target.tidy, access.site, self._prefix), scale_limit(PATIENCE_S)))
        return False


async def attempt(request: Request, access: Access) -> str:
    """Return "" if the request succeeds, or else the problem."""
    try:
        await request(access)
    except Exception as error:  # the target's code may fail in any way
        return describe_error(error)
    return ""


def allow_time(access: Access) -> Access:
    """Return the access with a timeout in which a first request can succeed, however short --op-timeout is."""
    return access._replace(timeout_s=max(access.timeout_s, scale_limit(REQUEST_TIMEOUT_S)))


def describe_error(error: Exception) -> str:
    """Return why a request has failed, in one line."""
    if isinstance(error, TimeoutError):
        return "no answer"
    if isinstance(error, Definite | Indefinite):
        text = " ".join(str(error).removeprefix("not sent: ").split())
        return text.partition(" LINE 1: ")[0] or name_error(error)  # PostgreSQL goes on to quote the statement
    return explain_error(error) or name_error(error)
