"""Real clients of SMTP, gRPC, MongoDB and Kafka behind the relay: their messages, and what each fault does to them."""

import asyncio
import contextlib
import smtplib
import subprocess
import sys

import grpc
import pytest
from confluent_kafka import Producer

from splitbrain.harness.clusters.docker.engine.images import list_relay_files
from splitbrain.nemeses.intercept.connection import Connection
from splitbrain.nemeses.intercept.traffic import Traffic, Trap
from tests.nemeses.intercept import services
from tests.nemeses.protocol_cases import CASES, RECORDINGS, replay_all
from tests.nemeses.recording_relay import describe, record, unpack

ROUTE, PLACE = ("shop", "server"), "/shop.v1.Orders/PlaceOrder"


@contextlib.asynccontextmanager
async def relay(port, fault, name, on="request"):
    """Yield the port of a relay to a loopback port, its trap, and its traffic."""
    traffic, trap = Traffic(), Trap(fault, *ROUTE, name, on, 1, False)
    traffic.begin([], [], [trap])

    def connect():
        return asyncio.open_connection("127.0.0.1", port)

    async def serve(reader, writer):
        await Connection(traffic, ROUTE, "shop_1", (reader, writer), await connect(), connect).run()

    with contextlib.closing(await asyncio.start_server(serve, "127.0.0.1", 0)) as front:
        yield front.sockets[0].getsockname()[1], trap, traffic


def check_conversation(conversation, server):
    with record(server.port) as (port, connections):
        conversation(port, server)
    # Clients open their connections in any order, and poll any number of times.
    found, expected = [describe(each) for each in replay_all(connections)], RECORDINGS[conversation.__name__]["exchanges"]
    assert sorted(each for each in found if not each.startswith("Fetch [")) == sorted(
        each for each in expected if not each.startswith("Fetch [")
    )


@pytest.mark.slow
@pytest.mark.parametrize("conversation", services.CONVERSATIONS, ids=lambda each: each.__name__)
def test_real_clients_give_the_recorded_exchanges(conversation):
    with services.CONVERSATIONS[conversation]() as server:
        check_conversation(conversation, server)


@pytest.mark.parametrize(("fault", "mails"), [("lost-request", 0), ("lost-answer", 1)])
async def test_a_lost_mail(fault, mails):
    def send():
        with smtplib.SMTP("127.0.0.1", port, "shop.test") as client:
            client.send_message(services.build_mail())

    with services.run_smtp() as server:
        async with relay(server.port, fault, "send mail") as (port, trap, _):
            with pytest.raises(smtplib.SMTPServerDisconnected):
                await asyncio.to_thread(send)
        assert (len(server.mails), trap.state["verified"], trap.state["answer"]) == (mails, True, "accepted" * mails)


@pytest.mark.parametrize(("fault", "placed"), [("lost-request", []), ("lost-answer", [b"first"])])
async def test_a_lost_grpc_call(fault, placed):
    with services.run_grpc() as server:
        async with relay(server.port, fault, f"gRPC {PLACE}") as (port, trap, _):
            with services.connect_grpc(port) as channel, pytest.raises(grpc.RpcError, match="UNAVAILABLE"):
                await asyncio.to_thread(channel.unary_unary(PLACE), b"first")
            assert (server.placed, trap.state["verified"], trap.state["answer"]) == (placed, True, "OK" * len(placed))
            with services.connect_grpc(port) as channel:  # the first may not have given up its reset connection yet
                assert await asyncio.to_thread(channel.unary_unary(PLACE), b"second") == b"second"


async def test_other_calls_of_the_connection_overtake_a_held_grpc_call():
    with services.run_grpc() as server:
        async with relay(server.port, "race", f"gRPC {PLACE}") as (port, trap, _):
            with services.connect_grpc(port) as channel:
                first = channel.unary_unary(PLACE).future(b"first")
                await trap.fired.wait()
                assert await asyncio.to_thread(channel.unary_unary(PLACE), b"second", timeout=10) == b"second"
                trap.released.set()
                assert await asyncio.to_thread(first.result) == b"first"
        assert server.placed == [b"second", b"first"]


@pytest.fixture(scope="module")
def mongodb():
    with services.run_mongodb() as server:
        yield server


@pytest.mark.slow
@pytest.mark.cluster
def test_pymongo_gives_the_recorded_exchanges(mongodb):
    check_conversation(services.mongodb_pymongo, mongodb)


@pytest.mark.slow
@pytest.mark.cluster
@pytest.mark.parametrize(("fault", "answer"), [("lost-request", ""), ("lost-answer", "OK"), ("race", "")])
async def test_a_fault_at_the_commit_of_a_mongodb_transaction(mongodb, fault, answer):
    def order():
        with services.connect_mongodb(port) as client, client.start_session() as session, session.start_transaction():
            client.faults.orders.insert_one({"fault": fault}, session=session)

    async with relay(mongodb.port, fault, "commitTransaction (insert orders)") as (port, trap, traffic):
        ordering = asyncio.ensure_future(asyncio.to_thread(order))
        await trap.fired.wait()
        assert mongodb.client.faults.orders.count_documents({"fault": fault}) == bool(answer) and trap.state["answer"] == answer
        trap.released.set()
        await ordering
    commits = [(each["name"], each["delivery_id"]) for each in traffic.take_log() if "effect" in each["traits"]]
    assert commits == commits[:1] * (1 if fault == "race" else 2)  # the driver repeats it on a new connection
    assert mongodb.client.faults.orders.count_documents({"fault": fault}) == 1


@pytest.mark.parametrize(("fault", "copies"), [("lost-request", 1), ("lost-answer", 2)])
async def test_a_kafka_producer_repeats_a_lost_request(fault, copies):
    def produce():
        producer = Producer(services.configure_kafka(port))
        for value in (b"first", b"last"):
            producer.produce("orders", value)
            producer.flush()
        consumer, values = services.consume_kafka(port, copies + 1)
        consumer.close()
        return values

    with services.run_kafka() as server:
        async with relay(server.port, fault, "Produce orders") as (port, trap, traffic):
            server.advertise(port)
            assert await asyncio.to_thread(produce) == [b"first"] * copies + [b"last"]
    logged = {(each["name"], each["on"]) for each in traffic.take_log()}
    assert trap.state["verified"] and logged == {("Produce orders", "request"), ("Fetch orders", "answer")}


@pytest.mark.slow
def test_the_relays_files_need_only_the_standard_library(tmp_path):
    for name, path in list_relay_files().items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_bytes(path.read_bytes())
    cases = ("grpc_grpcio", "mongodb_pymongo", "kafka_librdkafka")
    connections = [unpack(line) for case in cases for line in RECORDINGS[case]["connections"]]
    script = """
import sys
sys.path += ["intercept", "libraries"]
from protocols import create_parser
for chunks in eval(input()):
    parser = create_parser()
    for side, data in chunks:
        print(*(each.name + "\\n" for each in (parser.feed_request if side == ">" else parser.feed_answer)(data)), sep="", end="")
"""
    command = [sys.executable, "-I", "-S", "-c", script]
    names = subprocess.run(command, cwd=tmp_path, input=repr(connections), text=True, capture_output=True, check=True).stdout
    assert set(names.splitlines()) == {each.name for case in cases for each in replay_all(CASES[case][0])}
    assert not list(tmp_path.rglob("*.so"))
