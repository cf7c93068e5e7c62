"""What the survey and the set-up conclude from the brokers' answers, which are imitated here."""

import contextlib
from unittest.mock import AsyncMock

import pytest

from splitbrain.harness.clusters.survey.client_site import ClientSite
from splitbrain.harness.core.decisions.hazards import assess_survey
from splitbrain.harness.core.decisions.target_loading import read_target_options
from splitbrain.harness.core.errors import AccessError, ProtectionError, UsageError
from splitbrain.harness.core.nemesis.fault_gate import judge_faults, load_faults
from splitbrain.harness.core.protocols.containers import Instance
from splitbrain.harness.core.protocols.site import Node
from splitbrain.harness.core.protocols.target_records import PlannedLoad
from splitbrain.harness.run.planning.setup import set_up
from splitbrain.harness.store.plan import Plan
from splitbrain.targets.kafka import Kafka, fixes, preflight, replication, run_objects, run_topics, topology
from splitbrain.targets.kafka.admin import Metadata, Partition, Quorum, Topic
from splitbrain.targets.kafka.detect import BROKER, COMBINED, CONTROLLER, DEFAULT_FACTOR, OBSTACLE, SASL_LISTENER, UNCLEAN_ELECTION


class Cluster:
    """Three combined nodes with safe settings, of which the second is the active controller."""

    def __init__(self):
        self.target = Kafka(read_target_options(Kafka, {}))
        self.target.planned_load = PlannedLoad("set", {}, ["set"])
        self.site = ClientSite([], self.target.opt, None, "abc123")
        self.topics, self.broker_configs, self.active = {}, {}, 2
        self.topic_configs = {"min.insync.replicas": "2", "flush.messages": "1"}
        self.own_configs = {}  # by topic
        self.set_roles(COMBINED, COMBINED, COMBINED)

    def follow_project(self, default_replicas, min_in_sync):
        self.target.opt = {**self.target.opt, "replicas": ""}
        self.broker_configs["default.replication.factor"] = str(default_replicas)
        self.topic_configs["min.insync.replicas"] = str(min_in_sync)

    async def set_up(self):
        """Return the brokers of the run's topic, and the risks of the servers and of the clients."""
        access = self.site.accesses(1)[0]
        await self.target.set_up(self.site)
        await self.target.read_settings(access)
        risks = await self.target.read_server_risks(access), await self.target.read_client_risks(access)
        return list(self.topics["abc123-set"].partitions[0].replicas), *risks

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
        return {name: self.topic_configs | self.own_configs.get(name, {}) for name in names}

    async def read_own_topic_configs(self, connection, name):
        return self.own_configs.get(name, {})

    async def read_quorum(self, connection):
        return Quorum(self.active, 1, ())

    async def create_topics(self, access, names, replicas, configs):
        for name in set(names) - self.topics.keys():
            self.add_topic(name, replicas[name])
            self.own_configs[name] = configs

    async def list_withheld(self):
        return judge_faults(load_faults(), assess_survey(Kafka, await self.target.survey(self.site))).withheld


@pytest.fixture
def cluster(monkeypatch):
    cluster = Cluster()
    for module in (preflight, replication, run_objects, run_topics, topology):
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
    assert not cluster.target.report_settings().caveats
    cluster.broker_configs = {"default.replication.factor": "1", "transaction.state.log.replication.factor": "1"}
    cluster.add_topic("orders", (1,))
    cluster.add_topic("__consumer_offsets", (2,))
    await cluster.target.set_up(cluster.site)
    subjects = ("default.replication.factor", "orders", "__consumer_offsets", "__transaction_state")
    assert all(subject in caveat for subject, caveat in zip(subjects, cluster.target.report_settings().caveats, strict=True))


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
async def test_risks_follow_the_brokers_defaults(cluster, configs, risks):
    cluster.topic_configs |= configs
    await cluster.target.set_up(cluster.site)
    assert await cluster.target.read_server_risks(cluster.site.accesses(1)[0]) == risks
    assert ("min.insync.replicas" in str(cluster.target.report_settings().caveats)) == (fixes.LONE_LEADER in risks)


@pytest.mark.parametrize(
    ("default", "brokers", "spared"), [(1, [2], ("n1", "n3")), (2, [2, 1], ("n3",)), (3, [2, 1, 3], ()), (5, [2, 1, 3], ())]
)
async def test_without_topics_the_run_gets_the_brokers_default(cluster, default, brokers, spared):
    cluster.follow_project(default, min_in_sync=1)
    cluster.add_topic("__consumer_offsets", (1,))
    survey = await cluster.target.survey(cluster.site)
    assert (survey.replicas, survey.without_replica, survey.fails_over) == (len(brokers), spared, default > 1)
    assert not survey.without_data, "a fix must keep the data of every broker"
    assert (await cluster.set_up())[0] == brokers
    assert cluster.target.opt["replicas"] == len(brokers)


@pytest.mark.parametrize(("default", "existing"), [(1, 3), (3, 1), (3, 2)])
async def test_the_existing_topic_with_the_fewest_replicas_outranks_the_default(cluster, default, existing):
    cluster.follow_project(default, min_in_sync=2)
    cluster.add_topic("audit")
    cluster.add_topic("orders", (1, 2, 3)[:existing])
    cluster.add_topic("0a0a0a-set", (1,))  # a killed run has left it
    assert len((await cluster.set_up())[0]) == existing
    assert any("imitate orders" in caveat for caveat in cluster.target.report_settings().caveats) == (existing < 3)


@pytest.mark.parametrize(("min_in_sync", "mechanism"), [("1", "lone-copy"), ("3", "outage")])
async def test_the_run_takes_the_weakest_topics_own_minimum(cluster, min_in_sync, mechanism):
    cluster.follow_project(3, min_in_sync=2)
    cluster.add_topic("audit")
    cluster.add_topic("orders")
    cluster.own_configs["orders"] = {"min.insync.replicas": min_in_sync, "retention.ms": "1000"}
    _, [risk], _ = await cluster.set_up()
    assert (risk.mechanisms, risk.change.settings) == ((mechanism,), ("min.insync.replicas=2",))
    assert cluster.own_configs["abc123-set"]["retention.ms"] == "-1"


@pytest.mark.parametrize(("default", "min_in_sync", "mechanism"), [(1, 1, "outage"), (2, 2, "outage"), (2, 1, "lone-copy")])
async def test_a_low_default_is_raised_together_with_the_minimum(cluster, default, min_in_sync, mechanism):
    cluster.follow_project(default, min_in_sync)
    cluster.broker_configs["offsets.topic.replication.factor"] = "1"
    _, [risk], client_risks = await cluster.set_up()
    assert (risk.mechanisms, client_risks) == ((mechanism,), [])
    assert risk.change.settings == ("default.replication.factor=3", "offsets.topic.replication.factor=3", "min.insync.replicas=2")


async def test_topics_below_a_safe_default_are_the_clients_to_fix(cluster):
    cluster.follow_project(3, min_in_sync=2)
    cluster.add_topic("orders", (1, 2))
    _, server_risks, [risk] = await cluster.set_up()
    assert (server_risks, risk.mechanisms, risk.options) == ([], ("outage",), ("replicas=3",))


@pytest.mark.parametrize(("brokers", "obstacles"), [(1, []), (2, [True])])
async def test_no_override_asks_for_more_replicas_than_there_are_brokers(cluster, brokers, obstacles):
    cluster.set_roles(*[COMBINED] * brokers)
    cluster.follow_project(1, min_in_sync=1)
    _, server_risks, client_risks = await cluster.set_up()
    assert ([bool(risk.change.obstacle) for risk in server_risks], client_risks) == (obstacles, [])


@pytest.mark.parametrize(("of_brokers", "of_controller", "replicas"), [(3, "", 1), (1, "3", 1), (3, "2", 2), (3, "3", 3)])
async def test_without_topics_the_lowest_default_of_brokers_and_controllers_counts(cluster, of_brokers, of_controller, replicas):
    cluster.set_roles(BROKER, BROKER, BROKER, CONTROLLER, **{DEFAULT_FACTOR: of_controller})
    cluster.active = 4
    cluster.follow_project(of_brokers, min_in_sync=1)
    holders, risks, _ = await cluster.set_up()
    assert len(holders) == replicas
    assert any("controllers" in caveat for caveat in cluster.target.report_settings().caveats) is (replicas < 3)
    assert any(f"{DEFAULT_FACTOR}=3" in risk.change.settings for risk in risks) is (replicas < 3)


async def test_a_given_number_of_replicas_holds_and_weaker_topics_are_named(cluster):
    cluster.broker_configs["default.replication.factor"] = "2"
    cluster.add_topic("orders", (1, 2))
    assert await cluster.set_up() == ([2, 1, 3], [], [])
    default, existing = cluster.target.report_settings().caveats
    assert "default.replication.factor" in default and "orders" in existing


async def test_a_topic_from_an_earlier_attempt_has_its_risks_read(cluster):
    cluster.follow_project(1, min_in_sync=1)
    del cluster.topic_configs["flush.messages"]
    cluster.add_topic("abc123-set", (3,))  # from an attempt under another controller
    await cluster.set_up()
    assert fixes.NO_FLUSH in await cluster.target.read_server_risks(cluster.site.accesses(1)[2])


async def test_the_run_keeps_the_replicas_for_which_its_faults_were_chosen(cluster):
    cluster.follow_project(3, min_in_sync=2)
    cluster.target.planned_load = cluster.target.planned_load._replace(replicas=3)
    cluster.add_topic("orders", (1,))
    assert len((await cluster.set_up())[0]) == 3
    assert "orders" in str(cluster.target.report_settings().caveats)


def test_a_proxy_is_refused():
    with pytest.raises(UsageError, match="proxy"):
        set_up(Plan("kafka", cluster="docker", compose="shop", via="haproxy:9092"))
