"""librdkafka's mock cluster of three brokers. It has no replication, no admin requests and no SASL."""

import contextlib
import ctypes
import socket
import struct
from concurrent.futures import ThreadPoolExecutor, wait

import confluent_kafka

from splitbrain.harness.clusters.survey.client_site import ClientSite
from splitbrain.harness.core.protocols.site import Access, Node
from splitbrain.targets.kafka.client import KafkaClient

RUN_ID = "abc123"
TOPICS = A, B, C = [f"{RUN_ID}-log{number}" for number in range(3)]  # led by the brokers 1, 2 and 3
DISCONNECT = -195  # instead of an error code
LONG_REQUEST_HEAD = struct.pack(">ihhih", 1 << 16, 18, 0, 0, -1)  # its length, ApiVersions, the version, the id, and no client


class MockCluster:
    def __init__(self):
        library = self._library = ctypes.CDLL(confluent_kafka.cimpl.__file__)  # the binding does not wrap these functions
        library.rd_kafka_new.restype = library.rd_kafka_mock_cluster_new.restype = ctypes.c_void_p
        library.rd_kafka_mock_cluster_bootstraps.restype = ctypes.c_char_p
        self._owner = ctypes.c_void_p(library.rd_kafka_new(0, None, None, ctypes.c_size_t(0)))
        self._cluster = ctypes.c_void_p(library.rd_kafka_mock_cluster_new(self._owner, 3))
        addresses = library.rd_kafka_mock_cluster_bootstraps(self._cluster).split(b",")
        self.ports = [int(address.split(b":")[1]) for address in addresses]
        self._wakers = [socket.create_connection(("127.0.0.1", port)) for port in self.ports]
        self._wake(LONG_REQUEST_HEAD)
        nodes = [Node(f"n{index + 1}", index) for index in range(3)]
        self.site = ClientSite(nodes, {"acks": "all"}, lambda node, port: ("127.0.0.1", self.ports[node.index]), RUN_ID)
        self._clients = []
        self.call("group_initial_rebalance_delay_ms", 0)
        for leader, topic in enumerate(TOPICS, start=1):
            self.call("topic_create", topic, 1, 3)
            self.call("partition_set_leader", topic, 0, leader)

    def call(self, name, *arguments):
        encoded = [argument.encode() if isinstance(argument, str) else argument for argument in arguments]
        with ThreadPoolExecutor(1) as pool:
            called = pool.submit(getattr(self._library, f"rd_kafka_mock_{name}"), self._cluster, *encoded)
            while not wait([called], 0.005).done:
                self._wake(b"\0")
        return called.result()

    def _wake(self, data):
        """The cluster's thread often misses a call, and then sleeps for a second. More of a request that never ends wakes it."""
        for waker in self._wakers:
            with contextlib.suppress(OSError):  # that broker is down
                waker.sendall(data)

    def fail_next(self, request_class, *codes):
        self.call("push_request_errors_array", request_class.API_KEY, ctypes.c_size_t(len(codes)), (ctypes.c_int * len(codes))(*codes))

    async def open_client(self, **fields):
        client = KafkaClient(Access(self.site.nodes[0], self.site, self.site.options, 60.0)._replace(**fields))
        self._clients.append(client)
        await client.open()
        return client

    async def aclose(self):
        for client in self._clients:
            await client.close()
        self.call("cluster_destroy")
        for waker in self._wakers:
            waker.close()
        self._library.rd_kafka_destroy(self._owner)


def run_mock_cluster():
    return contextlib.aclosing(MockCluster())
