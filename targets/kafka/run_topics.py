"""The topics of one run: creates them, watches their replicas, and keeps what their settings mean for the verdict."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from splitbrain.harness.core.errors import Definite, SetupError
from splitbrain.harness.core.fixes import Risk, UnsyncedReplicas
from splitbrain.harness.core.protocols.target import Access, Leaders, PlannedLoad, Site
from splitbrain.harness.core.util.deadlines import scale_limit
from splitbrain.targets.kafka import fixes, preflight, run_objects, topology
from splitbrain.targets.kafka.admin import read_topic_configs
from splitbrain.targets.kafka.brokers import identify_broker, list_brokers
from splitbrain.targets.kafka.connection import connect

ADMIN_TIMEOUT_S = 20.0
# A record that a broker deletes on purpose would look lost.
KEEP_RECORDS = {"cleanup.policy": "delete", "retention.ms": "-1", "retention.bytes": "-1"}
DURABILITY = "Kafka promises durability by replication, not by fsync"


class RunTopics:
    """`create` fills in the attributes. The verdict depends on these settings, and only that step is repeated until it succeeds."""

    def __init__(self) -> None:
        self._names: list[str] = []
        self.server_risks: dict[str, list[Risk]] = {}  # by node
        self.client_risks: list[Risk] = []
        self.caveats: list[str] = []
        self.unsynced: UnsyncedReplicas | None = None

    async def create(self, site: Site, options: Mapping[str, Any], load: PlannedLoad) -> None:
        """Create the load's topics, and read which settings the brokers give them."""
        topics = run_objects.list_run_topics(load, site.run_id)
        try:
            brokers = await preflight.inspect_brokers(site, options)
        except SetupError as error:  # that would end the run, although a broker may only be slow
            raise Definite(error.seen) from error
        self.caveats = list(preflight.list_replication_gaps(brokers))
        if not topics:
            return
        ids = {broker.access.node.name: broker.id for broker in brokers}
        access = brokers[0].access._replace(timeout_s=scale_limit(ADMIN_TIMEOUT_S))
        replicas = topology.order_replicas(site, await topology.find_active_controller(access, ids))
        await run_objects.create_topics(access, topics, {topic: [ids[node.name] for node in replicas] for topic in topics}, KEEP_RECORDS)
        await run_objects.prepare_clients(access, load)
        for broker in brokers:
            async with connect(broker.access) as connection:
                configs = await read_topic_configs(connection, topics[:1])
            self.server_risks[broker.access.node.name] = fixes.list_server_risks(site, configs[topics[0]], options["acks"])
        self._names = topics
        if any(fixes.LONE_LEADER in risks for risks in self.server_risks.values()):  # no single failure shows it
            self.caveats.append(f"{fixes.LONE_LEADER.says}; a second failure can then lose them")
        if len(replicas) > 1 and options["acks"] == "1":
            self.client_risks = [fixes.LEADER_ACKS]
        if any(fixes.NO_FLUSH in self.server_risks[node.name] for node in replicas):
            state = preflight.name_unreplicated_state(brokers, load.options)
            self.unsynced = UnsyncedReplicas([node.name for node in replicas], DURABILITY, state)

    async def check_node(self, access: Access) -> str | None:
        """Return None if the node has joined the cluster and caught up, else the reason."""
        if access.node not in list_brokers(access.site):
            return await topology.check_controller(access)
        broker_id = await identify_broker(access)
        metadata = await topology.fetch_metadata(access, self._names)
        if broker_id not in metadata.brokers:
            return "the controller does not count it among the live brokers"
        return topology.explain_lag(metadata, broker_id)

    async def explain_lag(self, access: Access) -> str | None:
        """Return None if this broker sees all replicas in sync, else which one is not."""
        return topology.explain_lag(await topology.fetch_metadata(access, self._names))

    async def find_leaders(self, site: Site, options: Mapping[str, Any]) -> Leaders:
        """Return the brokers that claim to lead the first topic. The others have the same replicas, in the same order of preference."""
        if not self._names:
            return []
        return await topology.find_leaders(site, options, self._names[0])
