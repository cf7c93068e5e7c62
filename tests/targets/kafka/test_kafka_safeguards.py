"""What protects an owner's topics when the brokers disagree, hide topics or answer late. Their answers are imitated."""

import contextlib
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from splitbrain.harness.clusters.survey.client_site import ClientSite
from splitbrain.harness.core.decisions.hazards import assess_survey
from splitbrain.harness.core.decisions.target_loading import read_target_options
from splitbrain.harness.core.errors import Definite, SetupError, UsageError
from splitbrain.harness.core.protocols.consequences import Consequence
from splitbrain.harness.core.protocols.containers import Container
from splitbrain.harness.core.protocols.site import Node
from splitbrain.harness.core.protocols.target_records import PlannedLoad
from splitbrain.targets.kafka import Kafka, admin, fixes, preflight, run_objects, run_topics, topology
from splitbrain.targets.kafka.admin import Metadata, Partition, Topic
from splitbrain.targets.kafka.detect import UNCLEAN_ELECTION
from splitbrain.targets.kafka.errors import BrokerError
from tests.targets.kafka.kafka_mock import RUN_ID, TOPICS, run_mock_cluster

REPLICATED = Topic("", False, (Partition(0, 1, 0, (1, 2, 3), (1, 2, 3)),))
TOPIC_DENIED = 29


def make_site(**env):
    nodes = []
    for index in range(3):
        container = Container(name="kafka", processes=(("/etc/kafka/docker/run",),), env=env | {"KAFKA_BROKER_ID": str(index + 1)})
        nodes.append(Node(f"n{index + 1}", index, instance=Kafka.recognise(container)))
    return ClientSite(nodes, {}, None, "abc123")


def make_target(**options):
    target = Kafka(read_target_options(Kafka, options))
    target.planned_load = PlannedLoad("set", {}, ["set"])
    return target


async def find_hazards(site, **options):
    return assess_survey(Kafka, await make_target(**options).survey(site)).by_consequence


@pytest.fixture
def brokers(monkeypatch):
    """What each of three brokers answers. A broker stands in for the connection to it."""
    brokers = [SimpleNamespace(cluster="one", topics={"orders": REPLICATED}, configs={"flush.messages": "1"}) for _ in range(3)]

    def create_topics(access, names, replicas, configs):
        for broker in brokers:
            for name in names:
                assigned = tuple(replicas[name])
                broker.topics[name] = Topic("", False, (Partition(0, assigned[0], 0, assigned, assigned),))

    imitations = {
        "connect": lambda access: contextlib.nullcontext(brokers[access.node.index]),
        "read_metadata": AsyncMock(side_effect=lambda broker, _: Metadata(broker.cluster, 3, (1, 2, 3), broker.topics)),
        "read_broker_configs": AsyncMock(side_effect=lambda broker, _: broker.configs),
        "read_topic_configs": AsyncMock(side_effect=lambda broker, names: dict.fromkeys(names, broker.configs)),
        "read_quorum": AsyncMock(return_value=None),
        "create_topics": AsyncMock(side_effect=create_topics),
        "prepare_clients": AsyncMock(),
    }
    for module in (preflight, run_objects, run_topics, topology):
        for name in imitations.keys() & vars(module).keys():
            monkeypatch.setattr(module, name, imitations[name])
    return brokers


async def test_any_brokers_default_may_allow_an_unclean_election(brokers):
    assert Consequence.ISOLATES_NODE not in await find_hazards(make_site())
    brokers[2].configs[UNCLEAN_ELECTION] = "true"
    assert "orders" in (await find_hazards(make_site()))[Consequence.ISOLATES_NODE]


async def test_unreadable_settings_may_allow_an_unclean_election(brokers):
    preflight.read_topic_configs.side_effect = BrokerError(TOPIC_DENIED)
    assert Consequence.ISOLATES_NODE in await find_hazards(make_site())


async def test_a_power_cut_endangers_replicated_topics_too(brokers):
    assert Consequence.DROPS_UNSYNCED in await find_hazards(make_site())


async def test_only_a_super_user_can_tell_that_a_cluster_with_access_rules_is_empty(brokers):
    for broker in brokers:
        broker.topics, broker.configs = {}, {"authorizer.class.name": "StandardAuthorizer"}
    site = make_site(KAFKA_SUPER_USERS="User:other; User:admin")
    assert not await find_hazards(site, user="admin")
    assert {Consequence.DAMAGES_FILES, Consequence.DROPS_UNSYNCED, Consequence.ISOLATES_NODE} <= set(await find_hazards(site, user="app"))


async def test_brokers_of_two_clusters_are_refused(brokers):
    brokers[1].cluster = "another"
    with pytest.raises(UsageError, match="different clusters"):
        await make_target().set_up(make_site())
    run_objects.create_topics.assert_not_called()


async def test_a_late_answer_lets_the_set_up_be_repeated(brokers, monkeypatch):
    preflight.read_metadata.side_effect = TimeoutError
    monkeypatch.setattr(preflight, "diagnose_no_answer", AsyncMock(return_value=SetupError("n1 does not answer")))
    with pytest.raises(Definite, match="n1"):
        await make_target().set_up(make_site())


async def test_one_replica_that_does_not_flush_is_a_risk(brokers):
    brokers[1].configs = {}
    target, site = make_target(), make_site()
    await target.set_up(site)
    assert fixes.NO_FLUSH in await target.read_server_risks(site.accesses(1)[1])


async def test_the_brokers_retention_does_not_apply_to_the_runs_topics(brokers):
    await make_target().set_up(make_site())
    configs = run_objects.create_topics.call_args.args[-1]
    assert configs["retention.ms"] == configs["retention.bytes"] == "-1"


async def test_a_question_about_a_topic_does_not_create_it():
    connection = AsyncMock()
    await admin.read_metadata(connection, ["abc123-set"])
    assert connection.ask.call_args.args[0].allow_auto_topic_creation is False


async def test_only_topics_with_the_runs_prefix_are_deleted(monkeypatch):
    controller = AsyncMock()
    monkeypatch.setattr(run_objects, "_ask_controller", controller)
    monkeypatch.setattr(run_objects, "list_groups", AsyncMock(return_value=["billing"]))
    async with run_mock_cluster() as mock:
        for name in ("orders", f"mirror.{TOPICS[0]}", f"{RUN_ID}0-set"):
            mock.call("topic_create", name, 1, 3)
        assert await run_objects.remove_run_objects(mock.site.accesses(60)[0], f"{RUN_ID}-") == len(TOPICS)
    assert sorted(controller.call_args.args[1].topic_names) == TOPICS
