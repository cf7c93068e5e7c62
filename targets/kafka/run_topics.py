"""The topics of one run: creates them, watches their replicas, and keeps what their settings mean for the verdict."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

from splitbrain.harness.core.errors import Definite, SetupError
from splitbrain.harness.core.protocols.site import Access, Site
from splitbrain.harness.core.protocols.target import Leaders
from splitbrain.harness.core.protocols.target_records import PlannedLoad
from splitbrain.harness.core.util.deadlines import scale_limit
from splitbrain.harness.core.verdicts.fixes import Risk
from splitbrain.targets.kafka import fixes, preflight, run_objects, topology
from splitbrain.targets.kafka.admin import read_topic_configs
from splitbrain.targets.kafka.brokers import identify_broker, list_brokers
from splitbrain.targets.kafka.connection import connect
from splitbrain.targets.kafka.replication import Broker, Replication, choose_replication, list_replication_gaps

ADMIN_TIMEOUT_S = 20.0
# A record that a broker deletes on purpose would look lost.
KEEP_RECORDS = {"cleanup.policy": "delete", "retention.ms": "-1", "retention.bytes": "-1"}


class RunTopics:
    """`create` fills in the attributes. The verdict depends on these settings, and only that step is repeated until it succeeds."""

    def __init__(self) -> None:
        self._names: list[str] = []
        self.replicas = 0
        self.server_risks: dict[str, list[Risk]] = {}  # by node
        self.client_risks: list[Risk] = []
        self.caveats: list[str] = []

    async def create(self, site: Site, options: Mapping[str, Any], load: PlannedLoad) -> None:
        """Create the load's topics, and read which settings the brokers give them."""
        topics = run_objects.list_run_topics(load, site.run_id)
        try:
            brokers = await preflight.inspect_brokers(site, options)
        except SetupError as error:  # that would end the run, although a broker may only be slow
            raise Definite(error.seen) from error
        replication = await choose_replication(brokers, options["replicas"])
        if load.replicas not in (0, replication.replicas):  # the project has made a topic since the faults were chosen
            replication = Replication(load.replicas)
        self.replicas = replication.replicas
        self.caveats = list(list_replication_gaps(brokers, replication))
        if not topics:
            return
        ids = {broker.access.node.name: broker.id for broker in brokers}
        access = brokers[0].access._replace(timeout_s=scale_limit(ADMIN_TIMEOUT_S))
        chosen = topology.choose_replicas(site, await topology.find_active_controller(access, ids), replication.replicas)
        assignments = {topic: [ids[node.name] for node in chosen] for topic in topics}
        await run_objects.create_topics(access, topics, assignments, {**KEEP_RECORDS, **replication.configs})
        await run_objects.prepare_clients(access, load)
        # An earlier attempt may have created the topics on other brokers.
        assigned = (await topology.fetch_metadata(access, topics[:1])).topics[topics[0]].partitions[0].replicas
        await self._read_risks(brokers, len(assigned), topics[0], options)
        self._names = topics

    async def _read_risks(self, brokers: Sequence[Broker], count: int, topic: str, options: Mapping[str, Any]) -> None:
        """Note the risks in the settings that each broker applies to this topic."""
        acks = options["acks"]
        self.client_risks = [fixes.LEADER_ACKS] if count > 1 and acks == "1" else []
        for broker in brokers:
            async with connect(broker.access) as connection:
                configs = (await read_topic_configs(connection, [topic]))[topic]
            risks = fixes.list_server_risks(brokers, count, configs, acks)
            if outage := fixes.find_outage_risk(brokers, count, configs, acks):
                if outage.change is not None:
                    risks.append(outage)
                elif outage not in self.client_risks:
                    self.client_risks.append(outage)
            self.server_risks[broker.access.node.name] = risks
        if any("lone-copy" in risk.mechanisms for risks in self.server_risks.values() for risk in risks):  # no single failure shows it
            self.caveats.append(f"{fixes.LONE_LEADER.says}; a second failure can then lose them")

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
