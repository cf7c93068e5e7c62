"""NATS JetStream: streams of messages, each replicated by its own Raft group, in a cluster of servers.

Runs       nats-server on each node
Ready      streams can be created through the node, and the run's streams have leaders
Primary    the servers that lead one of the run's streams; an isolated leader claims it until it steps down
Options    version, replicas, reads; sync (sync_interval) and admin (for servers that the run starts); user, password, token and
           TLS (for an attached system)
Promises   see PROMISES
Log        stderr
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from functools import partial
from typing import Any, ClassVar

from splitbrain.harness.core.errors import Definite
from splitbrain.harness.core.protocols.full_disk import FullDiskActions
from splitbrain.harness.core.protocols.maintenance import Action, UnsweptAction
from splitbrain.harness.core.protocols.promise import OBJECTS, Promise
from splitbrain.harness.core.protocols.recipe import Recipe, Service
from splitbrain.harness.core.protocols.site import Access, Node, Site
from splitbrain.harness.core.protocols.target_records import Limitations, SettingsReport
from splitbrain.harness.core.settings.options import Option
from splitbrain.harness.core.settings.urls import Server, Url
from splitbrain.harness.core.util.deadlines import scale_limit
from splitbrain.targets.database import PASSWORD_OPTION, REQUEST_ERRORS, TIDY_TIMEOUT_S, Database, find_run_ids
from splitbrain.targets.nats import detect, fixes, full_disk, preflight, start, streams, topology
from splitbrain.targets.nats.client import NatsClient
from splitbrain.targets.nats.connection import load_library
from splitbrain.targets.nats.members import NatsMembers
from splitbrain.targets.nats.url import read_nats_url
from splitbrain.targets.tls import TLS_OPTIONS

GUARANTEES_URL = "https://docs.nats.io/nats-concepts/jetstream#persistent-and-consistent-distributed-storage"
ACKNOWLEDGED_PUBLISHES = "JetStream's publish (a core publish gets no acknowledgement)"
CONFIRMED_READS = "a conditional write to confirm each read (a plain get may be stale)"
PROMISES = (
    Promise(
        OBJECTS,
        "linearizable",
        "https://docs.nats.io/nats-concepts/jetstream/key-value-store",
        "The manual does not guarantee that a get reads the latest write. A run reports stale reads as invalid, to show what this "
        "option costs; -o reads=confirmed prevents them.",
        {"reads": ("leader", "any")},
        waived=True,
    ),
    Promise(
        OBJECTS,
        "linearizable",
        GUARANTEES_URL,
        "Writes to a stream are linearizable, and this client confirms its reads by a write. Messages are delivered at least once. "
        "Without sync_interval always, the manual allows a power cut to lose acknowledged messages; a run still reports that as invalid.",
    ),
)


class Nats(Database):
    """The target for NATS with JetStream, either started by the run or already running."""

    name: ClassVar[str] = "nats"
    title: ClassVar[str] = "NATS JetStream: sets, registers, queues with and without acknowledgements, logs, watched keys"
    options: ClassVar[Mapping[str, Option]] = {
        "version": Option("2.15.1", "nats-server version. 2.9.10: from Debian 12; the others: from PyPI", tuple(start.RECIPES)),
        "replicas": Option(
            3, "number of replicas of each stream: 1, 3 or 5; on a Compose project, as its streams have, or else 1", follows_project=True
        ),
        "sync": Option(
            "default", "sync policy (sync_interval). always: sync each message to disk before acknowledging it", start.SYNC_MODES
        ),
        "reads": Option(
            "confirmed",
            "how registers are read. leader: may be stale after a leader change; any: a follower may answer",
            ("confirmed", "leader", "any"),
        ),
        "admin": Option(False, "create a system account, which the membership fault requires"),
        "user": Option("", "user name"),
        "password": PASSWORD_OPTION,
        "token": Option(
            "", "token for servers with token authentication, as env:NAME (read from the environment variable NAME)", secret=True
        ),
        **TLS_OPTIONS,
    }
    workloads: ClassVar[Sequence[str]] = ("set", "register", "ack-queue", "log")
    # A read of a set writes a marker and creates a consumer: a deposed leader cannot answer it, and it is too heavy for a load.
    workload_options: ClassVar[Mapping[str, Mapping[str, Any]]] = {"set": {"readers": False}}
    ports: ClassVar[Mapping[str, int]] = {"client": topology.PORT, "routes": topology.ROUTES_PORT}
    versions: ClassVar[Sequence[str]] = tuple(start.RECIPES)
    url_schemes: ClassVar[Sequence[str]] = ("nats", "tls")
    failover_s: ClassVar[float] = 6.0  # measured: 4.7 to 6.3 s
    settle_s: float = 5.0
    promises: ClassVar[Sequence[Promise]] = PROMISES
    joined = 0  # for a node that has left the cluster: how many times it has rejoined

    client_type = NatsClient
    fully_replicated = False
    load_library = staticmethod(load_library)
    detect_instance = staticmethod(detect.detect_nats)
    check_login = staticmethod(preflight.check_login)
    inspect_system = staticmethod(preflight.inspect_nats)
    find_primaries = staticmethod(topology.find_stream_leaders)
    read_server_risks = staticmethod(fixes.read_server_risks)
    read_client_risks = staticmethod(fixes.read_client_risks)

    @classmethod
    def read_url(cls, url: Url, options: Mapping[str, Any]) -> Sequence[Server]:
        """Return the URL's servers, with their login and TLS settings."""
        return read_nats_url(url)

    def list_writes(self, prefix: str) -> Sequence[str]:
        """Describe the run's streams."""
        run = prefix.rstrip("-")
        return [f"streams named {streams.stream(run, '*')} and {streams.stream(run, 'values')}, with their consumers"]

    def list_statements(self, prefix: str) -> Sequence[str]:
        """Return the requests that change something. A workload uses only the stream that it needs."""
        run = prefix.rstrip("-")
        return [
            *(
                f"$JS.API.STREAM.CREATE.{streams.stream(run, kind)}, in files; then messages to {streams.subject(run, kind, '>')}"
                for kind in streams.STREAM_KINDS
            ),
            "$JS.API.CONSUMER.CREATE, DURABLE.CREATE, MSG.NEXT and DELETE on these streams, and $JS.ACK for their messages",
            "$JS.API.STREAM.DELETE for each of them",
        ]

    async def find_runs(self, site: Site) -> Sequence[str]:
        """Return the runs that have streams."""
        async with topology.connect(self.access(site.nodes[0], site, scale_limit(TIDY_TIMEOUT_S))) as connection:
            names = [each["config"]["name"].removeprefix("KV_") for each in await streams.list_streams(connection)]
        return find_run_ids(names, streams.STREAM_PREFIX)

    def limitations(self) -> Limitations:
        """Return which option gives up durability, if any."""
        loss = "without -o sync=always, a power cut may lose acknowledged messages"
        return Limitations(write_loss="" if self.opt["sync"] == "always" else loss)

    def recipe(self) -> Recipe:
        """Return the recipe for the chosen version: Debian's package or a wheel with the server."""
        return start.RECIPES[self.opt["version"]]

    def service(self, node: Node, site: Site) -> Service:
        """Return the command and configuration of the node's server."""
        return start.build_service(node, site, self.opt, self.joined)

    def membership(self) -> NatsMembers | None:
        """Return the membership adapter, or None without the system account that it needs, or if a stream has only one replica."""
        return NatsMembers() if self.opt["admin"] and self.opt["replicas"] != 1 else None

    async def check_ready(self, access: Access) -> str | None:
        """Return None if JetStream answers through this node and the run's streams are available, else the reason."""
        async with topology.connect(access) as connection:
            await connection.api("INFO")
            run_streams, problems = await topology.describe_run_streams(connection, access.site.run_id)
        # A server that has shut its JetStream down, as on a full disk, still forwards requests to the others.
        server = await topology.read_server_info(access)
        has_replica = any(server["server_name"] in topology.list_replica_servers(stream) for stream in run_streams)
        if has_replica and not server.get("jetstream"):
            problems.append("its JetStream is off, although it should hold a replica")
        return "; ".join(problems) or None

    async def set_up(self, site: Site) -> None:
        """Create the workload's stream. That needs all its servers, so an early fault could keep the clients from doing it."""
        if kind := streams.WORKLOAD_STREAMS.get(self.run_facts.workload_name):
            async with topology.connect(self.access(site.nodes[0], site, scale_limit(TIDY_TIMEOUT_S))) as connection:
                await streams.ensure_stream(connection, site, kind)

    async def read_settings(self, access: Access) -> None:
        """Fill in the number of replicas that the run's streams take from the project."""
        if self.opt["replicas"] != "":
            return
        if self.planned_load.replicas:  # the faults were chosen for it, whatever streams the project has made since
            self.opt = {**self.opt, "replicas": self.planned_load.replicas}
            return
        async with topology.connect(access) as connection:
            self.opt = dict(streams.fill_in_replicas(self.opt, await streams.list_streams(connection)))

    def report_settings(self) -> SettingsReport:
        """Report how the run's clients publish and, if they read registers, how they do that."""
        if self.planned_load.workload == "register" and self.opt["reads"] == "confirmed":
            return SettingsReport(assumptions=[ACKNOWLEDGED_PUBLISHES, CONFIRMED_READS])
        return SettingsReport(assumptions=[ACKNOWLEDGED_PUBLISHES])

    async def in_sync(self, access: Access) -> str | None:
        """Return None if the node's replicas of the run's streams are up to date, else what they lack."""
        name = (await topology.read_server_info(access))["server_name"]
        async with topology.connect(access) as connection:
            run_streams, problems = await topology.describe_run_streams(connection, access.site.run_id)
        for stream in run_streams:
            followers = stream.get("cluster", {}).get("replicas") or []
            if self.opt["admin"] and 1 + len(followers) < stream["config"]["num_replicas"]:  # a server has left, and none has replaced it
                problems.append(f"{stream['config']['name']} lacks a replica")
            for replica in followers:
                if replica["name"] == name and (not replica["current"] or replica.get("lag")):
                    problems.append(f"{replica.get('lag') or 'some'} messages behind the leader of {stream['config']['name']}")
        return "; ".join(problems) or None

    def maintenance(self) -> Mapping[str, Action]:
        """Return a transfer of the leadership of the run's streams."""
        return {"step-down": UnsweptAction(topology.step_down)}

    def full_disk_actions(self) -> FullDiskActions:
        """Return large messages to the load's stream. Another one could be on other servers, and its leader would be a second primary."""
        kind = streams.WORKLOAD_STREAMS.get(self.planned_load.workload or "set")
        return FullDiskActions(partial(full_disk.write_ballast, kind)) if kind else FullDiskActions()

    async def version(self, access: Access) -> str:
        """Return the version from the server's INFO message."""
        return str((await topology.read_server_info(access))["version"])

    async def tidy(self, site: Site, prefix: str) -> int:
        """Delete the run's streams through any server. Raise Definite if none answers: then nothing was removed."""
        try:
            return await self.tidy_on_any_server(site, prefix, "no server answers")
        except REQUEST_ERRORS as error:
            raise Definite(f"nothing was removed: {error}") from error

    async def remove_run(self, access: Access, prefix: str) -> int:
        """Delete the run's streams, and return how many had messages."""
        async with topology.connect(access) as connection:
            return await streams.delete_run_streams(connection, prefix.rstrip("-"))
