"""Runs quorum_store's nodes inside the test process, with function calls in place of connections."""

import asyncio
import json
import time
from types import SimpleNamespace

from splitbrain.harness.core.protocols.site import Access
from splitbrain.harness.core.protocols.target import get_declared_options
from splitbrain.harness.core.settings.options import read_options
from splitbrain.targets.quorum_runtime.node import Node
from splitbrain.targets.quorum_runtime.peer import Unreachable
from splitbrain.targets.quorum_runtime.serve import Server
from splitbrain.targets.quorum_store import QuorumStore
from testkit.lab import LoopbackSite

NAMES = ("n1", "n2", "n3")
PATTERN_PACKAGE = "splitbrain.targets.quorum_store.node"


class LineStream:
    """One direction of a connection: each write is read back as a line."""

    def __init__(self):
        self.lines = asyncio.Queue()
        self.transport = SimpleNamespace(is_closing=lambda: False, abort=lambda: None)

    def write(self, data):
        self.lines.put_nowait(data)

    async def readline(self):
        return await self.lines.get()


class DirectPeer:
    """A peer that is reached by a function call."""

    serial, failed = 0, -1.0

    def __init__(self, server):
        self.server = server

    async def ask(self, message, timeout_s):
        return json.loads(json.dumps(await self.server.node.as_replica(json.loads(json.dumps(message)))))


class InMemoryNodes:
    """In-memory nodes with the given target options. `client(node)` returns a client for scripted runs and workloads."""

    def __init__(self, folder, count, options):
        self.site = LoopbackSite(folder, count)
        self.target = self.site.target = QuorumStore(read_options(get_declared_options(QuorumStore), options, "target"))
        configs = {node.name: json.loads(self.target.service(node, self.site).files["node.json"]) for node in self.site.nodes}
        self.servers = {name: Server(config, PATTERN_PACKAGE) for name, config in configs.items()}
        for name, server in self.servers.items():
            server.node.replicas.peers.update({other: DirectPeer(self.servers[other]) for other in self.servers if other != name})
            server.node.cells.recover()

    def client(self, node):
        client = self.target.client(Access(next(n for n in self.site.nodes if n.name == node), self.site, self.target.opt, 10.0, {}))
        server, answers = self.servers[node], LineStream()

        def request(line):
            message = server._message(line, answers)
            if message is not None:
                server.node.replicas.start(server._answer(message, answers))

        async def opened():
            client.reader = answers
            client.writer = SimpleNamespace(write=request, transport=answers.transport)

        client.open = opened
        return client


class LossyPeer:
    """A stand-in for Peer that calls the other node directly, and may lose the request or the reply."""

    failed = property(lambda self: -1.0, lambda self, when: None)  # never marked as failed, so that it is always tried again

    def __init__(self, node, rng, loss):
        self.node, self.rng, self.loss, self.answers_lost = node, rng, loss, 0

    async def ask(self, message, timeout_s):
        await asyncio.sleep(0)
        if self.rng.random() < self.loss:
            raise Unreachable("the request was lost")
        answer = await self.node.as_replica(json.loads(json.dumps(message)))
        if self.answers_lost or self.rng.random() < self.loss:
            self.answers_lost = max(0, self.answers_lost - 1)
            raise Unreachable("the answer was lost")
        return json.loads(json.dumps(answer))


def make_lossy_cluster(folder, rng, loss=0.1, **options):
    """Return three nodes with these options, connected by lossy links."""
    servers = InMemoryNodes(folder, len(NAMES), {"mode": "lww", "fsync": "never", **options}).servers
    nodes = {name: server.node for name, server in servers.items()}
    for name, node in nodes.items():
        node.replicas.peers.update({other: LossyPeer(nodes[other], rng, loss) for other in NAMES if other != name})
    return nodes


async def call_node(node, op, **fields):
    return await node.client_ops[op]({"op": op, **fields}, time.monotonic() + 0.3)


def restart_all(nodes):
    """Return the nodes after kill -9 and restart of all: new instances on the same disks."""
    again = {name: Node(node.config, PATTERN_PACKAGE) for name, node in nodes.items()}
    for name, node in again.items():
        node.cells.recover()
        links = {other: LossyPeer(again[other], link.rng, link.loss) for other, link in nodes[name].replicas.peers.items()}
        node.replicas.peers.update(links)
    return again
