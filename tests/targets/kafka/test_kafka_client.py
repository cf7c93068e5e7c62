"""The Kafka client against librdkafka's mock cluster, which can move leaders and inject errors."""

import asyncio
import ctypes
import socket
from unittest.mock import AsyncMock

import pytest
from kafka.protocol import admin, consumer, metadata, producer, sasl
from kafka.protocol.consumer import FetchRequest, JoinGroupRequest
from kafka.protocol.producer import AddPartitionsToTxnRequest, EndTxnRequest, InitProducerIdRequest, ProduceRequest

from splitbrain.harness.core.errors import AccessError, Definite, Indefinite, UsageError
from splitbrain.harness.core.protocols.capabilities import Result
from splitbrain.harness.core.protocols.target_records import PlannedLoad
from splitbrain.targets.kafka import Kafka
from splitbrain.targets.kafka.admin import Metadata
from splitbrain.targets.kafka.connection import VERSIONS, Connection
from splitbrain.targets.kafka.errors import BrokerError
from splitbrain.targets.kafka.records import decode_batches, encode_batch
from splitbrain.targets.kafka.run_objects import list_run_topics, prepare_clients, remove_run_objects
from splitbrain.workloads.final_polls import FINAL
from tests.targets.kafka.kafka_mock import DISCONNECT, RUN_ID, TOPICS, A, B, run_mock_cluster

NOT_LEADER, TIMED_OUT, NOT_COORDINATOR, NOT_ENOUGH_REPLICAS, GROUP_DENIED, CONCURRENT, FENCED = 6, 7, 16, 19, 30, 51, 90
GROUP = {"group": f"{RUN_ID}-group"}


@pytest.fixture
async def mock():
    async with run_mock_cluster() as cluster:
        yield cluster


@pytest.fixture
def requests(monkeypatch):
    sent, ask = [], Connection.ask

    async def note(connection, request):
        sent.append(request)
        return await ask(connection, request)

    monkeypatch.setattr(Connection, "ask", note)
    return sent


@pytest.fixture
def no_retries(monkeypatch):
    monkeypatch.setattr("splitbrain.targets.kafka.client.RETRY_SHARE", 0)


def select(requests, kind):
    return [request for request in requests if isinstance(request, kind)]


async def poll_until_assigned(client):
    while not isinstance(answer := await client.poll(), Result):
        await asyncio.sleep(0.02)
    return answer


async def test_records_reach_each_leader_without_its_advertised_address(mock):
    with socket.create_server(("127.0.0.1", 0)) as original:
        for broker in (1, 2, 3):
            mock.call("broker_set_host_port", broker, "127.0.0.1", original.getsockname()[1])
        client = await mock.open_client()
        assert [await client.send(topic, 7) for topic in TOPICS] == [0, 0, 0]
        await client.log_txn([["send", A, 8]])
        await client.subscribe([B], GROUP)
        assert (await poll_until_assigned(client)).value == {B: [[0, 7]]}
        original.setblocking(False)
        with pytest.raises(BlockingIOError):
            original.accept()


async def test_a_leader_outside_the_run_gets_nothing(mock, requests):
    mock.site.nodes = mock.site.nodes[:1]
    client = await mock.open_client()
    with pytest.raises(Definite, match="broker 2"):
        await client.send(B, 1)
    assert not select(requests, ProduceRequest)


@pytest.mark.parametrize(
    ("code", "outcome"),
    [
        *((code, Definite) for code in (10, 18, NOT_ENOUGH_REPLICAS, 29, 32, 87)),
        *((code, Indefinite) for code in (-1, 3, NOT_LEADER, TIMED_OUT, 20, 56, 999, DISCONNECT)),
    ],
)
async def test_a_failed_send_is_classified_and_not_repeated(mock, requests, code, outcome):
    client = await mock.open_client()
    mock.fail_next(ProduceRequest, code)
    with pytest.raises(outcome):
        await client.send(A, 1)
    assert len(select(requests, ProduceRequest)) == 1
    assert await client.send(A, 2) == 0


@pytest.mark.parametrize("change", [("partition_set_leader", B, 0, -1), ("broker_set_down", 2)])
async def test_a_send_without_a_reachable_leader_is_definite(mock, change):
    mock.call(*change)
    client = await mock.open_client()
    with pytest.raises(Definite):
        await client.send(B, 1)


async def test_a_new_leader_is_found_after_one_failure(mock):
    client = await mock.open_client()
    await client.send(A, 0)
    mock.call("partition_set_leader", A, 0, 3)
    with pytest.raises(Indefinite, match="NOT_LEADER_OR_FOLLOWER"):
        await client.send(A, 1)
    assert await client.send(A, 2) == 1


async def test_a_failed_poll_moves_no_position(mock):
    client = await mock.open_client()
    await client.send(A, 5)
    await client.assign([A, B])
    mock.fail_next(FetchRequest, 0, NOT_LEADER)
    with pytest.raises(Definite):
        await client.poll()
    assert await client.poll() == {A: [[0, 5]]}
    assert await client.poll(FINAL) == {}


async def test_final_reads_fail_while_the_high_watermark_lags(mock, monkeypatch, no_retries):
    client = await mock.open_client()
    await client.send(A, 5)
    await client.assign([A])
    monkeypatch.setattr("splitbrain.targets.kafka.partitions.decode_batches", lambda _, *rest: decode_batches(b"", *rest))
    assert await client.poll() == {}
    for read in (client.poll(FINAL), client.elements(A)):
        with pytest.raises(Definite, match="not readable"):
            await read


async def test_a_deposed_leader_cannot_end_the_final_polls(mock, no_retries):
    async with run_mock_cluster() as majority:
        majority.call("partition_set_leader", A, 0, 2)
        mock.ports[1:] = majority.ports[1:]
        client = await mock.open_client()
        await client.assign([A])
        assert await client.poll() == {}
        with pytest.raises(Definite, match="newer leader"):
            await client.poll(FINAL)
        majority.call("broker_set_down", -1)
        with pytest.raises(Definite, match="does not confirm"):
            await client.poll(FINAL)


async def test_deleted_records_are_skipped_only_if_the_workload_allows_retention(mock):
    strict = await mock.open_client()
    lenient = await mock.open_client(workload_options={"retention": True})
    for value, client in enumerate((strict, lenient)):
        await client.send(A, value)
        await client.assign([A])
    mock.call("partition_delete_records", A, 0, ctypes.c_int64(1))
    with pytest.raises(Definite, match="retention"):
        await strict.poll()
    assert await lenient.poll() == {A: [[1, 1]]}


async def test_a_set_is_read_up_to_a_replicated_marker(mock, requests):
    client = await mock.open_client(options={"acks": "1"})
    await client.add(A, 0)
    assert await client.elements(A) == [0]
    await client.add(A, 1)
    assert await client.elements(A) == [0, 1]
    assert [request.acks for request in select(requests, ProduceRequest)] == [1, -1, 1, -1]


@pytest.mark.parametrize(
    ("kind", "code", "outcome"),
    [
        (AddPartitionsToTxnRequest, NOT_COORDINATOR, Definite),
        (ProduceRequest, TIMED_OUT, Definite),
        (ProduceRequest, DISCONNECT, Definite),
        (EndTxnRequest, FENCED, Indefinite),
        (EndTxnRequest, DISCONNECT, Indefinite),
    ],
)
async def test_a_failed_transaction_rewinds_and_ends_its_epoch(mock, requests, kind, code, outcome):
    client = await mock.open_client()
    await client.send(B, 5)
    await client.assign([B])
    await client.log_txn([["send", A, 0]])
    mock.fail_next(kind, code)
    with pytest.raises(outcome):
        await client.log_txn([["poll"], ["send", A, 1]])
    assert len(select(requests, InitProducerIdRequest)) == 1
    done = await client.log_txn([["poll"], ["send", A, 2]])
    assert done[0] == ["poll", {B: [[0, 5]]}]
    assert len(select(requests, InitProducerIdRequest)) == 2


async def test_a_transaction_waits_for_the_markers_of_the_previous_one(mock):
    client = await mock.open_client()
    mock.fail_next(AddPartitionsToTxnRequest, CONCURRENT, CONCURRENT)
    assert await client.log_txn([["send", A, 4], ["send", A, 5]]) == [["send", A, [0, 4]], ["send", A, [1, 5]]]


async def test_only_the_clients_of_one_thread_share_a_transactional_id(mock, requests):
    shared = {}
    for session in (shared, shared, {}):
        client = await mock.open_client(session=session)
        await client.log_txn([["send", A, 0]])
    first, second, third = (request.transactional_id for request in select(requests, InitProducerIdRequest))
    assert first == second != third
    assert first.startswith(f"{RUN_ID}-")


async def test_a_group_learns_of_a_poll_only_after_it_has_returned(mock, requests):
    client = await mock.open_client()
    await client.send(A, 5)
    await client.subscribe([A], GROUP)
    assert await poll_until_assigned(client) == Result({A: [[0, 5]]}, {"rebalanced": [A]})
    assert not select(requests, consumer.OffsetCommitRequest)
    await client.poll()
    (commit,) = select(requests, consumer.OffsetCommitRequest)
    assert commit.topics[0].partitions[0].committed_offset == 1


async def test_polls_fail_while_the_group_cannot_be_joined(mock):
    client = await mock.open_client()
    mock.fail_next(JoinGroupRequest, *[GROUP_DENIED] * 100)
    await client.subscribe([A], GROUP)
    with pytest.raises(Definite, match="GROUP_AUTHORIZATION_FAILED"):
        await poll_until_assigned(client)


@pytest.mark.parametrize(("offered", "chosen"), [((0, 7), 7), ((3, 10), 8)])
async def test_the_newest_common_version_is_used(mock, requests, offered, chosen):
    mock.call("set_apiversion", ProduceRequest.API_KEY, *offered)
    client = await mock.open_client()
    assert await client.send(A, 1) == 0
    assert select(requests, ProduceRequest)[0].version == chosen


@pytest.mark.parametrize("offered", [(0, 2), (9, 10)])
async def test_a_broker_without_a_common_version_is_refused(mock, offered):
    mock.call("set_apiversion", ProduceRequest.API_KEY, *offered)
    client = await mock.open_client()
    with pytest.raises(AccessError, match="ProduceRequest"):
        await client.send(A, 1)


def test_all_versions_are_in_the_schemas_of_kafka_4():
    schemas = {name: schema for module in (admin, consumer, metadata, producer, sasl) for name, schema in vars(module).items()}
    assert schemas["FetchRequest"].valid_versions[0] >= 4  # so these are the schemas after the removals
    for name, (oldest, newest) in VERSIONS.items():
        first, last = schemas[name].valid_versions
        assert first <= oldest <= newest <= last, name


@pytest.mark.parametrize(
    "greeting", [b"\x15\x03\x03\x00\x02\x02\x50", b"HTTP/1.1 400 Bad Request\r\n\r\n", b"\0\0\0\4\0\0\0\7", b"\0\0\0\4\0\0\0\1", b""]
)
async def test_another_protocol_is_no_connection(greeting):
    async def greet(reader, writer):
        await reader.read(100)
        writer.write(greeting)
        writer.close()

    async with await asyncio.start_server(greet, "127.0.0.1", 0) as server:
        with pytest.raises(Definite):
            await Connection.open(server.sockets[0].getsockname(), None)


def test_a_damaged_batch_is_an_error_and_a_partial_one_is_left_for_later():
    batch = encode_batch(12345)
    assert decode_batches(batch + batch[:30], 0, []) == ([[0, 12345]], 1)
    with pytest.raises(Definite, match="checksum"):
        decode_batches(batch.replace(b"12345", b"12346"), 0, [])


async def test_loads_that_kafka_cannot_take_are_refused(mock):
    with pytest.raises(UsageError, match="max_writes_per_key"):
        list_run_topics(PlannedLoad("log"), RUN_ID)
    access = mock.site.accesses(60)[0]._replace(options={"acks": "1"})
    with pytest.raises(UsageError, match="acks=all"):
        await prepare_clients(access, PlannedLoad("log", {"txn": True}, ["log0"]))


async def test_a_broker_that_knows_nothing_yet_does_not_report_a_run_as_removed(mock, monkeypatch):
    monkeypatch.setattr("splitbrain.targets.kafka.run_objects.read_metadata", AsyncMock(return_value=Metadata("", -1, (), {})))
    with pytest.raises(Definite):
        await remove_run_objects(mock.site.accesses(60)[0], f"{RUN_ID}-")


async def test_the_next_broker_removes_a_run_after_an_error_code(mock, monkeypatch):
    monkeypatch.setattr(Kafka, "remove_run", AsyncMock(side_effect=[BrokerError(TIMED_OUT), 3]))
    assert await Kafka(mock.site.options).tidy(mock.site, f"{RUN_ID}-") == 3
