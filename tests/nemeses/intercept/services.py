"""Real servers for SMTP, gRPC and MongoDB, librdkafka's mock of a Kafka cluster, and what real clients say to them.

Each context manager yields a server with its `port`. Each conversation takes the port to connect to and that server. What the parsers must
make of it is in protocol_recordings/, under the function's name.
"""

import contextlib
import ctypes
import smtplib
import ssl
import subprocess
from concurrent.futures import ThreadPoolExecutor
from email.message import EmailMessage
from types import SimpleNamespace

import pytest

from testkit.servers import find_free_port, make_folder


@contextlib.contextmanager
def run_smtp():
    """Offer STARTTLS, and refuse mail for `full@`. `mails` has the accepted ones."""
    from aiosmtpd.controller import Controller
    from aiosmtpd.smtp import AuthResult

    class Handler:
        async def handle_DATA(self, _server, _session, envelope):
            if envelope.rcpt_tos == ["full@shop.test"]:
                return "552 Mailbox full"
            server.mails.append(envelope.content)
            return "250 OK"

    server, tls = SimpleNamespace(port=find_free_port(), mails=[]), ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    with make_folder() as folder:
        key = ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-keyout", "key"]
        subprocess.run(["openssl", "req", "-x509", *key, "-subj", "/CN=test", "-out", "crt"], cwd=folder, check=True, capture_output=True)
        tls.load_cert_chain(f"{folder}/crt", f"{folder}/key")
    tls.num_tickets = 0
    options = {"tls_context": tls, "auth_require_tls": False, "authenticator": lambda *_: AuthResult(success=True)}
    controller = Controller(Handler(), "127.0.0.1", server.port, server_hostname="mail.test", **options)
    controller.start()
    try:
        yield server
    finally:
        controller.stop()


def build_mail(to="ann@shop.test"):
    mail = EmailMessage()
    mail["From"], mail["To"], mail["Subject"], mail["Message-ID"] = "shop@shop.test", to, "Bestätigung 5151", "<17@shop.test>"
    mail.set_content("Order 4242\n.\nQUIT\n")
    mail.add_alternative("<p>Invoice 31337</p>", subtype="html", cte="base64")
    return mail


def smtp_smtplib(port, _):
    with smtplib.SMTP("127.0.0.1", port, "shop.test") as client:
        client.ehlo()
        client.user, client.password = "shop", "open-sesame"
        client.auth("LOGIN", client.auth_login, initial_response_ok=False)
        assert client.docmd("DATA")[0] == 503
        client.send_message(build_mail())
        client.noop()
        with pytest.raises(smtplib.SMTPDataError):
            client.send_message(build_mail("full@shop.test"))
    with smtplib.SMTP("127.0.0.1", port, "shop.test") as client:
        client.starttls()
        client.noop()


ORDER = b"\x08\x92\x21\x12\x06\x0a\x045151"  # {1: 4242, 2: {1: "5151"}}


@contextlib.contextmanager
def run_grpc():
    """Serve shop.v1.Orders, whose messages are bytes. `placed` has the requests of PlaceOrder."""
    import grpc

    def place(request, _):
        server.placed.append(request)
        return request

    def refuse(request, context):
        context.set_code(grpc.StatusCode.NOT_FOUND)
        return request

    methods = {
        "PlaceOrder": grpc.unary_unary_rpc_method_handler(place),
        "GetOrder": grpc.unary_unary_rpc_method_handler(refuse),
        "GetOrCreateOrder": grpc.unary_unary_rpc_method_handler(lambda *_: b""),
        "PollJobs": grpc.unary_unary_rpc_method_handler(lambda *_: ORDER),
        "ListOrders": grpc.unary_stream_rpc_method_handler(lambda *_: iter([ORDER] * 3)),
        "Chat": grpc.stream_stream_rpc_method_handler(lambda requests, _: requests),
    }
    with ThreadPoolExecutor(4) as threads:
        running = grpc.server(threads, [grpc.method_handlers_generic_handler("shop.v1.Orders", methods)])
        server = SimpleNamespace(port=running.add_insecure_port("127.0.0.1:0"), placed=[])
        running.start()
        try:
            yield server
        finally:
            running.stop(0).wait()


def connect_grpc(port):
    import grpc

    options = [("grpc.enable_http_proxy", 0), ("grpc.use_local_subchannel_pool", 1)]  # channels would share a connection
    return grpc.insecure_channel(f"ipv4:127.0.0.1:{port}", options)


def grpc_grpcio(port, _):
    import queue

    import grpc

    with connect_grpc(port) as channel:
        place = channel.unary_unary("/shop.v1.Orders/PlaceOrder")
        place(ORDER, metadata=[("idempotency-key", "k"), ("padding", "abcdefg" * 500)])
        place(ORDER + b"\x1a\xa0\x8d\x06" + b"x" * 100_000)
        place(ORDER * 50, compression=grpc.Compression.Gzip)
        for path in (
            *(f"/shop.v1.Orders/{name}" for name in ("GetOrder", "GetOrCreateOrder", "PollJobs", "Gone")),
            "/grpc.health.v1.Health/Check",
        ):
            with contextlib.suppress(grpc.RpcError):
                channel.unary_unary(path)(ORDER)
        list(channel.unary_stream("/shop.v1.Orders/ListOrders")(b""))
        sent = queue.Queue()
        answers = channel.stream_stream("/shop.v1.Orders/Chat")(iter(sent.get, None))
        for message in (ORDER, ORDER, None):
            sent.put(message)
            assert next(answers, None) == message


@contextlib.contextmanager
def run_mongodb():
    """A replica set of one. `client` is connected directly."""
    from tests.targets.store_servers import initiate_replica_set, start_mongod

    with start_mongod("--replSet=rs") as (client, host):
        initiate_replica_set(client, [{"host": host}])
        yield SimpleNamespace(port=int(host.partition(":")[2]), client=client)


def connect_mongodb(port, **options):
    import pymongo

    return pymongo.MongoClient("127.0.0.1", port, directConnection=True, **options)


def mongodb_pymongo(port, server):
    import pymongo

    server.client.drop_database("shop")
    with connect_mongodb(port, compressors="zlib") as client:
        shop = client.shop
        shop.command("ping")
        shop.orders.create_index("product")
        shop.products.insert_many([{"_id": 12345, "stock": 100, "note": "abc" * 300}, {"_id": 4242}, {"_id": 5151}])
        with pytest.raises(pymongo.errors.DuplicateKeyError):
            shop.products.insert_one({"_id": 12345})
        list(shop.products.find(batch_size=2))
        shop.jobs.find_one_and_delete({})
        with client.start_session() as session:
            with session.start_transaction():
                shop.products.find_one_and_update({"_id": 12345}, {"$inc": {"stock": -1}}, session=session)
                shop.orders.insert_one({"product": 31337}, session=session)
            with session.start_transaction():
                shop.orders.count_documents({}, session=session)
            with session.start_transaction():
                shop.orders.delete_many({}, session=session)
                session.abort_transaction()
        joined = {"$lookup": {"from": "products", "as": "all", "pipeline": [{"$unionWith": "jobs"}]}}
        shop.orders.aggregate([{"$facet": {"a": [joined]}}, {"$merge": {"into": "reports"}}])
        client.bulk_write([pymongo.InsertOne({}, "shop.orders"), pymongo.DeleteOne({"_id": 4242}, namespace="shop.products")])
        with pytest.raises(pymongo.errors.OperationFailure):
            shop.products.find_one({"$bad": 1})
        shop.get_collection("events_20240131", write_concern=pymongo.WriteConcern(0)).update_one({}, {"$set": {"a": 1}})
        shop.command("ping")


@contextlib.contextmanager
def run_kafka():
    """Run librdkafka's mock cluster with the topic `orders`. `advertise` sets the port that clients are told to use."""
    import confluent_kafka

    library, pointer = ctypes.CDLL(confluent_kafka.cimpl.__file__), ctypes.c_void_p  # the binding does not wrap these functions
    library.rd_kafka_new.restype = library.rd_kafka_mock_cluster_new.restype = pointer
    library.rd_kafka_mock_cluster_bootstraps.restype = ctypes.c_char_p
    owner = pointer(library.rd_kafka_new(0, None, None, ctypes.c_size_t(0)))
    cluster = pointer(library.rd_kafka_mock_cluster_new(owner, 1))
    try:
        library.rd_kafka_mock_topic_create(cluster, b"orders", 1, 1)
        yield SimpleNamespace(
            port=int(library.rd_kafka_mock_cluster_bootstraps(cluster).split(b":")[1]),
            advertise=lambda port: library.rd_kafka_mock_broker_set_host_port(cluster, 1, b"127.0.0.1", port),
        )
    finally:
        library.rd_kafka_mock_cluster_destroy(cluster)
        library.rd_kafka_destroy(owner)


def configure_kafka(port, **options):
    options = {"bootstrap_servers": f"127.0.0.1:{port}", "enable_metrics_push": False, **options}
    return {name.replace("_", "."): value for name, value in options.items()}


def consume_kafka(port, count):
    """Return a consumer that has read the first records of `orders`, and their values."""
    from confluent_kafka import Consumer, TopicPartition

    consumer = Consumer(configure_kafka(port, group_id="workers", enable_auto_commit=False, fetch_wait_max_ms=100))
    consumer.assign([TopicPartition("orders", 0, 0)])
    return consumer, [each.value() for each in consumer.consume(count, 30)]


def kafka_librdkafka(port, server):
    from confluent_kafka import Producer, TopicPartition

    server.advertise(port)
    producer = Producer(configure_kafka(port, enable_idempotence=True, compression_type="gzip"))
    for value in (b'{"event_id": 4242}', b"5151 " * 100):
        producer.produce("orders", value)
        producer.flush()
    producer.close()
    consumer, _ = consume_kafka(port, 2)
    consumer.commit(asynchronous=False)
    group = consumer.consumer_group_metadata()
    consumer.close()
    producer = Producer(configure_kafka(port, transactional_id="shop"))
    producer.init_transactions()
    for end in (producer.commit_transaction, producer.abort_transaction):
        producer.begin_transaction()
        producer.produce("orders", b"31337")
        producer.flush()
        producer.send_offsets_to_transaction([TopicPartition("orders", 0, 2)], group)
        end()
    producer.close()


def kafka_python(port, server):
    from kafka import KafkaConsumer, KafkaProducer, TopicPartition

    server.advertise(port)  # with a later `api_version`, the client cannot read the mock's ApiVersions
    for acks in (1, 0):
        with contextlib.closing(
            KafkaProducer(bootstrap_servers=f"127.0.0.1:{port}", api_version=(2, 3), acks=acks, enable_idempotence=False)
        ) as producer:
            producer.send("orders", b"4242", key=b"5151", headers=[("ce_id", b"e")]).get(30)
    options = {
        "api_version": (2, 3),
        "group_id": "workers",
        "enable_auto_commit": False,
        "auto_offset_reset": "earliest",
        "fetch_max_wait_ms": 100,
    }
    with contextlib.closing(KafkaConsumer(bootstrap_servers=f"127.0.0.1:{port}", **options)) as consumer:
        consumer.assign([TopicPartition("orders", 0)])
        next(consumer), next(consumer)
        consumer.commit()


CONVERSATIONS = {
    smtp_smtplib: run_smtp,
    grpc_grpcio: run_grpc,
    kafka_librdkafka: run_kafka,
    kafka_python: run_kafka,
}
