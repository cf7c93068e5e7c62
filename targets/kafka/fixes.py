"""The settings with which Kafka loses acknowledged records, or refuses sends while one broker is down."""

from __future__ import annotations

from collections.abc import Sequence

from msgspec.structs import replace

from splitbrain.harness.core.protocols.site import Site
from splitbrain.harness.core.verdicts.fixes import Change, Risk
from splitbrain.targets.kafka.detect import DEFAULT_FACTOR, UNCLEAN_ELECTION, get_setting
from splitbrain.targets.kafka.options import USUAL_REPLICAS
from splitbrain.targets.kafka.properties import Properties
from splitbrain.targets.kafka.replication import FLUSH, INTERNAL_TOPICS, Broker, get_lowest_factor, get_min_in_sync
from splitbrain.targets.kafka.topology import list_voters

OVERRIDDEN = "A value that kafka-configs.sh has set for a topic or for the cluster still takes precedence"
# https://kafka.apache.org/41/operations/eligible-leader-replicas
STORED_MINIMUM = (
    "From Kafka 4.1, a cluster keeps the min.insync.replicas of its first start, so an existing one also needs kafka-configs.sh. "
    "First give every topic three replicas: one with fewer may refuse sends. A topic's own value still takes precedence"
)
KEPT_REPLICAS = (
    "Existing topics keep their replicas, also __consumer_offsets. Before you apply this, give each partition three with "
    "kafka-reassign-partitions.sh, since one with fewer may refuse sends. From Kafka 4.1, an existing cluster takes "
    "min.insync.replicas only from kafka-configs.sh. What an application sets for its own topics still takes precedence"
)
ACKS_COST = "each send waits for the in-sync replicas, and fails while they are fewer than min.insync.replicas"
REPLICATION_COST = f"each record is stored three times; with acks=all, {ACKS_COST}"
LEADER_ACKS = Risk(
    ("failover",),
    "producers use acks=1, so a leader acknowledges records that no other broker has",
    "Have producers use acks=all",
    ("acks=all",),
    ACKS_COST,
)
UNCLEAN_LEADERS = Risk(
    ("failover",),
    f"{UNCLEAN_ELECTION} is true, so a replica that lacks records may become the leader",
    f"Set {UNCLEAN_ELECTION}=false on the brokers and controllers",
    cost="a partition stays down until one of its in-sync replicas returns",
    change=Change("kafka", (f"{UNCLEAN_ELECTION}=false",), OVERRIDDEN),
)
LONE_LEADER = Risk(
    ("lone-copy",),
    "min.insync.replicas is 1, so a leader without followers acknowledges records alone, even with acks=all",
    "Set min.insync.replicas=2, in an existing cluster also with kafka-configs.sh",
    cost="sends fail while fewer than two replicas are in sync",
    change=Change("kafka", ("min.insync.replicas=2",), STORED_MINIMUM),
)
NO_FLUSH = Risk(
    ("power-cut",),
    "log.flush.interval.messages is not 1, so brokers acknowledge records before they are on disk",
    "Set log.flush.interval.messages=1",
    cost="each send waits for the disks; Kafka's manual prefers replicas that do not fail together",
    change=Change("kafka", ("log.flush.interval.messages=1",), OVERRIDDEN),
)


def list_server_risks(brokers: Sequence[Broker], count: int, topic_configs: Properties, acks: str) -> list[Risk]:
    """Return the risks of a loss in the settings that a broker applies to the run's topics, which have `count` replicas."""
    risks = []
    if count > 1:
        if allows_unclean_election(brokers[0].access.site, topic_configs):
            risks.append(UNCLEAN_LEADERS)
        if acks == "all" and topic_configs.get("min.insync.replicas") == "1":
            risks.append(_describe_lone_leader(brokers))
    if topic_configs.get(FLUSH) != "1":
        risks.append(NO_FLUSH)
    return risks


def _describe_lone_leader(brokers: Sequence[Broker]) -> Risk:
    """A higher minimum alone would make each topic with two replicas stop with either of them."""
    if len(brokers) < USUAL_REPLICAS or not _list_factor_changes(brokers):
        return LONE_LEADER
    return _advise_replication(brokers, LONE_LEADER)


def find_outage_risk(brokers: Sequence[Broker], count: int, topic_configs: Properties, acks: str) -> Risk | None:
    """Return the risk that topics with `count` replicas cannot do without one of them, or None.

    It has no `change` if that number is not the brokers' default, since whoever creates the topics has then chosen it.
    """
    needed = get_min_in_sync(topic_configs) if acks == "all" else 1
    if len(brokers) == 1 or needed < count:
        return None
    if count == 1:
        says = "topics have one replica, so each partition is down whenever its broker is"
    else:
        says = f"topics have {count} replicas and min.insync.replicas is {needed}, so a partition refuses sends while any of them is down"
    if len(brokers) < USUAL_REPLICAS:
        action = "Add a third broker, and give topics three replicas with min.insync.replicas=2"
        return Risk(("outage",), says, action, cost=REPLICATION_COST, change=Change(obstacle="it needs a further service"))
    if count >= USUAL_REPLICAS:
        return replace(LONE_LEADER, mechanisms=("outage",), says=says, cost="a record may be on only two brokers when it is acknowledged")
    if get_lowest_factor(brokers, DEFAULT_FACTOR) == count:
        return _advise_replication(brokers, Risk(("outage",), says, "", cost=REPLICATION_COST))
    action = "Have clients create topics with three replicas, and extend the existing ones with kafka-reassign-partitions.sh"
    return Risk(("outage",), says, action, (f"replicas={USUAL_REPLICAS}",), REPLICATION_COST)


def _advise_replication(brokers: Sequence[Broker], risk: Risk) -> Risk:
    """Return the risk with the change that gives all kinds of topics three replicas, of which a send needs two."""
    settings = (*_list_factor_changes(brokers), "min.insync.replicas=2")
    action = f"Set {', '.join(settings[:-1])} and {settings[-1]}, and give existing topics three replicas"
    return replace(risk, action=action, cost=REPLICATION_COST, change=Change("kafka", settings, KEPT_REPLICAS))


def _list_factor_changes(brokers: Sequence[Broker]) -> list[str]:
    factors = [DEFAULT_FACTOR, *(topic.setting for topic in INTERNAL_TOPICS)]
    return [f"{name}={USUAL_REPLICAS}" for name in factors if get_lowest_factor(brokers, name) < USUAL_REPLICAS]


def allows_unclean_election(site: Site, topic_configs: Properties) -> bool:
    """Return whether a topic may get a leader that is not in sync. A separate controller has a default that no broker reports."""
    values = [topic_configs.get(UNCLEAN_ELECTION) or "", *(get_setting(node, UNCLEAN_ELECTION) for node in list_voters(site))]
    return "true" in map(str.lower, values)
