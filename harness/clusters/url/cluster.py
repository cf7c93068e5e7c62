"""The cluster of a run by URL. It starts and stops nothing: it provides the relay, and removes the run's data at the end.

It implements only the part of `Cluster` that a run uses whose faults are those of `backend.py`. URLs select it, so it is not registered.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import IO, ClassVar

from splitbrain.harness.clusters.attached.lasting_data import can_remove_data
from splitbrain.harness.clusters.attached.records import create_record, delete_record
from splitbrain.harness.clusters.backends.client_names import clients_of
from splitbrain.harness.clusters.clients.url_relay import BYTES_PER_MB, UrlRelay
from splitbrain.harness.clusters.url.backend import UrlBackend
from splitbrain.harness.clusters.url.session import format_heal_command, list_places, remove_data
from splitbrain.harness.clusters.url.site import UrlSite
from splitbrain.harness.core.events.cluster import ClusterDescribed, LeftBehind, Tidied, Usage
from splitbrain.harness.core.events.recovery import Retired
from splitbrain.harness.core.events.run import Capped
from splitbrain.harness.core.protocols.cluster import ClusterDefaults, ClusterSpec, Say, Status
from splitbrain.harness.core.protocols.target import Target
from splitbrain.harness.core.settings.urls import URL_CLUSTER


class UrlCluster(UrlSite, ClusterDefaults):
    """The servers that a plan's URLs name."""

    name: ClassVar[str] = URL_CLUSTER
    keeps: ClassVar[bool] = False
    client_links: ClassVar[bool] = True

    def __init__(self, spec: ClusterSpec) -> None:
        super().__init__(spec.target, spec.run_id)
        self.spec = spec
        self.relay = UrlRelay(self.servers, spec.caps)
        self.plane = UrlBackend(self, self.relay)
        self.needs_tidying = False  # also cleared by a run that ends before its first write
        self._record: IO[str] | None = None

    @classmethod
    def prepare(cls, target: Target, offline: bool, say: Say, attach: bool = False) -> None:
        """Do nothing: nothing is installed."""

    async def up(self) -> None:
        """Record the run, before its first write."""
        if not self.spec.keep_data and can_remove_data(self.spec.target):
            self._record = create_record(self.run_id, self.spec.target.run_facts.url_arguments, list_places(self.spec.target))
            self.needs_tidying = True

    async def status(self, node: str) -> Status:
        """Report the server as running: only the target's `ready` can tell otherwise."""
        return Status(True)

    def runs(self, node: str) -> Target:
        """Return the run's target."""
        return self.spec.target

    def retire(self, nodes: Sequence[str]) -> None:
        """Go on without the servers that do not serve at the end, if the user's command may have replaced them and others are left.

        Clients no longer reach them, so that a replica of a former primary cannot seem to have lost writes.
        """
        if nodes and self.plane.has_run_command and len(nodes) < len(self.nodes):
            self.relay.retired = frozenset(nodes)
            self.relay.reset([(clients_of(home), node) for home in self.servers for node in nodes])
            says = f"{', '.join(nodes)} did not serve again after your command, so the final state was read only from the other servers"
            self.spec.emit(Retired(list(nodes), says))

    def describe(self) -> ClusterDescribed:
        """Return the servers' addresses."""
        endpoints = {node: server.label for node, server in self.servers.items()}
        return ClusterDescribed(self.name, "attached", ", ".join(endpoints.values()), endpoints, networks=[])

    async def down(self, keep: bool = False) -> None:
        """Remove the run's data, and record how much of its caps it used."""
        relay, problem = self.relay, ""
        await self.plane.stop_relay()
        self.spec.emit(Usage(connections=relay.peak, refused=relay.refused, megabytes=round(relay.traffic / BYTES_PER_MB, 3)))
        if relay.refused:
            caps = self.spec.caps
            is_share = caps.per_server and relay.peak < caps.connections
            cap = (
                f"{caps.per_server} to a server, which spares the application's" if is_share else f"{caps.connections} (--max-connections)"
            )
            self.spec.emit(Capped(f"the run refused {relay.refused} of its own connections at the cap of {cap}"))
        if self.needs_tidying:
            removed, problem = await remove_data(self.spec.target, self.run_id)
            self.spec.emit(Tidied(removed, left=problem))
        if problem:
            self.spec.emit(LeftBehind(says=f"{problem}; run `{format_heal_command(self.spec.target.run_facts.url_arguments)}`"))
        else:
            delete_record(self.run_id)
        self.needs_tidying = False
        if self._record is not None:
            self._record.close()
