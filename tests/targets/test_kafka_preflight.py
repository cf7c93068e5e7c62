"""What the survey and the set-up conclude from the brokers' answers, which are imitated here."""

import contextlib
from unittest.mock import AsyncMock

import pytest

from splitbrain.harness.clusters.client_site import ClientSite
from splitbrain.harness.core.errors import AccessError, ProtectionError, UsageError
from splitbrain.harness.core.fault_gate import judge_faults, load_faults
from splitbrain.harness.core.hazards import assess_survey
from splitbrain.harness.core.protocols.containers import Instance
from splitbrain.harness.core.protocols.target import Node, PlannedLoad
from splitbrain.harness.core.target_loading import read_target_options
from splitbrain.harness.run.planning.setup import set_up
from splitbrain.harness.store.plan import Plan
from splitbrain.targets.kafka import Kafka, fixes, preflight, run_objects, run_topics, topology
from splitbrain.targets.kafka.admin import Metadata, Partition, Quorum, Topic
from splitbrain.targets.kafka.detect import BROKER, COMBINED, CONTROLLER, OBSTACLE, SASL_LISTENER, UNCLEAN_ELECTION


class Cluster:
    """Three combined nodes with safe settings, of which the second is the active controller."""

    def __init__(self):
        self.target = Kafka(read_target_options(Kafka, {}))
        self.target.planned_load = PlannedLoad("set", {}, ["set"])
        self.site = ClientSite([], self.target.opt, None, "abc123")
        self.topics, self.broker_configs, self.active = {}, {}, 2
        self.topic_configs = {"min.insync.replicas": "2", "flush.messages": "1"}
        self.set_roles(COMBINED, COMBINED, COMBINED)

    def set_roles(self, *roles, **settings):
        instances = [Instance("Kafka", role, role != CONTROLLER, member_id=str(at), settings=settings) for at, role in enumerate(roles, 1)]
        self.site.nodes = [Node(f"n{index + 1}", index, instance=instance) for index, instance in enumerate(instances)]

    def add_topic(self, name, replicas=(1, 2, 3), in_sync=None):
        self.topics[name] = Topic("", False, (Partition(0, replicas[0], 0, replicas, in_sync or replicas),))

    def connect(self, access):
        return contextlib.nullcontext()

    async def read_metadata(self, connection, topics):
        return Metadata("cluster", 1, tuple(node.index + 1 for node in self.site.nodes if node.instance.serves), self.topics)

    async def read_broker_configs(self, connection, broker_id):
        return self.broker_configs

    async def read_topic_configs(self, connection, names):
        return dict.fromkeys(names, self.topic_configs)

    async def read_quorum(self, connection):
        return Quorum(self.active, 1, ())

    async def create_topics(self, access, names, replicas, configs):
        for name in names:
            self.add_topic(name, replicas[name])

    async def list_withheld(self):
        return judge_faults(load_faults(), assess_survey(Kafka, await self.target.survey(self.site))).withheld


@pytest.fixture
def cluster(monkeypatch):
    cluster = Cluster()
    for module in (preflight, run_objects, run_topics, topology):
        for name in vars(module).keys() & {name for name in vars(Cluster) if not name.startswith("_")}:
            monkeypatch.setattr(module, name, getattr(cluster, name))
    monkeypatch.setattr(run_objects, "prepare_clients", AsyncMock())
    return cluster


@pytest.mark.parametrize("place", ["topic", "controller"])
async def test_unclean_elections_withhold_failovers_once_there_is_data(cluster, place):
    if place == "topic":
        cluster.topic_configs[UNCLEAN_ELECTION] = "true"
    else:
        cluster.set_roles(BROKER, BROKER, BROKER, CONTROLLER, **{UNCLEAN_ELECTION: "TRUE"})
    assert not await cluster.list_withheld()
    cluster.add_topic("orders")
    assert {"kill", "pause", "partition"} <= (await cluster.list_withheld()).keys()


async def test_an_unreplicated_topic_withholds_only_what_could_destroy_it(cluster):
    cluster.add_topic("orders", (1,))
    cluster.add_topic("payments")
    withheld = await cluster.list_withheld()
    assert "orders" in withheld["power"]
    assert "kill" not in withheld


async def test_the_verdict_hears_of_each_kind_of_topic_with_one_replica(cluster):
    await cluster.target.set_up(cluster.site)
    assert not cluster.target.list_caveats()
    cluster.broker_configs = {"default.replication.factor": "1", "transaction.state.log.replication.factor": "1"}
    cluster.add_topic("orders", (1,))
    cluster.add_topic("__consumer_offsets", (2,))
    await cluster.target.set_up(cluster.site)
    subjects = ("default.replication.factor", "orders", "__consumer_offsets", "__transaction_state")
    assert all(subject in caveat for subject, caveat in zip(subjects, cluster.target.list_caveats(), strict=True))


@pytest.mark.parametrize(("configs", "options"), [({"delete.topic.enable": "false"}, {}), ({}, {"txn": True}), ({}, {"subscribe": True})])
async def test_a_run_that_would_leave_a_topic_behind_needs_a_copy(cluster, configs, options):
    cluster.broker_configs, cluster.target.planned_load = configs, PlannedLoad("log", options, ["log0"])
    with pytest.raises(ProtectionError):
        await cluster.target.preflight(cluster.site)


@pytest.mark.parametrize("setting", [OBSTACLE, SASL_LISTENER])
async def test_a_missing_listener_or_login_is_refused(cluster, setting):
    cluster.set_roles(COMBINED, **{setting: "OUTSIDE"})
    with pytest.raises(AccessError, match="OUTSIDE"):
        await cluster.target.preflight(cluster.site)


@pytest.mark.parametrize(
    ("roles", "active", "replicas", "extra_row"),
    [
        ([COMBINED] * 3, 2, [2, 1, 3], ""),
        ([COMBINED], 1, [1], ""),
        ([COMBINED, BROKER, BROKER], 1, [2, 3, 1], "n1"),
        ([CONTROLLER, *[BROKER] * 4], 1, [2, 3, 4], "n1"),
    ],
)
async def test_the_active_controller_leads_or_gets_its_own_row(cluster, roles, active, replicas, extra_row):
    cluster.set_roles(*roles)
    cluster.active = active
    assert (await cluster.target.survey(cluster.site)).controller == extra_row
    await cluster.target.set_up(cluster.site)
    assert cluster.topics["abc123-set"].partitions[0].replicas == replicas
    assert await cluster.target.primaries(cluster.site) == [f"n{replicas[0]}"]


async def test_a_broker_is_ready_only_when_it_has_caught_up(cluster):
    cluster.add_topic("abc123-set", in_sync=(1, 2))
    assert [await cluster.target.ready(access) is None for access in cluster.site.accesses(1)] == [True, True, False]
    assert (await cluster.target.survey(cluster.site)).trouble


@pytest.mark.parametrize(
    ("configs", "risks"),
    [
        ({}, []),
        ({"flush.messages": "2"}, [fixes.NO_FLUSH]),
        ({"min.insync.replicas": "1", UNCLEAN_ELECTION: "true"}, [fixes.UNCLEAN_LEADERS, fixes.LONE_LEADER]),
    ],
)
async def test_risks_and_the_promise_follow_the_brokers_defaults(cluster, configs, risks):
    cluster.topic_configs |= configs
    await cluster.target.set_up(cluster.site)
    assert await cluster.target.read_server_risks(cluster.site.accesses(1)[0]) == risks
    assert (cluster.target.find_unsynced_replicas(cluster.site) is not None) == (fixes.NO_FLUSH in risks)
    assert ("min.insync.replicas" in str(cluster.target.list_caveats())) == (fixes.LONE_LEADER in risks)


def test_a_proxy_is_refused():
    with pytest.raises(UsageError, match="proxy"):
        set_up(Plan("kafka", cluster="docker", compose="shop", via="haproxy:9092"))
