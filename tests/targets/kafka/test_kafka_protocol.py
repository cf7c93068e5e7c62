"""The Kafka client against a real broker from KAFKA_HOME, and against the answers that Kafka 3.9 gave to the same tests.

After changing a request, record them again: KAFKA_HOME=... KAFKA_RECORD=1 pytest tests/targets/kafka/test_kafka_protocol.py -k real
"""

import asyncio
import contextlib
import gzip
import hashlib
import itertools
import json
import os
from functools import partial
from pathlib import Path
from types import SimpleNamespace

import pytest

from splitbrain.harness.clusters.survey.client_site import ClientSite
from splitbrain.harness.core.errors import AccessError, Definite, Indefinite, UsageError
from splitbrain.harness.core.protocols.capabilities import Result
from splitbrain.harness.core.protocols.containers import Instance
from splitbrain.harness.core.protocols.site import Access, Node
from splitbrain.harness.core.protocols.target_records import PlannedLoad
from splitbrain.targets.kafka import admin
from splitbrain.targets.kafka.brokers import Brokers, identify_broker
from splitbrain.targets.kafka.client import KafkaClient
from splitbrain.targets.kafka.connection import MECHANISMS, connect
from splitbrain.targets.kafka.errors import BrokerError, retry
from splitbrain.targets.kafka.partitions import Partitions
from splitbrain.targets.kafka.run_objects import create_topics, prepare_clients, remove_run_objects
from splitbrain.targets.kafka.transactions import Transactions
from splitbrain.workloads.final_polls import FINAL
from tests.targets.kafka.kafka_recording import BROKER_ID, PASSWORD, Recording, run_broker

ANSWERS = Path(__file__).with_name("kafka_answers.json.gz")
TIMEOUT_S = 30.0
NEEDS_BROKER = [
    pytest.mark.cluster,
    pytest.mark.slow,
    pytest.mark.skipif(not os.environ.get("KAFKA_HOME"), reason="needs a Kafka release in KAFKA_HOME"),
]


class Run:
    """One run's use of the broker."""

    def __init__(self, ports, run_id, stack):
        self.ports, self.id, self.stack = ports, run_id, stack
        self.topic, self.group = f"{run_id}-log0", {"group": f"{run_id}-group"}

    def access(self, listener="PLAINTEXT", member_id=str(BROKER_ID), **options):
        node = Node("n1", 0, instance=Instance("Kafka", ports={"client": self.ports[listener]}, member_id=member_id))
        site = ClientSite([node], {"acks": "all", "transaction_timeout": 60, **options}, lambda _, port: ("127.0.0.1", port), self.id)
        return Access(node, site, site.options, TIMEOUT_S, {})

    async def set_up(self, configs=None, **workload_options):
        await create_topics(self.access(), [self.topic], 1, configs)
        await retry(partial(prepare_clients, self.access(), PlannedLoad("log", workload_options, ["log0"])), TIMEOUT_S)

    async def open_client(self, access=None):
        client = KafkaClient(access or self.access())
        self.stack.push_async_callback(client.close)
        await client.open()
        return client

    async def read_values(self):
        client, values = await self.open_client(), []
        await client.assign([self.topic])
        while polled := await client.poll(FINAL):
            values += [value for _, value in polled[self.topic]]
        return values

    async def abandon_transaction(self, access):
        with contextlib.closing(Brokers(access)) as brokers:
            transactions = Transactions(brokers, Partitions(brokers))
            await transactions.send(await transactions.begin([self.topic]), self.topic, "abandoned")

    async def join_group(self):
        """Return a new member, and its first poll with a topic."""
        client = await self.open_client()
        await client.subscribe([self.topic], self.group)
        while not isinstance(answer := await client.poll(), Result):
            await asyncio.sleep(0.02)
        return client, answer.value


@pytest.fixture(scope="module")
def broker_ports(tmp_path_factory):
    with run_broker(tmp_path_factory.mktemp("kafka")) as ports:
        yield ports


@pytest.fixture
def repeatable_requests(monkeypatch):
    numbers = itertools.count()
    monkeypatch.setattr("splitbrain.targets.kafka.records.time", SimpleNamespace(time=lambda: 1_700_000_000))
    monkeypatch.setattr("kafka.net.sasl.scram.uuid", SimpleNamespace(uuid4=lambda: "nonce"))
    monkeypatch.setattr("splitbrain.targets.kafka.transactions.secrets", SimpleNamespace(token_hex=lambda _: next(numbers)))
    monkeypatch.setattr("splitbrain.targets.kafka.groups.HEARTBEAT_S", 3600)


@pytest.fixture(params=["recorded", pytest.param("real", marks=NEEDS_BROKER)])
async def run(request, repeatable_requests):
    name = request.node.originalname
    stored = json.loads(gzip.decompress(ANSWERS.read_bytes())) if ANSWERS.exists() else {}
    is_real = request.param == "real"
    recording = Recording({}, request.getfixturevalue("broker_ports")) if is_real else Recording(stored[name])
    async with recording.listen() as ports, contextlib.AsyncExitStack() as stack:
        yield Run(ports, hashlib.sha256(name.encode()).hexdigest()[:6], stack)
    assert not recording.unknown_requests
    if is_real and os.environ.get("KAFKA_RECORD"):
        ANSWERS.write_bytes(gzip.compress(json.dumps({**stored, name: recording.answers}, indent=1).encode(), mtime=0))


async def test_the_cluster_describes_itself(run):
    await create_topics(run.access(), [run.topic], {run.topic: [BROKER_ID]}, {"flush.messages": "1"})
    await run.set_up()
    async with connect(run.access()) as connection:
        metadata = await admin.read_metadata(connection, [run.topic, f"{run.id}-missing"])
        assert metadata.topics[run.topic].partitions == ((0, BROKER_ID, 0, (BROKER_ID,), (BROKER_ID,)),)
        assert metadata.topics[f"{run.id}-missing"].error == "UNKNOWN_TOPIC_OR_PARTITION"
        configs = (await admin.read_topic_configs(connection, [run.topic]))[run.topic]
        assert (configs["flush.messages"], configs["cleanup.policy"]) == ("1", "compact")
        with pytest.raises(BrokerError, match="INVALID_REQUEST"):
            await admin.read_broker_configs(connection, BROKER_ID + 1)
        assert f"{run.id}-missing" not in (await admin.read_metadata(connection, None)).topics
    for listener in ("PLAINTEXT", "CONTROLLER"):
        async with connect(run.access(listener)) as connection:
            assert await admin.read_quorum(connection) == (BROKER_ID, 1, (BROKER_ID,))


async def test_a_broker_without_a_configured_id_is_found(run):
    await run.set_up()
    assert await identify_broker(run.access(member_id="")) == BROKER_ID
    client = await run.open_client(run.access(member_id=""))
    assert await client.send(run.topic, 1) == 0


async def test_reads_span_several_fetches(run, monkeypatch):
    monkeypatch.setattr("splitbrain.targets.kafka.partitions.FETCH_BYTES", 200)  # which ends within a batch
    await run.set_up()
    client = await run.open_client()
    assert [await client.send(run.topic, value) for value in range(9)] == list(range(9))
    assert await run.read_values() == await client.elements(run.topic) == list(range(9))


async def test_a_definitely_refused_record_is_not_in_the_log(run):
    await run.set_up({"max.message.bytes": "100"})
    client = await run.open_client()
    with pytest.raises(Definite, match="MESSAGE_TOO_LARGE"):
        await client.send(run.topic, "x" * 100)
    assert await run.read_values() == []


async def test_each_mechanism_logs_in_with_the_right_password_only(run):
    await run.set_up()
    for mechanism in MECHANISMS:
        client = await run.open_client(run.access("SASL", mechanism=mechanism, user="owner", password=PASSWORD))
        await client.send(run.topic, mechanism)
        with pytest.raises(AccessError, match="refused the login"):
            await run.open_client(run.access("SASL", mechanism=mechanism, user="owner", password="mistyped"))
    assert await run.read_values() == list(MECHANISMS)


async def test_a_login_that_does_not_fit_is_explained(run):
    with pytest.raises(AccessError, match="does not use SASL"):
        await run.open_client(run.access(user="owner", password=PASSWORD))
    with pytest.raises(AccessError, match="-o mechanism="):
        await run.open_client(run.access("SASL", mechanism="GSSAPI", user="owner"))
    with pytest.raises(AccessError, match="TOPIC_AUTHORIZATION_FAILED"):
        await create_topics(run.access("SASL", user="guest", password=PASSWORD), [run.topic], 1)
    async with connect(run.access("SASL")) as connection:
        with pytest.raises(Indefinite):
            await admin.read_metadata(connection, [])


async def test_final_polls_do_not_end_at_an_open_transaction(run, monkeypatch):
    await run.set_up(txn=True)
    thread = run.access()
    await run.abandon_transaction(thread)
    other = await run.open_client()
    await other.assign([run.topic])
    assert await other.log_txn([["send", run.topic, 1], ["poll"]]) == [["send", run.topic, [1, 1]], ["poll", {}]]
    with monkeypatch.context() as patch:
        patch.setattr("splitbrain.targets.kafka.client.RETRY_SHARE", 0)
        with pytest.raises(Definite, match="not readable"):
            await run.read_values()
    successor = await run.open_client(thread)
    for value in (2, 3):
        await successor.log_txn([["send", run.topic, value]])
    assert await run.read_values() == [1, 2, 3]
    monkeypatch.setattr("splitbrain.targets.kafka.partitions.FETCH_BYTES", 1)  # so that some answers have nothing committed
    assert await run.read_values() == [1, 2, 3]


async def test_final_polls_outlast_a_transaction_that_nobody_aborts(run):
    await run.set_up(txn=True)
    await run.abandon_transaction(run.access(transaction_timeout=2))
    client = await run.open_client()
    await client.send(run.topic, 1)
    assert await run.read_values() == [1]
    with pytest.raises(UsageError, match="transaction_timeout"):
        await prepare_clients(run.access(transaction_timeout=9999), PlannedLoad("log", {"txn": True}, []))


async def test_a_group_goes_on_from_its_last_commit(run):
    await run.set_up(subscribe=True)
    producer = await run.open_client()
    await producer.send(run.topic, "committed")
    member, polled = await run.join_group()
    assert polled == {run.topic: [[0, "committed"]]}
    await producer.send(run.topic, "only polled")
    assert await member.poll() == {run.topic: [[1, "only polled"]]}
    await member.close()
    _, polled = await run.join_group()
    assert polled == {run.topic: [[1, "only polled"]]}


async def test_only_the_objects_of_the_run_are_removed(run):
    neighbor = Run(run.ports, f"{run.id}0", run.stack)
    for owner in (run, neighbor):
        await owner.set_up(subscribe=True)
        member, _ = await owner.join_group()
        await member.send(owner.topic, 1)
        while await member.poll():  # the broker keeps only groups that have committed something
            pass
        await member.close()
    assert await remove_run_objects(run.access(), f"{run.id}-") >= 1  # the broker may drop the group along with its topic
    async with connect(run.access()) as connection:
        while run.topic in (topics := (await admin.read_metadata(connection, None)).topics):
            await asyncio.sleep(0.05)
        groups = await admin.list_groups(connection)
    assert neighbor.topic in topics
    assert run.group["group"] not in groups
    assert neighbor.group["group"] in groups
