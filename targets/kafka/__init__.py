"""Apache Kafka in the user's containers: brokers with KRaft controllers, combined or separate, or with ZooKeeper.

Ready      a broker counts itself as live, and is in sync for the run's topics; a controller accepts connections
Primary    the leader of the run's topics, which have one partition each and the same replicas
Options    acks, replicas, transaction_timeout; user, password and mechanism for SASL
Promises   see PROMISES

Detection loads this module for every project, so those that need kafka-python are imported only when they are used.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, ClassVar

from splitbrain.harness.core.protocols.containers import Survey
from splitbrain.harness.core.protocols.promise import OBJECTS, Promise
from splitbrain.harness.core.protocols.site import Access, Node, Site
from splitbrain.harness.core.protocols.target import BASE_OPTIONS, Leaders
from splitbrain.harness.core.protocols.target_records import SettingsReport
from splitbrain.harness.core.settings.options import Option
from splitbrain.harness.core.verdicts.fixes import Risk
from splitbrain.targets.database import Database
from splitbrain.targets.kafka import detect
from splitbrain.targets.kafka.options import CLIENT_PORT, OPTIONS

ALL_ACKS = "acks=all (not the default in Sarama, kafka-go, aiokafka, or Java and kafka-python before 3.0)"
PROMISES = (
    Promise(
        OBJECTS,
        "",
        "https://kafka.apache.org/documentation/#producerconfigs_acks",
        "With acks=1, the manual allows a failover to lose acknowledged records. A run reports that as invalid, to show what this "
        "option costs.",
        {"acks": "1"},
        waived=True,
        loses_writes=True,
    ),
    Promise(
        OBJECTS,
        "",
        "https://kafka.apache.org/documentation/#replication",
        "A committed record is not lost while one in-sync replica stays alive. A loss when all replicas lose power is shown, but is "
        "invalid only if the brokers flush each message, or beyond --max-loss.",
    ),
)


class Kafka(Database):
    """The target for Kafka in a copy or a running project. It starts no brokers of its own."""

    name: ClassVar[str] = "kafka"
    title: ClassVar[str] = "Apache Kafka in containers, with KRaft or ZooKeeper: logs, consumer groups, transactions"
    options: ClassVar[Mapping[str, Option]] = {
        **OPTIONS,
        # A restarted broker must first wait for its old session to expire.
        "ready_timeout": Option(90.0, BASE_OPTIONS["ready_timeout"].doc),
    }
    workloads: ClassVar[Sequence[str]] = ("log", "set")
    workload_options: ClassVar[Mapping[str, Mapping[str, Any]]] = {"set": {"readers": False}}  # each read appends a marker
    ports: ClassVar[Mapping[str, int]] = {"client": CLIENT_PORT}
    failover_s: ClassVar[float] = 11.0  # a broker's session lasts 9 s
    promises: ClassVar[Sequence[Promise]] = PROMISES

    routes_to_leaders = True
    fully_replicated = False
    detect_instance = staticmethod(detect.detect_kafka)

    def __init__(self, options: Mapping[str, Any]) -> None:
        from splitbrain.targets.kafka.run_topics import RunTopics

        super().__init__(options)
        self._topics = RunTopics()

    def client_class(self) -> type:
        """Return the client of the workloads `log` and `set`."""
        from splitbrain.targets.kafka.client import KafkaClient

        return KafkaClient

    def holds_data(self, node: Node) -> bool:
        """Return whether the node is a broker."""
        return self.serves(node)

    def list_writes(self, prefix: str) -> Sequence[str]:
        """Describe the run's topics and group."""
        return [f"topics named {prefix}*, and with -w subscribe=true a consumer group"]

    def list_statements(self, prefix: str) -> Sequence[str]:
        """Return the requests that change something."""
        return [
            f"CreateTopics for {prefix}set or {prefix}log0, {prefix}log1, ...; then Produce to them",
            f"with -w subscribe=true: JoinGroup, SyncGroup and OffsetCommit for {prefix}group",
            f"with -w txn=true: InitProducerId and EndTxn for transactional ids named {prefix}*, which Kafka keeps until they expire",
            "DeleteTopics and DeleteGroups for these topics and that group",
        ]

    async def check_login(self, access: Access, port: str) -> None:
        """Raise AccessError unless this user may log in and read the broker's settings."""
        from splitbrain.targets.kafka.preflight import check_login

        await check_login(access, port)

    async def survey(self, site: Site) -> Survey:
        """Inspect the cluster without changing it."""
        from splitbrain.targets.kafka.preflight import inspect_kafka

        return await inspect_kafka(site, self.opt, self.planned_load.options)

    async def set_up(self, site: Site) -> None:
        """Create the run's topics, and read which settings the brokers give them."""
        await self._topics.create(site, self.opt, self.planned_load)

    async def read_settings(self, access: Access) -> None:
        """Fill in the number of replicas that `set_up` has taken from the project."""
        if not self.opt["replicas"]:
            self.opt = {**self.opt, "replicas": self._topics.replicas}

    def report_settings(self) -> SettingsReport:
        """Report which topics differ from the run's, and whether one replica may acknowledge records alone.

        acks=all is an assumption, since a producer's own setting is not visible to the run.
        """
        return SettingsReport(caveats=self._topics.caveats, assumptions=[ALL_ACKS] if self.opt["acks"] == "all" else [])

    async def check_ready(self, access: Access) -> str | None:
        """Return None if the node has joined the cluster and caught up, else the reason."""
        return await self._topics.check_node(access)

    async def in_sync(self, access: Access) -> str | None:
        """Return None if this broker sees all replicas of the run's topics in sync, else which one is not."""
        if not self.serves(access.node):
            return None
        return await self._topics.explain_lag(access)

    async def primaries(self, site: Site) -> Leaders:
        """Return the brokers that claim to lead the run's topics."""
        return await self._topics.find_leaders(site, self.opt)

    async def version(self, access: Access) -> str:
        """Return the version in the name of the server's jar, since the protocol does not tell it."""
        return access.node.instance.version if access.node.instance else ""

    async def read_server_risks(self, access: Access) -> Sequence[Risk]:
        """Return the risks in this broker's defaults."""
        return self._topics.server_risks.get(access.node.name, [])

    async def read_client_risks(self, access: Access) -> Sequence[Risk]:
        """Return the risks of acks=1, and of topics that are created with too few replicas."""
        return self._topics.client_risks

    async def tidy(self, site: Site, prefix: str) -> int:
        """Delete the run's topics and group through any broker."""
        return await self.tidy_on_any_server(site, prefix, "no broker answers")

    async def remove_run(self, access: Access, prefix: str) -> int:
        """Delete the run's topics and group, and return their number."""
        from splitbrain.targets.kafka.run_objects import remove_run_objects

        return await remove_run_objects(access, prefix)
